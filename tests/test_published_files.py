"""Nothing that is made to be published holds a path of the machine, a user's name or a token.

Each test works in the home folder of USER, and then searches the bytes of all files that it would publish.
"""

import json
import shutil
import sys
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file, save_file

import pdmd
from pdmd.__main__ import main
from pdmd.benchmark.commands.benching import old_results
from pdmd.benchmark.commands.benching.options import Options
from pdmd.benchmark.render.formats import public_text
from pdmd.benchmark.results import stale
from pdmd.export import onnx_graphs
from tests.support import tiny_pipelines
from tests.support.moving_squares import clips
from tests.support.random_students import write_fine_tune, write_student
from tests.support.short_settings import TINY_OPTIONS

USER, TOKEN = "jane.doe", "hf_telltale"


@pytest.fixture
def tmp_path(tmp_path: Path, monkeypatch) -> Path:
    """The user's home, in which `cli` runs its commands."""
    home = tmp_path / USER
    home.mkdir()
    monkeypatch.setenv("HF_TOKEN", TOKEN)
    monkeypatch.setenv("PDMD_CACHE", str(home / "cache"))
    return home


def private_files(*published: Path) -> list[str]:
    """Return the files, in these folders or among these files, that name the user, the token or the installation."""
    files = [file for path in published for file in (path, *path.rglob("*")) if file.is_file()]
    assert files
    telltales = [text.encode() for text in (USER, TOKEN, sys.prefix + "/lib", str(Path(pdmd.__file__).parent))]
    return [str(file) for file in files if any(telltale in file.read_bytes() for telltale in telltales)]


def with_private_notes(teacher: Path) -> Path:
    """Add to a teacher's files what trainers and older versions of transformers record in them."""
    notes = {"_name_or_path": str(teacher), "special_tokens_map_file": str(teacher), "token": TOKEN}
    for file in teacher.glob("tokenizer/*config.json"):
        file.write_text(json.dumps(json.loads(file.read_text()) | notes))
    for file in teacher.glob("[vus]*/*config.json"):
        file.write_text(json.dumps(json.loads(file.read_text()) | {"_name_or_path": str(teacher)}))
    for file in teacher.glob("vae/*.safetensors"):
        tensors = {name: x.clone() for name, x in load_file(file).items()}
        save_file(tensors, file, {"format": "pt", "dataset": str(teacher.parent)})
    return teacher


def test_the_exports_of_a_run_and_of_its_checkpoint(cli, tmp_path, wan_folder) -> None:
    teacher = with_private_notes(shutil.copytree(wan_folder, tmp_path / "models/wan"))
    (style,) = write_fine_tune(teacher, tmp_path / "style")
    train = "train", "--teacher", teacher, "--method=trajectory", f"--set=teacher_lora={style}", *TINY_OPTIONS
    assert cli(*train, "--out", tmp_path / "run") == 0
    assert cli("bench", "--limit=1", "--model", tmp_path / "run", "--out", tmp_path / "bench") == 0
    (result,) = tmp_path.glob("bench/**/result.json")
    checkpoint = max(tmp_path.glob("run/checkpoints/step-*"))
    for form in "lora", "diffusers":
        assert cli("export", tmp_path / "run", f"public/{form}", "--format", form, "--result", result) == 0
    assert cli("export", checkpoint, "public/checkpoint", "--format=lora") == 0
    assert private_files(tmp_path / "public") == []
    vae = "vae/diffusion_pytorch_model.safetensors"
    torch.testing.assert_close(load_file(tmp_path / "public/diffusers" / vae), load_file(teacher / vae))


def test_the_export_of_an_unconditional_student(cli, tmp_path) -> None:
    teacher = with_private_notes(tiny_pipelines.unconditional(tmp_path / "unet"))
    settings = [f"--set={setting}" for setting in ("batch=1", "generator_steps=1", "probe_every=0")]
    assert cli("train", "--teacher", teacher, *settings, "--out=run") == 0
    assert cli("export", "run", "public") == 0
    assert private_files(tmp_path / "public") == []


def test_an_onnx_graph(tmp_path) -> None:
    """torch gives each node the stack trace of the code that made it."""
    onnx_graphs.save(torch.nn.Sequential(torch.nn.Linear(2, 2)), {"x": torch.zeros(1, 2)}, tmp_path / "graph.onnx")
    assert private_files(tmp_path / "graph.onnx") == []


