"""The sides of a comparison are folders of media or saved results. This finds out what is left to measure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.domains import domain_of
from pdmd.errors import UserError

from ...features.dis import VERSIONS
from ...features.weights import find
from ...media.folder_files import has_numbered_folders, has_videos
from ...media.sample_folder import Media, read_record
from ...report.terminal import log
from ...results import result
from ...results.saved import SavedResult, is_result, locate, read_saved
from ...suites import get_suite
from ..gate_files import Gates, check_suite, needed
from .folders import pair_first

if TYPE_CHECKING:
    from ...request import Request


@dataclass(frozen=True)
class Sides:
    """The `paths` that the user named. `to_measure` has the files of those that have no usable result yet, by their
    resolved path, and `request` says how to measure them."""

    paths: Sequence[Path]
    to_measure: Mapping[Path, Media] = field(default_factory=dict)
    request: Request | None = None


def pair(
    paths: Sequence[Path],
    gates: Gates | None = None,
    same_noise: bool = True,
    suite: str | None = None,
    out: Path | None = None,
    clips: bool = False,
    **settings: Any,
) -> Sides:
    """Pair the files of two folders, or of a folder and a result. The clips of a second result are measured again if
    another version of DIS measured their flow. A single path is only matched to its prompts.

    Without a `suite`, it is that of the first result among the paths; else videos are measured for motion and images
    for diversity. Results will go into out/NAME or bench/SUITE/NAME. `settings` are other fields of Request.

    Raises UserError if a path is neither a result nor a folder of media, if no files belong together or have the same
    size and frame rate, if the `gates` do not fit, or, with `same_noise`, if the seeds differ.
    """
    folders = {path.resolve(): path for path in paths if not is_result(path)}  # a folder may be named twice
    again = {} if folders else _by_another_flow(paths)
    unmeasured = folders | again
    if not unmeasured:
        return Sides(paths)

    chosen = get_suite(suite or suite_of(paths), clips)
    if not suite and chosen.frames == 1 and any(map(has_numbered_folders, folders)):
        log("numbered images count as single ones; if each folder has the frames of a clip, add --suite motion")
    saved = {path: read_saved(path) for path in paths if path.resolve() not in unmeasured}
    if gates:
        check_suite(gates, chosen.name)
    flow = next(filter(None, map(flow_of, saved.values())), None)
    place = Path(out) if out else Path("bench") / chosen.name

    from ...request import Request  # slow to import, and a comparison of results does not need it

    request = Request(
        suite=chosen,
        models=(),
        out=place / str(flow) if again else place,  # the given result stays as it is
        media=list(unmeasured.values()),
        reports=False,
        needed=_gated_but_unknown(gates, saved),
        **{"flow": flow} | settings,
    )
    media = pair_first(paths, saved, request, same_noise) if len(paths) == 2 and folders else request.match_media()
    if flow and (again or flow != domain_of(media[0].domain).flow or find("raft", request.weights)):
        log(f"flow is measured by {flow}, as in {locate(next(iter(saved)))}")
    return Sides(paths, dict(zip(unmeasured, media, strict=True)), request)


def _gated_but_unknown(gates: Gates | None, saved: Mapping[Path, SavedResult]) -> list[str]:
    """The metrics that the gates need and that no saved result has."""
    if gates is None:
        return []
    return [name for name in needed(gates) if not any(side.result.metric(name) for side in saved.values())]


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
    versions = {flow_of(base), flow_of(student)}
    if None in versions or len(versions) < 2:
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
