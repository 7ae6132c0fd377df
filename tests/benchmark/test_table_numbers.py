"""Every number in a comparison's tables, computed again from the two items.csv with plain NumPy.

The models are unequal, in either order, and there are metrics of each direction and scale. Ten prompts have few enough
subsets that the intervals are exact.
"""

import csv
import json
import re
from dataclasses import asdict, dataclass, replace
from itertools import product
from pathlib import Path

import numpy as np
import pytest
from scipy.stats import binomtest, norm

from pdmd.benchmark.judge import judge, judge_all
from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.gate_files import parse_gates
from pdmd.benchmark.metrics.common.spec import MetricSpec
from pdmd.benchmark.metrics.table import METRICS, title
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.formats.reporter import Medium
from pdmd.benchmark.render.record import rows as table_rows
from pdmd.benchmark.render.record.report import report_of
from pdmd.benchmark.render.record.rows import NO_CLEAR_LOSS, rows_of
from pdmd.benchmark.render.wording.summary import sensitivity_words
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.samples.speed import Speed, speedup
from pdmd.benchmark.stats import Interval
from tests.support.joint_reports import cells_of
from tests.support.result_folders import write

PROMPTS, LEVEL = 10, 0.9
FLOW, TONE = "optical_flow_dis", {"contrast": "grey_spread", "colour": "colour", "brightness": "grey_mean"}


@dataclass(frozen=True)
class Metric:
    """How a metric is compared, its gate, and about the values of the better and of the worse model."""

    direction: str
    scale: str
    margin: float | None
    better: float
    worse: float
    relative_margin: float | None = None

    @property
    def sign(self) -> int:
        """That of a change for the worse."""
        return -1 if self.direction == "higher" else 1


#: The names that pdmd does not know stand for users' metrics.
SUITE = {
    "fidelity": Metric("higher", "difference", 0.07, 0.7, 0.66),
    FLOW: Metric("higher", "ratio", 0.2, 3.0, 2.0),
    "dynamic_degree_dis": Metric("higher", "share", 0.12, 0.8, 0.3),
    "sharpness": Metric("higher", "ratio", 0.35, 40.0, 31.0),
    "lpips": Metric("higher", "difference", 0.035, 0.1, 0.06, relative_margin=0.15),
    "sprites_distance": Metric("higher", "difference", 0.02, 0.5, 0.45, relative_margin=0.5),
    "sprites_similarity": Metric("lower", "difference", 0.03, 0.4, 0.5),
    "log_loss": Metric("lower", "difference", 0.9, -4.0, -3.5, relative_margin=0.1),
    "error": Metric("lower", "ratio", 0.3, 5.0, 6.0, relative_margin=0.25),
    "tiny_gain": Metric("higher", "ratio", 0.1, 0.004, 0.002),
    "failures": Metric("lower", "share", 0.15, 0.2, 0.6),
    "ungated_cost": Metric("lower", "ratio", None, 2.0, 3.0),
    "ungated_score": Metric("higher", "difference", None, 7.0, 6.0),
}


@pytest.fixture(autouse=True, scope="module")
def users_metrics():
    with pytest.MonkeyPatch.context() as patch:
        for name in SUITE.keys() - METRICS.keys() - {FLOW, "dynamic_degree_dis"}:
            patch.setitem(METRICS, name, MetricSpec("no unit", SUITE[name].direction, scale=SUITE[name].scale))
        yield


def write_result(folder: Path, model: str, seeds: int, speed: Speed) -> None:
    """A result of the "better" or the "worse" model. Prompts differ in the same way for both."""
    levels, noise = np.random.default_rng(0), np.random.default_rng(list(model.encode()))
    columns = {}
    for name, metric in SUITE.items():
        if metric.scale == "share":
            columns[name] = 1.0 * (noise.random((PROMPTS, seeds)) < getattr(metric, model))
        else:
            level = getattr(metric, model) * levels.uniform(0.7, 1.3, (PROMPTS, 1))
            columns[name] = level * noise.uniform(0.85, 1.15, (PROMPTS, seeds))
    write(
        folder,
        {name: values.mean(1) for name, values in columns.items()},
        change=lambda result: result["provenance"].update(speed=asdict(speed)),
    )
    for column, grey_levels in zip(TONE.values(), (40, 30, 100) if model == "better" else (37, 34, 90), strict=True):
        columns[column] = grey_levels * noise.uniform(0.95, 1.05, (PROMPTS, seeds))
    with (folder / "items.csv").open("w", newline="") as file:
        table = csv.writer(file)
        table.writerow(["id", "seed", "prompt", "file", "frames", "height", "width", "fps", *columns, "problems"])
        samples = list(product(range(PROMPTS), range(seeds)))
        for prompt, seed in samples if model == "better" else reversed(samples):  # rows are paired by id, not by place
            sample = f"m{prompt:03}", seeds * prompt + seed, f"cat {prompt}", f"{prompt}-{seed}.mp4", 17, 128, 192, 8
            table.writerow([*sample, *(values[prompt, seed] for values in columns.values()), ""])


