"""Reads video and image files as arrays, and writes arrays as files. Start at reading.py.

reading.py      reads a clip or an image of any kind as frames
writing.py      writes videos and PNG files, and makes contact sheets
sample_file.py  writes an image or a clip in the format that its name asks for, without loss if possible
compression.py  gives other frames the same loss as a compressed file
kinds.py        tells what a path holds, and whether it may be opened
video_file.py   decodes videos with FFmpeg
image_file.py   decodes images and animations with Pillow
array_file.py   reads and writes .npy files
picture.py      limits the size of pictures, and converts their colours to sRGB
timing.py       resamples a clip to a constant frame rate
pixels.py       turns tensors, arrays, PIL images and the outputs of pipelines into pixels
"""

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
