"""Does a longer second phase change what a clip shows, or only how clean it looks? (table `freeze`)

Two students share the first expert, and one of them has four times the updates in its second phase. The reader of
`sprites` reads their clips of the same prompt and noise. Composition is measured by the share of equal factors and by
the distance between the objects. Detail is measured by a clip's distance from a clean render of what was read in it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pandas as pd

from pdmd import sample
from pdmd.domains.sprites import SpritesReader
from pdmd.media import path_inside, read_video
from pdmd.sprites import reader, world

from ..report.markdown import grid
from ..results.saved import SavedResult
from .paper_page import PartResult, Section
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


#: A model's clips by prompt id.
Clips = dict[str, ClipReading]


def clean_distance(frames: np.ndarray, reading: reader.Reading) -> float | None:
    """Root mean square difference, in levels of 255, between a clip uint8 (F, H, W, 3) and a clean render of what was
    read in it. None unless the clip shows one legible object."""
    legible = all(reading.factors[name] for name in ("colour", "shape", "ground"))
    if not legible or reading.factors["count"] != "one" or not np.isfinite(reading.track).all():
        return None
    clean = world.render(world.Scene(reading.factors, reading.radius, reading.track[:, None]), len(frames))
    return float(np.sqrt(np.mean((frames.astype(np.float64) - clean) ** 2)))


def read_clips(saved: SavedResult) -> Clips:
    """The clips of a result, by prompt id."""
    clips = {}
    for row in saved.items:
        frames = read_video(path_inside(saved.path.parent, row["file"])).frames
        reading = reader.read(frames)
        clips[row["id"]] = ClipReading(reading, clean_distance(frames, reading))
    return clips


def same_factors(a: ClipReading, b: ClipReading) -> float:
    """The share of factors that are legible and equal in both clips."""
    pairs = [(a.reading.factors[name], b.reading.factors[name]) for name in SpritesReader().choices(clips=True)]
    return sum(x is not None and x == y for x, y in pairs) / len(pairs)


def section(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """The section that compares the two students' clips in composition and in detail."""
    (result,) = results
    clips = {label: list(map(read_clips, row)) for label, row in result.results.items()}
    short, long, base = clips[SHORT], clips[LONG], clips[BASE] * len(clips[SHORT])
    to_long, to_base = f"{SHORT} and {LONG}", f"{SHORT} and base"
    pairs = {to_long: (short, long), to_base: (short, base)}
    if len(short) > 1:
        pairs[f"{SHORT} and {SHORT} of another training seed"] = (short, [*short[1:], short[0]])

    factors, apart = {}, {}
    for label, (first, second) in pairs.items():
        factors[label] = _pairwise(same_factors, first, second)
        apart[label] = _pairwise(_track_distance, first, second)
    detail = {label: _details(row) for label, row in clips.items()}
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
    text = f"""Are the first experts of both students the same, bit for bit? {"Yes." if same_expert else "**No.**"}

{composition_table}

{detail_table}"""
    return [Section("Composition and detail", text, judged)]


def _pairwise(
    measure: Callable[[ClipReading, ClipReading], float | None], first: Sequence[Clips], second: Sequence[Clips]
) -> pd.DataFrame:
    """A measure of two clips of the same prompt and noise: a row per training seed, a column per prompt."""
    rows = []
    for a, b in zip(first, second, strict=True):
        rows.append({key: measure(a[key], b[key]) for key in a})
    return pd.DataFrame(rows, dtype=float)  # None becomes NaN


def _track_distance(a: ClipReading, b: ClipReading) -> float | None:
    return reader.track_distance(a.reading, b.reading)


def _details(by_seed: Sequence[Clips]) -> pd.DataFrame:
    """Each clip's distance from its clean render: a row per training seed, a column per prompt."""
    rows = []
    for clips in by_seed:
        rows.append({key: clip.detail for key, clip in clips.items()})
    return pd.DataFrame(rows, dtype=float)


def _judge(metric: str, pair: tuple[str, str], larger: pd.DataFrame, smaller: pd.DataFrame) -> list[Ordering]:
    """The verdict on whether `larger` exceeds `smaller`, over the prompts that both have."""
    a, b = aligned(larger, smaller)
    return with_verdicts([tested(metric, pair, a - b, "")])


def _mean(values: pd.DataFrame) -> str:
    return f"{values.stack().mean():.4f}" if values.count().sum() else "–"


def _same_first_expert(first: Path, second: Path) -> bool:
    models = [sample.load_model(str(folder)) for folder in (first, second)]
    a, b = (model.experts[0].state_dict() for model in models if isinstance(model, sample.Student))
    return a.keys() == b.keys() and all(bool((a[key] == b[key]).all()) for key in a)
