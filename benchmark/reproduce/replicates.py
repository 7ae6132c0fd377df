"""The measurements of the table `three-methods`, as reports/paper/protocol.md fixes them.

A replicate has a student of each method with one training seed, and its own sampling noise. Its values are a few lines
in OUT/results/three-methods.jsonl, so a later run continues with the next replicate, on any machine.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import UserError
from pdmd.io.files import claim
from pdmd.sample import Guided, Sampler, load_model

from .. import features
from ..measuring import load_networks, make_scorer, measure
from ..media.manifest import grouped
from ..media.sample_folder import read_media
from ..metrics.diversity.seeds_alike import seeds_alike
from ..metrics.world.frechet_sprites import frechet_sprites
from ..request import Request
from ..results import embeddings, provenance
from ..results.saved import read_saved
from ..results.values import without_blank
from ..run import run_suite
from ..suites import DIVERSITY, MOTION, Suite
from .model_results import find_line, save_line
from .students import ReproduceOptions, StudentRun, base_model, train_all
from .tables import THREE_METHODS, Variant

REPLICATES, FIRST_SEED = 8, 100
TEACHER, UNTRAINED = "teacher", "untrained"
#: The untrained teacher's steps. With guidance they take as many network calls as a student's four.
UNTRAINED_STEPS = 2
#: The updates with which each method costs as many network passes as the default run of `phased`.
UPDATES = {"dmd": 364, "sgts": 276, "phased": 320}
ROWS = (TEACHER, UNTRAINED, *UPDATES)
NETWORKS = ("raft", "lpips_trunk", "dinov2")
#: A replicate's noises begin at its training seed times this number, and the teacher's second draw halfway to the next.
NOISES = 10_000
BATCH_SIZE = 20

#: A row's values in one replicate, by the name of the measure.
Values = dict[str, float]


@dataclass(frozen=True)
class Replicate:
    """The replicate with this `number`, from 0."""

    options: ReproduceOptions
    number: int

    @property
    def seed(self) -> int:
        return FIRST_SEED + self.number

    @property
    def folder(self) -> Path:
        return self.options.runs / "bench" / THREE_METHODS / f"seed{self.seed}"

    def students(self) -> dict[str, StudentRun]:
        students = {}
        for method, updates in UPDATES.items():
            variant = Variant(f"default-{method}", method, (f"generator_steps={updates}",), default_recipe=True)
            students[method] = StudentRun(variant, self.options.teacher, self.options.default_lr(method), self.seed)
        return students

    def teachers(self) -> dict[str, Guided]:
        teacher = base_model(self.options.teacher).teacher
        models = {TEACHER: Guided(teacher), UNTRAINED: Guided(teacher, UNTRAINED_STEPS)}
        for row, model in models.items():
            model.name = f"{row}-seed{self.seed}"
        return models

    def saved(self) -> dict[str, dict[str, Any]] | None:
        """The saved line of each row; None unless all rows have one for these prompts."""
        lines = {}
        for row, model in (self.teachers() | self.students()).items():
            line = find_line(self.options, THREE_METHODS, model)
            if line is None or line["limit"] != self.options.limit:
                return None
            lines[row] = line
        return lines


def complete(options: ReproduceOptions) -> list[dict[str, dict[str, Any]]]:
    """The lines of each replicate, by row. Replicates that are not saved are trained and measured first.

    Raises UserError before the first training if the weights of a metric are missing.
    """
    count = options.seeds or REPLICATES
    if count > REPLICATES or (options.limit or REPLICATES) < REPLICATES:
        raise UserError(f"{THREE_METHODS} takes --seeds up to {REPLICATES}, and --limit {REPLICATES} or more")
    replicates = [Replicate(options, number) for number in range(count)]
    missing = [replicate for replicate in replicates if not replicate.saved()]
    weights = find_weights(options) if missing else {}
    for replicate in missing:
        train_all(options, list(replicate.students().values()), lambda _: None)
        with claim(replicate.folder, print):  # another process may be measuring it
            if not replicate.saved():
                measure_and_save(replicate, weights)
    return [replicate.saved() or {} for replicate in replicates]


def find_weights(options: ReproduceOptions) -> dict[str, Path]:
    """The file of each of the NETWORKS. Raises UserError if one is missing."""
    features.weights.check_paths(options.weights)
    paths = {}
    for name in NETWORKS:
        path = features.weights.find(name, options.weights, options.fetch)
        if path is None:
            raise UserError(f"{THREE_METHODS}: {features.weights.absence(name)}; add --fetch, or --weights {name}=FILE")
        paths[name] = path
    return paths


def measure_and_save(replicate: Replicate, weights: Mapping[str, Path]) -> None:
    """Measure all rows of a replicate, and then save a line for each."""
    options, teachers, students = replicate.options, replicate.teachers(), replicate.students()
    models: dict[str, Sampler] = dict(teachers)
    for method, student in students.items():
        loaded = load_model(str(student.folder(options)))
        assert isinstance(loaded, Sampler)
        models[method] = loaded

    noise = NOISES * replicate.seed
    motion = replace(MOTION, seeds=(noise,))
    diversity = replace(DIVERSITY, seeds=tuple(noise + seed for seed in DIVERSITY.seeds))
    second_draw = replace(MOTION, seeds=(noise + NOISES // 2,))
    other_noise = _sample(replicate, "other-noise", second_draw, models[TEACHER], weights)
    same_noise = _sample(replicate, "motion", motion, models[TEACHER], weights)

    values = {}
    for row, model in models.items():
        clips = same_noise if row == TEACHER else _sample(replicate, "motion", motion, model, weights)
        images = _sample(replicate, "diversity", diversity, model, weights)
        values[row] = {
            "distance": _distance(clips, other_noise),
            "distance_same_noise": _distance(clips, same_noise),
            **_means(clips, "fidelity", "optical_flow_dis"),
            **_by_raft(replicate, clips, weights),
            **_means(images, "lpips"),
            "image_fidelity": _means(images, "fidelity")["fidelity"],
            "dinov2_similarity": _dinov2_similarity(images, weights),
        }

    checksums = {name: features.load(name, weights).digest for name in NETWORKS}
    for row, identified in (teachers | students).items():
        calls = models[row].network_calls
        content = {"limit": options.limit, "network_calls": calls, "values": values[row], "weights": checksums}
        save_line(options, THREE_METHODS, identified, content | {"commit": provenance.commit_text()})


def _sample(replicate: Replicate, name: str, suite: Suite, model: Sampler, weights: Mapping[str, Path]) -> Path:
    """Run a suite for a model, with DIS for the flow. Returns the folder of the result."""
    out, limit = replicate.folder / name, replicate.options.limit
    request = Request(
        suite, [model], out, limit=limit, batch_size=BATCH_SIZE, weights=weights, flow="dis-1", reports=False
    )
    (result,) = run_suite(request)
    return result.parent


def _means(folder: Path, *metrics: str) -> Values:
    """The means of a result's metrics. Motion that RAFT sees in blank frames does not count."""
    saved, means = read_saved(folder), {}
    for metric in metrics:
        measured = without_blank(saved, metric)
        if measured.missing or measured.problems:
            reason = next(iter([*measured.missing.values(), *measured.problems.values()]))
            raise UserError(f"{folder}: {metric} of {reason}; delete that folder, and run the command again")
        means[metric] = float(np.mean(list(measured.samples.values())))
    return means


