"""A student's LoRA files say where they belong, so they may be named in any order."""

import json

import numpy as np
import pytest
import torch
from safetensors.torch import save_file

from pdmd.config import make_config
from pdmd.sample import load_model
from pdmd.teachers.adapters.student_header import by_transformer
from pdmd.teachers.sources.find import find_model
from pdmd.train.preparation import prepare
from tests.support import tiny_pipelines
from tests.support.short_settings import TINY, TINY_OPTIONS


def test_other_files_fill_the_remaining_places_and_strengths_follow_their_files(tiny, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, transformer in {"high": "transformer", "low": "transformer_2", "a": "", "b": ""}.items():
        header = {"grid": [1, 0], "boundaries": [], "steps_of_this_expert": [0], "base_transformer": transformer}
        save_file({"x": torch.zeros(1)}, name, {"pdmd": json.dumps(header)} if transformer else None)
    two, one = find_model(str(tiny("wan2.2"))), find_model(str(tiny("wan2.1")))
    assert by_transformer(two, ["low", "a", "b", "high"], [1, 2, 3, 4]) == (["high", "low", "a", "b"], [4, 1, 2, 3])
    assert by_transformer(two, ["a", "b", "high", "low"], 1.0)[0] == ["a", "b", "high", "low"]
    assert by_transformer(one, ["low", "high"], 1.0)[0] == ["low", "high"]


@pytest.mark.long
def test_the_files_give_the_student_in_any_order(cli, tmp_path):
    """With shift 3 the student changes its expert at t = 0.75, and the teacher at 0.95: after another step."""
    wan = str(tiny_pipelines.wan_two(tmp_path / "wan", boundary=0.95))
    assert cli("train", "--teacher=wan", "--method=phased", *TINY_OPTIONS, "--set=shift=3", "--out=run") == 0
    files = [str(tmp_path / f"run/student/expert_{k}.safetensors") for k in (1, 2)]
    clip = load_model(str(tmp_path / "run")).generate(["a red circle"], [0]).astype(int)
    for order in files, files[::-1]:
        assert np.abs(load_model(wan, lora=order).generate(["a red circle"], [0]) - clip).max() <= 1

    def weights_with(setting: str, order: list[str]) -> list[dict]:
        task = prepare(make_config("phased", wan, None, [*TINY.split(), "shift=3", f"{setting}={','.join(order)}"]))
        return [*task.start, *(net.state_dict() for net in task.teacher.experts)]

    for setting in "start_from", "teacher_lora":
        torch.testing.assert_close(weights_with(setting, files[::-1]), weights_with(setting, files), rtol=0, atol=0)
