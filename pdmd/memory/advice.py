"""What a run says before it starts: whether it fits, how long it takes, and what would fit or be cheaper.

`check` and `outlook` look at this machine, `dry_run` at the GPUs of gpus.toml.
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch

from pdmd import distributed
from pdmd.config import ADAPTER_RATE, Config
from pdmd.domains import captions
from pdmd.errors import UserError, visible
from pdmd.io.files import relative_path
from pdmd.memory import estimate
from pdmd.memory.machine import FEW, GB, GPU, GPUS, HOUR, disk_room, duration, read_gpus, room, speed
from pdmd.memory.passes import updates_in_words
from pdmd.memory.sizes import Size
from pdmd.prompt_files.prompt_summary import summary
from pdmd.teachers.sources.names import HUB_ID
from pdmd.teachers.sources.published import FREE_STUDENTS, HUB_IDS

#: What saves memory, in the order in which it is offered; a batch in as many parts as it has rows.
SAVINGS: dict[str, Any] = {
    "dtype": "bfloat16",
    "checkpointing": True,
    "accumulate": None,
    "student": "lora",
    "fake": "lora",
    "offload": True,
}
#: Runs of fewer GPU hours are cheap enough.
LONG = 24.0
#: A smaller batch, as in the default recipe, and fewer updates of F, as for `sprites`.
BATCH, FITS = 16, 1
#: A run keeps attention's output if that saves this share of its work, and if it then needs at most this share of the
#: memory. The estimate of memory can be a fifth too low.
LEAST_SAVING, SAFE_SHARE = 0.03, 0.8
#: How many prompts are shown, and how much of each.
SHOWN, LETTERS = 3, 60

#: (device, number of processes) -> the bytes of the device's memory that each process can have.
Room = Callable[[str, int], float]


def check(size: Size, config: Config) -> str | None:
    """A warning that says what would fit, if a run is likely to need more than its device or the CPU's memory has.

    Raises UserError if it cannot fit: if its weights, gradients and optimisers alone need more.
    """
    processes, local = distributed.processes.world_size(), int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    least = estimate.least_needs(size, config, processes)
    for device, needed in estimate.needs(size, config, processes).items():
        free_bytes = room(device, local)
        if needed > free_bytes:
            message = (
                f"{config.teacher} needs about {needed / GB:.3g} GB on device {device}, where {free_bytes / GB:.3g} GB "
                f"are free; {what_would_fit(size, config, processes, local)} (docs/teachers.md)"
            )
            if least[device] > free_bytes:
                raise UserError(message)
            return message
    return None


def check_disk(size: Size, config: Config, folder: Path) -> str | None:
    """A warning if a run is likely to need more than the disk of its folder has free. Raises UserError if it does not
    fit with one checkpoint either."""
    free, needed, (checkpoint, _) = disk_room(folder), disk_needs(size, config), estimate.on_disk(size, config)
    if needed <= free:
        return None
    message = (
        f"the run needs about {needed / GB:.3g} GB on the disk of {folder}, where {free / GB:.3g} GB are free: "
        f"{config.keep + 1} checkpoints of {checkpoint / GB:.3g} GB at a time, and the student"
    )
    if disk_needs(size, replace(config, keep=1)) > free:
        raise UserError(f"{message}; make room, or name another disk with --out")
    return f"{message}; make room, or add --set keep=1"


def disk_needs(size: Size, config: Config) -> float:
    """Bytes that a run takes of the disk: the newest checkpoint is there before the oldest goes, and so is the best
    student."""
    checkpoint, student = estimate.on_disk(size, config)
    return (config.keep + 1) * checkpoint + (2 if config.probe_every else 1) * student


def holds_all(size: Size, config: Config) -> bool:
    """Whether a GPU has room for all experts of the teacher at once, beside what a step takes."""
    if not size.bounds or not config.device.startswith("cuda"):
        return False
    others = len(size.bounds) + 1 - estimate.experts_on_device(size, config)
    return estimate.total(size, config) + others * estimate.expert_bytes(size, config) <= room(config.device, 1)


def should_keep_attention(size: Size, config: Config) -> bool:
    """Whether `keep_attention` saves enough work, and leaves enough of this machine's memory free."""
    keeping = replace(config, keep_attention=True)
    local = int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    needed = estimate.needs(size, keeping, distributed.processes.world_size())[config.device]
    saving = 1 - estimate.step_flops(size, keeping) / estimate.step_flops(size, config)
    return saving >= LEAST_SAVING and needed <= SAFE_SHARE * room(config.device, local)


