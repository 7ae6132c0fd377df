"""RAFT: weight formats, padding, equality with torchvision's own forward. DIS: the truth on renders."""

from __future__ import annotations

from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from matplotlib import cbook
from PIL import Image
from torchvision.models.optical_flow import raft_large

from pdmd.benchmark.features import estimators
from pdmd.benchmark.features import raft as raft_module
from pdmd.benchmark.features.dis import Dis, Dis1, PlainDis
from pdmd.benchmark.features.raft import Raft, from_raft_names, padding
from pdmd.benchmark.metrics.dynamic_degree import dynamic, pair_score
from pdmd.benchmark.metrics.optical_flow import clip_magnitude, mean_magnitude
from pdmd.media import read_video, write_video
from pdmd.pans.scenery import panorama
from pdmd.sprites import world
from tests.support import moving_photographs, real_motion
from tests.support.simulation.card import card
from tests.support.true_flow import true_flow


@pytest.fixture(scope="module")
def weights(random_weights) -> Path:
    return random_weights("raft")


@pytest.fixture(scope="module")
def state(weights) -> dict[str, torch.Tensor]:
    return torch.load(weights)


def raft_names(state: dict[str, torch.Tensor]) -> dict[str, torch.Tensor]:
    """The inverse of from_raft_names, written from the module names of princeton-vl/RAFT, core/*.py."""
    gru = {f"recurrent_block.convgru{i}.conv{g}": f"gru.conv{g}{i}" for i in (1, 2) for g in "zrq"}
    update = gru | {
        "motion_encoder.convcorr1.0": "encoder.convc1",
        "motion_encoder.convcorr2.0": "encoder.convc2",
        "motion_encoder.convflow1.0": "encoder.convf1",
        "motion_encoder.convflow2.0": "encoder.convf2",
        "motion_encoder.conv.0": "encoder.conv",
        "flow_head.conv1": "flow_head.conv1",
        "flow_head.conv2": "flow_head.conv2",
    }
    whole = {f"update_block.{a}": f"update_block.{b}" for a, b in update.items()}
    whole |= {"mask_predictor.convrelu.0": "update_block.mask.0", "mask_predictor.conv": "update_block.mask.2"}
    for ours, theirs in (("feature_encoder", "fnet"), ("context_encoder", "cnet")):
        whole |= {f"{ours}.convnormrelu.0": f"{theirs}.conv1", f"{ours}.convnormrelu.1": f"{theirs}.norm1"}
        whole[f"{ours}.conv"] = f"{theirs}.conv2"
        for block in (f"layer{i}.{j}" for i in (1, 2, 3) for j in (0, 1)):
            for k in (1, 2):
                whole[f"{ours}.{block}.convnormrelu{k}.0"] = f"{theirs}.{block}.conv{k}"
                whole[f"{ours}.{block}.convnormrelu{k}.1"] = f"{theirs}.{block}.norm{k}"
            whole |= {f"{ours}.{block}.downsample.{k}": f"{theirs}.{block}.downsample.{k}" for k in (0, 1)}
    renamed = {}
    for name, tensor in state.items():
        module, leaf = name.rsplit(".", 1)
        renamed[f"module.{whole[module]}.{leaf}"] = tensor
        if "downsample.1" in whole[module]:  # RAFT registers the shortcut's norm twice
            renamed[f"module.{whole[module].replace('downsample.1', 'norm3')}.{leaf}"] = tensor
    return renamed


def test_raft_names_there_and_back_are_bit_equal(state) -> None:
    back = from_raft_names(raft_names(state))
    assert set(back) == set(state)
    assert all(torch.equal(back[name], state[name]) for name in state)


def test_both_weight_formats_give_the_same_network(state, weights, tmp_path, parity) -> None:
    old = {k: v for k, v in raft_names(state).items() if not k.endswith("num_batches_tracked")}
    torch.save(old, tmp_path / "raft-things.pth")
    a, b = Raft(weights).net.state_dict(), Raft(tmp_path / "raft-things.pth").net.state_dict()
    names = [name for name in state if not name.endswith("num_batches_tracked")]
    assert all(torch.equal(a[name], b[name]) for name in names)
    flat = [torch.cat([net[name].flatten() for name in names]) for net in (a, b)]
    parity("RAFT's weights: VBench's file, torchvision's", *flat, 0)


