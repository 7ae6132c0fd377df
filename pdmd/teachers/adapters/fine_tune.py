"""Merges the user's adapter files, such as a style LoRA, into the weights of a diffusers pipeline.

`merge` does the work. For each layer of each file it finds the network's parameters, and adds strength * change to
them. A file may change the denoiser (the transformer or U-Net), the text encoders, or both. Wan2.2 has two denoisers,
for high and for low noise, and lora_routing.py says which of them gets a file.

`merge` returns a `FineTune` for each denoiser: the low-rank factors and dense differences that it has added. A student
that is itself a LoRA needs them, because its files must work on the original, unmerged model.

Two functions call `merge` for a teacher, and record the files' checksums in its "identity", the dict by which runs and
benchmark results recognise a model:

merge_into_teacher  for files that make the teacher what it is, as with the setting `teacher_lora`
add_loras           for files that go on top of a finished student when it is sampled, or on top of its teacher
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from copy import deepcopy
from pathlib import Path
from typing import Any

import torch
from safetensors import SafetensorError, safe_open
from torch import nn

from pdmd.errors import UserError, first_line, out_of_memory
from pdmd.io.checksums import sha256
from pdmd.io.libraries.requirements import require
from pdmd.teachers.adapters.adapter_files import WHOLE_FILE, ParameterChange, Reading, Scale, read_changes, scale_of
from pdmd.teachers.adapters.adapter_report import is_all_zero, report, report_other_training
from pdmd.teachers.adapters.layer_names import (
    PROGRAMS,
    TEXT_ENCODER,
    Convert,
    EncoderNames,
    LayerNames,
    Targets,
    image_layers_that_wan22_lacks,
)
from pdmd.teachers.adapters.lora_routing import receivers
from pdmd.teachers.adapters.student_header import by_steps, by_transformer
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.runtime.fused_lora import is_merge_rounded_away
from pdmd.teachers.runtime.lora import FineTune, add_to_weight, change_encoder
from pdmd.teachers.sources.lora_files import Loras, Strength, local_lora_file, lora_file
from pdmd.teachers.sources.model_files import Settings
from pdmd.teachers.sources.recorded_loras import HEADER_ALPHAS, RecordedLoras

#: The key with which a fine-tune's identity says that each file has its own copy of the denoiser.
OWN_COPIES = "own_copies"
#: A denoiser, or a list of the networks that descend from it, which all get its files.
Denoiser = nn.Module | list[nn.Module]


def merge(
    pipeline: Any,
    denoisers: Sequence[Denoiser],
    files: Sequence[str],
    strength: Strength,
    name: str,
    settings: Settings,
    teacher: PipelineTeacher | None = None,
    recorded: RecordedLoras | None = None,
) -> list[FineTune]:
    """Merge adapter files into a pipeline's denoisers and text encoders, and return what changed for each denoiser.

    Several denoisers take the files in turn, but a single file goes to all of them. `name` is the model's name in
    messages, and `settings` are its sampling settings, which only serve for a message. If the pipeline belongs to a
    `teacher`, that teacher loads and changes the text encoders, since it may not keep them in memory.

    The files may use the layer names of any of the PROGRAMS. Raises UserError if any part of a file does not fit.
    """
    readings = {Path(file): reading_of(Path(file), pipeline, name, recorded) for file in files}
    fine_tunes = _merge_denoisers(pipeline, denoisers, files, strength, name, readings)
    for file, file_strength in _with_strengths(files, strength):
        report_other_training(file, pipeline, (settings.call or {}).get("clip_skip"))
        if changes_encoders(file):
            encoder_changes = _merge_encoders(pipeline, file, file_strength, name, teacher, readings[file])
            for fine_tune in fine_tunes:  # all denoisers share the encoders
                fine_tune.add(FineTune({}, {}, encoder_changes))
        with _errors_as_misfit(file, name):
            report(file, readings[file])
    return fine_tunes


def merge_into_teacher(
    teacher: PipelineTeacher,
    files: Sequence[str],
    strength: Strength,
    split_at: Sequence[float] = (),
    recorded: RecordedLoras | None = None,
) -> None:
    """Merge LoRA files into a teacher, and record their checksums, so that a run can tell if its teacher has changed.

    Normally the files are added together. But a student may have one LoRA for each range of noise levels, and these
    must stay apart. `split_at` then has the boundaries of the ranges. With two files and split_at=[0.9], the denoiser
    is copied: one copy gets the LoRA for the levels above 0.9, and the other copy the LoRA for those below.

    The teacher of a run or a student is merged as its training has `recorded`.
    """
    if recorded:
        files, strength = recorded.in_order(files, strength, len(teacher.experts))
    # `teacher.fine_tune` only identifies the files. The FineTunes themselves go into `teacher.merged`.
    teacher.fine_tune = identity_of(files, strength, bool(split_at), recorded)
    if split_at:
        _copy_denoiser(teacher, split_at)
        strength_by_file = dict(_with_strengths(files, strength))
        files = by_steps(files)  # in the order of the sampling steps that each file takes
        strength = [strength_by_file[Path(file)] for file in files]
    teacher.merged = merge(
        teacher.pipeline, teacher.experts, files, strength, teacher.name, teacher.settings, teacher, recorded
    )


def _copy_denoiser(teacher: PipelineTeacher, boundaries: Sequence[float]) -> None:
    """Give a teacher with one denoiser a further copy of it for each boundary."""
    (denoiser,) = teacher.experts
    if isinstance(teacher.guidance, Sequence):
        (teacher.guidance,) = teacher.guidance  # a single number applies to all copies, unlike a list of one
    with teacher.copies_on_cpu():
        teacher.set_experts([denoiser, *(deepcopy(denoiser) for _ in boundaries)], boundaries)


def add_loras(teacher: PipelineTeacher, loras: Loras) -> None:
    """Merge the files into the teacher's networks, and record them in its identity.

    A student's own adapters stay adapters on top of these networks, so each expert keeps its own steps. Raises
    UserError if a file does not fit.
    """
    if not loras.files:
        return
    files, strength = [str(lora_file(name)) for name in loras.files], loras.strength
    if loras.transformer_of_network:
        files, strength = by_transformer(teacher.source, files, strength)
    # Group the networks by the transformer that they descend from. Unless the files are pairs, there is one group.
    transformer_of_network = loras.transformer_of_network or [0] * len(teacher.experts)
    transformer_count = 2 if loras.transformer_of_network else 1
    nets_by_transformer = []
    for transformer in range(transformer_count):
        pairs = zip(teacher.experts, transformer_of_network, strict=True)
        nets_by_transformer.append([net for net, ancestor in pairs if ancestor == transformer])
    changes = merge(teacher.pipeline, nets_by_transformer, files, strength, teacher.name, teacher.settings, teacher)
    teacher.added_lora = added_identity(loras)
    if teacher.compute.dtype == "float32":  # note if a caller's autocast would round the merged changes away
        for nets, change in zip(nets_by_transformer, changes, strict=True):
            teacher.needs_float32 |= bool(nets) and is_merge_rounded_away(nets[0], change.factors)


# Merging one file after another


def _merge_denoisers(
    pipeline: Any,
    denoisers: Sequence[Denoiser],
    files: Sequence[str],
    strength: Strength,
    name: str,
    readings: Mapping[Path, Reading],
) -> list[FineTune]:
    """Merge the files into the denoisers, and return what changed in each denoiser."""
    routes = receivers(files, len(denoisers), name)
    fine_tunes = [FineTune({}, {}) for _ in denoisers]
    for (file, file_strength), indices in zip(_with_strengths(files, strength), routes, strict=True):
        for k in indices:
            denoiser = denoisers[k]
            change = FineTune({}, {})
            with _errors_as_misfit(file, name):
                for net in denoiser if isinstance(denoiser, list) else [denoiser]:
                    change = merge_file(net, file, file_strength, convert=converter(pipeline), reading=readings[file])
                fine_tunes[k].add(change)
    return fine_tunes


def merge_file(
    net: nn.Module,
    file: Path,
    strength: float,
    with_factors: bool = True,
    dry: bool = False,
    convert: Convert | None = None,
    reading: Reading = WHOLE_FILE,
) -> FineTune:
    """Merge one adapter file into a denoiser's weights, and return what changed.

    The file's changes of text encoders are skipped: the caller merges them. Without `with_factors`, the low-rank
    factors are skipped too, and only the rest of the file is merged. With `dry`, the change is returned but the weights
    stay as they are. `convert` is the result of `converter`.

    Raises ValueError if any part of the file does not fit.
    """

    def is_wanted(key: str) -> bool:
        return not TEXT_ENCODER.match(key) and (with_factors or ".lora_" not in key)

    merged = FineTune({}, {})
    names = LayerNames(net, convert)
    for layer, part, change in read_changes(file, is_wanted, reading):  # `part` is "weight" or "bias"
        targets = names.targets(layer, part, len(change.x))
        merged.add(_merge_layer(names.parameters, targets, change, strength, dry, "the transformer"))
    return merged


def _merge_layer(
    parameters: Mapping[str, nn.Parameter],
    targets: Targets,
    change: ParameterChange,
    strength: float,
    dry: bool,
    network: str,
) -> FineTune:
    """Add the change of one of a file's layers to a network's `parameters`, unless `dry`, and return what changes.

    `change.x` is a tensor with a row for each output of the file's layer. That layer may cover several parameters, as a
    fused qkv does. `targets` maps each parameter's name to its rows of `change.x`: for a qkv of width 64, to_q has the
    rows 0 to 63, to_k 64 to 127, and to_v the rest. `network` is the network's name in messages.
    """
    # Rebuild the file's layer from the current weights, since DoRA's change depends on them: stack the parameters, and
    # sort their rows into the file's order.
    before = torch.cat([parameters[name].detach().float().cpu() for name in targets])
    if before.numel() != change.x.numel() or len(before) != len(change.x):
        first_name = next(iter(targets))
        raise ValueError(
            f"{network}'s {first_name} has the shape {tuple(before.shape)}, the file's {tuple(change.x.shape)}"
        )
    in_file_order = torch.cat(list(targets.values())).argsort()
    before = before[in_file_order]
    difference = strength * change.difference(before)

    # Give each parameter its rows. A low-rank change is recorded as its factors, and any other as a dense difference.
    merged = FineTune({}, {})
    for name, rows in targets.items():
        parameter, added = parameters[name], difference[rows]
        if not dry:
            parameter.data = add_to_weight(parameter.data, added)
        if change.factors and parameter.ndim in (2, 4):  # a linear layer, or a convolution of images
            a, b = change.factors
            rank = len(a)
            kernel_dims = [1] * (parameter.ndim - 2)
            a = a.reshape(rank, *parameter.shape[1:])
            b = b.reshape(len(b), rank, *kernel_dims)
            merged.factors[name.removesuffix(".weight")] = a, strength * b[rows]
        elif added.any():
            merged.dense[name] = added.to(parameter.dtype)
    return merged


def _merge_encoders(
    pipeline: Any, file: Path, strength: float, name: str, teacher: PipelineTeacher | None, reading: Reading
) -> dict[str, FineTune]:
    """Merge one file into the pipeline's text encoders, and return what changed in each, by the encoder's name."""
    require("encoder_lora", f"{file} changes a text encoder, and so")
    encoders_loaded = teacher.encoders_on_device() if teacher else nullcontext()
    with encoders_loaded, _errors_as_misfit(file, name):
        # The encoders must be loaded even to compute the changes, because DoRA's change depends on their weights.
        changes = _encoder_changes(pipeline, file, strength, reading)
        if teacher:
            teacher.change_encoders(changes)
        else:
            for encoder, change in changes.items():
                change_encoder(getattr(pipeline, encoder), change)
    return changes


def _encoder_changes(pipeline: Any, file: Path, strength: float, reading: Reading) -> dict[str, FineTune]:
    """Return what a file changes in each text encoder. The encoders must be loaded, and stay unchanged."""
    encoders = {}
    for name, component in pipeline.components.items():
        if name.startswith("text_encoder") and isinstance(component, nn.Module):
            encoders[name] = component
    names = EncoderNames(encoders)
    changes: dict[str, FineTune] = {}
    for layer, part, change in read_changes(file, lambda key: bool(TEXT_ENCODER.match(key)), reading):
        encoder, parameter_name = names.target(layer, part)
        targets = {parameter_name: torch.arange(len(change.x))}
        layer_change = _merge_layer(names.parameters[encoder], targets, change, strength, dry=True, network=encoder)
        changes.setdefault(encoder, FineTune({}, {})).add(layer_change)
    return changes


# What a run records of the files, and how a recorded file is read again


def identity_of(
    files: Sequence[str], strength: Strength, own_copies: bool = False, recorded: RecordedLoras | None = None
) -> dict[str, Any]:
    """Return a record of LoRA files that does not depend on their folder: their names, checksums and scales.

    `own_copies` says that each file is merged into a separate copy of the denoiser.
    """
    checksums: dict[str, str] = {}
    config_checksums = []
    alphas = {}
    for number, file in enumerate(map(Path, files), start=1):
        key = f"{number}/{file.name}" if file.name in checksums else file.name  # PEFT gives all its files one name
        checksums[key] = sha256(file)
        scale = scale_of(file)
        if _training_ignored(scale, recorded):
            continue
        if scale.peft_config:
            config_checksums.append(sha256(scale.peft_config))
        if alpha := scale.header_alpha:
            alphas[checksums[key]] = alpha
    identity: dict[str, Any] = {"strength": strength, "files": checksums}
    if config_checksums:
        identity["peft_configs"] = config_checksums
    if alphas:
        identity[HEADER_ALPHAS] = alphas
    if own_copies:
        identity[OWN_COPIES] = True
    return identity


def added_identity(loras: Loras) -> dict[str, Any] | None:
    """Return the entry "added_lora" of a model's identity; None without files."""
    if not loras.files:
        return None
    identity = identity_of([str(lora_file(name)) for name in loras.files], loras.strength)
    if loras.transformer_of_network:
        identity["transformers"] = list(loras.transformer_of_network)
    return identity


