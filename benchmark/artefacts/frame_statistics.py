"""Computes the statistics of a single frame: its tone, its texture, its structure, and lines that no camera makes.

Scoring stores them for each sample, and detectors.py finds artefacts in them, such as blur, grain or burnt colours.

If you change or add a statistic, raise STATISTICS_VERSION in scoring/cache.py.
"""

from collections.abc import Sequence

import cv2
import numpy as np

from ..metrics.common.arithmetic import percentiles, squared_difference
from ..metrics.common.bars import between_bars

CROP = 320  # pixels: the largest side of the middle of a frame, where texture is measured
VIEWED_SIDE = 256  # pixels: a large frame's texture is measured again with about this short side, where blur shows
CONTRAST_CELLS = 16  # along the short side: so few that blur hardly changes the contrast
BLOCK = 16  # pixels along the side of the blocks in which noise is measured
DARKEST_BLOCK, LIGHTEST_BLOCK = 12, 243  # grey levels: a darker or lighter block hides its noise
EPSILON = 1e-3  # squared grey levels: keeps logarithms finite
#: Keeps noise and removes slopes (Immerkaer 1996).
NOISE_KERNEL = np.array([[1, -2, 1], [-2, 4, -2], [1, -2, 1]], np.float32) / 6
EDGE_PERCENTILE = 95  # percentile of the slopes above which they are edges
TONE_SAMPLES = 64  # tone is measured on a subsampled frame, with about this many pixels along the short side
LUMA = np.array([0.299, 0.587, 0.114], np.float32)  # Rec. 601
CLIPPED_LOW, CLIPPED_HIGH = 2, 253  # grey levels at which a channel counts as clipped
VIVID = 60  # grey levels: the range of the channels in a strong colour
BLACK, WHITE = 6, 250  # grey levels
LIT_LEVEL = 120  # grey levels: lighter pixels show the colour of the light
SCAN_LINES = 240  # rows, or columns, that are enough to find lines and grids
GRID_SIDES = 8, 16  # pixels a side of the cells that codecs and decoders of latents have
MAX_STEP = 12  # grey levels: larger steps between pixels are clipped to this
LINE_STEP = 3  # grey levels by which the steps along a line exceed the steps beside it
STRUCTURE_SIDE = 64  # pixels along the short side at which structure is measured
LAYOUT_PARTS = 8  # layout is measured between points that lie 1 / LAYOUT_PARTS of the short side apart
FLAT = 1.0  # squared grey levels: a variance too small to see. It keeps the ratios of a flat picture finite


def frame_statistics(frame: np.ndarray) -> dict[str, float]:
    """Return all statistics of a frame, uint8 (H, W, 3), by name.

    They are those of `texture`, `tone` and `structure`, and these:

    grid, line              the results of `grid_strength` and `longest_line`
    coarse_...              the texture of a reduced copy, which only a large frame has
    grey_mean, grey_spread  brightness and contrast. The plain names are left free for users' own metrics

    Black bars around the picture are cut off first. Only the grid is measured in the whole frame.
    """
    grey = cv2.cvtColor(np.ascontiguousarray(frame), cv2.COLOR_RGB2GRAY)
    inner = between_bars(frame)
    inner_frame, inner_grey = frame[inner], grey[inner]
    all_steps = neighbour_steps(grey)
    inner_steps = all_steps if inner_grey.shape == grey.shape else neighbour_steps(inner_grey)

    values = texture(inner_grey) | tone(inner_frame)
    values["grid"] = grid_strength(all_steps)
    values["line"] = longest_line(inner_steps)
    values |= structure(inner_frame)

    coarse = reduced(inner_grey, VIEWED_SIDE)
    is_large = len(coarse) < len(inner_grey)
    if is_large:
        values |= {f"coarse_{name}": value for name, value in texture(coarse).items() if name != "fineness"}
    brightness, contrast = cv2.meanStdDev(reduced(coarse, CONTRAST_CELLS))
    return values | {"grey_mean": brightness.item(), "grey_spread": contrast.item()}


