"""Reads the text in an image with PP-OCRv6, for the metric `words_right`, which checks the words that a prompt quotes.

The model runs in rapidocr, whose package has the weights. Only the suite `text` needs rapidocr and onnxruntime, so they
are imported when the first image is read.
"""

import logging
from collections.abc import Iterable
from functools import cached_property
from importlib.metadata import version
from typing import Any

import cv2
import numpy as np

from pdmd.io.libraries.requirements import require

from .estimators import NETWORK_LOCK, Estimator


class Ocr(Estimator):
    """The reader behind `words_right`. Raises LibraryError if its libraries are missing."""

    def __init__(self) -> None:
        require("ocr")

    @cached_property
    def engine(self) -> Any:
        import torch  # both are slow to import, and only needed here
        from rapidocr import RapidOCR

        threads = {"EngineConfig.onnxruntime.intra_op_num_threads": torch.get_num_threads()}
        return RapidOCR(params={"Global.log_level": logging.getLevelName(logging.ERROR)} | threads)

    @cached_property
    def characters(self) -> frozenset[str]:
        """All characters that the model can read."""
        # The engine's recogniser lists them, but is only loaded once it has text to read. So have it read one word.
        white = np.full((64, 256, 3), 255, np.uint8)
        self.engine(cv2.putText(white, "word", (60, 44), cv2.FONT_HERSHEY_DUPLEX, 1.5, (0, 0, 0)))
        return frozenset(self.engine.text_rec.postprocess_op.character)

    def label(self, height: int, width: int) -> str:
        return f"PP-OCRv6 small, rapidocr {version('rapidocr')}"

    def provenance(self) -> dict[str, Any]:
        return {"name": "PP-OCRv6 small", "rapidocr": version("rapidocr")}

    def try_on(self, frames: np.ndarray) -> None:
        self.read(frames[0])

    def read(self, image: np.ndarray) -> list[str]:
        """Return the text in an image, uint8 (H, W, 3), with one line for each box of text that the model finds."""
        bgr = np.ascontiguousarray(image[..., ::-1])
        return list(self.engine(bgr).txts or ())

    def read_for(self, words: Iterable[str], image: np.ndarray) -> list[str]:
        """Return the text in an image in which these words are sought. Several threads may call this at once.

        Raises ValueError if the words have a letter that the model does not know, and so could never read.
        """
        with NETWORK_LOCK:
            unknown = [c for c in "".join(words) if c.isalnum() and c not in self.characters]
            if unknown:
                raise ValueError(f"the text reader does not know {unknown[0]!r}, which the prompt asks for")
            return self.read(image)
