"""Draws the picture in a result's report.md: a contact sheet with a row for each of a few prompts.

For a suite that scores each prompt as a whole, such as diversity, a row shows one prompt's samples from all seeds. For
a motion suite, which scores single clips, a row shows some frames of one clip.

The rows are spread evenly from one end of a metric to the other, and a numbered list below the picture says what each
row shows. An `item` is a sample's line in items.csv, whose values are strings.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.media import path_inside, read_through, write_png

from ..metrics.table import METRICS, TOPICS, spec, title
from ..results.saved import SavedResult
from ..samples.frame_format import is_readable
from ..samples.preview import evenly, preview_of
from .formats.markdown_text import escape

MAX_ROWS = 8  # clips or prompts in the picture
SIDE, GAP = 128, 4  # pixels: the height of a row, and the space between two images

Row = tuple[Sequence[np.ndarray], str]  # a row's images, uint8 (h, w, 3), and its text in the list


def write_picture(saved: SavedResult, out: Path) -> list[str]:
    """Write the picture into the folder `out`. Return the lines of Markdown that show it, or [] if there is none."""
    if not saved.result.has_prompts:
        return []  # a benchmark of unconditional models has a separate report, which shows all models side by side
    # `saved.prompts` has the lines of prompts.csv, which only the suites that score whole prompts write.
    file_name, caption, rows = _sheet_of_seeds(saved) if saved.prompts else _sheet_of_clips(saved)
    if not rows:
        return []
    write_png(out / file_name, _draw(rows))
    numbered_list = [f"1. {escape(text)}" for _, text in rows]
    return [f"{caption}:", "", f"![{caption}]({file_name})", "", *numbered_list, ""]


def _sheet_of_clips(saved: SavedResult) -> tuple[str, str, list[Row]]:
    """Return the picture's file name, its caption, and the rows of up to MAX_ROWS clips from least to most flow."""
    flow_metric = _first_measured(TOPICS["motion"], saved.items)
    clips = [item for item in saved.items if item.get(flow_metric)]
    clips.sort(key=lambda item: float(item[flow_metric]))
    rows: list[Row] = []
    for item in evenly(clips, MAX_ROWS):
        try:
            frames = preview_of(path_inside(saved.home, item["file"]))
        except UserError:  # the file was deleted or damaged after it was scored
            continue
        facts = f"{item['id']}, seed {item['seed']}, flow {float(item[flow_metric]):.2f} px a frame"
        rows.append((frames, f"{item['prompt']} ({facts})".strip()))
    return "clips.png", "Clips from least to most flow, first to last frame", rows


def _sheet_of_seeds(saved: SavedResult) -> tuple[str, str, list[Row]]:
    """Return the picture's file name, its caption, and the rows of up to MAX_ROWS prompts with all their images.

    A clip is shown by its middle frame.
    """
    # A metric can order the rows if it has `ends`, which are words for its worst and its best prompts.
    sorting_metrics = [name for name, metric_spec in METRICS.items() if metric_spec.ends]
    sort_metric = _first_measured(sorting_metrics, saved.prompts)
    rows: list[Row] = []
    for prompt in evenly(_worst_prompts_first(saved, sort_metric), MAX_ROWS):
        items = saved.by_prompt[prompt["id"]]
        try:
            images = [_middle_frame(path_inside(saved.home, item["file"])) for item in items]
        except UserError:  # a file was deleted or damaged after it was scored
            continue
        value = f", {title(sort_metric)} {float(prompt[sort_metric]):.2f}" if sort_metric else ""
        rows.append((images, f"{items[0]['prompt']} ({prompt['id']}{value})".strip()))
    order = f", from worst to best by {title(sort_metric)}" if sort_metric else ""
    return "seeds.png", f"Each row shows one prompt with all its seeds{order}", rows


def _middle_frame(file: Path) -> np.ndarray:
    return read_through(file, lambda clip: clip.pick([len(clip) // 2])[0])


def _worst_prompts_first(saved: SavedResult, metric: str) -> list[Mapping[str, str]]:
    """Return the rows of prompts.csv from worst to best by a metric, or in their stored order if `metric` is "".

    Prompts with an unreadable sample, or without a value, are left out.
    """
    unreadable = {item["id"] for item in saved.items if not is_readable(item)}
    prompts = [prompt for prompt in saved.prompts if prompt["id"] not in unreadable]
    if not metric:
        return prompts
    sign = 1 if spec(metric).direction == "higher" else -1
    measured = [prompt for prompt in prompts if prompt[metric]]
    return sorted(measured, key=lambda prompt: sign * float(prompt[metric]))


def _first_measured(metrics: Sequence[str], rows: Sequence[Mapping[str, str]]) -> str:
    """Return the first of these metrics that has a value in any row, or ""."""
    return next((metric for metric in metrics if any(row.get(metric) for row in rows)), "")


def _draw(rows: Sequence[Row]) -> np.ndarray:
    """Return the whole picture, uint8 (H, W, 3), with the rows below each other on white."""
    strips = [np.hstack(list(map(_cell, images))) for images, _ in rows]
    width = max(strip.shape[1] for strip in strips)
    padded = [np.pad(strip, ((0, GAP), (0, width - strip.shape[1]), (0, 0)), constant_values=255) for strip in strips]
    return np.concatenate(padded)


def _cell(image: np.ndarray) -> np.ndarray:
    """Return an image scaled to a height of SIDE pixels, with a white gap to its right."""
    method = cv2.INTER_AREA if len(image) > SIDE else cv2.INTER_NEAREST
    image = cv2.resize(image, (max(1, round(image.shape[1] * SIDE / len(image))), SIDE), interpolation=method)
    return np.pad(image, ((0, 0), (0, GAP), (0, 0)), constant_values=255)
