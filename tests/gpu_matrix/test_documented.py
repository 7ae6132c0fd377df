"""What the manual tells people to run on several GPUs works there, whatever `tune` chooses.

A dry run takes each command as it stands. The run itself gets a tiny stand-in for the teacher, and few updates.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path

import pytest

from pdmd.config import Config, make_config
from pdmd.teachers.sources.published import HUB_IDS
from pdmd.train.memory import advice
from tests.acceptance.manual import PAGES, ROOT, commands_of
from tests.acceptance.stand_ins import MODELS, WAN
from tests.support import own_modules, published_networks
from tests.support.random_students import write_student
from tests.support.round_trip import write_prompts
from tests.support.simulation.cuda import NAME
from tests.support.simulation.kernels import COMPILED
from tests.support.simulation.machine import MOST_REAL_PROCESSES, Machine

from . import whole_run
from .whole_run import CLIP, CLIP_FROM_IMAGE, IMAGE, succeeded

pytestmark = pytest.mark.fault("a GPU that is not there")


@dataclass(frozen=True)
class Command:
    """A command of pdmd on this many `gpus`. `options` leaves out those that start processes or name the run."""

    name: str
    options: dict[str, str]
    gpus: int

    def __str__(self) -> str:
        values = [Path(value).name for option, value in self.options.items() if option != "--device"]
        return ",".join([*values, f"gpus={self.gpus}"])

    @property
    def words(self) -> list[str]:
        return [self.name, *(f"{option}={value}" for option, value in self.options.items())]

    @property
    def config(self) -> Config:
        recipe = self.options.get("--recipe")
        return make_config(
            self.options.get("--method"), self.options.get("--teacher"), Path(recipe) if recipe else None
        )


def lines_for_several_gpus() -> list[str]:
    """The lines in the manual's code blocks that start several processes, also in scripts and for several machines."""
    lines = []
    for page in PAGES:
        text = re.sub(r" *\\\n +", " ", (ROOT / page).read_text(encoding="utf-8"))
        lines += re.findall(r"^ *(torchrun .* -m pdmd .*|pdmd \w+ .*--processes \d.*)$", text, re.MULTILINE)
    return lines


def parsed(line: str) -> Command:
    """A line's command, with the options that have a value."""
    launcher, _, arguments = line.partition("pdmd ")
    counts = dict(re.findall(r"(--nnodes|--nproc-per-node) (\d+)", launcher))
    options = dict(re.findall(r"(--[\w-]+) ([^-\s]\S*)", arguments))
    per_machine = options.pop("--processes", None) or counts["--nproc-per-node"]
    options.pop("--out", None)
    return Command(arguments.split()[0], options, int(counts.get("--nnodes", 1)) * int(per_machine))


def paper_recipes() -> list[Command]:
    """The recipe `paper` takes any teacher, and the others are for 64 GPUs."""
    commands = [Command("train", {"--recipe": "paper", "--teacher": WAN, "--device": "cuda"}, 8)]
    for file in sorted(ROOT.glob("pdmd/config/recipes/paper?*.toml")):
        commands.append(Command("train", {"--recipe": file.stem, "--device": "cuda"}, 64))
    return commands


DOCUMENTED = [parsed(line) for line in lines_for_several_gpus()]
OF_MODULES = [command for command in DOCUMENTED if ".py:" in command.options.get("--teacher", "")]
OF_PIPELINES = [command for command in DOCUMENTED if command.name == "train" and command not in OF_MODULES]
#: Every choice of `tune`. The last differs most from a run without it.
CHOICES = [{"compile": True, "keep_attention": keeps} for keeps in (False, True)]


def test_the_manuals_commands_are_found() -> None:
    """The manual has a command for one machine, a script for SLURM, commands for several machines, and a benchmark."""
    assert {command.gpus for command in OF_PIPELINES} == {8, 16, 64}
    assert OF_MODULES
    assert {command.name for command in DOCUMENTED} == {"train", "bench"}


@pytest.fixture(scope="module")
def stand_in(tmp_path_factory) -> Callable[[str], Path]:
    """A function that returns the folder of a published teacher's stand-in, which samples in two steps."""

    @cache
    def build(hub_id: str) -> Path:
        folder = MODELS[hub_id](tmp_path_factory.mktemp("stand-in") / "model")
        settings = json.loads((folder / "pdmd.json").read_text())
        (folder / "pdmd.json").write_text(json.dumps(settings | {"steps": 2}))
        return folder

    return lambda name: build(HUB_IDS.get(name, name))


def let_tune_choose(choice: dict[str, object], monkeypatch) -> None:
    """Make the run count as long, so that it is compiled. `choice` says whether there is room to keep attention."""
    monkeypatch.setattr(advice, "long_run_seconds", lambda *_: 7200.0)
    monkeypatch.setattr(advice, "should_keep_attention", lambda *_: choice["keep_attention"])


