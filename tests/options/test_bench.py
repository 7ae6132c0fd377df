"""The options of `pdmd bench`. Each row's samples are compared with the image that stock diffusers makes.

The options for sampling are tried with a pipeline beside a student, or with a student beside its teacher, since each
option is meant for only some models.
"""

import csv
import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
import torch
from diffusers import DPMSolverMultistepScheduler, UNet2DModel

from pdmd.benchmark.features import dino
from pdmd.benchmark.suites import MOTION, SUITES, load_prompts
from pdmd.media import write_png
from tests.support.embeddings import Thumbnails
from tests.support.fingerprints import picture
from tests.support.moving_squares import clips, moving
from tests.support.simulation.card import card
from tests.support.tiny_pipelines import unconditional

from .conftest import (
    AS_STUDENT,
    AS_TEACHER,
    CARD_BYTES,
    INK,
    OIL,
    OTHER_PROMPT,
    PROMPT,
    is_same,
    manifest_of,
    metrics_of,
    pixels_of,
    read_json,
)

pytestmark = pytest.mark.usefixtures("in_models", "own_files")

BOTH = "--model=wan", "--model=student"
FEW_STEPS = "--steps=2", "--guidance=1", "--scheduler=UniPCMultistepScheduler"
WITH_TEACHER = "--model=student", "--with-teacher"
#: Models that cost nothing. A textured square moves by some pixels a frame, and `start` shows its first frame.
FUNCTIONS = """
import numpy as np
from tests.support.moving_squares import moving

def fast(prompt, seed):
    return moving(4, seed % 40)

def slow(prompt, seed):
    return moving(1, seed % 40)

def image(prompt, seed):
    return moving(0, seed % 40)[0]

def start(prompt, seed, image):
    return np.stack([image] * 3)

fast.fps = slow.fps = start.fps = 8
"""
FAST, SLOW, IMAGE, START = (f"--model=my.py:{name}" for name in ("fast", "slow", "image", "start"))
#: Leaves out the networks that --fetch would download besides MUSIQ.
ONLY_MUSIQ = "--flow=dis-2", "--without=content"


@pytest.fixture
def own_files(in_own_folder) -> None:
    Path("my.py").write_text(FUNCTIONS)
    Path("one.txt").write_text(PROMPT)


@pytest.fixture
def bench(cli, capfd) -> Callable[..., str]:
    """A function that runs a benchmark into the folder `out`, whatever its verdict, and returns all that it prints."""

    def run(*options: str) -> str:
        capfd.readouterr()
        code = cli("bench", "--out=out", "--report-only", *options)
        printed = "".join(capfd.readouterr())
        assert code == 0, printed
        return printed

    return run


@pytest.fixture
def check(bench, stock) -> Callable[..., None]:
    """A function that samples two images with some options. The table must have exactly these `rows`, and each row the
    images that diffusers makes with the row's settings."""

    def run(*options: str, rows: dict[str, dict[str, Any]]) -> None:
        shutil.rmtree("out", ignore_errors=True)
        base = [f"--base={next(iter(rows))}"] if len(rows) > 1 else []  # a tiny teacher may be the faster model
        bench("--suite=diversity", "--prompts=one.txt", "--seeds=2", "--batch-size=2", *base, *options)
        assert sorted(rows_in("out")) == sorted(rows)
        for name, settings in rows.items():
            sample = manifest_of(f"out/{name}")[1]
            assert is_same(pixels_of(f"out/{name}/{sample['file']}"), stock(seed=1, **settings)), name

    return run


def rows_in(folder: str) -> list[str]:
    return [file.parent.name for file in Path(folder).glob("*/result.json")]


def verdicts_in(folder: str) -> dict[str, str]:
    """The verdict of each row in the table of all models, in the table's order."""
    with Path(folder, "table.csv").open(encoding="utf-8") as file:
        return {row["model"]: row["verdict"] or row["role"] for row in csv.DictReader(file)}


# Which models


def test_model(check) -> None:
    check(*BOTH, rows={"wan": {}, "student": AS_STUDENT})
    assert list(verdicts_in("out")) == ["wan", "student"]


def test_without_a_model_the_newest_run_and_its_teacher_are_measured(bench) -> None:
    shutil.copytree("student", "runs/mine/student")
    Path("runs/mine/config.json").write_text("{}")
    bench("--limit=1")
    assert rows_in("out") == ["wan", "mine"]