def test_an_export_finds_its_teacher_or_says_how_to_name_it(cli, refused, tmp_path, wan_folder) -> None:
    teacher = shutil.copytree(wan_folder, tmp_path / "models/wan")
    assert cli("export", write_student(teacher, 1, tmp_path / "student"), "shared/fast", "--format=lora") == 0
    sample = "sample", "shared/fast", "--prompt=a red circle", "--frames=1"
    assert cli(*sample) == 0  # the cache knows the place

    shutil.rmtree(tmp_path / "cache")
    assert "there is no wan; if the teacher is somewhere else now, add --teacher FOLDER" in refused(*sample)
    assert cli(*sample, "--teacher=models/wan") == 0
    teacher.rename(tmp_path / "shared/wan")
    assert cli(*sample) == 0


@pytest.mark.integration
@pytest.mark.parametrize("place", [f"{USER}/project", "job"])
def test_baselines_pages_comments_and_junit_files(tmp_path, monkeypatch, place) -> None:
    """Every path is absolute, and the job may run outside of the home."""
    data, job = tmp_path / "my_data & more", tmp_path.parent / place
    prompts = ["a castle", "a dog", "a fox", "a ship"]
    base, student = clips(data / "base", 2, prompts), clips(data / "student", 1, prompts)
    (student / "a fox.mp4").write_bytes(b"damaged")
    (data / "prompts.txt").write_text("\n".join(prompts))
    (data / "gates.toml").write_text("[gate.sharpness]\nmargin = 0.3\n")
    gates, public = f"--gates={data}/gates.toml", job / "public"
    job.mkdir()
    monkeypatch.chdir(job)

    def run(*words: object) -> None:
        monkeypatch.setattr("sys.argv", ["pdmd", *map(str, words)])
        with pytest.raises(SystemExit) as stop:
            main()
        assert stop.value.code in (None, 0, 1)

    def outputs(name: str) -> list[str]:
        return [f"--markdown={public}/{name}.md", f"--html={public}/{name}.html", f"--junit={public}/{name}.xml"]

    run("bench", "--media", base, "--media", student, "--prompts", data / "prompts.txt", gates, "--out", job / "bench")
    run("compare", public / "baseline", job / "bench/base", "--accept", "--reason=first")
    run("compare", public / "baseline", job / "bench/student", gates, *outputs("verdict"))
    run("compare", base, student, "--same-seed", *outputs("same-seed"))
    run("compare", public / "baseline", job / "bench/student", gates, "--accept", "--reason=slower")
    assert len(list(public.glob("*.*"))) == 6
    assert private_files(public, *job.glob("bench/**/report.*")) == []


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{home}/project/bench/base, in {home}/project", "bench/base, in ."),
        ("pdmd bench --media '{home}/my clips' --out={home}/x", "pdmd bench --media '~/my clips' --out=~/x"),
        ("{home}2/my clips/deleted/a cat.mp4 is damaged", "a cat.mp4 is damaged"),
        ("/imagine a cat/dog at 24/1 fps, a / b, https://example.org/tmp/a", None),
    ],
)
def test_paths_are_shortened_and_other_text_stays(tmp_path, monkeypatch, text, expected) -> None:
    (tmp_path / "project").mkdir()
    Path(f"{tmp_path}2/my clips").mkdir(parents=True)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path / "project")
    assert public_text.public(text.format(home=tmp_path)) == (expected or text)


@pytest.mark.parametrize("program", ["evaluate.py", "evaluate/__main__.py"])
def test_a_result_does_not_record_the_arguments_of_the_users_own_program(tmp_path, monkeypatch, program) -> None:
    monkeypatch.setattr("sys.argv", [str(tmp_path / program), "--token", TOKEN])
    pdmd.results(clips(tmp_path / "clips", 1, ["a castle"]), out=tmp_path / "bench", quiet=True)
    assert private_files(*tmp_path.glob("bench/**/re*.*")) == []


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        ("401 for https://example.org/w.pt?a=1&sig=x%2Fy, twice", "401 for https://example.org/w.pt?***, twice"),
        ("no answer from 'https://example.org?key=secret'", "no answer from 'https://example.org?***'"),
        ("403 for url: v1/w.pt?key=secret (forbidden)", "403 for url: v1/w.pt?*** (forbidden)"),
        ("cannot reach https://jane:p@ss@example.org/a@main", "cannot reach https://***@example.org/a@main"),
        (f"Bearer hf_{'x' * 34} is invalid", "Bearer *** is invalid"),
        ("hf_hub_download failed for a cat/dog? See https://example.org/a@main", None),
    ],
)
def test_the_credentials_in_a_models_error_are_hidden(tmp_path, error, expected) -> None:
    old_results._record_failure(tmp_path, RuntimeError(error), Options(model=["mine"]))
    assert stale.why_stale(tmp_path / "result.json") == public_text.public(error) == (expected or error)
