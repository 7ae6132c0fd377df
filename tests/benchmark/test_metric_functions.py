"""`pdmd.lpips` and the other metric functions: what they take, and that their values are those of `pdmd bench`."""

import itertools
import subprocess
import sys
from fractions import Fraction
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
import torch
from diffusers.image_processor import VaeImageProcessor
from diffusers.pipelines.pipeline_utils import ImagePipelineOutput
from diffusers.pipelines.wan.pipeline_output import WanPipelineOutput
from diffusers.video_processor import VideoProcessor
from PIL import Image

import pdmd
from pdmd.benchmark import api
from pdmd.benchmark.features import raft as raft_module
from pdmd.benchmark.metrics.common.inputs import PairFlow
from pdmd.benchmark.metrics.dynamic_degree import dynamic
from pdmd.benchmark.scoring.python_inputs import measure_clip, middle_frames
from pdmd.benchmark.scoring.single_metric import dynamic_verdict
from pdmd.errors import UserError
from pdmd.media import LOSSLESS, write_png, write_video
from tests.support.panning_clips import as_tensor, pan, picture
from tests.support.tiny_judge import write_judge

OUTPUT_TYPES = "pil", "np", "pt"


def image_output(images: np.ndarray, output_type: str) -> ImagePipelineOutput:
    """What a pipeline returns if its decoder made these images."""
    return ImagePipelineOutput(VaeImageProcessor().postprocess(2 * as_tensor(images) - 1, output_type))


def video_output(clips: np.ndarray, output_type: str) -> WanPipelineOutput:
    decoded = 2 * as_tensor(clips).transpose(1, 2) - 1
    return WanPipelineOutput(VideoProcessor().postprocess_video(decoded, output_type))


def frames_of(clip: object) -> np.ndarray:
    return measure_clip(clip, lambda frames, _: np.stack(list(frames)))


CLIP = pan(0)
CLIPS = np.stack([pan(seed) for seed in range(3)])
IMAGES = CLIPS[:, 2]


@pytest.fixture(autouse=True, scope="module")
def free_networks():
    yield
    api.free_networks()


@pytest.mark.parametrize("output_type", OUTPUT_TYPES)
def test_whatever_a_pipeline_returns_has_the_decoders_pixels(output_type: str) -> None:
    one_clip = video_output(CLIP[None], output_type)
    for clip in one_clip, one_clip.frames, one_clip.frames[0], one_clip.to_tuple():
        assert np.array_equal(frames_of(clip), CLIP)

    images, clips = image_output(IMAGES, output_type), video_output(CLIPS, output_type)
    one_by_one = [image_output(image[None], output_type) for image in IMAGES]
    for samples in images, images.images, list(images.images), one_by_one, clips, clips.frames:
        assert np.array_equal(middle_frames(samples), IMAGES)


@pytest.mark.parametrize("dtype", [torch.float64, torch.float32, torch.float16, torch.bfloat16])
def test_tensors_of_any_precision_and_with_gradients_are_read(dtype: torch.dtype) -> None:
    clip = as_tensor(CLIP).to(dtype).requires_grad_()
    for form in clip, 1 * clip, list(clip), clip.movedim(1, -1):
        assert np.array_equal(frames_of(form), CLIP)


def test_files_may_be_listed_and_mixed_with_pixels(tmp_path) -> None:
    files = [tmp_path / f"{number}.png" for number in range(len(CLIP))]
    for file, frame in zip(files, CLIP, strict=True):
        write_png(file, frame)
    assert np.array_equal(frames_of(files), CLIP)
    assert np.array_equal(middle_frames(map(str, files)), CLIP)
    assert np.array_equal(middle_frames([files[0], Image.fromarray(CLIP[1]), as_tensor(CLIP[2]), CLIP[3] / 255]), CLIP)


def test_a_pil_image_is_read_as_its_file(tmp_path) -> None:
    """The benchmark shows transparent pixels as white, while PIL's own conversion shows their hidden colour."""
    image = Image.fromarray(picture(0))
    image.putalpha(Image.fromarray(picture(1)[..., 0]))
    image.save(tmp_path / "glass.png")
    assert np.array_equal(frames_of(image), frames_of(tmp_path / "glass.png"))
    assert not np.array_equal(frames_of(image)[0], picture(0))


