"""A user's metric may have any name that some release has allowed, and is then judged as under a name of its own.

The names come from today's tables and from the columns of a real result, so a new metric or column is tested too.
"""

import json
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest

import pdmd
from pdmd.benchmark.artefacts.faults import names_of_counts
from pdmd.benchmark.metrics.common.spec import MetricSpec
from pdmd.benchmark.metrics.reserved_names import RESERVED_NAMES
from pdmd.benchmark.metrics.table import BUILT_IN, DIS
from pdmd.benchmark.render.wording.failure import diagnose
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.running.load_user_metrics import load_metrics
from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.media import write_video
from tests.support.moving_squares import moving

#: The student is this much darker. A default gate of a built-in metric allows far less, or far more.
LOSS = 6
#: The metric's margin, the text of a gates file, and the status of the metric's gate.
CASES = {
    "tight margin": (3, "", "failed"),
    "wide margin": (12, "", "passed"),
    "tight gate": (12, 'extends = "default"\n[gate.NAME]\nmargin = 3', "failed"),
    "wide gate": (3, "[gate.NAME]\nmargin = 12", "passed"),
}
NEWER_NAMES = [
    *("subject_motion", "subject_across_camera", "camera_x_at_subject", "camera_y_at_subject", "camera_flow"),
    *("subject_area", "swapped_colours"),
    *("still_lead", "still_start", "untracked_pixels", "untracked_share", "interval", "pair_scores", "net_flow"),
    *("user_metrics", "seal"),
]


def brightness(name: str, margin: float | None) -> MetricSpec:
    def formula(sample) -> float:
        return float(np.mean(sample.frames))

    formula.__name__ = name
    return MetricSpec(unit="pixels a frame", direction="higher", of_sample=formula, margin=margin)


@pytest.fixture(scope="module")
def folder(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("names")
    for side, darker in ("base", 0), ("student", LOSS):
        for start in range(5):
            write_video(folder / side / f"clip {start}.mp4", moving(3, start).clip(LOSS) - np.uint8(darker), 8)
    return folder


@pytest.fixture(scope="module")
def compared(folder: Path) -> Callable[[str, str], Any]:
    """A function that compares the two folders by a metric of this name, in one of the CASES."""

    @cache
    def compare(name: str, case: str) -> Any:
        margin, text, _ = CASES[case]
        gates = folder / "gates.toml"
        gates.write_text(text.replace("NAME", name))
        options = {"metrics": [brightness(name, margin)], "gates": gates if text else None, "quiet": True}
        return pdmd.compare(folder / "base", folder / "student", out=folder / name / case, **options)

    return compare


def statuses_of(comparison: Any, name: str) -> list[tuple[str, str]]:
    """The status of each check that was made, with the user's gate as "mine"."""
    statuses = []
    for check in comparison.checks:
        is_users = check.name == name and check.count is None
        if check.status != "not measured" and check.name != f"subject_motion{DIS}":
            statuses.append(("mine" if is_users else check.name, check.status))
    return sorted(statuses)


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("name", NEWER_NAMES)
def test_a_users_metric_is_judged_as_under_a_name_of_its_own(name: str, case: str, compared) -> None:
    comparison, expected = compared(name, case), compared("mine", case)
    assert comparison.statuses[name] == CASES[case][2]
    assert statuses_of(comparison, name) == statuses_of(expected, "mine")
    assert comparison.verdict == expected.verdict
    assert not diagnose(name, comparison.results.student.result).diagnosis  # unlike pdmd's metric


@pytest.mark.parametrize("name", NEWER_NAMES[1:])
def test_the_users_metric_gets_the_column_and_pdmd_still_reads_its_own(name: str, compared, folder) -> None:
    results = []
    for metric in name, "mine":
        compared(metric, "tight margin")
        results.append(folder / metric / "tight margin" / "student")
    assert pd.read_csv(results[0] / "items.csv")[name].equals(pd.read_csv(results[1] / "items.csv")["mine"])
    assert read_saved(results[0]).built_in_rows == read_saved(results[1]).built_in_rows


def test_every_built_in_name_is_tested_or_was_always_refused(compared, folder) -> None:
    compared("mine", "tight margin")
    result = folder / "mine" / "tight margin" / "student"
    provenance = json.loads((result / "result.json").read_text())["provenance"]
    names = {*BUILT_IN, *names_of_counts(), *pd.read_csv(result / "items.csv"), *provenance} - {"mine"}
    assert {name.removesuffix(DIS) for name in names} - RESERVED_NAMES == set(NEWER_NAMES)
    for name in RESERVED_NAMES:
        with pytest.raises(UserError, match="rename your metric"):
            load_metrics([brightness(name, None)])


def test_no_name_is_reserved_that_version_0_11_0_allowed() -> None:
    assert json_sha256(sorted(RESERVED_NAMES))[:12] == "8cbf42724e09"


def test_a_baseline_with_the_built_in_metric_is_not_compared_with_the_users(compared, folder) -> None:
    compared("mine", "wide margin")
    compared("subject_motion", "wide margin")
    comparison = pdmd.compare(
        folder / "mine/wide margin/base", folder / "subject_motion/wide margin/student", quiet=True
    )
    assert comparison.failed == ["mine"]  # which the student lacks
    assert any(caveat.startswith("subject motion was not judged") for caveat in comparison.caveats)


def test_a_users_metric_of_the_flow_keeps_its_own_margin(folder, tmp_path) -> None:
    class Constant:
        def __init__(self, clip) -> None:
            self.value = lambda: 1.0 if "base" in clip.path.parts else 0.9

        def add(self, pair) -> None:
            """The flow is not needed."""

    Constant.__name__ = "subject_motion"
    metric = MetricSpec(unit="pixels a frame", direction="higher", of_flow=Constant, margin=0.03)
    gates = tmp_path / "gates.toml"
    gates.write_text('extends = "default"\n[gate.optical_flow]\nenabled = false')  # which relaxes only pdmd's own gate
    for file in None, gates:
        comparison = pdmd.compare(folder / "base", folder / "student", out=tmp_path, metrics=[metric], gates=file)
        assert comparison.failed == ["subject_motion_dis"]


def test_a_margin_in_per_cent_for_the_built_in_metric_is_still_refused_before_the_work(folder, tmp_path) -> None:
    (tmp_path / "gates.toml").write_text('extends = "default"\n[gate.subject_motion]\nmargin = 25')
    with pytest.raises(UserError, match="margin = 25 is out of range"):
        pdmd.compare(folder / "base", folder / "student", gates=tmp_path / "gates.toml", out=tmp_path / "out")
    assert not (tmp_path / "out").exists()
