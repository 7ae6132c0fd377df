"""Arrays -> numbers: the formulas of the metrics, which docs/metrics.md defines, as pure functions.

Dynamic degree follows VBench (vbench/dynamic_degree.py, DynamicDegree) to the letter.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction

import numpy as np

KEPT_FPS = 8  # frames a second, to which VBench thins a clip
TOP_SHARE = 0.05  # of the pixels: the fastest, whose mean scores a pair
SAMPLED = 16  # one vector in 16 is enough to tell roughly how long the longest ones are
STILL_PIXELS = 6 / 256  # of the short side: a pair moves if its score is above
PAIRS = 2**22  # of vectors that are compared at once
OTHERS = 1000  # prompts that each one is told apart from, at most: so the time does not grow with their square
SAME = 5e-7  # cosines that differ by less are equal
LENGTH_TOLERANCE = 1e-3  # for an embedding, which should have length 1
MAD = 1.4826  # turns a median absolute deviation into the standard deviation of a normal distribution
ONE_FRAME = "a clip of one frame has no flow"
QUOTED = re.compile(r'"([^"]*)"|“([^”]*)”')


@dataclass(frozen=True)
class Dynamic:
    """VBench's verdict on one clip. `scores` has a number for each pair of the `kept_frames`; the clip is dynamic if
    `needed` of them exceed the `threshold`. Both are in pixels."""

    dynamic: bool
    scores: tuple[float, ...]
    threshold: float
    kept_frames: int
    needed: int

    @property
    def kept(self) -> int:
        """The name of `kept_frames` in version 0.1.0."""
        return self.kept_frames


def magnitude(flow: np.ndarray) -> np.ndarray:
    """The lengths (...) of vectors (..., 2)."""
    return np.sqrt(flow[..., 0] ** 2 + flow[..., 1] ** 2)


def mean_magnitude(flow: np.ndarray) -> float:
    """Mean length of the vectors (H, W, 2), in pixels. Raises ValueError if a vector is not finite."""
    return _finite(float(magnitude(flow).mean(dtype=np.float64)), "mean flow")


def clip_magnitude(pairs: Sequence[float]) -> float:
    """Mean over a clip's frame pairs of their `mean_magnitude`, in pixels a frame. Raises ValueError for none."""
    if not pairs:
        raise ValueError(ONE_FRAME)
    return _finite(math.fsum(pairs) / len(pairs), "mean flow")


def frame_interval(fps: float | Fraction) -> int:
    """VBench keeps every n-th frame, with n = max(1, round(fps / 8)); halves are rounded to the even number."""
    if fps <= 0:
        raise ValueError(f"the frame rate must be positive, not {fps}")
    return max(1, round(float(fps) / KEPT_FPS))


