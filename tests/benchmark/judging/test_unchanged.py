"""Equal files are the usual case against a model's own baseline, and a sign of a missing LoRA against its teacher."""

import json
import shutil
from pathlib import Path

import pytest

from pdmd.benchmark.render.wording.headline import SAME_FILES, UNCHANGED
from tests.support.html_pages import Page

ROOT = Path(__file__).parents[3]
#: What version 0.1.0 accepted for the default student. It has no checksums, no sharpness and no artefacts' statistics.
FIRST_RELEASE = ROOT / "tests/released/motion-0.1.0"
STUDENT, TEACHER, FOLDER = ({"kind": kind, "name": "sprites"} for kind in ("student", "teacher", "media"))


def write_result(folder: Path, model: dict, is_accepted: bool) -> None:
    """A result that always has the same samples, as if this model had made them."""
    shutil.copytree(FIRST_RELEASE, folder)
    result = json.loads((folder / "result.json").read_text(encoding="utf-8"))
    result["model"] = model["name"]
    result["generation"]["model"] |= model
    if not is_accepted:
        del result["provenance"]["accepted"]
    (folder / "result.json").write_text(json.dumps(result), encoding="utf-8")


@pytest.mark.parametrize(
    ("base", "is_accepted", "student", "remark"),
    [
        (STUDENT, True, STUDENT | {"name": "trained-again"}, UNCHANGED),
        (TEACHER, True, TEACHER, UNCHANGED),
        (STUDENT, False, STUDENT, SAME_FILES),
        (TEACHER, True, STUDENT, SAME_FILES),
        (TEACHER, True, TEACHER | {"fine_tune": {"files": {"lightning.safetensors": "1" * 64}}}, SAME_FILES),
        (TEACHER, True, TEACHER | {"sha256": "0" * 64}, SAME_FILES),
        (TEACHER | {"kind": "function"}, True, TEACHER | {"kind": "function", "sha256": "0" * 64}, UNCHANGED),
        (FOLDER | {"path": "../lora/videos"}, True, FOLDER | {"path": "../lora/videos"}, UNCHANGED),
        (FOLDER | {"path": "../teacher/videos"}, True, FOLDER | {"path": "../lora/videos"}, SAME_FILES),
    ],
)
def test_only_a_model_that_equals_its_own_baseline_is_unchanged(base, is_accepted, student, remark, cli, tmp_path):
    write_result(tmp_path / "base", base, is_accepted)
    write_result(tmp_path / "new", student, is_accepted=False)
    assert cli("compare", "base", "new", "--json=out.json", "--html=out.html") == 0
    answer = json.loads((tmp_path / "out.json").read_text(encoding="utf-8"))
    assert answer["same_files"]
    assert [text for text in (UNCHANGED, SAME_FILES) if text in answer["summary"][0]] == [remark]
    page = Page((tmp_path / "out.html").read_text(encoding="utf-8"))
    assert [text for text in (UNCHANGED, SAME_FILES) if text in page.text] == [remark]


def test_the_default_students_first_baseline_is_unchanged_since_the_first_release(cli, capsys) -> None:
    first_baseline = ROOT / "reports/baselines/motion/first"
    assert cli("compare", FIRST_RELEASE, first_baseline, "--gates", FIRST_RELEASE / "gates.toml") == 0
    printed = capsys.readouterr().out
    assert ": passed" in printed.splitlines()[0]
    assert UNCHANGED in printed
