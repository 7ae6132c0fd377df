"""The samples that are reused: those in a result's folder, a model's identity behind them, the images of unconditional
models, and a run's pool."""

import json
import shutil
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from safetensors.torch import save_file

from pdmd.benchmark.generate import generate
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.generating.shard import ALONE
from pdmd.benchmark.running.timed import generate_and_time
from pdmd.benchmark.suites import Suite
from pdmd.benchmark.unpaired import images
from pdmd.config import make_config
from pdmd.io.checksums import json_sha256, sha256
from pdmd.io.console.progress import no_progress
from pdmd.io.files import identity_without_path
from pdmd.io.prompt_files.prompt_set import FirstFrame, Prompt, PromptSet
from pdmd.media import CODEC, Codec, write_png
from pdmd.sample import load_model
from pdmd.teachers import Compute, Prompts
from pdmd.teachers.adapters.fine_tune import identity_of
from pdmd.teachers.interface import CONFIGURATION
from pdmd.teachers.load import load_teacher
from pdmd.train.data.batches import Batches
from pdmd.train.data.training_prompts import checksum
from tests.support.edited_models import change_json, change_weights
from tests.support.fingerprints import Network, fingerprint, picture
from tests.support.random_students import write_student
from tests.support.trainers import trainer_at


@dataclass
class Model:
    """Its pixels depend on all that it gets. As a network's last digits do, they also depend on the batch's size and
    on autocast. `code` stands for whatever its identity may leave out."""

    identity: dict = field(default_factory=lambda: {"kind": "fingerprint", "sha256": "0"})
    fps: int = 8
    first_frames: bool = False
    code: object = None
    sampled: int = 0
    name, domain, frames = "model", "open", 2

    def generate(self, prompts, seeds, frames=1, images=None) -> np.ndarray:
        self.sampled += len(prompts)
        samples = []
        for row, (prompt, seed) in enumerate(zip(prompts, seeds, strict=True)):
            image = images[row] if images else None
            weights = self.identity["sha256"], self.code
            sample = fingerprint(weights, prompt, seed, image, self.batch_effect(prompts))
            samples.append([picture(int(2**32 * sample) + frame, 16, 32) for frame in range(frames or self.frames)])
        return np.array(samples)

    def batch_effect(self, prompts) -> object:
        return len(prompts), torch.is_autocast_enabled("cpu")


@dataclass(frozen=True)
class Inputs:
    """What the file of the second of two prompts depends on."""

    weights: str = "0"
    fps: int = 8
    id: str = "b"
    text: str = "a cat"
    number: int = 1
    first_frame: int | None = None
    seed: int = 0
    frames: int | None = None
    batch_size: int = 1
    codec: Codec = CODEC
    autocast: bool = False


def generate_into(out: Path, inputs: Inputs) -> tuple[dict[str, bytes], int]:
    """The files of the samples, and how many samples the model had to make."""
    prompts = [Prompt("a", "a dog", (), 0), Prompt(inputs.id, inputs.text, (), inputs.number)]
    if inputs.first_frame is not None:
        for row, seed in enumerate([0, inputs.first_frame]):
            file = out.with_name(f"first-{row}.png")
            write_png(file, picture(seed, 16, 32))
            prompts[row] = replace(prompts[row], first_frame=FirstFrame(file, sha256(file)))
    has_images = inputs.first_frame is not None
    model = Model({"kind": "fingerprint", "sha256": inputs.weights}, inputs.fps, has_images)
    suite = Suite("two", {}, (), seeds=(inputs.seed,), frames=inputs.frames, first_frames=has_images)
    prompt_set = PromptSet("mine.jsonl", "open", 0, json_sha256([inputs.id, inputs.text]), tuple(prompts))
    with torch.autocast("cpu", enabled=inputs.autocast):
        samples = generate(Generation(suite, prompt_set, model, inputs.batch_size, inputs.codec), out)
    return {sample.file: (out / sample.file).read_bytes() for sample in samples}, model.sampled


