"""A model is the same by every route: as a pipeline, as a student's teacher, with --lora, and as an export."""

import json
import re
import shutil
from pathlib import Path

import numpy as np
import pytest
import torch
from safetensors import safe_open
from safetensors.torch import load_file, save_file

import pdmd
from pdmd.errors import UserError
from pdmd.export.formats import export
from pdmd.media import read_video, write_png
from pdmd.sample import Model, load_model
from pdmd.sample.foreign.pipeline_model import PipelineModel
from pdmd.teachers import Compute, load_teacher
from pdmd.teachers.runtime.lora import add_to_weight
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.foreign_models import write_lora, write_settings
from tests.support.hub import serving
from tests.support.random_students import write_student
from tests.support.short_settings import ONE_UPDATE

from .conftest import result_of

PROMPT = "a red circle"
BFLOAT16 = Compute("bfloat16")


@pytest.fixture(scope="module")
def wan(tmp_path_factory) -> Path:
    """Wan2.1 as it is published, so that `--model` calls its pipeline."""
    return tiny_pipelines.wan21(tmp_path_factory.mktemp("routes") / "wan", domain="open", steps=3)


@pytest.fixture(scope="module")
def run(wan, tmp_path_factory) -> Path:
    """A LoRA student of `wan` with one network."""
    return write_student(wan, 1, wan.with_name("student"))


def gap(first: Model, second: Model) -> int:
    return int(np.abs(first.generate([PROMPT], [3]).astype(int) - second.generate([PROMPT], [3])).max())


# LoRAs in bfloat16


@pytest.mark.parametrize("share", [0.0003, 0.001, 0.01])
def test_a_small_change_arrives_whole_in_bfloat16(share) -> None:
    """Rounded to the nearest value, a change of 0.1 % arrived at half its strength."""
    rng = torch.Generator().manual_seed(0)
    weight, change = torch.randn(512, 768, generator=rng).bfloat16(), share * torch.randn(512, 768, generator=rng)
    arrived = add_to_weight(weight, change).float() - weight.float()
    assert (arrived * change).sum() / change.square().sum() == pytest.approx(1, abs=0.03)
    assert torch.equal(add_to_weight(weight, 0 * change), weight)


@pytest.mark.integration
def test_every_route_merges_a_lora_into_the_same_bfloat16_weights(wan, tmp_path) -> None:
    student = write_student(wan, 1, tmp_path / "student", change=1e-3)
    lora = [str(student / "expert_1.safetensors")]
    export(str(student), tmp_path / "half", compute=BFLOAT16)
    export(str(student), tmp_path / "whole")
    called = load_model(str(wan), compute=BFLOAT16, lora=lora, scheduler="UniPCMultistepScheduler")
    routes = [
        called.pipeline.transformer,
        load_teacher(str(wan), compute=BFLOAT16, lora=lora).experts[0],
        load_teacher(str(student), compute=BFLOAT16).experts[0],
        load_model(str(tmp_path / "half"), compute=BFLOAT16).experts[0],
    ]
    name = "blocks.0.attn1.to_q.weight"
    expected = load_model(str(student), compute=BFLOAT16).experts[0].get_parameter(name)
    assert expected.dtype == torch.bfloat16
    assert not torch.equal(expected, load_teacher(str(wan), compute=BFLOAT16).experts[0].get_parameter(name))
    assert [torch.equal(net.get_parameter(name), expected) for net in routes] == [True] * len(routes)


@pytest.mark.integration
def test_an_export_in_float32_keeps_its_lora_when_it_is_loaded_in_bfloat16(wan, tmp_path) -> None:
    """Its base was stored in bfloat16, so the nearest bfloat16 of most weights is the base's."""
    base = tiny_pipelines.in_bfloat16(tiny_pipelines.wan21(tmp_path / "wan"))
    export(str(write_student(base, 1, tmp_path / "student", change=3e-4)), tmp_path / "export")
    before = load_teacher(str(base)).experts[0].state_dict()
    exact = load_model(str(tmp_path / "export")).experts[0].state_dict()
    half = load_model(str(tmp_path / "export"), compute=BFLOAT16).experts[0].state_dict()
    change, arrived = (torch.cat([(x[key] - before[key]).flatten() for key in before]) for x in (exact, half))
    assert (arrived * change).sum() / change.square().sum() == pytest.approx(1, abs=0.15)


