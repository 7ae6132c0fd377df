"""The gates and the counts of artefacts on published fast models, from the values in reports/real."""

import csv
import json
import tarfile
from dataclasses import replace
from functools import cache
from pathlib import Path

import pytest

import pdmd
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.judge import judge
from pdmd.benchmark.judging.align.values import align, align_saved
from pdmd.benchmark.judging.checks import FAILED, PASSED, exit_code, worst
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.evidence import MissingSamples, Outcome
from pdmd.benchmark.judging.gate_files import default_gates, parse_gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.metrics.motion.subject_motion import ACROSS, CAMERA_X, CAMERA_Y
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.wording.headline import headline_of
from pdmd.benchmark.results.saved import SavedResult
from pdmd.errors import UserError
from tests.scripts.real_corrections import EXCERPTS_ARCHIVE, EXCERPTS_TABLE, guessed_percent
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
    return extracted(ARCHIVE, tmp_path_factory.mktemp("real"))


def extracted(file: Path, folder: Path) -> Path:
    with tarfile.open(file) as archive:
        archive.extractall(folder)
    return folder


def alarms(folder: Path) -> dict[str, str]:
    """The status of each count of artefacts that does not pass, by today's detectors."""
    comparison = judge(align(folder / "base", folder / folder.name))
    counts = [count for count in comparison.faults if not isinstance(count, MissingSamples)]
    return {count.name: count.status for count in counts if count.status != PASSED}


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


# The excerpts, which RAFT has measured


@pytest.fixture(scope="module")
def by_raft(tmp_path_factory) -> dict[str, Comparison]:
    """Each comparison of the excerpts, judged by today's rules from its stored results, by SET/MODEL."""
    folder = extracted(EXCERPTS_ARCHIVE, tmp_path_factory.mktemp("excerpts"))
    comparisons = {}
    for pair in sorted(folder.glob("*/*")):
        comparisons[f"{pair.parent.name}/{pair.name}"] = judge(align(pair / "base", pair / pair.name))
    return comparisons


def test_raft_fails_the_student_that_is_known_for_its_lost_motion(by_raft: dict[str, Comparison]) -> None:
    assert "optical_flow" in by_raft["mogan-wan/dmd"].failed


def test_raft_fails_no_model_that_looks_like_its_base(by_raft: dict[str, Comparison]) -> None:
    names = [name for name in sound_models() if name in by_raft]
    assert len(names) > 10
    assert {name: by_raft[name].failed for name in names} == {name: [] for name in names}


def test_hardly_any_real_flow_is_taken_for_a_guess(by_raft: dict[str, Comparison]) -> None:
    """The clips of Wan2.1 have many tracking shots."""
    results = [by_raft[name].results.student for name in ("mogan-wan/dmd", *sound_models()) if name in by_raft]
    results.append(by_raft["mogan-wan/dmd"].results.base)
    assert [saved.path for saved in results if guessed_percent(saved) > 5] == []


def test_fine_detail_costs_mogan_no_prompt(by_raft: dict[str, Comparison]) -> None:
    """Its forests read as more noise than the base's scenes do."""
    flow = next(change for change in by_raft["mogan-wan/mogan"].changes if change.metric == "optical_flow")
    assert flow.n == 38
    assert flow.student / flow.base > 0.9


def test_a_subject_that_runs_along_with_the_camera_gains_nothing_by_an_error(by_raft: dict[str, Comparison]) -> None:
    """The motion of such a subject across the camera's move is only the estimator's error, and may be nearly 0."""
    saved = by_raft["mogan-wan/dmd"].results.base

    def with_share_across(share: float) -> SavedResult:
        items = []
        for row in saved.items:
            motion = float(row["subject_motion"])
            items.append({**row, ACROSS: str(share * motion), CAMERA_X: str(motion), CAMERA_Y: "0"})
        return replace(saved, items=items)

    aligned = align_saved(with_share_across(0.04), with_share_across(0.16), same_noise=True)
    subjects = next(values for values in aligned.values if values.metric == "subject_motion")
    assert subjects.losses.loss == pytest.approx(0, abs=0.1)


def test_a_file_that_only_tightens_the_sharpness_still_fails_the_lost_motion(by_raft: dict[str, Comparison]) -> None:
    results = by_raft["mogan-wan/dmd"].results
    gates = parse_gates("[gate.sharpness]\nmargin = 0.3", "gates.toml")
    assert "optical_flow" in judge(align_saved(results.base, results.student, same_noise=True), gates).failed


def test_a_probable_loss_on_a_part_of_the_prompts_is_not_green(by_raft: dict[str, Comparison]) -> None:
    results = by_raft["mogan-wan/dmd"].results
    ids = [prompt for prompt in results.base.by_prompt if prompt.startswith("videojam")]
    comparison = judge(align_saved(results.base.with_prompts(ids), results.student.with_prompts(ids), same_noise=True))
    assert len(ids) == 27
    assert not comparison
    assert exit_code([comparison.verdict]) == 1
    assert "<failure" in ComparisonReporter(comparison).junit()


@pytest.mark.parametrize(("prompts", "missing", "status"), [(38, 21, "undecided"), (20, 39, "failed")])
def test_every_clip_that_a_student_lacks_is_counted(
    by_raft: dict[str, Comparison], prompts: int, missing: int, status: str
) -> None:
    """The student has only the first seed of some prompts."""
    results = by_raft["mogan-wan/mogan"].results
    student = results.student.with_first_seeds(1).with_prompts(list(results.student.by_prompt)[:prompts])
    comparison = judge(align_saved(results.base, student, same_noise=True))
    assert comparison.statuses["missing"] == status
    assert f"{missing} of 59 clips are missing" in str(headline_of(comparison))


def test_an_accepted_baseline_is_refused_as_the_student(by_raft: dict[str, Comparison], tmp_path: Path) -> None:
    results = by_raft["mogan-wan/dmd"].results
    accept(tmp_path / "baseline", results.base.path, "the teacher")
    with pytest.raises(UserError, match=r"swapped.*--allow-swapped"):
        pdmd.compare(results.student.path, tmp_path / "baseline")
    assert pdmd.compare(results.student.path, tmp_path / "baseline", allow_swapped=True).base.model == "dmd"


def test_the_report_has_today_s_verdicts_by_raft(by_raft: dict[str, Comparison]) -> None:
    with EXCERPTS_TABLE.open(encoding="utf-8") as file:
        rows = list(csv.DictReader(file))
    assert len(rows) == len(by_raft)
    for row in rows:
        if "damaged" not in row["headline by RAFT"]:  # that count needs the samples' signatures, which are not stored
            assert by_raft[f"{row['set']}/{row['model']}"].verdict == row["RAFT"], row