def long_run_seconds(size: Size, config: Config) -> float | None:
    """How long the steps of a run take on this machine; None if that is less than an hour."""
    flops = config.generator_steps * estimate.step_flops(size, config)
    if flops < FEW:
        return None
    seconds = flops / (speed(config.device, config.dtype) * distributed.processes.world_size())
    return seconds if seconds >= HOUR else None


def free_student(config: Config) -> str | None:
    """A line that names a published student of the teacher, unless the run distils the user's own fine-tune."""
    student = FREE_STUDENTS.get(HUB_IDS.get(config.teacher, config.teacher))
    if not student or config.teacher_lora or config.start_from:
        return None
    return f"Before you pay for a run, try this base's free student: {student}"


def check_download(size: Size, config: Config) -> str | None:
    """A warning if the disk of the hub's cache has too little room for a teacher that is not downloaded yet."""
    from huggingface_hub import constants

    if not HUB_ID.fullmatch(config.teacher) or Path(config.teacher).exists():
        return None
    cache = Path(constants.HF_HUB_CACHE)
    blobs = cache.glob(f"models--{config.teacher.replace('/', '--')}/blobs/*")
    least = 2 * (size.parameters * (len(size.bounds) + 1) + size.encoder + size.autoencoder)  # all in bfloat16
    missing, free = least - sum(blob.stat().st_size for blob in blobs), disk_room(cache / "blobs")
    if 2 * missing <= free:
        return None
    return (
        f"downloading {config.teacher} takes {missing / GB:.3g} GB, or twice that for float32 files, in {cache}, where "
        f"{free / GB:.3g} GB are free; make room, or set HF_HOME to a larger disk"
    )


def outlook(size: Size, config: Config) -> list[str]:
    """Three lines about a run of more than an hour, with text that is safe for a terminal; none about a shorter one.
    Nobody should find out after a day that the prompts were lines of JSON."""
    if (seconds := long_run_seconds(size, config)) is None:
        return []
    memory = estimate.needs(size, config, distributed.processes.world_size()) | {"the disk": disk_needs(size, config)}
    checks = (
        "; health checks come on top, the first before step 1: hours for a large model" if config.probe_every else ""
    )
    return [
        f"trains: a {config.method} student of {visible(config.teacher)} on {_prompts(size, config)}",
        f"takes:  about {duration(seconds)} on {config.device}, after loading and encoding prompts{checks}",
        f"needs:  about {', '.join(f'{bytes_ / GB:.3g} GB on {place}' for place, bytes_ in memory.items())}",
    ]


def _prompts(size: Size, config: Config) -> str:
    """Which prompts a run trains on: how many, how long, and how often each is used. Of a file also the first ones."""
    draws = config.generator_steps * (1 + config.plan().fits) * config.batch
    if config.prompts:
        prompts = estimate.read_prompts(config.prompts)
        first = (text if len(text) <= LETTERS else f"{text[:LETTERS]}..." for text in prompts[:SHOWN])
        return visible(f"{summary(prompts, draws)}; first ones in {config.prompts}: {' | '.join(first)}")
    own = "prompts"
    if size.domain == "open":
        own = summary(captions.compose(config.prompt_count, config.seed, size.frames > 1), draws)
    return f"pdmd's own {own} (for yours: --set prompts=FILE)"


def share_of_memory(size: Size, config: Config, processes: int, room: Room) -> float:
    """What a run would take of the memory that is shortest, in parts of what can be had; at most 1 where it fits."""
    needed = estimate.needs(size, config, processes)
    return max(needed[device] / max(1, room(device, processes)) for device in needed)