def gates_file(require: str) -> str:
    lines = [f"level = {LEVEL}"]
    for name, metric in SUITE.items():
        if metric.margin:
            lines += f"[gate.{name}]", f"margin = {metric.margin}", f'require = "{require}"'
        if metric.relative_margin:
            lines.append(f"relative_margin = {metric.relative_margin}")
    return "\n".join(lines)


# The reference


def prompt_means(folder: Path, column: str) -> np.ndarray:
    with (folder / "items.csv").open(newline="") as file:
        rows = list(csv.DictReader(file))
    ids, values = np.array([row["id"] for row in rows]), np.array([float(row[column]) for row in rows])
    return np.array([values[ids == prompt].mean() for prompt in np.unique(ids)])


def subset_ends(amounts: np.ndarray, weights: np.ndarray, below: float, above: float) -> np.ndarray:
    """Hartigan's interval of sum(amounts) / sum(weights): quantiles of that ratio over all subsets of the prompts. The
    empty subset counts as the most extreme one at either end."""
    subsets = np.array(list(product([0, 1], repeat=len(amounts))))[1:]
    ratios, count = np.sort((subsets @ amounts) / (subsets @ weights)), len(subsets) + 1
    return np.array([ratios[int(below * count) - 1], ratios[-int(above * count)]])


def newcombe_ends(first: np.ndarray, second: np.ndarray, below: float, above: float) -> np.ndarray:
    """Newcombe's method 10 for mean(first) - mean(second), both of yes or no (Statistics in Medicine 17:2635)."""
    n, (neither, only_second, only_first, both) = len(first), np.bincount((2 * first + second).astype(int), minlength=4)
    agreement = both * neither - only_first * only_second
    agreement = max(agreement - n / 2, 0) if agreement > 0 else agreement
    phi = agreement / (n**2 * first.std() * second.std()) if first.std() * second.std() else 0

    def arm(answers: np.ndarray, tail: float, end: int) -> float:
        wilson = binomtest(int(answers.sum()), n).proportion_ci(1 - 2 * tail, method="wilson")
        return abs(wilson[end] - answers.mean())

    def joint(x: float, y: float) -> float:
        return np.sqrt(x**2 - 2 * phi * x * y + y**2)

    down = joint(arm(first, below, 0), arm(second, below, 1))
    up = joint(arm(first, above, 1), arm(second, above, 0))
    return first.mean() - second.mean() + np.array([-down, up])


@dataclass(frozen=True)
class Row:
    """A row of the main table. The change, the ends of its interval and what is allowed are student minus base."""

    metric: str
    name: str
    means: tuple[float, float] | None
    change: float
    ends: np.ndarray
    allowed: float | None = None

    @property
    def losses(self) -> np.ndarray:
        """The ends of the interval as losses, the smaller first."""
        return np.sort(SUITE[self.metric].sign * self.ends)

    def status(self, require: str) -> str:
        if self.allowed is None:
            return ""
        least, most = self.losses
        if most <= abs(self.allowed):
            return "passed"
        return "failed" if least > abs(self.allowed) or require == "non-inferior" else "undecided"


def ratio_row(metric: str, name: str, base: np.ndarray, student: np.ndarray, tails: tuple[float, float]) -> Row:
    """The ratio of geometric means, minus 1."""
    means, logs = (np.exp(np.log(base).mean()), np.exp(np.log(student).mean())), np.log(student / base)
    return Row(metric, name, means, means[1] / means[0] - 1, np.exp(subset_ends(logs, np.ones(PROMPTS), *tails)) - 1)


