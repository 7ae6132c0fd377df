"""The options of `pdmd train`, judged by what the optimisers update and by the student that comes out.

tests/train/test_against_paper.py follows the settings of --set, and tests/commands/test_prices.py the dry run.
"""

import json
import signal
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

import pytest
import torch
from diffusers import WanTransformer3DModel
from torch.optim.optimizer import register_optimizer_step_post_hook

from tests.support.short_settings import TINY_OPTIONS
from tests.support.simulation.card import card
from tests.support.trackers import mlflow_curve, mlflow_runs

from .conftest import CARD_BYTES, read_json

#: A run of one update: the critic's first, and then the student's.
WAN = ["train", "--teacher=wan", "--method=dmd", *TINY_OPTIONS[:-1], "--set=generator_steps=1", "--set=fake_rank=3"]
#: The parameters of a LoRA of rank 1: two blocks, each with eight layers of 24 x 24 and two of 24 x 32.
RANK_1 = 2 * (8 * (24 + 24) + 2 * (24 + 32))
MIXTURE = ["train", "--teacher=mixture", "--set=batch=8", "--set=pool=16", "--set=probe_every=0"]
TWO_UPDATES = "--set=generator_steps=2"
DRY_RUN = "train", "--teacher=wan2.1-1.3b", "--dry-run"


@dataclass(frozen=True)
class Update:
    """One step of an optimiser."""

    parameters: int
    learning_rate: float
    device: str


@pytest.fixture
def updates() -> Iterator[list[Update]]:
    """The steps of all optimisers so far."""
    recorded = []

    def record(optimizer: torch.optim.Optimizer, *_: object) -> None:
        (group,) = optimizer.param_groups
        parameters = group["params"]
        if group["lr"]:  # loading a checkpoint makes an empty step
            recorded.append(Update(sum(x.numel() for x in parameters), group["lr"], parameters[0].device.type))

    with register_optimizer_step_post_hook(record):
        yield recorded


@pytest.fixture
def trained_parameters(in_models, cli, updates) -> Callable[..., list[int]]:
    """A function that trains `wan` with some options. It returns the critic's and the student's trained parameters."""

    def run(*options: str) -> list[int]:
        assert cli(*WAN, *options) == 0
        return [update.parameters for update in updates]

    return run


def all_parameters() -> int:
    return WanTransformer3DModel.from_pretrained("wan/transformer").num_parameters()


@pytest.mark.parametrize(
    ("options", "name", "experts", "steps"),
    [
        ([], "phased", [0, 0, 1, 1], 2),
        (["--method=dmd"], "dmd", [0], 2),
        (["--method=trajectory"], "trajectory", [0, 0, 0, 0], 4),
    ],
)
def test_method(options: list[str], name: str, experts: list[int], steps: int, cli, updates) -> None:
    """`steps` are those of the optimisers in one update: the critic's and the student's, or the student's four."""
    assert cli(*MIXTURE, TWO_UPDATES, "--set=fits=1", *options) == 0
    assert read_json(f"runs/mixture-{name}/student/student.json")["experts"] == experts
    assert len(updates) == 2 * steps


def test_teacher(trained_parameters, calls) -> None:
    assert trained_parameters() == [3 * RANK_1, 2 * RANK_1]
    assert {(call.latent.shape[1:], call.device) for call in calls} == {((4, 2, 4, 6), "cpu")}
    assert Path("runs/wan-dmd/student/expert_1.safetensors").is_file()


def test_recipe(cli, updates) -> None:
    Path("mine.toml").write_text("generator_steps = 2\nfits = 2\nlr = 0.003\nfake_lr = 0.005\nlr_decay = false")
    assert cli(*MIXTURE, "--recipe=mine.toml") == 0
    assert [update.learning_rate for update in updates] == [0.005, 0.005, 0.003] * 2


def test_set(cli, updates) -> None:
    """It wins over the recipe."""
    Path("mine.toml").write_text("generator_steps = 2\nfits = 2\nlr = 0.003\nfake_lr = 0.005\nlr_decay = false")
    assert cli(*MIXTURE, "--set=fits=1", "--recipe=mine.toml", "--set=lr=0.007") == 0
    assert [update.learning_rate for update in updates] == [0.005, 0.007] * 2


def test_student(trained_parameters) -> None:
    assert trained_parameters("--student=full") == [3 * RANK_1, all_parameters()]


def test_fake(trained_parameters) -> None:
    assert trained_parameters("--fake=full") == [all_parameters(), 2 * RANK_1]


def test_device(trained_parameters, updates, calls) -> None:
    with card(CARD_BYTES):
        trained_parameters("--device=cuda")
    assert {step.device for step in updates + calls} == {"cuda"}


def test_out(cli, refused) -> None:
    assert cli(*MIXTURE, TWO_UPDATES, "--out=mine") == 0
    assert list(Path().iterdir()) == [Path("mine")]
    assert Path("mine/student/student.json").is_file()
    assert "--resume" in refused(*MIXTURE, TWO_UPDATES, "--out=mine")


