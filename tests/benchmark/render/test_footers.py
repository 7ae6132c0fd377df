"""A screen warns of a verdict that is easily misread, and says everything else once or leaves it to the report."""

from contextlib import nullcontext
from dataclasses import asdict
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.samples.speed import Speed
from pdmd.errors import UserError
from tests.support import wording
from tests.support.result_folders import N, flow, write
from tests.support.wording import says

WAN = {"kind": "teacher", "sha256": "a"}
STUDENT = {"kind": "student", "sha256": "b"}
LORA = {"fine_tune": {"files": {"lightning.safetensors": "c"}}}
MOTION = np.linspace(1, 3, N)


def result(name: str, model: dict, nfe: int = 4, motion: object = 1.0, waiting: float | None = None) -> Path:
    """A result in the current folder with this share of the teacher's motion. A student's teacher is WAN."""

    def change(content: dict) -> None:
        content["generation"]["model"] |= model
        if model.get("made_by", model).get("kind") == "student":
            content["generation"]["teacher"] = {"name": "wan", "sha256": "a", "fine_tune": None, "network_calls": 80}
        speed = Speed(nfe, nfe / 10, 0.0, 0.0, 16, 8, "a GPU", "bfloat16", "today", "0" * 64, waiting_share=waiting)
        content["provenance"]["speed"] = asdict(speed)

    return write(Path(name), flow(1) | {"optical_flow_dis": motion * MOTION}, change=change)


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("first", "second", "second_nfe", "is_swapped"),
    [
        (STUDENT, WAN, 80, True),
        (STUDENT, WAN, 40, True),
        ({"kind": "media", "made_by": STUDENT}, {"kind": "media", "made_by": WAN}, 80, True),
        (WAN | {"untrained": True}, WAN, 80, True),
        (WAN | LORA, WAN, 80, True),
        (STUDENT, WAN | {"untrained": True}, 16, False),  # a rival
        (STUDENT, WAN, 4, False),
        (STUDENT, WAN | {"sha256": "other"}, 80, False),
        (STUDENT, STUDENT, 8, False),
        (WAN, WAN, 80, False),  # a baseline of the same model with fewer steps
        (WAN | LORA, WAN, 4, False),  # a style
    ],
)
def test_only_a_teacher_after_its_student_is_refused(first, second, second_nfe: int, is_swapped: bool) -> None:
    fast, slow = result("fast", first, motion=0.7), result("slow", second, second_nfe)
    with pytest.raises(UserError, match=wording.SWAPPED) if is_swapped else nullcontext():
        assert pdmd.compare(fast, slow).passed
    assert pdmd.compare(fast, slow, allow_swapped=True).passed
    assert pdmd.compare(slow, fast).failed


def test_a_probable_loss_is_not_green_and_the_last_line_says_why(cli, capfd) -> None:
    sides = result("wan", WAN, 80), result("fast", STUDENT, motion=0.83 * (1 + 0.3 * np.resize([1, -1], N)))
    assert cli("compare", *sides) == 1
    out, err = capfd.readouterr()
    assert "probably lost" in out
    assert err.splitlines()[-1].endswith("fast: undecided")
    assert cli("compare", *sides, "--allow-undecided") == 0


@pytest.mark.parametrize("in_student", [20, 18])
def test_the_screen_counts_the_prompts_only_if_one_side_lacks_some(in_student: int) -> None:
    def as_folder(content: dict) -> None:
        content["generation"]["model"]["kind"] = "media"
        content["generation"]["prompts"]["n"] = 220

    base = write(Path("base"), flow(1, 20), change=as_folder)
    student = write(Path("student"), flow(2, in_student), change=as_folder)
    comparison = pdmd.compare(base, student)
    (note,) = [note for note in comparison.notes if says(note, wording.SHARED_PROMPTS, count=in_student)]
    assert note in comparison.background
    assert ("2 of 20 clips are missing" in comparison.summary[0]) == (in_student == 18)
