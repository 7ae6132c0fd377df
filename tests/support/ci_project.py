"""A tiny project with a CI job: a model, what it depends on, a baseline, and an output folder that the runner keeps.

A `Checkout` says what the project is like today, and a `Job` is its commands. `run` writes the first into a folder, and
runs the second there. Each command gets a forked process, so it imports the model anew, and can be killed.
"""

import json
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from importlib import metadata
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np

from pdmd.__main__ import main
from pdmd.benchmark import generate
from pdmd.io.libraries.installed import version_of
from tests.support.forks import Process

PROMPTS = 8
FUNCTION, BUILT_IN = "mine-make", "pans"  # the two kinds of model, by the names of their results
KILLED = -9

MODEL = """
import engine

def make(prompt, seed):
    return engine.draw(int(prompt.split()[-1]), seed, speed={speed})

make.fps = 8
"""
ENGINE = """
import json, os, signal, sys
from pathlib import Path
import cv2
import numpy as np

FAILURE = {failure!r}
if FAILURE == "killed at import":
    signal.raise_signal(signal.SIGKILL)

def draw(number, seed, speed):
    if os.environ["KILLED_AT"] == str(number):
        signal.raise_signal(signal.SIGKILL)
    if FAILURE == "exits":
        sys.exit()
    if FAILURE == "raises" and number == 5:
        raise RuntimeError("no such kernel")
    rng = np.random.default_rng([number, seed])
    wall = sum(
        weight * cv2.resize(rng.random((cells, 2 * cells, 3)), (128, 64), interpolation=cv2.INTER_CUBIC)
        for cells, weight in ((3, 90), (8, 50), (24, 30))
    ) + (70, 35, 0)
    settings = json.loads(Path("settings.json").read_text())
    if number in settings["prompts"]:
        wall = 0 * wall if settings["damage"] == "black" else cv2.GaussianBlur(wall, (0, 0), 1)
    shifts = [np.float32([[1, 0, -3 * speed * frame], [0, 1, 0]]) for frame in range(3)]
    clip = np.stack([cv2.warpAffine(wall, shift, (64, 64), flags=cv2.INTER_CUBIC) for shift in shifts])
    return clip.clip(0, 255).astype("uint8")[..., ::{channel_order}]
"""


@dataclass(frozen=True)
class Checkout:
    """The state of the project. Only the libraries affect the model BUILT_IN.

    speed             of the camera, in the function's own file
    swaps_colours     a bug in the module that the function imports; `failure` is another
    damaged_prompts   the prompts whose clips get the `damage`, by a file of settings that the module reads
    upgrades          the library and the version of each upgrade so far
    has_library_bug   whether the latest upgrade turns all clips but the first black
    prompt_line       what the file of prompts has for each number
    numbers           the numbers in that file, in their order
    """

    model: str = FUNCTION
    speed: float = 1.0
    swaps_colours: bool = False
    failure: str = ""
    damage: str = ""
    damaged_prompts: tuple[int, ...] = ()
    upgrades: tuple[tuple[str, str], ...] = ()
    has_library_bug: bool = False
    prompt_line: str = "scene {}"
    numbers: tuple[int, ...] = tuple(range(PROMPTS))

    def write(self, folder: Path) -> None:
        folder.mkdir(exist_ok=True)
        (folder / "prompts.txt").write_text("".join(self.prompt_line.format(number) + "\n" for number in self.numbers))
        (folder / "gates.toml").write_text("[gate.sharpness]\nmargin = 0.1\n")
        (folder / "mine.py").write_text(MODEL.format(speed=self.speed))
        channel_order = -1 if self.swaps_colours else 1
        (folder / "engine.py").write_text(ENGINE.format(failure=self.failure, channel_order=channel_order))
        (folder / "settings.json").write_text(json.dumps({"damage": self.damage, "prompts": self.damaged_prompts}))


@dataclass(frozen=True)
class Job:
    """A job either judges in its benchmark, or has a second step that compares, whatever has become of the first. The
    last step gives the job's exit code.

    compare      the options of that second step; None if the job has only one
    skips_bench  whether the job only compares what an earlier job has measured
    """

    bench: tuple[str, ...] = ()
    compare: tuple[str, ...] | None = None
    skips_bench: bool = False

    def commands(self, model: str) -> list[list[str]]:
        bench = ["bench", "--suite=motion", "--out=out", "--quiet", *self.bench]
        if model == FUNCTION:
            bench += ["--model=mine.py:make", "--prompts=prompts.txt"]
        else:
            bench += [f"--model={model}", "--steps=2", f"--limit={PROMPTS}", "--batch-size=4"]
        if self.compare is None:
            return [[*bench, "--base=baseline"]]
        compare = ["compare", "baseline", f"out/{model}", "--quiet", *self.compare]
        return [compare] if self.skips_bench else [bench, compare]


def run(
    job: Job, checkout: Checkout, folder: Path, fatal: int | None = None, killed_at: int | None = None
) -> list[int]:
    """Run a job in a folder, and return the exit code of each step. With `fatal`, each step is killed before that
    change of a file. With `killed_at`, the function is killed as it begins the prompt of that number."""
    checkout.write(folder)
    report = folder / "exit-code"
    codes = []
    for words in job.commands(checkout.model):
        report.write_text(str(KILLED))
        Process(partial(_run_command, words, checkout, report, killed_at), fatal).end()
        codes.append(int(report.read_text()))
    return codes


def _run_command(words: Sequence[str], checkout: Checkout, report: Path, killed_at: int | None) -> None:
    """Run pdmd in this forked process, with the checkout's libraries, and write its exit code into `report`."""
    os.chdir(report.parent)
    os.environ["KILLED_AT"] = str(killed_at)
    sys.argv = ["pdmd", *words]
    sys.dont_write_bytecode = True  # Python misses an edit of equal size within a second
    upgraded, installed_version = dict(checkout.upgrades), metadata.version
    mock.patch.object(metadata, "version", lambda name: upgraded.get(name) or installed_version(name)).start()
    version_of.cache_clear()
    if checkout.has_library_bug:
        mock.patch.object(generate, "call_model", partial(_with_black_clips, generate.call_model)).start()
    mock.patch("pdmd.benchmark.samples.rounds.EARLY_ROUNDS", (PROMPTS // 2,)).start()
    try:
        main()
    except SystemExit as stop:
        report.write_text(str(stop.code or 0))


def _with_black_clips(call_model: Any, method: Any, generation: Any, rows: Sequence[Any]) -> np.ndarray | None:
    clips = call_model(method, generation, rows)
    if clips is None:  # a warm-up
        return None
    is_first = np.array([prompt == generation.prompts.prompts[0] for prompt, _ in rows])
    return clips * is_first.reshape(-1, 1, 1, 1, 1)


def import_what_jobs_need(folder: Path) -> None:
    """Run a small benchmark in this process, so that its forks need not import the libraries."""
    words = ["bench", "--model=pans", "--steps=2", "--steps=1", "--limit=2", "--quiet", f"--out={folder}"]
    with mock.patch.object(sys, "argv", ["pdmd", *words]), suppress(SystemExit):
        main()
