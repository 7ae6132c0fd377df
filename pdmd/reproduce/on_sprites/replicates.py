"""Trains and measures the models of `pdmd reproduce three-methods` and `pdmd reproduce paper-baselines`.

Both experiments compare distillation methods on the toy teacher `sprites`, at equal training compute. A "row" is one of
the compared models: a method's student, the teacher, or the teacher sampled in as few steps as a student. A "replicate"
repeats all rows with its own training seed and sampling noise. Start at `measured_replicates`.

Each row of each replicate is saved as a line in OUT/results/three-methods.jsonl, so a later run continues with the
missing rows, on any machine. The protocols in reports/paper fixed the numbers below in advance.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.benchmark import features
from pdmd.benchmark.metrics.diversity.seeds_alike import seeds_alike
from pdmd.benchmark.metrics.world.frechet_sprites import frechet_sprites
from pdmd.benchmark.result import make_result, write_result
from pdmd.benchmark.results import embeddings, provenance
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.results.values import without_blank
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.running.networks import load_networks, make_scorer
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.samples.manifest import grouped
from pdmd.benchmark.samples.sample_folder import read_media
from pdmd.benchmark.score import score
from pdmd.benchmark.suites import DIVERSITY, MOTION, Suite
from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io.files import lock_folder
from pdmd.sample import Guided, Sampler, load_model
from pdmd.teachers.interface import Teacher
from pdmd.teachers.load import load_teacher
from pdmd.train.memory.passes import BACKWARD, first_pools, passes

from ..students import ReproduceOptions, StudentRun, base_model, train_all
from ..tables import THREE_METHODS, Variant
from .model_results import find_line, save_line

REPLICATES, FIRST_SEED = 8, 100
#: The rows that are not students.
TEACHER, UNDISTILLED_CFG, UNDISTILLED_NO_CFG = "teacher", "untrained", "unguided"
#: The steps of the undistilled teachers, with and without CFG. Both have the NFE of a student.
STEPS_WITH_CFG, STEPS_WITHOUT_CFG = 2, 4
#: Each student's method and settings, by row. `generator_steps`, the number of student updates, is chosen so that each
#: student takes the training compute of the default run of `phased`.
STUDENTS = {
    "dmd": ("dmd", "generator_steps=364"),
    "few-step": ("few-step", "generator_steps=172"),
    "sgts": ("sgts", "generator_steps=276"),
    "sgts-2-networks": ("sgts", "generator_steps=276", "boundary=2"),
    "phased": ("phased", "generator_steps=320"),
    "phased-4-phases": ("phased", "generator_steps=336", "phases=4"),
}
#: The networks whose weights the metrics need.
NETWORKS = ("raft", "lpips_trunk", "dinov2")
#: Each replicate has a range of this many noise seeds: training seed 100 gets those from 1,000,000 on. The teacher also
#: makes a second set of clips from other noise, which starts in the middle of the range, at 1,005,000.
NOISES = 10_000
BATCH_SIZE = 20

#: A row's values in one replicate, by the name of the measure.
Values = dict[str, float]


@dataclass(frozen=True)
class Replicate:
    """One repetition of the experiment. `number` counts from 0."""

    options: ReproduceOptions
    number: int

    @property
    def seed(self) -> int:
        return FIRST_SEED + self.number

    @property
    def folder(self) -> Path:
        return self.options.runs / "bench" / THREE_METHODS / f"seed{self.seed}"

    def students(self) -> dict[str, StudentRun]:
        """Return this replicate's student of each row."""
        students = {}
        for row, (method, *settings) in STUDENTS.items():
            variant = Variant(f"default-{row}", method, tuple(settings), default_recipe=True)
            students[row] = StudentRun(variant, self.options.teacher, self.options.default_lr(method), self.seed)
        return students

    def teachers(self) -> dict[str, Guided]:
        """Return the models of the rows that are not students: the teacher and the two undistilled teachers."""
        teacher = base_model(self.options.teacher).teacher
        models = {
            TEACHER: Guided(teacher),
            UNDISTILLED_CFG: Guided(teacher, STEPS_WITH_CFG),
            UNDISTILLED_NO_CFG: Guided(_unguided_teacher(self.options.teacher), STEPS_WITHOUT_CFG),
        }
        for row, model in models.items():
            model.name = f"{row}-seed{self.seed}"
        return models

    def saved(self) -> dict[str, dict[str, Any]]:
        """Return the saved line of each row, if it was measured with the current `--limit` on the prompts."""
        lines = {}
        for row, model in (self.teachers() | self.students()).items():
            line = find_line(self.options, THREE_METHODS, model)
            if line and line["limit"] == self.options.limit:
                lines[row] = line
        return lines

    def missing(self, rows: Sequence[str]) -> list[str]:
        """Return those of the rows that have no saved line."""
        saved = self.saved()
        return [row for row in rows if row not in saved]


