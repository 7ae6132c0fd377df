"""The finished comparison of a student with its base, as data. `pdmd.compare` returns it, and the reports show it.

It has the `checks` that decide the verdict, and a `Change` for each metric, with or without a gate. Its fields go into
the JSON. Where a field has another key there, such as `old` for `base`, a property with that key serves users' scripts.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cached_property
from operator import attrgetter
from pathlib import Path

from ..metrics.sets.jackknife import Estimate
from ..results.saved import SavedResult
from ..results.stored_user_metrics import spec_in
from ..samples.rounds import Round
from ..samples.speed import Speedup
from .align.aligned_results import AlignedResults
from .align.ledger import Ledger
from .change_records import CameraChange, Change, SubjectDoubt, ToneChange
from .checks import FAILED, NOT_MEASURED, UNDECIDED, Caveat, CheckedResult
from .corrections import Correction
from .distributions import Coverage
from .evidence import ArtefactCount, Check, Count, LostPart, MeasuredGate, NotJudged, Outcome, SpeedGate
from .preference import Preference

SCHEMA_VERSION = 1


@dataclass(frozen=True, repr=False)
class Comparison(CheckedResult[Check]):
    """Everything that a report of a comparison needs.

    gates    where the gates came from, such as the name of their file
    level    the confidence of all gates together
    changes  how each metric changed
    results  the two results that were compared, with their samples paired
    ledger   says of each sample whether the gates and counts have judged it, and if not, why
    """

    schema_version: int
    suite: str
    base: ResultOrigin
    student: ResultOrigin
    gates: str
    level: float
    changes: tuple[Change, ...]
    results: AlignedResults
    ledger: Ledger
    corrections: tuple[tuple[str, Correction], ...] = ()  # what has changed the stored values, each with its metric
    summary: tuple[str, ...] = ()  # the outcome in words, then each metric's
    #: The comparison with the first baseline that was ever accepted, if that is not the base. It reveals a series of
    #: small losses. Its checks are among this comparison's `checks` too, marked as `since_first`.
    first: Comparison | None = None
    same_files: bool = False  # both results were measured on the same files
    people: tuple[Preference, ...] = ()  # human preference, by question
    coverage: Coverage | None = None  # how much of the base's distribution the student reaches; has no gate
    speedup: Speedup | None = None  # if both models were timed
    distance: Estimate | None = None  # to the base, by DINOv2; has no gate
    background: tuple[str, ...] = ()  # those `notes` that do not change the answer
    tone: tuple[ToneChange, ...] = ()  # contrast, colour and brightness; they have no gate
    camera: CameraChange | None = None  # if both results have measured it; it has no gate
    subject_doubt: SubjectDoubt | None = None
    follows_its_base: bool = False  # the student draws nearly the base's frames, as a model with a cache does
    shares_first_frames: bool = False  # only the clips' beginnings agree, as in image-to-video
    to_html: Callable[[Comparison], str] | None = None  # renders the comparison in a notebook
    short_caveats: tuple[str, ...] = ()  # the `caveats` without their causes, for the headline

    old, new = property(attrgetter("base")), property(attrgetter("student"))
    odd = property(attrgetter("faults"))  # its key in the JSON

    def __str__(self) -> str:
        return "\n".join(self.summary)

    __repr__ = __str__

    def _repr_html_(self) -> str | None:
        return self.to_html(self) if self.to_html else None

    def with_caveats(self, *caveats: Caveat) -> Comparison:
        """Return a copy with these caveats added, as plain strings that callers can store."""
        texts = *self.caveats, *map(str, caveats)
        claims = *self.short_caveats, *(caveat.claim for caveat in caveats)
        return replace(self, caveats=texts, short_caveats=claims)

    @property
    def base_label(self) -> str:
        """The base's name in a headline. A base with the student's name is called by its folder, such as "baseline"."""
        if self.base.model != self.student.model:
            return self.base.model
        return Path(self.base.path).parent.name or self.base.model

    @property
    def current_checks(self) -> list[Check]:
        """The checks against the base, without those against the first baseline."""
        return [check for check in self.checks if not check.since_first]

    @cached_property
    def outcomes(self) -> tuple[Outcome, ...]:
        """What each gate decided against the base."""
        return tuple(check.outcome for check in self.current_checks if check.outcome)

    @cached_property
    def metric_gates(self) -> dict[str, Outcome]:
        """The `outcomes` by metric, without the gate on speed and the gates that were skipped."""
        checks = [check for check in self.current_checks if check is not self.speed_gate]
        return {check.name: check.outcome for check in checks if check.outcome and check.status != NOT_MEASURED}

    @cached_property
    def speed_gate(self) -> Check | None:
        return next((check for check in self.checks if isinstance(check.evidence, SpeedGate)), None)

    @cached_property
    def compared(self) -> dict[str, Change]:
        """The changes of the metrics that could be compared, by metric."""
        return {change.metric: change for change in self.changes if change.is_compared}

    @property
    def counts(self) -> list[tuple[Check, Count]]:
        """Each count against the base, with its check."""
        return [(check, check.count) for check in self.current_checks if check.count]

    @cached_property
    def faults(self) -> tuple[Count, ...]:
        """Each count against the base. Its status is "passed" if the user's gates allow the fault."""
        return tuple(replace(count, status=check.status) for check, count in self.counts)

    @property
    def round(self) -> Round | None:
        """The round after which the student is judged; None unless it was sampled in rounds."""
        return self.results.student.result.round

    @property
    def is_unfinished(self) -> bool:
        """Whether an undecided student needs another round of --until-decided.

        An early round is always followed by more prompts, which may fail the student. Once all prompts are there, a
        round adds seeds, but only if these could decide every open check.
        """
        if self.round is None or self.round.is_last or self.verdict != UNDECIDED:
            return False
        if self.round.is_early:
            return True
        doubts = [check for check in self.checks if check.blocks_pass]
        return all(isinstance(check.evidence, MeasuredGate | ArtefactCount) for check in doubts)

    @property
    def not_judged(self) -> list[Check]:
        """The checks that keep the student from passing because something was not judged."""
        return [check for check in self.checks if isinstance(check.evidence, NotJudged)]

    @property
    def lost_parts(self) -> list[Check]:
        """Those of `not_judged` that are about a part that a stored result has lost."""
        return [check for check in self.checks if isinstance(check.evidence, LostPart)]

    @property
    def has_prompts(self) -> bool:
        return self.results.base.result.has_prompts

    @property
    def units(self) -> str:
        """The word for what the two results are paired by: "prompts" or "groups of samples"."""
        return self.results.base.result.units

    @property
    def fails_on_quality(self) -> bool:
        """Whether the samples are so bad that more motion or diversity must not be reported as a gain.

        That is so if a count of artefacts failed, or the gate of a "guard": a metric whose low values mean bad samples.
        """
        failed = [check for check in self.current_checks if check.status == FAILED]
        has_artefacts = any(isinstance(check.evidence, ArtefactCount) for check in failed)
        student = self.results.student.result
        return has_artefacts or any(check.outcome and spec_in(student, check.name).is_guard for check in failed)

    @property
    def scales(self) -> dict[str, str]:
        """The scale of each metric that was compared."""
        return {change.metric: change.scale for change in self.changes}

    @property
    def statuses(self) -> dict[str, str]:
        """The status of each gate and each count, by its name."""
        return {check.name: check.status for check in self.current_checks}

    @property
    def lost(self) -> set[str]:
        """The names of everything that failed, and of the metrics with a significant loss."""
        significant = [change.metric for change in self.changes if change.shows_a_loss]
        return {*self.failed, *significant}

    @property
    def undecided(self) -> list[Outcome]:
        """The undecided gates that keep the verdict from being "passed", including those against the first baseline."""
        return [check.outcome for check in self.checks if check.outcome and check.decides and check.status == UNDECIDED]

    @property
    def prompts_needed(self) -> int:
        """How many prompts will probably decide the verdict; 0 if that is not known."""
        return (self.deciding_gate.needed or 0) if self.deciding_gate else 0

    @property
    def deciding_gate(self) -> Outcome | None:
        """The undecided gate on which it depends how many samples the verdict needs, if any has an estimate.

        Each undecided gate estimates the prompts `needed` to decide it. Suppose that two gates need 20 and 50. To pass,
        both have to be decided, so the second gate counts. But one gate is enough to fail. So if the first gate looks
        like failing, it counts instead. A gate looks like failing if its estimated loss exceeds the margin, and its
        interval shows some loss.
        """
        to_pass = [outcome for outcome in self.undecided if outcome.needed]
        to_fail = []
        for outcome in to_pass:
            shows_some_loss = outcome.bound is not None and outcome.bound > 0  # `bound` is the interval's lower end
            if outcome.losses[0].loss > outcome.margin and shows_some_loss:
                to_fail.append(outcome)
        needed = attrgetter("needed")
        return min(to_fail, key=needed) if to_fail else max(to_pass, key=needed, default=None)


@dataclass(frozen=True)
class ResultOrigin:
    """Where a result comes from."""

    model: str
    path: str
    created: str
    commit: str
    settings: str


def origin_of(saved: SavedResult) -> ResultOrigin:
    measured, sampling = saved.result.measured, saved.result.sampling
    git = measured.git or {}
    shown = {"sampler": sampling.sampler, "steps": sampling.steps, "guidance": sampling.guidance}
    settings = [f"{key} {value}" for key, value in shown.items() if value is not None]
    return ResultOrigin(
        model=saved.result.model,
        path=str(saved.path),
        created=measured.created or "",
        commit=str(git.get("commit", ""))[:12] + (" with changes" if git.get("changed") else ""),
        settings=", ".join(settings),
    )
