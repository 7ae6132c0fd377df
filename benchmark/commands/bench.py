"""The command `pdmd bench`, which samples models, measures the samples and prints the results.

It turns the options into a Request for each suite, and hands the requests to ../run.py. A suite is a set of prompts
with its metrics, such as `motion`. `_bench` has the steps in order, and benching/ has their details.

For example, `pdmd bench --model my-student --with-teacher` becomes one Request for `motion` with two models. The
teacher is the base, which is the result that the others are judged against.

A model appears in two forms. A ModelSource is what the model's name stands for, and holds no loaded weights. A
LazyModel is a row of the result table, and loads its weights when its turn comes. A "module" is the user's own network,
wrapped in a FlowModel.

Most imports stand inside the functions, so that `pdmd --help` starts quickly.
"""

import inspect
import json
import sys
from collections.abc import Sequence
from dataclasses import replace
from itertools import chain, cycle, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, exit_as_error, visible
from pdmd.flow_model import FlowModel
from pdmd.io.checksums import json_sha256
from pdmd.io.console.once import one_command
from pdmd.io.files import as_json, named_files, write_text
from pdmd.io.outputs import json_output
from pdmd.io.user_code.function_name import FUNCTION_NAME
from pdmd.teachers.sources.model_source import ModelSource

from ..suites import (
    ALL,
    DIVERSITY,
    FIRST_FRAMES,
    Suite,
    for_clips_only,
    for_editing,
    get_suite,
    load_prompts,
    suites_for,
)
from .benching import comparison_files
from .benching.checks import check_models_exist, checked_suites
from .benching.find_models import chosen_compute, find_models, models_to_measure, table_name, with_newest_model
from .benching.ignored import warn_for_requests
from .benching.options import COMMAND_LINE, Options
from .benching.without_prompts import WITHOUT_PROMPTS, Measured
from .verdict_options import exit_unless_passed

if TYPE_CHECKING:
    from pdmd.sample import Model

    from ..run import SuiteRun
    from ..running.request import Request
    from ..running.unloaded import LazyModel
    from .benching.old_results import Marks


def bench(**arguments: Any) -> None:
    """Measure the motion, diversity and quality of models or samples.

    pdmd samples each --model, or reads the files in --media, and writes a table and a report. Each student is judged
    against the base. The exit code is 0 if all students pass, and 1 if one fails, is undecided or cannot be judged. The
    suites are:

    \b
      motion      how much do the clips move? 220 prompts, one clip each
      motion-i2v  the same, for clips that start from a given first frame
      diversity   do a prompt's samples differ? 21 prompts, 8 images each
      camera      does the camera move as asked? 112 prompts, one clip each
      text        can the requested words be read? 100 prompts, 2 images each

    If a benchmark is interrupted, repeat the command to continue. To share the work among N GPUs, start it with
    torchrun (torchrun --nproc-per-node N -m pdmd bench ...).
    """
    options = Options(**arguments)
    measured = run_bench(options)
    verdicts = measured.verdicts
    if options.base and measured.results and not verdicts:  # exit code 0 would read as a pass
        verdicts = {f"--base {options.base}": "no student was judged against it"}
    exit_unless_passed(verdicts, options.allow_undecided, options.report_only)


# typer takes the command line from a function's signature.
bench.__signature__ = inspect.Signature(COMMAND_LINE)  # type: ignore[attr-defined]


def run_bench(options: Options) -> Measured:
    """Run the benchmark, and return its results and verdicts.

    A model's result from an earlier run is marked as stale until the new one is saved, so nobody takes it for that.
    """
    from .benching.old_results import marking_stale

    with one_command(options.quiet), json_output(options.json) as write:
        comparison_files.clear_files(options)
        suites = checked_suites(options)
        with marking_stale(options, suites) as marks, exit_as_error("pdmd bench"):
            measured = _bench(options, suites, marks)
        if measured.numbers:
            write(as_json(measured.numbers))
    return measured