def test_teacher(orphan: str, check, refused) -> None:
    assert "--teacher" in refused("bench", f"--model={orphan}")
    check(f"--model={orphan}", "--teacher=wan", "--with-teacher", rows={"wan": AS_TEACHER, orphan: AS_STUDENT})


def test_with_teacher(check) -> None:
    """A pipeline with a LoRA has the plain pipeline as its base, which keeps its own settings."""
    check(*WITH_TEACHER, rows={"wan": AS_TEACHER, "student": AS_STUDENT})
    assert verdicts_in("out")["wan"] == "base"
    few_steps = {"loras": {INK: 1}, "steps": 2, "guidance": 1}
    options = "--model=wan", f"--lora={INK}", *FEW_STEPS, "--with-teacher"
    check(*options, rows={"wan": {}, "wan-ink": few_steps})


def test_options_for_a_pipeline_with_a_lora_do_not_reach_a_students_teacher(check) -> None:
    options = f"--lora={INK}", *FEW_STEPS, "--with-teacher"
    few_steps = {"loras": {INK: 1}, "steps": 2, "guidance": 1}
    check(*BOTH, *options, rows={"wan": AS_TEACHER, "wan-ink": few_steps, "student": AS_STUDENT})


def test_with_untrained(bench, stock) -> None:
    """The teacher takes 6 NFE, so only the rows of 4 NFE are faster."""
    bench(
        "--model=student", "--with-untrained", "--suite=diversity", "--prompts=one.txt", "--seeds=2", "--batch-size=2"
    )
    rows = {
        "wan": AS_TEACHER,
        "wan-euler-4-calls": AS_TEACHER | {"steps": 2},
        "wan-unguided-4-calls": AS_TEACHER | {"steps": 4, "guidance": 1},
        "student": AS_STUDENT,
    }
    assert set(rows_in("out")) == {*rows, "wan-pc-4-calls"}
    images = {name: pixels_of(f"out/{name}/{manifest_of(f'out/{name}')[0]['file']}") for name in rows_in("out")}
    for name, settings in rows.items():
        assert is_same(images[name], stock(**settings)), name
    assert not is_same(images["wan-pc-4-calls"], images["wan-euler-4-calls"])


def test_untrained_calls(check) -> None:
    one_step = AS_TEACHER | {"steps": 1}
    rows = {"wan": AS_TEACHER, "wan-euler-2-calls": one_step, "wan-pc-2-calls": one_step}
    check("--model=wan", "--untrained-calls=2", rows=rows)


def test_untrained_solver(check) -> None:
    rows = {"wan": AS_TEACHER, "wan-unguided-4-calls": AS_TEACHER | {"steps": 4, "guidance": 1}}
    check("--model=wan", "--untrained-solver=unguided", rows=rows)


# How they are sampled


def test_steps(check) -> None:
    rows = {"wan-1-steps": {"steps": 1}, "wan-2-steps": {"steps": 2}, "student": AS_STUDENT}
    check(*BOTH, "--steps=1", "--steps=2", rows=rows)
    fewer = AS_TEACHER | {"steps": 2, "guidance": 6.5}
    check(*WITH_TEACHER, "--steps=2", "--guidance=6.5", rows={"wan": fewer, "student": AS_STUDENT})


def test_guidance(check) -> None:
    check(*BOTH, "--guidance=0", rows={"wan": {"guidance": 0}, "student": AS_STUDENT})


def test_negative_prompt(check) -> None:
    green = {"negative_prompt": "green square"}
    check(*WITH_TEACHER, "--negative-prompt=green square", rows={"wan": AS_TEACHER | green, "student": AS_STUDENT})


def test_height(check) -> None:
    check(*BOTH, "--height=16", rows={"wan": {"height": 16}, "student": AS_STUDENT | {"height": 16}})


def test_width(check) -> None:
    """The teacher follows its student."""
    check(*WITH_TEACHER, "--width=64", rows={"wan": AS_TEACHER | {"width": 64}, "student": AS_STUDENT | {"width": 64}})


