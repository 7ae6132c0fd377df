"""Does a longer second phase change what a clip shows, or only how clean it looks? (table `freeze`)

Two students share the first expert; the second one's second phase has four times the updates. Clips of the same prompt
and noise are read by the embedded world's reader. Composition: the share of factors that come out the same, and the
distance between the objects. Detail: how far a clip is from a clean render of what was read in it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import numpy as np
import pandas as pd

from pdmd import sample
from pdmd.domains.sprites import SpritesReader
from pdmd.media import path_inside, read_video
from pdmd.sprites import reader, world

from ..report.markdown import grid
from ..results.saved import SavedResult
from .paper_page import PartResult, Section, orderings
from .students import ReproduceOptions
from .tables import BASE
from .verdict import Ordering, aligned, tested, with_verdicts

SHORT, LONG = "1 x", "4 x"
SAME, APART, DETAIL = "factors the same, share", "apart, pixels", "from a clean render, levels"


@dataclass(frozen=True)
class ClipReading:
    """What was read in a clip, and its distance from a clean render of that (None if there is none)."""

    reading: reader.Reading
    detail: float | None


def clean_distance(frames: np.ndarray, reading: reader.Reading) -> float | None:
    """Root mean square difference, in levels of 255, between a clip uint8 (F, H, W, 3) and a clean render of what was
    read in it. None unless the clip shows one legible object."""
    legible = all(reading.factors[name] for name in ("colour", "shape", "ground"))
    if not legible or reading.factors["count"] != "one" or not np.isfinite(reading.track).all():
        return None
    clean = world.render(world.Scene(reading.factors, reading.radius, reading.track[:, None]), len(frames))
    return float(np.sqrt(np.mean((frames.astype(np.float64) - clean) ** 2)))


def read_clips(saved: SavedResult) -> dict[str, ClipReading]:
    """The clips of a result, by prompt id."""
    clips = {}
    for row in saved.items:
        frames = read_video(path_inside(saved.path.parent, row["file"])).frames
        reading = reader.read(frames)
        clips[row["id"]] = ClipReading(reading, clean_distance(frames, reading))
    return clips


def same_factors(a: ClipReading, b: ClipReading) -> float:
    """The share of factors that both clips show, and show alike."""
    pairs = [(a.reading.factors[name], b.reading.factors[name]) for name in SpritesReader().choices(clips=True)]
    return sum(x is not None and x == y for x, y in pairs) / len(pairs)


def section(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """Composition and detail."""
    (result,) = results
    clips = {label: [read_clips(saved) for saved in row] for label, row in result.results.items()}
    short, long, base = clips[SHORT], clips[LONG], clips[BASE] * len(clips[SHORT])
    to_long, to_base = f"{SHORT} and {LONG}", f"{SHORT} and base"
    pairs = {to_long: (short, long), to_base: (short, base)}
    if len(short) > 1:
        pairs[f"{SHORT} and {SHORT} of another training seed"] = (short, [*short[1:], short[0]])

    table = partial(pd.DataFrame, dtype=float)  # None becomes NaN

    def pairwise(measure: Callable[[ClipReading, ClipReading], float | None]) -> dict[str, pd.DataFrame]:
        """A measure of two clips of the same prompt and noise: a row per training seed, a column per prompt."""
        return {
            label: table([{key: measure(a[key], b[key]) for key in a} for a, b in zip(*sides, strict=True)])
            for label, sides in pairs.items()
        }

    factors, apart = pairwise(same_factors), pairwise(lambda a, b: reader.track_distance(a.reading, b.reading))
    detail = {
        label: table([{key: x.detail for key, x in seed.items()} for seed in row]) for label, row in clips.items()
    }
    judged = [  # one ordering per metric, so that Holm has nothing to adjust
        *_judge(SAME, (to_long, to_base), factors[to_long], factors[to_base]),
        *_judge(APART, (to_long, to_base), apart[to_base], apart[to_long]),
        *_judge(DETAIL, (LONG, SHORT), detail[SHORT], detail[LONG]),
    ]
    students = zip(*result.students.values(), strict=True)
    same_expert = all(_same_first_expert(a.folder(options), b.folder(options)) for a, b in students)
    composition_table = grid(
        ("clips of the same prompt and noise", SAME, APART),
        [(label, _mean(factors[label]), _mean(apart[label])) for label in pairs],
    )
    detail_table = grid(
        ("", DETAIL, "clips, by training seed"),
        [(label, _mean(values), ", ".join(map(str, values.count(axis=1)))) for label, values in detail.items()],
    )
    text = f"""## Composition and detail

Are the first experts of both students the same to the last bit? {"Yes." if same_expert else "**No.**"}

{composition_table}

{detail_table}

{orderings(judged)}"""
    return [Section("", text, judged)]


def _judge(metric: str, pair: tuple[str, str], more: pd.DataFrame, less: pd.DataFrame) -> list[Ordering]:
    """The verdict on "more minus less is positive", over the prompts that both have."""
    a, b = aligned(more, less)
    return with_verdicts([tested(metric, pair, a - b, "")])


def _mean(values: pd.DataFrame) -> str:
    return f"{values.stack().mean():.4f}" if values.count().sum() else "–"


def _same_first_expert(first: Path, second: Path) -> bool:
    models = [sample.load_model(str(folder)) for folder in (first, second)]
    a, b = (model.experts[0].state_dict() for model in models if isinstance(model, sample.Student))
    return a.keys() == b.keys() and all(bool((a[key] == b[key]).all()) for key in a)