@pytest.mark.long
def test_an_export_in_bfloat16_has_a_text_encoders_small_lora_whole(cli, tmp_path) -> None:
    """Written in float32, half of it was rounded away by the program that loads it."""
    base = tiny_pipelines.in_bfloat16(stock_pipelines.save(stock_pipelines.sd2, tmp_path / "sd"))
    before, rng = load_file(base / "text_encoder/model.safetensors"), torch.Generator().manual_seed(0)
    changes, factors = {}, {}
    for name in (name for name in before if name.endswith("_proj.weight")):
        layer = "text_encoder.text_model." + name.removeprefix("text_model.").removesuffix(".weight")
        changes[name] = 1e-3 * before[name].float().std() * torch.randn(before[name].shape, generator=rng)
        factors |= {f"{layer}.lora_A.weight": changes[name], f"{layer}.lora_B.weight": torch.eye(len(changes[name]))}
    save_file(factors, tmp_path / "mine.safetensors")
    assert cli("train", "--teacher=sd", "--set=teacher_lora=mine.safetensors", *ONE_UPDATE, "--out=run") == 0
    assert cli("export", "run", "export", "--dtype=bfloat16") == 0
    after = load_file(tmp_path / "export/text_encoder/model.safetensors")
    arrived = sum(((after[name].bfloat16().float() - before[name]) * x).sum() for name, x in changes.items())
    assert arrived / sum(x.square().sum() for x in changes.values()) == pytest.approx(1, abs=0.15)


@pytest.mark.integration
def test_teacher_lora_may_be_on_the_hub_as_lora_may(wan, cli, tmp_path) -> None:
    file = write_lora(tmp_path / "style/look.safetensors", load_teacher(str(wan)).experts[0], "transformer")
    with serving(tmp_path / "hub") as hub:
        hub.publish("someone/style", file.parent)
        lora = "--set=teacher_lora=someone/style/look.safetensors"
        assert cli("train", "--teacher", wan, "--method=dmd", lora, *ONE_UPDATE, "--out=run") == 0
        assert cli("bench", "--limit=1", "--model=run", "--with-teacher", "--report-only", "--out=out") == 0
    recorded = result_of(tmp_path / "out/wan")["generation"]["model"]["fine_tune"]
    assert recorded == load_teacher(str(wan), lora=[str(file)]).identity()["fine_tune"]


# A student's LoRA file without its folder


def test_a_students_file_is_sampled_at_the_noise_levels_in_its_header(wan, run, capfd) -> None:
    file = [str(run / "expert_1.safetensors")]
    assert gap(load_model(str(wan), lora=file), load_model(str(run))) <= 1
    assert "warning" not in capfd.readouterr().err
    load_model(str(wan), lora=file, steps=8)
    assert "was trained for 4 Euler steps without guidance" in capfd.readouterr().err


def test_one_file_of_a_student_with_two_experts_is_refused(wan, tmp_path) -> None:
    student = write_student(wan, 2, tmp_path / "student")
    with pytest.raises(UserError, match="give the student's folder in place of the model"):
        load_model(str(wan), lora=[str(student / "expert_1.safetensors")])


@pytest.mark.parametrize("order", [(1, 2), (3, 1, 4, 2)])
def test_the_experts_of_one_transformer_take_their_own_steps(wan, tmp_path, capfd, order) -> None:
    """They were added up at every step."""
    student = write_student(wan, len(order), tmp_path / "student")
    files = [str(student / f"expert_{k}.safetensors") for k in order]
    assert gap(load_model(str(wan), lora=files), load_model(str(student))) <= 1
    assert "to save that memory, give the student's folder in place of the model" in capfd.readouterr().err
    base = load_teacher(str(wan)).experts[0]
    experts = load_model(str(wan), lora=files, lora_strength=[float(k == 1) for k in order]).teacher.experts
    is_unchanged = [all(map(torch.equal, net.parameters(), base.parameters(), strict=False)) for net in experts]
    assert is_unchanged == [k != 1 for k in sorted(order)]


@pytest.mark.integration
def test_a_dry_run_knows_the_samples_of_experts_with_a_stated_shift(wan, tmp_path, cli, capfd) -> None:
    student = write_student(wan, 2, tmp_path / "student")
    files = [f"--lora={student}/expert_{k}.safetensors" for k in (2, 1)]
    bench = ("bench", "--model", wan, *files, "--shift=5", "--limit=1", "--out=out")
    assert cli(*bench) == 0
    (record,) = tmp_path.glob("out/*/generation.json")
    assert json.loads(record.read_text())["model"]["fine_tune"]["own_copies"]
    assert cli(*bench, "--dry-run") == 0
    assert re.search(r"wan-student +4 +1 +1\n", capfd.readouterr().out)  # 4 NFE, 1 sample planned, 1 already made


