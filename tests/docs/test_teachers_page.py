"""docs/teachers.md says how much memory, time, money and disk space the published models need."""

import json
from functools import cache
from pathlib import Path

import pytest

from pdmd.config import make_config
from pdmd.memory import estimate, sizes
from pdmd.memory.gpu_dry_run import requirements
from pdmd.memory.machine import MARGIN
from pdmd.teachers.sources.published import PUBLISHED
from tests.support.simulation.run import CARDS, simulate

find_size = cache(sizes.find_size)
DOCS = Path(__file__).resolve().parents[2] / "docs"
#: Name -> moment -> GB of one GPU by the default recipe, as the simulation counts them. To renew it, 8 minutes:
#: python tests/docs/test_teachers_page.py
SIMULATED = Path(__file__).with_name("simulated.json")


@pytest.mark.parametrize("name", PUBLISHED)
def test_the_page_has_the_dry_runs_figures(name):
    """People rent a machine by these rows."""
    lines = (DOCS / "teachers.md").read_text(encoding="utf-8").splitlines()
    assert [line for line in lines if line.startswith(f"| `{name}` |")] == [default_row(name), paper_row(name)]


@pytest.mark.parametrize("name", PUBLISHED)
def test_the_estimate_is_near_the_simulation(name):
    """At every moment of a run, for every family."""
    assert taken(name) == pytest.approx(json.loads(SIMULATED.read_text())[name], rel=0.2)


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
