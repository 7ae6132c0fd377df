"""Makes a table: trains and measures its missing students, tests its claims, and writes its page and plots."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from itertools import chain
from pathlib import Path

import numpy as np
from matplotlib.figure import Figure

from pdmd.benchmark.metrics.world.frechet_sprites import MIN_PROMPTS
from pdmd.benchmark.metrics.world.frechet_sprites import NAME as FRECHET
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.results.saved import SavedResult, read_saved
from pdmd.errors import UserError
from pdmd.io.outputs import write_output, write_plot
from pdmd.media import contact_sheet, path_inside, read_video

from .model_results import find_result, read_values, results_of, suite_prompts, teacher_of
from .paper_page import PartResult, learning_rates_text, origin, publish, section
from .sections import SECTIONS
from .students import ReproduceOptions, StudentRun, base_model, train, train_all
from .tables import ALL_METHODS, BASE, TABLES, Part
from .verdict import judge_part

SWEEP = "sweep"  # the name of these samples and of the table
LEARNING_RATES = (1e-4, 2e-4, 4e-4)
SEED = 0  # so that the student with the chosen learning rate can be reused in the tables
METRICS = ("fidelity", FRECHET, "factor_diversity", "sprites_distance")
PICTURE_PROMPTS = 2
PICTURE_FRAMES = 5  # of a clip


def learning_rates(options: ReproduceOptions, methods: Collection[str]) -> dict[str, float]:
    """The learning rate of each method: the value of `--set lr`, or else the best of three.

    Writes the comparison to sweep.md, including other methods whose results are cached. Raises UserError if a method
    diverges at all three learning rates.
    """
    if options.lr is not None or not methods:
        return dict.fromkeys(methods, options.lr or 0.0)
    if options.limit is not None and options.limit < MIN_PROMPTS:
        raise UserError(f"the choice of learning rates needs --limit {MIN_PROMPTS} or more; or add --set lr=RATE")
    students = {}
    for method, variant in ALL_METHODS.items():
        students[method] = [StudentRun(variant, options.teacher, lr, SEED) for lr in LEARNING_RATES]
    missing = [run for method in methods for run in students[method] if not find_result(options, SWEEP, run)]
    diverged = train(options, missing, lambda student: results_of(options, SWEEP, [student]))
    chosen, lines = {}, []
    for method, row in students.items():
        cached = {student.lr: find_result(options, SWEEP, student) for student in row}
        results = {lr: saved.result for lr, saved in cached.items() if saved}
        if method not in methods and len(results) < len(row):
            continue
        if not results:
            raise UserError(f"{method} diverges at every learning rate: {next(iter(diverged.values()))}")
        values = {}
        for lr, result in results.items():
            values[lr] = {metric.name: metric.value for metric in result.metrics}
        chosen[method] = best = min(values, key=lambda lr: values[lr][FRECHET])
        note = "chosen" + ", at the end of the range" * (best in (LEARNING_RATES[0], LEARNING_RATES[-1]))
        for lr, numbers in values.items():
            lines.append((method, f"{lr:g}", *(f"{numbers[name]:.4f}" for name in METRICS), note if lr == best else ""))
    lines += [(name, "", *["–"] * len(METRICS), reason) for name, reason in diverged.items()]
    n = len(suite_prompts(options, SWEEP).prompts)
    text = f"""# Learning rates

Each method gets the learning rate with the smallest `{FRECHET}`, the distance of its clips from the teacher's.
The critic's learning rate is twice the student's.

{grid(("method", "learning rate", *METRICS, ""), lines)}

Training seed {SEED}, with all updates. n = {n} prompts, 8 clips per prompt. The prompts are held out from training and
are not the benchmark's; the folder `results` has them.

{origin(options)}
"""
    write_output(options.out / f"{SWEEP}.md", text)
    return chosen


def students_of(part: Part, options: ReproduceOptions, rates: Mapping[str, float]) -> dict[str, list[StudentRun]]:
    """The students of each row, one per training seed. `rates` has each method's learning rate."""
    teacher, seeds = teacher_of(options, part.samples), range(options.seeds or part.seeds)
    students = {}
    for label, variant in part.rows.items():
        students[label] = [StudentRun(variant, teacher, variant.lr or rates[variant.method], seed) for seed in seeds]
    return students