@pytest.mark.integration
def test_samples_of_added_up_experts_are_not_reused(wan, tmp_path, cli, monkeypatch) -> None:
    """Version 0.12.0 made them from the same files and options."""
    student = write_student(wan, 2, tmp_path / "student")
    files = [*(f"--lora={student}/expert_{k}.safetensors" for k in (1, 2)), "--lora-strength=1"]

    def clip_in(out: str) -> np.ndarray:
        assert cli("bench", "--model", wan, *files, "--limit=1", f"--out={out}") == 0
        (file,) = tmp_path.glob(f"{out}/*/media/*.mp4")
        return read_video(file).frames

    with monkeypatch.context() as earlier:
        earlier.setattr("pdmd.sample.expert_files._can_copy_denoiser", lambda *_: False)
        added_up = clip_in("out")
    corrected = clip_in("fresh")
    assert not np.array_equal(added_up, corrected)
    assert np.array_equal(clip_in("out"), corrected)


def test_the_copies_of_a_transformer_share_its_cfg_scale(wan, tmp_path) -> None:
    student = write_student(wan, 2, tmp_path / "student")
    files = [str(student / f"expert_{k}.safetensors") for k in (1, 2)]
    as_list = load_model(str(wan), lora=files, guidance=[3.0])
    assert gap(as_list, load_model(str(wan), lora=files, guidance=3.0)) == 0


@pytest.mark.parametrize("experts", [1, 2])
def test_a_student_s_lora_files_keep_their_steps_in_onnx(wan, tmp_path, monkeypatch, experts: int) -> None:
    """The student has another shift than its base. Tracing is slow, so a graph is replaced by its output."""
    monkeypatch.setattr("pdmd.export.onnx_graphs.save", lambda net, inputs, file: torch.save(net(**inputs), file))
    student = write_student(wan, experts, tmp_path / "student")
    names = [f"expert_{k + 1}" for k in range(experts)]
    files = write_settings(tmp_path / "files", base=str(wan), lora=[f"{student}/{name}.safetensors" for name in names])
    folders = [export(str(model), tmp_path / f"{model.name}-onnx", "onnx") for model in (files, student)]
    exported, expected = (json.loads((folder / "model.json").read_text()) for folder in folders)
    for key in "grid", "experts", "guidance":
        assert exported[key] == expected[key]
    for name in names:
        torch.testing.assert_close(*(torch.load(folder / f"{name}.onnx") for folder in folders))


def test_experts_under_another_scheduler_add_up_only_on_request(wan, tmp_path, cli, refused) -> None:
    student = write_student(wan, 2, tmp_path / "student")
    rest = ("--prompt", PROMPT, "--frames=1", "--scheduler=UniPCMultistepScheduler")
    both = "sample", wan, *(f"--lora={student}/expert_{k}.safetensors" for k in (1, 2)), *rest
    assert "state a --lora-strength to give a transformer the sum of its files" in refused(*both)
    assert cli(*both, "--lora-strength=1") == 0
    assert "name each file, or give" in refused("sample", wan, "--lora", student, *rest)


def test_no_strength_is_dropped(wan, tmp_path, cli, refused) -> None:
    """People write a strength after each file."""
    net = load_teacher(str(wan)).experts[0]
    files = [str(write_lora(tmp_path / f"{name}.safetensors", net, "transformer")) for name in "ab"]
    options = [f"--lora={file}" for file in files] + ["--lora-strength=1.5", "--lora-strength=0.5"]
    assert cli("sample", wan, *options, "--prompt", PROMPT, "--frames=1", "--out=image.png") == 0
    assert "one for each" in refused("sample", wan, *options, "--lora-strength=2", "--prompt", PROMPT)
    (expected,) = load_model(str(wan), lora=files, lora_strength=[1.5, 0.5]).generate([PROMPT], [0], 1)
    assert np.array_equal(read_video(tmp_path / "image.png").frames, expected)


