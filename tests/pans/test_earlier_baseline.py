"""Version 0.11.0 measured `pans` by dis-2. Its stored results must gate a student that today's default has measured."""

import shutil
from pathlib import Path

import pytest

import pdmd
from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.suites import suites_for


@pytest.mark.integration
def test_a_student_keeps_its_speed_and_its_stale_mark_when_it_is_measured_again(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    (base,) = pdmd.bench("motion", ["pans"], "earlier", limit=2, flow="dis-2", quiet=True)
    (student,) = pdmd.bench("motion", ["pans"], "today", limit=2, quiet=True)
    student.with_name("stale.txt").write_text("out of memory")
    comparison = pdmd.compare(base, student, quiet=True)
    assert comparison.speedup
    assert "stale" in comparison.summary[0]

    student.with_name("stale.txt").unlink()
    assert "stale" not in pdmd.compare(base, student, quiet=True).summary[0]
    assert report_on([base, student], Path("report"))[1]
    accept(Path("baseline"), base, "first")
    accepted = accept(Path("baseline"), student, "second", allow_undecided=True)
    assert accepted.comparison
    assert not accepted.anew
    assert load(accepted.path).provenance["flow"]["name"] == "dis-2"


@pytest.mark.integration
def test_a_result_with_a_users_metric_does_not_replace_the_first_baseline(tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.chdir(tmp_path)
    Path("mine.py").write_text("def level(sample): return sample.frames.mean()")
    settings = {"limit": 2, "steps": [4], "metrics": ["mine.py:level"], "quiet": True}
    accept(Path("baseline"), pdmd.bench("motion", ["pans"], "earlier", flow="dis-2", **settings)[0], "first")
    (student,) = pdmd.bench("motion", ["pans"], "today", **settings)
    assert accept(shutil.copytree(Path("baseline"), Path("copy")), student, "without its metric", report_only=True).anew
    assert "add --metric FILE.py:level" in " ".join(capsys.readouterr().err.split())
    accepted = accept(Path("baseline"), student, "second", metrics=settings["metrics"])
    assert not accepted.anew
    assert accepted.comparison.results.is_unchanged


def test_all_suites_of_pans_are_those_of_that_release() -> None:
    assert [suite.name for suite in suites_for(["pans"], first_frames=False, clips=True)] == ["motion"]
