"""Finds the libraries whose versions differ between two results, and which can change a metric's values.

Such results can still be compared, and only get a note.
"""

from __future__ import annotations

from collections.abc import Iterator

from pdmd.libraries.installed import OPENCV, SAMPLING

from ...metrics.table import spec
from ...results.schema import Result

#: The keys of an estimator's provenance that hold a library's version. A key is usually the library's name. The key
#: "package" is for an estimator that is a package itself, so the library has the estimator's name.
VERSION_KEYS = ("opencv", "timm", "rapidocr", "package")
#: The packages that read samples, and those that run the metrics' networks.
READING = ("av", "pillow", OPENCV)
MEASURING = ("torch", "torchvision", "transformers")


def estimator_versions(result: Result) -> dict[str, str]:
    versions = {}
    for name, record in result.measured.estimators.items():
        for key in record.keys() & VERSION_KEYS:
            library = name if key == "package" else key
            versions[library] = str(record[key])
    return versions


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


def other_libraries(base: Result, student: Result) -> Iterator[str]:
    """Yield one note that names all libraries whose versions differ, or nothing if they all agree."""
    in_base, in_student = _library_versions(base), _library_versions(student)
    names = [name for name in sorted(in_base.keys() & in_student.keys()) if in_base[name] != in_student[name]]
    if names:
        versions = ", ".join(f"{name} {in_base[name]} and {in_student[name]}" for name in names)
        yield f"other libraries can change values ({versions}); in doubt, benchmark both models in one environment"
