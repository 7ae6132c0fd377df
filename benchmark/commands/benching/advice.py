"""The four pieces of advice that `pdmd bench` may give on its models. None of them stops the command.

    say_cost                before loading: what the models cost, if pdmd has chosen them
    advise_on_bench_device  before loading: a GPU is idle, or the precision is slow on this device
    warn_of_single_images   before sampling: a student that has learnt only clips is about to be judged on images
    how_to_compare          after the results: a student was measured without its teacher

A ModelSource is what a model's name stands for, without loaded weights. A Request is the run of one suite.
"""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, warn
from pdmd.io.console.terminal import show
from pdmd.teachers.device_advice import advise_on_device
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.train.memory.machine import HOUR, duration, read_gpus, typical_gpu

from ...results.schema import Result, is_teacher, is_undistilled, load
from ...results.stale import why_stale
from ...running.request import Request
from ...running.until_decided import largest_suite, with_planned_seeds
from ...suites import DIVERSITY, load_prompts
from .options import Options

if TYPE_CHECKING:
    from pdmd.sample.without_weights import PlannedModel

#: The network calls of a teacher's sample if its student does not record them: 40 steps with guidance.
DEFAULT_TEACHER_CALLS = 80


def say_cost(requests: Sequence[Request], models: Sequence[PlannedModel], dtype: str) -> None:
    """Say how many samples each model makes, and at what NFE. If the models are large enough to keep a GPU busy, add
    their time and price. A second line gives the most, if undecided verdicts would get more seeds."""
    requests = [with_planned_seeds(request) if request.suite.takes_most_seeds else request for request in requests]
    least = _cost(requests, models, dtype)
    most = _cost([replace(request, suite=largest_suite(request)) for request in requests], models, dtype)
    show(f"cost: {least}")
    if most != least:
        show(f"at most: {most}")


def _cost(requests: Sequence[Request], models: Sequence[PlannedModel], dtype: str) -> str:
    from pdmd.train.memory.sampling import sample_flops  # imports torch

    counts, flops = [], 0.0
    for model in models:
        total = 0
        for request in requests:
            prompts = load_prompts(request.suite, model.domain, request.prompts, request.limit).prompts
            samples = len(prompts) * len(request.suite.seeds)
            total += samples
            if model.architecture and model.network_calls and not model.is_small:
                flops += samples * sample_flops(model.architecture, model.network_calls, request.suite.frames)
        counts.append(
            f"{total:,} samples at {model.network_calls} NFE" if model.network_calls else f"{total:,} samples"
        )
    line = " and ".join(counts)
    if flops:
        gpu = typical_gpu(read_gpus())
        seconds = flops / gpu.speed(dtype)
        line += f"; denoising takes about {duration(seconds)} on one {gpu.name}"
        line += f", or {gpu.price * seconds / HOUR:,.0f} dollars" if gpu.price else ""
    return line


def advise_on_bench_device(options: Options, sources: Sequence[ModelSource], dtype: str) -> None:
    """Say if the models would be sampled beside an idle GPU, or in emulated bfloat16.

    `dtype` is the benchmark's precision. A module, which is the user's own network, keeps its own precision unless the
    user has given --dtype.
    """
    dtypes = {source.module.dtype if source.module and not options.dtype else dtype for source in sources}
    remedies = ('device="cuda"', 'dtype="float32"') if options.is_from_python else ("--device cuda", "--dtype float32")
    advise_on_device(options.device, "bfloat16" if "bfloat16" in dtypes else "float32", *remedies, quiet=options.quiet)


