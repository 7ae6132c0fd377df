"""What a report knows about each of its results: a `Model`, or a `Student` if it was compared with the base."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from ...judging.change_records import Change, ShareOfBase
from ...judging.checks import FAILED, UNDECIDED
from ...judging.comparison import Comparison
from ...judging.evidence import Check
from ...metrics.table import PROMPT_FIDELITY_METRICS, title
from ...results.saved import SavedResult
from ...results.schema import is_undistilled
from ..wording.causes import cause_of
from ..wording.headline import headline_of
from ..wording.next_step import next_step
from ..wording.remarks import remarks_of
from ..wording.shares import changes_by_topic, main_change, noun_of, share_kept
from ..wording.summary import further_findings, sensitivity_words
from . import results
from .artefacts import Artefact, artefacts_of, judged_artefacts
from .rows import Row, rows_of

#: If a model fails on quality, a higher value in these topics is no gain.
RAISED_BY_ARTEFACTS = "motion", "diversity", "sharpness"


@dataclass(frozen=True)
class Model:
    """One result in a report.

    label         the name under which the report shows it
    saved         the result, in which a sample that is paired with one of the base has that sample's id
    not_measured  a line for each metric that it lacks
    problems      a line for each sample that could not be measured in full
    facts         how it was made, by topic
    """

    label: str
    saved: SavedResult
    artefacts: Sequence[Artefact]
    not_measured: Sequence[str]
    problems: Sequence[str]
    facts: Mapping[str, str]


@dataclass(frozen=True)
class ValueToBase:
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
    main_change  the change that answers the suite's question
    kept         its shares of the base, by names such as "motion" and "typical motion"
    method       how it was compared, which does not change the answer
    base_ids     the id in the base of each prompt that the comparison has renamed
    to_base      with --same-seed, its PSNR, SSIM and LPIPS to the base's samples, by title
    """

    comparison: Comparison
    status: str
    answer: str
    remarks: Sequence[str]
    next_step: str
    cause: Check | None
    main_change: Change | None
    rows: Sequence[Row]
    kept: Mapping[str, ShareOfBase]
    method: Sequence[str]
    base_ids: Mapping[str, str]
    to_base: Mapping[str, ValueToBase] = field(default_factory=dict)

    @property
    def headline(self) -> str:
        """The answer as a sentence about this student, such as "dmd FAILED: it keeps only 48 % of the motion"."""
        verb = {UNDECIDED: "is ", "": "has "}.get(self.status, "")
        return f"{self.label} {verb}{self.answer}"

    @property
    def is_undistilled(self) -> bool:
        return is_undistilled(self.saved.result)

    @property
    def has_failed(self) -> bool:
        return self.status == FAILED

    def has_false_gain(self, topic: str) -> bool:
        """Return whether the student fails on quality, and yet exceeds the base in a topic that artefacts inflate."""
        is_higher = topic in self.kept and round(self.kept[topic].share, 2) > 1
        return is_higher and self.comparison.fails_on_quality and topic.endswith(RAISED_BY_ARTEFACTS)


def model_of(label: str, saved: SavedResult) -> Model:
    return Model(label, saved, artefacts_of(saved), *_about(saved))


def student_of(
    label: str, saved: SavedResult, base: SavedResult, comparison: Comparison, refusal: str = "", command: str = ""
) -> Student:
    """Return the student with the result `saved`. `refusal` says why it has no verdict, if it has none, and `command`
    is the benchmark that has just made the results."""
    base_ids = _ids_in_base(base, comparison)
    saved = _with_ids_of_base(saved, comparison, base_ids)
    return Student(
        label,
        saved,
        judged_artefacts(saved, comparison, base_ids),
        *_about(saved),
        comparison=comparison,
        status="" if refusal else comparison.verdict,
        answer=f"no verdict: {refusal}" if refusal else str(headline_of(comparison)),
        remarks=[] if refusal else [*remarks_of(comparison), *further_findings(comparison)],
        next_step="" if refusal else next_step(comparison, command),
        cause=cause_of(comparison),
        main_change=main_change(comparison),
        rows=rows_of(comparison),
        kept=shares_kept(comparison),
        method=_method(comparison),
        base_ids=base_ids,
    )


def _about(saved: SavedResult) -> tuple[list[str], list[str], dict[str, str]]:
    return results.not_measured(saved.result), results.problems_of(saved.result), results.facts(saved.result)


def shares_kept(comparison: Comparison) -> dict[str, ShareOfBase]:
    shares = {}
    for change in changes_by_topic(comparison).values():
        for basis in sorted(figure.basis for figure in change.figures):
            on_basis = change.on_basis(basis)
            if noun_of(on_basis) and (kept := share_kept(on_basis)):
                shares[noun_of(on_basis)] = kept
    return shares


def _method(comparison: Comparison) -> list[str]:
    """Return lines on the gates, on the corrections, and on the figures that have no gate."""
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


# A sample's id is usually that of its prompt. Without prompts it is the file's name, which may differ between two
# folders, so each comparison may rename the ids on either side.


def _ids_in_base(base: SavedResult, comparison: Comparison) -> dict[str, str]:
    compared_base = comparison.results.base
    if not compared_base.renamed:
        return {}
    id_by_file = {row["file"]: row["id"] for row in base.items}
    return {compared_id: id_by_file[file] for compared_id, file in compared_base.first("file").items()}


def _with_ids_of_base(student: SavedResult, comparison: Comparison, base_ids: Mapping[str, str]) -> SavedResult:
    compared = comparison.results
    if not (compared.base.renamed or compared.student.renamed):
        return student
    id_by_file = {row["file"]: base_ids.get(row["id"], row["id"]) for row in compared.student.items}
    return student.with_samples(
        [replace(sample, id=id_by_file.get(sample.file, sample.id)) for sample in student.samples]
    )
