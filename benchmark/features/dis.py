"""Estimates optical flow without a network, by OpenCV's dense inverse search (DIS; Kroeger et al., ECCV 2016).

The metrics of motion use DIS if RAFT's weights are missing, or if the user asks for it with `--flow`. On its own, DIS
finds motion where there is none, so each of the three versions here corrects it:

dis-2  `Dis`       the usual version
dis-1  `Dis1`      for small objects in small frames, and for comparing with old results
dis-3  `PlainDis`  for small frames that move as a whole

Each class yields a clip's flow from its method `pairs`, and `dis_version` returns a version by its name. The helpers of
dis-2 follow its class, and those of dis-1 are near the end. reports/speed/README.md has the errors of the versions.
"""

from collections.abc import Iterable, Iterator
from typing import Any

import cv2
import numpy as np

from pdmd.errors import check_known

from ..metrics.common.arithmetic import magnitude
from ..metrics.common.inputs import PairFlow
from .estimators import (
    MIN_SIDE,
    RAFT,
    Estimator,
    FlowEstimator,
    upscale,
    upscale_factor,
    upscale_label,
    warp,
    with_size,
)

PATCH_SIZE, PATCH_STRIDE = 8, 5  # pixels

# The settings of dis-1
NOISE_FLOOR = 0.5  # of 255 levels: the effect of rounding to 8 bits
AGREEMENT = 0.5  # the backward flow must reverse a flow to within this share of its length
MAJORITY = 5  # of 3 x 3 pixels
LUMA = np.array([0.299, 0.587, 0.114], np.float32)  # Rec. 601

# The settings of dis-2. The "error of moving" is the squared difference of two frames once the flow is undone, and the
# "error of standing still" is their squared difference as they are. "Grain" is noise that changes from frame to frame.
SIZE = 240  # pixels: frames are halved until their short side is less
WINDOW = 3  # pixels a side: where the squared errors of moving and of standing still are compared
ERROR_RATIO = 1.2  # the factor by which the error of moving has to be smaller. With 2, half of a slow motion is lost
ROUNDING = 0.5  # squared grey levels: the error of moving that is always allowed
FLAT = 1  # squared grey levels a pixel: up to this mean squared slope, only a flow of under a pixel is believed
SLOPE_WINDOW = 7  # pixels a side: where the slope is averaged
COMPRESSION = 1  # squared grey levels: the error of moving in a clip without grain. What is above it is grain
FLAT_GRAIN = 16  # times the grain: a region with a smaller mean squared slope is flat, and its flow is unknown
SLACK = 2  # times the grain: by how much the error of moving may be larger on such a region
EPSILON = 1e-3  # keeps a division finite

# The settings of dis-3
SMALLEST_SIDE = 12  # pixels: OpenCV refuses smaller frames
UNEXPLAINED = 0.5  # the largest share of the squared change that a flow may leave. On noise, DIS leaves 0.6 to 0.7


class Dis(Estimator):
    """The version dis-2. It works at a small size, which is enough for a clip's metrics.

    1. Halve the frames until their short side is under SIZE pixels.
    2. Compute DIS from each frame to the next.
    3. Give each flat region the flow of its surroundings, since DIS cannot know the flow there. Otherwise a clear sky
       seems to move fast. A region also counts as flat if its texture is weaker than the clip's film grain.
    4. Set the flow to zero where moving explains the picture no better than standing still. Otherwise the ground around
       an object moves with it.

    Frames with a short side under MIN_SIDE are handed to `Dis1`, because their objects are so small that the errors
    along the outlines matter.
    """

    suffix = "_dis"

    def label(self, height: int, width: int) -> str:
        if min(height, width) < MIN_SIDE:
            return Dis1().label(height, width)
        return "OpenCV DIS at a small size (dis-2)"

    def provenance(self) -> dict[str, Any]:
        return {
            "name": "dis-2",
            "opencv": cv2.__version__,
            "size": SIZE,
            "patch_size": PATCH_SIZE,
            "patch_stride": PATCH_STRIDE,
            "window": WINDOW,
            "times": ERROR_RATIO,
            "rounding": ROUNDING,
            "flat": FLAT,
            "slope_window": SLOPE_WINDOW,
            "compression": COMPRESSION,
            "flat_grain": FLAT_GRAIN,
            "slack": SLACK,
        }

    def pairs(self, frames: Iterable[np.ndarray], interval: int = 1) -> Iterator[PairFlow]:
        """Yield the flow between consecutive frames, and between every `interval`-th frame.

        The flow over several frames is not estimated anew. Each point is followed through the flows between them. A
        PairFlow takes the flow without and with padding. DIS pads nothing, so every version passes its flow twice.
        """
        height, width, frames = with_size(frames)
        if min(height, width) < MIN_SIDE:
            yield from Dis1().pairs(frames, interval)
            return
        dis = create_dis()
        before: np.ndarray | None = None
        accumulated: np.ndarray | None = None  # the flow since the last interval-th frame
        for number, frame in enumerate(frames):
            after = halved(cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY))
            if before is not None:
                step = corrected_flow(dis.calc(before, after, None), before, after)
                if accumulated is None:
                    accumulated = step
                else:
                    accumulated = accumulated + warp(step, accumulated, cv2.INTER_LINEAR)
                scale = _scale_to_frame(frame, after)
                flow = step * scale
                yield PairFlow(flow, flow)
                if number % interval == 0:
                    if interval > 1:
                        flow = accumulated * scale
                        yield PairFlow(flow, flow, interval)
                    accumulated = None
            before = after


