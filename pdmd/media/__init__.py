"""Reads video and image files as arrays, and writes arrays as files. README.md has the map."""

from pdmd.media.kinds import VIDEOS, Kind, frame_files, is_named_as_frame, kind_of, path_inside
from pdmd.media.reading import STILL_CLIPS, Clip, Frames, Size, Video, read_through, read_video
from pdmd.media.video_file import opened_video
from pdmd.media.writing import (
    CODEC,
    LOSSLESS,
    Codec,
    as_fraction,
    codec_record,
    contact_sheet,
    image_grid,
    write_png,
    write_video,
)
