"""What a notebook gets: a comparison that shows itself, and every sample's numbers as a DataFrame."""

import weakref

import numpy as np
import pytest

import pdmd
from pdmd.benchmark import api
from pdmd.benchmark.metrics.table import spec
from pdmd.media import write_video
from tests.support import wording
from tests.support.result_folders import PROMPT, flow, write
from tests.support.wording import says


@pytest.fixture
def folders(tmp_path):
    values = flow(1)
    base = write(tmp_path / "bench" / "base", values)
    slow = write(tmp_path / "bench" / "slow", values | {"optical_flow_dis": values["optical_flow_dis"] / 2})
    return base, slow


def test_a_comparison_shows_its_answer_and_the_worst_pair(folders) -> None:
    comparison = pdmd.compare(*folders)
    assert repr(comparison) == str(comparison)
    page = comparison._repr_html_()
    assert f"optical flow (DIS): 50 % {spec('optical_flow_dis').worse}" in page
    assert "<img" not in page  # the samples are gone
    worst = max(comparison.compared["optical_flow_dis"].prompts, key=lambda prompt: prompt.base)
    for folder in folders:
        write_video(folder / worst.old_file, np.zeros((3, 16, 16, 3), np.uint8), 8)
    page = comparison._repr_html_()
    assert page.count("<img") == 2
    assert says(page, wording.GREATEST_LOSS, topic="optical flow (DIS)")
    assert PROMPT not in page  # escaped


def test_one_network_of_a_kind_stays_in_memory(monkeypatch) -> None:
    monkeypatch.setattr("pdmd.benchmark.features.load", lambda name, paths, device, fetch: {device})
    monkeypatch.setattr("pdmd.teachers.interface.check_device", lambda device: None)
    networks = [weakref.ref(api._cached_loader("raft")(device, None, False)) for device in ("cpu", "cuda")]
    assert [network() for network in networks] == [None, {"cuda"}]
    api.free_networks()
    assert networks[1]() is None


def test_results_have_a_row_per_sample(folders) -> None:
    rows = pdmd.results(folders[0])
    assert list(rows)[:4] == ["id", "prompt", "seed", "file"]
    assert rows["optical_flow_dis"].to_numpy() == pytest.approx(flow(1)["optical_flow_dis"])
    assert (rows["seed"].dtype, rows["prompt"][0]) == (int, PROMPT)
    both = pdmd.results(folders[0].parent)
    assert both.groupby("result")["optical_flow_dis"].mean()["slow"] == pytest.approx(
        rows["optical_flow_dis"].mean() / 2
    )
