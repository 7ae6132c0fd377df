"""Folders of videos or images as results: their files are paired (paired_folders.py), then measured."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError

from .compare.comparable import NoPairsError
from .compare.comparison import Comparison
from .compare.gates import Gates, check_suite, needed, read_gates
from .compare.judge import compare_results
from .features import load
from .features.dis import VERSIONS, version_for
from .features.weights import find
from .media.folder_files import has_numbered_folders, has_videos, media_files
from .media.sample_folder import read_record
from .paired_folders import pair_first
from .report.terminal import say
from .results import result
from .results.saved import SavedResult, is_result, locate, read_saved
from .set_metrics import FEWEST
from .suites import get_suite

if TYPE_CHECKING:
    from .sets.result import SetComparison


def compared(
    base: Path, student: Path, gates: Path | None = None, same_noise: bool = True, **settings: Any
) -> Comparison:
    """Compare two folders or results; `settings` are those of `measured`. The gates are read before anything is
    measured. Raises UserError like `measured` and `compare_results`."""
    asked = read_gates(gates) if gates else None
    base, student = measured([base, student], same_noise=same_noise, gates=asked, **settings)
    return compare_results(base, student, asked, same_noise)


def compared_as_sets(folders: Sequence[Path], refusal: NoPairsError, **settings: Any) -> SetComparison:
    """Compare two folders of images that have no pairs as sets. `settings` are those of `measured`. Raises the
    `refusal` for results, clips and small folders, and UserError if the weights of DINOv2 are missing."""
    if any(is_result(folder) or has_videos(folder) for folder in folders):
        raise refusal
    if min(len(media_files(folder, images=True).files) for folder in folders) < FEWEST:
        raise refusal
    encoder = load("dinov2", settings.get("weights", {}), settings.get("device", "cpu"), settings.get("fetch", False))
    if encoder is None:
        raise UserError(f"{refusal}, or add --fetch to compare the folders as sets, with DINOv2 (88 MB)")
    from .request import distinct_names
    from .sets.folders import compare_folders

    return compare_folders(folders, distinct_names(folders), encoder, settings.get("quiet", False))


def measured(
    paths: Sequence[Path],
    suite: str | None = None,
    out: Path | None = None,
    same_noise: bool = True,
    gates: Gates | None = None,
    clips: bool = False,
    **settings: Any,
) -> list[Path]:
    """The result.json of each path. A folder of videos or images is measured first, into out/NAME or bench/SUITE/NAME.
    So are the clips of a second result whose flow another version of DIS has measured.

    Without a `suite`, it is the one of the first result among the paths; else videos are measured for motion, images
    for diversity; `clips` as in `get_suite`. `settings` are other fields of Request. Raises UserError if a path is
    neither a result nor a folder of media, and, before one of two folders is measured, if none of their files belong
    together or have the same size, length and frame rate, if the `gates` do not fit, or, with `same_noise`, if the
    seeds differ.
    """
    folders = {path.resolve(): path for path in paths if not is_result(path)}  # one may come twice
    again = {} if folders else _by_another_flow(paths)
    if not folders and not again:
        return [locate(path) for path in paths]

    chosen = get_suite(suite or suite_of(paths), clips)
    if not suite and chosen.frames == 1 and any(map(has_numbered_folders, folders)):
        say("numbered images count as single ones; if each folder has the frames of a clip, add --suite motion")
    saved = {path: read_saved(path) for path in paths if path.resolve() not in {*folders, *again}}
    if gates:
        check_suite(gates, chosen.name)
    known = {metric.name for side in saved.values() for metric in side.result.metrics}
    flow = next(filter(None, map(flow_of, saved.values())), None)
    place = Path(out) if out else Path("bench") / chosen.name

    from .request import Request  # slow to import, and a comparison of results needs neither
    from .run import run_matched

    request = Request(
        suite=chosen,
        models=(),
        out=place / str(flow) if again else place,  # the given result stays as it is
        media=[*(folders | again).values()],
        reports=False,
        needed=[name for name in needed(gates) if name not in known] if gates else (),
        **{"flow": flow} | settings,
    )
    media = pair_first(paths, saved, request, same_noise) if len(paths) == 2 and folders else request.match_media()
    if flow and (again or flow != version_for(media[0].domain) or find("raft", request.weights)):
        say(f"flow is measured by {flow}, as in {locate(next(iter(saved)))}")
    done = dict(zip(folders | again, run_matched(request, media), strict=True))
    return [done.get(path.resolve(), locate(path)) for path in paths]


def flow_of(saved: SavedResult) -> str | None:
    """The version of DIS by which a result was measured; None if it was not."""
    name = saved.result.provenance.get("flow", {}).get("name")
    return name if name in VERSIONS else None


def _by_another_flow(paths: Sequence[Path]) -> dict[Path, Path]:
    """The folder of the second result's clips, by its path, if it and the first one were measured by different versions
    of DIS. Empty if they were not, or the clips are gone."""
    if len(paths) != 2:
        return {}
    base, student = map(read_saved, paths)
    if None in (versions := {flow_of(base), flow_of(student)}) or len(versions) < 2:
        return {}
    there = bool(student.items) and (student.home / student.items[0]["file"]).is_file()
    return {paths[1].resolve(): student.home} if there else {}


def suite_of(paths: Sequence[Path]) -> str:
    """The suite of the first result, or record of pdmd's own, among the paths. Else motion if there is a video, and
    diversity if not. Raises UserError for a path that is neither a result nor a folder."""
    for path in paths:
        if is_result(path):
            return result.load(locate(path)).suite
        if not path.is_dir():
            raise UserError(f"{path}: there is no such {'result' if path.suffix == '.json' else 'folder'}")
        if name := (read_record(path) or {}).get("suite", {}).get("name"):
            return str(name)
    return "motion" if any(map(has_videos, paths)) else "diversity"
