"""Says what becomes of an option of `pdmd bench` or `pdmd.bench` that has no effect on the given input.

Each such kind of input is a Case, and there is one rule. An option is REFUSED if the user would miss what it asks for,
as with `--media clips/ --steps 4`. It is IGNORED with a warning if it only says how to do work that is not needed, as
with `--media clips/ --batch-size 4`. Both get the same line: "--steps has no effect, since the samples of --media are
already there; leave it out".
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pdmd.errors import UserError
from pdmd.io.files import named_files

from ...running.ignored_options import (
    MANIFESTS,
    NO_FLOW,
    Case,
    Table,
    measures_flow,
    no_effect,
    option_name,
    warn_of_ignored,
    warn_of_ignored_weights,
)
from ...suites import DIVERSITY, FIRST_FRAMES
from .options import LOADED, Options

if TYPE_CHECKING:
    from pdmd.teachers.sources.model_source import ModelSource

    from ...running.request import Request

# A Case has the reason that ends the warning, and may have advice.
ONLY_MEDIA = Case("the samples of --media are already there")
NO_MEDIA = Case("there is no folder of --media")
NO_NAMED_MODEL = Case("no model is named", "name one with --model")
NO_PIPELINE = Case("no model is a pipeline", "name one with --model")
DRY_RUN = Case("--dry-run only prints the cost")
ONLY_IMAGES = Case("this suite stores images, which are always lossless")
ONE_AT_A_TIME = Case("these models make one sample at a time")
ALREADY_LOADED = Case("these models are loaded already")
PREPARE = Case("prepare-i2v only makes input images")
UNCONDITIONAL = Case("models without prompts have a benchmark of their own")
MIXTURE = Case("models of the teacher mixture have a benchmark of their own")

_NO_PROMPTS = (UNCONDITIONAL, MIXTURE)

_UNTRAINED = ("with_untrained", "untrained_calls", "untrained_solver")
_JUDGING = ("until_decided", "gates", "metric", "markdown", "junit", "html")
_CHANGING_A_MODEL = ("lora", "lora_strength", "scheduler", "shift", "timesteps")
_NEEDING_PROMPTS = ("action", "suite", "media", "names", "prompts", "seeds", "dry_run", "height", "width")

#: For each case, the options that it refuses.
REFUSED = {
    PREPARE: ("with_teacher", "seeds", "dry_run", *_UNTRAINED, *_JUDGING),
    DRY_RUN: ("json",),
    ONLY_MEDIA: ("steps", "guidance", "negative_prompt", "height", "width", "seeds", "until_decided", *_UNTRAINED),
    NO_MEDIA: ("names",),
    NO_NAMED_MODEL: _CHANGING_A_MODEL,
    NO_PIPELINE: ("scheduler", "shift", "timesteps"),
    **dict.fromkeys(_NO_PROMPTS, (*_NEEDING_PROMPTS, *_CHANGING_A_MODEL, *_JUDGING)),
}

#: For each option, the cases that ignore it with a warning.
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
    "base": (PREPARE,),
    "same_seed": (PREPARE, *_NO_PROMPTS),  # without a base, `same_seed_rule` warns
    "json": (PREPARE,),
    **dict.fromkeys(("needed", "gated", "command"), (PREPARE,)),
    # These take effect, or are REFUSED
    **dict.fromkeys(("action", "model", "media", "prompts", "seeds", "with_teacher"), ()),
    **dict.fromkeys(("lora", "lora_strength", "scheduler", "shift", "timesteps", "steps", "height", "width"), ()),
    **dict.fromkeys(("metric", "gates", "until_decided", "out", "dry_run", "quiet", "reports"), ()),
    **dict.fromkeys(("allow_undecided", "report_only", "markdown", "junit", "html", "media_first", "shard"), ()),
}


def cases_of_options(options: Options) -> list[Case]:
    """Return the cases that the options show, before any model is found."""
    applies = {
        PREPARE: options.action,
        DRY_RUN: options.dry_run,
        ONLY_MEDIA: options.media and not options.model,
        NO_MEDIA: not options.media,
        NO_NAMED_MODEL: not options.model,
    }
    return [case for case, is_true in applies.items() if is_true]


def refuse_unused(options: Options, case: Case) -> None:
    """Raise UserError if the user has given an option that this case refuses."""
    unused = [option_name(name) for name in options.given if name in REFUSED[case]]
    if unused:
        raise UserError(no_effect(unused, case.reason, case.advice))


def warn_for_requests(options: Options, requests: Sequence[Request], sources: Sequence[ModelSource]) -> None:
    """Warn of each option that the user has given, and that all `requests` ignore. There is a request for each suite to
    run, and a source for each model."""
    if requests[0].shard.rank > 0:
        return
    given = options.given
    if options.suite in (DIVERSITY.name, FIRST_FRAMES):  # prepare-i2v makes the images of these suites
        given.remove("suite")
    if options.batch_size == 1 and options.model:  # even a model that takes no batches follows that
        given.remove("batch_size")
    warn_of_ignored(IGNORED, given, [PREPARE] if options.action else _cases_of(requests, sources))
    if options.weights and not options.action:
        warn_of_ignored_weights(named_files("--weights", options.weights), _usable_networks(requests))


def _cases_of(requests: Sequence[Request], sources: Sequence[ModelSource]) -> list[Case]:
    """Return the cases that apply to this benchmark. All requests have the same models and folders."""
    from ...running.unloaded import takes_no_batches

    first = requests[0]
    applies = {
        ONLY_MEDIA: not first.models,
        ONLY_IMAGES: all(request.suite.frames == 1 for request in requests),
        ONE_AT_A_TIME: all(map(takes_no_batches, first.models)),
        ALREADY_LOADED: sources and all(source.kind == LOADED for source in sources),
        NO_FLOW: not any(measures_flow(request.suite) for request in requests),
        MANIFESTS: all(folder.has_manifest for folder in first.folders.values()),
        NO_MEDIA: not first.media,
    }
    return [case for case, is_true in applies.items() if is_true]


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