def _bench(options: Options, suites: Sequence[Suite], marks: Marks) -> Measured:
    """Find the models, run each suite on them, and return the results. A dry run and the action prepare-i2v stop
    earlier, and return no results."""
    from pdmd.io.console.terminal import show
    from pdmd.train.students.trained import read_teacher_option, with_each_checkpoint

    from ..results import provenance

    # 1. Refuse the bad input that shows at once.
    check_models_exist(options, marks)
    chosen_compute(options)  # refuses an unknown device or dtype
    # `teacher_function` is the text of --teacher if that has the form FILE.py:FUNCTION. Step 2 runs the function.
    teacher_function = options.teacher if FUNCTION_NAME.fullmatch(options.teacher or "") else None
    if options.dry_run and (teacher_function or options.teacher_in_memory):
        raise UserError("--dry-run cannot estimate your own module; time a short run with --limit 2")

    # 2. Find the models.
    command = provenance.command()
    adds_teacher = False
    if not options.model and not options.media:
        chosen = with_newest_model(options, teacher_function)
        adds_teacher = chosen.with_teacher != options.with_teacher
        command = provenance.command("--model", *chosen.model or (), *(["--with-teacher"] if adds_teacher else []))
        options = chosen
    names_to_load = [name for name in options.model or [] if name not in options.in_memory]
    if options.model:  # the name RUN/checkpoints stands for each checkpoint in that folder
        options = replace(options, model=with_each_checkpoint(options.model))
    # --teacher gives either the user's own module, or the new place of a teacher that has moved since training.
    with marks.looking_up(names_to_load if teacher_function else []):  # that function is a part of its students
        own_teacher, moved_teacher = read_teacher_option(options.teacher_in_memory or options.teacher)
    sources = find_models(options, own_teacher, moved_teacher, marks)

    # Unconditional models and the Gaussian mixture take no prompts, so each kind has its own benchmark instead of a
    # suite. Only a Python caller who passes prompts can put such a model through a suite.
    forces_suite = options.is_from_python and options.prompts
    for kind, bench_of_kind in WITHOUT_PROMPTS.items():
        sources_of_kind = [source for source in sources if source.kind == kind]
        if sources_of_kind and not forces_suite:
            return bench_of_kind(options, sources_of_kind, marks)

    # 3. Make a request for each suite, and load the models.
    from ..running.first_frames import check_no_dropped_inputs
    from .benching.advice import advise_on_bench_device, warn_of_single_images  # slow to import

    requests = _requests(options, suites, command)  # refuses bad input before a model is loaded
    if sources and requests[0].shard.rank == 0:
        if adds_teacher and not options.dry_run:
            _say_cost(options, requests, sources)
        advise_on_bench_device(options, sources, chosen_compute(options).dtype)
    if names_to_load and not (options.quiet or options.dry_run):
        show(f"loading {', '.join(names_to_load)}")  # it can take minutes
    marks.add(options.model or (), options.media or ())
    models = models_to_measure(options, sources) if sources else []
    requests = _with_length_and_batch_size(requests, options, sources, models)
    if options.action:  # the only action is prepare-i2v
        warn_for_requests(options, requests, sources)
        _prepare_i2v(models[0].load(), requests[0], options.out or Path("bench/first-frames"))
        return Measured({}, [])

    # 4. Complete the requests. That validates all of them before the first one runs.
    requests = _with_models(requests, options, models)
    result_folders = list(chain.from_iterable(request.result_folders for request in requests))
    marks.keep_only(result_folders)
    # A module has a `condition` if it takes prompts. Its own prompts are then used, unless the user has given others.
    teacher_module = own_teacher.module if own_teacher else None
    if teacher_module and teacher_module.condition and not options.prompts:
        requests = [_with_module_prompts(teacher_module, request) for request in requests]
    requests = [_with_base(request, sources, marks, options.dry_run) for request in requests]
    comparison_files.check_one_student(options, requests)
    if options.prompts and models:  # all models take images, or none does
        check_no_dropped_inputs(options.prompts, models[0])
    requests = _with_folders(requests)
    warn_for_requests(options, requests, sources)
    warn_of_single_images(requests, sources)
    if options.dry_run:
        from .benching.dry_run.cost import print_cost  # imports torch
        from .benching.dry_run.plan_lines import plan_lines

        planned: list[Any] = [model.load() for model in models]  # stand-ins without weights
        planned_suites = [request.suite for request in requests]
        for line in plan_lines(planned, planned_suites, options.dtype or "bfloat16"):
            print(line)
        print_cost(options, requests, models)
        return Measured({}, [])
    if options.prompt_texts:  # written this late, so that a refused call leaves no file
        file = prompt_file(options.prompt_texts, options.out or Path("bench", options.suite or ""))
        requests = [replace(request, prompts=file) for request in requests]

    # 5. Run the suites one by one.
    from ..generating.reuse import resumable
    from ..run import run_benchmark  # slow to import

    measured = Measured({}, [])
    with resumable(result_folders):
        for request in requests:
            is_silent = options.quiet and options.is_from_python  # the command still prints each student's verdict
            run = run_benchmark(request) if is_silent else _run(request, sources)
            comparison_files.write_files(options, run)
            measured.numbers.update(comparison_files.numbers_of(options, run))
            measured.results.extend(run.files)
            for student, verdict in run.verdicts.items():
                measured.verdicts[f"{student} ({request.suite.name})" if len(requests) > 1 else student] = verdict
    return measured