def measured_replicates(options: ReproduceOptions, rows: Sequence[str]) -> list[dict[str, dict[str, Any]]]:
    """Return, for each replicate, its saved lines by row. The `rows` that are missing are trained and measured first.

    Raises UserError before the first training if the weights of a metric are missing.
    """
    count = options.seeds or REPLICATES
    # RAFT, the estimator of optical flow, is slow, so each replicate gives it only every eighth clip. With fewer than
    # eight prompts, some replicates would have no clip for it.
    too_few_prompts = options.limit and options.limit < REPLICATES
    if count > REPLICATES or too_few_prompts:
        raise UserError(f"this table takes --seeds up to {REPLICATES}, and --limit {REPLICATES} or more")
    replicates = [Replicate(options, number) for number in range(count)]
    unfinished = [replicate for replicate in replicates if replicate.missing(rows)]
    weights = find_weights(options) if unfinished else {}
    for replicate in unfinished:
        finish(replicate, rows, weights)
    return [replicate.saved() for replicate in replicates]


def finish(replicate: Replicate, rows: Sequence[str], weights: Mapping[str, Path]) -> None:
    """Train and measure those of a replicate's `rows` that are not saved."""
    students = replicate.students()
    unmeasured = [students[row] for row in replicate.missing(rows) if row in students]
    train_all(replicate.options, unmeasured, measure=lambda _: None)  # they are measured together below
    with lock_folder(replicate.folder, print):  # another process may be measuring it
        if missing := replicate.missing(rows):
            measure_and_save(replicate, missing, weights)


@cache
def _unguided_teacher(name: str) -> Teacher:
    return load_teacher(name, guidance=1.0)


def training_compute(config: Config) -> float:
    """Return a student's training compute as the protocols count it, in forward passes of one sample.

    The compute is that of all updates, plus the passes that first fill the pool (`first_pools`). The pool is a cache of
    the outputs of the student's earlier phases. A backward pass counts as BACKWARD forward passes.

    If `image_every` is 4, a quarter of the updates train on single images instead of clips. These updates have their
    own pool, and their own number of critic updates (`fits`). So the two kinds are counted separately, and added.
    """

    def compute(share_of_updates: float, fits: int | None) -> float:
        counts = passes(replace(config, fits=fits))
        per_sample = counts.forward + BACKWARD * (counts.student_backward + counts.critic_backward)
        return share_of_updates * config.generator_steps * config.batch * per_sample + first_pools(config)

    if not config.image_every:
        return compute(1, config.fits)
    image_share = 1 / config.image_every
    image_fits = config.fits if config.image_fits is None else config.image_fits
    return compute(1 - image_share, config.fits) + compute(image_share, image_fits)


def find_weights(options: ReproduceOptions) -> dict[str, Path]:
    """Return the file of weights for each of the NETWORKS. Raises UserError if a file is missing."""
    features.weights.check_paths(options.weights)
    paths = {}
    for name, path in features.weights.find_each(NETWORKS, options.weights, options.fetch):
        if path is None:
            raise UserError(f"{features.weights.missing_reason(name)}; add --fetch, or --weights {name}=FILE")
        paths[name] = path
    return paths


