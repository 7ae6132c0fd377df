"""Downloads the small files of a model on the Hugging Face hub: its configurations, tokenizers and model card.

These files are enough to know what the model is, so pdmd can refuse a model before it downloads gigabytes of weights.

    snapshot, folder = small_files("Wan-AI/Wan2.1-T2V-1.3B-Diffusers")
    snapshot.download(folder.weights)  # later, if the model is really loaded

A "snapshot" is one commit of a repository: the names of its files, and its folder in the hub's cache. If the hub fails,
the cached files are used.

A `PipelineFolder` describes the model's folder: `names` are its files, `index` is its model_index.json, and `parts` are
the components that this index names, such as "vae". A "student" is a few-step model that pdmd has trained.
"""

import os
from collections.abc import Collection
from functools import partial
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.checksums import SUMS, listed_in
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import parse_json
from pdmd.io.network import hub
from pdmd.teachers.sources.headers import NEEDS_SPARSE_ATTENTION, SPARSE_GATE
from pdmd.teachers.sources.model_files import CARD, SETTINGS_FILE, STUDENT_FILE, STUDENT_MARK
from pdmd.teachers.sources.pipeline_folder import PipelineFolder

#: Published models with FastVideo's sparse attention, which pdmd cannot run. Their small files may not show that, so
#: they are refused by name.
SPARSE_MODELS = (
    "FastVideo/FastWan2.1-T2V-1.3B-Diffusers",
    "FastVideo/FastWan2.1-T2V-14B-Diffusers",
    "FastVideo/Wan2.1-VSA-T2V-14B-720P-Diffusers",
)
#: pdmd's own files in a model's folder. The first describes a student, and the second changes a model's settings.
OWN_FILES = (STUDENT_FILE, SETTINGS_FILE)


def small_files(name: str, pin: str = "") -> tuple[hub.Snapshot, PipelineFolder]:
    """Download the small files of the hub id `name`. Return its snapshot, and its folder in the hub's cache.

    `pin` is the commit that a run or a student has recorded, as owner/name@commit. Raises HubError if neither the hub
    nor the cache has the model, and UserError if the model needs sparse attention.
    """
    if hub.split(name)[0].lower() in map(str.lower, SPARSE_MODELS):
        raise UserError(f"cannot load {name}: {NEEDS_SPARSE_ATTENTION}")
    pinned_name = hub.pinned(name, pin)

    # Ask the hub for the commit and the names of its files.
    try:
        snapshot = hub.look_up(pinned_name, cache_suffices=partial(_is_cached_whole, pinned_name))
    except hub.HubError as error:
        if cached := _fall_back_on_cache(pinned_name, error):
            return cached
        pinned_commit_is_gone = pinned_name != name and error.status == hub.NOT_FOUND
        if not pinned_commit_is_gone:
            raise
        snapshot = None
    if snapshot is None:  # outside the `except`, or a new error would have that 404 as its cause
        # The recorded checksums will show later whether this is still the same model.
        log_once_per_command(f"the hub no longer has {pinned_name}; trying {name} as it is now")
        return small_files(name)

    try:
        return snapshot, _download(snapshot)
    except hub.HubError as error:
        if cached := _fall_back_on_cache(pinned_name, error, files_on_hub=snapshot.files):
            return cached
        raise