def _say_cost(options: Options, requests: list[Request], sources: Sequence[ModelSource]) -> None:
    """Say what the models will cost, as a dry run finds it out, before any weights are loaded."""
    from .benching.advice import say_cost

    models = models_to_measure(replace(options, dry_run=True, quiet=True), sources)
    planned: list[Any] = [model.load() for model in models]  # stand-ins without weights
    say_cost(_with_models(requests, options, models), planned, options.dtype or "bfloat16")


def _run(request: Request, sources: Sequence[ModelSource]) -> SuiteRun:
    """Run one suite. Print its report, or else that of each result, and where the reports are."""
    from pdmd.io.console.terminal import show

    from ..render import text
    from ..render.record.report import report_of
    from ..results.reports import tables_in_words
    from ..results.saved import read_saved
    from ..run import run_benchmark
    from .benching.advice import how_to_compare

    run = run_benchmark(request)
    if run.report:
        reports = {request.out: run.report}
    else:  # only rank 0 has files
        reports = {saved.path.parent: report_of({saved.result.model: saved}) for saved in map(read_saved, run.files)}
    for folder, report in reports.items():
        text.show(report, request.quiet)
        if not request.quiet:
            tables = f", with {tables_in_words(folder)}" if tables_in_words(folder) else ""
            print(f"report: {visible(folder / 'report.html')} and report.md{tables}")
    if run.files and not run.report and not request.quiet:
        results = [report.base.saved.result for report in reports.values()]
        if advice := how_to_compare(request, sources, results):
            show(advice)
    return run


def _requests(options: Options, suites: Sequence[Suite], command: str) -> list[Request]:
    """Return a Request for each suite, still without models. Raises UserError for bad input."""
    from pdmd.media import CODEC, LOSSLESS

    from ..generating.generation import BATCH_SIZE
    from ..generating.shard import ALONE, own_shard
    from ..running.load_user_metrics import load_metrics
    from ..running.request import Request  # slow to import, and not needed for a mixture

    shard = ALONE if options.dry_run else options.request_settings.get("shard")
    # Most options have a field of the same name in a Request. The others are converted below.
    settings = {name: value for name, value in vars(options).items() if name in Request.__dataclass_fields__}
    settings |= {
        "models": (),
        "batch_size": options.batch_size or BATCH_SIZE,
        "media": options.media or (),
        "name_patterns": options.names or (),
        "without": options.without or (),
        "codec": LOSSLESS if options.lossless else CODEC,
        "weights": named_files("--weights", options.weights or []),
        "shard": shard or own_shard(bool(options.model), options.device),
        "command": command,
        "guesses_base": not (options.base or options.with_teacher),
        "metrics": () if options.dry_run else load_metrics(options.metric or ()),  # a dry run runs no user's code
        "media_first": _names_media_first() and not (options.with_teacher or options.wants_untrained),
    }
    settings |= options.request_settings
    if options.lacks_gpu:  # a dry run for another machine: the Request would refuse a GPU that is not here
        settings["device"] = "cpu"
    requests = []
    for suite in suites:
        settings |= {"suite": suite, "out": options.folder_of(suite.name)}
        requests.append(Request(**settings))
    return requests


def _names_media_first() -> bool:
    """Return whether the command line has --media before --model. It reads sys.argv, because typer does not keep the
    order of two options."""
    for word in sys.argv:
        option = word.partition("=")[0]
        if option in ("--media", "--model"):
            return option == "--media"
    return False


def _with_length_and_batch_size(
    requests: list[Request], options: Options, sources: Sequence[ModelSource], models: Sequence[LazyModel]
) -> list[Request]:
    """Return the requests with a length of samples and a batch size that suit the models.

    A module makes samples of only one length. If those are clips, the diversity suite compares clips and not images.
    """
    has_module = any(source.module for source in sources)
    if has_module and all(model.frames > 1 for model in models):
        requests = [replace(request, suite=for_clips_only(request.suite)) for request in requests]
    if options.batch_size is None:
        requests = [_with_default_batch_size(request, models) for request in requests]
    return requests