REFUSED_CLIPS = {
    r"run from -1 to 1; .* \(x \+ 1\) / 2": 2 * as_tensor(CLIP) - 1,
    r"run from -0.2 to 1; .* \(x \+ 1\) / 2": 1.2 * as_tensor(CLIP) - 0.2,
    "run from 0 to 255; .* divide them by 255": CLIP.astype(np.float32),
    "are int64; convert them to uint8": CLIP.astype(np.int64),
    "not finite": as_tensor(CLIP) / 0,
    "may have the frames or the channels first; give a list": as_tensor(CLIP[:3]),
    "may have the channels first or last": torch.rand(4, 3, 64, 3),
    r"\(3, 4, 64, 72\); .* put the frames first": as_tensor(CLIP).transpose(0, 1),
    r"\(1, 3, 4, 64, 72\); .* \.swapaxes\(1, 2\)": as_tensor(CLIP).transpose(0, 1)[None],
    r"\(4, 1, 64, 72\); give RGB": as_tensor(CLIP)[:, :1],
    "a batch of 3 clips; give one at a time": video_output(CLIPS, "np"),
    "output of 3 images": image_output(IMAGES, "pil"),
    "differ in shape or type": [CLIP[0], CLIP[1, :32]],
    "mode F": Image.new("F", (64, 64)),
    "an empty list": [],
    "NoneType": None,
}


@pytest.mark.parametrize("message", REFUSED_CLIPS)
def test_what_cannot_be_read_for_sure_is_refused_by_name(message: str) -> None:
    with pytest.raises(UserError, match=f"^optical_flow_dis: cannot read the clip: .*{message}"):
        pdmd.optical_flow_dis(REFUSED_CLIPS[message])


def test_the_advice_for_a_layout_helps() -> None:
    assert np.array_equal(frames_of(list(as_tensor(CLIP[:3]))), CLIP[:3])
    assert np.array_equal(frames_of(as_tensor(CLIP).transpose(0, 1).swapaxes(0, 1)), CLIP)


def test_a_folder_of_videos_and_numbered_images_is_not_taken_for_one_clip(tmp_path) -> None:
    for number in range(3):
        write_png(tmp_path / f"{number}.png", CLIP[number])
        write_video(tmp_path / f"{number}.mp4", CLIP, 8)
    with pytest.raises(UserError, match="has videos and numbered images; name a video"):
        pdmd.optical_flow_dis(tmp_path)


def test_no_clip_is_taken_for_one_frame(tmp_path) -> None:
    first, *others = map(Image.fromarray, CLIP)
    first.save(tmp_path / "clip.gif", save_all=True, append_images=others)
    with Image.open(tmp_path / "clip.gif") as animation, pytest.raises(UserError, match=r"images\[1\]: .* its file"):
        pdmd.lpips([first, animation])
    with pytest.raises(UserError, match=r"clip\.gif is a whole clip"):
        pdmd.optical_flow_dis([tmp_path / "clip.gif"] * 2)


@pytest.mark.parametrize(
    "images", ["cat.png", CLIP[0], as_tensor(CLIP[0]), Image.fromarray(CLIP[0]), [], [CLIP], [CLIP[0], CLIP[0, :32]]]
)
def test_diversity_needs_several_images_of_one_size(images) -> None:
    with pytest.raises(UserError, match=r"^lpips: it needs two or more images of one size"):
        pdmd.lpips(images)


