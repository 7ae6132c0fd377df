"""The manual's commands with `--device cuda`, on a simulated card: from training with validation to the gate.

The card, the text encoders and the judge of the prompts have 1/500 of their real sizes. So, as on a card of 24 GB, the
text encoder and the judge do not fit together.
"""

import json
import os
import re
import shlex
import subprocess
import sys
import xml.etree.ElementTree as ET
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from pdmd.benchmark.features import weights, weights_sources
from pdmd.benchmark.running import networks as scorers
from pdmd.benchmark.samples.manifest import read_manifest
from pdmd.media import read_video
from tests.support import published_networks
from tests.support.hub import serving
from tests.support.installation import AT_STARTUP
from tests.support.simulation.card import card
from tests.support.simulation.cuda import NAME
from tests.support.tiny_judge import write_judge
from tests.support.tiny_pipelines import enlarge_vocabulary

from . import stand_ins
from .manual import FEW_PROMPTS, ROOT, SHORT_VALIDATION, commands_of, documented_code, shortened
from .stand_ins import FLUX1, MODELS, WAN, WAN_A14B, WAN_LIGHTNING

SCALE = 1 / 500
#: Bytes of a card of 24 GB, and in bfloat16 of UMT5-XXL and of Qwen2.5-VL-7B.
CARD, TEXT_ENCODER, JUDGE = SCALE * 25.8e9, SCALE * 11.4e9, SCALE * 16.6e9
#: The large text encoder of each model.
TEXT_ENCODERS = {WAN: "text_encoder", WAN_A14B: "text_encoder", FLUX1: "text_encoder_2"}
#: Any speed-up passes this gate, but times that cannot be compared fail it.
ANY_SPEEDUP = "min_speedup = 1e-6\n"
#: Seconds after which processes are taken to wait for each other for ever.
DEADLOCK = 600


def documented(page: str, *fragments: str) -> str:
    """The only command on a page that has all these fragments."""
    lines = {command.line for command in commands_of(page)}
    (line,) = (line for line in lines if all(fragment in line for fragment in fragments))
    return line


def read_json(file: Path) -> dict[str, Any]:
    return json.loads(file.read_text(encoding="utf-8"))


@pytest.fixture(scope="module")
def model_folder(tmp_path_factory) -> Callable[[str], Path | None]:
    """A function that returns the folder of a hub id's stand-in, with a text encoder to scale."""

    @cache
    def build(name: str) -> Path | None:
        if name not in MODELS:
            return None
        folder = MODELS[name](tmp_path_factory.mktemp("stand-in") / "model")
        if name in TEXT_ENCODERS:
            enlarge_vocabulary(folder / TEXT_ENCODERS[name], TEXT_ENCODER)
        return folder

    return build


@pytest.fixture(scope="module")
def judge(tmp_path_factory) -> Path:
    return write_judge(tmp_path_factory.mktemp("judge") / "model", JUDGE)


