"""Calls the methods that a Trainer's user may override: in the user's autocast, and with checks of their results."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

import torch
from torch import Tensor, nn

from pdmd import trainer_checks as checks
from pdmd.draw import Batch
from pdmd.errors import warn
from pdmd.plan import WARM_START, Phase, Plan
from pdmd.rollout import Rollout
from pdmd.step import StudentGradient, StudentLoss, dmd_loss

AUTOCAST_DEVICES = ("cpu", "cuda", "mps", "xpu")
#: Two losses differ if their values do by this fraction, and two gradients are the same up to this fraction.
OTHER_VALUE, SAME_GRADIENT = 1e-3, 1e-5
WHAT_HAS_A_GRADIENT = (
    "only the argument x_s carries the student's gradient, not sample.x0, so compute each term from x_s with "
    "differentiable operations, outside torch.no_grad (docs/extend.md)"
)


class Overrides:
    """Stands between a trainer and its user's code. `base` is the class with the built-in methods.

    The methods take the trainer as an argument, because a reference cycle would keep its networks in memory.
    """

    def __init__(self, base: type) -> None:
        self._base = base
        self._callers_autocast: dict[str, torch.dtype] = {}
        self._warnings: set[str] = set()
        #: The phases in which the user's loss has been examined, and its factor while it is a multiple of DMD's.
        self._checked_phases: list[Phase] = []
        self._loss_factor = 1.0
        #: The learning rates that the decay last gave the groups of the student's optimiser.
        self._decayed_rates: list[float] = []

    def warn_once(self, text: str) -> None:
        """Warn once for each trainer, and only in the first process."""
        is_first_process = not torch.distributed.is_initialized() or torch.distributed.get_rank() == 0
        if is_first_process and text not in self._warnings:
            self._warnings.add(text)
            warn(text)

    # Modes

    @contextmanager
    def training_modes(self, teacher: object) -> Iterator[None]:
        """Run an update with gradients, and without the caller's autocast unless the teacher is the user's own class.

        Autocast caches the weights that it has cast until its outermost block ends, so they would miss every update.
        """
        enabled = filter(torch.is_autocast_enabled, AUTOCAST_DEVICES)
        self._callers_autocast = {device: torch.get_autocast_dtype(device) for device in enabled}
        keeps_autocast = not checks.is_built_in(teacher)
        if keeps_autocast:
            self._warn_of_float16()
        try:
            with torch.enable_grad(), _autocast(self._callers_autocast, enabled=keeps_autocast):
                yield
        finally:
            self._callers_autocast = {}
            torch.clear_autocast_cache()

    def _warn_of_float16(self) -> None:
        if torch.float16 in self._callers_autocast.values():
            self.warn_once(
                "under float16 autocast the gradient of a large latent underflows, since pdmd does not scale the loss; "
                "use torch.autocast(device, torch.bfloat16), or no autocast"
            )

    def in_callers_mode(self, function: Callable[..., Any], *arguments: object) -> Any:
        """Call the user's function from within an update."""
        with _autocast(self._callers_autocast, enabled=True):
            return function(*arguments)

    # The four methods

    def draw_batch(self, trainer: Any, plan: Plan, phase: Phase, rng: torch.Generator) -> Batch:
        method = self._override(trainer, "draw_batch")
        if method is None:
            return self._built_in(trainer, "draw_batch")(plan, phase, rng)
        return checks.checked_batch(self.in_callers_mode(method, plan, phase, rng), trainer.batch, phase)

    def make_optimizer(self, trainer: Any, role: str, net: nn.Module, lr: float) -> torch.optim.Optimizer:
        method = self._override(trainer, "make_optimizer") or self._built_in(trainer, "make_optimizer")
        optimizer = method(role, net, lr)
        checks.check_optimizer(optimizer, f"{type(trainer).__name__}.make_optimizer")
        if role == "student":
            self._decayed_rates = []
        return optimizer

    def student_gradient(self, trainer: Any) -> StudentGradient:
        """The function that gives the gradient at the samples. `score_difference` checks its result."""
        method = self._override(trainer, "student_gradient")
        return partial(self.in_callers_mode, method) if method else self._built_in(trainer, "student_gradient")

    def loss(self, trainer: Any) -> StudentLoss:
        """The function that gives the student's loss."""
        is_argument = "loss" in vars(trainer)
        function = trainer.loss if is_argument else self._override(trainer, "loss")
        if function is None or function is dmd_loss:
            return dmd_loss
        self._warn_of_float16()
        name = "the function loss=" if is_argument else f"{type(trainer).__name__}.loss"
        return partial(self._checked_loss, function, name, trainer.student.net)

    def _override(self, trainer: Any, name: str) -> Callable[..., Any] | None:
        """The user's method of this name, if any. A subclass may be older than the name, and mean something else."""
        method = getattr(trainer, name)
        original = dmd_loss if name == "loss" else getattr(self._base, name)  # a loss may be patched onto the base
        if getattr(method, "__func__", method) is original:
            return None
        arguments = checks.arguments_of(original)
        if checks.takes(method, arguments):
            return method
        self.warn_once(
            f"pdmd uses its own {name}, because {type(trainer).__name__}.{name} does not take the arguments "
            f"(self, {', '.join(arguments)}); give it those, or another name"
        )
        return None

    def _built_in(self, trainer: Any, name: str) -> Callable[..., Any]:
        return partial(getattr(self._base, name), trainer)

    # What would have no effect

    def _checked_loss(
        self,
        function: StudentLoss,
        name: str,
        student: nn.Module,
        phase: Phase,
        batch: Batch,
        x_s: Tensor,
        sample: Rollout,
        gradient: Tensor,
    ) -> Tensor:
        """The user's loss. Its gradient is examined once in each phase, as soon as it adds something to DMD's loss."""
        loss = self.in_callers_mode(function, phase, batch, x_s, sample, gradient)
        checks.check_loss(loss, name, WHAT_HAS_A_GRADIENT)
        if phase in self._checked_phases or x_s.is_meta:
            return loss
        probe = x_s.detach().requires_grad_()
        plain_loss = dmd_loss(phase, batch, probe, sample, gradient)
        value, plain_value = loss.item(), plain_loss.item()
        if _is_close(value, self._loss_factor * plain_value):
            return loss

        uses_samples, uses_weights = _paths_to_student(loss, x_s, student)
        if not uses_samples and not uses_weights:
            self.warn_once(f"{name} gives the student no gradient; {WHAT_HAS_A_GRADIENT}")
        if uses_weights or not uses_samples:
            self._checked_phases.append(phase)
            return loss
        (plain_gradient,) = torch.autograd.grad(plain_loss, probe)

        def compare(own_gradient: Tensor) -> None:
            factor = _factor_between(own_gradient, plain_gradient)
            if factor is not None and _is_close(value, factor * plain_value):
                self._loss_factor = factor
                return
            self._checked_phases.append(phase)
            if factor is not None:
                self.warn_once(f"what {name} adds to DMD's loss has no gradient, and no effect; {WHAT_HAS_A_GRADIENT}")

        _on_gradient(loss, x_s, compare)
        return loss

    @contextmanager
    def setting_rates(self, optimizer: torch.optim.Optimizer, stage: int) -> Iterator[None]:
        """The decay sets the student's learning rates in this block. Warns if the user has set them since it did."""
        if learning_rates_of(optimizer)[: len(self._decayed_rates)] != self._decayed_rates:
            problem = "overwrites the learning rate that your code sets for the student"
            if stage == WARM_START:
                self.warn_once(f"the warm start has its own decay, which {problem}; begin your schedule after it")
            else:
                self.warn_once(f"lr_decay {problem}; turn lr_decay off to use your schedule")
        yield
        self._decayed_rates = learning_rates_of(optimizer)


