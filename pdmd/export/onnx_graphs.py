"""Writes a Wan model as ONNX graphs, for browsers and other runtimes. docs/export.md shows how to sample with them.

The folder gets a graph for the text encoder (prompt.onnx), one for each expert (expert_1.onnx and so on), and one for
the decoder (pixels.onnx). The sampling loop is left to the user's program, and model.json tells it which expert to call
at which noise level.
"""

import json
import logging
import warnings
from collections.abc import Mapping
from pathlib import Path

import torch
from torch import Tensor, nn

from pdmd.errors import UserError
from pdmd.io.files import identity_without_path
from pdmd.plan import expert_at
from pdmd.sample import Guided, Sampler, Student
from pdmd.teachers.adapters.fine_tune import OWN_COPIES
from pdmd.teachers.families.wan import Wan
from pdmd.teachers.runtime.lora import copy_without_adapters

#: The file that describes how to sample: the noise levels, the graph of each step, guidance, and the latent's shape.
MODEL = "model.json"


def write(model: Sampler, folder: Path) -> None:
    """Write a model's graphs, its tokenizer and model.json into a folder. Raises UserError unless the model is a
    text-to-video Wan."""
    write_experts(model, folder)
    write_shared(model, folder)


def write_experts(model: Sampler, folder: Path) -> None:
    """Write what a student does not share with its teacher: expert_1.onnx and so on, and model.json."""
    teacher = model.teacher
    if type(teacher) is not Wan:
        raise UserError(f"{model.name}: only a text-to-video Wan can become ONNX graphs")
    if isinstance(model, Student):
        nets = model.experts
        guidance = 1.0
        grid = model.grid
        expert_of_step = model.expert_of_step
    elif isinstance(model, Guided) and (len(teacher.experts) == 1 or OWN_COPIES in (teacher.fine_tune or {})):
        # A teacher, which is sampled with CFG. model.json has room for only one guidance weight, so the teacher must
        # have a single denoiser, or experts that are all copies of one denoiser.
        nets = teacher.experts
        guidance = teacher.guidance_by_expert[0]
        grid = [*model.noise_levels, 0.0]
        expert_of_step = [expert_at(t, teacher.bounds) for t in model.noise_levels]
    else:
        raise UserError(f"{model.name} has several networks with separate guidance weights: export a student of it")
    x = torch.zeros(1, *teacher.shape(teacher.frames))
    prompt = teacher.encode([""])
    for k, net in enumerate(nets, start=1):
        save(
            VelocityGraph(teacher, copy_without_adapters(net)),
            {"x": x, "t": torch.ones(1), "prompt": prompt},
            folder / f"expert_{k}.onnx",
        )
    description = {
        "format": 1,
        "name": model.name,
        "grid": list(grid),
        "experts": [k + 1 for k in expert_of_step],
        "guidance": guidance,
        "negative_prompt": teacher.negative_prompt_text,
        "latent": list(x.shape[1:]),
        "fps": teacher.fps,
        "model": identity_without_path(model.identity),
    }
    (folder / MODEL).write_text(json.dumps(description, indent=1) + "\n")


def write_shared(model: Sampler, folder: Path) -> None:
    """Write what a teacher and its students share: the text encoder, the decoder, and the tokenizer."""
    teacher = model.teacher
    assert isinstance(teacher, Wan)
    tokenizer = teacher.pipeline.tokenizer
    tokens = tokenizer([""], padding="max_length", max_length=teacher.length, return_tensors="pt").input_ids
    save(
        TextEncoderGraph(teacher.pipeline.text_encoder, tokenizer.pad_token_id),
        {"tokens": tokens},
        folder / "prompt.onnx",
    )
    save(DecoderGraph(teacher), {"x": torch.zeros(1, *teacher.shape(teacher.frames))}, folder / "pixels.onnx")
    # The file keeps the padding of the tokenizer's last call above, so it pads to the length that prompt.onnx takes.
    tokenizer.backend_tokenizer.save(str(folder / "tokenizer.json"))


def save(module: nn.Module, inputs: Mapping[str, Tensor], path: Path) -> None:
    """Write a module as an ONNX graph. `inputs` has an example of each input by name, which fixes its shape."""
    from onnxscript.ir.passes.common import ClearMetadataAndDocStringPass

    logging.getLogger("onnxscript").setLevel(logging.ERROR)  # it warns about every operation that it cannot optimise
    with torch.no_grad(), warnings.catch_warnings():
        warnings.simplefilter("ignore")  # torch warns about its own code
        program = torch.onnx.export(
            module.eval(), tuple(inputs.values()), dynamo=True, verbose=False, input_names=list(inputs),
            output_names=["out"],
        )  # fmt: skip
    assert program
    ClearMetadataAndDocStringPass()(program.model)  # each node has a stack trace, with the paths of this machine
    program.save(path)


class VelocityGraph(nn.Module):
    """Computes the unguided velocity at a noisy latent x (1, channels, frames, height, width) and a time t (1,)."""

    def __init__(self, teacher: Wan, net: nn.Module) -> None:
        super().__init__()
        self.net, self._velocity = net, teacher.velocity

    def forward(self, x: Tensor, t: Tensor, prompt: Tensor) -> Tensor:
        return self._velocity(self.net, x, t, prompt)


class TextEncoderGraph(nn.Module):
    """Computes a prompt's embedding (1, length, width) from its token ids (1, length), with zeros at the padding."""

    def __init__(self, encoder: nn.Module, padding: int) -> None:
        super().__init__()
        self.encoder, self.padding = encoder, padding

    def forward(self, tokens: Tensor) -> Tensor:
        mask = tokens != self.padding
        return self.encoder(tokens, mask.long()).last_hidden_state.float() * mask[..., None]


class DecoderGraph(nn.Module):
    """Decodes a clean latent x to frames (1, 3, frames, height, width) in [-1, 1]."""

    def __init__(self, teacher: Wan) -> None:
        super().__init__()
        self.vae, self._denormalised = teacher.pipeline.vae, teacher.denormalised

    def forward(self, x: Tensor) -> Tensor:
        return self.vae.decode(self._denormalised(x), return_dict=False)[0]
