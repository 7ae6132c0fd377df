"""Wan2.2 TI2V-5B starts from an image without an edit of its files."""

import json
import shutil

import pytest

from pdmd.io.files import identity_without_path
from pdmd.media import write_png
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources import ti2v
from pdmd.teachers.sources.find import find_model
from tests.support import tiny_pipelines
from tests.support.hub import serving

PIPELINE = "WanImageToVideoPipeline"


@pytest.fixture
def published(tiny, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    folder = tiny("wan2.2-5b")
    tiny("wan2.2-5b-i2v")  # built now too, because a tokenizer's files record whether the hub was offline
    with serving(tmp_path / "cache") as hub:
        hub.publish(ti2v.HUB_ID, folder)
        yield hub


@pytest.mark.integration
def test_each_way_gives_the_teacher_of_the_edited_folder(published, tiny, tmp_path) -> None:
    copy = shutil.copytree(tiny("wan2.2-5b"), tmp_path / "copy")
    (copy / "pdmd.json").write_text(json.dumps(json.loads((copy / "pdmd.json").read_text()) | {"image": True}))
    for name, keys in {"by-key": {"base": ti2v.HUB_ID, "image": True}, "by-name": {"base": ti2v.FROM_IMAGE}}.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "pdmd.json").write_text(json.dumps(keys))
    expected = identity_without_path(load_teacher(str(tiny("wan2.2-5b-i2v")), check_parity=False).identity())
    for name in ti2v.FROM_IMAGE, "copy", "by-key", "by-name":
        assert identity_without_path(load_teacher(name, check_parity=False).identity()) == expected
    assert find_model(ti2v.HUB_ID).files.class_name == "WanPipeline"


@pytest.mark.long
def test_its_student_keeps_starting_from_an_image(published, cli, tmp_path) -> None:
    write_png(tmp_path / "first.png", tiny_pipelines.images(["a"])[0])
    (tmp_path / "frames.jsonl").write_text('{"text": "a red circle", "image": "first.png"}\n')
    settings = "generator_steps=1 batch=1 accumulate=1 steps=1 probe_every=0 ema=0 prompts=frames.jsonl student=lora"
    options = [f"--set={setting}" for setting in settings.split()]
    assert cli("train", "--method=trajectory", "--teacher", ti2v.FROM_IMAGE, "--out=run", *options) == 0
    assert cli("train", "--resume", "--out=run", "--set=generator_steps=2") == 0
    assert cli("export", "run", "lora", "--format=lora") == cli("export", "run", "whole") == 0
    assert f"{PIPELINE}.from_pretrained({ti2v.HUB_ID!r}" in (tmp_path / "lora/README.md").read_text()
    assert find_model("whole").files.class_name == PIPELINE
    for model in "lora", ti2v.FROM_IMAGE:
        assert cli("sample", model, "--prompt=a red circle", "--image=first.png", f"--out={model}.mp4") == 0
