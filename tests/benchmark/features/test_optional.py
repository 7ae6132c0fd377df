"""Each optional network fails at each stage. The benchmark names it and the cause, and finishes the other metrics."""

from pathlib import Path

import pytest
import torch
from safetensors.torch import save_file

from pdmd.benchmark.features import weights
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.results.causes import causes_of
from pdmd.benchmark.results.schema import load
from pdmd.errors import UserError
from tests.support.optional_networks import BENCH, MODELS, OPTIONAL, missing_in, stand_ins_that_fail
from tests.support.stand_in_network import StandIn
from tests.support.tiny_judge import write_judge

ERRORS = {
    "download": UserError("the hub answered 503"),
    "load": KeyError("gn_root/scale"),
    "trial": RuntimeError("no kernel image is available"),
    "run": RuntimeError("CUDNN_STATUS_NOT_SUPPORTED"),
    "memory": torch.OutOfMemoryError("CUDA out of memory"),
}


@pytest.fixture
def failing(tmp_path, monkeypatch) -> dict[tuple[str, str], Exception]:
    return stand_ins_that_fail(tmp_path, monkeypatch)


def test_all_optional_networks_are_tested() -> None:
    assert {name for name, source in weights.SOURCES.items() if not source.required} == set(OPTIONAL)


@pytest.mark.integration
@pytest.mark.parametrize("stage", ERRORS)
@pytest.mark.parametrize("name", OPTIONAL)
def test_a_failure_costs_only_the_networks_own_metrics(name, stage, failing, cli, capfd) -> None:
    metric, cause = OPTIONAL[name][3], "too little memory" if stage == "memory" else ERRORS[stage].args[0]
    for failing_stage in ("trial", "run") if stage == "memory" else (stage,):
        failing[name, failing_stage] = ERRORS[stage]
    assert cli(*BENCH) == 0
    lines = [line for line in capfd.readouterr().err.splitlines() if line.startswith(("warning:", "note:"))]
    assert any(weights.SOURCES[name].name in line and cause in line for line in lines), lines
    missing = missing_in("out/my-same")
    assert list(missing.keys() & {row[3] for row in OPTIONAL.values()}) == [metric]
    assert cause in missing[metric]

    # The result records the network, and a gate that the user insists on never passes.
    assert causes_of(load(Path("out/my-same/result.json"))).unavailable == (name,)
    Path("gates.toml").write_text(f"[gate.{metric}]\nmargin = 0.1\n[gate.sharpness]\nmargin = 0.3\n")
    capfd.readouterr()
    assert cli("compare", "out/my-make", "out/my-same", "--gates=gates.toml") == 2
    assert cause in " ".join("".join(capfd.readouterr()).split())

    # The failure is not cached.
    failing.clear()
    Path("sampled").unlink()
    assert cli(*BENCH) == 0
    assert metric not in missing_in("out/my-same")


def test_the_vision_language_model_gives_way_if_the_flow_runs_out_of_memory(failing, cli, monkeypatch) -> None:
    pairs, is_full = Dis.pairs, [True]

    def pairs_if_there_is_room(*arguments):
        if is_full:
            raise ERRORS["memory"]
        return pairs(*arguments)

    monkeypatch.setattr(Dis, "pairs", pairs_if_there_is_room)
    monkeypatch.setattr(StandIn, "give_way", lambda self: is_full.clear())
    assert cli(*BENCH) == 0
    assert "optical_flow_dis" in Path("out/my-same/result.json").read_text()


def test_a_network_of_the_paper_that_cannot_run_is_refused_before_the_first_sample(failing, refused, monkeypatch):
    def fail(stage: str) -> None:
        if stage == "trial":
            raise ERRORS["trial"]

    monkeypatch.setattr("pdmd.benchmark.features.raft.Raft", lambda path, device: StandIn(path, device, fail))
    monkeypatch.setattr("sys.dont_write_bytecode", True)
    line = refused(*(word for word in BENCH if not word.startswith("--f")), "--quiet", "--weights=raft=my.py")
    assert "RAFT-large cannot measure frames of 256x256: no kernel image" in line


def test_a_wrong_file_that_the_user_names_is_refused(cli, tmp_path, capfd) -> None:
    (tmp_path / "my.py").write_text(MODELS)
    torch.save({"other": torch.zeros(1)}, tmp_path / "other.pth")
    save_file({"other": torch.zeros(1)}, write_judge(tmp_path / "judge") / "model-00002-of-00002.safetensors")
    for named in "dinov2=other.pth", "musiq=other.pth", "qwen_vl=judge":
        assert cli("bench", "--suite=motion", "--model=my.py:make", f"--weights={named}") == 2
        assert "does not hold" in capfd.readouterr().err
    assert not (tmp_path / "sampled").exists()
