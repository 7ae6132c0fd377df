"""The options of `pdmd prompts`, judged against the suites' own files."""

import csv
import json
from pathlib import Path

import pytest

PROMPT_FILES = Path(__file__).parents[2] / "prompts"


def shipped(name: str) -> list[dict[str, str]]:
    return [json.loads(line) for line in (PROMPT_FILES / f"{name}.jsonl").read_text(encoding="utf-8").splitlines()]


def ids_and_texts(rows) -> list[tuple[str, str]]:
    return [(row["id"], row["text"]) for row in rows]


@pytest.fixture
def printed(cli, capfd):
    """A function that returns the lines that `pdmd prompts` prints."""

    def run(*words: str) -> list[str]:
        assert cli("prompts", *words) == 0
        return capfd.readouterr().out.splitlines()

    return run


@pytest.mark.parametrize("suite", ["motion", "diversity"])
def test_suite(suite: str, printed) -> None:
    assert printed(suite) == [row["text"] for row in shipped(suite)]


def test_out(printed) -> None:
    assert len(printed("motion", "--out=mine/list.csv")) < 5
    with Path("mine/list.csv").open(encoding="utf-8-sig", newline="") as file:
        assert ids_and_texts(csv.DictReader(file)) == ids_and_texts(shipped("motion"))


def test_format(printed) -> None:
    expected = ids_and_texts(shipped("motion"))
    assert ids_and_texts(map(json.loads, printed("motion", "--format=jsonl"))) == expected
    assert ids_and_texts(csv.DictReader(printed("motion", "--format=csv"))) == expected
    printed("motion", "--format=text", "--out=list.csv")  # the option wins over the ending
    assert Path("list.csv").read_text(encoding="utf-8").splitlines() == [text for _, text in expected]


def test_domain(printed) -> None:
    assert printed("motion", "--domain=sprites") == [row["text"] for row in shipped("sprites/motion")]
