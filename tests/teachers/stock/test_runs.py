"""A stock teacher in a run: its cache of prompts, validation, several processes, the dry run and the benchmark."""

import json
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file

from pdmd.config import make_config
from pdmd.run import Run
from pdmd.teachers import Compute
from pdmd.teachers.families.stock.prompts import pack, unpack
from pdmd.teachers.load import load_teacher
from pdmd.teachers.runtime.embeddings import Embeddings
from pdmd.train.memory import estimate, sizes
from tests.support import real_size_pipelines
from tests.support.forks import DONE
from tests.support.parallel_runs import SMALL, finish, same_losses, two_train
from tests.support.round_trip import pdmd, train, write_prompts
from tests.support.simulation.card import card
from tests.support.stock_pipelines import PROMPTS, picture


@pytest.mark.integration
def test_prompts_are_encoded_once_and_the_encoders_dropped(stock, tmp_path, monkeypatch):
    teacher, images = load_teacher(str(stock("wan21_i2v")), embeddings=tmp_path), [picture(0), picture(1)]
    teacher.store(PROMPTS[:2], images, None)
    assert all(next(getattr(teacher.pipeline, name).parameters()).is_meta for name in ("text_encoder", "image_encoder"))
    monkeypatch.setattr(Embeddings, "load", None)
    monkeypatch.setattr(teacher.pipeline.vae, "encode", None)
    x, t = torch.ones(2, *teacher.shape(5)), torch.tensor([0.5, 0.5])
    cached = teacher.guided(x, t, teacher.encode(PROMPTS[:2], images))
    resident = load_teacher(str(stock("wan21_i2v")))
    assert torch.equal(cached, resident.guided(x, t, resident.encode(PROMPTS[:2], images)))


@pytest.mark.integration
@pytest.mark.parametrize("cached", [True, False])
def test_the_denoiser_and_the_encoders_are_never_on_the_device_together(stock, tmp_path, monkeypatch, cached):
    """While the teacher is proved. The card fails if an offloaded network is called."""
    folder, seen = str(stock("flux1")), set()

    def note(module, args):
        parts = teacher.experts[0], teacher.pipeline.text_encoder_2
        if module in parts:
            seen.add(tuple(part.device.type == "cuda" for part in parts))

    with card(1e9):
        teacher = load_teacher(folder, None, tmp_path if cached else None, Compute(device="cuda"), check_parity=False)
        with torch.nn.modules.module.register_module_forward_pre_hook(note):
            teacher.check_parity()
        assert teacher.experts[0].device.type == "cuda"
    assert seen == {(True, False), (False, True)}


@pytest.mark.integration
def test_the_cache_holds_a_prompt_once_without_padding_or_the_negative_prompt(stock, tmp_path):
    """Wan pads to 512 tokens. This prompt has five words and an end mark, and the encoder is 16 wide."""
    load_teacher(str(stock("wan21_i2v")), embeddings=tmp_path).store(PROMPTS[:1], [picture(0)], None)
    (file,) = tmp_path.iterdir()
    assert [tuple(x.shape) for name, x in load_file(file).items() if "encode_prompt" in name] == [(1, 6, 16)]


def test_other_arguments_do_not_share_the_cache(stock, tmp_path):
    for call in {}, {"max_sequence_length": 8}:
        load_teacher(str(stock("ltx")), embeddings=tmp_path, settings={"call": call}).store(PROMPTS[:1], None, None)
    assert len(list(tmp_path.iterdir())) == 2


def test_a_recording_keeps_its_structure_and_types():
    mask, empty = torch.tensor([[True, False]]), torch.zeros(1, 4, 2)
    recording = {"loop": {"encode/1": (mask, [torch.tensor([2**40]), None], {"text": "ü", "n": 3}, empty)}}
    (restored,) = unpack(pack(recording, {}), {})["loop"].values()
    torch.testing.assert_close((restored[0], restored[1][0], restored[3]), (mask, torch.tensor([2**40]), empty))
    assert (type(restored), restored[1][1], restored[2]) == (tuple, None, {"text": "ü", "n": 3})


@pytest.mark.parametrize("name", ["sd15", "ltx_i2v"])
@pytest.mark.long
def test_validation_samples_the_teacher_and_the_student(stock, tmp_path, name):
    """The tiny safety checker flags everything, so SD's samples would be black if it ran."""
    run = train(stock(name), tmp_path / "run", "probe_every=1", "dtype=float32", method="phased")
    first, *_, last = map(json.loads, (run / "metrics.jsonl").read_text().splitlines())
    assert first["teacher/contrast"] > 0
    assert last["probe/distance"] > 0
    assert list((run / "previews").iterdir())