def _with_models(requests: list[Request], options: Options, models: Sequence[LazyModel]) -> list[Request]:
    """Return the requests with the models in them. With --suite all, only the suites that fit the models remain."""
    if options.suite == ALL:
        clips = all(model.frames != 1 for model in models)
        fitting = suites_for([model.domain for model in models], models[0].first_frames, clips)
        suite_names = {suite.name for suite in fitting}
        requests = [request for request in requests if request.suite.name in suite_names]
    edits_images = any(model.first_frames and model.frames == 1 for model in models)
    if edits_images:
        requests = [replace(request, suite=for_editing(request.suite)) for request in requests]
    return [replace(request, models=models, out=request.out_for(models)) for request in requests]


def _with_module_prompts(module: FlowModel, request: Request) -> Request:
    """Return the request with the module's prompts in place of the suite's, since the module may understand no others.

    The prompts are cut or repeated to the number that the suite has, because a verdict needs some dozens. A repeated
    prompt gets other seeds each time.
    """
    count = len(load_prompts(request.suite, "open").prompts)
    module_prompts = [text for text in module.prompts if text.strip()]
    texts = list(islice(cycle(module_prompts), count))
    return replace(request, prompts=prompt_file(texts, request.out))


def prompt_file(prompts: Sequence[str], out: Path) -> Path:
    """Write a list of prompts into `out`, under a name that no other list has, and return that file."""
    file = out / f"prompts-{json_sha256(list(prompts))[:8]}.jsonl"
    write_text(file, "".join(json.dumps({"text": text}) + "\n" for text in prompts))
    return file


def _with_default_batch_size(request: Request, models: Sequence[LazyModel]) -> Request:
    """Return the request with the smallest default batch size of all ranks.

    The ranks may have different GPUs, and so different defaults. They must agree, because the batch size is one of the
    settings that identify a sample.
    """
    from ..running.batch_size import default_batch_size

    sizes = request.shard.gather(default_batch_size(models, request.suite.frames, request.device))
    return replace(request, batch_size=min(sizes), prefers_earlier_batch_size=True)


def _with_base(request: Request, sources: Sequence[ModelSource], marks: Marks, is_dry_run: bool) -> Request:
    """Return the request with its base resolved. Raises UserError if there is no such base, or if it does not fit."""
    from .benching.base import NoSuchBaseError, with_base  # slow to import

    try:
        return with_base(request, {Path(source.name): table_name(source) for source in sources}, is_dry_run)
    except NoSuchBaseError:  # a mistake in the command, which shows only now that the rows have their names
        marks.keep_only([])
        raise


def _with_folders(requests: list[Request]) -> list[Request]:
    """Return the requests with the listed files of each folder of --media, so that all suites share one reading.

    A folder may hold both videos and images, and the base then decides which are the samples. If only folders are
    measured, and their images are previews of their videos, the diversity suite compares clips.
    """
    from ..results.saved import read_saved
    from ..samples.folder import read_folders, suite_for_folders

    first = requests[0]
    if not first.media:
        return requests
    # The base is either the `stored` result of an earlier run, or one of the folders, which is then read first.
    stored = read_saved(first.base_file) if first.base_file and first.base not in first.names else None
    bases = [path for path, name in zip(first.media, first.media_names, strict=True) if name == first.base]
    folders = read_folders([*bases, *first.media], stored.samples if stored else (), first.images)
    if not first.models and (stored is None or stored.has_clips):  # a base of images needs images
        requests = [replace(request, suite=suite_for_folders(request.suite, folders.values())) for request in requests]
    return [replace(request, folders=folders) for request in requests]


def _prepare_i2v(model: Model, request: Request, out: Path) -> None:
    """Generate input images with the model, and write them into `out`. This is the action `pdmd bench prepare-i2v`.

    By default the images are the first frames of the motion-i2v suite. With --suite diversity they are the images to
    edit, and with --prompts they belong to the user's prompts.
    """
    from pdmd.io.console.progress import add_bar, progress_bars

    from ..generating.generation import Generation
    from ..running.first_frames import prepare

    suite = for_editing(request.suite) if request.suite.name == DIVERSITY.name else get_suite(FIRST_FRAMES)
    prompts = load_prompts(suite, model.domain, request.prompts, request.limit)
    generation = Generation(suite, prompts, model, request.batch_size)
    with progress_bars(request.quiet or request.shard.rank > 0) as bars:
        frames = prepare(generation, out, add_bar(bars, f"{model.name}: first frames"), request.shard)
    print(f"{len(frames)} first frames: {visible(out / 'manifest.jsonl')}")