def reading_of(file: Path, pipeline: Any, name: str, recorded: RecordedLoras | None = None) -> Reading:
    """Return what to ignore in a file when it is merged into the model `name`. Usually that is nothing.

    A run that is resumed must get the teacher that it began with. So if its `recorded` training did not use the scale
    that the file states, that scale stays unused. `pipeline` is None if a dry run cannot build it.
    """
    with _errors_as_misfit(file, name):
        only_alpha_tensors = _training_ignored(scale_of(file), recorded)
    return Reading(only_alpha_tensors, frozenset() if pipeline is None else image_layers_that_wan22_lacks(pipeline))


def _training_ignored(scale: Scale, recorded: RecordedLoras | None) -> bool:
    """Return whether a file states a scale that the `recorded` training did not use. Logs if the record cannot say."""
    if recorded is None:
        return False
    if scale.peft_config:
        recorded.report_if_unrecorded(scale.file, scale.peft_config)
        return recorded.ignored_peft_config(scale.file)
    return bool(scale.header_alpha) and recorded.ignored_header_alpha(scale.file)


# Checks without merging, for a dry run


def report_planned(loras: Sequence[str], pipeline: Any, name: str, recorded: RecordedLoras | None) -> None:
    """Print in a dry run what `merge` would print about the LoRAs that are on this machine. Raises UserError if one of
    them cannot be read."""
    for file in filter(None, map(local_lora_file, loras)):
        with _errors_as_misfit(file, name):
            report(file, reading_of(file, pipeline, name, recorded))


