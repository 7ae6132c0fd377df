"""`--dynamic-degree vbench` is VBench's own class. test_references.py compares pdmd's implementation with it."""

import sys
from pathlib import Path

import cv2
import numpy as np
import pandas as pd
import pytest
import torch
from typer.testing import CliRunner

from pdmd import media
from pdmd.benchmark.features import estimators
from pdmd.benchmark.features import raft as raft_module
from pdmd.benchmark.features.raft import Raft
from pdmd.benchmark.features.vbench import VBench
from pdmd.benchmark.metrics.dynamic_degree import Dynamic
from pdmd.benchmark.results import schema
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.samples.manifest import Sample
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.score import score
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.scoring.single_metric import dynamic_verdict
from pdmd.benchmark.suites import MOTION
from pdmd.cli import app
from pdmd.errors import UserError
from pdmd.io.libraries.requirements import INSTALL_VBENCH
from tests.support.added_metrics import without_added
from tests.support.exact_clips import write_exact

pytestmark = [pytest.mark.integration, pytest.mark.filterwarnings("ignore")]  # VBench calls PyTorch in old ways


@pytest.fixture(scope="module")
def checkpoint(tmp_path_factory) -> Path:
    """Random weights in the layout of raft-things.pth, made by VBench's own network. Louder correlations and a
    quieter flow head than its initialisation bring the scores near the threshold, textured clips over it."""
    pytest.importorskip("vbench", reason=f"VBench is not installed: {INSTALL_VBENCH}")
    from easydict import EasyDict
    from vbench.third_party.RAFT.core.raft import RAFT

    with torch.random.fork_rng():
        torch.manual_seed(0)
        state = RAFT(EasyDict(small=False, mixed_precision=False, alternate_corr=False)).state_dict()
    state["update_block.encoder.convc1.weight"] *= 10
    for name in ("weight", "bias"):
        state[f"update_block.flow_head.conv2.{name}"] *= 0.25
    path = tmp_path_factory.mktemp("vbench") / "raft-things.pth"
    torch.save({f"module.{name}": tensor for name, tensor in state.items()}, path)
    return path


@pytest.fixture(scope="module")
def oracle(checkpoint):
    """VBench's class as its own code makes it, on the file itself; keeps the scores of its last clip."""
    from easydict import EasyDict
    from vbench.dynamic_degree import DynamicDegree

    class Oracle(DynamicDegree):
        def check_move(self, score_list):
            self.scores = score_list
            return super().check_move(score_list)

    options = EasyDict(model=str(checkpoint), small=False, mixed_precision=False, alternate_corr=False)
    return Oracle(options, torch.device("cpu"))


@pytest.fixture(scope="module")
def raft(checkpoint) -> Raft:
    return Raft(checkpoint)


