"""The benchmark in Python, as `import pdmd` offers it: one function compares two folders, one computes each metric.

    pdmd.compare("base/", "student/")           # did the student lose motion or diversity?
    pdmd.results("student/")                    # every sample's numbers, as a pandas DataFrame
    pdmd.assert_same_sample(frames, "reference.mp4")
    pdmd.optical_flow("clip.mp4")
    pdmd.lpips(["cat_0.png", "cat_1.png"])
    pdmd.lpips(pipeline("a cat", num_images_per_prompt=8).images)

A clip or image is a file, a tensor, an array, a PIL image, a list of frames, or a pipeline's output. Floats run from 0
to 1. docs/api.md#single-metrics lists the layouts.

Each function runs in `ordinary_modes`, which resets torch's modes, such as autocast, to those of a new process. The
caller's autocast would otherwise change the values. Afterwards the caller's modes and random state are restored. Some
libraries draw random numbers when they are imported, so the imports are inside the functions too. In the same way,
`restoring_bars` turns Hugging Face's progress bars on again if pdmd has turned them off.
"""

from __future__ import annotations  # or inspect.signature would fail on the types that are imported late

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import fields
from functools import cache, lru_cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, check_number
from pdmd.io.arguments import as_device, as_flag, as_float, as_path, as_text, optional
from pdmd.io.libraries.requirements import require
from pdmd.io.modes import ordinary_modes, restoring_bars

from .running.settings import checked, converted

if TYPE_CHECKING:
    from fractions import Fraction

    from pandas import DataFrame

    from pdmd.media import Frames

    from .judging.comparison import Comparison
    from .same_seed.result import SameSeedComparison
    from .unpaired.result import SetComparison

    Folder = str | Path  # the path of a folder or a file
    Clip = Any  # a clip or an image, in one of the forms above

#: `compare` and `results` take most fields of a Request, which describes a benchmark run, as keyword arguments. Both
#: also take these, which say how the folders are measured.
FOLDER_SETTINGS = ("suite", "clips", "most_must_pair")
#: The fields of a Request that a caller cannot set.
INTERNAL_SETTINGS = (
    *("models", "media", "reports", "needed", "gated", "same_seed", "stored_base", "gates", "until_decided"),
    *("flow_chooser", "guesses_base", "prefers_earlier_batch_size", "folders"),
)
#: The further settings that only a comparison has.
COMPARISON_SETTINGS = (
    *("as_sets", "downscale", "needs_pairs", "ballots", "allow_swapped"),
    *("same_seed", "tolerance", "allow"),
)


@ordinary_modes()
def compare(
    base: Folder, student: Folder, gates: Folder | None = None, same_noise: bool = True, **settings: Any
) -> Comparison | SetComparison | SameSeedComparison:
    """Judge whether a student is worse than its base, and return the comparison.

    This is `pdmd compare` as a function. The comparison's `verdict` is "passed", "undecided" or "failed", and printing
    the comparison explains the verdict. For example:

        comparison = pdmd.compare("base/", "student/")
        assert comparison.passed, comparison

    Samples are usually paired by prompt. Two folders of images whose names have nothing in common are compared as whole
    sets instead. No gate judges sets, so they fail for damaged files or for an artefact in nearly all images, and are
    undecided otherwise. Two single files are checked as by `assert_same_sample`.

    Args:
        base: What the student is judged against: a folder of videos or images, or a result of `pdmd.bench`.
        student: The folder or the result of the model to judge.
        gates: A TOML file of gates, which limit the loss in each metric. The default is the suite's gates.
        same_noise: Whether both models must have used the same seeds.
        **settings: Options of the command, such as `device="cuda"`, `fetch=True` or `out="results/"`. `downscale=True`
            compares samples of different sizes at the smaller size. `same_seed=True` checks every pair as
            `assert_same_sample` does, with `tolerance` and `allow`. `metrics=[...]` adds your metrics, each as a
            function, a MetricSpec or the text "FILE.py:NAME". docs/api.md lists all settings.

    Raises UserError if the two sides cannot be compared.
    """
    from .compare.ignored import NO_FILES, warn_of_settings
    from .compare.pairs_or_sets import choose_kind_and_compare
    from .judging.comparison import Comparison
    from .render.page.notebook import with_notebook_view

    sides = as_path("base", base), as_path("student", student)
    gates_file = optional(as_path, "gates", gates)  # ignored below if `gates` is "", which means no file
    same_noise = as_flag("same_noise", same_noise)
    settings = _settings("pdmd.compare", settings, COMPARISON_SETTINGS)
    with restoring_bars():
        comparison = choose_kind_and_compare(*sides, gates_file if gates else None, same_noise=same_noise, **settings)
        if isinstance(comparison, Comparison):
            return with_notebook_view(comparison)
    warn_of_settings(settings, NO_FILES)
    return comparison


