"""The paper's four metrics, from pixels in files to stored values, against torchvision, VBench, lpips and transformers.

Each reference decodes and preprocesses the files itself. The weights are random. Prompts have different numbers of
samples, so that a mean over samples differs from the mean over prompts.
"""

import json
from fractions import Fraction
from functools import cache, partial
from itertools import combinations
from pathlib import Path
from types import SimpleNamespace

import cv2
import lpips
import numpy as np
import pandas as pd
import pytest
import timm
import torch
import torchvision
import transformers
from torchvision.models.optical_flow import Raft_Large_Weights, raft_large

import pdmd
from pdmd.benchmark.api import free_networks
from pdmd.benchmark.features import dino, raft
from pdmd.benchmark.features.vbench import VBench
from pdmd.benchmark.metrics.dynamic_degree import Dynamic
from pdmd.benchmark.scoring.single_metric import dynamic_verdict
from tests.support.exact_clips import write_exact
from tests.support.versions import skip_before, skip_without

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")  # VBench and lpips call torch in old ways


@pytest.fixture(autouse=True, scope="module")
def less_overhead():
    """Reading RAFT's file again and drawing the HTML pages would take longer than the measuring."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(raft, "load_weights", cache(raft.load_weights))
        patch.setattr("pdmd.benchmark.report.page", lambda *_, **__: "")
        yield
    free_networks()


@pytest.fixture(autouse=True)
def isolated(tmp_path, monkeypatch):
    """Some networks are shortened here, so no other test may find their scores."""
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        yield


@pytest.fixture
def media(tmp_path) -> Path:
    (tmp_path / "media").mkdir()
    return tmp_path / "media"


@pytest.fixture
def bench(cli, media, tmp_path):
    """A function that runs `pdmd bench` on `media`, and returns the result's folder."""

    def run(*options: str) -> Path:
        assert cli("bench", "--media", media, "--out=out", "--quiet", *options) == 0
        return tmp_path / "out" / media.name

    return run


def texture(seed: int, height: int, width: int) -> np.ndarray:
    """Tinted blobs with fine grain, which shows any change in resizing: uint8 (H, W, 3)."""
    rng = np.random.default_rng(seed)
    blobs = cv2.resize(rng.normal(0, 50, (6, 7, 3)), (width, height), interpolation=cv2.INTER_CUBIC)
    grain = rng.normal(0, rng.uniform(20, 60), blobs.shape)
    return (rng.uniform(80, 170, 3) + blobs + grain).clip(0, 255).astype(np.uint8)


def pan(seed: int, frames: int, height: int, width: int) -> np.ndarray:
    """A texture that accelerates, so that no two pairs of frames have the same motion."""
    picture = texture(seed, height, width)
    return np.stack([np.roll(picture, (i, 2 * i * i), axis=(0, 1)) for i in range(frames)])


def decode(file: Path) -> np.ndarray:
    """The RGB frames of a clip or an image, by OpenCV."""
    if file.suffix == ".png":
        return np.stack([cv2.imread(str(file))[..., ::-1]])
    video = cv2.VideoCapture(str(file))
    return np.stack([video.read()[1][..., ::-1] for _ in range(int(video.get(cv2.CAP_PROP_FRAME_COUNT)))])


def stored_metric(result: Path, name: str) -> dict:
    metrics = json.loads((result / "result.json").read_text(encoding="utf-8"))["metrics"]
    return next(metric for metric in metrics if metric["name"] == name)


def stored_row(result: Path, file: Path) -> pd.Series:
    items = pd.read_csv(result / "items.csv", converters={"pair_scores": str})
    return items[items["file"].str.endswith(file.name)].squeeze()


def prompt_means(values: dict[Path, float]) -> pd.Series:
    return pd.Series(values).groupby(lambda file: file.name.partition("_")[0]).mean()


# Optical flow


@torch.no_grad()
def torchvision_flow(net: torch.nn.Module, file: Path, factor: int, padding: tuple[int, int, int, int]) -> np.ndarray:
    """The flow (pairs, H, W, 2), in the file's pixels. `padding` is left, right, top and bottom."""
    frames = [cv2.resize(frame, None, fx=factor, fy=factor, interpolation=cv2.INTER_CUBIC) for frame in decode(file)]
    x = torch.from_numpy(np.stack(frames)).permute(0, 3, 1, 2)
    x = torch.nn.functional.pad(x, padding, mode="replicate")
    flow = net(*Raft_Large_Weights.C_T_V1.transforms()(x[:-1], x[1:]), num_flow_updates=2)[-1]
    inner = torch.nn.functional.pad(flow, [-side for side in padding])
    return inner.permute(0, 2, 3, 1).numpy() / factor


