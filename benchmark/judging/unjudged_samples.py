"""The one rule for the samples that were not judged, whatever their causes (align/ledger.py).

These samples may be the student's worst, so a pass needs nearly all others. The check is:

    failed     if the student is at fault: it lacks a whole prompt, or its own samples are unreadable or have no value
    undecided  if all causes together have more than 5 % of the samples
    a caveat   otherwise

Another tool's files may be odd, and a user's metric may not suit a sample. So such faults only fail beyond the limit.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import replace

from pdmd.errors import listed

from ..artefacts.faults import FAULTS, MISSING, NOISY
from ..metrics.table import LIKENESS, compares_seeds, plain_title
from ..results.saved import how_to_renew
from ..results.values import values as stored_values
from ..stats import sign_test
from .align.aligned_results import AlignedResults
from .align.ledger import Cause, Entry, Ledger
from .align.values import Aligned
from .checks import FAILED, PASSED, UNDECIDED, Caveat, tolerated_samples
from .corrections import Rule
from .evidence import Check, MissingSamples, Outcome
from .gate_files import Gates
from .paired_values import PairedValues

ADVICE = {
    Cause.NOT_LISTED: "give both sides the same prompts: {renewal}",
    Cause.NO_PARTNER: "give the base its partners for {files}, or take these files out of the student's folder",
    Cause.BASE_UNREADABLE: "replace the base's {files}, and measure the base again",
    Cause.OTHER_FORMAT: "to include the pairs that were left out, {formats}",
    Cause.BOTH_BLANK: "find out why both models draw nothing in {files}, such as a decoder that overflows in float16",
    Cause.BASE_RUINED: "replace the base's {files}, and measure the base again",
    Cause.BLACK: "turn the safety checker off, and make {files} again",
    Cause.GRAIN: f"judge the motion of {{files}} by eye; to accept the grain, allow {NOISY!r}",
    Cause.OTHER_VERSION: "measure the base with today's {metric}: {renewal}",
    Cause.NO_VALUE: "{files} got no {metric}; replace or remove such files, and measure both models again",
    Cause.NO_OWN_VALUE: "make {files} again, which got no {metric}: {reason}",
}


def ledger_for_gates(aligned: Aligned, outcomes: Sequence[Outcome]) -> Ledger:
    """Return the results' ledger, with a cause for each further pair that a gate has not got.

    This looks at the values that the gates have compared, so no rule can drop a prompt without being charged for it.
    """
    results = aligned.results
    entries = results.ledger.entries
    gated = {outcome.metric for outcome in outcomes if outcome.losses}
    for values in aligned.values:
        # The subjects' motion is only meant for the prompts that have a subject.
        if values.metric in gated and not results.is_subject_motion(values.metric):
            entries = _with_gaps_of(values, entries, results)
    return Ledger(entries)


def _with_gaps_of(values: PairedValues, entries: Sequence[Entry], results: AlignedResults) -> list[Entry]:
    metric, compared = values.metric, set(values.ids)
    # The prompts that the rule of equal noise has touched are grainy. Those that it could not correct are not compared.
    grainy = set[str]().union(*(step.prompts for step in values.corrections if step.rule is Rule.EQUAL_NOISE))
    needs_seeds = compares_seeds(metric) or metric in ("seeds_alike", LIKENESS)
    pair_counts = Counter(prompt for prompt, _ in results.ledger.rows(metric)[0])
    base_cells, student_cells = results.base.cells(metric), results.student.cells(metric)
    is_by_sample = metric in results.base.items[0]
    incomplete = {gap.prompt for gap in results.ledger.gaps}  # a gap may leave the whole prompt without a value

    def cause_of(entry: Entry) -> Cause | None:
        in_base, in_student = base_cells.get(entry.base_file), student_cells.get(entry.student_file)
        lacks_cell = "" in (in_base, in_student)
        is_judged = entry.prompt in compared and not (is_by_sample and lacks_cell)
        has_nothing_to_judge = needs_seeds and pair_counts[entry.prompt] < 2
        if is_judged or has_nothing_to_judge or (in_base == "" and results.may_not_apply(metric)):
            return None
        if entry.prompt in grainy:
            return Cause.GRAIN
        if in_base and in_student == "" and (is_by_sample or entry.prompt not in incomplete):
            return Cause.NO_OWN_VALUE
        return Cause.NO_VALUE if compared or lacks_cell else None  # a gate without any prompt is undecided anyway

    charged = []
    for entry in entries:
        cause = cause_of(entry) if entry.cause in (None, Cause.SHORT) else None
        charged.append(replace(entry, cause=cause, metric=metric, share=1.0) if cause else entry)
    return charged


def check_ledger(ledger: Ledger, results: AlignedResults, gates: Gates) -> list[Check]:
    """Return one check if too many samples were not judged, or if the student is at fault, and otherwise no check."""
    forbidden = [gap for gap in ledger.gaps if not gates.allows(NOISY if gap.cause is Cause.GRAIN else MISSING)]
    for gaps in forbidden, ledger.gaps:  # in the second pass, the report learns what the gates have allowed
        status = _status(gaps, ledger, results)
        if status != PASSED:
            count = _count(gaps, status, ledger, results)
            check = Check(MISSING, status, f"{count}: {listed(count.prompts)}; {count.remedy}", evidence=count)
            return [check if gaps is forbidden else check.allowed()]
    return []


def caveats_on_ledger(ledger: Ledger, results: AlignedResults) -> list[Caveat]:
    """Return a caveat on the samples that were not judged, if they are too few for a check."""
    gaps = ledger.gaps
    if not gaps or _status(gaps, ledger, results) != PASSED:
        return []
    verb = "was" if len(gaps) == 1 else "were"
    claim = f"{len(gaps)} of {len(ledger.entries)} {results.sample_noun} {verb} not judged"
    return [Caveat(claim, f"{_causes_in_words(gaps)}: {listed([gap.row['file'] for gap in gaps])}")]


def _status(gaps: Sequence[Entry], ledger: Ledger, results: AlignedResults) -> str:
    student, limit = results.student, tolerated_samples(len(ledger.entries))
    lacks_prompt = any(gap.cause is Cause.ABSENT and gap.prompt not in student.by_prompt for gap in gaps)
    own_faults = [gap for gap in gaps if gap.cause in (Cause.UNREADABLE, Cause.NO_OWN_VALUE)]
    has_excuse = student.is_from_another_tool or all(student.record(gap.metric).is_custom for gap in own_faults)
    if lacks_prompt or len(own_faults) > (limit if has_excuse else 0):
        return FAILED
    return UNDECIDED if sum(gap.share for gap in gaps) > limit else PASSED


def _count(gaps: Sequence[Entry], status: str, ledger: Ledger, results: AlignedResults) -> MissingSamples:
    """Return the evidence, such as "3 of 50 clips are missing", with the advice for its main cause."""
    causes = Counter(gap.cause for gap in gaps if gap.cause)
    own_causes = [cause for cause in (Cause.ABSENT, Cause.UNREADABLE, Cause.NO_OWN_VALUE) if cause in causes]
    main = max(own_causes if status == FAILED else causes, key=causes.__getitem__)
    return MissingSamples(
        name=MISSING,
        noun=results.sample_noun,
        description=main.words if len(causes) == 1 else f"were not judged ({_causes_in_words(gaps)})",
        total=len(ledger.entries),
        base=0,
        student=len(gaps),
        prompts=tuple(dict.fromkeys(gap.prompt for gap in gaps)),
        p=sign_test(len(gaps), 0),
        notable=True,
        status=status,
        is_lack=main in (*own_causes, Cause.SHORT, Cause.OTHER_FORMAT),
        remedy=_advice(main, [gap for gap in gaps if gap.cause is main], results),
    )


def _causes_in_words(gaps: Collection[Entry]) -> str:
    """Return the causes, the most frequent first, such as "2 unreadable, 1 too grainy"."""
    counts = Counter(gap.cause.label for gap in gaps if gap.cause).most_common()
    return ", ".join(f"{count} {label}" for label, count in counts)


def _advice(cause: Cause, gaps: Sequence[Entry], results: AlignedResults) -> str:
    missing = stored_values(results.student, gaps[0].metric).missing if cause is Cause.NO_OWN_VALUE else {}
    return ADVICE.get(cause, FAULTS[MISSING].advice).format(
        files=listed([gap.row["file"] for gap in gaps]),
        metric=plain_title(gaps[0].metric),
        reason=listed(list(missing.values()), "; "),
        formats=results.format_advice if cause is Cause.OTHER_FORMAT else "",
        renewal=how_to_renew(results.base, "base", "new prompts" if cause is Cause.NOT_LISTED else "upgrade"),
    )
