"""Estimates the memory, disk space and FLOPs of a training run, before anything is loaded. See docs/gpus.md.

The functions take the teacher's `Size`, which has its counts of parameters, activations and FLOPs, and the run's
`Config`. `needs` returns the peak memory by device. That peak is usually a training step, which `step_memory` adds up
from the frozen teacher, the student, the critic (the fake score network, "fake" in settings) and the activations.
`on_disk` and `step_flops` give the other two estimates, and `validation_share` the time that validation adds.

An "expert" is one of several networks that divide the noise levels among them, as in Wan2.2. A run trains in "stages",
each of which updates some of the student's experts. The "pool" caches the outputs of experts that are finished, from
which later stages start. `config.plan()` is the run's schedule of stages. `size.bounds` are the noise levels between
the teacher's experts, so the teacher has `len(size.bounds) + 1` experts.

A bare factor of 4 is usually the bytes of a float32, and a factor of 2 those of a bfloat16.
"""

import math
import re
from contextlib import suppress
from functools import cache
from pathlib import Path

from safetensors import SafetensorError, safe_open

from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.teachers import expert_at
from pdmd.teachers.runtime.embeddings import IN_MEMORY, encoder_dtype
from pdmd.teachers.sources.lora_files import local_lora_file
from pdmd.train.data.batches import BLOCK, samples_in_micro_batches
from pdmd.train.memory.machine import GB as GB
from pdmd.train.memory.machine import GPUS_PER_MACHINE
from pdmd.train.memory.passes import passes, validation_passes
from pdmd.train.memory.sizes import Size
from pdmd.train.networks import resident_level
from pdmd.train.validating import validation_set

#: Bytes for each pixel of a clip in validation, which holds the device's output and a copy as uint8.
CLIP_BYTES_PER_PIXEL = 6
#: Bytes of a trained parameter: its float32 value, its gradient, and AdamW's two moments.
TRAINED_BYTES = 16
#: AdamW's temporaries in bytes for each parameter: on a single GPU, and sharded. Measured by tests/support/simulation.
ADAMW_TEMPORARIES, SHARDED_ADAMW_TEMPORARIES = 4, 10
#: The float32 latents for each sample of a micro-batch: x_s, x0, x_t, the teacher's and the critic's output, and so on.
LATENTS_PER_SAMPLE = 4
#: What a pass saves outside its blocks, and the embedding of a timestep for each token, both in inputs of one block.
INPUTS_OUTSIDE_BLOCKS, MODULATIONS = 4, 6
FROZEN, POOL, ACTIVATIONS = "teacher: weights", "samples that later phases start from", "activations"
STUDENT, CRITIC = "student: weights, gradient, optimiser", "critic: weights, gradient, optimiser"
EMA, GATHERED = "student: EMA weights", "weights gathered from the shards"
#: The activities of a run. They are the keys of "moments" in the dry run's JSON, so their wording is fixed.
STEP, SAMPLING, SAVING = "a training step", "sampling for the pool and the health checks", "saving"
ENCODING, DECODING = "encoding the prompts", "decoding the samples of a health check"
FIRST_FRAMES = "encoding first frames"
#: Patterns for the names of tensors in an adapter file. The first finds the factor A of a LoRA. The second finds the
#: tensors of DoRA, LoHa and LoKr, whose changes pdmd saves as dense matrices.
FACTOR_A, DENSE_CHANGE = re.compile(r"lora[._](A|down)\."), re.compile(r"dora_scale|lora_magnitude|\.hada_|\.lokr_")


