"""How fast a model samples, and how much faster than its teacher. docs/metrics.md defines both."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Annotated

import numpy as np

from pdmd.errors import UserError
from pdmd.io.strict import Count, Range, read

#: The key of a model's speed in a result's provenance, and the name of the gate on it.
SPEED = "speed"
#: A part of sampling is named if it takes more than this share of the time. Some models have no text encoder.
MIN_SHARE_SHOWN = 0.001
Seconds = Annotated[float, Range(0, 10**9)]


@dataclass(frozen=True)
class Speed:
    """What one sample costs. The seconds are means over `samples` samples after a warm-up, and `measured` is the date.
    `first_sample` is the hash of everything that determines the first sample of the suite, including the model."""

    network_calls: Count
    denoising_seconds: Annotated[float, Range(1e-9, 10**9)]
    text_encoder_seconds: Seconds
    decoder_seconds: Seconds
    samples: Count
    batch_size: Count
    hardware: str
    dtype: str
    measured: str
    first_sample: str

    @property
    def seconds(self) -> float:
        """The time of one sample from its prompt to its pixels."""
        return self.text_encoder_seconds + self.denoising_seconds + self.decoder_seconds

    @property
    def conditions(self) -> str:
        """What has to be equal for two times to be compared."""
        return f"{self.hardware}, {self.dtype}, batches of {self.batch_size}"

    def __str__(self) -> str:
        return f"{_calls(self.network_calls)} and {_rounded(self.seconds)} s a sample"

    def in_detail(self) -> str:
        """The calls and seconds of a sample, with the seconds of each part and the hardware."""
        parts = {
            "denoising": self.denoising_seconds,
            "text encoder": self.text_encoder_seconds,
            "decoder": self.decoder_seconds,
        }
        listed = [
            f"{part} {_rounded(seconds)}" for part, seconds in parts.items() if seconds > MIN_SHARE_SHOWN * self.seconds
        ]
        return f"{self} ({', '.join(listed)}) on {self.conditions}"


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
    """The base's cost over the student's: in network calls, in the time of denoising, and in the time from prompt to
    pixels. The two times are None if the models were timed under different conditions; `problem` then names both."""

    network_calls: float
    denoising: float | None
    end_to_end: float | None
    problem: str = ""

    def __str__(self) -> str:
        """Such as "20 times fewer calls, 19 times as fast (12 with text encoder and decoder)"."""
        if self.network_calls == 1:
            calls = "as many calls"
        elif self.network_calls > 1:
            calls = f"{_rounded(self.network_calls)} times fewer calls"
        else:
            calls = f"{_rounded(1 / self.network_calls)} times as many calls"
        if self.denoising is None or self.end_to_end is None:
            return f"{calls} ({self.problem})"
        end_to_end = _rounded(self.end_to_end)
        note = "" if end_to_end == _rounded(self.denoising) else f" ({end_to_end} with text encoder and decoder)"
        return f"{calls}, {_rounded(self.denoising)} times as fast{note}"


def speedup(base: Speed | None, student: Speed | None) -> Speedup | None:
    """How much faster the student is; None unless both were timed."""
    if base is None or student is None:
        return None
    calls = base.network_calls / student.network_calls
    if base.conditions != student.conditions:
        return Speedup(calls, None, None, f"times are not compared: {student.conditions} against {base.conditions}")
    return Speedup(calls, base.denoising_seconds / student.denoising_seconds, base.seconds / student.seconds)


def _calls(count: int) -> str:
    return f"{count} network call{'s' * (count != 1)}"


def _rounded(value: float) -> str:
    """Two digits, or a whole number from 10 on."""
    if value >= 10:
        return f"{value:.0f}"
    return np.format_float_positional(value, precision=2, fractional=False, trim="-")
