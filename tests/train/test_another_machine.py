"""A run works after it and its teacher have moved to unrelated folders, as from a rented GPU to a laptop."""

import json
import shutil
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file, save_file

import pdmd
from pdmd.errors import UserError
from pdmd.io.checksums import check_student
from pdmd.sample import load_model
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.random_students import write_fine_tune, write_student

pytestmark = pytest.mark.integration

SHORT = dict(batch=1, fits=1, pool=1, prompt_count=2, probe_every=0, ema=0, student_rank=2, generator_steps=2, lr=1e-2)
RUN, TEACHER, CHECKPOINT = "home/fast", "disk/My-Wan", "home/fast/checkpoints/step-000002"
PROMPT = "a red circle"
BENCH = "bench", "--suite=motion", "--limit=2", "--steps=2", "--with-teacher", "--report-only", "--quiet"


def latents_of(model) -> torch.Tensor:
    return model.latents([PROMPT], [3])


def with_other_weights(teacher: Path, to: Path) -> Path:
    """A copy of the teacher in which one weight differs."""
    shutil.copytree(teacher, to)
    (file,) = (to / "transformer").glob("*.safetensors")
    weights = load_file(file)
    next(iter(weights.values())).flatten()[0] += 1
    save_file(weights, file)
    return to


@pytest.fixture(scope="module")
def trained(tmp_path_factory, wan_folder) -> tuple[Path, torch.Tensor]:
    """A folder with a run of a fine-tune, whose original files are all gone, and the student's latents before that."""
    rented, copied = tmp_path_factory.mktemp("rented"), tmp_path_factory.mktemp("copied")
    teacher = shutil.copytree(wan_folder, rented / "wan-v7")
    (teacher / "README.md").write_text("---\nlicense: cc-by-nc-4.0\n---\n")
    (fine_tune,) = write_fine_tune(teacher, rented / "loras")
    (rented / "prompts.txt").write_text(f"{PROMPT}\na blue square\n")
    own_files = {"teacher_lora": str(fine_tune), "prompts": str(rented / "prompts.txt")}
    student = pdmd.distill(teacher, "phased", out=rented / "run", quiet=True, **SHORT | own_files)
    expected = latents_of(student)
    shutil.copytree(rented / "run", copied / RUN)
    shutil.copytree(teacher, copied / TEACHER, ignore=shutil.ignore_patterns("README.md"))
    shutil.copy(fine_tune, copied / "disk")
    shutil.rmtree(rented)
    return copied, expected