@pytest.mark.integration
def test_diversity_is_the_benchmarks_and_is_in_its_data_frame(cli, tmp_path, random_weights) -> None:
    """The clips of a prompt begin with the same frame, as those of an image-to-video model do."""
    prompts = {"d00": CLIPS.copy(), "d01": CLIPS // 2}
    for name, clips in prompts.items():
        clips[:, 0] = picture(9)
        for seed, clip in enumerate(clips):
            write_video(tmp_path / "clips" / f"{name}_seed{seed}.mkv", clip, 8, LOSSLESS)
    alexnet, dinov3 = random_weights("alexnet"), random_weights("dinov3")
    weights = "--weights", f"lpips_trunk={alexnet}", "--weights", f"dinov3={dinov3}"
    assert cli("bench", "--suite", "diversity", "--clips", "--media", "clips", "--out", "out", *weights) == 0

    table, items = pdmd.results(tmp_path / "out"), pd.read_csv(tmp_path / "out/clips/items.csv")
    assert table["file"].tolist() == items["file"].tolist()
    assert {*table} - {*items} == {"lpips", "dinov3_similarity", "pictures_alike"}
    for name, clips in prompts.items():
        rows = table[table["id"] == name]
        distance = pdmd.lpips(as_tensor(clips), weights=alexnet)
        assert distance > 0
        assert rows["lpips"].tolist() == pytest.approx([distance] * 3, rel=1e-12)
        assert pdmd.lpips([tmp_path / "clips" / file for file in rows["file"]], weights=alexnet) == distance
        similarity = pdmd.dinov3_similarity(video_output(clips, "pil"), weights=dinov3)
        assert rows["dinov3_similarity"].tolist() == pytest.approx([similarity] * 3, rel=1e-12)


@pytest.mark.integration
def test_motion_and_prompt_match_are_the_benchmarks(cli, tmp_path, random_weights, monkeypatch) -> None:
    monkeypatch.setattr(raft_module, "ITERATIONS", 2)
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))  # other tests must not find these scores
    clip, raft, judge = pan(0, 5), random_weights("raft"), write_judge(tmp_path / "judge")
    write_video(tmp_path / "clips" / "m000.mkv", clip, 16, LOSSLESS)
    bench = "bench", "--suite", "motion", "--media", "clips", "--out"
    assert cli(*bench, "dis") == 0
    assert cli(*bench, "raft", "--weights", f"raft={raft}", "--weights", f"qwen_vl={judge}") == 0

    by_dis, row = (pdmd.results(tmp_path / name).iloc[0] for name in ("dis", "raft"))
    tensor = as_tensor(clip)
    assert pdmd.optical_flow_dis(tensor) == pytest.approx(by_dis["optical_flow_dis"], rel=1e-12)
    assert pdmd.optical_flow(tensor, weights=raft) == pytest.approx(row["optical_flow"], rel=1e-5)  # other batches
    assert pdmd.dynamic_degree(tensor, 16, torch.device("cpu"), raft) == row["dynamic_degree"]
    scores = dynamic_verdict(clip, Fraction(16), raft_module.Raft(raft)).scores
    assert scores == pytest.approx([float(score) for score in row["pair_scores"].split()], rel=1e-4)
    assert pdmd.prompt_match(tensor, row["prompt"], 16, weights=judge) == pytest.approx(row["prompt_match"], rel=1e-12)


def test_the_callers_autocast_changes_no_value(random_weights) -> None:
    """Validation loops often run under autocast."""
    expected = pdmd.lpips(IMAGES, weights=random_weights("alexnet"))
    with torch.autocast("cpu", torch.bfloat16):
        assert pdmd.lpips(IMAGES, weights=random_weights("alexnet")) == expected


def test_stopping_early_gives_the_verdict_of_all_pairs() -> None:
    """Every way in which up to eight pairs can move or stand still. A frame's value is the flow that leads to it."""

    def pairs(frames, max_batch):
        for frame in itertools.islice(frames, 1, None):
            yield PairFlow(frame[..., :2] * 1.0, frame[..., :2] * 1.0)

    def verdict(speeds: tuple[int, ...]):
        clip = np.array([0, *speeds], np.uint8).repeat(2)[:, None, None, None] * np.ones((8, 8, 3), np.uint8)
        return dynamic_verdict(clip, Fraction(16), SimpleNamespace(pairs=pairs), stop_early=True)

    for count in range(9):
        for speeds in itertools.product((0, 1), repeat=count):
            assert verdict(speeds).dynamic == dynamic(speeds, 8, 8).dynamic
    assert len(verdict((1,) * 8).scores) == 2  # two pairs have to move
    assert len(verdict((0,) * 8).scores) == 7  # the last one cannot be enough


WITHOUT_TORCH = """
import sys
sys.modules["torch"] = None
import pdmd
from pdmd.media import read_video
from pathlib import Path
frames = read_video(Path("clip.mkv")).frames
assert pdmd.optical_flow_dis("clip.mkv") == pdmd.optical_flow_dis(frames / 255) > 1
"""


def test_files_and_arrays_need_no_torch(tmp_path: Path) -> None:
    write_video(tmp_path / "clip.mkv", CLIP, 8, LOSSLESS)
    done = subprocess.run([sys.executable, "-c", WITHOUT_TORCH], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
