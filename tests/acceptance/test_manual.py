"""Every command of the manual works when it is typed, and prints no warning.

A page's commands run in their order, in one folder.
"""

import json
import re
import shutil
import xml.etree.ElementTree as ET
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pytest
import yaml

from pdmd.media import write_video
from tests.support.film_clips import changed, film, setting

from . import screens, stand_ins
from .manual import NOT_RUN, PAGES, ROOT, commands_of, documented_code, github_job, kind_of, shortened
from .stand_ins import SD15, WAN, WAN_I2V, Z_IMAGE
from .terminal import Shown, Terminal

THREE_COMMANDS = "Train, measure, check"
TUTORIAL = "docs/start.md"
#: The other pages are marked `extended`, so that a quick run can leave them out.
CORE_PAGES = "README.md", TUTORIAL, "docs/install.md", "docs/evaluate.md"
OWN_MODULES = ROOT / "tests/support/own_modules.py"
#: What the sessions `quickstart` and `demo` need of the checkout.
NOX_FILES = "noxfile.py", "tests/sessions", "tests/__init__.py"
#: The frames, rows and columns in which the manual's new.mp4 is damaged.
BLACK_TILE = np.s_[8:13, :40, -60:]
#: A repository's code, which pans over tiles.
ENGINE = """
import numpy as np

prompts = []

def make(prompt, seed):
    prompts.append(prompt)
    speed = {speed}
    tiles = np.random.default_rng(list(prompt.encode())).integers(50, 205, (8, 10, 3), np.uint8)
    wall = tiles.repeat(8, 0).repeat(8, 1)
    return np.stack([wall[:, speed * frame :][:, :64] for frame in range(5)])
"""


@dataclass(frozen=True)
class Reader:
    """Somebody who follows a page, and who has the files that its commands name."""

    terminal: Terminal
    stand_in: Callable[[str], Path]

    def follow(self, lines: Iterable[str]) -> list[Shown]:
        shown = []
        for line in lines:
            line = shortened(line)
            self.bring_files(line)
            screen = screens.run(self.terminal, line)
            assert screens.warnings(screen) == [], screen
            shown.append(screen)
        return shown

    def bring_files(self, line: str) -> None:
        """Make what a command reads, unless an earlier command has made it."""
        folder = self.terminal.folder
        makers: dict[str, Callable[[Path], object]] = {
            "noxfile.py": lambda _: stand_ins.copy_from_checkout(folder, *NOX_FILES),
            "examples": lambda _: stand_ins.copy_from_checkout(folder, "examples"),
            "reports/paper": lambda _: stand_ins.copy_from_checkout(folder, "reports/paper"),
            "mine.safetensors": lambda file: stand_ins.write_lora(file, self.stand_in(WAN)),
            "my.safetensors": lambda file: stand_ins.write_lora(file, self.stand_in(Z_IMAGE)),
            "my-fine-tune.safetensors": lambda file: stand_ins.write_checkpoint(file, self.stand_in(SD15)),
            "gates.toml": lambda file: file.write_text(documented_code("docs/ci.md", "[gate.optical_flow]")),
            "models/my-wan": lambda model: shutil.copytree(self.stand_in(WAN), model),
            "mine.py": stand_ins.write_function,
            "my_metrics.py": lambda file: file.write_text(documented_code("docs/extend.md", "def redness")),
            "recipe.toml": lambda file: file.write_text(documented_code("docs/settings.md", "teacher = ")),
            "my_teacher.py": lambda file: file.write_text(f"{OWN_MODULES.read_text()}\nmake = images\n"),
            "prompts.txt": lambda file: file.write_text("a dog runs\na boat drifts away\n"),
            "frames.jsonl": stand_ins.write_prompts_with_images,
            "reference.mp4": lambda file: write_video(file, film(0), 8),
            "new.mp4": lambda file: write_video(file, changed(0, setting(BLACK_TILE, 0)), 8),
            "votes": self.vote,
            "runs/wan": lambda _: self.train(f"--teacher {WAN} --out runs/wan"),
            "runs/i2v": lambda _: self.train_from_images("runs/i2v"),
        }
        if "--resume" in line:  # it reads the run that it writes
            read = line
        else:
            read = re.sub(r"--out \S+|(?<=export )(\S+) \S+", r"\1", line)  # without what the command writes
        read += {"quickstart": " noxfile.py", "demo": " noxfile.py", "reproduce": " reports/paper"}.get(
            kind_of(line), ""
        )
        for name, make in makers.items():
            if re.search(rf"[ =]{re.escape(name)}([/: ]|$)", read) and not (folder / name).exists():
                make(folder / name)
        if "base/ student/" in line:
            self.name_clips(line)

    def train(self, options: str) -> None:
        screens.run(self.terminal, shortened(f"pdmd train {options}"))

    def train_from_images(self, out: str) -> None:
        stand_ins.write_prompts_with_images(self.terminal.folder / "frames.jsonl")
        self.train(f"--teacher {WAN_I2V} --set prompts=frames.jsonl --out {out}")

    def name_clips(self, line: str) -> None:
        """Fill base/ and student/ with clips whose names fit the command's patterns."""
        names = ["cat", "dog", "fox", "owl"]
        if "{category}" in line:
            names = ["pets/cat_0", "pets/dog_0", "wild/fox_0", "wild/owl_0"]
        stand_ins.write_clips(self.terminal.folder / "base", names)
        stand_ins.write_clips(self.terminal.folder / "student", names, speed=1)

    def vote(self, votes: Path) -> None:
        """Save the files of two people who chose the left clip of each pair on the page of the vote."""
        page = (self.terminal.folder / "vote.html").read_text(encoding="utf-8")
        (content,) = map(json.loads, re.findall(r'id="content">(.*)</script>', page))
        choices = []
        for pair in content["pairs"]:
            left, right = (clip["id"] for clip in pair["clips"])
            choices.append({"left": left, "right": right, "choice": "left"})
        votes.mkdir()
        for person in "ab":
            ballot = {"pdmd_votes": 1, "question": content["question"], "session": person, "votes": choices}
            (votes / f"{person}.json").write_text(json.dumps(ballot))


