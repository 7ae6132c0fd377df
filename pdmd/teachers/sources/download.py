"""The small files of a model on the hub: all that it takes to know the model before its weights are downloaded."""

from __future__ import annotations

import os
from pathlib import Path

from pdmd.errors import UserError, warn, warn_once
from pdmd.io import hub
from pdmd.io.checksums import SUMS
from pdmd.io.files import parse_json
from pdmd.teachers.sources.headers import NEEDS_SPARSE_ATTENTION, SPARSE_GATE
from pdmd.teachers.sources.model_files import CARD, SETTINGS_FILE, STUDENT_FILE, STUDENT_MARK
from pdmd.teachers.sources.pipeline_folder import PipelineFolder

#: Published models with sparse attention. Only a list of shards would show that before the weights are downloaded.
SPARSE_MODELS = (
    "FastVideo/FastWan2.1-T2V-1.3B-Diffusers",
    "FastVideo/FastWan2.1-T2V-14B-Diffusers",
    "FastVideo/Wan2.1-VSA-T2V-14B-720P-Diffusers",
)


def small_files(name: str, pin: str = "") -> tuple[hub.Snapshot, PipelineFolder]:
    """The snapshot of a hub id, and its folder with the small files downloaded. `pin` is the commit that a run or a
    student has recorded. If the hub no longer has that commit, the name counts, and checksums decide.

    If the hub refuses or does not answer, the cache serves, with a warning. Raises HubError if the cache lacks a file,
    and UserError if the model needs sparse attention.
    """
    if hub.split(name)[0].lower() in map(str.lower, SPARSE_MODELS):
        raise UserError(f"cannot load {name}: {NEEDS_SPARSE_ATTENTION}")
    wanted, listed = hub.pinned(name, pin), None
    try:
        listed = hub.look_up(wanted)
        return listed, _download(listed)
    except hub.HubError as error:
        if cached := _in_cache(wanted, listed, error):
            return cached
        if listed or wanted == name or error.status != hub.NOT_FOUND:
            raise
    warn(f"the hub no longer has {wanted}; trying {name} as it is now")
    return small_files(name)


def warn_of_missing_own_files(name: str, files: PipelineFolder) -> None:
    """Warn if a model came without its student.json or pdmd.json, as it does from diffusers' `from_pretrained`. pdmd
    then takes it for an ordinary pipeline, with the family's steps and CFG."""
    expected = set(_listed_in_cache(files.path))
    if files.index.get(STUDENT_MARK):
        expected.add(STUDENT_FILE)
    missing = [file for file in (STUDENT_FILE, SETTINGS_FILE) if file in expected and file not in files.names]
    if not missing:
        return
    if os.path.exists(name):
        advice = "copy that file from the original model"
    else:
        advice = f"get all its files where there is a network: hf download {hub.split(name)[0]}"
    warn_once(f"{name} lacks its {missing[0]}, so it gets the steps and CFG of an ordinary pipeline; {advice}")


def _listed_in_cache(folder: Path) -> list[str]:
    """Return all files of the commit in a folder snapshots/COMMIT of the hub's cache, also those that were not
    downloaded. Newer versions of huggingface_hub keep that list. Without it, the result is empty."""
    try:
        return list(parse_json((folder.parent.parent / "trees" / f"{folder.name}.json").read_bytes())["files"])
    except (OSError, ValueError, KeyError, TypeError):
        return []


def _download(snapshot: hub.Snapshot) -> PipelineFolder:
    at_top = [file for file in snapshot.files if "/" not in file]
    snapshot.download(file for file in at_top if file.endswith(".json") or file in (CARD, SUMS))
    folder = PipelineFolder.read(snapshot.folder, snapshot.files)
    snapshot.download(file for file in folder.names if file.endswith("config.json"))
    for part in folder.parts:
        snapshot.download(folder.small_files_of(part))
    shard_lists = [file for file in folder.weights_of("transformer") if file.endswith(".json")]
    snapshot.download(shard_lists)
    if any(SPARSE_GATE.encode() in (folder.path / file).read_bytes() for file in shard_lists):
        raise UserError(f"cannot load {snapshot.repository}: {NEEDS_SPARSE_ATTENTION}")
    if not hub.in_cache(f"{snapshot.repository}@{snapshot.revision}"):  # an older commit there may have its weights
        snapshot.keep_for_offline_use()
    return folder


def _in_cache(name: str, listed: hub.Snapshot | None, error: UserError) -> tuple[hub.Snapshot, PipelineFolder] | None:
    """The model in the cache; None unless that has each of its parts, and pdmd's own files if they were `listed`."""
    snapshot = hub.in_cache(name, str(error))
    if snapshot is None:
        return None
    folder = PipelineFolder.read(snapshot.folder, snapshot.files)
    own_files = {SETTINGS_FILE, STUDENT_FILE} & set(listed.files if listed else ())
    parts_are_elsewhere = folder.is_modular or "config.json" in folder.names
    has_parts = bool(folder.index) and (parts_are_elsewhere or not folder.lacking(weights=False))
    if not own_files <= set(folder.names) or not (has_parts or STUDENT_FILE in folder.names):
        return None
    if not hub.is_offline():
        warn(f"{error}; using commit {snapshot.commit[:8]} from the cache")
    return snapshot, folder
