"""What a benchmark would download: models, LoRAs, and the networks of its metrics."""

from __future__ import annotations

from collections.abc import Sequence

import torch

from pdmd.memory.advice import least_download
from pdmd.memory.machine import GB
from pdmd.teachers.sources.names import ModelSource
from pdmd.teachers.sources.sampling import local_lora_file

from ..features.weights import SOURCES, find, with_size
from ..request import Request
from ..scorers import has_room, networks_of_metrics
from .planned import PlannedModel


def downloads(requests: Sequence[Request], models: Sequence[PlannedModel], device: str) -> list[str]:
    """Each download of a benchmark on this device, with its size."""
    names = []
    for model in models:
        names += _of_model(model)
    for request in requests:
        names += _of_metrics(request, device) if request.fetch else []
    return list(dict.fromkeys(names))


def _of_model(model: PlannedModel) -> list[str]:
    names = []
    source: ModelSource = model.source.alias_of or model.source
    if source.student and source.student.lora:
        names += [f"{source.spec} (size unknown)"] if source.needs_download else []
        source = source.base.alias_of or source.base
    if source.planned or source.needs_download:
        size = f"at least {least_download(model.architecture) / GB:.3g} GB" if model.architecture else "size unknown"
        names.append(f"{source.spec} ({size})")
    return names + [f"{lora} (size unknown)" for lora in model.record.lora if local_lora_file(lora) is None]


def _of_metrics(request: Request, device: str) -> list[str]:
    needed = networks_of_metrics(request, request.match_media())
    missing = [name for name in SOURCES if name in needed and find(name, request.weights) is None]
    if "qwen_vl" not in missing or has_room(device):
        return [with_size(name) for name in missing]
    names = [with_size(name) for name in missing if name != "qwen_vl"]
    gpu_is_elsewhere = device.startswith("cuda") and not torch.cuda.is_available()
    return [*names, f"{with_size('qwen_vl')}, on a large GPU"] if gpu_is_elsewhere else names
