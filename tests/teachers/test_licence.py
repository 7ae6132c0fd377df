"""A student's model card has its teacher's licence, which for a fine-tune may allow less than the family's."""

import json
import shutil

import pytest
import yaml
from safetensors import safe_open

from pdmd.teachers.families import FAMILIES
from tests.support import tiny_pipelines
from tests.support.new_families import documented_ltx
from tests.support.random_students import write_student


def licence_of(student) -> dict[str, str]:
    front_matter = yaml.safe_load((student / "README.md").read_text().split("---")[1])
    return {key: value for key, value in front_matter.items() if key.startswith("license")}


@pytest.mark.parametrize(
    ("stated", "expected"),
    [
        ("tags: [video]", {"license": "apache-2.0"}),
        ("license: cc-by-nc-4.0  # ask us first", {"license": "cc-by-nc-4.0"}),
        ("license: [cc-by-nc-4.0]\ntags: [broken", {"license": "cc-by-nc-4.0"}),
        ("license: other\nlicense_name: research-only", {"license": "other", "license_name": "research-only"}),
        ("license: For research only", {"license": "other"}),
        ("license:\n  - apache-2.0\n  - cc-by-nc-4.0", {"license": "other"}),
    ],
)
def test_a_student_has_the_licence_of_its_teachers_card(wan_folder, tmp_path, stated, expected):
    teacher = shutil.copytree(wan_folder, tmp_path / "teacher")
    (teacher / "README.md").write_text(f"---\n{stated}\n---\n# A fine-tune\n")
    student = write_student(teacher, 1, tmp_path / "student")
    assert licence_of(student) == expected
    with safe_open(student / "expert_1.safetensors", "np") as file:
        assert json.loads(file.metadata()["pdmd"])["licence"] == expected["license"]


def test_a_new_family_claims_no_licence(tmp_path, monkeypatch):
    family = documented_ltx()
    del family.licence
    monkeypatch.setitem(FAMILIES, "LTXPipeline", family)
    student = write_student(tiny_pipelines.ltx(tmp_path / "ltx"), 1, tmp_path / "student")
    assert licence_of(student) == {"license": "unknown"}
    assert {FAMILIES[name].licence for name in ("WanPipeline", "QwenImagePipeline", "ZImagePipeline")} == {"apache-2.0"}


def test_a_folder_of_settings_may_state_the_licence(wan_folder, tmp_path):
    teacher = tmp_path / "teacher"
    teacher.mkdir()
    (teacher / "pdmd.json").write_text(json.dumps({"base": str(wan_folder)}))
    (teacher / "README.md").write_text("---\nlicense: cc-by-nc-4.0\n---\n")
    assert licence_of(write_student(teacher, 1, tmp_path / "student", kind="full")) == {"license": "cc-by-nc-4.0"}


@pytest.mark.parametrize(
    ("text", "expected"), [("For research only.", "other"), ("\n  Apache License\n  Version 2.0, 2004", "apache-2.0")]
)
def test_a_licence_file_counts_if_the_card_states_nothing(wan_folder, tmp_path, text, expected):
    teacher = shutil.copytree(wan_folder, tmp_path / "teacher")
    (teacher / "LICENSE").write_text(text)
    assert licence_of(write_student(teacher, 1, tmp_path / "student")) == {"license": expected}
