"""The dry run of a stock teacher: its autoencoder's tiles, the cache of its prompts, and its micro-batches."""

import re
import shutil
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import diffusers
import huggingface_hub
import pytest
import torch
from safetensors.torch import load_file, save_file

from pdmd.config import make_config
from pdmd.io.network import hub
from pdmd.io.prompt_files.prompt_summary import count_words
from pdmd.teachers import Lora
from pdmd.teachers.families.stock.tiles import in_tiles_if_needed
from pdmd.teachers.families.wan import Wan
from pdmd.teachers.interface import TokenLimit
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.published import HUB_IDS, PUBLISHED
from pdmd.teachers.students.pipeline_students import save
from pdmd.train.memory import advice, counting, estimate, fitting, gpu_dry_run, sizes
from pdmd.train.memory.machine import GB
from pdmd.train.task import teacher_of
from tests.support import real_size_pipelines, stock_pipelines


def tiled_decoding(vae, latent: tuple[int, ...], skip_repeats: bool) -> tuple[torch.Size, int, int]:
    """The shape of the pixels, the peak bytes, and how often the decoder's first layer runs."""
    calls = []
    vae.to("meta").enable_tiling(32, 32)
    vae.decoder.conv_in.register_forward_hook(lambda *_: calls.append(None))
    pixels = []
    with counting.weightless() as counter, torch.no_grad():
        if skip_repeats:
            counting._skip_repeated_work(vae, counter)
        peak = counter.peak_of(lambda: pixels.append(vae.decode(next(vae.parameters()).new_empty(latent)).sample))
    return pixels[0].shape, peak, len(calls)


@pytest.mark.integration
@pytest.mark.parametrize("name", ["cogvideox", "wan21_i2v"])
def test_counting_equal_tiles_once_gives_the_same_clip_and_memory(name):
    """CogVideoX's decoder returns the frames that it caches, and Wan's writes them into a list."""

    def decoding(skip_repeats: bool) -> tuple[torch.Size, int, int]:
        vae = stock_pipelines.BUILDERS[name]()[0].vae
        if name == "wan21_i2v":
            vae.tile_sample_stride_height = vae.tile_sample_stride_width = 24
        channels = vae.config.get("latent_channels") or vae.config.z_dim
        return tiled_decoding(vae, (1, channels, 5, 4, 13), skip_repeats)

    (shape, peak, calls), (all_shape, all_peak, all_calls) = decoding(True), decoding(False)
    assert shape == all_shape
    assert peak == pytest.approx(all_peak, rel=0.1)
    assert calls <= all_calls / 2


@pytest.mark.long
def test_cogvideox_2b_fits_24_gb_with_tiles(tmp_path):
    folder = str(real_size_pipelines.save(real_size_pipelines.cogvideox, tmp_path / "cogvideox"))
    size = sizes.find_size(folder)
    assert size.pixels == 49 * 480 * 720
    assert gpu_dry_run.requirements(size, make_config(None, folder), 1)["on"]["RTX 4090"]["enough_memory"]


@pytest.mark.integration
def test_sdxl_is_counted_if_invisible_watermark_is_installed(monkeypatch, tmp_path):
    """Its watermarker reads the pixels, which have no values in a dry run."""
    folder = str(stock_pipelines.save(stock_pipelines.sdxl, tmp_path / "sdxl"))
    module = sys.modules[diffusers.StableDiffusionXLPipeline.__module__]
    watermarker = SimpleNamespace(apply_watermark=lambda images: torch.from_numpy(images.numpy()))
    monkeypatch.setattr(module, "is_invisible_watermark_available", lambda: True)
    monkeypatch.setattr(module, "StableDiffusionXLWatermarker", lambda: watermarker, raising=False)
    size = sizes.find_size(folder)
    assert size.decoding > 0
    assert size.gains_from_batches


def test_a_sample_that_does_not_fit_the_gpu_is_decoded_in_tiles(capsys):
    vae = SimpleNamespace(use_tiling=False, enable_tiling=lambda: setattr(vae, "use_tiling", True))
    latent = torch.ones(1)

    def decode_only_tiles() -> torch.Tensor:
        return latent if vae.use_tiling else never_fits()

    def never_fits() -> torch.Tensor:
        raise torch.OutOfMemoryError

    assert in_tiles_if_needed(vae, latent, lambda: latent) is latent
    assert not vae.use_tiling
    assert in_tiles_if_needed(vae, latent, decode_only_tiles) is latent
    assert "decoded in tiles" in capsys.readouterr().err
    with pytest.raises(torch.OutOfMemoryError):
        in_tiles_if_needed(vae, latent, never_fits)