def test_lora(check) -> None:
    """It goes to the pipelines if there are any, and otherwise to the students and their teacher."""
    loras = {"loras": {INK: 1, OIL: 1}}
    options = f"--lora={INK}", f"--lora={OIL}"
    check(*BOTH, *options, rows={"wan-ink-oil": loras, "student": AS_STUDENT})
    check(*WITH_TEACHER, *options, rows={"wan-ink-oil": AS_TEACHER | loras, "student-ink-oil": AS_STUDENT | loras})


def test_lora_strength(check) -> None:
    half, off = {"loras": {INK: 0.5}}, {"loras": {INK: 0}}
    options = f"--lora={INK}", "--lora-strength=0.5"
    rows = {"wan-ink-strength-0.5": half, "wan-ink-strength-0": off}
    check("--model=wan", *options, "--lora-strength=0", rows=rows)
    check(*WITH_TEACHER, *options, rows={"wan-ink": AS_TEACHER | half, "student-ink": AS_STUDENT | half})


def test_scheduler(check) -> None:
    scheduler = DPMSolverMultistepScheduler.from_pretrained("wan/scheduler")
    rows = {"wan": {"scheduler": scheduler}, "student": AS_STUDENT}
    check(*BOTH, "--scheduler=DPMSolverMultistepScheduler", rows=rows)


def test_shift(check) -> None:
    check(*BOTH, "--shift=1.5", rows={"wan": {"euler_shift": 1.5}, "student": AS_STUDENT})


def test_timesteps(check) -> None:
    """These are the timesteps of two Euler steps with a shift of 4."""
    options = "--timesteps=1000,800", "--scheduler=FlowMatchEulerDiscreteScheduler"
    check(*BOTH, *options, rows={"wan": {"euler_shift": 4, "steps": 2}, "student": AS_STUDENT})


@pytest.mark.parametrize(
    "option",
    [
        "--steps=2",
        "--guidance=2",
        "--negative-prompt=red",
        "--scheduler=euler",
        "--shift=2",
        "--timesteps=900",
        "--lora-strength=2",
    ],
)
def test_an_option_that_no_model_can_follow_is_refused(option: str, in_clips, cli) -> None:
    for words in ["--model=student"], ["--media=base"]:
        assert cli("bench", *words, "--limit=1", option) == 2
        assert not rows_in("bench/motion")


def test_batch_size(bench, calls) -> None:
    bench("--model=student", "--limit=3", "--batch-size=3")
    assert max(len(call.latent) for call in calls) == 3


@pytest.mark.parametrize(("options", "dtype"), [([], torch.bfloat16), (["--dtype=float32"], torch.float32)])
def test_device(options: list[str], dtype: torch.dtype, bench, calls, quality_networks) -> None:
    """The metrics' networks run there too."""
    with card(CARD_BYTES):
        bench(
            "--model=wan",
            "--steps=1",
            "--guidance=1",
            "--limit=1",
            "--device=cuda",
            "--weights=musiq=mine.npz",
            *options,
        )
    assert {(call.device, call.dtype) for call in calls} == {("cuda", dtype)}
    assert {device for _, device in quality_networks} == {"cuda"}


def test_dtype(bench, calls) -> None:
    """It also reaches a teacher that no other option does."""
    bench(*BOTH, "--with-teacher", f"--lora={INK}", "--steps=1", "--limit=1", "--batch-size=1", "--dtype=bfloat16")
    assert {(call.device, call.dtype) for call in calls} == {("cpu", torch.bfloat16)}


def test_the_options_reach_an_unconditional_model(bench, monkeypatch) -> None:
    """Such a model has a benchmark of its own."""
    batches, forward = [], UNet2DModel.forward

    def recording(net: UNet2DModel, x: torch.Tensor, *args: object, **kwargs: object) -> Any:
        output = forward(net, x, *args, **kwargs)
        batches.append((len(x), output[0].dtype))
        return output

    unconditional(Path("ddpm"))
    Path("dinov2.safetensors").touch()
    monkeypatch.setattr(UNet2DModel, "forward", recording)
    monkeypatch.setattr(dino, "Dinov2", lambda *_: Thumbnails())
    options = "--limit=44", "--steps=2", "--batch-size=11", "--dtype=float32", "--weights=dinov2=dinov2.safetensors"
    bench("--model=ddpm", *options, "--json=sets.json")
    assert max(batches) == (11, torch.float32)
    assert {dtype for _, dtype in batches} == {torch.float32}
    assert read_json("sets.json")["reference"]["n"] == 44
    assert {read_json(file)["generation"]["model"]["steps"] for file in Path("out").glob("*/result.json")} <= {1, 2}
    assert rows_in("out")


