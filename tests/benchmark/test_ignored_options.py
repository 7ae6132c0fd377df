"""An option that has no effect is named in one line, and does not change the exit code."""

import inspect
import json
import shlex
from dataclasses import fields
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

import pdmd
from pdmd.benchmark import api
from pdmd.benchmark.commands.benching import ignored as bench_ignored
from pdmd.benchmark.commands.benching.advice import warn_of_single_images
from pdmd.benchmark.commands.benching.options import COMMAND_LINE, REQUEST_SETTINGS
from pdmd.benchmark.commands.compare import compare
from pdmd.benchmark.compare import ignored
from pdmd.benchmark.generate import needs_clips_message
from pdmd.benchmark.generating.shard import ALONE
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.suites import DIVERSITY, MOTION, get_suite
from pdmd.errors import UserError
from pdmd.media import write_png


def test_every_option_of_bench_is_in_its_table() -> None:
    assert bench_ignored.IGNORED.keys() == {*(option.name for option in COMMAND_LINE), *REQUEST_SETTINGS}


def test_every_option_of_compare_is_in_its_table() -> None:
    as_setting = {"as_": "as_sets", "names": "name_patterns", "metric": "metrics", "votes": "ballots"}
    as_setting["fail_if_undecided"] = "allow_undecided"
    options = {as_setting.get(name, name) for name in inspect.signature(compare).parameters} - {"baseline", "new"}
    options |= {"same_noise", *api.FOLDER_SETTINGS, *api.COMPARISON_SETTINGS}
    options |= {field.name for field in fields(Request)} - set(api.INTERNAL_SETTINGS)
    assert ignored.IGNORED.keys() == options


@pytest.fixture
def folders(tmp_path, monkeypatch, cli, capsys) -> None:
    """The folders of images `a` and `b`, with their results in `out`."""
    monkeypatch.chdir(tmp_path)
    rng = np.random.default_rng(0)
    for name in "cat_seed0", "cat_seed1", "dog_seed0", "dog_seed1":
        image = rng.integers(0, 256, (32, 32, 3), np.uint8)
        for side in "a", "b":
            write_png(Path(side, f"{name}.png"), image)
    assert cli("compare", "a", "b", "--out", "out") == 0
    capsys.readouterr()


def lines_on_options(capsys) -> list[str]:
    return [line for line in capsys.readouterr().err.splitlines() if "no effect" in line]


COMMANDS = {
    "compare out/a out/b --suite diversity --quiet": "",
    "compare out/a out/b --fetch": "--fetch",
    "compare out/a out/b --suite text --clips": "--suite, --clips",
    "compare out/a out/b --device cuda": "--device",
    "compare out/a out/b --out elsewhere": "--out",
    "compare out/a out/b --question why": "--question",
    "compare out/a out/b --same-seed --names {prompt}": "--names",
    "compare a b --flow dis-2": "--flow",
    "compare a/cat_seed0.png b/cat_seed0.png --out pages --html page.html": "--out",
    "compare baseline out/a --accept --reason first --fetch": "--fetch",
    "compare baseline-2 out/a --accept --reason first --junit gates.xml": "--junit",
    "bench --suite diversity --media a": "",
    "bench --suite diversity --media a --batch-size 2 --lossless": "--batch-size, --lossless",
    "bench --suite diversity --media a --flow dis-2": "--flow",
    "bench --suite diversity --media a --weights raft=a/cat_seed0.png": "--weights raft",
}


@pytest.mark.integration
def test_the_commands_name_what_they_ignore(folders, cli, capsys) -> None:
    for command, options in COMMANDS.items():
        assert cli(*command.split()) == 0, command
        named = [line.removeprefix("warning: ").partition(" ha")[0] for line in lines_on_options(capsys)]
        assert named == ([options] if options else []), command


@pytest.mark.integration
def test_the_advice_for_stored_results_is_a_command_that_works(folders, cli, capsys) -> None:
    pdmd.compare("out/a", "out/b", limit=1)
    (line,) = lines_on_options(capsys)
    command = line.partition("first run pdmd ")[2].partition(" and then")[0]
    assert cli(*shlex.split(command)) == 0
    assert len(pdmd.results("bench")) == 4

    file = Path("out/a/result.json")
    result = json.loads(file.read_text())
    result["provenance"]["command"] = "pdmd bench --model 'my run'"
    file.write_text(json.dumps(result))
    pdmd.compare("out/a", "out/a", fetch=True)
    assert "pdmd bench --model 'my run' --fetch" in lines_on_options(capsys)[0]


@pytest.mark.parametrize(
    ("image_every", "suite", "frames", "warns"),
    [
        (0, DIVERSITY, 81, True),
        (None, DIVERSITY, 81, True),  # the student has left its run
        (0, get_suite("text"), 81, True),
        (4, DIVERSITY, 81, False),
        (0, DIVERSITY, 1, False),
        (0, get_suite("diversity", clips=True), 81, False),
    ],
)
def test_a_student_of_clips_is_not_judged_on_images_in_silence(
    monkeypatch, capsys, image_every, suite, frames, warns
) -> None:
    def read_config(run, check_plan):
        if image_every is None:
            raise UserError("no run")
        return SimpleNamespace(image_every=image_every, frames=None), {}

    import_module(
        "pdmd.train.students.training_teacher"
    )  # if it were first imported under the patch, it would keep the stand-in
    monkeypatch.setattr("pdmd.config.run_record.run_config.read_config", read_config)
    model = SimpleNamespace(identity={"kind": "student", "path": "run/student"}, frames=frames, domain="open")
    request = SimpleNamespace(suite=suite, models=[model], shard=ALONE)
    warn_of_single_images([request], [SimpleNamespace(name="run", student=None, model=model)])
    assert ("--clips" in capsys.readouterr().err) == warns


def test_an_image_model_is_told_its_suite() -> None:
    assert "--suite diversity" in needs_clips_message("flux", MOTION)
