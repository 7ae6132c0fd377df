"""The dry run of `pdmd train` for a pipeline: its memory, time and cost on each kind of GPU in gpus.toml.

A small model, such as `sprites`, gets a few lines instead, because no such estimate would hold for it.

`dry_run` returns the text, and `requirements` the same figures as JSON. Both are computed from the teacher's `Size`,
its counts of parameters, activations and FLOPs, so no GPU and no weights are needed.
"""

import math
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pdmd.config import ON_RESUME, Config
from pdmd.errors import visible
from pdmd.teachers.sources.published import HUB_IDS
from pdmd.train.memory import estimate
from pdmd.train.memory.advice import (
    SAFE_SHARE,
    busy_processes,
    disk_needs,
    download_bytes,
    on_several_machines,
)
from pdmd.train.memory.fitting import as_options, largest_micro_batch, processes_that_fit, settings_that_save
from pdmd.train.memory.machine import (
    GB,
    GPU,
    GPUS,
    GPUS_PER_MACHINE,
    HOUR,
    device_in_words,
    duration,
    read_gpus,
    size_in_words,
    typical_gpu,
    utilisations_in_words,
)
from pdmd.train.memory.passes import updates_in_words
from pdmd.train.memory.sizes import Size

#: The dry run suggests cheaper settings only for a run of more GPU hours than this.
CHEAP_GPU_HOURS = 24.0
#: Two of those suggestions: the default batch size, and as few critic updates as the toy teacher `sprites` gets.
CHEAPER_BATCH, CHEAPER_CRITIC_UPDATES = 16, 1
#: How the dry run's table names the activities whose keys in its JSON use other words.
ACTIVITY_LABELS = {
    estimate.SAMPLING: "sampling for the pool and for validation",
    estimate.DECODING: "decoding validation samples",
}
#: What takes disk space, by its key in the dry run's JSON.
DISK_LABELS = {
    "download_bytes": "the teacher's download (half if it is in bfloat16)",
    "disk_bytes": "checkpoints and the student",
    "embedding_bytes": "the cache of encoded prompts",
}


def dry_run(size: Size, config: Config, processes: int, resumed: bool = False) -> str:
    """Return the text of `pdmd train --dry-run`: memory, time and cost on each kind of GPU, and what to change.

    A `resumed` run is offered only settings that it may change.
    """
    if size.is_small:
        return _small_dry_run(size, config, processes)
    config = replace(config, device="cuda")
    gpus = read_gpus()
    required = requirements(size, config, processes)
    lines = [
        *_memory_and_disk_table(size, config, processes, required),
        "",
        *_describe_step(config, required["step_flops"]),
        "",
        *_gpu_table(config, gpus, required),
        *_suggestions(size, config, processes, typical_gpu(gpus), required, resumed),
    ]
    if processes > 1:
        lines += ["", processes_advice(processes)]
    if config.teacher in HUB_IDS:
        lines += ["", "To train, leave out --dry-run and set --device cuda"]
    return "\n".join(lines)


def requirements(size: Size, config: Config, processes: int) -> dict[str, Any]:
    """Return what a run needs on `processes` GPUs, as the JSON of a dry run.

    memory_bytes, host_memory_bytes  the peak memory of each GPU, and the host memory of each process
    moments                          each GPU's memory during each activity, such as a training step or saving
    disk_bytes                       the disk space of checkpoints and students
    embedding_bytes, download_bytes  the disk space of the encoded prompts, and of the teacher's download
    step_flops                       the FLOPs of a training step
    validation_share                 the time that validation adds, as a share of the time of all steps
    on                               for each kind of GPU: whether the run fits, the largest micro-batch, the time and
                                     the cost. "dollars" is None if the GPU's price is not known
    """
    config = replace(config, device="cuda")
    flops, peak = estimate.step_flops(size, config), estimate.peak(size, config, processes)
    by_gpu = {}
    for gpu in read_gpus():
        step_seconds = flops / (gpu.speed(config.dtype) * busy_processes(config, processes))
        hours = config.generator_steps * step_seconds * processes / HOUR
        dollars = None if gpu.price is None else hours * gpu.price
        by_gpu[gpu.name] = {
            "enough_memory": peak <= gpu.room,
            "micro_batch": largest_micro_batch(size, config, processes, SAFE_SHARE * gpu.room),
            "step_seconds": step_seconds,
            "gpu_hours": hours,
            "dollars": dollars,
        }
    return {
        "teacher": config.teacher,
        "gpus": processes,
        "memory_bytes": peak,
        "host_memory_bytes": estimate.needs(size, config, processes)["cpu"],
        "moments": estimate.memory_by_activity(size, config, processes),
        "disk_bytes": disk_needs(size, config),
        "embedding_bytes": estimate.embedding_bytes(size, config),
        "download_bytes": download_bytes(size) if size.needs_download else 0,
        "step_flops": flops,
        "validation_share": estimate.validation_share(size, config, processes),
        "on": by_gpu,
    }