def rows_of_metric(name: str, folders: list[Path], tails: tuple[float, float]) -> list[Row]:
    """`tails` are the chances that the true change lies below and above the interval."""
    base, student = (prompt_means(folder, name) for folder in folders)
    means, scale = (base.mean(), student.mean()), SUITE[name].scale
    if name == FLOW:
        of_means = Row(name, "mean", means, means[1] / means[0] - 1, subset_ends(student - base, base, *tails))
        return [of_means, replace(ratio_row(name, "typical", base, student, tails), means=None)]
    if name == "sharpness":  # it grows with the square of the contrast
        gain = prompt_means(folders[1], TONE["contrast"]) / prompt_means(folders[0], TONE["contrast"])
        at_equal_contrast = ratio_row(name, "at equal contrast", base, student / gain**2, tails)
        return [ratio_row(name, "", base, student, tails), at_equal_contrast]
    if scale == "ratio":
        return [ratio_row(name, "", base, student, tails)]
    if scale == "share" and {*base, *student} <= {0, 1}:
        return [Row(name, "", means, means[1] - means[0], newcombe_ends(student, base, *tails))]
    return [Row(name, "", means, means[1] - means[0], subset_ends(student - base, np.ones(PROMPTS), *tails))]


def gate_tails(require: str) -> tuple[float, float]:
    """The chances that the true loss lies below and above a gate's interval. Rows that fail by a proven loss share
    their false alarms. Flow and sharpness have two rows each."""
    gated_rows = 2 + sum(metric.margin is not None for metric in SUITE.values())
    return (1 - LEVEL) / (gated_rows if require == "not-worse" else 1), 1 - LEVEL


def expected_rows(folders: list[Path], require: str) -> list[Row]:
    rows, equal_tails = [], ((1 - LEVEL) / 2,) * 2
    for name, metric in SUITE.items():
        if metric.margin is None:
            rows += rows_of_metric(name, folders, equal_tails)
            continue
        margin = metric.margin
        if metric.relative_margin:
            base = 1 if metric.scale == "ratio" else abs(prompt_means(folders[0], name).mean())
            margin = min(margin, metric.relative_margin * base)
        for row in rows_of_metric(name, folders, gate_tails(require)[:: metric.sign]):
            rows.append(replace(row, allowed=metric.sign * margin))
    for name, column in TONE.items():
        rows.append(ratio_row(name, "", *(prompt_means(folder, column) for folder in folders), equal_tails))
    return rows


# The comparison


def numbers_in(cell: str) -> list[float]:
    return [float(number) for number in re.findall(r"[-+]?\d+(?:\.\d+)?(?:e[-+]\d+)?", cell)]


def assert_printed(cell: str, expected: list[float], digits: int) -> None:
    """The cell has these numbers, rounded to at least this many significant digits."""
    assert len(numbers_in(cell)) == len(expected), cell
    for printed, value in zip(numbers_in(cell), expected, strict=True):
        roundings = [float(f"{value + error:.{n}g}") for n in range(digits, 7) for error in (-1e-12, 1e-12)]
        assert printed in roundings or abs(value) < 1e-12 > abs(printed), (cell, expected)


def in_unit(metric: str, values: object) -> list[float]:
    """Ratios are printed in percent, and shares in points."""
    return list(np.atleast_1d(values) * (1 if SUITE[metric].scale == "difference" else 100))


SPEEDS = {
    "better": Speed(40, 9.0, 0.5, 2.5, 10, 2, "a CPU", "float32", "2026-11-21", "a" * 64),
    "worse": Speed(4, 1.2, 0.3, 1.0, 10, 2, "a CPU", "float32", "2026-11-21", "b" * 64),
}
#: The base, the student, the seeds of a prompt, and what the gates require.
CASES = [
    ("better", "worse", 1, "not-worse"),
    ("better", "worse", 3, "non-inferior"),
    ("worse", "better", 2, "not-worse"),
]


class Case:
    def __init__(self, folder: Path, base: str, student: str, seeds: int, require: str) -> None:
        self.folders, self.require = [folder / base, folder / student], require
        for path in self.folders:
            write_result(path, path.name, seeds, SPEEDS[path.name])
        self.gates = parse_gates(gates_file(require), "mine.toml")
        self.comparison = judge(align(*self.folders), self.gates)
        self.rows = expected_rows(self.folders, require)

    def rows_of(self, metric: str) -> list[Row]:
        return [row for row in self.rows if row.metric == metric]

    def worst_row(self, metric: str) -> Row:
        def badness(row: Row) -> tuple[int, float]:
            status = ["", "passed", "undecided", "failed"].index(row.status("not-worse"))
            return status, SUITE[metric].sign * row.change

        return max(self.rows_of(metric), key=badness)


