"""People rent GPUs and disks by the manual's figures, so each is that of today's dry run. figures.py lists them."""

import json
import re
import string
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from pdmd.train.memory.machine import GB, MARGIN
from tests.acceptance.manual import ROOT
from tests.scripts.reference_tables import REGION
from tests.support import real_size_pipelines
from tests.support.hub import serving
from tests.support.simulation.run import CARDS

from .figures import CHECKED_ELSEWHERE, COMMANDS, ESTIMATES, NOT_ESTIMATES

PAGES = ["README.md", *sorted(f"docs/{path.name}" for path in ROOT.glob("docs/*.md"))]
NUMBER = r"\d+(?:[,.]\d+)*"
NUMBER_WORD = "an?|one|two|three|four|five|six|seven|eight|nine|ten|twelve|twenty|hundred|thousand"
#: A figure with its unit. Minutes count only in digits, because the toys take "two minutes" on many pages.
FIGURE = re.compile(
    rf"{NUMBER}[ -]?(?:[KMGT]i?B|[mg][a-z]+bytes?)\b"
    rf"|{NUMBER}[ -](?:[CG]PU )?(?:min|minutes?|h|hours?|days?|dollars?|USD)\b(?!\()"
    rf"|\b(?:{NUMBER_WORD}) (?:[CG]PU )?(?:hours?|days?|dollars?|gigabytes?)\b"
    rf"|\$ ?{NUMBER}",
    re.IGNORECASE,
)
#: The head of a table whose cells have figures without a unit.
TABLE_OF_FIGURES = re.compile(r"^\|.*\b(?:[MGT]B|minutes|hours|dollars)\b.*\n\| ?-", re.MULTILINE)


def in_one_line(text: str) -> str:
    return " ".join(text.split())


def text_of(page: str) -> str:
    return (ROOT / page).read_text(encoding="utf-8")


# Nothing is left unchecked.


def unchecked_figures(page: str, text: str) -> list[str]:
    """Return the figures in a page's text that figures.py does not list, each with the words before it."""
    text = REGION.sub("", text)  # generated from the code
    for checked_page, first_words, _ in CHECKED_ELSEWHERE:
        if checked_page == page:
            text = re.sub(rf"{re.escape(first_words)}(?:.+\n)+", "", text, count=1)
    tables = TABLE_OF_FIGURES.findall(text)

    text = in_one_line(text)
    for passage in ESTIMATES.get(page, []):
        text = re.sub(with_any_numbers(passage), "...", text, count=1)
    for passages in NOT_ESTIMATES.values():
        for passage in passages.get(page, []):
            text = text.replace(passage, "...")
    return tables + [text[max(0, figure.start() - 40) : figure.end()] for figure in FIGURE.finditer(text)]


def with_any_numbers(passage: str) -> str:
    """Return a regular expression for a passage of ESTIMATES, with any number in each field."""
    return NUMBER.join(map(re.escape, re.split(r"\{.*?\}", passage)))


@pytest.mark.parametrize("page", PAGES)
def test_no_figure_is_unchecked(page: str) -> None:
    assert unchecked_figures(page, text_of(page)) == [], "add each figure to tests/docs/figures.py"


@pytest.mark.parametrize(
    "addition",
    [
        "It needs 1,411\nGB of disk.",
        "It takes 5.6 h.",
        "It takes 348 GPU hours.",
        "It takes about an hour.",
        "It costs $95.",
        "It needs an estimated 45 GB.",  # a second copy of a checked passage
        "| teacher | dollars |\n|---|---|\n| mine | 3 |",
    ],
)
def test_a_new_figure_is_found(addition: str) -> None:
    assert len(unchecked_figures("docs/train.md", f"{text_of('docs/train.md')}\n{addition}\n")) == 1


def test_the_lists_have_nothing_that_is_gone() -> None:
    for page, first_words, test in CHECKED_ELSEWHERE:
        file, _, name = test.partition("::")
        assert text_of(page).count(first_words) == 1, first_words
        assert f"def {name}(" in text_of(f"tests/{file}"), test
    for passages_by_page in NOT_ESTIMATES.values():
        for page, passages in passages_by_page.items():
            assert [passage for passage in passages if passage not in in_one_line(text_of(page))] == []


# The figures are those of the dry runs.


@dataclass(frozen=True)
class Training:
    """The figures of `pdmd train --dry-run` on H100s. Sizes are in GB.

    card   the smallest usual card that is enough, in the GB that it is sold with; None if there is none
    hours  the time on the clock, whatever the number of GPUs
    price  the dollars for an hour of one GPU
    """

    memory: float
    card: int | None
    hours: float
    minutes: float
    dollars: float
    price: float


@dataclass(frozen=True)
class Benchmark:
    """The figures of `pdmd bench --dry-run` on one H100. `samples` is their GB on the disk, before compression."""

    hours: float
    dollars: float
    samples: float


def training_of(needs: dict) -> Training:
    """Return the figures in a dry run's JSON."""
    h100, memory = needs["on"]["H100"], needs["memory_bytes"] / GB
    hours = h100["gpu_hours"] / needs["gpus"]
    return Training(
        memory=memory,
        card=next((sold for sold, size in CARDS.items() if memory <= size * (1 - MARGIN)), None),
        hours=hours,
        minutes=60 * hours,
        dollars=h100["dollars"],
        price=h100["dollars"] / h100["gpu_hours"],
    )


def benchmark_of(screen: str) -> Benchmark:
    """Return the figures on a dry run's screen."""
    of_all_prompts = r"^  H100 +\S+ \w+ +\S+ +(\S+) (min|h|days) +(\S+)"  # after the first round's time and price
    time, unit, dollars = re.search(of_all_prompts, screen, re.MULTILINE).groups()
    samples = re.search(r"before compression: (\S+) GB", screen)[1]
    return Benchmark(float(time) * {"min": 1 / 60, "h": 1, "days": 24}[unit], float(dollars), float(samples))


@pytest.fixture
def dry_run(cli, capfd, tmp_path) -> Iterator[Callable[[str], str]]:
    """A function that returns the screen of a command's dry run, on a machine that has downloaded nothing."""

    def run(command: str) -> str:
        words = command.split()
        if "sdxl" in words:
            real_size_pipelines.save(real_size_pipelines.sdxl, tmp_path / "sdxl")
        capfd.readouterr()
        assert cli(*words, "--dry-run") == 0
        return capfd.readouterr().out

    with serving(tmp_path / "hub"):
        yield run


@pytest.mark.integration
@pytest.mark.parametrize("page", ESTIMATES)
def test_a_page_has_the_figures_of_its_dry_runs(page: str, dry_run) -> None:
    fields = [field for _, field, _, _ in string.Formatter().parse(" ".join(ESTIMATES[page])) if field]
    figures: dict[str, Training | Benchmark] = {}
    for name in sorted({field.partition(".")[0] for field in fields}):
        if COMMANDS[name].startswith("train"):
            dry_run(f"{COMMANDS[name]} --json {name}.json")
            figures[name] = training_of(json.loads(Path(f"{name}.json").read_text(encoding="utf-8")))
        else:
            figures[name] = benchmark_of(dry_run(COMMANDS[name]))

    text = in_one_line(text_of(page))
    expected = [passage.format_map(figures) for passage in ESTIMATES[page]]
    assert [passage for passage in expected if not re.search(rf"(?<![\d,.]){re.escape(passage)}(?!\d)", text)] == []
