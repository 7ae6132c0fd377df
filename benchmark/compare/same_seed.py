"""Runs `pdmd compare` for two single files, or for two folders or results with --same-seed.

This check is for changes that should leave the samples nearly the same, such as caching or quantisation. This module
finds the pairs, and ../same_seed/ judges them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.media import frame_files
from pdmd.media.kinds import IMAGES, VIDEOS

from ..features.without import networks_left_out
from ..judging.gate_files import Gates
from ..results.saved import is_result, read_saved
from ..running.ignored_options import warn_of_ignored_weights
from ..same_seed.check import Pair, Rule, check_pair
from ..same_seed.result import SameSeedComparison
from ..same_seed.steps import LPIPS_TRUNK, check_all, with_metrics
from .ignored import NO_NETWORK, SAME_SEED, SAME_SEED_RESULTS, warn_of_settings, without_satisfied

FOLDER = Path("bench", "same-seed")  # where the HTML page goes, unless --out names another folder


def is_sample(path: Path) -> bool:
    """Return whether a path is meant as one image or clip, and not as a folder, a result or an archive."""
    if path.exists():
        return path.is_file() and path.suffix.lower() not in (".json", ".npz", ".zip")
    return path.suffix.lower() in IMAGES | VIDEOS


def compare_samples(
    sides: Sequence[Path],
    rule: Rule,
    gates: Gates | None = None,
    weights: Mapping[str, Path] | None = None,
    device: str = "cpu",
    fetch: bool = False,
    quiet: bool = False,
    out: Path | None = None,
    without: Sequence[str] = (),
    **settings: Any,
) -> SameSeedComparison:
    """Check two files, or every pair of two folders or results. Raises UserError for bad input.

    `rule` has the tolerance and the differences that may pass. `gates`, the user's file of limits, may add limits on
    PSNR, SSIM and LPIPS. `weights`, `device`, `fetch` and `without` are for the network of LPIPS. `settings` say how
    the files of folders are paired.
    """
    if gates and gates.has_suite_gates:
        keys = "min_psnr, min_ssim and max_lpips_to_base"
        raise UserError(
            f"gates {gates.source}: pairs from the same seed take only {keys}; give them a file of their own"
        )
    warn_of_ignored_weights(weights or (), {LPIPS_TRUNK} - networks_left_out(without))
    if rule.has_metrics or gates or weights or fetch:  # any of these asks for PSNR, SSIM and LPIPS to be measured
        rule = replace(rule, limits=gates.pair_limits if gates else {})
        rule = with_metrics(rule, weights or {}, device, fetch, without)
    if rule.lpips is None:
        warn_of_settings({"device": device}, NO_NETWORK)
    base_name, student_name = names_of(sides)
    if any(map(is_sample, sides)):
        _check_two_samples(sides, settings)
        checked = check_pair(Pair(student_name, sides[0], sides[1]), rule)
        return SameSeedComparison(base_name, student_name, rule, of_files=True, checks=[checked.as_check()])

    from .same_seed_folders import pairs_in  # slow to import, and two files do not need it

    paired = pairs_in(sides, out or FOLDER, **settings)
    if settings and all(map(is_result, sides)):
        results = [read_saved(side) for side in sides]
        warn_of_settings(without_satisfied(settings, results), SAME_SEED_RESULTS)
    warn_of_settings(settings, SAME_SEED)
    checks = check_all(paired.pairs, rule, quiet)
    return SameSeedComparison(base_name, student_name, rule, checks=checks, caveats=paired.caveats, notes=paired.notes)


def names_of(sides: Sequence[Path]) -> tuple[str, str]:
    """Return names for the base and the student: the shortest endings of their paths that differ.

    For example, runs/a/cat.png and runs/b/cat.png are called "a/cat.png" and "b/cat.png".
    """
    base, student = map(_path_parts, sides)
    depth = next((n for n in range(1, len(base) + 1) if base[-n:] != student[-n:]), 1)
    return "/".join(base[-depth:]), "/".join(student[-depth:])


def _path_parts(side: Path) -> tuple[str, ...]:
    """Return the parts of a side's absolute path, without the root. A result's JSON file is called by its folder."""
    path = side.parent if side.suffix == ".json" else side
    return path.absolute().parts[1:]


def _check_two_samples(sides: Sequence[Path], settings: Mapping[str, Any]) -> None:
    """Raise UserError if only one side is a single sample, or if a setting for folders is given.

    A folder of frames counts as a single clip.
    """
    base, student = sides
    for side, other in (base, student), (student, base):
        if other.exists() and not (is_sample(other) or frame_files(other)):
            raise UserError(f"{side} is a single file, but {other} is not; name two files, or two folders")
    for name, value in settings.items():
        if value:
            option = "names" if name == "name_patterns" else name
            raise UserError(f"--{option} is for folders, and two files are one pair; leave it out")
