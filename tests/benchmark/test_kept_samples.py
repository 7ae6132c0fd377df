"""Keeping samples is not trusting them. Whatever commands follow each other:

    A sample is deleted only by a command that has finished all prompts of the sample's set. A file of the user's is
    never deleted, and earlier/ does not grow.

The other tests are about the samples that are reused: those of an unfinished command, of a base, and of a teacher.
"""

import json
import os
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from random import Random

import cv2
import numpy as np
import pytest

import pdmd
from pdmd.benchmark.generate import generate
from pdmd.benchmark.generating import reuse, writer
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.generating.shard import Shard
from pdmd.benchmark.suites import MOTION, load_prompts
from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.sample.foreign.function_model import of_function
from pdmd.teachers import Compute
from tests.support.forks import DONE, Process
from tests.support.random_students import write_student

PROMPTS = [f"scene {number}" for number in range(6)]


class Engine:
    """A function whose identity shows none of its attributes. Each call adds `noise` grey levels of its own."""

    fps = 8

    def __init__(self, name: str = "engine", noise: float = 0.0) -> None:
        self.__name__, self.noise = name, noise
        self.weights, self.blur, self.fails_at, self.calls = 0, 0.0, "", 0
        self.rng = np.random.default_rng(0)

    def __call__(self, prompt: str, seed: int) -> np.ndarray:
        self.calls += 1
        if prompt == self.fails_at:
            raise RuntimeError("CUDA error: unspecified launch failure")
        scene = np.random.default_rng([self.weights, PROMPTS.index(prompt), seed])
        wall = sum(cv2.resize(scene.random((n, n, 3)), (56, 48), interpolation=cv2.INTER_CUBIC) for n in (4, 24))
        if self.blur and prompt != PROMPTS[0]:
            wall = cv2.GaussianBlur(wall, (0, 0), self.blur)
        clip = 120 * np.stack([wall[:, shift : shift + 48] for shift in (0, 2, 4)])
        return (clip + self.rng.normal(0, self.noise, clip.shape)).clip(0, 255).astype(np.uint8)


def bench(models: list[object], out: Path, **settings: object) -> list[Path]:
    return pdmd.bench("motion", models, out, prompts=PROMPTS, quiet=True, **settings)


def sets_in(out: Path) -> dict[Path, dict[str, int]]:
    """Return for each folder of samples the number of each clip's prompt, by the clip's checksum."""
    sets: dict[Path, dict[str, int]] = {}
    for clip in out.rglob("media/p*.mp4"):
        sets.setdefault(clip.parent, {})[sha256(clip)] = int(clip.name[1:].partition("-")[0])
    return sets


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(int(os.environ.get("PDMD_HISTORIES", "2"))))
def test_no_step_loses_a_sample_that_is_not_replaced(seed: int, tmp_path) -> None:
    rng, engine, notes = Random(seed), Engine(), set()
    bench([engine], tmp_path)
    steps = ["whole", "trial", "trial", "trial", "error", "error", "kill", "kill", "note"] * 2
    for number, step in enumerate([*rng.sample(steps, len(steps)), "whole"]):
        print(step, flush=True)  # a failed test shows its history
        before = sets_in(tmp_path)
        if step == "note":
            (tmp_path / "engine/media").mkdir(exist_ok=True)
            (tmp_path / f"engine/media/note-{number}.txt").write_text("mine")
            notes.add(f"note-{number}.txt")
            continue
        engine.weights += rng.random() < 0.7
        engine.fails_at = rng.choice(PROMPTS[1:]) if step == "error" else ""
        limit = rng.choice([1, 2, 4]) if step == "trial" else len(PROMPTS)
        ending = Process(partial(bench, [engine], tmp_path, limit=limit), rng.randrange(40) if step == "kill" else None)
        assert ending.end() == DONE or step in ("error", "kill")

        after = sets_in(tmp_path)
        remaining = set().union(*after.values())
        replacing = set(after.get(tmp_path / "engine/media", {}).values())
        for clips in before.values():
            if clips.keys() - remaining:
                assert len(replacing) >= limit, "an unfinished command has deleted samples"
                assert set(clips.values()) <= replacing, "a smaller set has replaced a larger one"
        assert notes <= {file.name for file in tmp_path.rglob("note-*")}
    listed = [media for media in sets_in(tmp_path) if list(media.parent.glob("manifest*.jsonl"))]
    assert len(listed) <= 2, "earlier/ keeps only the last set"


@pytest.fixture
def written(monkeypatch) -> list[str]:
    """The name of the model of each sample that is written."""
    names, note_finished = [], writer.note_finished
    monkeypatch.setattr(writer, "note_finished", lambda out, *rest: (names.append(out.name), note_finished(out, *rest)))
    return names


