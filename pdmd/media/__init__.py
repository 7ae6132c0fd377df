"""Video and image files as arrays, and back."""

from pdmd.media.kinds import VIDEOS, Kind, frame_files, kind_of, only_pointer, path_inside, says_frames
from pdmd.media.reading import STILL_CLIPS, Clip, Frames, Video, read_through, read_video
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
