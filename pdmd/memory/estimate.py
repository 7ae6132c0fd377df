"""What a training run needs, computed before anything is loaded: memory, and arithmetic. docs/teachers.md."""

from __future__ import annotations

import dataclasses
from functools import cache
from pathlib import Path

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.memory.machine import GB as GB
from pdmd.memory.passes import passes
from pdmd.memory.sizes import Size
from pdmd.prompt_files.prompt_file import read_rows
from pdmd.teachers import expert_at
from pdmd.teachers.runtime.embeddings import IN_MEMORY

#: Bytes for each pixel of a clip while a health check looks at it: itself as the device made it and as bytes.
CLIP = 6
#: Bytes of a parameter in training: float32 itself, its gradient, AdamW's two moments.
TRAINED = 16
#: What AdamW makes on the way, in bytes a parameter: on one GPU, and if several share the weights. By tests/simulation.
STEPPING = {True: 4, False: 10}
#: What a backward pass keeps of a block, and makes on the way, in bytes a token: so much times the width of the stream,
#: and times the width of the feed-forward layer. Measured: tests/memory/test_memory.py.
KEPT = {"bfloat16": (58, 6), "float32": (84, 14)}
#: What it keeps of every other block, if blocks are not computed again. By the dry run of Wan2.1.
STORED = {"bfloat16": (46, 4), "float32": (60, 8)}
#: What noise levels by token add to that, in bytes for each token and channel.
LEVELS = 68
#: What a forward pass without gradient makes on the way, as KEPT.
FORWARD = {"bfloat16": (15, 5), "float32": (30, 10)}
#: Latents, float32, of the samples that a process computes at a time: x_s, x0, x_t, T and F, the gradient, and so on.
LATENTS = 4
#: What the memory of a step is for.
FROZEN, POOL, ACTIVATIONS = "teacher: weights", "samples that later phases start from", "activations"
STUDENT, FAKE = "student: weights, gradient, optimiser", "helper network F: weights, gradient, optimiser"
AVERAGE, GATHERED = "student: averaged weights", "weights gathered to run"
#: The moments of a run.
STEP, SAMPLING, SAVING = "a training step", "sampling for the pool and the health checks", "saving"
ENCODING, DECODING = "encoding the prompts", "decoding the samples of a health check"
FIRST_FRAMES = "encoding first frames"


def experts_on_device(size: Size, config: Config) -> int:
    """How many of the teacher's experts one process keeps on its device: in each stage those that its adapters sit on,
    and the one for F's noise levels. The rest visits."""
    plan, counts = config.plan(), []
    for stage, phases in enumerate(plan.stages):
        levels = {plan.fake_level(stage)} | ({plan.level(phases[0].expert)} if config.student == "lora" else set())
        counts.append(len({expert_at(level, size.bounds) for level in levels}))
    return max(counts)


def trained_parameters(size: Size, config: Config) -> dict[str, int]:
    """Parameters of an expert of the student, and of F, if there is one: of the whole network, or of its adapter."""
    fake = size.parameters if config.fake == "full" else config.fake_rank * size.per_rank
    return {
        "student": size.parameters if config.student == "full" else config.student_rank * size.per_rank,
        "fake": fake if config.plan().has_fake else 0,
    }


def fake_count(size: Size, config: Config) -> int:
    """How many networks F has at most: one for each of the teacher's experts that answers in a stage."""
    plan, bounds = config.plan(), size.bounds if config.fake_experts else ()
    return max(len(plan.fake_levels(stage, bounds)) for stage in range(len(plan.stages)))