def test_raft_equals_torchvisions_own_forward(state, weights, parity, monkeypatch) -> None:
    monkeypatch.setattr(raft_module, "ITERATIONS", 2)
    video = np.random.default_rng(0).integers(0, 256, (3, 132, 130, 3), dtype=np.uint8)
    pairs = list(Raft(weights).pairs(video))
    left, right, top, bottom = padding(132, 130)
    assert (left, right, top, bottom) == (3, 3, 2, 2)
    x = torch.from_numpy(np.pad(video, ((0, 0), (top, bottom), (left, right), (0, 0)), mode="edge"))
    x = x.permute(0, 3, 1, 2) / 127.5 - 1
    net = raft_large(weights=None)
    net.load_state_dict(state)
    with torch.no_grad():
        expected = net.eval()(x[:-1], x[1:], num_flow_updates=2)[-1].permute(0, 2, 3, 1).numpy()
    scale = abs(expected).max()
    assert scale > 0
    padded = [pair.padded for pair in pairs]
    parity("RAFT's flow, of its largest value: torchvision's own forward", padded, expected, 1e-5, scale)
    for pair in pairs:
        np.testing.assert_array_equal(pair.flow, pair.padded[2:134, 3:133])


def test_raft_on_small_frames_is_raft_on_upscaled_ones(weights, monkeypatch) -> None:
    monkeypatch.setattr(raft_module, "ITERATIONS", 1)
    video = np.random.default_rng(0).integers(0, 256, (2, 64, 64, 3), dtype=np.uint8)
    raft = Raft(weights)
    small = next(iter(raft.pairs(video)))
    large = next(iter(raft.pairs(np.stack([estimators.upscale(frame, 2) for frame in video]))))
    np.testing.assert_array_equal(small.flow * 2, large.flow)
    assert "upscaled x2" in raft.label(64, 64)
    assert "upscaled" not in raft.label(128, 256)
    assert "C_T_V1" not in raft.label(64, 64)


def test_pairs_of_both_strides_are_those_of_each(weights, monkeypatch) -> None:
    monkeypatch.setattr(raft_module, "ITERATIONS", 1)
    video = np.random.default_rng(0).integers(0, 256, (4, 64, 64, 3), dtype=np.uint8)
    raft = Raft(weights)
    separate = {1: list(raft.pairs(video)), 2: list(raft.pairs(video[::2]))}
    together = list(raft.pairs(video, 2))
    assert [pair.stride for pair in together] == [1, 2, 1, 1]
    monkeypatch.setattr(raft_module, "BATCH_BYTES", 1)  # a pair at a time
    for which in together, list(raft.pairs(video, 2)):
        for stride, expected in separate.items():
            pairs = [pair for pair in which if pair.stride == stride]
            for a, b in zip(pairs, expected, strict=True):
                np.testing.assert_allclose(a.padded, b.padded, atol=1e-5 * abs(b.padded).max())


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
    np.testing.assert_array_equal(on_gpu, on_cpu)


def test_rafts_input_is_rounded_as_in_its_own_code() -> None:
    levels = torch.arange(256, dtype=torch.uint8).reshape(1, 16, 16, 1).expand(-1, -1, -1, 3)
    assert torch.equal(raft_module.prepared(levels), 2 * (levels.permute(0, 3, 1, 2).float() / 255.0) - 1.0)


def test_cudnn_gets_no_batch_beyond_its_limit_and_the_flow_is_the_same(random_weights, monkeypatch) -> None:
    network, by_cudnn, grid_sample = Raft(random_weights("raft")), [], torch.nn.functional.grid_sample
    frames = np.random.default_rng(0).integers(0, 256, (3, 128, 128, 3), np.uint8)

    def noting(x, *arguments, **options):
        by_cudnn.append(len(x) * torch.backends.cudnn.enabled)
        return grid_sample(x, *arguments, **options)

    monkeypatch.setattr(torch.nn.functional, "grid_sample", noting)
    monkeypatch.setattr(raft_module, "ITERATIONS", 1)
    expected = [pair.flow for pair in network.pairs(frames)]
    assert set(by_cudnn) == {2 * 16 * 16}
    for limit in 2 * 16 * 16, 100:  # at 100, a single pair is too large
        by_cudnn.clear()
        monkeypatch.setattr(raft_module, "CUDNN_BATCH", limit)
        assert np.array_equal([pair.flow for pair in network.pairs(frames)], expected)
        assert set(by_cudnn) == {0}
    assert torch.backends.cudnn.enabled
