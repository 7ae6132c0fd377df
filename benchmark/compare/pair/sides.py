"""Plans `pdmd compare BASE STUDENT`: finds out which of the two sides have to be measured, and how. Nothing is
measured here, so bad input is refused at once.

Each side is one of three things:

- A folder of images or clips, which has to be measured.
- A saved result (a benchmark's result.json with its CSV files), which is used as it is.
- An outdated result. For example, the base's optical flow is from the network RAFT, but the student's is from OpenCV's
  DIS. These values cannot be compared, so the student's samples are measured again. So are those of a student whose
  folder was read in another way than the base's.

A suite is a set of prompts with its metrics, such as "motion". A gate is a limit on the student's loss in one metric.
The gates matter here because their metrics must be among those that are measured.

A saved result has two places: `path` is its result.json, and `home` is the folder of its samples.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, listed
from pdmd.io.console.terminal import log

from ...features.dis import flow_named
from ...features.known_weights import weights_of
from ...features.weights_sources import SOURCES
from ...features.without import waived_networks
from ...judge import NO_GATES
from ...judging.align.estimators import flow_of, networks_behind, networks_to_match
from ...judging.gate_files import Gates, extended, required_metrics
from ...metrics.table import MISSING_REASON_FROM, parse_name
from ...results import schema
from ...results.judging import custom_names
from ...results.saved import SavedResult, is_result, locate, read_saved, saved_in
from ...results.seal import has_first
from ...results.stored_user_metrics import user_metrics_of
from ...samples.folder import Folder, read_folders, suite_for_folders
from ...samples.manifest import MANIFEST, MANIFEST_FILE
from ...samples.matching.pairing import joint_table
from ...samples.record import GenerationRecord
from ...samples.recorded import are_reworded, knows_only_by_name
from ...samples.sample_folder import SampleFolder, read_record
from ...suites import DIVERSITY, MIXTURE, UNCONDITIONAL, Suite, get_suite
from .folders import pair_and_check

if TYPE_CHECKING:
    from ...running.request import Request


@dataclass(frozen=True)
class Sides:
    """The sides of a comparison, and what has to be measured for them.

    paths       the paths that the user named, with the folder of its samples in place of an outdated result
    to_measure  the media of each side without a usable result, by resolved path
    request     how to measure these media; None if there are none
    gates       the gates to measure for: their metrics may decide which estimators and networks are needed
    replaced    the outdated results, by the resolved path of their samples
    """

    paths: Sequence[Path]
    to_measure: Mapping[Path, SampleFolder] = field(default_factory=dict)
    request: Request | None = None
    gates: Gates | None = None
    replaced: Mapping[Path, SavedResult] = field(default_factory=dict)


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
    folders: Mapping[Path, Folder] | None = None,
    **settings: Any,
) -> Sides:
    """Pair the files of a base and a student, and return what has to be measured.

    `paths` may also be a single path, whose files are then only matched to their prompts.

    same_noise      demand that paired samples have the same seeds
    suite           by default that of the first result; without a result, motion for videos and diversity for images
    out             new results go into out/NAME, by default into bench/SUITE/NAME
    clips           make the diversity suite compare clips instead of images
    name_patterns   how the files are named, from --names
    most_must_pair  refuse pairs that may be accidents: a few among many files, or numbered files of different sizes
    downscale       measure the larger sample of a pair at its partner's size, even if it has a result already
    flow            RAFT, or a version of OpenCV's DIS. A result with another estimator is measured again
    folders         the two sides, if both are folders that the caller has read already
    settings        other fields of a benchmark Request

    Raises UserError if a path is neither a result nor a folder of media, if no files belong together or have the same
    size and frame rate, if the `gates` do not fit, or, with `same_noise`, if the seeds differ.
    """
    # Find out what the paths are. Two usable results need no further work.
    flow = flow and flow_named(flow)
    inputs = _read_inputs(paths, gates, flow, settings)
    if name_patterns and not inputs.folders:
        raise UserError("--names is for folders that are not measured yet; give it to pdmd bench --media instead")
    if not (inputs.unmeasured or downscale):
        return Sides(paths)

    # Decide how to measure. From here on, the samples of an outdated result stand for that result.
    first_result = next(iter(inputs.saved.values()), None)  # the folders are read like its samples
    stored_samples = first_result.samples if first_result else ()
    media = list(inputs.unmeasured.values())
    folders = folders or read_folders(media, stored_samples, keeps_previews=bool(settings.get("images")))
    chosen_suite = _choose_suite(paths, inputs, folders, suite, clips, downscale)
    if gates:  # a file of gates may extend the suite's default gates, which are only known now
        user_metrics = custom_names(*(side.result for side in inputs.saved.values()))
        user_metrics.update(metric.name for metric in settings.get("metrics", ()))
        gates = extended(gates, chosen_suite.name, chosen_suite.metrics, user_metrics)
    paths, saved = _without_outdated(paths, inputs)

    from ...running.request import Request  # slow to import, and a comparison of results does not need it

    request = Request(
        suite=chosen_suite,
        models=(),
        out=_results_folder(out, chosen_suite, inputs),
        media=media,
        folders=folders,
        name_patterns=_patterns_of_unmeasured(name_patterns, paths, inputs),
        reports=False,
        needed=_metrics_that_must_all_be_measured(gates, saved),
        gated=_metrics_of_which_one_must_be_measured(gates, saved),
        stored_base=next((side.path for side in saved.values()), None),
        flow=flow,
        **settings,
    )
    if downscale and request.dynamic_degree == "vbench":
        raise UserError("VBench's own class reads the files at their full size; leave out dynamic_degree or downscale")

    # Match the files to their prompts and to each other.
    needs_pairing = len(paths) == 2 and bool(inputs.folders or downscale)
    if needs_pairing:
        to_measure = pair_and_check(paths, saved, request, same_noise, most_must_pair, downscale)
    else:
        # There is only one path, or both sides have been results, whose samples are paired later by their ids.
        to_measure = dict(zip(inputs.unmeasured, request.match_media(), strict=True))
        request.announce(list(to_measure.values()))
    if not to_measure:  # --downscale has found nothing to downscale
        return Sides(paths)
    only_student_is_saved = bool(saved) and paths[0] not in saved
    if only_student_is_saved:
        # With gates, measuring the base would fail for want of any network that the student's result has used. That is
        # too strict, since the comparison skips an optional gate if one side lacks its metric.
        gates = NO_GATES
    return _sides_to_measure(paths, to_measure, request, gates, inputs)


def _sides_to_measure(
    paths: Sequence[Path], to_measure: dict[Path, SampleFolder], request: Request, gates: Gates | None, inputs: _Inputs
) -> Sides:
    """Return the finished plan, with the adjustments for samples that have been measured before."""
    # If anything else than `inputs.unmeasured` is to be measured, --downscale has added a side that has a result.
    downscales_usable_result = to_measure.keys() != inputs.unmeasured.keys()
    if downscales_usable_result:  # the new results go into a subfolder, so that they do not overwrite that result
        paths_of_media = [media.path for media in to_measure.values()]
        request = replace(request, media=paths_of_media, name_patterns=(), out=request.out / "downscaled")
    for folder, outdated in inputs.replaced.items():  # the new result keeps the old result's sampling speed
        to_measure[folder] = replace(to_measure[folder], speed=outdated.result.speed)
        log(f"{outdated.path.parent} has to be measured again, so that both sides are measured alike")
    return Sides(paths, to_measure, request, gates, inputs.replaced)


# What the paths are.


@dataclass(frozen=True)
class _Inputs:
    """What the user's paths have turned out to be.

    folders     the resolved paths of the sides that are folders of media
    saved       all results, by the path that the user gave
    outdated    the paths in `saved` whose results have to be measured again
    unmeasured  all that has to be measured: the `folders`, and the folders with the samples of the `outdated` results.
                Each is listed once, by resolved path
    flow        the estimator of optical flow that both sides must have; None if nothing has chosen it
    """

    folders: Sequence[Path]
    saved: Mapping[Path, SavedResult]
    outdated: Sequence[Path]
    unmeasured: Mapping[Path, Path]
    flow: str | None

    @property
    def replaced(self) -> dict[Path, SavedResult]:
        return {self.saved[path].home.resolve(): self.saved[path] for path in self.outdated}


def _read_inputs(paths: Sequence[Path], gates: Gates | None, flow: str | None, settings: Mapping[str, Any]) -> _Inputs:
    """Read the results among the paths, and find out which samples have to be measured."""
    folders = {path.resolve(): path for path in paths if not is_result(path)}  # a folder may be named twice
    for folder in folders.values():
        check_not_above_results(folder)
    saved = {path: read_saved(path) for path in paths if path.resolve() not in folders}
    if saved and not flow:
        first_result, *_ = saved.values()
        flow = flow_of(first_result)
    outdated = _outdated_results(paths, saved, gates, flow, settings.get("without", ()))
    for path in outdated:
        _check_keeps_metrics(saved[path], [metric.name for metric in settings.get("metrics", ())])
    unmeasured = {}
    for path in paths:
        if path not in saved:
            unmeasured[path.resolve()] = path
        elif path in outdated:
            unmeasured[saved[path].home.resolve()] = saved[path].home
    return _Inputs(list(folders), saved, outdated, unmeasured, flow)


def check_not_above_results(folder: Path) -> None:
    """Raise UserError if the user has named a folder above the results, such as bench/motion for bench/motion/student.

    That is the case if a direct subfolder is a result, or if the folder holds nothing but subfolders with results.

    A folder with only one result, whose samples pdmd generated, always passes. It counts as a folder of these samples.
    """
    result_folders = [file.parent for file in saved_in(folder)] if folder.is_dir() else []
    is_one_generated_result = len(result_folders) == 1 and bool(read_record(result_folders[0]))
    if not result_folders or is_one_generated_result:
        return
    top_folders = {result_folder.relative_to(folder).parts[:1] for result_folder in result_folders}
    has_nothing_else = all((entry.name,) in top_folders for entry in folder.glob("[!.]*"))
    if has_nothing_else or any(result_folder.parent == folder for result_folder in result_folders):
        names = listed([str(result_folder) for result_folder in result_folders])
        raise UserError(f"{folder} holds results, but is none itself; name one of them: {names}")


def _outdated_results(
    paths: Sequence[Path],
    saved: Mapping[Path, SavedResult],
    gates: Gates | None,
    flow: str | None,
    without: Sequence[str],
) -> list[Path]:
    """Return the paths of the results that have to be measured again.

    A result is outdated if its estimator of optical flow is not `flow`. If both results pass that test, the student's
    may still be outdated: its networks differ from the base's, or its folder was read in another way.
    """
    base, student = saved.get(paths[0]), saved.get(paths[-1])
    if base and student and base.result.suite != student.result.suite:  # they cannot be compared anyway
        return []
    outdated = [path for path, side in saved.items() if flow and flow_of(side) not in (None, flow)]
    if base and student and not outdated:
        is_unlike_base = _has_other_weights(base, student, gates, without) or _was_read_differently(base, student)
        outdated = [paths[-1]] if is_unlike_base else []
    # A result stays if its samples are gone, or if it is a baseline that keeps an older one beside it.
    return [path for path in outdated if _has_samples(saved[path]) and not has_first(saved[path])]


def _has_other_weights(base: SavedResult, student: SavedResult, gates: Gates | None, without: Sequence[str]) -> bool:
    """Return whether the student was measured without a network of the base that nobody has waived, or with other
    weights for one of the paper's networks."""
    base_networks, student_networks = networks_behind(base), networks_behind(student)
    waived = waived_networks(without) | student.result.networks_that_are("waived")
    for name in networks_to_match(base, gates) - waived:
        if name not in student_networks:
            return True
        if SOURCES[name].required and weights_of(base_networks[name]) != weights_of(student_networks[name]):
            return True
    return False


