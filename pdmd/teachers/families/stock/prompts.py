"""Encodes the prompts of the generic teacher and their images, through the disk cache if there is one.

The generic teacher serves diffusers pipelines that pdmd has no special code for, so it does not know how to call their
text encoders. To encode a prompt, it runs the pipeline up to the denoiser, and records what the encoders return. It
does so twice, with and without guidance.

`pack` flattens these "recordings" into named tensors for the cache, and `unpack` restores them for a `Condition`.

The teacher's `Survey` holds the two ways to call the pipeline, and the recordings of an example prompt.
`teacher.embeddings` is the disk cache, or None. `teacher.first_frames` says that each prompt comes with an image.
"""

import hashlib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import diffusers
import numpy as np
import torch
from PIL import Image
from torch import Tensor
from torch.nn.functional import pad

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.console.progress import Update
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.stock.loop import refusing
from pdmd.teachers.families.stock.recording import Condition, Conditions, PromptImage, Recording
from pdmd.teachers.families.stock.survey import Survey
from pdmd.teachers.input_images import Images, References, each_image, only_image
from pdmd.teachers.runtime.embeddings import Rows
from pdmd.teachers.runtime.lora import changes_sha256
from pdmd.teachers.sources.kinds import call_parameters

#: The pipelines that take a list of images as the references of one prompt. For the others, a list is a batch.
SEVERAL_REFERENCES = re.compile(r"Flux2|QwenImageEditPlus|QwenImage21|ZImageOmni")
#: The name of the tensor that holds the structure of the recordings, as JSON.
STRUCTURE = "structure"


class PromptEncoder:
    """Turns prompts into conditions, for both the guided and the unguided call of a surveyed pipeline."""

    def __init__(self, teacher: PipelineTeacher, survey: Survey) -> None:
        self.teacher, self.survey = teacher, survey
        #: The example's tensors. A prompt's entry in the cache leaves out those that it shares with the example.
        self.example = pack(survey.example.recordings, Rows())
        self.call_sha256 = _call_sha256(teacher, survey)

    def encode(self, prompts: Sequence[str], images: Images) -> Conditions:
        """Return the conditions of the prompts. Only prompts that are not cached go through the encoders.

        Raises UserError if the prompts need images and have none, or have more than the pipeline takes.
        """
        teacher = self.teacher
        keys = self._keys(prompts, images)
        embed = partial(self._embed_missing, keys, prompts, images)
        if teacher.embeddings is not None:
            embedded = teacher.embeddings.rows(keys, embed, teacher.device)
        else:
            encoded_ahead = teacher.encoded.get(tuple(prompts))
            embedded = encoded_ahead or teacher.retry_offloaded(lambda: list(embed(keys)))
        conditions = []
        for i, packed in enumerate(embedded):
            conditions.append(self.condition(prompts[i], self._image(images, i), packed))
        return Conditions(conditions)

    def store(self, prompts: Sequence[str], images: Images, progress: Update | None) -> None:
        """Add the missing prompts to the disk cache."""
        assert self.teacher.embeddings
        keys = self._keys(prompts, images)
        embed = partial(self._embed_missing, keys, prompts, images)
        self.teacher.embeddings.add(keys, embed, self.teacher.device, progress)

    def embed(self, prompt: str, image: PromptImage) -> Rows:
        """Run the encoders on a prompt and its image, and return the packed recording.

        The encoders must be on the device.
        """
        with refusing(self.teacher.name, self.teacher.pipeline):
            return pack(self.survey.record(prompt, image).recordings, self.example)

    def condition(self, prompt: str, image: PromptImage, embedded: Rows) -> Condition:
        """Return the condition of a prompt, given the packed recording that `embed` returned for it."""
        return Condition(prompt, image, unpack(embedded, self.example))

    def _embed_missing(
        self, keys: list[str], prompts: Sequence[str], images: Images, missing: list[str]
    ) -> Iterator[Rows]:
        """Load the encoders, and yield the packed recording for each `missing` key.

        `keys` has the key of each prompt.
        """
        index_of_key = {key: i for i, key in enumerate(keys)}
        with self.teacher.encoders_on_device():
            for key in missing:
                yield self.embed(prompts[index_of_key[key]], self._image(images, index_of_key[key]))

    def _keys(self, prompts: Sequence[str], images: Images) -> list[str]:
        """Return each prompt's key in the cache. It consists of the call's hash, the images' hashes and the text."""
        if not self.teacher.first_frames:
            return [f"{self.call_sha256} {prompt}" for prompt in prompts]
        if images is None or len(images) != len(prompts):
            raise UserError(f"teacher {self.teacher.name} needs an image with every prompt")
        keys = []
        for index, prompt in enumerate(prompts):
            arrays = self._arrays(images[index])
            checksums = " ".join(f"{x.shape} {hashlib.sha256(x.tobytes()).hexdigest()}" for x in arrays)
            keys.append(f"{self.call_sha256} {checksums} {prompt}")
        return keys

    def _arrays(self, references: References) -> list[np.ndarray]:
        """Return a prompt's images as arrays. Raises UserError if it has several, and the pipeline takes only one."""
        if not takes_several_references(self.teacher.pipeline_class):
            references = only_image(references, self.teacher.name)
        return [np.asarray(image) for image in each_image(references)]

    def _image(self, images: Images, index: int) -> PromptImage:
        """Return the pipeline's `image` argument for the prompt at this index: a PIL image, a list of them, or None.

        A pipeline that takes no size makes its sample in the size of the image. So for such a pipeline the images are
        resized to the teacher's size.
        """
        if images is None or not self.teacher.first_frames:
            return None
        references = [Image.fromarray(x) for x in self._arrays(images[index])]
        if "height" not in call_parameters(self.teacher.pipeline_class):
            height, width = self.teacher.size
            references = [image.resize((width, height)) for image in references]
        return references if len(references) > 1 else references[0]