def _small_dry_run(size: Size, config: Config, processes: int) -> str:
    """Return what is known of a small model's run, on the device that the run would use."""
    where = device_in_words(config.device)
    if processes > 1:
        where += f" in {processes} processes"
    lines = [
        f"trains: a {config.method} student of {visible(config.teacher)}, on {where}",
        f"        in {config.generator_steps:,} updates of {config.batch} samples",
    ]
    if updates_by_stage := updates_in_words(config):
        lines.append(f"        {updates_by_stage}")

    memory = sum(estimate.needs(size, config, processes).values())
    required = requirements(size, config, processes)
    disk = sum(required[key] for key in DISK_LABELS)
    per_process = " for each process" if processes > 1 else ""
    lines += [
        "takes:  not estimated, because a model this small cannot keep a GPU busy;",
        "        the progress bar will show the time that is left",
        f"needs:  about {size_in_words(memory)} of memory{per_process} besides torch, {size_in_words(disk)} of disk",
    ]
    if processes > 1:
        lines += ["", processes_advice(processes)]
    return "\n".join(lines)


def _memory_and_disk_table(size: Size, config: Config, processes: int, required: Mapping[str, Any]) -> list[str]:
    """Return the lines on GPU memory, host memory and disk space."""
    where = "the GPU" if processes == 1 else f"each of {processes} GPUs"
    lines = [f"{f'GB of memory on {where}, at most':56}{required['memory_bytes'] / GB:7.1f}"]
    for activity, bytes_ in _largest_first(required["moments"]):
        lines.append(f"  {ACTIVITY_LABELS.get(activity, activity):54}{bytes_ / GB:7.1f}")
        if activity == estimate.STEP:
            for part, part_bytes in _largest_first(estimate.step_memory(size, config, processes)):
                lines.append(f"    {part:52}{part_bytes / GB:7.1f}")

    lines.append(f"{'GB of host memory for each GPU, about':56}{required['host_memory_bytes'] / GB:7.1f}")

    on_disk = {label: required[key] for key, label in DISK_LABELS.items()}
    lines.append(f"{'GB on the disk, at most':56}{sum(on_disk.values()) / GB:7.1f}")
    lines += [f"  {label:54}{bytes_ / GB:7.1f}" for label, bytes_ in _largest_first(on_disk)]
    return lines


def _describe_step(config: Config, flops: float) -> list[str]:
    plan = config.plan()
    if plan.has_fake:
        noun = "update" if plan.fits == 1 else "updates"
        updates = f"{plan.fits} critic {noun} (fits={plan.fits}) and one student update, each"
    else:
        updates = "one update"
    lines = [
        f"A training step has {updates} on {config.batch} samples (batch={config.batch}): {flops / 1e12:,.0f} TFLOP"
    ]
    if updates_by_stage := updates_in_words(config):
        lines.append(f"That is the mean over the updates: {updates_by_stage}")
    return lines


def _gpu_table(config: Config, gpus: list[GPU], required: Mapping[str, Any]) -> list[str]:
    all_steps = f"{config.generator_steps:,} steps"
    lines = [f"{'':9}{'enough memory':>15}{'a step':>10}{all_steps:>14}{'GPU hours':>12}{'dollars':>10}"]
    for gpu in gpus:
        on_gpu = required["on"][gpu.name]
        enough_memory = "yes" if required["memory_bytes"] <= gpu.room else "no"
        step_time = duration(on_gpu["step_seconds"])
        run_time = duration(config.generator_steps * on_gpu["step_seconds"])
        hours = on_gpu["gpu_hours"]
        cost = "-" if on_gpu["dollars"] is None else f"{on_gpu['dollars']:,.0f}"
        lines.append(f"{gpu.name:9}{enough_memory:>15}{step_time:>10}{run_time:>14}{hours:>12,.0f}{cost:>10}")
    if required["validation_share"]:
        lines.append(f"Validation adds about {100 * required['validation_share']:.0f} % to these, plus its decoding")
    assumption = f"This assumes {utilisations_in_words(gpus, config.dtype)} of each GPU's peak speed."
    lines.append(f"{assumption} To edit speeds and prices: {GPUS}")
    return lines


def _suggestions(
    size: Size, config: Config, processes: int, typical: GPU, required: Mapping[str, Any], resumed: bool
) -> list[str]:
    """Return up to three sections of options: to fit the `typical` GPU, to keep a GPU busier, and to save money.

    `typical` is the GPU of median memory in gpus.toml.
    """
    lines = []
    if required["memory_bytes"] > typical.room:
        options = _options_that_fit(size, config, processes, typical, resumed)
        lines += _section(f"To fit GPUs of {typical.memory:.0f} GB, add one of these lines:", options)

    if options := _larger_micro_batches(size, config, processes, required["on"]):
        title = f"Samples run {config.rows_at_once(processes)} at a time. To keep a GPU busier, add its line:"
        lines += _section(title, options)

    hours = required["on"][typical.name]["gpu_hours"]
    options = _cheaper_options(size, config, processes, typical, hours, resumed)
    if options and hours > CHEAP_GPU_HOURS:
        which = "All but bfloat16" if config.dtype == "float32" else "Each"
        title = f"To make it cheaper on {typical.name}s, add any of these. {which} may cost quality:"
        lines += _section(title, options)
    return lines


