"""The sides of a comparison are folders of media or saved results. This module finds what is left to measure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, warn
from pdmd.io.terminal import log

from ...features.dis import dis_version
from ...features.weights import SOURCES
from ...judge import NO_GATES
from ...judging.align.estimators import flow_of, networks_behind, networks_to_match, weights_of
from ...judging.align.values import first_of
from ...judging.gate_files import Gates, check_suite, needed
from ...metrics.table import DIS, MISSING_REASON_FROM, PROMPT_FIDELITY_METRICS
from ...results import schema
from ...results.saved import SavedResult, is_result, locate, read_saved, saved_in
from ...results.stored_user_metrics import user_metrics_of
from ...samples.folder_files import has_numbered_folders, has_videos
from ...samples.matching.file_names import listed
from ...samples.sample_folder import SampleFolder, read_record
from ...suites import DIVERSITY, MIXTURE, UNCONDITIONAL, get_suite
from .folders import pair_and_check

if TYPE_CHECKING:
    from ...running.request import Request


@dataclass(frozen=True)
class Sides:
    """The `paths` that the user named. `to_measure` has the media of the paths without a usable result, by resolved
    path. `request` says how to measure them, and the `gates` may choose the estimators."""

    paths: Sequence[Path]
    to_measure: Mapping[Path, SampleFolder] = field(default_factory=dict)
    request: Request | None = None
    gates: Gates | None = None
    replaced: Mapping[Path, SavedResult] = field(default_factory=dict)  # the results that are measured again


def pair(
    paths: Sequence[Path],
    gates: Gates | None = None,
    same_noise: bool = True,
    suite: str | None = None,
    out: Path | None = None,
    clips: bool = False,
    name_patterns: Sequence[str] = (),
    most_must_pair: bool = False,
    downscale: bool = False,
    flow: str | None = None,
    **settings: Any,
) -> Sides:
    """Pair the files of two folders, or of a folder and a result. A result is measured again if its estimators are not
    the base's, or not `flow`. A single path is only matched to its prompts.

    `suite` defaults to the suite of the first result among the paths. Without a result, videos are measured for motion
    and images for diversity. Results will go into out/NAME or bench/SUITE/NAME. `settings` are other fields of Request.
    With `most_must_pair`, a few pairs among many other files count as none, and so do counted files of other sizes.
    With `downscale`, the larger sample of a pair is measured at its partner's size, even if it has a result already.

    Raises UserError if a path is neither a result nor a folder of media, if no files belong together or have the same
    size and frame rate, if the `gates` do not fit, or, with `same_noise`, if the seeds differ.
    """
    folders = {path.resolve(): path for path in paths if not is_result(path)}  # a folder may be named twice
    for folder in folders.values():
        check_not_above_results(folder)
    if flow:
        dis_version(flow)  # refuses an unknown name
    saved = {path: read_saved(path) for path in paths if path.resolve() not in folders}
    chosen_flow = flow or next(map(flow_of, saved.values()), None)
    to_remeasure = _to_measure_again(paths, saved, gates, chosen_flow)
    for path in to_remeasure:
        _check_keeps_metrics(saved[path], [metric.name for metric in settings.get("metrics", ())])
    replaced = {saved[path].home.resolve(): saved[path] for path in to_remeasure}
    unmeasured = {}
    for path in paths:
        if path in to_remeasure or path not in saved:
            folder = saved[path].home if path in saved else path
            unmeasured[folder.resolve()] = folder
    if name_patterns and not folders:
        raise UserError("--names is for folders that are not measured yet; give it to pdmd bench --media instead")
    if not (unmeasured or downscale):
        if flow and any(flow_of(side) != flow for side in saved.values()):
            warn(f"--flow {flow} has no effect, since these results have no clips to measure again")
        return Sides(paths)

    suite_name = suite or suite_of(paths)
    if to_remeasure:  # their samples stand for them from here on
        places = {path: side.home if path in to_remeasure else side.path for path, side in saved.items()}
        saved = {side.path: side for path, side in saved.items() if path not in to_remeasure}
        paths = [places.get(path, path) for path in paths]
    if len(name_patterns) == len(paths):  # a result needs none
        pattern_of = dict(zip((path.resolve() for path in paths), name_patterns, strict=True))
        name_patterns = [pattern_of[folder] for folder in unmeasured]
    if suite_name in (UNCONDITIONAL, MIXTURE):
        if downscale:
            raise UserError("--downscale needs pairs, which a result without prompts lacks; leave it out")
        folder = next(iter(unmeasured.values()))
        raise UserError(f"{folder} is not a result; a result without prompts needs another from pdmd bench --model")
    had_clips = any(row["frames"] not in ("0", "1") for side in replaced.values() for row in side.items)
    chosen = get_suite(suite_name, clips or (had_clips and suite_name == DIVERSITY.name))
    if not suite and chosen.frames == 1 and any(map(has_numbered_folders, folders)):
        log("numbered images count as single ones; if each folder has the frames of a clip, add --suite motion")
    if gates:
        check_suite(gates, chosen.name)
    results_folder = Path(out) if out else Path("bench") / chosen.name

    from ...running.request import Request  # slow to import, and a comparison of results does not need it

    request = Request(
        suite=chosen,
        models=(),
        out=results_folder / (chosen_flow or "again") if to_remeasure else results_folder,  # a given result stays
        media=list(unmeasured.values()),
        name_patterns=name_patterns,
        reports=False,
        needed=_gated_but_unknown(gates, saved),
        gated=_gated_unless_known(gates, saved),
        stored_base=next((side.path for side in saved.values()), None),
        flow=flow,
        **settings,
    )
    if downscale and request.dynamic_degree == "vbench":
        raise UserError("VBench's own class reads the files at their full size; leave out dynamic_degree or downscale")
    if len(paths) == 2 and (folders or downscale):
        to_measure = pair_and_check(paths, saved, request, same_noise, most_must_pair, downscale)
    else:
        to_measure = dict(zip(unmeasured, request.match_media(), strict=True))
    if not to_measure:
        return Sides(paths)
    media = list(to_measure.values())
    if to_measure.keys() != unmeasured.keys():  # a result is downscaled, and stays as it is
        media_folders = [side.path for side in media]
        request = replace(request, media=media_folders, name_patterns=(), out=request.out / "downscaled")
    for place, side in replaced.items():
        to_measure[place] = replace(to_measure[place], speed=side.result.speed)
        log(f"{side.path.parent} has to be measured again, so that both sides have the same estimators")
    only_student_is_saved = saved and paths[0] not in saved  # optional gates are skipped if the base lacks their metric
    return Sides(paths, to_measure, request, NO_GATES if only_student_is_saved else gates, replaced)


def check_not_above_results(folder: Path) -> None:
    """Raises UserError if a folder that is no result holds results in place of samples, as bench/motion and bench do.
    The folder above a single result with its own samples passes, since it is a folder of these samples."""
    places = [file.parent for file in saved_in(folder)] if folder.is_dir() else []
    if not places or (len(places) == 1 and read_record(places[0])):
        return
    subfolders = {place.relative_to(folder).parts[:1] for place in places}
    has_nothing_else = all((entry.name,) in subfolders for entry in folder.glob("[!.]*"))
    if has_nothing_else or any(place.parent == folder for place in places):
        names = listed([str(place) for place in places])
        raise UserError(f"{folder} holds results, but is none itself; name one of them: {names}")


def _gated_but_unknown(gates: Gates | None, saved: Mapping[Path, SavedResult]) -> list[str]:
    """The metrics that the gates need and that no saved result has."""
    if gates is None:
        return []
    return [name for name in needed(gates) if not any(side.result.metric(name) for side in saved.values())]


def _gated_unless_known(gates: Gates | None, saved: Mapping[Path, SavedResult]) -> list[str]:
    """The metrics of a user's gates. Empty if a saved result has one, or if one compares embeddings, which only
    measuring shows."""
    names = [gate.metric for gate in gates.gates if gate.metric not in PROMPT_FIDELITY_METRICS] if gates else []
    for name in names:
        if name in MISSING_REASON_FROM or any(side.result.metric(name) for side in saved.values()):
            return []
    return names


def _to_measure_again(
    paths: Sequence[Path], saved: Mapping[Path, SavedResult], gates: Gates | None, flow: str | None
) -> list[Path]:
    """The results whose samples are at hand, and which were measured by another estimator than `flow`, or without the
    base's weights. A baseline that keeps a first baseline stays as it is."""
    base, student = saved.get(paths[0]), saved.get(paths[-1])
    if base and student and base.result.suite != student.result.suite:
        return []
    unlike = [path for path, side in saved.items() if flow and flow_of(side) not in (None, flow)]
    if base and student and not unlike:
        of_base, of_student = networks_behind(base), networks_behind(student)
        for name in networks_to_match(base, gates):
            if SOURCES[name].required and weights_of(of_base[name]) != weights_of(of_student.get(name, {})):
                unlike = [paths[-1]]
    return [path for path in unlike if _has_samples(saved[path]) and not first_of(path)]


def _check_keeps_metrics(saved: SavedResult, given: Sequence[str]) -> None:
    """Raises UserError if measuring a result again would drop a metric of --metric, and with it perhaps a gate."""
    for metric in user_metrics_of(saved.result):
        if (name := metric.removesuffix(DIS)) not in given:
            raise UserError(
                f"{saved.path.parent} has to be measured again with other estimators, which needs the code of "
                f"its metric {name}; add --metric FILE.py:{name}, or give its pdmd bench the --base"
            )


def _has_samples(saved: SavedResult) -> bool:
    return bool(saved.items) and (saved.home / saved.items[0]["file"]).is_file()


def suite_of(paths: Sequence[Path]) -> str:
    """The suite of the first result or generation.json among the paths. Falls back to motion if there is a video, and
    to diversity otherwise. Raises UserError for a path that is neither a result nor a folder."""
    for path in paths:
        if is_result(path):
            return schema.load(locate(path)).suite
        if not path.is_dir():
            raise UserError(f"{path}: there is no such {'result' if path.suffix == '.json' else 'folder'}")
        if name := (read_record(path) or {}).get("suite", {}).get("name"):
            return str(name)
    return "motion" if any(map(has_videos, paths)) else "diversity"