def assert_same_sample(
    new: Clip,
    reference: Clip,
    *,
    tolerance: float = 1.0,
    allow: Iterable[str] = (),
    min_psnr: float | None = None,
    min_ssim: float | None = None,
    batch: bool | None = None,
    picture: str | Path | None = None,
) -> None:
    """Assert that a new sample still matches its reference from the same seed, apart from harmless drift. For example:

        pdmd.assert_same_sample(generate("a rabbit", seed=0), "references/rabbit.mp4")

    To write missing references and replace failing references, set PDMD_UPDATE_REFERENCES=1 in the environment.

    Args:
        new: The image, clip or batch to check: a file, a tensor, an array, PIL images or a pipeline's output.
        reference: What it should look like, in any of the same forms.
        tolerance: A factor for all of pdmd's limits. For example, 2 allows twice the difference.
        allow: The kinds of difference that may pass, such as `["blur"]`.
        min_psnr: A further limit: the lowest PSNR that passes, in dB.
        min_ssim: A further limit: the lowest SSIM that passes.
        batch: Whether several images are a batch, and not the frames of a clip. By default pdmd guesses.
        picture: Where a failure saves its picture of the difference: a .png file, or a folder. The default is the
            folder in the environment variable PDMD_FAILURES, or else a temporary folder.

    Raises AssertionError if the samples differ. The message says what is wrong, and names two saved files: the new
    sample and the picture. Raises UserError if a sample cannot be read, or if a reference is missing.
    """
    __tracebackhide__ = True  # pytest then points at the caller's line
    limits = converted({"tolerance": tolerance, "allow": allow, "min_psnr": min_psnr, "min_ssim": min_ssim})
    with ordinary_modes(), _measuring("assert_same_sample"):
        from .same_seed.assertion import failure_of, rule_of

        failure = failure_of(new, reference, rule_of(**limits), picture, optional(as_flag, "batch", batch))
    if failure:
        raise AssertionError(failure)


@ordinary_modes()
def results(folder: Folder, **settings: Any) -> DataFrame:
    """Return a pandas DataFrame with a row for each sample: its prompt, seed, file and each metric. For example:

        samples = pdmd.results("bench/motion")
        print(samples.groupby("result")["sharpness"].mean())

    A metric of a whole prompt, such as `lpips`, is repeated in the rows of that prompt's samples.

    Args:
        folder: A result, or a folder with results at any depth. The column `result` then says which result a row is
            from. It can also be a folder of videos or images, which is measured first.
        **settings: How to measure such a folder, such as `device="cuda"` or `fetch=True`.

    Raises UserError if the folder has neither results nor samples.
    """
    from .results.saved import saved_in
    from .results.values import sample_frame

    path = as_path("folder", folder)
    settings = _settings("pdmd.results", settings, ("gates", "same_noise"))
    result_files = saved_in(path)
    if not result_files:
        result_files = _measure_folder(path, settings)
    elif settings:
        from .compare.by_prompt import checked_metrics
        from .compare.ignored import warn_for_results

        if settings.get("metrics"):  # a saved result is not measured again, so it must already have the user's metrics
            checked_metrics(settings["metrics"], *result_files)
        warn_for_results(result_files, settings)
    return sample_frame(result_files, path)


def _measure_folder(folder: Path, settings: dict[str, Any]) -> list[Path]:
    """Measure a folder of videos or images, and return the paths of the result.json files."""
    from .compare.by_prompt import results_of
    from .compare.ignored import warn_for_sides
    from .compare.pair.sides import pair
    from .judging.gate_files import read_gates

    if isinstance(settings.get("gates"), Path):
        settings["gates"] = read_gates(settings["gates"])
    with restoring_bars():
        sides = pair([folder], **settings)
        warn_for_sides(sides, settings)
        return results_of(sides)


def _settings(function: str, settings: dict[str, Any], further: Iterable[str]) -> dict[str, Any]:
    """Check the keyword arguments of the named `function`, and return them converted to their types.

    Raises UserError for a keyword that is neither a setting for measuring nor among the `further` names.
    """
    if not settings:
        return {}
    from .running.request import Request  # slow to import

    of_request = [field.name for field in fields(Request) if field.name not in INTERNAL_SETTINGS]
    values = checked(function, settings, [*of_request, *FOLDER_SETTINGS, *further])
    if "suite" in values:
        return values | {"suite": as_text("suite", values["suite"])}
    return values


