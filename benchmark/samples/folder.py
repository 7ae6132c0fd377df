"""Reads a folder of samples once for a whole command, and answers every question about what it holds.

`pdmd bench` and `pdmd compare` call `read_folders` first, and hand the Folders on. Later steps ask them which benchmark
suite fits, and which files are samples:

    folders = read_folders([base, student])
    folders[base].has_clips                    # so the suite is motion
    folders[base].inventory("clip").summary()  # "24 clips; left out 24 previews"

An "inventory" says of each file whether it is a sample or is left out, and why. A "manifest" is a file that lists a
folder's samples. A "preview" is an image with the name of a video, such as cat.png beside cat.mp4. The "base" is the
model that a student is compared with, given as a folder or as the stored result of an earlier measurement.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.console.terminal import log
from pdmd.media import is_named_as_frame
from pdmd.teachers.sources.run_layout import names_checkpoint

from ..suites import DIVERSITY, Suite, for_clips_only
from .clips_and_images import (
    count_clips,
    folders_of_frames,
    has_videos_of_seeds,
    inventory_of_clips,
    inventory_of_images,
    previews_among,
    videos_beside_shared_frames,
)
from .inventory import UNLISTED_IMAGE, UNREAD_VIDEO, Inventory, SampleKind
from .listing import TOP, Directory, list_folder
from .manifest import MANIFEST_FILE, Sample, is_foreign
from .recorded import (
    Manifests,
    check_lists_all,
    inventory_by_manifest,
    knows_only_by_name,
    manifests_above,
    read_manifests,
)
from .sample_folder import read_record

MODEL_FILES = ("model_index.json", "student.json", "metrics.jsonl")  # files that show a pipeline, a student or a run


def read_folders(
    paths: Sequence[Path], stored_samples: Sequence[Sample] = (), keeps_previews: bool = False
) -> dict[Path, Folder]:
    """Return a Folder for each path. A folder that is named twice is read once.

    Files that can be read in two ways are read like the base's. The base is a stored result with the
    `stored_samples`, or else the first path. `keeps_previews` is the option --images.
    """
    folders: dict[Path, Folder] = {}  # by resolved path
    for path in paths:
        base = None if stored_samples else next(iter(folders.values()), None)
        folders.setdefault(path.resolve(), Folder(path, paths, base, stored_samples, keeps_previews, folders.values()))
    return {path: folders[path.resolve()] for path in paths}


@dataclass(frozen=True, eq=False)
class Folder:
    """A folder of samples. It is read when it is first asked something, and never again.

    others          the folders that are measured too. If one lies inside this folder, its files are skipped
    base            the base, if that is a folder too
    stored_samples  the base's samples, if the base is a stored result
    keeps_previews  whether an image is a sample even if a video has its name
    all_folders     all Folders of the command, including this one
    """

    path: Path
    others: Collection[Path] = ()
    base: Folder | None = None
    stored_samples: Sequence[Sample] = ()
    keeps_previews: bool = False
    all_folders: Collection[Folder] = field(default=(), repr=False)

    def inventory(self, kind: SampleKind) -> Inventory:
        """Return what each file is, for a suite that reads this kind of samples. The folder's manifest decides that,
        and without a manifest the files themselves do.

        Raises UserError if there is no such folder or no such sample, and for a damaged or incomplete manifest.
        """
        if not self.path.is_dir():
            raise UserError(f"{self.path}: there is no such folder")
        if not self.manifests:
            return self.with_any_sample(self._by_files(kind))
        inventory = inventory_by_manifest(self.listing, self.manifests, kind)
        if inventory.leaves_out(UNREAD_VIDEO, UNLISTED_IMAGE):
            check_lists_all(self.manifests, inventory, self._by_files(kind))
        return inventory

    def _by_files(self, kind: SampleKind) -> Inventory:
        return self.clips if kind == "clip" else self.images

    @cached_property
    def listing(self) -> Directory:
        return list_folder(self.path, self.others)

    @cached_property
    def clips(self) -> Inventory:
        """Return the inventory of the clips by the files alone, whatever a manifest says. It may have no samples."""
        return inventory_of_clips(self.listing, self._base_files("clip"))

    @cached_property
    def images(self) -> Inventory:
        """Return the inventory of the images, as `clips` does for the clips."""
        base_files = self._base_files("image") if self.listing.videos else ()  # only previews are in doubt
        return inventory_of_images(self.listing, base_files, self.keeps_previews)

    def _base_files(self, kind: SampleKind) -> frozenset[str]:
        """Return the names of the base's samples, which decide how an ambiguous file of this folder is read."""
        if self.base:
            return frozenset(self.base._by_files(kind).files)
        if self.stored_samples:
            # A source's frames are no clip, even if the stored base lists them. Read like that, any student would pass.
            sources = {name for name, folder in self.listing.all_subfolders.items() if has_videos_of_seeds(folder)}
            return frozenset(sample.file for sample in self.stored_samples) - sources
        if kind == "image":
            return frozenset()
        # This folder is the base. Its students can still show which of its files are samples.
        students = [folder.listing for folder in self.all_folders if folder is not self]
        return frozenset(videos_beside_shared_frames(self.listing, students))

    # What is recorded

    @cached_property
    def has_manifest(self) -> bool:
        """Return whether the folder lists its samples. Another tool's log may have the same name as a manifest."""
        manifest = self.path / MANIFEST_FILE
        return manifest.is_file() and not is_foreign(manifest)

    @cached_property
    def manifests(self) -> Manifests | None:
        return read_manifests(self.path) if self.has_manifest else None

    @cached_property
    def manifests_above(self) -> Manifests | None:
        """Return the manifests one folder up, if this folder is the media/ of a folder that pdmd wrote; else None.

        They have the prompts of this folder's samples. But a stored base that knows the same files only by their names
        could not be paired with these prompts. For such a base the result is None, so this folder is read by names too.
        """
        if knows_only_by_name(self.stored_samples, {file.name for file in self.listing.files}):
            return None
        return manifests_above(self.path)

    @property
    def base_prompts(self) -> dict[str, str]:
        """Return the texts of the base's prompts by id, as far as a result or a manifest has recorded them."""
        manifests = self.base and (self.base.manifests or self.base.manifests_above)
        return {sample.id: sample.prompt for sample in (manifests.samples if manifests else self.stored_samples)}

    @cached_property
    def record(self) -> dict[str, Any] | None:
        """Return the content of the folder's generation.json, if pdmd has made its samples."""
        return read_record(self.path)

    # What the choice of a suite asks

    @cached_property
    def has_clips(self) -> bool:
        """Return whether the folder clearly holds clips.

        Numbered images may also be separate samples. So a folder of frames only counts here if its images have "frame"
        in their names, or if it has several videos too.
        """
        top = self.listing
        files_in_frame_folders = set()
        for folder in self.frame_folders:
            if is_named_as_frame(folder.numbered_images[0].path) or count_clips(folder.videos) > 1:
                return True
            files_in_frame_folders.update(folder.files)
        if any(video not in files_in_frame_folders for video in top.videos):
            return True
        is_one_clip = self.clips.files == [TOP]  # the folder's own images are the frames of a single clip
        return is_one_clip and is_named_as_frame(top.numbered_images[0].path)

    @cached_property
    def frame_folders(self) -> list[Directory]:
        """Return the subfolders whose numbered images would be the frames of a clip, for a suite that reads clips."""
        return folders_of_frames(self.listing, self._base_files("clip"))

    @property
    def has_images(self) -> bool:
        return any(file.kind == "image" for file in self.listing.files)

    @cached_property
    def previews(self) -> set[str]:
        """Return the images that have the name of a video."""
        return {image.name for image in previews_among(self.listing.files, self.listing.videos)}

    @property
    def has_mostly_previews(self) -> bool:
        image_count = sum(file.kind == "image" for file in self.listing.files)
        return 2 * len(self.previews) > image_count

    # A folder without samples

    def with_any_sample(self, inventory: Inventory) -> Inventory:
        """Return the inventory as it is. If it has no sample, raise a UserError that says what the folder holds."""
        if inventory.samples:
            return inventory
        wanted, other_kind = ("image", "video") if inventory.kind == "image" else ("video", "image")
        names = [file.name for file in self.listing.files]
        if not set(MODEL_FILES).isdisjoint(names) or names_checkpoint(str(self.path)):
            raise UserError(f"{self.path} is a model, and has no {wanted}; measure it with pdmd bench --model")
        if results := [name.partition("/")[0] for name in names if name.partition("/")[2] == "result.json"]:
            advice = "name the folder of the samples"
            raise UserError(f"{self.path} has no {wanted}, only results such as {results[0]}; {advice}")
        why = ""
        if any(file.kind == other_kind and not file.problem for file in self.listing.files):
            remedy = "--suite motion, or --clips" if other_kind == "video" else "--suite diversity"
            why = f", only {other_kind}s: use {remedy}"
        elif any(self.path.glob(".*")):
            why = "; hidden files do not count"
        if reasons := inventory.stored_reasons():
            name, reason = next(iter(reasons.items()))
            rest = f", and {len(reasons) - 1} more are of no use either" if len(reasons) > 1 else ""
            why += f"; {name} {reason}{rest}"
        raise UserError(f"{self.path} has no {wanted}{why}")


def suite_for_folders(suite: Suite, folders: Collection[Folder]) -> Suite:
    """Return the suite to measure the folders with. That is usually `suite` itself.

    The diversity suite measures images by default. It is switched to clips if all folders have videos, and the images
    of some folder are mostly previews of these videos. Previews say nothing about diversity: those of an image-to-video
    model all show its input image. If the images really are the samples, the user can say so with --images.
    """
    if suite.name != DIVERSITY.name or suite.frames != 1:
        return suite
    in_doubt = [folder for folder in folders if not (folder.has_manifest or folder.keeps_previews)]
    with_previews = [folder for folder in in_doubt if folder.has_mostly_previews]
    if not with_previews or not all(folder.has_clips for folder in folders):
        return suite
    log(
        f"the images in {with_previews[0].path} are previews of its videos, so the videos are measured, as with "
        "--clips; to measure the images, add --images"
    )
    return for_clips_only(suite)
