"""The memory, disk space and FLOPs of a training run, computed before anything is loaded. See docs/teachers.md."""

from __future__ import annotations

import dataclasses
import math
import re
from contextlib import suppress
from functools import cache
from pathlib import Path

from safetensors import SafetensorError, safe_open

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.memory.machine import GB as GB
from pdmd.memory.passes import passes
from pdmd.memory.sizes import Size
from pdmd.prompt_files.prompt_file import read_rows
from pdmd.teachers import expert_at
from pdmd.teachers.runtime.embeddings import IN_MEMORY, precision
from pdmd.teachers.sources.sampling import local_lora_file

#: Bytes for each pixel of a clip in validation, which holds the device's output and a copy as uint8.
CLIP_BYTES_PER_PIXEL = 6
#: Bytes of a trained parameter: its float32 value, its gradient, and AdamW's two moments.
TRAINED_BYTES = 16
#: AdamW's temporaries in bytes a parameter: on a single GPU (True), and sharded. Measured by tests/support/simulation.
OPTIMIZER_TEMPORARIES = {True: 4, False: 10}
#: The float32 latents for each sample of a micro-batch: x_s, x0, x_t, the teacher's and the critic's output, and so on.
LATENTS_PER_SAMPLE = 4
#: The labels of the parts of a step's memory.
FROZEN, POOL, ACTIVATIONS = "teacher: weights", "samples that later phases start from", "activations"
STUDENT, CRITIC = "student: weights, gradient, optimiser", "critic: weights, gradient, optimiser"
EMA, GATHERED = "student: EMA weights", "weights gathered from the shards"
#: The activities of a run. They are the keys of "moments" in the dry run's JSON, so their wording is fixed.
STEP, SAMPLING, SAVING = "a training step", "sampling for the pool and the health checks", "saving"
ENCODING, DECODING = "encoding the prompts", "decoding the samples of a health check"
FIRST_FRAMES = "encoding first frames"
#: In an adapter file: the factor A of a LoRA, and the tensors of DoRA, LoHa and LoKr, whose changes are saved dense.
FACTOR_A, DENSE_CHANGE = re.compile(r"lora[._](A|down)\."), re.compile(r"dora_scale|lora_magnitude|\.hada_|\.lokr_")


def experts_on_device(size: Size, config: Config) -> int:
    """How many of the teacher's experts one process keeps on its device; the others are offloaded. A stage needs the
    expert under each adapter that the student trains, and the expert for the critic's noise levels."""
    plan, counts = config.plan(), []
    for stage in range(len(plan.stages)):
        levels = [plan.fake_level(stage)]
        if config.student == "lora":
            levels += map(plan.level, plan.trained_experts(stage))
        counts.append(len({expert_at(level, size.bounds) for level in levels}))
    return max(counts)


def trained_parameters(size: Size, config: Config) -> dict[str, int]:
    """The trained parameters of one expert of the student, and of the critic ("fake"; 0 if the method has none). They
    are all of a network's parameters in full fine-tuning, else its adapter's."""
    critic = size.parameters if config.fake == "full" else config.fake_rank * size.per_rank
    return {
        "student": size.parameters if config.student == "full" else config.student_rank * size.per_rank,
        "fake": critic if config.plan().has_fake else 0,
    }


def student_counts(config: Config) -> tuple[int, int]:
    """The most experts of the student that a stage trains, and how many others are frozen meanwhile."""
    plan = config.plan()
    trained = max(len(plan.trained_experts(stage)) for stage in range(len(plan.stages)))
    return trained, 1 + max(plan.experts) - trained


def critic_count(size: Size, config: Config) -> int:
    """The most critics that a stage has: one for each of the teacher's experts that covers the stage's noise levels."""
    plan, bounds = config.plan(), size.bounds if config.fake_experts else ()
    return max(len(plan.fake_levels(stage, bounds)) for stage in range(len(plan.stages)))


