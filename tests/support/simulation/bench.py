"""Sampling and measuring on a simulated GPU of a given size, with networks and samples of the published sizes.

pdmd's own code decides what is offloaded, and raises if the memory is not enough. Each function returns the peak in
bytes.
"""

import gc
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import numpy as np
import timm
import torch
import transformers
from torch import nn
from torchvision.models import alexnet
from torchvision.models.optical_flow import raft_large

from pdmd.benchmark.features import dino, lpips, musiq, raft
from pdmd.benchmark.features.qwen_vl import QwenVL
from pdmd.benchmark.features.weights_file import WeightsFile
from pdmd.benchmark.running.batch_size import default_batch_size
from pdmd.benchmark.suites import get_suite
from pdmd.config import make_config
from pdmd.sample import Guided, Model, Student
from pdmd.sample.foreign.loading import convert_for_autoencoder, move_to
from pdmd.sample.foreign.pipeline_model import PipelineModel
from pdmd.sample.samplers import student_settings
from pdmd.teachers import Compute, Lora
from pdmd.teachers.families.pipeline import LONGEST_PROMPT, PipelineTeacher
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.published import PUBLISHED, QWEN25_VL_7B
from pdmd.teachers.sources.sampling import SamplingSettings
from pdmd.teachers.spec import ModelSpec
from pdmd.train.memory.sizes import build_encoder
from tests.gpu_test.blank import blank_teacher
from tests.support.published_networks import musiq_shapes
from tests.support.simulation.card import SimulatedGenerator
from tests.support.simulation.cuda import GPU
from tests.support.simulation.gpu import fake_gpu
from tests.support.simulation.integers import IntegersWithValues
from tests.support.simulation.meter import Meter
from tests.support.tiny_judge import write_judge
from tests.support.tiny_pipelines import chat_tokenizer

DEVICE = str(GPU)
COMPUTE = Compute("bfloat16", device=DEVICE)
#: It fills the text encoders.
PROMPT = "red " * LONGEST_PROMPT
#: Further steps take no more memory. UniPC keeps the results of two.
STEPS = 2
#: RAFT's largest batches are full after this many frames, and it forgets the earlier ones.
FRAMES_FOR_RAFT = 20


@contextmanager
def gpu_of(size: float) -> Iterator[Meter]:
    meter = Meter(size=size)
    with fake_gpu(meter), IntegersWithValues():
        yield meter


def loaded_teacher(name: str, device: str) -> PipelineTeacher:
    """A published teacher with its text encoder, as it is loaded for sampling."""
    blueprint = PUBLISHED[name].blueprint
    teacher = blank_teacher(name, blueprint, replace(COMPUTE, device=device))
    tokenizer = chat_tokenizer()
    tokenizer.model_max_length = LONGEST_PROMPT
    encoder = build_encoder(blueprint).requires_grad_(False).eval()
    teacher.pipeline.register_modules(text_encoder=encoder, tokenizer=tokenizer)
    teacher.embeddings = None
    teacher.grid = lambda steps: tuple(np.linspace(1, 0, steps + 1).tolist())  # its own needs tensors with values
    return teacher


def generate_one_batch(model: Model) -> None:
    """Make as many samples at once as a benchmark does by default."""
    outline = SimpleNamespace(one_at_a_time=isinstance(model, PipelineModel), frames=model.frames, size=model.size)
    count = default_batch_size([outline], None, DEVICE)
    gc.collect()  # building a network leaves reference cycles
    pixels = model.generate([PROMPT] * count, range(count))
    assert pixels.shape == (count, model.frames, *model.size, 3)


def student(name: str, size: float) -> float:
    """A student of Phased DMD by the default recipe, with an adapter for each phase."""
    config = make_config("phased", name)
    with gpu_of(size) as meter:
        teacher = loaded_teacher(name, DEVICE)
        adapters = [Lora(f"expert_{k}", config.student_rank, config.student_alpha, k) for k in range(STEPS)]
        experts = [teacher.network(1.0, adapter).requires_grad_(False) for adapter in adapters]
        settings = student_settings(teacher, SamplingSettings(), teacher.grid(STEPS))
        generate_one_batch(Student(teacher, name, experts, range(STEPS), settings, {}))
    return meter.peak