@pytest.fixture
def expected(trained, tmp_path, monkeypatch) -> torch.Tensor:
    """Puts the moved files into the working folder, and returns the latents that the student has to give."""
    shutil.copytree(trained[0], tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    return trained[1]


def bring_fine_tune() -> None:
    shutil.copy("disk/expert_1.safetensors", RUN)


@pytest.mark.parametrize("model", [RUN, CHECKPOINT])
def test_each_command_names_the_option_and_refuses_another_teacher(expected, refused, model):
    bring_fine_tune()
    other = with_other_weights(Path(TEACHER), Path("other"))
    for command in (
        ("sample", model, "--prompt", PROMPT),
        ("export", model, "out", "--format=lora"),
        ("export", model, "out"),
        (*BENCH, "--model", model),
        (*BENCH, "--model", model, "--dry-run"),
    ):
        assert "--teacher FOLDER" in refused(*command)
        assert "checksum" in refused(*command, "--teacher", other)


def test_a_student_gives_the_same_samples_and_exports_with_its_moved_teacher(expected, cli):
    assert torch.equal(latents_of(pdmd.load_student(RUN, TEACHER)), expected)
    assert cli("sample", RUN, "--prompt", PROMPT, "--teacher", TEACHER) == 0
    for form in "lora", "diffusers":
        assert cli("export", RUN, form, "--format", form, "--teacher", TEACHER) == 0
        torch.testing.assert_close(latents_of(load_model(form)), expected, atol=1e-4, rtol=0)
        assert "\nlicense: cc-by-nc-4.0\n" in Path(form, "README.md").read_text()  # the teacher's card stayed behind


@pytest.mark.parametrize("model", [RUN, CHECKPOINT])
def test_the_benchmark_needs_the_fine_tune_too_and_says_where_to_put_it(expected, cli, refused, model):
    command = *BENCH, "--model", model, "--teacher", TEACHER
    line = refused(*command)
    assert "expert_1.safetensors" in line
    assert line.endswith(RUN)
    bring_fine_tune()
    assert cli(*command, "--dry-run") == 0
    assert cli(*command) == 0
    teacher = json.loads(Path("bench/motion/My-Wan/result.json").read_text())["generation"]["model"]
    recorded = json.loads(Path(RUN, "student/student.json").read_text())["teacher"]
    assert (teacher["sha256"], teacher["fine_tune"]) == (recorded["sha256"], recorded["fine_tune"])


def test_a_finished_run_records_the_new_place_without_its_gpu_and_prompts(expected, cli, refused, monkeypatch):
    file = Path(RUN, "config.json")
    content = json.loads(file.read_text())
    content["config"]["device"] = "cuda:7"
    file.write_text(json.dumps(content))
    renamed = Path("disk/expert_1.safetensors").rename("disk/style.safetensors")
    resume = "train", "--resume", "--out", RUN, f"--set=teacher_lora={renamed}", "--teacher"

    assert "same teacher" in refused(*resume, with_other_weights(Path(TEACHER), Path("other")))
    assert json.loads(file.read_text()) == content

    assert cli(*resume, TEACHER) == 0
    run = Path(RUN).resolve()
    monkeypatch.chdir("other")
    check_student(run / "student")
    assert torch.equal(latents_of(load_model(run)), expected)
    assert torch.equal(latents_of(load_model(run / "checkpoints/step-000002")), expected)


def test_an_unfinished_run_names_the_option(expected, refused):
    shutil.rmtree(Path(RUN, "student"))
    assert "--teacher FOLDER" in refused("train", "--resume", "--out", RUN)


def test_the_option_is_never_ignored(wan_folder, tmp_path, refused):
    """Also if the recorded teacher is still there, and if the model is no student."""
    student = write_student(wan_folder, 1, tmp_path / "student")
    other = with_other_weights(wan_folder, tmp_path / "other")
    assert "checksum" in refused("sample", student, "--prompt", PROMPT, "--teacher", other)
    assert "no student" in refused("sample", wan_folder, "--prompt", PROMPT, "--teacher", wan_folder)
    assert "model_index.json" in refused("sample", student, "--prompt", PROMPT, "--teacher", tmp_path)
    assert "built in" in refused("sample", student, "--prompt", PROMPT, "--teacher", "pans")


def test_the_base_of_a_students_student_may_have_moved(wan_folder, tmp_path):
    base = shutil.copytree(wan_folder, tmp_path / "base")
    second = write_student(write_student(base, 1, tmp_path / "first"), 1, tmp_path / "second")
    before = latents_of(load_model(second))
    moved = base.rename(tmp_path / "renamed")
    with pytest.raises(UserError, match="--teacher FOLDER"):
        load_model(second)
    assert torch.equal(latents_of(pdmd.load_student(second, moved)), before)


def test_the_moved_teacher_of_a_unet_is_verified_too(tmp_path):
    teacher = tiny_pipelines.unconditional(tmp_path / "unet")
    (teacher / "README.md").write_text("---\nlicense: cc-by-nc-4.0\n---\n")
    pdmd.distill(teacher, out=tmp_path / "run", quiet=True, generator_steps=1, batch=1, probe_every=0, ema=0)
    assert "\nlicense: cc-by-nc-4.0\n" in (tmp_path / "run/student/README.md").read_text()
    moved = teacher.rename(tmp_path / "renamed")
    pdmd.load_student(tmp_path / "run/checkpoints/step-000001", moved)
    (file,) = moved.glob("**/*.safetensors")
    save_file({name: x + 1 for name, x in load_file(file).items()}, file)
    with pytest.raises(UserError, match="checksum"):
        pdmd.load_student(tmp_path / "run", moved)


def with_other_configuration(teacher: Path, to: Path) -> Path:
    shutil.copytree(teacher, to)
    config = json.loads((to / "vae/config.json").read_text())
    config["latents_std"] = [2 * x for x in config["latents_std"]]
    (to / "vae/config.json").write_text(json.dumps(config))
    return to


def test_the_right_weights_with_another_configuration_are_refused(expected, cli, capfd):
    other = with_other_configuration(Path(TEACHER), Path("other"))
    for teacher, code in (TEACHER, 0), (other, 2):
        for command in ("sample", RUN, "--prompt", PROMPT), ("export", RUN, f"out-{code}"):
            assert cli(*command, "--teacher", teacher) == code
            assert ("another configuration" in capfd.readouterr().err) == bool(code)


@pytest.mark.parametrize("family", ["sd2", "flux1"])
def test_a_moved_stock_pipeline_is_not_taken_for_another(family, tmp_path, cli, capfd):
    """Such a teacher learns its size only from its pipeline."""
    stock_pipelines.save(stock_pipelines.BUILDERS[family], tmp_path / "stock")
    pdmd.distill(tmp_path / "stock", "trajectory", out=tmp_path / "run", quiet=True, **SHORT | {"generator_steps": 1})
    (tmp_path / "stock").rename(tmp_path / "renamed")
    for command in ("sample", "run", "--prompt", PROMPT), ("export", "run", "out"):
        assert cli(*command, "--teacher", "renamed") == 0
    assert "another configuration" not in capfd.readouterr().err


def test_a_folder_with_the_teachers_name_does_not_replace_a_teacher_that_is_there(wan_folder, tmp_path, monkeypatch):
    shutil.copytree(wan_folder, tmp_path / "project/wan")
    monkeypatch.chdir(tmp_path / "project")
    pdmd.distill("wan", out="run", quiet=True, **SHORT)
    monkeypatch.chdir(tmp_path)
    with_other_configuration(wan_folder, Path("wan"))
    assert load_model("project/run").teacher.folder.resolve() == (tmp_path / "project/wan").resolve()


def test_a_checkpoint_takes_the_moved_base_of_its_folder_of_settings(wan_folder, tmp_path):
    base, settings = shutil.copytree(wan_folder, tmp_path / "base"), tmp_path / "wide"
    settings.mkdir()
    (settings / "pdmd.json").write_text(json.dumps({"base": "../base", "height": 32, "width": 64}))
    before = latents_of(pdmd.distill(settings, out=tmp_path / "run", quiet=True, **SHORT))
    shutil.rmtree(settings)
    moved = base.rename(tmp_path / "renamed")
    assert torch.equal(latents_of(pdmd.load_student(tmp_path / "run/checkpoints/step-000002", moved)), before)
