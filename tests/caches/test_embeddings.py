"""The cache of prompt embeddings and of encoded first frames, on the disk and in memory."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest
import torch
from safetensors.torch import save_file

from pdmd.teachers.families.stock.prompts import pack, unpack
from pdmd.teachers.load import load_teacher
from pdmd.teachers.runtime import embeddings
from pdmd.teachers.runtime.embeddings import Embeddings, Rows
from pdmd.teachers.runtime.lora import FineTune, changes_sha256
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from tests.support import stock_pipelines
from tests.support.edited_models import change_json, change_weights
from tests.support.fingerprints import fingerprint, picture
from tests.support.random_students import trained_adapter
from tests.support.thread_ranks import on_ranks

CPU = torch.device("cpu")
PROMPTS, IMAGES = ["a cross", "a red circle"], [picture(0), picture(1)]


def conditions(teacher, prompts=PROMPTS, images=IMAGES) -> list:
    """The embeddings of the prompts and of the first frames, as a run gets them: first stored, then read."""
    teacher.store(prompts, images, None)
    cond = teacher.encode(prompts, images)
    return [[*cond.embeds], [*cond.frame_latents]]


def is_close(first: object, second: object) -> bool:
    """Whether nested tensors are equal, except for the rounding that depends on a batch."""
    try:
        torch.testing.assert_close(first, second, rtol=0, atol=1e-5)
    except AssertionError:
        return False
    return True


@pytest.fixture(scope="module")
def filled(tiny, tmp_path_factory) -> tuple[Path, list]:
    """A cache with the PROMPTS and IMAGES of an image-to-video teacher, and their conditions."""
    folder = tmp_path_factory.mktemp("embeddings")
    return folder, conditions(load_teacher(str(tiny("wan2.2-5b-i2v")), embeddings=folder))


def swap_two_words(tokenizer: Path) -> None:
    text = (tokenizer / "tokenizer.json").read_text()
    text = text.replace('"red"', '"???"').replace('"blue"', '"red"').replace('"???"', '"blue"')
    (tokenizer / "tokenizer.json").write_text(text)


EDITS = {
    "text encoder's weights": lambda model: change_weights(model / "text_encoder"),
    "text encoder's options": lambda model: change_json(model / "text_encoder/config.json", layer_norm_epsilon=0.5),
    "tokenizer's vocabulary": lambda model: swap_two_words(model / "tokenizer"),
    "tokenizer's length": lambda model: change_json(model / "tokenizer/tokenizer_config.json", model_max_length=3),
    "autoencoder's weights": lambda model: change_weights(model / "vae"),
    "autoencoder's options": lambda model: change_json(model / "vae/config.json", latents_std=[2.0, 2.0, 2.0, 3.0]),
}


@pytest.mark.parametrize("edit", EDITS)
def test_other_files_of_a_model_give_the_conditions_of_no_cache(edit, filled, tiny, tmp_path):
    """All runs of a user share one cache, whatever their teachers."""
    cache, before = filled
    model = shutil.copytree(tiny("wan2.2-5b-i2v"), tmp_path / "model")
    EDITS[edit](model)
    expected = conditions(load_teacher(str(model)))
    assert is_close(conditions(load_teacher(str(model), embeddings=cache)), expected)
    assert not is_close(before, expected)


def test_other_prompts_images_and_sizes_give_the_conditions_of_no_cache(tiny, tmp_path):
    """One teacher answers all requests, so its cache in memory is warm too."""
    small = {"height": 16, "width": 32}
    cached = load_teacher(str(tiny("wan2.2-i2v")), embeddings=tmp_path, settings=small)
    uncached, before = load_teacher(str(tiny("wan2.2-i2v")), settings=small), conditions(cached)

    def check(with_cache, without_cache, **inputs: list) -> None:
        expected = conditions(without_cache, **inputs)
        assert is_close(conditions(with_cache, **inputs), expected), inputs
        assert not is_close(before, expected), inputs

    for prompts in PROMPTS[::-1], [PROMPTS[1]] * 2, ["a cross", "a red circle left"], ["a cross", "a red círcle"]:
        check(cached, uncached, prompts=prompts)
    retouched = IMAGES[1].copy()
    retouched[-1, -1] += 128
    for images in IMAGES[::-1], [IMAGES[1]] * 2, [IMAGES[0], retouched], [IMAGES[0], IMAGES[1].reshape(48, 32, 3)]:
        check(cached, uncached, images=images)
    for size in (16, 16), (32, 32), (32, 16):
        check(cached.at_size(*size), uncached.at_size(*size))
    for teacher in cached, uncached:
        teacher.resize({"frames": 9})
    check(cached, uncached)


def test_a_first_frame_that_replaces_noise_is_not_taken_for_extra_channels(tiny, tmp_path):
    """Wan's two ways of starting from an image can have the same autoencoder."""
    folder = shutil.copytree(tiny("wan2.1"), tmp_path / "in-place")
    change_json(folder / "model_index.json", _class_name="WanImageToVideoPipeline", expand_timesteps=True)
    beside = shutil.copytree(tiny("wan2.2-i2v"), tmp_path / "beside")
    shutil.copytree(folder / "vae", beside / "vae", dirs_exist_ok=True)
    conditions(load_teacher(str(beside), embeddings=tmp_path / "cache"))
    warm = conditions(load_teacher(str(folder), embeddings=tmp_path / "cache"))
    assert is_close(warm, conditions(load_teacher(str(folder))))


