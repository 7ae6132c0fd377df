"""Detectors of visible artefacts, such as a clip that stands still. Each returns which samples have it, as bool (n,).

A comparison counts them in a student's samples and in those of its base, which is usually the teacher. Many detectors
compare a sample with its "partner", the other model's sample for the same prompt: a sample is only blurred if it is
softer than its partner.

A detector reads no pixels, but only the statistics that scoring has stored in the sample's row of items.csv. Their
names cannot change. These are the least obvious:

look                a thumbnail of 8 x 8 pixels
noise               the standard deviation of the grain, in grey levels from 0 to 255
green               how green the pixels are that should be grey; below 0 they are purple
still_lead, stopped the shares of a clip that come before its first visible change, and after its last
unrest              how much a clip oscillates, relative to how much it moves forward
drift               how much the colour of the light changes from a clip's start to its end
fineness, softness  both rise with blur; `fineness` looks at distances of 1 to 2 pixels, and `softness` at 2 to 4
sudden              how hard the edges are
coarse_...          the same statistic in a reduced copy of a large picture
line, grid          how long the longest straight edge is, and how strongly a grid of blocks shows
dark, light         the grey levels of the darkest and of the lightest hundredth of the pixels
colour, hues        how strong the colours are, and how much they differ between pixels
lost, burnt         the shares of pixels that are black or white, and that have a strong but clipped colour

A missing statistic is NaN, and every comparison with NaN is false. So where a detector writes `~(x > limit)` in place
of `x <= limit`, it also accepts the samples that have no value for x.

If a detector needs a new statistic, compute it in frame_statistics.py or clip_statistics.py, and raise
STATISTICS_VERSION in scoring/cache.py. Name it in the detector's `needs`, since stored results lack it.
reports/artefacts/README.md in the repository says how the thresholds were chosen.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

import numpy as np

from ..metrics.common.similarity import by_cosines
from ..metrics.table import name_by_dis
from .clip_statistics import thumbnails
from .noise import is_noise, picture_score
from .sliding_stills import only_camera_moves
from .slow_drift import only_drift_slowly

SAME_LOOK = 0.97  # correlation of thumbnails that show the same
OTHER_LOOK = 0.9  # correlation of thumbnails below which they may show different things
DIM_SHARE = 0.6  # a sample is dim if its `light` is below this share of the other sample's
SOFTNESS_STEP, FINENESS_STEP = 0.12, 0.05  # textures differ if `softness` or `fineness` differ by more than this
PURE_NOISE = 25  # `noise` of a sample that shows nothing else
VIVID = 55  # `hues` of a film with very strong colours
STANDS_STILL, STOPS_EARLY = 0.9, 0.2  # shares of a clip after its last change
#: An artefact needs no statistical test if the student's share of samples with it exceeds the base's share by more than
#: NEARLY_ALL. That takes at least MIN_SAMPLES samples.
NEARLY_ALL, MIN_SAMPLES = 0.8, 4
THUMBNAIL = re.compile("[0-9a-f]{64}")
NUMBER = re.compile(r"-?\d+(\.\d+)?(e[-+]\d+)?")

ItemRow = Mapping[str, str]  # a row of items.csv, by the names of its columns


@dataclass(frozen=True)
class Samples:
    """The `rows` of one result's samples, and in the same order the rows of their `partners` in the other result.

    `other_seed_counts` says how many samples the other result has of each prompt. Without it, it has as many as this.
    """

    rows: Sequence[ItemRow]
    partners: Sequence[ItemRow]
    other_seed_counts: Mapping[str, int] = field(default_factory=dict)
    _columns: dict[tuple[bool, str], np.ndarray] = field(default_factory=dict, repr=False, compare=False)

    def column(self, name: str) -> np.ndarray:
        """Return a column's numbers for the samples themselves (n,), with NaN where a row has no value."""
        return self._column(name, of_partners=False)

    def partner_column(self, name: str) -> np.ndarray:
        """Return a column's numbers for the samples' partners (n,), with NaN where a row has no value."""
        return self._column(name, of_partners=True)

    def has(self, column: str) -> bool:
        """Return whether any of the samples has a value in this column."""
        return any(row.get(column) or row.get(name_by_dis(column)) for row in self.rows)

    @cached_property
    def prompts(self) -> np.ndarray:
        """The id of each sample's prompt (n,)."""
        return np.array([row["id"] for row in self.rows])

    @cached_property
    def prompt_numbers(self) -> np.ndarray:
        """The position of each sample's prompt among all prompts in alphabetical order (n,)."""
        return np.unique(self.prompts, return_inverse=True)[1]

    def rows_by_prompt(self) -> Iterator[tuple[np.ndarray, int]]:
        """Yield the indices of each prompt's samples, and how many samples of that prompt both results have."""
        by_prompt = np.argsort(self.prompt_numbers, kind="stable")
        prompt_starts = np.flatnonzero(np.diff(self.prompt_numbers[by_prompt])) + 1
        for rows in np.split(by_prompt, prompt_starts) if self.rows else ():
            other_count = self.other_seed_counts.get(self.prompts[rows[0]], len(rows))
            yield rows, min(len(rows), other_count)

    @cached_property
    def thumbnails(self) -> np.ndarray:
        """The samples' thumbnails (n, 64). The dot product of two thumbnails is their correlation."""
        return thumbnails_of(self.rows)

    @cached_property
    def nearly_still(self) -> np.ndarray:
        """Whether each sample and its partner both move too slowly for anybody to see (n,)."""
        pairs = zip(self.rows, self.partners, strict=False)
        return np.array([only_drift_slowly(row, partner) for row, partner in pairs], bool)

    def _column(self, column: str, of_partners: bool) -> np.ndarray:
        key = of_partners, column
        if key not in self._columns:
            rows = self.partners if of_partners else self.rows
            self._columns[key] = np.array([_number_in(row, column) for row in rows])
        return self._columns[key]


