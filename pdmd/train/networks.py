"""Makes the student's and the critic's networks: full copies of the teacher's network, or LoRA adapters on it.

The student has a network, an "expert", for each phase of its sampling steps. The teacher may have several experts too,
as Wan2.2 has one for high noise and one for low noise. So `teacher.network(t)` takes a noise level, and copies the
teacher's expert for that level. The plan, which describes the distillation method, says which level that is.

The critic starts again from the teacher in each stage of training. In the settings, it is called `fake`.
"""

import math
from contextlib import nullcontext
from pathlib import Path

from torch import Tensor, nn

from pdmd.config import Config
from pdmd.distributed import sharding
from pdmd.draw import Stream, random_stream
from pdmd.io.checksums import cached_sha256, json_sha256
from pdmd.io.network.hub import in_cache
from pdmd.teachers import EMBEDDED, Lora, Teacher, expert_at
from pdmd.teachers.load import start_student
from pdmd.teachers.sources.find import find_model, read_alias
from pdmd.teachers.sources.lora_files import lora_paths
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.run_layout import model_folder, names_checkpoint, newest_checkpoint

#: A network's parameters by name.
StateDict = dict[str, Tensor]
#: The endings of the files that hold the tensors of a model or of a checkpoint.
WEIGHT_FILES = (".safetensors", ".bin", ".pt")


def first_experts(teacher: Teacher, config: Config) -> list[nn.Module]:
    """Return the student's networks as they are before the first update.

    If the teacher has several networks, each expert starts from the teacher's network for the expert's noise levels.
    """
    plan = config.plan()
    return [teacher.network(plan.level(k), student_lora(config, k)) for k in range(max(plan.experts) + 1)]


def first_critic(teacher: Teacher, config: Config, stage: int) -> nn.Module:
    """Return the sharded critic as it is at the start of a stage: the teacher's network for the stage's noise levels.

    With `fake_experts`, these levels may span several of the teacher's experts. The critic is then a ModuleDict that
    has a network for each of those experts, under the expert's index.
    """
    lora = critic_lora(config, stage)
    bounds = teacher.bounds if config.fake_experts else ()
    levels = config.plan().fake_levels(stage, bounds)  # a noise level for each of the teacher's experts in the stage
    if len(levels) == 1:
        return sharding.shard(teacher.network(levels[0], lora), teacher.device, config.context)
    nets_by_expert = {}
    for t, net in zip(levels, teacher.networks(levels, lora), strict=True):
        nets_by_expert[str(expert_at(t, bounds))] = sharding.shard(net, teacher.device, config.context)
    return nn.ModuleDict(nets_by_expert)


def resident_level(config: Config, stage: int) -> float:
    """Return a noise level of the teacher's expert that stays on a single GPU during a stage.

    Usually that is the expert for the levels on which the critic is trained. Without a critic it is the expert that the
    student starts from, because a LoRA student needs that expert on the GPU anyway.
    """
    plan = config.plan()
    if plan.has_fake:
        return plan.fake_level(stage)
    return plan.level(min(plan.trained_experts(stage)))


def has_lora(config: Config) -> bool:
    """Return whether a run trains a LoRA adapter, as its student or as its critic."""
    return config.student == "lora" or (config.fake == "lora" and config.plan().has_fake)


def student_lora(config: Config, expert: int) -> Lora | None:
    """Return the LoRA settings of one of the student's experts; None for full fine-tuning."""
    if config.student == "full":
        return None
    seed = random_stream(config.seed, Stream.STUDENT_LORA, expert).initial_seed()
    return Lora(f"expert_{expert}", config.student_rank, config.student_alpha, seed)


def critic_lora(config: Config, stage: int) -> Lora | None:
    """Return the LoRA settings of the critic in a stage; None for full fine-tuning."""
    if config.fake == "full":
        return None
    seed = random_stream(config.seed, Stream.CRITIC_LORA, stage).initial_seed()
    return Lora("fake", config.fake_rank, config.fake_alpha, seed)


def start_weights(teacher: Teacher, config: Config, source: ModelSource | None = None) -> list[StateDict]:
    """Return the initial weights of each of the student's experts, taken from an earlier student.

    The setting `start_from` names that earlier student, and `source` is the same student if its name is resolved
    already. The weights are put together in host memory, because the teacher is not sharded yet. Raises UserError if
    the earlier student does not fit the new one.
    """
    with teacher.copies_on_cpu() if config.student == "full" else nullcontext():
        experts = first_experts(teacher, config)
    levels = [config.plan().level(k) for k in range(len(experts))]
    start_student(config.start_from, teacher, experts, levels, source)  # loads its weights into `experts`
    weights = []
    for net in experts:
        weights.append({name: parameter.detach().cpu() for name, parameter in net.named_parameters()})
    return weights


def start_sha256(name: str) -> str:
    """Return a checksum of the weights that the setting `start_from` names; empty if these are gone. A model on the hub
    is known by its name."""
    if name.endswith(".safetensors"):
        paths = [Path(file) for file in lora_paths(name)]
    elif not Path(name).exists():
        return name if name in EMBEDDED or in_cache(name) else ""
    elif names_checkpoint(name):
        paths = [newest_checkpoint(Path(name))]
    else:
        paths = [find_model(name).folder if read_alias(name) else model_folder(Path(name))]
    files = []
    for path in paths:
        files += [file for file in sorted(path.rglob("*")) if file.suffix in WEIGHT_FILES] if path.is_dir() else [path]
    return json_sha256([cached_sha256(file) for file in files]) if all(map(Path.is_file, files)) else ""


def learning_rate_of(net: nn.Module, lr: float, width: int) -> float:
    """Return a network's learning rate. `lr` is the rate for LoRA adapters on a transformer of the reference `width`.

    At a fixed learning rate, a transformer's output changes with the square root of its width. So adapters get `lr`
    times sqrt(`width` / their transformer's width), which is higher on a narrower transformer. `lr` is returned
    unchanged if `width` is 0, or if the network has no adapters.
    """
    if not width:
        return lr
    from pdmd.teachers.runtime.lora import Adapted  # loads PEFT

    experts = net.values() if isinstance(net, nn.ModuleDict) else [net]
    input_widths = []  # of the layers that have an adapter; the smallest counts as the transformer's width
    for expert in experts:
        if isinstance(expert, Adapted):
            input_widths += [down.weight.shape[1] for down, _ in expert.parts().values()]
    if not input_widths:
        return lr
    return lr * width_factor(width, min(input_widths))


def reference_width(config: Config, role: str) -> int:
    """Return the width that the learning rate of the "student" or the "critic" is meant for; 0 if it is not scaled."""
    has_own_width = role == "critic" and config.fake_lr_width is not None
    return (config.fake_lr_width if has_own_width else config.lr_width) or 0


def width_factor(width: int, adapter_width: int) -> float:
    """Return the factor for the learning rate of adapters whose narrowest layer has `adapter_width` inputs."""
    return math.sqrt(width / adapter_width)
