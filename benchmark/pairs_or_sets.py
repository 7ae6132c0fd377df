"""Two folders are compared pair by pair. Folders of images that have no pairs are compared as sets instead."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError

from .compare.gate_files import read_gates
from .compare.judge.comparison import Comparison
from .compare.pair.checks import NoPairsError
from .compare.steps import compare_sides
from .compare.voting.votes import Ballots
from .features import load
from .media.folder_files import has_videos, media_files
from .metrics.sets.pairs import MIN_IMAGES
from .results.saved import is_result

if TYPE_CHECKING:
    from .sets.result import SetComparison


def as_pairs_or_sets(
    base: Path,
    student: Path,
    gates_file: Path | None = None,
    same_noise: bool = True,
    ballots: Ballots | None = None,
    needs_pairs: bool = False,
    **settings: Any,
) -> Comparison | SetComparison:
    """Compare two folders or results prompt by prompt, or as sets if they are folders of images without pairs.

    Gates, votes and `needs_pairs` rule out the comparison as sets. Raises UserError if the two sides cannot be
    compared, and if a comparison of sets lacks the weights of DINOv2.
    """
    gates = read_gates(gates_file) if gates_file else None
    try:
        return compare_sides(base, student, gates, same_noise, ballots, **settings)
    except NoPairsError as refusal:
        if gates or ballots or needs_pairs or not (_is_set(base) and _is_set(student)):
            raise
        return _as_sets([base, student], refusal, settings)


def _is_set(folder: Path) -> bool:
    """Whether a path is a folder with enough images for a comparison of sets."""
    return (
        not is_result(folder) and not has_videos(folder) and len(media_files(folder, images=True).files) >= MIN_IMAGES
    )


def _as_sets(folders: list[Path], refusal: NoPairsError, settings: dict[str, Any]) -> SetComparison:
    from .request import distinct_names
    from .sets.folders import compare_folders

    encoder = load("dinov2", settings.get("weights", {}), settings.get("device", "cpu"), settings.get("fetch", False))
    if encoder is None:
        raise UserError(f"{refusal}, or add --fetch to compare the folders as sets, with DINOv2 (88 MB)")
    return compare_folders(folders, distinct_names(folders), encoder, settings.get("quiet", False))