def lines_of(page: str) -> list[str]:
    """The commands that the test of a page types."""
    commands = [command for command in commands_of(page) if command.heading != THREE_COMMANDS]
    return [command.line for command in commands if command.line not in NOT_RUN]


def test_every_documented_command_is_run_or_has_a_reason() -> None:
    lines = {command.line for page in PAGES for command in commands_of(page)}
    unchecked = [line for line in lines - set(NOT_RUN) if kind_of(line) not in screens.CHECKS]
    assert unchecked == [], "say in screens.py what it must show, or in manual.NOT_RUN why it cannot run"
    assert set(NOT_RUN) <= lines, "the manual no longer has a command of manual.NOT_RUN"


@pytest.mark.integration
def test_the_three_commands_of_readme(cold_terminal, stand_in) -> None:
    lines = [command.line for command in commands_of("README.md") if command.heading == THREE_COMMANDS]
    trained = screens.run(cold_terminal, shortened(lines[0]).replace("pool=4", "pool=128"))  # a small one shows no bar
    measured, checked = Reader(cold_terminal, stand_in).follow(lines[1:])
    assert screens.warnings(trained) == [], trained
    for phase in 1, 2:
        assert trained.had_row(f"^phase {phase}, step" + screens.BAR), trained
    assert trained.had_row("^samples for the next phase" + screens.BAR), trained
    assert re.search(r"step +━{10,} .*\n  critic \d.*\n  validation: prompt accuracy \d", trained.text), trained
    assert "student: runs/sprites-phased/student" in trained.text
    for screen in measured, checked:
        assert re.search(r"motion: sprites-phased against sprites: (passed|undecided|FAILED)", screen.prose), screen
        assert screen.had_row(r"^optical flow \(DIS\), mean.* -20 % "), screen
        assert "4 instead of 80" in screen.prose, screen
    assert checked.code == measured.code, checked
    failures = list(ET.parse(cold_terminal.folder / "gates.xml").iter("failure"))
    assert bool(failures) == (checked.code == 1)


