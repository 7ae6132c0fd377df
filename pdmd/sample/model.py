"""Says what the benchmark needs from anything that makes samples, and has the checks that all such models share."""

from collections.abc import Sequence
from typing import Any, Protocol

import numpy as np
import torch
from torch import Tensor

from pdmd.errors import UserError
from pdmd.teachers.input_images import Images
from pdmd.teachers.prompt_text import prompt_warnings

OFFLOADED = "{name} does not fit on {device}, so its idle parts are offloaded, which takes time"


class Model(Protocol):
    """Anything that makes samples: a teacher, a student, or any other object with these attributes."""

    name: str
    domain: str  # the kind of prompts that it understands, such as "open" or "sprites"
    first_frames: bool  # whether each prompt needs an image, the first frame of its clip
    fps: int
    frames: int  # the default length of a clip; 1 for images; 0 if only its samples show it

    @property
    def identity(self) -> dict[str, Any]: ...

    def generate(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> np.ndarray:
        """Return one clip or image for each prompt and seed, as uint8 (n, frames, H, W, 3)."""


def check_finite(x: Tensor, name: str, seeds: Sequence[int]) -> None:
    """Raise UserError if any latent in x (n, ...) is not finite, because it would decode to a black picture."""
    is_finite = torch.isfinite(x).flatten(1).all(1).tolist()
    if not all(is_finite):
        raise UserError(
            f"{name} made a sample that is not finite (NaN or infinite), with seed {seeds[is_finite.index(False)]}: "
            "its weights are damaged, or its precision is too low"
        )


def unread_text(model: Model, prompts: Sequence[tuple[str, str]]) -> list[str]:
    """Return warnings about text that the model will not read as it is meant.

    These are prompts that exceed its token limit, and prompts with a web UI's syntax for weights, such as "(fox:1.3)".
    The negative prompt is checked too. Each item of `prompts` is a label and a prompt: ("prompt m003", "a red fox").
    """
    settings = getattr(model, "settings", model)  # a user's own class may have the negative prompt itself
    limits = model.token_limits() if hasattr(model, "token_limits") else []
    negative_prompt = getattr(settings, "negative_prompt", None) or ""
    return prompt_warnings(prompts, limits, negative_prompt)
