"""docs/teachers.md says how much memory the published models need."""

import json
import re
from functools import cache
from pathlib import Path

import pytest

from pdmd.config import make_config
from pdmd.memory import estimate, sizes
from pdmd.memory.machine import MARGIN
from pdmd.teachers.sources.published import PUBLISHED
from tests.support.simulation.run import CARDS, simulate

find_size = cache(sizes.find_size)
DOCS = Path(__file__).resolve().parents[2] / "docs"
#: Name -> moment -> GB of one GPU by the default recipe, as the simulation counts them. To renew it, 8 minutes:
#: python tests/docs/test_teachers_page.py
SIMULATED = Path(__file__).with_name("simulated.json")


@pytest.mark.integration
def test_the_page_says_how_much_host_memory_a_run_needs():
    text = (DOCS / "teachers.md").read_text(encoding="utf-8")
    host_memory = dict(re.findall(r"^\| `(\S+)` \|.*\| (\d+) \|$", text, re.MULTILINE))
    for name in PUBLISHED:
        config = make_config(teacher=name, overrides=["device=cuda"])
        assert host_memory[name] == f"{estimate.needs(find_size(name), config)['cpu'] / 1e9:.0f}"


def test_the_manual_says_what_every_published_model_takes_of_which_gpu():
    text = (DOCS / "teachers.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| `(\S+)` \| (\d+) GB \| (\d+) \| \d+ \| (\d+) \|", text, re.MULTILINE)
    assert {name: tuple(map(int, figures)) for name, *figures in rows} == {
        name: (card(name), round(max(taken(name).values())), round(shared(name))) for name in PUBLISHED
    }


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
    """The smallest card that is enough."""
    return next(sold for sold, there in CARDS.items() if max(taken(name).values()) <= there * (1 - MARGIN))


def shared(name: str) -> float:
    """GB of each of 8 GPUs by the paper's recipe."""
    config = make_config("phased", name, Path("paper"), ["device=cuda"])
    return estimate.peak(find_size(name), config, 8) / 1e9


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
