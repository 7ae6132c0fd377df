"""Makes a table: trains and measures the students that it lacks, judges, and writes the page with the pictures."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from itertools import chain
from pathlib import Path

import numpy as np
from matplotlib.figure import Figure

from pdmd.errors import UserError
from pdmd.io.files import write_text, write_whole
from pdmd.media import contact_sheet, path_inside, read_video

from ..metrics.world.frechet_sprites import LEAST_PROMPTS
from ..metrics.world.frechet_sprites import NAME as FRECHET
from ..report.markdown import grid
from ..results.saved import SavedResult, read_saved
from .model_results import find_result, read_values, results_of, suite_prompts, teacher_of
from .paper_page import PartResult, origin, publish, section, what_was_run
from .sections import SECTIONS
from .students import ReproduceOptions, StudentRun, base_model, train, train_all
from .tables import ALL_METHODS, BASE, TABLES, Part
from .verdict import judge_part

SWEEP = "sweep"  # the name of these samples and of the table
RATES = (1e-4, 2e-4, 4e-4)
SEED = 0  # so that the student with the chosen rate is one that the tables need
METRICS = ("fidelity", FRECHET, "factor_diversity", "sprites_distance")
PICTURE_PROMPTS = 2
PICTURE_FRAMES = 5  # of a clip


def learning_rates(options: ReproduceOptions, methods: Collection[str]) -> dict[str, float]:
    """The learning rate of each method: the one given with `--set lr`, or else the best of three.

    Writes the comparison to sweep.md, with other methods too if their results are there. Raises UserError if a method
    diverges at all three.
    """
    if options.lr is not None or not methods:
        return dict.fromkeys(methods, options.lr or 0.0)
    if options.limit is not None and options.limit < LEAST_PROMPTS:
        raise UserError(f"the choice of learning rates needs --limit {LEAST_PROMPTS} or more; or add --set lr=RATE")
    students = {
        method: [StudentRun(variant, options.teacher, lr, SEED) for lr in RATES]
        for method, variant in ALL_METHODS.items()
    }
    missing = [s for method in methods for s in students[method] if not find_result(options, SWEEP, s)]
    diverged = train(options, missing, lambda student: results_of(options, SWEEP, [student]))
    chosen, lines = {}, []
    for method, row in students.items():
        results = {s.lr: saved.result for s in row if (saved := find_result(options, SWEEP, s))}
        if method not in methods and len(results) < len(row):
            continue
        if not results:
            raise UserError(f"{method} diverges at every learning rate: {next(iter(diverged.values()))}")
        values = {lr: {metric.name: metric.value for metric in result.metrics} for lr, result in results.items()}
        chosen[method] = best = min(values, key=lambda lr: values[lr][FRECHET])
        note = "chosen" + ", at the end of the range" * (best in (RATES[0], RATES[-1]))
        for lr, numbers in values.items():
            lines.append((method, f"{lr:g}", *(f"{numbers[name]:.4f}" for name in METRICS), note if lr == best else ""))
    lines += [(name, "", *("–" for _ in METRICS), reason) for name, reason in diverged.items()]
    n = len(suite_prompts(options, SWEEP).prompts)
    text = f"""# Learning rates

{origin(options)}

{grid(("method", "learning rate", *METRICS, ""), lines)}

Chosen is the rate with the smallest `{FRECHET}`, the distance of the clips from the base model's. F's learning rate
is twice the student's. One training seed ({SEED}) with all updates; n = {n} prompts x 8 seeds, as clips. The prompts
are held out from all training and are not the benchmark's; `results/{SWEEP}.jsonl` has them.
"""
    write_text(options.out / f"{SWEEP}.md", text)
    return chosen


def students_of(part: Part, options: ReproduceOptions, rates: Mapping[str, float]) -> dict[str, list[StudentRun]]:
    """The students of each row, one per training seed. `rates`: method -> learning rate."""
    teacher, seeds = teacher_of(options, part.samples), range(options.seeds or part.seeds)
    return {
        label: [StudentRun(variant, teacher, variant.lr or rates[variant.method], seed) for seed in seeds]
        for label, variant in part.rows.items()
    }


def prepare(parts: Sequence[Part], options: ReproduceOptions) -> dict[str, float]:
    """Train and measure every student that these comparisons lack; method -> learning rate.

    Each student is measured right after its training, so a crash costs one student at most.
    """
    for part in parts:
        base_model(teacher_of(options, part.samples))  # raises UserError for a wrong one before anything is trained
    chosen = dict.fromkeys(variant.method for part in parts for variant in part.rows.values() if variant.lr is None)
    rates = learning_rates(options, list(chosen))
    lacking: dict[StudentRun, list[Part]] = {}
    for part in parts:
        for student in chain.from_iterable(students_of(part, options, rates).values()):
            if part.media or not find_result(options, part.samples, student):
                lacking.setdefault(student, []).append(part)

    def measure(student: StudentRun) -> None:
        for part in lacking[student]:
            results_of(options, part.samples, [student], media=part.media)

    train_all(options, sorted(lacking, key=lambda student: student.seed), measure)  # if stopped, there are whole seeds
    return rates


def make(name: str, options: ReproduceOptions, rates: Mapping[str, float]) -> Path:
    """Write one of TABLES, whose students are there; the path of its page."""
    table = TABLES[name]
    results = [part_result(part, options, rates) for part in table.parts]
    sections = [section(result, plot(name, result, options)) for result in results]
    if name in SECTIONS:
        sections += SECTIONS[name](results, options)
    head = f"# {table.title}\n\n{origin(options)} [How to read it](README.md)\n\n{table.note}\n"
    text = "\n".join([head, *(part.text for part in sections), what_was_run(results, options)])
    return publish(options.out / f"{name}.md", table.title, text, sections)


def part_result(part: Part, options: ReproduceOptions, rates: Mapping[str, float]) -> PartResult:
    """Judge a part's claims by its students."""
    students = students_of(part, options, rates)
    by_name = results_of(options, part.samples, list(chain.from_iterable(students.values())), media=part.media)
    results = {BASE: [by_name[BASE]]} | {label: [by_name[s.name] for s in row] for label, row in students.items()}
    every = [saved for row in results.values() for saved in row]
    metrics = ["fidelity", *(name for name in part.metrics if all(name in saved.rows(name)[0] for saved in every))]
    rows = {label: read_values(row, metrics) for label, row in results.items()}
    return PartResult(part, students, results, metrics, rows, judge_part(part, rows))


def plot(table: str, result: PartResult, options: ReproduceOptions) -> Path:
    """Draw a part's picture, a row per model, if all samples are on this machine; else the old one stays. Its path."""
    path = options.out / f"{table}-{re.sub('[^a-z]+', '-', result.part.title.lower())}.png"
    here = options.runs / "bench" / result.part.samples
    folders = {label: here / row[0].name for label, row in result.results.items()}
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
    write_whole(path, lambda part: figure.savefig(part))
    return path


def _strip(saved: SavedResult, prompt_id: str) -> np.ndarray:
    """The middle frame of each seed's sample, or some frames of the clip if there is one seed: (height, width, 3)."""
    files = [row["file"] for row in saved.items if row["id"] == prompt_id]
    clips = [read_video(path_inside(saved.path.parent, file)).frames for file in files]
    if len(clips) > 1:
        return contact_sheet([np.stack([clip[len(clip) // 2] for clip in clips])], columns=len(clips))
    return contact_sheet(clips, columns=PICTURE_FRAMES)