def pair_score(padded: np.ndarray) -> float:
    """VBench's score of a pair: the mean length of the int(0.05 h w) longest vectors of the padded flow (h, w, 2).

    Raises ValueError for NaN, which VBench lets pass and takes for a static clip.
    """
    length = magnitude(padded).ravel()
    count = int(length.size * TOP_SHARE)
    if count == 0:
        raise ValueError(f"{length.size} pixels are too few: 5 % of them are less than one pixel")
    sample = np.sort(length[::SAMPLED])
    long = length[~(length < sample[-2 * sample.size * count // length.size])]  # sorting all takes time; NaN stays
    longest = np.sort(long if long.size >= count else length)[-count:]
    return _finite(float(longest.mean(dtype=np.float64)), "dynamic degree")


def dynamic(scores: Sequence[float], height: int, width: int) -> Dynamic:
    """VBench's verdict from the scores of the kept pairs. `height` and `width` are the clip's, not padded or upscaled.

    Of n kept frames, at least round(4 n / 16) pairs have to score strictly above 6 min(H, W) / 256. VBench checks the
    count after each pair, so with two kept frames (count 0) a clip is always dynamic, and with one it never is.
    Raises ValueError for a score that is not finite.
    """
    scores = tuple(_finite(float(score), "dynamic degree") for score in scores)
    kept_frames = len(scores) + 1
    threshold, needed = STILL_PIXELS * min(height, width), round(4 * kept_frames / 16)
    over = sum(score > threshold for score in scores)
    return Dynamic(bool(scores) and over >= needed, scores, threshold, kept_frames, needed)


def quirk(kept_frames: int) -> str | None:
    """What a report has to say about VBench's verdict on a very short clip; None for longer ones."""
    if kept_frames == 1:
        return "one frame: never dynamic (VBench's rule)"
    if round(4 * kept_frames / 16) == 0:
        return "two frames: always dynamic (VBench's rule)"
    return None


def cosines(embeddings: np.ndarray) -> np.ndarray:
    """Cosine similarity of all pairs, float64 (n, n), of embeddings (n, d) of length 1.

    Raises ValueError for another length, which means that the network failed.
    """
    e = embeddings.astype(np.float64)
    lengths = np.linalg.norm(e, axis=-1)
    if not (abs(lengths - 1) < LENGTH_TOLERANCE).all():
        raise ValueError(f"embeddings must have length 1, these have {lengths.min():.3g} to {lengths.max():.3g}")
    e /= lengths[:, None]
    return e @ e.T


def likeness(ours: Mapping[int, np.ndarray], base: Mapping[int, np.ndarray]) -> float:
    """Mean cosine of a model's embeddings with the base's, all of length 1 and by seed.

    Two images of the same seed are not a pair: they come from the same noise, which no two images of one model do.
    Raises ValueError if no pair is left.
    """
    return mean(float(np.dot(x.astype(np.float64), y)) for s, x in ours.items() for t, y in base.items() if s != t)


def told_apart(ours: Sequence[Mapping[int, np.ndarray]], base: Sequence[Mapping[int, np.ndarray]]) -> np.ndarray:
    """For each prompt, the share of the others whose samples by the base are less like ours than those of its own. If
    there are many, OTHERS of them count, evenly spaced.

    Float64 (n,), 0.5 by chance. Both have the embeddings of each prompt by seed, of length 1. Samples of the same seed
    only count if there is no other.
    """
    means, others = _seed_means(ours), _seed_means(base)
    pairs = enumerate(zip(ours, base, strict=True))
    own = np.array([likeness(a, b) if len({*a, *b}) > 1 else means[i] @ others[i] for i, (a, b) in pairs])

    some = np.linspace(0, len(own) - 1, min(len(own), OTHERS)).round().astype(int)

    def closer(i: np.ndarray, alike: np.ndarray) -> np.ndarray:
        itself = i[:, None] == some
        less, more = alike < own[i, None] - SAME, alike > own[i, None] + SAME
        return np.mean(1.0 * less - more, axis=1, where=~itself)

    return 0.5 + by_cosines(means, others[some], closer) / 2


def prompts_alike(samples: Sequence[Mapping[int, np.ndarray]]) -> np.ndarray:
    """The share of each prompt in the mean cosine of samples for different prompts, float64 (n,) for n > 2.

    Each prompt is part of n - 1 pairs, so its mean over them would spread half as much as it should. These are the
    jackknife's pseudo-values, whose mean is the same.
    """
    means, n = _seed_means(samples), len(samples)
    rows = (means @ means.sum(axis=0) - (means**2).sum(axis=1)) / (n - 1)
    return (2 * (n - 1) * rows - n * rows.mean()) / (n - 2)


def nearest(looks: np.ndarray) -> np.ndarray:
    """How alike each of several vectors (n, d) of length 1 and the nearest other one are: their cosine, (n,)."""

    def closest(i: np.ndarray, cosines: np.ndarray) -> np.ndarray:
        cosines[np.arange(len(i)), i] = -1  # itself
        return np.asarray(cosines.max(axis=1))

    return by_cosines(looks, looks, closest)


def by_cosines(
    vectors: np.ndarray, others: np.ndarray, judge: Callable[[np.ndarray, np.ndarray], np.ndarray]
) -> np.ndarray:
    """What `judge` makes of each vector (n, d), from the places of some (k,) and their cosines with all others (k, m).
    Memory holds few pairs at once. All vectors have length 1."""
    places = np.array_split(np.arange(len(vectors)), len(vectors) * len(others) // PAIRS + 1)
    return np.concatenate([judge(i, vectors[i] @ others.T) for i in places])


def _seed_means(samples: Sequence[Mapping[int, np.ndarray]]) -> np.ndarray:
    """The mean embedding of each prompt, float64 (n, d)."""
    return np.stack([np.mean([*seeds.values()], axis=0, dtype=np.float64) for seeds in samples])


def pair_mean(matrix: np.ndarray) -> float:
    """Mean over the n (n - 1) / 2 pairs i < j of a symmetric (n, n). Raises ValueError for fewer than two."""
    n = len(matrix)
    if n < 2:
        raise ValueError("a single image has no pair")
    return _finite(float(matrix[np.triu_indices(n, 1)].mean()), "mean over pairs")


def entropy(readings: Sequence[str | None], values: int) -> float:
    """How evenly n readings of a factor spread over its `values` possible values, in [0, 1].

    This is H / log(min(n, values)), with H the entropy of the shares. A reading that is not legible (None) counts as
    the most common value, which gives the lowest result. Raises ValueError for fewer than two readings or values.
    """
    n = len(readings)
    if min(n, values) < 2:
        raise ValueError(f"{n} readings of a factor with {values} values have no spread")
    counts = sorted(Counter(r for r in readings if r is not None).values())
    counts[-1:] = [n - sum(counts[:-1])]
    return max(0.0, -math.fsum(c / n * math.log(c / n) for c in counts) / math.log(min(n, values)))


def expected_entropy(n: int, values: int) -> float:
    """The expectation of `entropy` if the n readings are drawn evenly and independently: the score of a model without a
    preference. It is a sum over the values, and the count of each value is binomial."""
    from scipy.stats import binom  # slow to import, and only needed here

    counts = np.arange(1, n + 1)
    each = -(binom.pmf(counts, n, 1 / values) * counts / n * np.log(counts / n)).sum()
    return values * float(each) / math.log(min(n, values))


def factor_entropies(
    readings: Sequence[Mapping[str, str | None]], stated: Iterable[str], values: Mapping[str, int]
) -> dict[str, float]:
    """The entropy of each factor that a prompt does not state, over the readings of its samples. `values` has the
    number of possible values by factor. Raises ValueError for a prompt that states every factor."""
    stated = set(stated)
    entropies = {name: entropy([r[name] for r in readings], n) for name, n in values.items() if name not in stated}
    if not entropies:
        raise ValueError("the prompt leaves no factor open")
    return entropies


def asked_words(prompt: str) -> list[str]:
    """The words that a prompt asks an image to show: those in double quotation marks."""
    quoted = " ".join(a or b for a, b in QUOTED.findall(prompt))
    return [word for word in quoted.split() if letters(word)]


def letters(text: str) -> str:
    """The letters and digits of a text, in lower case."""
    return "".join(re.findall(r"\w", text.lower()))


def words_right(words: Iterable[str], lines: Iterable[str]) -> float:
    """The share of the words that stand in the lines that were read from an image.

    Only letters and digits count, and each that was read counts for one word; longer words come first. Raises
    ValueError if there is no word.
    """
    read, right = " ".join(map(letters, lines)), []
    for word in sorted(map(letters, words), key=len, reverse=True):
        right.append(word in read)
        read = read.replace(word, " ", 1)
    return mean(right)


def word_accuracy(words: Iterable[str], lines: Iterable[str]) -> float:
    """The word accuracy of CVTG-2K (Du et al., 2025): the share of the words that were read somewhere in the image. A
    word that is asked for twice needs to be read once. Raises ValueError if there is no word."""
    read = {word for line in lines for word in line.lower().split()}
    return mean(word.lower() in read for word in words)


def mean(values: Iterable[float]) -> float:
    """The mean of the values. Raises ValueError if there are none, or if one is not finite."""
    values = list(values)
    if not values:
        raise ValueError("there is no sample to take a mean of")
    return _finite(math.fsum(values) / len(values), "mean")


def _finite(value: float, what: str) -> float:
    if not math.isfinite(value):
        raise ValueError(f"{what} is {value}: the estimator failed on this clip")
    return value
