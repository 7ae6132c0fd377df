"""Calls the methods that a user's subclass of `Trainer` overrides, and checks them for mistakes that would go
unnoticed.

A user changes the distillation method by overriding `loss`, `student_gradient`, `draw_batch` or `make_optimizer`. The
Trainer never calls these directly, but through the function of the same name in this file. For example,
`overrides.draw_batch(trainer, ...)` calls `trainer.draw_batch(...)`, and checks the batch that it returns. A result
that would train wrongly, and code that would have no effect, raise UserError.

pdmd's own code runs with autocast off. The user's methods run in the autocast of the code that called the trainer.

The `plan` describes the method, and a `phase` is the part of the student's steps that is being trained. `x_s` is the
student's sample, the tensor through which a loss reaches the student's weights. Each trainer has an `Overrides` as its
attribute `_pdmd_overrides`, in which the checks keep their notes.
"""

import inspect
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import fields, replace
from functools import partial
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.draw import Batch
from pdmd.errors import UserError, print_message
from pdmd.errors.spelling import likely_meant
from pdmd.guards.trainer_checks import HIGHEST_T, arguments_of, is_built_in, require, takes
from pdmd.plan import WARM_START, Phase, Plan
from pdmd.rollout import Rollout
from pdmd.step import StudentGradient, StudentLoss, dmd_loss

#: The methods that a subclass is meant to override, and whether only a plan with a critic calls them.
NEEDS_CRITIC = {"loss": True, "student_gradient": True, "draw_batch": False, "make_optimizer": False}
AUTOCAST_DEVICES = ("cpu", "cuda", "mps", "xpu")
#: Two losses count as equal if their values differ by at most this fraction.
LOSS_TOLERANCE = 1e-3
WHAT_HAS_A_GRADIENT = (
    "only the argument x_s carries the student's gradient, not sample.x0, so compute each term from x_s with "
    "differentiable operations, outside torch.no_grad (docs/extend.md)"
)
#: Two gradients are the same up to this fraction of their norm.
SAME_GRADIENT = 1e-5


class Overrides:
    """What the checks remember about one trainer. `base` is the class with the built-in methods."""

    #: Whether the trainer continues a stored run, which is never refused for what it has been doing all along.
    is_resumed = False

    def __init__(self, base: type) -> None:
        self.base = base
        #: During an update, the dtype of the caller's autocast for each type of device on which it is enabled.
        self.callers_autocast: dict[str, torch.dtype] = {}
        #: The lines that have been printed.
        self.warnings: set[str] = set()
        #: The phases in which the user's loss has been examined.
        self.checked_phases: list[Phase] = []
        #: The user's loss divided by DMD's loss, as long as it is only a multiple of DMD's.
        self.loss_factor = 1.0
        #: The learning rates that the decay last gave the groups of the student's optimiser.
        self.decayed_rates: list[float] = []

    def log_once(self, line: str) -> None:
        """Print a line once for each trainer, and only in the first process."""
        is_first_process = not torch.distributed.is_initialized() or torch.distributed.get_rank() == 0
        if is_first_process and line not in self.warnings:
            self.warnings.add(line)
            print_message(line)

    def refuse(self, problem: str) -> None:
        """Raise UserError. A resumed run only prints the problem."""
        if not self.is_resumed:
            raise UserError(problem)
        self.log_once(problem)


# The four methods


def draw_batch(trainer: Any, plan: Plan, phase: Phase, rng: torch.Generator) -> Batch:
    """Return the batch of an update. A batch from the user's method is checked."""
    method = _override(trainer, "draw_batch")
    if method is None:
        return _built_in(trainer, "draw_batch")(plan, phase, rng)
    return checked_batch(in_callers_mode(trainer, method, plan, phase, rng), trainer.batch, phase)


def make_optimizer(trainer: Any, role: str, net: nn.Module, lr: float) -> torch.optim.Optimizer:
    """Return the checked optimiser for a network, whose `role` is "student" or "critic"."""
    method = _override(trainer, "make_optimizer") or _built_in(trainer, "make_optimizer")
    optimizer = method(role, net, lr)
    check_optimizer(optimizer, f"{type(trainer).__name__}.make_optimizer")
    if role == "student":
        trainer._pdmd_overrides.decayed_rates = []  # the decay has not set the rates of this new optimiser yet
    return optimizer


