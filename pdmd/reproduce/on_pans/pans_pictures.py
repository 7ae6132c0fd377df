"""Draws the two plots and the animation of the page `pdmd reproduce fast-motion`.

That page compares distillation methods on the toy teacher `pans`, whose camera pans over a landscape. A `MotionAndBlur`
holds two arrays, with a value for each training seed. `motion` is the camera's speed in percent of the teacher's, and
`blur` is the frames' distance from perfect frames. A good student keeps the motion, and has little blur.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from PIL import Image, ImageDraw, ImageFont

from pdmd.domains.pans_world.world import FPS
from pdmd.io.files import write_atomically
from pdmd.io.outputs import write_plot

from .pans_protocol import MotionAndBlur

COLOURS = {
    "DMD, four steps": "#16a34a",
    "SGTS": "#dc2626",
    "SGTS, two networks": "#f59e0b",
    "SGTS, critic on finished rollouts": "#a855f7",
    "Phased DMD": "#2f6feb",
    "stepwise": "#92400e",
    "trajectory": "#0891b2",
}
GREY = "#6b7280"
#: The animation's cells, the gaps between them, and the width of its labels, in pixels.
CELL, GAP, LABEL_WIDTH = 96, 4, 110


def plot_blur(
    curves: Mapping[str, Sequence[MotionAndBlur]], references: Mapping[str, MotionAndBlur], path: Path
) -> None:
    """Plot motion against blur, with a curve for each method and a star for each of the `references`.

    A method's curve runs through its learning rates, with a larger dot for a higher rate. The references are models to
    compare with, such as the teacher.
    """
    figure, axes = _motion_figure("blur (larger dots: higher learning rates)")
    for label, outcomes in curves.items():
        blur = [outcome.blur.mean() for outcome in outcomes]
        motion = [outcome.motion.mean() for outcome in outcomes]
        axes.plot(blur, motion, color=COLOURS[label], label=label)
        axes.scatter(blur, motion, s=np.linspace(15, 70, len(outcomes)), color=COLOURS[label])
    for label, outcome in references.items():
        axes.plot(outcome.blur, outcome.motion, "*", color=GREY, ms=10)
        axes.annotate(label, (outcome.blur[0], outcome.motion[0]), (0, 7), textcoords="offset points", ha="center")
    axes.margins(x=0.1, y=0.1)
    _save(figure, axes, path)


def plot_speed(top_speeds: Sequence[float], curves: Mapping[str, Sequence[MotionAndBlur]], path: Path) -> None:
    """Plot motion against the world's top speed, with a curve for each method and a dot for each training seed."""
    figure, axes = _motion_figure("the world's top speed, in cells a frame")
    for label, outcomes in curves.items():
        axes.plot(top_speeds, [outcome.motion.mean() for outcome in outcomes], color=COLOURS[label], label=label)
        for speed, outcome in zip(top_speeds, outcomes, strict=True):
            axes.plot([speed] * len(outcome.motion), outcome.motion, "o", color=COLOURS[label], alpha=0.5, ms=4)
    axes.set_xticks(top_speeds)
    _save(figure, axes, path)


def _motion_figure(x_label: str) -> tuple[Figure, Axes]:
    """Return an empty plot with motion on the y axis, and a dashed line at the teacher's 100 %."""
    figure = Figure(figsize=(7.5, 4.2), dpi=130, layout="constrained")
    axes = figure.subplots()
    axes.axhline(100, color=GREY, lw=0.8, ls="--")
    axes.set(xlabel=x_label, ylabel="motion, % of the teacher's")
    axes.spines[["top", "right"]].set_visible(False)
    return figure, axes


def _save(figure: Figure, axes: Axes, path: Path) -> None:
    axes.set_ylim(bottom=0)
    figure.legend(loc="outside right upper", frameon=False, fontsize=8)
    write_plot(path, figure)


def animate(clips: Mapping[str, np.ndarray], path: Path) -> None:
    """Write an animated WebP with a labelled row for each model's clips, which are uint8 (n, frames, H, W, 3).

    The animation plays forwards and backwards, because the clips are short.
    """
    first_row, *_ = clips.values()
    columns, frames = first_row.shape[:2]
    size = LABEL_WIDTH + columns * (CELL + GAP), len(clips) * (CELL + GAP) + GAP
    forwards, backwards = range(frames), range(frames - 2, 0, -1)
    first, *others = [_frame_sheet(clips, frame, size) for frame in (*forwards, *backwards)]
    options = {"save_all": True, "append_images": others, "duration": 1000 // FPS, "loop": 0, "quality": 75}
    write_atomically(path, lambda temporary: first.save(temporary, "WEBP", **options))


def _frame_sheet(clips: Mapping[str, np.ndarray], frame: int, size: tuple[int, int]) -> Image.Image:
    """Return one picture of the animation, of this width and height, which shows the same frame of every clip."""
    font = ImageFont.load_default(15)
    picture = Image.new("RGB", size, "white")
    for row, (label, row_clips) in enumerate(clips.items()):
        top = GAP + row * (CELL + GAP)
        ImageDraw.Draw(picture).text((2 * GAP, top + CELL / 2), label, "black", font, "lm")
        for column, clip in enumerate(row_clips):
            cell = Image.fromarray(clip[frame]).resize((CELL, CELL), Image.Resampling.BICUBIC)
            picture.paste(cell, (LABEL_WIDTH + column * (CELL + GAP), top))
    return picture
