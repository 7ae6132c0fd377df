"""Whatever has happened to a project, a green job is about the model as it is now, on every prompt:

    If a job exits with 0, the same job also does so in an empty output folder, with the whole baseline and without
    --until-decided.

Each test draws a seeded history of edits, upgrades, kills, acceptances, copies and damaged files, and runs a job after
each step. A job takes a third of a second, so the steps are shuffled like a deck, which brings each kind into each
history.
PDMD_HISTORIES sets the number of long histories.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from tests.support.ci_project import BUILT_IN, FUNCTION, KILLED, PROMPTS, Checkout, Job, import_what_jobs_need, run

#: Each loss of this share passes, but two of them are too much.
SLOWER = 0.87
UNTIL_DECIDED, ALLOW_UNDECIDED = "--until-decided", "--allow-undecided"
ACCEPT = "--accept", "--reason=release"
OTHER_OPTIONS = (
    "--seeds=1",
    "--gates=gates.toml",
    "--same-seed",
    "--junit=gates.xml",
    "--json=all.json",
    ALLOW_UNDECIDED,
)
DAMAGED_PROMPTS = tuple(range(1, PROMPTS)), (0, 1), (2, 3), (4, 5), (6, 7)
BASELINE_FILES = "signatures.npz", "first", "first/result.json", "first/signatures.npz", "items.csv", "result.json"
OUTPUT_FILES = "result.json", "generation.json", "manifest.jsonl", "items.csv", "media", "stale.txt"
HARMS = "remove", "garble", "shorten"
LONG_HISTORIES = int(os.environ.get("PDMD_HISTORIES", "8"))


@pytest.fixture(scope="module")
def projects(tmp_path_factory) -> dict[str, Path]:
    """A project for each kind of model, after two releases. So it has a first baseline, and a full output folder."""
    import_what_jobs_need(tmp_path_factory.mktemp("imports"))
    folders = {}
    for model in FUNCTION, BUILT_IN:
        folder = tmp_path_factory.mktemp(model)
        for checkout in Checkout(model), Checkout(model, speed=SLOWER):
            assert run(Job(compare=ACCEPT), checkout, folder) == [0, 0]
        folders[model] = folder
    return folders


class History:
    """The runner's folder is `kept`. The baseline in `whole` is what it would have if no file had been damaged.

    Each job is that of a pull request, whose `checkout` is the `released` project with one change.
    """

    def __init__(self, model: str, project: Path, root: Path, rng: Random) -> None:
        self.rng = rng
        self.kept, self.whole, self.fresh = root / "kept", root / "whole", root / "fresh"
        shutil.copytree(project, self.kept)
        shutil.copytree(project / "baseline", self.whole)
        self.checkout = self.released = Checkout(model, speed=SLOWER)

    def play(self, decks: int) -> None:
        steps = [self.upgrade_a_library, self.kill_a_job, self.accept, self.harm_the_baseline, self.harm_the_output]
        steps += [self.copy_the_folder, self.change_the_dates]
        if self.checkout.model == FUNCTION:
            steps += [self.edit_the_model, self.break_an_import, self.damage_some_prompts] * 2
            steps += [self.cancel_a_job_and_change_the_model, self.edit_the_prompts]
        steps += [self.undo_the_change] * 3
        for _ in range(decks):
            for step in self.rng.sample(steps, len(steps)):
                print(f"\n== {step.__name__}")  # a failed test shows its history
                step()

    def check(self, job: Job) -> list[int]:
        """Run a job, hold it to the rule, and return the exit codes of its steps."""
        print(job, self.checkout, flush=True)
        codes = run(job, self.checkout, self.kept)
        assert 3 not in codes, "pdmd has crashed"
        if codes[-1] == 0:
            shutil.rmtree(self.fresh, ignore_errors=True)
            shutil.copytree(self.whole, self.fresh / "baseline")
            fresh_codes = run(replace(job, bench=without(job.bench, UNTIL_DECIDED)), self.checkout, self.fresh)
            assert set(fresh_codes) == {0}, "the job is green, but not from scratch"
            assert (self.fresh / "out" / self.checkout.model / "result.json").exists(), "it has measured nothing"
        return codes

    def any_job(self) -> Job:
        if self.rng.random() < 0.3:
            return Job(compare=())
        options = [option for option in OTHER_OPTIONS if self.rng.random() < 0.2]
        return Job((*options, UNTIL_DECIDED) if self.rng.random() < 0.6 else tuple(options))

    # The steps

    def undo_the_change(self) -> None:
        self.checkout = self.released
        assert self.check(self.any_job())[-1] == 0, "a sound model does not pass"

    def edit_the_model(self) -> None:
        self.checkout = self.rng.choice([self.slower(), replace(self.released, swaps_colours=True)])
        self.check(self.any_job())

    def slower(self) -> Checkout:
        return replace(self.released, speed=self.released.speed * SLOWER)

    def break_an_import(self) -> None:
        self.checkout = replace(self.released, failure=self.rng.choice(["exits", "killed at import", "raises"]))
        self.check(self.any_job())

    def damage_some_prompts(self) -> None:
        damage, prompts = self.rng.choice(["blur", "black"]), self.rng.choice(DAMAGED_PROMPTS)
        self.checkout = replace(self.released, damage=damage, damaged_prompts=prompts)
        self.check(self.any_job())

    def upgrade_a_library(self) -> None:
        """The upgrade has a bug, which the next version mends."""
        library = self.rng.choice(["torch", "diffusers", "transformers"])
        for has_bug in True, False:
            upgrades = *self.released.upgrades, (library, f"99.{len(self.released.upgrades)}")
            self.released = replace(self.released, upgrades=upgrades)
            self.checkout = replace(self.released, has_library_bug=has_bug)
            self.check(self.any_job())

    def kill_a_job(self) -> None:
        self.checkout = self.rng.choice([self.released, self.slower()])
        run(self.any_job(), self.checkout, self.kept, fatal=self.rng.randrange(60))

    def cancel_a_job_and_change_the_model(self) -> None:
        """The job is killed just before its last sample. The next job has to notice a damage, and also a repair."""
        damaged = replace(self.released, damage="black", damaged_prompts=self.rng.choice(DAMAGED_PROMPTS[2:4]))
        for cancelled, changed in (self.released, damaged), (damaged, self.released):
            assert run(Job(), cancelled, self.kept, killed_at=PROMPTS - 1) == [KILLED]
            self.checkout = changed
            assert self.check(Job()) == [0 if changed == self.released else 1]

    def accept(self) -> None:
        if self.check(Job(compare=ACCEPT))[-1] == 0:
            shutil.rmtree(self.whole)
            shutil.copytree(self.fresh / "baseline", self.whole)

    def harm_the_baseline(self) -> None:
        """Try models whose fault only a part of the baseline shows. Then restore the baseline."""
        for checkout in self.slower(), replace(self.released, swaps_colours=True):
            self.checkout = checkout
            for name in self.rng.sample(BASELINE_FILES, 2):
                harm(self.kept / "baseline" / name, self.rng.choice(HARMS))
                job = self.any_job()
                job = replace(job, bench=without(job.bench, ALLOW_UNDECIDED))  # it waives what could not be judged
                self.check(self.rng.choice([job, Job(compare=(*ACCEPT, ALLOW_UNDECIDED))]))
                shutil.rmtree(self.kept / "baseline")
                shutil.copytree(self.whole, self.kept / "baseline")

    def copy_the_folder(self) -> None:
        """The runner restores its folder from a cache, which writes each file anew."""
        with self.keeping_the_verdict():
            moved = self.kept.rename(self.kept.with_name("cached"))
            shutil.copytree(moved, self.kept, copy_function=shutil.copyfile)
            shutil.rmtree(moved)

    def change_the_dates(self) -> None:
        with self.keeping_the_verdict():
            for path in sorted(self.kept.rglob("*")):
                date = self.rng.uniform(1e9, 2e9)
                os.utime(path, (date, date))

    @contextmanager
    def keeping_the_verdict(self) -> Iterator[None]:
        """What the block does must not change the verdict on the result that the last job has left."""
        job = Job(compare=(), skips_bench=True)
        before = run(job, self.checkout, self.kept)
        yield
        assert run(job, self.checkout, self.kept) == before
        self.check(self.any_job())

    def edit_the_prompts(self) -> None:
        """One prompt of so few is beyond the limit, so not even a sound model passes on the others."""
        numbers = list(self.released.numbers)
        place = self.rng.randrange(PROMPTS)
        numbers[place : place + self.rng.choice([0, 1])] = self.rng.choice([[PROMPTS], [PROMPTS, PROMPTS + 1]])
        self.checkout = replace(self.released, numbers=tuple(numbers))
        job = self.any_job()
        assert self.check(replace(job, bench=without(job.bench, ALLOW_UNDECIDED)))[-1] == 1
        self.checkout = self.released

    def harm_the_output(self) -> None:
        harm(self.kept / "out" / self.checkout.model / self.rng.choice(OUTPUT_FILES), self.rng.choice(HARMS))
        self.break_an_import()


def without(options: tuple[str, ...], option: str) -> tuple[str, ...]:
    return tuple(word for word in options if word != option)


def harm(path: Path, how: str) -> None:
    """Remove a file or a folder, put a merge's marker into a file, or cut off its last lines."""
    print(how, path)
    if path.is_dir():
        shutil.rmtree(path)
    elif how == "remove" or not path.exists():
        path.unlink(missing_ok=True)
    elif how == "garble":
        path.write_bytes(b"<<<<<<< HEAD\n" + path.read_bytes()[8:])
    else:
        lines = path.read_bytes().splitlines(keepends=True)
        path.write_bytes(b"".join(lines[: len(lines) * 2 // 3]))


@pytest.mark.integration
@pytest.mark.parametrize(("model", "seed"), [(FUNCTION, 0), (FUNCTION, 1), (BUILT_IN, 0)])
def test_a_green_job_is_green_from_scratch(model: str, seed: int, projects, tmp_path) -> None:
    History(model, projects[model], tmp_path, Random(seed)).play(decks=1)


@pytest.mark.fault("edits, upgrades, kills and damaged files between jobs")
@pytest.mark.parametrize("seed", range(100, 100 + LONG_HISTORIES))
def test_a_green_job_is_green_from_scratch_in_a_long_history(seed: int, projects, tmp_path) -> None:
    model = FUNCTION if seed % 4 else BUILT_IN
    History(model, projects[model], tmp_path, Random(seed)).play(decks=2)
