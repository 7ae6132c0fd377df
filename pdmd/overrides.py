"""Everything that stands between a Trainer and its user's code, so that trainer.py is only the method.

The user's own methods are never replaced. Instead, `with_checked_overrides` wraps some of Trainer's methods.
Those that call `draw_batch`, `make_optimizer`, `student_gradient` or `loss` get a `CheckedTrainer` as `self`, which
calls the user's version in the user's autocast, and checks its result. Each `check_` raises UserError, or warns.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import fields, replace
from difflib import get_close_matches
from functools import cached_property, partial, wraps
from typing import Any, TypeVar

import torch
from torch import Tensor, nn

from pdmd.draw import Batch
from pdmd.errors import UserError, warn
from pdmd.loss_graph import factor_between, on_gradient, paths_to_student
from pdmd.plan import WARM_START, Phase, Plan
from pdmd.rollout import Rollout
from pdmd.step import StudentGradient, StudentLoss, dmd_loss
from pdmd.trainer_checks import HIGHEST_T, arguments_of, is_built_in, require, takes

#: A name that is this similar to a method to override gets a warning, as `make_optimiser` does.
MISSPELLING_SIMILARITY = 0.9
#: The methods that a subclass is meant to override, and whether only a plan with a critic calls them.
NEEDS_CRITIC = {"loss": True, "student_gradient": True, "draw_batch": False, "make_optimizer": False}
AUTOCAST_DEVICES = ("cpu", "cuda", "mps", "xpu")
#: Two losses differ if their values do by this fraction.
OTHER_VALUE = 1e-3
WHAT_HAS_A_GRADIENT = (
    "only the argument x_s carries the student's gradient, not sample.x0, so compute each term from x_s with "
    "differentiable operations, outside torch.no_grad (docs/extend.md)"
)
TrainerClass = TypeVar("TrainerClass", bound=type)
Method = Callable[..., Any]


def with_checked_overrides(base: TrainerClass) -> TrainerClass:
    """The decorator of Trainer. It gives each trainer its `Overrides`, and wraps these of the class's methods."""
    wrappers: dict[str, Method] = {
        "__post_init__": _with_subclass_loss,
        "_check_arguments": partial(_with_checks_of_subclass, base),
        "_phase_update": _checked_update,
        "_warm_start_update": _checked_update,
        "_trainee": _on_checked_trainer,
        "_set_learning_rate": _with_check_of_schedule,
        "state_dict": _state_unless_run_saves_it,
        "load_state_dict": _load_unless_run_loads_it,
    }
    for name, wrapper in wrappers.items():
        setattr(base, name, _wrapped(vars(base)[name], wrapper))
    conditions = vars(base)["_conditions"]
    conditions.func = _wrapped(conditions.func, _in_callers_autocast)

    overrides = cached_property(lambda trainer: Overrides(base))
    overrides.__set_name__(base, "_pdmd_overrides")
    base._pdmd_overrides = overrides  # type: ignore[attr-defined]
    base._pdmd_saves_subclass_only = False  # type: ignore[attr-defined]
    return base


def _wrapped(method: Method, wrapper: Method) -> Method:
    @wraps(method)
    def call(self: Any, *args: Any, **kwargs: Any) -> Any:
        return wrapper(method, self, *args, **kwargs)

    return call


def _with_subclass_loss(post_init: Method, trainer: Any) -> None:
    if vars(trainer).get("loss") is dmd_loss and defines_loss(type(trainer)):
        del trainer.loss  # the argument's default would hide the subclass's method
    post_init(trainer)


def _with_checks_of_subclass(base: type, check_arguments: Method, trainer: Any) -> None:
    check_arguments(trainer)
    for name in hidden_by_arguments(type(trainer)):
        value = getattr(trainer, name)
        if getattr(value, "__func__", value) is not getattr(type(trainer), name):
            warn(f"{type(trainer).__name__}.{name} has no effect, because the argument {name}= replaces it")
    check_overrides(type(trainer), base, trainer.plan)


def _checked_update(update: Method, trainer: Any) -> Any:
    with trainer._pdmd_overrides.training_modes(trainer.teacher):
        return update(CheckedTrainer(trainer))


def _in_callers_autocast(method: Method, trainer: Any) -> Any:
    return trainer._pdmd_overrides.in_callers_mode(method, trainer)


def _on_checked_trainer(method: Method, trainer: Any, *args: Any, **kwargs: Any) -> Any:
    return method(CheckedTrainer(trainer), *args, **kwargs)