def test_two_families_with_one_text_encoder_keep_their_own_embeddings(tiny, tmp_path):
    """Z-Image and FLUX.2-klein-4B both have Qwen3-4B, and read different layers of it."""
    klein = tiny("flux2-klein")
    z_image = shutil.copytree(tiny("z-image"), tmp_path / "z-image")
    for part in "text_encoder", "tokenizer":
        shutil.copytree(klein / part, z_image / part, dirs_exist_ok=True)
    load_teacher(str(z_image), embeddings=tmp_path / "cache").encode(PROMPTS)
    teacher = load_teacher(str(klein), embeddings=tmp_path / "cache")
    teacher.store(PROMPTS, None, None)
    warm = teacher.encode(PROMPTS)
    teacher.embeddings.folder = tmp_path / "empty"
    assert is_close(warm, teacher.encode(PROMPTS))


def test_each_strength_of_a_text_encoders_lora_has_its_own_embeddings(wan_folder, tmp_path):
    """Without a cache the encoder is changed once. With a cache it is changed whenever it is loaded. A student's files
    have the change for each expert, and it must still be made only once."""
    layer, rng = "text_encoder.encoder.block.0.layer.0.SelfAttention.v", torch.Generator().manual_seed(0)
    a, b = torch.randn(2, 16, generator=rng), torch.randn(16, 2, generator=rng)
    save_file({f"{layer}.lora_A.weight": a, f"{layer}.lora_B.weight": b}, tmp_path / "mine.safetensors")
    earlier = load_teacher(str(wan_folder), embeddings=tmp_path / "cache").encode(PROMPTS)
    for strength in 1.0, 0.5:
        lora = {"lora": [str(tmp_path / "mine.safetensors")], "strength": strength}
        teacher = load_teacher(str(wan_folder), embeddings=tmp_path / "cache", **lora)
        teacher.store(PROMPTS, None, None)
        with mock.patch.object(teacher, "embed", None):  # all prompts were stored
            warm = teacher.encode(PROMPTS)
        assert is_close(warm, load_teacher(str(wan_folder), **lora).encode(PROMPTS))
        assert not is_close(warm, earlier)
        earlier = warm
    experts = [trained_adapter(teacher, expert) for expert in (0, 1)]
    teacher.write_student(experts, (1.0, 0.5, 0.0), [0, 1], tmp_path / "student")
    for cache in "cache", "empty":
        assert is_close(load_teacher(str(tmp_path / "student"), embeddings=tmp_path / cache).encode(PROMPTS), earlier)


def test_every_part_of_a_change_to_an_encoder_is_in_its_checksum():
    """The checksum stands for the change in the keys of the cache."""
    one, two = torch.ones(1, 1), torch.full((1, 1), 2.0)
    changes = [
        FineTune({"q": (one, one)}, {}),
        FineTune({"q": (two, one)}, {}),
        FineTune({"q": (one, two)}, {}),
        FineTune({"k": (one, one)}, {}),
        FineTune({}, {"q.bias": one}),
        FineTune({}, {"q.bias": two}),
        FineTune({}, {"k.bias": one}),
    ]
    checksums = set()
    for change in changes:
        for encoders in ["text_encoder"], ["text_encoder_2"], ["text_encoder", "text_encoder"]:
            checksums.add(changes_sha256([(encoder, change) for encoder in encoders]))
    assert len(checksums) == 3 * len(changes)


