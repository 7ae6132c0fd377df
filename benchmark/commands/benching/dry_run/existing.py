"""Counts the existing samples that a benchmark would reuse, so that `pdmd bench --dry-run` charges only for the rest.

A sample is reused if its model has the same identity, which is a dict of the weights' checksums and the settings. Only
a loaded model knows its whole identity, and a dry run has just a PlannedModel, read from configuration files.

So this file borrows the identity from a folder's record, the generation.json beside its samples. It accepts that
identity if the settings, the size of the samples and the weights all agree with the planned model.
"""

import json
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from pdmd.errors import UserError, note
from pdmd.io.records import Difference, differences
from pdmd.media import read_video
from pdmd.sample.without_weights import PlannedModel
from pdmd.teachers.adapters.fine_tune import added_identity, identity_of
from pdmd.teachers.sources.lora_files import local_lora_file
from pdmd.teachers.sources.model_files import PIN
from pdmd.teachers.sources.model_source import other_checksums_of
from pdmd.teachers.sources.pipeline_folder import OTHER_FILES, changed_files
from pdmd.teachers.sources.sampling import uses_guidance

from ....generating.earlier import MANIFESTS, folders_with_samples, listed, record_in, way_back
from ....generating.generation import Generation
from ....generating.reuse import has_todays_libraries
from ....running.batch_size import fits
from ....running.first_frames import named_files, with_first_frames
from ....running.request import Request
from ....samples.manifest import Sample, is_file, read_manifest


def existing_samples(generation: Generation, model: PlannedModel, request: Request) -> Counter[str] | None:
    """Return how many samples would be reused, by prompt id. Return None if only the real run can tell."""
    folders = folders_with_samples(request.out / model.name)  # with those whose samples were set aside earlier
    if not folders:
        return Counter()
    if model.architecture is None or model.source.checkpoint:  # a checkpoint's student has no checksum yet
        return None
    if request.suite.first_frames:  # each prompt needs an input image
        edits_images = model.frames == 1
        has_image_files = request.first_frames or named_files(generation.prompts, request.prompts, edits_images)
        if not has_image_files:
            return None  # the input images would have to be rendered, which a dry run does not do
        generation = with_first_frames(generation, request.first_frames, request.prompts, request.limit, request.out)

    # Take the first folder whose samples fit the planned model.
    for folder in folders:
        record = record_in(folder)
        if record is None or _other_settings(record, model):
            continue
        if changed_files(record.get(OTHER_FILES), other_checksums_of(model)):
            continue
        if not (request.with_role(generation).outlasts_upgrades or has_todays_libraries(folder)):
            continue
        # The settings agree. Find the samples that a model with the recorded identity would reuse, and then check
        # their size and the weights. The record's name, domain and PIN, a commit on the hub, are not in an identity.
        identity = {key: value for key, value in record["model"].items() if key not in ("name", "domain", PIN)}
        recorded_model: Any = SimpleNamespace(identity=identity, fps=model.fps)
        batch_size = _batch_size(record, generation, model, request)
        samples = _samples_in(folder, replace(generation, model=recorded_model, batch_size=batch_size))
        length = request.suite.frames or model.frames
        if samples and _has_shape(folder / samples[0].file, length, model) and _has_weights(identity, model):
            return Counter(sample.id for sample in samples)
    _note_other_samples(request.out / model.name, generation, model, request)
    return Counter()


def _note_other_samples(folder: Path, generation: Generation, model: PlannedModel, request: Request) -> None:
    """Say if the samples in a model's folder would be set aside, as far as their settings tell."""
    record = record_in(folder)
    if record is None or not any(folder.glob("media/[!.]*")):
        return
    batch_size = _batch_size(record, generation, model, request)
    changes = _other_settings(record, model) + differences(record["media"], {"batch_size": batch_size}, ["batch_size"])
    if changes:
        note(f"{folder} has other samples, which would be set aside: {listed(changes)}; {way_back(changes)}")