@pytest.fixture(scope="module", params=CASES, ids=str)
def case(request, tmp_path_factory, users_metrics) -> Case:
    return Case(tmp_path_factory.mktemp("results"), *request.param)


def test_every_cell_of_the_main_table_follows_from_the_items(case):
    """People check a verdict against these cells: the means, the change, its interval and what is allowed."""
    findings = ComparisonReporter(case.comparison).findings(Medium.MARKDOWN)
    printed = {cells[0]: cells[1:] for cells in findings.rows}
    for row in case.rows:
        name = title(row.metric) + (f", {row.name}" if row.name else "")
        if row.metric == "sharpness" and name not in printed:  # one of its two rows may stand for both
            assert any(other.startswith("sharpness") for other in printed)
            continue
        base, student, change, allowed, verdict = printed[name]
        assert_printed(f"{base} {student}", row.means or [], digits=4)
        is_ratio = row.metric in TONE or SUITE[row.metric].scale == "ratio"
        assert ("%" in change) == is_ratio
        if row.metric in TONE:
            assert_printed(change, 100 * np.round([row.change, *row.ends], 3), digits=2)
        else:
            assert_printed(change, in_unit(row.metric, [row.change, *row.ends]), digits=2)
        assert_printed(allowed, [] if row.allowed is None else in_unit(row.metric, row.allowed), digits=3)
        assert verdict.lower().replace(NO_CLEAR_LOSS, "undecided") == row.status(case.require), name


def test_the_json_has_the_same_numbers_unrounded(case):
    """Programs read these, and the rounding of the table could hide a small mistake."""
    record = json.loads(ComparisonReporter(case.comparison).json())
    changes = {change["metric"]: change for change in record["changes"]}
    for metric in SUITE:
        change, (base, student) = changes[metric], (prompt_means(folder, metric) for folder in case.folders)
        assert [change["n"], change["old"], change["new"]] == pytest.approx([PROMPTS, base.mean(), student.mean()])
        stated_rows = {row["name"].removesuffix(" prompt"): row for row in change["rows"]}
        for row in case.rows_of(metric):
            stated = stated_rows.pop(row.name)
            numbers = [stated["change"], stated["interval"]["low"], stated["interval"]["high"]]
            assert numbers == pytest.approx([row.change, *row.ends]), metric
        assert not stated_rows
        (plain,) = [row for row in case.rows_of(metric) if row.name in ("", "typical")]
        assert change["change"] == pytest.approx(plain.change)
        if SUITE[metric].direction == "lower":
            assert change["kept"] is None
        elif base.min() > 0:  # or some subsets have no ratio
            tails = gate_tails(case.require)[::-1] if metric == FLOW else ((1 - LEVEL) / 2,) * 2
            kept = [student.mean() / base.mean(), *subset_ends(student, base, *tails)]
            assert list(change["kept"].values()) == pytest.approx(kept), metric

        losses = SUITE[metric].sign * (np.log(student / base) if SUITE[metric].scale == "ratio" else student - base)
        assert [prompt["loss"] for prompt in change["prompts"]] == pytest.approx(sorted(losses, reverse=True))
        for prompt in change["prompts"]:
            index = int(prompt["id"][1:])
            assert [prompt["old"], prompt["new"]] == pytest.approx([base[index], student[index]])
        signs = np.array(list(product([-1, 1], repeat=PROMPTS)))
        assert change["test"]["p"] == pytest.approx(np.mean(abs(signs @ losses) >= abs(losses.sum()) - 1e-9)), metric


def test_a_change_is_called_better_or_worse_by_its_interval_and_its_direction(case):
    """If the whole interval lies within the margin on both sides, the models count as the same."""
    for change in case.comparison.changes:
        row = case.worst_row(change.metric)
        least, most = row.losses
        if row.allowed and max(-least, most) < abs(row.allowed):
            expected = "same within margin"
        else:
            expected = "worse" if least > 0 else "better" if most < 0 else "undecided"
        assert change.verdict == expected, change.metric
        assert change.losses == pytest.approx((least, most))


