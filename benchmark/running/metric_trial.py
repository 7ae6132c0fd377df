"""Tries the metrics of --metric on a model's first sample, so that a mistake does not cost hours of sampling."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from pdmd.errors import causes, out_of_memory, warn
from pdmd.io.modes import ordinary_modes

from ..generating.generation import Generation
from ..samples.manifest import Sample
from ..samples.sample_folder import SampleFolder
from ..score import try_user_metrics
from ..scoring.scorer import Scorer
from ..scoring.user_metrics import MetricError


@ordinary_modes()
def try_on_first(generation: Generation, scorer: Scorer, out: Path, samples: Sequence[Sample]) -> bool:
    """Score the first of the `samples` in the folder `out`, or all seeds of its prompt for a metric of seeds. Returns
    False if these are not all made yet. Raises MetricError if a metric fails for another reason than memory."""
    suite, model = generation.suite, generation.model
    needs_seeds = not scorer.scores_clips and any(metric.spec.of_seeds for metric in scorer.user_metrics.values())
    count = len(suite.seeds) if needs_seeds else 1
    first = [sample for sample in samples if sample.id == samples[0].id][:count]
    if len(first) < count:
        return False
    clips, record = suite.frames is None, generation.record()
    folder = SampleFolder(out, suite.name, model.name, model.domain, first, seeds=count, clips=clips, record=record)
    try:
        try_user_metrics(folder, scorer)
    except MetricError as error:
        if not any(map(out_of_memory, causes(error))):
            raise
        warn(f"there is too little memory for your metrics beside {model.name}; they run when the samples are made")
    return True
