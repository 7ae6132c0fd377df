"""Downloads the small files of a model on the Hugging Face hub: its configurations, tokenizers and model card.

These files are enough to know what the model is, so pdmd can refuse a model before it downloads gigabytes of weights.
"""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from pdmd.errors import UserError, warn, warn_once
from pdmd.io import hub
from pdmd.io.checksums import SUMS, listed_in
from pdmd.io.files import parse_json
from pdmd.teachers.sources.headers import NEEDS_SPARSE_ATTENTION, SPARSE_GATE
from pdmd.teachers.sources.model_files import CARD, SETTINGS_FILE, STUDENT_FILE, STUDENT_MARK
from pdmd.teachers.sources.pipeline_folder import PipelineFolder

#: Published models with sparse attention, which pdmd cannot run. `_download` recognises sparse layers in the index of
#: a network's weight shards, but a model need not have such an index. So these models are refused by name.
SPARSE_MODELS = (
    "FastVideo/FastWan2.1-T2V-1.3B-Diffusers",
    "FastVideo/FastWan2.1-T2V-14B-Diffusers",
    "FastVideo/Wan2.1-VSA-T2V-14B-720P-Diffusers",
)


def small_files(name: str, pin: str = "") -> tuple[hub.Snapshot, PipelineFolder]:
    """Download the small files of the hub id `name`. Return its snapshot, and its folder in the hub's cache.

    `pin` is the commit that a run or a student has recorded, as owner/name@commit. If the hub no longer has that
    commit, the model is taken as it is now, and the recorded checksums decide later whether it is the same.

    If the hub refuses or does not answer, the cached files are used, with a warning. Raises HubError if the cache lacks
    a file too, and UserError if the model needs sparse attention.
    """
    if hub.split(name)[0].lower() in map(str.lower, SPARSE_MODELS):
        raise UserError(f"cannot load {name}: {NEEDS_SPARSE_ATTENTION}")
    pinned_name = hub.pinned(name, pin)
    snapshot = None
    try:
        snapshot = hub.look_up(pinned_name, cache_suffices=partial(_is_cached_whole, pinned_name))
        return snapshot, _download(snapshot)
    except hub.HubError as error:
        if cached := _in_cache(pinned_name, snapshot, error):
            return cached
        pinned_commit_is_gone = snapshot is None and pinned_name != name and error.status == hub.NOT_FOUND
        if not pinned_commit_is_gone:
            raise
    warn(f"the hub no longer has {pinned_name}; trying {name} as it is now")
    return small_files(name)


def warn_of_missing_own_files(name: str, files: PipelineFolder) -> None:
    """Warn if a model should have a student.json or a pdmd.json, but was downloaded without it.

    diffusers' `from_pretrained` leaves these files out. pdmd then takes the model for an ordinary pipeline, and samples
    it with the steps and CFG of its family.
    """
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
    """Return the names of all files of a commit, including those that were not downloaded.

    `folder` is snapshots/COMMIT in the hub's cache. Newer versions of huggingface_hub keep such a list. If there is no
    list, the result is empty.
    """
    try:
        return list(parse_json((folder.parent.parent / "trees" / f"{folder.name}.json").read_bytes())["files"])
    except (OSError, ValueError, KeyError, TypeError):
        return []


def _download(snapshot: hub.Snapshot) -> PipelineFolder:
    """Download a snapshot's small files, and return its folder. Raises UserError if it needs sparse attention."""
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
    # Offline, a revision such as "main" stands for the commit that the cache has recorded for it. An existing record is
    # left alone for now: its older commit may have all its weights, whereas this commit has only its small files.
    if not hub.in_cache(f"{snapshot.repository}@{snapshot.revision}"):
        snapshot.keep_for_offline_use()
    return folder


def _is_cached_whole(name: str) -> bool:
    """Return whether the cache has a pipeline with the weights of all its parts, or a student with all its files."""
    snapshot = hub.in_cache(name)
    if snapshot is None:
        return False
    if SUMS in snapshot.files:
        return set(listed_in(snapshot.folder / SUMS)) <= set(snapshot.files)
    folder = PipelineFolder.read(snapshot.folder, snapshot.files)
    return bool(folder.index) and not folder.lacking(weights=True)


def _in_cache(name: str, on_hub: hub.Snapshot | None, error: UserError) -> tuple[hub.Snapshot, PipelineFolder] | None:
    """Return the cached snapshot and folder of a model, after the hub has failed with `error`.

    Returns None unless the cached copy is usable. It must be a student, or have files for each part of its pipeline,
    such as the VAE. `on_hub` is the snapshot that the hub listed before it failed, if it got that far. If that list has
    a student.json or a pdmd.json, the cache must have that file too.
    """
    snapshot = hub.in_cache(name, str(error))
    if snapshot is None:
        return None
    folder = PipelineFolder.read(snapshot.folder, snapshot.files)
    pdmd_files = {SETTINGS_FILE, STUDENT_FILE} & set(on_hub.files if on_hub else ())
    # A modular pipeline, or a folder with a config.json at its top, need not have a subfolder for each part.
    parts_are_elsewhere = folder.is_modular or "config.json" in folder.names
    has_parts = bool(folder.index) and (parts_are_elsewhere or not folder.lacking(weights=False))
    if not pdmd_files <= set(folder.names):
        return None
    if not has_parts and STUDENT_FILE not in folder.names:
        return None
    if not hub.is_offline():
        warn(f"{error}; using commit {snapshot.commit[:8]} from the cache")
    return snapshot, folder
