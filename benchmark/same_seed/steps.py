"""Checks many pairs of files in parallel, for a same-seed comparison."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.modes import ordinary_modes
from pdmd.io.progress import add_bar, progress_bars
from pdmd.media import Clip, read_through

from .. import features
from ..features.without import networks_left_out
from ..judging.checks import Check
from ..metrics.quality.to_base import LPIPS_TO_BASE
from ..scoring.workers import TaskProgress, in_parallel
from .check import CheckedPair, Pair, Rule, check_pair

LPIPS_TRUNK = "lpips_trunk"


def with_metrics(
    rule: Rule, weights: Mapping[str, Path], device: str, fetch: bool, without: Sequence[str] = ()
) -> Rule:
    """Return a copy of the rule that also measures PSNR and SSIM, and LPIPS if that network's weights are available.

    `weights` has the user's paths of weights by network, and `fetch` allows a download. Raises UserError if the rule
    has a limit on LPIPS but the weights are missing, or LPIPS is among the metrics of `without`.
    """
    features.weights.check_paths(weights)
    if device != "cpu":
        from pdmd.teachers.interface import check_device

        check_device(device)
    if LPIPS_TRUNK in networks_left_out(without):
        if LPIPS_TO_BASE in rule.limits:
            raise UserError("the gates have a limit max_lpips_to_base; remove it, or leave out --without lpips")
        return replace(rule, has_metrics=True, lpips=None)
    lpips = features.load(LPIPS_TRUNK, weights, device, fetch)
    if lpips is None and LPIPS_TO_BASE in rule.limits:
        raise UserError(f"max_lpips_to_base: {features.weights.missing_reason(LPIPS_TRUNK)}; add --fetch or --weights")
    return replace(rule, has_metrics=True, lpips=lpips)


def check_all(pairs: Sequence[Pair], rule: Rule, quiet: bool = False) -> list[Check]:
    """Check pairs of files in parallel, and return their verdicts, the worst first. `quiet` hides the progress bar.

    A new sample that cannot be read fails its pair. Raises UserError if a reference cannot be read.
    """

    def check(pair: Pair, task: TaskProgress) -> CheckedPair:
        try:
            return check_pair(pair, rule, task)
        except UserError as error:
            # One of the two files cannot be read. If it is the reference, decoding it alone raises, which ends the
            # comparison. Otherwise it is the new sample, and a check with that `problem` gives the failed pair.
            read_through(pair.reference, _decode_all)
            return check_pair(replace(pair, problem=str(error)), rule)

    with progress_bars(quiet) as bars, ordinary_modes():  # without the caller's torch modes, such as autocast
        outcomes = in_parallel(pairs, check, add_bar(bars, "checking pairs"))
    outcomes.sort(key=lambda checked: (not checked.damage, -checked.excess))  # failed pairs first, then by difference
    return [checked.as_check() for checked in outcomes]


def _decode_all(clip: Clip) -> None:
    """Decode every frame and keep none, so that a damaged file raises its error."""
    for _ in clip:
        pass
