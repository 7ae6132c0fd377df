"""The options of `pdmd sample`. The reference is the image that stock diffusers makes."""

from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest
import torch
from diffusers import DPMSolverMultistepScheduler

from pdmd.media import image_grid, read_video, write_png
from pdmd.sample import load_model
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.fingerprints import picture
from tests.support.short_settings import ONE_UPDATE
from tests.support.simulation.card import card

from .conftest import (
    AS_STUDENT,
    AS_TEACHER,
    CARD_BYTES,
    INK,
    OIL,
    OTHER_PROMPT,
    PROMPT,
    is_same,
    manifest_of,
    pixels_of,
)

pytestmark = pytest.mark.usefixtures("in_models")

VECTOR_MODULE = """
import pdmd
import torch

class Net(torch.nn.Linear):
    def forward(self, x, t):
        return super().forward(x)

def make():
    torch.manual_seed(0)
    return pdmd.FlowModel(Net(3, 3), shape=(3,))
"""


@pytest.fixture
def image_of(cli) -> Callable[..., np.ndarray]:
    """A function that samples an image with a model and some options."""

    def run(model: str, *options: str, prompt: str = PROMPT) -> np.ndarray:
        assert cli("sample", model, f"--prompt={prompt}", "--frames=1", *options) == 0
        return pixels_of("sample.png")

    return run


@pytest.fixture
def check(image_of, stock) -> Callable[..., None]:
    """A function that asserts that options change the image of `wan` as its keywords change that of diffusers."""

    def run(*options: str, **changes: object) -> None:
        expected = stock(**changes)
        assert is_same(image_of("wan", *options), expected)
        assert not is_same(expected, stock())

    return run


def test_model(image_of, stock) -> None:
    assert is_same(image_of("wan"), stock())
    assert is_same(image_of("student"), stock(**AS_STUDENT))


def test_prompt(image_of, stock) -> None:
    assert is_same(image_of("wan", prompt=OTHER_PROMPT), stock(OTHER_PROMPT))
    assert not is_same(stock(OTHER_PROMPT), stock())


@pytest.mark.parametrize(("options", "seeds"), [([], [[0], [1]]), (["--seed=7", "--seed=4"], [[7, 4], [7, 4]])])
def test_prompts(options: list[str], seeds: list[list[int]], cli, stock) -> None:
    """The other options hold for every prompt of the file."""
    Path("mine.txt").write_text(f"{PROMPT}\n{OTHER_PROMPT}\n")
    assert cli("sample", "wan", "--prompts=mine.txt", "--frames=1", "--steps=2", *options) == 0
    rows = manifest_of("samples")
    expected = [(PROMPT, seed) for seed in seeds[0]] + [(OTHER_PROMPT, seed) for seed in seeds[1]]
    assert sorted((row["prompt"], row["seed"]) for row in rows) == sorted(expected)
    for row in rows:
        assert is_same(pixels_of(Path("samples", row["file"])), stock(row["prompt"], row["seed"], steps=2))


def test_image(cli, calls) -> None:
    """The transformer gets the encoded image in further channels."""
    Path("mine.txt").write_text(PROMPT)
    write_png(Path("first.png"), picture(1, 32, 48))
    for source in f"--prompt={PROMPT}", "--prompts=mine.txt":
        assert cli("sample", "i2v", source, "--image=first.png") == 0
    for seed in 1, 2:
        load_model("i2v").generate([PROMPT], [0], images=[picture(seed, 32, 48)])
    one_prompt, file_of_prompts, expected, other = (call.latent for call in calls)
    torch.testing.assert_close([one_prompt, file_of_prompts], [expected, expected])
    assert not torch.allclose(expected, other)


def test_several_images_arrive_in_their_order(cli) -> None:
    Path("mine.py").write_text("import numpy\ndef make(prompt, seed, image):\n    return numpy.hstack(image)")
    Path("mine.txt").write_text(PROMPT)
    images = [picture(seed, 32, 48) for seed in (1, 2)]
    for name, image in zip("ba", images, strict=True):
        write_png(Path(f"{name}.png"), image)
    for source in f"--prompt={PROMPT}", "--prompts=mine.txt":
        assert cli("sample", "mine.py:make", source, "--image=b.png", "--image=a.png") == 0
    for file in "sample.png", *Path("samples/media").iterdir():
        assert is_same(pixels_of(file)[0], np.hstack(images))