def _with_check_of_schedule(set_learning_rate: Method, trainer: Any) -> None:
    if trainer.lr_decay or trainer.stage == WARM_START:
        with trainer._pdmd_overrides.setting_rates(trainer.student.optimizer, trainer.stage):
            set_learning_rate(trainer)
    else:
        set_learning_rate(trainer)


def _state_unless_run_saves_it(state_dict: Method, trainer: Any) -> Any:
    """A run's checkpoint has the networks already, and wants only what a subclass adds (train/subclass_state.py)."""
    if trainer._pdmd_saves_subclass_only:
        return {"done": trainer.done, "stage": trainer.stage}
    return state_dict(trainer)


def _load_unless_run_loads_it(load_state_dict: Method, trainer: Any, state: Mapping[str, Any]) -> None:
    if not trainer._pdmd_saves_subclass_only:
        load_state_dict(trainer, state)


class CheckedTrainer:
    """A trainer as its own loop sees it: the four methods are checked, and every other attribute is the trainer's.

    The user's code gets the trainer itself, in which one of these names may mean something else.
    """

    def __init__(self, trainer: Any) -> None:
        vars(self)["_trainer"] = trainer

    def __getattr__(self, name: str) -> Any:
        return getattr(self._trainer, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._trainer, name, value)

    def draw_batch(self, plan: Plan, phase: Phase, rng: torch.Generator) -> Batch:
        return self._pdmd_overrides.draw_batch(self._trainer, plan, phase, rng)

    def make_optimizer(self, role: str, net: nn.Module, lr: float) -> torch.optim.Optimizer:
        return self._pdmd_overrides.make_optimizer(self._trainer, role, net, lr)

    @property
    def student_gradient(self) -> StudentGradient:
        return self._pdmd_overrides.student_gradient(self._trainer)

    @property
    def loss(self) -> StudentLoss:
        return self._pdmd_overrides.loss(self._trainer)


class Overrides:
    """Calls a trainer's four methods, and remembers what it has checked. `base` is the class with the built-in methods.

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
        keeps_autocast = not is_built_in(teacher)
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
        return checked_batch(self.in_callers_mode(method, plan, phase, rng), trainer.batch, phase)

    def make_optimizer(self, trainer: Any, role: str, net: nn.Module, lr: float) -> torch.optim.Optimizer:
        method = self._override(trainer, "make_optimizer") or self._built_in(trainer, "make_optimizer")
        optimizer = method(role, net, lr)
        check_optimizer(optimizer, f"{type(trainer).__name__}.make_optimizer")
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
        arguments = arguments_of(original)
        if takes(method, arguments):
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
        check_loss(loss, name)
        if phase in self._checked_phases or x_s.is_meta:
            return loss
        probe = x_s.detach().requires_grad_()
        plain_loss = dmd_loss(phase, batch, probe, sample, gradient)
        value, plain_value = loss.item(), plain_loss.item()
        if _is_close(value, self._loss_factor * plain_value):
            return loss

        uses_samples, uses_weights = paths_to_student(loss, x_s, student)
        if not uses_samples and not uses_weights:
            self.warn_once(f"{name} gives the student no gradient; {WHAT_HAS_A_GRADIENT}")
        if uses_weights or not uses_samples:
            self._checked_phases.append(phase)
            return loss
        (plain_gradient,) = torch.autograd.grad(plain_loss, probe)

        def compare(own_gradient: Tensor) -> None:
            factor = factor_between(own_gradient, plain_gradient)
            if factor is not None and _is_close(value, factor * plain_value):
                self._loss_factor = factor
                return
            self._checked_phases.append(phase)
            if factor is not None:
                self.warn_once(f"what {name} adds to DMD's loss has no gradient, and no effect; {WHAT_HAS_A_GRADIENT}")

        on_gradient(loss, x_s, compare)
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


def _is_close(value: float, plain_value: float) -> bool:
    return abs(value - plain_value) <= OTHER_VALUE * abs(plain_value)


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


# The subclass


def hidden_by_arguments(subclass: Any) -> list[str]:
    """The attributes and methods of a Trainer's subclass that a constructor argument of the same name would hide."""
    hidden = []
    for field in fields(subclass):
        attribute = getattr(subclass, field.name, field.default)
        if attribute is not field.default and not inspect.isdatadescriptor(attribute):  # a property gets the argument
            hidden.append(field.name)
    return hidden


def defines_loss(subclass: type) -> bool:
    """Whether a Trainer's subclass has a method `loss`, and not a field with another default."""
    return "loss" in hidden_by_arguments(subclass) and callable(getattr(subclass, "loss", None))


