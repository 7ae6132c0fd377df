"""Whatever has happened to a project, a command that succeeds gives what the user has asked for:

    If `train` exits with 0, its student equals that of the same command in an empty folder. If `sample` or `export`
    exits with 0, its output equals what the student gave right after its training.

Each test draws a seeded history of edits, kills and repeated commands, which are typed or called from Python. The steps
are shuffled like a deck, which brings each kind into each history. PDMD_HISTORIES sets the number of long histories.
"""

import hashlib
import os
import shutil
import sys
from collections.abc import Callable
from contextlib import chdir
from functools import partial
from pathlib import Path
from random import Random

import pytest
import torch
from safetensors.torch import save_file

import pdmd
from pdmd.__main__ import main
from pdmd.media import read_video, write_video
from tests.support import tiny_pipelines
from tests.support.edited_models import change_json, change_weights
from tests.support.forks import DONE, Process

LONG_HISTORIES = int(os.environ.get("PDMD_HISTORIES", "3"))
SETTINGS = {
    **dict(teacher_lora="style.safetensors", prompts="prompts.txt", seed=1, student_rank=2, fake_rank=2, fits=1),
    **dict(batch=1, accumulate=1, pool=1, probe_every=0, ema=0, dtype="float32", generator_steps=2, checkpoint_every=1),
    "lr": 0.01,
}
INPUTS = "wan", "style.safetensors", "prompts.txt", "mine.py", "helper.py"
TRAINER = """from helper import shaped
from pdmd.trainer import Trainer

SIGN = 1


class Mine(Trainer):
    def student_gradient(self, *arguments):
        return SIGN * shaped(super().student_gradient(*arguments))
"""
PROMPT = "a dog runs"


def write_lora(file: Path, seed: int) -> None:
    rng, layer = torch.Generator().manual_seed(seed), "transformer.blocks.0.attn1.to_v"
    factors = {"A": torch.randn(2, 24, generator=rng), "B": torch.randn(24, 2, generator=rng)}
    save_file({f"{layer}.lora_{name}.weight": x for name, x in factors.items()}, file)


def replace_text(file: Path, old: str, new: str) -> None:
    file.write_text(file.read_text().replace(old, new))


#: What a user does to the project's folder. Each edit changes the student that training gives.
EDITS: dict[str, Callable[[Path], object]] = {
    "prompts": lambda folder: (folder / "prompts.txt").write_text("a green cross\na yellow circle\n"),
    "teacher's weights": lambda folder: change_weights(folder / "wan/transformer"),
    "teacher's configuration": lambda folder: change_json(folder / "wan/transformer/config.json", eps=0.1),
    "LoRA": lambda folder: write_lora(folder / "style.safetensors", seed=1),
    "guidance in pdmd.json": lambda folder: change_json(folder / "wan/pdmd.json", guidance=9.0),
    "size in pdmd.json": lambda folder: change_json(folder / "wan/pdmd.json", height=48, frames=9),
    "trainer": lambda folder: replace_text(folder / "mine.py", "SIGN = 1", "SIGN = -1"),
    "trainer's module": lambda folder: replace_text(folder / "helper.py", "return x", "return x.sign()"),
}


# The commands. Each runs in a fork, which imports the user's code anew, and can be killed.


def typed(*words: object) -> None:
    sys.argv = ["pdmd", *map(str, words)]
    main()


def train(settings: dict[str, object], from_python: bool) -> None:
    if from_python:
        pdmd.distill("wan", out="run", trainer="mine.py:Mine", quiet=True, **settings)
    else:
        options = [f"--set={key}={value}" for key, value in settings.items()]
        typed("train", "--resume", "--teacher=wan", "--trainer=mine.py:Mine", "--out=run", *options)


def sample(model: str, from_python: bool) -> None:
    if from_python:
        student = pdmd.load_student(model)
        write_video("clip.mp4", student.generate([PROMPT], [0])[0], student.fps)
    else:
        typed("sample", model, f"--prompt={PROMPT}", "--out=clip.mp4")


def succeeds(work: Callable[[], object], folder: Path, fatal: int | None = None) -> bool:
    def in_folder() -> None:
        os.chdir(folder)
        sys.dont_write_bytecode = True  # Python misses an edit of equal size within a second
        work()

    return Process(in_folder, fatal).end() == DONE


def weights_in(folder: Path) -> list[str]:
    return [hashlib.sha256(file.read_bytes()).hexdigest() for file in sorted(folder.glob("run/student/*.safetensors"))]


def clip_of(folder: Path, how: str) -> tuple[object, ...] | None:
    """Return the shape and the pixels of the run's sample, or None if a command refuses."""
    (folder / "clip.mp4").unlink(missing_ok=True)
    shutil.rmtree(folder / "export", ignore_errors=True)
    if how == "export" and not succeeds(partial(typed, "export", "run", "export", "--format=diffusers"), folder):
        return None
    if not succeeds(partial(sample, "export" if how == "export" else "run", how == "load_student"), folder):
        return None
    frames = read_video(folder / "clip.mp4").frames
    return frames.shape, hashlib.sha256(frames.tobytes()).hexdigest()


