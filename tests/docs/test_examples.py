"""examples/: the notebooks run and say what their committed output says; the clips fail as the manual says."""

import contextlib
import io
import json
import re
import subprocess
import sys
from pathlib import Path

import matplotlib
import pytest
import torch

import pdmd

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"


def cells(path: Path, kind: str) -> list[dict]:
    return [cell for cell in json.loads(path.read_text())["cells"] if cell["cell_type"] == kind]


def without_numbers(text: str) -> str:
    """Their last digits depend on the processor."""
    return re.sub(r"\d[\d.]*", "0", text)


@pytest.mark.parametrize("path", EXAMPLES.glob("*.ipynb"), ids=lambda path: path.stem)
@pytest.mark.long
def test_a_notebook_prints_what_its_committed_output_says(path, tmp_path, monkeypatch):
    """Run as one program, in this process: a kernel of its own would import torch again."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    matplotlib.use("Agg")
    names, printed, threads = {"__name__": path.stem}, io.StringIO(), torch.get_num_threads()
    try:
        with contextlib.redirect_stdout(printed):
            for cell in cells(path, "code"):
                exec(compile("".join(cell["source"]), path.name, "exec"), names)
    finally:
        torch.set_num_threads(threads)
    outputs = [output for cell in cells(path, "code") for output in cell["outputs"]]
    committed = "".join(line for output in outputs for line in output.get("text", ()))
    assert committed
    assert without_numbers(printed.getvalue()) == without_numbers(committed), f"run: jupyter execute --inplace {path}"


@pytest.mark.parametrize("path", EXAMPLES.glob("*.ipynb"), ids=lambda path: path.stem)
def test_a_notebooks_links_lead_to_files(path):
    text = "".join(line for cell in cells(path, "markdown") for line in cell["source"])
    links = [link for link in re.findall(r"\]\(([^)#\s]+)", text) if "://" not in link]
    assert links
    assert [link for link in links if not (EXAMPLES / link).exists()] == []


@pytest.mark.long
def test_the_clips_that_the_manual_compares(tmp_path):
    comparison = pdmd.compare(EXAMPLES / "base", EXAMPLES / "student", out=tmp_path, quiet=True)
    assert f"`{comparison.summary[0]}`" in (EXAMPLES.parent / "docs" / "compare.md").read_text(encoding="utf-8")


@pytest.mark.long
def test_the_one_file_shows_that_phases_keep_the_modes():
    """docs/method.md quotes its answer, whose digits depend on the processor."""
    done = subprocess.run([sys.executable, EXAMPLES / "phased_dmd.py"], capture_output=True, text=True, check=True)
    sgts, phased = map(int, re.findall(r"(\d+)% of the points are in the wrong mode", done.stdout))
    assert phased <= 13
    assert sgts >= 2 * phased
