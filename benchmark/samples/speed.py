"""How fast a model samples, and how much faster than its teacher. docs/metrics.md defines both."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from typing import Annotated

import numpy as np

from pdmd.errors import UserError
from pdmd.io.strict import Count, Range, read

#: The key of a model's speed in a result's provenance, and the name of the gate on it.
SPEED = "speed"
#: A part of sampling is named if it takes more than this share of the time. Some models have no text encoder.
MIN_SHARE_SHOWN = 0.001
#: A time is unreliable if sampling waited for a CPU for more than this share of it, or if the standard deviation of the
#: batches' times is more than this share of their mean.
MAX_WAITING_SHARE, MAX_BATCH_SPREAD = 0.1, 0.2
#: The doubt if that standard deviation even exceeds the mean.
STALLED = "a few batches took most of the time"
Seconds = Annotated[float, Range(0, 10**9)]


@dataclass(frozen=True)
class Speed:
    """What one sample costs. The seconds are means over `samples` samples after a warm-up, and `measured` is the date.
    `first_sample` is the hash of everything that determines the first sample of the suite, including the model.

    `waiting_share` is the share of the denoising time in which other programs had the CPU; it is None on a GPU.
    `batch_spread` is the standard deviation of the batches' denoising times over their mean; it is None for one batch.
    Early results have neither.

    A model that sampled in batches is also timed on single samples, since many models take no batches. Those are the
    `unbatched` seconds; results up to version 0.4.0 have none.

    Of a function, only the whole time is known. It counts as denoising, and the NFE and the other parts are None.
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

    def unbatched(self) -> Speed:
        """The speed with batches of 1, if it is known; otherwise this speed."""
        if self.unbatched_denoising_seconds is None:
            return self
        denoising, decoder = self.unbatched_denoising_seconds, self.unbatched_decoder_seconds
        return replace(self, batch_size=1, denoising_seconds=denoising, decoder_seconds=decoder)

    @property
    def seconds(self) -> float:
        """The time of one sample from its prompt to its pixels."""
        return (self.text_encoder_seconds or 0) + self.denoising_seconds + (self.decoder_seconds or 0)

    @property
    def has_parts(self) -> bool:
        return self.decoder_seconds is not None

    @property
    def conditions(self) -> str:
        """What has to be equal for two times to be compared."""
        return f"{self.hardware}, {self.dtype}, batches of {self.batch_size}"

    @property
    def doubt(self) -> str:
        """Why the seconds are unreliable; empty if nothing suggests that they are."""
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
        """The NFE and seconds of a sample, with the seconds of each part and the hardware."""
        parts = f" ({self._parts()})" if self.has_parts else ""
        return _with_doubt(f"{self._cost()}{parts} on {self.conditions}", self.doubt)

    def breakdown(self) -> str:
        """Only the hardware and the seconds of each part, for a report that has the NFE and the total already."""
        return f"on {self.conditions}" + (f"; seconds: {self._parts()}" if self.has_parts else "")

    def _parts(self) -> str:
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
    """The speed in a result's provenance. None if the samples were not timed, or if the record is damaged."""
    if not isinstance(record, Mapping):
        return None
    try:
        return read(Speed, {field.name: record.get(field.name) for field in fields(Speed)}, SPEED)
    except UserError:
        return None


@dataclass(frozen=True)
class Speedup:
    """The base's cost over the student's: in NFE, in the time of denoising, and in the time from prompt to
    pixels. The two times are None if the models were timed under different conditions; `problem` then names both.
    `doubt` says why the two times are unreliable, if they are. Against a function, the NFE is None, and both times are
    from prompt to pixels."""

    network_calls: float | None
    denoising: float | None
    end_to_end: float | None
    problem: str = ""
    doubt: str = ""

    def __str__(self) -> str:
        return self.in_words()

    def in_words(self, nfe: str = "NFE") -> str:
        """Such as "20 times fewer NFE, 19 times as fast (12 with text encoder and decoder)". `nfe` is that word."""
        calls = self.nfe_in_words(nfe)
        if self.denoising is None or self.end_to_end is None:
            return f"{calls} ({self.problem})" if calls else self.problem
        end_to_end = rounded(self.end_to_end)
        note = "" if end_to_end == rounded(self.denoising) else f" ({end_to_end} with text encoder and decoder)"
        faster = f"{rounded(self.denoising)} times as fast{note}"
        return _with_doubt(f"{calls}, {faster}" if calls else faster, self.doubt)

    def nfe_in_words(self, nfe: str) -> str:
        if self.network_calls is None:
            return ""
        if self.network_calls == 1:
            return f"as many {nfe}"
        if self.network_calls > 1:
            return f"{rounded(self.network_calls)} times fewer {nfe}"
        return f"{rounded(1 / self.network_calls)} times as many {nfe}"


def speedup(base: Speed | None, student: Speed | None) -> Speedup | None:
    """How much faster the student is; None unless both were timed. If their batch sizes differ, the times of single
    samples are compared."""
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
    """Two digits, or a whole number from 10 on."""
    if value >= 10:
        return f"{value:.0f}"
    return np.format_float_positional(value, precision=2, fractional=False, trim="-")
