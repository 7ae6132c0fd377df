"""Whether the students of examples/digits.py at shift 3 get worse if `t_shift` follows that shift."""

from __future__ import annotations

import runpy
from contextlib import chdir
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
from torch import Tensor

from pdmd.commands.api import distill
from pdmd.flow_model import FlowModel
from pdmd.io.files import lock_folder
from pdmd.reproduce.on_sprites.replicates import Values
from pdmd.reproduce.students import ReproduceOptions
from pdmd.sample import load_model
from tests.support.own_modules import frechet_distance

from .students import RESULTS

EXAMPLE = Path(__file__).resolve().parents[3] / "examples" / "digits.py"
SHIFT, SAMPLES = 3, 500


@cache
def _teacher(runs: Path) -> FlowModel:
    folder = runs / "teachers" / "digits"
    with lock_folder(folder, print), chdir(folder):  # the example saves its weights in the working folder
        return replace(runpy.run_path(str(EXAMPLE))["make"](), shift=SHIFT)


@cache
def _teachers_samples(runs: Path, digit: str) -> Tensor:
    """From other noise than the students'."""
    return load_model(_teacher(runs)).latents([digit] * SAMPLES, range(SAMPLES, 2 * SAMPLES))


@dataclass(frozen=True)
class DigitsStudent:
    t_shift: int
    seed: int
    study = RESULTS

    @property
    def name(self) -> str:
        return f"digits-shift{SHIFT}-t_shift{self.t_shift}-phased-seed{self.seed}"

    def settings(self, options: ReproduceOptions) -> dict[str, Any]:
        return {"t_shift": self.t_shift, "seed": self.seed, "probe_every": 0}

    def measure(self, options: ReproduceOptions) -> Values:
        teacher, folder = _teacher(options.runs), options.runs / RESULTS / self.name
        student, distances = distill(teacher, "phased", out=folder, quiet=True, **self.settings(options)), []
        for digit in teacher.prompts:
            samples = student.latents([digit] * SAMPLES, range(SAMPLES))
            distances.append(frechet_distance(samples, _teachers_samples(options.runs, digit)))
        return {"distance": float(np.mean(distances))}