def takes_several_references(pipeline_class: type) -> bool:
    """Return whether one prompt may come with several reference images."""
    return bool(SEVERAL_REFERENCES.match(pipeline_class.__name__))


def _call_sha256(teacher: PipelineTeacher, survey: Survey) -> str:
    """Return a hash of all that a recording depends on, besides its prompt and image and the encoders' files."""
    pipeline = teacher.pipeline
    options = {key: value for key, value in pipeline.config.items() if key not in pipeline.components}
    configs = []
    for config in options, getattr(pipeline, teacher.denoiser).config:
        configs.append({key: value for key, value in config.items() if not key.startswith("_")})
    calls = {loop.name: loop.arguments for loop in (survey.guided, survey.unguided)}
    software_and_example = [diffusers.__version__, type(pipeline).__name__, survey.example.prompt]
    encoder_loras = changes_sha256(teacher.tuned_encoders)
    return json_sha256([software_and_example, configs, calls, teacher.size, encoder_loras], sort_keys=True)


# A recording is a nest of dicts, tuples, lists and tensors, but the cache stores only named tensors (`Rows`).


def pack(recordings: Mapping[str, Recording], example: Rows) -> Rows:
    """Flatten recordings into named tensors for the cache. The tensor STRUCTURE says how to nest them again.

    Each tensor is stored once, without its zero padding.

    Some tensors are the same for every prompt, such as the negative prompt's embedding. To save space, one example
    prompt is packed first, with an empty `example`. That result is then passed as `example` for every other prompt,
    and a tensor that it already has is only referred to by name.

    Raises ValueError if the recordings hold anything but tensors and values that JSON can store.
    """
    tensors = Rows()

    def describe(value: Any, path: str) -> Any:
        """Return the value in a form for JSON. Each tensor is replaced by its name, and new ones go into `tensors`."""
        if isinstance(value, Tensor):
            unpadded = _unpadded(value)
            name = _name_of(unpadded, example | tensors)
            if name is None:
                prefix = "own" if example else "example"  # keeps a prompt's names apart from the example's
                name = f"{prefix}{path}"
                tensors[name] = unpadded
            return {"tensor": name, "shape": list(value.shape)}
        if isinstance(value, dict):
            return {"dict": {key: describe(x, f"{path}/{key}") for key, x in value.items()}}
        if isinstance(value, tuple | list):
            items = [describe(x, f"{path}/{i}") for i, x in enumerate(value)]
            return {"tuple": items} if isinstance(value, tuple) else {"list": items}
        if value is None or isinstance(value, str | int | float):
            return value
        raise ValueError(f"its encoders return a {type(value).__name__}, which pdmd cannot store")

    structure = json.dumps(describe(dict(recordings), "")).encode()
    return tensors | {STRUCTURE: torch.tensor(list(structure), dtype=torch.uint8)}


def unpack(rows: Rows, example: Rows) -> dict[str, Recording]:
    """Return the recordings from which `pack` made these tensors. `example` must be the one that `pack` got."""
    tensors = example | rows

    def restore(described: Any) -> Any:
        if not isinstance(described, dict):
            return described
        if "tensor" in described:
            return _padded(tensors[described["tensor"]], described["shape"])
        if "dict" in described:
            return {key: restore(x) for key, x in described["dict"].items()}
        if "tuple" in described:
            return tuple(map(restore, described["tuple"]))
        return list(map(restore, described["list"]))

    structure = json.loads(rows[STRUCTURE].numpy().tobytes())
    return dict(restore(structure))


def _name_of(x: Tensor, tensors: Rows) -> str | None:
    """Return the name of a tensor that equals x, or None if there is none."""
    for name, other in tensors.items():
        if other.dtype == x.dtype and torch.equal(other, x):
            return name
    return None


def _unpadded(x: Tensor) -> Tensor:
    """Return embeddings (n, tokens, width) without the all-zero tokens at their end. Other tensors are unchanged."""
    if x.ndim != 3:
        return x
    nonzero_tokens = x.ne(0).any(2).any(0).nonzero()
    length = int(nonzero_tokens.max()) + 1 if len(nonzero_tokens) else 0
    return x[:, :length].clone()


def _padded(x: Tensor, shape: list[int]) -> Tensor:
    """Undo `_unpadded`: append tokens of zeros until x has this shape."""
    return x if list(x.shape) == shape else pad(x, (0, 0, 0, shape[1] - x.shape[1]))