def _number_in(row: ItemRow, column: str) -> float:
    """Return the number in a row's column, or NaN.

    A column of optical flow has one name for each estimator. Both names are tried.
    """
    text = row.get(column) or row.get(name_by_dis(column)) or ""
    return float(text) if NUMBER.fullmatch(text) else np.nan


def thumbnails_of(rows: Sequence[ItemRow]) -> np.ndarray:
    """Return the thumbnails (n, 64) of these rows, each of mean 0 and length 1. A sample that shows nothing, or has no
    thumbnail, gets zeros."""
    texts = [row.get("look", "") for row in rows]
    return thumbnails([text if THUMBNAIL.fullmatch(text) else "0" * 64 for text in texts])


@dataclass(frozen=True)
class Detector:
    """How one visible artefact is found, and how much its count proves.

    find               returns which samples have the artefact, bool (n,)
    compares_partners  `find` compares a sample with its partner, so chance differences of good samples can trigger it
    in_base            replaces `find` for the base's samples; None if `find` suits both models. For example, the
                       student's `strangers` are counted against the base's `twins`
    unambiguous        no good sample looks like this, so no statistical test is needed if most samples have it
    rare               good samples hardly ever have the artefact, so two cases are reported if the base has none
    in_twos            the artefact always affects two samples of one model, as a duplicate does, so two cases are one
                       piece of evidence
    needs              a column that a stored result may lack. Unless both results have it, the artefact is not counted
    """

    find: Callable[[Samples], np.ndarray]
    compares_partners: bool = False
    in_base: Callable[[Samples], np.ndarray] | None = None
    unambiguous: bool = False
    rare: bool = False
    in_twos: bool = False
    needs: str = ""


# Samples that show nothing