def test_a_damaged_header_is_refused(wan, run, tmp_path) -> None:
    with safe_open(run / "expert_1.safetensors", "pt") as opened:
        metadata = opened.metadata()
    metadata["pdmd"] = json.dumps(json.loads(metadata["pdmd"]) | {"grid": [0.0, 1.0]})
    save_file(load_file(run / "expert_1.safetensors"), tmp_path / "damaged.safetensors", metadata)
    with pytest.raises(UserError, match="header in it is damaged; export the student again, with --format lora"):
        load_model(str(wan), lora=[str(tmp_path / "damaged.safetensors")])


# Noise


def first_latents(model: Model) -> torch.Tensor:
    """What the denoiser of a model gets in its first call."""
    net = model.pipeline.transformer if isinstance(model, PipelineModel) else model.teacher.experts[0]
    seen = []
    hook = net.register_forward_pre_hook(
        lambda _, args, kwargs: seen.append(kwargs["hidden_states"] if "hidden_states" in kwargs else args[0]),
        with_kwargs=True,
    )
    model.generate([PROMPT], [3])
    hook.remove()
    return seen[0][0]


@pytest.mark.parametrize(
    "name",
    [
        "flux1",
        "flux2-klein",
        "wan2.1",
        *(pytest.param(name, marks=pytest.mark.long) for name in ("sd3", "chroma", "ltx", "hunyuan_video", "sana")),
    ],
)
def test_a_pipeline_starts_from_the_noise_of_its_students(name, tiny, tmp_path) -> None:
    """Pipelines that pack their latents into tokens put a seed's numbers in other places."""
    is_stock = name in stock_pipelines.BUILDERS
    folder = stock_pipelines.save(stock_pipelines.BUILDERS[name], tmp_path / name) if is_stock else tiny(name)
    called, euler = load_model(str(folder), steps=2), load_model(str(folder), steps=2, scheduler="euler")
    assert isinstance(called, PipelineModel)
    assert called.noise_order == euler.noise_order
    assert torch.allclose(first_latents(called), first_latents(euler), atol=1e-5)


@pytest.mark.long
def test_a_pipeline_that_first_draws_for_its_image_is_known_to_have_other_noise(tmp_path) -> None:
    folder = str(stock_pipelines.save(stock_pipelines.cogvideox_i2v, tmp_path / "cog"))
    assert load_model(folder).noise_order != load_model(folder, scheduler="euler").noise_order


@pytest.mark.integration
def test_in_python_a_function_does_not_change_the_noise_of_a_pipeline(tiny, tmp_path) -> None:
    """Its samples would no longer pair with its baseline."""

    def make(prompt: str, seed: int) -> torch.Tensor:
        return torch.rand(3, 32, 32, generator=torch.Generator().manual_seed(seed))

    klein = tiny("flux2-klein")
    result, _ = pdmd.bench("diversity", [klein, make], tmp_path, limit=1, steps=1, quiet=True, reports=False)
    assert json.loads(result.read_text())["generation"]["noise"] == load_model(klein).noise_order


@pytest.mark.integration
def test_the_answer_says_that_the_samplers_and_the_noises_differ(tiny, bench, cli, tmp_path, capfd) -> None:
    klein = str(tiny("flux2-klein"))
    own_noise = write_settings(tmp_path / "own", base=klein, noise="pipeline", steps=2)
    euler = write_settings(tmp_path / "euler", base=klein, scheduler="euler", steps=2)
    out = bench("diversity", "--model", own_noise, "--model", euler)
    in_table = " ".join(capfd.readouterr().out.split())
    cli("compare", out / "own", out / "euler")
    for answer in in_table, " ".join(capfd.readouterr().out.split()):
        assert "the samplers differ: euler, and FlowMatchEulerDiscreteScheduler for the base" in answer
        assert "each seed gave the two other noise" in answer


# A teacher beside its student


@pytest.mark.integration
def test_a_teacher_that_is_also_named_is_measured_once(wan, run, bench) -> None:
    out = bench("motion", "--model", wan, "--model", run, "--with-teacher")
    assert sorted(path.parent.name for path in out.glob("*/result.json")) == ["student", "wan"]


@pytest.mark.integration
def test_a_folder_of_clips_is_the_base_of_a_pipeline_if_it_is_named_first(wan, bench, tmp_path) -> None:
    shutil.copytree(bench("motion", "--model", wan) / "wan/media", tmp_path / "original")
    media, model = "--media=original", f"--model={wan}"
    for words, base in ([media, model], "original"), ([model, media], "wan"):
        assert f" against {base}: " in (bench("motion", *words) / "report.md").read_text().splitlines()[0]


