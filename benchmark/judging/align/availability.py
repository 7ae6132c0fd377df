"""Works out, for one metric, which of two results has it, whether their values can be compared, and why not.

The answer is an `Availability`, which the gates, the caveats and the reports read from `results.availability(metric)`.
For example, if only the student was measured with LPIPS, `in_base` is False, and `why_one_sided()` says "the base was
measured without it".

There are three kinds of metric:

- Most are built in, and each result stores their values.
- A few are computed during a comparison, from the image embeddings of both results. The metrics in CONTENT use DINOv2's
  embeddings, and the metric LIKENESS uses DINOv3's. A result "has" such a metric if it has the file of embeddings.
- For a user's metric, a result also stores checksums of its code.
"""

from collections.abc import Set
from dataclasses import dataclass
from pathlib import Path

from ...features.weights_sources import SOURCES
from ...metrics.table import (
    CONTENT,
    LIKENESS,
    MISSING_REASON_FROM,
    SIMILARITY,
    SUBJECT_MOTION,
    compares_seeds,
    parse_name,
    spec,
)
from ...results import embeddings
from ...results.causes import causes_of, reasons_of
from ...results.judging import is_custom
from ...results.saved import SavedResult
from ...results.schema import Result
from ...results.stored_user_metrics import (
    NAME_THE_PROMPTS,
    advice_to_measure_again,
    code_difference,
    code_in,
    lacked_prompts,
    user_metrics_of,
)

NO_SUBJECT = "too few of the base's clips have a subject that moves"


def availability_of(
    metric: str, base: SavedResult, student: SavedResult, waived: Set[str] = frozenset()
) -> Availability:
    """Work out whether these two results can be compared by a metric. `waived` names the networks that the comparison
    does without. Raises UserError if a result is damaged."""
    in_base, in_student = can_compare(base, metric), can_compare(student, metric)
    in_both = in_base and in_student
    is_user_metric = metric in user_metrics_of(student.result)
    is_subject_motion = in_both and parse_name(metric).quantity == SUBJECT_MOTION and not is_user_metric
    code = code_in(student, metric) if in_both else None  # None for pdmd's own metrics
    # A metric of embeddings is recorded under the metric that stores them: "dinov3_similarity" for "dinov3_likeness".
    recorded_name = MISSING_REASON_FROM.get(metric, metric)
    lost_file = _lost_file(metric, base, student)
    why_no_content = "too few samples" if in_both and metric in CONTENT else ""
    is_always_expected = is_custom(base.result, metric) or metric in CONTENT
    return Availability(
        in_base=in_base,
        in_student=in_student,
        needs_seeds=metric == "seeds_alike" or compares_seeds(recorded_name),
        is_subject_motion=is_subject_motion,
        why_incomparable=_why_incomparable(metric, base, student) if in_both else "",
        has_other_code=bool(code_difference(base, metric, code)),
        may_have_other_code=bool(code_difference(base, metric, code, include_unreached=True)),
        why_unpaired=NO_SUBJECT if is_subject_motion else why_no_content,
        lacks_network=not (in_both or lost_file) and _lacks_network(metric, in_base, student, waived),
        lost_file=lost_file,
        why_lacking=_why_lacking(metric, base, student if in_base else base) if in_base != in_student else "",
        error=_error_in_measuring(recorded_name, base.result, student.result),
        why_student_failed=_why_student_failed(recorded_name, student.result, is_user_metric),
        student_could_have_it=is_always_expected or _was_wanted(student, recorded_name),
    )


@dataclass(frozen=True)
class Availability:
    """Whether a metric can be judged. Each text is a reason for people to read, and is empty if it does not apply."""

    in_base: bool
    in_student: bool
    #: Whether the metric compares the seeds of a prompt with each other, so that a single seed gives no value.
    needs_seeds: bool
    #: Whether it is pdmd's metric of the subject's motion, and both sides have it. Only prompts with a subject count.
    is_subject_motion: bool

    # If both sides have the metric:
    #: Why their values must not be compared, with the remedy. This happens only to a user's own metric.
    why_incomparable: str
    #: Whether the two sides were measured with different code, which is one such reason.
    has_other_code: bool
    #: Whether their code differs anywhere in its file, even in a function that the metric does not seem to call.
    may_have_other_code: bool
    #: The reason to give if the metric ends up without any paired values, such as NO_SUBJECT.
    why_unpaired: str

    # If a side lacks the metric:
    #: Whether that is because its network is waived or could not be had. An optional gate is then skipped in silence,
    #: and lacking_networks.py decides whether the student can pass.
    lacks_network: bool
    #: Such as "the base's embeddings.npz is missing", if a side was saved with embeddings and has lost them since.
    lost_file: str
    #: If just one side lacks it: the reason that this side has recorded, or else how to measure the metric.
    why_lacking: str
    #: The error on either side, if measuring was tried and went wrong.
    error: str
    #: Why the student lacks it, if its network failed, --without left it out, or no sample suited a user's metric.
    why_student_failed: str
    #: Whether the student could have been measured with it. Not so if its benchmark did not know the metric.
    student_could_have_it: bool

    @property
    def in_both(self) -> bool:
        return self.in_base and self.in_student

    @property
    def only_in_base(self) -> bool:
        return self.in_base and not self.in_student

    def why_one_sided(self, pronoun: str = "it") -> str:
        """Say which side cannot supply the metric. Returns "" if both sides have it, or if neither has ever had it."""
        if self.lost_file or self.in_base == self.in_student:
            return self.lost_file
        return f"the {'student' if self.in_base else 'base'} was measured without {pronoun}"


