"""Skips for `nox -s lowest`, whose libraries are too old for some features. With the tested versions nothing skips."""

import pytest

from pdmd.io.libraries.installed import is_before
from pdmd.io.libraries.requirements import problem_of


def skip_without(feature: str) -> None:
    """Skip the running test if pdmd would refuse one of its FEATURES."""
    if problem := problem_of(feature):
        pytest.skip(f"{feature} {problem}")


def needs(feature: str) -> pytest.MarkDecorator:
    """Marks a test of one of the FEATURES."""
    return pytest.mark.skipif(bool(problem_of(feature)), reason=f"{feature} {problem_of(feature)}")


def skip_before(package: str, version: str) -> None:
    """Skip the running test if the test itself needs a newer library."""
    if is_before(package, version):
        pytest.skip(f"the test needs {package} {version}")