def blank(samples: Samples) -> np.ndarray:
    """Find samples whose thumbnail shows nothing. Noise averages out to such a thumbnail too, and is left to
    `pure_noise`."""
    return (np.abs(samples.thumbnails).max(axis=1) == 0) & ~pure_noise(samples)


def pure_noise(samples: Samples) -> np.ndarray:
    """Find samples that are nothing but noise, like the static of a television: in single pixels, or at any grain."""
    return (samples.column("noise") > PURE_NOISE) | _is_coarse_noise(samples)


def newly_pure_noise(samples: Samples) -> np.ndarray:
    """Find samples that are nothing but noise, although their partners are not."""
    return pure_noise(samples) & (samples.partner_column("noise") <= PURE_NOISE)


def _is_coarse_noise(samples: Samples) -> np.ndarray:
    """Find samples that are noise of any grain, while their partners show a picture (noise.py)."""
    score = picture_score(samples.column)
    partner_score = picture_score(samples.partner_column)
    # If the other side mostly draws textures, one partner that happens to score as a picture proves nothing.
    known_scores = partner_score[~np.isnan(partner_score)]
    usual_partner_score = np.median(known_scores) if len(known_scores) else np.nan
    return is_noise(score, np.minimum(partner_score, usual_partner_score))


# Motion


def still(samples: Samples) -> np.ndarray:
    """Find clips that stand still for nearly their whole length."""
    return samples.column("stopped") > STANDS_STILL


def halted(samples: Samples) -> np.ndarray:
    """Find clips that move at first, but stop well before their end."""
    return (samples.column("stopped") > STOPS_EARLY) & ~still(samples)


def still_start(samples: Samples) -> np.ndarray:
    """Find clips that stand still for a good while before they move, although their partners start much sooner."""
    limit = np.maximum(STOPS_EARLY, samples.partner_column("still_lead") + STOPS_EARLY / 2)
    return (samples.column("still_lead") > limit) & ~still(samples)


def dead(samples: Samples) -> np.ndarray:
    """Find clips of a still scene, in which only the camera moves."""
    return only_camera_moves(samples.column, samples.partner_column) & (samples.column("stopped") <= STANDS_STILL)


def unsteady(samples: Samples) -> np.ndarray:
    """Find clips that shake, or whose texture churns.

    Their `unrest` is well above that of their partners, and above 0.9, which allows for quick motion.
    Noise, flicker, cuts and changing light have the same effect, so clips with any of those do not count.
    """
    is_clean = (samples.column("noise") < 2) & (samples.column("flicker") < 0.01)
    has_no_other_cause = is_clean & (samples.column("cuts") == 0) & ~(samples.column("drift") > 0.1)
    oscillates = samples.column("unrest") > np.maximum(0.9, samples.partner_column("unrest") + 0.25)
    return has_no_other_cause & oscillates


# Texture


def noisy(samples: Samples) -> np.ndarray:
    """Find samples with much more grain than their partners, or with blotches.

    Blotches are the grain that a large picture has once it is reduced. Rich detail looks like that too, so blotches
    only count if the softness is low.
    """
    has_grain = samples.column("noise") > np.maximum(2, 2 * samples.partner_column("noise"))
    has_coarse_grain = samples.column("coarse_noise") > np.maximum(2, 2 * samples.partner_column("coarse_noise"))
    return has_grain | (has_coarse_grain & (samples.column("coarse_softness") < 0.5))


def soft(samples: Samples) -> np.ndarray:
    """Find blurred samples: they are softer than their partners, and have no sharp edge.

    A decoder adds fine texture to a large blurred picture, so its blur only shows once the picture is reduced.
    """
    softer = samples.column("softness") > samples.partner_column("softness") + SOFTNESS_STEP
    less_detail = samples.column("fineness") > samples.partner_column("fineness") + FINENESS_STEP
    has_sharp_edges = samples.column("sudden") > 0.6
    blurred_at_full_size = softer & less_detail & (samples.partner_column("noise") < 2) & ~has_sharp_edges

    softer_if_reduced = samples.column("coarse_softness") > samples.partner_column("coarse_softness") + SOFTNESS_STEP
    blurred_if_reduced = softer_if_reduced & (samples.column("coarse_sudden") < 0.9)
    return blurred_at_full_size | blurred_if_reduced


