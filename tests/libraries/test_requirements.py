"""A feature whose library is missing or too old is refused when it is used, with advice that harms nothing else."""

import json
import sys
import tomllib
from collections.abc import Callable, Iterator
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace

import pytest
from packaging.requirements import Requirement

import pdmd
from pdmd.benchmark.features import weights
from pdmd.errors import warn_once
from pdmd.io.libraries import installed, requirements
from pdmd.io.libraries.requirements import FEATURES, FLOORS, LibraryError, missing_module, problem_of
from pdmd.teachers.sources.published import HUB_IDS
from pdmd.version import is_newer, version_numbers
from tests.support.installation import ROOT, run
from tests.support.two_folders import write_clips

TESTED = dict(line.split()[0].split("==") for line in (ROOT / "constraints.txt").open() if "==" in line)


@pytest.fixture
def pretend(monkeypatch) -> Iterator[Callable[..., None]]:
    """A function that states other versions than the tested ones. None removes a package."""
    versions: dict[str, str | None] = dict(TESTED)

    def change(**others: str | None) -> None:
        versions.update({name.replace("_", "-"): version for name, version in others.items()})
        installed.version_of.cache_clear()

    monkeypatch.setattr(installed, "_stated_version", versions.get)
    monkeypatch.setattr(installed, "find_spec", lambda module: find_spec(module) if module == "cv2" else None)
    warn_once.cache_clear()
    change()
    yield change
    installed.version_of.cache_clear()


def test_the_floors_are_those_of_pyproject() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    floors = {}
    for requirement in map(Requirement, project["dependencies"]):
        (floors[requirement.name],) = [bound.version for bound in requirement.specifier if bound.operator == ">="]
    assert floors == FLOORS


def test_the_tested_versions_have_every_feature(pretend) -> None:
    assert [name for name in FEATURES if problem_of(name)] == []
    assert set(weights.SOURCES) <= set(FEATURES)


def test_the_manual_has_every_newer_version() -> None:
    rows = [line for line in (ROOT / "docs/install.md").read_text().splitlines() if line.startswith("|")]
    for feature in FEATURES.values():
        firsts = {package: first for package, (_, first) in feature.gaps.items()} | dict(feature.newer)
        for package, first in firsts.items():
            assert any(feature.title in row and package in row and first in row for row in rows), feature.title


def test_versions_sort_by_their_numbers() -> None:
    assert version_numbers("2.9.1") < version_numbers("2.10") == version_numbers("2.10.0a0+git")
    assert version_numbers("0.9.0") < version_numbers("0.10.0")
    assert not is_newer("0.9")


def test_a_published_model_is_refused_before_any_download(pretend, refused, monkeypatch) -> None:
    pretend(diffusers="0.35.1")
    monkeypatch.setattr("pdmd.io.network.hub.look_up", lambda name: pytest.fail(f"{name} was looked up"))
    name = HUB_IDS["z-image"]
    advice = "needs diffusers 0.37 or newer, but this is 0.35.1; run: pip install 'diffusers>=0.37'"
    for words in (
        ["train", "--teacher", name],
        ["train", "--teacher", name, "--dry-run"],
        ["sample", name, "--prompt", "a fox"],
        ["bench", "--suite", "diversity", "--model", name],
    ):
        assert refused(*words) == f"pdmd: {name} {advice}"


def test_a_folder_is_refused_by_its_pipeline(pretend, refused, tmp_path) -> None:
    pretend(diffusers="0.36.0")
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine/model_index.json").write_text(json.dumps({"_class_name": "Flux2KleinPipeline"}))
    assert "mine needs diffusers 0.37 or newer, but this is 0.36.0" in refused("sample", "mine", "--prompt", "a fox")


@pytest.mark.parametrize("setting", ["context=2", "attention=cudnn"])
def test_a_setting_is_refused_before_the_run_begins(pretend, refused, setting) -> None:
    pretend(diffusers="0.36.0")
    assert "needs diffusers 0.42 or newer" in refused("train", "--set", setting)


