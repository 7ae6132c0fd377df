"""docs/teachers.md says how much memory, time, money and disk space the published models need."""

import json
import re
import shlex
from functools import cache
from itertools import pairwise
from pathlib import Path

import pytest

from pdmd.config import make_config
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.teachers.sources.model_source import find_planned
from pdmd.teachers.sources.published import PUBLISHED
from pdmd.train.memory import estimate, sizes
from pdmd.train.memory.gpu_dry_run import requirements
from pdmd.train.memory.machine import MARGIN
from tests.acceptance.manual import documented_code
from tests.support.simulation.run import CARDS, simulate

find_size = cache(sizes.find_size)
DOCS = Path(__file__).resolve().parents[2] / "docs"
REPORT = DOCS.parent / "reports/speed/gpus.md"
#: Settings that name the reader's files, and that do not change the price.
FILE_SETTINGS = "teacher_lora=", "prompts="
#: Name -> moment -> GB of one GPU by the default recipe, as the simulation counts them. To renew it, 8 minutes:
#: python tests/docs/test_teachers_page.py
SIMULATED = Path(__file__).with_name("simulated.json")


@pytest.mark.parametrize("name", PUBLISHED)
def test_the_page_has_the_dry_runs_figures(name):
    """People rent a machine by these rows."""
    assert rows_of(DOCS / "teachers.md", name) == [default_row(name)]
    assert rows_of(REPORT, name) == [paper_row(name)]


@pytest.mark.parametrize("page", ["train.md", "teachers.md"])
def test_each_training_command_has_its_estimated_price(page):
    """A pasted command spends real money, so the paragraph before it says how much."""
    commands = training_commands(page)
    assert commands
    for introduction, command in commands:
        assert re.findall(r"([\d,]+)\s+dollars", introduction) == [f"{dollars(command):,.0f}"], command


def test_the_guides_prompt_files_can_be_read(tmp_path):
    """Readers copy the format from these two examples."""
    (tmp_path / "frames").mkdir()
    for image in "17.png", "18.png":
        (tmp_path / "frames" / image).touch()
    for name, words in ("prompts.txt", "A red fox"), ("frames.jsonl", "She turns"):
        (tmp_path / name).write_text(documented_code("docs/train.md", words), encoding="utf-8")
        assert len(read_rows(tmp_path / name)) == 2


@pytest.mark.parametrize("name", PUBLISHED)
def test_the_estimate_is_near_the_simulation(name):
    """At every moment of a run, for every family."""
    assert taken(name) == pytest.approx(json.loads(SIMULATED.read_text())[name], rel=0.2)


def rows_of(page: Path, name: str) -> list[str]:
    """Return the rows of a page's tables that are about this teacher."""
    return [line for line in page.read_text(encoding="utf-8").splitlines() if line.startswith(f"| `{name}` |")]


def training_commands(page: str) -> list[tuple[str, str]]:
    """Return each command of a page that trains on GPUs, after the paragraph that introduces it."""
    paragraphs = (DOCS / page).read_text(encoding="utf-8").replace("\\\n", " ").split("\n\n")
    commands = []
    for introduction, paragraph in pairwise(paragraphs):
        for command in re.findall(r"pdmd train .*--device cuda.*", paragraph):
            commands.append((introduction, command))
    return commands


def dollars(command: str) -> float:
    """Return the dry run's price of a training command on H100s. It does not depend on their number."""
    pairs = list(pairwise(shlex.split(command)))
    options = dict(pairs)
    short_names = {model.hub_id: name for name, model in PUBLISHED.items()}
    teacher = short_names.get(options["--teacher"], options["--teacher"])
    recipe = Path(options["--recipe"]) if "--recipe" in options else None
    settings = [value for option, value in pairs if option == "--set" and not value.startswith(FILE_SETTINGS)]
    config = make_config(options.get("--method"), teacher, recipe, settings)
    size = sizes.size_of_run(find_planned(teacher), config)
    return requirements(size, config, 1)["on"]["H100"]["dollars"]


@cache
def taken(name: str) -> dict[str, float]:
    """GB of one GPU by moment, for `phased`, which needs more than `trajectory`."""
    moments = estimate.memory_by_activity(find_size(name), make_config("phased", name, overrides=["device=cuda"]))
    return {moment: size / estimate.GB for moment, size in moments.items()}


def card(name: str) -> int:
    """The smallest card that is enough, also for `phased`."""
    return next(sold for sold, there in CARDS.items() if max(taken(name).values()) <= there * (1 - MARGIN))


def costs(needs: dict) -> str:
    """Return the cells that both tables have: peak GB, GPU hours and dollars on H100s, and GB of disk."""
    h100 = needs["on"]["H100"]
    disk = needs["download_bytes"] + needs["disk_bytes"] + needs["embedding_bytes"]
    figures = needs["memory_bytes"] / estimate.GB, h100["gpu_hours"], h100["dollars"], disk / estimate.GB
    return " | ".join(f"{figure:,.0f}" for figure in figures)


def default_row(name: str) -> str:
    """Return the teacher's row for its default method and recipe, on one GPU."""
    needs = requirements(find_size(name), make_config(None, name), 1)
    return f"| `{name}` | {card(name)} GB | {costs(needs)} | {needs['host_memory_bytes'] / estimate.GB:.0f} |"


def paper_row(name: str) -> str:
    """Return the teacher's row for the paper's recipe, on 8 GPUs."""
    needs = requirements(find_size(name), make_config("phased", name, Path("paper")), 8)
    return f"| `{name}` | {costs(needs)} |"


def simulated(name: str) -> dict[str, float]:
    """GB by moment."""
    return {moment: round(size / 1e9, 1) for moment, size in simulate(make_config("phased", name)).items()}


@pytest.mark.slow
@pytest.mark.parametrize("name", PUBLISHED)
def test_the_simulation_still_finds_the_same(name):
    assert simulated(name) == pytest.approx(json.loads(SIMULATED.read_text())[name], rel=0.02)


if __name__ == "__main__":
    rows = (f" {json.dumps(name)}: {json.dumps(simulated(name))}" for name in PUBLISHED)
    SIMULATED.write_text("{\n" + ",\n".join(rows) + "\n}\n")
