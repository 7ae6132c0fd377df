"""The state of a run in training, stage by stage. checkpoints.py saves it.

Three models can have experts: the student has an expert for each phase, the teacher may have an expert for each range
of noise levels, and the critic can have an expert for each of the teacher's.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace

import torch
from torch import Tensor, nn

from pdmd.config import Config
from pdmd.distributed import sharding
from pdmd.draw import Stream, random_stream
from pdmd.plan import warm_start_plan
from pdmd.rollout import Experts
from pdmd.teachers import Lora, Teacher, expert_at
from pdmd.teachers.load import start_student
from pdmd.teachers.sources.names import ModelSource
from pdmd.trainees import Networks, Trainee
from pdmd.training.ema import Ema, start_ema, swap_ema
from pdmd.training.pool import Pool
from pdmd.training.schedule import WARM_START, first_step, stage_of
from pdmd.training.sizes import Bucket

#: Devices for which torch has a fused AdamW.
FUSED = ("cpu", "cuda", "mps", "xpu")
#: With `lr_decay`, the student's learning rate warms up over this many updates.
WARM_UP = 3
#: Adam's momentum in a warm start. Regression has no critic that could fall behind.
WARM_START_BETA1 = 0.9
#: A network's parameters by name.
StateDict = dict[str, Tensor]


@dataclass
class State:
    """What changes while a run trains.

    `step` counts the student updates. `experts` are the student's networks; the experts of later phases are still
    copies of the teacher. `expert` and the critic `fake` are in training, and `fake` is None in a plan without a
    critic. `ema` is the EMA of the expert's weights, if the plan has an EMA. `pools` has the samples that the stage
    starts from, for each bucket. If several experts train together, and in a warm start, `expert` holds them
    as `Experts`, by their indices. An update changes only those that get a gradient.
    """

    step: int
    experts: list[nn.Module]
    expert: Trainee
    fake: Trainee | None
    ema: Ema | None
    pools: dict[Bucket, Pool] = field(default_factory=dict)

    @property
    def trainees(self) -> dict[str, Trainee]:
        """What is in training, by its name in checkpoints."""
        return {"expert": self.expert} | ({"fake": self.fake} if self.fake else {})

    @property
    def learning_rates(self) -> str:
        """The optimisers' learning rates, as a line for the log."""
        critic = f", critic {self.fake.optimizer.defaults['lr']:.3g}" if self.fake else ""
        return f"learning rates: student {self.expert.optimizer.defaults['lr']:.3g}{critic}"

    def networks(self, teacher: Teacher, level: float | None = None) -> Networks:
        """The networks of a training step. If the critic has several experts, the noise `level` selects the critic's
        expert as well as the teacher's."""
        critic = self.fake
        if critic and isinstance(critic.net, nn.ModuleDict):
            assert level is not None
            critic = replace(critic, net=critic.net[str(expert_at(level, teacher.bounds))])
        return Networks(teacher, self.expert, critic, level)


def begin(teacher: Teacher, config: Config, stage: int = 0, step: int = 0, start: Sequence[StateDict] = ()) -> State:
    """The state at the start of a stage. The experts are copies of the teacher, or have the weights in `start`."""
    experts = [sharding.shard(net, teacher.device, config.context) for net in first_experts(teacher, config)]
    for net, weights in zip(experts, start, strict=False):
        for name, parameter in net.named_parameters():
            sharding.copy_into(parameter.data, weights[name])
    return begin_stage(teacher, config, experts, stage, step)


def start_weights(teacher: Teacher, config: Config, source: ModelSource | None = None) -> list[StateDict]:
    """The weights that `start_from` gives each expert. They are put together in host memory, because the teacher
    is not sharded yet. `source` is that student, if it is resolved already. Raises UserError if it does not fit."""
    with teacher.copies_on_cpu() if config.student == "full" else nullcontext():
        experts = first_experts(teacher, config)
    start_student(config.start_from, teacher, experts, [config.plan().level(k) for k in range(len(experts))], source)
    weights = []
    for net in experts:
        weights.append({name: parameter.detach().cpu() for name, parameter in net.named_parameters()})
    return weights


def first_experts(teacher: Teacher, config: Config) -> list[nn.Module]:
    """The student's networks before the first step. A teacher with several networks gives each expert the one for the
    expert's noise levels."""
    plan = config.plan()
    return [teacher.network(plan.level(k), student_lora(config, k)) for k in range(max(plan.experts) + 1)]


def begin_stage(teacher: Teacher, config: Config, experts: list[nn.Module], stage: int, step: int) -> State:
    """The state at the start of a stage. The critic is reset to the teacher, and other stages' experts are frozen."""
    if stage == WARM_START:
        return _begin_warm_start(teacher, config, experts, step)
    plan = config.plan()
    trained = {str(k): experts[k] for k in plan.trained_experts(stage)}
    frozen = [net for k, net in enumerate(experts) if str(k) not in trained]
    for k, net in enumerate(experts):
        _set_trainable(teacher, net, str(k) in trained)
        net.zero_grad(set_to_none=True)
    student = Experts(trained) if len(trained) > 1 else next(iter(trained.values()))
    critic = first_critic(teacher, config, stage) if plan.has_fake else None
    teacher.keep_on_device([net for net in (*trained.values(), critic) if net], frozen, plan.fake_level(stage))
    ema = start_ema(student) if plan.ema else None
    critic_width = config.lr_width if config.fake_lr_width is None else config.fake_lr_width
    return State(
        step,
        experts,
        Trainee(student, _adamw(student, config.lr, config.lr_width, config), config.context),
        Trainee(critic, _adamw(critic, config.fake_lr, critic_width, config), config.context) if critic else None,
        ema,
    )