def needs(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Return the peak bytes of each process by device, such as {"cuda": ..., "cpu": ...}.

    In a run on a GPU, "cpu" is the host memory. Its peak may come before training, because the whole teacher is loaded
    into host memory first, with its text encoder in bfloat16.
    """
    on_device = peak(size, config, processes)
    on_host = sum(host_memory(size, config, processes).values()) + _gathered_for_saving(size, config, processes)
    teacher = teacher_bytes(size, config)
    if config.device.startswith("cuda"):
        return {config.device: on_device, "cpu": max(on_host, teacher + 2 * size.encoder)}
    return {config.device: max(on_device + on_host, teacher)}


def _gathered_for_saving(size: Size, config: Config, processes: int) -> float:
    """Return each process's share of the host memory in which rank 0 puts a sharded student together to save it.

    That is one expert of a fully fine-tuned student. LoRAs are saved through a second copy of the teacher.
    """
    if processes == 1:
        return 0
    gathered = 4 * size.parameters if config.student == "full" else teacher_bytes(size, config)
    return gathered / min(processes, GPUS_PER_MACHINE)


def peak(size: Size, config: Config, processes: int = 1) -> float:
    """Return the bytes on each device at the peak of the whole run."""
    return max(memory_by_activity(size, config, processes).values())


def memory_by_activity(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Return the bytes on each device during each activity of a run, such as a training step or saving.

    While prompts are encoded and samples decoded, the teacher's transformers are on the CPU. The exception is decoding
    with several processes, because shards are never offloaded.
    """
    step = step_memory(size, config, processes)
    weights = sum(step.values()) - step[ACTIVATIONS]
    autoencoder = 4.0 * size.autoencoder
    text_encoder = size.encoder * (4.0 if config.device == "cpu" else 2.0)
    samples = _sampled_at_once(config, processes) / config.context  # a process has only a share of each sample
    forward = samples * (2 * size.activations[config.dtype].block_forward + size.level_bytes)  # 2: with guidance
    # A single process offloads the student's frozen experts, and loads one at a time to sample with it.
    _, frozen_experts = student_expert_counts(config)
    loaded_expert = 4 * trained_parameters(size, config)["student"] if frozen_experts and processes == 1 else 0
    memory = {
        STEP: sum(step.values()),
        SAMPLING: weights + loaded_expert + forward + autoencoder,
        SAVING: weights - step[GATHERED],
        ENCODING: text_encoder + autoencoder,
    }
    if config.probe_every:
        in_training = step[STUDENT] + step[EMA] + step[CRITIC] + step[POOL]
        teacher_shards = step[FROZEN] if processes > 1 else 0
        memory[DECODING] = size.decoding + autoencoder + in_training + teacher_shards
    if size.first_frame:
        memory[FIRST_FRAMES] = size.first_frame + autoencoder
    return memory


def _sampled_at_once(config: Config, processes: int) -> int:
    """Return the most samples that go through a network together, when a process samples for the pool or validation."""
    if samples_in_micro_batches(config):
        return config.rows_at_once(processes)
    samples = config.batch
    if config.probe_every:
        samples = max(samples, validation_set.PROMPTS * validation_set.SEEDS)
    if config.pool_refresh is not None:
        samples = max(samples, min(BLOCK, config.pool))
    return math.ceil(samples * config.context / processes)


def total(size: Size, config: Config, processes: int = 1) -> float:
    """Return the bytes on each device at the peak of a training step. `peak` covers the run's other activities too."""
    return sum(step_memory(size, config, processes).values())


def step_memory(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Return the bytes on each device at the peak of a training step, by what they hold.

    Several processes shard the weights, gradients and optimiser states evenly among them.
    """
    parameters = trained_parameters(size, config)
    trained_experts, frozen_experts = student_expert_counts(config)
    student = TRAINED_BYTES * trained_experts * parameters["student"]
    if processes != 1:  # the student's frozen experts stay on the devices too; only a single process offloads them
        student += 4 * frozen_experts * parameters["student"]
    return {
        FROZEN: _teacher_experts_per_device(size, config, processes) * expert_bytes(size, config),
        STUDENT: student / processes,
        EMA: 4 * trained_experts * parameters["student"] / processes if config.plan().ema else 0,
        CRITIC: TRAINED_BYTES * critic_count(size, config) * parameters["fake"] / processes,
        GATHERED: _gathered_bytes(size, config, processes),
        POOL: pool_bytes(size, config),
        # This entry also includes the autoencoder's weights.
        ACTIVATIONS: 4 * size.autoencoder + _temporary_bytes(size, config, processes),
    }


def experts_on_device(size: Size, config: Config) -> int:
    """Return the most experts of the teacher that a single process keeps on its device. The others are offloaded.

    Every stage keeps one of the teacher's experts there (`resident_level`). A LoRA student has no networks of its own,
    but adapters on the teacher's experts. So the stage then also needs the expert under each adapter that it trains.
    Only a method without a critic runs one adapter at a time, so that these experts can take turns.
    """
    plan = config.plan()
    counts = []  # for each stage, the number of the teacher's experts that it needs
    for stage in range(len(plan.stages)):
        noise_levels = [resident_level(config, stage)]
        if config.student == "lora" and plan.has_fake:
            noise_levels += map(plan.level, plan.trained_experts(stage))
        needed_experts = {expert_at(level, size.bounds) for level in noise_levels}
        counts.append(len(needed_experts))
    return max(counts)


def trained_parameters(size: Size, config: Config) -> dict[str, int]:
    """Return the number of trained parameters of one expert of the "student", and of one critic ("fake").

    Full fine-tuning trains all of a network's parameters, and LoRA only its adapter's. The critic's number is 0 if the
    method has no critic.
    """
    critic = size.parameters if config.fake == "full" else config.fake_rank * size.rank_1_lora
    return {
        "student": size.parameters if config.student == "full" else config.student_rank * size.rank_1_lora,
        "fake": critic if config.plan().has_fake else 0,
    }


def student_expert_counts(config: Config) -> tuple[int, int]:
    """Return the most experts of the student that a stage trains, and how many others are frozen meanwhile."""
    plan = config.plan()
    trained = max(len(plan.trained_experts(stage)) for stage in range(len(plan.stages)))
    expert_count = 1 + max(plan.experts)  # `plan.experts` holds indices, which count from 0
    return trained, expert_count - trained


def critic_count(size: Size, config: Config) -> int:
    """Return the most critics that a stage has.

    A stage usually has one critic. With the setting `fake_experts`, the critic is split at the same noise levels as the
    teacher. A stage then has a critic for each of the teacher's experts that its noise levels reach.
    """
    plan = config.plan()
    bounds = size.bounds if config.fake_experts else ()
    return max(len(plan.fake_levels(stage, bounds)) for stage in range(len(plan.stages)))


def _teacher_experts_per_device(size: Size, config: Config, processes: int) -> float:
    """Return how many of the teacher's experts each device holds during a step. With sharding it is a fraction."""
    if processes != 1:
        return (len(size.bounds) + 1) / processes
    has_several_experts = bool(size.bounds)
    if has_several_experts and not (config.checkpointing or config.offload):
        return 2  # autograd keeps the weights of two experts until the backward pass
    return experts_on_device(size, config)


def _fully_fine_tuned(config: Config) -> dict[str, bool]:
    """Return whether the run trains all weights of the "student", and whether it trains all of a critic ("fake")."""
    return {"student": config.student == "full", "fake": config.fake == "full" and config.plan().has_fake}


def _gathered_bytes(size: Size, config: Config, processes: int) -> int:
    """Return the bytes of the weights that a process gathers from the shards in order to run them.

    Of the teacher, it holds the layers outside the blocks, the running block, and FSDP's buffers for that block and for
    the one before. Of each fully fine-tuned network, it holds two blocks with their gradients. A LoRA adapter is
    gathered whole.
    """
    if processes == 1:
        return 0
    parameters = trained_parameters(size, config)
    gathered_trained = 0
    for network, is_full in _fully_fine_tuned(config).items():
        gathered_trained += 2 * size.block if is_full else parameters[network]
    gathered_teacher = 3 * size.block + size.outside_blocks
    return 8 * gathered_trained + bytes_per_weight(config) * gathered_teacher


def _temporary_bytes(size: Size, config: Config, processes: int) -> float:
    """Return the peak of the bytes that a step takes only for a while.

    That peak lies either in the forward and backward passes, or in AdamW's update.
    """
    micro_batch = config.rows_at_once(processes)
    samples = micro_batch / config.context  # with context parallelism, a process has only a share of each sample
    graph = _graph_bytes(size, config, samples)
    latents = 4 * size.latent * (2 * config.batch + LATENTS_PER_SAMPLE * micro_batch)
    embeddings = 4 * size.prompt * (config.batch + 3 * micro_batch)
    in_passes = graph + _cast_bytes(size, config) + latents + embeddings + samples * size.level_bytes

    per_parameter = ADAMW_TEMPORARIES if processes == 1 else SHARDED_ADAMW_TEMPORARIES
    in_update = per_parameter * max(trained_parameters(size, config).values()) / processes
    # `step_memory` adds the gathered weights to this result. They exist only during the passes, so they are subtracted
    # from the update's peak, where the two then cancel.
    return max(in_passes, in_update - _gathered_bytes(size, config, processes))


def _graph_bytes(size: Size, config: Config, samples: float) -> float:
    """Return the bytes of activations on the device during the backward pass of this many samples."""
    activations = size.activations[config.dtype]
    running_block = samples * activations.block_backward  # the block whose gradient is being computed
    steps_in_graph = _steps_in_graph(config)
    if config.checkpointing:  # the inputs of all blocks are kept, and one block at a time is recomputed
        inputs = steps_in_graph * samples * size.block_inputs * bytes_per_weight(config)
        # The kept output of attention is as large as a block's input, and is never offloaded.
        attention = inputs if keeps_attention(config) else 0
        inputs_on_device = 0 if config.offload else inputs
        return running_block + attention + inputs_on_device
    if config.offload:
        return 0
    other_blocks = samples * (activations.saved - activations.block_saved)
    return steps_in_graph * (running_block + other_blocks)


def _cast_bytes(size: Size, config: Config) -> int:
    """Return the bytes of the bfloat16 copies that the passes make of fully fine-tuned float32 weights."""
    if config.dtype != "bfloat16" or not any(_fully_fine_tuned(config).values()):
        return 0
    return 2 * (size.block if config.checkpointing else size.parameters)


def pool_bytes(size: Size, config: Config) -> int:
    """Return the bytes of the pool. A run that trains at several resolutions has a pool for each."""
    _, frozen_experts = student_expert_counts(config)
    latents = size.latent + sum(other.latent for other in size.lower_resolutions)
    return 4 * latents * config.pool if frozen_experts else 0


def keeps_attention(config: Config) -> bool:
    """Return whether gradient checkpointing keeps the output of self-attention, and recomputes only the rest.

    That works only with torch's own attention kernels, and FlashAttention 3 is not one of them.
    """
    return config.checkpointing and config.keep_attention and config.attention != "flash3"


def host_memory(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Return the bytes of host memory that each process takes, by what they hold."""
    offloaded_networks = swapped_experts = 0
    if processes == 1:  # only a single process offloads networks; several processes shard them instead
        resident = experts_on_device(size, config)
        offloaded = len(size.bounds) + 1 - resident
        _, frozen_experts = student_expert_counts(config)
        frozen_student = 4 * frozen_experts * trained_parameters(size, config)["student"]
        offloaded_networks = offloaded * expert_bytes(size, config) + frozen_student
        if offloaded > 0:  # the experts take turns on the device, so the resident ones need room on the host too
            swapped_experts = resident * expert_bytes(size, config)

    return {
        "offloaded networks": offloaded_networks,
        "the weights of start_from": start_from_bytes(size, config),
        "offloaded activations": pinned_bytes(size, config, processes) if config.offload else 0,
        "copies of swapped experts": swapped_experts,
        "embeddings": min(IN_MEMORY, 4 * size.prompt * count_prompts(config)) + 4 * size.prompt * config.batch,
        "a validation clip": CLIP_BYTES_PER_PIXEL * size.pixels if config.probe_every else 0.0,
    }


def pinned_bytes(size: Size, config: Config, processes: int) -> float:
    """Return the bytes of host memory that `offload` takes. torch rounds each pinned tensor up to a power of two."""
    samples = config.rows_at_once(processes) / config.context
    block_input = samples * size.block_inputs / size.blocks * bytes_per_weight(config)
    pinned_input = _power_of_two(block_input)
    if config.checkpointing:
        pinned: float = (size.blocks + INPUTS_OUTSIDE_BLOCKS) * pinned_input
        if size.level_bytes:
            pinned += _power_of_two(MODULATIONS * block_input)
    else:  # most activations are rounded as a block's input is, and the passes save the weights too
        activations = samples * size.activations[config.dtype].saved + size.parameters * bytes_per_weight(config)
        pinned = activations * (pinned_input / block_input if block_input else 1)
    return _steps_in_graph(config) * pinned


def _power_of_two(count: float) -> int:
    return 1 << (max(1, math.ceil(count)) - 1).bit_length()


def _steps_in_graph(config: Config) -> int:
    """The gradient usually flows through one sampling step, and with `full_graph` through all steps of a phase."""
    return max(phase.steps if phase.full_graph else 1 for phase in config.plan().phases)


def start_from_bytes(size: Size, config: Config) -> int:
    """Return the bytes of host memory for the initial weights, if `start_from` names a student to take them from.

    They are held until the first step: each expert's weights in float32, and one more set that is being read.
    """
    experts = 1 + max(config.plan().experts)
    return 4 * (experts + 1) * trained_parameters(size, config)["student"] if config.start_from else 0


def bytes_per_weight(config: Config) -> int:
    """Return the bytes of a frozen weight. Trained weights are always float32."""
    return 2 if config.dtype == "bfloat16" else 4


def expert_bytes(size: Size, config: Config) -> int:
    return bytes_per_weight(config) * size.parameters


def count_prompts(config: Config) -> int:
    """Return how many prompts a run trains on, or 0 if its file of prompts cannot be read."""
    if not config.prompts:
        return config.prompt_count
    try:
        return min(len(read_prompts(config.prompts)), config.prompt_count)
    except UserError:
        return 0  # the run reports the error when it reads them


@cache  # each estimate needs them, and 100,000 prompts take seconds to read
def read_prompts(file: str) -> tuple[str, ...]:
    """Return the prompts of a file. Raises UserError if they cannot be read."""
    return tuple(row["text"] for _, row in read_rows(Path(file)))


def teacher_bytes(size: Size, config: Config) -> float:
    """Return the bytes of all experts of a teacher, which are in host memory together while it is loaded."""
    return expert_bytes(size, config) * (len(size.bounds) + 1)


def least_needs(size: Size, config: Config, processes: int = 1) -> dict[str, float]:
    """Return a lower bound on each process's bytes, by device.

    The training device holds at least the weights, gradients and optimiser states. Host memory holds at least the whole
    teacher while it is loaded.
    """
    step = step_memory(size, config, processes)
    on_device = sum(step[name] for name in (FROZEN, STUDENT, EMA, CRITIC))
    teacher = teacher_bytes(size, config)
    if config.device == "cpu":
        return {"cpu": max(on_device, teacher)}
    return {config.device: on_device, "cpu": teacher}


def on_disk(size: Size, config: Config) -> tuple[float, float]:
    """Return the bytes of a checkpoint, and the bytes of the student's folder."""
    plan, parameters = config.plan(), trained_parameters(size, config)
    expert_count = 1 + max(plan.experts)
    trained_experts, _ = student_expert_counts(config)

    student_weights = 4 * expert_count * parameters["student"]
    student_moments = 8 * trained_experts * parameters["student"]  # AdamW has two
    critic_weights_and_moments = 12 * critic_count(size, config) * parameters["fake"]
    ema = 4 * trained_experts * parameters["student"] if plan.ema else 0
    checkpoint = student_weights + student_moments + critic_weights_and_moments + ema + pool_bytes(size, config)

    teacher_lora = 4 * expert_count * teacher_lora_parameters(size, config)
    if config.student == "lora":  # adapters are saved in two formats
        student_folder = 2 * (student_weights + teacher_lora)
    else:  # a fully fine-tuned student is saved with the other parts of its pipeline
        student_folder = student_weights + 2 * size.encoder + 4 * size.autoencoder
    return checkpoint, student_folder


def teacher_lora_parameters(size: Size, config: Config) -> float:
    """Return the parameters that the teacher's own LoRAs add to the LoRA file of each of a student's experts.

    A LoRA student's files include the LoRAs of `teacher_lora` too. Only LoRAs that are on the disk already are counted.
    """
    count = 0
    for name in config.lora_files:
        with suppress(UserError, OSError, SafetensorError):  # the run reports an unreadable file when it merges it
            count += _saved_parameters(name, size)
    return count / (len(size.bounds) + 1)  # the files are shared out among the teacher's experts


def _saved_parameters(lora_name: str, size: Size) -> int:
    """Return the parameters that one of the teacher's LoRAs takes in a student's file.

    That may be more than the LoRA's own file has, because its layers are padded or saved as dense matrices.
    """
    with safe_open(local_lora_file(lora_name) or lora_name, "pt") as opened:
        shapes = {key: opened.get_slice(key).get_shape() for key in opened.keys()}  # noqa: SIM118
    as_stored: int = sum(math.prod(shape) for shape in shapes.values())
    ranks = [shape[0] for key, shape in shapes.items() if shape and FACTOR_A.search(key)]
    padded: int = max(ranks, default=0) * size.rank_1_lora  # all layers are padded to the highest rank
    dense = size.parameters if any(DENSE_CHANGE.search(key) for key in shapes) else 0
    return max(as_stored, padded, dense)


def embedding_bytes(size: Size, config: Config) -> int:
    """Return the most bytes that a run's encoded prompts take in their cache on the disk.

    Padding is not stored, so short prompts may take less. The first frame of an image-to-video prompt is encoded at
    each of the run's resolutions, and in float32 on every device.
    """
    text = encoder_dtype(config.device).itemsize * (size.prompt - size.first_frame_latent)
    first_frames = 4 * sum(each.first_frame_latent for each in (size, *size.lower_resolutions))
    return (text + first_frames) * count_prompts(config)


def step_flops(size: Size, config: Config) -> float:
    """Return the floating-point operations of a training step, on average over the phases.

    The gradient of a linear layer's input takes as many operations as its forward pass, and so does the gradient of its
    weights. The gradient of attention takes twice as many as its forward pass.
    """
    per_sample = passes(config, size.guided)
    linear, attention = size.linear_flops, size.attention_flops
    forward = linear + attention
    if keeps_attention(config):
        recomputed = linear
    elif config.checkpointing:
        recomputed = forward
    else:
        recomputed = 0

    def backward(is_full: bool) -> float:
        linear_gradients = 2 * linear if is_full else linear  # under an adapter, the weights need no gradient
        return linear_gradients + 2 * attention + recomputed

    student, critic = backward(config.student == "full"), backward(config.fake == "full")
    flops = per_sample.forward * forward + per_sample.student_backward * student + per_sample.critic_backward * critic
    return config.batch * flops


def validation_share(size: Size, config: Config, processes: int = 1) -> float:
    """Return the time that validation adds to a run, as a share of the time of its steps. Decoding is not counted."""
    groups = max(1, processes // config.context)  # each group of `context` processes has samples of its own
    validation = validation_passes(size, config, groups) * size.forward_flops()
    training = config.generator_steps * step_flops(size, config) / min(groups, config.batch)
    return validation / training if training else 0.0
