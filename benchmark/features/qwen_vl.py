"""Computes VQAScore (Lin et al., ECCV 2024) for the metric `prompt_match`.

A vision-language model is asked whether an image or a clip shows its prompt, and the score is the probability that it
answers "Yes". The model is Qwen2.5-VL or Qwen3-VL, through transformers. The question, and what the model sees of a
clip, are those of t2v_metrics 3.1 for `qwen2.5-vl-7b`. Start at `QwenVL.shows`.
"""

import gc
import hashlib
import math
import re
from fractions import Fraction
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np
import torch
from safetensors import safe_open
from torchvision.transforms.v2 import InterpolationMode
from torchvision.transforms.v2 import functional as tvf

from pdmd.errors import UserError, first_line, out_of_memory
from pdmd.io.checksums import cached_sha256
from pdmd.io.files import parse_json
from pdmd.io.libraries.differences import dtype_option
from pdmd.media import Frames

from .estimators import LACK_OF_MEMORY, NETWORK_LOCK, DeviceMemoryError, Network
from .weights_file import weights_errors

QUESTION = 'Does this figure show "{}"? Please answer Yes or No.'
ANSWER = "Yes"  # as the first word of an answer; " Yes" is another token
#: Raise the version with every change to what the model sees or is asked.
VERSION = "vqa-1"
FPS = 8  # frames a second that the model sees of a clip
MIN_FRAMES, MAX_FRAMES = 4, 768  # that the model sees of a clip
MIN_PIXELS, MAX_PIXELS = 128 * 28 * 28, 360 * 420  # of each of those frames
#: (model_type, width of the language model) -> name. Any other model is named by its type and its width.
MODELS = {
    ("qwen2_5_vl", 3584): "Qwen2.5-VL-7B",
    ("qwen2_5_vl", 2048): "Qwen2.5-VL-3B",
    ("qwen3_vl", 2560): "Qwen3-VL-4B",
    ("qwen3_vl", 4096): "Qwen3-VL-8B",
}


class QwenVL(Network):
    """The model behind `prompt_match`.

    Its files are checked at once. The network is only loaded for the first sample, because until then the GPU may be
    needed to generate samples. From then on, the model is in one of three states:

    loaded           `net` is the network
    broken           `net` is None, and `problem` has the error message from loading it
    short of memory  `net` is None, and `problem` is empty
    """

    def __init__(self, folder: Path, device: str = "cpu") -> None:
        self.path, self.device = folder, device
        with weights_errors("qwen_vl", folder):
            self.name = model_name(folder)
            self.processor, self.answer_token = load_processor(folder)
            self.digest = folder_digest(folder)
        self.problem = ""

    def label(self, height: int, width: int) -> str:
        return f"VQAScore ({VERSION}) by {self.name}, weights {self.digest[:8]}"

    def provenance(self) -> dict[str, Any]:
        return self.record(self.name, question=QUESTION, version=VERSION)

    def load(self) -> None:
        """Load the network now, by reading `net`. Raises UserError if that fails, unless memory was short."""
        if self.net is None and self.problem:
            raise UserError(self.problem)

    def try_on(self, frames: np.ndarray) -> None:
        self.shows("a test", frames)

    def give_way(self) -> None:
        """Unload the network for good. This is called when scoring runs out of memory, to make room for the other
        metrics' networks. Afterwards `shows` reports a lack of memory."""
        with NETWORK_LOCK:
            self.net = None
            gc.collect()

    @cached_property
    def net(self) -> torch.nn.Module | None:
        """The network, loaded on first use; None if that has failed, so that it is not tried again for each sample."""
        from transformers import AutoModelForImageTextToText
        from transformers.utils import logging

        logging.disable_progress_bar()
        precision = dtype_option("transformers", "auto")
        try:
            with weights_errors("qwen_vl", self.path):
                net, info = AutoModelForImageTextToText.from_pretrained(
                    self.path, **precision, local_files_only=True, use_safetensors=True, output_loading_info=True
                )
                if info["missing_keys"]:
                    raise ValueError(f"it has no {min(info['missing_keys'])}")
            return net.to(self.device).eval().requires_grad_(False)
        except Exception as error:
            self.problem = "" if out_of_memory(error) else first_line(error)
            return None

    @torch.no_grad()
    def shows(self, text: str, frames: Frames, fps: float | Fraction | None = None) -> float:
        """Return the probability that the model answers "Yes" when asked whether an image or a clip shows `text`.

        The probability is taken over the whole vocabulary, from the model's own logits. `generate` would change them by
        its repetition penalty. Raises ValueError if the network cannot be loaded, the device has too little memory, or
        the probability is not finite.
        """
        with NETWORK_LOCK:  # the first use loads the network, which only one thread may do
            net = self.net
        if net is None:
            if self.problem:
                raise ValueError(self.problem)
            raise DeviceMemoryError(f"{self.device} {LACK_OF_MEMORY} for {self.name}")
        inputs = self.inputs(text, frames, fps).to(self.device)
        try:
            with NETWORK_LOCK:
                logits = net(**inputs, logits_to_keep=1, use_cache=False).logits[0, -1].float()
        except torch.OutOfMemoryError:
            raise DeviceMemoryError(f"{self.device} {LACK_OF_MEMORY} for {self.name} to see this sample") from None
        probability = float(logits.softmax(-1)[self.answer_token])
        if not math.isfinite(probability):
            raise ValueError(f"the answer of {self.name} is {probability}")
        return probability

    def inputs(self, text: str, frames: Frames, fps: float | Fraction | None = None) -> Any:
        """Return the model's inputs: the question about `text`, with the image or with some frames of the clip.

        Only those frames are kept in memory, at the size that the model sees.
        """
        if len(frames) < 2:
            question = self._question(text, "image")
            (image,) = frames
            return self.processor(text=[question], images=[image.copy()], return_tensors="pt")

        question = self._question(text, "video")
        indices = seen_frame_indices(len(frames), fps).tolist()
        metadata = {"total_num_frames": len(frames), "fps": float(fps or FPS), "frames_indices": indices}
        settings = {"do_resize": False, "do_sample_frames": False, "video_metadata": [metadata]}
        wanted = set(indices)
        video = torch.stack([self._resized(frame) for i, frame in enumerate(frames) if i in wanted])
        return self.processor(text=[question], videos=[video], videos_kwargs=settings, return_tensors="pt")

    def _question(self, text: str, kind: str) -> str:
        """Return QUESTION in the model's chat template, for a sample of this `kind`: "image" or "video"."""
        text = re.sub(r"<(?=\|)", "< ", text)  # so that a prompt cannot hold a control token
        content = [{"type": kind}, {"type": "text", "text": QUESTION.format(text)}]
        return self.processor.apply_chat_template([{"role": "user", "content": content}], add_generation_prompt=True)

    def _resized(self, frame: np.ndarray) -> torch.Tensor:
        """Return a frame, uint8 (H, W, 3), at the size that the model sees, as uint8 (3, h, w)."""
        from transformers.models.qwen2_vl.image_processing_qwen2_vl import smart_resize

        video_processor = self.processor.video_processor
        token_side = video_processor.patch_size * video_processor.merge_size  # in pixels
        size = smart_resize(*frame.shape[:2], token_side, min_pixels=MIN_PIXELS, max_pixels=MAX_PIXELS)
        pixels = torch.from_numpy(frame.copy()).permute(2, 0, 1)
        return tvf.resize(pixels, list(size), interpolation=InterpolationMode.BICUBIC, antialias=True)


