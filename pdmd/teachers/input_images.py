"""The images that come with prompts, such as a clip's first frame or the references of an edit."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from pdmd.errors import UserError

if TYPE_CHECKING:
    import numpy as np

#: What comes with one prompt: an image, uint8 (H, W, 3) of any size, or a tuple of several reference images.
type References = np.ndarray | tuple[np.ndarray, ...]
#: The images of some prompts; None if the prompts have none.
Images = Sequence[References] | None
#: An image has the shape of the samples if their aspect ratios differ by at most this factor.
SAME_SHAPE = 1.1
#: The usual end of the warning about images of another shape.
MAY_STRETCH = "crop such images, or the pipeline may stretch them"


def each_image(references: References) -> tuple[np.ndarray, ...]:
    return references if isinstance(references, tuple) else (references,)


def only_image(references: References, model: str) -> np.ndarray:
    """Return a prompt's image, for a model that takes only one. Raises UserError if there are several."""
    images = each_image(references)
    if len(images) > 1:
        raise UserError(f"model {model} takes one image with a prompt, not {len(images)}")
    return images[0]


def aspect_ratio(references: References) -> float:
    """Return the width of a prompt's first image, divided by its height."""
    height, width = each_image(references)[0].shape[:2]
    return float(width / height)


def shape_warning(ratios: Mapping[str, float], size: tuple[int, int], outcome: str = MAY_STRETCH) -> str:
    """Return a warning about the images whose shape differs from that of the samples; empty if there are none.

    `ratios` has each image's aspect ratio, by the image's name. `size` is the height and width of the samples, and
    `outcome` ends the warning.
    """
    height, width = size
    misfits = [name for name, ratio in ratios.items() if not 1 / SAME_SHAPE <= ratio * height / width <= SAME_SHAPE]
    if not misfits:
        return ""
    if len(ratios) > 1:
        subject = f"{len(misfits):,} of {len(ratios):,} images, such as {misfits[0]}, have"
    else:
        subject = f"{misfits[0]} has"
    return f"{subject} another shape than the samples, which are {width} wide and {height} high; {outcome}"