def student_gradient(trainer: Any) -> StudentGradient:
    """Return the function that computes the gradient at the samples. `step.score_difference` checks its result."""
    method = _override(trainer, "student_gradient")
    return partial(in_callers_mode, trainer, method) if method else _built_in(trainer, "student_gradient")


def loss(trainer: Any) -> StudentLoss:
    """Return the function for the student's loss: the argument `loss=`, the subclass's method, or DMD's loss."""
    is_argument = "loss" in vars(trainer)
    function = trainer.loss if is_argument else _override(trainer, "loss")
    if function is None or function is dmd_loss:
        return dmd_loss
    _check_no_float16(trainer)
    name = "the function loss=" if is_argument else f"{type(trainer).__name__}.loss"
    return partial(_checked_loss, trainer, function, name)


def _override(trainer: Any, name: str) -> Callable[..., Any] | None:
    """Return the user's method of this name, or None if the trainer has the built-in method."""
    state = trainer._pdmd_overrides
    method = getattr(trainer, name)
    # Trainer.loss is not a safe reference, because the user may have assigned another function to it.
    original = dmd_loss if name == "loss" else getattr(state.base, name)
    if getattr(method, "__func__", method) is original:
        return None
    arguments = arguments_of(original)
    if not takes(method, arguments):
        raise UserError(f"{type(trainer).__name__}.{name} must take the arguments (self, {', '.join(arguments)})")
    return method


def _built_in(trainer: Any, name: str) -> Callable[..., Any]:
    """Return Trainer's own method of this name, bound to the trainer."""
    return partial(getattr(trainer._pdmd_overrides.base, name), trainer)


# Autocast


@contextmanager
def training_modes(trainer: Any) -> Iterator[None]:
    """Run an update with gradients on, and with the caller's autocast off.

    The "caller" is the user's code that calls the trainer, perhaps inside `torch.autocast`. That autocast is noted, so
    that `in_callers_mode` can turn it back on. If the teacher is of the user's own class, it stays on throughout.

    Autocast's cache is always off, because it keeps the cast weights until the outermost autocast block ends. The
    networks would then go on computing with their weights from before the optimiser's step.
    """
    state = trainer._pdmd_overrides
    enabled = filter(torch.is_autocast_enabled, AUTOCAST_DEVICES)
    state.callers_autocast = {device: torch.get_autocast_dtype(device) for device in enabled}
    keeps_autocast = not is_built_in(trainer.teacher)
    if keeps_autocast:
        _check_no_float16(trainer)
    try:
        with torch.enable_grad(), _autocast(state.callers_autocast, enabled=keeps_autocast):
            yield
    finally:
        state.callers_autocast = {}
        torch.clear_autocast_cache()


def _check_no_float16(trainer: Any) -> None:
    """Refuse a caller's autocast to float16. This matters only where the user's code runs under that autocast."""
    state = trainer._pdmd_overrides
    if torch.float16 in state.callers_autocast.values():
        state.refuse(
            "under float16 autocast the gradient of a large latent underflows, since pdmd does not scale the loss; "
            "use torch.autocast(device, torch.bfloat16), or no autocast"
        )


def in_callers_mode(trainer: Any, function: Callable[..., Any], *arguments: object) -> Any:
    """Call a function of the user's from within an update, in the autocast that the caller had set."""
    with _autocast(trainer._pdmd_overrides.callers_autocast, enabled=True):
        return function(*arguments)


@contextmanager
def _autocast(dtypes: Mapping[str, torch.dtype], enabled: bool) -> Iterator[None]:
    """Turn autocast on or off for these types of devices, without its cache."""
    with ExitStack() as stack:
        for device, dtype in dtypes.items():
            stack.enter_context(torch.autocast(device, dtype, enabled, cache_enabled=False))
        yield


# Checks for a loss or a learning rate that would have no effect


