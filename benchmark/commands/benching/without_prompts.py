"""Runs `pdmd bench` for the two kinds of models that take no prompts, and so have no suite.

Unconditional models, such as google/ddpm-cifar10-32, are compared with their teacher as sets of images. `mixture` is a
toy teacher whose samples are points around a few modes. Its students are measured by how many samples they put into
each mode.
"""

from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd import teachers
from pdmd.errors import UserError, check_number, note, visible
from pdmd.io.files import check_place, named_files
from pdmd.io.modes import ordinary_modes
from pdmd.teachers import compute_in, faster_dtype
from pdmd.teachers.device_advice import advise_on_device
from pdmd.teachers.sources.model_source import ModelSource

from ...running.ignored_options import Case, warn_of_ignored
from ...suites import MIXTURE, UNCONDITIONAL
from . import ignored
from .options import Options

if TYPE_CHECKING:
    from .old_results import Marks


@dataclass(frozen=True)
class Measured:
    """What a benchmark returns. In a distributed run, it is empty on all ranks but rank 0.

    numbers   what --json writes
    results   the path of each result.json
    verdicts  each student's verdict. Models without prompts only get one with --base
    """

    numbers: dict[str, Any]
    results: list[Path]
    verdicts: dict[str, str] = field(default_factory=dict)


@ordinary_modes()
def bench_unconditional(options: Options, sources: Sequence[ModelSource], marks: Marks) -> Measured:
    """Compare unconditional models with their teacher, print the answer and write the reports."""
    from ... import features
    from ...features.without import check_keeps_dinov2
    from ...generating.generation import BATCH_SIZE
    from ...generating.shard import own_shard
    from ...metrics.sets.pairs import MAX_IMAGES, MIN_IMAGES

    _check_options(options, [source.name for source in sources], "without prompts", ignored.UNCONDITIONAL)
    check_number("--limit", options.limit, MIN_IMAGES, MAX_IMAGES)
    out = options.folder_of(UNCONDITIONAL)
    weights = named_files("--weights", options.weights or [])
    check_place("--out", out, folder=True)
    features.weights.check_paths(weights)
    check_keeps_dinov2(options.without or ())
    if (out / "result.json").exists():
        raise UserError(f"{out} holds the result of a suite; give another --out")
    if own_shard().rank > 0:  # in a distributed run, rank 0 does all the work
        return Measured({}, [])
    from ...unpaired import report, unconditional

    # On CUDA the default is bfloat16 even where it is emulated, as in the benchmark of any other model.
    default_dtype = "bfloat16" if options.device.startswith("cuda") else faster_dtype(options.device)
    compute = compute_in(options.device, options.dtype or default_dtype)
    advise_on_device(compute.device, compute.dtype, quiet=options.quiet)
    encoder = features.load("dinov2", weights, options.device, fetch=True)  # nothing can be measured without it
    images = options.limit or unconditional.IMAGES
    batch_size = options.batch_size or BATCH_SIZE
    marks.add(options.model or ())
    comparison = unconditional.bench(
        sources, encoder, compute, out, images, options.last_steps, batch_size, options.quiet
    )
    report.write(comparison, out)
    reporter = report.SetsReporter(comparison)
    reporter.show()
    print(f"report: {visible(out / 'report.md')} and report.html")
    folders = [str(out / name) for name in comparison.details["results"]]
    print(f"results for pdmd compare: {visible(', '.join(folders))}")
    files = [Path(folder, "result.json") for folder in folders]
    return Measured(reporter.record(), files, _verdicts(options, files))


@ordinary_modes()
def bench_mixtures(options: Options, sources: Sequence[ModelSource], marks: Marks) -> Measured:
    """Measure students of the teacher `mixture`, and save a result for each model. Print each model's share of samples
    in the wrong mode, and plot the weights of the modes. The returned numbers are keyed by model name."""
    from pdmd.sample import load_model, load_source, modes

    from ...unpaired.points import measure_points
    from ...unpaired.saving import result_folders, save

    names = [source.name for source in sources]
    _check_options(options, names, "of the teacher mixture", ignored.MIXTURE)

    # Load the models. With --with-teacher, --steps is meant for the teacher that is added.
    steps = None if options.with_teacher else options.last_steps
    marks.add(options.model or ())
    models = []
    for source in sources:
        models.append(load_source(source.with_options(steps=steps)))
    if options.with_teacher and "mixture" not in names:
        models.append(load_model("mixture", options.last_steps))

    # Measure each model, and save its result. A `spread` says how the model's samples are spread over the modes.
    out = options.folder_of(MIXTURE)
    folders = result_folders([model.name for model in models], out, MIXTURE)
    measured = []
    for model, folder in zip(models, folders, strict=True):
        spread, result = measure_points(model)
        save(result, folder)
        measured.append((model.name, spread))

    # Print a line for each model, and plot them together.
    width = max(len(name) for name, _ in measured)
    for name, spread in measured:
        # This line calls a mode a "group", because scripts read it.
        wrong = f"{modes.total_variation(spread):>5} of the samples are in the wrong group"
        far = f"{spread.spread:.1f} times as far from their group's centre as the teacher's"
        print(f"{visible(name):{width}}  {wrong}; all lie {far}")
    picture = out / "groups.png"
    modes.plot_mode_weights(measured, picture)
    print(f"picture: {visible(picture)}")
    files = [folder / "result.json" for folder in folders]
    return Measured({name: asdict(spread) for name, spread in measured}, files, _verdicts(options, files))


def _verdicts(options: Options, files: Sequence[Path]) -> dict[str, str]:
    """Judge these new results against --base, which is one of them or a stored result. Print and return the verdicts.

    Raises UserError if there is no such base, or if it cannot be compared with them.
    """
    if not options.base:
        return {}
    from ...judge import judge_all
    from ...judging.base import with_base_first
    from ...render import text
    from ...render.record.report import report_of
    from ...results.saved import is_result, locate
    from ...results.schema import is_undistilled
    from ...run import NO_VERDICT

    base = locate(Path(options.base)) if is_result(Path(options.base)) else options.base
    is_stored = isinstance(base, Path) and base.resolve() not in map(Path.resolve, files)
    results = with_base_first([Path(base), *files] if is_stored else files, base)
    verdicts = judge_all(results)
    if not (options.quiet and options.is_from_python):
        text.show(report_of(results, verdicts), options.quiet)
    students = [label for label in verdicts if not is_undistilled(results[label].result)]
    return {label: verdicts[label].status or NO_VERDICT for label in students}


#: The benchmark for each kind of model that takes no prompts.
WITHOUT_PROMPTS = {teachers.MIXTURE: bench_mixtures, teachers.UNCONDITIONAL: bench_unconditional}


def _check_options(options: Options, names: Sequence[str], kind: str, case: Case) -> None:
    """Check the options for the models in `names`, which take no prompts.

    `kind` completes the words "models ..." in messages, as "without prompts" does. The options that their `case`
    ignores get a warning.

    Raises UserError if models of another kind are named too, or if an option needs prompts.
    """
    has_other_models = len(names) < len(options.model or [])
    if has_other_models:
        raise UserError(f"{names[0]} is {kind}: leave out all other models")
    ignored.refuse_unused(options, case)
    if len(options.steps or ()) > 1:
        note(f"models {kind} make no sweep; only --steps {options.last_steps} is used")
    warn_of_ignored(ignored.IGNORED, options.given, [case])