def _why_incomparable(metric: str, base: SavedResult, student: SavedResult) -> str:
    if lacked_prompts([base, student], metric):
        return f"it reads the prompt, which is not known; {NAME_THE_PROMPTS}"
    code = code_in(student, metric)
    other_code = code_difference(base, metric, code)
    return f"the base was measured with {other_code}; {advice_to_measure_again(base, code)}" if other_code else ""


# Why a side lacks a metric. `causes_of` sorts a result's missing metrics by cause, and `reasons_of` has their messages.


def _lacks_network(metric: str, in_base: bool, student: SavedResult, waived: Set[str]) -> bool:
    """Return whether a metric is missing only because of its network. SOURCES lists the downloadable networks."""
    network, causes = spec(metric).network, causes_of(student.result)
    # DIS takes the place of RAFT, so a metric of the flow never lacks its network.
    if network not in SOURCES or spec(metric).of_flow or metric in user_metrics_of(student.result):
        return False
    if MISSING_REASON_FROM.get(metric, metric) in causes.unusable_files:  # the student's samples are to blame
        return False
    # A base without the metric was measured without its network. The student has to record that reason.
    return not in_base or network in {*waived, *causes.waived_networks, *causes.unavailable}


def _why_lacking(metric: str, base: SavedResult, lacking: SavedResult) -> str:
    name = MISSING_REASON_FROM.get(metric, metric)
    recorded = reasons_of(lacking.result, [name]).get(name, "")
    if not recorded and lacking is not base and metric in user_metrics_of(base.result):
        return f"add {option_for(metric)} to its pdmd bench"
    return recorded


def _error_in_measuring(metric: str, base: Result, student: Result) -> str:
    causes = causes_of(student)
    errors = reasons_of(base, causes_of(base).failed_network)
    errors |= reasons_of(student, [*causes.unusable_files, *causes.failed_network])
    return errors.get(metric, "")


def _why_student_failed(metric: str, student: Result, is_user_metric: bool) -> str:
    causes = causes_of(student)
    failed = [*causes.failed_network, *causes.without, *(causes.unusable_files if is_user_metric else ())]
    return reasons_of(student, failed).get(metric, "")


def _lost_file(metric: str, base: SavedResult, student: SavedResult) -> str:
    for side, saved in ("base", base), ("student", student):
        if metric in CONTENT:  # a toy model has `fidelity` instead, and saves no embeddings
            was_saved = CONTENT[0] in saved.result.provenance and saved.result.metric("fidelity") is None
        else:
            was_saved = metric == LIKENESS and saved.result.metric(SIMILARITY) is not None
        file = embeddings_file(saved, metric)
        if was_saved and not file.is_file():
            return f"the {side}'s {file.name} is missing"
    return ""


def _was_wanted(saved: SavedResult, metric: str) -> bool:
    """Return whether a result has a metric, or records why it lacks it."""
    return saved.result.metric(metric) is not None or any(entry.metric == metric for entry in saved.result.missing)


# What a single result has


def can_compare(saved: SavedResult, metric: str) -> bool:
    """Return whether a result has what a comparison by this metric needs: its values, or the embeddings for it."""
    if metric in CONTENT:  # pdmd's built-in toy models have the better metric `fidelity` in place of these
        return has_dinov2(saved) and saved.result.metric("fidelity") is None
    if metric == LIKENESS:
        return saved.result.metric(SIMILARITY) is not None and embeddings_file(saved, metric).is_file()
    return saved.result.metric(metric) is not None


def has_dinov2(saved: SavedResult) -> bool:
    return embeddings_file(saved, CONTENT[0]).is_file()


def embeddings_file(saved: SavedResult, metric: str) -> Path:
    return saved.path.with_name(embeddings.DINOV3 if metric == LIKENESS else embeddings.DINOV2)


def option_for(metric: str) -> str:
    """Return the option of pdmd bench that measures a user's metric."""
    return f"--metric FILE.py:{parse_name(metric).quantity}"