# Which samples there are


def test_suite(bench) -> None:
    bench(FAST, "--suite=camera", "--limit=1")
    assert manifest_of("out/my-fast")[0]["prompt"] == load_prompts(SUITES["camera"], "open").prompts[0].text
    assert "camera_followed_dis" in Path("out/my-fast/result.json").read_text()


def test_all_suites_that_fit_get_a_folder_each(bench) -> None:
    bench("--model=sprites", "--steps=1", "--guidance=1", "--suite=all", "--limit=1", "--seeds=2", "--batch-size=1")
    lengths = {}
    for suite in Path("out").iterdir():
        lengths[suite.name] = [len(pixels_of(file)) for file in suite.glob("sprites/media/*")]
        assert read_json(suite / "sprites/result.json")["suite"] == suite.name
    assert lengths == {"motion": [9, 9], "diversity": [1, 1]}


def test_prompts(bench, stock) -> None:
    Path("two.txt").write_text(f"{PROMPT}\n{OTHER_PROMPT}")
    bench("--model=wan", "--suite=diversity", "--seeds=2", "--prompts=two.txt")
    samples = manifest_of("out/wan")
    assert [sample["prompt"] for sample in samples] == [PROMPT, PROMPT, OTHER_PROMPT, OTHER_PROMPT]
    assert is_same(pixels_of(f"out/wan/{samples[3]['file']}"), stock(OTHER_PROMPT, samples[3]["seed"]))


def test_limit(bench) -> None:
    bench(FAST, "--limit=3")
    assert [sample["id"] for sample in manifest_of("out/my-fast")] == ["m000", "m001", "m002"]
    assert read_json("out/my-fast/result.json")["expected"] == 3


def test_seeds(bench) -> None:
    bench(FAST, "--limit=2", "--seeds=3")
    samples = manifest_of("out/my-fast")
    assert sorted(sample["id"] for sample in samples) == 3 * ["m000"] + 3 * ["m001"]
    assert len({sample["seed"] for sample in samples}) == 6


def test_clips(bench) -> None:
    bench("--model=student", "--suite=diversity", "--limit=1", "--seeds=2", "--clips")
    assert [len(pixels_of(file)) for file in Path("out/student/media").iterdir()] == [5, 5]


@pytest.mark.parametrize(("options", "ending"), [([], ".mp4"), (["--images"], ".png")])
def test_images(options: list[str], ending: str, bench) -> None:
    clips(Path("both"), 4, ["fox_seed0", "fox_seed1"])
    for clip in list(Path("both").iterdir()):
        write_png(clip.with_suffix(".png"), pixels_of(clip)[0])
    bench("--media=both", "--suite=diversity", *options)
    assert f"fox_seed1{ending}" in Path("out/both/items.csv").read_text(encoding="utf-8")


@pytest.mark.parametrize("options", [[], ["--lossless"]])
def test_lossless(options: list[str], bench) -> None:
    bench(FAST, "--limit=1", *options)
    (file,) = Path("out/my-fast/media").iterdir()
    assert np.array_equal(pixels_of(file), moving(4, 0)) == bool(options)


def test_action(bench, cli, stock) -> None:
    """prepare-i2v makes an image for each prompt, and measures nothing."""
    Path("one.jsonl").write_text(json.dumps({"text": OTHER_PROMPT, "image": PROMPT}))
    bench("prepare-i2v", "--model=wan", "--prompts=one.jsonl", "--steps=2")
    (sample,) = manifest_of("out")
    assert is_same(pixels_of(f"out/{sample['file']}"), stock(seed=sample["seed"], steps=2))
    assert not list(Path("out").rglob("result.json"))
    assert cli("bench", "prepare-i2v", IMAGE, "--limit=2") == 0
    assert len(manifest_of("bench/first-frames")) == 2


def test_first_frames(bench) -> None:
    Path("two.txt").write_text(f"{PROMPT}\n{OTHER_PROMPT}")
    images = {f"p00{number}": picture(number, 32, 48) for number in (1, 2)}
    for name, image in images.items():
        write_png(Path(f"frames/{name}.png"), image)
    bench(START, "--suite=motion-i2v", "--prompts=two.txt", "--first-frames=frames", "--lossless")
    first_frames = {row["id"]: pixels_of(f"out/my-start/{row['file']}")[0] for row in manifest_of("out/my-start")}
    np.testing.assert_equal(first_frames, images)


