"""`pdmd bench --dry-run` states what the run would do, without loading weights or writing a file."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest

import pdmd
from pdmd.benchmark.generate import generate
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.run import SuiteRun
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.suites import load_prompts
from pdmd.train.memory.machine import GB, read_gpus
from pdmd.train.memory.sizes import find_size
from tests.support import stock_pipelines
from tests.support.foreign_models import DMD2, write_settings
from tests.support.hub import serving
from tests.support.short_settings import ONE_UPDATE

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[2]
WAN = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers"
FEW = "--suite=diversity --limit=1 --seeds=2"
#: The NFE, the samples, the existing samples, and the time and the dollars of each model, if any has a price.
Table = dict[str, list[str]]


@contextmanager
def without_weights() -> Iterator[None]:
    with patch("diffusers.ModelMixin.from_pretrained", side_effect=AssertionError("a dry run has loaded weights")):
        yield


def table_of(printed: str, section: str = "all") -> Table:
    rows = re.search(rf"^{section}.*\n((?: .*\n)+)", printed, re.MULTILINE)[1]
    row = r"  (\S+)\s+(\S+) +(\S+) +(\S+)(?: +(\S.*?) +(\S+))?\n"
    return {name: list(filter(None, cells)) for name, *cells in re.findall(row, rows)}


@pytest.fixture
def dry_run(cli, tmp_path, capfd) -> Callable[[str], str]:
    """A function that returns what a dry run prints, and checks that it changes no file."""

    def files() -> dict[Path, int]:
        return {path: path.stat().st_mtime_ns if path.is_file() else 0 for path in tmp_path.rglob("*")}

    def run(words: str) -> str:
        before = files()
        capfd.readouterr()
        with without_weights():
            assert cli("bench", "--dry-run", *words.split()) == 0
        assert files() == before
        return capfd.readouterr().out

    return run


@pytest.fixture
def sampled(cli) -> Callable[[str], dict[str, int]]:
    """A function that makes a benchmark's samples without measuring them, and returns the NFE of each model."""

    def run(words: str) -> dict[str, int]:
        calls = {}

        def only_sample(request: Request, sources: object) -> list[Path]:
            for lazy in request.models:
                model = lazy.load()
                prompts = load_prompts(request.suite, model.domain, limit=request.limit)
                generate(Generation(request.suite, prompts, model, request.batch_size), request.out / model.name)
                calls[model.name] = model.network_calls
            return SuiteRun([])

        with patch("pdmd.benchmark.commands.bench._run", only_sample):
            assert cli("bench", *words.split()) == 0
        return calls

    return run


@pytest.mark.parametrize(
    "words",
    [
        "--model=wan --model=student --model=FastWan",
        "--model=student --with-teacher --untrained-calls=2 --untrained-solver=pc --untrained-solver=unguided",
        "--model=wan --lora=Wan2.2-Lightning.safetensors --with-teacher --height=16",
        "--model=wan --timesteps=900,500 --scheduler=FlowMatchEulerDiscreteScheduler",
        f"--model=sd --lora={DMD2} --steps=4 --steps=2",
        "--model=sd --model=wan-call --scheduler=euler",
        "--model=sd --model=qwen --guidance=4 --steps=2",
    ],
)
def test_the_rows_their_nfe_and_their_existing_samples_are_those_of_the_run(words, in_models, sampled, dry_run) -> None:
    calls = sampled(f"{FEW} {words}")
    planned = table_of(dry_run(f"{FEW} {words} --limit=2"))
    assert [(name, *cells[:3]) for name, cells in planned.items()] == [
        (name, str(nfe), "4", "2") for name, nfe in calls.items()
    ]


def test_samples_count_only_if_the_run_would_reuse_them(in_models, sampled, dry_run, tmp_path) -> None:
    def existing(words: str = "") -> str:
        return table_of(dry_run(f"{FEW} --model=mine {words}"))["mine"][2]

    write_settings(tmp_path / "mine", base="../wan")
    sampled(f"{FEW} --model=mine")
    others = "--steps=2", "--guidance=2", "--shift=2", "--height=16", "--negative-prompt=blur", "--dtype=bfloat16"
    assert [existing(option) for option in (*others, "--clips", "--lossless")] == ["0"] * (len(others) + 2)
    sampled(f"{FEW} --model=mine --steps=2")
    assert existing() == "2"  # they come back from earlier/
    next(tmp_path.glob("bench/diversity/mine/media/*")).unlink()
    assert existing("--steps=2") == "1"
    write_settings(tmp_path / "mine", base="../wan", lora="../style.safetensors")
    assert existing() == "0"


def test_it_says_why_samples_would_be_set_aside(in_models, sampled, cli, capfd) -> None:
    """The user learns it before the hours of sampling are booked."""
    sampled(f"{FEW} --model=wan --scheduler=euler --steps=2 --batch-size=2")
    for options, expected in ("--steps=2", ""), ("--steps=3 --batch-size=4", "give --steps 2 --batch-size 2"):
        capfd.readouterr()
        assert cli("bench", "--dry-run", *f"{FEW} --model=wan --scheduler=euler {options}".split()) == 0
        assert capfd.readouterr().err.partition("to reuse them, ")[2].strip() == expected