def learning_rates_of(optimizer: torch.optim.Optimizer) -> list[float]:
    """The learning rate of each group; empty for an optimiser that chooses its own step size."""
    return [float(group["lr"]) for group in optimizer.param_groups if group.get("lr") is not None]


@contextmanager
def _autocast(dtypes: Mapping[str, torch.dtype], enabled: bool) -> Iterator[None]:
    """Turn autocast on or off for these types of devices, without its cache."""
    with ExitStack() as stack:
        for device, dtype in dtypes.items():
            stack.enter_context(torch.autocast(device, dtype, enabled, cache_enabled=False))
        yield


def _is_close(value: float, plain_value: float) -> bool:
    return abs(value - plain_value) <= OTHER_VALUE * abs(plain_value)


def _paths_to_student(loss: Tensor, x_s: Tensor, student: nn.Module) -> tuple[bool, bool]:
    """Whether the loss's graph reaches x_s, and whether it reaches the student's weights by another path."""
    nodes = _graph(loss, until=x_s.grad_fn)
    weights = _leaves(_graph(x_s)) | set(student.parameters())  # a sharded network computes with gathered copies
    return x_s.grad_fn in nodes, not weights.isdisjoint(_leaves(nodes))


def _graph(x: Tensor, until: object = None) -> set[Any]:
    """The nodes of a tensor's graph, without those that only `until` leads to."""
    nodes: set[Any] = set()
    waiting: list[Any] = [x.grad_fn]
    while waiting:
        node = waiting.pop()
        if node is not None and node not in nodes:
            nodes.add(node)
            if node is not until:
                waiting += [following for following, _ in node.next_functions]
    return nodes


def _leaves(nodes: set[Any]) -> set[Tensor]:
    return {node.variable for node in nodes if hasattr(node, "variable")}


def _on_gradient(loss: Tensor, x_s: Tensor, receive: Callable[[Tensor], None]) -> None:
    """Hand over the loss's gradient at x_s during the update's backward pass. A compiled or checkpointed reward may
    not allow a second pass."""
    loss_weights: list[float] = []
    loss.register_hook(lambda gradient: loss_weights.append(gradient.item()))
    x_s.register_hook(lambda gradient: receive(gradient / loss_weights[0]))


def _factor_between(gradient: Tensor, plain_gradient: Tensor) -> float | None:
    """The factor by which a gradient is a multiple of the plain one; None if it has another direction."""
    own, plain = gradient.cpu().double(), plain_gradient.cpu().double()
    factor = float((own * plain).sum() / plain.square().sum()) if plain.any() else 1.0
    return factor if (own - factor * plain).norm() <= SAME_GRADIENT * own.norm() else None
