"""What a student's model card says: the hub accepts its front matter, and nothing private is in it."""

import json
from pathlib import Path

import pytest
import yaml
from huggingface_hub.utils import validate_repo_id

from pdmd.benchmark.results import schema
from pdmd.benchmark.scoring.items import PromptScore
from pdmd.export.formats import export
from pdmd.teachers import Lora
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.teachers.students.model_card import public_name
from tests.support import tiny_pipelines
from tests.support.measured import mean_of

HUB_ID = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers"
SNAPSHOT = "/home/ann/.cache/huggingface/hub/models--Wan-AI--Wan2.1-T2V-1.3B-Diffusers/snapshots/0123"


@pytest.mark.parametrize(
    ("spec", "name"),
    [
        (HUB_ID, HUB_ID),
        (SNAPSHOT, HUB_ID),
        ("sprites", "sprites"),
        (str(SHIPPED["sprites-i2v"]), "sprites-i2v"),
        ("/home/ann/models/mine", "mine"),
        ("/home/ann/runs/wan/student", "wan"),
    ],
)
def test_a_teacher_is_named_without_its_path(spec: str, name: str) -> None:
    assert public_name(spec) == name


@pytest.fixture(scope="module")
def private(tmp_path_factory) -> Path:
    """A teacher in a folder whose name breaks YAML that is not quoted."""
    return tiny_pipelines.wan(tmp_path_factory.mktemp("secret") / "client: x #1")


def student(folder: Path, spec: str, to: Path, kind: str) -> Path:
    """A student's folder, as if its teacher had been loaded by the name `spec`."""
    teacher = load_teacher(str(folder))
    teacher.spec = spec
    net = teacher.network(1.0, Lora("expert_0", 1, 1, 0) if kind == "lora" else None)
    to.mkdir(parents=True)
    save_student(teacher, [net], (1.0, 0.5, 0.0), (0, 0), to)
    return to


def front_matter(card: str) -> dict:
    return yaml.safe_load(card.split("---\n")[1])


@pytest.mark.parametrize(("kind", "spec"), [("lora", HUB_ID), ("lora", None), ("full", None)])
def test_a_card_names_the_teacher_by_its_hub_id_or_its_folder(private, tmp_path, kind: str, spec: str | None) -> None:
    folder = student(private, spec or str(private), tmp_path / "run" / "student", kind)
    if kind == "full":
        export(str(folder), tmp_path / "out")
        folder = tmp_path / "out"
        for file in (path for path in tmp_path.rglob("*") if path.is_file()):
            assert not any(str(path).encode() in file.read_bytes() for path in (private.parent, tmp_path)), file
    card = (folder / "README.md").read_text()
    facts = front_matter(card)
    assert f"# A 2-step student of {spec or private.name}\n" in card
    assert str(private.parent) not in card
    assert facts.get("base_model") == spec
    needed = "pip install transformers accelerate peft" if kind == "lora" else "pip install transformers accelerate"
    assert f"First run `{needed} ftfy imageio imageio-ffmpeg`. Then, with diffusers" in card
    if spec:
        validate_repo_id(facts["base_model"])
    assert ("need the model that they were trained on" in card) == (kind == "lora" and spec is None)
    described = json.loads((folder / "student.json").read_text())
    assert described["teacher"]["name"] == (spec or private.name)
    assert str(private.parent) not in json.dumps(described["teacher"])


def test_a_student_of_an_earlier_version_is_exported_with_its_teachers_name(private, tmp_path) -> None:
    folder = student(private, HUB_ID, tmp_path / "student", "full")
    described = json.loads((folder / "student.json").read_text())
    del described["teacher"]["name"]
    described["teacher"]["path"] = SNAPSHOT
    (folder / "student.json").write_text(json.dumps(described))
    export(str(folder), tmp_path / "out")
    assert front_matter((tmp_path / "out" / "README.md").read_text())["base_model"] == HUB_ID


def test_metrics_of_another_model_are_refused(private, tmp_path, refused, cli) -> None:
    folder = student(private, HUB_ID, tmp_path / "student", "full")
    metric = mean_of("optical_flow", [PromptScore((), {"optical_flow": x}) for x in (1.0, 2.0, 3.0)], 3, "DIS", {})
    for name, sha256 in (("mine", PipelineFolder.read(folder).sha256), ("other", "0" * 64)):
        generation = {"model": {"name": name, "sha256": sha256}}
        measured = schema.Result(1, "motion", name, generation, {}, 3, (metric,), (), {})
        schema.save(measured, tmp_path / f"{name}.json")
    assert "it measured another model, other" in refused("export", folder, "out", "--result", tmp_path / "other.json")
    assert cli("export", folder, tmp_path / "out", "--result", tmp_path / "mine.json") == 0
    assert "| mine | 3 of 3 |" in (tmp_path / "out" / "README.md").read_text()

    # A folder of samples records no weights, and a further LoRA makes another model.
    styled = {"sha256": PipelineFolder.read(folder).sha256, "added_lora": {"files": {"ink.safetensors": "0" * 64}}}
    for name, identity in ("clips", {}), ("styled", styled):
        measured = schema.Result(1, "motion", name, {"model": {"name": name} | identity}, {}, 3, (metric,), (), {})
        schema.save(measured, tmp_path / f"{name}.json")
        assert f"another model, {name}" in refused("export", folder, "more", "--result", tmp_path / f"{name}.json")

    earlier = folder.rename(tmp_path / "student-000006")  # as when a run is extended
    student(private, HUB_ID, folder, "lora")
    assert f"or export {earlier}" in refused("export", folder, "later", "--result", tmp_path / "mine.json")