def seen_frame_indices(frames: int, fps: float | Fraction | None) -> np.ndarray:
    """Return the indices of the frames that the model sees of a clip with this many `frames`.

    They are evenly spaced at about FPS a second, and their number is even. For example, the model sees 40 of 81 frames
    at 16 frames a second. A clip without a frame rate is taken to have FPS.
    """
    wanted = frames * FPS / float(fps or FPS)
    count = int(min(max(wanted, MIN_FRAMES), MAX_FRAMES, frames)) // 2 * 2
    return np.linspace(0, frames - 1, count).round().astype(int)


def model_name(folder: Path) -> str:
    """Return the name of the model in a folder. Raises ValueError if it is neither Qwen2.5-VL nor Qwen3-VL."""
    config = parse_json((folder / "config.json").read_bytes())
    kind = config["model_type"]
    width = config.get("text_config", config).get("hidden_size")
    if kind not in {known for known, _ in MODELS}:
        raise ValueError(f"it is of type {kind!r}")
    return MODELS.get((kind, width), f"{kind} of width {width}")


def load_processor(folder: Path) -> tuple[Any, int]:
    """Return the processor that turns text and pixels into the model's inputs, and the id of ANSWER's token."""
    from transformers import AutoProcessor

    processor = AutoProcessor.from_pretrained(folder, local_files_only=True)
    tokens = processor.tokenizer.encode(ANSWER, add_special_tokens=False)
    if len(tokens) != 1:
        raise ValueError(f"{ANSWER!r} is not one token")
    return processor, tokens[0]


def folder_digest(folder: Path) -> str:
    """Return one sha256 for all weights in a folder. Raises an error if there are none, or if a file was cut short."""
    files = sorted(folder.glob("*.safetensors"))
    if not files:
        raise ValueError("there are no weights in it")
    digest = hashlib.sha256()
    for file in files:
        with safe_open(file, "pt"):  # opened only because this raises an error if the file was cut short
            pass
        digest.update(bytes.fromhex(cached_sha256(file)))
    return digest.hexdigest()
