"""Advises the user before a training run starts: whether it fits this machine, how long it takes, and what would fit.

The functions take the teacher's `Size`, which has its counts of parameters, activations and FLOPs, and the run's
`Config`. They compare the run's estimated needs with the "room", the bytes of memory or disk that it can use.

An estimate may be wrong. So the `check` functions return a warning if the run probably does not fit, and refuse it only
if even a lower bound does not fit. Two further functions, `fits_all_experts` and `should_keep_attention`, say whether
spare memory can buy speed. An "expert" is one of a teacher's networks, if it has several for different noise levels.
"""

import math
import os
from dataclasses import replace
from pathlib import Path

import torch

from pdmd import distributed
from pdmd.config import Config
from pdmd.domains import captions
from pdmd.errors import UserError, visible
from pdmd.io.network import hub
from pdmd.io.prompt_files.prompt_summary import summary
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.public_students import student_of
from pdmd.teachers.sources.published import HUB_IDS
from pdmd.train.data.long_lists import training_subset
from pdmd.train.memory import estimate
from pdmd.train.memory.fitting import as_options, processes_that_fit, settings_that_save
from pdmd.train.memory.machine import (
    GB,
    GPUS_PER_MACHINE,
    HOUR,
    SHORT_RUN_FLOPS,
    disk_of,
    disk_room,
    duration,
    room,
    speed,
)
from pdmd.train.memory.sizes import Size
from pdmd.train.saved_state.retention import snapshot_steps

#: MIN_SAVING is the share of a step's FLOPs that the setting `keep_attention` must save to be worth its memory.
#: SAFE_SHARE is the share of the memory that may be filled to gain speed, since the estimate can be a fifth too low.
MIN_SAVING, SAFE_SHARE = 0.03, 0.8
#: Beside its `keep` checkpoints, a run holds a timed checkpoint, and writes a new one before it deletes any.
EXTRA_CHECKPOINTS = 2
#: How many prompts are shown, and how much of each.
SHOWN_PROMPTS, SHOWN_CHARACTERS = 3, 60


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
                f"are free; {remedy} (docs/gpus.md)"
            )
            if lower_bounds[device] > free_bytes:
                raise UserError(message)
            return message
    return None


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
    if on_gpu and count > max(GPUS_PER_MACHINE, torch.cuda.device_count()):
        return f"it would fit {where}, with {options or 'these settings'}: {on_several_machines(count)}"
    if options:
        return f"it would fit {where}, with {options} --processes {count}"
    return f"it would fit {where}, with --processes {count}"


def on_several_machines(gpus: int) -> str:
    """Return a clause that says how to start a run on more GPUs than one machine has."""
    per_machine = math.gcd(gpus, GPUS_PER_MACHINE)  # torchrun starts equally many processes on each machine
    machines = gpus // per_machine
    return (
        f"start it on each of {machines} machines with torchrun --nnodes {machines} --nproc-per-node {per_machine} "
        "... -m pdmd train"
    )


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
        f"{config.keep + EXTRA_CHECKPOINTS} checkpoints of {checkpoint / GB:.3g} GB at a time, and the students"
    )
    if disk_needs(size, replace(config, keep=1)) <= free:
        return f"{message}; make room, or add --set keep=1"
    message += "; make room, or name another disk with --out"
    # Refuse only a run that certainly does not fit. So this lower bound leaves out two things:
    # - the user's LoRA for the teacher, which is saved with a LoRA student, but whose size is only an estimate;
    # - the timed checkpoint, which a run gives up on a full disk.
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
    students += len(snapshot_steps(config))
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
    seconds = flops / (speed(config.device, config.dtype) * busy_processes(config, processes))
    return seconds if seconds >= HOUR else None


def busy_processes(config: Config, processes: int) -> int:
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
    processes = distributed.processes.world_size()
    bytes_by_place = estimate.needs(size, config, processes) | {"the disk": disk}
    needs = ", ".join(f"{bytes_ / GB:.3g} GB on {place}" for place, bytes_ in bytes_by_place.items())
    validation = ""
    if share := estimate.validation_share(size, config, processes):
        validation = f"; validation comes on top, about {100 * share:.0f} %, and begins before step 1"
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
        prompts = training_subset(estimate.read_prompts(config.prompts), config)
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
