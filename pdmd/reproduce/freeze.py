"""Does a longer second phase change what a clip shows, or only how clean it looks? (table `freeze`)

Two students share the first expert, and one of them has four times the updates in its second phase. The reader of
`sprites` reads their clips of the same prompt and noise. Composition is measured by the share of equal factors and by
the distance between the objects. Detail is measured by a clip's distance from a clean render of what was read in it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import pandas as pd

from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.domains.sprites import SpritesReader
from pdmd.sprites import reader

from .model_results import find_readings, teacher_of
from .paper_page import PartResult, Section
from .readings import ClipReading, Clips
from .students import ReproduceOptions, base_model
from .tables import BASE
from .verdict import Ordering, aligned, tested, with_verdicts

SHORT, LONG = "1 x", "4 x"
SAME, APART, DETAIL = "factors the same, share", "apart, pixels", "from a clean render, levels"


def same_factors(a: ClipReading, b: ClipReading) -> float:
    """The share of factors that are legible and equal in both clips."""
    pairs = [(a.factors[name], b.factors[name]) for name in SpritesReader().choices(clips=True)]
    return sum(x is not None and x == y for x, y in pairs) / len(pairs)


def section(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """The section that compares the two students' clips in composition and in detail."""
    (result,) = results
    base_readings = find_readings(options, base_model(teacher_of(options, result.part.samples)))
    clips, first_experts = {BASE: [base_readings.clips]}, {}
    for label, students in result.students.items():
        by_seed = [find_readings(options, student) for student in students]
        clips[label] = [readings.clips for readings in by_seed]
        first_experts[label] = [readings.first_expert for readings in by_seed]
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
    same_expert = first_experts[SHORT] == first_experts[LONG]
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
    return reader.track_distance(a.track, b.track)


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