def test_an_unsafe_torch_reads_no_weights_and_is_not_replaced(pretend, refused, tmp_path) -> None:
    """Below its floor, torch can run the code in a file of weights."""
    pretend(torch="2.5.1+cu121")
    line = refused("train")
    assert "needs torch 2.10 or newer, but this is 2.5.1+cu121" in line
    assert "pip" not in line
    with pytest.raises(LibraryError, match="LPIPS needs torch"):
        weights.find("lpips_trunk", {"lpips_trunk": tmp_path / "alex.pth"})


def test_advice_names_what_is_lacking_and_holds_the_users_packages(pretend) -> None:
    """Unless torch is pinned, pip replaces it for the newest torchvision."""
    pretend(torch="2.11.0+cu128", lpips=None, torchvision=None, rapidocr=None, opencv_python="4.10.0")
    assert problem_of("lpips_trunk").endswith("run: pip install 'torchvision>=0.25' 'lpips>=0.1.4' torch==2.11.0")
    assert missing_module("matplotlib.figure").endswith("run: pip install 'matplotlib>=3.10.5'")
    assert "run: pip install --no-deps 'rapidocr>=3.10' && pip install pyclipper" in problem_of("ocr")
    assert "pip" not in missing_module("my_engine")


@pytest.mark.parametrize(("python", "advice"), [((3, 14), "run: pip install"), ((3, 15), "needs Python 3.14")])
def test_the_suite_text_asks_for_a_python_that_has_onnxruntime(python, advice, pretend, monkeypatch) -> None:
    pretend(onnxruntime=None)
    monkeypatch.setattr(requirements, "sys", SimpleNamespace(version_info=python))
    assert advice in problem_of("ocr")


@pytest.mark.skipif(sys.version_info >= (3, 15), reason="rapidocr cannot be installed")
def test_the_advice_for_rapidocr_has_all_that_it_requires() -> None:
    required = {Requirement(line).name.lower() for line in metadata.requires("rapidocr") if "extra" not in line}
    assert required <= {*installed.OCR_REQUIREMENTS.split(), *FEATURES["compare"].packages}


@pytest.mark.parametrize(("version", "is_refused"), [("4.57.6", False), ("5.2.0", True), ("5.3.0", False)])
def test_versions_in_a_gap_are_refused(pretend, version, is_refused) -> None:
    pretend(transformers=version)
    assert bool(problem_of("diffusers")) == is_refused


def test_a_usual_network_without_its_library_costs_only_its_metric(pretend) -> None:
    pretend(lpips=None)
    error = weights.fetch_missing(["lpips_trunk"], {}, insists=False)["lpips_trunk"]
    assert "needs lpips, which is not installed; run: pip install 'lpips>=0.1.4'" in str(error)


def test_fetch_downloads_nothing_that_cannot_run(pretend, monkeypatch) -> None:
    pretend(timm="1.0.12", transformers="4.49.0")
    monkeypatch.setattr(weights, "download", lambda name, _: pytest.fail(f"{name} was downloaded"))
    with pytest.raises(LibraryError, match=r"DINOv3 needs timm 1\.0\.25 or newer, but this is 1\.0\.12"):
        weights.fetch_missing(["raft", "dinov3"], {})
    assert isinstance(weights.fetch_missing(["qwen_vl"], {})["qwen_vl"], LibraryError)  # it is optional


def test_fetch_names_all_missing_packages_at_once(pretend) -> None:
    pretend(timm=None, lpips=None)
    with pytest.raises(LibraryError, match=r"needs timm, lpips, .* pip install 'timm>=1\.0\.25' 'lpips>=0\.1\.4'"):
        weights.fetch_missing(["dinov3", "lpips_trunk"], {})