def test_what_each_gate_would_catch_follows_from_the_items(case):
    """What a gate catches comes from a normal approximation to its interval, in logarithms for a ratio."""
    gated = [name for name, metric in SUITE.items() if metric.margin]
    below, above = gate_tails(case.require)
    for name in gated:
        row, metric = case.worst_row(name), SUITE[name]
        catches = sensitivity_words(case.comparison.metric_gates[name], metric.scale)
        bound = row.losses[1 if case.require == "non-inferior" else 0]

        losses = np.array([abs(row.allowed), metric.sign * row.change, bound])
        allowed, estimate, end = metric.sign * np.log1p(metric.sign * losses) if metric.scale == "ratio" else losses
        if case.require == "non-inferior":
            standard_error = (end - estimate) / norm.isf(above)
            assert numbers_in(catches) == [round(100 * norm.cdf(allowed / standard_error - norm.isf(above)))]
        else:
            caught = allowed + (estimate - end) / norm.isf(below) * (norm.isf(below) + norm.ppf(0.8))
            caught = metric.sign * np.expm1(metric.sign * caught) if metric.scale == "ratio" else caught
            assert_printed(catches, in_unit(name, caught), digits=2)


def test_the_rows_of_speed_are_the_bases_cost_over_the_students(case):
    """The first factor counts the text encoder and the decoder too."""
    base, student = (SPEEDS[folder.name] for folder in case.folders)
    nfe, whole, denoising = (row.cells for row in rows_of(case.comparison)[-3:])
    assert numbers_in(" ".join(nfe)) == [
        base.network_calls,
        student.network_calls,
        student.network_calls,
        base.network_calls,
    ]
    exponent = 1 if base.network_calls == 40 else -1
    assert_printed(whole[3], [(12 / 2.5) ** exponent], digits=2)
    assert_printed(denoising[3], [(9 / 1.2) ** exponent], digits=2)


def test_the_table_of_several_models_has_each_models_means_and_shares(case):
    """A share is that of the row that the gate judges, with its interval."""
    results = {folder.name: read_saved(folder) for folder in case.folders}
    results["again"] = results[case.folders[1].name]
    report = report_of(results, judge_all(results, case.gates))
    for folder in case.folders:
        cells = cells_of(report, folder.name)
        assert numbers_in(cells["NFE"]) == [SPEEDS[folder.name].network_calls]
        assert numbers_in(cells["seconds"]) == [12 if folder.name == "better" else 2.5]
        for name in FLOW, "lpips", "fidelity":
            assert_printed(cells[title(name)].partition(" (")[0], [prompt_means(folder, name).mean()], digits=3)
    assert_printed(cells["speed-up"], [12 / 2.5 if folder.name == "worse" else 2.5 / 12], digits=2)

    figures = {"motion": (FLOW, "mean"), "typical motion": (FLOW, "typical"), "diversity": ("lpips", "")}
    figures |= {"prompt accuracy": ("fidelity", ""), "sharpness": ("sharpness", "")}
    for topic, (metric, name) in figures.items():
        (row,) = [row for row in case.rows_of(metric) if row.name == name]
        unit = 1 if SUITE[row.metric].scale == "ratio" else row.means[0]
        expected = [round(100 + 100 * change / unit) for change in (row.change, *row.ends)]
        assert numbers_in(cells[f"{topic} kept"]) == expected[: 1 if report.students[0].has_false_gain(topic) else 3]


def test_the_means_leave_out_a_prompt_that_one_side_lacks(tmp_path):
    """Two of the student's twelve clips cannot be read. The means are then over the ten prompts that both have."""
    base, student = np.linspace(0.9, 0.5, 12), np.linspace(0.8, 0.6, 12)

    def damage_two(rows: list[list]) -> None:
        for row in rows[:2]:
            row[4], row[8] = 0, ""

    folders = (
        write(tmp_path / "base", {"fidelity": base}),
        write(tmp_path / "new", {"fidelity": student}, rows=damage_two),
    )
    comparison = judge(align(*folders), parse_gates('extends = "none"\n[gate.fidelity]\nmargin = 0.07', "mine.toml"))
    (fidelity,) = rows_of(comparison)
    assert fidelity.means == pytest.approx((base[2:].mean(), student[2:].mean()))


