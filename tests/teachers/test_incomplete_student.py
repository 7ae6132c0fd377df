"""diffusers downloads a whole student without pdmd's own files. pdmd must not take it for a teacher in silence."""

import json
import shutil

import pytest
from diffusers import DiffusionPipeline
from huggingface_hub import constants

from pdmd.errors import UserError
from pdmd.sample.resolve import resolve
from pdmd.teachers.sources.find import find_model
from tests.support.random_students import write_student

COMMIT = "c" * 40


@pytest.fixture
def student(wan_folder, tmp_path):
    return write_student(wan_folder, 1, tmp_path / "student", kind="full")


def test_a_student_without_its_own_files_is_refused(student, tmp_path):
    assert find_model(str(student)).student
    shutil.copytree(student, tmp_path / "copy", ignore=shutil.ignore_patterns("student.json", "pdmd.json"))
    DiffusionPipeline.from_pretrained(tmp_path / "copy")  # the mark in its model_index.json does not disturb diffusers
    with pytest.raises(UserError, match=r"lacks its student\.json"):
        resolve(find_model(str(tmp_path / "copy")))


def test_the_caches_list_of_files_shows_what_a_student_of_an_earlier_version_lacks(student, tmp_path, monkeypatch):
    """The layout is that of huggingface_hub's _tree_cache.py."""
    monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "hub"))
    cache = tmp_path / "hub/models--someone--early-student"
    snapshot = shutil.copytree(student, cache / "snapshots" / COMMIT)
    index = json.loads((snapshot / "model_index.json").read_text())
    del index["_pdmd_student"]
    (snapshot / "model_index.json").write_text(json.dumps(index))
    files = {file.name: {"size": 1, "blob_id": "0"} for file in student.glob("*.json")}
    for name, content in ("refs/main", COMMIT), (f"trees/{COMMIT}.json", json.dumps({"files": files})):
        (cache / name).parent.mkdir()
        (cache / name).write_text(content)
    for name in "student.json", "pdmd.json", "README.md":
        (snapshot / name).unlink()

    with pytest.raises(UserError, match="hf download someone/early-student"):
        resolve(find_model("someone/early-student"))
