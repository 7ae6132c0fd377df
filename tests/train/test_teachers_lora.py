"""A run is refused if its `teacher_lora` would not do what the user expects."""

import json
import shlex
from pathlib import Path
from types import SimpleNamespace

import pytest
from safetensors.torch import load_file, save_file

from pdmd.commands.next_steps import sample_and_bench
from pdmd.config import Config
from pdmd.teachers import Prompts, load_teacher
from tests.support.random_students import student_of, write_fine_tune, write_student
from tests.support.short_settings import TINY_OPTIONS

pytestmark = pytest.mark.integration


@pytest.fixture(params=[[], ["--dry-run"]], ids=["run", "dry run"])
def train(request, wan_folder):
    """Return a function that gives the command for a run with these settings."""

    def command(*settings: str) -> list[object]:
        return ["train", "--teacher", wan_folder, *TINY_OPTIONS, *request.param, *(f"--set={x}" for x in settings)]

    return command


def test_the_experts_of_a_student_are_not_added_up(train, refused, wan_folder, tmp_path):
    student = write_student(wan_folder, 2, tmp_path / "student")
    first, second = (student / f"expert_{k}.safetensors" for k in (1, 2))
    assert "would add up the experts" in refused(*train(f"teacher_lora={first},{second}"))


def test_a_lora_that_the_teacher_includes_needs_a_strength(train, cli, refused, wan_folder, tmp_path):
    (file,) = write_fine_tune(wan_folder, tmp_path / "lora")
    student = student_of(load_teacher(str(wan_folder), lora=[str(file)]), tmp_path / "student")
    assert "has that LoRA already" in refused(*train(f"teacher_lora={student}/expert_1.safetensors,{file}"))
    assert cli("export", student, "merged") == 0
    again = *train(f"teacher_lora={file}"), "--teacher=merged"
    assert "has that LoRA already" in refused(*again)
    assert cli(*again, "--set=teacher_lora_strength=1") == 0


def test_a_lora_that_changes_nothing_is_refused(train, refused, wan_folder, tmp_path):
    (file,) = write_fine_tune(wan_folder, tmp_path / "lora")
    save_file({key: x * ("lora_A" in key) for key, x in load_file(file).items()}, tmp_path / "zero.safetensors")
    assert "changes nothing" in refused(*train("teacher_lora=zero.safetensors"))


def test_a_trigger_that_no_prompt_has_is_refused_unless_the_strength_is_stated(
    train, cli, refused, wan_folder, tmp_path
):
    (file,) = write_fine_tune(wan_folder, tmp_path / "lora")
    save_file(load_file(file), tmp_path / "mine.safetensors", {"modelspec.trigger_phrase": "ohwx, Purple"})
    (tmp_path / "with.txt").write_text("a red circle\na purple square\n")
    (tmp_path / "without.txt").write_text("a red circle\n")
    lora = "teacher_lora=mine.safetensors"
    assert "ohwx" in refused(*train(lora))
    assert "ohwx" in refused(*train(lora, "prompts=without.txt"))
    assert cli(*train(lora, "prompts=with.txt")) == 0
    assert cli(*train(lora, "teacher_lora_strength=1")) == 0


def test_a_dry_run_has_a_line_for_the_file_and_a_line_for_pdmds_prompts(cli, capfd, wan_folder, tmp_path):
    (file,) = write_fine_tune(wan_folder, tmp_path / "lora")
    assert cli("train", "--teacher", wan_folder, *TINY_OPTIONS, f"--set=teacher_lora={file}", "--dry-run") == 0
    about_prompts, about_file = [line for line in capfd.readouterr().err.splitlines() if "LoRA" in line]
    assert about_file.startswith(f"LoRA {file}: rank 3, scale 1")
    assert "--set prompts=" in about_prompts
    assert "warning" not in about_prompts


def test_the_suggested_commands_use_a_stated_trigger(tmp_path):
    file = tmp_path / "mine.safetensors"
    save_file({}, file, {"modelspec.trigger_phrase": "ohwx woman"})
    task = SimpleNamespace(
        config=Config(teacher_lora=str(file)),
        teacher=SimpleNamespace(domain="open", frames=1, first_frames=False),
        batches=SimpleNamespace(main_prompts=SimpleNamespace(prompts=Prompts(["a fox"]))),
    )
    sample, bench = map(shlex.split, sample_and_bench(tmp_path, task))
    assert "ohwx woman, a fox" in sample
    rows = Path(bench[bench.index("--prompts") + 1]).read_text().splitlines()
    assert {json.loads(row)["text"].partition(", ")[0] for row in rows} == {"ohwx woman"}