@pytest.mark.integration
def test_two_commands_time_a_pipeline_and_a_student_alike(wan, run, bench, cli, tmp_path, capfd) -> None:
    """The pipeline takes no batches, and the student takes batches of 8."""
    bench("motion", "--model", wan)
    out = bench("motion", "--model", run)
    assert [result_of(out / name)["provenance"]["speed"]["batch_size"] for name in ("wan", "student")] == [1, 8]
    (tmp_path / "gates.toml").write_text("min_speedup = 1e-6\n")
    cli("compare", out / "wan", out / "student", "--gates=gates.toml", "--json=answer.json")
    outcomes = json.loads((tmp_path / "answer.json").read_text())["outcomes"]
    assert [outcome["status"] for outcome in outcomes if outcome["metric"] == "speed"] == ["passed"]


@pytest.mark.integration
def test_each_sampler_finds_its_own_clips_again(wan, run, bench, capfd) -> None:
    """The pipeline and the student's teacher have one name."""

    def clips_after(*words: object) -> dict[str, int]:
        return {file.name: file.stat().st_ino for file in (bench("motion", *words) / "wan/media").iterdir()}

    of_pipeline, of_teacher = clips_after("--model", wan), clips_after("--model", run, "--with-teacher")
    assert "they are now in out/wan/earlier/UniPCMultistepScheduler-" in capfd.readouterr().err
    assert set(of_pipeline.values()).isdisjoint(of_teacher.values())
    assert clips_after("--model", wan) == of_pipeline
    assert clips_after("--model", run, "--with-teacher") == of_teacher


# Sizes


@pytest.mark.parametrize("model", ["wan", "run"])
def test_sample_takes_a_size(model, request, cli, tmp_path) -> None:
    size = "--height=16", "--width=48"
    assert cli("sample", request.getfixturevalue(model), "--prompt", PROMPT, *size, "--out=clip.mp4") == 0
    assert read_video(tmp_path / "clip.mp4").frames.shape[1:3] == (16, 48)


@pytest.mark.integration
def test_bench_gives_its_size_to_the_teacher_too(run, bench) -> None:
    out = bench("motion", "--model", run, "--with-teacher", "--width=48")
    assert {read_video(file).frames.shape[1:3] for file in out.glob("*/media/*")} == {(32, 48)}


@pytest.mark.long
def test_a_base_that_edits_takes_the_shape_of_its_student(cli, tmp_path) -> None:
    """The student has the shape of its training images, and samples of other shapes cannot be compared."""
    call = {"max_sequence_length": 12, "max_area": 4096, "_auto_resize": False}
    write_settings(stock_pipelines.save(stock_pipelines.kontext, tmp_path / "base"), steps=2, call=call)
    write_png(tmp_path / "photo.png", stock_pipelines.picture(0, 32, 48))
    (tmp_path / "edits.csv").write_text("prompt,image\nmake it rain,photo.png\nmake it night,photo.png\n")
    assert cli("train", "--teacher=base", "--set=prompts=edits.csv", *ONE_UPDATE, "--out=run") == 0
    models = "--model=base", "--model=run", "--base=base"  # pdmd would not guess a base with fewer steps
    assert (
        cli("bench", "--suite=diversity", "--limit=1", "--prompts=edits.csv", *models, "--report-only", "--out=out")
        == 0
    )
    ((height, width),) = {read_video(file).frames.shape[1:3] for file in tmp_path.glob("out/*/media/*")}
    assert width > height


def test_a_size_that_cannot_be_made_is_refused(run, refused, tmp_path) -> None:
    assert "multiple" in refused("sample", run, "--prompt", PROMPT, "--height=17")
    assert "one size" in refused("sample", "mixture", "--height=16")
    assert "--media" in refused("bench", "--media", tmp_path, "--height=16")


@pytest.mark.parametrize("scheduler", [None, "euler"])
def test_a_loaded_model_takes_a_prompt_suffix(wan_folder, scheduler):
    """Programs for version 0.8.0 set it so."""
    model = load_model(str(wan_folder), steps=2, scheduler=scheduler)
    expected = model.latents(["a red circle"], [0])
    model.prompt_suffix = " red circle"
    assert torch.equal(model.latents(["a"], [0]), expected)
    assert model.identity["prompt_suffix"] == " red circle"
