"""Warns of the options of `pdmd bench` and `pdmd.bench` that have no effect on the given input.

For example, `pdmd bench --media clips/ --batch-size 4` samples nothing, and prints "--batch-size has no effect, since
the samples of --media are already there". Each such kind of input is a Case, and the table IGNORED lists the cases of
every option. `warn_for_requests` finds out which cases apply, and ../../running/ignored_options.py prints the lines.
"""

from collections.abc import Mapping, Sequence
from dataclasses import fields
from typing import TYPE_CHECKING, Any

from pdmd.io.files import named_files

from ...running.ignored_options import (
    MANIFESTS,
    NO_FLOW,
    Case,
    Table,
    measures_flow,
    warn_of_ignored,
    warn_of_ignored_weights,
)
from ...suites import DIVERSITY, FIRST_FRAMES
from .options import Options

if TYPE_CHECKING:
    from pdmd.teachers.sources.model_source import ModelSource

    from ...running.request import Request

# A Case has the reason that ends the warning, and may have advice.
ONLY_MEDIA = Case("the samples of --media are already there")
NO_MEDIA = Case("there is no folder of --media")
ONLY_IMAGES = Case("this suite stores images, which are always lossless")
ONE_AT_A_TIME = Case("these models make one sample at a time")
ALREADY_LOADED = Case("these models are loaded already")
PREPARE = Case("prepare-i2v only makes input images")
UNCONDITIONAL = Case("models without prompts have a benchmark of their own")
MIXTURE = Case("models of the teacher mixture have a benchmark of their own")

_NO_PROMPTS = (UNCONDITIONAL, MIXTURE)

#: For each option, the cases in which it has no effect.
IGNORED: Table = {
    # How models are sampled
    "teacher": (MIXTURE,),
    "guidance": _NO_PROMPTS,
    "negative_prompt": _NO_PROMPTS,
    "batch_size": (ONLY_MEDIA, ONE_AT_A_TIME, MIXTURE),
    "dtype": (ONLY_MEDIA, ALREADY_LOADED, MIXTURE),
    "device": (MIXTURE,),
    **dict.fromkeys(("lossless", "codec"), (ONLY_MEDIA, ONLY_IMAGES, PREPARE, *_NO_PROMPTS)),
    "with_untrained": (MIXTURE,),
    **dict.fromkeys(("untrained_calls", "untrained_solver"), _NO_PROMPTS),
    # Which samples there are
    "suite": (PREPARE,),
    "clips": _NO_PROMPTS,
    "images": (NO_MEDIA, PREPARE, *_NO_PROMPTS),
    **dict.fromkeys(("names", "name_patterns"), (MANIFESTS,)),
    "limit": (MIXTURE,),
    "domain": _NO_PROMPTS,
    "first_frames": (PREPARE, *_NO_PROMPTS),
    # How they are measured and judged
    **dict.fromkeys(("weights", "fetch", "without"), (PREPARE, MIXTURE)),
    **dict.fromkeys(("flow", "dynamic_degree"), (PREPARE, NO_FLOW, *_NO_PROMPTS)),
    "base": (PREPARE, *_NO_PROMPTS),
    "same_seed": (PREPARE, *_NO_PROMPTS),  # without a base, `same_seed_rule` warns
    "json": (PREPARE,),
    **dict.fromkeys(("needed", "gated", "command"), (PREPARE,)),
    # These take effect, or are refused
    **dict.fromkeys(("action", "model", "media", "prompts", "seeds", "with_teacher"), ()),
    **dict.fromkeys(("lora", "lora_strength", "scheduler", "shift", "timesteps", "steps", "height", "width"), ()),
    **dict.fromkeys(("metric", "gates", "until_decided", "out", "dry_run", "quiet", "reports"), ()),
    **dict.fromkeys(("allow_undecided", "report_only", "markdown", "junit", "html", "media_first", "shard"), ()),
}


def warn_for_requests(
    options: Options, request_settings: Mapping[str, Any], requests: Sequence[Request], sources: Sequence[ModelSource]
) -> None:
    """Warn of each option that the user has given, and that all `requests` ignore.

    There is a request for each suite to run, and a source for each model. `request_settings` are the keyword arguments
    of `pdmd.bench` that have no option on the command line.
    """
    if requests[0].shard.rank > 0:
        return
    given = [*changed_options(options), *request_settings]
    if options.suite in (DIVERSITY.name, FIRST_FRAMES):  # prepare-i2v makes the images of these suites
        given.remove("suite")
    if options.batch_size == 1 and options.model:  # even a model that takes no batches follows that
        given.remove("batch_size")
    warn_of_ignored(IGNORED, given, [PREPARE] if options.action else _cases_of(requests, sources))
    if options.weights and not options.action:
        warn_of_ignored_weights(named_files("--weights", options.weights), _usable_networks(requests))


def changed_options(options: Options) -> list[str]:
    """Return the names of the options that differ from their defaults."""
    return [field.name for field in fields(Options) if getattr(options, field.name) != field.default]


def _cases_of(requests: Sequence[Request], sources: Sequence[ModelSource]) -> list[Case]:
    """Return the cases that apply to this benchmark. All requests have the same models and folders."""
    from ...running.unloaded import takes_no_batches

    first = requests[0]
    applies = {
        ONLY_MEDIA: not first.models,
        ONLY_IMAGES: all(request.suite.frames == 1 for request in requests),
        ONE_AT_A_TIME: all(map(takes_no_batches, first.models)),
        ALREADY_LOADED: _are_loaded(sources),
        NO_FLOW: not any(measures_flow(request.suite) for request in requests),
        MANIFESTS: all(folder.has_manifest for folder in first.folders.values()),
        NO_MEDIA: not first.media,
    }
    return [case for case, is_true in applies.items() if is_true]


def _are_loaded(sources: Sequence[ModelSource]) -> bool:
    """Return whether there are models, and all were passed to `pdmd.bench` ready to sample."""
    if not sources:
        return False
    from .rows import LOADED  # imports torch, which folders of media do not need

    return all(source.kind == LOADED for source in sources)


def _usable_networks(requests: Sequence[Request]) -> set[str | None]:
    """Return the networks that the requests' metrics may use. The folders of --media are not read yet, so they count as
    samples of a real model, with several seeds."""
    from ...running.networks import networks_of_metrics
    from ...same_seed.pairs import LPIPS_TRUNK
    from ...samples.sample_folder import SampleFolder

    networks: set[str | None] = set()
    for request in requests:
        folders = [SampleFolder(path, request.suite.name, "", "open", (), seeds=2) for path in request.media]
        networks |= networks_of_metrics(request, folders)
        if request.same_seed and "lpips" not in request.without:
            networks.add(LPIPS_TRUNK)
    return networks