def parts(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Bytes on each of so many devices at the peak of a step, by what they are for."""
    plan, alone, weight = config.plan(), processes == 1, bytes_per_weight(config)
    later, rows, tokens = max(plan.experts), config.rows_at_once(processes), size.tokens / config.context
    count = trained_parameters(size, config)
    whole = {"student": config.student == "full", "fake": config.fake == "full" and plan.has_fake}
    # Of several processes, networks are shared out; what runs comes together: a block and the next, or an adapter.
    together = sum(8 * (2 * size.block if whole[role] else count[role]) for role in whole)
    waiting = 0 if alone else 4 * later * count["student"]  # alone, experts that are not in training are on the CPU
    kept, stored = (
        rows * tokens * (stream * size.width + feed * size.feed)
        for stream, feed in (KEPT[config.dtype], STORED[config.dtype])
    )
    steps = max(phase.steps if phase.full_graph else 1 for phase in plan.phases)
    if config.checkpointing:  # the inputs of all blocks; one block at a time is computed again
        inputs = steps * rows * tokens * size.width * weight * size.blocks
        attention = inputs if keeps_attention(config) else 0  # as large as a block's input, and never offloaded
        graph, cast = kept + attention + (0 if config.offload else inputs), size.block
    else:
        graph, cast = 0 if config.offload else steps * (kept + stored * (size.blocks - 1)), size.parameters
    casts = 2 * cast if any(whole.values()) and weight == 2 else 0  # of weights in training
    if not alone:
        experts = (len(size.bounds) + 1) / processes
    elif size.bounds and not (config.checkpointing or config.offload):
        experts = 2  # autograd keeps the weights of both until the backward pass
    else:
        experts = experts_on_device(size, config)
    latents = 4 * size.latent * (2 * config.batch + LATENTS * rows)
    embeddings = 4 * size.prompt * (config.batch + 3 * rows)
    gathered = 0 if alone else together + 2 * weight * size.block
    stepping = STEPPING[alone] * max(count.values()) / processes
    return {
        FROZEN: experts * expert_bytes(size, config),
        STUDENT: (TRAINED * count["student"] + waiting) / processes,
        AVERAGE: 4 * count["student"] / processes if plan.ema else 0,
        FAKE: TRAINED * fake_count(size, config) * count["fake"] / processes,
        GATHERED: gathered,
        POOL: 4 * size.latent * config.pool if later else 0,
        ACTIVATIONS: 4 * size.autoencoder
        + max(graph + casts + latents + embeddings + level_bytes(size, rows * tokens), stepping - gathered),
    }


def keeps_attention(config: Config) -> bool:
    """Whether blocks are recomputed without their self-attention. FlashAttention 3 is not one of torch's kernels."""
    return config.checkpointing and config.keep_attention and config.attention != "flash3"


def level_bytes(size: Size, tokens: float) -> float:
    """What the noise levels of these tokens take, if each token has its own; else 0."""
    return LEVELS * tokens * size.width if size.level_per_token else 0.0


def total(size: Size, config: Config, processes: int = 1) -> float:
    return sum(parts(size, config, processes).values())


def memory_by_stage(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Bytes on each of so many devices at each moment of a run. While prompts are encoded and samples decoded, the
    transformers wait on the CPU."""
    step, autoencoder = parts(size, config, processes), 4.0 * size.autoencoder
    guided = 2 * config.rows_at_once(processes) * size.tokens / config.context  # tokens, with and without the prompt
    stream, feed = FORWARD[config.dtype]
    forward = guided * (stream * size.width + feed * size.feed) + level_bytes(size, guided / 2)
    weights = sum(step.values()) - step[ACTIVATIONS]
    stages = {
        STEP: sum(step.values()),
        SAMPLING: weights + forward + autoencoder,
        SAVING: weights - step[GATHERED],
        ENCODING: size.encoder * (4.0 if config.device == "cpu" else 2.0) + autoencoder,
    }
    if config.probe_every:
        stages[DECODING] = size.decoding + autoencoder + step[STUDENT] + step[AVERAGE] + step[FAKE] + step[POOL]
    if size.first_frame:
        stages[FIRST_FRAMES] = size.first_frame + autoencoder
    return stages


def peak(size: Size, config: Config, processes: int = 1) -> float:
    """Bytes on each of so many devices at the moment that takes most."""
    return max(memory_by_stage(size, config, processes).values())


def on_cpu(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Bytes that each process keeps in the CPU's memory beside its device, by what they are for."""
    alone, expert, staying = processes == 1, expert_bytes(size, config), experts_on_device(size, config)
    elsewhere = len(size.bounds) + 1 - staying
    trained = 4 * max(config.plan().experts) * trained_parameters(size, config)["student"]
    onto, here = (parts(size, dataclasses.replace(config, offload=on), processes) for on in (False, config.offload))
    return {
        "networks that wait": alone * (elsewhere * expert + trained),
        "what a backward pass needs": onto[ACTIVATIONS] - here[ACTIVATIONS],
        "copies of experts that take turns": alone * (elsewhere > 0) * staying * expert,
        "embeddings": min(IN_MEMORY, 4 * size.prompt * count_prompts(config)) + 4 * size.prompt * config.batch,
        "a clip of a health check": CLIP * size.pixels if config.probe_every else 0.0,
    }


def bytes_per_weight(config: Config) -> int:
    """Bytes of a weight that no one trains."""
    return 2 if config.dtype == "bfloat16" else 4


def expert_bytes(size: Size, config: Config) -> int:
    """Bytes of one of the teacher's experts."""
    return bytes_per_weight(config) * size.parameters


def count_prompts(config: Config) -> int:
    """How many prompts a run trains on."""
    if not config.prompts:
        return config.prompt_count
    try:
        return len(read_prompts(config.prompts))
    except UserError:
        return 0  # reading them will tell why


@cache  # each estimate asks, and 100,000 prompts take seconds to read
def read_prompts(file: str) -> tuple[str, ...]:
    """The prompts of a file. Raises UserError if they cannot be read."""
    return tuple(row["text"] for _, row in read_rows(Path(file)))


def needs(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Bytes that each process takes at its peaks, by the memory that it takes them of: its device's, and the CPU's,
    into which a teacher is loaded whole, with its text encoder in bfloat16."""
    device, host = peak(size, config, processes), sum(on_cpu(size, config, processes).values())
    if config.device.startswith("cuda"):
        return {config.device: device, "cpu": max(host, loading(size, config) + 2 * size.encoder)}
    return {config.device: max(device + host, loading(size, config))}


def loading(size: Size, config: Config) -> float:
    """Bytes of all experts of a teacher, which are in the CPU's memory while it is loaded."""
    return expert_bytes(size, config) * (len(size.bounds) + 1)


def least_needs(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Bytes that no setting of a step saves, by the memory that they are in: a teacher when it is loaded, and on the
    device the weights, gradients and optimisers."""
    on_device = parts(size, config, processes)
    least = sum(on_device[name] for name in (FROZEN, STUDENT, AVERAGE, FAKE))
    whole = loading(size, config)
    return {config.device: least, "cpu": whole} if config.device != "cpu" else {"cpu": max(least, whole)}


def on_disk(size: Size, config: Config) -> tuple[float, float]:
    """Bytes of a checkpoint, and of the student's folder."""
    plan, count = config.plan(), trained_parameters(size, config)
    experts, lora = 4 * (1 + max(plan.experts)) * count["student"], config.student == "lora"
    adam_state = 8 * count["student"] + 12 * fake_count(size, config) * count["fake"]
    average = 4 * count["student"] if plan.ema else 0
    pool = 4 * size.latent * config.pool if max(plan.experts) else 0
    # Adapters are written in the names of two programs; whole networks come with the other parts of their pipeline.
    student = 2 * experts if lora else experts + 2 * size.encoder + 4 * size.autoencoder
    return experts + adam_state + average + pool, student


def step_flops(size: Size, config: Config) -> float:
    """Floating-point operations of a training step, on average over the phases.

    A forward pass takes 2 for each weight and token, and attention 4 for each pair of tokens and channel. The gradient
    of the input takes as many again, and so does that of the weights; of attention it takes twice as many.
    """
    each = passes(config)
    linear, attention = 2.0 * size.per_token * size.tokens, 4.0 * size.tokens**2 * size.width * size.blocks
    forward = linear + attention
    recomputed = linear if keeps_attention(config) else config.checkpointing * forward

    def backward(whole: bool) -> float:
        return linear * (1 + whole) + 2 * attention + recomputed

    student, fake = backward(config.student == "full"), backward(config.fake == "full")
    return config.batch * (each.forward * forward + each.student_backward * student + each.fake_backward * fake)