def _checked_loss(
    trainer: Any,
    function: StudentLoss,
    name: str,
    phase: Phase,
    batch: Batch,
    x_s: Tensor,
    sample: Rollout,
    gradient: Tensor,
) -> Tensor:
    """Return the user's loss, and warn if what it adds to DMD's loss has no gradient. Messages call the loss `name`.

    A typical mistake is a reward that is computed from `sample.x0`, which has no graph. The reward changes the loss's
    value, but the student learns nothing from it. So the sign of this mistake is a value that differs from DMD's plain
    loss, together with a gradient that does not.

    The gradient is examined once in each phase, at the first update whose value differs. A loss such as 2 * plain has
    another value too, but adds no term. In that case the factor is stored in `loss_factor`, and the examination waits
    for an update whose value differs from that multiple.
    """
    state = trainer._pdmd_overrides
    loss = in_callers_mode(trainer, function, phase, batch, x_s, sample, gradient)
    check_loss(loss, name)
    if phase in state.checked_phases or x_s.is_meta:  # a tensor on the meta device has no values to compare
        return loss

    # 1. Compare the value with the plain loss, on a copy of x_s that is cut off from the student.
    detached_x_s = x_s.detach().requires_grad_()
    plain_loss = dmd_loss(phase, batch, detached_x_s, sample, gradient)
    value, plain_value = loss.item(), plain_loss.item()
    if _is_close(value, state.loss_factor * plain_value):
        return loss

    # 2. See how the loss reaches the student: through x_s, or through its weights directly. Step 3 looks only at x_s,
    # so it applies only if x_s is the sole path.
    uses_samples, uses_weights = paths_to_student(loss, x_s, trainer.student.net)
    if not uses_samples and not uses_weights:
        state.refuse(f"{name} gives the student no gradient; {WHAT_HAS_A_GRADIENT}")
    if uses_weights or not uses_samples:
        state.checked_phases.append(phase)
        return loss

    # 3. Compare the two gradients at x_s, once the update's backward pass has computed the user's.
    (plain_gradient,) = torch.autograd.grad(plain_loss, detached_x_s)

    def compare_gradients(users_gradient: Tensor) -> None:
        factor = factor_between(users_gradient, plain_gradient)  # None unless one is a multiple of the other
        if factor is None:  # the gradients differ in direction, so the user's terms have an effect
            state.checked_phases.append(phase)
        elif _is_close(value, factor * plain_value):  # only a multiple of DMD's loss so far, so keep watching
            state.loss_factor = factor
        else:
            state.checked_phases.append(phase)
            state.refuse(f"what {name} adds to DMD's loss has no gradient, and no effect; {WHAT_HAS_A_GRADIENT}")

    on_gradient(loss, x_s, compare_gradients)
    return loss


def _is_close(value: float, plain_value: float) -> bool:
    return abs(value - plain_value) <= LOSS_TOLERANCE * abs(plain_value)


@contextmanager
def setting_rates(trainer: Any) -> Iterator[None]:
    """Wrap the block in which pdmd's decay sets the student's learning rates.

    Raises UserError if the user's code has changed the rates since the last such block, because `lr_decay` would
    overwrite that change. A warm start always has its own decay, so there it is only mentioned.
    """
    state = trainer._pdmd_overrides
    optimizer = trainer.student.optimizer
    user_changed_rates = learning_rates_of(optimizer)[: len(state.decayed_rates)] != state.decayed_rates
    if user_changed_rates:
        problem = "overwrites the learning rate that your code sets for the student"
        if trainer.stage == WARM_START:
            state.log_once(f"the warm start has its own decay, which {problem}; begin your schedule after it")
        else:
            state.refuse(f"lr_decay {problem}; turn lr_decay off to use your schedule")
    yield
    state.decayed_rates = learning_rates_of(optimizer)


def learning_rates_of(optimizer: torch.optim.Optimizer) -> list[float]:
    """Return the learning rate of each group. The list is empty for an optimiser that chooses its own step size."""
    return [float(group["lr"]) for group in optimizer.param_groups if group.get("lr") is not None]


# Checks of the subclass itself, when a trainer is made


def prefer_subclass_loss(trainer: Any) -> None:
    """Let a subclass's method `loss` take effect if the argument `loss=` was not given.

    Trainer is a dataclass, so it stores the argument's default on the instance, where it would hide the method.
    """
    if vars(trainer).get("loss") is dmd_loss and defines_loss(type(trainer)):
        del trainer.loss


