"""A run's settings: the teacher's recipe, the user's file over it, and what is set over both. A mistake is one line."""

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Literal

import pytest

from pdmd.commands.training.request import Job
from pdmd.config import Config, choose, make_config
from pdmd.config.habits import OTHER_TRAINERS_NAMES
from pdmd.config.recipes import find_recipe
from pdmd.errors import UserError
from pdmd.io.strict import Count, Positive, Range, Share, check, read
from pdmd.plan import METHODS, few_step
from pdmd.run import Run
from pdmd.teachers import EMBEDDED

OWN = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers"
IMAGES = "black-forest-labs/FLUX.2-klein-base-4B"


@pytest.mark.parametrize("teacher", [OWN, *EMBEDDED])
@pytest.mark.parametrize("settings", [("seed = 1",), ("seed = 1", "steps = 2", "lr = 1e-3"), ("method = 'dmd'",)])
def test_a_file_changes_only_what_it_states(tmp_path, teacher: str, settings: tuple[str, ...]) -> None:
    file = tmp_path / "mine.toml"
    file.write_text("\n".join(settings))
    assert make_config(None, teacher, file) == make_config(None, teacher, None, settings)


def test_a_file_can_name_the_teacher_whose_recipe_it_changes(tmp_path) -> None:
    file = tmp_path / "mine.toml"
    file.write_text(f"teacher = '{OWN}'")
    assert make_config(recipe=file) == make_config(teacher=OWN)
    assert make_config(teacher="mixture", recipe=file) == make_config(teacher="mixture")


def test_another_trainers_name_points_to_the_setting(tmp_path) -> None:
    """The nearest spelling of `height` is `weight`, which has nothing to do with it."""
    plain, by_method = tmp_path / "plain.toml", tmp_path / "by_method.toml"
    plain.write_text("height = 720")
    by_method.write_text("[sgts]\nheight = 720")
    for recipe, overrides in (None, ["height=720"]), (None, {"height": 720}), (plain, []), (by_method, []):
        with pytest.raises(UserError, match="unknown key 'height'; set sizes"):
            choose(None, None, recipe, overrides)
    for name, setting in ("train_steps", "generator_steps"), ("ema_decay", "ema"), ("lr_warmup_steps", "lr_decay"):
        with pytest.raises(UserError, match=f"unknown key '{name}'; set {setting}"):
            choose(None, None, None, {name: 1})
    for name, advice in OTHER_TRAINERS_NAMES.items():
        assert not hasattr(Config, name)
        assert hasattr(Config, re.split(r"\W", advice)[0])


def test_a_recipe_has_settings_for_one_method(tmp_path) -> None:
    file = tmp_path / "mine.toml"
    file.write_text("lr = 1e-3\nbatch = 8\n[trajectory]\nlr = 2e-3\n[sgts]\nbatch = 4")
    rates = [
        (config.lr, config.batch) for config in (make_config(m, recipe=file) for m in ("dmd", "sgts", "trajectory"))
    ]
    assert rates == [(1e-3, 8), (1e-3, 4), (2e-3, 8)]
    file.write_text("[trajectory]\nrate = 1")
    with pytest.raises(UserError, match=r"mine.toml, \[trajectory\]: unknown key 'rate'"):
        make_config("dmd", recipe=file)


def test_a_setting_never_changes_the_method() -> None:
    """An option that only saves memory must not give an image teacher another method."""
    assert choose(None, IMAGES, None, ()).notes == ("the method is trajectory, the default for image teachers",)
    assert make_config(None, IMAGES, None, ["pool=64", "phases=2"]).method == "trajectory"
    assert make_config("phased", IMAGES, None, ["fake_rank=16"]).fake_rank == 16
    with pytest.raises(UserError, match=r"would not use fake_rank; .* --method phased"):
        make_config(None, IMAGES, None, ["fake_rank=16"])


def test_a_stored_run_resumes_with_a_recipe_that_a_new_run_could_not_use(tmp_path) -> None:
    file = tmp_path / "mine.toml"
    file.write_text("fake_rank = 16\nbatch = 8\n[phased]\nbatch = 4")
    Run.create(tmp_path / "run", make_config("phased", IMAGES, file)).close()
    assert Job(None, IMAGES, file, [], tmp_path / "run", resume=True).changes() == {}


@pytest.mark.parametrize("settings", [["generator_steps=20"], ["phases=4"], ["early_steps=20"], ["generator_steps=2"]])
def test_the_ema_of_a_short_stage_keeps_little_of_the_teacher(settings) -> None:
    config = make_config(None, OWN, None, settings)
    assert 0.09 < config.ema ** min(config.stage_lengths) <= 0.1
    assert make_config(None, OWN, None, [*settings, "ema=0.98"]).ema == make_config(None, OWN).ema == 0.98