def changes_nothing(file: Path, name: str) -> bool:
    """Return whether a file leaves every weight of the model `name` as it is. Raises UserError if it is unreadable."""
    with _errors_as_misfit(file, name):
        return is_all_zero(file)


def check_fit(pipeline: Any, denoisers: Sequence[nn.Module], files: Sequence[str], name: str) -> None:
    """Check that the files could be merged, without merging them. The denoisers need no weights.

    Raises UserError if a pair is incomplete, or if a denoiser lacks a layer that its files name. Only the files on the
    disk are read.
    """
    for file, indices in zip(map(Path, files), receivers(files, len(denoisers), name), strict=True):
        if not file.is_file():  # it is on the hub
            continue
        reading = reading_of(file, pipeline, name)
        for k in indices:
            names = LayerNames(denoisers[k], converter(pipeline))
            with _errors_as_misfit(file, name):
                changes = read_changes(file, lambda key: not TEXT_ENCODER.match(key), reading, device="meta")
                for layer, part, change in changes:
                    names.targets(layer, part, len(change.x))  # raises if there is no such layer


# Small helpers


def _with_strengths(files: Sequence[str], strength: Strength) -> list[tuple[Path, float]]:
    """Pair each file with its strength. Raises UserError if a list of strengths has another length than the files."""
    return list(zip(map(Path, files), Loras(files, strength).strengths, strict=True))


