"""Why a result lacks a metric or leaves out a file, as data. Its sentences on that are only for people."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from pdmd.io.strict import read

from ..samples.manifest import NotASample
from . import compat
from .schema import FailedNetwork, Missing, NoWeights, Result, UnusableFiles

#: The key in a result's provenance. Results up to version 0.9.0 lack it.
CAUSES = "causes"


@dataclass(frozen=True)
class Causes:
    """The missing metrics by their cause, and the files that are grids or copies. `chose_flow` is true if the
    estimator of optical flow was chosen, and `flow_chosen_by` is then "option", "base" or "gates". Results up to 0.12.0
    lack the latter."""

    no_weights: tuple[str, ...]
    failed_network: tuple[str, ...]
    unusable_files: tuple[str, ...]
    not_samples: tuple[str, ...]
    chose_flow: bool
    flow_chosen_by: str = ""


def causes_record(missing: Sequence[Missing], left_out: Mapping[str, str], flow_chosen_by: str) -> dict[str, Any]:
    """The entry for the provenance of a result that lacks these metrics, and leaves out these files."""

    def metrics_with(cause: type[Missing]) -> tuple[str, ...]:
        return tuple(entry.metric for entry in missing if isinstance(entry, cause))

    causes = Causes(
        no_weights=metrics_with(NoWeights),
        failed_network=metrics_with(FailedNetwork),
        unusable_files=metrics_with(UnusableFiles),
        not_samples=tuple(file for file, reason in left_out.items() if isinstance(reason, NotASample)),
        chose_flow=bool(flow_chosen_by),
        flow_chosen_by=flow_chosen_by,
    )
    as_json = {key: list(value) if isinstance(value, tuple) else value for key, value in asdict(causes).items()}
    return {CAUSES: as_json}


def causes_of(result: Result) -> Causes:
    """Raises UserError if the record is damaged."""
    record = result.provenance[CAUSES] if CAUSES in result.provenance else compat.causes_from_sentences(result)
    return read(Causes, record, f"the result of {result.model}, {CAUSES}")


def reasons_of(result: Result, metrics: Iterable[str]) -> dict[str, str]:
    """The sentence on each of these missing metrics, by its name."""
    wanted = set(metrics)
    return {entry.metric: entry.reason for entry in result.missing if entry.metric in wanted}
