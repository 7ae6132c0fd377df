"""The libraries whose versions differ between two results and can change values. Such results stay comparable."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pdmd.libraries.installed import OPENCV, SAMPLING

from ...metrics.table import spec
from ...results.schema import Result

#: The keys of an estimator's provenance that hold a library's version. "package" is named like the estimator.
VERSION_KEYS = ("opencv", "timm", "rapidocr", "package")
#: The packages that read samples, and those that run the metrics' networks.
READING = ("av", "pillow", OPENCV)
MEASURING = ("torch", "torchvision", "transformers")


def of_estimators(result: Result) -> dict[str, str]:
    """The versions of the libraries that a result's estimators name."""
    versions = {}
    for name, record in result.provenance.items():
        if isinstance(record, Mapping) and "name" in record:
            for key in record.keys() & VERSION_KEYS:
                versions[name if key == "package" else key] = str(record[key])
    return versions


def _behind(result: Result) -> dict[str, str]:
    """The versions of all libraries behind a result's values."""
    packages = list(READING)
    if any(spec(metric.name).network for metric in result.metrics):
        packages += MEASURING
    if result.generation.get("model", {}).get("kind") != "media":
        packages += SAMPLING
    recorded, versions = result.provenance.get("packages") or {}, {}
    for package in packages:
        if recorded.get(package):  # a suffix such as +cu130 only names the build
            versions["opencv" if package == OPENCV else package] = str(recorded[package]).partition("+")[0]
    return versions | of_estimators(result)


def other_libraries(base: Result, student: Result) -> Iterator[str]:
    """One note that names each library whose version differs, if any does."""
    before, after = _behind(base), _behind(student)
    names = [name for name in sorted(before.keys() & after.keys()) if before[name] != after[name]]
    if names:
        versions = ", ".join(f"{name} {before[name]} and {after[name]}" for name in names)
        yield f"other libraries can change values ({versions}); in doubt, benchmark both models in one environment"
