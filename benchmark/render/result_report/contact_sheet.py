"""The picture in report.md: a row of frames, or of images, for each of a few prompts, and a list of what they show."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.media import path_inside, read_through, write_png

from ...metrics.quality.words_right import asked_words
from ...metrics.table import DIS, METRICS, spec, title
from ...results.saved import SavedResult
from ...samples.preview import evenly, preview_of
from ..formats.markdown_text import escape

FLOW_METRICS = "optical_flow", "optical_flow" + DIS  # the first that a result has sorts its clips
MAX_ROWS = 8  # clips or prompts in the picture
SIDE, GAP = 128, 4  # pixels: the height of a row, and the space between two images

Row = tuple[Sequence[np.ndarray], str]  # images, uint8 (h, w, 3), and what they show


def write_picture(saved: SavedResult, out: Path) -> list[str]:
    """Write the picture of a result's report into `out`. Returns the lines of Markdown that show it; none if there is
    nothing to show."""
    if not saved.result.has_prompts:
        return []  # the benchmark's own report shows all its models side by side
    name, caption, rows = _prompts(saved) if saved.prompts else _clips(saved)
    if not rows:
        return []
    strips = [np.concatenate(list(map(_cell, images)), axis=1) for images, _ in rows]
    width = max(strip.shape[1] for strip in strips)
    padded = [np.pad(s, ((0, GAP), (0, width - s.shape[1]), (0, 0)), constant_values=255) for s in strips]
    write_png(out / name, np.concatenate(padded))
    return [f"{caption}:", "", f"![{caption}]({name})", "", *(f"1. {escape(text)}" for _, text in rows), ""]


def _clips(saved: SavedResult) -> tuple[str, str, list[Row]]:
    """Some frames of up to MAX_ROWS clips, from least to most flow."""
    name = _first_measured(FLOW_METRICS, saved.items)
    rows: list[Row] = []
    for row in evenly(
        sorted((row for row in saved.items if row.get(name)), key=lambda row: float(row[name])), MAX_ROWS
    ):
        try:
            frames = preview_of(path_inside(saved.home, row["file"])).strip
        except UserError:
            continue
        facts = f"{row['id']}, seed {row['seed']}, flow {float(row[name]):.2f} px a frame"
        rows.append((frames, f"{row['prompt']} ({facts})" if row["prompt"] else facts))
    return "clips.png", "Clips from least to most flow, first to last frame", rows


def _prompts(saved: SavedResult) -> tuple[str, str, list[Row]]:
    """Up to MAX_ROWS prompts with all their images, from worst to best by the first metric with words for both `ends`;
    without one, in their own order."""
    sort_metric = _first_measured([name for name, row in METRICS.items() if row.ends], saved.prompts)
    samples = saved.by_prompt
    unreadable = {row["id"] for row in saved.items if row["frames"] == "0"}
    ranked = [prompt for prompt in saved.prompts if prompt["id"] not in unreadable]
    if sort_metric:
        sign = 1 if spec(sort_metric).direction == "higher" else -1
        ranked = sorted(
            (prompt for prompt in ranked if prompt[sort_metric]), key=lambda prompt: sign * float(prompt[sort_metric])
        )
    rows: list[Row] = []
    for prompt in evenly(ranked, MAX_ROWS):
        files = [path_inside(saved.home, row["file"]) for row in samples[prompt["id"]]]
        images = [read_through(file, lambda clip: clip.pick([len(clip) // 2])[0]) for file in files]
        text = samples[prompt["id"]][0]["prompt"]
        words = " ".join(asked_words(text)) if sort_metric == "words_right" else text
        facts = ", ".join(
            [prompt["id"], *([f"{title(sort_metric)} {float(prompt[sort_metric]):.2f}"] if sort_metric else [])]
        )
        rows.append((images, f"{words} ({facts})" if words else facts))
    if sort_metric == "words_right":
        return "seeds.png", "Each row shows the words that one prompt asks for, and its images", rows
    order = f", from least to most diverse by {title(sort_metric)}" if sort_metric else ""
    return "seeds.png", f"Each row shows one prompt with all its seeds{order}", rows


def _first_measured(metrics: Sequence[str], rows: Sequence[Mapping[str, str]]) -> str:
    """The first of these metrics for which any row has a value; empty if there is none."""
    for metric in metrics:
        if any(row.get(metric) for row in rows):
            return metric
    return ""


def _cell(image: np.ndarray) -> np.ndarray:
    """An image, SIDE pixels high, with a white gap to the right."""
    method = cv2.INTER_AREA if len(image) > SIDE else cv2.INTER_NEAREST
    image = cv2.resize(image, (max(1, round(image.shape[1] * SIDE / len(image))), SIDE), interpolation=method)
    return np.pad(image, ((0, 0), (0, GAP), (0, 0)), constant_values=255)
