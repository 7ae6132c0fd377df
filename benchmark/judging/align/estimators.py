"""Reads from a stored result what has measured it: the estimator of optical flow, the networks, and the libraries.

Values from different estimators or weights cannot be compared, so a student has to be measured like its stored base.
For example, if RAFT measured the base's optical flow, the student must not fall back on OpenCV's DIS. Other versions of
libraries matter less, and only get a note.

A result's provenance has an entry for each network, here called its `record`, such as {"name": "raft_large",
"sha256": "..."}. SOURCES lists the networks whose weights pdmd can download.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from pdmd.io.libraries.installed import OPENCV, SAMPLING

from ...features.dis import VERSIONS as DIS_BY_VERSION
from ...features.estimators import RAFT
from ...features.weights_sources import SOURCES
from ...metric_record import LIBRARY_KEYS
from ...metrics.table import FLOW, METRICS, spec
from ...results.saved import SavedResult
from ...results.schema import Result
from ..gate_files import Gates

#: The packages that read samples, and those that run the metrics' networks.
READING = ("av", "pillow", OPENCV)
MEASURING = ("torch", "torchvision", "transformers")


def flow_of(saved: SavedResult) -> str | None:
    """Return the estimator of a result's optical flow: RAFT, or the name of a version of DIS.

    Returns None if the result has no flow, or if this version of pdmd does not have its estimator.
    """
    name = saved.result.measured.flow_name
    if name == "raft_large":
        return RAFT
    return name if name in DIS_BY_VERSION else None


def networks_behind(saved: SavedResult) -> dict[str, Mapping[str, Any]]:
    """Return the record of each network that measured a result, by the network's name in SOURCES."""
    records = {}
    for name, record in saved.result.provenance.items():
        network = spec(FLOW if name == "flow" else name).network
        if network in SOURCES and isinstance(record, Mapping) and "sha256" in record:
            records[network] = record
    return records


def networks_to_match(base: SavedResult, gates: Gates | None) -> set[str]:
    """Return the names of the base's networks that must measure the student too.

    These are RAFT, and the networks without which one of the `gates` would fail. None stands for the default gates,
    which judge the metrics of every network.
    """
    metrics = [gate.metric for gate in gates.gates] if gates and not gates.extends_default else list(METRICS)
    enabled = [metric for metric in metrics if not (gates and gates.is_off(metric))]
    gated = {spec(metric).network for metric in enabled if base.has(metric)}
    return networks_behind(base).keys() & {"raft", *gated}


def other_libraries(base: Result, student: Result) -> Iterator[str]:
    """Yield one note that names all libraries whose versions differ and can change a metric's values, if any do."""
    in_base, in_student = _library_versions(base), _library_versions(student)
    names = [name for name in sorted(in_base.keys() & in_student.keys()) if in_base[name] != in_student[name]]
    if names:
        versions = ", ".join(f"{name} {in_base[name]} and {in_student[name]}" for name in names)
        yield f"other libraries can change values ({versions}); in doubt, benchmark both models in one environment"


def _library_versions(result: Result) -> dict[str, str]:
    """Return the version of each library that can have affected a result's values, by the library's name."""
    packages = list(READING)
    if any(spec(metric.name).network for metric in result.metrics):
        packages += MEASURING
    was_sampled_by_pdmd = not result.made.model.is_media
    if was_sampled_by_pdmd:
        packages += SAMPLING
    recorded = result.measured.packages or {}
    versions = {}
    for package in packages:
        if recorded.get(package):
            name = "opencv" if package == OPENCV else package
            versions[name] = str(recorded[package]).partition("+")[0]  # a suffix such as +cu130 only names the build
    for name, record in result.measured.estimators.items():
        for key in record.keys() & LIBRARY_KEYS:
            versions[name if key == "package" else key] = str(record[key])
    return versions
