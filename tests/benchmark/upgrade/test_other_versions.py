"""Against a result with another version of a measurement, a student gets today's verdict, or does not pass."""

import csv
import json
import shlex
import shutil
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

import pytest

import pdmd
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.evidence import NotJudged
from pdmd.benchmark.results.saved import read_saved
from tests.support.known_flow import TrackingShot, TrueFlow
from tests.support.older_results import as_of_0_18

pytestmark = pytest.mark.integration

SHOT = TrackingShot(speed=2.0)


@pytest.fixture(autouse=True)
def measured(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cli) -> None:
    """Clips in base/ and student/, with their results by DIS in out/."""
    monkeypatch.chdir(tmp_path)
    for name, shot in ("base", SHOT), ("student", replace(SHOT, speed=2.05)):
        TrueFlow().write(shot, Path(name))
        assert cli("bench", "--suite", "motion", "--media", name, "--out", "out", "--without", "content") == 0


def store_as(release: str, folder: str, lacking: Collection[str]) -> None:
    """Rewrite a result without the metrics and columns that a release did not have."""
    items, file = Path(folder, "items.csv"), Path(folder, "result.json")
    with items.open(newline="") as stream:
        rows = list(csv.DictReader(stream))
    with items.open("w", newline="") as stream:
        writer = csv.DictWriter(stream, [name for name in rows[0] if name not in lacking], extrasaction="ignore")
        writer.writeheader()
        writer.writerows(rows)
    result = json.loads(file.read_text())
    provenance = as_of_0_18(result)
    del provenance["statistics"]
    provenance["packages"]["pdmd"] = release
    provenance["judging"] = {name: entry for name, entry in provenance["judging"].items() if name not in lacking}
    result["metrics"] = [metric for metric in result["metrics"] if metric["name"] not in lacking]
    file.write_text(json.dumps(result))


def store_as_0_14(folder: str) -> None:
    store_as("0.14.0", folder, {"subject_motion_dis", "camera_flow", "untracked_share", "untracked_pixels"})


def compare(base: str = "out/base") -> Comparison:
    comparison = pdmd.compare(base, "out/student", quiet=True)
    assert isinstance(comparison, Comparison)
    return comparison


@pytest.mark.parametrize("side", ["base", "student"])
def test_the_old_side_is_measured_again_and_its_files_stay(side: str) -> None:
    expected = compare()
    store_as_0_14(f"out/{side}")
    stored = {file: file.read_bytes() for file in Path("out").rglob("*") if file.is_file()}
    comparison = compare()
    assert comparison.passed
    assert comparison.statuses == expected.statuses
    assert comparison.results.rows == expected.results.rows
    changes = {change.metric: change.change for change in comparison.changes}
    assert changes == pytest.approx({change.metric: change.change for change in expected.changes})
    assert {file: file.read_bytes() for file in stored} == stored


def test_a_result_of_0_18_gets_the_records_that_a_benchmark_stores() -> None:
    file = Path("out/base/result.json")
    content = json.loads(file.read_text())
    stored = content["provenance"]["judging"]
    assert {record["status"] for record in stored.values()} == {"measured", "not asked", "waived", "inapplicable"}
    as_of_0_18(content)
    file.write_text(json.dumps(content))
    assert read_saved(file).result.provenance["judging"] == stored


def test_without_its_samples_the_advice_leads_to_a_pass(cli) -> None:
    assert cli("compare", "baseline", "out/base", "--accept", "--reason", "first") == 0
    store_as_0_14("baseline")
    shutil.move("base", "elsewhere")
    comparison = compare("baseline")
    (check,) = [check for check in comparison.checks if check.blocks_pass]
    assert comparison.verdict == "undecided"
    assert "subject motion" in check.text
    assert "artefacts" in check.text
    assert isinstance(check.evidence, NotJudged)

    shutil.move("elsewhere", "base")
    for step in check.evidence.advice.split("; then "):
        command = step.partition("with: pdmd ")[2].replace("FOLDER", "base --out out").replace("RESULT", "out/base")
        assert cli(*shlex.split(command), *(["--without", "content"] if command.startswith("bench") else [])) == 0
    shutil.rmtree("base")
    assert compare("baseline").passed


@pytest.mark.parametrize("release", ["0.14.0", "0.17.0"])
def test_results_of_one_version_need_no_samples(release: str) -> None:
    if release == "0.14.0":
        store_as_0_14("out/base")
        store_as_0_14("out/student")
    else:  # it has today's versions
        store_as(release, "out/base", ())
    shutil.rmtree("base")
    shutil.rmtree("student")
    assert compare().passed