def test_wan_is_priced_by_the_trainers_estimate_without_a_gpu_or_a_download(dry_run, tmp_path) -> None:
    with serving(tmp_path / "hub") as hub:
        printed = dry_run(f"--model={WAN} --model=lightx2v/Wan2.2-Lightning --device=cuda --fetch")
        assert not hub.requests
    (h100,) = [gpu for gpu in read_gpus() if gpu.name == "H100"]
    hours = 100 * find_size(WAN).forward_flops() / (h100.bfloat16 * 1e12 * h100.utilisation) / 3600
    for section, samples in ("first round", 16), ("all", 220), ("at most", 880):
        nfe, count, _, _, dollars = table_of(printed, section)[Path(WAN).name]
        assert (nfe, int(count)) == ("100", samples)
        assert float(dollars) == pytest.approx(samples * hours * h100.price, abs=0.01)
    assert f"{WAN} (28.9 GB, or half that in bfloat16)" in printed
    assert "low_noise_model.safetensors (size unknown)" in printed
    assert re.search(r"the downloads: [\d.]+ GB, plus those of unknown size", printed)
    assert f"before compression: {2 * 880 * 81 * 480 * 832 * 3 / GB:.1f} GB" in printed


@pytest.mark.parametrize("suite", ["motion", "diversity --clips"])
def test_the_manual_has_the_cost_of_readmes_commands(suite, dry_run, tmp_path) -> None:
    """README's student takes four steps without guidance."""
    write_settings(tmp_path / "student", base=WAN, steps=4, guidance=1)
    with serving(tmp_path / "hub"):
        printed = dry_run(f"--suite {suite} --model=student --with-teacher")
    teacher, student = table_of(printed).values()
    dollars = re.findall(r"^  H100 +\S+ \w+ +\S+ +\S+ h +(\S+)", printed, re.MULTILINE)[0]
    row = f"| `{suite}` | {teacher[1]} | {teacher[3]} | {student[3]} | {float(dollars):.0f} |"
    assert row in (ROOT / "docs/gpus.md").read_text(encoding="utf-8")


def test_a_function_is_not_run_and_its_cost_is_not_known(dry_run, tmp_path) -> None:
    (tmp_path / "mine.py").write_text("raise SystemExit('it loads its weights')")
    printed = dry_run("--model=mine.py:make")
    assert table_of(printed) == {"mine-make": ["?", "220", "0"]}
    assert "The cost of mine-make is not known" in printed


def test_a_checkpoint_is_not_read(in_models, cli, dry_run) -> None:
    assert cli("train", "--teacher=wan", "--method=dmd", *ONE_UPDATE, "--out=run") == 0
    planned = table_of(dry_run("--model=run/checkpoints --with-teacher"))
    assert {name: cells[0] for name, cells in planned.items()} == {"wan": "6", "run-step-000001": "1"}


def test_a_program_can_ask_too(route_models, tmp_path, capfd) -> None:
    settings = {"prompts": ["a fox"], "timesteps": [900, 500.5], "guidance": 1, "dry_run": True}
    assert pdmd.bench("motion", [route_models / "ltx"], tmp_path / "out", **settings) == []
    assert table_of(capfd.readouterr().out)["ltx"][:2] == ["2", "1"]
    assert not (tmp_path / "out").exists()


def test_a_refused_dry_run_marks_no_result_as_stale(in_models, bench, refused, tmp_path) -> None:
    write_settings(tmp_path / "mine", base="../wan")
    bench("motion", "--model=mine")
    write_settings(tmp_path / "mine", base="../gone")
    assert "gone" in refused("bench", "--dry-run", "--model=mine", "--out=out")
    assert "--json has no effect" in refused("bench", "--dry-run", "--model=wan", "--json=cost.json")
    assert "--dry-run has no effect" in refused("bench", "--dry-run", "--model=ddpm")
    assert "your own module" in refused("bench", "--dry-run", "--model=wan", "--teacher=mine.py:make")


def test_it_prints_the_plan_and_the_gpus_that_fit(cli, capfd) -> None:
    """The 14 billion weights alone take 29 GB, which is more than an RTX 4090 has."""
    assert cli("bench", "--model=wan2.1-14b", "--steps=20", "--guidance=4", "--shift=6", "--dry-run") == 0
    plan, memory, *_ = capfd.readouterr().out.splitlines()
    assert plan == "wan2.1-14b: 20 steps of euler, guidance 4, shift 6; 480 x 832, 81 frames"
    assert 29 < int(memory.split()[2]) < 40
    assert "H100" in memory
    assert "RTX 4090" not in memory


@pytest.mark.parametrize("dry_run", [[], ["--dry-run"]])
def test_it_refuses_the_negative_prompt_that_the_run_refuses(tmp_path, refused, dry_run) -> None:
    """FLUX.1 has no CFG by default, which no file states."""
    model = stock_pipelines.save(stock_pipelines.flux1, tmp_path / "flux")
    line = refused("bench", "--model", model, "--suite=diversity", "--negative-prompt=blurry", *dry_run)
    assert "samples without guidance" in line


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("--model=FastWan --steps=2", "FastWan takes 3 steps"),
        ("--model=sd --timesteps=900,500", "takes no timesteps"),
        ("--model=pans --height=48", "makes samples of one size"),
    ],
)
def test_it_refuses_the_settings_that_the_loaded_model_refuses(words, cause, in_models, refused) -> None:
    bench = "bench", "--suite=diversity", *words.split()
    (line,) = {refused(*bench), refused(*bench, "--dry-run")}
    assert cause in line


def test_a_published_model_without_files_gets_the_sampler_and_the_shift_of_its_files(cli, capfd) -> None:
    """Qwen-Image's scheduler has mu = 0.5 + 0.4 (4096 - 256) / (8192 - 256) for 4096 tokens, and exp(mu) = 2.0008."""
    assert cli("bench", "--model=qwen-image", "--suite=diversity", "--dry-run") == 0
    assert capfd.readouterr().out.startswith("qwen-image: 50 steps of euler, guidance 4, shift 2.0008")
