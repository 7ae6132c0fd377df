"""What a report knows about each of its results: a `Model`, or a `Student` if it was compared with the base.

`student_of` builds a `Student` from its comparison. The sentences come from wording/.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from ...judging.change_records import Change, ShareOfBase
from ...judging.checks import FAILED, UNDECIDED
from ...judging.comparison import Comparison
from ...judging.evidence import Check
from ...metrics.table import PROMPT_FIDELITY_METRICS, TABLE_NOUNS, title
from ...results.saved import SavedResult
from ...results.schema import is_undistilled
from ..wording.causes import cause_of, change_of
from ..wording.headline import headline_of
from ..wording.next_step import NextStep, next_step
from ..wording.remarks import remarks_of
from ..wording.shares import changes_by_topic, main_change, noun_of, share_kept
from ..wording.summary import further_findings, sensitivity_words
from .artefacts import Artefact, judged_artefacts
from .results import facts, not_measured
from .rows import Row, rows_of

#: If a model fails on quality, a higher value in these topics is no gain.
RAISED_BY_ARTEFACTS = "motion", "diversity", "factors", "sharpness"
#: The quantities that notice if samples do not show their prompts. "content" compares them with the base's samples.
PROMPT_QUANTITIES = *PROMPT_FIDELITY_METRICS, "content"


@dataclass(frozen=True)
class Model:
    """One result in a report.

    label         the name under which the report shows it
    saved         the result with its samples; a student's samples have the ids of their partners in the base
    artefacts     how many of its samples have each visible artefact
    """

    label: str
    saved: SavedResult
    artefacts: Sequence[Artefact]

    @property
    def not_measured(self) -> list[str]:
        """A line for each metric that the result lacks."""
        return not_measured(self.saved.result)

    @property
    def problems(self) -> list[str]:
        """A line for each sample or file that could not be measured in full, with the reasons."""
        problems = self.saved.result.problems
        return [f"{sample}: {'; '.join(sorted(set(reasons.values())))}" for sample, reasons in problems.items()]

    @property
    def facts(self) -> dict[str, str]:
        """How the result was made, by heading."""
        return facts(self.saved.result)


@dataclass(frozen=True)
class SameSeedValue:
    """A student's entry in a column of --same-seed, such as its mean PSNR to the base's samples.

    text, ends  the `value` and its interval as they are printed; `ends` may be empty
    direction   whether "higher" or "lower" values are better; empty if the column does not rank the models
    """

    value: float
    text: str
    ends: str = ""
    direction: str = ""

    def __str__(self) -> str:
        return f"{self.text} ({self.ends})" if self.ends else self.text


@dataclass(frozen=True)
class Student(Model):
    """A model that was compared with the base. It may also be an undistilled teacher.

    status       its verdict; empty if the gates do not fit its result
    answer       the verdict with its reason, such as "FAILED: it keeps only 48 % of the motion (39 to 62)"
    remarks      what else a reader has to know beside the verdict
    cause        the check that the answer is about; None after a pass
    rows         its rows in the table against the base
    main_change  the change that answers the suite's question
    kept         its shares of the base, by nouns such as "motion" and "typical motion"
    method       the lines on how it was compared
    base_ids     maps a prompt's id in the comparison to its id in the base; empty if all of them are the same
    same_seed    with --same-seed, its PSNR, SSIM and LPIPS to the base's samples, by title
    """

    comparison: Comparison
    status: str
    answer: str
    remarks: Sequence[str]
    next_step: NextStep
    cause: Check | None
    main_change: Change | None
    rows: Sequence[Row]
    kept: Mapping[str, ShareOfBase]
    method: Sequence[str]
    base_ids: Mapping[str, str]
    same_seed: Mapping[str, SameSeedValue] = field(default_factory=dict)

    @property
    def headline(self) -> str:
        """The answer as a sentence about this student, such as "dmd FAILED: it keeps only 48 % of the motion"."""
        verb = {UNDECIDED: "is ", "": "has "}.get(self.status, "")  # "is undecided", "has no verdict", but "passed"
        return f"{self.label} {verb}{self.answer}"

    @property
    def cause_change(self) -> Change | None:
        """The change of the metric that the answer is about; None after a pass, or if the cause is no metric."""
        return change_of(self.cause, self.comparison) if self.cause else None

    @property
    def is_undistilled(self) -> bool:
        return is_undistilled(self.saved.result)

    @property
    def has_uncompared_samples(self) -> bool:
        """Whether the comparison has left out any sample. The means of the two results still count such a sample."""
        ledger, results = self.comparison.ledger, self.comparison.results
        return bool(ledger.gaps) or len(ledger.entries) < max(len(results.base.items), len(results.student.items))

    @property
    def has_failed(self) -> bool:
        return self.status == FAILED

    def has_false_gain(self, noun: str) -> bool:
        """Return whether the share `kept[noun]` is above 100 %, but may only come from the student's artefacts."""
        kept = shares_kept(self.comparison, RAISED_BY_ARTEFACTS).get(noun)
        return kept is not None and round(kept.share, 2) > 1 and self.comparison.fails_on_quality


