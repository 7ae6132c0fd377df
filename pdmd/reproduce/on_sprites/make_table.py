"""Runs an experiment of `pdmd reproduce` on the toy teacher `sprites`, from the training of students to its page.

An experiment, or "table", is data. It consists of parts. Each part names the methods that it compares (its rows), the
kind of samples that they generate, and its claims. For example, the claim "phased > sgts" says that the method `phased`
should beat the method `sgts` in the part's metrics. The command takes two steps:

1. `prepare` chooses each method's learning rate by a sweep, and trains and measures the students that have no saved
   result. A row has one student for each training seed.
2. `make` reads the saved results, tests the claims, and writes the page with a picture of some samples.
"""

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

from ..paper_page import PartResult, learning_rates_text, origin, publish, section
from ..students import ReproduceOptions, StudentRun, base_model, train, train_all
from ..tables import ALL_METHODS, BASE, TABLES, Part
from ..verdict import judge_part
from .model_results import find_result, read_values, results_of, suite_prompts, teacher_of
from .sections import SECTIONS

SWEEP = "sweep"  # names what the sweep's students generate, as a part's `sample_kind` does, and the sweep's page
LEARNING_RATES = (1e-4, 2e-4, 4e-4)
SWEEP_SEED = 0  # so that the student with the chosen learning rate can be reused in the tables
SWEEP_METRICS = ("fidelity", FRECHET, "factor_diversity", "sprites_distance")
PICTURE_PROMPTS = 2  # how many prompts a part's picture shows
PICTURE_FRAMES = 5  # how many frames of a clip it shows


def prepare(parts: Sequence[Part], options: ReproduceOptions) -> dict[str, float]:
    """Train and measure every student that these parts lack. Returns each method's learning rate.

    Each student is measured right after its training, so a crash costs one student at most.
    """
    for part in parts:
        teacher = teacher_of(options, part.sample_kind)
        base_model(teacher)  # raises UserError for a wrong teacher before anything is trained
    methods_without_lr = []
    for part in parts:
        for variant in part.rows.values():
            if variant.lr is None and variant.method not in methods_without_lr:
                methods_without_lr.append(variant.method)
    rates = learning_rates(options, methods_without_lr)

    unmeasured: dict[StudentRun, list[Part]] = {}  # for each student, the parts that still lack its result
    for part in parts:
        for student in chain.from_iterable(students_of(part, options, rates).values()):
            if not find_result(options, part.sample_kind, student, part.with_readings):
                unmeasured.setdefault(student, []).append(part)

    def benchmark_student(student: StudentRun) -> None:
        for part in unmeasured[student]:
            results_of(options, part.sample_kind, [student], part.with_readings)

    # Train seed by seed, so that after an interruption the first seeds are complete in all rows.
    train_all(options, sorted(unmeasured, key=lambda student: student.seed), benchmark_student)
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
    """Read the results of a part's students, and test the part's claims."""
    students = students_of(part, options, rates)
    by_name = results_of(options, part.sample_kind, list(chain.from_iterable(students.values())), part.with_readings)
    results = {BASE: [by_name[BASE]]}
    for label, row_students in students.items():
        results[label] = [by_name[student.name] for student in row_students]
    metrics = ["fidelity"]  # prompt accuracy; always needed, since models that differ in it may get no verdict
    for name in part.metrics:
        is_in_every_result = all(name in saved.rows(name)[0] for saved in by_name.values())
        if is_in_every_result:
            metrics.append(name)
    rows = {label: read_values(by_seed, metrics) for label, by_seed in results.items()}
    return PartResult(part, students, results, metrics, rows, judge_part(part, rows))


def students_of(part: Part, options: ReproduceOptions, rates: Mapping[str, float]) -> dict[str, list[StudentRun]]:
    """Return the students of each row, one per training seed. `rates` has each method's learning rate."""
    teacher = teacher_of(options, part.sample_kind)
    seeds = range(options.seeds or part.seeds)
    students = {}
    for label, variant in part.rows.items():
        students[label] = [StudentRun(variant, teacher, variant.lr or rates[variant.method], seed) for seed in seeds]
    return students


def learning_rates(options: ReproduceOptions, methods: Collection[str]) -> dict[str, float]:
    """Return the learning rate of each method: the value of `--set lr`, or else the best of LEARNING_RATES.

    A sweep trains a student of each of the `methods` at each rate. The best rate is the one whose student has the
    smallest Fréchet distance from the teacher. The sweep is written to sweep.md.

    An earlier command may have swept other methods, and rewriting the page should not drop them. So every method that
    has saved results for all rates is included too, both on the page and in the returned rates.

    Raises UserError if a method diverges at every learning rate.
    """
    if options.lr is not None:
        return dict.fromkeys(methods, options.lr)
    if not methods:
        return {}
    if options.limit is not None and options.limit < MIN_PROMPTS:
        raise UserError(f"the choice of learning rates needs --limit {MIN_PROMPTS} or more; or add --set lr=RATE")

    # Train and measure a student for each method and learning rate.
    students = {}
    for method, variant in ALL_METHODS.items():
        students[method] = [StudentRun(variant, options.teacher, lr, SWEEP_SEED) for lr in LEARNING_RATES]
    missing = []
    for method in methods:
        missing += [student for student in students[method] if not find_result(options, SWEEP, student)]
    diverged = train(options, missing, lambda student: results_of(options, SWEEP, [student]))

    # Choose each method's rate.
    chosen = {}
    lines = []
    for method, candidates in students.items():
        metrics_by_lr = _saved_sweep_metrics(options, candidates)
        has_all_results = len(metrics_by_lr) >= len(candidates)
        if method not in methods and not has_all_results:
            continue
        if not metrics_by_lr:
            raise UserError(f"{method} diverges at every learning rate: {next(iter(diverged.values()))}")
        chosen[method] = min(metrics_by_lr, key=lambda lr: metrics_by_lr[lr][FRECHET])
        lines += _sweep_lines(method, metrics_by_lr, chosen[method])
    _write_sweep_page(options, lines, diverged)
    return chosen