def _begin_warm_start(teacher: Teacher, config: Config, experts: list[nn.Module], step: int) -> State:
    """The state at the start of a warm start, which has no critic and no EMA."""
    regression = warm_start_plan(config.plan(), teacher.bounds)
    trained = Experts({str(phase.expert): experts[phase.expert] for phase in regression.phases})
    for k, net in enumerate(experts):
        _set_trainable(teacher, net, str(k) in trained)
    teacher.keep_on_device([trained], [net for k, net in enumerate(experts) if str(k) not in trained], 1.0)
    with_momentum = replace(config, beta1=WARM_START_BETA1)
    optimizer = _adamw(trained, config.warm_start_lr or config.lr, config.lr_width, with_momentum)
    return State(step, experts, Trainee(trained, optimizer, config.context), None, None)


def _set_trainable(teacher: Teacher, net: nn.Module, trainable: bool) -> None:
    """Freeze or unfreeze a network. Parameters that are frozen in the teacher stay frozen."""
    for name, parameter in net.named_parameters():
        parameter.requires_grad_(trainable and name not in teacher.frozen_parameters)


def end_stage(teacher: Teacher, config: Config, state: State, stage: int) -> None:
    """Replace the expert's weights by their EMA. After a warm start, give every expert the weights of the network that
    learned its steps."""
    swap_in_ema(state)
    if stage != WARM_START:
        return
    plan = config.plan()
    learned_by = dict(zip(plan.experts, warm_start_plan(plan, teacher.bounds).experts, strict=True))
    for expert, source in learned_by.items():
        for parameter, learned in zip(
            state.experts[expert].parameters(), state.experts[source].parameters(), strict=True
        ):
            parameter.data.copy_(learned.data)


def first_critic(teacher: Teacher, config: Config, stage: int) -> nn.Module:
    """The critic at the start of a stage: the teacher's network for the stage's noise levels. If these levels span
    several of the teacher's experts, it is a ModuleDict with a network for each expert's index."""
    lora, bounds = critic_lora(config, stage), teacher.bounds if config.fake_experts else ()
    levels = config.plan().fake_levels(stage, bounds)
    if len(levels) == 1:
        return sharding.shard(teacher.network(levels[0], lora), teacher.device, config.context)
    return nn.ModuleDict(
        {
            str(expert_at(t, bounds)): sharding.shard(net, teacher.device, config.context)
            for t, net in zip(levels, teacher.networks(levels, lora), strict=True)
        }
    )


def student_lora(config: Config, expert: int) -> Lora | None:
    """The LoRA settings of one of the student's experts; None for full fine-tuning."""
    if config.student == "full":
        return None
    seed = random_stream(config.seed, Stream.STUDENT_LORA, expert).initial_seed()
    return Lora(f"expert_{expert}", config.student_rank, config.student_alpha, seed)


def critic_lora(config: Config, stage: int) -> Lora | None:
    """The LoRA settings of the critic in a stage; None for full fine-tuning."""
    if config.fake == "full":
        return None
    seed = random_stream(config.seed, Stream.CRITIC_LORA, stage).initial_seed()
    return Lora("fake", config.fake_rank, config.fake_alpha, seed)


def learning_rate_of(net: nn.Module, lr: float, width: int) -> float:
    """The learning rate of a network. At a fixed learning rate, a transformer's output changes with the square root of
    its width, so adapters on transformers narrower than `width` get a higher learning rate."""
    if not width:
        return lr
    from pdmd.teachers.runtime.lora import Adapted  # loads PEFT

    widths = []
    for expert in net.values() if isinstance(net, nn.ModuleDict) else [net]:
        if isinstance(expert, Adapted):
            widths += [down.weight.shape[1] for down, _ in expert.parts().values()]
    return lr * math.sqrt(width / min(widths)) if widths else lr


def set_learning_rate(state: State, config: Config) -> None:
    """With `lr_decay`, and in a warm start, give the student's optimiser its learning rate for the next update."""
    stage, end = stage_of(config, state.step)
    if not (config.lr_decay or stage == WARM_START):
        return
    start = first_step(config, stage)
    done = state.step - start
    factor = min(1.0, (done + 1) / WARM_UP) * (1 - done / (end - start))
    for group in state.expert.optimizer.param_groups:
        group["lr"] = factor * state.expert.optimizer.defaults["lr"]


def _adamw(net: nn.Module, lr: float, width: int, config: Config) -> torch.optim.Optimizer:
    lr = learning_rate_of(net, lr, width)
    fused = next(net.parameters()).device.type in FUSED
    return torch.optim.AdamW(net.parameters(), lr=lr, betas=(config.beta1, config.beta2), weight_decay=0.0, fused=fused)


def swap_in_ema(state: State) -> None:
    """Exchange the expert's weights and their EMA, if there is an EMA."""
    if state.ema:
        swap_ema(state.ema, state.expert.net)