#: The inputs of the first run, the one that changes, and whether the first samples are moved aside for a later run.
CHANGES = [
    (Inputs(), {"weights": "1"}, True),
    (Inputs(), {"fps": 9}, True),
    (Inputs(), {"batch_size": 2}, True),
    (Inputs(), {"codec": replace(CODEC, crf=30)}, True),
    (Inputs(), {"autocast": True}, True),
    (Inputs(), {"id": "c"}, False),
    (Inputs(), {"text": "a cat."}, False),
    (Inputs(), {"number": 2}, False),
    (Inputs(), {"seed": 2}, False),
    (Inputs(), {"frames": 3}, False),
    (Inputs(first_frame=1), {"first_frame": 2}, False),
]


@pytest.mark.parametrize(("first", "change", "is_set_aside"), CHANGES, ids=[str(row[1]) for row in CHANGES])
def test_a_used_folder_gets_the_samples_of_a_new_one(first, change, is_set_aside, tmp_path):
    """Otherwise a benchmark measures the samples of an earlier request. Going back gives the first samples again."""
    before, _ = generate_into(tmp_path / "used", first)
    assert generate_into(tmp_path / "used", first) == (before, 0)
    after, _ = generate_into(tmp_path / "used", replace(first, **change))
    assert after == generate_into(tmp_path / "new", replace(first, **change))[0] != before
    again, sampled = generate_into(tmp_path / "used", first)
    assert again == before
    assert sampled == 0 or not is_set_aside


ONE_PROMPT = PromptSet("mine.jsonl", "open", 0, "0" * 64, (Prompt("a", "a dog", (), 0),))


@pytest.mark.parametrize(
    ("frames", "size", "sampled"), [(2, (16, 32), 0), (3, (16, 32), 1), (2, (32, 16), 1), (2, (16, 16), 1)]
)
def test_samples_of_an_earlier_version_are_reused_only_at_the_models_size(frames, size, sampled, tmp_path):
    """Their identity had no configuration, and so did not say how large they are."""
    suite = Suite("one", {}, ())
    generate(Generation(suite, ONE_PROMPT, Model(), batch_size=1), tmp_path)
    model = Model(Model().identity | {CONFIGURATION: "0"})
    model.frames, model.teacher = frames, SimpleNamespace(size=size)
    generate(Generation(suite, ONE_PROMPT, model, batch_size=1), tmp_path)
    assert model.sampled == sampled


def test_samples_without_pefts_configuration_are_not_reused_once_it_is_there(tmp_path, monkeypatch):
    """Their identity looks like that of the early releases, which did not record the configuration."""
    suite, fine_tune = Suite("one", {}, ()), {"strength": 1.0, "files": {"adapter_model.safetensors": "0"}}
    identity = Model().identity | {CONFIGURATION: "0", "fine_tune": fine_tune}
    target = "pdmd.benchmark.upgrade.samples.earlier_identities_of_model"
    monkeypatch.setattr(target, lambda _: [{"fine_tune": fine_tune}])
    for current in identity, identity | {"fine_tune": fine_tune | {"peft_configs": ["1"]}}:
        model = Model(current)
        model.frames, model.teacher = 2, SimpleNamespace(size=(16, 32))
        generate(Generation(suite, ONE_PROMPT, model, batch_size=1), tmp_path)
        assert model.sampled == 1


@pytest.mark.parametrize("change", [{}, {"first_sample": "another"}, {"hardware": "another"}, {"denoising_seconds": 1}])
def test_a_slow_model_keeps_its_earlier_speed_only_for_the_same_samples_and_machine(change, tmp_path, monkeypatch):
    """All samples are there, so timing the model again would cost a batch."""
    generation = Generation(Suite("one", {}, (), frames=1), ONE_PROMPT, load_model("mixture", steps=1), batch_size=1)
    monkeypatch.setattr(type(generation.model.teacher), "pixels", lambda *_: picture(0)[None, None])
    first = generate_and_time(generation, tmp_path, no_progress, ALONE)
    earlier = replace(first, **{"denoising_seconds": 1000, "measured": "earlier"} | change)
    assert (generate_and_time(generation, tmp_path, no_progress, ALONE, earlier) == earlier) == (not change)