def test_seed(check, cli, calls) -> None:
    check("--seed=7", seed=7)
    calls.clear()
    assert cli("sample", "student", f"--prompt={PROMPT}", "--seed=7", "--seed=0") == 0
    noise = [torch.randn(4, 2, 4, 6, generator=torch.Generator().manual_seed(seed)) for seed in (7, 0)]
    torch.testing.assert_close(torch.cat([call.latent for call in calls if call.timestep == 1000]), torch.stack(noise))
    height, width = pixels_of("sample.png").shape[1:3]
    assert height / width == pytest.approx(2 * 32 / (5 * 48), rel=0.1)  # a row of five frames for each seed


@pytest.mark.parametrize(
    ("options", "seeds"), [([], range(64)), ([f"--seed={n}" for n in range(9, 0, -1)], range(9, 0, -1))]
)
def test_an_unconditional_model_shows_an_image_for_each_seed(options: list[str], seeds: range, cli) -> None:
    tiny_pipelines.unconditional(Path("ddpm"))
    assert cli("sample", "ddpm", "--steps=1", *options) == 0
    images = load_model("ddpm", steps=1).generate([""] * len(seeds), list(seeds))[:, 0]
    assert is_same(pixels_of("sample.png")[0], image_grid(list(images), 8, scale=12))


def test_seeds_reach_samples_that_are_not_pictures(cli) -> None:
    """They go into an array, with a row for each seed. The student of a module also needs --teacher."""
    Path("mine.py").write_text(VECTOR_MODULE)
    teacher = "--teacher=mine.py:make"
    assert cli("train", teacher, "--method=trajectory", "--set=generator_steps=1", "--set=batch=2", "--out=run") == 0
    assert cli("sample", "run", teacher, "--seed=7", "--seed=4", "--out=both.npy") == 0
    assert cli("sample", "run", teacher, "--seed=4") == 0
    both, one = np.load("both.npy"), np.load("sample.npy")
    assert both.shape == (2, 3)
    assert np.allclose(both[1], one[0])
    assert not np.allclose(both[0], one[0])


def test_out(cli, stock, capfd) -> None:
    Path("mine.txt").write_text(PROMPT)
    before = set(Path().iterdir())
    for source, out in (f"--prompt={PROMPT}", "mine.png"), ("--prompts=mine.txt", "folder"):
        assert cli("sample", "wan", source, "--frames=1", f"--out={out}") == 0
        assert capfd.readouterr().out.splitlines()[-1] == out
    assert set(Path().iterdir()) - before == {Path("mine.png"), Path("folder")}
    for file in "mine.png", Path("folder", manifest_of("folder")[0]["file"]):
        assert is_same(pixels_of(file), stock())


@pytest.mark.parametrize(
    ("model", "options", "frames"), [("wan", [], 5), ("wan", ["--frames=9"], 9), ("student", ["--frames=9"], 9)]
)
def test_frames(model: str, options: list[str], frames: int, cli) -> None:
    Path("mine.txt").write_text(PROMPT)
    for source in f"--prompt={PROMPT}", "--prompts=mine.txt":
        assert cli("sample", model, source, *options) == 0
    for file in Path("sample.mp4"), Path("samples", manifest_of("samples")[0]["file"]):
        video = read_video(file)
        assert (np.shape(video.frames), video.fps) == ((frames, 32, 48, 3), 8)


def test_height(check, image_of, stock) -> None:
    check("--height=16", height=16)
    assert is_same(image_of("student", "--height=16"), stock(**AS_STUDENT, height=16))


def test_width(check, image_of, stock) -> None:
    check("--width=64", width=64)
    assert is_same(image_of("student", "--width=64"), stock(**AS_STUDENT, width=64))


def test_steps(check) -> None:
    check("--steps=2", steps=2)


@pytest.mark.parametrize("scale", [0, 1, 6.5])
def test_guidance(scale: float, check) -> None:
    check(f"--guidance={scale}", guidance=scale)


