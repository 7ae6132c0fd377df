"""Bundles everything that a run trains on into a Task. It also loads the run's teacher, and writes its student.

preparation.py makes the Task, and loop.py trains on it. The student's networks are called "experts": Phased DMD trains
one for each phase of the sampling steps. The plan, `config.plan()`, has the noise levels of these steps (its `grid`).
"""

import json
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from safetensors import SafetensorError
from torch import nn

from pdmd.config import Config
from pdmd.distributed import processes, sharding
from pdmd.errors import UserError
from pdmd.io.checksums import write_sums
from pdmd.io.files import whole_folder
from pdmd.teachers import PIPELINE, Compute, Teacher
from pdmd.teachers.load import load_for_training, save_student
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.lora_files import Loras
from pdmd.teachers.sources.model_files import CARD, SettingChange
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.run_layout import PROBE_FILE
from pdmd.teachers.spec import ModelSpec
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
    start_sha256   the checksum of the files of `start`; empty if the run does not load them
    changes        the settings that changed during the run, which the student records
    trainer        Trainer, or the user's subclass of it
    autocast       the caller's autocast state, in which the updates of that subclass run
    """

    config: Config
    teacher: Teacher
    batches: Batches
    start: list[StateDict] = field(default_factory=list)
    source: ModelSource | None = None
    start_sha256: str = ""
    changes: Sequence[SettingChange] = ()
    trainer: type[Trainer] = Trainer
    autocast: Mapping[str, str] = field(default_factory=dict)
    #: The width by which a stated `warm_start_lr` is scaled, if the run has recorded one. 0 leaves the rate as it is.
    warm_start_lr_width: int = 0

    @property
    def keeps_small_updates(self) -> bool:
        """Whether the run dithers its weights, so that bfloat16 does not round small updates away (rounding.py)."""
        return self.config.compute.dtype == "bfloat16"


def teacher_of(
    config: Config,
    compute: Compute,
    check_parity: bool = True,
    source: ModelSource | None = None,
    for_sharding: bool = False,
) -> Teacher:
    """Load the run's teacher, set to the first of the run's resolutions.

    `source` says where to load it from; by default, `config.teacher` is looked up. `check_parity` checks that the
    teacher computes what its original pipeline does. With `for_sharding`, its networks stay on the CPU until the caller
    shards them.
    """
    spec = teacher_spec(config, source or find_model(config.teacher))
    return load_for_training(replace(spec, compute=compute, for_sharding=for_sharding), check_parity)


def teacher_spec(config: Config, source: ModelSource) -> ModelSpec:
    """Return the spec of a run's teacher, at the first of the run's resolutions."""
    return ModelSpec.of(
        source,
        size_settings(config, source)[0],
        compute=config.compute,
        guidance=source.recorded_guidance or config.guidance_weights,
        negative_prompt=config.negative_prompt,
        own_loras=Loras(config.lora_files, config.teacher_lora_strength),
        embeddings=config.embeddings_folder,
    )


def teacher_for_inference(config: Config, source: ModelSource, device: str) -> Teacher:
    """Load a run's teacher on a device, without reading the run's prompts.

    It gets the dtype and aspect ratio that it had in training, so that the run recognises it as the same teacher.
    With several processes, a GPU may be too small for a whole network, so it is loaded as it is for sharding.
    """
    compute = Compute(config.compute.dtype, device=device)
    teacher = teacher_of(config, compute, source=source, for_sharding=processes.world_size() > 1)
    if config.aspect_ratio:
        teacher.set_aspect_ratio(config.aspect_ratio)
    return teacher


def write_student(task: Task, trainer: Trainer, to: Path, gap: float | None = None) -> None:
    """Write the student and its checksums atomically into the new folder `to`. All ranks must call this.

    `gap` says how far the student's validation metrics are from the teacher's. It is given when a student is saved for
    being the best in validation so far, and is stored with it. Raises UserError if the folder cannot be written.
    """
    plan = task.config.plan()
    try:
        with _whole_networks(task, trainer) as (teacher, experts):
            if processes.rank() == 0:
                with whole_folder(to) as temporary:
                    save_student(teacher, experts, plan.grid, plan.experts, temporary, task.changes)
                    if gap is not None:
                        (temporary / PROBE_FILE).write_text(json.dumps({"step": trainer.done, "gap": gap}))
                    write_sums(temporary, CARD)  # of all files except the model card
    except OSError as error:
        advice = "move it away" if isinstance(error, FileExistsError) else "make room"
        raise UserError(f"cannot write {to}: {error.strerror}; {advice} and use --resume") from error
    except SafetensorError as error:  # safetensors reports a full disk in this way
        raise UserError(f"cannot write {to}: {error}; make room and use --resume") from error
    processes.barrier()  # in the next collective on GPUs, the other ranks could time out while rank 0 still writes


def check_student_can_be_written(task: Task, trainer: Trainer) -> None:
    """Do the work of `write_student` in a temporary folder, except for writing the weights. All ranks must call this.

    A run calls this before its first update, so that whatever prevents saving raises its error then, not hours later.
    """
    plan = task.config.plan()
    with _whole_networks(task, trainer) as (teacher, experts):
        if processes.rank() == 0:
            with tempfile.TemporaryDirectory() as folder:
                save_student(teacher, experts, plan.grid, plan.experts, Path(folder), task.changes, with_weights=False)
    processes.barrier()


@contextmanager
def _whole_networks(task: Task, trainer: Trainer) -> Iterator[tuple[Teacher, Sequence[nn.Module]]]:
    """Yield the teacher and the student's experts in the form in which rank 0 saves them. All ranks must call this.

    With several processes, the networks in training are sharded, and only rank 0 gets whole experts.
    """
    if processes.world_size() == 1:
        yield task.teacher, trainer.experts
    elif task.teacher.kind == PIPELINE and task.config.student == "full":  # together, they may not fit into host memory
        with sharding.gathered_on_demand(trainer.experts) as experts:
            yield task.teacher, experts
    else:
        yield _copies_on_cpu(task, trainer)


def _copies_on_cpu(task: Task, trainer: Trainer) -> tuple[Teacher, Sequence[nn.Module]]:
    """Return to rank 0 a second teacher on the CPU, and whole copies of the experts that are made from that teacher."""
    weights = [sharding.weights_of(net) for net in trainer.experts]
    if processes.rank() > 0:
        return task.teacher, []
    config = task.config
    on_cpu = Compute(config.compute.dtype)  # the copies never run, and the run's attention backend may need a GPU
    teacher = task.teacher.for_saving(teacher_of(config, on_cpu, check_parity=False, source=task.source))
    experts = first_experts(teacher, config)
    for net, trained in zip(experts, weights, strict=True):
        net.load_state_dict(trained)
    return teacher, experts
