"""Refuses bad options of `pdmd bench` at once, without loading torch."""

from __future__ import annotations

from collections.abc import Sequence

from pdmd.errors import UserError, check_known, check_number, nearest, warn

from ..suites import ALL, MOTION, SUITES, UNTRAINED_SOLVERS, Suite, get_suite, load_prompts
from .bench_options import Options


def checked_suites(options: Options) -> list[Suite]:
    """The suites to run. Raises UserError for options that do not go together, and if a prompt file or a LoRA does not
    exist."""
    from pdmd.prompt_files.prompt_file import read_rows
    from pdmd.teachers.sources.sampling import STRENGTHS, check_lora, check_sides, spacing_options

    models, media, prompts = options.model or [], options.media or [], options.prompts
    if options.action and (options.action != "prepare-i2v" or media or len(models) > 1):
        raise UserError(
            f"pdmd bench {options.action}: the only action is prepare-i2v, with one --model and without --media"
        )
    if options.action and options.with_teacher:
        raise UserError("pdmd bench prepare-i2v makes first frames with one model: leave out --with-teacher")
    if options.action and (options.wants_untrained or options.has_sweep):
        raise UserError("pdmd bench prepare-i2v makes first frames with one model: leave out sweeps and baselines")
    if options.dry_run and (options.action or options.json):
        raise UserError(
            f"--dry-run prints the cost of a suite, and writes nothing; leave out {options.action or '--json'}"
        )
    if options.action and (options.until_decided or options.gates):
        raise UserError("pdmd bench prepare-i2v judges nothing: leave out --until-decided and --gates")
    if options.action and options.metric:
        raise UserError("pdmd bench prepare-i2v measures nothing: leave out --metric")
    if options.until_decided and media and not models:
        raise UserError("--until-decided saves sampling, but --media is already there; use pdmd compare")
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
    if spacing_options(options.shift, options.timesteps) and not models:
        raise UserError("--shift and --timesteps change a pipeline; name it with --model")
    if media and not models and (options.height or options.width):
        raise UserError("--height and --width are for sampling a model; --media is already there")
    if options.seeds is not None and (options.action or (media and not models)):
        raise UserError("--seeds is for benchmarking a --model, not for --media or prepare-i2v; leave it out")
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
    if options.seeds is not None:
        suites = [suite.with_seeds(options.seeds) for suite in suites]
    if options.first_frames and not options.first_frames.is_dir():
        problem = "it is a file; give a folder" if options.first_frames.is_file() else "there is no such folder"
        raise UserError(f"--first-frames {options.first_frames}: {problem}")
    check_known(f"--domain {options.domain}", options.domain, MOTION.prompt_files)
    if prompts or options.domain:
        load_prompts(suites[0], options.domain or "open", prompts)
    if prompts:
        read_rows(prompts, warn)
    if options.gates:
        from ..judging.gate_files import read_gates  # slow to import

        read_gates(options.gates)
    for metric in options.metric or ():
        from ..running.load_user_metrics import file_and_name  # slow to import

        if isinstance(metric, str):
            file_and_name(metric)
    for name in options.lora or ():
        check_lora(name)
    return suites


def check_models_exist(options: Options, in_memory: Sequence[str] = ()) -> None:
    """Raises UserError if a model or a folder of samples does not exist. The models `in_memory` have no files."""
    from pdmd.teachers.sources.name_checks import check_sampled

    from ..results.stale import working_on

    for folder in options.media or ():
        with working_on(folder):
            if not folder.is_dir():
                problem = "it is a file; give a folder" if folder.is_file() else "there is no such folder"
                hint = nearest(folder.name, [path.name for path in folder.parent.glob("[!.]*") if path.is_dir()])
                raise UserError("; ".join(filter(None, [f"--media {folder}: {problem}", hint])))
    for name in options.model or ():
        if name not in in_memory:
            with working_on(name):
                check_sampled(name)
