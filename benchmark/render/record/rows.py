"""The rows that compare one student with its base:

metric              base  student  change              allowed  verdict
optical flow, mean  2.10  1.34     -36 % (-38 to -34)  -20 %    FAILED

A metric has one `Change`, with a `Figure` for each basis, which is a way to measure it. Most metrics have a single
basis. Optical flow has the mean and the typical prompt, and sharpness is also measured at equal contrast.
"""

from dataclasses import dataclass, replace

from ...judging.change_records import Change, Figure, as_change
from ...judging.checks import UNDECIDED, word
from ...judging.comparison import Comparison
from ...judging.evidence import Basis, Outcome
from ...judging.gate_files import NON_INFERIOR
from ...judging.paired_values import VISIBLE_SHARE
from ...judging.scales import Ratio
from ...metrics.table import FLOW, SUBJECT_MOTION, title
from ...results.stored_user_metrics import user_metrics_of
from ...samples.speed import rounded
from ...stats import ROUNDING, Interval
from ..wording.numbers import amount, counted, digits_beside, is_open_ended, number, prompt_count
from ..wording.shares import as_quoted, main_change

HEAD = "metric", "base", "student", "change", "allowed", "verdict"
NO_CLEAR_LOSS = "no clear loss"  # the verdict of an undecided secondary gate, which does not count
BASIS_TITLES = {Basis.MEAN: "mean", Basis.TYPICAL: "typical", Basis.AT_EQUAL_CONTRAST: "at equal contrast"}
TONE_DECIMALS = 3


@dataclass(frozen=True)
class Row:
    """One figure of a metric, or of the camera, the tone or the speed.

    metric   the metric's name; empty for the other rows
    means    the base's and the student's; None if the change does not follow from two means
    scale    how the change is expressed, such as "ratio" for a relative change
    change   from the base to the student, as a number or in words
    allowed  the change at the gate's margin, such as -0.2; None without a gate
    status   such as "passed"; empty without a gate
    is_key   whether the row is important enough for the screen; files show all rows
    """

    title: str
    metric: str = ""
    means: tuple[float, float] | None = None
    scale: str = ""
    change: float | str = ""
    interval: Interval | None = None
    allowed: float | None = None
    status: str = ""
    is_key: bool = False

    @property
    def cells(self) -> list[str]:
        """The text for each column of HEAD."""
        means = [f"{mean:.4g}" for mean in self.means] if self.means else ["", ""]
        change = self.change if isinstance(self.change, str) else self._with_interval(self.change)
        allowed = "" if self.allowed is None else amount(self.allowed, self.scale, digits=3, sign="+")
        return [self.title, *means, change, allowed, word(self.status)]

    def _with_interval(self, change: float) -> str:
        """Return a text such as "-36 % (-38 to -34)", or "+10 % (at worst -20)" if the upper end says nothing."""
        text = amount(change, self.scale, sign="+")
        if self.interval is None:
            return text
        ends = self.interval.low, self.interval.high
        low, high = (number(end, self.scale, digits_beside(end, self.allowed), sign="+") for end in ends)
        rise_is_loss = self.allowed is not None and self.allowed > 0
        if self.scale == Ratio.name and not rise_is_loss and is_open_ended(change, *ends):
            return f"{text} (at worst {low})"
        return text if low == high else f"{text} ({low} to {high})"


def rows_of(comparison: Comparison) -> list[Row]:
    """Return the rows of the metrics, with the camera's below those of the flow, then of the tone and the speed."""
    main, user_metrics = main_change(comparison), user_metrics_of(comparison.results.student.result)
    rows = []
    for metric, change in comparison.compared.items():
        gate = comparison.metric_gates.get(metric)
        answers_suite = main is not None and metric == main.metric
        # The screen shows the suite's answer, each gate that counts for the verdict, and a user's ungated metrics.
        is_key = answers_suite or (gate.decides if gate else metric in user_metrics)
        for figure in _figures_to_show(change):
            row = replace(_figure_row(change, figure, comparison), is_key=is_key)
            rows.append(_with_gate(row, figure, gate, change.direction) if gate else row)
        if change.quantity == FLOW:
            rows += _camera_rows(comparison)
    for tone in comparison.tone:
        means, rounded_change = (tone.base, tone.student), round(tone.change, TONE_DECIMALS)
        rows.append(Row(tone.aspect, means=means, scale=Ratio.name, change=rounded_change, interval=tone.interval))
    return rows + _speed_rows(comparison)


def _figures_to_show(change: Change) -> list[Figure]:
    """Return the figures that get a row, the main one first. That is usually a single figure.

    Optical flow shows both its figures, because each can reveal a loss that the other hides. Sharpness shows both if
    its gate has judged them differently, or if the headline quotes the figure at equal contrast.
    """
    quoted = as_quoted(change).judged
    statuses = {figure.status for figure in change.figures}
    if change.quantity == FLOW or len(statuses) > 1 or quoted != change.main_figure:
        return sorted(change.figures, key=lambda figure: figure.basis not in (Basis.PLAIN, Basis.MEAN))
    return [quoted]


