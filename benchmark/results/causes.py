"""The entry "causes" of a result's provenance: which files are no samples, and what chose the estimator of flow.

For users' programs, the entry also lists the missing metrics by their cause. pdmd reads each metric's own record
instead (metric_record.py).
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from pdmd.io.strict import read

from ..metrics.table import spec
from ..samples.manifest import NotASample
from .schema import FailedNetwork, LeftOut, Missing, NoWeights, Result, UnusableFiles

#: The key in a result's provenance.
CAUSES = "causes"


@dataclass(frozen=True)
class Causes:
    """Why a result lacks some metrics and leaves out some files.

    no_weights      the metrics whose network was not used
    failed_network  the metrics whose network could not be had, or has failed
    unusable_files  the metrics for which no sample could be scored
    not_samples     the files that were left out because they are grids of samples, or copies
    chose_flow      whether something chose the estimator of optical flow, instead of leaving it to the default
    flow_chosen_by  what chose it: "option" (--flow) or "base" (the stored result to compare with)
    without         the metrics whose networks are waived. It is stored only if there are any
    unavailable     the networks of `failed_network`, also stored only if there are any
    """

    no_weights: tuple[str, ...]
    failed_network: tuple[str, ...]
    unusable_files: tuple[str, ...]
    not_samples: tuple[str, ...]
    chose_flow: bool
    flow_chosen_by: str = ""
    without: tuple[str, ...] = ()
    unavailable: tuple[str, ...] = ()


def causes_record(missing: Sequence[Missing], left_out: Mapping[str, str], flow_chosen_by: str) -> dict[str, Any]:
    """Return the entry {CAUSES: ...} for a result's provenance.

    `missing` lists the metrics that the result lacks, and `left_out` has the reason for each file that was left out.
    `flow_chosen_by` is empty if nothing chose the estimator of optical flow.
    """

    def metrics_with(cause: type[Missing]) -> tuple[str, ...]:
        return tuple(entry.metric for entry in missing if isinstance(entry, cause))

    failed_networks = {spec(metric).network for metric in metrics_with(FailedNetwork)}
    causes = Causes(
        no_weights=metrics_with(NoWeights),
        failed_network=metrics_with(FailedNetwork),
        unusable_files=metrics_with(UnusableFiles),
        not_samples=tuple(file for file, reason in left_out.items() if isinstance(reason, NotASample)),
        chose_flow=bool(flow_chosen_by),
        flow_chosen_by=flow_chosen_by,
        without=metrics_with(LeftOut),
        unavailable=tuple(sorted(filter(None, failed_networks))),
    )
    as_json = {key: list(value) if isinstance(value, tuple) else value for key, value in asdict(causes).items()}
    for key in "without", "unavailable":
        if not as_json[key]:
            del as_json[key]
    return {CAUSES: as_json}


def causes_of(result: Result) -> Causes:
    """Return the causes that a result has recorded. Raises UserError if the record is damaged."""
    if CAUSES not in result.provenance:  # a result of unconditional models, which lacks nothing
        return Causes((), (), (), (), chose_flow=False)
    return read(Causes, result.provenance[CAUSES], f"the result of {result.model}, {CAUSES}")
