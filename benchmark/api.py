"""The benchmark in Python, as `import pdmd` offers it: one function compares two folders, one computes each metric.

    pdmd.compare("base/", "student/")           # did the student lose motion or diversity?
    pdmd.results("student/")                    # every sample's numbers, as a pandas DataFrame
    pdmd.optical_flow("clip.mp4")
    pdmd.lpips(["cat_0.png", "cat_1.png"])

Clips and images are paths, or arrays of uint8 RGB: a clip (frames, height, width, 3), an image (height, width, 3).
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import cache, lru_cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from pdmd.errors import UserError

if TYPE_CHECKING:
    from fractions import Fraction

    import numpy as np
    from pandas import DataFrame

    from pdmd.media import Frames

    from .compare.judge.comparison import Comparison
    from .sets.result import SetComparison

    Folder = str | Path  # or file
    Clip = str | Path | np.ndarray

T = TypeVar("T")


def compare(
    base: Folder, student: Folder, gates: Folder | None = None, same_noise: bool = True, **settings: Any
) -> Comparison | SetComparison:
    """Compare two folders of videos or images, or two saved results.

    Printing the comparison shows the answer in words, and its `verdict` is "passed", "undecided" or "failed". With
    `same_noise=False`, the two models may have used different seeds. Folders of images whose names have nothing in
    common are compared as sets, and the verdict is "undecided".

    `settings` are fields of `pdmd.benchmark.run.Request`, such as device="cuda", fetch=True or out="results/".
    """
    from .compare.judge.comparison import Comparison
    from .compare.render.comparison_page import shown
    from .pairs_or_sets import as_pairs_or_sets

    comparison = as_pairs_or_sets(Path(base), Path(student), Path(gates) if gates else None, same_noise, **settings)
    return shown(comparison) if isinstance(comparison, Comparison) else comparison


def results(folder: Folder, **settings: Any) -> DataFrame:
    """Every sample's numbers as a pandas DataFrame: a row per sample, with its prompt, seed, file and each metric.

    `folder` is a result, or a folder with results at any depth; the column `result` then says which result a row is
    from. A folder of videos or images is measured first, with `settings` such as device="cuda" or fetch=True. Raises
    UserError if the folder has neither results nor samples.
    """
    from .results.saved import saved_in
    from .results.values import sample_frame

    path = Path(folder)
    saved = saved_in(path)
    if not saved:
        from .compare.measure import measure
        from .compare.pair.sides import pair

        saved = measure(pair([path], **settings))
    return sample_frame(saved, path)


def optical_flow(clip: Clip, device: str = "cpu", weights: Folder | None = None, fetch: bool = False) -> float:
    """The mean length of RAFT's optical flow over a clip, in pixels a frame. Higher means more motion.

    `weights` is a file; by default the cached weights are used, and `fetch` downloads them if they are missing. Raises
    UserError if there are no weights, or if the clip has a single frame.
    """
    from .scores.flow_pass import mean_flow

    estimator = _cached_loader("raft")(device, weights, fetch)
    return _measure_clip(clip, lambda frames, _: mean_flow(frames, estimator))


def optical_flow_dis(clip: Clip) -> float:
    """The mean length of the optical flow by OpenCV's DIS, in pixels a frame. DIS needs no weights, and its values are
    not comparable with RAFT's."""
    from .features.dis import Dis
    from .scores.flow_pass import mean_flow

    return _measure_clip(clip, lambda frames, _: mean_flow(frames, Dis()))


def dynamic_degree(
    clip: Clip, fps: float | None = None, device: str = "cpu", weights: Folder | None = None, fetch: bool = False
) -> bool:
    """Whether a clip is dynamic by VBench's rule. An array of frames needs `fps`.

    `weights` is RAFT's file; by default the cached weights are used, and `fetch` downloads them if they are missing.
    Raises UserError if there are no weights, or if the frame rate is unknown.
    """
    from pdmd.media import as_fraction

    from .scores.flow_pass import dynamic_verdict

    def measure(frames: Frames, file_fps: Fraction | None) -> bool:
        frame_rate = as_fraction(fps) if fps else file_fps
        if frame_rate is None:
            raise UserError("dynamic_degree: the clip has no frame rate; pass fps=")
        estimator = _cached_loader("raft")(device, weights, fetch)
        return dynamic_verdict(frames, frame_rate, estimator).dynamic

    return _measure_clip(clip, measure)