@pytest.mark.integration
def test_the_stated_cache_of_prompts_is_a_close_upper_bound(tmp_path):
    folder = str(stock_pipelines.save(stock_pipelines.flux1, tmp_path / "flux"))
    prompts = ["a red fox", "a dog in the rain"]
    teacher = load_teacher(folder, embeddings=tmp_path / "cache")
    teacher.store(prompts, None, None)
    stored = 0
    for rows in map(load_file, (tmp_path / "cache").glob("*.safetensors")):
        stored += sum(x.nbytes for x in rows.values() if x.is_floating_point())
    config = make_config(None, folder, None, ["prompt_count=2"])
    assert stored <= estimate.embedding_bytes(sizes.find_size(folder), config) < 1.25 * stored


def test_the_disk_of_a_dry_run_includes_the_teachers_download(wan_folder):
    """Wan2.1-1.3B's published files take 28.9 GB. A folder needs no download."""
    size, config = sizes.find_size("wan2.1-1.3b"), make_config(None, "wan2.1-1.3b")
    (table,) = re.findall(r"^GB on the disk.*\n(?:  .*\n)+", gpu_dry_run.dry_run(size, config, 1), re.MULTILINE)
    total, *parts = (float(line.split()[-1]) for line in table.splitlines())
    assert re.search(r"download.* 28\.9\n", table)
    assert total == pytest.approx(sum(parts), abs=0.2)
    assert gpu_dry_run.requirements(sizes.find_size(str(wan_folder)), config, 1)["download_bytes"] == 0


def test_a_teacher_in_the_hubs_cache_needs_no_download(wan_folder, monkeypatch, tmp_path):
    """The dry run of a published model opens none of its files, but its disk space depends on them."""
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path))
    snapshot = hub.Snapshot(HUB_IDS["wan2.1-1.3b"], "main", "0" * 40, ())
    shutil.copytree(wan_folder, snapshot.folder)
    snapshot.keep_for_offline_use()
    assert not sizes.find_size("wan2.1-1.3b").needs_download
    assert not sizes.find_size(snapshot.repository).needs_download
    next(snapshot.folder.glob("transformer/*.safetensors")).unlink()
    assert sizes.find_size(snapshot.repository).needs_download


def test_the_dry_run_shows_the_host_memory():
    """People rent a machine by it too. The teacher is loaded there, with a text encoder of 11.4 GB."""
    size, config = sizes.find_size("wan2.1-1.3b"), make_config(None, "wan2.1-1.3b", None, ["dtype=bfloat16"])
    assert re.search(r"GB of host memory.* 14\.2\n", gpu_dry_run.dry_run(size, config, 1))


@pytest.mark.parametrize("kind", ["lora", "one layer", "dora"])
def test_the_disk_space_covers_the_teachers_lora_in_the_students_files(wan_folder, tmp_path, kind):
    """Each file holds it again, with one rank for all layers, or as dense differences."""
    net, tensors = load_teacher(str(wan_folder)).experts[0], {}
    layers = [name for name, _ in net.named_modules() if re.fullmatch(Wan.adapted_layers, name)]
    for name in layers[:1] if kind == "one layer" else layers:
        outputs, inputs = net.get_submodule(name).weight.shape
        rank = 1 if kind == "dora" else 128
        factors = {"lora_A.weight": torch.ones(rank, inputs), "lora_B.weight": torch.ones(outputs, rank)}
        factors |= {"dora_scale": torch.ones(outputs)} if kind == "dora" else {}
        tensors |= {f"{name}.{role}": x.bfloat16() for role, x in factors.items()}
    save_file(tensors, tmp_path / "mine.safetensors")
    settings = ["student=lora", "student_rank=2", f"teacher_lora={tmp_path / 'mine.safetensors'}"]
    config = make_config("sgts", str(wan_folder), None, settings)
    teacher = teacher_of(config, config.compute)
    (tmp_path / "student").mkdir()
    save(teacher, [teacher.network(1.0, Lora("a", 2, 8, 0))], [1.0, 0.0], [0], tmp_path / "student", True)
    stored = 0
    for saved in map(load_file, (tmp_path / "student").glob("*.safetensors")):
        stored += sum(x.nbytes for x in saved.values())
    _, estimated = estimate.on_disk(sizes.find_size(str(wan_folder)), config)
    assert stored <= estimated
    assert stored == estimated or kind == "dora"


def test_encoded_prompts_that_may_not_fit_their_disk_are_warned_of(monkeypatch, tmp_path):
    """On a GPU, Wan's encoder gives at most 512 x 4096 numbers of two bytes."""
    size = sizes.find_size("wan2.1-1.3b")
    config = make_config(None, "wan2.1-1.3b", None, ["device=cuda", "prompt_count=100000", f"embeddings={tmp_path}"])
    needed = 100_000 * 512 * 4096 * 2
    assert gpu_dry_run.requirements(size, config, 1)["embedding_bytes"] == needed
    monkeypatch.setattr(advice, "disk_room", lambda _: needed + GB)
    assert "up to 419 GB" in advice.check_embeddings(size, config, tmp_path / "run")
    monkeypatch.setattr(advice, "disk_of", lambda folder: folder)
    assert advice.check_embeddings(size, config, Path("another disk")) is None