def _scale_to_frame(frame: np.ndarray, small: np.ndarray) -> np.ndarray:
    """Return the factors (w, 2) that convert a flow from pixels of a `small` picture (h, w) to pixels of its frame."""
    x_and_y = np.divide(frame.shape[1::-1], small.shape[::-1], dtype=np.float32)
    return np.tile(x_and_y, (small.shape[1], 1))  # NumPy is slow on short last axes


def halved(grey: np.ndarray) -> np.ndarray:
    """Return a picture (H, W), halved until its short side is under SIZE pixels."""
    while min(grey.shape) >= SIZE:
        grey = cv2.resize(grey, (grey.shape[1] // 2, grey.shape[0] // 2), interpolation=cv2.INTER_AREA)
    return grey


def corrected_flow(flow: np.ndarray, before: np.ndarray, after: np.ndarray) -> np.ndarray:
    """Return the flow (H, W, 2) between two grey pictures, after steps 3 and 4 of `Dis`."""
    start, end = before.astype(np.float32), after.astype(np.float32)
    residual = residual_after(flow, start, end)
    grain = _grain(residual)

    # Give flat regions the flow of their surroundings.
    slope = _squared_slope(start)
    is_flatter_than_grain = slope < FLAT_GRAIN * grain
    has_texture, moves_under_a_pixel = slope > FLAT, magnitude(flow) < 1
    is_known = ~is_flatter_than_grain & (has_texture | moves_under_a_pixel)
    if not is_known.all():
        flow = filled(flow, is_known)
        residual = residual_after(flow, start, end)

    # Keep the flow only where it explains the picture better than standing still.
    allowed_error = mean_square(end - start, WINDOW) + ROUNDING
    if grain:
        allowed_error = allowed_error + SLACK * grain * is_flatter_than_grain
    return flow * two_channels(ERROR_RATIO * mean_square(residual, WINDOW) <= allowed_error)


def _grain(residual: np.ndarray) -> float:
    """Return the grain in squared grey levels: the median error of moving, beyond what compression causes.

    `residual` (H, W) comes from `residual_after`.
    """
    without_flicker = residual - cv2.blur(residual, (WINDOW, WINDOW))  # flicker is smoother than grain
    error = mean_square(without_flicker, WINDOW)
    # A shortcut that avoids a slow sort: if fewer than half of the errors exceed COMPRESSION, the median does not.
    if 2 * np.count_nonzero(error > COMPRESSION) < error.size:
        return 0.0
    return max(0.0, median(error) - COMPRESSION)


def _squared_slope(picture: np.ndarray) -> np.ndarray:
    """Return the mean squared slope of a picture around each pixel (H, W). It is near 0 in flat regions."""
    across = mean_square(cv2.Scharr(picture, -1, 1, 0, scale=1 / 32), SLOPE_WINDOW)
    down = mean_square(cv2.Scharr(picture, -1, 0, 1, scale=1 / 32), SLOPE_WINDOW)
    return across + down


def two_channels(share: np.ndarray) -> np.ndarray:
    """Return a mask or a weight (H, W) as float32 (H, W, 2), so that a flow can be multiplied by it."""
    return cv2.merge([share.astype(np.float32)] * 2)


def median(picture: np.ndarray) -> float:
    """Return the median of a picture's pixels, for which np.median is slow."""
    ordered, count = np.sort(picture, axis=None), picture.size
    return float(ordered[(count - 1) // 2 : count // 2 + 1].mean())


def residual_after(flow: np.ndarray, start: np.ndarray, end: np.ndarray) -> np.ndarray:
    """Return by how many grey levels `end` differs from `start` (H, W), once the flow (H, W, 2) is undone."""
    return warp(end, flow, cv2.INTER_CUBIC) - start


def mean_square(picture: np.ndarray, window: int) -> np.ndarray:
    """Return the mean square around each pixel, in a window of this many pixels a side."""
    return cv2.blur(picture**2, (window, window))


def filled(flow: np.ndarray, is_known: np.ndarray) -> np.ndarray:
    """Return the flow (H, W, 2), interpolated from its surroundings wherever it is not known.

    This is the push-pull algorithm of Gortler et al. (The Lumigraph, 1996).
    """
    # Build a pyramid of ever smaller pictures: the share of known pixels, and the flow weighted by that share.
    shares: list[Any] = [is_known.astype(np.float32)]
    weighted_flows: list[Any] = [flow * two_channels(is_known)]
    while min(shares[-1].shape) > 4:
        shares.append(cv2.pyrDown(shares[-1]))
        weighted_flows.append(cv2.pyrDown(weighted_flows[-1]))

    # Go back from the smallest picture. On each level, the coarser estimate fills the share that is unknown.
    estimate = weighted_flows.pop() / two_channels(np.maximum(shares.pop(), EPSILON))
    for share, weighted_flow in zip(reversed(shares), reversed(weighted_flows), strict=True):
        estimate = cv2.resize(estimate, share.shape[::-1], interpolation=cv2.INTER_LINEAR)
        estimate *= two_channels(1 - share)
        estimate += weighted_flow
    return estimate


class GreyFrame:
    """A frame, uint8 (H, W, 3), in the two forms that dis-1 needs.

    `upscaled` is the frame in grey, enlarged by `factor`. `luma` is float32 (H, W), at the frame's own size.
    """

    def __init__(self, frame: np.ndarray) -> None:
        self.factor = upscale_factor(*frame.shape[:2])
        self.upscaled = cv2.cvtColor(upscale(frame, self.factor), cv2.COLOR_RGB2GRAY)
        self.luma = frame @ LUMA


class Dis1(Estimator):
    """The version dis-1, which works on upscaled frames.

    DIS alone nearly doubles the mean flow of an object on a still background: its patches overlap the outline and carry
    the object's motion into the background. Three steps correct that:

    1. Compute DIS on the upscaled frames, forward and backward, down to the finest scale.
    2. Evidence: keep the flow of a pixel only if moving explains its luma better than standing still, by more than
       NOISE_FLOOR. A 3 x 3 majority then overrules single pixels. (Luma, since 4:2:0 video blurs chroma across
       outlines.)
    3. Agreement: keep the flow only if the backward flow at its end reverses it to within AGREEMENT of its length
       (forward-backward consistency, Sundaram et al., ECCV 2010). This removes background that an object is about to
       cover.

    Flow on a surface without texture therefore counts as zero: the estimator is meant for objects that move against a
    background. reports/metrics/README.md has its error.
    """

    suffix = "_dis"

    def label(self, height: int, width: int) -> str:
        return upscale_label("OpenCV DIS with evidence and agreement tests (dis-1)", height, width)

    def provenance(self) -> dict[str, Any]:
        return {
            "name": "dis-1",
            "opencv": cv2.__version__,
            "preset": "FAST",
            "finest_scale": 0,
            "patch_size": PATCH_SIZE,
            "patch_stride": PATCH_STRIDE,
            "variational_refinement": 0,
            "noise_floor": NOISE_FLOOR,
            "agreement": AGREEMENT,
        }

    def pairs(self, frames: Iterable[np.ndarray], interval: int = 1) -> Iterator[PairFlow]:
        dis = create_dis()
        for before, after, stride in frame_pairs(map(GreyFrame, frames), interval):
            flow = dis1_flow(before, after, dis)
            yield PairFlow(flow, flow, stride)


class PlainDis(Estimator):
    """The version dis-3, which works at the frames' own size and corrects no single pixels.

    It suits a camera that pans over a small picture. It is wrong for objects on a still background, whose flow it
    nearly doubles. DIS also finds motion in pure noise, so a pair's whole flow is set to zero if it explains too little
    of the change.
    """

    suffix = "_dis"

    def label(self, height: int, width: int) -> str:
        return "OpenCV DIS at the frames' own size (dis-3)"

    def provenance(self) -> dict[str, Any]:
        settings = {"patch_size": PATCH_SIZE, "patch_stride": PATCH_STRIDE, "unexplained": UNEXPLAINED}
        return {"name": "dis-3", "opencv": cv2.__version__, **settings}

    def pairs(self, frames: Iterable[np.ndarray], interval: int = 1) -> Iterator[PairFlow]:
        """Yield the flow between consecutive frames, and between every `interval`-th frame. Raises ValueError for
        frames that are too small."""
        height, width, frames = with_size(frames)
        if min(height, width) < SMALLEST_SIDE:
            raise ValueError(f"dis-3 needs frames of at least {SMALLEST_SIDE} pixels a side; use --flow dis-2")
        dis = create_dis()
        greys = (cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY) for frame in frames)
        for before, after, stride in frame_pairs(greys, interval):
            flow = dis.calc(before, after, None)
            start, end = before.astype(np.float32), after.astype(np.float32)
            if np.square(residual_after(flow, start, end)).mean() > UNEXPLAINED * np.square(end - start).mean():
                flow = np.zeros_like(flow)
            yield PairFlow(flow, flow, stride)


def frame_pairs[Frame](frames: Iterable[Frame], interval: int) -> Iterator[tuple[Frame, Frame, int]]:
    """Yield (earlier frame, later frame, stride) for consecutive frames, and for every `interval`-th frame.

    For example, the frames a, b, c and an interval of 2 give (a, b, 1), (b, c, 1) and (a, c, 2).
    """
    before: dict[int, Frame] = {}  # by stride, the frame that the next pair starts from
    for number, frame in enumerate(frames):
        for stride in sorted({1, interval}):
            if number % stride == 0:
                if stride in before:
                    yield before[stride], frame, stride
                before[stride] = frame


def create_dis() -> Any:
    """Return a new instance of OpenCV's estimator. An instance has its own buffers, so threads cannot share one."""
    dis = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_FAST)
    dis.setFinestScale(0)
    dis.setPatchSize(PATCH_SIZE)
    dis.setPatchStride(PATCH_STRIDE)
    dis.setVariationalRefinementIterations(0)
    return dis


def dis1_flow(before: GreyFrame, after: GreyFrame, dis: Any) -> np.ndarray:
    """Return the flow (H, W, 2) from one frame to another in pixels, by the three steps of `Dis1`."""
    forward = shrink(dis.calc(before.upscaled, after.upscaled, None), before.factor)
    backward = shrink(dis.calc(after.upscaled, before.upscaled, None), before.factor)
    return consistent_flow(forward, backward, before.luma, after.luma)


def shrink(flow: np.ndarray, factor: int) -> np.ndarray:
    """Convert the flow of frames that were upscaled by `factor` to the size and the pixels of the original frames."""
    if factor == 1:
        return flow
    return cv2.resize(flow, None, fx=1 / factor, fy=1 / factor, interpolation=cv2.INTER_AREA) / factor


def consistent_flow(forward: np.ndarray, backward: np.ndarray, luma0: np.ndarray, luma1: np.ndarray) -> np.ndarray:
    """Return the forward flow, set to zero where evidence or agreement is missing (steps 2 and 3 of `Dis1`).

    `forward` and `backward` are the flows from frame 0 to 1 and from 1 to 0, (H, W, 2) in pixels. The lumas are float32
    (H, W).
    """
    forward = forward * two_channels(has_evidence(forward, luma0, luma1))
    backward = backward * two_channels(has_evidence(backward, luma1, luma0))
    error = magnitude(forward + warp(backward, forward, cv2.INTER_LINEAR))
    return forward * two_channels(error < AGREEMENT * magnitude(forward))


def has_evidence(flow: np.ndarray, luma0: np.ndarray, luma1: np.ndarray) -> np.ndarray:
    """Return where moving explains a pixel better than standing still, bool (H, W).

    For the flow u, the test is |I1(x + u) - I0(x)| + NOISE_FLOOR < |I1(x) - I0(x)|. The majority of each 3 x 3 pixels
    decides.
    """
    error_if_moved = abs(warp(luma1, flow, cv2.INTER_CUBIC) - luma0)
    better = error_if_moved + NOISE_FLOOR < abs(luma1 - luma0)
    votes = cv2.boxFilter(better.astype(np.uint8), -1, (3, 3), normalize=False, borderType=cv2.BORDER_REPLICATE)
    return votes >= MAJORITY


#: The versions of DIS by name.
VERSIONS: dict[str, type[Dis | Dis1 | PlainDis]] = {"dis-1": Dis1, "dis-2": Dis, "dis-3": PlainDis}


def flow_named(name: str) -> str:
    """Return the estimator that --flow names: RAFT, or a name in VERSIONS. Raises UserError for an unknown name."""
    if name.upper() == RAFT:
        return RAFT
    check_known(f"no flow {name!r}", name, [*VERSIONS, RAFT.lower()])
    return name


def dis_version(name: str) -> FlowEstimator:
    """Return the estimator with this name in VERSIONS. Raises UserError for an unknown name."""
    check_known(f"no flow {name!r}", name, VERSIONS)
    return VERSIONS[name]()
