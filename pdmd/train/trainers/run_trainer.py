"""Defines RunTrainer, the Trainer that `pdmd train` uses. It keeps the method of pdmd/trainer.py, and overrides the
hooks for networks and batches, to add what large models need:

- The student and the critic may be LoRA adapters. They are sharded over the processes, and idle networks are offloaded.
- A run may train on several sizes and lengths. The shape of an update's samples is its "bucket".
- A later phase starts from a "pool" of cached samples of the earlier phases, instead of sampling them for each update.
- A teacher such as Wan2.2 has several "experts", which take turns at the noise levels in `teacher.bounds`. With the
  setting `fake_experts`, the critic has a network for each. An update then draws all its t from one expert's range, so
  that no other expert has to be loaded.

The student's networks, one for each phase, are called experts too (`self.experts`). A Trainee is a network with its
optimiser. `task` holds the run's settings (`config`), its teacher and its batches. In names, "fake" is the critic.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from types import MappingProxyType
from typing import Any, Literal

import torch
from torch import Tensor, nn

from pdmd.config import Config
from pdmd.distributed import processes, sharding
from pdmd.draw import EVERYWHERE, Batch, Stream, draw, draw_t, random_stream
from pdmd.guards.overrides import check_noise_levels, learning_rates_of
from pdmd.plan import WARM_START, Phase, Plan, expert_at
from pdmd.teachers import Teacher
from pdmd.train.data.batches import Pool, has_pool
from pdmd.train.data.sizes import Bucket
from pdmd.train.data.training_prompts import LazyConditions
from pdmd.train.networks import first_critic, first_experts, learning_rate_of, reference_width, resident_level
from pdmd.train.task import Task
from pdmd.train.trainers.subclass_checks import check_has_networks, check_unchanged
from pdmd.train.trainers.subclass_optimizers import group_settings, watch_optimizer
from pdmd.trainees import Nets, Trainee, Update
from pdmd.trainer import Trainer


class RunTrainer(Trainer):
    """A Trainer with a task's settings: LoRA, sharding, offloading, several sizes, and pools.

    If the task has the user's subclass of Trainer, that class comes between this class and Trainer in the method
    resolution order. So the methods that users override must not be defined here. A new name must begin with `_pdmd_`,
    since a subclass may use any other name.
    """

    teacher: Teacher
    #: By role, the factor by which an update changed each parameter group's learning rate before its step.
    _pdmd_rate_factors: Mapping[str, list[float]] = MappingProxyType({})

    def __new__(cls, task: Task, done: int = 0) -> RunTrainer:
        """Create the instance. With a user's subclass, its class is made here, from RunTrainer and that subclass."""
        if task.trainer is Trainer:
            return object.__new__(cls)
        combined: Any = type(task.trainer.__name__, (cls, task.trainer), {})
        return object.__new__(combined)

    def __init__(self, task: Task, done: int = 0) -> None:
        """Set up the stage that follows `done` updates. Raises UserError if a subclass changes the run's settings."""
        config = task.config
        self.task, self.config, self.done = task, config, done
        arguments: dict[str, Any] = dict(
            updates=config.stage_lengths,
            batch=config.batch,
            accumulate=config.accumulate,
            lr=config.lr,
            critic_lr=config.fake_lr,
            warm_start_lr=config.warm_start_lr,
            lr_decay=config.lr_decay,
            betas=(config.beta1, config.beta2),
            seed=config.seed,
        )
        super().__init__(task.teacher, config.plan(), **arguments)
        run_attributes = {"task": task, "config": config, "teacher": task.teacher, "plan": config.plan(), "cond": None}
        check_unchanged(self, arguments | run_attributes)

    def _check_arguments(self) -> None:
        """Skip the Trainer's checks. A Config has its own, whose messages name the settings."""

    # Networks

    def _new_experts(self) -> list[nn.Module]:
        """Return sharded copies of the teacher or adapters on it, with the weights of `start_from` if that is set."""
        teacher, config = self.teacher, self.config
        experts = [sharding.shard(net, teacher.device, config.context) for net in first_experts(teacher, config)]
        for net, weights in zip(experts, self.task.start, strict=False):
            for name, parameter in net.named_parameters():
                sharding.copy_into(parameter.data, weights[name])
        return experts

    def _new_critic(self) -> nn.Module:
        return first_critic(self.teacher, self.config, self.stage)

    def _stage_networks(self) -> tuple[nn.Module, nn.Module | None]:
        """Return the student's network and the critic that the stage trains. Freeze and offload the other experts."""
        trained = [self.experts[k] for k in self._trained_experts()]
        frozen = [net for net in self.experts if net not in trained]
        for net in self.experts:
            for name, parameter in net.named_parameters():
                parameter.requires_grad_(net in trained and name not in self.teacher.frozen_parameters)
        student, critic = super()._stage_networks()
        # The last argument is a noise level. The teacher's expert for that level stays on the device too.
        if self.stage == WARM_START:
            self.teacher.keep_on_device([student], frozen, 1.0)
        else:
            # Without a critic, each optimiser step runs only one of the student's experts, so these can take turns.
            in_training = [student] if critic is None else [*trained, critic]
            self.teacher.keep_on_device(in_training, frozen, resident_level(self.config, self.stage))
        return student, critic

    def _trainee(self, role: Literal["student", "critic"], net: nn.Module, lr: float) -> Trainee:
        """Return a network with its optimiser. The learning rate of LoRA adapters is scaled by the network's width."""
        is_stated = self.stage == WARM_START and self.warm_start_lr
        width = self.task.warm_start_lr_width if is_stated else reference_width(self.config, role)
        trainee = super()._trainee(role, net, learning_rate_of(net, lr, width))
        # With context parallelism, a rank has only the gradient of its own tokens. The loss scale makes up for that.
        return replace(trainee, loss_scale=self.config.context)

    def _nets(self, phase: Phase) -> Nets:
        """Return the networks of the next update.

        If the teacher has several experts, the critic may be an nn.ModuleDict with a network for each of them. To avoid
        loading them all, an update then uses only one of the teacher's experts, and the critic's network for that
        expert. `_level` says which expert that is.
        """
        critic = self.critic
        level = self._level(phase)
        if critic and isinstance(critic.net, nn.ModuleDict):
            teacher_expert = expert_at(level, self.teacher.bounds)
            critic = replace(critic, net=critic.net[str(teacher_expert)])
        return Nets(self.teacher, self.student, critic, level, partial(self._pdmd_own_rows, phase))

    def _level(self, phase: Phase) -> float | None:
        """Pick one of the teacher's experts for the next update, and return a noise level in that expert's range.

        The pick is random, but the same for every call during one update. Returns None unless the critic has a network
        for each of several experts.
        """
        if not self.critic:
            return None
        return draw_expert_level(self.config, self.teacher.bounds, phase, self.stage, self.done)

    # Batches

    def begin_stage(self) -> None:
        """Begin the stage of the next update, with empty pools. The optimisers of a user's subclass are checked."""
        #: For each bucket, the cached samples that this stage starts from.
        self.pools: dict[Bucket, Pool] = {}
        super().begin_stage()
        check_has_networks(self)
        #: By role, the settings of the optimiser's parameter groups as a subclass made them (subclass_state.py).
        self._pdmd_initial_groups = {}
        if self.task.trainer is not Trainer:
            for role, trainee in self.trainees.items():
                watch_optimizer(trainee)
                self._pdmd_initial_groups[role] = group_settings(trainee.optimizer)

    def _pdmd_own_rows(self, phase: Phase, batch: Batch) -> Batch:
        """Return this rank's rows of the batch.

        If the user's code drew the batch, first check that its noise levels lie in the range of this update's critic.
        """
        if self._user_draws and self.teacher.bounds:
            low, high = expert_range(self.teacher.bounds, self._level(phase))
            check_noise_levels(batch, low, high, ", the range of this update's critic, or set fake_experts=false")
        return self.task.batches.own_rows(batch)

    @property
    def _user_draws(self) -> bool:
        """Whether the user's subclass overrides `draw_batch`."""
        return self.task.trainer.draw_batch is not Trainer.draw_batch

    def _draw_batch(self, plan: Plan, phase: Phase, rng: torch.Generator, bucket: Bucket | None = None) -> Batch:
        """Return the whole batch of all ranks, by default in the bucket of the next update.

        Its conditions are read lazily, because each has 8 to 13 MB for FLUX.2-klein, and a rank needs only those of its
        own rows. If the user's code gets the batch, they are all read at once.
        """
        batches = self.task.batches
        earlier_phases = plan.before(phase)
        bucket = bucket or batches.bucket(self.done)
        if self.stage != WARM_START and has_pool(self.config, phase):
            self.pools[bucket] = batches.refill_pool(self.pools.get(bucket), self, earlier_phases, bucket)
            start, prompt_indices = self.pools[bucket].draw(self.batch, rng)
        else:
            start, prompt_indices = batches.fresh_starts(self.experts, earlier_phases, bucket, rng)
        prompts = batches.encoded_prompts[bucket]
        cond: Any = prompts.read(prompt_indices) if self._user_draws else LazyConditions(prompts, prompt_indices)
        t_range = expert_range(self.teacher.bounds, self._level(phase))
        return draw(plan, phase, start, cond, rng, t_range)

    def _critic_updates(self) -> int:
        """Return the number of critic updates in the next step. For single frames, `image_fits` may set it."""
        on_single_frames = self.task.batches.bucket(self.done).frames != self.teacher.frames
        if self.critic and on_single_frames and self.config.image_fits is not None:
            return self.config.image_fits
        return super()._critic_updates()

    def _before_micro_batch(self) -> None:
        """Give the run a chance to stop after a signal."""
        self.task.batches.split.before_part()

    # For the log, for validation and for checkpoints

    def _metrics(self, updates: list[Update], gaps: list[Tensor]) -> dict[str, float]:
        """Return an update's metrics as means over all ranks.

        `gaps` has one error for each critic update, and their mean is logged as "fake_loss". A normaliser is the number
        by which a sample's gradient is divided; its quantiles over the batch are added to the metrics.
        """
        gaps = [processes.mean(gap) for gap in gaps]
        updates = [replace(update, gradient=processes.mean(update.gradient)) for update in updates]
        metrics = super()._metrics(updates, gaps)
        if updates[0].normaliser is not None:
            normalisers = self.task.batches.split.gather(updates[0].normaliser)[: self.batch]
            quantiles = normalisers.cpu().quantile(torch.tensor([0.1, 0.5, 0.9])).tolist()
            metrics.update(zip(("normaliser/10%", "normaliser/50%", "normaliser/90%"), quantiles, strict=True))
        return metrics

    @property
    def learning_rates(self) -> str:
        """The learning rates in the optimisers' groups, as a line for the log."""
        critic = f", critic {_listed_rates(self.critic)}" if self.critic else ""
        return f"learning rates: student {_listed_rates(self.student)}{critic}"

    def validation_inputs(self, phase: Phase) -> tuple[Nets, Batch]:
        """Return an update's networks, and this rank's rows of a validation batch at the teacher's own size.

        The batch has the random numbers of validation, so training's random numbers are not touched.
        """
        rng = random_stream(self.seed, Stream.VALIDATION, self.stage, self.done)
        batch = self._draw_batch(self.plan, phase, rng, Bucket(self.teacher.frames))
        return self._nets(phase), self.task.batches.own_rows(batch)

    @property
    def trainees(self) -> dict[str, Trainee]:
        """The trainees by their role's name in checkpoints: "expert" for the student, and "fake" for the critic."""
        if self.critic:
            return {"expert": self.student, "fake": self.critic}
        return {"expert": self.student}


