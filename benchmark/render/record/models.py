"""What a report knows about each of its results: a `Model`, or a `Student` if it was compared with the base."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from ...judging.change_records import Change, ShareOfBase
from ...judging.checks import FAILED, UNDECIDED
from ...judging.comparison import Comparison
from ...judging.evidence import Check
from ...metrics.table import PROMPT_FIDELITY_METRICS, title
from ...results.saved import SavedResult
from ...results.schema import is_undistilled
from ..wording.causes import cause_of, change_of
from ..wording.headline import headline_of
from ..wording.next_step import NextStep, next_step
from ..wording.remarks import remarks_of
from ..wording.shares import changes_by_topic, main_change, noun_of, share_kept
from ..wording.summary import further_findings, sensitivity_words
from . import results
from .artefacts import Artefact, judged_artefacts
from .rows import Row, rows_of

#: If a model fails on quality, a higher value in these topics is no gain.
RAISED_BY_ARTEFACTS = "motion", "diversity", "sharpness"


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
        return results.not_measured(self.saved.result)

    @property
    def problems(self) -> list[str]:
        """A line for each sample or file that could not be measured in full, with the reasons."""
        problems = self.saved.result.problems
        return [f"{sample}: {'; '.join(sorted(set(reasons.values())))}" for sample, reasons in problems.items()]

    @property
    def facts(self) -> dict[str, str]:
        """How the result was made, by heading."""
        return results.facts(self.saved.result)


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
    kept         its shares of the base, by names such as "motion" and "typical motion"
    method       how it was compared, which does not change the answer
    base_ids     maps the comparison's ids to the base's own ids; usually empty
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
        """Whether the comparison has left out any sample, which the mean of that sample's own result still counts."""
        results = self.comparison.results
        compared = len(results.paired_rows) - len(results.skipped_pairs)
        return compared < max(len(results.base.items), len(results.student.items))

    @property
    def has_failed(self) -> bool:
        return self.status == FAILED

    def has_false_gain(self, noun: str) -> bool:
        """Return whether the share `kept[noun]` is above 100 %, but may only come from the student's artefacts."""
        is_higher = noun in self.kept and round(self.kept[noun].share, 2) > 1
        return is_higher and self.comparison.fails_on_quality and noun.endswith(RAISED_BY_ARTEFACTS)


def student_of(label: str, saved: SavedResult, base: SavedResult, comparison: Comparison, refusal: str = "") -> Student:
    """Return the student with the result `saved`. `refusal` says why it has no verdict, if it has none."""
    # A sample's id is usually that of its prompt. Without prompts it is the file's name, which may differ between two
    # folders, so a comparison may have renamed the ids. A report calls every sample by its partner's id in the base.
    compared, base_ids = comparison.results, {}
    if compared.base.renamed:
        id_in_base = {row["file"]: row["id"] for row in base.items}
        base_ids = {compared_id: id_in_base[file] for compared_id, file in compared.base.first("file").items()}
    if compared.base.renamed or compared.student.renamed:
        new_ids = {row["file"]: base_ids.get(row["id"], row["id"]) for row in compared.student.items}
        saved = saved.with_samples(
            [replace(sample, id=new_ids.get(sample.file, sample.id)) for sample in saved.samples]
        )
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


def shares_kept(comparison: Comparison) -> dict[str, ShareOfBase]:
    """Return each share of the base that can be stated, by its noun, such as "motion" or "typical motion"."""
    shares = {}
    for change in changes_by_topic(comparison).values():
        for basis in sorted(figure.basis for figure in change.figures):
            on_basis = change.on_basis(basis)
            if noun_of(on_basis) and (kept := share_kept(on_basis)):
                shares[noun_of(on_basis)] = kept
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
    judged = {gate.quantity for gate in comparison.metric_gates.values()}
    if comparison.has_prompts and judged.isdisjoint([*PROMPT_FIDELITY_METRICS, "content"]):
        lines.append("nothing here checks that the samples show their prompts: look at them before you trust a gain")
    for side, origin in ("base", comparison.base), ("student", comparison.student):
        facts = origin.model, origin.settings, origin.created, origin.commit and f"commit {origin.commit}", origin.path
        lines.append(f"{side}: {'; '.join(filter(None, facts))}")
    return lines
