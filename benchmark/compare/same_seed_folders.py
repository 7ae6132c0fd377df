"""Finds the pairs of files in two folders or results, for `pdmd compare --same-seed`.

The files are paired by their names as in any comparison (pair/folders.py), but no metric of a suite is measured.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, listed

from ..results.saved import SavedResult, is_result, read_saved
from ..running.request import Request
from ..same_seed.check import Pair
from ..same_seed.pairs import Pairs, files_of, pairs_of_results, pairs_of_table, require_samples, stale_caveats
from ..samples.folder import Folder, read_folders, suite_for_folders
from ..samples.inventory import IMAGE_AMONG_CLIPS
from ..samples.sample_folder import SampleFolder
from ..suites import DIVERSITY, get_suite
from .pair.folders import pair_folders
from .pair.sides import check_not_above_results, suite_of


def pairs_in(paths: Sequence[Path], out: Path, suite: str | None = None, clips: bool = False, **settings: Any) -> Pairs:
    """Return the pairs of the two `paths`, the base first. Each path is a folder of samples or a saved result.

    The `suite` decides whether clips or images are read, and is guessed from the paths by default. `settings` are
    fields of a benchmark Request.

    Raises UserError if there is no pair, if the seeds differ, or if a result's samples are gone.
    """
    saved = {path: require_samples(read_saved(path)) for path in paths if is_result(path)}
    media = list({path.resolve(): path for path in paths if path not in saved}.values())  # each folder once
    if not media:
        return pairs_of_results(saved[paths[0]], saved[paths[1]])
    for path in media:
        check_not_above_results(path)
    stored_files = [file for side in saved.values() for file in side.sample_files]
    folders = read_folders([path for path in paths if path not in saved], stored_files, bool(settings.get("images")))
    chosen_suite = get_suite(suite or suite_of(paths, folders), clips)
    if all(side.has_clips for side in saved.values()):
        chosen_suite = suite_for_folders(chosen_suite, list(folders.values()))
    request = Request(chosen_suite, models=(), out=out, media=media, folders=folders, reports=False, **settings)
    pairs, matched = _pair_by_name(paths, saved, request)
    pairs.caveats += stale_caveats(list(saved.values()))
    kind_is_settled = suite or saved  # a named suite or a saved result says whether clips or images are meant
    checks_images_too = not kind_is_settled and _images_beside_clips(folders[paths[0]], pairs)
    if not checks_images_too:
        request.announce(matched)
        return pairs
    request.announce([_without_images(folder) for folder in matched])
    return _with_image_pairs(pairs, paths, request)


def _pair_by_name(
    paths: Sequence[Path], saved: Mapping[Path, SavedResult], request: Request
) -> tuple[Pairs, list[SampleFolder]]:
    """Pair the files that the request's suite reads, and return the pairs with the folders of `request.media`. `saved`
    has the result of each path that is not a plain folder."""
    table, folders = pair_folders(paths, saved, request)
    folder_at = {folder.path.resolve(): folder for folder in folders}
    # For each side, a function that finds a sample's file.
    file_finders = [files_of(saved[path]) if path in saved else folder_at[path.resolve()].file_of for path in paths]
    pairs = pairs_of_table(table, paths, file_finders)
    left_out_notes = []
    for folder in folders:
        if reasons := [f"{file}: {reason}" for file, reason in folder.left_out.items()]:
            left_out_notes.append(f"left out of {folder.name}: {listed(reasons, '; ')}")
    return replace(pairs, notes=left_out_notes + pairs.notes), folders


def _without_images(folder: SampleFolder) -> SampleFolder:
    """Return a folder of clips whose inventory does not call its images left out, since they are checked next."""
    assert folder.inventory
    left_out = [entry for entry in folder.inventory.left_out if entry.reason is not IMAGE_AMONG_CLIPS]
    return replace(folder, inventory=replace(folder.inventory, left_out=left_out))


def _with_image_pairs(pairs: Pairs, paths: Sequence[Path], request: Request) -> Pairs:
    """Add the pairs of images to the `pairs` of clips, for a base's folder that has both kinds.

    An inference engine's tests keep the references of image and video models together, whereas a suite reads only one
    kind. If the images cannot be paired, each of the base's images is reported without a partner.
    """
    base, student = (request.folders[path] for path in paths)
    try:
        images, _ = _pair_by_name(paths, {}, replace(request, suite=DIVERSITY))  # reads images
    except UserError as error:
        without_partner = [Pair(name, base.path / name, None) for name in _images_beside_clips(base, pairs)]
        images = Pairs(without_partner, notes=[str(error)] if student.has_images else [])
    return Pairs(pairs.pairs + images.pairs, pairs.caveats + images.caveats, pairs.notes + images.notes)


def _images_beside_clips(base: Folder, clips: Pairs) -> list[str]:
    """Return the names of the images that the base's folder has beside its videos.

    An image that is named like a clip is that clip's preview, and is left out. The list is empty if pdmd generated the
    folder, or if its clips are folders of frames.
    """
    has_frame_folders = any(pair.reference.is_dir() for pair in clips.pairs)
    if base.record or has_frame_folders or not base.has_clips:
        return []
    clip_stems = {pair.reference.stem for pair in clips.pairs}
    return [file for file in base.images.files if file not in base.previews and Path(file).stem not in clip_stems]
