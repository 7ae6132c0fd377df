"""One version number stands for one release. Otherwise `pip install --upgrade` installs nothing, and a file does not
say which release wrote it."""

import json

from pdmd.version import __version__
from tests.released import record

ADVICE = f"""pdmd offers or stores something else than version {__version__} did. Raise the version in pdmd/version.py,
then run: {record.COMMAND}
If {__version__} is not released yet, run instead: {record.COMMAND} --again"""


def test_this_version_offers_and_stores_what_its_release_did(tmp_path):
    """It is not marked `long`, because every change has to pass it."""
    assert record.RECORD.is_file(), f"run: {record.COMMAND}"
    assert record.ARCHIVE.is_file(), f"run: {record.COMMAND}"
    then, now = set(record.RECORD.read_text(encoding="utf-8").splitlines()), record.today(tmp_path)
    differences = [f"new: {line}" for line in sorted(now - then)] + [f"gone: {line}" for line in sorted(then - now)]
    assert not differences, "\n".join([ADVICE, *differences])


def test_keys_and_format_numbers_count_and_measured_values_do_not(tmp_path):
    def structure(**content):
        (tmp_path / "result.json").write_text(json.dumps(content))
        return record.structure(tmp_path)

    released = structure(format=1, metrics=[{"value": 0.5}], git={"commit": "a"})
    assert structure(format=1, metrics=[{"value": None}, {"value": 1}], git=None) == released
    assert structure(format=2, metrics=[{"value": 0.5}], git=None) != released
    assert structure(format=1, metrics=[{"value": 0.5, "n": 4}], git=None) != released
