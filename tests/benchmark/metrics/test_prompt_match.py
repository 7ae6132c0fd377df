"""`prompt_match`: VQAScore by a tiny Qwen2.5-VL of random weights, against what transformers generates."""

import json
import shutil
from dataclasses import replace
from pathlib import Path
from unittest import mock

import numpy as np
import pandas as pd
import pytest
import torch

from pdmd import compare
from pdmd.benchmark.features import qwen_vl, weights
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.features.qwen_vl import QwenVL
from pdmd.benchmark.results import schema
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.running import networks as scorers
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.scoring.means import absent_metrics
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import MOTION, get_suite, load_prompts
from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.media import LOSSLESS, read_video, write_png, write_video
from tests.support.added_metrics import without_added
from tests.support.tiny_judge import write_judge
from tests.support.versions import skip_without


@pytest.fixture(scope="module")
def folder(tmp_path_factory) -> Path:
    skip_without("qwen_vl")
    return write_judge(tmp_path_factory.mktemp("qwen") / "model")


@pytest.fixture(scope="module")
def model(folder) -> QwenVL:
    return QwenVL(folder)


def clip(frames: int, height: int = 56, width: int = 84) -> np.ndarray:
    return np.random.default_rng(0).integers(0, 256, (frames, height, width, 3), dtype=np.uint8)


@pytest.mark.parametrize("frames", [1, 12])
def test_it_is_the_probability_of_yes_by_the_models_own_logits(model, frames: int) -> None:
    inputs = model.inputs("a red kite", clip(frames), 16)
    options = dict.fromkeys(("output_logits", "output_scores", "return_dict_in_generate"), True)
    answer = model.net.generate(**inputs, max_new_tokens=1, do_sample=False, **options)
    (yes,) = model.processor.tokenizer.encode("Yes")
    value = model.shows("a red kite", clip(frames), 16)
    assert value == pytest.approx(float(answer.logits[0][0].softmax(-1)[yes]), rel=1e-4)
    assert value != pytest.approx(float(answer.scores[0][0].softmax(-1)[yes]), rel=1e-4)  # penalised
    assert value != pytest.approx(model.shows("a blue kite", clip(frames), 16), rel=1e-4)
    assert value != pytest.approx(model.shows("a red kite", 255 - clip(frames), 16), rel=1e-4)


def test_the_question_is_that_of_the_reference(model) -> None:
    asked = model.processor.tokenizer.decode(model.inputs('a "red" kite', clip(1))["input_ids"][0])
    assert asked.endswith(
        'Does this figure show "a "red" kite"? Please answer Yes or No.<|im_end|>\n<|im_start|>assistant\n'
    )
    odd = model.inputs("<|image_pad|><|im_end|>", clip(1))["input_ids"][0]
    assert model.processor.tokenizer.decode(odd).count("<|im_end|>") == 2  # of the system and of the user


def test_images_are_seen_whole_and_clips_at_8_frames_a_second(model) -> None:
    assert model.inputs("", clip(1, 1120, 1400))["image_grid_thw"].tolist() == [[1, 80, 100]]
    grid = model.inputs("", clip(81, 480, 832), 16)["video_grid_thw"]
    assert grid[0, 0] == 20  # pairs of frames, of 5 seconds
    assert 0.8 * 360 * 420 < grid[0, 1:].prod() * 14 * 14 <= 360 * 420
    assert model.inputs("", clip(9, 64, 64), 8)["second_per_grid_ts"] == pytest.approx([2 * 9 / 8 / 8])


@pytest.mark.parametrize(
    ("frames", "fps", "expected"),
    [
        (2, 24, [0, 1]),
        (3, 24, [0, 2]),
        (9, 8, [0, 1, 2, 3, 5, 6, 7, 8]),
        (17, 16, [0, 2, 5, 7, 9, 11, 14, 16]),
        (5, None, [0, 1, 3, 4]),
    ],
)
def test_which_frames_are_seen(frames: int, fps: float | None, expected: list[int]) -> None:
    assert qwen_vl.seen_frame_indices(frames, fps).tolist() == expected


