"""A pipeline without dedicated code takes the run's size, and says when its frame rate is a guess."""

import json

import pytest

from pdmd.sample import load_model
from pdmd.teachers.frame_rate import frame_rate_warning
from pdmd.teachers.sources.find import find_model, find_planned
from tests.support import stock_pipelines

SHORT = [f"--set={s}" for s in "generator_steps=1 batch=1 accumulate=1 steps=1 probe_every=0 prompt_count=1".split()]


@pytest.mark.parametrize(
    ("pipeline", "settings", "guess"),
    [
        ("CogVideoXPipeline", {}, 8),
        ("CogVideoXPipeline", {"fps": 8}, None),
        ("CogVideoXPipeline", {"frames": 1}, None),
        ("LTXPipeline", {}, None),  # its call has a frame rate
        ("StableDiffusionPipeline", {}, None),
        ("WanPipeline", {"call": {}}, None),
    ],
)
def test_only_a_guessed_frame_rate_is_announced(pipeline, settings, guess, tmp_path) -> None:
    (tmp_path / "model_index.json").write_text(json.dumps({"_class_name": pipeline}))
    (tmp_path / "pdmd.json").write_text(json.dumps(settings))
    warning = frame_rate_warning(find_model(str(tmp_path)))
    assert f'"fps": {guess} ' in warning if guess else not warning
    assert not frame_rate_warning(find_planned("wan2.1-1.3b"))


@pytest.mark.long
def test_sizes_and_frames_replace_those_of_the_models_file(cli, tmp_path, capfd) -> None:
    folder = stock_pipelines.save(stock_pipelines.cogvideox, tmp_path / "cog")
    settings = json.loads((folder / "pdmd.json").read_text())
    settings["call"] = settings.get("call", {}) | {"height": 32, "num_frames": 5}
    (folder / "pdmd.json").write_text(json.dumps(settings))
    train = "train", "--method=trajectory", "--teacher", folder, *SHORT, "--set=sizes=[16x32]", "--set=frames=9"
    for options in ["--dry-run"], ["--out=run"]:
        assert cli(*train, *options) == 0
        assert capfd.readouterr().err.count("states no frame rate") == 1
    assert load_model(tmp_path / "run").generate(["a red fox"], seeds=[0]).shape[1:4] == (9, 16, 32)
    load_model(folder)
    assert "states no frame rate" in capfd.readouterr().err