def test_optical_flow_is_torchvisions(bench, media, random_weights, monkeypatch) -> None:
    """Frames are enlarged to 129 x 141, and padded unevenly. At 16 fps, RAFT also gets a pair that must not count."""
    monkeypatch.setattr(raft, "ITERATIONS", 2)  # the next test has all 20
    weights, net = random_weights("raft"), raft_large().eval()
    net.load_state_dict(torch.load(weights))
    file = write_exact(media / "m000_seed0.mp4", pan(0, 3, 43, 47), 16)
    flow = torchvision_flow(net, file, factor=3, padding=(1, 2, 3, 4))
    expected = pytest.approx(np.linalg.norm(flow, axis=-1).mean(), rel=1e-5)

    result = bench("--suite=motion", f"--weights=raft={weights}")
    assert stored_row(result, file)["optical_flow"] == expected
    assert stored_metric(result, "optical_flow")["value"] == expected
    assert pdmd.optical_flow(file, weights=weights) == expected
    (pair,) = raft.Raft(weights).pairs(decode(file)[:2])  # other metrics also use the vectors' directions
    np.testing.assert_allclose(pair.flow, flow[0], atol=1e-5 * abs(flow).max())


# Dynamic degree


@pytest.fixture(scope="module")
def vbench(tmp_path_factory):
    """VBench's own class, which keeps the `scores` of its last clip. `args.model` is its file of weights."""
    module = pytest.importorskip("vbench.dynamic_degree")

    class Recording(module.DynamicDegree):
        def check_move(self, score_list):
            self.scores = score_list
            return super().check_move(score_list)

    file = tmp_path_factory.mktemp("vbench") / "raft-things.pth"
    options = module.edict(model=file, small=False, mixed_precision=False, alternate_corr=False)
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        state = module.RAFT(options).state_dict()
        for name, tensor in state.items():
            if "norm" in name and tensor.is_floating_point():  # or all norms would be interchangeable
                tensor.add_(0.2 * torch.rand_like(tensor))
        state["update_block.encoder.convc1.weight"] *= 10  # or the flow would hardly depend on the second frame
        state["update_block.flow_head.conv2.weight"] *= 0.25
        torch.save({f"module.{name}": state[name] for name in state if "num_batches" not in name}, file)  # as old files
        return Recording(options, "cpu")


def stored_scores(result: Path, file: Path) -> list[float]:
    return [float(score) for score in stored_row(result, file)["pair_scores"].split()]


def test_a_pair_scores_as_in_vbench_with_its_whole_network(bench, media, vbench) -> None:
    file = write_exact(media / "m000_seed0.mp4", pan(1, 2, 131, 128), 8)
    vbench.infer(str(file))
    result = bench("--suite=motion", f"--weights=raft={vbench.args.model}")
    assert stored_scores(result, file) == pytest.approx(vbench.scores, rel=1e-5)


SHORT_SIDE = 131
#: Changes of brightness whose `cheap_flow` scores half a percent below and above VBench's threshold.
BELOW, ABOVE = 100, 101


def cheap_flow(first: torch.Tensor, second: torch.Tensor) -> torch.Tensor:
    """Stands in for RAFT's layers, on frames (n, 3, H, W) from 0 to 255: the change of red and green is the flow. A
    trace of the first frame tells a pair from its reverse."""
    pixels_per_level = 6 * SHORT_SIDE / 256 / (100.5 * 2**0.5)
    return pixels_per_level * (second - 0.999 * first)[:, :2]


def blinking(seed: int, changes: list[int], size: tuple[int, int], interval: int, tail: int) -> np.ndarray:
    """A clip whose top rows change by these grey levels from one kept frame to the next. Unrelated frames lie between
    the kept frames, and `tail` more at the end."""
    frames = pan(seed, len(changes) * interval + 1 + tail, *size) // 4
    levels = [40]
    for change in changes:
        levels.append(levels[-1] + (change if len(levels) % 2 else -change))
    for frame, level in zip(frames[::interval], levels, strict=True):
        frame[:12] = frames[0, 12:24] + level
    return frames


#: The changes of each clip. Of 6, 10, 3 and 2 kept frames, VBench needs 2, 2, 1 and 0 pairs above its threshold.
CHANGES = {
    "m000_seed0": [BELOW, BELOW, BELOW, ABOVE, ABOVE],
    "m000_seed1": [ABOVE, BELOW, BELOW, 70, BELOW],
    "m000_seed2": [ABOVE, 80, 70, BELOW, BELOW, 90, 90, BELOW, ABOVE],
    "m001_seed0": [BELOW, BELOW],
    "m002_seed0": [20],
}