def reduced(picture: np.ndarray, side: int) -> np.ndarray:
    """Return a picture reduced by the whole factor that brings its short side closest to `side`."""
    factor = max(1, round(min(picture.shape[:2]) / side))
    rows, columns = (length // factor for length in picture.shape[:2])
    return cv2.resize(picture[: rows * factor, : columns * factor], (columns, rows), interpolation=cv2.INTER_AREA)


def texture(grey: np.ndarray) -> dict[str, float]:
    """Return the statistics of texture, measured in the middle of a greyscale picture (H, W).

    noise     the standard deviation of the noise, in grey levels
    fineness  log2(D(2) / D(1)), where D(d) is the mean squared difference of pixels that lie d apart. Despite its name,
              it rises with blur: sharp photographs have up to 1.6, and a picture without fine detail has 2. It also
              shows compression blocks, which are soft inside but have sharp edges
    softness  log2(D(4) / D(2)), which rises with coarser blur
    sudden    how hard the edges are (`_edge_hardness`)
    """
    height, width = grey.shape
    top, left = (max((side - CROP) // 2, side // 8) for side in (height, width))
    middle = grey[top : height - top, left : width - left].astype(np.float32)
    log_differences = [np.log2(squared_difference(middle, distance) + EPSILON) for distance in (1, 2, 4)]
    fineness, softness = np.diff(log_differences).tolist()
    return {"noise": _noise_level(middle), "fineness": fineness, "softness": softness, "sudden": _edge_hardness(middle)}


def _noise_level(grey: np.ndarray) -> float:
    """Return the standard deviation of a picture's noise in grey levels, from the calmest tenth of its blocks.

    The result is 0 if all blocks are too dark or too light to show their noise.
    """
    brightness = _block_means(grey)
    shows_noise = (brightness > DARKEST_BLOCK) & (brightness < LIGHTEST_BLOCK)
    levels = np.sqrt(_block_means(cv2.filter2D(grey, -1, NOISE_KERNEL) ** 2))[shows_noise]
    return percentiles(levels, 10)[0] if levels.size else 0.0


def _edge_hardness(grey: np.ndarray) -> float:
    """Return the curvature of a picture's steepest edges, divided by their slope.

    That is high if an edge rises within a pixel or two, and low if it is a wide ramp.
    """
    across = cv2.Sobel(grey, -1, 1, 0, scale=1 / 8)
    down = cv2.Sobel(grey, -1, 0, 1, scale=1 / 8)
    slope = np.sqrt(across**2 + down**2)  # cv2.magnitude does not always round equal slopes alike
    edge_count = (slope.size - 1) * (100 - EDGE_PERCENTILE) // 100 + 1
    is_edge = slope >= np.sort(slope, axis=None)[-edge_count]
    curvature = np.abs(cv2.Laplacian(grey, -1))
    return float(curvature[is_edge].mean() / (slope[is_edge].mean() + 1))


def _block_means(picture: np.ndarray) -> np.ndarray:
    """Return the mean of each block of a picture. A block has about BLOCK pixels a side."""
    rows, columns = (max(1, side // BLOCK) for side in picture.shape)
    cut = picture[: picture.shape[0] // rows * rows, : picture.shape[1] // columns * columns]
    bands = cut.reshape(rows, cut.shape[0] // rows, columns, -1).sum(axis=1)  # faster than both axes at once
    return bands.sum(axis=2) / (cut.size // (rows * columns))


def structure(frame: np.ndarray) -> dict[str, float]:
    """Return the statistics that tell a picture from noise of any grain (noise.py). A tiny frame has none of them.

    layout_correlation    the correlation of distant points, across or down: about 0.5 in a photograph, and 0 in noise
    step_ratio            the root mean square of the steps between pixels, divided by their mean size: 1.25 in Gaussian
                          noise, and about 1.8 in a photograph, which has calm areas and outlines
    channel_independence  how independently red, green and blue change: 1 in coloured noise, and about 0.1 in a
                          photograph, where light and shade change all channels together. It is the ratio of the
                          shortest to the longest principal axis of the steps, taken as points in RGB
    """
    picture = reduced(frame, STRUCTURE_SIDE).astype(np.float32)
    distance = min(picture.shape[:2]) // LAYOUT_PARTS
    if distance < 2:
        return {}
    variance = float(np.square(cv2.meanStdDev(picture)[1]).mean())
    down = picture[distance:] - picture[:-distance]
    across = picture[:, distance:] - picture[:, :-distance]
    # The mean squared difference of two points is 2 * variance * (1 - their correlation).
    layout = 1 - float(min(np.square(down).mean(), np.square(across).mean())) / (2 * (variance + FLAT))

    pixel_steps = np.concatenate([np.diff(picture, axis=axis).reshape(-1, 3) for axis in (0, 1)], dtype=float)
    step_ratio = np.sqrt(np.square(pixel_steps).mean()) / (abs(pixel_steps).mean() + EPSILON)
    shortest, _, longest = np.linalg.eigvalsh(pixel_steps.T @ pixel_steps / len(pixel_steps))
    independence = np.sqrt(max(shortest, 0) / (longest + FLAT))
    return {"layout_correlation": layout, "step_ratio": float(step_ratio), "channel_independence": float(independence)}


def tone(frame: np.ndarray) -> dict[str, float]:
    """Return the statistics of a frame's colour and light.

    colour       the mean range of a pixel's red, green and blue, in grey levels
    hues         how much the colours differ between pixels, in grey levels; the colour of the light does not change it
    burnt        the share of pixels that have a strong colour with a clipped channel
    lost         the share of pixels that are black or white
    dark, light  the grey levels of the darkest and of the lightest hundredth of the pixels
    green        the result of `_green_tint`
    """
    stride = max(1, min(frame.shape[:2]) // TONE_SAMPLES)
    pixels = frame[::stride, ::stride].reshape(-1, 3).astype(np.float32)
    channels = np.ascontiguousarray(pixels.T)  # NumPy is slow on short last axes
    highest, lowest = channels.max(axis=0), channels.min(axis=0)
    channel_range = highest - lowest
    red_and_blue_against_green = channels[::2] - channels[1]
    is_clipped = (lowest <= CLIPPED_LOW) | (highest >= CLIPPED_HIGH)
    is_black_or_white = (highest <= BLACK) | (lowest >= WHITE)
    dark, light = percentiles(pixels @ LUMA, 1, 99)
    return {
        "colour": float(channel_range.mean()),
        "hues": float(np.hypot(*red_and_blue_against_green.std(axis=1))),
        "burnt": float((is_clipped & (channel_range > VIVID)).mean()),
        "lost": float(is_black_or_white.mean()),
        "dark": dark,
        "light": light,
        "green": _green_tint(channels, highest, channel_range),
    }


def _green_tint(channels: np.ndarray, highest: np.ndarray, channel_range: np.ndarray) -> float:
    """Return how green the pixels are that should be grey, as log2(green^2 / (red * blue)). Below 0 they are purple.

    Those pixels are the least saturated quarter of the light pixels. A frame with too few light pixels gets 0.
    `channels` is (3, pixels), and the other arguments have each pixel's highest channel and its range.
    """
    is_lit = highest > LIT_LEVEL
    if is_lit.mean() <= 1 / TONE_SAMPLES:
        return 0.0
    saturation = channel_range / np.maximum(highest, 1)
    is_grey = is_lit & (saturation <= percentiles(saturation[is_lit], 25)[0])
    # The mean colour of those pixels. Adding 1 keeps the logarithm finite.
    red, green, blue = channels @ is_grey / is_grey.sum(dtype=np.float32) + 1
    return float(np.log2(green**2 / (red * blue)))


def neighbour_steps(grey: np.ndarray) -> list[np.ndarray]:
    """Return the absolute differences between neighbouring pixels, first along rows and then along columns.

    Both arrays are uint8 (scanned lines, steps). In a large picture, only some of the rows and columns are scanned.
    """
    height, width = grey.shape
    rows = grey[:: max(1, height // SCAN_LINES)]
    columns = np.ascontiguousarray(grey[:, :: max(1, width // SCAN_LINES)].T)
    return [cv2.absdiff(lines[:, 1:], lines[:, :-1]) for lines in (rows, columns)]


def _column_sums(picture: np.ndarray) -> np.ndarray:
    """Return the sum of each column. 16 bits are enough, since a column has fewer than 2 * SCAN_LINES small values."""
    return picture.sum(axis=0, dtype=np.uint16).astype(np.float32)


def grid_strength(steps: Sequence[np.ndarray]) -> float:
    """Return how strongly a grid of 8 or 16 pixels shows in a picture, from its `neighbour_steps`.

    The result says by how many grey levels the steps across the grid's lines exceed the steps beside them. A tiny
    picture gets 0.
    """
    if min(along_axis.shape[1] for along_axis in steps) < 4 * max(GRID_SIDES) - 1:
        return 0.0
    by_axis = []
    for along_axis in steps:
        _, clipped = cv2.threshold(along_axis, MAX_STEP, 0, cv2.THRESH_TRUNC)
        mean_steps = _column_sums(clipped) / len(along_axis)
        # By how much each step exceeds the mean of the two steps beside it. excess[i] belongs to the step from pixel
        # i + 1 to i + 2. A grid of 8 has its lines before the pixels 8, 16, ..., which are excess[6], excess[14], ...
        excess = mean_steps[1:-1] - (mean_steps[:-2] + mean_steps[2:]) / 2
        by_axis.append([excess[side - 2 :: side].mean() for side in GRID_SIDES])
    return float(np.mean(by_axis, axis=0).max())


def longest_line(steps: Sequence[np.ndarray]) -> float:
    """Return the largest share of a row or a column along which a straight edge runs, from a picture's
    `neighbour_steps`. Edges near the picture's border do not count."""
    shares = []
    for along_axis in steps:
        signed = along_axis.astype(np.int16)
        # A step is on a line if it exceeds the mean of the two steps beside it by more than LINE_STEP.
        is_on_line = 2 * signed[:, 1:-1] - signed[:, :-2] - signed[:, 2:] > 2 * LINE_STEP
        line_lengths = _column_sums(is_on_line.view(np.uint8))[BLOCK // 2 : -BLOCK // 2]
        shares.append(float(line_lengths.max(initial=0)) / len(is_on_line))
    return float(max(shares))
