"""Results that once depended on a library's version in silence. `nox -s lowest` runs them with the old versions."""

import av
import numpy as np
import pytest
import torch

from pdmd.media import read_video
from pdmd.sample import load_model
from pdmd.teachers import load_teacher
from pdmd.teachers.interface import Compute

#: FFmpeg's number of each matrix, and the weights of red and blue in its luma.
MATRICES = {"BT.709": (1, 0.2126, 0.0722), "BT.601": (6, 0.299, 0.114), "BT.2020": (9, 0.2627, 0.0593)}
LIMITED, FULL = 1, 2  # FFmpeg's numbers of the ranges
GREEN = (60, 170, 50)


def green_in_yuv(matrix: str, colour_range: int) -> list[float]:
    """By the standards' equations, in 8 bits."""
    _, of_red, of_blue = MATRICES[matrix]
    red, green, blue = np.array(GREEN) / 255
    luma = of_red * red + (1 - of_red - of_blue) * green + of_blue * blue
    chroma = (blue - luma) / (2 - 2 * of_blue), (red - luma) / (2 - 2 * of_red)
    black, luma_scale, chroma_scale = (0, 255, 255) if colour_range == FULL else (16, 219, 224)
    return [black + luma_scale * luma, *(128 + chroma_scale * value for value in chroma)]


@pytest.mark.parametrize("matrix", MATRICES)
@pytest.mark.parametrize("colour_range", [LIMITED, FULL])
@pytest.mark.parametrize(
    ("codec", "layout"), [("libx264", "yuv420p"), ("libx264", "yuv444p10le"), ("ffv1", "yuv420p"), ("ffv1", "yuva420p")]
)
def test_a_clip_has_the_colours_that_it_states(tmp_path, matrix, colour_range, codec, layout) -> None:
    """PyAV before 17 reads every clip as BT.601 unless it is told otherwise."""
    frame = av.VideoFrame(64, 64, layout)
    scale, dtype = (4, np.uint16) if "10" in layout else (1, np.uint8)
    for plane, value in zip(frame.planes, [*green_in_yuv(matrix, colour_range), 255], strict=False):
        plane.update(np.full(plane.buffer_size // dtype().itemsize, round(scale * value), dtype))
    with av.open(str(tmp_path / "green.mkv"), "w") as file:
        stream = file.add_stream(codec, rate=8, width=64, height=64, pix_fmt=layout)
        for stating in stream.codec_context, frame:
            stating.colorspace, stating.color_range = MATRICES[matrix][0], colour_range
        file.mux([*stream.encode(frame), *stream.encode()])
    pixels = read_video(tmp_path / "green.mkv").frames
    assert pixels.mean(axis=(0, 1, 2)) == pytest.approx(GREEN, abs=3)


def test_bfloat16_reaches_the_weights(wan_folder) -> None:
    """A pipeline of diffusers before 0.40 ignores `dtype`, and loads in float32."""
    teacher = load_teacher("sprites", compute=Compute("bfloat16"))
    called = load_model(str(wan_folder), compute=Compute("bfloat16"))
    for pipeline in teacher.pipeline, called.pipeline:
        assert pipeline.transformer.blocks[0].attn1.to_q.weight.dtype == torch.bfloat16
        assert pipeline.vae.dtype == torch.float32
