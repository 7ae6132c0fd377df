"""Advises the user before a run starts: whether it fits this machine, how long it takes, and what would fit."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch

from pdmd import distributed
from pdmd.config import ADAPTER_RATE, ON_RESUME, Config
from pdmd.domains import captions
from pdmd.errors import UserError, visible
from pdmd.io import hub
from pdmd.memory import estimate
from pdmd.memory.machine import (
    GB,
    GPU,
    GPUS,
    HOUR,
    SHORT_RUN_FLOPS,
    disk_of,
    disk_room,
    duration,
    read_gpus,
    room,
    speed,
    typical_gpu,
)
from pdmd.memory.passes import updates_in_words
from pdmd.memory.sizes import Size
from pdmd.prompt_files.prompt_summary import summary
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.public_students import student_of
from pdmd.teachers.sources.published import HUB_IDS

#: Settings that save memory, in the order in which they are offered. The value of `accumulate` depends on the batch:
#: `settings_that_save` chooses it so that each micro-batch has one sample.
SAVINGS: dict[str, Any] = {
    "dtype": "bfloat16",
    "checkpointing": True,
    "accumulate": None,
    "student": "lora",
    "fake": "lora",
    "offload": True,
}
#: The dry run suggests cheaper settings only for a run of more GPU hours than this.
CHEAP_GPU_HOURS = 24.0
#: Two of those suggestions: the default batch size, and as few critic updates as the toy teacher `sprites` gets.
CHEAPER_BATCH, CHEAPER_CRITIC_UPDATES = 16, 1
#: MIN_SAVING is the share of a step's FLOPs that the setting `keep_attention` must save to be worth its memory.
#: SAFE_SHARE is the share of the memory that may be filled to gain speed, since the estimate can be a fifth too low.
MIN_SAVING, SAFE_SHARE = 0.03, 0.8
#: Beside its `keep` checkpoints, a run holds a timed checkpoint, and writes a new one before it deletes any.
EXTRA_CHECKPOINTS = 2
#: How many prompts are shown, and how much of each.
SHOWN_PROMPTS, SHOWN_CHARACTERS = 3, 60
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

#: Describes a real or imagined machine's memory: (device, number of processes) -> the bytes that each process can use.
Room = Callable[[str, int], float]


def check(size: Size, config: Config, resumed: bool = False) -> str | None:
    """Return a warning if a run probably needs more GPU or host memory than is free, and None if it fits.

    The warning names settings with which the run would fit. A `resumed` run is offered only settings that it may
    change. Raises UserError if the run certainly cannot fit, because its weights, gradients and optimiser states alone
    need more than is free.
    """
    processes = distributed.processes.world_size()
    local_processes = int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    lower_bounds = estimate.least_needs(size, config, processes)
    for device, needed in estimate.needs(size, config, processes).items():
        free_bytes = room(device, local_processes)
        if needed > free_bytes:
            remedy = what_would_fit(size, config, processes, local_processes, resumed)
            message = (
                f"{config.teacher} needs about {needed / GB:.3g} GB on device {device}, where {free_bytes / GB:.3g} GB "
                f"are free; {remedy} (docs/teachers.md)"
            )
            if lower_bounds[device] > free_bytes:
                raise UserError(message)
            return message
    return None


def check_disk(size: Size, config: Config, folder: Path) -> str | None:
    """Return a warning if a run probably needs more space than is free on the disk of its `folder`, else None.

    If keeping only one checkpoint is enough, the warning suggests that. Raises UserError if even that is too much.
    """
    free, needed = disk_room(folder), disk_needs(size, config)
    checkpoint, _ = estimate.on_disk(size, config)
    if needed <= free:
        return None
    message = (
        f"the run needs about {needed / GB:.3g} GB on the disk of {folder}, where {free / GB:.3g} GB are free: "
        f"{config.keep + EXTRA_CHECKPOINTS} checkpoints of {checkpoint / GB:.3g} GB at a time, and the student"
    )
    if disk_needs(size, replace(config, keep=1)) <= free:
        return f"{message}; make room, or add --set keep=1"
    message += "; make room, or name another disk with --out"
    # Refuse only a run that certainly does not fit. `teacher_lora`, the user's LoRA for the teacher, is saved with
    # a LoRA student, but its size is only an estimate. So leave it out, and merely warn if the rest fits. Leave out
    # the timed checkpoint too, which a run gives up on a full disk.
    least_needed = disk_needs(size, replace(config, keep=1, teacher_lora="")) - checkpoint
    if least_needed > free:
        raise UserError(message)
    return message


def check_embeddings(size: Size, config: Config, folder: Path) -> str | None:
    """Return a warning if the encoded prompts may not fit on the disk of their cache, else None.

    If the run's `folder` is on the same disk, the space that the run needs does not count as free.
    """
    cache, needed = config.embeddings_folder, estimate.embedding_bytes(size, config)
    free = disk_room(cache)
    run_bytes = disk_needs(size, config) if disk_of(cache) == disk_of(folder) else 0
    if needed + run_bytes <= free:
        return None
    if run_bytes > free:  # check_disk reports this
        return None
    return (
        f"the encoded prompts take up to {needed / GB:.3g} GB in {cache}, where {(free - run_bytes) / GB:.3g} GB are "
        "left for them; make room, or name another disk with --set embeddings=DIR"
    )


def disk_needs(size: Size, config: Config) -> float:
    """Return the most bytes that a run's checkpoints and students take on disk at one time."""
    checkpoint_bytes, student_bytes = estimate.on_disk(size, config)
    checkpoints = config.keep + EXTRA_CHECKPOINTS
    students = 2 if config.probe_every else 1  # a run with validation also keeps its best student
    return checkpoints * checkpoint_bytes + students * student_bytes


