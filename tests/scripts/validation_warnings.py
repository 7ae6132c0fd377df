"""How many sound and broken runs does validation warn of, and is `best-STEP` truly better? reports/gates/validation.md

    python -m tests.scripts.verdicts WORK               # trains and labels the runs
    python -m tests.scripts.validation_warnings WORK

Validation is replayed on each checkpoint. Its metrics are cached in WORK/validation, so other limits are quick to try.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from dataclasses import asdict
from functools import cache, partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pandas as pd

from pdmd.config.run_record.run_config import read_config
from pdmd.domains.pans import Pans
from pdmd.teachers.sources.model_source import find_module
from pdmd.train.preparation import prepare
from pdmd.train.saved_state import checkpoints
from pdmd.train.schedule import stage_of
from pdmd.train.task import Task
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.validating import validation_set
from pdmd.train.validating.validation import has_declined
from pdmd.train.validating.validation_metrics import CriticMonitor, ValidationMetrics
from pdmd.train.validating.validation_set import FIRST_SEED, PROMPTS, ValidationSet
from tests.scripts.verdicts import truth
from tests.scripts.verdicts.models import TRAININGS, Model, Training, teacher_of

#: Each world's validation sets, as (samples, draw of the noise). The first is the set that a run really has.
SMALL_SETS = [(16, draw) for draw in range(3)]
SETS = {"digits": SMALL_SETS, "pans": [(512, 0), *SMALL_SETS], "sprites": [(16, 0)]}
TRUE_LOSSES = {"digits": truth.losses_on_digits, "pans": truth.losses_on_pans}


def cached(file: Path, compute: Callable[[], Any]) -> Any:
    if not file.exists():
        file.parent.mkdir(exist_ok=True)
        file.write_text(json.dumps(compute()))
    return json.loads(file.read_text())


@cache
def task_of(training: Training, work: Path) -> Task:
    config, _ = read_config(training.train(work))
    return prepare(config, source=find_module(teacher_of(training.world, work)))


def replay(training: Training, samples: int, draw: int, work: Path) -> dict[int, dict[str, Any]]:
    """The validation metrics of each checkpoint by its step, and the teacher's as step 0."""
    task = task_of(training, work)
    new_set = partial(ValidationSet, task.teacher, task.batches.main_prompts.prompts, task.batches.split)
    teacher_file = work / "validation" / f"{task.batches.sha256[:8]}-{task.teacher.guidance}-{samples}-{draw}.json"
    with (
        patch.object(validation_set, "FIRST_SEED", FIRST_SEED + draw * samples),
        patch.object(Pans, "validation_seeds", samples // PROMPTS),
    ):
        metrics = {0: cached(teacher_file, lambda: asdict(new_set().reference))}
        validation = new_set(ValidationMetrics(**metrics[0]))
    for checkpoint in checkpoints.list_checkpoints(training.train(work) / "checkpoints"):
        trainer = RunTrainer(task, checkpoints.step_of(checkpoint))
        checkpoints.load(trainer, checkpoint)
        stage, end = stage_of(task.config, trainer.done - 1)
        if trainer.done < end:
            trainer.swap_ema()
        metrics[trainer.done] = asdict(validation.student_metrics(trainer, stage))
    return metrics


def true_loss(training: Training, step: int, work: Path) -> float:
    """A checkpoint's largest true loss, as a share of the limit at which it is broken."""
    model = Model(training.world, f"{training.name}-step{step}", training.seed, training, step)
    measure = TRUE_LOSSES[training.world]
    losses = cached(work / "truth" / f"{model.name}.json", lambda: measure(model.teacher.load(work), model.load(work)))
    return float(max(loss / truth.LIMITS[name][1] for name, loss in losses.items()))


def outcome(training: Training, samples: int, draw: int, work: Path) -> dict[str, Any]:
    """What a run would have warned of, and the step of the earlier student that it would have kept, or 0."""
    file = work / "validation" / f"{training.name}-{samples}-{draw}.json"
    stored = cached(file, partial(replay, training, samples, draw, work))
    by_step = {int(step): ValidationMetrics(**values) for step, values in stored.items()}
    reference = by_step.pop(0)
    warnings = set[str]()
    for metrics in by_step.values():
        warnings.update(metrics.warnings(reference))

    log = pd.read_json(training.train(work) / "metrics.jsonl", lines=True).set_index("step")
    for _, rows in log.groupby("stage"):
        if any(map(CriticMonitor().diverges, rows.get("fake_loss", []))):
            warnings.add("critic")

    *earlier, last = [step for step in by_step if log.stage[step] == log.stage.max()]
    best = min(earlier, key=lambda step: by_step[step].gap(reference))
    kept = has_declined(by_step[last], reference, by_step[best].gap(reference))
    row = {"warnings": " ".join(sorted(warnings)), "warned": bool(warnings) or kept, "best": best if kept else 0}
    if kept and training.world in TRUE_LOSSES:
        row["truly_better"] = true_loss(training, best, work) < true_loss(training, last, work)
    return row


def main(work: Path) -> None:
    labels = pd.read_csv(work / "verdicts.csv", index_col="model").truth
    rows = []
    for training in TRAININGS:
        if training.name not in labels:
            continue
        sets = SETS[training.world]
        for samples, draw in sets:
            row = {"run": training.name, "seed": training.seed, "truth": labels[training.name], "samples": samples}
            rows.append(row | {"own_set": (samples, draw) == sets[0]} | outcome(training, samples, draw, work))
    table = pd.DataFrame(rows)
    print(table[table.warned].to_string(index=False))
    for title, chosen in {"own sets": table[table.own_set], "16 samples": table[table.samples == 16]}.items():
        print(f"\n{title}\n{chosen.groupby(['truth', 'seed']).warned.agg(['sum', 'count'])}")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