def fail_at_last_prompt(engine: Engine, out: Path) -> None:
    engine.fails_at = PROMPTS[-1]
    with pytest.raises(UserError, match="CUDA error"):
        bench([engine], out)
    engine.fails_at = ""


@pytest.mark.parametrize("noise", [0.0, 0.002, 0.3, 2.0])
@pytest.mark.parametrize(("blur", "new_samples"), [(0.0, 1), (0.8, len(PROMPTS))])
def test_a_resume_allows_for_noise_but_not_for_a_blur(noise, blur, new_samples, tmp_path, written) -> None:
    engine = Engine(noise=noise)
    fail_at_last_prompt(engine, tmp_path)
    written.clear()
    engine.blur = blur
    bench([engine], tmp_path)
    assert len(written) == new_samples


def test_a_function_that_ignores_its_seed_does_not_resume(tmp_path, written) -> None:
    """Two of its calls differ so much that the noise would hide any change in the model."""
    engine = Engine(noise=90)
    fail_at_last_prompt(engine, tmp_path)
    written.clear()
    bench([engine], tmp_path)
    assert len(written) == len(PROMPTS)


def test_a_trial_leaves_a_longer_command_unfinished(tmp_path, written) -> None:
    engine = Engine()
    fail_at_last_prompt(engine, tmp_path)
    written.clear()
    bench([engine], tmp_path, limit=2)
    bench([engine], tmp_path)
    assert len(written) == 1


def test_a_base_keeps_its_clips_despite_its_noise_until_its_weights_change(tmp_path, written) -> None:
    base = Engine("base", noise=0.3)
    for weights, expected in (0, len(PROMPTS)), (0, 0), (0, 0), (1, len(PROMPTS)):
        written.clear()
        base.weights = weights
        bench([base, Engine()], tmp_path, base="base")
        assert written.count("base") == expected
    assert [folder.name for folder in (tmp_path / "base/earlier").iterdir()] == ["outdated"]


@pytest.mark.parametrize(("weights", "is_refused"), [(0, False), (1, True)])
def test_ranks_allow_for_noise_but_not_for_other_weights(weights, is_refused, tmp_path) -> None:
    (tmp_path / "prompts.txt").write_text("\n".join(PROMPTS))
    prompts, engine = load_prompts(MOTION, "open", tmp_path / "prompts.txt"), Engine(noise=0.3)
    generate(Generation(MOTION, prompts, of_function(engine, Compute()), batch_size=1), tmp_path / "out")
    from_rank_0 = iter(["another checksum", engine(PROMPTS[0], MOTION.seeds_of(prompts.prompts[0])[0])[None]])
    shard = Shard(rank=1, count=2, gather=lambda value: [next(from_rank_0), value])
    engine.weights = weights
    with pytest.raises(UserError, match="rank 1 has another") if is_refused else nullcontext():
        generate(Generation(MOTION, prompts, of_function(engine, Compute()), 1), tmp_path / "out", shard=shard)


def test_a_file_of_prompts_among_a_functions_samples_stays(cli, tmp_path) -> None:
    """It has the name of a result's file."""
    (tmp_path / "mine.py").write_text("import numpy\nmake = lambda prompt, seed: numpy.zeros((8, 8, 3), 'uint8')\n")
    (tmp_path / "samples").mkdir()
    (tmp_path / "samples/prompts.csv").write_text("prompt\na fox\n")
    for _ in range(3):
        assert cli("sample", "mine.py:make", "--prompts=samples/prompts.csv") == 0


def upgrade(monkeypatch) -> None:
    monkeypatch.setattr(reuse, "version_of", lambda name: "99")
    monkeypatch.setattr("pdmd.benchmark.results.provenance.version_of", lambda name: "99")


def test_an_upgrade_costs_no_clips_of_a_teacher_that_is_measured_alone(tmp_path, monkeypatch, written) -> None:
    pdmd.bench("motion", ["pans"], tmp_path, steps=2, limit=2, quiet=True)
    upgrade(monkeypatch)
    written.clear()
    pdmd.bench("motion", ["pans"], tmp_path, steps=2, limit=2, quiet=True)
    assert written == []


@pytest.mark.integration
def test_an_upgrade_costs_no_clips_of_a_teacher_beside_another_pipeline(tiny, tmp_path, monkeypatch, written) -> None:
    teacher = tiny("wan2.1")
    models = [str(teacher), str(tiny("wan2.2")), str(write_student(teacher, 1, tmp_path / "student"))]
    (first, *_) = bench(models, tmp_path / "out", limit=1, steps=8)
    upgrade(monkeypatch)
    written.clear()
    bench(models, tmp_path / "out", limit=1, steps=8)
    assert sorted(written) == ["student", "wan2.2"]
    assert json.loads(first.read_text())["model"] == teacher.name
