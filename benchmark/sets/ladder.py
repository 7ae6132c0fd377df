"""Unconditional models against their teacher: as good as how many of the teacher's own steps?

The reference is a draw of the teacher. All other sets share a second range of seeds: the students, the teacher with
fewer steps (the ladder), and the teacher once more (the floor, which shows what chance alone does).
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from itertools import pairwise
from pathlib import Path

from pdmd.io.files import without_path
from pdmd.io.progress import add_bar, progress_bars
from pdmd.origin import origin_of
from pdmd.sample import Guided, Model, Sampler, load_source
from pdmd.teachers import Compute
from pdmd.teachers.names import Source, find_model

from ..features.dino import Dinov2
from ..speed import Speed, speedup
from .images import ImageSet, generated, generated_and_timed
from .result import Row, SetComparison, measure

RUNGS = (4, 8, 12, 20)
#: Images in each set by default. For google/ddpm-cifar10-32 the teacher's sets take half an hour on two cores.
IMAGES = 256
#: The first seed of all sets but the reference, which starts at 0.
SECOND_DRAW = 1_000_000


@dataclass(frozen=True)
class Standing:
    """A model's place on the ladder. `steps` of the teacher have its kernel distance; None if the fewest are better.
    The model is significantly better than `beats` steps and significantly worse than `trails` steps; None if no rung
    is."""

    steps: float | None
    beats: int | None
    trails: int | None


def standing(model: Row, ladder: Mapping[int, Row]) -> Standing:
    """`ladder` has the teacher's sets by their number of steps, in rising order."""
    differences = {steps: model.minus(rung) for steps, rung in ladder.items()}
    beats = [steps for steps, difference in differences.items() if difference.high < 0]
    trails = [steps for steps, difference in differences.items() if difference.low > 0]
    distances = {steps: rung.distance for steps, rung in ladder.items()}
    return Standing(equal_steps(model.distance, distances), max(beats, default=None), min(trails, default=None))


def equal_steps(distance: float, ladder: Mapping[int, float]) -> float | None:
    """The fewest steps that reach a distance, interpolated between rungs; at most the highest rung. The error of
    Euler's method falls as 1 / steps and the kernel distance is its square, so it is linear in 1 / steps^2."""
    if distance > ladder[min(ladder)]:
        return None
    for few, many in pairwise(ladder):
        if ladder[many] < distance <= ladder[few]:
            share = (ladder[few] - distance) / (ladder[few] - ladder[many])
            return 1 / math.sqrt((1 - share) / few**2 + share / many**2)
    return float(max(ladder))


def in_words(name: str, place: Standing, fewest: int) -> str:
    """Such as "cifar: as good as the teacher's 16 steps (clearly better than 12, clearly worse than 50)"."""
    if place.steps is None:
        return f"{name}: {'worse' if place.trails == fewest else 'no better'} than the teacher's {fewest} steps"
    better = f"clearly better than {place.beats}" if place.beats else "not clearly better than any"
    worse = f"clearly worse than {place.trails}" if place.trails else "not clearly worse than any"
    return f"{name}: as good as the teacher's {place.steps:.0f} steps ({better}, {worse})"


def teacher_among(sources: Sequence[Source]) -> Source:
    """The first teacher among the models, or else the first student's own teacher. Raises UserError if that teacher is
    a local folder that cannot be found."""
    teacher = next((source for source in sources if not source.student), None)
    return teacher or find_model(origin_of(sources[0]).teacher)


def bench(
    sources: Sequence[Source],
    encoder: Dinov2,
    compute: Compute,
    images: int = IMAGES,
    steps: int | None = None,
    batch_size: int = 8,
    quiet: bool = False,
) -> SetComparison:
    """Measure unconditional models against their teacher, which takes `steps` steps or its default. Raises UserError
    if a model cannot be loaded."""
    source = teacher_among(sources)
    teacher = load_source(source, steps, compute=compute)
    assert isinstance(teacher, Guided)
    others = [other for other in sources if other is not source]
    names = _names(others)
    rungs = [rung for rung in RUNGS if rung < teacher.steps]
    second = range(SECOND_DRAW, SECOND_DRAW + images)
    with progress_bars(quiet) as bars:

        def draw(model: Model, name: str, seeds: range = second) -> ImageSet:
            return generated(model, name, seeds, encoder, batch_size, add_bar(bars, name))

        def draw_and_time(model: Model, name: str) -> tuple[ImageSet, Speed]:
            assert isinstance(model, Sampler)
            return generated_and_timed(model, name, second, encoder, batch_size, add_bar(bars, name))

        identities, speeds, drawn = {}, {}, []
        for name, other in zip(names, others, strict=True):  # first, so that a damaged model is found at once
            model = load_source(other, compute=compute)
            identities[name] = without_path(model.identity)
            image_set, speeds[name] = draw_and_time(model, name)
            drawn.append(image_set)
        rung_sets = {rung: draw(Guided(teacher.teacher, rung, compute), f"teacher, {rung} steps") for rung in rungs}
        rung_sets[teacher.steps], teacher_speed = draw_and_time(teacher, "teacher, second draw")
        reference = draw(teacher, f"teacher, {teacher.steps} steps", range(images))
    ladder = {rung: measure(reference.embeddings, drawn_set) for rung, drawn_set in rung_sets.items()}
    rows = [measure(reference.embeddings, drawn_set) for drawn_set in drawn]
    places = {row.images.name: standing(row, ladder) for row in rows}
    notes = [f"The reference is the teacher with {teacher.steps} steps. Its second draw shows what chance alone does."]
    for name, other in zip(names, others, strict=True):
        if other.student and other.student.teacher.get("sha256") != teacher.identity["sha256"]:
            notes.append(f"{name} was distilled from another teacher.")
    notes += [f"{name}: {speed.in_detail()}." for name, speed in {**speeds, "teacher": teacher_speed}.items()]
    summary = []
    for name, place in places.items():
        summary.append(f"{in_words(name, place, min(ladder))}; {speedup(teacher_speed, speeds[name])}")
    return SetComparison(
        title=f"{images} images of each model against {teacher.name}",
        summary=summary,
        reference=reference,
        rows=[*rows, *ladder.values()],
        notes=notes,
        details={
            "teacher": without_path(teacher.identity),
            "models": identities,
            "standings": {name: asdict(place) for name, place in places.items()},
            "teacher_speed": asdict(teacher_speed),
            "speeds": {name: asdict(speed) for name, speed in speeds.items()},
            "first_seeds": {"reference": 0, "others": SECOND_DRAW},
            "encoder": encoder.provenance(),
        },
    )


def _names(sources: Sequence[Source]) -> list[str]:
    """The models' short names; the names as typed if two short ones are equal."""
    short = [Path(source.name).name for source in sources]
    return short if len(set(short)) == len(short) else [source.name for source in sources]