def test_media(in_clips, bench) -> None:
    """The first folder or model on the command line is the base."""
    bench("--media=base", "--media=slow")
    assert verdicts_in("out") == {"base": "base", "slow": "failed"}
    flows = [metrics_of(f"out/{name}")["optical_flow_dis"] for name in ("base", "slow")]
    assert flows[1] / flows[0] == pytest.approx(1 / 4, abs=0.05)
    clips(Path("theirs"), 2, ["m000", "m001"])
    for words, order in (
        (("--media=theirs", FAST), ["theirs", "my-fast"]),
        ((FAST, "--media=theirs"), ["my-fast", "theirs"]),
    ):
        bench(*words, "--limit=2")
        assert list(verdicts_in("out")) == order


def test_names(bench) -> None:
    clips(Path("theirs"), 2, ["1_1", "1_2", "1_3", "2_1", "2_2", "2_3"])
    for pattern, prompts in ("{prompt}_{seed}", 2), ("{seed}_{prompt}", 3):
        bench("--media=theirs", f"--names={pattern}")
        assert read_json("out/theirs/result.json")["expected"] == prompts


def test_domain(bench) -> None:
    prompts = load_prompts(MOTION, "sprites", limit=2).prompts
    clips(Path("theirs"), 2, [prompt.id for prompt in prompts])
    bench("--media=theirs", "--domain=sprites", "--limit=2")
    assert prompts[1].text in Path("out/theirs/items.csv").read_text()


# How they are measured and judged


def test_metric(in_clips, bench) -> None:
    bench(FAST, "--limit=1", "--metric=metrics.py:columns")
    assert metrics_of("out/my-fast")["columns"] == 96


def test_weights(bench, quality_networks) -> None:
    bench(FAST, "--limit=1", "--weights=musiq=mine.npz")
    assert set(quality_networks) == {("mine.npz", "cpu")}
    assert metrics_of("out/my-fast")["imaging_quality"] == 0.5


def test_fetch(bench, quality_networks) -> None:
    bench(FAST, "--limit=1")
    assert not quality_networks
    bench(FAST, "--limit=1", "--fetch", *ONLY_MUSIQ)
    assert set(quality_networks) == {("fetched.npz", "cpu")}
    assert metrics_of("out/my-fast")["imaging_quality"] == 0.5


def test_without(bench, quality_networks) -> None:
    bench(FAST, "--limit=1", "--fetch", *ONLY_MUSIQ, "--without=imaging_quality")
    assert not quality_networks
    assert "imaging_quality" not in metrics_of("out/my-fast")


def test_flow(bench) -> None:
    flows = []
    for options, name in ([], "dis-2"), (["--flow=dis-3"], "dis-3"):
        bench(FAST, "--limit=1", *options)
        assert read_json("out/my-fast/result.json")["provenance"]["flow"]["name"] == name
        flows.append(metrics_of("out/my-fast")["optical_flow_dis"])
    assert flows[0] != flows[1]


def test_dynamic_degree(cli, capfd) -> None:
    """VBench's code cannot fall back to DIS, as pdmd's does. tests/benchmark/features has its values."""
    assert cli("bench", FAST, "--limit=1", "--dynamic-degree=vbench") == 2
    assert "--dynamic-degree vbench: " in capfd.readouterr().err
    assert not rows_in("bench/motion")


def test_base(in_clips, bench, cli) -> None:
    """It is one of the rows, or a result that is stored elsewhere."""
    bench("--media=slow", "--media=base", "--base=base")
    assert verdicts_in("out") == {"base": "base", "slow": "failed"}
    assert cli("bench", SLOW, FAST, "--base=my.py:fast", "--limit=1", "--out=models") == 1
    assert verdicts_in("models")["my-fast"] == "base"
    assert cli("bench", "--media=slow", "--base=out/base", "--out=later") == 1
    assert verdicts_in("later") == {"base": "base", "slow": "failed"}


