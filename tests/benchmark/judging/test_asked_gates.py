"""A gate that somebody asked for is judged on comparable values, or the job is not green."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import pdmd
from pdmd.benchmark.metrics.common.spec import MetricSpec
from pdmd.benchmark.results.stored_user_metrics import NAME_THE_PROMPTS
from pdmd.errors import UserError
from pdmd.media import write_video
from tests.support import wording
from tests.support.older_results import as_of_0_18
from tests.support.wording import pattern, says

SOURCE = """
from pdmd.benchmark.metrics.common.spec import MetricSpec
def level(sample):
    return sample.frames.mean() / 255
glow = MetricSpec("share", "higher", of_sample=level, margin=0.1)
"""
#: The files with which a side may have been measured. Each gives equal samples equal values.
FILES = {
    "same": SOURCE,
    "reworded": SOURCE.replace("margin=0.1", "margin=0.2,  # looser\n"),
    "ungated": SOURCE.replace(", margin=0.1", ""),
    "percent": SOURCE.replace("/ 255", "/ 2.55"),
    "plain": SOURCE + "glow = level",
    "prompted": SOURCE.replace("return", "return len(sample.prompt) +"),
    "none": "",
}
SAME_CODE = {"same", "reworded", "ungated"}
WITH_MARGIN = {"same", "reworded", "percent", "prompted"}
GATES = {"default": "", "named": "gate.glow.margin = 0.1", "optional": "gate.glow = {margin = 0.1, optional = true}"}


@pytest.fixture(scope="module")
def results(tmp_path_factory) -> Path:
    """A result of the same clips for each of FILES."""
    folder = tmp_path_factory.mktemp("asked")
    for seed in range(6):
        picture = np.random.default_rng(seed).integers(100, 256, (4, 4, 3), np.uint8).repeat(8, 0).repeat(8, 1)
        write_video(folder / "clips" / f"{seed}.mp4", np.stack([np.roll(picture, x, 1) for x in range(3)]), 8)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("pdmd.benchmark.running.networks.load", lambda *_: None)  # the networks with cached weights
        for name, source in FILES.items():
            (folder / f"{name}.py").write_text(source)
            metrics = [f"{folder / name}.py:glow"] if source else []
            pdmd.results(folder / "clips", metrics=metrics, out=folder / name, quiet=True)
    for name, text in GATES.items():
        (folder / f"{name}.toml").write_text(text)
    return folder


def compared(results: Path, base: str, student: str, gates: str = "default"):
    file = results / f"{gates}.toml" if GATES[gates] else None
    return pdmd.compare(results / base / "clips", results / student / "clips", gates=file)


@pytest.mark.integration
@settings(derandomize=True, max_examples=40, deadline=None, database=None)
@given(*[st.sampled_from(list(FILES))] * 2, st.sampled_from(list(GATES)))
def test_a_job_is_green_only_if_its_gate_was_judged(results: Path, base: str, student: str, gates: str) -> None:
    is_asked = bool(GATES[gates]) or bool({base, student} & WITH_MARGIN)
    is_comparable = {base, student} <= SAME_CODE or (base == student and base in ("percent", "plain"))
    is_new_metric = base == "none" and gates != "named"  # the baseline keeps its caveat
    try:
        comparison = compared(results, base, student, gates)
    except UserError:
        assert not is_comparable
        return
    if is_comparable:
        assert comparison.passed
        assert comparison.statuses.get("glow") == ("passed" if is_asked else None)
    elif is_asked and not is_new_metric:
        assert not comparison.passed
    elif is_asked and student != "none":
        cause = wording.MEASURED_WITHOUT.format(side="base")
        assert wording.NOT_JUDGED.format(metric="glow", cause=cause) in comparison.caveats


@pytest.mark.parametrize(
    ("base", "student", "remedy"),
    [
        ("same", "none", wording.ADD_METRIC.format(metric="glow")),
        ("same", "percent", wording.OTHER_CODE),
        ("prompted", "prompted", NAME_THE_PROMPTS),
    ],
)
def test_a_gate_that_cannot_be_judged_names_its_remedy(results: Path, base: str, student: str, remedy: str) -> None:
    comparison = compared(results, base, student)
    assert comparison.failed == ["glow"]
    assert remedy in str(comparison)


def test_results_of_0_11_are_judged_by_what_they_recorded(results: Path, tmp_path: Path) -> None:
    """They have the checksum of the file's bytes, and no record of a missing direction."""
    for name in "same", "reworded", "plain":
        file = shutil.copytree(results / name / "clips", tmp_path / name) / "result.json"
        content = json.loads(file.read_text())
        provenance = as_of_0_18(content)
        del provenance["user_metric_code"], provenance["statistics"]
        file.write_text(json.dumps(content))
    assert pdmd.compare(tmp_path / "same", results / "same" / "clips").statuses["glow"] == "passed"
    edited = pdmd.compare(tmp_path / "reworded", results / "same" / "clips")
    assert edited.failed == ["glow"]
    assert says(str(edited), wording.ANY_EDIT_COUNTS)
    assert pdmd.compare(tmp_path / "plain", tmp_path / "plain", gates=results / "named.toml").passed


def test_earlier_code_in_the_first_baseline_gets_a_caveat(results: Path, tmp_path: Path) -> None:
    baseline = shutil.copytree(results / "same" / "clips", tmp_path / "baseline")
    shutil.copytree(results / "percent" / "clips", baseline / "first")
    comparison = pdmd.compare(baseline, results / "same" / "clips")
    assert comparison.passed
    assert wording.NOT_JUDGED_AGAINST_FIRST.format(metric="glow") in comparison.short_caveats


@pytest.mark.parametrize(
    ("student", "problem"), [("none", wording.BASE_HAS_GATE), ("percent", wording.BASE_HAS_OTHER_CODE)]
)
def test_a_benchmark_refuses_before_it_samples(results: Path, student: str, problem: str, tmp_path: Path) -> None:
    def never_called(prompt, seed):
        raise AssertionError

    metrics = [f"{results / student}.py:glow"] if FILES[student] else []
    with pytest.raises(UserError, match=pattern(problem, metric="glow")):
        pdmd.bench("motion", [never_called], tmp_path, base=results / "same" / "clips", metrics=metrics, quiet=True)


@pytest.mark.parametrize(("factor", "status"), [(1.45, "passed"), (1.8, "failed")])
def test_a_margin_on_a_rising_ratio_is_a_share_of_the_base(results: Path, factor: float, status: str, tmp_path) -> None:
    def error(sample):
        return sample.frames.mean() * (factor if sample.path.parent.name == "student" else 1)

    student = shutil.copytree(results / "clips", tmp_path / "student")
    (student / "0.mp4").write_bytes((student / "0.mp4").read_bytes() + bytes(8))  # equal files would have no loss
    metric = MetricSpec("levels", "lower", scale="ratio", of_sample=error, margin=0.5)
    comparison = pdmd.compare(results / "clips", student, metrics=[metric], out=tmp_path / "out", quiet=True)
    (outcome,) = (outcome for outcome in comparison.outcomes if outcome.metric == "error")
    assert (outcome.status, outcome.margin, outcome.rows[0].loss) == (status, 0.5, pytest.approx(factor - 1))


def test_measuring_the_flow_again_drops_no_gate(results: Path, tmp_path: Path) -> None:
    with pytest.raises(UserError, match=pattern(wording.ADD_METRIC, metric="glow")):
        pdmd.compare(results / "same" / "clips", results / "reworded" / "clips", flow="dis-1", out=tmp_path)