def _was_read_differently(base: SavedResult, student: SavedResult) -> bool:
    """Return whether the student's folder has to be read again, because its samples do not fit the base's.

    Another tool's folder can often be read in several ways, and a comparison chooses the way that fits the base
    (samples/folder.py). A student that was measured alone may have been read in another way.
    """
    # There is only one way if pdmd generated the samples, or if the folder has a manifest, which lists them.
    if not base.items or student.home == student.path.parent or (student.home / MANIFEST_FILE).is_file():
        return False
    base_samples, student_samples = base.samples, student.samples
    student_files = {sample.file for sample in student_samples}

    # Were the wrong files measured? For example, its clips were, but the folder also has images like the base's.
    if student_files.isdisjoint(sample.file for sample in base_samples):
        return (student.home / base_samples[0].file).exists() and base.home != student.home

    # Were the wrong prompts used? That only happens if they came from a manifest above the student's folder media/.
    if any(sample.why != MANIFEST for sample in student_samples):
        return False
    base_has_prompts = not knows_only_by_name(base_samples, student_files)
    if base_has_prompts:  # the manifest may have other wordings of the same prompts
        return are_reworded(student_samples, {sample.id: sample.prompt for sample in base_samples})

    # The base knows its files by name alone. The student's prompts do harm if they belong to one of pdmd's toy data
    # sets (`is_world`), which have their own metrics, or if they leave some of its samples without a partner.
    domain, base_domain = (GenerationRecord.read(side.result.generation).model.domain for side in (student, base))
    has_other_metrics = domain != base_domain and domain_of(domain).is_world
    return has_other_metrics or bool(joint_table(base_samples, student_samples).alone[1])


