"""RAFT: its label and its use of a GPU; metrics/test_references.py has its values. DIS: the truth on renders."""

from __future__ import annotations

from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from matplotlib import cbook
from PIL import Image
from torchvision.models.optical_flow.raft import CorrBlock

from pdmd.benchmark.features import estimators
from pdmd.benchmark.features import raft as raft_module
from pdmd.benchmark.features.dis import Dis, Dis1, PlainDis
from pdmd.benchmark.features.raft import Raft
from pdmd.benchmark.metrics.dynamic_degree import dynamic, pair_score
from pdmd.benchmark.metrics.optical_flow import clip_magnitude, mean_magnitude
from pdmd.domains.pans_world.scenery import panorama
from pdmd.media import read_video, write_video
from pdmd.sprites import world
from tests.support import moving_photographs, real_motion
from tests.support.simulation.card import card
from tests.support.true_flow import true_flow


@pytest.fixture(scope="module")
def weights(random_weights) -> Path:
    return random_weights("raft")


def test_rafts_label_names_upscaling_and_no_unknown_training(weights) -> None:
    raft = Raft(weights)
    assert "upscaled x2" in raft.label(64, 64)
    assert "upscaled" not in raft.label(128, 256)
    assert "C_T_V1" not in raft.label(64, 64)


@pytest.mark.parametrize(
    ("size", "factor"), [((64, 64), 2), ((127, 500), 2), ((128, 128), 1), ((40, 60), 4), ((720, 480), 1)]
)
def test_upscale_factor(size: tuple[int, int], factor: int) -> None:
    assert estimators.upscale_factor(*size) == factor


@pytest.mark.integration
@pytest.mark.parametrize("speed", ["slowly", "quickly"])
def test_dis_is_within_15_percent_of_the_truth(speed: str, tmp_path) -> None:
    """Of ten renders of the built-in world, also after H.264."""
    sums, agreed = np.zeros(3), 0
    for seed in range(5000, 5010):
        scene = world.sample_scene(np.random.default_rng([seed, speed == "quickly"]), {"speed": speed})
        write_video(tmp_path / "clip.mp4", video := world.render(scene), world.FPS)
        coded = read_video(tmp_path / "clip.mp4").frames
        fields = [true_flow(scene), *([pair.flow for pair in Dis1().pairs(clip)] for clip in (video, coded))]
        sums += [clip_magnitude([mean_magnitude(flow) for flow in flows]) for flows in fields]
        moves = [dynamic([pair_score(flow) for flow in flows], 64, 64).dynamic for flows in fields]
        agreed += moves[0] == moves[2]
    assert sums[1:] == pytest.approx(sums[0], rel=0.15)
    assert agreed >= 8


@pytest.mark.parametrize("dis", [Dis(), Dis1(), PlainDis()])
def test_dis_of_a_still_clip_is_zero_and_of_a_pan_is_the_pan(dis) -> None:
    rng = np.random.default_rng(0)
    image = estimators.upscale(rng.integers(0, 256, (20, 20, 3), dtype=np.uint8), 8)
    still = next(iter(dis.pairs(np.stack([image, image]))))
    assert not still.flow.any()
    pan = next(iter(dis.pairs(np.stack([image[:128, 3:131], image[:128, :128]]))))  # content moves 3 to the right
    np.testing.assert_allclose(pan.flow.mean((0, 1)), (3, 0), atol=0.1)


@pytest.mark.parametrize("dis", [Dis(), Dis1(), PlainDis()])
def test_dis_reads_frames_one_by_one_and_gives_both_strides(dis) -> None:
    rng = np.random.default_rng(0)
    image = estimators.upscale(rng.integers(0, 256, (20, 20, 3), dtype=np.uint8), 8)
    video = np.stack([image[:128, i : i + 128] for i in range(6)])
    read = []
    pairs = dis.pairs((read.append(i) or frame for i, frame in enumerate(video)), 2)
    next(pairs)
    assert read == [0, 1]
    flows = list(pairs)
    assert [pair.stride for pair in flows] == [1, 2, 1, 1, 2, 1]
    np.testing.assert_allclose(flows[1].flow.mean((0, 1)), (-2, 0), atol=0.1)


@pytest.mark.parametrize("speed", [1, 3, 6])
def test_plain_dis_knows_the_speed_of_a_small_pan(speed: int) -> None:
    flows = []
    for scene in range(0, 200, 20):
        picture = (255 * panorama(scene)).astype(np.uint8).transpose(1, 2, 0)
        (pair,) = PlainDis().pairs(np.stack([picture, np.roll(picture, speed, axis=1)]))
        flows.append(mean_magnitude(pair.flow))
    assert np.mean(flows) == pytest.approx(speed, rel=0.12)


@pytest.mark.parametrize("grain", [1, 8, 60])
def test_plain_dis_sees_no_motion_in_a_grey_clip_with_grain(grain: int) -> None:
    """OpenCV alone reads over a pixel a frame, so a collapsed student would seem to keep half of its motion."""
    frames = np.random.default_rng(0).normal(128, grain, (4, 64, 64, 3)).clip(0, 255).astype(np.uint8)
    assert [pair.flow.any() for pair in PlainDis().pairs(frames)] == [False] * 3


def test_plain_dis_refuses_frames_that_opencv_cannot_take() -> None:
    with pytest.raises(ValueError, match="at least 12 pixels a side; use --flow dis-2"):
        list(PlainDis().pairs(np.zeros((2, 8, 64, 3), np.uint8)))


