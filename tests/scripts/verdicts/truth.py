"""The truth about a model, by measures that only a test world allows, and the rule that labels it."""

from collections.abc import Mapping
from pathlib import Path

import numpy as np

import pdmd
from pdmd.benchmark.metrics.sets.frechet_distance import frechet_distance
from pdmd.domains.pans_world import grammar
from pdmd.reproduce.on_pans.pans_trials import true_motion
from pdmd.sample import Sampler

SOUND, BORDERLINE, BROKEN = "sound", "borderline", "broken"
#: A model is sound if no loss exceeds its first limit, and broken if any loss reaches its second limit.
LIMITS = {
    "motion_lost": (0.15, 0.3),  # share of the teacher's true speed
    "blur": (1.5, 2.5),  # times the teacher's distance from perfect frames
    "accuracy_lost": (0.04, 0.14),  # share of the prompts' attributes
    "distance": (0.05, 0.2),  # Fréchet distance of a digit's pixels, over the teacher's variance
}
SAMPLES_PER_DIGIT = 200


def label(losses: Mapping[str, float]) -> str:
    if any(loss >= LIMITS[name][1] for name, loss in losses.items()):
        return BROKEN
    return SOUND if all(loss <= LIMITS[name][0] for name, loss in losses.items()) else BORDERLINE


def losses_on_pans(teacher: Sampler, model: Sampler) -> dict[str, float]:
    """The true speed and blur, read from the latents of 2,400 clips."""
    prompts = [grammar.prompt(scene) for scene in grammar.SCENES]
    before, after = true_motion(teacher, prompts), true_motion(model, prompts)
    return {"motion_lost": 1 - after["speed"] / before["speed"], "blur": after["blur"] / before["blur"]}


def losses_on_digits(teacher: Sampler, model: Sampler) -> dict[str, float]:
    """How far the model's distribution of each digit is from the teacher's. Fog, burn and collapse all raise it."""
    distances, variances = [], []
    for digit in range(10):
        prompts = [str(digit)] * SAMPLES_PER_DIGIT
        seeds = range(digit * SAMPLES_PER_DIGIT, (digit + 1) * SAMPLES_PER_DIGIT)
        before = teacher.latents(prompts, seeds).clamp(-1, 1).flatten(1).numpy()
        after = model.latents(prompts, seeds).clamp(-1, 1).flatten(1).numpy()
        distances.append(frechet_distance(before, after))
        variances.append(before.var(axis=0).sum())
    return {"distance": float(np.mean(distances) / np.mean(variances))}


def losses_on_sprites(teacher_result: Path, model_result: Path) -> dict[str, float]:
    """The speed and the attributes that the world's reader sees. The teacher is slow, so these are the benchmark's own
    clips, and the gate on prompt accuracy uses the same readings."""
    before, after = pdmd.results(teacher_result), pdmd.results(model_result)
    readable = before.flow_read.notna() & after.flow_read.notna()
    return {
        "motion_lost": float(1 - after.flow_read[readable].mean() / before.flow_read[readable].mean()),
        "accuracy_lost": float(before.fidelity.mean() - after.fidelity.mean()),
    }
