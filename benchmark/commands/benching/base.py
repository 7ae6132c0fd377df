"""Resolves and checks the options --base, --gates and --until-decided of `pdmd bench`.

The base is the result that the other models are judged against, usually the teacher's. A gate says how much of a metric
they may lose. A "row" is a model or a folder of samples in the table of results.

Once the base is resolved, it is one of three things:

a row of this run                       `request.base` is the row's name
an earlier result in the output folder  `request.base` is the name of its subfolder
an earlier result, named by its path    `request.stored_base` is its result.json, and `request.base` is None

In all three cases, `request.base_file` is the path of the base's result.json.

All this is checked before the first sample is made, so that no run ends with results that cannot be judged.
"""

import re
import shlex
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import UserError, suggest
from pdmd.teachers.sources.model_source import FUNCTION

from ...generating.generation import Generation
from ...judging.align.comparable import check_planned
from ...judging.gate_files import default_gates, extended, read_gates, required_metrics
from ...judging.guessed_base import Pace, check_guessed_base
from ...metrics.table import parse_name
from ...results.saved import SavedResult, is_result, locate, read_saved
from ...results.stored_user_metrics import advice_to_measure_again, option_for, user_metrics_of
from ...running.request import Request, suite_in
from ...samples.folder import Folder
from ...samples.frame_format import format_of
from ...suites import MOST_SEEDS, load_prompts

if TYPE_CHECKING:
    from pdmd.sample import Model

#: The options that the command for a missing baseline leaves out, each with its number of values.
JUDGING_OPTIONS = {
    **dict.fromkeys(("--base", "--gates", "--seeds", "--markdown", "--junit", "--html", "--json"), 1),
    **dict.fromkeys(("--until-decided", "--allow-undecided", "--fail-if-undecided", "--report-only"), 0),
    **dict.fromkeys(("--same-seed", "--dry-run"), 0),
}


class NoSuchBaseError(UserError):
    """--base names neither a row nor a result."""


def with_base(request: Request, model_names: Mapping[Path, str], is_dry_run: bool) -> Request:
    """Return the request with its base resolved. `model_names` maps each value of --model to the model's name in the
    result table.

    Raises NoSuchBaseError, or UserError if the base or the gates do not fit the run.
    """
    if request.base is not None:
        request = _with_named_base(request, request.base, model_names)
    elif request.until_decided:
        request = replace(request, base=request.default_base)
    if request.until_decided:
        _check_has_students(request)
    if request.guesses_base and request.certain_base:
        _check_guess(request)
    if request.names == [request.base]:
        raise UserError(
            f"--base {request.base} is the only result that this command makes, so nothing would be judged; add a "
            "second --model or --media, or give another --out"
        )

    base_is_measured_now = request.base in request.names
    earlier_file = None if base_is_measured_now else request.base_file
    base_is_named_by_path = request.stored_base is not None
    if earlier_file and (base_is_named_by_path or request.until_decided):
        earlier = read_saved(earlier_file)
        domain_of_base = earlier.result.made.prompts.domain
        for model in request.models:
            _set_domain_of_function(model, domain_of_base)
            _check_comparable(earlier, model, request, is_dry_run)

    if request.gates:
        request = _with_gated_metrics(request, request.gates)
    elif request.until_decided:
        default_gates(request.suite.name)  # called only to raise UserError if the suite has no default gates
    if earlier_file and not is_dry_run:  # this needs the code of each --metric, which a dry run does not load
        _check_user_metrics(earlier_file, request)
    return request


def _check_guess(request: Request) -> None:
    """Raise UserError if the base that pdmd has chosen looks like the faster model."""
    paces = {name: Pace(name) for name in request.media_names}
    paces |= {model.name: Pace.of_model(model) for model in request.models}
    base = paces.pop(str(request.certain_base))
    check_guessed_base(base, list(paces.values()))


def _check_user_metrics(base_file: Path, request: Request) -> None:
    """Raise UserError if a gate on one of the stored base's metrics from --metric could not be judged, because this run
    will lack the metric, or will measure it with other code."""
    base = read_saved(base_file)
    gates = read_gates(request.gates) if request.gates else None
    codes = {metric.name: metric.code for metric in request.metrics}
    gated_by_request = [metric.name for metric in request.metrics if metric.spec.margin]  # a margin adds a gate
    lacking = []
    for metric, stored_spec in user_metrics_of(base.result).items():
        if gates and gates.is_off(metric):
            continue
        name = parse_name(metric).quantity
        is_gated_by_base_or_file = stored_spec.margin or (gates and metric in gates.user_settings)
        if is_gated_by_base_or_file and name not in codes:
            lacking.append(name)
        stored_code = base.record(metric).code
        if stored_code and name in codes and (is_gated_by_base_or_file or name in gated_by_request):
            difference = stored_code.difference(codes[name])
            if difference:
                advice = advice_to_measure_again(base, codes[name])
                raise UserError(f"{base.path.parent} was measured with {difference} for {name}; {advice}")
    if lacking:
        options = " ".join(map(option_for, lacking))
        raise UserError(f"{base.path.parent} has a gate on {' and '.join(lacking)}, which would fail; add {options}")


