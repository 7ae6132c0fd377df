"""Reads what a model's clips show, and turns that into JSON and back, for the experiment `pdmd reproduce freeze`.

The clips are of the toy world `sprites`, and show moving shapes. Its reader, a program without a network, finds a
clip's "factors", such as the shapes' colour and count, and where the shapes are in each frame. The experiment compares
these readings between two students that share their first expert, the network for the high noise levels.

The readings are saved with each model's result, so the table can be redrawn without the clips and without the students.
"""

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

DECIMALS = 4  # saved positions and distances are rounded to this many decimals


@dataclass(frozen=True)
class ClipReading:
    """What was read in one clip.

    factors  each factor's value, or None if it cannot be read
    track    the objects' mean position (x, y) in each frame, (frames, 2); NaN if a frame does not show them
    detail   the clip's `clean_distance`, so lower is better
    """

    factors: Mapping[str, str | None]
    track: np.ndarray
    detail: float | None


#: A model's clips by prompt id.
Clips = dict[str, ClipReading]


@dataclass(frozen=True)
class Readings:
    """What was read in a model's clips, and the checksum of its first expert.

    The checksum shows whether two students have the same first expert. It is None for the teacher.
    """

    clips: Clips
    first_expert: str | None


def to_json(saved: SavedResult, student: Path | None) -> dict[str, Any]:
    """Read the clips of a benchmark result, and return the fields of Readings as JSON.

    The clips must be on this machine. `student` is the folder of the student's run, or None for the base model.
    """
    clips = {}
    for item in saved.items:
        file = path_inside(saved.path.parent, item["file"])
        clips[item["id"]] = read_clip(read_video(file).frames)
    return {"clips": clips, "first_expert": first_expert_sha256(student) if student else None}


def from_json(line: Mapping[str, Any]) -> Readings:
    """Return the readings in a saved line of results, which includes what `to_json` returned."""
    clips = {}
    for key, row in line["clips"].items():
        clips[key] = ClipReading(row["factors"], np.array(row["track"], dtype=float), row["detail"])
    return Readings(clips, line["first_expert"])


def read_clip(frames: np.ndarray) -> dict[str, Any]:
    """Read a clip, uint8 (F, H, W, 3), and return the fields of a ClipReading as JSON. The track has None for NaN."""
    reading = reader.read(frames)
    detail = clean_distance(frames, reading)
    track = reading.track.astype(np.float64).round(DECIMALS).astype(object)
    track[~np.isfinite(reading.track)] = None
    return {
        "factors": dict(reading.factors),
        "track": track.tolist(),
        "detail": None if detail is None else round(detail, DECIMALS),
    }


def clean_distance(frames: np.ndarray, reading: reader.Reading) -> float | None:
    """Return the RMS difference, in levels of 255, between a clip and a clean render of what was read in it.

    The clip is uint8 (F, H, W, 3). Returns None unless every frame shows one legible object.
    """
    legible = all(reading.factors[name] for name in ("colour", "shape", "ground"))
    if not legible or reading.factors["count"] != "one" or not np.isfinite(reading.track).all():
        return None
    clean = world.render(world.Scene(reading.factors, reading.radius, reading.track[:, None]), len(frames))
    return float(np.sqrt(np.mean((frames.astype(np.float64) - clean) ** 2)))


def first_expert_sha256(folder: Path) -> str:
    """Return the checksum of the names and values of the weights of a student's first expert."""
    student = load_model(str(folder))
    assert isinstance(student, Student)
    checksum = hashlib.sha256()
    for name, weight in sorted(student.experts[0].state_dict().items()):
        checksum.update(name.encode() + weight.float().cpu().numpy().tobytes())
    return checksum.hexdigest()