def test_the_outlook_describes_the_captions_as_shortened_for_the_teacher(monkeypatch):
    monkeypatch.setattr(advice, "speed", lambda device, dtype: 1e9)
    by_words = TokenLimit("text_encoder", lambda text, **_: SimpleNamespace(input_ids=range(count_words(text))), 60)
    size = replace(sizes.find_size("z-image"), token_limits=[by_words])
    line = advice.outlook(size, make_config(None, "z-image", None, ["prompt_count=64"]))[0]
    assert 30 < int(re.findall(r"to (\d+) words", line)[0]) <= 60


def test_the_dry_run_names_the_largest_micro_batch_of_each_gpu():
    size = replace(sizes.find_size("z-image"), gains_from_batches=True)
    config = make_config(None, "z-image", None, ["device=cuda", "batch=16", "accumulate=16"])
    bytes_for_four = estimate.total(size, replace(config, accumulate=4))
    assert fitting.largest_micro_batch(size, config, 1, bytes_for_four) == 4
    assert fitting.largest_micro_batch(size, config, 1, bytes_for_four - 1) == 2
    assert fitting.largest_micro_batch(size, config, 8, 1000 * GB) == 2
    on_h100 = gpu_dry_run.requirements(size, config, 1)["on"]["H100"]["micro_batch"]
    (line,) = [
        line for line in gpu_dry_run.dry_run(size, config, 1).splitlines() if "time on" in line and "H100" in line
    ]
    assert line.split()[:3] == ["--set", f"accumulate={16 // on_h100}", str(on_h100)]
    assert "at a time" not in gpu_dry_run.dry_run(replace(size, gains_from_batches=False), config, 1)


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        (["sizes=[32x32,1080x1920]"], "1080 x 1920 pixels are not multiples of 16"),
        (["frames=8"], "makes 1 + 4 k frames"),
        (["guidance=4", "guidance_2=3"], "takes 1 guidance weight"),
        (["shift=5000", "steps=40"], "lower shift"),
        (["aspect_ratio=1.5"], "edits no images"),
        (["start_from=runs/gone"], "there is no folder"),
        (["prompts=empty.txt"], "empty.txt"),
        (["teacher_lora=other.safetensors"], "other.safetensors does not fit"),
    ],
)
def test_the_dry_run_refuses_what_training_refuses(refused, wan_folder, tmp_path, settings, problem):
    """Otherwise people learn of it on the GPUs that they have rented."""
    (tmp_path / "empty.txt").touch()
    factors = {"foo.lora_A.weight": torch.ones(2, 3), "foo.lora_B.weight": torch.ones(3, 2)}
    save_file(factors, tmp_path / "other.safetensors")
    command = "train", "--teacher", wan_folder, "--method=sgts", *(f"--set={setting}" for setting in settings)
    assert problem in refused(*command)
    assert problem in refused(*command, "--dry-run")


@pytest.mark.integration
def test_the_dry_run_checks_a_published_model_without_its_files(refused, cli, tmp_path, capfd):
    command = "train", "--teacher=wan2.2-i2v-a14b", "--dry-run"
    assert "not multiples of 16" in refused(*command, "--set=sizes=[1080x1920]")
    assert "40 attention heads" in refused(*command, "--gpus=3", "--set=context=3")
    (tmp_path / "prompts.jsonl").write_text('{"text": "a fox", "image": "gone.png"}')
    assert "no file gone.png" in refused(*command, "--set=prompts=prompts.jsonl")
    assert cli(*command) == 0
    assert "trains on prompts with first frames" in capfd.readouterr().err


@pytest.mark.long
@pytest.mark.parametrize("name", PUBLISHED)
def test_the_dry_run_accepts_every_published_model(cli, name):
    assert cli("train", "--teacher", name, "--dry-run") == 0


@pytest.mark.parametrize("name", ["wan2.2-i2v", "wan2.2-5b-i2v"])
def test_the_stated_cache_has_room_for_first_frames_in_float32(tiny, name):
    source, settings = find_model(str(tiny(name))), ["device=cuda", "prompt_count=1", "sizes=[32x64,64x64]"]
    config, teacher = make_config(None, source.name, None, settings), load_teacher(source)
    image = stock_pipelines.picture(0)
    frames = sum(teacher.at_size(height, 64).encode(["a"], [image]).frame_latents.nbytes for height in (32, 64))
    text = 2 * sizes.PROMPT_TOKENS * teacher.pipeline.transformer.config.text_dim
    assert estimate.embedding_bytes(sizes.size_of_run(source, config), config) == text + frames
