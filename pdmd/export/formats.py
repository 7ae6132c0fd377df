"""Exports a student for other programs, as `pdmd export runs/mine DIR --format lora` does.

diffusers  a pipeline folder, with any LoRA merged into its weights
lora       the student's LoRA files, in the layer names of diffusers, PEFT and ComfyUI
onnx       graphs for browsers and other runtimes

`export` checks the request and chooses the writer. The new folder appears whole or not at all.
docs/export.md describes the formats.
"""

import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, check_known
from pdmd.io.checksums import write_sums
from pdmd.io.files import check_place, remove_abandoned_parts, whole_folder
from pdmd.teachers import PIPELINE, UNCONDITIONAL, Compute
from pdmd.teachers.sources.model_files import CARD
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.name_checks import check_name
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.sources.run_layout import STUDENT, check_is_finished
from pdmd.teachers.sources.sampling import EULER
from pdmd.teachers.spec import ModelSpec
from pdmd.train.memory.machine import GB, disk_room
from pdmd.train.students.trained import find_trained

if TYPE_CHECKING:
    from pdmd.export.stored import Export

FORMATS = ("diffusers", "lora", "onnx")


def export(
    model: str | ModelSource,
    to: Path,
    form: str = "diffusers",
    tables: Sequence[str] = (),
    compute: Compute | None = None,
    format_is_stated: bool = True,
) -> Path:
    """Write a run's student into the new folder `to`, in one of the FORMATS, and return that folder.

    `tables` are benchmark results in Markdown, for the model card. Adapters are merged on the device of `compute`, and
    the weights get its dtype. ONNX graphs are always float32, and can be made of a teacher too. For a large student,
    the memory and disk space that the export needs are logged.

    Raises UserError if `model` is not a student that can be exported, if LoRA files are requested for a fully
    fine-tuned student, or if the disk is too small. Unless the format is stated, it also refuses a pipeline of which
    diffusers would load only some experts.
    """
    compute = compute or Compute()
    check(model if isinstance(model, str) else model.name, to, form)
    source = find_trained(model, compute.device) if isinstance(model, str) else model
    remove_abandoned_parts(to)
    if form == "onnx":
        _export_onnx(source, to, compute)
    else:
        _write(_prepare(ModelSpec.of(source, compute=compute), form, format_is_stated), to, tables)
    return to


def check(spec: str, to: Path, form: str) -> None:
    """Check a request to export the model named `spec` in the format `form`, without loading torch.

    Raises UserError for an unknown model or format, for an unfinished run, and if the folder `to` exists already.
    """
    check_name(spec)
    check_is_finished(spec)
    check_known(f"--format {form}", form, FORMATS)
    if form == "onnx" and not find_spec("onnxscript"):
        raise UserError("--format onnx needs onnxscript: pip install onnxscript")
    if to.exists():
        raise UserError(f"{to} already exists; name a new folder")
    check_place("DIR", to, folder=True)


def _prepare(spec: ModelSpec, form: str, format_is_stated: bool) -> Export:
    """Prepare the export of a student as a diffusers pipeline or as LoRA files."""
    source = spec.source
    if not source.student:
        raise UserError(f"{source.name} is a teacher; export takes a run, a checkpoint or a student's folder")
    if source.kind not in EXPORTS:
        raise not_a_pipeline(source.name)
    return EXPORTS[source.kind](spec, form, format_is_stated)


def _write(job: Export, to: Path, tables: Sequence[str]) -> None:
    """Write a prepared export, with `tables` in its model card and with checksums."""
    _check_needs(job, to)
    try:
        with whole_folder(to) as folder:
            job.write(folder)
            if tables:
                with (folder / CARD).open("a", encoding="utf-8") as card:
                    card.write("\n".join(["\n## Measured with pdmd bench\n", *tables]))
            write_sums(folder, CARD)
    except OSError as error:
        raise UserError(f"cannot write {to}: {error.strerror or error}") from error


