"""How fast a model samples (Speed), and how much faster a student is than the base it is compared with (Speedup)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from typing import Annotated

import numpy as np

from pdmd.errors import UserError
from pdmd.io.strict import Count, Range, read

#: The key under which a result stores a model's speed. It also names the gate on the speed.
SPEED = "speed"
#: Reports only name a part of sampling that takes more than this share of the time. Some models have no text encoder.
MIN_SHARE_SHOWN = 0.001
#: A time is unreliable if sampling waited for a CPU for more than this share of it, or if the standard deviation of the
#: batches' times is more than this share of their mean.
MAX_WAITING_SHARE, MAX_BATCH_SPREAD = 0.1, 0.2
#: The value of `Speed.doubt` if the standard deviation of the batches' times even exceeds their mean.
STALLED = "a few batches took most of the time"
Seconds = Annotated[float, Range(0, 10**9)]


@dataclass(frozen=True)
class Speed:
    """What one sample costs. All seconds are means for one sample, after a warm-up.

    network_calls  the NFE
    samples        the number of samples that were timed
    measured       the date of the timing
    first_sample   a hash of everything that determines the first sample, including the model and its settings. A later
                   run can tell by it whether this speed still holds
    waiting_share  the share of the denoising time in which other programs had the CPU; None on a GPU
    batch_spread   the standard deviation of the batches' denoising times over their mean; None for a single batch
    tuned          whether the model was compiled for a long job (pdmd/sample/tuning.py)
    unbatched_...  the seconds of the untuned model with batches of 1. Many models take no batches or cannot be tuned,
                   so every model is also timed in this plain way

    If the model is a user's Python function, only its whole time is known. That time counts as denoising, and the NFE
    and the seconds of the other parts are None.
    """

    network_calls: Count | None
    denoising_seconds: Annotated[float, Range(1e-9, 10**9)]
    text_encoder_seconds: Seconds | None
    decoder_seconds: Seconds | None
    samples: Count
    batch_size: Count
    hardware: str
    dtype: str
    measured: str
    first_sample: str
    waiting_share: Annotated[float, Range(0, 1)] | None = None
    batch_spread: Annotated[float, Range(0, 10**9)] | None = None
    unbatched_denoising_seconds: Annotated[float, Range(1e-9, 10**9)] | None = None
    unbatched_decoder_seconds: Seconds | None = None
    tuned: bool = False

    def unbatched(self) -> Speed:
        """Return the untuned speed with batches of 1 if that was timed separately, and otherwise this speed."""
        if self.unbatched_denoising_seconds is None:
            return self
        denoising, decoder = self.unbatched_denoising_seconds, self.unbatched_decoder_seconds
        return replace(self, batch_size=1, tuned=False, denoising_seconds=denoising, decoder_seconds=decoder)

    @property
    def seconds(self) -> float:
        """Return the time for one sample, from its prompt to its pixels."""
        return (self.text_encoder_seconds or 0) + self.denoising_seconds + (self.decoder_seconds or 0)

    @property
    def has_parts(self) -> bool:
        """Return whether the text encoder, the denoising and the decoder were timed separately."""
        return self.decoder_seconds is not None

    @property
    def conditions(self) -> str:
        """Return the hardware, dtype, tuning and batch size in words. Times are only compared if these are equal."""
        compiled = ", compiled" if self.tuned else ""
        return f"{self.hardware}, {self.dtype}{compiled}, batches of {self.batch_size}"

    @property
    def doubt(self) -> str:
        """Return why the seconds are unreliable; empty if nothing suggests that they are."""
        if (self.batch_spread or 0) > 1:
            return STALLED
        if (self.waiting_share or 0) > MAX_WAITING_SHARE:
            return "the machine was busy"
        if (self.batch_spread or 0) > MAX_BATCH_SPREAD:
            return "the batches took uneven times"
        return ""

    def __str__(self) -> str:
        return _with_doubt(self._cost(), self.doubt)

    def _cost(self) -> str:
        seconds = f"{rounded(self.seconds)} s a sample"
        return seconds if self.network_calls is None else f"{self.network_calls} NFE and {seconds}"

    def in_detail(self) -> str:
        """Describe the NFE and the seconds of a sample, with the seconds of each part and the hardware."""
        parts = f" ({self._parts()})" if self.has_parts else ""
        return _with_doubt(f"{self._cost()}{parts} on {self.conditions}", self.doubt)

    def breakdown(self) -> str:
        """Describe only the hardware and the seconds of each part, for a report that shows the NFE and the total."""
        return f"on {self.conditions}" + (f"; seconds: {self._parts()}" if self.has_parts else "")

    def _parts(self) -> str:
        """Return the seconds of each part, such as "denoising 2.1, decoder 0.4"."""
        parts = {
            "denoising": self.denoising_seconds,
            "text encoder": self.text_encoder_seconds or 0,
            "decoder": self.decoder_seconds or 0,
        }
        listed = [
            f"{part} {rounded(seconds)}" for part, seconds in parts.items() if seconds > MIN_SHARE_SHOWN * self.seconds
        ]
        return ", ".join(listed)


def read_speed(record: object) -> Speed | None:
    """Return the speed that a result has stored, or None if the samples were not timed or the record is damaged."""
    if not isinstance(record, Mapping):
        return None
    values = {field.name: record.get(field.name) for field in fields(Speed)}
    try:
        return read(Speed, values | {"tuned": record.get("tuned", False)}, SPEED)
    except UserError:
        return None


@dataclass(frozen=True)
class Speedup:
    """The base's cost divided by the student's cost. A value above 1 means that the student is cheaper.

    network_calls  the ratio of the NFE; None if either model is a user's function
    denoising      the ratio of the denoising times. If either model is a user's function, it equals `end_to_end`
    end_to_end     the ratio of the times from prompt to pixels
    problem        empty, unless the models were timed under different conditions. It then names these conditions, and
                   both ratios of times are None
    doubt          why the times are unreliable; empty if nothing suggests that they are
    """

    network_calls: float | None
    denoising: float | None
    end_to_end: float | None
    problem: str = ""
    doubt: str = ""

    def __str__(self) -> str:
        """Return a phrase such as "20 times fewer NFE, 19 times as fast (12 with text encoder and decoder)"."""
        calls = self._nfe_in_words()
        if self.denoising is None or self.end_to_end is None:
            return f"{calls} ({self.problem})" if calls else self.problem
        end_to_end = rounded(self.end_to_end)
        note = "" if end_to_end == rounded(self.denoising) else f" ({end_to_end} with text encoder and decoder)"
        faster = f"{rounded(self.denoising)} times as fast{note}"
        return _with_doubt(f"{calls}, {faster}" if calls else faster, self.doubt)

    def _nfe_in_words(self) -> str:
        """Return a phrase such as "20 times fewer NFE"; empty if the ratio is unknown."""
        if self.network_calls is None:
            return ""
        if self.network_calls == 1:
            return "as many NFE"
        if self.network_calls > 1:
            return f"{rounded(self.network_calls)} times fewer NFE"
        return f"{rounded(1 / self.network_calls)} times as many NFE"


def speedup(base: Speed | None, student: Speed | None) -> Speedup | None:
    """Return how much faster the student is than the base, or None unless both were timed.

    If their batch sizes differ, or only one of them was tuned, the times of single untuned samples are compared.
    """
    if base is None or student is None:
        return None
    calls = base.network_calls / student.network_calls if base.network_calls and student.network_calls else None
    if base.conditions != student.conditions and base.unbatched().conditions == student.unbatched().conditions:
        base, student = base.unbatched(), student.unbatched()
    if base.conditions != student.conditions:
        return Speedup(calls, None, None, f"times are not compared: {student.conditions} against {base.conditions}")
    end_to_end = base.seconds / student.seconds
    if base.has_parts and student.has_parts:
        denoising = base.denoising_seconds / student.denoising_seconds
    else:
        denoising = end_to_end
    return Speedup(calls, denoising, end_to_end, doubt=student.doubt or base.doubt)


def _with_doubt(text: str, doubt: str) -> str:
    return f"{text} (timing unreliable: {doubt})" if doubt else text


def rounded(value: float) -> str:
    """Format a number with two significant digits, or as a whole number from 10 on."""
    if value >= 10:
        return f"{value:.0f}"
    return np.format_float_positional(value, precision=2, fractional=False, trim="-")