def settings_that_save(size: Size, config: Config, processes: int, room: Room) -> dict[str, Any]:
    """Settings that save of the memory that is shortest, until the run fits or there are no more."""
    changed: dict[str, Any] = {}
    least = share_of_memory(size, config, processes, room)
    for key, value in (SAVINGS | {"accumulate": config.batch * config.context // processes}).items():
        other = replace(config, **changed, **{key: value})
        if least > 1 and (less := share_of_memory(size, other, processes, room)) < least:
            least = less
            changed |= {key: value} | ({"fake_lr": ADAPTER_RATE * config.fake_lr} if key == "fake" else {})
    return changed


def processes_that_fit(size: Size, config: Config, processes: int, room: Room) -> int | None:
    """The number of processes over which a run fits, at least as many as given; None if it does not."""
    for many in (processes, *(2**k for k in range(1, 11) if 2**k > processes)):
        shared = many % config.context == 0 and config.batch % (many // config.context) == 0
        if shared and share_of_memory(size, config, many, room) <= 1:
            return many
    return None


def as_options(settings: Mapping[str, Any]) -> str:
    """Settings as one adds them to a command."""
    return " ".join(f"--set {key}={str(value).lower()}" for key, value in settings.items())


def what_would_fit(size: Size, config: Config, processes: int, local: int) -> str:
    """What to set so that a run fits this machine: settings first, then more processes."""

    def of_this_machine(device: str, many: int) -> float:
        gpus = max(1, torch.cuda.device_count()) if config.device.startswith("cuda") else many
        return room(device, local if many == processes else min(many, gpus))

    changed = settings_that_save(size, config, processes, of_this_machine)
    config = replace(config, **changed)
    many = processes_that_fit(size, config, processes, of_this_machine)
    if many is None:
        return "no settings and no number of processes would make it fit"
    if many > processes:
        return f"it would fit over {many} processes, by torchrun, with {as_options(changed) or 'the same settings'}"
    needed = estimate.needs(size, config, processes)[config.device]
    return f"it would fit, at {needed / GB:.3g} GB, with {as_options(changed)}"


def figures(size: Size, config: Config, processes: int) -> dict[str, Any]:
    """What a run needs, for programs: the most memory on each of `processes` GPUs and that of each moment, the disk,
    the operations of a training step, and time and cost on each kind of GPU (dollars: None if the price is not
    known)."""
    config, (gpus, utilisation) = replace(config, device="cuda"), read_gpus()
    flops, most, on = estimate.step_flops(size, config), estimate.peak(size, config, processes), {}
    for gpu in gpus:
        step = flops / (getattr(gpu, config.dtype) * 1e12 * utilisation * processes)
        hours = config.generator_steps * step * processes / HOUR
        dollars = None if gpu.price is None else hours * gpu.price
        on[gpu.name] = {"enough_memory": most <= gpu.room, "step_seconds": step, "gpu_hours": hours, "dollars": dollars}
    return {
        "teacher": config.teacher,
        "gpus": processes,
        "memory_bytes": most,
        "moments": estimate.memory_by_stage(size, config, processes),
        "disk_bytes": disk_needs(size, config),
        "step_flops": flops,
        "on": on,
    }


def dry_run(size: Size, config: Config, processes: int) -> str:
    """What `pdmd train --dry-run` prints: memory, time and cost on each kind of GPU, and what to change."""
    config = replace(config, device="cuda")
    gpus, utilisation = read_gpus()
    needed = figures(size, config, processes)
    flops, most = needed["step_flops"], needed["memory_bytes"]
    each, plan = "the GPU" if processes == 1 else f"each of {processes} GPUs", config.plan()
    updates = (
        f"{plan.fits} updates of F (fits={plan.fits}) and one of the student, each" if plan.has_fake else "one update"
    )
    shares = updates_in_words(config)
    lines = [f"{f'GB of memory on {each}, at most':56}{most / GB:7.1f}"]
    for moment, taken in _largest_first(needed["moments"]):
        lines.append(f"  {moment:54}{taken / GB:7.1f}")
        if moment == estimate.STEP:
            of_step = _largest_first(estimate.parts(size, config, processes))
            lines += [f"    {what:52}{x / GB:7.1f}" for what, x in of_step]
    lines += [
        f"{'GB on the disk':56}{needed['disk_bytes'] / GB:7.1f}",
        "",
        f"A training step has {updates} on {config.batch} samples (batch={config.batch}): {flops / 1e12:,.0f} TFLOP",
        *([f"That is the mean over the updates: {shares}"] if shares else []),
        "",
        f"{'':9}{'enough memory':>15}{'a step':>10}{f'{config.generator_steps:,} steps':>14}"
        f"{'GPU hours':>12}{'dollars':>10}",
    ]
    hours = dict[GPU, float]()
    for gpu in gpus:
        step, hours[gpu], dollars = (needed["on"][gpu.name][key] for key in ("step_seconds", "gpu_hours", "dollars"))
        whole, cost = config.generator_steps * step, "-" if dollars is None else f"{dollars:,.0f}"
        enough_memory = "yes" if most <= gpu.room else "no"
        lines.append(
            f"{gpu.name:9}{enough_memory:>15}{duration(step):>10}{duration(whole):>14}{hours[gpu]:>12,.0f}{cost:>10}"
        )
    source = relative_path(GPUS)
    lines.append(
        f"This assumes {100 * utilisation:.0f} % of each GPU's peak speed. To edit speeds and prices: {source}"
    )
    usual = sorted(gpus, key=lambda gpu: gpu.memory)[len(gpus) // 2]
    if most > usual.room:
        options = _to_fit(size, config, processes, usual)
        lines += _section(f"To fit GPUs of {usual.memory:.0f} GB, add one of these lines:", options)
    if hours[usual] > LONG and (options := _cheaper(size, config, processes, usual, hours[usual])):
        which = "All but bfloat16" if config.dtype == "float32" else "Each"
        title = f"To make it cheaper on {usual.name}s, add any of these. {which} may cost quality:"
        lines += _section(title, options)
    if processes > 1:
        lines += ["", many_gpus(processes)]
    if config.teacher in HUB_IDS:
        lines += ["", f"To train, leave out --dry-run and set --teacher {HUB_IDS[config.teacher]} --device cuda"]
    return "\n".join(lines)


def many_gpus(processes: int) -> str:
    return f"To train on {processes} GPUs, use --processes {processes} in place of --gpus"


def _largest_first(sizes: dict[str, float]) -> list[tuple[str, float]]:
    return sorted(((name, size) for name, size in sizes.items() if size), key=lambda item: -item[1])


def _section(title: str, options: dict[str, str]) -> list[str]:
    """Lines that say what to add to the command, and what it does."""
    width = max(map(len, options), default=0)
    return ["", title, *(f"  {option:{width}}  {effect}" for option, effect in options.items())]


def _to_fit(size: Size, config: Config, processes: int, gpu: GPU) -> dict[str, str]:
    """Options with which a run fits a GPU that is too small for it -> the memory that it then takes: more GPUs, and
    other settings."""

    def of_gpu(device: str, many: int) -> float:
        return gpu.room if device == "cuda" else math.inf

    settings = settings_that_save(size, config, processes, of_gpu)
    options = {}
    for changed, least in ({}, 2 * processes), (settings, processes):
        other = replace(config, **changed)
        if (changed or least > processes) and (many := processes_that_fit(size, other, least, of_gpu)):
            option = [f"--gpus {many}"] * (many > processes) + [as_options(changed)] * bool(changed)
            options[" ".join(option)] = f"{estimate.peak(size, other, many) / GB:.0f} GB{' on each GPU' * (many > 1)}"
    return options


def _cheaper(size: Size, config: Config, processes: int, gpu: GPU, hours: float) -> dict[str, str]:
    """Settings that make a run cheaper -> the GPU hours that it then takes, instead of `hours`."""

    def cost(config: Config) -> float:
        return estimate.step_flops(size, config) / float(getattr(gpu, config.dtype))

    settings: dict[str, Any] = {"dtype": "bfloat16", "batch": max(BATCH, processes), "fits": FITS, "reuse_sample": True}
    options = {}
    for key, value in settings.items():
        if (share := cost(replace(config, **{key: value})) / cost(config)) < 1:
            options[as_options({key: value})] = f"{share * hours:,.0f} GPU hours"
    return options
