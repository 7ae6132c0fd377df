"""What the reader of `sprites` reads in a model's clips, in a form that is saved with the model's result.

The table `freeze` compares clips with each other. With the readings saved, it needs neither clips nor students.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.benchmark.results.saved import SavedResult
from pdmd.media import path_inside, read_video
from pdmd.sample import Student, load_model
from pdmd.sprites import reader, world

DECIMALS = 4  # of pixels and levels


@dataclass(frozen=True)
class ClipReading:
    """A clip's factors and track as in `reader.Reading`, and its `clean_distance`."""

    factors: Mapping[str, str | None]
    track: np.ndarray
    detail: float | None


#: A model's clips by prompt id.
Clips = dict[str, ClipReading]


@dataclass(frozen=True)
class Readings:
    """What was read in a model's clips, and the checksum of its first expert (None for the base model)."""

    clips: Clips
    first_expert: str | None


def clean_distance(frames: np.ndarray, reading: reader.Reading) -> float | None:
    """Root mean square difference, in levels of 255, between a clip uint8 (F, H, W, 3) and a clean render of what was
    read in it. None unless the clip shows one legible object."""
    legible = all(reading.factors[name] for name in ("colour", "shape", "ground"))
    if not legible or reading.factors["count"] != "one" or not np.isfinite(reading.track).all():
        return None
    clean = world.render(world.Scene(reading.factors, reading.radius, reading.track[:, None]), len(frames))
    return float(np.sqrt(np.mean((frames.astype(np.float64) - clean) ** 2)))


def read_clip(frames: np.ndarray) -> dict[str, Any]:
    """The fields of a ClipReading for a clip uint8 (F, H, W, 3), as JSON. The track has None in place of NaN."""
    reading = reader.read(frames)
    detail = clean_distance(frames, reading)
    track = reading.track.astype(np.float64).round(DECIMALS).astype(object)
    track[~np.isfinite(reading.track)] = None
    return {
        "factors": dict(reading.factors),
        "track": track.tolist(),
        "detail": None if detail is None else round(detail, DECIMALS),
    }


def to_json(saved: SavedResult, student: Path | None) -> dict[str, Any]:
    """The fields of Readings for a result whose clips are on this machine. `student` is None for the base model."""
    clips = {}
    for item in saved.items:
        file = path_inside(saved.path.parent, item["file"])
        clips[item["id"]] = read_clip(read_video(file).frames)
    return {"clips": clips, "first_expert": first_expert_sha256(student) if student else None}


def from_json(line: Mapping[str, Any]) -> Readings:
    """The readings in a line that has what `to_json` returned."""
    clips = {}
    for key, row in line["clips"].items():
        clips[key] = ClipReading(row["factors"], np.array(row["track"], dtype=float), row["detail"])
    return Readings(clips, line["first_expert"])


def first_expert_sha256(folder: Path) -> str:
    """The checksum of the names and values of the weights of a student's first expert."""
    student = load_model(str(folder))
    assert isinstance(student, Student)
    checksum = hashlib.sha256()
    for name, weight in sorted(student.experts[0].state_dict().items()):
        checksum.update(name.encode() + weight.float().cpu().numpy().tobytes())
    return checksum.hexdigest()
