"""Every pair of settings trains within its estimate and writes its student, or is refused before it costs time."""

import inspect
import re
from collections.abc import Callable
from functools import cache
from itertools import combinations, product
from pathlib import Path
from typing import Literal, get_args, get_origin, get_type_hints

import pytest

from pdmd.config import Config
from tests.acceptance.stand_ins import write_lora
from tests.support.round_trip import write_prompts
from tests.support.simulation.kernels import COMPILED
from tests.support.simulation.machine import MOST_REAL_PROCESSES, Machine

from . import whole_run
from .cases import FACTORS, IMPOSSIBLE, KNOWN_FAULTS, NO_FACTOR, PLAIN, REFUSED, Case, has, name_of, working_cases
from .teachers import KINDS, transformer_bytes, write_teacher

WORKING = working_cases()
NIGHTLY = pytest.mark.fault("a GPU that is not there")


@pytest.fixture(scope="module")
def teacher_folder(tmp_path_factory) -> Callable[[str], Path]:
    return cache(lambda name: write_teacher(name, tmp_path_factory.mktemp("teacher") / name))


def command_of(case: Case, teacher: Path) -> list[object]:
    """The command that trains a case, with one sample for each GPU. The files that it reads are written too."""
    settings = {key: value for key, value in case.items() if key not in ("gpus", "teacher", "teacher_lora")}
    batch = max(1, case["gpus"] // case["context"])
    settings = whole_run.SHORT | {"steps": 2, "batch": batch, "accumulate": 1, "ema": 0.1} | settings
    settings["prompts"] = write_prompts(Path("prompts"))
    if case["fake"] is None:
        del settings["fake"]
    elif case["method"] != "trajectory":
        settings |= whole_run.SHORT_CRITIC | {"pool": batch}
    if case["teacher_lora"]:
        files = [f"{part.name}.safetensors" for part in sorted(teacher.glob("transformer*"))]
        for seed, file in enumerate(files):
            write_lora(Path(file), teacher, seed=seed)
        settings["teacher_lora"] = ",".join(files)
    return ["train", "--teacher", teacher, "--device", "cuda", *whole_run.as_options(settings)]


def check_whole_run(case: Case, teacher: Path) -> None:
    """Eight GPUs have small shards, but their fake processes cannot resume. So the case runs on two GPUs as well."""
    machine = train_within_estimate(case, teacher)
    if case["gpus"] > MOST_REAL_PROCESSES:
        machine = train_within_estimate(case | {"gpus": MOST_REAL_PROCESSES} | whole_run.NO_VALIDATION, teacher)
    whole_run.resume(machine)
    whole_run.sample(*KINDS[case["teacher"]].sampling)


def train_within_estimate(case: Case, teacher: Path) -> Machine:
    """Train on cards of exactly the estimated size, so that a run which needs more is out of memory."""
    command = command_of(case, teacher)
    machine = Machine(case["gpus"], whole_run.estimated_bytes(case["gpus"], command))
    trained = whole_run.train(machine, command)
    expected_kernels = {case["attention"], COMPILED} if case["compile"] else {case["attention"]}
    assert trained.kernels == expected_kernels - {"torch"}
    # With so few blocks, a step takes more than the whole transformer. With a published model's 40 or 60 it need not.
    if case["gpus"] > MOST_REAL_PROCESSES:
        assert 0 < trained.loading_peak < transformer_bytes(teacher, case["dtype"])
    return machine


@NIGHTLY
@pytest.mark.parametrize("case", WORKING, ids=name_of)
def test_a_run_works_within_its_estimate(case: Case, teacher_folder) -> None:
    check_whole_run(case, teacher_folder(case["teacher"]))


@pytest.mark.integration
@pytest.mark.parametrize("fault", KNOWN_FAULTS)
def test_a_known_fault_stays_mended(fault: str, teacher_folder) -> None:
    """The cases of the matrix that run on every change."""
    case = next(case for case in WORKING if has(case, KNOWN_FAULTS[fault]))
    check_whole_run(case, teacher_folder(case["teacher"]))


@NIGHTLY
def test_real_processes_validate_on_their_cards(teacher_folder) -> None:
    """Only rank 0 decodes and writes the best student, while the other rank has to keep in step with it."""
    case = PLAIN | {"gpus": MOST_REAL_PROCESSES, "teacher": "wan2.2", "attention": "cudnn"}
    whole_run.resume(train_within_estimate(case, teacher_folder(case["teacher"])))


@NIGHTLY
def test_a_run_from_a_checkpoint_loads_no_whole_teacher_either(teacher_folder) -> None:
    """Reading the student in a checkpoint loads the teacher once more."""
    case, teacher = PLAIN | whole_run.NO_VALIDATION, teacher_folder(PLAIN["teacher"])
    train_within_estimate(case | {"gpus": 1}, teacher)
    earlier_run = whole_run.RUN.rename("earlier")
    train_within_estimate(case | {"start_from": max(earlier_run.glob("checkpoints/step-*"))}, teacher)


@NIGHTLY
@pytest.mark.parametrize("pair", REFUSED, ids=name_of)
def test_a_pair_that_cannot_work_is_refused_before_a_model_loads(pair: Case, teacher_folder) -> None:
    """The dry run gives the same reason, so nobody has to rent a machine to learn it."""
    case, setting = PLAIN | pair, next(iter(pair))
    command = command_of(case, teacher_folder(case["teacher"]))
    dry_run = Machine().run(*command, "--dry-run", "--gpus", case["gpus"])
    run = Machine(case["gpus"]).run(*command, "--out", whole_run.RUN)
    (reason,) = re.findall(r"^pdmd: .*", dry_run.output, re.MULTILINE)
    assert (dry_run.code, run.code) == (2, 2)
    assert setting in reason
    assert reason in run.output
    assert not run.loaded_model
    assert not whole_run.RUN.exists()


def test_the_runs_have_every_pair() -> None:
    """This counts without the library. A refused run counts only for the pair that it is refused for."""
    covered = WORKING + REFUSED + IMPOSSIBLE
    for first, second in combinations(FACTORS, 2):
        for values in product(FACTORS[first], FACTORS[second]):
            pair = dict(zip((first, second), values, strict=True))
            assert any(has(case, pair) for case in covered), pair


def test_every_setting_for_speed_and_memory_has_its_values_in_the_matrix() -> None:
    """A new setting, or a new value of one, must get into FACTORS. `auto` only chooses one of the other dtypes."""
    section = inspect.getsource(Config).partition("# == Speed and memory ==")[2].partition("# ==")[0]
    settings = set(re.findall(r"^    (\w+): ", section, re.MULTILINE)) | vars(Config().compute).keys()
    assert {"offload", "tune"} <= settings
    assert settings - FACTORS.keys() == NO_FACTOR.keys()
    types = get_type_hints(Config)
    for setting in settings & FACTORS.keys():
        if types[setting] is bool:
            assert set(FACTORS[setting]) == {False, True}, setting
        elif get_origin(types[setting]) is Literal:
            assert set(FACTORS[setting]) == set(get_args(types[setting])) - {"auto"}, setting
        else:
            assert len(FACTORS[setting]) > 1, setting