def prepare(parts: Sequence[Part], options: ReproduceOptions) -> dict[str, float]:
    """Train and measure every student that these comparisons lack. Returns each method's learning rate.

    Each student is measured right after its training, so a crash costs one student at most.
    """
    for part in parts:
        base_model(teacher_of(options, part.samples))  # raises UserError for a wrong teacher before anything is trained
    methods = dict.fromkeys(variant.method for part in parts for variant in part.rows.values() if variant.lr is None)
    rates = learning_rates(options, list(methods))
    lacking: dict[StudentRun, list[Part]] = {}
    for part in parts:
        for student in chain.from_iterable(students_of(part, options, rates).values()):
            if not find_result(options, part.samples, student, part.with_readings):
                lacking.setdefault(student, []).append(part)

    def benchmark_student(student: StudentRun) -> None:
        for part in lacking[student]:
            results_of(options, part.samples, [student], part.with_readings)

    # Seed by seed, so that an interrupted run leaves complete seeds.
    train_all(options, sorted(lacking, key=lambda student: student.seed), benchmark_student)
    return rates


def make(name: str, options: ReproduceOptions, rates: Mapping[str, float]) -> Path:
    """Write one of TABLES, whose students are already measured. Returns the path of its page."""
    table = TABLES[name]
    results = [part_result(part, options, rates) for part in table.parts]
    sections = [section(result, plot(name, result, options)) for result in results]
    if name in SECTIONS:
        sections += SECTIONS[name](results, options)
    note = f"{table.note}\n\n{learning_rates_text(results, options)}"
    return publish(options.out / f"{name}.md", table.title, note, sections, origin(options))


def part_result(part: Part, options: ReproduceOptions, rates: Mapping[str, float]) -> PartResult:
    """Read the results of a part's students, and test its claims."""
    students = students_of(part, options, rates)
    by_name = results_of(options, part.samples, list(chain.from_iterable(students.values())), part.with_readings)
    results = {BASE: [by_name[BASE]]}
    for label, row in students.items():
        results[label] = [by_name[student.name] for student in row]
    metrics = ["fidelity"]
    for name in part.metrics:
        if all(name in saved.rows(name)[0] for saved in by_name.values()):
            metrics.append(name)
    rows = {label: read_values(row, metrics) for label, row in results.items()}
    return PartResult(part, students, results, metrics, rows, judge_part(part, rows))


def plot(table: str, result: PartResult, options: ReproduceOptions) -> Path:
    """Plot a part's samples, a row per model, and return the picture's path.

    An existing picture is left as it is if any samples are not on this machine.
    """
    path = options.out / f"{table}-{re.sub('[^a-z]+', '-', result.part.title.lower())}.png"
    bench = options.runs / "bench" / result.part.samples
    folders = {label: bench / row[0].name for label, row in result.results.items()}
    if not all((folder / "result.json").is_file() for folder in folders.values()):
        return path
    prompts = dict(list(result.prompts.items())[:PICTURE_PROMPTS])
    figure = Figure(figsize=(7 * len(prompts), 0.9 * len(folders) + 0.4), dpi=110, layout="constrained")
    axes = figure.subplots(len(folders), len(prompts), squeeze=False)
    for line, (label, folder) in zip(axes, folders.items(), strict=True):
        saved = read_saved(folder)
        for axis, key in zip(line, prompts, strict=True):
            axis.imshow(_strip(saved, key), interpolation="nearest")
            axis.set(xticks=[], yticks=[])
            axis.spines[:].set_visible(False)
        line[0].set_ylabel(label, rotation=0, ha="right", va="center", fontsize=11)
    for axis, text in zip(axes[0], prompts.values(), strict=True):
        axis.set_title(text, fontsize=11, parse_math=False)
    write_plot(path, figure)
    return path


def _strip(saved: SavedResult, prompt_id: str) -> np.ndarray:
    """The middle frame of each seed's sample, or some frames of the clip if there is one seed: (height, width, 3)."""
    files = [row["file"] for row in saved.items if row["id"] == prompt_id]
    clips = [read_video(path_inside(saved.path.parent, file)).frames for file in files]
    if len(clips) > 1:
        return contact_sheet([np.stack([clip[len(clip) // 2] for clip in clips])], columns=len(clips))
    return contact_sheet(clips, columns=PICTURE_FRAMES)