def _saved_sweep_metrics(options: ReproduceOptions, students: Sequence[StudentRun]) -> dict[float, dict[str, float]]:
    """Return the metrics of those students that have a saved result, by learning rate and then by name."""
    metrics_by_lr = {}
    for student in students:
        if saved := find_result(options, SWEEP, student):
            metrics_by_lr[student.lr] = {metric.name: metric.value for metric in saved.result.metrics}
    return metrics_by_lr


def _sweep_lines(method: str, metrics_by_lr: Mapping[float, Mapping[str, float]], best: float) -> list[list[str]]:
    """Return a method's lines in the table of sweep.md, with a note beside the `best` learning rate."""
    note = "chosen"
    if best in (LEARNING_RATES[0], LEARNING_RATES[-1]):
        note += ", at the end of the range"
    lines = []
    for lr, metrics in metrics_by_lr.items():
        cells = [f"{metrics[name]:.4f}" for name in SWEEP_METRICS]
        lines.append([method, f"{lr:g}", *cells, note if lr == best else ""])
    return lines


def _write_sweep_page(options: ReproduceOptions, lines: Sequence[list[str]], diverged: Mapping[str, str]) -> None:
    """Write sweep.md. Its table has these `lines`, and a line with the reason for each student that `diverged`."""
    dashes = ["–"] * len(SWEEP_METRICS)
    diverged_lines = [[name, "", *dashes, reason] for name, reason in diverged.items()]
    table = grid(("method", "learning rate", *SWEEP_METRICS, ""), [*lines, *diverged_lines])
    n = len(suite_prompts(options, SWEEP).prompts)
    seed = SWEEP_SEED
    text = f"""# Learning rates

Which learning rate does each method get in the studies on the toy `sprites`? It gets the rate that is marked "chosen"
below, which gave the smallest `{FRECHET}`, the distance of the student's clips from the teacher's. `fidelity` is
prompt accuracy, and the last two metrics measure diversity. The critic, which learns what the student's samples look
like, trains at twice the student's learning rate.

{table}

Training seed {seed}, with all updates. n = {n} prompts, 8 clips per prompt. The prompts are held out from training and
are not the benchmark's; the folder `results` has them.

{origin(options)}
"""
    write_output(options.out / f"{SWEEP}.md", text)


def plot(table: str, result: PartResult, options: ReproduceOptions) -> Path:
    """Plot a part's samples, a row per model, and return the picture's path.

    Nothing is drawn if any model's samples are not on this machine. An existing picture then stays as it is.
    """
    part_name = re.sub("[^a-z]+", "-", result.part.title.lower())
    path = options.out / f"{table}-{part_name}.png"
    bench = options.runs / "bench" / result.part.sample_kind
    folders = {label: bench / by_seed[0].name for label, by_seed in result.results.items()}
    if not all((folder / "result.json").is_file() for folder in folders.values()):
        return path
    prompts = dict(list(result.prompts.items())[:PICTURE_PROMPTS])
    figure = Figure(figsize=(7 * len(prompts), 0.9 * len(folders) + 0.4), dpi=110, layout="constrained")
    axes = figure.subplots(len(folders), len(prompts), squeeze=False)
    for row_axes, (label, folder) in zip(axes, folders.items(), strict=True):
        saved = read_saved(folder)
        for axis, prompt_id in zip(row_axes, prompts, strict=True):
            axis.imshow(_strip(saved, prompt_id), interpolation="nearest")
            axis.set(xticks=[], yticks=[])
            axis.spines[:].set_visible(False)
        row_axes[0].set_ylabel(label, rotation=0, ha="right", va="center", fontsize=11)
    for axis, text in zip(axes[0], prompts.values(), strict=True):
        axis.set_title(text, fontsize=11, parse_math=False)
    write_plot(path, figure)
    return path


def _strip(saved: SavedResult, prompt_id: str) -> np.ndarray:
    """Return a strip of pictures side by side, (height, width, 3), of a model's samples for one prompt.

    With several seeds, the strip has the middle frame of each sample. With one seed, it has some frames of that clip.
    """
    files = [row["file"] for row in saved.items if row["id"] == prompt_id]
    clips = [read_video(path_inside(saved.path.parent, file)).frames for file in files]
    if len(clips) > 1:
        middle_frames = np.stack([clip[len(clip) // 2] for clip in clips])
        return contact_sheet([middle_frames], columns=len(clips))
    return contact_sheet(clips, columns=PICTURE_FRAMES)