def test_resume(cli, updates) -> None:
    """It starts a run that does not exist, makes only the missing updates of one that does, and takes changes."""
    command = *MIXTURE, "--method=sgts", "--set=fits=1", "--set=lr_decay=false", "--out=run", "--resume"
    assert cli(*command, TWO_UPDATES) == 0
    assert cli(*command, TWO_UPDATES) == 0
    assert len(updates) == 2 * 2
    assert cli("train", "--out=run", "--resume", "--set=generator_steps=3", "--set=lr=0.007") == 0
    assert (len(updates), updates[-1].learning_rate) == (3 * 2, 0.007)


def test_dry_run(in_models, cli, updates, calls) -> None:
    before = set(Path().iterdir())
    assert cli(*WAN, "--dry-run") == 0
    assert (updates, calls, set(Path().iterdir())) == ([], [], before)


def test_gpus(cli, capfd) -> None:
    """A real run does not use it, and says so."""
    seconds = []
    for options in [], ["--gpus=4"], ["--processes=4"]:
        assert cli(*DRY_RUN, "--json=needs.json", *options) == 0
        seconds.append(read_json("needs.json")["on"]["H100"]["step_seconds"])
    assert seconds == pytest.approx([seconds[0], seconds[0] / 4, seconds[0] / 4])
    capfd.readouterr()
    assert cli(*MIXTURE, TWO_UPDATES, "--gpus=4") == 0
    assert "--processes 4" in capfd.readouterr().out


@pytest.mark.parametrize("count", [2, 3])
def test_processes(count: int, cli, updates, monkeypatch) -> None:
    """Each process gets the whole command, and its place among the others. tests/distributed lets them train."""
    start = mock.Mock(return_value=mock.Mock(returncode=5, poll=lambda: 5))
    monkeypatch.setattr("subprocess.Popen", start)
    monkeypatch.setattr(signal, "signal", lambda *_: signal.SIG_DFL)  # the launcher keeps its handlers to its end
    words = [*MIXTURE, f"--processes={count}"]
    assert cli(*words) == 5
    assert [call.args[0][1:] for call in start.call_args_list] == [["-m", "pdmd", *words]] * count
    places = [
        [call.kwargs["env"][key] for key in ("RANK", "LOCAL_RANK", "WORLD_SIZE")] for call in start.call_args_list
    ]
    assert places == [[str(rank), str(rank), str(count)] for rank in range(count)]
    assert not updates


def test_json(cli, refused, capfd) -> None:
    assert cli(*DRY_RUN, "--json=-") == 0
    printed = json.loads(capfd.readouterr().out)
    assert not list(Path().iterdir())
    assert cli(*DRY_RUN, "--json=needs.json") == 0
    assert read_json("needs.json") == printed
    assert "--dry-run" in refused(*MIXTURE, "--json=other.json")


TRAINER = """
import torch
from pdmd.trainer import Trainer

class Mine(Trainer):
    def make_optimizer(self, role, net, lr):
        return torch.optim.SGD(net.parameters(), lr=0.0123)
"""


def test_trainer(cli, updates) -> None:
    Path("mine.py").write_text(TRAINER)
    assert cli(*MIXTURE, TWO_UPDATES, "--set=lr_decay=false", "--trainer=mine.py:Mine") == 0
    assert {update.learning_rate for update in updates} == {0.0123}


def test_accept_edited_trainer(cli, updates) -> None:
    Path("mine.py").write_text(TRAINER)
    job = *MIXTURE, "--set=lr_decay=false", "--trainer=mine.py:Mine", "--resume", "--out=run"
    assert cli(*job, TWO_UPDATES) == 0
    Path("mine.py").write_text(TRAINER.replace("0.0123", "0.01234"))
    assert cli(*job, "--set=generator_steps=3") == 2
    updates.clear()
    assert cli(*job, "--set=generator_steps=3", "--accept-edited-trainer") == 0
    assert updates
    assert cli(*job, "--set=generator_steps=3") == 0, "the run has recorded the edited code"


def test_report_to(cli, tmp_path, monkeypatch) -> None:
    """The store is a folder of the test, whatever server the user has."""
    for name in "MLFLOW_RUN_ID", "MLFLOW_EXPERIMENT_ID", "MLFLOW_EXPERIMENT_NAME":
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("MLFLOW_TRACKING_URI", (tmp_path / "mlruns").as_uri())
    assert cli(*MIXTURE, TWO_UPDATES, "--out=run", "--report-to=mlflow") == 0
    rows = [json.loads(line) for line in Path("run/metrics.jsonl").read_text().splitlines()]
    (run,) = mlflow_runs()
    assert mlflow_curve(run, "fake_loss") == [(row["step"], row["fake_loss"]) for row in rows]
    assert len(rows) == 2