@pytest.mark.parametrize("text", ["green square", ""])
def test_negative_prompt(text: str, check) -> None:
    check(f"--negative-prompt={text}", negative_prompt=text)


def test_lora(check, image_of, stock) -> None:
    check(f"--lora={INK}", f"--lora={OIL}", loras={INK: 1, OIL: 1})
    assert is_same(image_of("student", f"--lora={INK}"), stock(**AS_STUDENT, loras={INK: 1}))


@pytest.mark.parametrize(
    ("strengths", "ink", "oil"),
    [([0.5], 0.5, 0.5), ([0.5, 0.25], 0.5, 0.25), ([0], 0, 0)],
)
def test_lora_strength(strengths: list[float], ink: float, oil: float, image_of, stock) -> None:
    """With one strength for each file, each file gets its own."""
    options = [f"--lora={INK}", f"--lora={OIL}", *(f"--lora-strength={strength}" for strength in strengths)]
    assert is_same(image_of("wan", *options), stock(loras={INK: ink, OIL: oil}))
    assert is_same(image_of("student", *options), stock(**AS_STUDENT, loras={INK: ink, OIL: oil}))


def test_scheduler(check) -> None:
    check("--scheduler=euler", **AS_TEACHER)
    scheduler = DPMSolverMultistepScheduler.from_pretrained("wan/scheduler")
    check("--scheduler=DPMSolverMultistepScheduler", scheduler=scheduler)


def test_shift(check) -> None:
    check("--shift=1.5", euler_shift=1.5)


def test_timesteps(image_of, calls) -> None:
    image_of("wan", "--timesteps=900,450", "--guidance=1")
    assert [call.timestep for call in calls] == pytest.approx([900, 450])


@pytest.mark.parametrize(
    "option",
    ["--steps=2", "--guidance=2", "--negative-prompt=red", "--scheduler=LCMScheduler", "--shift=2", "--timesteps=900"],
)
def test_a_student_refuses_what_only_a_pipeline_can_follow(option: str, refused) -> None:
    assert "student" in refused("sample", "student", f"--prompt={PROMPT}", option)


@pytest.mark.parametrize(("options", "dtype"), [([], torch.bfloat16), (["--dtype=float32"], torch.float32)])
def test_device(options: list[str], dtype: torch.dtype, image_of, calls) -> None:
    with card(CARD_BYTES):
        image_of("wan", "--device=cuda", "--steps=1", *options)
    assert {(call.device, call.dtype) for call in calls} == {("cuda", dtype)}


@pytest.mark.parametrize("model", ["wan", "student"])
def test_dtype(model: str, image_of, calls) -> None:
    image_of(model, "--dtype=bfloat16")
    assert {(call.device, call.dtype) for call in calls} == {("cpu", torch.bfloat16)}


def test_teacher(orphan: str, image_of, stock, refused) -> None:
    assert "--teacher" in refused("sample", orphan, f"--prompt={PROMPT}")
    assert is_same(image_of(orphan, "--teacher=wan"), stock(**AS_STUDENT))
    assert "--teacher" in refused("sample", "wan", f"--prompt={PROMPT}", "--teacher=wan")


def test_an_editor_takes_the_shape_of_its_image_unless_a_size_is_given(cli) -> None:
    stock_pipelines.save(stock_pipelines.instruct_pix2pix, Path("editor"))
    Path("editor/pdmd.json").write_text('{"steps": 1}')
    write_png(Path("square.png"), stock_pipelines.picture(0, 64, 64))
    write_png(Path("portrait.png"), stock_pipelines.picture(0, 128, 64))
    Path("edits.jsonl").write_text('{"text": "make it rain", "image": "square.png"}')
    training = *ONE_UPDATE, "--method=dmd", "--set=fits=1", "--set=prompts=edits.jsonl"
    assert cli("train", "--teacher=editor", *training, "--out=edits") == 0
    for options, size in ([], (48, 24)), (["--height=32", "--width=32"], (32, 32)):
        assert cli("sample", "edits", "--prompt=make it rain", "--image=portrait.png", *options, "--out=out.png") == 0
        assert pixels_of("out.png").shape[1:3] == size