def test_still_clips_count_in_the_flow_only_as_far_as_they_can_be_seen(tmp_path):
    """A prompt that stands still on both sides does not count. A clip that has frozen counts as a tenth of its partner
    in the typical prompt, or one such clip would decide the geometric mean."""
    base, student = np.array([0.0, 4.0, 2.0, 3.0, 5.0, 1.0]), np.array([0.0, 0.0, 1.5, 3.3, 4.0, 0.9])
    folders = write(tmp_path / "base", {FLOW: base}), write(tmp_path / "new", {FLOW: student})
    comparison = judge(align(*folders), parse_gates(f"[gate.{FLOW}]\nmargin = 0.2", "mine.toml"))
    of_means, typical = rows_of(comparison)
    assert [*of_means.means, of_means.change] == pytest.approx([15 / 6, 9.7 / 6, 9.7 / 15 - 1])
    assert typical.change == pytest.approx(np.prod([0.1, 0.75, 1.1, 0.8, 0.9]) ** (1 / 5) - 1)
    assert (comparison.changes[0].judged.n, comparison.changes[0].judged.stopped) == (5, 1)


def test_each_row_of_the_flow_has_its_own_verdict(tmp_path):
    """One fast clip has lost most of its motion. The mean may have lost too much, and the typical prompt has not."""
    base = np.array([20.0, *np.linspace(2, 3, 11)])
    student = np.array([10.0, *1.01 * base[1:]])
    folders = write(tmp_path / "base", {FLOW: base}), write(tmp_path / "new", {FLOW: student})
    of_means, typical = rows_of(judge(align(*folders), parse_gates(f"[gate.{FLOW}]\nmargin = 0.2", "mine.toml")))
    assert of_means.interval.low < -0.2 < typical.interval.low
    assert (of_means.status, typical.status) == ("undecided", "passed")


@pytest.mark.parametrize(
    ("sharpness", "contrast", "changes"),
    [(1.0, 1.5, [0, 1 / 1.5**2 - 1]), (0.5, 0.75, [-0.5, -1 / 9]), (0.5, 1.0, [-0.5])],
)
def test_sharpness_has_both_rows_if_the_contrast_hides_or_explains_a_loss(sharpness, contrast, changes, tmp_path):
    """The parameters are the student's values over the base's."""
    levels, folders = np.linspace(20, 40, 8), []
    for name, factors in {"base": (1, 1), "new": (sharpness, contrast)}.items():
        columns = {"sharpness": factors[0] * levels, TONE["contrast"]: factors[1] * levels}
        folders.append(write(tmp_path / name, columns, change=lambda result: result["metrics"].pop()))
    comparison = judge(align(*folders), parse_gates("[gate.sharpness]\nmargin = 0.35", "mine.toml"))
    rows = [row for row in rows_of(comparison) if row.title.startswith("sharpness")]
    assert [row.change for row in rows] == pytest.approx(changes)


@pytest.mark.parametrize(("size", "allowed"), [((127, 192), -0.15), ((192, 127), -0.15), ((128, 192), -0.35)])
def test_frames_with_one_short_side_get_the_margin_for_small_frames(size, allowed, tmp_path):
    """A viewer sees each of their pixels."""

    def resize(rows: list[list]) -> None:
        for row in rows:
            row[5:7] = size

    folders = [write(tmp_path / name, {"sharpness": np.arange(10.0, 16)}, rows=resize) for name in ("base", "new")]
    gates = parse_gates("[gate.sharpness]\nmargin = 0.35\nsmall_frames_margin = 0.15", "mine.toml")
    assert [row.allowed for row in rows_of(judge(align(*folders), gates))] == [allowed]


@pytest.mark.parametrize(("high", "printed"), [(0.0304, 0.0304), (0.0296, 0.0296), (0.0456, 0.046)])
def test_an_end_near_the_margin_has_enough_digits_to_show_its_side(high, printed):
    """Otherwise an undecided row could read as if it had passed."""
    row = table_rows.Row(
        "similarity", "", (0.4, 0.41), "difference", 0.01, Interval(-0.0123, high, 0.9, ""), allowed=0.03
    )
    assert numbers_in(row.cells[3]) == [0.01, -0.012, printed]


def test_against_a_function_the_speed_up_compares_whole_times():
    """A function has no separate time for denoising, so the pipeline's 9 of 12 seconds must not be set against it."""
    pipeline, function = SPEEDS["better"], Speed(None, 3.0, None, None, 10, 2, "a CPU", "float32", "2026-11-21", "c")
    assert speedup(pipeline, function).denoising == speedup(pipeline, function).end_to_end == 12 / 3
    assert speedup(function, pipeline).denoising == 3 / 12
    assert speedup(pipeline, SPEEDS["worse"]).denoising == 9 / 1.2
