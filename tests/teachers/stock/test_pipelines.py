"""Every tiny pipeline is trained, resumed, exported, and sampled by the stock pipeline as pdmd samples it."""

import pytest
import torch
from PIL import Image

from pdmd.config import make_config
from pdmd.config.recipes import recipe_of
from pdmd.sample import Guided, load_model
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.students import other_programs
from tests.support.round_trip import card_code, difference, pdmd, round_trip, run_card, train, watched
from tests.support.stock_pipelines import BUILDERS, PROMPTS, picture

#: Their pipelines have no `load_lora_weights`.
WITHOUT_LORA = {"PixArtSigmaPipeline", "HunyuanVideo15Pipeline"}
#: The default tests take these pipelines, and `nox -s long` takes the others.
QUICK = {"sd15", "cogvideox", "kontext"}


@pytest.mark.integration
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.long] * (name not in QUICK)) for name in BUILDERS]
)
def test_a_pipeline_makes_the_round_trip(stock, tmp_path, name):
    trip = round_trip(stock(name), tmp_path)
    assert trip.resumed
    assert trip.as_pipeline < 1e-4
    assert trip.as_lora is None if trip.pipeline in WITHOUT_LORA else trip.as_lora < 1e-4
    assert trip.untrained > 1e-3, "the student is too close to its teacher to show anything"


SLOWER = [
    pytest.param(name, marks=pytest.mark.integration) for name in ("sdxl", "kontext", "hunyuan_video15", "ltx_i2v")
]


@pytest.mark.parametrize("name", ["cogvideox", *SLOWER])
def test_the_guided_teacher_samples_as_its_pipeline_does(stock, name):
    """With the real network, which the proof leaves out."""
    teacher = load_teacher(str(stock(name)))
    pipeline, arguments = teacher.pipeline, dict(teacher.survey.guided.arguments)
    pipeline.scheduler = teacher.levels.scheduler(teacher.steps)
    arguments |= {"image": Image.fromarray(picture(0))} if teacher.first_frames else {}
    with watched(type(pipeline)) as sample:
        pipeline(prompt=PROMPTS[0], num_inference_steps=teacher.steps, **arguments)
    assert len(sample.latents) == teacher.steps + 1
    assert difference(Guided(teacher), sample) < 1e-4


@pytest.mark.parametrize("name", ["sd15", "flux1"])
@pytest.mark.long
def test_full_fine_tuning_makes_a_stock_pipeline(stock, tmp_path, name):
    run = train(stock(name), tmp_path / "run", "student=full", "lr=1e-3", method="trajectory")
    student = load_model(str(run))
    assert difference(student, run_card(run / "student", stock(name), student.teacher.pipeline_class)) < 1e-4


@pytest.mark.parametrize(("name", "has_callback"), [("ltx", True), ("sd15", False)])
@pytest.mark.long
def test_two_experts_take_turns_in_the_stock_pipeline(stock, tmp_path, monkeypatch, name, has_callback):
    if not has_callback:  # as SDXL's pipeline for editing
        monkeypatch.setattr(other_programs, "call_parameters", lambda kind: {})
    run = train(stock(name), tmp_path / "run", method="phased")
    student = load_model(str(run))
    assert len(student.experts) == 2
    assert difference(student, run_card(run / "student", stock(name), student.teacher.pipeline_class)) < 1e-4
    pdmd("export", run, tmp_path / "whole", "--format=diffusers")
    assert card_code(tmp_path / "whole") is None, "the stock pipeline would use only the first expert"
    whole = load_model(str(tmp_path / "whole"))
    torch.testing.assert_close(whole.latents(PROMPTS[:1], [0]), student.latents(PROMPTS[:1], [0]), rtol=0, atol=1e-3)


@pytest.mark.parametrize("method", ["dmd", "few-step", "stepwise", "sgts", "tdm", "path"])
@pytest.mark.long
def test_every_method_trains_on_the_schedulers_noise_levels(stock, tmp_path, method):
    """Stable Diffusion starts at timestep 999, which is t = 0.936. DMD2's student has the same timesteps."""
    student = load_model(str(train(stock("sd15"), tmp_path / "run", "dtype=float32", method=method)))
    timesteps = student.teacher.levels.timesteps(torch.tensor(student.grid[:-1])).tolist()
    assert timesteps == ([999] if method == "dmd" else [999, 749, 499, 249])
    assert student.grid[0] == pytest.approx(0.936, abs=1e-3)


@pytest.mark.parametrize("name", BUILDERS)
def test_a_pipeline_gets_the_recipe_and_the_method_of_its_kind(stock, name):
    """PixArt's scheduler has -Infinity in its configuration."""
    is_flow = name not in {"sd15", "sd2", "sdxl", "pixart", "cogvideox", "instruct_pix2pix", "cogvideox_i2v"}
    makes_clips = any(word in name for word in ("video", "ltx", "wan"))
    assert recipe_of(find_model(str(stock(name)))) == ("default" if is_flow else "stable-diffusion")
    assert make_config(teacher=str(stock(name))).method == ("phased" if makes_clips else "trajectory")


def test_a_student_of_pixart_starts_below_its_last_timestep(stock):
    """There, turning noise into x0 would multiply errors by 157. TDM starts at timestep 899 too."""
    teacher = load_teacher(str(stock("pixart")))
    grid = teacher.student_grid((1.0, 0.75, 0.5, 0.25, 0.0))
    assert teacher.levels.timesteps(torch.tensor(grid[:-1])).tolist() == [899, 674, 449, 224]


@pytest.mark.long
def test_steps_that_do_not_divide_the_timesteps_are_exported_exactly(stock, tmp_path):
    """DDIM's own three steps would go from 999 to 666, and from 666 to 333 in place of 332."""
    run = train(stock("sd2"), tmp_path / "run", "steps=3", "dtype=float32", method="trajectory")
    student = load_model(str(run))
    assert difference(student, run_card(run / "student", stock("sd2"), student.teacher.pipeline_class)) < 1e-4


@pytest.mark.long
def test_a_student_is_a_teacher_again(stock, tmp_path):
    first = train(stock("flux1"), tmp_path / "first", method="trajectory")
    as_teacher, student = Guided(load_teacher(str(first))), load_model(str(first))
    torch.testing.assert_close(as_teacher.latents(PROMPTS[:1], [0]), student.latents(PROMPTS[:1], [0]))
    second = train(first / "student", tmp_path / "second", "steps=2", method="trajectory")
    pdmd("export", second, tmp_path / "whole")
    student = load_model(str(second))
    assert difference(student, run_card(tmp_path / "whole", "", student.teacher.pipeline_class)) < 1e-4


@pytest.mark.integration
def test_sprites_through_its_own_loop_is_the_wan_family(tmp_path):
    """For clips and for single frames."""
    (tmp_path / "pdmd.json").write_text('{"base": "sprites", "steps": 3, "call": {"max_sequence_length": 16}}')
    family, stock = load_teacher("sprites"), load_teacher(str(tmp_path))
    assert (family.family, stock.family) == ("wan", "stock")
    prompts, t = ["a red circle", "two crosses on sand"], torch.tensor([0.9, 0.3])
    for frames in 9, 1:
        x = torch.randn(2, *stock.shape(frames), generator=torch.Generator().manual_seed(0))
        expected = family.guided(x, t, family.encode(prompts))
        torch.testing.assert_close(stock.guided(x, t, stock.encode(prompts)), expected, rtol=0, atol=1e-4)
        assert abs(stock.decode(x).astype(int) - family.decode(x)).max() <= 1