def _export_onnx(source: ModelSource, to: Path, compute: Compute) -> None:
    """Load a student or a teacher in float32, and write it as ONNX graphs with checksums."""
    from pdmd.export import onnx_graphs
    from pdmd.sample import Sampler, load_source

    is_teacher_pipeline = source.kind == PIPELINE and not source.student
    if is_teacher_pipeline:
        if source.options.get("scheduler", EULER) != EULER:
            raise UserError(f"ONNX graphs take Euler steps; remove the scheduler from {source.name}/pdmd.json")
        source = source.with_options(scheduler=EULER)
    sampler = load_source(source, replace(compute, dtype="float32"))
    assert isinstance(sampler, Sampler)
    with whole_folder(to) as folder:
        onnx_graphs.write(sampler, folder)
        write_sums(folder)


def _prepare_unet(spec: ModelSpec, form: str, format_is_stated: bool) -> Export:
    """Prepare the export of an unconditional U-Net's student, which can only be copied as it is."""
    if form == "lora" or spec.compute.dtype != "float32":
        raise UserError(
            f"{spec.source.name} is a U-Net, which is exported whole and in float32: leave out --format and --dtype"
        )
    from pdmd.export.pipeline import as_copy

    return as_copy(spec.source.downloaded(), format_is_stated)


def _prepare_pipeline(spec: ModelSpec, form: str, format_is_stated: bool) -> Export:
    """Prepare the export of a student that takes prompts, as LoRA files or as a whole pipeline."""
    source = spec.source
    if form == "lora" and not (source.student and source.student.lora):
        raise UserError(
            f"{source.name} is fully fine-tuned and has no LoRA: use --format diffusers, or train with --student lora"
        )
    source.downloaded()
    from pdmd.export.lora import as_lora
    from pdmd.export.pipeline import as_pipeline

    return as_lora(source, spec.compute.dtype) if form == "lora" else as_pipeline(spec, format_is_stated)


#: The function that prepares the export, for each kind of student.
EXPORTS = {UNCONDITIONAL: _prepare_unet, PIPELINE: _prepare_pipeline}


def _check_needs(job: Export, to: Path) -> None:
    """Log the memory and disk space that a large export needs. Raises UserError if the disk is too small."""
    memory, disk, free = job.memory / GB, job.disk / GB, disk_room(to) / GB
    if disk > free:
        raise UserError(f"{to} needs {disk:.3g} GB on the disk, where {free:.3g} GB are free; make room")
    if disk > 1:  # smaller exports take seconds
        print(f"needs: about {memory + 1:.3g} GB of memory and {disk:.3g} GB on the disk", file=sys.stderr)


def not_a_pipeline(name: str) -> UserError:
    """Return the refusal of a student whose teacher is a plain module."""
    return UserError(
        f"{name} cannot be exported, because its teacher is not a diffusers pipeline; "
        "give its run folder to pdmd sample or pdmd.load_student (docs/python.md)"
    )


# Finding the student in a benchmark result, whose tables go into its model card


def find_measured(source: ModelSource, path: Path, measured: Sequence[Mapping[str, Any]]) -> int:
    """Return which of the models in the benchmark result at `path` is the student `source`, as an index.

    `measured` has the "identity" of each of these models, which is the dict that the result records about it. The
    student's has its sha256, and no further LoRA. Raises UserError if there is none.
    """
    files = source.downloaded().files
    for index, identity in enumerate(measured):
        is_changed = identity.get("added_lora") or identity.get("changed_in_memory")
        if _has_weights(files, identity) and not is_changed:
            return index
    if earlier := _measured_earlier_student(files.path, measured):
        advice = f"the run has been trained further since, so benchmark it again, or export {earlier}"
    else:
        advice = "it does not record the same weights, so run pdmd bench on this student, or leave out --result"
    raise UserError(
        f"--result {path}: it measured another model, {measured[0].get('name')}, not the student in {source.name}; "
        f"{advice}"
    )


def _has_weights(files: PipelineFolder, identity: Mapping[str, Any]) -> bool:
    """Return whether a measured model has these weights. A folder of samples or a function records none."""
    return bool(identity.get("sha256")) and files.has_sha256(identity["sha256"])


def _measured_earlier_student(student: Path, measured: Sequence[Mapping[str, Any]]) -> Path | None:
    """Return the folder student-STEP beside a run's `student` that is one of the `measured` models, or None."""
    if student.name != STUDENT:
        return None
    for folder in sorted(student.parent.glob(f"{STUDENT}-[0-9]*")):
        with suppress(UserError, OSError):  # a damaged folder is no use as advice
            files = PipelineFolder.read(folder)
            if any(_has_weights(files, identity) for identity in measured):
                return folder
    return None