def test_a_file_with_many_settings_still_takes_the_others_from_the_teachers_recipe(tmp_path) -> None:
    default, file = make_config(None, OWN), tmp_path / "whole.toml"
    keys = "student", "fake", "steps", "shift", "weight", "fits", "generator_steps", "batch", "lr", "pool"
    file.write_text("".join(f"{key} = {getattr(default, key)!r}\n" for key in keys))
    assert make_config(None, OWN, file) == make_config(None, OWN, None, ["lr=1e-4"])


@pytest.mark.parametrize(
    ("teacher", "recipe", "settings", "rate"),
    [
        (OWN, None, (), 1e-4),  # an adapter
        (OWN, None, ("fake=full",), 1e-5),
        (OWN, None, ("fake=full", "fake_lr=3e-6"), 3e-6),
        (OWN, "paper", ("fake=full",), 4e-7),
        (OWN, "paper", ("fake=lora",), 4e-6),
        (OWN, "mine.toml", ("fake=full",), 2e-4),
        (OWN, "whole.toml", (), 1e-5),
        ("sprites", None, (), 4e-4),
        ("sprites", None, ("fake=lora",), 4e-3),
    ],
)
def test_an_adapter_gets_ten_times_the_learning_rate_of_a_full_critic_by_default(
    tmp_path, monkeypatch, teacher: str, recipe: str | None, settings: tuple[str, ...], rate: float
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("mine.toml").write_text('fake = "lora"\nfake_lr = 2e-4\n')
    Path("whole.toml").write_text('fake = "full"\n')
    config = make_config(None, teacher, recipe and Path(recipe), settings)
    assert config.fake_lr == pytest.approx(rate)


def test_full_fine_tuning_gets_a_tenth_of_an_adapters_learning_rate() -> None:
    assert make_config(None, OWN, None, ["student=full"]).lr == pytest.approx(1e-5)
    assert make_config(None, OWN, None, ["student=full", "lr=3e-5"]).lr == 3e-5


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("checkpointing=True", True),
        ("sgts=False", False),
        ("ema=None", None),
        ("ema=.5", 0.5),
        ("shift=2.", 2.0),
        ("generator_steps=1e3", 1000),
        ("seed=007", 7),
        ("negative_prompt=None", "None"),
        ("sizes=240x416", ("240x416",)),
        ("sizes=240x416, 416x240", ("240x416", "416x240")),
        ("size_shares=2,.5", (2.0, 0.5)),
    ],
)
def test_values_may_be_written_as_in_python(text, value) -> None:
    assert getattr(make_config(overrides=[text]), text.partition("=")[0]) == value


def test_lora_files_may_have_spaces_between_them_and_commas_in_their_names() -> None:
    files = Config(teacher_lora="high, epoch 3.safetensors , low.safetensors").lora_files
    assert files == ["high, epoch 3.safetensors", "low.safetensors"]


def test_a_run_says_what_it_builds_on_and_how_fast_a_fully_fine_tuned_critic_learns(tmp_path, cli, capsys) -> None:
    file, out = tmp_path / "mine.toml", tmp_path / "run"
    file.write_text("generator_steps = 2\nprobe_every = 0\nbatch = 2\npool = 2\n")
    assert cli("train", "--teacher", "mixture", "--recipe", file, "--out", out) == 0
    said, progress = capsys.readouterr()
    assert "learning rates: student 0.0005, critic 0.001\n" in progress
    assert f"into {out}, by {file} over the recipe mixture\n" in said
    assert "the critic is fully fine-tuned, at a learning rate of 0.001\n" in said
    assert find_recipe(None, "mixture").name == "the recipe mixture"


@pytest.mark.skipif(not Path("/dev/fd").exists(), reason="needs pipes with a path")
def test_a_recipe_from_a_pipe_is_the_one_that_the_run_names() -> None:
    reading, writing = os.pipe()
    os.write(writing, b"steps = 2")
    os.close(writing)
    pipe = Path(f"/dev/fd/{reading}")
    assert make_config(teacher="mixture", recipe=pipe).steps == 2
    assert find_recipe(pipe, "mixture").name == f"{pipe} over the recipe mixture"
    os.close(reading)


def test_a_method_may_take_all_settings(monkeypatch) -> None:
    monkeypatch.setitem(METHODS, "mine", lambda **options: few_step(**options))
    mine, usual = (make_config(method, "mixture", None, ["steps=8"]).plan() for method in ("mine", "few-step"))
    assert mine == usual


@dataclass(frozen=True)
class Point:
    x: float
    note: str | None = None


