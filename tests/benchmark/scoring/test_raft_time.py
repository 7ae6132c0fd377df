"""RAFT can take days, so the hint, the dry run and the start of scoring say how long."""

from fractions import Fraction

import numpy as np
import pytest

from pdmd.benchmark.scoring import raft_time as module
from pdmd.benchmark.scoring.raft_time import PIXEL_FLOPS, raft_flops, raft_time
from pdmd.media import write_video


def test_a_suite_of_wan_takes_days_on_a_cpu_and_minutes_on_a_gpu(monkeypatch) -> None:
    monkeypatch.setattr(module, "cores", lambda: 1)
    of_clip = raft_flops(81, 480, 832, Fraction(16))
    assert of_clip == pytest.approx((80 + 40) * 480 * 832 * PIXEL_FLOPS)  # VBench also pairs every second frame
    assert raft_flops(2, 64, 64, None) == raft_flops(2, 128, 128, None)  # small frames are upscaled
    assert " days for these clips on 1 CPU core; --device cuda " in raft_time(220 * of_clip, "cpu")
    assert " min for these clips on one " in raft_time(4 * 220 * of_clip, "cuda:1")
    assert raft_time(of_clip, "cuda") == raft_time(0, "cpu") == ""


@pytest.mark.integration
def test_a_long_time_is_stated_before_raft_runs(cli, tmp_path, capfd, monkeypatch, random_weights) -> None:
    write_video(tmp_path / "clips/m001.mp4", np.random.default_rng(0).integers(0, 255, (2, 64, 64, 3), np.uint8), 8)
    bench, with_raft = ["bench", "--media=clips", "--suite=motion"], f"--weights=raft={random_weights('raft')}"

    def printed(*options: str) -> str:
        assert cli(*bench, *options) == 0
        return "".join(capfd.readouterr())

    assert "RAFT takes" not in printed()
    monkeypatch.setattr(module, "LONG", 0)
    sentence = raft_time(raft_flops(2, 64, 64, Fraction(8)), "cpu")
    assert "--flow" in sentence
    assert sentence not in printed()
    report = (tmp_path / "bench/motion/clips/report.md").read_text().replace("\\", "")
    assert "Add --fetch to measure with RAFT-large (21 MB)." in report
    assert sentence in printed("--dry-run", "--fetch")
    assert sentence not in printed("--dry-run") + printed("--dry-run", "--fetch", "--flow=dis-2")
    assert sentence in printed(with_raft, "--quiet")
