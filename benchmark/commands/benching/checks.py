"""Checks the options of `pdmd bench` before any model is loaded. Nothing here loads torch, so a mistake is reported at
once. Each check raises UserError.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

from pdmd.errors import UserError, check_known, check_number, nearest, warn

from ...suites import ALL, MOST_SEEDS, MOTION, SUITES, UNTRAINED_SOLVERS, Suite, get_suite, load_prompts
from .ignored import cases_of_options, refuse_unused
from .options import Options

if TYPE_CHECKING:
    from .old_results import Marks


def checked_suites(options: Options) -> list[Suite]:
    """Check the options, and return the suites to run. Raises UserError for options that do not go together, and if a
    prompt file or a LoRA does not exist."""
    _check_combinations(options)
    _check_values(options)
    names = SUITES if options.suite == ALL else [options.suite or _default_suite(options)]
    suites = [get_suite(name, options.clips) for name in names]
    if options.seeds is not None:
        suites = [_with_seeds(suite, options.seeds) for suite in suites]
    _check_inputs(options, suites[0])
    return suites


def _with_seeds(suite: Suite, seeds: str) -> Suite:
    if seeds == MOST_SEEDS:
        return replace(suite, takes_most_seeds=True)
    try:
        count = int(seeds)
    except ValueError:
        raise UserError(f"--seeds {seeds!r} is no number; give a whole number, or {MOST_SEEDS}") from None
    return suite.with_seeds(count)


def _default_suite(options: Options) -> str:
    """Return motion, or the suite that fits a folder of `pdmd sample` if only --media is measured."""
    if options.media and not options.model:
        from ...generating.earlier import record_in  # slow to import
        from ...samples.record import GenerationRecord

        for folder in options.media:
            made = GenerationRecord.read(record_in(folder))
            if made.only_samples:
                return str(made.suite.name or MOTION.name)
    return MOTION.name


def _check_combinations(options: Options) -> None:
    if options.action and (options.action != "prepare-i2v" or options.media or len(options.model or []) > 1):
        raise UserError(
            f"pdmd bench {options.action}: the only action is prepare-i2v, with one --model and without --media"
        )
    if options.action and options.has_sweep:
        raise UserError("pdmd bench prepare-i2v makes first frames with one model: leave out sweeps")
    if options.suite == ALL and (options.prompts or options.media):
        option = "--prompts" if options.prompts else "--media"
        raise UserError(f"{option} belongs to one suite; name it instead of --suite all")
    for case in cases_of_options(options):
        refuse_unused(options, case)


def _check_values(options: Options) -> None:
    """Refuse values that are unknown or out of range. Unless it is given a range, `check_number` demands at least 1."""
    from pdmd.teachers.sources.lora_files import STRENGTHS
    from pdmd.teachers.sources.sampling import check_sides, spacing_options

    for solver in options.untrained_solver or ():
        check_known(f"--untrained-solver {solver}", solver, UNTRAINED_SOLVERS)
    spacing_options(options.shift, options.timesteps)
    check_sides(options.height, options.width)
    for strength in options.lora_strength or ():
        check_number("--lora-strength", strength, STRENGTHS.low, STRENGTHS.high)
    check_number("--limit", options.limit)
    check_number("--batch-size", options.batch_size)
    for steps in options.steps or ():
        check_number("--steps", steps)
    for calls in options.untrained_calls or ():
        check_number("--untrained-calls", calls)


def _check_inputs(options: Options, suite: Suite) -> None:
    """Check the first frames, prompts, gates, metrics and LoRAs that the options name.

    The functions that read them are called only for their errors and warnings, so their results are dropped.
    """
    from pdmd.io.prompt_files.prompt_file import read_rows
    from pdmd.teachers.sources.lora_files import check_lora

    if options.first_frames and not options.first_frames.is_dir():
        problem = "it is a file; give a folder" if options.first_frames.is_file() else "there is no such folder"
        raise UserError(f"--first-frames {options.first_frames}: {problem}")
    check_known(f"--domain {options.domain}", options.domain, MOTION.prompt_files)  # its keys are the domains
    if options.prompts or options.domain:
        load_prompts(suite, options.domain or "open", options.prompts)
    if options.prompts:
        read_rows(options.prompts, warn)  # warns of anything in the file that is left out
    if options.gates:
        from ...judging.gate_files import read_gates  # slow to import

        read_gates(options.gates)
    for metric in options.metric or ():
        from ...running.load_user_metrics import file_and_name  # slow to import

        if isinstance(metric, str):
            file_and_name(metric)
    for name in options.lora or ():
        check_lora(name)


def check_models_exist(options: Options, marks: Marks) -> None:
    """Raise UserError if a model or a folder of samples does not exist."""
    from pdmd.teachers.sources.name_checks import check_sampled

    for folder in options.media or ():
        if not folder.is_dir():
            marks.add(media=[folder])
            problem = "it is a file; give a folder" if folder.is_file() else "there is no such folder"
            hint = nearest(folder.name, [path.name for path in folder.parent.glob("[!.]*") if path.is_dir()])
            message = f"--media {folder}: {problem}"
            raise UserError(f"{message}; {hint}" if hint else message)
    for name in options.model or ():
        if name not in options.in_memory:
            with marks.looking_up([name]):
                check_sampled(name)
