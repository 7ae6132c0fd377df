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
    """Compare two folders of videos or images, or saved results. `print` shows the answer in words; `verdict` is
    "passed", "undecided" or "failed". Without `same_noise`, the seeds may differ. Folders of images whose names have
    nothing in common are compared as sets, and the verdict is "undecided".

    `settings` are fields of `pdmd.benchmark.run.Request`, such as device="cuda", fetch=True or out="results/".
    """
    from .compare.judge.comparison import Comparison
    from .compare.render.comparison_page import shown
    from .pairs_or_sets import as_pairs_or_sets

    comparison = as_pairs_or_sets(Path(base), Path(student), Path(gates) if gates else None, same_noise, **settings)
    return shown(comparison) if isinstance(comparison, Comparison) else comparison


def results(folder: Folder, **settings: Any) -> DataFrame:
    """Every sample's numbers as a pandas DataFrame: a row per sample, with its prompt, seed, file and each metric.

    `folder` is a result, a folder that has some at any depth (then `result` says which one a row is from), or a folder
    of videos or images, which is measured first with `settings` as in `compare`. Raises UserError if there is nothing.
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
    """The mean length of RAFT's optical flow over a clip, in pixels a frame. More is more motion.

    `weights` is a file; without it, the cached weights are used, which `fetch` downloads if they are missing. Raises
    UserError if there are no weights, and for a single frame.
    """
    from .scores.flow_pass import mean_flow

    estimator = _last("raft")(device, weights, fetch)
    return _watched(clip, lambda frames, _: mean_flow(frames, estimator))


def optical_flow_dis(clip: Clip) -> float:
    """`optical_flow` by OpenCV's DIS, which needs no weights. The two are not comparable."""
    from .features.dis import Dis
    from .scores.flow_pass import mean_flow

    return _watched(clip, lambda frames, _: mean_flow(frames, Dis()))


def dynamic_degree(
    clip: Clip, fps: float | None = None, device: str = "cpu", weights: Folder | None = None, fetch: bool = False
) -> bool:
    """Whether VBench calls a clip dynamic. `fps` is needed for an array. Raises UserError like `optical_flow`."""
    from pdmd.media import as_fraction

    from .scores.flow_pass import dynamic_verdict

    def measure(frames: Frames, stated: Fraction | None) -> bool:
        if (rate := as_fraction(fps) if fps else stated) is None:
            raise UserError("dynamic_degree: the clip has no frame rate; pass fps=")
        estimator = _last("raft")(device, weights, fetch)
        return dynamic_verdict(frames, rate, estimator).dynamic

    return _watched(clip, measure)


def dinov3_similarity(
    images: Sequence[Clip], device: str = "cpu", weights: Folder | None = None, fetch: bool = False
) -> float:
    """The mean cosine similarity of all pairs of images, by DINOv3. Less is more diverse.

    `weights` and `fetch` as in `optical_flow`. Raises UserError if there are no weights or the images differ in size.
    """
    from .metrics.common.inputs import SeedsView
    from .metrics.dinov3_similarity import dinov3_similarity

    pixels = _stacked("dinov3_similarity", images)
    return _checked(dinov3_similarity, SeedsView("", pixels, _last("dinov3")(device, weights, fetch)))


def lpips(images: Sequence[Clip], device: str = "cpu", weights: Folder | None = None, fetch: bool = False) -> float:
    """The mean LPIPS distance of all pairs of images. More is more diverse. Otherwise like `dinov3_similarity`."""
    from .metrics.common.inputs import SeedsView
    from .metrics.lpips import lpips

    pixels = _stacked("lpips", images)
    return _checked(lpips, SeedsView("", pixels, _last("lpips_trunk")(device, weights, fetch)))


def prompt_match(
    clip: Clip,
    prompt: str,
    fps: float | None = None,
    device: str = "cpu",
    weights: Folder | None = None,
    fetch: bool = False,
) -> float:
    """How likely a vision-language model says that a clip or image shows the prompt, from 0 to 1.

    `fps` is for an array of frames. `weights` is a folder. Otherwise like `optical_flow`.
    """
    network = _last("qwen_vl")(device, weights, fetch)
    return _watched(clip, lambda frames, stated: network.shows(prompt, frames, fps or stated))


def _stacked(metric: str, images: Sequence[Clip]) -> np.ndarray:
    """The images' pixels, uint8 (n, H, W, 3)."""
    import numpy as np

    pixels = [_watched(image, lambda frames, _: next(iter(frames))) for image in images]
    if len(pixels) < 2 or len({image.shape for image in pixels}) > 1:
        raise UserError(f"{metric} needs two or more images of one size")
    return np.stack(pixels)


def _watched(clip: Clip, measure: Callable[[Frames, Fraction | None], T]) -> T:
    """What `measure` makes of a clip's frames and its frame rate. An image is a single frame. A file is read
    meanwhile."""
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
        raise UserError(str(error)) from None


def free_networks() -> None:
    """Free the memory of the networks. Until then the last ones stay loaded for the next call."""
    _last.cache_clear()
    if torch := sys.modules.get("torch"):
        torch.cuda.empty_cache()


@cache
def _last(name: str) -> Callable[[str, Folder | None, bool], Any]:
    """Loads a network of this name (features/weights.py), and keeps the last one in memory."""
    return lru_cache(maxsize=1)(partial(_load, name))


def _load(name: str, device: str, path: Folder | None, fetch: bool) -> Any:
    from .features import load, weights

    if network := load(name, {name: Path(path)} if path else {}, device, fetch):
        return network
    raise UserError(f"{weights.absence(name)}; give weights=FILE, or download them with fetch=True")