def dinov3_similarity(
    images: Sequence[Clip], device: str = "cpu", weights: Folder | None = None, fetch: bool = False
) -> float:
    """The mean cosine similarity of DINOv3's embeddings over all pairs of images. Lower means more diverse.

    `weights` is a file or folder; by default the cached weights are used, and `fetch` downloads them if they are
    missing. Raises UserError if there are no weights, or if the images differ in size.
    """
    from .metrics.common.inputs import SeedsView
    from .metrics.dinov3_similarity import dinov3_similarity

    pixels = _stacked("dinov3_similarity", images)
    return _checked(dinov3_similarity, SeedsView("", pixels, _cached_loader("dinov3")(device, weights, fetch)))


def lpips(images: Sequence[Clip], device: str = "cpu", weights: Folder | None = None, fetch: bool = False) -> float:
    """The mean LPIPS distance over all pairs of images. Higher means more diverse.

    `weights` is the file of AlexNet or VGG-16; by default the cached AlexNet is used, and `fetch` downloads it if it is
    missing. Raises UserError if there are no weights, or if the images differ in size.
    """
    from .metrics.common.inputs import SeedsView
    from .metrics.lpips import lpips

    pixels = _stacked("lpips", images)
    return _checked(lpips, SeedsView("", pixels, _cached_loader("lpips_trunk")(device, weights, fetch)))


def prompt_match(
    clip: Clip,
    prompt: str,
    fps: float | None = None,
    device: str = "cpu",
    weights: Folder | None = None,
    fetch: bool = False,
) -> float:
    """The probability, from 0 to 1, with which a vision-language model says that a clip or image shows the prompt.

    `fps` is the frame rate of an array of frames. `weights` is the model's folder; by default the cached model is used,
    and `fetch` downloads it if it is missing. Raises UserError if there are no weights.
    """
    network = _cached_loader("qwen_vl")(device, weights, fetch)
    return _measure_clip(clip, lambda frames, file_fps: network.shows(prompt, frames, fps or file_fps))


def _stacked(metric: str, images: Sequence[Clip]) -> np.ndarray:
    """The images' pixels, uint8 (n, H, W, 3)."""
    import numpy as np

    pixels = [_measure_clip(image, lambda frames, _: next(iter(frames))) for image in images]
    if len(pixels) < 2 or len({image.shape for image in pixels}) > 1:
        raise UserError(f"{metric} needs two or more images of one size")
    return np.stack(pixels)


def _measure_clip(clip: Clip, measure: Callable[[Frames, Fraction | None], T]) -> T:
    """Call `measure` with a clip's frames and frame rate. An image is a single frame, and a file is decoded while it is
    measured."""
    import numpy as np

    from pdmd.media import read_through

    if not isinstance(clip, np.ndarray):
        return read_through(Path(clip), lambda video: _checked(measure, video, video.fps))
    if clip.dtype != np.uint8 or clip.ndim not in (3, 4) or clip.shape[-1] != 3 or 0 in clip.shape:
        raise UserError(f"an array of pixels is uint8 (..., height, width, 3), not {clip.dtype} {clip.shape}")
    return _checked(measure, clip if clip.ndim == 4 else clip[None], None)


def _checked(measure: Callable[..., T], *arguments: object) -> T:
    """The measured value. A ValueError becomes a UserError."""
    try:
        return measure(*arguments)
    except ValueError as error:
        raise UserError(str(error)) from error


def free_networks() -> None:
    """Free the memory of the networks, which otherwise stay loaded for the next call."""
    _cached_loader.cache_clear()
    if torch := sys.modules.get("torch"):
        torch.cuda.empty_cache()


@cache
def _cached_loader(name: str) -> Callable[[str, Folder | None, bool], Any]:
    """A function that loads the network of this name (features/weights.py) and caches the last one that it loaded."""
    return lru_cache(maxsize=1)(partial(_load, name))


def _load(name: str, device: str, path: Folder | None, fetch: bool) -> Any:
    from .features import load, weights

    if network := load(name, {name: Path(path)} if path else {}, device, fetch):
        return network
    raise UserError(f"{weights.absence(name)}; give weights=FILE, or download them with fetch=True")