def student_of(label: str, saved: SavedResult, base: SavedResult, comparison: Comparison, refusal: str = "") -> Student:
    """Return the student with the result `saved`. `refusal` says why it has no verdict, if it has none."""
    saved, base_ids = _with_ids_of_base(saved, base, comparison)
    return Student(
        label,
        saved,
        judged_artefacts(saved, comparison, base_ids),
        comparison=comparison,
        status="" if refusal else comparison.verdict,
        answer=f"no verdict: {refusal}" if refusal else str(headline_of(comparison)),
        remarks=[] if refusal else [*remarks_of(comparison), *further_findings(comparison)],
        next_step=NextStep() if refusal else next_step(comparison),
        cause=cause_of(comparison),
        main_change=main_change(comparison),
        rows=rows_of(comparison),
        kept=shares_kept(comparison),
        method=_method(comparison),
        base_ids=base_ids,
    )


def _with_ids_of_base(
    student: SavedResult, base: SavedResult, comparison: Comparison
) -> tuple[SavedResult, dict[str, str]]:
    """Return the student's result with the base's ids of prompts, and the mapping `Student.base_ids`.

    Both results usually have the same ids, and nothing changes. But in a folder without prompts, an id is a file's
    name. A comparison then works on `renamed` copies of both results, in which the files of one prompt share an id:

                 file        id in its result  id in the comparison
        base     cat_0.mp4   cat_0             cat
                 cat_1.mp4   cat_1             cat
        student  cat-s0.mp4  cat-s0            cat
                 cat-s1.mp4  cat-s1            cat

    Each student's comparison may choose other ids, so a report calls a prompt by the id of the base's first file.
    Here `base_ids` is {"cat": "cat_0"}, and both of the student's samples get the id "cat_0".
    """
    # A copy keeps the names of its files, so these link an id in the comparison to an id in a result.
    base_copy, student_copy = comparison.results.base, comparison.results.student
    if not (base_copy.renamed or student_copy.renamed):
        return student, {}
    base_ids = {}
    if base_copy.renamed:
        base_id_by_file = {row["file"]: row["id"] for row in base.items}
        base_ids = {shared_id: base_id_by_file[rows[0]["file"]] for shared_id, rows in base_copy.by_prompt.items()}
    new_id_by_file = {row["file"]: base_ids.get(row["id"], row["id"]) for row in student_copy.items}
    samples = [replace(sample, id=new_id_by_file.get(sample.file, sample.id)) for sample in student.samples]
    return student.with_samples(samples), base_ids


def shares_kept(comparison: Comparison, topics: Collection[str] = TABLE_NOUNS) -> dict[str, ShareOfBase]:
    """Return each share of the base that can be stated in these topics, by its noun.

    Each figure of a metric has its own noun. For example, optical flow gives "motion" and then "typical motion".
    """
    shares = {}
    for topic, change in changes_by_topic(comparison).items():
        # A change has its worst figure first, but a table needs a fixed order. The main figure's basis sorts first.
        for basis in sorted(figure.basis for figure in change.figures):
            on_basis = change.on_basis(basis)
            noun, kept = noun_of(on_basis), share_kept(on_basis)
            if topic in topics and noun and kept:
                shares[noun] = kept
    return shares


def _method(comparison: Comparison) -> list[str]:
    """Return the lines of "What was compared, and how": the gates, the figures without a gate, and both origins."""
    lines = [f"gates: {comparison.gates}, with {100 * comparison.level:g} % confidence for all of them together"]
    for metric, gate in comparison.metric_gates.items():
        if words := sensitivity_words(gate, comparison.scales.get(metric, "")):
            lines.append(f"{title(metric)} (gate {metric}): {words}")
    lines += comparison.background
    if distance := comparison.distance:
        figure = f"{distance.value:z.0f} ({distance.low:z.0f} to {distance.high:z.0f})"
        lines.append(f"distance to the base: {figure}; 0 means that DINOv2 cannot tell the two models apart")
    if comparison.coverage:
        lines.append(str(comparison.coverage))
    if comparison.speedup and comparison.speedup.doubt:
        lines.append(f"the timing is unreliable: {comparison.speedup.doubt}")
    checks_prompts = any(gate.quantity in PROMPT_QUANTITIES for gate in comparison.metric_gates.values())
    if comparison.has_prompts and not checks_prompts:
        lines.append("nothing here checks that the samples show their prompts: look at them before you trust a gain")
    for side, origin in ("base", comparison.base), ("student", comparison.student):
        parts = origin.model, origin.settings, origin.created, origin.commit and f"commit {origin.commit}", origin.path
        lines.append(f"{side}: {'; '.join(filter(None, parts))}")
    return lines