def fits_all_experts(size: Size, config: Config) -> bool:
    """Return whether the GPU has room for all of the teacher's experts at once, on top of a training step.

    It is False for a teacher with a single network, and for a run that is not on a GPU.
    """
    if _expert_count(size) == 1 or not config.device.startswith("cuda"):
        return False
    offloaded_experts = _expert_count(size) - estimate.experts_on_device(size, config)
    needed = estimate.total(size, config) + offloaded_experts * estimate.expert_bytes(size, config)
    return needed <= room(config.device, 1)


def _expert_count(size: Size) -> int:
    return len(size.bounds) + 1


def should_keep_attention(size: Size, config: Config) -> bool:
    """Return whether the setting `keep_attention` saves enough work, and leaves enough of this machine's memory free.

    With that setting, gradient checkpointing keeps the output of attention and does not recompute it.
    """
    keeping = replace(config, keep_attention=True)
    local_processes = int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    needed = estimate.needs(size, keeping, distributed.processes.world_size())[config.device]
    saving = 1 - estimate.step_flops(size, keeping) / estimate.step_flops(size, config)
    return saving >= MIN_SAVING and needed <= SAFE_SHARE * room(config.device, local_processes)


def long_run_seconds(size: Size, config: Config) -> float | None:
    """Return the seconds that all steps of a run take on this machine, or None if they take less than an hour."""
    flops = config.generator_steps * estimate.step_flops(size, config)
    if flops < SHORT_RUN_FLOPS:  # any device does these within an hour
        return None
    processes = distributed.processes.world_size()
    seconds = flops / (speed(config.device, config.dtype) * _busy_processes(config, processes))
    return seconds if seconds >= HOUR else None


def _busy_processes(config: Config, processes: int) -> int:
    """Return how many of the processes share a step's work. Any further processes only repeat that work."""
    return min(processes, config.batch * config.context)


def published_student_advice(config: Config) -> str | None:
    """Return a line that suggests trying an already published student of the teacher.

    Return None if pdmd knows of no such student, or if the run starts from the user's own LoRA or student. If the
    student has an `obstacle` that keeps pdmd from sampling it, the line points to its makers' program.
    """
    student = student_of(HUB_IDS.get(config.teacher, config.teacher))
    if not student or config.teacher_lora or config.start_from:
        return None
    advice = f"Before you pay for a run, try this model's free student: {student.as_options}"
    return f"{advice} (in its makers' program: {student.obstacle})" if student.obstacle else advice


def download_bytes(size: Size) -> int:
    """Return the bytes of a pipeline's weights in float32, as Wan2.1's are published. bfloat16 takes half of that."""
    return 4 * (size.parameters * _expert_count(size) + size.encoder + size.autoencoder)


def check_download(source: ModelSource, size: Size) -> str | None:
    """Return a warning if the teacher has yet to be downloaded and may not fit into the hub's cache, else None."""
    if not (source.snapshot and source.needs_download):
        return None
    cache = hub.cache_of(source.snapshot.repository)
    downloaded = sum(blob.stat().st_size for blob in cache.glob("blobs/*"))
    missing = download_bytes(size) - downloaded
    free = disk_room(cache / "blobs")
    if missing <= free:
        return None
    return (
        f"downloading {source.name} takes up to {missing / GB:.3g} GB in {cache.parent}, "
        f"where {free / GB:.3g} GB are free; make room, or set {hub.cache_variable()} to a larger disk"
    )