def _distance(first: Path, second: Path) -> float:
    """The Fréchet distance between the clips of two results, which have the same prompts."""
    ours, theirs = (embeddings.load(folder / embeddings.WORLD) for folder in (first, second))
    return frechet_sprites(list(ours.values()), [theirs[prompt] for prompt in ours]).value


def _by_raft(replicate: Replicate, clips: Path, weights: Mapping[str, Path]) -> Values:
    """The paper's two metrics of motion, of the replicate's share of the clips."""
    media = read_media(clips, MOTION.name)
    share = media.samples[replicate.number :: REPLICATES]
    out = replicate.folder / "raft"
    request = Request(MOTION, [], out, weights=weights, reports=False)
    media = replace(media, samples=share, prompts=len(share))
    scorer = make_scorer(request, load_networks(request, [media]), media.domain)
    print(f"{media.name}: RAFT on {len(share)} clips", flush=True)
    measure(media, scorer, out / media.name, out / media.name, reports=False)
    return _means(out / media.name, "optical_flow", "dynamic_degree")


def _dinov2_similarity(images: Path, weights: Mapping[str, Path]) -> float:
    """The mean cosine of DINOv2's embeddings between the seeds of a prompt."""
    media, encoder = read_media(images, DIVERSITY.name), features.load("dinov2", weights)
    prompts = []
    for samples in grouped(media.samples, lambda sample: sample.id).values():
        frames = [media.middle(sample)[1] for sample in samples]
        prompts.append(dict(enumerate(encoder.embed(np.stack(frames)))))
    return float(seeds_alike(prompts).mean())
