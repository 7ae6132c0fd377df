"""The images that come with prompts, such as a clip's first frame or the references of an edit."""

from collections.abc import Sequence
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


def fitted(references: References, size: tuple[int, int]) -> References:
    """Return a prompt's image cropped to the shape of the samples, since a pipeline would stretch it. `size` is their
    height and width, with 0 if unknown. An image of about that shape stays as it is, and so do several references."""
    import numpy as np

    images = each_image(references)
    if len(images) > 1 or not all(size):
        return references
    image = np.asarray(images[0])  # it may be a PIL image
    height, width = size
    has_shape = 1 / SAME_SHAPE <= aspect_ratio(image) * height / width <= SAME_SHAPE
    return references if has_shape else centre_crop(image, size)


def centre_crop(image: np.ndarray, size: tuple[int, int]) -> np.ndarray:
    """Return the largest part of an image that has the aspect ratio of this height and width. It is not resized."""
    scale = min(image.shape[0] / size[0], image.shape[1] / size[1])
    height, width = max(1, round(scale * size[0])), max(1, round(scale * size[1]))
    top, left = (image.shape[0] - height) // 2, (image.shape[1] - width) // 2
    return image[top : top + height, left : left + width]
