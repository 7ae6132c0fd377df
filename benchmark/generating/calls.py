"""Calls a model with a batch of prompts, seeds and first frames."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from inspect import signature
from typing import Any

from pdmd.errors import OptionError
from pdmd.media import read_video
from pdmd.prompt_files.prompt_set import FirstFrame, Prompt
from pdmd.teachers import Pictured, References
from pdmd.teachers.input_images import only_image

from ..suites import DIVERSITY, Suite
from .generation import Generation


def call_model(method: Callable[..., Any], generation: Generation, rows: Sequence[tuple[Prompt, int]]) -> Any:
    """Call a model's `method` for these prompts and seeds, and return its result. The method takes the arguments of
    `Model.generate`, as `warm_up` does too."""
    texts = texts_of(rows)
    seeds = [seed for _, seed in rows]
    images = [_read_images(prompt.first_frame) for prompt, _ in rows if prompt.first_frame]
    if not images:
        return method(texts, seeds, generation.suite.frames)
    if "images" in signature(method).parameters:
        return method(texts, seeds, generation.suite.frames, images=images)
    # A model that was written for version 0.1.0 expects each image to be attached to its text.
    name = generation.model.name
    pictured = [Pictured(text, only_image(image, name)) for text, image in zip(texts, images, strict=True)]
    return method(pictured, seeds, generation.suite.frames)


def texts_of(rows: Sequence[tuple[Prompt, int]]) -> list[str]:
    return [prompt.text for prompt, _ in rows]


def _read_images(files: FirstFrame) -> References:
    """Return a prompt's first frame, uint8 (H, W, 3), or a tuple of images if an edit has several references."""
    images = [read_video(path).frames[0] for path in (files.path, *files.further)]
    return tuple(images) if files.further else images[0]


def check_length(generation: Generation, frames: int) -> None:
    """Raise UserError if the suite needs clips, but the model has made a sample whose number of `frames` is 1.

    This check concerns only a model that does not state its length. Other models are checked before they are sampled.
    """
    model, suite = generation.model, generation.suite
    suite_needs_clips = suite.frames is None
    if suite_needs_clips and frames == 1 and model.frames == 0:
        raise OptionError(needs_clips_message(model.name, suite))


def needs_clips_message(model_name: str, suite: Suite) -> str:
    advice = "leave out --clips" if suite.name == DIVERSITY.name else f"use --suite {DIVERSITY.name}"
    return f"model {model_name} makes single images, but suite {suite.name} needs clips; {advice}"


def print_outlook(generation: Generation, count: int) -> None:
    """Print how long `count` samples will take, if that is long and can be estimated."""
    from pdmd.memory.sampling import outlook  # imports torch

    if text := outlook(generation.model, count, generation.suite.frames):
        print(text)
