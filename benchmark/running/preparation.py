"""Loads and checks everything that could fail before the first sample of a run, so that a problem shows before hours
of sampling. session.py calls `prepare_run` once.

It loads the metrics' networks, such as RAFT, and tries them on random frames. Then it makes sure that each metric with
a gate can be measured. A gate says how much of a metric a model may lose against the base, so a run without that metric
could not be judged. Finally it works out each model's Generation: its prompts, input images and batch size.

`folders` are the folders of samples that other tools have made. `networks` maps a name such as "raft" to the loaded
network, or to a NetworkError if it cannot be had or has failed.
"""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from pdmd.domains import domain_of
from pdmd.errors import UserError, first_line, note, out_of_memory, suggest, warn, without_logged_warnings
from pdmd.io.console.terminal import log
from pdmd.io.modes import ordinary_modes

from ..features.optional import (
    NetworkError,
    failure_of,
    is_optional,
    lacks_memory,
    warn_of_failure,
)
from ..features.weights_sources import SOURCES
from ..generating.generation import Generation
from ..judging.gate_files import Gates
from ..metrics.common.spec import MetricSpec
from ..metrics.table import spec
from ..samples.sample_folder import SampleFolder
from ..scoring.scorer import Scorer
from ..suites import load_prompts
from .batch_size import with_earlier_batch_size
from .first_frames import unused_files, with_first_frames
from .like_base import check_weights
from .networks import lasting_failures, load_networks, make_scorer, shares_gpu
from .request import Request
from .unloaded import can_unload, give_back_memory, unload

if TYPE_CHECKING:
    from pdmd.sample import Model

#: The height and width of the frames on which the networks are tried, if a model does not state its size.
UNKNOWN_SIZE = 256, 256


def prepare_run(
    request: Request, folders: Sequence[SampleFolder], gates: Gates | None
) -> tuple[list[Generation], dict[str, Any]]:
    """Load and check everything that could fail before the first sample. Raises UserError for bad input.

    Returns what each model has to generate, and the `networks`. In a distributed run, only rank 0 loads them here, to
    try them out. If the models need the same GPU, the networks are then unloaded, and only their failures are returned.
    """
    suite, shard = request.suite, request.shard
    networks = networks_for_trial(request, folders, gates) if shard.rank == 0 else {}
    generations = []
    for model in request.models:
        prompts = load_prompts(suite, model.domain, request.prompts, request.limit)
        generation = Generation(suite, prompts, model, request.batch_size, request.codec)
        generations.append(request.with_role(generation))
    if shard.rank == 0:
        check_sizes(request, networks)
        if request.models:
            networks |= try_networks(request, networks)
        check_weights(request, folders, networks, gates)
        check_gated_metrics(request, networks, folders)
        note_single_samples(request, folders)
        _warn_of_unused_files(request)
    if shares_gpu(request):
        networks = lasting_failures(networks)
        give_back_memory()
    if suite.first_frames:
        generations = _with_input_images(generations, request)
    return [with_earlier_batch_size(generation, request) for generation in generations], networks


def networks_for_trial(request: Request, folders: Sequence[SampleFolder], gates: Gates | None) -> dict[str, Any]:
    """Load the metrics' networks, so that they can be checked before any sample is generated.

    The models leave the GPU meanwhile, if they can be loaded again. If there is still no room, the networks are loaded
    on the CPU.
    """
    if shares_gpu(request) and all(map(can_unload, request.models)):
        unload(request.models)
    try:
        return load_networks(request, folders, gates)
    except Exception as error:
        if not (shares_gpu(request) and out_of_memory(error)):
            raise
    return load_networks(request, folders, gates, "cpu")


@ordinary_modes()
def try_networks(request: Request, networks: Mapping[str, Any]) -> dict[str, NetworkError]:
    """Run each network on two random frames of the models' largest size, and return the failures of optional networks.

    Raises UserError if a required network fails. A lack of memory is only logged, since more memory may be free by
    the time that the samples are scored.
    """
    sizes = [_size_of(model) for model in request.models]
    known_sizes = [size for size in sizes if size]
    height, width = max(known_sizes, key=math.prod, default=UNKNOWN_SIZE)
    frames = np.random.default_rng(0).integers(0, 256, (2, height, width, 3), np.uint8)
    failures = {}
    for name, network in networks.items():
        if isinstance(network, NetworkError):
            continue
        try:
            with without_logged_warnings():  # about options that pdmd does not use
                network.try_on(frames)
        except Exception as error:
            title = SOURCES[name].name if name in SOURCES else name
            if lacks_memory(error):
                log(f"there is too little memory for {title} now; it is tried again when the samples are made")
            elif is_optional(name):
                failures[name] = failure_of(name, error)
                warn_of_failure(name, str(failures[name]))
            else:
                problem = f"{title} cannot measure frames of {width}x{height}: {first_line(error)}"
                raise UserError(f"{problem}; run pdmd doctor, or choose another --device") from error
    return failures