@ordinary_modes()
def optical_flow(clip: Clip, device: str = "cpu", weights: Folder | None = None, fetch: bool = True) -> float:
    """Return how much a clip moves, as the mean length of its optical flow in pixels a frame.

    The network RAFT estimates the flow. For example: `pdmd.optical_flow("clip.mp4")`.

    Args:
        clip: A video file, a tensor or an array of frames, a list of frames, or a pipeline's output.
        device: Where the network runs, such as "cuda".
        weights: The file of RAFT's weights. The default is the cached file.
        fetch: Whether to download the weights if they are missing.

    Raises UserError if the weights cannot be had, or if the clip has a single frame.
    """
    from .scoring.python_inputs import measure_clip
    from .scoring.single_metric import mean_flow

    load_raft = _network_loader("raft", device, weights, fetch)

    def flow_of(frames: Frames, _: Fraction | None) -> float:
        return mean_flow(frames, load_raft())

    with _measuring("optical_flow"):
        return measure_clip(clip, flow_of, moving=True)


@ordinary_modes()
def optical_flow_dis(clip: Clip) -> float:
    """Return the mean length of a clip's optical flow in pixels a frame, as OpenCV's DIS estimates it.

    DIS needs no weights, and its values are not comparable with RAFT's. For example: `pdmd.optical_flow_dis("a.mp4")`.

    Args:
        clip: A video file, a tensor or an array of frames, a list of frames, or a pipeline's output.
    """
    from .features.dis import Dis
    from .scoring.python_inputs import measure_clip
    from .scoring.single_metric import mean_flow

    with _measuring("optical_flow_dis"):
        return measure_clip(clip, lambda frames, _: mean_flow(frames, Dis()), moving=True)


@ordinary_modes()
def dynamic_degree(
    clip: Clip, fps: float | None = None, device: str = "cpu", weights: Folder | None = None, fetch: bool = True
) -> bool:
    """Return whether a clip clearly moves, by VBench's rule on RAFT's optical flow.

    The share of such clips is a model's dynamic degree. For example: `pdmd.dynamic_degree(frames, fps=16)`.

    Args:
        clip: A video file, a tensor or an array of frames, a list of frames, or a pipeline's output.
        fps: The frame rate. It is needed for frames in memory, since only a file states its rate.
        device: Where the network runs, such as "cuda".
        weights: The file of RAFT's weights. The default is the cached file.
        fetch: Whether to download the weights if they are missing.

    Raises UserError if the weights cannot be had, or if the frame rate is unknown.
    """
    from pdmd.media import as_fraction

    from .scoring.python_inputs import measure_clip
    from .scoring.single_metric import dynamic_verdict

    load_raft = _network_loader("raft", device, weights, fetch)
    stated_fps = _as_fps(fps)

    def is_dynamic(frames: Frames, file_fps: Fraction | None) -> bool:
        frame_rate = as_fraction(stated_fps) if stated_fps else file_fps
        if frame_rate is None:
            raise UserError("dynamic_degree: the clip has no frame rate; pass fps=")
        return dynamic_verdict(frames, frame_rate, load_raft(), stop_early=True).dynamic

    with _measuring("dynamic_degree"):
        return measure_clip(clip, is_dynamic, moving=True)


@ordinary_modes()
def dinov3_similarity(
    images: Iterable[Clip], device: str = "cpu", weights: Folder | None = None, fetch: bool = True
) -> float:
    """Return how similar a prompt's samples are in content. A lower value means more diversity.

    The value is the mean cosine similarity of DINOv3's embeddings, over all pairs of images. For example:
    `pdmd.dinov3_similarity(["cat_0.png", "cat_1.png", "cat_2.png"])`.

    Args:
        images: Two or more samples of one prompt, as a list or a batch. Clips are compared by their middle frames.
        device: Where the network runs, such as "cuda".
        weights: The file or folder of DINOv3's weights. The default is the cached weights.
        fetch: Whether to download the weights if they are missing.

    Raises UserError if the weights cannot be had, or if the images differ in size.
    """
    from .metrics.common.inputs import SeedsView
    from .metrics.dinov3_similarity import dinov3_similarity
    from .scoring.python_inputs import middle_frames

    _check_one_batch("dinov3_similarity", device)
    load_dinov3 = _network_loader("dinov3", device, weights, fetch)
    with _measuring("dinov3_similarity"):
        pixels = middle_frames(images)
        return dinov3_similarity(SeedsView("", pixels, load_dinov3()))