def _batch_size(record: Mapping[str, Any], generation: Generation, model: PlannedModel, request: Request) -> int:
    """Return the batch size that the benchmark would take for a model, if its samples have this record.

    Another batch size gives other samples. So without --batch-size, the benchmark keeps the recorded size if that fits
    into memory. A dry run for another machine's GPU assumes that it fits.
    """
    earlier = record["media"].get("batch_size")
    may_keep = request.prefers_earlier_batch_size and isinstance(earlier, int) and not model.one_at_a_time
    return earlier if may_keep and fits(earlier, model, request.suite.frames, request.device) else generation.batch_size


def _samples_in(folder: Path, generation: Generation) -> list[Sample]:
    """Return the samples of a generation that a folder's manifests list, and whose files are still there."""
    wanted = {generation.identity(prompt, seed) for prompt, seed in generation.samples()}
    samples: dict[str | None, Sample] = {}
    for pattern in MANIFESTS:
        for manifest in folder.glob(pattern):
            samples |= {sample.identity: sample for sample in read_manifest(manifest, torn_tail=True)}
    return [sample for key, sample in samples.items() if key in wanted and is_file(folder, sample.file)]


def _other_settings(record: Mapping[str, Any], model: PlannedModel) -> list[Difference]:
    """Return the sampling settings in which the planned model differs from `record`, a generation.json."""
    recorded = dict(record["model"])
    expected = json.loads(json.dumps(model.identity))  # tuples become lists, as in the record
    del expected["spec"], expected["lora"]  # `_has_weights` compares the weights

    # Bring both identities into the same form.
    # The family "stock" is a model that runs its pipeline's own sampling loop. Its recorded "shift" was measured from
    # the loaded pipeline, which a dry run cannot do. So compare the settings that were stated for it instead.
    if recorded.get("family") == "stock":
        recorded |= {key: recorded.get("settings", {}).get(key) for key in ("shift", "call")}
    for identity in recorded, expected:
        identity["negative_prompt"] = (identity.get("negative_prompt") or "").strip()
        if not uses_guidance(identity.get("guidance", 1)):  # without CFG, the negative prompt has no effect
            identity |= {"guidance": 1, "negative_prompt": ""}

    # A missing value and an empty value count as equal.
    return [change for change in differences(recorded, expected, expected) if change.old or change.new]


def _has_shape(file: Path, frames: int, model: PlannedModel) -> bool:
    """Return whether a sample has this many frames, and the model's height and width.

    A model may have no stated height and width. Then only the number of pixels is compared. If such a model also takes
    an input image, any size passes, because it may follow that image's size.
    """
    assert model.architecture
    try:
        length, height, width = read_video(file).frames.shape[:3]
    except UserError:  # the benchmark would make an unreadable sample again
        return False
    has_stated_size = all(model.size)
    if has_stated_size:
        return (length, height, width) == (frames, *model.size)
    return length == frames and (model.first_frames or model.frames * height * width == model.architecture.pixels)


def _has_weights(identity: Mapping[str, Any], model: PlannedModel) -> bool:
    """Return whether a recorded identity has the checksums of the model's weights and of its LoRAs. Files that are not
    on this machine cannot be checked, and count as different."""
    source = model.source.without_alias
    spec = model.spec
    loras = [local_lora_file(name) for name in spec.loras]
    lacks_local_files = source.planned or source.needs_download or None in loras
    if lacks_local_files or identity.get("sha256") != source.files.sha256:
        return False

    # An identity has the LoRAs that are put on top of a model under "added_lora", and a teacher's own LoRAs under
    # "fine_tune". The round trip through JSON turns tuples into lists, as in the record.
    if identity.get("added_lora") != json.loads(json.dumps(added_identity(spec.added_loras))):
        return False
    if identity["kind"] == "student":
        return True
    own, recorded = spec.own_loras, model.source.recorded_loras
    files = [str(local_lora_file(name)) for name in own.files]
    fine_tune = identity_of(files, own.strength, spec.copies_denoiser, recorded) if files else None
    return bool(identity.get("fine_tune") == json.loads(json.dumps(fine_tune)))
