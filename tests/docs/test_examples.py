"""examples/: the notebooks run and say what their committed output says; the clips fail as the manual says."""

import contextlib
import io
import json
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import matplotlib
import pytest
import torch
from PIL import Image
from torchvision.models import alexnet

import pdmd
from tests.support import installation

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
    page = (EXAMPLES.parent / "docs" / "evaluate.md").read_text(encoding="utf-8")
    (shown,) = re.findall(r"\$ pdmd compare examples/base examples/student\n((?: {4}.*\n)+)", page)
    assert " ".join(shown.split()) in comparison.summary[0]


@pytest.mark.long
def test_the_one_file_shows_that_phases_keep_the_modes():
    """Its digits depend on the processor."""
    done = subprocess.run([sys.executable, EXAMPLES / "phased_dmd.py"], capture_output=True, text=True, check=True)
    sgts, phased = map(int, re.findall(r"(\d+)% of the points are in the wrong mode", done.stdout))
    assert phased <= 13
    assert sgts >= 2 * phased


#: Prints each model's mean Fréchet distance to the teacher's samples of the same digit.
JUDGE_DIGITS = """
import json, digits, pdmd, torch
from pdmd.sample import load_model

def samples(model, seed):
    z = torch.randn(4000, *digits.SHAPE, generator=torch.Generator().manual_seed(seed))
    return model.flow(z, torch.arange(10).repeat_interleave(400)).clamp(-1, 1).double().view(10, 400, 64)

def frechet(x, y):
    a, b = x.T.cov(), y.T.cov()
    roots = torch.linalg.eigvals(a @ b).real.clamp(min=0).sqrt()
    return float((x.mean(0) - y.mean(0)).pow(2).sum() + (a + b).trace() - 2 * roots.sum())

teacher = digits.make()
reference = samples(load_model(teacher), 0)
models = {method: pdmd.load_student(f"runs/digits-{method}", teacher) for method in digits.METHODS.values()}
models["baseline"] = load_model(teacher, steps=4, guidance=1)
print(json.dumps({name: sum(map(frechet, samples(model, 1), reference)) / 10 for name, model in models.items()}))
"""


@pytest.mark.long
def test_the_examples_of_digits_from_an_installed_wheel(installed, tmp_path):
    """They run as they are, so this also holds what the default recipe for modules reaches."""
    for name in "digits.py", "own_loop.py":
        shutil.copy(EXAMPLES / name, tmp_path)
    python = installed / "python"
    assert "warning" not in installation.run(python, "digits.py", cwd=tmp_path)
    assert Image.open(tmp_path / "digits.png").size == Image.open(EXAMPLES.parent / "docs/digits.png").size
    distances = json.loads(installation.run(python, "-c", JUDGE_DIGITS, cwd=tmp_path).splitlines()[-1])
    baseline = distances.pop("baseline")
    assert max(distances.values()) < 0.8 * baseline, (distances, baseline)

    free, priced = map(float, re.findall(r"([\d.]+)%", installation.run(python, "own_loop.py", cwd=tmp_path)))
    assert 28 < free < 34  # the real digits have 30.5 %
    assert priced < free - 1.5


@pytest.mark.long
def test_the_manuals_example_of_a_module(tmp_path, monkeypatch):
    """Its blocks run in their order, on an untrained network, shortened, and with random weights for LPIPS."""
    blocks = re.findall(r"```python\n(.*?)```", (EXAMPLES.parent / "docs/python.md").read_text(), re.DOTALL)
    lines = "".join(blocks)
    monkeypatch.chdir(tmp_path)
    torch.save(alexnet().state_dict(), "alexnet.pth")
    lines = lines.replace("=200", "=4").replace("* 4", "* 4, limit=2, weights={'lpips_trunk': 'alexnet.pth'}")
    untrained_net = runpy.run_path(str(EXAMPLES / "digits.py"))["Net"]
    monkeypatch.setitem(sys.modules, "digits", SimpleNamespace(trained_net=untrained_net))
    names = {}
    exec(lines, names)
    assert names["pixels"].shape == (2, 1, 64, 64, 3)
    assert (pdmd.results("bench/diversity").groupby("result").lpips.mean() > 0).to_dict() == {
        "digits": True,
        "teacher": True,
    }