@dataclass(frozen=True)
class Drawing:
    points: tuple[Point, ...]
    width: Count = 1
    scale: Positive | Sequence[Positive] = 1.0
    decay: Share = 0.0
    level: Annotated[float, Range(0.5, 1, without=(0.5, 1))] = 0.9
    colour: Literal["red", "blue"] | None = None
    closed: bool = False
    by_name: Mapping[str, Point] | None = None
    rest: Any = None


def test_a_table_becomes_its_dataclass() -> None:
    table = {"points": [{"x": 5}, {"x": 0.5, "note": "here"}], "scale": [1, 2.5], "by_name": {"a": {"x": -1}}}
    drawing = read(Drawing, table, "d.json")
    assert drawing == Drawing((Point(5.0), Point(0.5, "here")), scale=[1.0, 2.5], by_name={"a": Point(-1.0)})
    assert type(drawing.points[0].x) is float
    assert check(Drawing, {"scale": 2, "colour": None, "rest": [{}]}, "") == {
        "scale": 2.0,
        "colour": None,
        "rest": [{}],
    }


@pytest.mark.parametrize(
    ("table", "says"),
    [
        ([], "expected a table, got []"),
        ({}, "points is missing"),
        ({"pionts": []}, "unknown key 'pionts'; did you mean 'points'?"),
        ({"points": {}}, "points = {} is not a list"),
        ({"points": [{"x": 0}, 3]}, "points[1] = 3 is not a table"),
        ({"points": [{"x": 0}, {"y": 0}]}, "points[1]: unknown key 'y'; known: x, note"),
        ({"points": [{"x": True}]}, "points[0]: x = True is not a number"),
        ({"points": [{"x": float("nan")}]}, "points[0]: x = nan is out of range"),
        ({"points": [{"x": 10**400}]}, "out of range"),
        ({"points": [{"x": 0, "note": 3}]}, "points[0]: note = 3 is not text"),
        ({"by_name": {"a": {}}}, "by_name.a: x is missing"),
        ({"width": 0}, "width = 0 is out of range: 1 to 1000000000"),
        ({"width": 2.5}, "width = 2.5 is not a whole number"),
        ({"width": None}, "width = None is not a whole number"),
        ({"scale": [1, 0]}, "scale[1] = 0 is out of range: more than 0 and at most 1000000000"),
        ({"scale": "x" * 999}, "... is not a number"),
        ({"decay": 1}, "decay = 1 is out of range: at least 0 and less than 1"),
        ({"level": 0.5}, "level = 0.5 is out of range: more than 0.5 and less than 1"),
        ({"colour": "rad"}, "colour = 'rad'; did you mean 'red'? (known: red, blue)"),
        ({"closed": 1}, "closed = 1 is not true or false"),
    ],
)
def test_a_mistake_is_one_line_that_says_where(table: Any, says: str) -> None:
    with pytest.raises(UserError, match=r"^d\.json") as caught:
        read(Drawing, table, "d.json")
    assert says in str(caught.value)
    assert len(str(caught.value)) < 200


@pytest.mark.parametrize(
    ("teacher", "recipe", "settings", "method", "updates"),
    [
        ("z-image", None, (), "trajectory", 216),
        ("Qwen/Qwen-Image", None, (), "trajectory", 216),
        ("wan2.1-1.3b", None, (), "phased", 360),
        ("wan2.1-1.3b", None, ("method=stepwise",), "stepwise", 180),
        ("z-image", None, ("phases=4",), "trajectory", 216),
        ("z-image", None, ("method=phased",), "phased", 360),
        ("z-image", Path("paper"), (), "phased", 1000),
        ("sprites", None, (), "phased", 320),
    ],
)
def test_a_teacher_of_images_gets_a_student_with_one_network(teacher, recipe, settings, method, updates):
    config = make_config(None, teacher, recipe, settings)
    assert (config.method, config.generator_steps) == (method, updates)


def test_the_papers_names_for_its_baselines_lead_to_pdmds() -> None:
    """The paper's DMD has four steps, and its DMD2 is SGTS."""
    with pytest.raises(UserError, match="use --method few-step"):
        make_config("dmd", "mixture", None, ["steps=4"])
    assert make_config("dmd", "mixture").plan() == make_config("dmd", "mixture", None, ["steps=1"]).plan()
    with pytest.raises(UserError, match="--method sgts"):
        make_config("dmd2", "mixture")


@pytest.mark.parametrize(("name", "fact"), [("weight_decay", "fixed at 0"), ("max_grad_norm", "clipped at 1")])
def test_a_setting_that_the_trainer_has_fixed_is_not_taken_for_a_typo(name: str, fact: str) -> None:
    with pytest.raises(UserError, match=fact):
        choose(None, None, None, {name: 0.01})
