"""Takes one run on a simulated machine from its dry run to a sample of its student, in the current folder."""

import json
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path

from pdmd.media import read_video
from tests.support.simulation.machine import Machine, Outcome

RUN = Path("run")
#: Three updates are the fewest with a second phase whose optimisers have a state in the checkpoint before the last.
#: That checkpoint is validated too, so the run saves a best student on its way.
SHORT = {
    "generator_steps": 3,
    "checkpoint_every": 1,
    "probe_every": 2,
    "keep": 2,
    "prompt_count": 2,
    "student_rank": 8,
    "student_alpha": 8,
}
#: The same for a method with a critic.
SHORT_CRITIC = {"fits": 1, "fake_rank": 8}
#: Validation is most of a short run's time, so a run that only repeats another on other processes leaves it out.
NO_VALIDATION = {"probe_every": 0}
#: The arguments of `sample` for each kind of student. `round_trip.write_prompts` writes that image.
IMAGE, CLIP = ("sample.png",), ("sample.mp4",)
CLIP_FROM_IMAGE = (*CLIP, "--image", "prompts/0.png")


def as_options(settings: Mapping[str, object]) -> list[str]:
    return [f"--set={key}={value}" for key, value in settings.items()]


def succeeded(outcome: Outcome) -> Outcome:
    assert outcome.code == 0, outcome.output
    return outcome


def estimated_bytes(gpus: int, command: Sequence[object]) -> float:
    """The memory of each GPU, as the dry run of a training command gives it."""
    succeeded(Machine().run(*command, "--dry-run", "--gpus", gpus, "--json", "estimate.json"))
    return float(json.loads(Path("estimate.json").read_text())["memory_bytes"])


def train(machine: Machine, command: Sequence[object]) -> Outcome:
    """Train a new run into RUN. Check that it has its student, and that each phase was validated unless that is off."""
    shutil.rmtree(RUN, ignore_errors=True)
    outcome = succeeded(machine.run(*command, "--out", RUN, "--debug"))
    rows = [json.loads(line) for line in (RUN / "metrics.jsonl").read_text().splitlines()]
    updates = [row for row in rows if "gradient_norm" in row]
    validated = [row for row in updates if "probe/distance" in row]
    assert len(updates) == SHORT["generator_steps"]
    if recorded_settings()["probe_every"]:
        assert {row["stage"] for row in validated} == {row["stage"] for row in updates}
    assert _student_weights()
    return outcome


def recorded_settings() -> dict[str, object]:
    return dict(json.loads((RUN / "config.json").read_text())["config"])


def resume(machine: Machine, *options: object) -> Outcome:
    """Take the last update away from RUN. Resuming must write the same student again."""
    uninterrupted = _student_weights()
    shutil.rmtree(RUN / "student")
    shutil.rmtree(max((RUN / "checkpoints").glob("step-*")))
    outcome = succeeded(machine.run("train", "--resume", "--out", RUN, *options, "--debug"))
    assert f"resuming after step {SHORT['generator_steps'] - 1}" in outcome.output
    assert _student_weights() == uninterrupted
    return outcome


def sample(file: str, *options: object, prompt: str = "a red circle") -> None:
    """Sample the student of RUN on one GPU, into a `file` for an image or a clip."""
    command = "sample", RUN, "--prompt", prompt, "--device", "cuda", "--out", file
    succeeded(Machine().run(*command, *options, "--debug"))
    assert read_video(Path(file)).frames.std() > 0


def _student_weights() -> dict[Path, bytes]:
    return {file: file.read_bytes() for file in (RUN / "student").rglob("*.safetensors")}
