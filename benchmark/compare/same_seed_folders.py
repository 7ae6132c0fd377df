"""Finds the pairs of files in two folders or results, for `pdmd compare --same-seed`.

The files are paired by their names as in any comparison (pair/folders.py), but no metric of a suite is measured.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError

from ..results.saved import SavedResult, is_result, read_saved
from ..running.request import Request
from ..same_seed.check import Pair
from ..same_seed.pairs import Pairs, files_of, pairs_of_results, pairs_of_table, require_samples, stale_caveats
from ..samples.folder_files import has_images, has_videos, media_files, previews_among, video_files
from ..samples.sample_folder import read_record
from ..samples.unread_videos import suite_for_folders, warn_of_unread_videos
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
    folders = list({path.resolve(): path for path in paths if path not in saved}.values())  # each folder once
    if not folders:
        return pairs_of_results(saved[paths[0]], saved[paths[1]])
    for folder in folders:
        check_not_above_results(folder)
    chosen_suite = get_suite(suite or suite_of(paths), clips)
    if all(side.has_clips for side in saved.values()):
        chosen_suite = suite_for_folders(chosen_suite, folders)
    request = Request(chosen_suite, models=(), out=out, media=folders, reports=False, **settings)
    pairs = _pair_by_name(paths, saved, request)
    pairs.caveats += stale_caveats(list(saved.values()))
    if suite or saved:  # a named suite or a saved result has settled whether clips or images are meant
        return pairs
    return _with_image_pairs(pairs, paths, request)


def _pair_by_name(
    paths: Sequence[Path], saved: Mapping[Path, SavedResult], request: Request, has_paired_videos: bool = False
) -> Pairs:
    """Pair the files that the request's suite reads. `saved` has the result of each path that is not a plain folder."""
    table, folders = pair_folders(paths, saved, request)
    if not has_paired_videos:
        for media in folders:
            warn_of_unread_videos(media, request.suite, request.media, request.limit)
    folder_at = {folder.path.resolve(): folder for folder in folders}
    # For each side, a function that finds a sample's file.
    file_finders = [files_of(saved[path]) if path in saved else folder_at[path.resolve()].file_of for path in paths]
    return pairs_of_table(table, paths, file_finders)


def _with_image_pairs(pairs: Pairs, paths: Sequence[Path], request: Request) -> Pairs:
    """Add the pairs of images to the `pairs` of clips, if the base's folder has both kinds.

    An inference engine's tests keep the references of image and video models together, whereas a suite reads only one
    kind. If the images cannot be paired, each of the base's images is reported without a partner.
    """
    image_names = _images_beside_clips(paths, pairs)
    if not image_names:
        return pairs
    base, student = paths
    try:
        images = _pair_by_name(paths, {}, replace(request, suite=DIVERSITY), has_paired_videos=True)  # reads images
    except UserError as error:
        without_partner = [Pair(name, base / name, None) for name in image_names]
        images = Pairs(without_partner, notes=[str(error)] if has_images(student) else [])
    return Pairs(pairs.pairs + images.pairs, pairs.caveats + images.caveats, pairs.notes + images.notes)


def _images_beside_clips(paths: Sequence[Path], clips: Pairs) -> list[str]:
    """Return the names of the images that the base's folder has beside its videos.

    An image that is named like a clip is that clip's preview, and is left out. The list is empty if pdmd generated the
    folder, or if its clips are folders of frames.
    """
    base = paths[0]
    has_frame_folders = any(pair.reference.is_dir() for pair in clips.pairs)
    if read_record(base) or has_frame_folders or not (has_videos(base) and has_images(base)):
        return []
    clip_stems = {pair.reference.stem for pair in clips.pairs}
    images = media_files(base, images=True, others=paths).files
    previews = previews_among([base / file for file in images], video_files(base, paths))
    return [str(file) for file in images if file.stem not in clip_stems and base / file not in previews]