def check_overrides(subclass: type, base: type, plan: Plan, strict: bool = False) -> None:
    """Each method that the subclass overrides must be called by this plan. With `strict`, it must also take the
    arguments of the `base`. Otherwise such a method counts as unrelated, and gets a warning in training."""
    public_names = [name for name in dir(subclass) if not (name.startswith("_") or hasattr(base, name))]
    for name, needs_critic in NEEDS_CRITIC.items():
        method, original = getattr(subclass, name, None), getattr(base, name)
        if method is original or (name == "loss" and not defines_loss(subclass)):
            for misspelt in get_close_matches(name, public_names, cutoff=MISSPELLING_SIMILARITY):
                warn(f"pdmd does not call {subclass.__name__}.{misspelt}; did you mean {name}?")
            continue
        where, arguments = f"{subclass.__name__}.{name}", ["self", *arguments_of(original)]
        unbound = inspect.getattr_static(subclass, name)
        if inspect.isfunction(unbound) and not takes(unbound, arguments):
            if strict:
                raise UserError(f"{where} must take the arguments ({', '.join(arguments)})")
        elif needs_critic and not plan.has_fake:
            raise UserError(f"a method without a critic would not use {where}; choose another method, such as phased")
    if takes(getattr(subclass, "_next_batch", None), ["self", "plan", "phase", "rng"]):  # a private method of 0.11.0
        warn(f"pdmd does not call {subclass.__name__}._next_batch; override draw_batch instead")


# What its methods return


def _described(value: object) -> str:
    if isinstance(value, Tensor):
        return f"a tensor of the shape {tuple(value.shape)}"
    return "None" if value is None else f"a {type(value).__name__}"


def check_loss(loss: Any, name: str) -> None:
    """The user's loss must be a scalar with a graph."""
    if not isinstance(loss, Tensor) or loss.numel() != 1:
        raise UserError(f"{name} returned {_described(loss)}; return a scalar tensor, such as the mean over the batch")
    if not loss.requires_grad:
        raise UserError(f"{name} returned a tensor without a gradient; {WHAT_HAS_A_GRADIENT}")


def check_optimizer(optimizer: Any, name: str) -> None:
    """A wrapper with an optimiser's methods is enough."""
    if not all(hasattr(optimizer, member) for member in ("param_groups", "step", "zero_grad")):
        raise UserError(f"{name} returned {_described(optimizer)}; return one torch.optim.Optimizer")


def checked_batch(batch: Any, size: int, phase: Phase) -> Batch:
    """A subclass's batch, which must have `size` rows and suit the phase. Numbers from numpy become float32."""
    require(isinstance(batch, Batch), f"draw_batch returned {_described(batch)}; return a pdmd.draw.Batch")
    for name in "start", "t", "eps":
        x = getattr(batch, name)
        require(isinstance(x, Tensor), f"draw_batch returned {_described(x)} as {name}; give a tensor")
        require(x.device == batch.start.device, f"draw_batch must return {name} on the device of batch.start")
        if x.dtype == torch.float64 and batch.start.dtype == torch.float32:
            batch = replace(batch, **{name: x.float()})
    require(hasattr(batch.cond, "__len__"), f"draw_batch returned {_described(batch.cond)} as cond; give conditions")

    has_all_rows = batch.start.shape[:1] == batch.eps.shape[:1] == batch.t.shape == (size,) and len(batch.cond) == size
    require(has_all_rows, f"draw_batch must return {size} rows, and t in the shape ({size},)")
    sizes = zip(batch.eps.shape, batch.start.shape, strict=False)
    broadcasts = batch.eps.ndim == batch.start.ndim and all(of_eps in (1, of_start) for of_eps, of_start in sizes)
    require(broadcasts, f"draw_batch must return eps in the shape of batch.start, {tuple(batch.start.shape)}")
    is_a_step = hasattr(batch.stop, "__index__") and 1 <= batch.stop <= phase.steps
    require(is_a_step, f"draw_batch returned stop = {batch.stop!r}; give an integer from 1 to {phase.steps}")
    check_noise_levels(batch, phase.end, 1.0)
    return batch


def check_noise_levels(batch: Batch, low: float, high: float, advice: str = "") -> None:
    """A subclass's batch must have t from `low` to `high`. Below the phase's end, t adds no noise."""
    lowest, highest = float(batch.t.min()), float(batch.t.max())
    problem = f"draw_batch returned t from {lowest:.3g} to {highest:.3g}; keep it between {low:.3g} and {high:.3g}"
    require(low / HIGHEST_T <= lowest and highest <= high * HIGHEST_T, problem + advice)