def warn_of_single_images(requests: Sequence[Request], sources: Sequence[ModelSource]) -> None:
    """Warn if a suite of images is about to sample a video student that was not trained on images. Its single images
    may be poor although its clips are good, so the warning suggests --clips."""
    of_images = [request for request in requests if request.suite.frames == 1]
    if not of_images or of_images[0].shard.rank > 0:
        return
    students = [model for model in of_images[0].models if model.identity.get("kind") == "student"]
    if not any(model.frames > 1 for model in students):
        return
    # A student that was moved out of its run's folder has no record of its training, so the defaults are assumed. By
    # default, only the students of the built-in toy worlds also train on images.
    only_clips_by_default = not all(domain_of(model.domain).is_world for model in students)
    for source in filter(_is_student, sources):
        only_clips = _learnt_only_clips(source)
        if only_clips:
            problem = f"{source.name} was trained only on clips"
        elif only_clips is None and only_clips_by_default:
            problem = f"{source.name} was trained only on clips, unless its run set image_every"
        else:
            continue
        suites = " and suite ".join(request.suite.name for request in of_images)
        advice = "add --clips" if len(requests) == 1 and suites == DIVERSITY.name else "use --suite diversity --clips"
        warn(f"{problem}, but suite {suites} will judge its single images; to compare its clips, {advice}")
        return


def _is_student(source: ModelSource) -> bool:
    return bool(source.student) or _identity_in_memory(source).get("kind") == "student"


def _identity_in_memory(source: ModelSource) -> dict[str, object]:
    """Return the identity of a loaded model that was passed to `pdmd.bench`, and {} for any other source."""
    return getattr(getattr(source, "model", None), "identity", {})


def _learnt_only_clips(source: ModelSource) -> bool | None:
    """Return whether a video student's run had no updates on single images, or None if the run cannot be found."""
    from pdmd.config.run_record.run_config import read_config
    from pdmd.train.students.training_teacher import run_of

    run = run_of(source) if source.student else Path(str(_identity_in_memory(source).get("path"))).parent
    if run is None:
        return None
    try:
        config, _ = read_config(run, check_plan=False)
    except UserError:  # the student can be sampled without its run
        return None
    return config.image_every == 0 and config.frames != 1


def how_to_compare(request: Request, sources: Sequence[ModelSource], results: Sequence[Result]) -> str:
    """Return advice for a student that was measured without its teacher: how to add the teacher, and about how long
    that takes, or how to compare with the teacher's result if it exists. For any other benchmark, return ""."""
    if request.media or not sources or any(map(is_teacher, results)) or not sources[0].student:
        return ""
    goal = "To see what the student gains and keeps against its teacher"
    if teacher_folder := _measured_teacher(request.out, sources[0].student.teacher, results[0]):
        command = ["pdmd", "compare", str(teacher_folder), str(request.out / results[0].model)]
        if request.gates:
            command += ["--gates", str(request.gates)]
        return f"{goal}: {shlex.join(command)}"

    # The teacher has no result yet. Estimate its time from the student's speed and the two models' network calls.
    advice = f"{goal}, add --with-teacher"
    speed = results[0].speed
    teacher_calls = sources[0].student.teacher.get("network_calls")
    if speed is None or speed.network_calls is None:
        return f"{advice}."
    if not isinstance(teacher_calls, int) or not 0 < teacher_calls < 10**6:
        teacher_calls = DEFAULT_TEACHER_CALLS
    # Only the denoising takes longer for the teacher, in proportion to its network calls.
    seconds_per_sample = speed.seconds + speed.denoising_seconds * (teacher_calls / speed.network_calls - 1)
    samples_per_rank = results[0].expected * len(request.suite.seeds) / request.shard.count
    return f"{advice}: its samples take about {duration(samples_per_rank * seconds_per_sample)}."


def _measured_teacher(out: Path, teacher: Mapping[str, Any], student: Result) -> Path | None:
    """Return the folder in `out` with a result of the student's teacher for the same prompts and seeds, or None.

    `teacher` is the record that the student's training made of its teacher.
    """
    for file in sorted(out.glob("*/result.json")):
        try:
            result = load(file)
        except UserError:
            continue
        if not is_teacher(result) or is_undistilled(result) or why_stale(file):
            continue
        model = result.made.model
        is_its_teacher = all(model.stored.get(key) == teacher.get(key) for key in ("sha256", "fine_tune", "guidance"))
        has_same_work = result.made.suite == student.made.suite and result.made.prompts == student.made.prompts
        has_same_lora = model.added_lora == student.made.model.added_lora
        if is_its_teacher and has_same_work and has_same_lora:
            return file.parent
    return None