def test_dis_on_large_frames_is_in_pixels_of_these() -> None:
    rng = np.random.default_rng(0)
    image = cv2.resize(rng.integers(0, 256, (30, 50, 3), dtype=np.uint8), (1000, 600), interpolation=cv2.INTER_CUBIC)
    (pair,) = Dis().pairs(np.stack([image[:540, 12:972], image[:540, :960]]))
    assert pair.flow.shape == (135, 240, 2)
    np.testing.assert_allclose(np.median(pair.flow, (0, 1)), (12, 0), atol=0.2)


def test_dis_sees_hardly_any_motion_in_grain_nor_in_the_ground_around_an_object() -> None:
    rng = np.random.default_rng(0)
    ground, thing = (cv2.resize(rng.integers(0, 256, (n, n, 3), dtype=np.uint8), (8 * n, 8 * n)) for n in (30, 10))
    noisy = [(ground * 0.5 + 60 + rng.normal(0, 3, ground.shape)).clip(0, 255).astype(np.uint8) for _ in range(2)]
    (grain,) = Dis().pairs(noisy)
    assert mean_magnitude(grain.flow) < 0.1
    frames = [ground.copy(), ground.copy()]
    for i, frame in enumerate(frames):
        frame[80:160, 60 + 5 * i : 140 + 5 * i] = thing
    (pair,) = Dis().pairs(frames)
    assert mean_magnitude(pair.flow) == pytest.approx(5 * 80**2 / 240**2, rel=0.15)


@pytest.mark.parametrize(("kind", "most"), [("object", 0.2), ("camera", 0.05), ("camera, half sky", 0.3)])
def test_dis_knows_the_flow_of_large_frames(kind: str, most: float) -> None:
    """Without step 3, the sky's flow is ten times too fast."""
    size = 270, 480
    frames, true = zip(*real_motion.render(real_motion.scene(kind, "quick", size, 1), size), strict=True)
    measured = sum(mean_magnitude(pair.flow) for pair in Dis().pairs(frames[:4]))
    assert measured == pytest.approx(sum(map(mean_magnitude, true[:3])), rel=most)


def test_dis_sees_through_film_grain() -> None:
    """Without the estimate of the grain, the still picture moves by 1.5 pixels."""
    size, rng = (270, 480), np.random.default_rng(0)
    frames, true = zip(*real_motion.render(real_motion.scene("camera, half sky", "quick", size, 1), size), strict=True)
    (still,) = Dis().pairs(real_motion.grainy([frames[0], frames[0]], 5, rng))
    assert mean_magnitude(still.flow) < 0.25
    (moving,) = Dis().pairs(real_motion.grainy(frames[:2], 5, rng))
    assert mean_magnitude(moving.flow) == pytest.approx(mean_magnitude(true[0]), rel=0.25)


def test_dis_does_not_exaggerate_a_loss_of_slow_motion() -> None:
    photo = np.asarray(Image.open(cbook.get_sample_data("grace_hopper.jpg")))
    for prompt in range(3):
        whole, slowed = (
            clip_magnitude([mean_magnitude(pair.flow) for pair in Dis().pairs(frames)])
            for frames in (moving_photographs.clip([photo[:300], photo[300:]], prompt, 0, speed) for speed in (1, 0.6))
        )
        assert slowed / whole == pytest.approx(0.6, abs=0.12)


@pytest.mark.integration
def test_each_frame_goes_to_the_gpu_once_as_bytes(weights, monkeypatch) -> None:
    """Each frame was converted to float32 twice on the CPU, while the GPU waited."""
    monkeypatch.setattr(raft_module, "ITERATIONS", 1)
    monkeypatch.setattr(raft_module, "BATCH_BYTES", 1)  # a frame then belongs to several batches
    video = np.random.default_rng(0).integers(0, 256, (3, 128, 130, 3), dtype=np.uint8)
    on_cpu = [pair.padded for pair in Raft(weights).pairs(video, 2)]
    with card(1e9) as gpu:
        raft = Raft(weights, "cuda")
        before = gpu.uploaded
        on_gpu = [pair.padded for pair in raft.pairs(video, 2)]
        assert gpu.uploaded - before == pytest.approx(video.nbytes, rel=0.02)  # and torchvision's small grids
    assert np.linalg.norm(np.subtract(on_gpu, on_cpu)) < 0.01 * np.linalg.norm(on_cpu)  # the GPU has float16


def test_rafts_input_is_rounded_as_in_its_own_code() -> None:
    levels = torch.arange(256, dtype=torch.uint8).reshape(1, 16, 16, 1).expand(-1, -1, -1, 3)
    assert torch.equal(raft_module.prepared(levels), 2 * (levels.permute(0, 3, 1, 2).float() / 255.0) - 1.0)


def test_correlations_are_read_as_by_torchvision() -> None:
    """The positions reach beyond the frame, and the sides are odd, so that pooling drops a row and a column."""
    rng = torch.Generator().manual_seed(0)
    features0, features1 = torch.randn(2, 2, 8, 17, 21, generator=rng)
    x = 30 * torch.rand(2, 2, 17, 21, generator=rng) - 5
    reference = CorrBlock()
    reference.build_pyramid(features0, features1)
    values = raft_module.Correlations.between(features0, features1).around(x, torch.float32)
    torch.testing.assert_close(values, reference.index_pyramid(x), atol=1e-4, rtol=0)