def test_gates(in_clips, bench) -> None:
    bench("--media=base", "--media=slow", "--gates=loose.toml")
    assert verdicts_in("out") == {"base": "base", "slow": "passed"}
    recorded = read_json("out/slow/result.json")["provenance"]["gates"]
    assert recorded["content"] == {"extends": "none", "gate": {"optical_flow_dis": {"margin": 0.9}}}


def test_allow_undecided(cli, capfd) -> None:
    """One prompt cannot decide."""
    undecided = "bench", FAST, SLOW, "--limit=1", "--seeds=1"
    assert cli(*undecided) == cli(*undecided, "--fail-if-undecided") == 1
    assert capfd.readouterr().err.splitlines()[-1].endswith("my-slow: undecided")
    assert cli(*undecided, "--allow-undecided") == 0


def test_report_only(in_clips, cli, capfd) -> None:
    failing = "bench", "--media=base", "--media=copy", "--media=slow"
    assert cli(*failing) == cli(*failing, "--allow-undecided") == 1
    assert capfd.readouterr().err.splitlines()[-1].endswith(": slow: FAILED")
    assert cli(*failing, "--report-only") == 0


def test_until_decided(bench) -> None:
    bench(FAST, SLOW, "--limit=20", "--until-decided")
    assert verdicts_in("out")["my-slow"].startswith("failed")
    assert [len(manifest_of(f"out/my-{name}")) for name in ("fast", "slow")] == [16, 16]


@pytest.mark.parametrize("options", [[], ["--same-seed"]])
def test_same_seed(options: list[str], bench) -> None:
    bench(FAST, SLOW, "--limit=1", *options)
    report = Path("out/report.md").read_text(encoding="utf-8")
    assert ("PSNR" in report and "| 0 of 1 |" in report) == bool(options)  # no sample is the same as its base's
    table = pd.read_csv("out/table.csv")
    assert ({"PSNR", "SSIM", "same sample"} <= set(table)) == bool(options)
    if options:
        psnr = f"{table['PSNR'][1]:.1f}"
        assert f"| {psnr} |" in report
        assert f"& {psnr} & {table['SSIM'][1]:.3f} & 0 of 1" in Path("out/table.tex").read_text(encoding="utf-8")
        assert table["same sample"][1] == 0


# What is written


def test_out(cli) -> None:
    for options, folder in ([], "bench/motion"), (["--out=mine/here"], "mine/here"):
        assert cli("bench", FAST, "--limit=1", *options) == 0
        assert rows_in(folder) == ["my-fast"]


def test_json(bench, cli, capfd) -> None:
    bench(FAST, SLOW, "--limit=1", "--json=all.json")
    files = [str(Path("out", name, "result.json")) for name in ("my-fast", "my-slow")]
    numbers = read_json("all.json")
    assert numbers[files[1]].pop("comparison")["verdict"] == verdicts_in("out")["my-slow"]
    assert numbers == {file: read_json(file) for file in files}
    assert cli("bench", FAST, "--limit=1", "--out=out", "--json=-") == 0
    assert json.loads(capfd.readouterr().out) == {files[0]: read_json(files[0])}


@pytest.fixture
def is_as_in_compare(in_clips, cli) -> Callable[[str], bool]:
    """A function that says whether an option writes the file that it writes in `pdmd compare`."""

    def check(option: str) -> bool:
        assert cli("bench", "--media=base", "--media=slow", "--out=out", option, "by-bench") == 1
        assert cli("compare", "out/base", "out/slow", option, "by-compare") == 1
        return Path("by-bench").read_bytes() == Path("by-compare").read_bytes()

    return check


def test_markdown(is_as_in_compare) -> None:
    assert is_as_in_compare("--markdown")


def test_junit(is_as_in_compare) -> None:
    assert is_as_in_compare("--junit")


def test_html(is_as_in_compare) -> None:
    assert is_as_in_compare("--html")


def test_dry_run(bench, calls) -> None:
    """tests/commands/test_prices.py has its figures."""
    before = set(Path().iterdir())
    assert "220" in bench(*BOTH, "--dry-run")
    assert (calls, set(Path().iterdir())) == ([], before)


@pytest.mark.parametrize("options", [[], ["--quiet"]])
def test_quiet(options: list[str], bench) -> None:
    printed = bench("--model=student", "--limit=1", *options)
    assert "optical flow" in printed
    for note in "loading student", "student: Euler", "samples 1/1":
        assert (note in printed) != bool(options), note
