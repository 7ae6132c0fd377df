"""Without a critic, the two transformers of Wan2.2 take turns on one GPU, and the student stays the same."""

from pathlib import Path

import pytest

from pdmd.config import make_config
from pdmd.train.memory import advice, gpu_dry_run, sizes
from tests.support.simulation.card import card

SHORT = "batch=2 accumulate=2 generator_steps=2 prompt_count=2 probe_every=0 ema=0 student_rank=2 lr=1e-2".split()
RUNS = {
    "one network": ["method=trajectory", "student_experts=false"],
    "two networks": ["method=trajectory"],
    "a warm start": ["method=phased", "warm_start=4", "generator_steps=6", "fits=0", "pool=0", "steps=2", "shift=3"],
}


@pytest.mark.parametrize("settings", [[], ["student_experts=true"]])
def test_trajectory_fits_an_h100_and_needs_less_than_phased(settings: list[str]) -> None:
    size = sizes.find_size("wan2.2-t2v-a14b")
    boundary = ["boundary=2"] if settings else []  # where a run with student_experts puts it
    trajectory = make_config("trajectory", "wan2.2-t2v-a14b", None, settings + boundary)
    needs = gpu_dry_run.requirements(size, trajectory, 1)
    phased = gpu_dry_run.requirements(size, make_config("phased", "wan2.2-t2v-a14b"), 1)
    assert needs["on"]["H100"]["enough_memory"]
    assert needs["memory_bytes"] < phased["memory_bytes"]


@pytest.mark.long
@pytest.mark.parametrize("run", RUNS)
def test_taking_turns_leaves_the_student_as_it_is(run: str, cli, tiny, tmp_path, monkeypatch) -> None:
    """The run that has both transformers on the card all the time is the reference."""

    def train(folder: str, keeps_both: bool) -> tuple[dict[str, bytes], int]:
        monkeypatch.setattr(advice, "fits_all_experts", lambda *_: keeps_both)
        options = [f"--set={setting}" for setting in SHORT + RUNS[run]]
        with card(1e9) as gpu:
            assert cli("train", "--teacher", tiny("wan2.2"), "--device=cuda", "--out", folder, *options) == 0
        files = Path(tmp_path, folder, "student").glob("*.safetensors")
        return {file.name: file.read_bytes() for file in files}, gpu.uploaded

    reference, uploaded_once = train("both", keeps_both=True)
    student, uploaded_in_turns = train("turns", keeps_both=False)
    assert uploaded_in_turns > uploaded_once
    assert student == reference != {}
