"""Lists what a benchmark would download: models, LoRAs, and the networks of its metrics.

`pdmd bench --dry-run` prints this list, and adds up the sizes for the disk space. Nothing is downloaded here. A Request
is the run of one suite, and a PlannedModel describes a model without its weights. A model's `source` says where its
files are. A source may be an alias, which is a folder with only settings for another model.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from pdmd.sample.without_weights import PlannedModel
from pdmd.teachers.sources.lora_files import local_lora_file
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.train.memory.advice import download_bytes
from pdmd.train.memory.machine import GB
from pdmd.train.memory.sizes import Size

from ....features.weights import choose, option_without
from ....features.weights_sources import WeightsSource
from ....judging.gate_files import read_gates
from ....running.like_base import with_weights_of_base
from ....running.networks import chosen_networks
from ....running.request import Request

#: The bytes of the units in which the networks of the metrics state their sizes.
UNITS = {"MB": GB / 1000, "GB": GB}


@dataclass(frozen=True)
class Download:
    """One download. `description` has its name and size, for the user. `size` is an upper limit in bytes, or None if it
    is not known."""

    description: str
    size: float | None = None


def downloads(requests: Sequence[Request], models: Sequence[PlannedModel], device: str) -> list[Download]:
    """Return the downloads of a benchmark on this device, without repeats."""
    needed = []
    for model in models:
        needed += _model_downloads(model)
    for request in requests:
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
    return needed + [_unsized_download(lora) for lora in model.spec.loras if local_lora_file(lora) is None]


def planned_networks(request: Request, device: str) -> list[str]:
    """Return the networks that a request would measure with on this device, which this machine need not have."""
    gates = read_gates(request.gates) if request.gates else None
    return chosen_networks(request, request.match_media(), gates, device)


def _metric_downloads(request: Request, device: str) -> list[Download]:
    """Return the downloads for the networks that a request would use, and whose weights are not on this machine."""
    request = with_weights_of_base(request)
    needed = []
    for name in planned_networks(request, device):
        choice = choose(name, request.weights)
        if choice.needs_download():
            needed.append(_network_download(name, choice.source))
    return needed


def _unsized_download(name: str) -> Download:
    return Download(f"{name} (size unknown)")


def _pipeline_download(name: str, architecture: Size | None) -> Download:
    if architecture is None:
        return _unsized_download(name)
    size = download_bytes(architecture)
    return Download(f"{name} ({size / GB:.3g} GB, or half that in bfloat16)", size)


def _network_download(name: str, source: WeightsSource) -> Download:
    remark = ", on a large GPU" if name == "qwen_vl" else ""
    if source.licence:
        remark += f", under {source.licence}"
    remark += f"; {option_without(name)} leaves it out"
    number, unit = source.size.split()
    return Download(source.with_size + remark, float(number) * UNITS[unit] if unit in UNITS else None)