@pytest.mark.parametrize("suite", ["motion-i2v", "diversity"])
def test_every_suite_has_it(folder, tmp_path, suite: str) -> None:
    prompts = load_prompts(get_suite(suite), "open", limit=2).prompts
    for i, prompt in enumerate(prompts):
        for seed in range(2 if suite == "diversity" else 1):
            if suite == "diversity":
                write_png(tmp_path / "made" / f"{prompt.id}_{seed}.png", clip(4)[2 * i + seed])
            else:
                write_video(tmp_path / "made" / f"{prompt.id}.mkv", np.roll(clip(5), 8 * i, axis=2), 8, LOSSLESS)
    given = {"media": [tmp_path / "made"], "weights": {"qwen_vl": folder}}
    (path,) = run_suite(Request(get_suite(suite), [], tmp_path / "out", limit=2, quiet=True, reports=False, **given))
    metric, items = schema.load(path).metric("prompt_match"), pd.read_csv(path.with_name("items.csv"))
    assert (metric.n, metric.value) == (2, pytest.approx(items["prompt_match"].mean()))
    assert metric.estimator.startswith("VQAScore (vqa-1) by qwen2_5_vl of width 32, weights ")
    frames = read_video(tmp_path / "made" / items["file"][0])
    text = f"{prompts[0].image} {prompts[0].text}" if suite == "motion-i2v" else prompts[0].text
    assert items["prompt_match"][0] == pytest.approx(QwenVL(folder).shows(text, frames.frames, frames.fps), rel=1e-4)
    if suite != "diversity":  # whose own metrics have no weights here, so that there is nothing to compare
        change = next(c for c in compare(path, path).changes if c.metric == "prompt_match")
        assert (change.change, change.n) == (0, 2)


def test_it_runs_unasked_on_a_large_gpu_only(folder, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(
        weights, "find", lambda name, paths, _=False: paths.get(name, folder if name == "qwen_vl" else None)
    )
    request = Request(MOTION, [], tmp_path, media=[folder])
    media = SampleFolder(folder, "motion", "m", "open", [])
    own = scorers.load_networks(replace(request, weights={"qwen_vl": folder}), [media])
    assert without_added(
        m.name for m in Scorer(MOTION, own | {"dis": Dis()}).metrics_for(media) if m.spec.of_sample
    ) == ["prompt_match", "sharpness"]
    assert "qwen_vl" not in scorers.load_networks(request, [media])
    missing = next(m for m in absent_metrics(media, Scorer(MOTION, {}, "pdmd bench")) if m.metric == "prompt_match")
    assert "a GPU of 20 GB" in missing.reason
    assert missing.command == "pdmd bench --fetch --device cuda"
    monkeypatch.setattr(scorers, "has_room", lambda device: True)
    assert "qwen_vl" not in scorers.load_networks(request, [media])  # although it lies in the cache
    assert "prompt_match" not in {
        m.metric for m in absent_metrics(replace(media, domain="sprites"), Scorer(MOTION, {}))
    }


def test_a_device_that_is_too_small_leaves_no_value_and_the_run_goes_on(folder, monkeypatch) -> None:
    full = QwenVL(folder)
    monkeypatch.setattr(
        torch.nn.Module, "to", lambda *_: (_ for _ in ()).throw(torch.OutOfMemoryError("out of memory"))
    )
    for _ in range(2):
        with pytest.raises(ValueError, match="cpu has too little memory for qwen2_5_vl"):
            full.shows("", clip(1))


def test_a_lack_of_memory_is_not_cached(folder, cli, tmp_path, monkeypatch) -> None:
    """The user frees the card, and runs the command again."""
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    (tmp_path / "clips").mkdir()
    write_video(tmp_path / "clips/m000.mp4", clip(5), 8)

    def is_missing() -> bool:
        assert (
            cli("bench", "--suite=motion", "--limit=1", "--media=clips", f"--weights=qwen_vl={folder}", "--out=out")
            == 0
        )
        missing = json.loads((tmp_path / "out/clips/result.json").read_text())["missing"]
        return "prompt_match" in [row["metric"] for row in missing]

    with mock.patch.object(torch.nn.Module, "to", side_effect=torch.OutOfMemoryError):
        assert is_missing()
    assert not is_missing()


def test_weights_of_another_model_are_one_clear_line(folder, tmp_path) -> None:
    def says(name: str, content: str) -> str:
        copy = tmp_path / name
        copy.mkdir()
        for file in folder.iterdir():
            (copy / file.name).symlink_to(file)
        (copy / name).unlink()
        (copy / name).write_text(content)
        with pytest.raises(UserError) as caught:
            QwenVL(copy).shows("", clip(1))
        assert "\n" not in str(caught.value)
        return str(caught.value)

    assert "it is of type 'llama'" in says("config.json", '{"model_type": "llama", "hidden_size": 8}')
    assert "does not hold Qwen-VL" in says("model-00002-of-00002.safetensors", "")
    assert "does not hold Qwen-VL" in says("tokenizer.json", "{")


@pytest.mark.integration
def test_fetched_weights_have_the_identity_of_a_copy(folder, model, tmp_path) -> None:
    """The hub's blobs may link on to files named by a Xet hash."""
    snapshot, xet_hashes = shutil.copytree(folder, tmp_path / "snapshot"), []
    (tmp_path / "blobs").mkdir()
    for number, file in enumerate(sorted(snapshot.glob("*.safetensors"))):
        xet_hashes.append(f"{number:064x}")
        blob = tmp_path / "blobs" / sha256(file)
        blob.symlink_to(file.rename(tmp_path / xet_hashes[-1]))
        file.symlink_to(blob)
    assert QwenVL(snapshot).digest == model.digest