def euler_steps(name: str, size: float) -> float:
    """The guided teacher with pdmd's Euler steps."""
    with gpu_of(size) as meter:
        generate_one_batch(Guided(loaded_teacher(name, DEVICE), STEPS, COMPUTE))
    return meter.peak


def pipeline(name: str, size: float) -> float:
    """The guided teacher as its unmodified pipeline."""
    with gpu_of(size) as meter, mock.patch.object(torch, "Generator", SimulatedGenerator):
        teacher = loaded_teacher(name, "cpu")
        teacher.pipeline.set_progress_bar_config(disable=True)
        convert_for_autoencoder(teacher.pipeline, torch.bfloat16)
        move_to(teacher.pipeline, GPU, name)
        requested = SamplingSettings(steps=STEPS, requested=("steps",))
        settings = requested.completed(**teacher.settings.stated | requested.values, sampler="its own")
        with mock.patch("pdmd.sample.foreign.pipeline_model.check_schedule"):  # simulated timesteps have no values
            generate_one_batch(
                PipelineModel(teacher.pipeline, ModelSpec(find_planned(name), COMPUTE), name, settings, {})
            )
    return meter.peak


def measuring(name: str, size: float) -> float:
    """The metrics on a model's samples, with the networks of all suites on the GPU together."""
    settings = PUBLISHED[name].settings
    clip = np.zeros((settings.frames, settings.height, settings.width, 3), np.uint8)
    seeds = clip[:1].repeat(len(get_suite("diversity").seeds), axis=0)
    with tempfile.TemporaryDirectory() as folder:
        judge = QwenVL(write_judge(Path(folder)), DEVICE)
        tiny_config = transformers.AutoConfig.from_pretrained(folder)
    with gpu_of(size) as meter:
        vit = timm.create_model("vit_large_patch16_dinov3", num_classes=0, global_pool="token")
        musiq_tensors = {f"opt/target/{name}": torch.empty(shape) for name, shape in musiq_shapes().items()}
        with reading(raft, raft_large().state_dict()):
            flow = raft.Raft(Path("raft"), DEVICE)
        with reading(lpips, alexnet().state_dict()):
            distance = lpips.Lpips(Path("alexnet"), DEVICE)
        with reading(dino, vit.state_dict()):
            similarity = dino.Dinov3(Path("dinov3"), DEVICE)
        with reading(musiq, musiq_tensors):
            quality = musiq.Musiq(Path("musiq"), DEVICE)
        judge.net = published_judge(tiny_config).to(GPU)
        gc.collect()
        meter.restart()

        if settings.frames > 1:
            assert len([*flow.pairs(clip[:FRAMES_FOR_RAFT])]) == FRAMES_FOR_RAFT - 1
        distance.distances(seeds)
        similarity.embed(seeds)
        quality.quality(clip[: musiq.BATCH])
        judge.shows("a dog runs along the beach", clip, settings.fps)
    return meter.peak


def reading(module: object, tensors: dict[str, torch.Tensor]) -> mock._patch:
    """Inside, a module of `features` finds these tensors in its file of weights."""
    return mock.patch.object(module, "read", return_value=WeightsFile(Path("random"), "0" * 64, tensors))


def published_judge(tiny: transformers.PretrainedConfig) -> nn.Module:
    """Qwen2.5-VL-7B in bfloat16, with the control tokens of the tiny judge's tokenizer."""
    tokens = {key: value for key, value in tiny.to_dict().items() if key.endswith("_token_id")}
    blueprint = replace(PUBLISHED["qwen-image"].blueprint, text_encoder=QWEN25_VL_7B | tokens)
    return build_encoder(blueprint).requires_grad_(False).eval()
