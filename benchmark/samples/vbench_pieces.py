"""Recognises the videos that VBench-Long leaves beside the clips that it has measured. They are no samples.

VBench-Long cuts each long clip into pieces of a few seconds, and saves them in the clips' own folder. For fox.mp4, its
package vbench2_beta_long writes these files:

    split_clip/fox/fox_000.mp4                              the pieces, or fox_full.mp4 if the clip is short
    split_scene/fox/fox-Scene-0.mp4                         on request, the scenes, which are then cut in its place
    subject_consistency_cat_firstframes_videos/fox.mp4      the pieces' first frames; also for background_consistency
    temporal_filtered_cilps/filtered_videos/fox-0.mp4       on request, copies of what stands still
"""

import re

from .inventory import PIECE, LeftOut
from .listing import Directory, File

#: The paths above, from the folder of the clips. The group "clip" names the clip that a file comes from.
LAYOUT = [
    re.compile(r"split_clip/(?P<whole>(?P<clip>[^/]+?)(-Scene-\d+)?)/(?P=whole)_(\d{3,}|full)\.mp4"),
    re.compile(r"split_scene/(?P<clip>[^/]+)/(?P=clip)-Scene-\d+\.mp4"),
    re.compile(r"(subject|background)_consistency_cat_firstframes_videos/(?P<clip>[^/]+?)(-Scene-\d+)?\.mp4"),
    re.compile(r"temporal_filtered_cilps/filtered_videos/(?P<clip>.+)\.mp4"),  # VBench's own spelling
]


def vbench_pieces(directory: Directory) -> dict[File, LeftOut]:
    """Return the videos that VBench-Long has left in a folder, or in any of its subfolders."""
    pieces: dict[File, LeftOut] = {}
    for subfolder in directory.subfolders:
        pieces |= vbench_pieces(subfolder)
    return pieces | _pieces_of_clips_in(directory)


def _pieces_of_clips_in(directory: Directory) -> dict[File, LeftOut]:
    """Return the files that have VBench-Long's layout, provided that the clip of any of them lies directly in this
    folder. If somebody has kept only the pieces, they are the samples."""
    clip_names = set()
    for entry in directory.entries:
        if isinstance(entry, File):
            clip_names |= {entry.path.stem, entry.path.name}  # VBench-Long removes no ending but .mp4

    pieces = {}
    has_any_clip = False
    for subfolder in directory.subfolders:
        for file in subfolder.files:
            path = subfolder.path.name + file.name.removeprefix(subfolder.name)
            for pattern in LAYOUT:
                if match := pattern.fullmatch(path):
                    pieces[file] = LeftOut(file.name, PIECE, "VBench-Long has cut these from the clips", subfolder.name)
                    has_any_clip |= match["clip"] in clip_names
    return pieces if has_any_clip else {}
