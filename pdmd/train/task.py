"""Bundles everything that a run trains on into a Task. It also loads the run's teacher, and writes its student.

preparation.py makes the Task, and loop.py trains on it. The student's networks are called "experts": Phased DMD trains
one for each phase of the sampling steps. The plan, `config.plan()`, has the noise levels of these steps (its `grid`).
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from pdmd.config import Config
from pdmd.distributed import processes, sharding
from pdmd.errors import UserError
from pdmd.io.checksums import write_sums
from pdmd.io.files import whole_folder
from pdmd.teachers import Compute, Teacher
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.sources.model_files import CARD, SettingChange
from pdmd.teachers.sources.model_source import ModelSource, find_model
from pdmd.teachers.sources.run_layout import PROBE_FILE
from pdmd.train.data.batches import Batches
from pdmd.train.data.sizes import size_settings
from pdmd.train.networks import StateDict, first_experts
from pdmd.trainer import Trainer


@dataclass(frozen=True)
class Task:
    """What a configuration asks for, loaded and ready to train.

    config         the run's settings, adapted to the teacher
    teacher        the loaded teacher
    batches        the encoded prompts, and the samples that each step starts from
    start          each expert's initial weights from `start_from`; emptied once the experts have taken them
    source         where the teacher was loaded from
    changes        the settings that changed during the run, which the student records
    earlier_rules  whether the run began in version 0.5.0 or earlier; if so, it keeps that version's way of training
    trainer        Trainer, or the user's subclass of it
    autocast       the caller's autocast state, in which the updates of that subclass run
    """

    config: Config
    teacher: Teacher
    batches: Batches
    start: list[StateDict] = field(default_factory=list)
    source: ModelSource | None = None
    changes: Sequence[SettingChange] = ()
    earlier_rules: bool = False
    trainer: type[Trainer] = Trainer
    autocast: Mapping[str, str] = field(default_factory=dict)

    @property
    def keeps_small_updates(self) -> bool:
        """Whether the run dithers its weights, so that bfloat16 does not round small updates away (rounding.py)."""
        return self.config.compute.dtype == "bfloat16" and not self.earlier_rules


def teacher_of(
    config: Config, compute: Compute, check_parity: bool = True, source: ModelSource | None = None
) -> Teacher:
    """Load the run's teacher, set to the first of the run's resolutions.

    `source` says where to load it from; by default, `config.teacher` is looked up. `check_parity` checks that the
    teacher computes what its original pipeline does.
    """
    source = source or find_model(config.teacher)
    return load_teacher(
        source,
        config.guidance_weights,
        config.embeddings_folder,
        compute,
        config.negative_prompt,
        config.lora_files,
        config.teacher_lora_strength,
        size_settings(config, source)[0],
        check_parity=check_parity,
    )


def teacher_for_inference(config: Config, source: ModelSource, device: str) -> Teacher:
    """Load a run's teacher on a device, without reading the run's prompts.

    It gets the dtype and aspect ratio that it had in training, so that the run recognises it as the same teacher.
    """
    teacher = teacher_of(config, Compute(config.compute.dtype, device=device), source=source)
    if config.aspect_ratio:
        teacher.set_aspect_ratio(config.aspect_ratio)
    return teacher


def write_student(task: Task, trainer: Trainer, to: Path, gap: float | None = None) -> None:
    """Write the student and its checksums atomically into the new folder `to`. All ranks must call this.

    `gap` says how far the student's validation metrics are from the teacher's. It is given when a student is saved for
    being the best in validation so far, and is stored with it. Raises UserError if the folder cannot be written.
    """
    config, teacher, experts = task.config, task.teacher, trainer.experts
    plan = config.plan()
    if processes.world_size() > 1:
        weights = [sharding.weights_of(net) for net in experts]
        if processes.rank() > 0:
            # Wait here for rank 0. In the next collective on GPUs, this rank could time out while rank 0 still writes.
            processes.barrier()
            return
        # The networks in training are sharded, so rank 0 builds whole copies on the CPU, and writes those.
        on_cpu = replace(config.compute, device="cpu")
        teacher = teacher.for_saving(teacher_of(config, on_cpu, check_parity=False, source=task.source))
        experts = first_experts(teacher, config)
        for net, trained in zip(experts, weights, strict=True):
            net.load_state_dict(trained)
    try:
        with whole_folder(to) as temporary:
            save_student(teacher, experts, plan.grid, plan.experts, temporary, task.changes)
            if gap is not None:
                (temporary / PROBE_FILE).write_text(json.dumps({"step": trainer.done, "gap": gap}))
            write_sums(temporary, CARD)  # of all files except the model card
    except OSError as error:
        advice = "move it away" if isinstance(error, FileExistsError) else "make room"
        raise UserError(f"cannot write {to}: {error.strerror}; {advice} and use --resume") from error
    processes.barrier()
