"""LPIPS with published weights: torchvision's trained VGG-16, as timm publishes it. `nox -s thorough` downloads it."""

import json
from itertools import combinations
from pathlib import Path
from types import SimpleNamespace

import cv2
import lpips
import numpy as np
import pandas as pd
import pytest
import torch
import torchvision
from huggingface_hub import constants, try_to_load_from_cache
from safetensors import safe_open

import pdmd
from pdmd.benchmark.api import free_networks
from pdmd.media import read_video, write_png

REPOSITORY = "timm/vgg16.tv_in1k"
# When this module is read, the cache is still the user's.
HUB_CACHE, FILE = constants.HF_HUB_CACHE, try_to_load_from_cache(REPOSITORY, "model.safetensors")
FILM = Path(__file__).parents[3] / "examples" / "base"
CLIPS = {"d00": "a_rabbit_holds_a_squirrel", "d01": "a_purple_bird_sings_on_a_branch"}
SEEDS, WIDTH, HEIGHT = 3, 96, 64

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(not isinstance(FILE, str), reason=f"{REPOSITORY} is not in the cache"),
    pytest.mark.filterwarnings("ignore::UserWarning"),  # lpips calls torchvision in an old way
]


@pytest.fixture(scope="module")
def reference() -> lpips.LPIPS:
    """The package's own network, around torchvision's VGG-16 with the published convolutions."""
    with torch.device("meta"):
        vgg = torchvision.models.vgg16()
    with safe_open(FILE, "pt") as published:
        convolutions = {name: published.get_tensor(f"features.{name}") for name in vgg.features.state_dict()}
    vgg.features.load_state_dict(convolutions, assign=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(lpips.pretrained_networks, "tv", SimpleNamespace(vgg16=lambda **_: vgg))
        patch.setenv("TORCH_FORCE_NO_WEIGHTS_ONLY_LOAD", "1")  # torch 2.16 opens the package's old files only so
        return lpips.LPIPS(net="vgg", verbose=False).requires_grad_(False)


def stills(clip: str) -> list[np.ndarray]:
    """Return the first, the middle and the last frame of a film clip, uint8 (HEIGHT, WIDTH, 3) each."""
    frames = read_video(FILM / f"{clip}.mp4").frames
    chosen = np.linspace(0, len(frames) - 1, SEEDS).astype(int)
    return [cv2.resize(frame, (WIDTH, HEIGHT), interpolation=cv2.INTER_AREA) for frame in frames[chosen]]


def mean_distance(reference: lpips.LPIPS, images: list[np.ndarray]) -> float:
    tensors = [lpips.im2tensor(image) for image in images]
    return float(np.mean([reference(first, second).item() for first, second in combinations(tensors, 2)]))


def test_the_diversity_suite_has_the_values_of_the_lpips_package(reference, cli, tmp_path, monkeypatch) -> None:
    """The repository's name is found in the cache, without --fetch."""
    monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "hub"))  # with no other network of the user's
    (tmp_path / "hub").mkdir()
    folder = f"models--{REPOSITORY.replace('/', '--')}"
    (tmp_path / "hub" / folder).symlink_to(Path(HUB_CACHE, folder))
    expected = {}
    for prompt, clip in CLIPS.items():
        images = stills(clip)
        expected[prompt] = mean_distance(reference, images)
        for seed, image in enumerate(images):
            write_png(tmp_path / "stills" / f"{prompt}_seed{seed}.png", image)

    assert cli("bench", "--suite=diversity", "--media=stills", f"--weights=lpips_trunk={REPOSITORY}", "--out=out") == 0

    measured = pd.read_csv(tmp_path / "out/stills/prompts.csv", index_col="id")["lpips"]
    assert measured.to_dict() == pytest.approx(expected, abs=1e-5)
    assert min(expected.values()) > 0.01  # or the tolerance would mean little
    result = json.loads((tmp_path / "out/stills/result.json").read_text(encoding="utf-8"))
    (metric,) = [metric for metric in result["metrics"] if metric["name"] == "lpips"]
    assert metric["value"] == pytest.approx(np.mean(list(expected.values())), abs=1e-5)
    assert "VGG-16 (ImageNet)" in metric["estimator"]


def test_the_file_and_its_folder_are_accepted(reference) -> None:
    images = stills(CLIPS["d00"])
    expected = mean_distance(reference, images)
    for weights in Path(FILE), Path(FILE).parent:
        assert pdmd.lpips(images, weights=weights) == pytest.approx(expected, abs=1e-5)
    free_networks()