def _download(snapshot: hub.Snapshot) -> PipelineFolder:
    """Download a snapshot's small files, and return its folder. Raises UserError if it needs sparse attention."""
    # The files at the top come first, because model_index.json names the pipeline's parts, such as "vae".
    at_top = [file for file in snapshot.files if "/" not in file]
    snapshot.download(file for file in at_top if file.endswith(".json") or file in (CARD, SUMS))
    folder = PipelineFolder.read(snapshot.folder, snapshot.files)
    snapshot.download(file for file in folder.names if file.endswith("config.json"))
    for part in folder.parts:
        snapshot.download(folder.small_files_of(part))

    # Sharded weights have an index with the names of all layers, which shows whether any is for sparse attention.
    shard_lists = [file for file in folder.weights_of("transformer") if file.endswith(".json")]
    snapshot.download(shard_lists)
    if any(SPARSE_GATE.encode() in (folder.path / file).read_bytes() for file in shard_lists):
        raise UserError(f"cannot load {snapshot.repository}: {NEEDS_SPARSE_ATTENTION}")

    # Offline, a revision such as "main" stands for the commit that the cache has recorded for it. An existing record is
    # left alone for now: its older commit may have all its weights, whereas this commit has only its small files.
    if not hub.in_cache(f"{snapshot.repository}@{snapshot.revision}"):
        snapshot.keep_for_offline_use()
    return folder


def _fall_back_on_cache(
    name: str, error: UserError, files_on_hub: Collection[str] = ()
) -> tuple[hub.Snapshot, PipelineFolder] | None:
    """Return a model's cached snapshot and folder after the hub has failed with `error`; None if they are incomplete.

    `files_on_hub` are the files that the hub listed before it failed, if it got that far.
    """
    snapshot = hub.in_cache(name, str(error))
    if snapshot is None:
        return None
    folder = PipelineFolder.read(snapshot.folder, snapshot.files)

    # A pipeline needs files for each of its parts. They are in subfolders, unless the pipeline is modular or has a
    # config.json at its top. A student may be LoRA files only, and then has no parts.
    parts_are_elsewhere = folder.is_modular or "config.json" in folder.names
    has_parts = bool(folder.index) and (parts_are_elsewhere or not folder.lacking(weights=False))
    is_student = STUDENT_FILE in folder.names
    lacks_own_file = any(file in files_on_hub and file not in folder.names for file in OWN_FILES)
    if lacks_own_file or not (has_parts or is_student):
        return None

    if not hub.is_offline():
        log_once_per_command(f"{error}; using commit {snapshot.commit[:8]} from the cache")
    return snapshot, folder


def _is_cached_whole(name: str) -> bool:
    """Return whether the cache has a pipeline with the weights of all its parts, or a student with all its files."""
    snapshot = hub.in_cache(name)
    if snapshot is None:
        return False
    try:
        if SUMS in snapshot.files:  # a student, whose file of checksums lists all its files
            return set(listed_in(snapshot.folder / SUMS)) <= set(snapshot.files)
        folder = PipelineFolder.read(snapshot.folder, snapshot.files)
    except UserError:  # a damaged file, which the download may replace
        return False
    return bool(folder.index) and not folder.lacking(weights=True)


# A model that another program has downloaded


def check_own_files(name: str, files: PipelineFolder) -> None:
    """Raise UserError if a model should have a student.json or a pdmd.json, but was downloaded without it.

    diffusers' `from_pretrained` leaves these files out. pdmd would take the model for an ordinary pipeline, and
    sample it with the steps and CFG of its family.
    """
    expected = set(_listed_in_cache(files.path))
    if files.index.get(STUDENT_MARK):  # pdmd writes this key into the model_index.json of its students
        expected.add(STUDENT_FILE)
    missing = [file for file in OWN_FILES if file in expected and file not in files.names]
    if not missing:
        return
    if os.path.exists(name):
        advice = "copy that file from the original model"
    else:
        advice = f"get all its files where there is a network: hf download {hub.split(name)[0]}"
    raise UserError(f"{name} lacks its {missing[0]}, which has its steps and its guidance; {advice}")


def _listed_in_cache(folder: Path) -> list[str]:
    """Return the names of all files of a commit, including those that were not downloaded.

    `folder` is snapshots/COMMIT in the hub's cache. Newer versions of huggingface_hub keep such a list. If there is no
    list, the result is empty.
    """
    try:
        return list(parse_json((folder.parent.parent / "trees" / f"{folder.name}.json").read_bytes())["files"])
    except OSError, ValueError, KeyError, TypeError:
        return []
