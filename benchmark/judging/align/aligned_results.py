"""Two saved results, a base and a student, with their samples paired. Says which samples can be compared.

Every rule asks `AlignedResults` for its samples, so that all rules leave out the same ones. They are narrowed down in
three steps. For example, the base has the seeds 0 to 3 of a prompt, and the student has 0 to 2, of which 2 is
unreadable:

    property  what it has                                                     the base's seeds  the student's seeds
    rows      every line of each side's items.csv                             0 1 2 3           0 1 2
    readable  the rows whose sample both sides have, and can read             0 1               0 1
    samples   those, if the two sides agree in format, each with its partner  0 1               0 1

Each of the three is a tuple (base, student). The built-in metrics also skip the `skipped_pairs` among the `samples`.
The later sections of the class each answer one kind of question, and can be read alone. Nothing here opens a sample.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import compress
from operator import itemgetter

import numpy as np

from pdmd.errors import listed

from ...artefacts.detectors import ItemRow, Samples, blank, newly_pure_noise, thumbnails_of
from ...artefacts.signature import Signature
from ...artefacts.slow_drift import moves_visibly
from ...metric_record import MetricRecord, missing_record
from ...metrics.table import CONTENT, FLOW, SUBJECT_MOTION, name_by_dis, parse_name, spec
from ...results import signatures
from ...results.saved import Key, SavedResult, key_of
from ...results.stored_user_metrics import NAME_THE_PROMPTS, advice_to_measure_again, lacked_prompts
from ...samples.black import MIN_REMAINING, is_black_image
from ...samples.frame_format import format_of, how_to_match, is_readable, nearly
from ...samples.manifest import grouped
from ...samples.matching.pairing import JointTable, without_common_seed
from ...samples.rounds import is_large_motion_suite
from ..gate_files import SMALL_FRAMES
from .comparability import Cause, Comparability, compare_records
from .grain import rare_grain
from .pair_checks import format_pairs, formats_of
from .same_files import have_same_files, is_same_model

#: Reads a sample's signature by the sample's sha256. It returns None if the signature is not stored.
ReadSignature = Callable[[str], Signature | None]
#: Two samples show different scenes if their thumbnails correlate less than this.
MIN_SAME_SCENE_CORRELATION = 0.5
#: The prompts count as having equally many seeds if at most this share of the pairs is absent.
MAX_ABSENT_SHARE = 0.1
NO_SUBJECT = "too few of the base's clips have a subject that moves"
WITH_BLACK_IMAGES = "prompts whose values include black images"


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

    # Which samples are compared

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
        """The `readable` samples of the base and of the student, in the prompts whose two sides have the same size and
        frame rate. A `Samples` has one side's `rows`, and for each row the other side's, in `partners`."""
        base, student = self.readable
        ids = [prompt for prompt in base if prompt in student and prompt not in self.format_mismatches]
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
        return self.unpaired_prompts.union(without_common_seed(self.base.samples, self.student.samples))

    # Whether confidence intervals are over seeds. Usually they are over prompts, and show how a loss would vary with
    # other prompts. For a whole large suite only the seeds are left to chance, so two halves of them are compared.

    @cached_property
    def shared_seeds(self) -> dict[str, list[str]]:
        """The seeds that both sides have, by prompt id. The seeds of unreadable samples count too."""
        base, student = self.rows
        seeds: dict[str, list[str]] = {}
        for prompt, seed in base:
            if (prompt, seed) in student:
                seeds.setdefault(prompt, []).append(seed)
        return seeds

    @cached_property
    def seed_count(self) -> int:
        """The largest number of `shared_seeds` that a prompt has."""
        return max(map(len, self.shared_seeds.values()), default=0)

    @cached_property
    def has_halves(self) -> bool:
        """Whether each prompt's seeds can be split into two halves: there are several, and hardly any is absent."""
        pair_count = sum(map(len, self.shared_seeds.values()))
        fewest_pairs = (1 - MAX_ABSENT_SHARE) * self.seed_count * len(self.shared_seeds)
        return self.seed_count > 1 and pair_count >= fewest_pairs

    @property
    def is_whole_large_suite(self) -> bool:
        """Whether this is a large suite of motion, and the student was sampled with all its prompts."""
        student = self.student.result
        return is_large_motion_suite(student.suite, len(self.shared_seeds)) and not student.stopped_early

    @property
    def is_over_seeds(self) -> bool:
        return self.is_whole_large_suite and self.has_halves and not self.unpaired_prompts

    # Which prompts are left out for their size or frame rate

    @cached_property
    def format_mismatches(self) -> Mapping[str, str]:
        """For each prompt whose first samples differ in size or frame rate, a sentence that states both formats."""
        base, student = self.readable
        differing = {}
        for prompt in base:
            if prompt not in student:
                continue
            base_format, student_format = format_of(base[prompt][0]), format_of(student[prompt][0])
            if base_format and student_format and not base_format.fits(student_format):
                differing[prompt] = f"{prompt} is {base_format} in the base, {student_format} in the student"
        return differing

    @property
    def format_advice(self) -> str:
        """Advice to the user on how to bring all pairs to one size and frame rate."""
        formats = formats_of(self.base), formats_of(self.student)
        return how_to_match(format_pairs(self.pairs, formats), (self.base.home, self.student.home))

    # Which pairs the built-in metrics skip. A safety checker leaves black images, which say nothing about a model. A
    # prompt can only do without them if MIN_REMAINING other images are left, since diversity needs that many:
    #
    #     a black image, with enough other images      its pair is skipped (`black_pairs`)
    #     too few other images, in the base            the whole prompt is useless (`averaged_with_black`)
    #     too few other images, only in the student    nothing is skipped, since that is a real loss
    #     the base's sample is noise or blank          its pair is skipped (`ruined_in_base`)
    #     one of a model's few strongly grainy clips   DIS's metrics skip its pair (`grainy_pairs`)

    @cached_property
    def skipped_pairs(self) -> frozenset[Key]:
        return self.black_pairs.union(self.ruined_in_base)

    @cached_property
    def black_pairs(self) -> frozenset[Key]:
        """The keys of the pairs that are skipped because either image is black."""
        # Each side's `black_images` lists an image only if its prompt has enough other images on that side.
        black = {key_of(row) for row in (*self.base.black_images, *self.student.black_images)}
        # Both sides' black images together may still leave a prompt too few pairs. It then keeps them all.
        for rows_by_prompt in self.readable:
            for rows in rows_by_prompt.values():
                keys = set(map(key_of, rows))
                if len(keys - black) < MIN_REMAINING:
                    black -= keys
        return frozenset(black)

    @cached_property
    def ruined_in_base(self) -> Mapping[Key, str]:
        """The names of the base's files that are noise or blank while their partners are not, by key.

        Such a file cannot serve as a reference, so the built-in metrics skip its pair. The mapping is empty if most of
        the base is like that, since few pairs would remain. Black images are in `black_pairs` instead.
        """
        base = self.base_samples
        if not base.has("look"):  # the column with the thumbnails, which the detectors need
            return {}
        student = Samples(base.partners, base.rows)  # the same pairs, with the roles swapped
        only_base_is_noise = newly_pure_noise(base)
        only_base_is_blank = blank(base) & ~blank(student)
        is_ruined = only_base_is_noise | only_base_is_blank
        ruined = {key_of(row): row["file"] for row in compress(base.rows, is_ruined) if not is_black_image(row)}
        most_are_ruined = 2 * len(ruined) > len(base.rows)
        return {} if most_are_ruined else ruined

    @cached_property
    def grainy_pairs(self) -> Mapping[Key, str]:
        """The names of the few files, of either side, whose grain may hide their motion from DIS, by key."""
        if self.base.result.is_toy_world or not self.both_have(name_by_dis(FLOW)):
            return {}
        grainy: dict[Key, str] = {}
        for samples in self.samples:
            grainy |= {key_of(row): row["file"] for row in compress(samples.rows, rare_grain(samples))}
        return grainy

    @cached_property
    def averaged_with_black(self) -> frozenset[str]:
        """The prompts that the base had to measure with their black images, which has distorted its stored values."""
        with_black_images = {row["id"] for row in self.base.items if is_black_image(row)}
        measured_without_them = {row["id"] for row in self.base.black_images}
        return frozenset(with_black_images - measured_without_them)

    @property
    def why_ruined_pairs_are_skipped(self) -> str:
        return f"pairs in which the base is noise or blank: {listed([*self.ruined_in_base.values()])}"

    @property
    def note_on_skipped_pairs(self) -> str:
        """A line that says which pairs are left out for black images or for the base's ruined samples."""
        reasons = []
        if self.averaged_with_black:
            reasons.append(WITH_BLACK_IMAGES)
        elif self.black_pairs:
            reasons.append("pairs with a black image")
        if self.ruined_in_base:
            reasons.append(self.why_ruined_pairs_are_skipped)
        return f"left out: {'; '.join(reasons)}"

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