def check_tutorial(shown: list[Shown], folder: Path) -> None:
    """What holds for any students, so for shortened ones too. `nox -s regression` judges those of full length."""
    text = (ROOT / TUTORIAL).read_text(encoding="utf-8")
    printed = "\n".join(screen.text for screen in shown)
    lines_with_paths = re.findall(r"^    ((?:student|report|page|baseline): .*)", text, re.MULTILINE)
    assert len(lines_with_paths) >= 3
    assert [line for line in lines_with_paths if line not in printed] == []
    assert '<section class="opening">' in (folder / "bench/motion/report.html").read_text(encoding="utf-8")
    (in_ci,) = [screen for screen in shown if "--base baseline" in screen.command]
    assert in_ci.code == 0, in_ci
    assert "it is unchanged" in in_ci.prose, in_ci


def with_its_marks(page: str) -> object:
    return pytest.param(page, marks=() if page in CORE_PAGES else pytest.mark.extended)


@pytest.mark.acceptance
@pytest.mark.parametrize("page", [with_its_marks(page) for page in PAGES if lines_of(page)])
def test_the_commands_of_a_page(page: str, terminal, stand_in) -> None:
    shown = Reader(terminal, stand_in).follow(lines_of(page))
    for screen in shown:
        if "examples/student" in screen.command:
            assert screen.code == 1, screen
            by_sample = ".mp4" in screen.command or "--same-seed" in screen.command
            assert ("the motion freezes" if by_sample else "FAILED: 5 of 10 clips stand still") in screen.prose
    if page == "docs/same-seed.md":
        (pair,) = [screen for screen in shown if "new.mp4" in screen.command]
        (documented,) = re.findall(r"new\.mp4 against .*", (ROOT / page).read_text(encoding="utf-8"))
        assert pair.code == 1, pair
        assert documented in pair.prose
    if page == "docs/ci.md":  # both suites share the folder bench/
        (of_diversity,) = [screen for screen in shown if "--base baseline-diversity" in screen.command]
        assert of_diversity.code == 0, of_diversity
    if page == TUTORIAL:
        check_tutorial(shown, terminal.folder)
    if page == "docs/train.md":  # so what an unconditional training suggests has run, too
        (unconditional,) = [screen for screen in shown if stand_ins.CIFAR in screen.command]
        assert set(screens.suggestions(unconditional)) <= set(lines_of(page))


@pytest.mark.acceptance
def test_the_jobs_for_github_and_gitlab_tell_a_broken_commit_from_a_sound_one(terminal) -> None:
    """The commits change only the engine that the function imports, and the broken one spares the first sample."""
    assert github_job()["if"] == "github.event.pull_request.head.repo.full_name == github.repository"
    (script,) = yaml.safe_load(documented_code("docs/ci.md", "script:"))["motion"]["script"]
    job = f"{shortened(script)} --limit 8 --without content"  # the hub of the tests has no DINOv2
    commit = "git -c user.name=Jo -c user.email=jo@example.com commit -m change"

    (terminal.folder / "mine.py").write_text("from engine import make\n\nmake.fps = 8\n")
    (terminal.folder / "engine.py").write_text(ENGINE.format(speed="2"))
    (terminal.folder / "gates.toml").write_text(documented_code("docs/ci.md", "[gate.optical_flow]"))
    missing = terminal.type(job)
    assert missing.code == 2, missing
    assert terminal.type(missing.prose.rpartition("run: ")[2].strip()).code == 0  # it makes the baseline
    assert terminal.type(f"git init && git add baseline gates.toml mine.py engine.py && {commit}").code == 0

    def job_after_commit(speed: str) -> Shown:
        (terminal.folder / "engine.py").write_text(ENGINE.format(speed=speed))
        assert terminal.type(f"{commit} --all && git clean -ffdx").code == 0  # actions/checkout cleans like this
        return screens.run(terminal, job)

    sound = job_after_commit("1 + 1")
    assert sound.code == 0, sound
    assert "it is unchanged" in sound.prose, sound
    broken = job_after_commit("2 if prompt == prompts[0] else 0")
    assert broken.code == 1, broken
    assert "FAILED" in broken.prose, broken