@pytest.mark.parametrize(
    ("fps", "interval", "size", "clips"),
    [(3, 1, (SHORT_SIDE, 150), 5), (20, 2, (141, SHORT_SIDE), 2), (Fraction(30000, 1001), 4, (SHORT_SIDE, 137), 1)],
    ids=["3 fps", "20 fps", "29.97 fps"],
)
def test_frames_thresholds_and_means_are_vbenchs(fps, interval, size, clips, bench, media, vbench, monkeypatch) -> None:
    """Whole clips would take RAFT minutes, so both sides get `cheap_flow`. Everything around the layers still runs."""
    monkeypatch.setattr(vbench, "model", lambda first, second, **_: (None, cheap_flow(first, second)))
    monkeypatch.setattr("torchvision.models.optical_flow.raft.FeatureEncoder.forward", lambda _, x: 127.5 * (x + 1))
    monkeypatch.setattr(raft.Raft, "flow", lambda _, first, second, context: cheap_flow(first, second))
    monkeypatch.setattr(raft, "BATCH_BYTES", 45_000_000)  # three pairs, so frames outlive their batch
    for seed, name in enumerate(list(CHANGES)[:clips]):
        write_exact(media / f"{name}.mp4", blinking(seed, CHANGES[name], size, interval, (seed + 1) % interval), fps)
    weights = vbench.args.model
    result, network = bench("--suite=motion", f"--weights=raft={weights}"), raft.Raft(weights)

    verdicts, flows = {}, {}
    for file in sorted(media.glob("*.mp4")):
        frames, row = decode(file), stored_row(result, file)
        verdicts[file] = vbench.infer(str(file))
        assert row["dynamic_degree"] == verdicts[file]
        assert stored_scores(result, file) == pytest.approx(vbench.scores, rel=1e-5)
        assert pdmd.dynamic_degree(file, weights=weights) is verdicts[file]
        assert pdmd.dynamic_degree(frames, float(fps), weights=weights) is verdicts[file]
        alone = dynamic_verdict(frames, fps, network)  # what `pdmd.dynamic_degree` decides by
        assert alone.scores == pytest.approx(vbench.scores, rel=1e-5)
        assert (alone.threshold, alone.needed) == (vbench.params["thres"], vbench.params["count_num"])

        x = torch.from_numpy(frames).permute(0, 3, 1, 2).float()
        flows[file] = torch.hypot(*cheap_flow(x[:-1], x[1:]).unbind(1)).mean().item()
        assert row["optical_flow"] == pytest.approx(flows[file], rel=1e-5)
        assert pdmd.optical_flow(frames, weights=weights) == pytest.approx(flows[file], rel=1e-5)

    assert list(verdicts.values()) == [True, False, True, False, True][:clips]
    assert stored_metric(result, "dynamic_degree")["value"] == pytest.approx(prompt_means(verdicts).mean())
    flow, means = stored_metric(result, "optical_flow"), prompt_means(flows)
    assert flow["value"] == pytest.approx(means.mean(), rel=1e-5)
    assert flow["details"]["median"] == pytest.approx(means.median(), rel=1e-5)
    assert flow["details"]["per_short_side"] == pytest.approx(means.mean() / SHORT_SIDE, rel=1e-5)
    assert flow["direction"] == stored_metric(result, "dynamic_degree")["direction"] == "higher"


def test_the_option_vbench_reports_what_vbench_found_in_each_clip(media, vbench, monkeypatch) -> None:
    monkeypatch.setattr(type(vbench.model), "forward", lambda _, *pair, **__: (None, cheap_flow(*pair)))
    wrapper = VBench(vbench.args.model)
    for frames in 3, 2:
        file = write_exact(media / f"{frames}.mp4", pan(frames, frames, 128, 136), 8)
        verdict, limits = vbench.infer(str(file)), vbench.params
        expected = Dynamic(verdict, tuple(vbench.scores), limits["thres"], frames, limits["count_num"])
        assert wrapper.dynamic(file) == expected


def test_a_single_kept_frame_is_static_as_in_vbench(media, vbench) -> None:
    file = write_exact(media / "short.mp4", pan(0, 3, 128, 128), 24)
    assert pdmd.dynamic_degree(file, weights=vbench.args.model) is vbench.infer(str(file)) is False


# LPIPS and DINOv3 similarity


