"""Counts and times the network calls of a pipeline that pdmd does not look into."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any

from torch import Tensor, nn

from pdmd.sample.stopwatch import DECODER, DENOISING, TEXT_ENCODER, WHOLE_SAMPLE, Moment, Stopwatch


class Meter:
    """Watches the denoisers while one sample is made. What comes before their first call counts as the text encoder,
    and what follows their last call as the decoder."""

    def __init__(self, denoisers: Sequence[nn.Module], stopwatch: Stopwatch | None) -> None:
        self.denoisers, self.stopwatch = denoisers, stopwatch
        #: The latents that went through a denoiser. A guided step has two, in one batch or in two.
        self.calls = 0
        self.first_call: Moment | None = None
        self.last_call: Moment | None = None

    @contextmanager
    def one_sample(self) -> Iterator[None]:
        start = self._now()
        with ExitStack() as hooks:
            for net in self.denoisers:
                hooks.enter_context(net.register_forward_pre_hook(self._before_call, with_kwargs=True))
                hooks.enter_context(net.register_forward_hook(self._after_call))
            yield
        if self.stopwatch is None or start is None:
            return
        end = self.stopwatch.now()
        if self.first_call is None or self.last_call is None:
            self.stopwatch.add(WHOLE_SAMPLE, start, end, 1)
            return
        self.stopwatch.add(TEXT_ENCODER, start, self.first_call, 1)
        self.stopwatch.add(DENOISING, self.first_call, self.last_call, 1)
        self.stopwatch.add(DECODER, self.last_call, end, 1)

    def _now(self) -> Moment | None:
        return self.stopwatch.now() if self.stopwatch else None

    def _before_call(self, net: nn.Module, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
        if self.first_call is None:
            if offloading := getattr(net, "_hf_hook", None):  # loading the first denoiser is no part of denoising
                offloading.pre_forward(net)
            self.first_call = self._now()
        inputs = [kwargs.get("hidden_states"), *args, *kwargs.values()]
        self.calls += next((len(x) for x in inputs if _is_batch(x)), 1)

    def _after_call(self, net: nn.Module, args: Sequence[Any], output: Any) -> None:
        self.last_call = self._now()


def _is_batch(x: Any) -> bool:
    """Whether an argument holds latents. Z-Image passes them as a list."""
    return isinstance(x, list) or (isinstance(x, Tensor) and x.ndim > 1)
