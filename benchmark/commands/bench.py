"""The command `pdmd bench`."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, check_known, check_number, nearest, suggest, visible
from pdmd.io.files import as_json, json_output, named_files, parse_json

from ..suites import (
    ALL,
    DIVERSITY,
    FIRST_FRAMES,
    MOTION,
    SUITES,
    UNTRAINED_SOLVERS,
    Suite,
    for_editing,
    get_suite,
    load_prompts,
    suites_for,
)
from .bench_options import Options
from .bench_without_prompts import WITHOUT_PROMPTS

if TYPE_CHECKING:
    from pdmd.sample import Model
    from pdmd.teachers import Compute
    from pdmd.teachers.sources.names import ModelSource

    from ..media.unloaded import Unloaded
    from ..request import Request


def bench(**arguments: Any) -> None:
    """Measure models side by side, or folders of videos and images.

    For a model it generates the suite's samples first.

    Unconditional models, such as google/ddpm-cifar10-32, have no suite. They are compared with their teacher, and with
    the teacher in fewer steps.

    Students of the teacher mixture have no suite either. A plot shows how many samples each puts into each mode.

    Under torchrun (torchrun --nproc-per-node N -m pdmd bench ...) the processes share the sampling and the measuring.
    """
    options = Options(**arguments)
    with json_output(options.json) as write:
        if measured := _bench(options):
            write(as_json(measured))


# typer takes the command line from a function's signature; this one has a parameter for each field.
bench.__signature__ = inspect.signature(Options, eval_str=True)  # type: ignore[attr-defined]


def _bench(options: Options) -> dict[str, Any]:
    """Run the benchmark. Returns each result by its path, or each student of the teacher mixture by its name. In a
    distributed run only rank 0 has results."""
    from pdmd.teachers import compute_in
    from pdmd.trained import find_trained, with_each_checkpoint

    from ..results import provenance

    suites = _check(options)
    compute = compute_in(options.device, options.dtype)
    command = provenance.command()
    if not options.model and not options.media:
        name = _newest_model()
        options, command = replace(options, model=[name]), provenance.command("--model", name)
    names = options.model or []
    options = replace(options, model=with_each_checkpoint(names)) if names else options
    sources = [find_trained(name, options.device) for name in options.model or []]
    has_teacher = options.lora or any(source.student or source.stands_for or source.sampling.lora for source in sources)
    if options.with_teacher and not has_teacher:
        raise UserError(
            "--with-teacher needs a student, or a base with a LoRA; for any other model, name its teacher first: "
            "--model TEACHER --model FAST"
        )
    for kind, bench_of_kind in WITHOUT_PROMPTS.items():
        if of_kind := [source for source in sources if source.kind == kind]:
            return bench_of_kind(options, of_kind)
    requests = _requests(options, suites, command)  # refuses bad input before a model is loaded, which can take minutes
    if names and not options.quiet:
        print(f"loading {visible(', '.join(names))}")  # it takes a while
    models = _plan(options, sources, compute) if names else []
    if options.batch_size is None:
        requests = [_with_default_batch_size(request, models) for request in requests]
    if options.action:
        _prepare_i2v(models[0].load(), requests[0], options.out or Path("bench/first-frames"))
        return {}
    if options.suite == ALL:
        clips = all(model.frames != 1 for model in models)
        fitting = suites_for([model.domain for model in models], models[0].first_frames, clips)
        requests = [request for request in requests if request.suite in fitting]
    if any(model.first_frames and model.frames == 1 for model in models):
        requests = [replace(request, suite=for_editing(request.suite)) for request in requests]
    checked = [replace(request, models=models) for request in requests]  # validates all before the first runs
    checked = [replace(request, base=_base_of(request, sources)) for request in checked]
    measured = {}
    for request in checked:
        for path in _run(request, sources):
            measured[str(path)] = parse_json(path.read_bytes())
    return measured


def _with_default_batch_size(request: Request, models: Sequence[Unloaded]) -> Request:
    from ..media.batch_size import default_batch_size

    sizes = request.shard.gather(default_batch_size(models, request.suite.frames, request.device))
    return replace(request, batch_size=min(sizes))  # it is part of a sample's identity, and cards may differ


def _base_of(request: Request, sources: Sequence[ModelSource]) -> str | None:
    """The folder in `out` that --base names: by its own name, or as --model or --media names it. Raises UserError if it
    is neither measured now nor a result from before."""
    from ..request import suite_in

    if request.base is None or request.base in request.names:
        return request.base
    names = {Path(source.name): source.short_name for source in sources}
    names |= zip(request.media, request.media_names, strict=True)
    if (name := names.get(Path(request.base))) in request.names:
        return name
    if suite_in(request.out / request.base) == request.suite.name:
        return request.base
    raise UserError(
        f"--base {request.base}: name a model or a folder of this run; {suggest(request.base, request.names)}"
    )


def _plan(options: Options, sources: Sequence[ModelSource], compute: Compute) -> list[Unloaded]:
    """The models to measure. Prints how each is sampled."""
    from ..models import Overrides, Untrained, plan_models

    overrides = Overrides(
        compute,
        options.steps or (),
        options.guidance,
        options.negative_prompt,
        options.lora or (),
        options.lora_strength or (),
        options.scheduler,
        options.height,
        options.width,
    )
    untrained = Untrained(options.untrained_calls or (), options.untrained_solver or ())
    models = plan_models(sources, overrides, options.with_teacher, untrained if options.wants_untrained else None)
    for model in models:
        if not options.quiet and not model.identity.get("untrained"):  # their names say it
            print(visible(f"{model.name}: {model.sampling}"))
    return models


def _check(options: Options) -> list[Suite]:
    """The suites to run. Raises UserError for options that do not go together, and if a model, a folder or a prompt
    file does not exist. This needs no torch."""
    from pdmd.prompt_files.prompt_file import read_rows
    from pdmd.teachers.sources.names import check_sampled
    from pdmd.teachers.sources.sampling import STRENGTHS, check_lora, check_sides

    models, media, prompts = options.model or [], options.media or [], options.prompts
    if options.action and (options.action != "prepare-i2v" or media or len(models) > 1):
        raise UserError(
            f"pdmd bench {options.action}: the only action is prepare-i2v, with one --model and without --media"
        )
    if options.action and options.with_teacher:
        raise UserError("pdmd bench prepare-i2v makes first frames with one model: leave out --with-teacher")
    if options.action and (options.wants_untrained or options.has_sweep):
        raise UserError("pdmd bench prepare-i2v makes first frames with one model: leave out sweeps and baselines")
    if options.wants_untrained and media and not models:
        raise UserError("--with-untrained samples a teacher: name a student or a teacher with --model")
    for solver in options.untrained_solver or ():
        check_known(f"--untrained-solver {solver}", solver, UNTRAINED_SOLVERS)
    if options.suite == ALL and (prompts or media):
        raise UserError(f"{'--prompts' if prompts else '--media'} belongs to one suite; name it instead of --suite all")
    if options.names and not media:
        raise UserError("--names says how the files of --media are named; add --media, or leave out --names")
    if media and (options.steps, options.guidance, options.negative_prompt) != (None, None, None):
        raise UserError("--steps, --guidance, --negative-prompt are for sampling a teacher; --media is already there")
    if not models and (options.lora or options.lora_strength or options.scheduler):
        raise UserError("--lora, --lora-strength and --scheduler change a pipeline; name it with --model")
    if media and not models and (options.height or options.width):
        raise UserError("--height and --width are for sampling a model; --media is already there")
    check_sides(options.height, options.width)
    for strength in options.lora_strength or ():
        check_number("--lora-strength", strength, STRENGTHS.low, STRENGTHS.high)
    check_number("--limit", options.limit)
    check_number("--batch-size", options.batch_size)
    for steps in options.steps or ():
        check_number("--steps", steps)
    for calls in options.untrained_calls or ():
        check_number("--untrained-calls", calls)
    names = SUITES if options.suite == ALL else [options.suite or MOTION.name]
    suites = [get_suite(name, options.clips) for name in names]
    for folder in media:
        if not folder.is_dir():
            hint = nearest(folder.name, [path.name for path in folder.parent.glob("[!.]*") if path.is_dir()])
            raise UserError("; ".join(filter(None, [f"--media {folder}: there is no such folder", hint])))
    if options.first_frames and not options.first_frames.is_dir():
        raise UserError(f"there is no folder of first frames {options.first_frames}")
    check_known(f"--domain {options.domain}", options.domain, MOTION.prompt_files)
    if prompts or options.domain:
        load_prompts(suites[0], options.domain or "open", prompts)
    if prompts:
        read_rows(prompts, lambda text: print(f"warning: {visible(text)}", file=sys.stderr))
    for name in models:
        check_sampled(name)
    for name in options.lora or ():
        check_lora(name)
    return suites


def _newest_model() -> str:
    """The newest finished run, or else the built-in teacher. Prints which model was chosen."""
    from pdmd.run import newest_finished

    from ..media.generate import own_shard

    newest = newest_finished()
    if own_shard().rank == 0:
        origin = "the newest finished run" if newest else "no finished run in runs/"
        print(f"benchmarking {visible(newest or 'sprites')} ({origin})")
    return str(newest or "sprites")


def _requests(options: Options, suites: Sequence[Suite], command: str) -> list[Request]:
    """A benchmark run for each suite, still without models. Raises UserError for bad input."""
    from pdmd.media import CODEC, LOSSLESS

    from ..media.generate import BATCH_SIZE, own_shard
    from ..request import Request  # slow to import, and not needed for a mixture

    settings = {name: value for name, value in vars(options).items() if name in Request.__dataclass_fields__}
    settings |= {
        "models": (),
        "batch_size": options.batch_size or BATCH_SIZE,
        "media": options.media or (),
        "name_patterns": options.names or (),
        "codec": LOSSLESS if options.lossless else CODEC,
        "weights": named_files("--weights", options.weights or []),
        "shard": own_shard(bool(options.model), options.device),
        "command": command,
        "media_first": _names_media_first() and not (options.with_teacher or options.wants_untrained),
    }
    out = options.out or Path("bench")
    folders = [out if options.out and options.suite != ALL else out / suite.name for suite in suites]
    return [
        Request(**settings | {"suite": suite, "out": folder}) for suite, folder in zip(suites, folders, strict=True)
    ]


def _names_media_first() -> bool:
    """Whether the command line has --media before --model. typer does not keep the order of two options."""
    options = [word.partition("=")[0] for word in sys.argv]
    return next((option for option in options if option in ("--media", "--model")), None) == "--media"


def _run(request: Request, sources: Sequence[ModelSource]) -> list[Path]:
    """Run one suite. Print the answer, the numbers, what is missing, and where the reports are. Returns the paths of
    the results."""
    from ..models import how_to_compare
    from ..report.terminal import show_results
    from ..results.result import load
    from ..run import run_and_compare

    paths, overview = run_and_compare(request)
    if paths:  # only rank 0 has results
        show_results(paths, overview, request.out, how_to_compare(request, sources, [load(path) for path in paths]))
    return paths


def _prepare_i2v(model: Model, request: Request, out: Path) -> None:
    """Make the first frames of the motion-i2v suite, the images for the diversity suite, or those of the user's own
    prompts, into `out`."""
    from pdmd.io.progress import add_bar, progress_bars

    from ..media.first_frames import prepare
    from ..media.generate import Generation

    suite = for_editing(request.suite) if request.suite.name == DIVERSITY.name else get_suite(FIRST_FRAMES)
    prompts = load_prompts(suite, model.domain, request.prompts, request.limit)
    generation = Generation(suite, prompts, model, request.batch_size)
    with progress_bars(request.quiet or request.shard.rank > 0) as bars:
        frames = prepare(generation, out, add_bar(bars, f"{model.name}: first frames"), request.shard)
    print(f"{len(frames)} first frames: {visible(out / 'manifest.jsonl')}")
