"""The additional section of `pdmd reproduce freeze`: does a longer second phase change what a clip shows?

Phased DMD trains one network, or "expert", for the high noise levels, freezes it, and then trains a second expert for
the low levels. Its paper claims that a longer second phase changes only a clip's detail, and not its composition. To
test that, two students share their first expert. The "long" student gets four times as many updates in its second
phase as the "short" student. Their clips from the same prompt and noise are compared.

The clips are of the toy world `sprites`, and show moving shapes. A program has read from each clip its "factors", such
as the shapes' colour and count, and the shapes' positions. This file only compares those saved readings:

- Composition: the share of factors that are equal in two clips, and the distance between their shapes.
- Detail: a clip's distance from a clean render of what was read in it.
"""

from collections.abc import Callable, Sequence

import pandas as pd

from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.domains.sprites import SpritesReader
from pdmd.sprites import reader

from ..paper_page import PartResult, Section
from ..students import ReproduceOptions, base_model
from ..tables import BASE
from ..verdict import Ordering, ordering_of, paired_values, with_verdicts
from .model_results import find_readings, teacher_of
from .readings import ClipReading, Clips

#: The labels of the two students' rows.
SHORT, LONG = "1 x", "4 x"
#: The names of the three measures on the page.
SAME, APART, RENDER_ERROR = "factors the same, share", "apart, pixels", "from a clean render, levels"


def section(results: Sequence[PartResult], options: ReproduceOptions) -> list[Section]:
    """Return the section that compares the two students' clips in composition and in detail.

    `results` has the experiment's only comparison, which lists both students for each training seed.
    """
    (result,) = results
    clips, first_experts = _load_readings(result, options)

    # Pair the short student's clips with those of other models, seed by seed.
    short = clips[SHORT]
    to_long, to_base = f"{SHORT} and {LONG}", f"{SHORT} and base"
    partners = {to_long: clips[LONG], to_base: clips[BASE] * len(short)}  # the base model is repeated for each seed
    if len(short) > 1:
        partners[f"{SHORT} and {SHORT} of another training seed"] = [*short[1:], short[0]]  # each seed's next seed

    # Measure the composition of each pair, and the detail of each model.
    same, apart = {}, {}
    for label, partner in partners.items():
        same[label] = _pairwise(same_factors, short, partner)
        apart[label] = _pairwise(_track_distance, short, partner)
    render_error = {label: _render_errors(by_seed) for label, by_seed in clips.items()}

    # Test two claims: that the short student is nearer to the long student than to the base model (the teacher), and
    # that the long student is cleaner. Each metric has a single test, so no correction for multiple tests is needed.
    judged = [
        *_judge(SAME, (to_long, to_base), larger=same[to_long], smaller=same[to_base]),
        *_judge(APART, (to_long, to_base), larger=apart[to_base], smaller=apart[to_long]),
        *_judge(RENDER_ERROR, (LONG, SHORT), larger=render_error[SHORT], smaller=render_error[LONG]),
    ]

    # Write the text.
    same_expert = first_experts[SHORT] == first_experts[LONG]
    composition_table = grid(
        ("clips of the same prompt and noise", SAME, APART),
        [(label, _mean(same[label]), _mean(apart[label])) for label in partners],
    )
    detail_table = grid(
        ("", RENDER_ERROR, "clips, by training seed"),
        [(label, _mean(values), ", ".join(map(str, values.count(axis=1)))) for label, values in render_error.items()],
    )
    text = f"""Are the first experts of both students the same, bit for bit? {"Yes." if same_expert else "**No.**"}

{composition_table}

{detail_table}"""
    return [Section("Composition and detail", text, judged)]


def same_factors(a: ClipReading, b: ClipReading) -> float:
    """Return the share of factors that are legible and equal in both clips."""
    names = SpritesReader().choices(clips=True)
    same = [name for name in names if a.factors[name] is not None and a.factors[name] == b.factors[name]]
    return len(same) / len(names)


def _load_readings(
    result: PartResult, options: ReproduceOptions
) -> tuple[dict[str, list[Clips]], dict[str, list[str | None]]]:
    """Return the readings of the clips, and the checksums of the first experts, both by label and training seed.

    The base model has a single set of clips, and no first expert.
    """
    base_readings = find_readings(options, base_model(teacher_of(options, result.part.sample_kind)))
    clips = {BASE: [base_readings.clips]}
    first_experts = {}
    for label, students in result.students.items():
        by_seed = [find_readings(options, student) for student in students]
        clips[label] = [readings.clips for readings in by_seed]
        first_experts[label] = [readings.first_expert for readings in by_seed]
    return clips, first_experts


def _pairwise(
    measure: Callable[[ClipReading, ClipReading], float | None], first: Sequence[Clips], second: Sequence[Clips]
) -> pd.DataFrame:
    """Return a measure of each two clips with the same prompt and noise, (training seeds, prompts)."""
    rows = []
    for a, b in zip(first, second, strict=True):
        rows.append({key: measure(a[key], b[key]) for key in a})
    return pd.DataFrame(rows, dtype=float)  # None becomes NaN


def _track_distance(a: ClipReading, b: ClipReading) -> float | None:
    return reader.track_distance(a.track, b.track)


def _render_errors(by_seed: Sequence[Clips]) -> pd.DataFrame:
    """Return each clip's distance from its clean render, (training seeds, prompts)."""
    rows = []
    for clips in by_seed:
        rows.append({key: clip.detail for key, clip in clips.items()})
    return pd.DataFrame(rows, dtype=float)


def _judge(metric: str, pair: tuple[str, str], larger: pd.DataFrame, smaller: pd.DataFrame) -> list[Ordering]:
    """Return the verdict on whether `larger` exceeds `smaller`, over the prompts that both have.

    The page prints the verdict under the labels in `pair`, of which the first is claimed to be better.
    """
    a, b = paired_values(larger, smaller)
    return with_verdicts([ordering_of(metric, pair, a - b, reason="")])


def _mean(values: pd.DataFrame) -> str:
    """Return the mean of all values as text, or a dash if there are none."""
    return f"{values.stack().mean():.4f}" if values.count().sum() else "–"
