"""The recipes of the paper's experiments: they run on tiny stand-ins, and cost what docs/methods.md says."""

import json
import re
import shutil
from pathlib import Path

import pytest

from pdmd.config import choose, make_config
from pdmd.config.recipes import FOLDER
from pdmd.errors import UserError
from pdmd.media import write_png
from pdmd.train.data.sizes import parse_sizes
from pdmd.train.memory.gpu_dry_run import requirements
from pdmd.train.memory.sizes import size_of_run
from pdmd.train.preparing.experts import experts_note, on_teachers_experts
from tests.support import stock_pipelines, tiny_pipelines

PAGE = Path(__file__).resolve().parents[2] / "docs" / "methods.md"
#: The cells of the page's table of costs.
ROWS = [line.strip("| ").replace("`", "").split(" | ") for line in re.findall(r"\| `paper-.*", PAGE.read_text("utf-8"))]
RUNS = [(recipe, method, suite) for recipe, methods, suite, *_ in ROWS for method in methods.split(", ")]
STAND_INS = {
    "paper-wan2.1-t2i": (tiny_pipelines.wan, {}),
    "paper-wan2.2-t2i": (tiny_pipelines.wan, {"boundary": 0.875}),
    "paper-wan2.2-t2v": (tiny_pipelines.wan, {"boundary": 0.875}),
    "paper-wan2.2-i2v": (tiny_pipelines.wan_i2v, {"boundary": 0.9}),
    "paper-qwen-image": (tiny_pipelines.qwen_image, {}),
}
SHORT = "generator_steps=2 batch=1 fits=1 prompt_count=2 probe_every=0 dtype=float32 student_rank=2".split()


def test_a_recipe_brings_its_teacher_and_extends_the_papers_settings():
    config = make_config("sgts", recipe=Path("paper-qwen-image"))
    assert (config.teacher, config.shift, config.fits, config.batch) == ("Qwen/Qwen-Image", 3.0, 5, 64)
    assert make_config("sgts", "sprites", Path("paper-wan2.2-t2v"), ["sizes=[64x64]"]).size_shares == ()
    assert make_config(recipe=Path("paper")).teacher == "sprites"


@pytest.mark.parametrize(
    ("recipe", "method", "settings", "is_said"),
    [
        ("paper", "phased", [], True),
        ("paper-qwen-image", "sgts", [], True),
        ("mine.toml", "phased", [], True),
        ("paper", "phased", ["weight=paper"], False),
        ("paper", "phased", ["weight=normalised"], False),
        ("paper", "trajectory", [], False),
        ("default", "phased", [], False),
    ],
)
def test_a_recipe_says_that_its_weight_is_not_the_papers(tmp_path, monkeypatch, recipe, method, settings, is_said):
    monkeypatch.chdir(tmp_path)
    Path("mine.toml").write_text('extends = "paper"\nbatch = 8\n')
    notes = choose(method, "sprites", Path(recipe), settings).notes
    assert any("--set weight=paper" in note for note in notes) == is_said


def test_the_run_and_the_dry_run_name_the_papers_weight(cli, capfd):
    assert cli("train", "--recipe=paper", "--teacher=sprites", "--dry-run") == 0
    assert capfd.readouterr().err.count("--set weight=paper") == 1
    assert cli("train", "--recipe=paper", "--teacher=sprites", "--set=sizes=[1x1]") == 2  # it stops before it trains
    assert capfd.readouterr().out.count("--set weight=paper") == 1


@pytest.mark.integration
@pytest.mark.parametrize("row", ROWS, ids=lambda row: f"{row[0]} {row[1]}")
def test_a_recipe_fits_64_cards_and_costs_what_the_page_says(row):
    recipe, methods, _, *figures = row
    choices = [choose(method, None, Path(recipe), []) for method in methods.split(", ")]
    size, computed = size_of_run(choices[0].recipe.teacher, choices[0].config), []
    for choice in choices:
        config = on_teachers_experts(choice.config, size.bounds)
        assert not experts_note(config, size.bounds)
        needs = requirements(size, config, 64)
        h100 = needs["on"]["H100"]
        assert h100["enough_memory"]
        disk = needs["download_bytes"] + needs["disk_bytes"] + needs["embedding_bytes"]
        computed.append((needs["memory_bytes"] / 1e9, h100["gpu_hours"], h100["dollars"], disk / 1e9))
    assert [f"{max(column):,.0f}" for column in zip(*computed, strict=True)] == figures


@pytest.mark.long
@pytest.mark.parametrize(("recipe", "method", "suite"), RUNS)
def test_a_recipe_trains_its_stand_in_and_is_benchmarked(cli, tmp_path, recipe, method, suite):
    """Each of the recipe's sizes is shrunk to a tiny one with the same orientation."""
    write_stand_in, options = STAND_INS[recipe]
    teacher, config = write_stand_in(tmp_path / "teacher", domain="open", **options), make_config(recipe=Path(recipe))
    sizes = [f"{64 if height > width else 32}x{64 if width > height else 32}" for height, width in parse_sizes(config)]
    settings = [*SHORT, f"sizes={sizes}", f"size_shares={list(config.size_shares)}"]
    settings += ["frames=5"] if config.frames == 81 else []
    prompts = []
    if suite == "motion-i2v":
        write_png(tmp_path / "frame.png", stock_pipelines.picture(0))
        (tmp_path / "prompts.jsonl").write_text(json.dumps({"text": "a red circle", "image": "frame.png"}))
        settings, prompts = [*settings, "prompts=prompts.jsonl"], ["--prompts=prompts.jsonl"]
    command = "train", "--recipe", recipe, "--teacher", teacher, "--method", method, "--out=run"
    assert cli(*command, *(f"--set={setting}" for setting in settings)) == 0
    student = json.loads((tmp_path / "run/student/student.json").read_text())
    if "boundary" in options:
        assert (student["experts"], student["lora"]["on"]) == ([0, 0, 1, 1], [0, 1])
    assert (
        cli(
            "bench",
            "--suite",
            suite,
            "--model=run",
            "--with-teacher",
            "--report-only",
            "--limit=1",
            "--out=bench",
            *prompts,
        )
        == 0
    )
    assert len(list(tmp_path.glob("bench/**/result.json"))) == 2


@pytest.mark.parametrize(("recipe", "method"), [*(run[:2] for run in RUNS), ("sprites-short", "phased")])
def test_a_copy_of_a_recipe_that_extends_another_has_its_settings(tmp_path, recipe, method):
    """People begin their own recipe with such a copy."""
    copy = shutil.copy(FOLDER / f"{recipe}.toml", tmp_path / "mine.toml")
    assert make_config(method, recipe=copy) == make_config(method, recipe=Path(recipe))


@pytest.mark.parametrize("parent", ['"papr"', '"other.toml"', '["paper"]', '""', "false"])
def test_a_file_extends_only_a_built_in_recipe(tmp_path, parent):
    (tmp_path / "mine.toml").write_text(f"extends = {parent}")
    with pytest.raises(UserError, match="not a built-in recipe"):
        make_config(recipe=tmp_path / "mine.toml")