def processes_advice(processes: int) -> str:
    """Return the line that says how to train on as many GPUs as a dry run was asked about."""
    if processes <= GPUS_PER_MACHINE:
        return f"To train on {processes} GPUs, use --processes {processes} in place of --gpus"
    return (
        f"To train on {processes} GPUs, leave out --gpus, and {on_several_machines(processes)} "
        "(docs/gpus.md#train-on-several-machines)"
    )


def _largest_first(bytes_by_name: dict[str, float]) -> list[tuple[str, float]]:
    """Return the (name, bytes) pairs that are not zero, from the largest to the smallest."""
    pairs = [(name, bytes_) for name, bytes_ in bytes_by_name.items() if bytes_]
    return sorted(pairs, key=lambda pair: -pair[1])


def _section(title: str, effect_by_option: dict[str, str]) -> list[str]:
    """Return a blank line, the title, and a line for each option."""
    width = max(map(len, effect_by_option), default=0)
    return ["", title, *(f"  {option:{width}}  {effect}" for option, effect in effect_by_option.items())]


def _options_that_fit(size: Size, config: Config, processes: int, gpu: GPU, resumed: bool) -> dict[str, str]:
    """Return options that make a run fit a GPU that is too small for it, each with the memory that it then takes.

    The first option only adds GPUs, as in {"--gpus 4": "61 GB on each GPU"}. The second changes settings, and adds GPUs
    only if that is not enough.
    """

    def room_on_gpu(device: str, count: int) -> float:
        return gpu.room if device == "cuda" else math.inf

    # Each attempt has the settings to change, and the smallest number of GPUs to try.
    only_more_gpus: tuple[dict[str, Any], int] = ({}, 2 * processes)
    attempts = [only_more_gpus]
    if settings := settings_that_save(size, config, processes, room_on_gpu, resumed):
        attempts.append((settings, processes))

    options = {}
    for changes, min_processes in attempts:
        candidate = replace(config, **changes)
        count = processes_that_fit(size, candidate, min_processes, room_on_gpu)
        if not count:
            continue
        words = []
        if count > processes:
            words.append(f"--gpus {count}")
        if changes:
            words.append(as_options(changes))
        memory = f"{estimate.peak(size, candidate, count) / GB:.0f} GB"
        options[" ".join(words)] = f"{memory} on each GPU" if count > 1 else memory
    return options


def _larger_micro_batches(size: Size, config: Config, processes: int, by_gpu: Mapping[str, Any]) -> dict[str, str]:
    """Return options that enlarge the micro-batch as far as fits, each with the GPUs that it suits.

    An example is {"--set accumulate=4": "4 at a time on A100, H100"}. `by_gpu` is "on" in the result of `requirements`.
    """
    if not size.gains_from_batches:  # only some teachers with small samples get faster in larger micro-batches
        return {}
    gpus_by_micro_batch: dict[int, list[str]] = {}
    for name, on_gpu in by_gpu.items():
        if on_gpu["enough_memory"] and on_gpu["micro_batch"] > config.rows_at_once(processes):
            gpus_by_micro_batch.setdefault(on_gpu["micro_batch"], []).append(name)
    samples_per_process = replace(config, accumulate=1).rows_at_once(processes)
    options = {}
    for micro_batch, names in sorted(gpus_by_micro_batch.items()):
        option = as_options({"accumulate": samples_per_process // micro_batch})
        options[option] = f"{micro_batch} at a time on {', '.join(names)}"
    return options


def _cheaper_options(
    size: Size, config: Config, processes: int, gpu: GPU, hours: float, resumed: bool
) -> dict[str, str]:
    """Return options that make a run of `hours` GPU hours cheaper, each with the GPU hours that it then takes."""

    def cost(config: Config) -> float:
        """Return a number that is proportional to a step's time: its FLOPs over the GPU's speed in its dtype."""
        return estimate.step_flops(size, config) / gpu.speed(config.dtype)

    settings: dict[str, Any] = {
        "dtype": "bfloat16",
        "batch": max(CHEAPER_BATCH, processes),
        "fits": CHEAPER_CRITIC_UPDATES,
        "reuse_sample": True,  # the last critic update reuses the student's samples, which saves a rollout
    }
    options = {}
    for key, value in settings.items():
        share = cost(replace(config, **{key: value})) / cost(config)
        if share < 1 and (key in ON_RESUME or not resumed):
            options[as_options({key: value})] = f"{share * hours:,.0f} GPU hours"
    return options