@dataclass
class Machine:
    """A machine with a card of `size` bytes."""

    folder: Path
    cli: Callable[..., int]
    model_folder: Callable[[str], Path]
    size: float = CARD

    def run(self, line: str) -> int:
        """Run a command of the manual, shortened, and return its exit code. It must use the card if it names it."""
        with card(self.size) as gpu:
            code = self.cli(*shlex.split(shortened(line, on_card=True))[1:])
        assert code > 1 or (gpu.uploaded > 0) == ("--device cuda" in line), line
        return code

    def train_sample_and_export(self, teacher: str, sample: str = "clip.mp4") -> None:
        """README's commands for a teacher with the user's own LoRA. The run is runs/wan, whatever the teacher."""
        loras = ["high.safetensors", "low.safetensors"] if teacher == WAN_A14B else ["mine.safetensors"]
        for seed, name in enumerate(loras):
            stand_ins.write_lora(self.folder / name, self.model_folder(teacher), seed=seed)
        train = documented("README.md", "pdmd train", "--device cuda")
        assert self.run(train.replace(WAN, teacher).replace("mine.safetensors", ",".join(loras))) == 0
        last_step = json.loads((self.folder / "runs/wan/metrics.jsonl").read_text().splitlines()[-1])
        assert last_step["gradient_norm"] > 0
        assert any(key.startswith("probe/") for key in last_step), last_step

        assert self.run(documented("README.md", "pdmd sample", "--device cuda").replace("clip.mp4", sample)) == 0
        assert read_video(self.folder / sample).frames.std() > 0
        assert self.run(documented("README.md", "pdmd export")) == 0
        assert list((self.folder / "my-student").glob("*.safetensors"))

    def bench_and_gate(self, bench: str, student: str, metrics: Sequence[str] = ("prompt_match",)) -> dict[str, Any]:
        """Benchmark a student and its base, and compare them. Returns the base's identity."""
        assert self.run(f"{bench} --report-only") == 0  # the weights are random
        suite = Path("bench", re.findall(r"--suite (\S+)", bench)[0])
        (base,) = {path.parent.name for path in (self.folder / suite).glob("*/result.json")} - {student}
        for name in base, student:
            self.check_result(suite / name, metrics)
        self.check_gate(f"pdmd compare {suite / base} {suite / student} --junit gates.xml")
        return read_json(self.folder / suite / base / "generation.json")["model"]

    def check_result(self, folder: Path, metrics: Sequence[str]) -> None:
        """A result was made on the card in bfloat16, and has these metrics."""
        result = read_json(self.folder / folder / "result.json")
        speed = result["provenance"]["speed"]
        assert (speed["hardware"], speed["dtype"]) == (NAME, "bfloat16")
        assert set(metrics) <= {metric["name"] for metric in result["metrics"]}, result["missing"]

    def check_gate(self, line: str) -> None:
        """A comparison judges the speed-up. Its other gates may fail, because the weights are random."""
        (self.folder / "gates.toml").write_text(ANY_SPEEDUP)
        code = self.run(line if "--gates" in line else f"{line} --gates gates.toml")
        cases = {case.attrib["name"]: case for case in ET.parse(self.folder / "gates.xml").iter("testcase")}
        failed = [name for name, case in cases.items() if case.find("failure") is not None]
        assert "times as fast" in ET.tostring(cases["speed"], "unicode")
        assert "speed" not in failed
        assert code == (1 if failed else 0)


@pytest.fixture
def machine(tmp_path, monkeypatch, cli, model_folder, judge) -> Iterator[Machine]:
    """Its hub has the stand-ins. Of the metrics' networks, `--fetch` gets only the judge, because RAFT is slow here."""
    machine, fetched = Machine(tmp_path, cli, model_folder), {}

    def fetch_missing(names: Collection[str], paths: Mapping[str, Path], insists: bool) -> dict[str, Path]:
        downloads = {"qwen_vl": judge} if "qwen_vl" in names else {}
        fetched.update({weights.SOURCES[name]: path for name, path in downloads.items()})
        return downloads

    for name, value in SHORT_VALIDATION.items():
        monkeypatch.setattr(name, value)
    monkeypatch.setattr(scorers, "fetch_missing", fetch_missing)
    monkeypatch.setattr(weights, "_cached", fetched.get)
    monkeypatch.setattr(scorers, "GPU_BYTES", SCALE * scorers.GPU_BYTES)
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))  # scores of other tests would spare the card its work
    with serving(tmp_path / "hub", model_folder):
        yield machine


def readme_bench(suite: str) -> str:
    return documented("README.md", f"--suite {suite}", "--device cuda") + " --fetch"


@pytest.mark.acceptance
def test_wan21_from_training_to_the_gate(machine) -> None:
    """README's own example. The student and its teacher take pdmd's Euler steps."""
    machine.train_sample_and_export(WAN)
    assert machine.bench_and_gate(readme_bench("motion"), "wan")["sampler"] == "euler"


@pytest.mark.acceptance
def test_wan22_and_lightning_from_training_to_the_gate(machine) -> None:
    """Two experts in training, and a public student whose base is the unmodified pipeline."""
    machine.train_sample_and_export(WAN_A14B)
    base = machine.bench_and_gate(documented("docs/evaluate.md", WAN_LIGHTNING) + " --fetch", "Wan2.2-Lightning")
    assert base["sampler"] == "UniPCMultistepScheduler"


@pytest.mark.acceptance
def test_flux1_from_training_to_the_gate(machine) -> None:
    """A teacher without a family of its own, stored in bfloat16. It makes images."""
    machine.train_sample_and_export(FLUX1, "image.png")
    machine.bench_and_gate(readme_bench("diversity").replace(" --clips", ""), "wan")