def seamed(samples: Samples) -> np.ndarray:
    """Find samples with a long straight edge that their partners lack, unless that edge is a part of a grid."""
    has_line = samples.column("line") > np.maximum(0.65, samples.partner_column("line") + 0.2)
    return has_line & (samples.column("grid") <= 2)


def hard(samples: Samples) -> np.ndarray:
    """Find samples with harder edges than their partners, unless that is because the partners are blurred."""
    hardness, partner_hardness = samples.column("sudden"), samples.partner_column("sudden")
    # The limit on the sum rules out a blurred partner: 1.2 against 0.9 is hard, but 0.9 against a blurred 0.5 is not.
    return (hardness > partner_hardness + 0.25) & (hardness + partner_hardness > 1.95)


def plastic(samples: Samples) -> np.ndarray:
    """Find samples that look like plastic: they have hard edges, but no more small detail or noise than their partners.

    Lettering has hard edges too, but does not count, because it is small detail.
    """
    smooth = samples.column("noise") < np.maximum(0.15, 0.9 * samples.partner_column("noise"))
    return hard(samples) & smooth & (samples.column("softness") > samples.partner_column("softness") - 0.2)


def sharpened(samples: Samples) -> np.ndarray:
    """Find oversharpened samples: they have hard edges, more small detail and more noise than their partners. A sample
    with very much noise is only noisy."""
    noisier = (samples.column("noise") > 1.5 * samples.partner_column("noise") + 0.1) & (samples.column("noise") < 3)
    return hard(samples) & noisier & (samples.column("softness") < samples.partner_column("softness") - 0.25)


# Light and colour


def harsh(samples: Samples) -> np.ndarray:
    """Find samples in which many more pixels are pure black or white than in their partners."""
    return samples.column("lost") > samples.partner_column("lost") + 0.2


def garish(samples: Samples) -> np.ndarray:
    """Find samples with stronger colours than their partners and than most films, and with more clipped pixels.

    Strong colour alone is no artefact.
    """
    strong = samples.column("hues") > np.maximum(VIVID, 1.45 * samples.partner_column("hues"))
    return strong & (samples.column("burnt") > samples.partner_column("burnt") + 0.07)


def hazy(samples: Samples) -> np.ndarray:
    """Find samples that lack the dark tones of their partners, and have less contrast."""
    contrast = samples.column("light") - samples.column("dark")
    partner_contrast = samples.partner_column("light") - samples.partner_column("dark")
    return (contrast < 0.65 * partner_contrast) & (samples.column("dark") > samples.partner_column("dark") + 30)


def dim(samples: Samples) -> np.ndarray:
    """Find samples whose lightest pixels are much darker than those of their partners."""
    return samples.column("light") < DIM_SHARE * samples.partner_column("light")


def bright(samples: Samples) -> np.ndarray:
    """Find samples whose lightest pixels are much lighter than those of their partners."""
    return samples.partner_column("light") < DIM_SHARE * samples.column("light")


def tinted(samples: Samples) -> np.ndarray:
    """Find samples in which grey is green or purple, unlike in their partners.

    A blue or orange tint does not count, because daylight and lamps cause it too.
    """
    green, partner_green = samples.column("green"), samples.partner_column("green")
    return (abs(green - partner_green) > 0.45) & (abs(green) > 0.35)


