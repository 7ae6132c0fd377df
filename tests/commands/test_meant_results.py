"""Cases in which pdmd sees that the student or the samples would be other than the user meant. It does the right thing,
or refuses and names the way to insist."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch

import pdmd
from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.io.console import command
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.io.user_code.python_imports import reached_sha256
from pdmd.media import write_png
from pdmd.sample import load_model
from pdmd.teachers import Prompts
from pdmd.teachers.load import load_teacher
from pdmd.train.data.batches import frame_counts
from pdmd.train.data.training_prompts import checksum, prompts_of
from tests.support.edited_models import change_json
from tests.support.fingerprints import picture
from tests.support.random_students import write_student
from tests.support.short_settings import FOUR_UPDATE_RUN


class Backwards(torch.nn.Module):
    """The exact velocity for data from N(1, 0.3 ** 2), with the data at t = 1."""

    def __init__(self) -> None:
        super().__init__()
        self.mean = torch.nn.Parameter(torch.ones(2))

    def forward(self, x, t):
        t = t.view(-1, 1)
        return self.mean + (0.09 * t - (1 - t)) / (0.09 * t**2 + (1 - t) ** 2) * (x - t * self.mean)


def test_a_module_needs_its_convention_in_training_and_the_same_forward_later(tmp_path) -> None:
    wrong = pdmd.FlowModel(Backwards(), (2,))
    short = dict(out=tmp_path / "run", generator_steps=2, batch=4, quiet=True)
    with pytest.raises(UserError, match=r"-net\(x, 1 - t\).*check_convention=False"):
        pdmd.distill(wrong, "phased", **short)
    assert not (tmp_path / "run").exists()

    pdmd.distill(replace(wrong, forward=lambda net, x, t, cond: -net(x, 1 - t)), "phased", **short)
    scaled = replace(wrong, forward=lambda net, x, t, cond: -0.9 * net(x, 1 - t))
    for teacher in wrong, scaled:
        with pytest.raises(UserError, match="check_code=False"):
            pdmd.load_student(tmp_path / "run", teacher)
    with pytest.raises(UserError, match="10%"):
        pdmd.distill(scaled, "phased", **short)
    pdmd.load_student(tmp_path / "run", replace(scaled, check_code=False))


def test_a_student_keeps_the_settings_of_its_training(wan_folder, tmp_path) -> None:
    teacher = shutil.copytree(wan_folder, tmp_path / "wan")
    student = write_student(teacher, 1, tmp_path / "student")
    before = load_model(str(student)).generate(["a dog"], [0])
    change_json(teacher / "pdmd.json", height=64, frames=9, call={"num_videos_per_prompt": 1})
    np.testing.assert_array_equal(load_model(str(student)).generate(["a dog"], [0]), before)
    change_json(teacher / "transformer/config.json", eps=0.1)
    with pytest.raises(UserError, match="another configuration"):
        load_model(str(student))


def test_a_finished_run_notices_other_weights_in_start_from(cli, refused) -> None:
    first, second = FOUR_UPDATE_RUN.replace("--out run", "--out first").split(), FOUR_UPDATE_RUN.split()
    assert cli(*first) == 0
    assert cli(*second, "--resume", "--set=start_from=first") == 0
    assert cli(*second, "--resume", "--set=start_from=first") == 0
    assert "start_from was first" in refused(*second, "--resume")
    shutil.rmtree("first")
    assert cli(*first, "--set=seed=1") == 0
    assert "start_from" in refused(*second, "--resume", "--set=start_from=first")
    assert cli("train", "--resume", "--out=run", "--set=generator_steps=5") == 0, "it no longer needs those weights"


@pytest.mark.parametrize(
    ("old", "new", "is_edit"),
    [("0.5", "0.6", True), ("x * ", "x + ", True), ("400", "800", False), ("Halves.", "Other words.", False)],
)
def test_only_the_code_that_a_trainer_uses_counts(old, new, is_edit, tmp_path) -> None:
    script = 'W = {}\nW["a"] = 0.5\ndef f(x):\n    "Halves."\n    return x * W["a"]\nclass Mine:\n    g = f\n'
    script += "student = distill(trainer=Mine, generator_steps=400)\n"
    (tmp_path / "a.py").write_text(script)
    (tmp_path / "b.py").write_text(script.replace(old, new))
    assert (reached_sha256(tmp_path / "a.py", "Mine") != reached_sha256(tmp_path / "b.py", "Mine")) == is_edit


def test_a_run_crops_its_images_unless_it_began_without(tiny, tmp_path) -> None:
    teacher = load_teacher(str(tiny("wan2.2-i2v")))
    photo = picture(0, 3 * teacher.size[0], teacher.size[1])
    write_png(tmp_path / "a.png", photo)
    (tmp_path / "frames.jsonl").write_text(json.dumps({"text": "a red circle", "image": "a.png"}))
    config = make_config("sgts", str(tiny("wan2.2-i2v")), None, [f"prompts={tmp_path / 'frames.jsonl'}"])
    lengths = frame_counts(config, teacher)
    assert prompts_of(config, teacher, lengths)[teacher.frames].images[0].shape[:2] == teacher.size
    begun_with = checksum([Prompts(["a red circle"], [photo])] * len(lengths))
    assert prompts_of(config, teacher, lengths, None, begun_with)[teacher.frames].images[0].shape == photo.shape


@pytest.mark.parametrize("setting", ["prompts", "start_from"])
def test_two_values_that_cannot_be_joined_are_refused(setting, refused) -> None:
    assert "only one" in refused("train", f"--set={setting}=a", f"--set={setting}=b")


@pytest.mark.parametrize(("column", "option"), [("seed", "--seed=42"), ("Height", "--height=32")])
def test_a_column_of_settings_is_refused_unless_its_option_replaces_it(column, option, cli, refused, tmp_path) -> None:
    (tmp_path / "jobs.csv").write_text(f"prompt,{column}\na red circle,42\n")
    words = "sample", "sprites", "--steps=1", "--frames=1", "--prompts=jobs.csv"
    assert option.partition("=")[0] in refused(*words)
    assert cli(*words, option) == 0


def test_absurd_sizes_and_prompts_are_refused(refused, tmp_path) -> None:
    assert "lower the height" in refused("sample", "sprites", "--prompt=a red circle", "--height=16384", "--width=64")
    (tmp_path / "long.txt").write_text("a dog " * 200_000)
    with pytest.raises(UserError, match="1,000,000 characters"):
        read_rows(tmp_path / "long.txt")


@pytest.mark.skipif(not Path("/proc").is_dir(), reason="needs Linux")
@pytest.mark.parametrize(("release", "is_set"), [("6.8.0-generic", True), ("6.6.87.2-microsoft-standard-WSL2", False)])
def test_expandable_segments_are_not_set_under_wsl(release, is_set, monkeypatch) -> None:
    environment: dict[str, str] = {}
    monkeypatch.setattr(command.os, "environ", environment)
    monkeypatch.setattr(command.platform, "release", lambda: release)
    command._set_library_variables()
    assert ("PYTORCH_ALLOC_CONF" in environment) == is_set
