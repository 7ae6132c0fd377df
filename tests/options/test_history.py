"""The options of `pdmd history`, judged by its page."""

from pathlib import Path

import pytest

from tests.support.moving_squares import NAMES

pytestmark = pytest.mark.usefixtures("results")


def page_in(folder: str) -> str:
    return Path(folder, "history.html").read_text(encoding="utf-8")


def test_results(cli) -> None:
    for results, has_slow in (["results/base"], False), (["results/base", "results/slow"], True), (["results"], True):
        assert cli("history", *results) == 0
        assert (">slow" in page_in("history")) == has_slow


def test_out(cli) -> None:
    assert cli("history", "results", "--out=mine/here") == 0
    assert {file.name for file in Path("mine/here").iterdir()} == {"history.html", "history.png"}
    assert not Path("history").exists()


def test_prompt(cli) -> None:
    for name in NAMES[2], NAMES[5]:
        assert cli("history", "results", f"--prompt={name}.mp4") == 0
        assert [other for other in NAMES if other in page_in("history")] == [name]