@ordinary_modes()
def lpips(images: Iterable[Clip], device: str = "cpu", weights: Folder | None = None, fetch: bool = True) -> float:
    """Return how different a prompt's samples look. A higher value means more diversity.

    The value is the mean LPIPS distance over all pairs of images. For example:
    `pdmd.lpips(["cat_0.png", "cat_1.png", "cat_2.png"])`.

    Args:
        images: Two or more samples of one prompt, as a list or a batch. Clips are compared by their middle frames.
        device: Where the network runs, such as "cuda".
        weights: The file of AlexNet or VGG-16, or the name "timm/vgg16.tv_in1k". The default is the cached AlexNet.
        fetch: Whether to download the weights if they are missing.

    Raises UserError if the weights cannot be had, or if the images differ in size.
    """
    from .metrics.common.inputs import SeedsView
    from .metrics.lpips import lpips
    from .scoring.python_inputs import middle_frames

    _check_one_batch("lpips", device)
    load_trunk = _network_loader("lpips_trunk", device, weights, fetch)
    with _measuring("lpips"):
        pixels = middle_frames(images)
        return lpips(SeedsView("", pixels, load_trunk()))


@ordinary_modes()
def prompt_match(
    clip: Clip,
    prompt: str,
    fps: float | None = None,
    device: str = "cpu",
    weights: Folder | None = None,
    fetch: bool = False,
) -> float:
    """Return the probability, from 0 to 1, that a clip or an image shows its prompt.

    A vision-language model judges the sample. For example: `pdmd.prompt_match("a.mp4", "a dog runs", device="cuda")`.

    Args:
        clip: A clip or an image: a file, a tensor, an array, a list of frames, or a pipeline's output.
        prompt: The text that the sample should show.
        fps: The frame rate of frames in memory.
        device: Where the network runs, such as "cuda".
        weights: The folder of the vision-language model. The default is the cached model.
        fetch: Whether to download the weights if they are missing.

    Raises UserError if there are no weights.
    """
    from .scoring.python_inputs import measure_clip

    load_model = _network_loader("qwen_vl", device, weights, fetch)
    text = as_text("prompt", prompt)
    stated_fps = _as_fps(fps)

    def match_of(frames: Frames, file_fps: Fraction | None) -> float:
        return load_model().shows(text, frames, stated_fps or file_fps)

    with _measuring("prompt_match"):
        return measure_clip(clip, match_of)


def _as_fps(fps: object) -> float | None:
    """Check and return a frame rate. Return None for None and for 0, which libraries report if they do not know it."""
    rate = optional(as_float, "fps", fps) or None
    check_number("fps", rate, 1e-3, 1e6)
    return rate


def _check_one_batch(metric: str, second_argument: object) -> None:
    """Raise UserError if the caller has passed a second batch of images in place of the device.

    That mistake is likely, because other libraries' functions of the same name take two batches.
    """
    is_array = getattr(second_argument, "ndim", 0) > 0
    is_pil_image = hasattr(second_argument, "getpixel")
    if is_array or is_pil_image or isinstance(second_argument, list | tuple):
        raise UserError(
            f"{metric} takes one list or batch of two or more images, and averages over all pairs; for two images call "
            f"pdmd.{metric}([first, second])"
        )


def _network_loader(name: str, device: object, weights: object, fetch: object) -> Callable[[], Any]:
    """Convert the arguments that choose a network, and return a function that loads it. Loading takes seconds, so it
    waits until the samples have been read."""
    is_empty_text = isinstance(weights, str) and not weights
    path = None if is_empty_text else optional(as_path, "weights", weights)
    return partial(_cached_loader(name), as_device("device", device), path, as_flag("fetch", fetch))


@contextmanager
def _measuring(metric: str) -> Iterator[None]:
    """Turn a ValueError in this block into a UserError that names the metric."""
    try:
        with restoring_bars():
            yield
    except ValueError as error:
        raise UserError(f"{metric}: {error}") from error


def free_networks() -> None:
    """Unload the networks that the metric functions keep in memory between calls, for example before you train."""
    _cached_loader.cache_clear()
    if torch := sys.modules.get("torch"):
        torch.cuda.empty_cache()


@cache
def _cached_loader(name: str) -> Callable[[str, Path | None, bool], Any]:
    return lru_cache(maxsize=1)(partial(_load, name))


def _load(name: str, device: str, path: Path | None, fetch: bool) -> Any:
    """Load a network from the weights at `path`, or from the cached weights. Raises UserError if there are none."""
    from pdmd.teachers.interface import check_device

    from .features import load, weights

    require(name)
    check_device(device)
    paths = {name: path} if path else {}
    if fetch:
        weights.check_in_reach(name, paths)
    if network := load(name, paths, device, fetch):
        return network
    raise UserError(f"{weights.missing_reason(name)}; give weights=FILE, or download them with fetch=True")
