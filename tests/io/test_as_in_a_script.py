"""A user's code runs under pdmd as it does in a script: with worker processes, with type hints that only a type checker
can resolve, and with the same checksums in every process."""

import json
import os
import subprocess
import sys

import pytest

from pdmd.io.checksums import json_sha256
from pdmd.io.user_code.python_file import function_in
from pdmd.sample import load_model
from pdmd.train.trainers.own_trainer import code_sha256
from pdmd.trainer import Trainer
from tests.support.short_settings import MIXTURE

WITH_WORKERS = """
import multiprocessing
from concurrent.futures import ProcessPoolExecutor
{imports}

class Frame:
    def __init__(self, level):
        self.level = level

def draw(level):
    return Frame(FACTOR * level)

def make(start_method):
    with ProcessPoolExecutor(1, multiprocessing.get_context(start_method)) as workers:
        return [frame.level for frame in workers.map(draw, [1, 2], timeout=60)]

if __name__ == "__main__":
    raise SystemExit("a worker must not run the main program")
"""
ONLY_FOR_TYPE_CHECKERS = "from typing import TYPE_CHECKING\nif TYPE_CHECKING:\n    from nowhere import Hint\n"


@pytest.fixture(autouse=True)
def own_sys_path(monkeypatch) -> None:
    monkeypatch.setattr(sys, "path", list(sys.path))


@pytest.mark.integration
@pytest.mark.parametrize("start_method", [None, "spawn"])
def test_workers_get_their_own_file_among_two_of_one_name(tmp_path, start_method) -> None:
    functions = []
    for factor in 10, 20:
        file = tmp_path / f"it's {factor} é" / "my-model.py"
        file.parent.mkdir()
        file.write_text(WITH_WORKERS.format(imports=f"FACTOR = {factor}"))
        functions.append(function_in(file, "make"))
    assert [make(start_method) for make in functions] == [[10, 20], [20, 40]]


@pytest.mark.integration
def test_workers_can_run_a_file_with_relative_imports(tmp_path) -> None:
    package = tmp_path / "package_with_workers"
    package.mkdir()
    (package / "__init__.py").write_text("")
    (package / "settings.py").write_text("FACTOR = 3")
    (package / "model.py").write_text(WITH_WORKERS.format(imports="from .settings import FACTOR"))
    assert function_in(package / "model.py", "make")(None) == [3, 6]


def test_a_files_type_hints_are_objects_as_in_a_script(tmp_path) -> None:
    """pydantic and typer read them at run time."""
    (tmp_path / "hinted.py").write_text("def make(seed: int): pass")
    assert function_in(tmp_path / "hinted.py", "make").__annotations__ == {"seed": int}


def test_a_models_hints_are_not_evaluated(tmp_path) -> None:
    make = "import numpy\ndef make(prompt: Hint, seed: Hint) -> Hint: return numpy.full((8, 8, 3), seed, 'uint8')"
    (tmp_path / "late.py").write_text(ONLY_FOR_TYPE_CHECKERS + make)
    assert (load_model(f"{tmp_path}/late.py:make").generate(["a cat"], [7]) == 7).all()


TRAINER = """
from pdmd.trainer import Trainer

class Mine(Trainer):
    weight: Hint = 0.5

    def __init__(self, teacher: Hint, plan: Hint, **settings: Hint) -> None:
        super().__init__(teacher, plan, **settings)

    def student_loss(self, phase: Hint, batch: Hint, x_s: Hint, sample: Hint, gradient: Hint) -> Hint:
        return self.weight * super().student_loss(phase, batch, x_s, sample, gradient)
"""


@pytest.mark.integration
def test_a_trainers_hints_are_not_evaluated(cli, tmp_path) -> None:
    (tmp_path / "late.py").write_text(ONLY_FOR_TYPE_CHECKERS + TRAINER)
    assert cli(*MIXTURE, "--set=generator_steps=2", "--set=ema=0", "--trainer", "late.py:Mine", "--out", "run") == 0


def test_a_classes_hints_do_not_count_as_a_method(tmp_path) -> None:
    """A stored run would otherwise take its unchanged trainer for another."""
    checksums = set()
    for number, attribute in enumerate(["weight = 0.5", "weight: float = 0.5"]):
        file = tmp_path / f"trainer{number}.py"
        file.write_text(f"from pdmd.trainer import Trainer\nclass Mine(Trainer):\n    {attribute}")
        checksums.add(code_sha256(function_in(file, "Mine")))
    assert len(checksums) == 1


def test_a_trainers_attributes_count_whatever_the_order_of_their_sets() -> None:
    def checksum(groups: tuple[object, ...]) -> str:
        return code_sha256(type("Mine", (Trainer,), {"groups": groups}))

    first, second = set([0, 8]), set([8, 0])  # noqa: C405 - both numbers hash to one slot, so the order stays
    assert repr(first) != repr(second)
    assert checksum((first, [{"a": first}])) == checksum((second, [{"a": second}])) != checksum((first, [{"a": {0}}]))
    assert checksum((1, [{"a": 2}])) == json_sha256([["groups", "(1, [{'a': 2}])"]])  # as stored runs have it


CHECKSUMS = """
import json
from functools import partial
from pathlib import Path

from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.running.metric_code import code_in_file, code_in_memory
from pdmd.benchmark.suites import MOTION, load_prompts
from pdmd.sample import load_model
from pdmd.train.trainers.own_trainer import code_sha256
from pdmd.trainer import Trainer

LOW, HIGH, NAME, SCALE, POWER = 40, 220, "mean", 0.5, 2

def exposed(sample, share=0.1):
    return SCALE * getattr((sample.frames > LOW) & (sample.frames < HIGH), NAME)() ** POWER > share

def closure(first, second):
    return lambda sample: first * HIGH + second * LOW

cell = {"Trainer": Trainer}
exec("class Mine(Trainer):\\n    def known(self, name): return name in {'a', 'b', 'c', 'd'}", cell)
cell["Mine"].groups = set("abcd"), [{frozenset("efgh"): {frozenset("ijkl"), "m"}}]

checksums = [repr(code_in_memory(formula, "1")) for formula in (exposed, partial(exposed, share=0.2), closure(1, 2))]
checksums += [repr(code_in_file(Path("mine.py"), "score", "1")), code_sha256(cell["Mine"])]
for name in "mine.py:make", "pans", "sprites":
    model = load_model(name)
    generation = Generation(MOTION, load_prompts(MOTION, model.domain, limit=1), model)
    checksums += [model.identity, generation.identity(*generation.samples()[0])]
print(json.dumps(checksums))
"""


@pytest.mark.long
def test_checksums_and_identities_do_not_follow_the_hash_seed(tmp_path) -> None:
    for helper in "abc":
        (tmp_path / f"helper_{helper}.py").write_text(f"VALUE = {ord(helper)}")
    (tmp_path / "mine.py").write_text(
        "import helper_c, helper_a, helper_b\n"
        "def score(sample): return helper_a.VALUE in {1, 'two', 'three'} or helper_b.VALUE + helper_c.VALUE\n"
        "def make(prompt, seed): pass\n"
    )
    (tmp_path / "job.py").write_text(CHECKSUMS)
    answers = []
    for hash_seed in "1", "2", "3":
        environment = os.environ | {"PYTHONHASHSEED": hash_seed}
        job = subprocess.run([sys.executable, "job.py"], cwd=tmp_path, env=environment, capture_output=True, text=True)
        assert job.returncode == 0, job.stderr
        answers.append(json.loads(job.stdout))
    assert answers[0] == answers[1] == answers[2]
