"""What a model's name means, before anything is loaded."""

import json

import pytest

from pdmd.errors import UserError
from pdmd.sample import load_model
from pdmd.teachers import load_teacher
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.name_checks import check_name
from pdmd.teachers.sources.pipeline_folder import PipelineFolder


@pytest.fixture
def here(tmp_path, monkeypatch):
    """The current folder, with a run and a folder of models."""
    monkeypatch.chdir(tmp_path)
    for folder in ("runs/sprites-phased", "runs/mixture-sgts", "models/wan"):
        (tmp_path / folder).mkdir(parents=True)
    return tmp_path


@pytest.mark.parametrize("name", ["sprites", "mixture", "models/wan", "./models", "Wan-AI/Wan2.1-T2V-1.3B-Diffusers"])
def test_what_can_be_a_model(here, name: str) -> None:
    check_name(name)


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("spritez", "no model 'spritez': .*did you mean 'sprites'"),
        ("sprites-phased", "did you mean 'runs/sprites-phased'"),
        ("runs/sprites-phsed", "no folder runs/sprites-phsed; did you mean 'runs/sprites-phased'"),
        ("runs/sprites-dmd", "folders here: runs/mixture-sgts, runs/sprites-phased"),
        ("models/nope", "folders here: models/wan"),
        ("wan21-1.3b", "no model 'wan21-1.3b' here; on the hub it is called Wan-AI/Wan2.1-T2V-1.3B-Diffusers"),
        ("Wan2.2-V2V-A14B", "no model 'Wan2.2-V2V-A14B': give"),
        ("Wan2.2-T2V-A14B", "on the hub it is called Wan-AI/Wan2.2-T2V-A14B-Diffusers"),
        ("./Wan-AI/Wan2.1", "no folder ./Wan-AI/Wan2.1; Wan-AI does not exist either"),
        ("/none/such", "no folder /none/such; /none does not exist either"),
        ("~/such", "no folder ~/such"),
        ("a/b/c", "no folder a/b/c"),
    ],
)
def test_a_path_that_does_not_exist_is_not_looked_up_on_the_hub(here, monkeypatch, name: str, said: str) -> None:
    monkeypatch.setattr("pdmd.io.network.hub.look_up", lambda _: pytest.fail("the name left the machine"))
    for look_up in (check_name, load_model, load_teacher):
        with pytest.raises(UserError, match=said):
            look_up(name)


@pytest.mark.parametrize("name", ["sprites", "sprites-i2v", "mixture"])
def test_an_outline_says_what_the_loaded_model_says(name: str) -> None:
    expected, model = find_model(name).outline, load_model(name)
    assert expected
    for field in ("name", "domain", "frames", "first_frames"):
        assert getattr(expected, field) == getattr(model, field)


def test_a_folder_that_does_not_say_enough_has_no_outline(here) -> None:
    folder = here / "models" / "wan"
    assert find_model(str(folder)).outline is None
    (folder / "model_index.json").write_text(json.dumps({"_class_name": "WanPipeline"}))
    assert find_model(str(folder)).outline is None
    (folder / "pdmd.json").write_text(json.dumps({"domain": "open", "frames": "many"}))
    with pytest.raises(UserError, match="frames = 'many'"):
        find_model(str(folder))
    (folder / "pdmd.json").write_text(json.dumps({"domain": "open", "frames": 5}))
    assert find_model(str(folder)).outline.frames == 5


def test_an_option_whose_value_is_a_list_is_no_part(here) -> None:
    index = {"_class_name": "X", "vae": ["diffusers", "AutoencoderKL"], "unet": [None, None], "layers": [2, 5]}
    (here / "model_index.json").write_text(json.dumps(index))
    files = PipelineFolder.read(here)
    assert (list(files.parts), files.options) == (["vae"], {"layers": [2, 5]})


@pytest.mark.integration
def test_a_training_resolves_its_teacher_once(wan_folder, cli, monkeypatch) -> None:
    """Answers that are asked for twice can disagree."""
    folders, read = [], PipelineFolder.read
    monkeypatch.setattr(PipelineFolder, "read", lambda folder: folders.append(folder) or read(folder))
    settings = "generator_steps=2", "batch=1", "accumulate=1", "probe_every=0", "prompt_count=1", "pool=1", "fits=1"
    assert cli("train", "--teacher", wan_folder, *(f"--set={setting}" for setting in settings)) == 0
    assert folders == [wan_folder]