@pytest.mark.long
def test_a_run_does_not_resume_with_other_settings_of_its_teacher(changed, tmp_path, cli, capfd):
    folder = changed("sd2")
    run = train(folder, tmp_path / "run", method="trajectory")
    (folder / "pdmd.json").write_text('{"height": 64, "width": 64, "steps": 6}')
    assert cli("train", "--resume", "--out", run, "--set=generator_steps=3") == 2
    assert "not started with the same teacher" in capfd.readouterr().err


@pytest.mark.parametrize(("name", "networks"), [("sdxl", "lora"), pytest.param("sd3", "full", marks=pytest.mark.slow)])
@pytest.mark.long
def test_two_processes_train_as_one(stock, tmp_path, name, networks):
    settings = [
        *SMALL,
        f"student={networks}",
        f"fake={networks}",
        "student_rank=2",
        "fake_rank=2",
        "checkpointing=true",
    ]
    config = make_config("phased", str(stock(name)), None, [*settings, "generator_steps=2", "batch=2", "pool=2"])
    finish(Run.create(tmp_path / "one", config))
    ended, _ = two_train(tmp_path, lambda folder: finish(Run.create(folder / "two", config)))
    assert ended == DONE
    same_losses(tmp_path / "two", tmp_path / "one", within=1e-3)
    for file in (tmp_path / "one" / "student").rglob("*.safetensors"):
        other = tmp_path / "two" / file.relative_to(tmp_path / "one")
        torch.testing.assert_close(load_file(other), load_file(file), rtol=0, atol=1e-3)


@pytest.mark.long
def test_the_dry_run_counts_a_real_u_net_without_its_weights(tmp_path):
    """SD 1.5's U-Net is known to have 860 million parameters, and to take 0.80 TFLOP for an image of 512 x 512."""
    folder = real_size_pipelines.save(real_size_pipelines.sd15, tmp_path / "sd15")
    size = sizes.find_size(str(folder))
    assert size.parameters == pytest.approx(860e6, rel=0.01)
    assert size.forward_flops() == pytest.approx(0.80e12, rel=0.03)
    assert (size.pixels, size.latent, size.guided) == (512 * 512, 4 * 64 * 64, True)


def test_the_dry_run_prints_memory_and_hours(stock, cli, capsys, monkeypatch):
    monkeypatch.setattr(sizes, "SMALL_FORWARD_FLOPS", 0)
    assert cli("train", "--teacher", stock("hunyuan_video"), "--dry-run") == 0
    output = capsys.readouterr().out
    assert "GB of memory on the GPU" in output
    assert "GPU hours" in output


@pytest.mark.slow
def test_the_counted_estimate_is_that_of_the_wan_family(tmp_path):
    """The family's formulas are checked against a simulated GPU."""
    folder = real_size_pipelines.save(real_size_pipelines.wan21, tmp_path / "wan")
    counted, computed = sizes.find_size(str(folder)), sizes.find_size("wan2.1-14b")
    config = make_config("phased", "wan2.1-14b", None, ["device=cuda"])
    assert estimate.step_flops(counted, config) == pytest.approx(estimate.step_flops(computed, config), rel=0.1)
    assert estimate.total(counted, config) == pytest.approx(estimate.total(computed, config), rel=0.1)
    assert counted.decoding == pytest.approx(computed.decoding, rel=0.25)


def first_frames_of(result: Path) -> dict:
    return json.loads((result / "generation.json").read_text())["first_frames"]


@pytest.mark.long
def test_the_diversity_suite_takes_the_images_that_its_prompts_name(stock, tmp_path):
    run, prompts = train(stock("kontext"), tmp_path / "run"), write_prompts(tmp_path / "edits", "image")
    out = tmp_path / "bench"
    pdmd(
        "bench",
        "--suite=diversity",
        "--model",
        run,
        "--with-teacher",
        "--report-only",
        "--prompts",
        prompts,
        "--out",
        out,
    )
    assert len(list((out / "run" / "media").glob("*.png"))) == 2 * 8
    assert first_frames_of(out / "run") == first_frames_of(out / "kontext")
    assert len({row["sha256"] for row in first_frames_of(out / "run")["of"].values()}) == 2
    pdmd("sample", run, "--prompt", PROMPTS[2], "--image", prompts.with_name("0.png"), "--out", tmp_path / "edit.png")


@pytest.mark.slow
def test_the_diversity_suite_takes_images_that_another_model_made(stock, tmp_path, cli, capfd):
    edit = "bench", "--suite=diversity", "--model", stock("kontext"), "--limit=2", "--steps=2", "--out=bench"
    assert cli(*edit) == 2
    assert "pdmd bench prepare-i2v --model black-forest-labs/" in capfd.readouterr().err
    assert cli("bench", "prepare-i2v", "--suite=diversity", "--model", stock("sd2"), "--limit=2", "--out=images") == 0
    assert cli(*edit, "--first-frames=images") == 0
    assert len(first_frames_of(tmp_path / "bench" / "kontext")["of"]) == 2
