"""Computes the scores that only the samples of a test world have. A test world is a built-in toy domain, such as
`sprites`, in which the right answer to each prompt is known. score.py calls `score_reading` for each sample, and
result.py calls `against_base` for the whole folder.

The world's reader recognises a sample's factors, such as the colour and the shape of its objects. Its encoder embeds a
sample, for the Fréchet distance to the base.
"""

from collections.abc import Collection, Sequence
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
    """Apply the world's reader and encoder to a sample's frames, uint8 (F, H, W, 3), and fill in the sample's `item`.

    If a step fails, the reason goes into the item's `problems`.
    """
    reader = folder.reader
    assert reader
    formulas = {metric.name: metric.spec.of_reading for metric in metrics if metric.spec.of_reading}
    # Read the sample. Its facts become columns of items.csv, and each metric of the reading gets its value.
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
        first_frame = folder.first_frame(sample) if scorer.scores_clips else ""  # the input image, described in words
        view = ReadingView(item.prompt, reader, reading, first_frame)
        for name, formula in formulas.items():
            record(item, name, partial(formula, view))

    if encoder := scorer.world_encoder(folder):
        try:
            item.vectors[embeddings.WORLD] = encoder.clip(frames)
        except ValueError as error:
            item.problems[FRECHET] = str(error)


def check_read(items: Sequence[Item], factors: Collection[str]) -> None:
    """Raise ValueError, with the reason, unless the reader has read each of these images."""
    for item in items:
        if item.facts.keys().isdisjoint(factors):  # `score_reading` has found no factors
            problems = list(item.problems.values())
            reason = problems[0] if problems else "the reader cannot read it"
            raise ValueError(f"seed {item.seed}: {reason}")


def against_base(
    scored: Scored, media: SampleFolder, encoder: Any, base: Path | None, command: str
) -> Metric | Missing:
    """Return the Fréchet distance (`frechet_sprites`) between a scored folder and the base.

    `base` is the folder of the base's result. If it is None, the run has no base and the metric is Missing. The advice
    is then to repeat the run's `command` with the world's teacher as a further model.
    """
    if base is None:
        model = f"{media.domain}-i2v" if "first_frames" in media.record else media.domain  # the world's teacher
        return Missing(FRECHET, "the base model was not measured in the same run", f"{command} --model {model}")
    base_embeddings = embeddings.load(base / embeddings.WORLD)
    label = encoder.label(0, 0)  # this encoder's label does not depend on the frames' height and width
    model_embeddings = embeddings_of(scored.items, embeddings.WORLD)
    return distance_metric(model_embeddings, base_embeddings, media.prompts, base.name, label)


def distance_metric(ours: Embeddings, base: Embeddings, expected: int, model: str, estimator: str) -> Metric | Missing:
    """Return the Fréchet distance between a model's embeddings (`ours`) and those of the `base`.

    Only the prompts for which both have the same seeds count; with too few of them, the metric is Missing. `expected`
    is the number of prompts that there should be, `model` is the base's name, and `estimator` is the encoder's label.
    """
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