@pytest.mark.long
def test_a_student_of_two_experts_against_its_teacher(machine) -> None:
    """Each of the student's adapters needs another expert on the card."""
    machine.train_sample_and_export(WAN_A14B)
    machine.bench_and_gate(readme_bench("motion"), "wan")


@pytest.mark.long
def test_the_recipe_for_ci_judges_the_speed(machine) -> None:
    """Separate commands time the base and the student, and each model takes another sampler."""
    machine.train_sample_and_export(WAN)
    (machine.folder / "gates.toml").write_text(documented_code("docs/ci.md", "[gate.optical_flow]"))
    headings = "Store a baseline", "Judge each model", "Watch the metrics over time"
    for line in [command.line for command in commands_of("docs/ci.md") if command.heading in headings]:
        if "--junit" in line:
            machine.check_gate(line)
        else:
            assert machine.run(line) == 0


@pytest.mark.long
def test_readmes_commands_with_every_network_in_its_published_layout(cli, model_folder, judge, tmp_path, monkeypatch):
    """`--fetch` downloads them itself, from a hub and from a folder of files. They have their real sizes, apart from
    the judge and DINOv3, so the card has too."""
    files = tmp_path / "server"
    repositories = {"Qwen/Qwen2.5-VL-7B-Instruct": judge}
    repositories["timm/vit_large_patch16_dinov3.lvd1689m"] = published_networks.write_dinov3(files / "dinov3")
    changes = {
        "raft": {"torch_file": published_networks.write_torchvision(files, "raft_large", "raft_large_C_T_V1").name},
        "lpips_trunk": {"torch_file": published_networks.write_torchvision(files, "alexnet", "alexnet-owt").name},
        "musiq": {"url": published_networks.write_musiq(files / "spaq_ckpt.npz").as_uri()},
    }
    for name, change in changes.items():
        monkeypatch.setitem(weights.SOURCES, name, replace(weights.SOURCES[name], **change))
    monkeypatch.setattr(weights_sources, "TORCH_HUB_URL", f"{files.as_uri()}/")
    for variable in "TORCH_HOME", "PDMD_CACHE":
        monkeypatch.setenv(variable, str(tmp_path / variable))

    machine, extras = Machine(tmp_path, cli, model_folder, CARD / SCALE), ("prompt_match", "imaging_quality")
    with serving(tmp_path / "hub", lambda name: repositories.get(name) or model_folder(name)):
        machine.train_sample_and_export(WAN)
        machine.bench_and_gate(readme_bench("motion"), "wan", ("optical_flow", "dynamic_degree", *extras))
        machine.bench_and_gate(readme_bench("diversity"), "wan", ("lpips", "dinov3_similarity", *extras))
    assert len(list(tmp_path.glob("bench/*/*/dinov2.npz"))) == 4


@pytest.mark.acceptance
def test_two_processes_benchmark_two_experts(hub, tmp_path) -> None:
    """Only rank 0 warms up and measures, so the ranks hang if sampling has any collective. Each has its own card."""
    line = documented("docs/gpus.md", "torchrun", "bench")
    line = shortened(f"{line} --report-only", {"runs/wan": WAN_LIGHTNING}, on_card=True)
    words = shlex.split(line.replace("-m pdmd", f"-m tests.support.simulation {CARD}"))
    environment = {"PYTHONPATH": f"{ROOT}:{AT_STARTUP}", "HF_ENDPOINT": hub.address, "HF_HUB_OFFLINE": "0"}
    environment |= {"HF_HUB_CACHE": str(tmp_path / "hub"), "HF_HUB_DISABLE_IMPLICIT_TOKEN": "1"}
    environment |= dict.fromkeys(("NO_PROXY", "no_proxy"), "127.0.0.1")
    command = [sys.executable, "-m", "torch.distributed.run", *words[1:]]
    with subprocess.Popen(command, cwd=tmp_path, env=os.environ | environment) as torchrun:
        try:
            assert torchrun.wait(DEADLOCK) == 0
        finally:
            torchrun.terminate()  # it ends its workers
    for name in Path(WAN_A14B).name, Path(WAN_LIGHTNING).name:
        folder = tmp_path / "bench/motion" / name
        assert len(read_manifest(folder / "manifest.jsonl")) == FEW_PROMPTS
        assert read_json(folder / "result.json")["provenance"]["speed"]["hardware"] == NAME