def _listed_rates(trainee: Trainee) -> str:
    """Return the distinct learning rates of a trainee's optimiser as text; "adaptive" if it states none."""
    rates = dict.fromkeys(f"{lr:.3g}" for lr in learning_rates_of(trainee.optimizer))
    return " and ".join(rates) or "adaptive"


# The one expert of the teacher that an update uses


def draw_expert_level(config: Config, bounds: Sequence[float], phase: Phase, stage: int, step: int) -> float | None:
    """Return a random noise level, which chooses the step's expert; None unless the critic has a network for each."""
    has_critic_per_expert = config.fake_experts and bounds
    if not has_critic_per_expert:
        return None
    rng = random_stream(config.seed, Stream.TEACHER_EXPERT, stage, step)
    # `phase.floor` is the lowest t that the phase trains on, and `draw_t` already raises t to it. But it does so in
    # float32, where 0.9 becomes 0.89999998, so the floor is applied again.
    return max(float(draw_t(config.plan(), phase, torch.empty(1), rng)), phase.floor)


def expert_range(bounds: Sequence[float], level: float | None) -> tuple[float, float]:
    """Return the lowest and the highest noise level of the teacher's expert that covers `level`.

    `bounds` are the noise levels at which the teacher changes its expert. For example, with the bounds (0.9,), the
    level 0.5 gives (0.0, 0.9). If `level` is None, the range covers all noise levels.
    """
    if level is None:
        return EVERYWHERE
    edges = (1.0, *bounds, 0.0)
    expert = expert_at(level, bounds)
    return edges[expert + 1], edges[expert]