def pale(samples: Samples) -> np.ndarray:
    """Find samples whose colours are washed out.

    A sample is pale if it has less than half of both its partner's `colour` and `hues`. That test is skipped if the
    partner is unusually colourful (VIVID). A sample with less than a quarter of the `colour` is pale in any case.

    A sample does not count if its partner is nearly grey, or if it is `dim`, since a darker picture has less colour.
    """
    colour, partner_colour = samples.column("colour"), samples.partner_column("colour")
    hues, partner_hues = samples.column("hues"), samples.partner_column("hues")
    fewer_hues = (2 * hues < partner_hues) & (partner_hues < VIVID)
    lost_half = (2 * colour < partner_colour) & fewer_hues
    lost_most = 4 * colour < partner_colour
    return (lost_half | lost_most) & (partner_colour > 20) & ~dim(samples)


# Duplicates. The more samples a sample is compared with, the more often one of them is similar by chance. So if one
# result has more seeds, each of its samples is compared with only as many samples as in the other result. These are
# drawn at random, so that a duplicate can be found in any seed.


def twins(samples: Samples) -> np.ndarray:
    """Find samples that look like a sample of another prompt in the same result."""
    prompts = samples.prompt_numbers
    rng = np.random.default_rng(0)
    is_candidate = np.zeros(len(samples.rows), bool)
    for rows, seed_count in samples.rows_by_prompt():
        is_candidate[rng.permutation(rows)[:seed_count]] = True

    def has_twin(rows: np.ndarray, cosines: np.ndarray) -> np.ndarray:
        """Judge the samples at the indices `rows`, given their correlations with all samples (len(rows), n)."""
        other_prompt = prompts[rows][:, None] != prompts
        return np.where(other_prompt & is_candidate, cosines, -1).max(axis=1) > SAME_LOOK

    return by_cosines(samples.thumbnails, samples.thumbnails, has_twin)


def repeats(samples: Samples) -> np.ndarray:
    """Find samples that look like another sample of the same prompt."""
    rng = np.random.default_rng(0)
    repeated = np.zeros(len(samples.rows), bool)
    for rows, seed_count in samples.rows_by_prompt():
        for row in rows:
            candidates = rng.permutation(rows[rows != row])[: seed_count - 1]
            cosines = samples.thumbnails[candidates] @ samples.thumbnails[row]
            repeated[row] = (cosines > SAME_LOOK).any()
    return repeated


def strangers(samples: Samples) -> np.ndarray:
    """Find samples that look like the other result's sample for another prompt, and unlike its samples for the same
    prompt."""
    prompts = samples.prompt_numbers

    def is_stranger(rows: np.ndarray, cosines: np.ndarray) -> np.ndarray:
        """Judge the samples at the indices `rows`, given their correlations with all partners (len(rows), n)."""
        same_prompt = prompts[rows][:, None] == prompts
        like_other_prompt = np.where(same_prompt, -1, cosines).max(axis=1)
        like_own_prompt = np.where(same_prompt, cosines, -1).max(axis=1)
        return (like_other_prompt > SAME_LOOK) & (like_own_prompt < OTHER_LOOK)

    return by_cosines(samples.thumbnails, thumbnails_of(samples.partners), is_stranger)


# For the table of faults, and for the counts


def above(statistic: str, limit: float) -> Callable[[Samples], np.ndarray]:
    """Return a function that finds the samples whose statistic is above a fixed limit."""
    return lambda samples: samples.column(statistic) > limit


def below(statistic: str, limit: float) -> Callable[[Samples], np.ndarray]:
    """Return a function that finds the samples whose statistic is below a fixed limit."""
    return lambda samples: samples.column(statistic) < limit


def of_nearly_all(in_base: np.ndarray, in_student: np.ndarray) -> bool:
    """Return whether nearly all of the student's samples have an artefact that the base's samples lack.

    Each argument says which samples have the artefact, bool (n,). This counts samples and not prompts, so it does not
    depend on how the files' names were read.
    """
    if len(in_student) < MIN_SAMPLES:
        return False
    rise = float(in_student.mean() - in_base.mean())
    return round(rise, 9) > NEARLY_ALL