def textured(frames: int, height: int, width: int, speed: float, seed: int = 0) -> np.ndarray:
    """Coarse noise that pans to the left by `speed` pixels a frame."""
    rng = np.random.default_rng(seed)
    coarse = rng.integers(0, 256, (height // 6, width // 6 + 8, 3), dtype=np.uint8)
    wide = cv2.resize(coarse, (width + 100, height), interpolation=cv2.INTER_CUBIC)
    return np.stack([wide[:, int(i * speed) : int(i * speed) + width] for i in range(frames)])


def ours(raft: Raft, path: Path) -> Dynamic:
    """Dynamic degree as `pdmd.dynamic_degree` computes it, with the scores of all pairs."""
    video = media.read_video(path)
    return dynamic_verdict(video.frames, video.fps, raft)


def refine(patch: pytest.MonkeyPatch, net: torch.nn.Module, times: int) -> None:
    """VBench's network refines the flow this often instead of 20 times, to save time."""
    forward = net.forward
    patch.setattr(net, "forward", lambda *images, iters, **options: forward(*images, iters=times, **options))


def test_the_second_implementation_is_the_class_itself(checkpoint, oracle, raft, tmp_path) -> None:
    """On a file as the suites write it. Its codec is lossy, and VBench decodes it with a library of its own."""
    torch.save(raft.net.state_dict(), tmp_path / "torchvision.pth")
    state = torch.random.get_rng_state()
    second = VBench(tmp_path / "torchvision.pth")
    assert torch.equal(torch.random.get_rng_state(), state)
    path = tmp_path / "clip.mp4"
    media.write_video(path, textured(2, 128, 152, 3), 8)
    verdict, own = oracle.infer(str(path)), ours(raft, path)
    np.testing.assert_allclose(own.scores, oracle.scores, rtol=0, atol=1e-5)
    assert own.dynamic is verdict
    expected = Dynamic(verdict, tuple(oracle.scores), 3.0, 2, 0)
    assert second.dynamic(path.rename(tmp_path / "clip.mkv")) == expected
    assert "VBench 0." in second.label()
    assert "C_T_V1" not in second.label()
    with pytest.raises(ValueError, match="reads no frame"):
        second.dynamic(tmp_path / "torchvision.pth")


def test_the_suite_takes_vbenchs_verdict_beside_its_own_flow(checkpoint, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(raft_module, "ITERATIONS", 1)
    media.write_video(tmp_path / "clip.mp4", textured(3, 128, 128, 2), 8)
    media.write_video(tmp_path / "small.mp4", textured(2, 64, 64, 2), 8)
    second, samples = VBench(checkpoint), [Sample(name, "", 0, f"{name}.mp4") for name in ("clip", "small")]
    refine(monkeypatch, second.reference.model, 1)
    scorer = Scorer(MOTION, {"raft": Raft(checkpoint), "dynamic_degree": second})
    clip, small = score(SampleFolder(tmp_path, "motion", "m", "open", samples), scorer).items
    assert set(without_added(clip.values)) == {"optical_flow", "dynamic_degree", "steadiness", "sharpness"}
    assert clip.facts["pair_scores"] == second.dynamic(tmp_path / "clip.mp4").scores
    assert set(without_added(small.values)) == {"optical_flow", "sharpness"}
    assert "120 pixels" in small.problems["dynamic_degree"]


@pytest.mark.slow
def test_the_command_line_takes_vbenchs_verdict_and_the_result_names_it(checkpoint, tmp_path) -> None:
    media.write_video(tmp_path / "clips" / "a.mp4", textured(3, 128, 128, 2), 8)
    what = ["bench", "--suite", "motion", "--media", str(tmp_path / "clips"), "--out", str(tmp_path / "out"), "--quiet"]
    ran = CliRunner().invoke(app, [*what, "--dynamic-degree", "vbench", "--weights", f"raft={checkpoint}"])
    assert ran.exit_code == 0, ran.output
    saved = schema.load(tmp_path / "out" / "clips" / "result.json")
    assert saved.metric("dynamic_degree").estimator == VBench(checkpoint).label()
    assert saved.metric("optical_flow").estimator != saved.metric("dynamic_degree").estimator
    assert saved.provenance["dynamic_degree"]["name"] == "vbench.dynamic_degree.DynamicDegree"
    kept = pd.read_csv(tmp_path / "out" / "clips" / "items.csv")["pair_scores"][0].split()
    assert [float(score) for score in kept] == pytest.approx(
        VBench(checkpoint).dynamic(tmp_path / "clips" / "a.mp4").scores, rel=1e-5
    )


def test_a_bad_implementation_or_missing_weights_are_one_line(tmp_path, renderer) -> None:
    with pytest.raises(UserError, match="did you mean 'vbench'"):
        Request(MOTION, [], tmp_path, dynamic_degree="vbenc")
    with pytest.raises(UserError, match="leave out --flow dis-1"):
        Request(MOTION, [], tmp_path, dynamic_degree="vbench", flow="dis-1")
    with pytest.raises(UserError, match="cannot fetch the RAFT-large weights"):
        run_suite(Request(MOTION, [renderer], tmp_path, dynamic_degree="vbench"))


def test_small_sides(checkpoint, tmp_path, monkeypatch) -> None:
    """At 120 pixels VBench's scores are NaN, which it reads as static, or as dynamic with two frames; for us it is an
    error, and our own estimator upscales the frames instead. At 121 VBench scores, but without upscaling."""
    second = VBench(checkpoint)
    refine(monkeypatch, second.reference.model, 1)
    path = write_exact(tmp_path / "120.mp4", textured(2, 120, 128, 2), 8)
    with pytest.raises(ValueError, match="120 pixels"):
        second.dynamic(path)
    assert np.isnan(second.reference.scores).all()
    assert second.reference.check_move(second.reference.scores)
    path = write_exact(tmp_path / "121.mp4", textured(2, 121, 121, 2), 8)
    assert np.isfinite(second.dynamic(path).scores).all()
    assert estimators.upscale_factor(121, 121) == 2


def test_the_command_installs_the_tested_versions() -> None:
    tested = (Path(__file__).parents[3] / "constraints.txt").read_text().split()
    pins = [word for word in INSTALL_VBENCH.split() if "==" in word]
    assert len(pins) == 3
    assert set(pins) <= set(tested)


def test_without_vbench_the_error_is_one_line_with_the_command(tmp_path, monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "vbench.dynamic_degree", None)
    with pytest.raises(UserError) as caught:
        VBench(tmp_path / "absent.pth")
    assert INSTALL_VBENCH in str(caught.value)
    assert "\n" not in str(caught.value)
