"""Video and image files as arrays, and back.

reading.py      a clip or image of any kind as frames; start here
writing.py      videos, PNG files and contact sheets
sample_file.py  an image or a clip in the format of its name, without loss
compression.py  the loss of a file, applied to other frames
kinds.py        what a path holds, and whether it may be opened
video_file.py   decoding by FFmpeg
image_file.py   decoding by Pillow, also of animations
array_file.py   .npy files
picture.py      limits of size, and conversion of colours to sRGB
timing.py       resampling to a constant frame rate
pixels.py       tensors, arrays, PIL images and the outputs of pipelines as pixels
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