def _has_samples(saved: SavedResult) -> bool:
    return bool(saved.items) and (saved.home / saved.items[0]["file"]).exists()


def _check_keeps_metrics(saved: SavedResult, available: Sequence[str]) -> None:
    """Raise UserError if measuring a result again would drop a user's metric, and with it perhaps a gate.

    `available` has the names of the metrics whose code was given with --metric.
    """
    for metric in user_metrics_of(saved.result):
        name = parse_name(metric).quantity
        if name not in available:
            raise UserError(
                f"{saved.path.parent} has to be measured again with other estimators, which needs the code of "
                f"its metric {name}; add --metric FILE.py:{name}, or give its pdmd bench the --base"
            )


def _without_outdated(paths: Sequence[Path], inputs: _Inputs) -> tuple[Sequence[Path], Mapping[Path, SavedResult]]:
    """Return the sides' new paths, and the results that are still usable, by new path.

    Nothing changes if no result is outdated. Otherwise an outdated result's path becomes the folder of its samples, and
    a usable result's path becomes its result.json.
    """
    if not inputs.outdated:
        return paths, inputs.saved
    new_paths = {path: side.home if path in inputs.outdated else side.path for path, side in inputs.saved.items()}
    usable = {side.path: side for path, side in inputs.saved.items() if path not in inputs.outdated}
    return [new_paths.get(path, path) for path in paths], usable


