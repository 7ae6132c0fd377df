"""Students of google/ddpm-cifar10-32 against the teacher's converged flow, and the evidence that it has converged.

python tests/converged_teacher.py solvers            how far each solver is from the limit, from the same noise
python tests/converged_teacher.py reference          make reports/race/converged.npz; its images are cached
python tests/converged_teacher.py students RUN...    each against that reference, and against the first run
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import numpy as np
from torch import Tensor

from pdmd.benchmark import features
from pdmd.benchmark.set_metrics import replicates, with_interval
from pdmd.benchmark.sets.images import generated
from pdmd.benchmark.sets.ladder import SECOND_DRAW
from pdmd.benchmark.sets.result import COLUMNS
from pdmd.io.progress import add_bar, progress_bars
from pdmd.rollout import along_path
from pdmd.sample import Guided, Model, load_model
from pdmd.teachers import Cond, load_teacher

TEACHER = "google/ddpm-cifar10-32"
REFERENCE = Path(__file__).parents[1] / "reports" / "race" / "converged.npz"
IMAGES, CALLS, BATCH = 512, 24, 8
#: The solvers are compared on noise that nothing else uses.
SOLVER_SEEDS = range(2_000_000, 2_000_016)


class SecondOrder(Guided):
    """The teacher by the predictor-corrector rule that `path` learns from, with one call a step."""

    @property
    def identity(self) -> dict[str, Any]:
        return super().identity | {"sampler": "predictor-corrector"}

    def flow(self, x: Tensor, cond: Cond) -> Tensor:
        return x - along_path(self.teacher, x, x, cond, 1.0, 0.0, self.steps)


def solvers() -> None:
    teacher, encoder = load_teacher(TEACHER), features.load("dinov2", {}, fetch=True)

    def draw(model: Guided) -> tuple[np.ndarray, np.ndarray, float]:
        """Pixels from -1 to 1, embeddings, and the mean difference between neighbouring pixels."""
        x = model.latents([""] * len(SOLVER_SEEDS), SOLVER_SEEDS).clamp(-1, 1)
        return x.numpy(), encoder.embed(teacher.decode(x)[:, 0]), float(x.diff().abs().mean())

    limit, limit_embeddings, limit_detail = draw(SecondOrder(teacher, 96))
    for model in Guided(teacher, 50), *(SecondOrder(teacher, steps) for steps in (8, 12, 16, 24, 48)):
        pixels, embeddings, detail = draw(model)
        error, cosine = np.sqrt(((pixels - limit) ** 2).mean()), (embeddings * limit_embeddings).sum(1).mean()
        print(f"{model.identity['sampler']} {model.steps}: {error:.3f}, {cosine:.3f}, {detail / limit_detail:.2f}")


def embedded(model: Model, first_seed: int) -> np.ndarray:
    encoder, seeds = features.load("dinov2", {}, fetch=True), range(first_seed, first_seed + IMAGES)
    with progress_bars() as bars:
        return generated(model, model.name, seeds, encoder, BATCH, add_bar(bars, model.name)).embeddings


def reference() -> None:
    model = SecondOrder(load_teacher(TEACHER), CALLS)
    checksums = {"teacher": model.identity["sha256"], "encoder": features.load("dinov2", {}, fetch=True).digest}
    np.savez_compressed(REFERENCE, embeddings=embedded(model, 0).astype(np.float16), **checksums)


def students(*runs: str) -> None:
    with np.load(REFERENCE) as file:
        target = file["embeddings"].astype(np.float32)
    first = {}
    for run in runs:
        embeddings = embedded(load_model(run), SECOND_DRAW)
        for name, column in COLUMNS.items():
            value, without_group = column.formula(target, embeddings), replicates(column.formula, target, embeddings)
            first_value, first_without_group = first.setdefault(name, (value, without_group))
            own = with_interval(value, without_group, column.low, column.high)
            paired = with_interval(value - first_value, without_group - first_without_group)
            texts = [f"{x.value:.3f} ({x.low:.3f} to {x.high:.3f})" for x in (own, paired)]
            print(f"{run}, {column.title}: {texts[0]}; minus that of {runs[0]}: {texts[1]}")


if __name__ == "__main__":
    {"solvers": solvers, "reference": reference, "students": students}[sys.argv[1]](*sys.argv[2:])
