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

from ...features.dino import RELEASED
from ...features.dis import VERSIONS as DIS_BY_VERSION
from ...features.estimators import RAFT
from ...features.weights_sources import RELEASED_TRUNKS, SOURCES, VGG, WeightsSource
from ...metrics.table import FLOW, METRICS, spec
from ...results.saved import SavedResult
from ...results.schema import Result
from ..gate_files import Gates
from .availability import can_compare

#: The keys of an estimator's provenance that hold a library's version. A key is usually the library's name. The key
#: "package" is for an estimator that is a package itself, so the library has the estimator's name.
VERSION_KEYS = ("opencv", "timm", "rapidocr", "package")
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


def weights_of(record: Mapping[str, Any]) -> str | None:
    """Return a text that identifies a network's weights, or None if the record has none.

    This is usually the file's sha256. Some weights are published in several files, and are identified by their training
    instead, so that all those files count as the same.
    """
    if record.get("training") == "C_T_V1":  # torchvision's name for the checkpoint of RAFT that pdmd downloads
        return "C_T_V1"
    if alternative_in(record):
        return "ImageNet (VGG-16)"
    # RELEASED has the checksums of DINOv3's published weights, which were trained on LVD-1689M.
    dinov3_size = RELEASED.get(str(record.get("sha256"))[:8])
    return f"LVD-1689M ({dinov3_size})" if dinov3_size else record.get("sha256")


def alternative_in(record: Mapping[str, Any]) -> WeightsSource | None:
    """Return where to get the record's weights if they are a published alternative to the default; otherwise None.

    The only such case is LPIPS with the "trunk" VGG-16 instead of AlexNet. A trunk is known by its checksum's start.
    """
    return VGG if RELEASED_TRUNKS.get(str(record.get("sha256"))[:8]) == "vgg" else None


def is_default(network: str, record: Mapping[str, Any]) -> bool:
    """Return whether pdmd downloads weights that are comparable with those in this network's record.

    RAFT, DINOv3 and LPIPS have several published variants, of which pdmd downloads one. DINOv2 and MUSIQ have only
    one. Qwen-VL counts as the user's own, because most devices load it only if --weights names it.
    """
    checksum = str(record.get("sha256"))[:8]
    is_default_by_network = {
        "raft": record.get("training") == "C_T_V1",
        "dinov3": RELEASED.get(checksum) == "large",
        "lpips_trunk": RELEASED_TRUNKS.get(checksum) == "alex",
    }
    return is_default_by_network.get(network, network != "qwen_vl")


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
    gated = {spec(metric).network for metric in enabled if can_compare(base, metric)}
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
    return versions | estimator_versions(result)


def estimator_versions(result: Result) -> dict[str, str]:
    """Return the versions that the estimators' own records state, by library, such as {"opencv": "4.10.0"}."""
    versions = {}
    for name, record in result.measured.estimators.items():
        for key in record.keys() & VERSION_KEYS:
            library = name if key == "package" else key
            versions[library] = str(record[key])
    return versions