# How to measure.


def suite_of(paths: Sequence[Path], folders: Mapping[Path, Folder] | None = None) -> str:
    """Return the name of the suite that the first result or generation.json among the paths records.

    Falls back to motion if there is a video, and to diversity otherwise. `folders` are those that have been read
    already. Raises UserError for a path that is neither a result nor a folder.
    """
    folders = {**read_folders(paths), **(folders or {})}
    for path in paths:
        if is_result(path):
            return schema.load(locate(path)).suite
        if not path.is_dir():
            raise UserError(f"{path}: there is no such {'result' if path.suffix == '.json' else 'folder'}")
        if name := GenerationRecord.read(folders[path].record).suite.name:
            return str(name)
    return "motion" if any(folders[path].has_clips for path in paths) else "diversity"


def _choose_suite(
    paths: Sequence[Path],
    inputs: _Inputs,
    folders: Mapping[Path, Folder],
    requested: str | None,
    clips: bool,
    downscale: bool,
) -> Suite:
    """Return the `requested` suite, or else the suite of the paths. Raises UserError for a suite without prompts."""
    name = requested or suite_of(paths, folders)
    if name in (UNCONDITIONAL, MIXTURE):
        if downscale:
            raise UserError("--downscale needs pairs, which a result without prompts lacks; leave it out")
        path, *_ = inputs.unmeasured.values()
        raise UserError(f"{path} is not a result; a result without prompts needs another from pdmd bench --model")
    # The diversity suite reads images unless it is asked for clips, or unless the sides have only clips.
    had_clips = bool(inputs.replaced) and next(iter(inputs.saved.values())).has_clips
    suite = get_suite(name, clips or (had_clips and name == DIVERSITY.name))
    new_folders = [folder for folder in folders.values() if folder.path.resolve() in inputs.folders]
    if all(side.has_clips for side in inputs.saved.values()):  # a result of images can only be compared with images
        suite = suite_for_folders(suite, new_folders)
    if not requested and suite.frames == 1 and any(folder.frame_folders for folder in new_folders):
        log("numbered images count as single ones; if each folder has the frames of a clip, add --suite motion")
    return replace(suite, is_fallback=not requested)


