"""Warns of the options of `pdmd compare` that have no effect on the input that the user has given.

For example, --device does nothing if both sides are stored results, since nothing is measured. Such an option is never
refused, because scripts may pass it. It gets a warning, with the reason and perhaps with advice.

A `Case` is a kind of input, with that reason and that advice. The table IGNORED lists, for each option, the cases that
ignore it. Each kind of comparison calls one of the `warn_` functions with its `settings`, which are the options by
their names in Python. So {"device": "cuda"} in the case NOTHING_MEASURED warns that stored results need no measuring.

The two "sides" are a base model and its student. Each is a folder of samples, or the stored result of a benchmark.
A "suite" is a set of prompts with its metrics, and "gates" are the limits on the student's loss in each metric.
"""

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import note

from ..features.dis import flow_named
from ..features.weights_sources import SOURCES
from ..judging.align.estimators import flow_of
from ..judging.align.measure_again import other_versions
from ..metrics.table import spec
from ..results.saved import SavedResult, bench_command, can_measure_again, command_for_samples, is_result, read_saved
from ..running.ignored_options import (
    MANIFESTS,
    NO_FLOW,
    Case,
    Table,
    ignored_in,
    measures_flow,
    option_name,
    warn_of_ignored,
    warn_of_ignored_weights,
)
from .pair.sides import Sides

# Both sides are stored results.
RESULTS = Case("stored results are read as they are")
NOTHING_MEASURED = Case("stored results need no measuring")
NO_NEW_RESULT = Case("stored results give no new result or page", "to get a page, add --html FILE")
NO_CLIPS = Case("these results have no clips to measure again")
# A side is a folder of samples, which is measured.
FOLDERS = Case("a comparison samples no model")
# Each sample is checked against its reference from the same seed.
SAME_SEED = Case("samples from the same seed get no suite's metrics")
SAME_SEED_RESULTS = Case("stored results have paired their samples already")
NO_NETWORK = Case("this check runs no network", "to measure LPIPS, add --same-seed and --fetch")
# The images are compared as two sets.
SETS = Case("the images are compared as sets, without prompts or seeds", "to get pairs, see --names")
# There is no place for an output.
OWN_PAGE = Case("this comparison stores only a page, which --html names")
NO_FILES = Case("pdmd.compare stores nothing for this kind of comparison")
NO_BLIND_PAGE = Case("there is no page to vote on", "add --blind FILE")
# --accept stores a result as the new baseline.
ACCEPT = Case("--accept stores a result as it is", "leave that to pdmd bench, or accept the folder of samples")
NO_OLD_BASELINE = Case("there was no baseline that the result could be compared with")

#: The cases in which no file is matched to a prompt, and those in which no model is sampled.
_NO_MATCHING = (RESULTS, SAME_SEED_RESULTS, SETS, ACCEPT)
_NO_MODEL = (FOLDERS, NOTHING_MEASURED, SAME_SEED, SETS)

IGNORED: Table = {
    # How folders are read and measured
    "suite": _NO_MATCHING,
    "clips": _NO_MATCHING,
    "images": (RESULTS, SAME_SEED_RESULTS, ACCEPT),
    "prompts": _NO_MATCHING,
    "name_patterns": (SAME_SEED_RESULTS, MANIFESTS, ACCEPT),
    "weights": (RESULTS, ACCEPT),
    "fetch": (RESULTS, ACCEPT),
    "without": (RESULTS, ACCEPT),
    "flow": (NO_FLOW, NO_CLIPS, SAME_SEED, SETS, ACCEPT),
    "device": (NOTHING_MEASURED, NO_NETWORK, ACCEPT),
    "out": (NO_NEW_RESULT, OWN_PAGE, NO_FILES, ACCEPT),
    "downscale": (ACCEPT,),
    # How the sides are judged
    "gates": (NO_OLD_BASELINE,),
    "other_noise": (SETS, NO_OLD_BASELINE),
    "ballots": (ACCEPT,),
    # Where the answer goes
    "question": (NO_BLIND_PAGE,),
    **dict.fromkeys(("markdown", "junit", "json"), (NO_OLD_BASELINE,)),
    # Only in Python
    **dict.fromkeys(("domain", "limit"), _NO_MATCHING),
    "first_frames": (RESULTS, SAME_SEED, SETS),
    "dynamic_degree": (RESULTS, NO_FLOW, SAME_SEED, SETS),
    **dict.fromkeys(("base", "command", "shard"), (NOTHING_MEASURED, SAME_SEED, SETS)),
    **dict.fromkeys(("batch_size", "codec", "media_first"), _NO_MODEL),
    # These take effect, or are refused
    **dict.fromkeys(("same_seed", "tolerance", "allow", "as_sets", "needs_pairs", "most_must_pair"), ()),
    **dict.fromkeys(("metrics", "same_noise", "html", "blind", "accept", "reason", "quiet"), ()),
    **dict.fromkeys(("allow_undecided", "report_only", "allow_swapped"), ()),
}
#: The defaults that are not empty.
DEFAULTS = {"device": "cpu", "dynamic_degree": "pdmd"}


def warn_of_settings(settings: Mapping[str, Any], *cases: Case) -> None:
    """Name the `settings` that are set, although one of the `cases` ignores them."""
    warn_of_ignored(IGNORED, _given(settings), cases)