def test_the_doctor_reads_the_same_table(pretend, cli, capsys, monkeypatch) -> None:
    monkeypatch.setattr("pdmd.commands.doctor._video", str)  # it needs the true version of PyAV
    pretend(transformers="4.49.0", peft=None)
    assert cli("doctor") == 0
    said = capsys.readouterr().out
    assert f"Qwen-VL {problem_of('qwen_vl')}" in said
    assert f"a diffusers model {problem_of('diffusers')}" in said
    pretend(diffusers="0.31.0")
    assert cli("doctor") == 1
    assert "FAIL  packages     pdmd needs diffusers 0.35.1 or newer, but this is 0.31.0" in capsys.readouterr().out


def test_a_comparison_names_the_libraries_that_differ(tmp_path, cli, capsys) -> None:
    """Only those that can change its values: folders of clips were not sampled here."""
    write_clips(tmp_path)
    assert cli("bench", "--media", "base", "--media", "student", "--out", "out", "--report-only", "--quiet") == 0
    sides = tmp_path / "out/base", tmp_path / "out/student"
    assert not any("libraries" in note for note in pdmd.compare(*sides).notes)
    result = json.loads((sides[0] / "result.json").read_text())
    result["provenance"]["packages"] |= {"av": "12.0.0", "diffusers": "0.30.0"}
    (sides[0] / "result.json").write_text(json.dumps(result))
    capsys.readouterr()
    assert cli("compare", *sides) == 0
    assert f"(av 12.0.0 and {installed.version_of('av')})" in " ".join(capsys.readouterr().out.split())


@pytest.mark.integration
def test_a_judged_models_samples_of_another_version_are_made_anew(tmp_path, cli, capsys) -> None:
    rows = "--model=pans", "--steps=2", "--steps=3", "--base=pans-3-steps"
    bench = "bench", *rows, "--limit=1", "--out=out", "--report-only", "--quiet"
    assert cli(*bench) == 0
    file = tmp_path / "out/pans-2-steps/result.json"
    file.write_text(file.read_text().replace(f'"torch": "{installed.version_of("torch")}"', '"torch": "2.9.0"'))
    assert cli(*bench) == 0
    said = capsys.readouterr().err
    assert said.count("from another version of torch; they are now in out/pans-2-steps/earlier") == 1


OWN_CODE = """
import sys, warnings
from importlib import metadata
from importlib.util import find_spec
hidden = "diffusers transformers peft accelerate huggingface_hub torchvision timm lpips matplotlib pandas tensorboard"
sys.modules |= dict.fromkeys(hidden.split())
stated = metadata.version
metadata.version = lambda name: stated("none-such" if name.replace("-", "_") in hidden.split() else name)

import numpy, pdmd, torch

class Net(torch.nn.Linear):
    def forward(self, x, t):
        return super().forward(x)

teacher = pdmd.FlowModel(Net(2, 2), (2,), check_convention=False)
pdmd.distill(teacher, "phased", generator_steps=4, out="run", quiet=True)
assert not [rule for rule in warnings.filters if rule[1] and "torch.distributed" in rule[1].pattern]

def pan(prompt, seed):
    picture = numpy.random.default_rng(seed).integers(0, 256, (8, 12, 3), numpy.uint8).repeat(8, 0).repeat(8, 1)
    return numpy.stack([picture[:, k : k + 64] for k in range(5)])

print(*pdmd.bench("motion", [pan], "out", limit=2, quiet=True))
"""


@pytest.mark.integration
def test_the_users_own_module_and_function_need_only_torch(tmp_path: Path) -> None:
    said = run(sys.executable, "-c", OWN_CODE, cwd=tmp_path)
    assert "TensorBoard" not in said
    assert (tmp_path / "run/metrics.jsonl").is_file()
    assert (tmp_path / "run/student/student.json").is_file()
    assert Path(tmp_path, said.splitlines()[-1]).is_file()
