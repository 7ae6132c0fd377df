"""Old records are upgraded as they are read, so no other code has a reason to speak of a release."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
#: A version of pdmd, or words for one. They may be broken over two lines of a comment.
RELEASE = re.compile(
    r"\b0\.\d{1,2}\.0\b|\b(earlier|older|early)[\s#:]+(releases?|pdmd|versions?[\s#:]+of[\s#:]+pdmd)\b", re.IGNORECASE
)
#: The two packages, pdmd's own version, and the versions of other libraries.
MAY_NAME_RELEASES = ("pdmd/upgrade/", "benchmark/upgrade", "pdmd/version.py", "pdmd/io/libraries/")


@pytest.mark.parametrize("package", ["pdmd", "benchmark"])
def test_only_the_upgrade_packages_name_a_release(package):
    names = [file.relative_to(ROOT).as_posix() for file in sorted((ROOT / package).rglob("*.py"))]
    assert f"{package}/run.py" in names
    mentions = {}
    for name in names:
        mention = RELEASE.search((ROOT / name).read_text(encoding="utf-8"))
        if mention and not name.startswith(MAY_NAME_RELEASES):
            mentions[name] = mention[0]
    assert mentions == {}


@pytest.mark.parametrize(
    ("text", "is_release"),
    [
        ("up to 0.17.0", True),
        ("an older\n    # pdmd", True),
        ("127.0.0.1", False),
        ("older torch", False),
    ],
)
def test_a_release_is_told_from_other_versions(text, is_release):
    assert bool(RELEASE.search(text)) == is_release
