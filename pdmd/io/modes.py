"""torch's modes and the global random generators, which pdmd shares with the caller's program.

pdmd loads, trains and measures in `ordinary_modes`, and samples in `sampling_modes`. A function of the user runs as the
caller would run it. Nothing here imports torch or numpy; they are left alone if nobody has imported them.
"""

from __future__ import annotations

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
    """Run this block, or a decorated function, in the modes of a new process. Afterwards the caller has its own modes
    and threads again, and with `undo_draws` its random generators are as they were."""
    caller = Caller(Modes.current(), _generator_states() if undo_draws else [])
    autocast = caller.modes.autocast if keep_autocast else {}
    try:
        with Modes(autocast=autocast).applied():
            yield caller
    finally:
        _restore(caller.generator_states)


@contextmanager
def sampling_modes() -> Iterator[None]:
    """The modes of a new process, so that a seed always gives the same noise, but with the caller's autocast. What a
    user's module draws from the global generators is not undone."""
    with ordinary_modes(undo_draws=False, keep_autocast=True):
        yield


@dataclass
class Caller:
    """The state of the program that has entered `ordinary_modes`."""

    modes: Modes
    generator_states: GeneratorStates

    @contextmanager
    def resumed(self) -> Iterator[None]:
        """Run a callback in the caller's modes and with the caller's generators, which keep its draws."""
        pdmds_states = _generator_states() if self.generator_states else []
        _restore(self.generator_states)
        try:
            with self.modes.applied():
                yield
        finally:
            if pdmds_states:
                self.generator_states = _generator_states()
                _restore(pdmds_states)


@dataclass(frozen=True)
class Modes:
    """torch's modes; by default those of a new process. `dtype` and `device` are the defaults for new tensors."""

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
            # Only the outermost autocast clears the cache of cast weights, which is stale after an update.
            for device in before.autocast.keys() - self.autocast.keys():
                stack.enter_context(torch.autocast(device, enabled=False, cache_enabled=False))
            for device, dtype in self.autocast.items() - before.autocast.items():
                stack.enter_context(torch.autocast(device, getattr(torch, dtype)))
            yield


def autocast_dtypes() -> dict[str, str]:
    """The dtype of autocast for each type of device on which it is enabled, such as {"cuda": "bfloat16"}."""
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
    """For each global random generator, a function that restores its present state."""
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
    """After this block, or a decorated function, the progress bars of Hugging Face are as the caller had them."""
    hidden_before = _hidden_bars()
    try:
        yield
    finally:
        _show_bars(hidden_before)


def _hidden_bars() -> Set[str]:
    """The names of the Hugging Face libraries whose progress bars are turned off."""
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
    """Turn the progress bars on again that pdmd has turned off to load a model."""
    turned_off = _hidden_bars() - hidden_before
    if not turned_off:
        return
    if "diffusers" in turned_off:
        sys.modules["diffusers.utils.logging"].enable_progress_bar()
    # The bars of transformers follow those of the hub, which an environment variable can turn off for good.
    if "huggingface_hub" in hidden_before or sys.modules["huggingface_hub.constants"].HF_HUB_DISABLE_PROGRESS_BARS:
        return
    if "transformers" in turned_off:
        sys.modules["transformers.utils.logging"].enable_progress_bar()
    if "huggingface_hub" in turned_off:
        sys.modules["huggingface_hub.utils"].enable_progress_bars()