def check_subclass(trainer: Any, base: type) -> None:
    """Raise UserError if a part of a new trainer's subclass would have no effect. `base` is the class Trainer."""
    for name in hidden_by_arguments(type(trainer)):
        value = getattr(trainer, name)
        is_replaced = getattr(value, "__func__", value) is not getattr(type(trainer), name)
        if is_replaced:
            raise UserError(f"the argument {name}= replaces {type(trainer).__name__}.{name}; remove one of the two")
    check_overrides(type(trainer), base, trainer.plan)


def hidden_by_arguments(subclass: Any) -> list[str]:
    """Return the members of a Trainer's subclass that a constructor argument of the same name would hide.

    For example, `lr = 1e-5` in the body of a plain subclass has no effect, because the constructor sets `self.lr`.
    """
    hidden = []
    for field in fields(subclass):
        attribute = getattr(subclass, field.name, field.default)
        is_redefined = attribute is not field.default
        if is_redefined and not inspect.isdatadescriptor(attribute):  # a property is not hidden: it gets the argument
            hidden.append(field.name)
    return hidden


def defines_loss(subclass: type) -> bool:
    """Return whether a Trainer's subclass has a method `loss`, as opposed to a dataclass field with another default."""
    return "loss" in hidden_by_arguments(subclass) and callable(getattr(subclass, "loss", None))


def check_overrides(subclass: type, base: type, plan: Plan) -> None:
    """Check that training by this plan would call each of the four methods that the subclass overrides in `base`.

    - If the plan has no critic (`has_fake`), an override of `loss` or `student_gradient` raises UserError.
    - A method whose name looks like a misspelling of one of the four raises UserError.
    - A method with the right name but other arguments raises UserError.
    """
    public_names = [name for name in dir(subclass) if not (name.startswith("_") or hasattr(base, name))]
    for name, needs_critic in NEEDS_CRITIC.items():
        method = getattr(subclass, name, None)
        original = getattr(base, name)
        is_overridden = method is not original and (name != "loss" or defines_loss(subclass))
        if not is_overridden:
            for misspelt in likely_meant(name, public_names):
                raise UserError(
                    f"pdmd does not call {subclass.__name__}.{misspelt}; rename it to {name}, or if it is your own "
                    f"helper, to _{misspelt}"
                )
            continue
        where = f"{subclass.__name__}.{name}"
        arguments = ["self", *arguments_of(original)]
        unbound = inspect.getattr_static(subclass, name)
        has_other_arguments = inspect.isfunction(unbound) and not takes(unbound, arguments)
        if has_other_arguments:
            raise UserError(f"{where} must take the arguments ({', '.join(arguments)})")
        if needs_critic and not plan.has_fake:
            raise UserError(f"a method without a critic would not use {where}; choose another method, such as phased")


# Checks of what the subclass's methods return


def _described(value: object) -> str:
    """Return what an error message calls a value, such as "a list" or "a tensor of the shape (4,)"."""
    if isinstance(value, Tensor):
        return f"a tensor of the shape {tuple(value.shape)}"
    return "None" if value is None else f"a {type(value).__name__}"


def check_loss(loss: Any, name: str) -> None:
    """Check that the user's loss is a scalar tensor with a graph."""
    if not isinstance(loss, Tensor) or loss.numel() != 1:
        raise UserError(f"{name} returned {_described(loss)}; return a scalar tensor, such as the mean over the batch")
    if not loss.requires_grad:
        raise UserError(f"{name} returned a tensor without a gradient; {WHAT_HAS_A_GRADIENT}")


def check_optimizer(optimizer: Any, name: str) -> None:
    """Check that an object has an optimiser's members. It may be a wrapper that is no torch.optim.Optimizer."""
    if not all(hasattr(optimizer, member) for member in ("param_groups", "step", "zero_grad")):
        raise UserError(f"{name} returned {_described(optimizer)}; return one torch.optim.Optimizer")


