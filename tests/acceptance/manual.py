"""The commands in the manual, and how they are shortened for a test."""

import re
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[2]
PAGES = ["README.md", "examples/README.md", *sorted(f"docs/{path.name}" for path in ROOT.glob("docs/*.md"))]
#: A line of a code block is a command if it has a prompt, or begins with one of these programs.
PROGRAMS = (
    *("pdmd", "nox", "python", "python3", "pip", "uv", "torchrun", "srun", "tensorboard", "pytest", "jupyter"),
    *("hf", "curl", "git", "bash", "sh", "cd", "export", "sudo", "docker"),
)
NEEDS_INDEX = "it installs from the package index"
NEEDS_WEIGHTS = "it downloads the metrics' networks; tests/benchmark/features/test_weights.py tests the downloads"
SLOW_GRAPHS = "the export takes a minute; `nox -s slow` exports graphs and samples them"
#: The documented commands that no acceptance test runs, with the reason.
NOT_RUN = {
    "pip install nox && nox -s tests": "it runs these tests",
    "pip install nox && nox -s site": "it needs npm, and trains for 20 minutes; the workflow docs.yml runs it",
    "python -m http.server --bind 127.0.0.1 --directory site": "tests/docs/test_live.py tests the page that it serves",
    "pdmd train --resume --processes 8 --teacher wan2.1-1.3b --device cuda --out runs/job &": (
        "tests/train/test_scheduler.py runs its whole script"
    ),
    "pip install torch==2.13.0+cu126 torchvision==0.28.0+cu126 "
    "--extra-index-url https://download.pytorch.org/whl/cu126": NEEDS_INDEX,
    "hf download Wan-AI/Wan2.1-T2V-1.3B-Diffusers": "it is Hugging Face's program, and only fills its cache",
    "pdmd doctor --fetch raft --fetch dinov3 --fetch lpips_trunk --fetch dinov2": NEEDS_WEIGHTS,
    "pip install -c constraints.txt -e .": f"{NEEDS_INDEX}; every session of nox runs it",
    "pip list --format=freeze --exclude pdmd > mine.txt": "it only prepares the next command, which installs",
    'pip install -c mine.txt "./light[all]"': NEEDS_INDEX,
    "pip install -c constraints.txt -r compare-only.txt": NEEDS_INDEX,
    "pip install --no-deps -e .": "it would replace the installation that is being tested",
    "pdmd export runs/sprites graphs --format onnx": SLOW_GRAPHS,
    "python examples/sample_onnx.py": SLOW_GRAPHS,
}

#: What is replaced in a command that is typed, because tests have no GPU and no server with the metrics' weights.
WITHOUT_GPU = {
    "--device cuda": "--device cpu",
    " --fetch": "",
    "--clips --model runs/wan": "--clips --without lpips --without dinov3_similarity --model runs/wan",
}
#: How docs/methods.md starts pdmd on eight machines.
PAPERS_LAUNCHER = (
    "torchrun --nnodes 8 --nproc-per-node 8 --rdzv-backend c10d --rdzv-endpoint node1:29500 --rdzv-id paper "
    "--signals-to-handle SIGTERM,SIGINT,SIGHUP,SIGUSR1 --shutdown-timeout 600 -m pdmd"
)
#: What is replaced in every command, because tests have little time and no package index.
REPLACED = {
    PAPERS_LAUNCHER: "pdmd",
    "lr=9e-5 --set generator_steps=720": "lr=9e-5 --set generator_steps=6",
    "--report-to mlflow": "--report-to mlflow --set checkpoint_every=1",  # so both kept checkpoints are of phase 2
    "--processes 8": "--processes 2",
    "--nproc-per-node 8": "--standalone --nproc-per-node 2",
    "pip install nox && nox": "nox --no-venv --no-install",
    "--seeds max --out bench": "--out bench",  # the baselines of docs/ci.md
    "generator_steps=1200": "generator_steps=6",
    "--out runs/paper-": "--set 'sizes=[32x32]' --set frames=5 --out runs/paper-",
}
SHORT_TRAINING = "--set batch=2 --set accumulate=1 --set pool=4 --set prompt_count=8"
UPDATES = 4
#: What no option shortens. Validation would take most of a short training. README's first commands keep all of these.
SHORT_VALIDATION = {
    "pdmd.train.validating.validation_set.PROMPTS": 2,
    "pdmd.train.validating.validation_set.SEEDS": 2,
    "pdmd.train.validating.validation_set.EXTRA_PROMPTS": 2,
    "pdmd.train.validating.validation_set.FINISH_STEPS": 2,
    "pdmd.domains.pans.Pans.validation_seeds": 2,
}
SHORT_CONSTANTS = SHORT_VALIDATION | {
    "pdmd.benchmark.features.dino.SIDE2": 56,
    "pdmd.reproduce.one_dimension.STEPS": 20,
    "pdmd.reproduce.one_dimension.EULER_STEPS": 10,
}
#: The fewest prompts that a gate judges, and the fewest images that a set may have.
FEW_PROMPTS, FEW_IMAGES = 4, 20
ONE_BATCH = f"--limit {FEW_PROMPTS} --batch-size {FEW_PROMPTS}"  # a larger batch would be padded