@contextmanager
def _errors_as_misfit(file: Path, name: str) -> Iterator[None]:
    """Turn errors in this block into a UserError that says that the file does not fit the model `name`.

    Running out of memory is not the file's fault, so that error passes through unchanged.
    """
    try:
        yield
    except (OSError, SafetensorError, ValueError, KeyError, TypeError, RuntimeError, ZeroDivisionError) as error:
        if out_of_memory(error):
            raise
        raise UserError(
            f"the LoRA {file} does not fit {name}: {first_line(error)}; give a LoRA for this model, in the names of "
            f"{', '.join(PROGRAMS[:-1])} or {PROGRAMS[-1]}"
        ) from error


def converter(pipeline: Any) -> Convert | None:
    """Return diffusers' converter of other programs' layer names for the pipeline's transformer, if it has one."""
    return getattr(pipeline, "lora_state_dict", None) if "transformer" in pipeline.components else None


def changes_encoders(file: Path) -> bool:
    """Return whether an adapter file has any tensor for a text encoder."""
    with safe_open(file, "pt") as opened:
        return any(map(TEXT_ENCODER.match, opened.keys()))


def is_plain(file: Path) -> bool:
    """Return whether an adapter file contains only low-rank factors and their alphas."""
    with safe_open(file, "pt") as opened:
        return all(".lora_" in key or key.endswith(".alpha") for key in opened.keys())  # noqa: SIM118