def outlook(size: Size, config: Config) -> list[str]:
    """Return three lines that say what a long run trains, how long it takes, and what it needs.

    The list is empty for a run of less than an hour. The text is safe to print on a terminal. It quotes some prompts,
    because nobody should find out after a day that the prompts were lines of JSON.
    """
    seconds = long_run_seconds(size, config)
    if seconds is None:
        return []
    disk = disk_needs(size, config) + estimate.embedding_bytes(size, config)
    bytes_by_place = estimate.needs(size, config, distributed.processes.world_size()) | {"the disk": disk}
    needs = ", ".join(f"{bytes_ / GB:.3g} GB on {place}" for place, bytes_ in bytes_by_place.items())
    validation = "; validation comes on top, first before step 1: hours for a large model" if config.probe_every else ""
    return [
        f"trains: a {config.method} student of {visible(config.teacher)} on {_describe_prompts(size, config)}",
        f"takes:  about {duration(seconds)} on {config.device}, after loading and encoding prompts{validation}",
        f"needs:  about {needs}",
    ]


def _describe_prompts(size: Size, config: Config) -> str:
    """Describe a run's prompts: how many, how long, and how often each is used. Quote the first few of a file."""
    updates_per_step = 1 + config.plan().fits  # the student's and the critic's
    draws = config.generator_steps * updates_per_step * config.batch
    if config.prompts:
        prompts = estimate.read_prompts(config.prompts)
        examples = map(_shortened, prompts[:SHOWN_PROMPTS])
        return visible(f"{summary(prompts, draws)}; first ones in {config.prompts}: {' | '.join(examples)}")

    def fits_encoders(caption: str) -> bool:
        return not any(limit.cuts(caption) for limit in size.token_limits)

    description = "prompts"
    if size.domain == "open":  # not one of pdmd's toy worlds
        built_in_prompts = captions.compose(config.prompt_count, config.seed, size.frames > 1, fits_encoders)
        description = summary(built_in_prompts, draws)
    return f"pdmd's own {description} (for yours: --set prompts=FILE)"


def _shortened(prompt: str) -> str:
    return prompt if len(prompt) <= SHOWN_CHARACTERS else f"{prompt[:SHOWN_CHARACTERS]}..."


def share_of_memory(size: Size, config: Config, processes: int, room: Room) -> float:
    """Return the share of the usable memory that a run would take on its fullest device. Above 1, it does not fit."""
    needed = estimate.needs(size, config, processes)
    return max(needed[device] / max(1, room(device, processes)) for device in needed)


