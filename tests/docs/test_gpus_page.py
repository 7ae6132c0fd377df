"""docs/gpus.md says how much memory, time, money and disk space the published models need."""

import json
from functools import cache
from pathlib import Path

import pytest

from pdmd.config import make_config
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.teachers.sources.published import PUBLISHED
from pdmd.train.memory import estimate, sizes
from pdmd.train.memory.gpu_dry_run import requirements
from pdmd.train.memory.machine import MARGIN
from tests.acceptance.manual import documented_code
from tests.support.simulation.run import CARDS, simulate

find_size = cache(sizes.find_size)
DOCS = Path(__file__).resolve().parents[2] / "docs"
REPORT = DOCS.parent / "reports/speed/gpus.md"
#: Name -> moment -> GB of one GPU by the default recipe, as the simulation counts them. To renew it, 8 minutes:
#: python tests/docs/test_gpus_page.py
SIMULATED = Path(__file__).with_name("simulated.json")


@pytest.mark.parametrize("name", PUBLISHED)
def test_the_page_has_the_dry_runs_figures(name):
    """People rent a machine by these rows."""
    assert rows_of(DOCS / "gpus.md", name) == [default_row(name)]
    assert rows_of(REPORT, name) == [paper_row(name)]


def test_the_manual_has_the_sizes_of_the_loras():
    text = " ".join((DOCS / "export.md").read_text(encoding="utf-8").split())
    for title in "Wan2.1-1.3B", "Wan2.1-14B", "Qwen-Image", "Z-Image":
        name = title.lower()
        size = 4 * estimate.trained_parameters(find_size(name), make_config(None, name))["student"]
        assert f"{size / estimate.GB:.2g} GB for {title}" in text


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