def _results_folder(out: Path | None, suite: Suite, inputs: _Inputs) -> Path:
    """Return the folder for the new results. It is a subfolder if a result is outdated, so that this result stays."""
    folder = Path(out) if out else Path("bench") / suite.name
    if inputs.outdated:
        return folder / (inputs.flow or "again")
    return folder


def _patterns_of_unmeasured(name_patterns: Sequence[str], paths: Sequence[Path], inputs: _Inputs) -> Sequence[str]:
    """Return the patterns of --names for the Request. If each path has a pattern, those of results are dropped."""
    if len(name_patterns) != len(paths):
        return name_patterns
    pattern_of = dict(zip((path.resolve() for path in paths), name_patterns, strict=True))
    return [pattern_of[folder] for folder in inputs.unmeasured]


def _metrics_that_must_all_be_measured(gates: Gates | None, saved: Mapping[Path, SavedResult]) -> list[str]:
    """Return the metrics of the required gates, apart from those that a saved result has.

    A gate is either required, or optional and skipped if its metric is missing. The list lets a run stop at its start,
    and not after all the measuring, if any of these metrics cannot be measured.
    """
    if gates is None:
        return []
    return [name for name in required_metrics(gates) if not _is_in_any(name, saved)]


def _metrics_of_which_one_must_be_measured(gates: Gates | None, saved: Mapping[Path, SavedResult]) -> list[str]:
    """Return the metrics of the user's gates, optional or not.

    If every gate were skipped, the comparison would judge nothing. So the run stops at its start if it can measure none
    of these metrics. That check is turned off, by returning an empty list, in two cases:

    - A saved result already has one of the metrics.
    - One of the metrics compares the embeddings of both sides. Only measuring shows whether it is available.
    """
    if not gates:
        return []
    names = [gate.metric for gate in gates.asked_for]
    for name in names:
        compares_embeddings = name in MISSING_REASON_FROM
        if compares_embeddings or _is_in_any(name, saved):
            return []
    return names


def _is_in_any(metric: str, saved: Mapping[Path, SavedResult]) -> bool:
    return any(side.result.metric(metric) for side in saved.values())