def settings_that_save(size: Size, config: Config, processes: int, room: Room, resumed: bool = False) -> dict[str, Any]:
    """Return settings that save memory, such as {"dtype": "bfloat16", "checkpointing": True}.

    The SAVINGS are tried in order, and each is kept if it helps, until the run fits. The run may still be too large
    with all of them. A `resumed` run may change only the settings in ON_RESUME.
    """
    samples_per_process = max(1, config.batch * config.context // processes)
    savings = SAVINGS | {"accumulate": samples_per_process}  # one sample in each micro-batch
    changes: dict[str, Any] = {}
    share = share_of_memory(size, config, processes, room)
    for key, value in savings.items():
        if share <= 1:
            break
        if resumed and key not in ON_RESUME:
            continue
        candidate = replace(config, **changes, **{key: value})
        new_share = share_of_memory(size, candidate, processes, room)
        if new_share < share:
            share = new_share
            changes[key] = value
            if key == "fake":  # the critic becomes an adapter, which needs a higher learning rate
                changes["fake_lr"] = ADAPTER_RATE * config.fake_lr
    return changes


def largest_micro_batch(size: Size, config: Config, processes: int, usable: float) -> int:
    """Return the largest micro-batch with which training steps and sampling take at most `usable` bytes.

    The micro-batch divides a process's share of the batch evenly. It is 1 if nothing larger fits.
    """
    samples_per_process = replace(config, accumulate=1).rows_at_once(processes)
    for accumulate in range(1, samples_per_process):
        needed = estimate.memory_by_activity(size, replace(config, accumulate=accumulate), processes)
        if samples_per_process % accumulate == 0 and max(needed[estimate.STEP], needed[estimate.SAMPLING]) <= usable:
            return samples_per_process // accumulate
    return 1


def processes_that_fit(size: Size, config: Config, processes: int, room: Room) -> int | None:
    """Return the smallest number of processes on which a run fits, or None if there is no such number.

    The candidates are `processes`, and the larger powers of two up to 1024.
    """
    powers_of_two = [2**k for k in range(1, 11) if 2**k > processes]
    for count in (processes, *powers_of_two):
        groups = count // config.context  # each group of `context` processes works on the same samples
        splits_evenly = count % config.context == 0 and config.batch % groups == 0
        if splits_evenly and share_of_memory(size, config, count, room) <= 1:
            return count
    return None


def as_options(settings: Mapping[str, Any]) -> str:
    """Return settings as options of a command, such as "--set dtype=bfloat16 --set offload=true"."""
    return " ".join(f"--set {key}={str(value).lower()}" for key, value in settings.items())


def what_would_fit(size: Size, config: Config, processes: int, local_processes: int, resumed: bool = False) -> str:
    """Return a clause that says how to make a run fit this machine. It tries settings first, then more processes.

    `local_processes` is the number of the run's `processes` that are on this machine.
    """
    on_gpu = config.device.startswith("cuda")

    def room_here(device: str, count: int) -> float:
        """Return the bytes that each process would have here, if the run had `count` processes."""
        if count == processes:  # the run as it was started
            return room(device, local_processes)
        most_on_this_machine = max(1, torch.cuda.device_count()) if on_gpu else count
        # The processes on one machine share its host memory. Any processes beyond its GPUs would run elsewhere.
        return room(device, min(count, most_on_this_machine))

    changes = settings_that_save(size, config, processes, room_here, resumed)
    config = replace(config, **changes)
    count = processes_that_fit(size, config, processes, room_here)
    if count is None:
        return "no settings and no number of processes would make it fit"
    options = as_options(changes)
    if count == processes:
        needed = estimate.needs(size, config, processes)[config.device]
        return f"it would fit, at {needed / GB:.3g} GB, with {options}"

    where = f"on {count} GPUs" if on_gpu else f"over {count} processes"
    if "TORCHELASTIC_RUN_ID" in os.environ:  # under torchrun, --processes has no effect
        return f"it would fit {where}, with {options or 'these settings'}: let torchrun start {count}"
    if options:
        return f"it would fit {where}, with {options} --processes {count}"
    return f"it would fit {where}, with --processes {count}"


def requirements(size: Size, config: Config, processes: int) -> dict[str, Any]:
    """Return what a run needs on `processes` GPUs, as the JSON of a dry run.

    memory_bytes, host_memory_bytes  the peak memory of each GPU, and the host memory of each process
    moments                          each GPU's memory during each activity, such as a training step or saving
    disk_bytes                       the disk space of checkpoints and students
    embedding_bytes, download_bytes  the disk space of the encoded prompts, and of the teacher's download
    step_flops                       the FLOPs of a training step
    on                               for each kind of GPU: whether the run fits, the largest micro-batch, the time and
                                     the cost. "dollars" is None if the GPU's price is not known
    """
    config = replace(config, device="cuda")
    gpus, utilisation = read_gpus()
    flops, peak = estimate.step_flops(size, config), estimate.peak(size, config, processes)
    by_gpu = {}
    for gpu in gpus:
        step_seconds = flops / (gpu.speed(config.dtype, utilisation) * _busy_processes(config, processes))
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
        "on": by_gpu,
    }


def dry_run(size: Size, config: Config, processes: int, resumed: bool = False) -> str:
    """Return the text of `pdmd train --dry-run`: memory, time and cost on each kind of GPU, and what to change.

    A `resumed` run is offered only settings that it may change.
    """
    config = replace(config, device="cuda")
    gpus, utilisation = read_gpus()
    needed = requirements(size, config, processes)
    lines = [
        *_memory_and_disk_table(size, config, processes, needed),
        "",
        *_describe_step(config, needed["step_flops"]),
        "",
        *_gpu_table(config, gpus, utilisation, needed),
        *_suggestions(size, config, processes, typical_gpu(gpus), needed, resumed),
    ]
    if processes > 1:
        lines += ["", processes_advice(processes)]
    if config.teacher in HUB_IDS:
        lines += ["", "To train, leave out --dry-run and set --device cuda"]
    return "\n".join(lines)


