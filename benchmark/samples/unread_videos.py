"""Makes sure that no video in another tool's folder is passed over in silence."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path

from pdmd.errors import listed, warn
from pdmd.io.files import readable_name
from pdmd.io.terminal import log

from ..suites import DIVERSITY, Suite, for_clips_only
from .folder_files import has_videos, image_files, previews_among, video_files
from .manifest import is_foreign
from .sample_folder import SampleFolder

MANIFEST_FILE = "manifest.jsonl"


def suite_for_folders(suite: Suite, folders: Sequence[Path]) -> Suite:
    """Return the diversity suite for clips if all folders have videos, and the images of some folder are mostly their
    previews. In any other case, return `suite`.

    Previews say nothing about diversity: all those of an image-to-video model show the input image.
    """
    if suite.name != DIVERSITY.name or suite.frames != 1:
        return suite
    without_manifest = [folder for folder in folders if not has_manifest(folder)]
    with_previews = [folder for folder in without_manifest if _has_mostly_previews(folder)]
    if not with_previews or not all(map(has_videos, folders)):
        return suite
    log(f"the images in {with_previews[0]} are previews of its videos, so the videos are measured, as with --clips")
    return for_clips_only(suite)


def has_manifest(folder: Path) -> bool:
    """Return whether a folder lists its samples, so that the names of its files do not matter."""
    return (folder / MANIFEST_FILE).is_file() and not is_foreign(folder / MANIFEST_FILE)


def _has_mostly_previews(folder: Path) -> bool:
    videos = video_files(folder)
    if not videos:
        return False
    images = image_files(folder)
    return 2 * len(previews_among(images, videos)) > len(images)


def warn_of_unread_videos(media: SampleFolder, suite: Suite, others: Collection[Path], limit: int | None) -> None:
    """Warn of the videos in a folder that are neither among its samples, nor left out with a reason.

    `others` are the folders that are measured too, and `limit` is the value of --limit.
    """
    is_generated = "made_by" in media.record.get("model", {})  # its manifest lists what was last asked for
    reads_images = suite.frames == 1
    if is_generated or (limit and not reads_images):
        return
    known = {Path(file) for file in [*(sample.file for sample in media.samples), *media.left_out]}
    names = [readable_name(video.relative_to(media.path).as_posix()) for video in video_files(media.path, others)]
    unread = [name for name in names if Path(name) not in known]
    if not unread:
        return
    if has_manifest(media.path):
        reason = f"its {MANIFEST_FILE} does not list them; add them there, or move them out"
    elif reads_images:
        reason = f"suite {suite.name} reads images; for the videos, use --suite diversity --clips or --suite motion"
    else:
        reason = "the numbered images beside them count as the clips' frames; to measure the videos, move these out"
    warn(f"{media.path} has videos that are not measured ({listed(unread)}), because {reason}")
