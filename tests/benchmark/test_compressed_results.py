"""`pdmd reproduce` reads the repository's compressed results, and keeps a user's results in plain files."""

import gzip
from collections.abc import Callable
from pathlib import Path

import pytest

from pdmd.reproduce.saved_lines import all_lines, lines_file, read_line, write_line
from pdmd.reproduce.students import ReproduceOptions

TABLE = "fast-motion"
DAMAGES: dict[str, Callable[[bytes], bytes]] = {
    "empty": lambda content: b"",
    "cut off": lambda content: content[:-20],
    "not compressed": gzip.decompress,
    "invalid block": lambda content: content[:10] + b"\xff" + content[11:],
    "wrong checksum": lambda content: content[:-8] + bytes(4) + content[-4:],
    "no text": lambda content: gzip.compress(b"\xff"),
}


@pytest.fixture
def options(tmp_path: Path) -> ReproduceOptions:
    return ReproduceOptions(runs=tmp_path / "runs", out=tmp_path / "out")


@pytest.fixture
def compressed(options: ReproduceOptions) -> Path:
    """A compressed file with the models a and b, and no plain file."""
    for name in "a", "b":
        write_line(options, TABLE, name, {"value": 1})
    plain = options.out / "results" / f"{TABLE}.jsonl"
    plain.write_bytes(gzip.compress(plain.read_bytes()))
    return plain.rename(f"{plain}.gz")


def test_reading_unpacks_no_file(options: ReproduceOptions, compressed: Path) -> None:
    assert read_line(options, TABLE, "a") == {"model": "a", "value": 1}
    assert list(compressed.parent.iterdir()) == [compressed]


def test_new_results_join_the_old_ones_in_a_plain_file(options: ReproduceOptions, compressed: Path) -> None:
    content, lines_before = compressed.read_bytes(), all_lines(options)
    write_line(options, TABLE, "c", {"value": 3})
    write_line(options, TABLE, "b", {"value": 2})
    for name, value in ("a", 1), ("b", 2), ("c", 3):
        assert read_line(options, TABLE, name) == {"model": name, "value": value}
    assert len(lines_file(options, TABLE).read_text().splitlines()) == 3
    assert len(all_lines(options) - lines_before) == 2
    assert compressed.read_bytes() == content


def test_a_line_deleted_from_the_plain_file_stays_deleted(options: ReproduceOptions, compressed: Path) -> None:
    """Users delete a line to measure its model again."""
    lines_file(options, TABLE).write_text("")
    assert read_line(options, TABLE, "a") is None
    assert not all_lines(options)


@pytest.mark.integration
@pytest.mark.parametrize("damage", DAMAGES)
def test_a_damaged_file_is_refused_in_one_line_before_any_training(
    damage: str,
    options: ReproduceOptions,
    compressed: Path,
    cli: Callable[..., int],
    capsys: pytest.CaptureFixture[str],
) -> None:
    compressed.write_bytes(DAMAGES[damage](compressed.read_bytes()))
    assert cli("reproduce", TABLE, "--out", options.out, "--runs", options.runs) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert f"{compressed} is damaged" in line
    assert not (options.runs / "students").exists()
    assert not all_lines(options)  # the other tables still start
