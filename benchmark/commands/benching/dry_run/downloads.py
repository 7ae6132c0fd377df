"""Lists what a benchmark would download: models, LoRAs, and the networks of its metrics.

`pdmd bench --dry-run` prints this list, and adds up the sizes for the disk space. Nothing is downloaded here. A Request
is the run of one suite, and a PlannedModel describes a model without its weights. A model's `source` says where its
files are. A source may be an alias, which is a folder with only settings for another model.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import torch

from pdmd.memory.advice import download_bytes
from pdmd.memory.machine import GB
from pdmd.memory.sizes import Size
from pdmd.teachers.sources.lora_files import local_lora_file
from pdmd.teachers.sources.model_source import ModelSource

from ....features.weights import local_weights, option_without, source_of
from ....features.weights_sources import SOURCES, WeightsSource
from ....running.networks import has_room, networks_of_metrics
from ....running.request import Request
from .planned import PlannedModel

#: The bytes of the units in which the networks of the metrics state their sizes.
UNITS = {"MB": GB / 1000, "GB": GB}


@dataclass(frozen=True)
class Download:
    """One download. `description` has its name and size, for the user. `size` is an upper limit in bytes, or None if it
    is not known."""

    description: str
    size: float | None = None


def downloads(requests: Sequence[Request], models: Sequence[PlannedModel], device: str) -> list[Download]:
    """Return the downloads of a benchmark on this device, without repeats. The metrics' networks are downloaded only
    with --fetch."""
    needed = []
    for model in models:
        needed += _model_downloads(model)
    for request in requests:
        if request.fetch:
            needed += _metric_downloads(request, device)
    return list(dict.fromkeys(needed))


def _model_downloads(model: PlannedModel) -> list[Download]:
    """Return the downloads for a model and its LoRAs. A student that is a LoRA also needs the pipeline that it was
    trained on."""
    needed = []
    source: ModelSource = model.source.without_alias
    if source.student and source.student.lora:
        if source.needs_download:
            needed.append(_unsized_download(source.spec))
        source = source.base.without_alias
    if source.needs_download:
        needed.append(_pipeline_download(source.spec, model.architecture))
    return needed + [_unsized_download(lora) for lora in model.requested.loras if local_lora_file(lora) is None]


def _metric_downloads(request: Request, device: str) -> list[Download]:
    """Return the downloads for the networks that a request's metrics need, and whose weights are not on this machine.

    By default, the vision-language model qwen_vl is used only on a large GPU, so it is not listed for other devices. A
    dry run for "cuda" on a machine without a GPU cannot know the GPU's size, and lists qwen_vl with a remark.
    """
    needed = networks_of_metrics(request, request.match_media())
    missing = {}
    for name in SOURCES:
        if name in needed and local_weights(name, request.weights) is None:
            missing[name] = source_of(name, request.weights)
    if "qwen_vl" not in missing or has_room(device):
        return [_network_download(name, source) for name, source in missing.items()]
    qwen_vl = missing.pop("qwen_vl")
    others = [_network_download(name, source) for name, source in missing.items()]
    gpu_is_elsewhere = device.startswith("cuda") and not torch.cuda.is_available()
    return [*others, _network_download("qwen_vl", qwen_vl, ", on a large GPU")] if gpu_is_elsewhere else others


def _unsized_download(name: str) -> Download:
    return Download(f"{name} (size unknown)")


def _pipeline_download(name: str, architecture: Size | None) -> Download:
    if architecture is None:
        return _unsized_download(name)
    size = download_bytes(architecture)
    return Download(f"{name} ({size / GB:.3g} GB, or half that in bfloat16)", size)


def _network_download(name: str, source: WeightsSource, remark: str = "") -> Download:
    if name != "raft":  # clips always need their flow
        remark += f"; {option_without(name)} leaves it out"
    number, unit = source.size.split()
    return Download(source.with_size + remark, float(number) * UNITS[unit] if unit in UNITS else None)