def without_satisfied(settings: Mapping[str, Any], results: Sequence[SavedResult]) -> dict[str, Any]:
    """Return the settings without those that only state what holds for all `results`.

    For example, --suite motion needs no warning if both results are of that suite.
    """
    flow = settings.get("flow") and flow_named(settings["flow"])
    is_satisfied = {
        "suite": all(saved.result.suite == settings.get("suite") for saved in results),
        "clips": all(saved.has_clips for saved in results),
        "images": not any(saved.has_clips for saved in results),
        "flow": all(flow_of(saved) == flow for saved in results),
        "without": not any(_all_have(results, metric) for metric in settings.get("without", ())),
    }
    return {name: value for name, value in settings.items() if not is_satisfied.get(name)}


def _given(settings: Mapping[str, Any]) -> list[str]:
    return [name for name, value in settings.items() if value and value != DEFAULTS.get(name)]


def _all_have(results: Sequence[SavedResult], metric: str) -> bool:
    return all(saved.has(metric) for saved in results)


def warn_for_sides(sides: Sides, settings: Mapping[str, Any]) -> None:
    """Name the settings that the usual comparison ignores. `sides.request` is None if nothing has to be measured."""
    stored = [path for path in sides.paths if path.resolve() not in sides.to_measure and is_result(path)]
    if sides.request is None:
        warn_for_results(stored, settings)
        return
    warn_of_settings(settings, FOLDERS)
    if not measures_flow(sides.request.suite):
        warn_of_settings(settings, NO_FLOW)
    if all(folder.has_manifest for folder in sides.request.folders.values()):
        warn_of_settings(settings, MANIFESTS)
    if sides.request.weights:
        from ..running.networks import networks_of_metrics  # slow to import

        used = networks_of_metrics(sides.request, list(sides.to_measure.values()))
        warn_of_ignored_weights(sides.request.weights, used)
    if settings.get("fetch") or settings.get("weights"):
        for path in stored:
            _note_missing_networks(read_saved(path), settings)


def warn_for_results(paths: Sequence[Path], settings: Mapping[str, Any]) -> None:
    """Name the settings that stored results ignore, with the commands that measure their samples that way."""
    if not any(IGNORED[name] for name in _given(settings)):
        return
    results = [read_saved(path) for path in paths]
    settings = without_satisfied(settings, results)
    if other_versions(results[0].result, results[-1].result):  # the networks may have to measure a side again
        settings |= {"weights": None, "device": None}
    measuring_options = ignored_in(IGNORED, _given(settings), RESULTS)  # such as --fetch
    if measuring_options:
        advice = _how_to_measure_again(results, {name: settings[name] for name in measuring_options})
        warn_of_ignored(IGNORED, measuring_options, [RESULTS], advice)
    warn_of_settings(settings, NOTHING_MEASURED, NO_NEW_RESULT, NO_CLIPS)


def warn_for_accept(new: Path, settings: Mapping[str, Any]) -> None:
    """Name the settings that --accept ignores. If `new` is a folder of samples, they say how it is measured."""
    if _given(settings) and is_result(new):
        warn_of_settings(without_satisfied(settings, [read_saved(new)]), ACCEPT)


def _note_missing_networks(saved: SavedResult, settings: Mapping[str, Any]) -> None:
    """Say if --fetch or --weights gives the folder a metric, such as LPIPS, that the stored result `saved` lacks.

    The comparison cannot use such a metric. Optical flow is skipped, since the stored result chooses its estimator.
    """
    for metric, record in saved.result.records.items():
        network = spec(metric).network or ""
        needs_required_network = network in SOURCES and SOURCES[network].required
        if record.status != "not asked" or spec(metric).of_flow or not needs_required_network:
            continue
        if settings.get("fetch") or network in settings["weights"]:
            options = {name: settings[name] for name in ("weights", "fetch") if settings.get(name)}
            problem = f"no effect on the stored result {saved.path.parent}, which lacks {metric}"
            names = " and ".join(map(option_name, options))
            note(f"{names} will have {problem}; {_how_to_measure_again([saved], options)}")
            return


# The advice on how to make an option take effect.


def _how_to_measure_again(results: Sequence[SavedResult], options: Mapping[str, Any]) -> str:
    """Return advice with the commands that measure the results' samples with further `options`.

    To add a network, a result's own benchmark can be repeated, which reuses its samples. Other options need a new
    benchmark of the stored samples. If these are gone, the advice has no command.
    """
    arguments = shlex.join(_as_arguments(options))
    only_adds_networks = options.keys() <= {"weights", "fetch"}
    commands = []
    for saved in results:
        if only_adds_networks and (own_command := bench_command(saved.result)):
            commands.append(f"{own_command} {arguments}")
        elif all(map(can_measure_again, results)):
            commands.append(f"{command_for_samples(results, options)} {arguments}")
        else:
            return f"repeat the benchmark that made {saved.path.parent}, with {arguments}"
    return f"first run {' && '.join(dict.fromkeys(commands))} and then compare its results"


def _as_arguments(options: Mapping[str, Any]) -> list[str]:
    words = []
    for name, value in options.items():
        if name == "weights":
            for network, file in value.items():
                words += ["--weights", f"{network}={file}"]
        elif name == "without":
            for metric in value:
                words += ["--without", metric]
        elif value is True:
            words.append(option_name(name))
        else:
            words += [option_name(name), str(value)]
    return words