def test_a_run_notices_any_change_of_its_prompts_and_first_frames():
    """A run is resumed, with its pool, only if this checksum is the same."""
    texts, images = ["a cat", "a dog"], [picture(0), picture(1)]
    prompt_sets = [
        [Prompts(texts)],
        [Prompts(texts), Prompts(["a cow"])],
        [Prompts(texts[::-1])],
        [Prompts(["a cata", " dog"])],
        [Prompts(texts, images)],
        [Prompts(texts, [images[0], picture(2)])],
        [Prompts(texts, [images[0], (images[1], picture(2))])],
    ]
    assert len(set(map(checksum, prompt_sets))) == len(prompt_sets)


def write_lora(file: Path, value: float, prefix: str = "transformer") -> str:
    layer = f"{prefix}.blocks.0.attn1.to_q"
    file.parent.mkdir(exist_ok=True)
    save_file({f"{layer}.lora_A.weight": torch.ones(1, 24), f"{layer}.lora_B.weight": torch.full((24, 1), value)}, file)
    return str(file)


def test_all_that_changes_a_teachers_samples_changes_its_identity(wan_folder, tmp_path):
    """The identity is all that the folder of samples knows of a model. A copy elsewhere is the same model."""

    def identity(folder: Path = wan_folder, **options: object) -> str:
        model = load_model(str(folder), **{"scheduler": "euler"} | options)
        return json_sha256(identity_without_path(model.identity), sort_keys=True)

    def copy(name: str) -> Path:
        return shutil.copytree(wan_folder, tmp_path / name)

    identities = {"unchanged": identity()}
    assert identity(copy("elsewhere")) == identities["unchanged"]
    for part in "transformer", "text_encoder", "vae":
        change_weights(copy(part) / part)
        identities[part] = identity(tmp_path / part)
    edits = {
        "height": ("pdmd.json", 48),
        "width": ("pdmd.json", 32),
        "frames": ("pdmd.json", 9),
        "shift": ("pdmd.json", 4.0),
        "eps": ("transformer/config.json", 0.1),
        "model_max_length": ("tokenizer/tokenizer_config.json", 4),
    }
    for key, (file, value) in edits.items():
        change_json(copy(key) / file, **{key: value})
        identities[key] = identity(tmp_path / key)
    lora = write_lora(tmp_path / "lora.safetensors", 0.1)
    options = {"steps": 3, "guidance": 2.0, "negative_prompt": "grey", "compute": Compute("bfloat16"), "lora": lora}
    for key, value in options.items():
        identities[key] = identity(**{key: value})
    identities["strength"] = identity(lora=lora, lora_strength=0.5)
    assert len(set(identities.values())) == len(identities), identities


def test_a_size_or_a_suffix_that_is_set_after_loading_changes_the_identity(wan_folder):
    """That is how --height, --width, --frames and a prompt suffix reach a model."""
    model = load_model(str(wan_folder), scheduler="euler")
    identities = [model.identity]
    for size in {"height": 48}, {"width": 32}, {"frames": 9}, {"fps": 4}:
        model.teacher.resize(size)
        identities.append(model.identity)
    model.prompt_suffix = ", on sand"
    identities.append(model.identity)
    assert len(set(map(json_sha256, identities))) == len(identities)