def checked_batch(batch: Any, size: int, phase: Phase) -> Batch:
    """Return a subclass's batch, once it is known to have `size` rows and to suit the phase. Raises UserError if not.

    If `t` or `eps` is in float64, as it comes from numpy, and `start` is in float32, it is converted to float32.
    """
    require(isinstance(batch, Batch), f"draw_batch returned {_described(batch)}; return a pdmd.draw.Batch")
    for name in "start", "t", "eps":
        x = getattr(batch, name)
        require(isinstance(x, Tensor), f"draw_batch returned {_described(x)} as {name}; give a tensor")
        require(x.device == batch.start.device, f"draw_batch must return {name} on the device of batch.start")
        if x.dtype == torch.float64 and batch.start.dtype == torch.float32:
            batch = replace(batch, **{name: x.float()})
    require(hasattr(batch.cond, "__len__"), f"draw_batch returned {_described(batch.cond)} as cond; give conditions")
    _check_shapes(batch, size)
    is_a_step = hasattr(batch.stop, "__index__") and 1 <= batch.stop <= phase.steps
    require(is_a_step, f"draw_batch returned stop = {batch.stop!r}; give an integer from 1 to {phase.steps}")
    check_noise_levels(batch, phase.end, 1.0)
    return batch


def _check_shapes(batch: Batch, size: int) -> None:
    """Check that a subclass's batch has `size` rows throughout, and that its noise broadcasts against its samples."""
    has_all_rows = batch.start.shape[:1] == batch.eps.shape[:1] == batch.t.shape == (size,) and len(batch.cond) == size
    require(has_all_rows, f"draw_batch must return {size} rows, and t in the shape ({size},)")
    sizes = zip(batch.eps.shape, batch.start.shape, strict=False)
    broadcasts = batch.eps.ndim == batch.start.ndim and all(of_eps in (1, of_start) for of_eps, of_start in sizes)
    require(broadcasts, f"draw_batch must return eps in the shape of batch.start, {tuple(batch.start.shape)}")


def check_noise_levels(batch: Batch, low: float, high: float, advice: str = "") -> None:
    """Check that a subclass's batch has its noise levels t between `low` and `high`.

    The student's samples are at the noise level where the phase ends, so a t below that level would add no noise.
    HIGHEST_T is a factor just above 1, which allows for rounding at both limits.
    """
    lowest, highest = float(batch.t.min()), float(batch.t.max())
    problem = f"draw_batch returned t from {lowest:.3g} to {highest:.3g}; keep it between {low:.3g} and {high:.3g}"
    require(low / HIGHEST_T <= lowest and highest <= high * HIGHEST_T, problem + advice)


# The autograd graph of a user's loss


def paths_to_student(loss: Tensor, x_s: Tensor, student: nn.Module) -> tuple[bool, bool]:
    """Return whether the loss's graph reaches x_s, and whether it reaches the student's weights by another path."""
    nodes = _graph(loss, until=x_s.grad_fn)
    # A sharded network computes with gathered copies of its weights, which `parameters()` does not return. So all
    # tensors that x_s has been computed from, and that take a gradient, count as weights too.
    weights = _leaves(_graph(x_s)) | set(student.parameters())
    return x_s.grad_fn in nodes, not weights.isdisjoint(_leaves(nodes))


def _graph(x: Tensor, until: object = None) -> set[Any]:
    """Return the nodes of a tensor's autograd graph. The search includes the node `until`, and stops there."""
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
    """Return the tensors, such as weights, into which these nodes accumulate gradients."""
    return {node.variable for node in nodes if hasattr(node, "variable")}


def on_gradient(loss: Tensor, x_s: Tensor, receive: Callable[[Tensor], None]) -> None:
    """Arrange for `receive` to be called with the loss's gradient at x_s, during the update's own backward pass.

    A second backward pass would be simpler, but a compiled or checkpointed reward may not allow one. The update
    multiplies the loss by a weight, such as the micro-batch's share of the batch, and that weight is divided out.
    """
    # The gradient that arrives at the loss itself is that weight. Its hook runs before the hook of x_s.
    loss_weights: list[float] = []
    loss.register_hook(lambda gradient: loss_weights.append(gradient.item()))
    x_s.register_hook(lambda gradient: receive(gradient / loss_weights[0]))


def factor_between(gradient: Tensor, plain_gradient: Tensor) -> float | None:
    """Return the factor by which a gradient is a multiple of DMD's gradient, or None if it has another direction."""
    users = gradient.cpu().double()
    plain = plain_gradient.cpu().double()
    factor = float((users * plain).sum() / plain.square().sum()) if plain.any() else 1.0  # by least squares
    is_multiple = (users - factor * plain).norm() <= SAME_GRADIENT * users.norm()
    return factor if is_multiple else None