@dataclass(frozen=True)
class Command:
    """A line of shell, and the heading that it stands under."""

    line: str
    heading: str


def commands_of(page: str) -> list[Command]:
    """The commands in a page's code blocks, in their order."""
    text = re.sub(r" *\\\n +", " ", (ROOT / page).read_text(encoding="utf-8"))
    commands, heading, language = [], "", None
    for line in text.splitlines():
        if line.startswith("```"):
            language = line[3:] if language is None else None
        elif language is None and line.startswith("#"):
            heading = line.lstrip("# ")
        elif language in ("", "sh", "bash", "console") or (language is None and line.startswith("    ")):
            code = re.sub(r"\s+# .*", "", line).strip()
            if _is_command(code):
                commands.append(Command(code.removeprefix("$ "), heading))
    return commands


def documented_code(page: str, words: str) -> str:
    """The page's block of code that has these words."""
    blocks = re.findall(r"```\w*\n(.*?)```", (ROOT / page).read_text(encoding="utf-8"), re.DOTALL)
    return next(block for block in blocks if words in block)


def github_job() -> dict[str, Any]:
    """The job of the workflow in docs/ci.md."""
    page = (ROOT / "docs/ci.md").read_text(encoding="utf-8")
    (workflow,) = re.findall(r"^    on: .*\n(?:    .*\n)+", page, re.MULTILINE)
    return dict(yaml.safe_load(workflow)["jobs"]["motion"])


def _is_command(code: str) -> bool:
    program = re.sub(r"^(?:[A-Z_]+=\S* )+", "", code).partition(" ")[0]
    return program == "$" or program in PROGRAMS


def kind_of(line: str) -> str:
    """pdmd's command in a line, such as "train", nox's session, or else the program."""
    words = shlex.split(line)
    for before in "pdmd", "-s":
        if before in words[:-1]:
            return words[words.index(before) + 1]
    return words[0]


def shortened(line: str, names: dict[str, str] | None = None, on_card: bool = False) -> str:
    """A command that takes seconds on a CPU. `names` maps a name in the command to the name that replaces it. A
    command `on_card` is for the simulated card, and keeps its device and its downloads."""
    for old, new in (REPLACED if on_card else WITHOUT_GPU | REPLACED).items():
        line = line.replace(old, new)
    for placeholder, name in (names or {}).items():
        line = re.sub(rf"\b{placeholder}\b", name, line)
    kind = kind_of(line)
    is_module = ".py:" in line or "--teacher pans" in line or "recipe.toml" in line  # that recipe's teacher is pans
    if kind == "train" and is_module:  # a module brings its own prompts
        return f"{line} --set generator_steps={UPDATES} --set batch=2"
    if kind == "train" and "--resume" not in line and "--dry-run" not in line:
        return f"{line} --set generator_steps={UPDATES} {SHORT_TRAINING}"
    if kind == "quickstart":
        return f"{line} -- --set generator_steps={UPDATES} --set batch=2 {ONE_BATCH}"
    if kind == "demo":
        return f"{line} -- --set generator_steps={UPDATES} {SHORT_TRAINING} {ONE_BATCH}"
    if kind == "bench" and "--suite diversity" in line:
        return f"{line} --limit 2 --seeds 4"
    has_batches = not re.search(r"--media|\.py:|--model Wan-AI/(?!.* --shift)", line)  # only Euler steps take batches
    if kind == "bench" and "--suite" in line and has_batches and not on_card:  # a card chooses its own batch size
        return f"{line} {ONE_BATCH}"
    if kind == "bench" and ("--suite" in line or "prepare-i2v" in line):
        return f"{line} --limit {FEW_PROMPTS}"
    if kind == "bench" and "--with-teacher" in line:
        return f"{line} --limit {FEW_IMAGES}"
    if kind == "tensorboard":
        return f"{line} --port 0"
    return line