def copy_inputs(folder: Path, to: Path) -> None:
    to.mkdir(exist_ok=True)
    for name in INPUTS:
        if (folder / name).is_dir():
            shutil.copytree(folder / name, to / name, dirs_exist_ok=True, copy_function=shutil.copyfile)
        else:
            shutil.copyfile(folder / name, to / name)


@pytest.fixture(scope="module")
def project(tmp_path_factory) -> Path:
    """The inputs, and their finished run."""
    folder = tmp_path_factory.mktemp("project")
    tiny_pipelines.wan21(folder / "wan", domain="open")
    write_lora(folder / "style.safetensors", seed=0)
    (folder / "prompts.txt").write_text("a red circle\na blue square\n")
    (folder / "mine.py").write_text(TRAINER)
    (folder / "helper.py").write_text("def shaped(x):\n    return x\n")
    with chdir(folder):  # so that the forks need not import the libraries
        pdmd.distill("wan", out=tmp_path_factory.mktemp("imports") / "run", quiet=True, **SETTINGS)
    assert succeeds(partial(train, SETTINGS, False), folder)
    return folder


class History:
    """The user works in `kept`. Each step makes one change to the `project`, runs commands, and undoes the change. So a
    run in `kept` is always the project's, finished or not. `faults` lists where the rule was broken."""

    def __init__(self, project: Path, root: Path, rng: Random) -> None:
        self.project, self.kept, self.fresh, self.rng = project, root / "kept", root / "fresh", rng
        self.faults: list[str] = []
        self.clips = {how: clip_of(project, how) for how in ("sample", "load_student", "export")}
        assert all(self.clips.values())
        copy_inputs(project, self.kept)
        self.train_again()

    def play(self) -> list[str]:
        steps: list[Callable[[], None]] = [partial(self.edit, name) for name in EDITS]
        steps += [partial(self.leave_out, key) for key in ("teacher_lora", "seed")]
        steps += [self.comment_on_the_trainer, self.kill_a_new_run, self.kill_a_new_run, *[self.train_again] * 3]
        for step in self.rng.sample(steps, len(steps)):
            print(f"\n== {step}", flush=True)  # a failed test shows its history
            step()
        return self.faults

    def check(self, change: str, settings: dict[str, object]) -> None:
        """Use the run and repeat its training, and hold both to the rule."""
        is_finished = bool(weights_in(self.kept))
        if is_finished:
            how = self.rng.choice(list(self.clips))
            if clip_of(self.kept, how) not in (None, self.clips[how]):
                self.faults.append(f"{change}: {how} gives another sample")
        command = partial(train, settings, self.rng.random() < 0.5)
        if succeeds(command, self.kept):
            shutil.rmtree(self.fresh, ignore_errors=True)
            copy_inputs(self.kept, self.fresh)
            if not succeeds(command, self.fresh) or weights_in(self.kept) != weights_in(self.fresh):
                self.faults.append(f"{change}: {'a finished' if is_finished else 'a killed'} run gives another student")
            if weights_in(self.kept) != weights_in(self.project):  # the killed run had not recorded anything yet
                shutil.rmtree(self.kept / "run")

    # The steps

    def edit(self, name: str) -> None:
        EDITS[name](self.kept)
        self.check(name, SETTINGS)
        copy_inputs(self.project, self.kept)

    def leave_out(self, key: str) -> None:
        self.check(f"no {key}", {name: value for name, value in SETTINGS.items() if name != key})

    def comment_on_the_trainer(self) -> None:
        replace_text(self.kept / "mine.py", "class Mine", "# An experiment.\nclass Mine")
        self.train_again()
        copy_inputs(self.project, self.kept)

    def kill_a_new_run(self) -> None:
        shutil.rmtree(self.kept / "run", ignore_errors=True)
        succeeds(partial(train, SETTINGS, False), self.kept, fatal=self.rng.randrange(8, 24))

    def train_again(self) -> None:
        assert succeeds(partial(train, SETTINGS, self.rng.random() < 0.5), self.kept), "sound work is refused"
        assert weights_in(self.kept) == weights_in(self.project)


@pytest.mark.long
def test_a_command_gives_what_it_would_in_an_empty_folder(project, tmp_path) -> None:
    assert History(project, tmp_path, Random(0)).play() == []


@pytest.mark.fault("edits and kills between trainings")
@pytest.mark.parametrize("seed", range(1, 1 + LONG_HISTORIES))
def test_a_command_gives_what_it_would_in_an_empty_folder_in_other_histories(seed: int, project, tmp_path) -> None:
    assert History(project, tmp_path, Random(seed)).play() == []
