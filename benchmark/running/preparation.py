"""Loads and checks everything that could fail before the first sample of a run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from pdmd.errors import warn

from ..generating.generation import Generation
from ..judging.gate_files import Gates
from ..samples.sample_folder import SampleFolder
from ..suites import load_prompts
from .batch_size import with_earlier_batch_size
from .first_frames import unused_files, with_first_frames
from .like_base import check_weights
from .networks import (
    check_gated_metrics,
    check_sizes,
    lasting_failures,
    networks_for_trial,
    shares_gpu,
    try_networks,
    warn_of_single_samples,
)
from .request import Request
from .unloaded import give_back_memory


def prepare_run(
    request: Request, folders: Sequence[SampleFolder], gates: Gates | None
) -> tuple[list[Generation], dict[str, Any]]:
    """Load and check everything that could fail before the first sample. Raises UserError for bad input.

    Returns what each model has to generate, and the first value of `Session.networks`. Only rank 0 loads the networks
    here, to try them out. If the models need the same GPU, the networks are then unloaded.
    """
    suite, shard = request.suite, request.shard
    networks = networks_for_trial(request, folders) if shard.rank == 0 else {}
    generations = []
    for model in request.models:
        prompts = load_prompts(suite, model.domain, request.prompts, request.limit)
        generations.append(Generation(suite, prompts, model, request.batch_size, request.codec))
    if shard.rank == 0:
        check_sizes(request, networks)
        check_weights(request, folders, networks, gates)
        if request.models:
            networks |= try_networks(request, networks)
        check_gated_metrics(request, networks, folders)
        warn_of_single_samples(request, folders)
        _warn_of_unused_files(request)
    if shares_gpu(request):
        networks = lasting_failures(networks)
        give_back_memory()
    if suite.first_frames:
        generations = _with_input_images(generations, request)
    return [with_earlier_batch_size(generation, request) for generation in generations], networks


def _warn_of_unused_files(request: Request) -> None:
    if request.prompts and request.models:  # all models take images, or none does
        replaced_by = "--first-frames" if request.first_frames else ""
        if warning := unused_files(request.prompts, request.models[0], replaced_by, names_samples=True):
            warn(warning)


def _with_input_images(generations: Sequence[Generation], request: Request) -> list[Generation]:
    """Return the generations with an image for each prompt: the first frame of its clip, or the image to edit."""
    return [
        with_first_frames(generation, request.first_frames, request.prompts, request.limit, request.out, request.shard)
        for generation in generations
    ]
