"""The gates and the counts of artefacts on published fast models, from the values in reports/real."""

from __future__ import annotations

import csv
import json
import tarfile
from functools import cache
from pathlib import Path

import pytest

from pdmd.benchmark.judge import judge
from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.checks import FAILED, PASSED, worst
from pdmd.benchmark.judging.gate_files import default_gates
from pdmd.benchmark.judging.gates import Outcome, decide
from tests.scripts.real_results import ARCHIVE
from tests.scripts.real_students import REPORT, paired_values

LINES = (REPORT / "values.jsonl").read_text(encoding="utf-8").splitlines()
STORED = {entry["name"]: entry for entry in map(json.loads, LINES)}


@cache
def outcomes(name: str) -> list[Outcome]:
    paired = {entry["metric"]: paired_values(entry) for entry in STORED[name]["values"]}
    return [outcome for outcome in decide(default_gates(STORED[name]["suite"]), paired, {}) if outcome.rows]


def failed(name: str) -> list[str]:
    return [outcome.metric for outcome in outcomes(name) if outcome.status == FAILED]


@pytest.mark.parametrize(
    ("name", "gate"),
    [
        ("mogan-wan/dmd", "optical_flow_dis"),  # it loses the fast clips
        ("dollar-seeds/teacher-4steps", "sharpness"),  # fog, in only four prompts
        ("sfv-svd/animatelcm", "sharpness"),
        ("img-turbo-seeds/turbo4", "lpips"),
    ],
)
def test_a_plain_loss_fails_its_gate(name: str, gate: str) -> None:
    assert failed(name) == [gate]


@pytest.mark.parametrize("name", ["easycache/easycache", "sfv-svd/svd-16steps", "mogan-wan/mogan"])
def test_a_model_without_a_visible_loss_passes(name: str) -> None:
    assert worst(outcome.status for outcome in outcomes(name) if outcome.counts) == PASSED


def sound_models() -> list[str]:
    with (REPORT / "labels.csv").open(encoding="utf-8") as file:
        return [f"{row['set']}/{row['model']}" for row in csv.DictReader(file) if row["label"] in ("slight", "none")]


def test_no_model_that_looks_like_its_base_fails() -> None:
    names = sound_models()
    assert len(names) > 20
    assert [name for name in names if failed(name)] == []


def test_the_report_has_the_statuses_of_today_s_rule() -> None:
    for name, entry in STORED.items():
        assert {outcome.metric: outcome.status for outcome in outcomes(name)} == entry["statuses"], name


@pytest.fixture(scope="module")
def results(tmp_path_factory) -> Path:
    """A folder with the two results of some of the comparisons, as SET/MODEL/base and SET/MODEL/MODEL."""
    folder = tmp_path_factory.mktemp("real")
    with tarfile.open(ARCHIVE) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # since Python 3.11.4
        archive.extractall(folder)
    return folder


def alarms(folder: Path) -> dict[str, str]:
    """The status of each count that does not pass, by today's detectors."""
    comparison = judge(align(folder / "base", folder / folder.name))
    return {count.name: count.status for count in comparison.faults if count.status != PASSED}


def test_no_count_holds_up_a_model_that_looks_like_its_base(results: Path) -> None:
    names = [name for name in sound_models() if (results / name).is_dir()]
    assert len(names) > 15
    assert {name: alarms(results / name) for name in names} == {name: {} for name in names}


@pytest.mark.parametrize(
    ("name", "artefact"),
    [("img-lcm-steps/lcm1", "soft"), ("img-lightning/lightning", "garish"), ("sfv-svd/animatelcm", "drifting")],
)
def test_a_plain_artefact_fails_its_count(name: str, artefact: str, results: Path) -> None:
    assert alarms(results / name)[artefact] == FAILED
