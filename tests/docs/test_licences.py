"""reports/licences/packages.csv lists all that an installation of pdmd brings along, and all that nox installs."""

import csv
import re
from fnmatch import fnmatch
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).resolve().parents[2]
LONGEST = 60  # characters of a licence in the table; some packages state the whole text


def listed() -> dict[str, list[str]]:
    """Package -> version, licence, and what it is for."""
    with (ROOT / "reports" / "licences" / "packages.csv").open(encoding="utf-8", newline="") as file:
        return {row["package"]: [row["version"], row["licence"], row["needed by"]] for row in csv.DictReader(file)}


def is_listed(name: str) -> bool:
    """Whether a package has a row. A row such as nvidia-* stands for many packages."""
    return any(fnmatch(name, row) for row in listed())


def licence(package: Distribution) -> str:
    """The licence that a package's metadata states: its expression, else its classifiers, else the first line of the
    licence's text."""
    metadata = package.metadata
    classifiers = [c.rpartition(" :: ")[2] for c in metadata.get_all("Classifier", []) if c.startswith("License ::")]
    paths = [f"{folder}{name}" for name in metadata.get_all("License-File") or [] for folder in ("licenses/", "")]
    content = next(filter(None, map(package.read_text, paths)), "")
    lines = ("".join(metadata.get_all("License") or []) or content).strip().splitlines()
    expression = "".join(metadata.get_all("License-Expression") or [])
    stated = expression or ", ".join(classifiers) or (lines[0] if lines else "")
    return re.sub(r"\s+", " ", stated.replace("|", "/"))[:LONGEST] or "not stated"


def test_every_package_that_pdmd_brings_along_is_listed():
    packages, waiting = dict[str, Distribution](), ["pdmd"]
    while waiting:
        name = canonicalize_name(waiting.pop())
        if name not in packages:
            packages[name] = distribution(name)
            needs = map(Requirement, packages[name].requires or ())
            waiting += [need.name for need in needs if need.marker is None or need.marker.evaluate({"extra": ""})]
    missing = [name for name in packages if name != "pdmd" and not is_listed(name)]
    assert [f"{name},{packages[name].version},{licence(packages[name])}" for name in missing] == []


def test_the_packages_of_a_cuda_build_are_listed():
    """Most Linux users get that build, and CI has the other one."""
    assert all(map(is_listed, ["cuda-toolkit", "cuda-bindings", "nvidia-cudnn-cu13", "triton"]))
    assert not is_listed("cupy")


def test_a_licence_is_what_the_package_says():
    compared = set()
    for name, (version, stated, _) in listed().items():
        if version == "any":
            continue
        try:
            package = distribution(name)
        except PackageNotFoundError:
            continue
        if package.version == version:
            assert licence(package) == stated, name
            compared.add(name)
    assert compared