def measure_and_save(replicate: Replicate, rows: Sequence[str], weights: Mapping[str, Path]) -> None:
    """Measure these rows of a replicate, and save a line for each.

    Each model is sampled on two suites, or sets of prompts, of the benchmark: clips for motion, and images for
    diversity. "Fidelity" is prompt accuracy, and "distance" is a Fréchet distance from the teacher's clips.
    """
    options = replicate.options
    teachers, students = replicate.teachers(), replicate.students()

    # Give the benchmark's suites this replicate's noise.
    first_seed = NOISES * replicate.seed
    motion = replace(MOTION, seeds=(first_seed,))
    diversity = replace(DIVERSITY, seeds=tuple(first_seed + seed for seed in DIVERSITY.seeds))
    motion_with_other_noise = replace(MOTION, seeds=(first_seed + NOISES // 2,))

    # Each row's clips are compared with two sets of the teacher's clips: from other noise, and from the row's noise.
    teacher_other_noise = _sample(replicate, "other-noise", motion_with_other_noise, teachers[TEACHER], weights)
    teacher_same_noise = _sample(replicate, "motion", motion, teachers[TEACHER], weights)
    checksums = {name: features.load(name, weights).digest for name in NETWORKS}

    for row in rows:
        model = teachers[row] if row in teachers else load_model(str(students[row].folder(options)))
        assert isinstance(model, Sampler)
        clips = teacher_same_noise if row == TEACHER else _sample(replicate, "motion", motion, model, weights)
        images = _sample(replicate, "diversity", diversity, model, weights)
        values = {
            "distance": _distance(clips, teacher_other_noise),
            "distance_same_noise": _distance(clips, teacher_same_noise),
            **means_of(clips, "fidelity", "optical_flow_dis"),
            **_by_raft(replicate, clips, weights),
            **means_of(images, "lpips"),
            "image_fidelity": means_of(images, "fidelity")["fidelity"],
            "dinov2_similarity": _dinov2_similarity(images, weights),
        }
        content = {"limit": options.limit, "network_calls": model.network_calls, "values": values, "weights": checksums}
        saved_as = teachers[row] if row in teachers else students[row]  # a student's line names its training run
        save_line(options, THREE_METHODS, saved_as, content | {"commit": provenance.commit_text()})


def _sample(replicate: Replicate, name: str, suite: Suite, model: Sampler, weights: Mapping[str, Path]) -> Path:
    """Sample a model on a benchmark suite, and score the samples. Returns the folder of the result, below `name`.

    The optical flow comes from OpenCV's DIS here. `_by_raft` measures it with RAFT on a share of the clips.
    """
    out = replicate.folder / name
    limit = replicate.options.limit
    request = Request(
        suite, [model], out, limit=limit, batch_size=BATCH_SIZE, weights=weights, flow="dis-1", reports=False
    )
    (result,) = run_suite(request)
    return result.parent


def means_of(folder: Path, *metrics: str) -> Values:
    """Return the means of these metrics over the samples of the benchmark result in a folder.

    Motion that RAFT sees in blank frames does not count. Raises UserError if a sample lacks a value.
    """
    saved = read_saved(folder)
    means = {}
    for metric in metrics:
        measured = without_blank(saved, metric)
        # `missing` and `problems` give the reason for each value that could not be measured.
        reasons = [*measured.missing.values(), *measured.problems.values()]
        if reasons:
            raise UserError(f"{folder}: {metric} of {reasons[0]}; delete that folder, and run the command again")
        means[metric] = float(np.mean(list(measured.samples.values())))
    return means


def _distance(first: Path, second: Path) -> float:
    """Return the Fréchet distance between the clips of two results, which have the same prompts."""
    first_by_prompt = embeddings.load(first / embeddings.WORLD)
    second_by_prompt = embeddings.load(second / embeddings.WORLD)
    in_the_same_order = [second_by_prompt[prompt] for prompt in first_by_prompt]
    return frechet_sprites(list(first_by_prompt.values()), in_the_same_order).value


def _by_raft(replicate: Replicate, clips: Path, weights: Mapping[str, Path]) -> Values:
    """Return the paper's two metrics of motion, optical flow and dynamic degree, as RAFT estimates them.

    RAFT is too slow for all clips in the folder `clips`. So replicate 0 scores the clips 0, 8, 16 and so on, replicate
    1 scores the clips 1, 9, 17, and together they cover all prompts.
    """
    media = read_media(clips, MOTION.name)
    share = media.samples[replicate.number :: REPLICATES]
    out = replicate.folder / "raft"
    request = Request(MOTION, [], out, weights=weights, reports=False)
    media = replace(media, samples=share, prompts=len(share))
    scorer = make_scorer(request, load_networks(request, [media]), media.domain)
    print(f"{media.name}: RAFT on {len(share)} clips", flush=True)
    scored = score(media, scorer)
    folder = out / media.name
    write_result(make_result(media, scorer, scored, folder, base=folder), scored, folder)
    return means_of(folder, "optical_flow", "dynamic_degree")


def _dinov2_similarity(images: Path, weights: Mapping[str, Path]) -> float:
    """Return the mean cosine of DINOv2's embeddings between the images that one prompt gives with different seeds."""
    media = read_media(images, DIVERSITY.name)
    encoder = features.load("dinov2", weights)
    by_prompt = []
    for samples in grouped(media.samples, lambda sample: sample.id).values():
        frames = [media.middle(sample)[1] for sample in samples]
        by_prompt.append(dict(enumerate(encoder.embed(np.stack(frames)))))  # `seeds_alike` takes embeddings by seed
    return float(seeds_alike(by_prompt).mean())