def _figure_row(change: Change, figure: Figure, comparison: Comparison) -> Row:
    """Return a row without its gate. Its change follows from its two means, and its title says which means they are."""
    title_parts = [title(change.metric)]
    if figure.basis is not Basis.PLAIN:
        title_parts.append(BASIS_TITLES[figure.basis])
    elif change.scale == Ratio.name and change.metric in user_metrics_of(comparison.results.student.result):
        title_parts.append("geometric mean")  # other tables have the arithmetic mean of a user's metric

    # The measured means include the prompts in which nothing moves, which the figure and its own means leave out.
    means, are_corrected = _means_to_show(change, figure)
    n = change.n if means and change.measured_means and not are_corrected else figure.n
    if 0 < n != prompt_count(comparison):
        units = "prompts" if comparison.has_prompts else "groups"
        title_parts.append(counted(n, f"moving {units}" if n < change.n else units))
    if are_corrected:
        title_parts.append("corrected")

    row = Row(", ".join(title_parts), change.metric, means, change.scale, figure.change, figure.interval)
    if change.has_still_base:  # a ratio to a flow of nearly 0 would mean nothing
        return replace(row, means=change.measured_means, change="the base is still", interval=None)
    # In a ratio of motion, a clip that stands still counts with at least VISIBLE_SHARE of its partner's motion. If all
    # clips are at that floor, the true loss may be larger than the figure.
    has_floor = change.quantity in (FLOW, SUBJECT_MOTION) and figure.basis is not Basis.MEAN
    if has_floor and all(prompt.student <= VISIBLE_SHARE * prompt.base + ROUNDING for prompt in change.prompts):
        return replace(row, change=f"{amount(figure.change, change.scale)} or more", interval=None)
    return row


def _means_to_show(change: Change, figure: Figure) -> tuple[tuple[float, float] | None, bool]:
    """Return the base's and the student's mean for a row, and whether they are corrected means.

    Only a metric of motion is special. Its values are corrected pair by pair before they are judged, as for noise, so
    the figure's means differ from the `measured_means` that other tables show. Say those are 2.10 and 1.34, or -36 %.
    If the figure is -36 % too, the row shows them. If it is -39 %, the row shows the corrected means, which give -39 %.
    """
    judged_means = figure.base, figure.student
    if not change.measured_means:
        return judged_means, False
    if figure.basis is not Basis.MEAN:  # the base's value would differ from student to student
        return None, False
    base, student = change.measured_means
    if base > 0 and amount(student / base - 1, change.scale) == amount(figure.change, change.scale):
        return change.measured_means, False
    return judged_means, True


def _with_gate(row: Row, figure: Figure, gate: Outcome, direction: str) -> Row:
    """Return the row with its cells "allowed" and "verdict". `direction` says which values are better."""
    status = figure.status
    if status == UNDECIDED and not gate.decides:  # a secondary gate
        status = NO_CLEAR_LOSS
    elif status == UNDECIDED and gate.require == NON_INFERIOR:  # such a gate may fail on an undecided figure
        status = gate.status
    return replace(row, allowed=as_change(gate.margin, direction), status=status)


def _camera_rows(comparison: Comparison) -> list[Row]:
    """Return the camera's row, if it was measured. The screen shows it if it may explain a loss of motion."""
    camera = comparison.camera
    if camera is None:
        return []
    not_passed = [check.outcome for check in comparison.current_checks if check.outcome and check.blocks_pass]
    is_key = camera.matters and any(gate.quantity in (FLOW, SUBJECT_MOTION) for gate in not_passed)
    row = Row(title(camera.metric), means=(camera.base, camera.student), scale=Ratio.name, is_key=is_key)
    if camera.is_base_still:
        return [replace(row, change="hardly any in the base")]
    return [replace(row, change=camera.change, interval=camera.interval)]


def _speed_rows(comparison: Comparison) -> list[Row]:
    """Return rows for the NFE and for the speed-up from prompt to pixels, as far as they can be compared."""
    base, student = comparison.results.base.result.speed, comparison.results.student.result.speed
    speedup, gate = comparison.speedup, comparison.speed_gate
    if base is None or student is None or speedup is None:
        return []
    rows = []
    before, after = base.network_calls, student.network_calls
    if before and after and before != after:
        rows.append(Row("NFE", means=(before, after), change=f"{after} instead of {before}", is_key=True))
    # An unreliable time shows no speed-up, unless a gate judges it. Its ratio may be all due to the machine's load.
    if speedup.doubt and not gate:
        return rows
    about = "about " if speedup.doubt else ""
    if speedup.end_to_end is not None:
        rows.append(Row("speed", change=f"{about}{rounded(speedup.end_to_end)} times as fast", is_key=True))
    if speedup.denoising is not None:
        change = f"{about}{rounded(speedup.denoising)} times as fast"
        rows.append(Row("speed of denoising", change=change, status=gate.status if gate else "", is_key=bool(gate)))
    return rows