def step_memory(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Bytes on each device at the peak of a training step, by what they hold."""
    plan, single, weight_bytes = config.plan(), processes == 1, bytes_per_weight(config)
    trained_experts, frozen_experts = student_counts(config)
    rows = config.rows_at_once(processes)
    samples, activations = rows / config.context, size.activations[config.dtype]  # ranks may share a sample's tokens
    count = trained_parameters(size, config)
    is_full = {"student": config.student == "full", "fake": config.fake == "full" and plan.has_fake}
    # Several processes shard the networks, and gather the weights that run: two blocks, or an adapter.
    gathered_trained = sum(8 * (2 * size.block if is_full[role] else count[role]) for role in is_full)
    idle_experts = 0 if single else 4 * frozen_experts * count["student"]  # a single process offloads them
    running_block = samples * activations.block_backward
    steps = max(phase.steps if phase.full_graph else 1 for phase in plan.phases)
    if config.checkpointing:  # the inputs of all blocks; one block at a time is recomputed
        inputs = steps * samples * size.block_inputs * weight_bytes
        attention = inputs if keeps_attention(config) else 0  # as large as a block's input, and never offloaded
        graph, cast = running_block + attention + (0 if config.offload else inputs), size.block
    else:
        graph = (
            0 if config.offload else steps * (running_block + samples * (activations.saved - activations.block_saved))
        )
        cast = size.parameters
    casts = 2 * cast if any(is_full.values()) and weight_bytes == 2 else 0  # bfloat16 copies of trained weights
    if not single:
        experts = (len(size.bounds) + 1) / processes
    elif size.bounds and not (config.checkpointing or config.offload):
        experts = 2  # autograd keeps the weights of both until the backward pass
    else:
        experts = experts_on_device(size, config)
    latents = 4 * size.latent * (2 * config.batch + LATENTS_PER_SAMPLE * rows)
    embeddings = 4 * size.prompt * (config.batch + 3 * rows)
    gathered = 0 if single else gathered_trained + 2 * weight_bytes * size.block
    temporaries = OPTIMIZER_TEMPORARIES[single] * max(count.values()) / processes
    return {
        FROZEN: experts * expert_bytes(size, config),
        STUDENT: (TRAINED_BYTES * trained_experts * count["student"] + idle_experts) / processes,
        EMA: 4 * trained_experts * count["student"] / processes if plan.ema else 0,
        CRITIC: TRAINED_BYTES * critic_count(size, config) * count["fake"] / processes,
        GATHERED: gathered,
        POOL: pool_bytes(size, config),
        ACTIVATIONS: 4 * size.autoencoder
        + max(graph + casts + latents + embeddings + samples * size.level_bytes, temporaries - gathered),
    }


def pool_bytes(size: Size, config: Config) -> int:
    """Bytes of the samples that a later phase starts from. Each size has its own pool."""
    _, frozen_experts = student_counts(config)
    latents = size.latent + sum(other.latent for other in size.smaller)
    return 4 * latents * config.pool if frozen_experts else 0


def keeps_attention(config: Config) -> bool:
    """Whether blocks are recomputed without their self-attention. FlashAttention 3 is not one of torch's kernels."""
    return config.checkpointing and config.keep_attention and config.attention != "flash3"


def total(size: Size, config: Config, processes: int = 1) -> float:
    """Bytes on each device at the peak of a training step."""
    return sum(step_memory(size, config, processes).values())


def memory_by_stage(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Bytes on each device during each activity of a run. While prompts are encoded and samples decoded, the
    transformers are offloaded to the CPU."""
    step, autoencoder = step_memory(size, config, processes), 4.0 * size.autoencoder
    samples = config.rows_at_once(processes) / config.context
    forward = samples * (2 * size.activations[config.dtype].block_forward + size.level_bytes)  # 2: with guidance
    weights = sum(step.values()) - step[ACTIVATIONS]
    stages = {
        STEP: sum(step.values()),
        SAMPLING: weights + forward + autoencoder,
        SAVING: weights - step[GATHERED],
        ENCODING: size.encoder * (4.0 if config.device == "cpu" else 2.0) + autoencoder,
    }
    if config.probe_every:
        stages[DECODING] = size.decoding + autoencoder + step[STUDENT] + step[EMA] + step[CRITIC] + step[POOL]
    if size.first_frame:
        stages[FIRST_FRAMES] = size.first_frame + autoencoder
    return stages


def peak(size: Size, config: Config, processes: int = 1) -> float:
    """Bytes on each device at the peak of the whole run."""
    return max(memory_by_stage(size, config, processes).values())


def host_memory(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Bytes of host memory that each process takes, by what they hold."""
    single, expert, resident = processes == 1, expert_bytes(size, config), experts_on_device(size, config)
    offloaded = len(size.bounds) + 1 - resident
    _, frozen_experts = student_counts(config)
    frozen = 4 * frozen_experts * trained_parameters(size, config)["student"]
    all_activations = step_memory(size, dataclasses.replace(config, offload=False), processes)[ACTIVATIONS]
    device_activations = step_memory(size, config, processes)[ACTIVATIONS]
    return {
        "offloaded networks": single * (offloaded * expert + frozen),
        "the weights of start_from": start_bytes(size, config),
        "offloaded activations": all_activations - device_activations,
        "copies of swapped experts": single * (offloaded > 0) * resident * expert,
        "embeddings": min(IN_MEMORY, 4 * size.prompt * count_prompts(config)) + 4 * size.prompt * config.batch,
        "a validation clip": CLIP_BYTES_PER_PIXEL * size.pixels if config.probe_every else 0.0,
    }


def start_bytes(size: Size, config: Config) -> int:
    """Bytes of host memory that `start_from` takes until the first step: each expert's weights in float32, and those
    that are being read."""
    experts = 1 + max(config.plan().experts)
    return 4 * (experts + 1) * trained_parameters(size, config)["student"] if config.start_from else 0


def bytes_per_weight(config: Config) -> int:
    """Bytes of a frozen weight."""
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
        return 0  # the run reports the error when it reads them


@cache  # each estimate needs them, and 100,000 prompts take seconds to read
def read_prompts(file: str) -> tuple[str, ...]:
    """The prompts of a file. Raises UserError if they cannot be read."""
    return tuple(row["text"] for _, row in read_rows(Path(file)))


def needs(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """The peak bytes of each process, by device. With a GPU, "cpu" is the host memory, into which the whole teacher is
    loaded first, with its text encoder in bfloat16."""
    device, host = peak(size, config, processes), sum(host_memory(size, config, processes).values())
    if config.device.startswith("cuda"):
        return {config.device: device, "cpu": max(host, loading(size, config) + 2 * size.encoder)}
    return {config.device: max(device + host, loading(size, config))}


def loading(size: Size, config: Config) -> float:
    """Bytes of all experts of a teacher, which are in host memory while it is loaded."""
    return expert_bytes(size, config) * (len(size.bounds) + 1)


def least_needs(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """A lower bound on each process's bytes, by device: the whole teacher in host memory while it is loaded, and
    weights, gradients and optimiser states on the training device."""
    on_device = step_memory(size, config, processes)
    least = sum(on_device[name] for name in (FROZEN, STUDENT, EMA, CRITIC))
    teacher = loading(size, config)
    return {config.device: least, "cpu": teacher} if config.device != "cpu" else {"cpu": max(least, teacher)}


def on_disk(size: Size, config: Config) -> tuple[float, float]:
    """Bytes of a checkpoint, and of the student's folder."""
    plan, count = config.plan(), trained_parameters(size, config)
    expert_count, lora = 1 + max(plan.experts), config.student == "lora"
    experts, merged = 4 * expert_count * count["student"], 4 * expert_count * teacher_lora_parameters(size, config)
    trained_experts, _ = student_counts(config)
    adam_state = 8 * trained_experts * count["student"] + 12 * critic_count(size, config) * count["fake"]
    ema = 4 * trained_experts * count["student"] if plan.ema else 0
    # Adapters are saved in two formats; a fully fine-tuned student is saved with the other parts of its pipeline.
    student = 2 * (experts + merged) if lora else experts + 2 * size.encoder + 4 * size.autoencoder
    return experts + adam_state + ema + pool_bytes(size, config), student


def teacher_lora_parameters(size: Size, config: Config) -> float:
    """The parameters that the teacher's own LoRA adds to each LoRA file of a student, if it is on the disk already."""
    count = 0
    for name in config.lora_files:  # the run reports an unreadable file when it merges it
        with suppress(UserError, OSError, SafetensorError), safe_open(local_lora_file(name) or name, "pt") as opened:
            shapes = {key: opened.get_slice(key).get_shape() for key in opened.keys()}  # noqa: SIM118
            rank = max((shape[0] for key, shape in shapes.items() if shape and FACTOR_A.search(key)), default=0)
            dense = size.parameters if any(map(DENSE_CHANGE.search, shapes)) else 0
            count += max(sum(map(math.prod, shapes.values())), rank * size.per_rank, dense)  # ranks are padded
    return count / (len(size.bounds) + 1)  # the teacher's experts take the files in turn


def embedding_bytes(size: Size, config: Config) -> int:
    """The most bytes that a run's encoded prompts take in their cache. Padding is not stored, so short prompts may take
    less. A first frame is encoded at each size, and in float32 on every device."""
    text = precision(config.device).itemsize * (size.prompt - size.first_frame_latent)
    first_frames = 4 * sum(each.first_frame_latent for each in (size, *size.smaller))
    return (text + first_frames) * count_prompts(config)


def step_flops(size: Size, config: Config) -> float:
    """Floating-point operations of a training step, on average over the phases.

    The gradient of a layer's input takes as many as its forward pass, and so does that of its weights. The gradient of
    attention takes twice as many.
    """
    per_sample = passes(config, size.guided)
    linear, attention = size.linear_flops, size.attention_flops
    forward = linear + attention
    recomputed = linear if keeps_attention(config) else config.checkpointing * forward

    def backward(is_full: bool) -> float:
        return linear * (1 + is_full) + 2 * attention + recomputed

    student, critic = backward(config.student == "full"), backward(config.fake == "full")
    flops = per_sample.forward * forward + per_sample.student_backward * student + per_sample.critic_backward * critic
    return config.batch * flops
