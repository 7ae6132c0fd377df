"""The picture in report.md: a row of frames, or of images, for each of a few prompts, and a list of what they show."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import cv2
import numpy as np

from pdmd.errors import UserError
from pdmd.media import path_inside, read_through, write_png

from ..media.glimpse import evenly, glimpse
from ..metrics.quality.words_right import asked_words
from ..metrics.table import DIS, METRICS, spec, title
from ..results.saved import SavedResult
from .markdown import escape

FLOW = "optical_flow", "optical_flow" + DIS  # sorts clips
ROWS = 8  # clips or prompts in the picture, at most
SIDE, GAP = 128, 4  # pixels: the height of a row, and the space between two images

Row = tuple[Sequence[np.ndarray], str]  # images, uint8 (h, w, 3), and what they show


def write_picture(saved: SavedResult, out: Path) -> list[str]:
    """Write the picture of a result's report into `out`. Returns the lines of Markdown that show it; none if there is
    nothing to show."""
    name, caption, rows = _prompts(saved) if saved.prompts else _clips(saved)
    if not rows:
        return []
    strips = [np.concatenate([_cell(image) for image in images], axis=1) for images, _ in rows]
    width = max(strip.shape[1] for strip in strips)
    padded = [np.pad(s, ((0, GAP), (0, width - s.shape[1]), (0, 0)), constant_values=255) for s in strips]
    write_png(out / name, np.concatenate(padded))
    return [f"{caption}:", "", f"![{caption}]({name})", "", *(f"1. {escape(text)}" for _, text in rows), ""]


def _clips(saved: SavedResult) -> tuple[str, str, list[Row]]:
    """Some frames of up to ROWS clips, from least to most flow."""
    name = next((name for name in FLOW if any(row.get(name) for row in saved.items)), "")
    rows: list[Row] = []
    for row in evenly(sorted((row for row in saved.items if row.get(name)), key=lambda row: float(row[name])), ROWS):
        try:
            frames = glimpse(path_inside(saved.home, row["file"])).strip
        except UserError:
            continue
        facts = f"{row['id']}, seed {row['seed']}, flow {float(row[name]):.2f} px a frame"
        rows.append((frames, f"{row['prompt']} ({facts})" if row["prompt"] else facts))
    return "clips.png", "Clips from least to most flow, first to last frame", rows


def _prompts(saved: SavedResult) -> tuple[str, str, list[Row]]:
    """Up to ROWS prompts with all their images, from worst to best by the first metric with words for both `ends`;
    without one, in their own order."""
    sorting = (name for name, row in METRICS.items() if row.ends)
    by = next((name for name in sorting if any(prompt.get(name) for prompt in saved.prompts)), None)
    samples = saved.by_prompt
    ranked = [prompt for prompt in saved.prompts if all(row["frames"] != "0" for row in samples[prompt["id"]])]
    if by:
        sign = 1 if spec(by).direction == "higher" else -1
        ranked = sorted((prompt for prompt in ranked if prompt[by]), key=lambda prompt: sign * float(prompt[by]))
    rows: list[Row] = []
    for prompt in evenly(ranked, ROWS):
        files = [path_inside(saved.home, row["file"]) for row in samples[prompt["id"]]]
        images = [read_through(file, lambda clip: clip.pick([len(clip) // 2])[0]) for file in files]
        text = samples[prompt["id"]][0]["prompt"]
        words = " ".join(asked_words(text)) if by == "words_right" else text
        facts = ", ".join([prompt["id"], *([f"{title(by)} {float(prompt[by]):.2f}"] if by else [])])
        rows.append((images, f"{words} ({facts})" if words else facts))
    if by == "words_right":
        return "seeds.png", "Each row shows the words that one prompt asks for, and its images", rows
    order = f", from least to most diverse by {title(by)}" if by else ""
    return "seeds.png", f"Each row shows one prompt with all its seeds{order}", rows


def _cell(image: np.ndarray) -> np.ndarray:
    """An image, SIDE pixels high, with a white gap to the right."""
    method = cv2.INTER_AREA if len(image) > SIDE else cv2.INTER_NEAREST
    image = cv2.resize(image, (max(1, round(image.shape[1] * SIDE / len(image))), SIDE), interpolation=method)
    return np.pad(image, ((0, 0), (0, GAP), (0, 0)), constant_values=255)