@pytest.mark.parametrize("name", ["wan2.1", "qwen-image"])
def test_prompts_that_are_encoded_ahead_or_in_chunks_are_the_same(name, tiny, monkeypatch):
    """A benchmark encodes several batches at once, and looks them up by their prompts."""
    teacher = load_teacher(str(tiny(name)))
    batches = [[*PROMPTS, "a ring"], ["a ring", *PROMPTS], PROMPTS[:1]]

    def encode_all() -> list[torch.Tensor]:
        return [getattr(cond, "embeds", cond) for cond in map(teacher.encode, batches)]

    expected = encode_all()
    monkeypatch.setattr(type(teacher), "prompts_at_once", 2)
    teacher.encode_ahead(batches)
    monkeypatch.setattr(teacher, "embed", None)
    assert is_close(encode_all(), expected)


class Encoder:
    """Its embeddings depend on the prompt and on its `state`. bfloat16 can hold one of their tensors exactly."""

    def __init__(self, state: object = None) -> None:
        self.state, self.asked = state, []

    def embed(self, prompts: list[str]) -> Iterator[Rows]:
        for prompt in prompts:
            self.asked.append(prompt)
            value = torch.tensor([fingerprint(prompt, self.state)])
            yield {"exact": value, "short": value.bfloat16().float(), "ids": torch.tensor([257, len(prompt)])}


@pytest.fixture
def new_cache(wan_folder, tmp_path):
    """A function that opens the test's cache as a new process would."""
    return lambda: Embeddings(tmp_path, PipelineFolder.read(wan_folder), ["text_encoder"])


def test_an_embedding_comes_back_to_the_last_bit_and_only_for_its_own_prompt(new_cache):
    """Tokenizers tell all these prompts apart."""
    long = "a cat " * 200
    prompts = ["a cat", "A cat", "a cat ", " a cat", "a cät", "a cöt", "", long + "left", long + "right"]
    encoder, expected = Encoder(), list(Encoder().embed(prompts))
    for count in range(1, len(prompts) + 1):
        cache = new_cache()
        for _ in range(3):  # new, from the disk, and from memory
            torch.testing.assert_close(
                cache.rows(prompts[:count], encoder.embed, CPU), expected[:count], rtol=0, atol=0
            )
    assert encoder.asked == prompts


def test_an_embedding_depends_on_its_precision_its_adapters_and_the_version(new_cache, monkeypatch):
    """On a GPU the text encoder runs in bfloat16."""
    for device, changes, version in ("cpu", "", 1), ("cuda", "", 1), ("cpu", "abc", 1), ("cpu", "", 2):
        monkeypatch.setattr(embeddings, "VERSION", version)
        encoder = Encoder((device, changes, version))
        new_cache().add(["a cat"], encoder.embed, torch.device(device), changes=changes)
        rows = new_cache().rows(["a cat"], None, torch.device(device), changes)
        torch.testing.assert_close(rows, list(encoder.embed(["a cat"])), rtol=0, atol=0)


def test_an_embedding_with_a_flipped_bit_is_encoded_again(new_cache):
    """The file still opens, so only its checksum shows the damage."""
    expected = new_cache().rows(["a cat"], Encoder().embed, CPU)
    file = new_cache().path("a cat")
    content = file.read_bytes()
    file.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
    torch.testing.assert_close(new_cache().rows(["a cat"], Encoder().embed, CPU), expected, rtol=0, atol=0)
    assert file.read_bytes() == content


def test_no_more_embeddings_stay_in_memory_than_fit(new_cache, monkeypatch):
    """A large set of prompts would fill the host's memory."""
    monkeypatch.setattr(embeddings, "IN_MEMORY", 50)  # an embedding has 22 bytes
    cache = new_cache()
    cache.add(list("abcd"), Encoder().embed, CPU)
    cache.rows(list("abcd"), None, CPU)
    assert list(cache.in_memory) == [cache.path("a"), cache.path("b")]


