"""Encodes the prompts of the generic teacher (teacher.py) and their images, through the disk cache if there is one.

To encode a prompt is to run the pipeline up to its denoiser, and to record what the encoders return. The recording is
packed into named tensors for the cache, and unpacked into a `Condition` when it is used.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Sequence
from functools import partial

import diffusers
import numpy as np
from PIL import Image

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.progress import Update
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.stock.conditions import Condition, Conditions, PromptImage, pack, unpack
from pdmd.teachers.families.stock.refusal import refusing
from pdmd.teachers.families.stock.survey import Survey
from pdmd.teachers.input_images import Images, References, each_image, only_image
from pdmd.teachers.runtime.embeddings import Rows
from pdmd.teachers.runtime.lora import changes_sha256
from pdmd.teachers.sources.kinds import call_parameters

#: The pipelines that take a list of images as the references of one prompt. For the others, a list is a batch.
SEVERAL_REFERENCES = re.compile(r"Flux2|QwenImageEditPlus|QwenImage21|ZImageOmni")


def takes_several_references(pipeline_class: type) -> bool:
    """Return whether one prompt may come with several reference images."""
    return bool(SEVERAL_REFERENCES.match(pipeline_class.__name__))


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
        return Conditions([self.condition(prompts[i], self._image(images, i), rows) for i, rows in enumerate(embedded)])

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