def _with_named_base(request: Request, base: str, model_names: Mapping[Path, str]) -> Request:
    """Return the request with the base that --base names, in one of the three forms in the module's docstring."""
    # A row of this run, by its name in the table.
    if base in request.names:
        return request

    # A row of this run, as it was typed after --model or --media.
    name_by_path = {**model_names, **dict(zip(request.media, request.media_names, strict=True))}
    row_name = name_by_path.get(Path(base))
    if row_name in request.names:
        return replace(request, base=row_name)

    # An earlier result in the output folder, by the name of its subfolder.
    if suite_in(request.out / base) == request.suite.name:
        return request

    # The path of a result. If a row of this run is about to overwrite that result, this row becomes the base.
    if not is_result(Path(base)):
        raise NoSuchBaseError(f"--base {base}: {_advice_for_missing_base(request, base)}")
    file = locate(Path(base))
    for name in request.names:
        if (request.out / name).resolve() == file.parent.resolve():
            return replace(request, base=name)
    return replace(request, base=None, stored_base=file)


def _advice_for_missing_base(request: Request, base: str) -> str:
    """Return what to do about a --base that is neither a row nor a result. For a single row, it must be a baseline."""
    if Path(base).is_dir() and (Folder(Path(base)).has_clips or Folder(Path(base)).has_images):
        return f"these samples are not measured yet; add --media {shlex.quote(base)}"
    if len(request.names) > 1:
        return f"name a model or a folder of this run, or a stored result; {suggest(base, request.names)}"
    result = request.out / request.names[0]
    accept = shlex.join(["pdmd", "compare", base, str(result), "--accept", "--reason", "first baseline"])
    return f"there is no such baseline; to make it from {result.name}, {_how_to_measure_baseline(request)} {accept}"


def _how_to_measure_baseline(request: Request) -> str:
    """Return the words before the command that accepts a first baseline: this command, without its judging."""
    # A job adds seeds only as far as its baseline has them.
    seeds = len(request.suite.seeds) if request.suite.has_chosen_seeds else MOST_SEEDS
    if not re.match(r"(python -m )?pdmd(\.exe)? bench\b", request.command):  # a call from Python
        return f"measure it without a base{f' and with seeds={seeds!r}' if request.models else ''}, and run"
    words = []
    remaining = iter(shlex.split(request.command))
    for word in remaining:
        option, has_value, _ = word.partition("=")
        if option not in JUDGING_OPTIONS:
            words.append(word)
        elif JUDGING_OPTIONS[option] and not has_value:
            next(remaining, None)
    if request.models:
        words += ["--seeds", str(seeds)]
    return f"run: {shlex.join(words)} &&"


def _check_has_students(request: Request) -> None:
    """Raise UserError unless --until-decided has a model to judge besides the base, and all models get the same
    prompts."""
    if all(model.name == request.base for model in request.models):
        raise UserError(
            f"--until-decided needs a model to judge against the base {request.base}; add --base BASELINE, "
            "--with-teacher or a second --model"
        )
    if len({model.domain for model in request.models}) > 1 and not request.prompts:
        raise UserError("--until-decided needs the same prompts for all models, but theirs differ; add --prompts FILE")


def _set_domain_of_function(model: Model, domain_of_base: str | None) -> None:
    """If the model is a Python function with the default domain, "open", give it the base's domain.

    A model's `domain` chooses its prompts. If the base was measured on a built-in test world such as sprites, the
    function must get that world's prompts too, as it would in a run together with the base's model.
    """
    if model.identity.get("kind") == FUNCTION and model.domain == "open" and domain_of_base:
        model.domain = domain_of_base


def _check_comparable(stored: SavedResult, model: Model, request: Request, is_dry_run: bool) -> None:
    """Raise UserError if the samples that a model is going to make could not be compared with the `stored` base."""
    prompts = load_prompts(request.suite, model.domain, request.prompts, request.limit)
    record = Generation(request.suite, prompts, model, request.batch_size, request.codec).record()
    if is_dry_run:  # only a loaded model is sure of its frame rate and size
        del record["media"]["fps"]
    check_planned(stored, record, prompts.texts, request.out / model.name)
    size_may_follow_input_image = request.suite.first_frames
    if not (is_dry_run or size_may_follow_input_image):
        _check_size(stored, model)


def _check_size(stored: SavedResult, model: Model) -> None:
    """Raise UserError if a model states a size that none of the stored base's samples has."""
    height, width = getattr(model, "size", None) or (0, 0)
    sizes = {(int(row["height"]), int(row["width"])) for row in stored.items if format_of(row)}
    if height and width and sizes and (height, width) not in sizes:
        base_height, base_width = min(sizes)
        raise UserError(
            f"not comparable: {model.name} makes samples of {width}x{height}, but {stored.path} has "
            f"{base_width}x{base_height}; give both the same --height and --width"
        )


def _with_gated_metrics(request: Request, file: Path) -> Request:
    """Return the request with the metrics that the gates in `file` need. The run then does not start if one of these
    metrics cannot be measured."""
    if len(request.names) < 2 and request.base_file is None:
        raise UserError(f"--gates {file} needs a base; add --base BASELINE, --with-teacher or a second --model")
    user_metrics = [metric.name for metric in request.metrics]
    gates = extended(read_gates(file), request.suite.name, request.suite.metrics, user_metrics)
    return replace(request, needed=[*request.needed, *required_metrics(gates)])
