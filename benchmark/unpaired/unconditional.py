"""Measures unconditional image models for `pdmd bench`. The answer for each model is the number of steps that its
teacher needs to be as good, as in "as good as 16 steps of Euler".

These sets of images are sampled, and embedded with DINOv2:

    set          sampler                                           seeds
    reference    the teacher, with enough steps to converge        0, 1, 2 ...
    second draw  the same, to show what chance alone does          from SECOND_DRAW
    rungs        the teacher with 4, 8, 12 ... steps               from SECOND_DRAW
    models       each model that is measured                       from SECOND_DRAW

The rungs of one solver make a ladder, on which a model is placed by its kernel distance (as in KID). There is a ladder
for Euler and one for a predictor-corrector solver. The kernel distance is measured to the second draw, which is more
precise because it starts from the same noise. All other metrics are measured to the reference.

If the user names a number of steps, the reference takes that many Euler steps instead. It then serves for the kernel
distance too, and there is only Euler's ladder.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.io.checksums import json_sha256
from pdmd.io.console.progress import add_bar, progress_bars
from pdmd.io.files import identity_without_path
from pdmd.sample import Guided, PredictorCorrector, Sampler, load_source
from pdmd.teachers import Compute
from pdmd.teachers.sources.model_files import pin_record
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.train.students.training_teacher import training_teacher

from ..features.dino import Dinov2
from ..metrics.sets.jackknife import SMOOTH, pseudo_values
from ..samples.speed import SPEED, Speed, speedup
from ..suites import EULER, PREDICTOR_CORRECTOR, UNCONDITIONAL
from .images import ImageSet, generated, generated_and_timed, sampler_record
from .ladder import EquivalentSteps, Ladder, rung
from .result import KERNEL, PAIRED_KERNEL, SET_METRICS, SetComparison, SetScores, score_set
from .saving import GroupedMetric, MeasuredSet, result_folders, save

#: The steps of the rungs, for Euler and for the predictor-corrector, which reports call "the best solver".
EULER_RUNGS, SOLVER_RUNGS = (4, 8, 12, 20), (4, 6, 8, 12)
#: With this many steps of the predictor-corrector rule the flow has converged: reports/cifar/README.md.
CONVERGED_STEPS = 24
#: On that solver's ladder, step k of n starts at the noise level (1 - k / n) ** SOLVER_SHRINK, so the steps get shorter
#: towards the end. The reference has a larger exponent, but a sampler with few steps does best with this smaller one.
SOLVER_SHRINK = 1.25
#: Images in each set by default.
IMAGES = 256
#: The first seed of every set except the reference. The reference starts at 0, so it shares no noise with them.
SECOND_DRAW = 1_000_000
SECOND_NAME = "teacher, second draw"


def bench(
    sources: Sequence[ModelSource],
    encoder: Dinov2,
    compute: Compute,
    out: Path,
    images: int = IMAGES,
    steps: int | None = None,
    batch_size: int = 8,
    quiet: bool = False,
) -> SetComparison:
    """Measure unconditional models against their teacher, and return the comparison. Save a result in `out` for each
    model and for the teacher.

    Each set has this many `images`. With `steps`, the reference is the teacher with that many Euler steps. Raises
    UserError if a model cannot be loaded.
    """
    # Load the teacher, and sample all sets.
    source = teacher_among(sources)
    teacher = load_source(source.with_options(steps=steps), compute)
    assert isinstance(teacher, Guided)  # a `Guided` is a sampler: the teacher's network with a solver and its steps
    samplers = samplers_of(teacher, converged=steps is None)
    models = _by_name([other for other in sources if other is not source])
    *folders, teacher_folder = result_folders([*models, teacher.name], out, UNCONDITIONAL)
    sets = _sample_sets(models, teacher, samplers, encoder, images, batch_size, quiet)

    # Measure the sets, and place each model on the ladders.
    # The second draw is what the reference's sampler makes of the same seeds as the models.
    second_draw = sets.teacher[samplers.reference].embeddings if samplers.converged else None
    model_scores = [score_set(sets.reference.embeddings, image_set, second_draw) for image_set in sets.models]
    teacher_scores = {}
    for sampler, image_set in sets.teacher.items():
        teacher_scores[sampler] = score_set(sets.reference.embeddings, image_set, second_draw)
    ladders = _ladders(samplers, teacher_scores)
    standings: dict[str, dict[str, EquivalentSteps]] = {}  # by the ladder's key, and then by the model's name
    for key, ladder in ladders.items():
        standings[key] = {scores.images.name: ladder.standing(scores) for scores in model_scores}

    # Save a result for each model, which can be compared with that of another benchmark.
    reference = Reference(sets.reference, samplers.reference.identity, encoder)
    for scores, name, folder in zip(model_scores, models, folders, strict=True):
        save(reference.as_result(scores, name, sets.identities[name], sets.speeds[name]), folder)
    teacher_identity = identity_without_path(teacher.identity) | pin_record(teacher.pin)
    teacher_result = reference.as_result(teacher_scores[teacher], teacher.name, teacher_identity, sets.teacher_speed)
    save(teacher_result, teacher_folder)

    # Put the result into words.
    summary = _summary(model_scores, ladders, standings, sets)
    notes = _notes(samplers, models, bool(sets.shipped))
    notes += [f"{name}: {speed.in_detail()}." for name, speed in {**sets.speeds, "teacher": sets.teacher_speed}.items()]
    details = {
        "results": [folder.name for folder in folders or [teacher_folder]],
        "teacher": teacher_identity,
        "reference_sampler": identity_without_path(samplers.reference.identity),
        "models": sets.identities,
        **{key: _as_dicts(places) for key, places in standings.items()},
        "teacher_speed": asdict(sets.teacher_speed),
        "speeds": _as_dicts(sets.speeds),
        "first_seeds": {"reference": 0, "others": SECOND_DRAW},
        "encoder": encoder.provenance(),
        "shipped": sets.shipped,
    }
    title = f"{images} images of each model against {teacher.name}"
    all_scores = [*model_scores, *teacher_scores.values()]
    return SetComparison(title, summary, sets.reference, all_scores, details, notes=notes)


# Sampling the sets.


@dataclass(frozen=True)
class TeacherSamplers:
    """The samplers of the teacher: one for the `reference`, and one for each rung of the two ladders, keyed by its
    steps."""

    reference: Guided
    euler: Mapping[int, Guided]
    best_solver: Mapping[int, Guided]

    @property
    def converged(self) -> bool:
        return isinstance(self.reference, PredictorCorrector)

    def by_name(self) -> dict[str, Guided]:
        """Return the samplers that draw from the second range of seeds, keyed by the names of their sets.

        If the reference's sampler is also Euler's highest rung, it is listed only once, as the second draw.
        """
        named = {
            f"teacher, {steps} steps": sampler for steps, sampler in self.euler.items() if sampler is not self.reference
        }
        named |= {f"best solver, {steps} steps": sampler for steps, sampler in self.best_solver.items()}
        return named | {SECOND_NAME: self.reference}


def samplers_of(teacher: Guided, converged: bool = True) -> TeacherSamplers:
    """Return the samplers for the reference and the ladders. The teacher as given is the highest rung of Euler's
    ladder.

    If `converged` is False, the teacher as given is also the reference, and there is no second ladder.
    """
    euler = {steps: rung(teacher, EULER, steps) for steps in EULER_RUNGS if steps < teacher.steps}
    euler[teacher.steps] = teacher
    if not converged:
        return TeacherSamplers(teacher, euler, {})
    best = {steps: rung(teacher, PREDICTOR_CORRECTOR, steps, SOLVER_SHRINK) for steps in SOLVER_RUNGS}
    return TeacherSamplers(PredictorCorrector(teacher.teacher, CONVERGED_STEPS, teacher.compute), euler, best)


def teacher_among(sources: Sequence[ModelSource]) -> ModelSource:
    """Return the first teacher among the models. If all are students, return the first student's teacher.

    Raises UserError if that teacher is a local folder that cannot be found.
    """
    for source in sources:
        if not source.student:
            return source
    return training_teacher(sources[0])


@dataclass(frozen=True)
class SampledSets:
    """All images of a benchmark.

    reference      the set that all others are scored against
    models         a set for each measured model
    teacher        a set for each rung and for the second draw, keyed by its sampler
    identities     the record of each model's weights and sampling settings, keyed by its name
    speeds         each model's speed, keyed by its name
    teacher_speed  the speed of the teacher with its full number of Euler steps
    """

    reference: ImageSet
    models: Sequence[ImageSet]
    teacher: Mapping[Guided, ImageSet]
    identities: Mapping[str, Any]
    speeds: Mapping[str, Speed]
    teacher_speed: Speed

    @property
    def shipped(self) -> dict[str, Any]:
        """Return the provenance of the sets whose embeddings came precomputed with pdmd, keyed by their names."""
        return {images.name: images.shipped for images in (self.reference, *self.teacher.values()) if images.shipped}


def _sample_sets(
    models: Mapping[str, ModelSource],
    teacher: Guided,
    samplers: TeacherSamplers,
    encoder: Dinov2,
    images: int,
    batch_size: int,
    quiet: bool,
) -> SampledSets:
    """Sample all sets, and time the models and the teacher. The models come first, so that a damaged model is found at
    once."""
    seeds = range(SECOND_DRAW, SECOND_DRAW + images)
    identities, speeds = {}, {}
    model_sets = []
    teacher_sets = {}
    with progress_bars(quiet) as bars:
        for name, source in models.items():
            model = load_source(source, compute=teacher.compute)
            assert isinstance(model, Sampler)
            identities[name] = identity_without_path(model.identity) | pin_record(model.pin)
            image_set, speeds[name] = generated_and_timed(model, name, seeds, encoder, batch_size, add_bar(bars, name))
            model_sets.append(image_set)
        for name, sampler in samplers.by_name().items():
            bar = add_bar(bars, name)
            if sampler is teacher:
                image_set, teacher_speed = generated_and_timed(sampler, name, seeds, encoder, batch_size, bar)
            else:
                image_set = generated(sampler, name, seeds, encoder, batch_size, bar)
            teacher_sets[sampler] = image_set
        name = "teacher, converged" if samplers.converged else f"teacher, {teacher.steps} steps"
        reference = generated(samplers.reference, name, range(images), encoder, batch_size, add_bar(bars, name))
    return SampledSets(reference, model_sets, teacher_sets, identities, speeds, teacher_speed)


# The answer.


def _ladders(samplers: TeacherSamplers, scores: Mapping[Guided, SetScores]) -> dict[str, Ladder]:
    """Return Euler's ladder, and the best solver's if there is one.

    The keys are "standings" and "best_solver_standings", because the saved JSON has the models' standings under them.
    """
    euler = {steps: scores[sampler] for steps, sampler in samplers.euler.items()}
    ladders = {"standings": Ladder("Euler", 1, euler)}  # the number is the solver's order
    if samplers.best_solver:
        best = {steps: scores[sampler] for steps, sampler in samplers.best_solver.items()}
        ladders["best_solver_standings"] = Ladder("the best solver", 2, best)
    return ladders


def _summary(
    model_scores: Sequence[SetScores],
    ladders: Mapping[str, Ladder],
    standings: Mapping[str, Mapping[str, EquivalentSteps]],
    sets: SampledSets,
) -> list[str]:
    """Return a line with each model's places on the ladders and its speed-up, and then a line that compares each later
    model with the first."""
    lines = []
    for scores in model_scores:
        name = scores.images.name
        places = [ladder.in_words(standings[key][name]) for key, ladder in ladders.items()]
        lines.append(f"{name}: {' and '.join(places)}; {speedup(sets.teacher_speed, sets.speeds[name])}")
    return lines + [_against_the_first(later, model_scores[0]) for later in model_scores[1:]]


def _against_the_first(later: SetScores, first: SetScores) -> str:
    """Return a line that compares two models.

    For example: "b is closer to the teacher than a: its kernel distance differs by -8.0 (-12.1 to -3.9)".
    """
    difference = later.minus(first)
    if difference.high < 0:
        relation = "is closer to the teacher than"
    elif difference.low > 0:
        relation = "is further from the teacher than"
    else:
        relation = "cannot be told from"
    numbers = f"{difference.value:+z.1f} ({difference.low:z.1f} to {difference.high:z.1f})"
    return f"{later.images.name} {relation} {first.images.name}: its kernel distance differs by {numbers}"


def _notes(samplers: TeacherSamplers, models: Mapping[str, ModelSource], any_shipped: bool) -> list[str]:
    """Return notes that say what the reference is, and which models were distilled from another teacher."""
    reference = samplers.reference
    if samplers.converged:
        notes = [
            f"The reference is the teacher's converged flow: {reference.steps} steps of a predictor-corrector rule, "
            "which is also the best solver. The teacher's other rows take Euler steps. Kernel distances are to the "
            "second draw, from the same noises. For the other metrics, the second draw shows what chance alone does."
        ]
    else:
        notes = [
            f"The reference is the teacher with {reference.steps} steps. Its second draw shows what chance alone does."
        ]
    if any_shipped:
        notes.append("This teacher's embeddings come with pdmd.")
    for name, model in models.items():
        if model.student and model.student.teacher.get("sha256") != reference.identity["sha256"]:
            notes.append(f"{name} was distilled from another teacher.")
    return notes


def _as_dicts(records: Mapping[str, EquivalentSteps | Speed]) -> dict[str, dict[str, object]]:
    return {name: asdict(record) for name, record in records.items()}


def _by_name(sources: Sequence[ModelSource]) -> dict[str, ModelSource]:
    """Return the models keyed by their short names. If two short names are equal, all keys are the names as typed."""
    by_short_name = {source.short_name: source for source in sources}
    return by_short_name if len(by_short_name) == len(sources) else {source.name: source for source in sources}


# A model's scores as a result to save.


@dataclass(frozen=True)
class Reference:
    """The reference's `images`, the `identity` of the sampler that made them, and the `encoder` that embedded them."""

    images: ImageSet
    identity: Mapping[str, Any]
    encoder: Dinov2

    def as_result(self, scores: SetScores, name: str, identity: Mapping[str, Any], speed: Speed) -> MeasuredSet:
        """Return the scores of the model with this `name` and `identity` as a result to save.

        The result has only one kernel distance, which is the paired distance if that was computed. Each metric's
        `estimator` names the reference, so that results against different references are never compared.
        """
        embeddings = scores.images.embeddings
        # The checksum covers everything that decides the reference's embeddings. 0 is its first seed.
        checksum = json_sha256(sampler_record(self.identity, self.encoder.digest, 0), sort_keys=True)
        estimator = f"DINOv2, {len(embeddings)} images against the {self.images.name} ({checksum[:12]})"
        metrics = {}
        for metric in scores.shown:
            estimate = scores.metrics[metric]
            values = pseudo_values(estimate.value, self._without_one_group(scores, metric))
            metrics[KERNEL if metric == PAIRED_KERNEL else metric] = GroupedMetric(estimate, values, estimator)
        return MeasuredSet(
            suite=UNCONDITIONAL,
            name=name,
            identity=identity,
            seeds=range(SECOND_DRAW, SECOND_DRAW + len(embeddings)),
            metrics=metrics,
            images=scores.images.shown,
            provenance={"dinov2": self.encoder.provenance(), SPEED: asdict(speed)},
        )

    def _without_one_group(self, scores: SetScores, metric: str) -> np.ndarray:
        """Return a metric's replicates that leave out one group each, which pseudo-values need. Precision and coverage
        are computed again, because their replicates in `scores` leave out several groups."""
        spec = SET_METRICS[metric]
        if spec.jackknife == SMOOTH:  # the jackknife that leaves out one group at a time
            return scores.replicates[metric]
        return spec.replicates(SMOOTH, self.images.embeddings, scores.images.embeddings)
