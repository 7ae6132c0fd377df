"""One version number stands for one release. Otherwise `pip install --upgrade` installs nothing, and a file does not
say which release wrote it."""

import json
import re
from pathlib import Path

from pdmd.benchmark.metrics.table import DIS, METRICS
from pdmd.benchmark.upgrade.results import has_unescaped_cells
from pdmd.version import __version__, version_numbers
from tests.released import record
from tests.released.archives import ARCHIVES

ADVICE = f"""pdmd stores something else than version {__version__} did. Raise the version in pdmd/version.py,
and end it in .dev0 until it is released (CONTRIBUTING.md)."""
#: Parts of the lines of the last release's record that an upgrade step has replaced since.
MIGRATED: tuple[str, ...] = ("/comfyui.json: .",)  # it has other nodes; pdmd never reads it


def differences(then: set[str], now: set[str], added_metrics: set[str]) -> list[str]:
    """The lines in which two records differ, apart from the rows, keys and columns of added metrics."""
    compared = now & then
    for line in now - then:
        place, _, keys = line.partition(":")
        if place.endswith(".csv") and keys:
            columns = [column for column in keys.strip().split(",") if column not in added_metrics]
            compared.add(f"{place}: {','.join(columns)}")
        elif added_metrics.isdisjoint(re.findall(r"\.(\w+)", keys)):
            compared.add(line)
    return [f"new: {line}" for line in sorted(compared - then)] + [f"gone: {line}" for line in sorted(then - compared)]


def by_column(lines: set[str]) -> set[str]:
    """The lines of a record, with a line for each column of a CSV file."""
    split = set()
    for line in lines:
        place, _, header = line.partition(": ")
        split |= {f"{place}: {column}" for column in header.split(",")} if place.endswith(".csv") else {line}
    return split


def check_that_nothing_stored_is_gone(folder: Path) -> None:
    """A version in development may add files and keys to those of the last release, but it may drop only MIGRATED."""
    release = ARCHIVES[-1].stem
    assert version_numbers(__version__) > version_numbers(release)
    lines = record.RECORD.with_name(f"{release}.txt").read_text(encoding="utf-8").splitlines()
    stored = {line.replace(release, __version__) for line in lines if line.startswith("stores ")}
    stored = {line for line in stored if not any(part in line for part in MIGRATED)}
    assert sorted(by_column(stored) - by_column(record.today(folder))) == []


def test_this_version_stores_what_its_release_did(tmp_path):
    """It is not marked `long`, because every change has to pass it."""
    if record.IN_DEVELOPMENT:
        check_that_nothing_stored_is_gone(tmp_path)
        return
    assert record.RECORD.is_file(), f"run: {record.COMMAND}"
    assert record.ARCHIVE.is_file(), f"run: {record.COMMAND}"
    then, now = set(record.RECORD.read_text(encoding="utf-8").splitlines()), record.today(tmp_path)
    recorded_words = set(re.findall(r"\w+", " ".join(then)))
    added_metrics = {*METRICS, *(name + DIS for name in METRICS)} - recorded_words
    changed = differences(then, now, added_metrics)
    assert not changed, "\n".join([ADVICE, *changed])


def test_an_added_metric_needs_no_new_version_and_hides_no_other_change():
    key, header = "stores result.json: .judging.lpips", "stores items.csv: id,lpips"
    then = {key, header}
    now = {key, f"{header},glow", "stores result.json: .judging.glow.scale"}
    assert differences(then, now, {"glow"}) == []
    for line in key, f"{header},glow":
        assert differences(then, now - {line}, {"glow"})
    for line in "stores items.csv: id,glow", f"{header},glow,other", f"{key}.other":
        assert differences(then, now | {line}, {"glow"})


def test_keys_and_format_numbers_count_and_measured_values_do_not(tmp_path):
    def structure(**content):
        (tmp_path / "result.json").write_text(json.dumps(content))
        return record.structure(tmp_path)

    released = structure(format=1, metrics=[{"value": 0.5}], git={"commit": "a"})
    assert structure(format=1, metrics=[{"value": None}, {"value": 1}], git=None) == released
    assert structure(format=2, metrics=[{"value": 0.5}], git=None) != released
    assert structure(format=1, metrics=[{"value": 0.5, "n": 4}], git=None) != released


def test_the_archives_are_in_the_order_of_their_releases() -> None:
    """Tests choose archives by position, and as text 0.10.0 sorts before 0.2.0."""
    assert [archive.stem for archive in ARCHIVES[8:10]] == ["0.9.0", "0.10.0"]


def test_a_result_of_version_0_10_is_not_read_as_one_of_version_0_1() -> None:
    assert has_unescaped_cells({"packages": {"pdmd": "0.1.0"}})
    assert not has_unescaped_cells({"packages": {"pdmd": "0.10.0"}})
