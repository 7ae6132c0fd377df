"""Keeps pdmd and the Python program that calls it from disturbing each other's global state.

torch's "modes" are its global switches: gradients, inference mode, autocast, and the default dtype and device. A caller
may have changed any of them, for example by calling `pdmd.distill` under torch.no_grad. So pdmd loads, trains and
measures inside `ordinary_modes`, and samples inside `sampling_modes`. Afterwards the caller has its modes back. A
callback of the user's runs inside `Caller.resumed`, as the caller would run it. The global random generators and the
progress bars of Hugging Face are protected in the same way.

Nothing here imports torch or numpy. If nobody has imported them, they are left alone.
"""

import random
import sys
from collections.abc import Callable, Iterator, Mapping, Set
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial

AUTOCAST_DEVICES = ("cpu", "cuda", "mps", "xpu")
#: The saved states of the global random generators. Each is a function that puts its generator back into that state.
GeneratorStates = list[Callable[[], None]]


@contextmanager
def ordinary_modes(*, undo_draws: bool = True, keep_autocast: bool = False) -> Iterator[Caller]:
    """Run a block, or a decorated function, in the modes of a new process. Yields the caller's saved state.

    Afterwards the caller has its modes and its number of threads back. With `undo_draws`, the global random generators
    are restored too. With `keep_autocast`, the block keeps the caller's autocast.
    """
    caller = Caller(Modes.current(), _generator_states() if undo_draws else [])
    autocast = caller.modes.autocast if keep_autocast else {}
    try:
        with Modes(autocast=autocast).applied():
            yield caller
    finally:
        _restore(caller.generator_states)


@contextmanager
def sampling_modes() -> Iterator[None]:
    """Run a block in the modes of a new process, so that a seed always gives the same noise, but keep the caller's
    autocast. If a user's module draws from the global random generators, its draws are not undone."""
    with ordinary_modes(undo_draws=False, keep_autocast=True):
        yield


@dataclass
class Caller:
    """The saved state of the program that has entered `ordinary_modes`. `generator_states` is empty if the random
    generators are not to be restored."""

    modes: Modes
    generator_states: GeneratorStates

    @contextmanager
    def resumed(self) -> Iterator[None]:
        """Switch back to the caller's modes and random generators for a block, such as a callback of the user's.

        The block's random draws continue the caller's sequence, and the caller's generators keep them.
        """
        swaps_generators = bool(self.generator_states)
        pdmds_states = _generator_states() if swaps_generators else []
        _restore(self.generator_states)
        try:
            with self.modes.applied():
                yield
        finally:
            if swaps_generators:
                self.generator_states = _generator_states()
                _restore(pdmds_states)


@dataclass(frozen=True)
class Modes:
    """A setting of torch's modes. The defaults are those of a new process.

    `dtype` and `device` are torch's defaults for new tensors. `autocast` is as `autocast_dtypes` returns it.
    """

    gradients: bool = True
    inference: bool = False
    dtype: str = "float32"
    device: str = "cpu"
    autocast: Mapping[str, str] = field(default_factory=dict)

    @staticmethod
    def current() -> Modes:
        torch = sys.modules.get("torch")
        if torch is None:
            return Modes()
        return Modes(
            gradients=torch.is_grad_enabled(),
            inference=torch.is_inference_mode_enabled(),
            dtype=_name_of(torch.get_default_dtype()),
            device=str(torch.get_default_device()),
            autocast=autocast_dtypes(),
        )

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Run a block in these modes. Afterwards the modes and the number of threads are as they were."""
        torch = sys.modules.get("torch")
        if torch is None:
            yield
            return
        before = Modes.current()
        with ExitStack() as stack:
            stack.callback(_set_threads, torch.get_num_threads())
            stack.callback(torch.set_default_dtype, torch.get_default_dtype())
            torch.set_default_dtype(getattr(torch, self.dtype))
            if self.device != before.device:
                stack.enter_context(torch.device(self.device))
            if self.inference != before.inference:
                stack.enter_context(torch.inference_mode(self.inference))
            stack.enter_context(torch.set_grad_enabled(self.gradients))
            # Where autocast is turned off, turn off its cache of cast weights too. torch clears that cache only when
            # the outermost autocast block ends, and that is the caller's block. So after an update of the weights, an
            # autocast block inside pdmd would still get the old weights.
            for device in before.autocast.keys() - self.autocast.keys():
                stack.enter_context(torch.autocast(device, enabled=False, cache_enabled=False))
            for device, dtype in self.autocast.items() - before.autocast.items():
                stack.enter_context(torch.autocast(device, getattr(torch, dtype)))
            yield


def autocast_dtypes() -> dict[str, str]:
    """Return the dtype of autocast for each type of device on which it is enabled, such as {"cuda": "bfloat16"}."""
    torch = sys.modules.get("torch")
    if torch is None:
        return {}
    enabled = filter(torch.is_autocast_enabled, AUTOCAST_DEVICES)
    return {device: _name_of(torch.get_autocast_dtype(device)) for device in enabled}


def _name_of(dtype: object) -> str:
    return str(dtype).removeprefix("torch.")


def _set_threads(count: int) -> None:
    torch = sys.modules["torch"]
    if torch.get_num_threads() != count:
        torch.set_num_threads(count)


def _generator_states() -> GeneratorStates:
    """Save the states of the global random generators of Python, numpy and torch."""
    states: GeneratorStates = [partial(random.setstate, random.getstate())]
    if numpy := sys.modules.get("numpy"):
        states.append(partial(numpy.random.set_state, numpy.random.get_state()))
    if torch := sys.modules.get("torch"):
        states.append(partial(torch.set_rng_state, torch.get_rng_state()))
        if torch.cuda.is_initialized():  # asking for the state would initialise CUDA
            states.append(partial(torch.cuda.set_rng_state_all, torch.cuda.get_rng_state_all()))
    return states


def _restore(generator_states: GeneratorStates) -> None:
    for restore in generator_states:
        restore()


@contextmanager
def restoring_bars() -> Iterator[None]:
    """Turn on again the progress bars of Hugging Face that a block, or a decorated function, has turned off."""
    hidden_before = _hidden_bars()
    try:
        yield
    finally:
        _show_bars(hidden_before)


def _hidden_bars() -> Set[str]:
    """Return the names of the Hugging Face libraries whose progress bars are turned off."""
    hidden = set()
    hub = sys.modules.get("huggingface_hub.utils")
    if hub and hub.are_progress_bars_disabled():
        hidden.add("huggingface_hub")
    for library in "diffusers", "transformers":
        logging = sys.modules.get(f"{library}.utils.logging")
        if logging and not logging.is_progress_bar_enabled():
            hidden.add(library)
    return hidden


def _show_bars(hidden_before: Set[str]) -> None:
    """Turn the progress bars on again that pdmd has turned off to load a model. Those in `hidden_before` stay off."""
    turned_off = _hidden_bars() - hidden_before
    if not turned_off:
        return
    if "diffusers" in turned_off:
        sys.modules["diffusers.utils.logging"].enable_progress_bar()
    # Turning on the bars of transformers would turn on those of the hub too. So stop here if the hub's bars must stay
    # off, because the caller or an environment variable has turned them off.
    if "huggingface_hub" in hidden_before or sys.modules["huggingface_hub.constants"].HF_HUB_DISABLE_PROGRESS_BARS:
        return
    if "transformers" in turned_off:
        sys.modules["transformers.utils.logging"].enable_progress_bar()
    if "huggingface_hub" in turned_off:
        sys.modules["huggingface_hub.utils"].enable_progress_bars()
