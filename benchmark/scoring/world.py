"""What only a test world has: a reader that knows what a sample shows, and an encoder.

Every result of a test world keeps the embeddings of its samples in embeddings.npz, for the distance to its base.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from ..metrics.common.inputs import ReadingView
from ..metrics.table import spec
from ..metrics.world.frechet_sprites import MIN_PROMPTS, frechet_sprites
from ..metrics.world.frechet_sprites import NAME as FRECHET
from ..results import embeddings
from ..results.embeddings import Embeddings
from ..results.schema import Metric, Missing
from ..samples.manifest import Sample
from ..samples.sample_folder import SampleFolder
from .items import Item, Scored, embeddings_of, record
from .scorer import ActiveMetric, Scorer


def score_reading(
    item: Item,
    frames: np.ndarray,
    folder: SampleFolder,
    sample: Sample,
    scorer: Scorer,
    metrics: Sequence[ActiveMetric],
) -> None:
    """Read a sample's frames, uint8 (F, H, W, 3), and give its item the values of the metrics with `of_reading`, and
    its embedding. The facts of a clip get the flow that the reader sees, and those of an image get its factors."""
    reader = folder.reader
    assert reader
    formulas = {metric.name: metric.spec.of_reading for metric in metrics if metric.spec.of_reading}
    try:
        reading = reader.read(frames)
        if scorer.scores_clips:
            flow = reader.mean_flow(reading)
            if flow is not None:
                item.facts["flow_read"] = flow
        else:
            item.facts = {name: reading.factors[name] for name in reader.choices(folder.clips)}
    except ValueError as error:
        item.problems |= dict.fromkeys(formulas, str(error))
    else:
        first_frame = folder.first_frame(sample) if scorer.scores_clips else ""
        view = ReadingView(item.prompt, reader, reading, first_frame)
        for name, formula in formulas.items():
            record(item, name, partial(formula, view))

    if encoder := scorer.world_encoder(folder):
        try:
            item.vectors[embeddings.WORLD] = encoder.clip(frames)
        except ValueError as error:
            item.problems[FRECHET] = str(error)


def check_read(items: Sequence[Item]) -> None:
    """Raises ValueError, with the reason, unless the reader has read each of these images."""
    for item in items:
        if not item.facts:  # `score_reading` has found no factors
            problems = list(item.problems.values())
            reason = problems[0] if problems else "the reader cannot read it"
            raise ValueError(f"seed {item.seed}: {reason}")


def distance_metric(ours: Embeddings, base: Embeddings, expected: int, model: str, estimator: str) -> Metric | Missing:
    """The distance over the prompts for which both models have the same samples. `model` is the base model's name."""
    shared_ids = [key for key in ours if ours[key].keys() == base.get(key, {}).keys()]
    if len(shared_ids) < MIN_PROMPTS:
        reason = f"only {len(shared_ids)} prompts have the same samples from both models; it takes {MIN_PROMPTS}"
        return Missing(FRECHET, reason, "none: run the suite on more prompts")
    distance = frechet_sprites([ours[key] for key in shared_ids], [base[key] for key in shared_ids])
    return Metric(
        name=FRECHET,
        value=distance.value,
        unit=spec(FRECHET).unit,
        direction=spec(FRECHET).direction,
        n=len(shared_ids),
        missing=expected - len(shared_ids),
        interval=distance.interval,
        estimator=estimator,
        comparable_with_paper=False,
        details={"base": model, "samples": distance.samples, "with_its_bias": distance.biased},
    )


def against_base(
    scored: Scored, media: SampleFolder, encoder: Any, base: Path | None, command: str
) -> Metric | Missing:
    """`frechet_sprites` of a scored folder. `base` is the folder of the base model's result, or None if the run has no
    base. `command` started the run, and is the basis of the advice on how to add a base."""
    if base is None:
        model = f"{media.domain}-i2v" if "first_frames" in media.record else media.domain  # the world's teacher
        return Missing(FRECHET, "the base model was not measured in the same run", f"{command} --model {model}")
    base_embeddings = embeddings.load(base / embeddings.WORLD)
    label = encoder.label(0, 0)
    model_embeddings = embeddings_of(scored.items, embeddings.WORLD)
    return distance_metric(model_embeddings, base_embeddings, media.prompts, base.name, label)