def _size_of(model: object) -> tuple[int, int] | None:
    """Return the height and width of a model's samples, or None if they are not known."""
    size = getattr(model, "size", None)
    return size if isinstance(size, tuple) and all(size) else None


def check_sizes(request: Request, networks: Mapping[str, Any]) -> None:
    """Raise UserError if a model of a test world samples at a size at which nothing useful could be measured.

    A test world is a built-in toy such as `sprites`. Its own metrics rely on its reader, which recognises what a sample
    shows and takes only one size. At any other size, the run needs some other metric. Metrics that look only at a few
    key frames, such as sharpness, do not count.
    """
    for model in request.models:
        reader = domain_of(model.domain).reader
        size = _size_of(model)
        if reader is None or size in (None, reader.size):
            continue
        samples = SampleFolder(request.out / model.name, request.suite.name, model.name, model.domain, ())
        metrics = make_scorer(request, networks, model.domain).metrics_for(samples)
        if all(metric.spec.world or metric.spec.key_frames for metric in metrics):
            raise UserError(
                f"suite {request.suite.name} can measure {model.name} only at --height {reader.size[0]} --width "
                f"{reader.size[1]}; sample it at that size, or add --fetch for metrics that take any size"
            )


def check_gated_metrics(request: Request, networks: Mapping[str, Any], folders: Sequence[SampleFolder]) -> None:
    """Raise UserError if a metric that has a gate cannot be measured on one of the folders or models."""
    to_check = list(folders)
    if request.gates or request.metrics:
        to_check += [_planned_folder(request, model) for model in request.models]
    for media in to_check:
        scorer = make_scorer(request, networks, media.domain)
        _check_user_metrics(request, scorer, media)
        measured = [metric.name for metric in scorer.metrics_for(media)]
        # `request.needed` are the metrics with required gates. Each of them must be measured.
        lacking = [name for name in request.needed if name not in measured]
        # `request.gated` are the metrics with any gate, even an optional one. A verdict needs at least one of them.
        if set(request.gated).isdisjoint(measured):
            lacking += request.gated
        if lacking:
            name = lacking[0]
            network = networks.get(spec(name).network or "")
            problem = network if isinstance(network, NetworkError) else f"no such metric; {suggest(name, measured)}"
            raise UserError(f"{media.path}: there is a gate for {name!r}, but {problem}")


def _planned_folder(request: Request, model: Model) -> SampleFolder:
    """Return the folder that a model is going to fill, still without samples."""
    suite = request.suite
    path = request.out / model.name
    return SampleFolder(
        path, suite.name, model.name, model.domain, (), seeds=len(suite.seeds), clips=suite.frames is None
    )


def _check_user_metrics(request: Request, scorer: Scorer, media: SampleFolder) -> None:
    """Name each of the user's own metrics, from --metric, that cannot be measured on a folder.

    Raises UserError instead if the metric has a margin, since its gate could not be judged. A metric that is meant for
    another suite, such as one of flow in a suite of images, is only named.
    """
    measured_user_metrics = [metric.user for metric in scorer.metrics_for(media)]
    for metric in request.metrics:
        if metric in measured_user_metrics:
            continue
        problem = f"{metric.source} is not measured for {media.name}: {_why_unfit(metric.spec, request)}"
        is_for_other_suite = metric.spec.of_seeds if scorer.scores_clips else metric.spec.of_flow
        if metric.spec.margin and not is_for_other_suite:
            raise UserError(f"{problem}; its gate could not be judged, so leave it out")
        note(problem)


def _why_unfit(metric_spec: MetricSpec, request: Request) -> str:
    """Return why a user's metric does not apply to a request's samples."""
    if metric_spec.of_flow:
        return f"suite {request.suite.name} has no optical flow"
    if metric_spec.of_seeds:
        return "it needs a suite of images, and several images of a prompt"
    return (
        f"it needs the network {metric_spec.network}"
        if metric_spec.network
        else "its `world` does not fit these samples"
    )


def note_single_samples(request: Request, folders: Sequence[SampleFolder]) -> None:
    """Name each folder in which the suite finds no seeds to compare."""
    if not request.reports:  # the request is part of a comparison, which reports the matching itself
        return
    for media in folders:
        if request.suite.compares_seeds and not media.has_seeds:
            advice = 'use --names, as in "{prompt}_sample{seed}", or "{prompt}/*" with a subfolder for each prompt'
            note(f"{media.name}: no two files are known to share a prompt, so no seeds are compared; {advice}")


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