@pytest.mark.parametrize("count", [2, 4, 6])
def test_several_ranks_fill_the_cache_as_one_process_does(count, new_cache):
    """Each missing prompt is encoded once, and every rank can read all prompts afterwards."""
    prompts, encoder = list("abcdefghi"), Encoder()
    new_cache().add(prompts[2:4], encoder.embed, CPU)

    def fill_and_read(rank: int) -> list[Rows]:
        new_cache().add(prompts, encoder.embed, CPU)
        return new_cache().rows(prompts, None, CPU)

    torch.testing.assert_close(on_ranks(count, fill_and_read), [list(Encoder().embed(prompts))] * count, rtol=0, atol=0)
    assert sorted(encoder.asked) == prompts


def recordings(teacher, prompts=stock_pipelines.PROMPTS[:2], images=IMAGES) -> list[Rows]:
    """The tensors that a stock teacher's encoders make of prompts and images."""
    teacher.store(prompts, images, None)
    return [pack(condition.recordings, {}) for condition in teacher.encode(prompts, images)]


def test_a_stock_pipelines_cached_conditions_are_those_of_no_cache(tmp_path):
    """They depend on the whole call, since pdmd does not know which of its arguments the encoders get."""
    cache, quick = tmp_path / "cache", {"steps": 2, "guidance": 1, "height": 16, "width": 24}
    model = stock_pipelines.save(stock_pipelines.instruct_pix2pix, tmp_path / "model", **quick)
    cached = load_teacher(str(model), embeddings=cache)
    before = recordings(cached)

    def check(teacher, **inputs: list) -> None:
        warm = recordings(teacher, **inputs)
        teacher.embeddings.folder, teacher.embeddings.in_memory = tmp_path / "empty", {}
        expected = recordings(teacher, **inputs)
        shutil.rmtree(tmp_path / "empty")
        teacher.embeddings.folder = cache
        assert is_close(warm, expected), inputs
        assert not is_close(before, expected), inputs

    check(cached, prompts=stock_pipelines.PROMPTS[1::-1])
    check(cached, images=[IMAGES[0], 255 - IMAGES[1]])
    check(cached, images=[IMAGES[0], IMAGES[1].reshape(48, 32, 3)])
    check(load_teacher(str(model), embeddings=cache, settings={"height": 32}))
    layer = "text_encoder.text_model.encoder.layers.0.mlp.fc2"
    save_file({f"{layer}.diff_b": torch.arange(float(stock_pipelines.WIDTH))}, tmp_path / "mine.safetensors")
    check(load_teacher(str(model), embeddings=cache, lora=[str(tmp_path / "mine.safetensors")]))
    change_weights(model / "vae")
    check(load_teacher(str(model), embeddings=cache))


def test_a_stock_pipelines_call_is_part_of_its_cached_conditions(tmp_path):
    """With a clip skip, the same encoder gives another embedding of the same prompt."""
    model = stock_pipelines.save(stock_pipelines.sd15, tmp_path / "model", steps=2, guidance=1)
    before = recordings(load_teacher(str(model), embeddings=tmp_path / "cache"))
    teacher = load_teacher(str(model), embeddings=tmp_path / "cache", settings={"call": {"clip_skip": 1}})
    warm = recordings(teacher)
    teacher.embeddings.folder = tmp_path / "empty"
    assert is_close(warm, recordings(teacher))
    assert not is_close(warm, before)


def test_a_recording_comes_back_from_its_stored_form():
    """Padding, and the tensors that it shares with the example, are not stored."""
    negative, embeds = torch.ones(1, 4, 2), torch.tensor([[[1.0, 0], [0, 0], [0, 3], [0, 0]]])
    example = pack({"guided": {"encode": (2 * negative, negative)}}, {})
    recording = {"guided": {"encode": (embeds, negative), "others": [torch.zeros(1, 2, 2), negative.long()]}}
    stored = pack(recording, example)
    torch.testing.assert_close(unpack(stored, example), recording, rtol=0, atol=0)
    assert [x.shape[1] for x in stored.values() if x.ndim == 3] == [3, 0, 4]