def train_with_choice(command: Command, choice: dict[str, object], teacher: Path, validates: bool) -> Machine:
    """Train a short run with one tiny sample for each GPU, and check that it records the `choice`."""
    config = command.config
    settings = whole_run.SHORT | whole_run.SHORT_CRITIC | {"prompts": write_prompts(Path("prompts"))}
    settings |= {"batch": command.gpus, "pool": min(config.pool, command.gpus), "sizes": "[32x32]"}
    if not validates:
        settings |= whole_run.NO_VALIDATION
    if config.frames:
        settings["frames"] = min(config.frames, 5)
    machine = Machine(command.gpus)
    whole_run.train(machine, [*command.words, f"--teacher={teacher}", *whole_run.as_options(settings)])
    assert choice.items() <= whole_run.recorded_settings().items()
    return machine


TRAININGS = pytest.mark.parametrize("command", OF_PIPELINES + paper_recipes(), ids=str)


@TRAININGS
@pytest.mark.parametrize("choice", CHOICES, ids=lambda choice: ",".join(map(str, choice.values())))
def test_a_training_writes_its_student_with_every_choice(command: Command, choice, stand_in, monkeypatch) -> None:
    let_tune_choose(choice, monkeypatch)
    train_with_choice(command, choice, stand_in(command.config.teacher), validates=choice == CHOICES[-1])


@TRAININGS
def test_a_training_fits_h100s_resumes_and_is_sampled(command: Command, stand_in, monkeypatch) -> None:
    """Resuming needs real processes. The resumed run must use the kernels that were chosen as it began."""
    assert whole_run.estimated_bytes(command.gpus, command.words) < 80e9
    config = command.config
    let_tune_choose(CHOICES[-1], monkeypatch)
    on_two_gpus = replace(command, gpus=MOST_REAL_PROCESSES)
    machine = train_with_choice(on_two_gpus, CHOICES[-1], stand_in(config.teacher), validates=False)
    assert whole_run.resume(machine).kernels == {COMPILED}
    if "I2V" in config.teacher:
        whole_run.sample(*CLIP_FROM_IMAGE)
    else:
        makes_images = config.frames == 1 or "Image" in config.teacher
        whole_run.sample(*IMAGE if makes_images else CLIP)


@pytest.mark.parametrize("command", OF_MODULES, ids=str)
def test_a_module_trains_resumes_and_is_sampled(command: Command) -> None:
    """A module has no dry run, and is not tuned."""
    teacher = command.options["--teacher"]
    file, _, function = teacher.partition(":")
    Path(file).write_text(f"{Path(own_modules.__file__).read_text()}\n{function} = clips\n")
    settings = {key: whole_run.SHORT[key] for key in ("generator_steps", "checkpoint_every", "probe_every", "keep")}
    machine = Machine(MOST_REAL_PROCESSES)
    whole_run.train(machine, [*command.words, *whole_run.as_options(settings | {"batch": 4, "pool": 4})])
    whole_run.resume(machine, "--teacher", teacher)
    whole_run.sample(*CLIP, "--teacher", teacher, prompt=own_modules.CLASSES[0])


#: For each suite: the networks of the paper's metrics, each with a function that writes it into a folder.
NETWORKS: dict[str, dict[str, Callable[[Path], Path]]] = {
    "motion": {"raft": partial(published_networks.write_torchvision, builder="raft_large", stem="raft")},
    "diversity": {
        "lpips_trunk": partial(published_networks.write_torchvision, builder="alexnet", stem="alexnet"),
        "dinov3": published_networks.write_dinov3,
    },
}
METRICS = {"motion": {"optical_flow", "dynamic_degree"}, "diversity": {"lpips", "dinov3_similarity"}}


def benchmarks() -> list[str]:
    """The arguments of README's benchmarks on a GPU, and of the manual's on several."""
    lines = [command.line for command in commands_of("README.md") if "--device cuda" in command.line]
    lines += lines_for_several_gpus()
    return [line.partition("pdmd ")[2] for line in lines if "pdmd bench" in line]


@pytest.mark.parametrize("arguments", benchmarks())
def test_a_benchmark_measures_the_papers_metrics_on_several_gpus(arguments: str, stand_in) -> None:
    """In place of the downloads, the metrics' networks have random weights."""
    write_student(stand_in(WAN), 2, Path("runs/wan"))
    words = [word for word in shlex.split(arguments) if word != "--fetch"]
    suite = words[words.index("--suite") + 1]
    words.append("--report-only")
    for network, write in NETWORKS[suite].items():
        words.append(f"--weights={network}={write(Path(network))}")
    succeeded(Machine(MOST_REAL_PROCESSES).run(*words, "--limit=2", "--seeds=2", "--batch-size=1", "--debug"))
    results = [json.loads(file.read_text()) for file in Path("bench", suite).glob("*/result.json")]
    assert len(results) == 1 + ("--with-teacher" in words)
    for result in results:
        assert METRICS[suite] <= {metric["name"] for metric in result["metrics"]}, result["missing"]
        assert result["provenance"]["speed"]["hardware"] == NAME