def test_the_identity_of_lora_files_has_each_files_content_and_configuration(tmp_path):
    """PEFT gives all its files one name, and keeps their alpha in a file beside them."""
    files = [write_lora(tmp_path / name / "adapter_model.safetensors", 0.1, "base_model.model") for name in "ab"]
    identities = [identity_of(files, 1.0), identity_of(files[:1], 1.0), identity_of(files, [1.0, 0.5])]
    for file in map(Path, files):
        write_lora(file, 0.2, "base_model.model")
        identities.append(identity_of(files, 1.0))
        for alpha in 2, 3:
            file.with_name("adapter_config.json").write_text(json.dumps({"r": 1, "lora_alpha": alpha}))
            identities.append(identity_of(files, 1.0))
    assert len(set(map(json_sha256, identities))) == len(identities)


def test_students_that_sample_differently_have_other_identities(wan_folder, tmp_path):
    """Two checkpoints of a run differ only in their adapters."""
    first = write_student(wan_folder, 1, tmp_path / "first" / "student")
    second = write_student(wan_folder, 1, tmp_path / "second" / "student", change=0.2)
    models = [load_model(str(first)), load_model(str(second)), load_model(str(first), compute=Compute("bfloat16"))]
    identities = [identity_without_path(model.identity) for model in models]
    next(models[0].experts[0].parameters()).data += 1
    identities.append(identity_without_path(models[0].identity))
    assert len(set(map(json_sha256, identities))) == len(identities)


class Unconditional(Model):
    def batch_effect(self, prompts) -> None:
        """The cache of these images does not tell batch sizes apart."""


def image_set(model: Model, seeds: range, encoder: Network) -> tuple[list, list]:
    """The images and their embeddings. They are first checked against the model and the encoder themselves."""
    generated = images.generated(model, "name", seeds, encoder, 5, no_progress)
    expected = replace(model).generate([""] * len(seeds), seeds)[:, 0]
    np.testing.assert_array_equal(generated.shown, expected)
    np.testing.assert_array_equal(generated.embeddings, replace(encoder).embed(expected))
    return generated.embeddings.tolist(), np.array(generated.shown).tolist()


def test_cached_images_without_prompts_are_those_of_their_model_seeds_and_encoder(tmp_path, monkeypatch):
    """They are cached in chunks, of which the last may be short."""
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path))
    model, encoder = Unconditional(), Network()
    first = image_set(model, range(20), encoder)
    moved = replace(model, identity=model.identity | {"path": "elsewhere"}, sampled=0)
    assert (image_set(moved, range(20), encoder), moved.sampled, encoder.calls) == (first, 0, 20)

    assert image_set(model, range(21), encoder) != first
    assert image_set(model, range(1, 21), encoder) != first
    assert image_set(model, range(20), Network(weights=1)) != first
    assert image_set(replace(model, identity=model.identity | {"sha256": "1"}), range(20), encoder) != first
    monkeypatch.setattr(images, "PREPROCESSING", "another crop")
    monkeypatch.setattr(Network, "judge", lambda network, image: fingerprint(image[1:]))
    assert image_set(model, range(20), encoder) != first


@pytest.mark.parametrize(("size", "refresh"), [(10, None), (70, 2)])
def test_a_pool_that_is_kept_from_step_to_step_equals_a_new_one(size, refresh):
    """A resumed run samples its pool anew, and has to be the same run."""
    config = make_config("phased", "mixture", None, ("batch=4", "generator_steps=12"))
    config, teacher = replace(config, pool=size, pool_refresh=refresh), load_teacher("mixture")
    batches, before = Batches(teacher, config), config.plan().phases[:1]
    trainer, kept, seen = trainer_at(teacher, config, 1, batches), None, set()
    for _ in range(5):
        kept = batches.refill_pool(kept, trainer, before, batches.bucket(trainer.done))
        new = batches.refill_pool(None, trainer, before, batches.bucket(trainer.done))
        torch.testing.assert_close((kept.x, kept.rows), (new.x, new.rows))
        seen.add(float(kept.x.sum()))
        trainer.done += 1
    assert len(seen) >= 3