def _memory_and_disk_table(size: Size, config: Config, processes: int, needed: Mapping[str, Any]) -> list[str]:
    """Return the lines on GPU memory, host memory and disk space."""
    where = "the GPU" if processes == 1 else f"each of {processes} GPUs"
    lines = [f"{f'GB of memory on {where}, at most':56}{needed['memory_bytes'] / GB:7.1f}"]
    for activity, bytes_ in _largest_first(needed["moments"]):
        lines.append(f"  {ACTIVITY_LABELS.get(activity, activity):54}{bytes_ / GB:7.1f}")
        if activity == estimate.STEP:
            for part, part_bytes in _largest_first(estimate.step_memory(size, config, processes)):
                lines.append(f"    {part:52}{part_bytes / GB:7.1f}")

    lines.append(f"{'GB of host memory for each GPU, about':56}{needed['host_memory_bytes'] / GB:7.1f}")

    on_disk = {label: needed[key] for key, label in DISK_LABELS.items()}
    lines.append(f"{'GB on the disk, at most':56}{sum(on_disk.values()) / GB:7.1f}")
    lines += [f"  {label:54}{bytes_ / GB:7.1f}" for label, bytes_ in _largest_first(on_disk)]
    return lines


def _describe_step(config: Config, flops: float) -> list[str]:
    plan = config.plan()
    if plan.has_fake:
        updates = f"{plan.fits} critic updates (fits={plan.fits}) and one student update, each"
    else:
        updates = "one update"
    lines = [
        f"A training step has {updates} on {config.batch} samples (batch={config.batch}): {flops / 1e12:,.0f} TFLOP"
    ]
    if updates_by_stage := updates_in_words(config):
        lines.append(f"That is the mean over the updates: {updates_by_stage}")
    return lines


def _gpu_table(config: Config, gpus: list[GPU], utilisation: float, needed: Mapping[str, Any]) -> list[str]:
    all_steps = f"{config.generator_steps:,} steps"
    lines = [f"{'':9}{'enough memory':>15}{'a step':>10}{all_steps:>14}{'GPU hours':>12}{'dollars':>10}"]
    for gpu in gpus:
        on_gpu = needed["on"][gpu.name]
        enough_memory = "yes" if needed["memory_bytes"] <= gpu.room else "no"
        step_time = duration(on_gpu["step_seconds"])
        run_time = duration(config.generator_steps * on_gpu["step_seconds"])
        hours = on_gpu["gpu_hours"]
        cost = "-" if on_gpu["dollars"] is None else f"{on_gpu['dollars']:,.0f}"
        lines.append(f"{gpu.name:9}{enough_memory:>15}{step_time:>10}{run_time:>14}{hours:>12,.0f}{cost:>10}")
    lines.append(f"This assumes {100 * utilisation:.0f} % of each GPU's peak speed. To edit speeds and prices: {GPUS}")
    return lines


def _suggestions(
    size: Size, config: Config, processes: int, typical: GPU, needed: Mapping[str, Any], resumed: bool
) -> list[str]:
    """Return up to three sections of options: to fit the `typical` GPU, to keep a GPU busier, and to save money.

    `typical` is the GPU of median memory in gpus.toml.
    """
    lines = []
    if needed["memory_bytes"] > typical.room:
        options = _options_that_fit(size, config, processes, typical, resumed)
        lines += _section(f"To fit GPUs of {typical.memory:.0f} GB, add one of these lines:", options)

    if options := _larger_micro_batches(size, config, processes, needed["on"]):
        title = f"Samples run {config.rows_at_once(processes)} at a time. To keep a GPU busier, add its line:"
        lines += _section(title, options)

    hours = needed["on"][typical.name]["gpu_hours"]
    options = _cheaper_options(size, config, processes, typical, hours, resumed)
    if options and hours > CHEAP_GPU_HOURS:
        which = "All but bfloat16" if config.dtype == "float32" else "Each"
        title = f"To make it cheaper on {typical.name}s, add any of these. {which} may cost quality:"
        lines += _section(title, options)
    return lines


def processes_advice(processes: int) -> str:
    """Return the line that says how to train on as many GPUs as a dry run was asked about."""
    return f"To train on {processes} GPUs, use --processes {processes} in place of --gpus"


def _largest_first(sizes: dict[str, float]) -> list[tuple[str, float]]:
    """Return the (name, bytes) pairs that are not zero, from the largest to the smallest."""
    return sorted(((name, size) for name, size in sizes.items() if size), key=lambda item: -item[1])


def _section(title: str, options: dict[str, str]) -> list[str]:
    """Return a blank line, the title, and a line for each option. `options` maps each option to its effect."""
    width = max(map(len, options), default=0)
    return ["", title, *(f"  {option:{width}}  {effect}" for option, effect in options.items())]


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
        """Return a number that is proportional to a step's time: its FLOPs over the GPU's peak in its dtype."""
        return estimate.step_flops(size, config) / float(getattr(gpu, config.dtype))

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
