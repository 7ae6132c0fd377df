"""Two saved results, a base and a student, with their samples paired. Says which samples can be compared.

Every rule asks `AlignedResults` for its samples, which it takes from its `ledger` (ledger.py). For example, the base
has the seeds 0 to 3 of a prompt, and its seed 1 is noise. The student has 0 to 2, of which 2 is unreadable:

    property  what it has                                               the base's seeds  the student's seeds
    rows      every line of each side's items.csv                       0 1 2 3           0 1 2
    readable  the rows whose sample both sides have, and can read       0 1               0 1
    samples   the pairs that the ledger lets the counts use             0                 0

Each of the three is a tuple (base, student). The later sections of the class each answer one kind of question, and can
be read alone. Nothing here opens a sample.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property
from operator import itemgetter

import numpy as np

from ...artefacts.detectors import ItemRow, Samples, thumbnails_of
from ...artefacts.signature import Signature
from ...artefacts.slow_drift import moves_visibly
from ...metric_record import MetricRecord, missing_record
from ...metrics.table import CONTENT, SUBJECT_MOTION, parse_name, spec
from ...results import signatures
from ...results.saved import Key, SavedResult, key_of
from ...results.stored_user_metrics import NAME_THE_PROMPTS, advice_to_measure_again, lacked_prompts
from ...samples.frame_format import format_of, how_to_match, is_readable, nearly
from ...samples.manifest import grouped
from ...samples.matching.pairing import JointTable, without_common_seed
from ...samples.rounds import MIN_PROMPTS_OVER_SEEDS, most_seeds
from ...samples.seed_groups import GROUP_SEEDS
from ...suites import DIVERSITY, MOTION, SUITES
from ..gate_files import SMALL_FRAMES
from .comparability import Cause, Comparability, compare_records
from .ledger import Ledger, ledger_of
from .pair_checks import format_pairs, formats_of
from .prompt_lists import have_other_lists
from .same_files import have_same_files, is_same_model

#: Reads a sample's signature by the sample's sha256. It returns None if the signature is not stored.
ReadSignature = Callable[[str], Signature | None]
#: Two samples show different scenes if their thumbnails correlate less than this.
MIN_SAME_SCENE_CORRELATION = 0.5
#: The prompts count as having equally many seeds if at most this share of the pairs is absent.
MAX_ABSENT_SHARE = 0.1
NO_SUBJECT = "too few of the base's clips have a subject that moves"


@dataclass(frozen=True)
class AlignedResults:
    """A base and a student whose paired samples have the same id and comparable seeds."""

    base: SavedResult
    student: SavedResult
    pairs: JointTable  # says which prompts and files of the two sides belong together
    waived_networks: frozenset[str] = frozenset()  # the metrics' networks that the user does without, as by --without
    other_versions: tuple[str, ...] = ()  # the metrics that were removed because the two sides' versions differ
    why_not_measured_again: str = ""  # why measure_again.py could not give them the same version
    unpaired_prompts: frozenset[str] = frozenset()  # those that ../further_seeds.py compares whatever their seeds
    moved_prompts: frozenset[str] = frozenset()  # those with another place in the student's list, and so other seeds
    #: For each metric whose two versions agree on most samples, the column of items.csv that marks the other samples.
    changed_where: Mapping[str, str] = field(default_factory=dict)

    # Which samples are compared

    @cached_property
    def ledger(self) -> Ledger:
        return ledger_of(self.base, self.student, self.prompts_with_other_seeds, self.changed_where)

    @cached_property
    def rows(self) -> tuple[dict[Key, ItemRow], dict[Key, ItemRow]]:
        """All rows of the base and of the student, by key: (prompt id, seed)."""
        base_rows, student_rows = self.base.built_in_rows, self.student.built_in_rows
        return {key_of(row): row for row in base_rows}, {key_of(row): row for row in student_rows}

    @cached_property
    def readable(self) -> tuple[Mapping[str, list[ItemRow]], Mapping[str, list[ItemRow]]]:
        """The rows of the base and of the student, by prompt id, for the samples that can be read on both sides."""
        base, student = self.in_both(_readable(self.rows[0]), _readable(self.rows[1]))
        return grouped(base.values(), itemgetter("id")), grouped(student.values(), itemgetter("id"))

    @cached_property
    def samples(self) -> tuple[Samples, Samples]:
        """The samples of the base and of the student whose artefacts are counted. A `Samples` has one side's `rows`,
        and for each row the other side's, in `partners`."""
        base, student = (grouped(rows.values(), itemgetter("id")) for rows in self.ledger.rows())
        ids = list(base)
        return self._with_partners(ids, base, other_side=student), self._with_partners(ids, student, other_side=base)

    def _with_partners(
        self, ids: Sequence[str], this_side: Mapping[str, list[ItemRow]], other_side: Mapping[str, list[ItemRow]]
    ) -> Samples:
        """Return one side's samples of the prompts `ids`, each with its partner. Both sides map prompt ids to rows.

        The partner is the other side's sample with the same seed. If there is none, it is the other side's first sample
        of the prompt.

        In the `unpaired_prompts`, a partner has another seed wherever possible. Samples of different seeds differ more,
        so otherwise only the student's further seeds could be blurrier or shakier than their partners by chance.
        """
        rows, partners = [], []
        for prompt in ids:
            candidates = other_side[prompt]
            by_seed = {candidate["seed"]: candidate for candidate in candidates}
            for row in this_side[prompt]:
                partner = by_seed.get(row["seed"], candidates[0])
                if prompt in self.unpaired_prompts:
                    partner = next((other for other in candidates if other["seed"] != row["seed"]), partner)
                rows.append(row)
                partners.append(partner)
        return Samples(rows, partners, other_seed_counts={prompt: len(other_side[prompt]) for prompt in ids})

    @property
    def base_samples(self) -> Samples:
        return self.samples[0]

    @property
    def student_samples(self) -> Samples:
        return self.samples[1]

    @property
    def paired_rows(self) -> list[tuple[ItemRow, ItemRow]]:
        """The base's row and the student's row, for each of the `student_samples`."""
        return list(zip(self.student_samples.partners, self.student_samples.rows, strict=True))

    def in_both[T](self, base: Mapping[Key, T], student: Mapping[Key, T]) -> tuple[dict[Key, T], dict[Key, T]]:
        """Return both mappings with only the keys that they share: of the seeds 0 1 2 and 1 2 3, both keep 1 and 2.

        The `prompts_with_other_seeds` are not paired by seed, so they keep all their keys.
        """
        keys = base.keys() & student.keys()
        keys |= {(prompt, seed) for prompt, seed in (*base, *student) if prompt in self.prompts_with_other_seeds}
        return {key: base[key] for key in base if key in keys}, {key: student[key] for key in student if key in keys}

    @cached_property
    def prompts_with_other_seeds(self) -> frozenset[str]:
        """The ids of the prompts whose samples are not paired by seed, usually because of --other-noise."""
        other_noise = without_common_seed(self.base.samples, self.student.samples)
        return self.unpaired_prompts.union(self.moved_prompts, other_noise)

    # Whether confidence intervals are over seeds. With few prompts or one seed they are over prompts, and show how a
    # loss would vary with other prompts. Otherwise only the seeds are left to chance (../scales.py).

    @cached_property
    def paired_seeds(self) -> dict[str, list[tuple[str, str]]]:
        """The base's seed and the student's seed of each pair, by prompt id. Unreadable samples count too."""
        listed = self.ledger.listed_prompts
        partners: dict[str, dict[str, str]] = {}
        for entry in self.ledger.entries:
            if entry.base and entry.student and entry.prompt in listed:
                partners.setdefault(entry.prompt, {}).setdefault(entry.base["seed"], entry.student["seed"])
        return {prompt: list(by_seed.items()) for prompt, by_seed in partners.items()}

    @cached_property
    def seed_count(self) -> int:
        """The largest number of `paired_seeds` that a prompt has."""
        return max(map(len, self.paired_seeds.values()), default=0)

    @property
    def seeds_per_draw(self) -> int:
        """How many seeds give one independent value of a prompt, a "draw". That is a group for diversity."""
        return GROUP_SEEDS if self.base.result.suite == DIVERSITY.name else 1

    @property
    def draw_count(self) -> int:
        return self.seed_count // self.seeds_per_draw

    @property
    def has_enough_prompts(self) -> bool:
        """Whether the prompts are enough for a verdict on just these prompts. Those that only one side lists count."""
        prompts = max(len(self.base.by_prompt), len(self.student.by_prompt))
        is_whole = self.base.result.has_prompts and not self.student.result.stopped_early
        return is_whole and prompts >= MIN_PROMPTS_OVER_SEEDS

    @property
    def enough_seeds(self) -> int:
        """The seeds with which only a loss near its margin stays undecided: those of a benchmark's last round."""
        suite = SUITES.get(self.base.result.suite, MOTION)
        return max(most_seeds(suite, len(self.student.by_prompt)), 2 * self.seeds_per_draw)

    @cached_property
    def is_over_seeds(self) -> bool:
        """Whether the interval is over seeds. That takes enough prompts, several draws, and few missing samples."""
        pair_count = sum(map(len, self.paired_seeds.values()))
        is_complete = pair_count >= (1 - MAX_ABSENT_SHARE) * self.seed_count * len(self.paired_seeds)
        return self.has_enough_prompts and self.draw_count > 1 and is_complete and not self.unpaired_prompts

    # Which prompts are left out for their size or frame rate

    @cached_property
    def format_mismatches(self) -> Mapping[str, str]:
        """For each prompt with a pair that differs in size or frame rate, a sentence that states both formats."""
        sentences: dict[str, str] = {}
        for gap in self.ledger.other_formats:
            if gap.base and gap.student:
                formats = f"{format_of(gap.base)} in the base, {format_of(gap.student)} in the student"
                sentences.setdefault(gap.prompt, f"{gap.prompt} is {formats}")
        return sentences

    @property
    def format_advice(self) -> str:
        """Advice to the user on how to bring all pairs to one size and frame rate."""
        formats = formats_of(self.base), formats_of(self.student)
        return how_to_match(format_pairs(self.pairs, formats), (self.base.home, self.student.home))

    # What the samples are like

    @contextmanager
    def signature_readers(self) -> Iterator[tuple[ReadSignature, ReadSignature]]:
        """Open both sides' stored signatures. Raises UserError if a file is damaged."""
        base_file, student_file = (saved.path.with_name(signatures.FILE) for saved in (self.base, self.student))
        with (
            signatures.reader(base_file, Signature.from_bytes) as read_base,
            signatures.reader(student_file, Signature.from_bytes) as read_student,
        ):
            yield read_base, read_student

    @cached_property
    def sample_noun(self) -> str:
        """The word for the samples in messages: "images" or "clips"."""
        return "clips" if self.base.has_clips or self.student.has_clips else "images"

    @property
    def has_seeds(self) -> bool:
        """Whether any prompt has more than one readable sample of the student to compare."""
        _, student = self.readable
        return any(len(rows) > 1 for rows in student.values())

    @property
    def has_other_seed_count(self) -> bool:
        """Whether pdmd sampled the two models with different --seeds, on which some metrics of diversity depend."""
        base_seeds = self.base.result.made.suite.seeds
        student_seeds = self.student.result.made.suite.seeds
        if self.student.result.made.suite.planned_seeds:  # --until-decided may stop with fewer seeds than the base
            return 0 < len(base_seeds) < len(student_seeds)
        return bool(base_seeds and student_seeds and len(base_seeds) != len(student_seeds))

    @property
    def has_small_frames(self) -> bool:
        """Whether all of the base's samples have a short side below SMALL_FRAMES. Some gates are then stricter."""
        base = self.base_samples
        short_sides = np.minimum(base.column("height"), base.column("width"))
        return bool(base.rows) and bool((short_sides < SMALL_FRAMES).all())

    @cached_property
    def length_mismatches(self) -> list[tuple[ItemRow, ItemRow]]:
        """The base's row and the student's row of each pair of clips that differ in length. A difference of one frame
        does not count, because tools that convert clips often lose one."""
        base, student = self.rows
        differing = []
        for key, base_row in base.items():
            student_row = student.get(key)
            if not (student_row and base_row["fps"] and student_row["fps"]):  # images have no frame rate
                continue
            if not nearly(base_row["frames"], student_row["frames"], apart=1):
                differing.append((base_row, student_row))
        return differing

    @cached_property
    def moving_visibly(self) -> frozenset[str]:
        """The prompts with a clip, on either side, whose motion is visible even if its mean flow is low."""
        base, student = self.samples
        return frozenset(row["id"] for row in (*base.rows, *student.rows) if moves_visibly(row))

    @cached_property
    def most_pairs_look_unrelated(self) -> bool:
        """Whether most pairs' thumbnails (the column "look") differ, as those of samples from different noise do."""
        student = self.student_samples
        if not student.rows or not all(row.get("look") for row in (*student.rows, *student.partners)):
            return False
        # Thumbnails are centred and have length 1, so their dot product is their correlation.
        correlations = (student.thumbnails * thumbnails_of(student.partners)).sum(axis=1)
        return bool(np.median(correlations) < MIN_SAME_SCENE_CORRELATION)

    @property
    def pairing_advice(self) -> str:
        """Advice on which options to type if the files were paired by their names alone and most pairs look unrelated.
        It is empty otherwise."""
        paired_by_name = all(sample.is_guessed for sample in self.student.samples)
        if not (paired_by_name and self.most_pairs_look_unrelated):
            return ""
        or_sets = ", or compare the images with --as sets" if self.sample_noun == "images" else ""
        return f"most pairs show different scenes; if they are of different prompts, pair them with --names{or_sets}"

    # Whether the student's files are the base's

    @cached_property
    def same_files(self) -> bool:
        """Whether the student's samples are the base's very files, apart from the prompts that only one side lists."""
        if have_other_lists(self.base.result, self.student.result):
            listed = self.ledger.listed_prompts
            return have_same_files(self.base.with_prompts(listed), self.student.with_prompts(listed))
        return have_same_files(self.base, self.student)

    @property
    def is_unchanged(self) -> bool:
        """Whether the base is an accepted baseline of this very model, and has the same files.

        Equal files are expected if the baseline's own model was measured again. They are a mistake if a student has the
        files of another model, such as its teacher.
        """
        return self.same_files and self.base.result.is_baseline and is_same_model(self.base, self.student)

    # Which metrics can be compared

    def comparability(self, metric: str) -> Comparability:
        """Return whether a metric can be judged, and if not, why.

        The user may waive a network only now, with `pdmd compare --without`. If the student has no values of that
        network's metric, it then counts as waived, unless measuring was tried, and the values are unusable or lost.
        """
        student = self.student.record(metric)
        was_never_measured = student.status not in ("measured", "unusable", "lost")
        if was_never_measured and spec(metric).network in self.waived_networks:
            student = replace(student, status="waived")
        return compare_records(metric, self.base.record(metric), student)

    def both_have(self, metric: str) -> bool:
        return self.base.has(metric) and self.student.has(metric)

    def is_subject_motion(self, metric: str) -> bool:
        """Return whether this is pdmd's own metric of the subject's motion, and both sides have it."""
        is_from_option = self.student.record(metric).defined_by == "option"  # a user's --metric of the same name
        return parse_name(metric).quantity == SUBJECT_MOTION and self.both_have(metric) and not is_from_option

    def may_not_apply(self, metric: str) -> bool:
        """Return whether a metric need not suit every sample. The base's values then show which samples it suits."""
        return self.student.record(metric).is_custom or spec(metric).needs_prompt

    def definition(self, metric: str) -> MetricRecord:
        """Return the record whose `scale` and `max_margin` apply: the student's, the base's, or else today's."""
        for record in self.student.record(metric), self.base.record(metric):
            if record.version:  # a side that does not know the metric has none
                return record
        return missing_record(metric, "absent", is_from_option=False)

    def why_incomparable(self, metric: str) -> str:
        """Return why the two sides' values of a user's metric must not be compared, with the remedy; or else "".

        Either the metric reads the prompt and was measured without one, or the two sides have different code for it.
        """
        if self.both_have(metric) and lacked_prompts([self.base, self.student], metric):
            return f"it reads the prompt, which is not known; {NAME_THE_PROMPTS}"
        comparability = self.comparability(metric)
        if comparability.cause is not Cause.OTHER_CODE:
            return ""
        return f"{comparability.reason}; {advice_to_measure_again(self.base, self.student.record(metric).code)}"

    def why_unpaired(self, metric: str) -> str:
        """Return why a metric that both sides have may end up without a pair of values; "" for most metrics."""
        if self.is_subject_motion(metric):
            return NO_SUBJECT
        return "too few samples" if metric in CONTENT and self.both_have(metric) else ""


def _readable(rows: Mapping[Key, ItemRow]) -> dict[Key, ItemRow]:
    return {key: row for key, row in rows.items() if is_readable(row)}
