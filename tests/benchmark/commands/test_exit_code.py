"""`pdmd bench` is a whole CI job: it is green only if every student has passed, and never because nobody was judged."""

import shlex
from pathlib import Path

import pytest

import pdmd
from tests.support.moving_squares import NAMES, clips
from tests.support.panning_clips import PANNING_MODEL

pytestmark = pytest.mark.integration


@pytest.fixture
def folders(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, speed in ("base", 4), ("copy", 4), ("slow", 1):
        clips(tmp_path / name, speed, NAMES)


def last_error_line(capfd) -> str:
    return capfd.readouterr().err.splitlines()[-1]


def test_python_returns_the_verdicts_that_it_prints(folders) -> None:
    failed = pdmd.bench("motion", [], media=["base", "copy", "slow"])
    assert (bool(failed), failed.exit_code, len(failed)) == (False, 1, 3)
    assert failed.verdicts == {"copy": "passed", "slow": "failed"}
    assert pdmd.bench("motion", [], media=["base", "copy"])
    assert pdmd.bench("motion", [], media=["base", "slow"], report_only=True)
    assert pdmd.bench("motion", [], media=["slow"]).verdicts == {}


def test_a_student_that_cannot_be_compared_is_not_green(folders, cli, capfd) -> None:
    assert cli("bench", "--media=base") == 0
    result = Path("bench/motion/base/result.json")
    result.write_text(result.read_text().replace('"unit": "', '"unit": "other '))
    job = "bench", "--media=copy", "--base=bench/motion/base", "--junit=gates.xml"
    assert cli(*job, "--allow-undecided") == 1
    assert last_error_line(capfd).endswith("copy: no verdict")
    assert not Path("gates.xml").exists()
    assert cli(*job, "--report-only") == 0


def test_a_base_that_the_only_student_would_overwrite_is_refused(folders, cli, refused) -> None:
    assert cli("bench", "--media=slow") == 0
    assert "nothing would be judged" in refused("bench", "--media=slow", "--base=bench/motion/slow")


def test_the_files_of_a_comparison_need_one_student(folders, refused) -> None:
    assert "needs a verdict" in refused("bench", "--media=slow", "--junit=gates.xml")
    assert "one student" in refused("bench", "--media=base", "--media=copy", "--media=slow", "--junit=gates.xml")


def test_several_students_share_the_page_of_html(folders, cli) -> None:
    assert cli("bench", "--media=base", "--media=copy", "--media=slow", "--html=page.html") == 1
    assert "2 models against base" in Path("page.html").read_text(encoding="utf-8")


def test_an_error_leaves_no_earlier_report(folders, cli) -> None:
    assert cli("bench", "--media=base", "--media=copy", "--junit=gates.xml") == 0
    assert cli("bench", "--media=base", "--media=gone", "--junit=gates.xml") == 2
    assert not Path("gates.xml").exists()


def test_undistilled_teachers_are_no_students(tmp_path) -> None:
    results = pdmd.bench("motion", ["pans"], tmp_path, limit=2, steps=4, untrained_calls=2, untrained_solver="euler")
    assert (len(results), results.verdicts, results.exit_code) == (2, {}, 0)


def test_all_suites_count(cli, capfd) -> None:
    assert cli("bench", "--suite=all", "--model=sprites", "--steps=2", "--steps=1", "--limit=1", "--seeds=2") == 1
    line = last_error_line(capfd)
    assert "sprites-1-steps (motion): " in line
    assert "sprites-1-steps (diversity): " in line


def test_a_missing_baseline_gets_the_commands_that_make_it(cli, refused, capfd, tmp_path) -> None:
    (tmp_path / "mine.py").write_text(PANNING_MODEL.format(speed=11))
    options = "--model=mine.py:make", "--limit=4", "--flow=dis-2", "--without=content"
    job = "bench", "--base", "my baseline", *options, "--junit=gates.xml", "--until-decided"
    measure, accept = refused(*job).rpartition("run: ")[2].split(" && ")
    assert shlex.split(measure) == ["pdmd", "bench", *options, "--seeds", "max"]
    for command in measure, accept:
        assert cli(*shlex.split(command)[1:]) == 0
    assert cli(*job) == 0
    assert "it is unchanged" in capfd.readouterr().out


def test_without_a_model_it_judges_the_newest_run_against_its_teacher(cli, capfd) -> None:
    short = "generator_steps=2", "batch=2", "probe_every=0"
    assert cli("train", "--method=phased", "--teacher=pans", *(f"--set={setting}" for setting in short)) == 0
    capfd.readouterr()
    assert cli("bench", "--suite=motion", "--limit=2", "--seeds=1") == 1
    printed, errors = capfd.readouterr()
    assert "2 samples at 80 NFE and 2 samples at 4 NFE" in printed.splitlines()[1]
    assert "pans-phased: " in errors.splitlines()[-1]
    assert cli("bench", "--limit=2", "--seeds=1", "--base=bench/motion/pans-phased", "--out=ci", "--report-only") == 0
    assert not Path("ci/pans").exists()
