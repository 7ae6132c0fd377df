"""A run and its student find their teacher and its LoRA files again, and merge them as the training did."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from safetensors.torch import save_file

from pdmd.config import Config, make_config
from pdmd.config.run_record.recorded_teacher import teacher_difference
from pdmd.config.run_record.run_config import read_config
from pdmd.errors import UserError
from pdmd.export.stored import base_of
from pdmd.io.checksums import sha256
from pdmd.run import Run
from pdmd.sample.load import load_source
from pdmd.teachers import load_teacher
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.recorded_loras import RecordedLoras
from pdmd.train.students.training_teacher import training_teacher, with_loras_of_start
from pdmd.upgrade.identities import earlier_identities
from pdmd.upgrade.runs import UNRECORDED
from tests.support import tiny_pipelines
from tests.support.random_students import student_of


def write_lora(name: str, header: dict[str, str] | None = None) -> str:
    """Write a LoRA of rank 2 for the tiny Wan. Its factors depend on its name."""
    rng = torch.Generator().manual_seed(sum(name.encode()))
    shapes = {"lora_A": (2, 24), "lora_B": (24, 2)}
    layer = "transformer.blocks.0.attn1.to_q"
    save_file(
        {f"{layer}.{role}.weight": torch.randn(shape, generator=rng) for role, shape in shapes.items()}, name, header
    )
    return name


@pytest.fixture
def loras(tmp_path, monkeypatch) -> list[str]:
    monkeypatch.chdir(tmp_path)
    return [write_lora("style.safetensors"), write_lora("detail.safetensors")]


def test_a_run_falls_back_on_the_earlier_place_of_a_copy_that_is_gone(wan_folder, loras):
    config = Config(teacher=str(wan_folder), teacher_lora=loras[0])
    run = Run.create(Path("run"), config)
    run.note_or_compare(load_teacher(str(wan_folder), lora=loras[:1], check_parity=False), "")
    shutil.copytree(wan_folder, "scratch/copy")
    shutil.copy(loras[0], "scratch/copy.safetensors")
    run.adopt(replace(config, teacher="scratch/copy", teacher_lora="scratch/copy.safetensors"), 0)
    run.close()
    assert read_config(run.folder)[0] == run.config
    for file in Path("scratch").rglob("*.safetensors"):  # clusters clear old files, and leave the folders
        file.unlink()
    assert read_config(run.folder)[0] == replace(config, teacher_lora=str(Path(loras[0]).absolute()))


def test_loras_in_another_order_are_the_same_teacher(wan_folder, loras, capsys):
    begun = json.loads(json.dumps(load_teacher(str(wan_folder), lora=loras, check_parity=False).identity()))
    del begun["path"]
    source = replace(find_model(str(wan_folder)), recorded_loras=RecordedLoras.of(begun))
    resumed = load_teacher(source, lora=loras[::-1], check_parity=False)
    assert not teacher_difference({"teacher": begun}, resumed)
    assert "warning" not in capsys.readouterr().err


def test_an_order_that_chooses_other_transformers_is_named_and_not_followed(loras, capsys):
    recorded = RecordedLoras([sha256(Path(file)) for file in loras])
    assert recorded.in_order(loras[::-1], [0.5, 1.0], denoiser_count=2) == (loras, [1.0, 0.5])
    assert ",".join(loras) in capsys.readouterr().err


def test_a_students_teacher_may_have_a_strength_for_each_file(wan_folder, loras):
    teacher = load_teacher(str(wan_folder), lora=loras, strength=[1.0, 0.5], check_parity=False)
    student = find_model(str(student_of(teacher, Path("student"))))
    assert load_source(training_teacher(student)).teacher.fine_tune == teacher.fine_tune


@pytest.fixture(params=[{"alpha": "1"}, {"lora_config": '{"r": 2, "lora_alpha": 1}'}])
def student_without_alpha(wan_folder, loras, request) -> tuple[str, dict]:
    """A LoRA whose header states its alpha, and the record of a student whose training did not read that alpha."""
    file = write_lora("turbo.safetensors", request.param)
    source = replace(find_model(str(wan_folder)), recorded_loras=RecordedLoras([sha256(Path(file))]))
    teacher = load_teacher(source, lora=[file], check_parity=False)
    assert teacher.fine_tune.keys() == {"strength", "files"}  # as earlier releases recorded it
    student_of(teacher, Path("student"))
    return file, teacher.merged[0].factors


def test_an_earlier_student_keeps_its_teacher_and_a_new_run_gets_the_alpha(wan_folder, student_without_alpha, capsys):
    file, trained = student_without_alpha
    source = find_model(str(wan_folder))
    continued = with_loras_of_start(source, Config(teacher_lora=file, start_from="student"))
    capsys.readouterr()
    for teacher in (
        load_source(training_teacher(find_model("student"))).teacher,
        load_teacher(continued, lora=[file], check_parity=False),
    ):
        torch.testing.assert_close(teacher.merged[0].factors, trained)
    assert capsys.readouterr().err.count("scale 1, as in the earlier training") == 2

    new = load_teacher(source, lora=[file], check_parity=False)
    ((layer, (a, b)),) = trained.items()
    torch.testing.assert_close(new.merged[0].factors, {layer: (a, b / 2)})
    assert all("fine_tune" not in earlier for earlier in earlier_identities(new))  # so no old sample is adopted
    assert not RecordedLoras.of(new.identity()).ignored_header_alpha(Path(file))


def test_a_run_that_began_without_pefts_configuration_continues_without_it(loras):
    file = Path(loras[0])
    begun_with = {"teacher": {"fine_tune": {"strength": 1.0, "files": {file.name: sha256(file)}}}}
    assert RecordedLoras.of_run(begun_with).ignored_peft_config(file)
    # The first releases read the configuration without recording it.
    assert not RecordedLoras.of_run(begun_with | {UNRECORDED: ["peft_configs"]}).ignored_peft_config(file)


@pytest.mark.parametrize(
    ("file", "change"),
    [("tokenizer/tokenizer.json", ('"red"', '"crimson"')), ("model_index.json", ("0.8", "0.7"))],
)
def test_a_run_notices_another_vocabulary_or_boundary(tmp_path, file, change) -> None:
    folder = tiny_pipelines.wan(tmp_path / "wan", boundary=0.8)
    run = Run.create(tmp_path / "run", make_config(teacher="mixture"))
    run.note_or_compare(load_teacher(str(folder)), "")
    (folder / file).write_text((folder / file).read_text().replace(*change))
    changed = load_teacher(str(folder))
    with pytest.raises(UserError, match=f"its {file} has changed"):
        run.check_same(changed, "")
    del run.begun_with["other_files"]  # as in a run of 0.18.0
    run.check_same(changed, "")
    run.close()


def test_a_lora_student_is_refused_after_its_teachers_tokenizer_has_changed(wan_folder, tmp_path):
    """With another vocabulary, the same prompt silently gives another sample."""
    folder = shutil.copytree(wan_folder, tmp_path / "teacher")
    student = student_of(load_teacher(str(folder), check_parity=False), tmp_path / "student")
    load_source(find_model(str(student)))
    vocabulary = folder / "tokenizer/tokenizer.json"
    vocabulary.write_text(vocabulary.read_text() + " ")
    for load in load_source, base_of:
        with pytest.raises(UserError, match=r"tokenizer\.json of .* has changed"):
            load(find_model(str(student)))