def lpips_package(net: str, trunk: str, weights: Path) -> lpips.LPIPS:
    """The package's network around torchvision's `trunk`, whose large classifier is never built."""
    with torch.device("meta"):
        model = torchvision.models.get_model(trunk)
    model.load_state_dict(torch.load(weights), strict=False, assign=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(lpips.pretrained_networks, "tv", SimpleNamespace(**{trunk: lambda **_: model}))
        patch.setenv("TORCH_FORCE_NO_WEIGHTS_ONLY_LOAD", "1")  # torch 2.16 opens the package's old files only so
        return lpips.LPIPS(net=net, verbose=False).requires_grad_(False)


def mean_distance(net: lpips.LPIPS, images: list[np.ndarray]) -> float:
    firsts, seconds = zip(*combinations(map(lpips.im2tensor, images), 2), strict=True)
    return net(torch.cat(firsts), torch.cat(seconds)).mean().item()


@pytest.fixture
def dinov3(tmp_path, monkeypatch) -> torch.nn.Module:
    """transformers' ViT-S with two of its twelve blocks, saved in the folder `dinov3`."""
    skip_without("dinov3")
    skip_before("transformers", "4.56")  # the first with DINOv3
    monkeypatch.setitem(dino.SIZES, (384, 2), dino.SIZES[384, 12])
    monkeypatch.setattr(timm, "create_model", partial(timm.create_model, depth=2))
    config = transformers.DINOv3ViTConfig(num_register_tokens=4, num_hidden_layers=2)
    net = transformers.DINOv3ViTModel(config).eval().requires_grad_(False)
    for tensor in net.parameters():  # biases and scales begin as constants, and attention as nearly uniform
        tensor.add_(0.06 * torch.randn_like(tensor))
    net.save_pretrained(tmp_path / "dinov3")
    return net


def mean_cosine(net: torch.nn.Module, images: list[np.ndarray]) -> float:
    processor = getattr(transformers, "DINOv3ViTImageProcessor", None) or transformers.DINOv3ViTImageProcessorFast
    tokens = net(**processor(size={"height": 256, "width": 256})(images, return_tensors="pt")).pooler_output
    return np.mean([torch.cosine_similarity(*pair, dim=0).item() for pair in combinations(tokens, 2)])


IMAGE_SIZE = 45, 347  # DINOv3 has to enlarge one side and shrink the other


def write_image(stem: Path, seed: int) -> Path:
    cv2.imwrite(f"{stem}.png", texture(seed, *IMAGE_SIZE))
    return stem.with_suffix(".png")


def write_clip(stem: Path, seed: int) -> Path:
    """Four or five unrelated frames. The third is the middle frame of either."""
    frames = np.stack([texture(10 * seed + i, 301, 39) for i in range(4 + seed % 2)])
    return write_exact(stem.with_suffix(".mp4"), frames, 12)


@pytest.mark.parametrize(
    ("write", "options", "middle", "seeds"),
    [
        pytest.param(write_image, [], 0, {"d00": [1, 2], "d01": range(3, 12), "d02": [12, 13]}, id="images"),
        pytest.param(write_clip, ["--clips"], 2, {"d00": [1, 2, 3]}, id="clips"),
    ],
)
def test_diversity_is_that_of_lpips_and_transformers(
    write, options, middle, seeds, bench, media, dinov3, random_weights, tmp_path
) -> None:
    """Nine images are more than the suite's seeds, and more than a batch of DINOv3."""
    if write is write_image:  # a safety checker's black image does not count
        cv2.imwrite(str(media / "d00_seed0.png"), np.zeros((*IMAGE_SIZE, 3), np.uint8))
    files, images = {}, {}
    for prompt in seeds:
        files[prompt] = [write(media / f"{prompt}_seed{seed}", seed) for seed in seeds[prompt]]
        images[prompt] = [decode(file)[middle] for file in files[prompt]]
    alexnet, vit = random_weights("alexnet"), tmp_path / "dinov3"
    result = bench("--suite=diversity", *options, f"--weights=lpips_trunk={alexnet}", f"--weights=dinov3={vit}")
    stored = pd.read_csv(result / "prompts.csv", index_col="id")

    # pdmd rounds DINOv3's resized image to bytes, and transformers does not.
    for name, direction, weights, reference, tolerance in (
        ("lpips", "higher", alexnet, partial(mean_distance, lpips_package("alex", "alexnet", alexnet)), 1e-6),
        ("dinov3_similarity", "lower", vit, partial(mean_cosine, dinov3), 1e-3),
    ):
        expected = {prompt: reference(images[prompt]) for prompt in seeds}
        assert stored[name].to_dict() == pytest.approx(expected, abs=tolerance)
        metric = stored_metric(result, name)
        assert metric["value"] == pytest.approx(np.mean(list(expected.values())), abs=tolerance)
        assert (metric["n"], metric["direction"]) == (len(seeds), direction)
        first, *others = files["d00"]
        samples = [decode(first), *others]  # in memory, and in files
        assert getattr(pdmd, name)(samples, weights=weights) == pytest.approx(expected["d00"], abs=tolerance)


def test_lpips_on_vgg_is_the_packages(random_weights) -> None:
    weights, images = random_weights("vgg16"), [texture(seed, 32, 35) for seed in range(2)]
    expected = mean_distance(lpips_package("vgg", "vgg16", weights), images)
    assert pdmd.lpips(images, weights=weights) == pytest.approx(expected, abs=1e-6)
