"""A refused command changes no file, and an accepted one loses none that pdmd cannot write again cheaply.

Each call that works is repeated in a folder full of runs, results, baselines and votes, with one argument spoilt at a
time. The arguments come from the parser and from the signatures, so a new option joins by itself.
"""

import inspect
import json
import os
import shlex
import shutil
from collections.abc import Callable, Iterator, Mapping
from dataclasses import fields
from fnmatch import fnmatch
from itertools import chain
from pathlib import Path
from typing import Any, get_args

import cv2
import numpy as np
import pytest
import torch
import typer.main

import pdmd
from pdmd.__main__ import main
from pdmd.benchmark.commands.benching.options import Options
from pdmd.benchmark.results.saved import saved_in
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.suites import DIVERSITY
from pdmd.cli import app
from pdmd.config import Config
from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.io.markers import ownership_of
from pdmd.media import write_png
from pdmd.plan import sgts
from pdmd.teachers import load_teacher
from pdmd.trainer import Trainer
from tests.support import wording
from tests.support.wording import pattern, says

pytestmark = pytest.mark.integration

Files = dict[str, bytes | None]  # by path; None is a folder

MODELS = """
import numpy as np

def make(prompt, seed):
    return np.random.default_rng([len(prompt), seed]).integers(40, 200, (4, 4, 3), np.uint8).repeat(8, 0).repeat(8, 1)

def rival(prompt, seed):
    return make(prompt, seed) + 1
"""
MIXTURE = "train --teacher mixture --method sgts --set generator_steps=4 --set batch=8 --set fits=1 --set ema=0"
OF_FOLDERS = "bench --suite diversity --media base --media student --report-only"
OF_MODELS = (
    "bench --suite diversity --model models.py:make --model models.py:rival --limit 2 --seeds 2 --out sampled "
    "--report-only"
)
QUICKLY = {"seeds": 2, "steps": 1, "batch_size": 2}
ANSWERS = "--junit ci.xml --markdown ci.md --json ci.json"

#: Lines that work, for each command. Every option is spoilt in every line.
COMMANDS = {
    "train": ["train --resume --out runs/killed --set keep=1", "train --teacher wan2.1-1.3b --dry-run"],
    "sample": ["sample models.py:make --prompt cat"],
    "bench": [f"{OF_FOLDERS} --json numbers.json", OF_MODELS],
    "report": ["report bench/diversity/base bench/diversity/student"],
    "compare": [
        "compare base student --report-only",
        f"compare baseline bench/diversity/student {ANSWERS} --html ci.html --report-only",
        "compare baseline bench/diversity/student --accept --reason better --report-only",
    ],
    "history": ["history baseline"],
    "prompts": ["prompts diversity --format text"],
    "reproduce": ["reproduce figure2 --seeds 1"],
    "export": ["export runs/sprites exported --format lora"],
}
LINES = list(chain.from_iterable(COMMANDS.values()))
#: The commands and the public names that write nothing.
READ_ONLY = {"doctor", "FlowModel", "__version__", "load_student"}
READ_ONLY |= {"dinov3_similarity", "dynamic_degree", "lpips", "optical_flow", "optical_flow_dis", "prompt_match"}
READ_ONLY |= {"assert_same_sample"}  # unless it fails; test_same_seed.py checks that its picture replaces no file
#: The first would download weights, and the others take objects of pdmd's, which nobody mistypes.
NOT_SPOILT = {"fetch", "shard", "codec"}

#: The arguments of functions that name what is written.
PLACES = {"out", "folder", "json"}

#: A user's own files, with the names that pdmd gives to its own.
OWN_FILES = ["notes.md", "README.md", "report.md", "report.html", "compare.html", "history.html", "history.png"]
OWN_FILES += ["items.csv", "prompts.csv", "first/notes.md", "student/result.json", "student/prompts.csv"]
OWN_FILES += ["student/report.md", "models-make/generation.json", "models-make/media/d00-0.png"]
OWN_FILES += ["models-make/media/d00-1.png"]
OWN_FILES_IN_A_RUN = ["metrics-copy.jsonl", "best-final/notes.md", "checkpoints/step-000001-try2/notes.md"]
#: One of each kind of file and folder. Every option for a path is pointed at all of them.
EXISTING = ["mine/notes.md", "base/cat_seed0.png", "baseline/result.json", "votes/ann.json", "runs/killed/config.json"]
EXISTING += ["bench/march/report.html", "mine", "base", "baseline", "baselines", "runs/killed", "bench/march"]
#: What pdmd may write again, if it accepts a call.
REPLACEABLE = ["ci.*", "numbers.json", "*.lock", "bench/*", "sampled/report.*", "sampled/*/*.json*", "sampled/*/*.csv"]
REPLACEABLE += ["sampled/*/report.*", "sampled/*/seeds.png", "sampled/*/embeddings.npz", "sampled/*/signatures.npz"]
REPLACEABLE += ["sampled/table.*"]
#: What a resumed run replaces besides.
OF_A_RESUMED_RUN = ["runs/killed/config.json", "runs/killed/metrics.jsonl", "runs/killed/checkpoints/*step-??????/*"]


def type_in(*words: str) -> int:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("sys.argv", ["pdmd", *words])
        with pytest.raises(SystemExit) as stop:
            main()
    return int(stop.value.code or 0)


def works(line: str) -> None:
    assert type_in(*shlex.split(line)) == 0, line


def write_own(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".png":
        write_png(path, np.random.default_rng(list(str(path).encode())).integers(0, 256, (32, 32, 3), np.uint8))
    else:
        path.write_text(json.dumps({"step": 9, "mine": str(path)}) + "\n")


def make_samples() -> None:
    for folder, gain in ("base", 1), ("student", 0.99):
        for prompt, animal in enumerate(["cat", "dog", "cow"]):
            for seed in range(2):
                coarse = np.random.default_rng([prompt, seed]).integers(0, 256, (4, 4, 3), np.uint8)
                write_png(Path(folder, f"{animal}_seed{seed}.png"), (gain * cv2.resize(coarse, (32, 32))).astype("u1"))
    Path("models.py").write_text(MODELS)


def make_runs() -> None:
    """A finished run, and one that was killed while it had a spare checkpoint."""
    quick = "--set generator_steps=1 --set batch=1 --set fits=1 --set probe_every=0 --set warm_start=0 --set ema=0"
    works(f"train --method sgts --student lora --fake lora --out runs/sprites {quick}")
    shutil.rmtree("runs/sprites/checkpoints")
    works(f"{MIXTURE} --set checkpoint_every=1 --set keep=9 --out runs/killed")
    run = Path("runs/killed")
    shutil.rmtree(run / "student")
    shutil.rmtree(run / "checkpoints/step-000004")
    shutil.rmtree(run / "previews")
    (run / "samples.png").unlink()
    (run / "checkpoints/.spare").mkdir()
    (run / "checkpoints/step-000003").rename(run / "checkpoints/.spare/step-000003")
    for name in OWN_FILES_IN_A_RUN:
        write_own(run / name)


def make_results() -> None:
    works("compare base student --report-only --report-only")
    for line in f"{OF_FOLDERS} --json numbers.json", f"{OF_FOLDERS} --out bench/march", OF_MODELS:
        works(line)
    for reason in "first", "second":
        works(f"compare baseline bench/diversity/base --accept --reason {reason} --allow-undecided")
    works("compare baselines/student bench/diversity/student --accept --reason first")
    works(f"compare baseline bench/diversity/student {ANSWERS} --html ci.html --report-only")
    pdmd.bench("diversity", ["sprites"], "sampled", limit=1, **QUICKLY)
    left, right = (sha256(Path(side, "cat_seed0.png"))[:16] for side in ("base", "student"))
    votes = [{"left": left, "right": right, "choice": "left"}]
    Path("votes").mkdir()
    Path("votes/ann.json").write_text(json.dumps({"pdmd_votes": 1, "question": "?", "session": "ann", "votes": votes}))


#: The content of the files that were read, by path, after the inode, size and time of change that they had then.
LAST_READ: dict[str, tuple[tuple[int, int, int], bytes]] = {}


def content_of(name: str) -> bytes:
    """Reads a file only if it has changed, since the folder is compared after each of thousands of calls."""
    status = os.stat(name)
    version = status.st_ino, status.st_size, max(status.st_ctime_ns, status.st_mtime_ns)
    if name not in LAST_READ or LAST_READ[name][0] != version:
        LAST_READ[name] = version, Path(name).read_bytes()
    return LAST_READ[name][1]


def files_here(prefix: str = "") -> Files:
    files: Files = {}
    for entry in os.scandir(prefix or "."):
        name = prefix + entry.name
        if not entry.is_dir():
            files[name] = content_of(name)
        elif entry.name != "__pycache__":
            files |= {name: None, **files_here(f"{name}/")}
    return files


@pytest.fixture(scope="module")
def full_folder(tmp_path_factory) -> tuple[Path, Files]:
    folder = tmp_path_factory.mktemp("work")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        make_samples()
        make_runs()
        make_results()
        for name in OWN_FILES:
            write_own(Path("mine", name))
        return folder, files_here()


@pytest.fixture
def before(full_folder, monkeypatch) -> Iterator[Files]:
    """The files of the full folder, which is the working folder."""
    folder, files = full_folder
    monkeypatch.chdir(folder)
    for name, value in {"STEPS": 3, "EULER_STEPS": 2, "plot": lambda *arguments: None}.items():
        monkeypatch.setattr(f"pdmd.reproduce.one_dimension.{name}", value)
    yield files
    restore(files)


def restore(before: Files) -> Files:
    """Undo all changes, and return the files as they were found."""
    after = files_here()
    for name in sorted(after, reverse=True):
        if name not in before or before[name] != after[name]:
            Path(name).rmdir() if after[name] is None else Path(name).unlink()
            LAST_READ.pop(name, None)  # its successor may get the same inode within one tick of the clock
    for name, content in sorted(before.items()):
        if name not in after or after[name] != content:
            Path(name).mkdir() if content is None else Path(name).write_bytes(content)
    return after


def matches(name: str, patterns: list[str]) -> bool:
    return any(fnmatch(name, pattern) for pattern in patterns)


def changes(before: Files, after: Files, may_go: list[str]) -> list[str]:
    """All differences, except that the files `may_go` are deleted. A benchmark that has got as far as loading its
    models may also leave their results stale, and delete the joint report on them."""
    marks = [name for name in after if fnmatch(name, "sampled/*/stale.txt")]
    if marks:
        may_go = [*may_go, "sampled/report.*", "sampled/table.*"]
    lines = [f"{name} is new" for name in after if name not in before and name not in marks]
    lines += [f"{name} is changed" for name in before if name in after and before[name] != after[name]]
    return lines + [f"{name} is deleted" for name in before if name not in after and not matches(name, may_go)]


def losses(before: Files, after: Files, replaceable: list[str]) -> list[str]:
    """The files whose content is nowhere any more. A file that was there already is no copy of another."""
    written = [content for name, content in after.items() if before.get(name) != content]
    lost = [name for name, content in before.items() if content not in (None, after.get(name), *written)]
    return [f"{name} is lost" for name in lost if not matches(name, replaceable)]


def broken_rules(before: Files, is_refused: bool, may_go: list[str], trains: bool) -> list[str]:
    after = restore(before)
    if is_refused:
        return changes(before, after, may_go)
    return losses(before, after, REPLACEABLE + OF_A_RESUMED_RUN * trains)


def bad_values(annotation: Any) -> list[str]:
    if {annotation, *get_args(annotation)} & {int, float, list[int], list[float]}:
        return ["-1", "1"]
    return ["mistyped", *EXISTING] if "Path" in str(annotation) else ["mistyped"]


def spoilt_lines(words: list[str]) -> Iterator[list[str]]:
    """The line with each flag added, and with each bad value for each argument. The last value of an option counts."""
    function = next(command.callback for command in app.registered_commands if command.callback.__name__ == words[0])
    signature = inspect.signature(function, eval_str=True)
    for position, parameter in enumerate(typer.main.get_command(app).commands[words[0]].params, start=1):
        if parameter.name in NOT_SPOILT:
            continue
        option, annotation = parameter.opts[0], get_args(signature.parameters[parameter.name].annotation)[0]
        if annotation is bool:
            yield [*words, option]
            continue
        for value in bad_values(annotation):
            if option.startswith("-"):
                yield [*words, option, value]
            else:  # arguments come before the options; an optional one may be missing
                end = position if words[position].startswith("-") else position + 1
                yield [*words[:position], value, *words[end:]]


def earlier_answers(words: list[str]) -> list[str]:
    """The only files that a refused command may delete: those of an earlier comparison that it would have replaced."""
    if words[0] != "compare":
        return []
    pages = ["bench/diversity/compare*.html"] if words[1:3] == ["base", "student"] else []
    return pages + [word for word in words if word.startswith("ci.")]


def test_every_command_and_function_has_a_call() -> None:
    assert {*typer.main.get_command(app).commands} - READ_ONLY == {*COMMANDS}
    assert {*pdmd.__all__} - READ_ONLY <= {*FUNCTIONS}


@pytest.mark.parametrize("line", LINES, ids=lambda line: line[:70])
def test_a_command_with_one_spoilt_argument(line: str, before: Files) -> None:
    valid, problems = shlex.split(line), []
    for words in valid, *spoilt_lines(valid):
        code = type_in(*words)
        lines = broken_rules(before, code == 2, earlier_answers(words), trains=words[0] == "train")
        if code > (0 if words is valid else 2):
            lines.append(f"exit code {code}")
        if lines:
            problems.append(f"{shlex.join(words)}: {', '.join(lines[:4])}")
    assert not problems, "\n".join(problems)


def save_student(folder: str) -> None:
    Trainer(load_teacher("mixture"), sgts(shift=1.0), updates=1, batch=4).save(folder)


def run_request(**settings: Any) -> None:
    run_suite(Request(**{"suite": DIVERSITY, "models": ()} | settings))


#: For each function that writes: arguments that work, and the dataclass whose fields are its further settings.
FUNCTIONS: dict[str, tuple[Callable[..., object], dict[str, Any], Any]] = {
    "distill": (pdmd.distill, {"teacher": "mixture", "out": "runs/killed", "keep": 1}, Config),
    "bench": (
        pdmd.bench,
        {"suite": "diversity", "models": ["sprites"], "out": "sampled", "prompts": ["two white shapes"], **QUICKLY},
        Options,
    ),
    "compare": (pdmd.compare, {"base": "base", "student": "student"}, Request),
    "results": (pdmd.results, {"folder": "student"}, Request),
    "run_suite": (run_request, {"media": [Path("base"), Path("student")], "out": Path("bench/diversity")}, None),
    "Trainer.save": (save_student, {"folder": "saved"}, None),
}


def spoilt_arguments(function: Callable[..., object], valid: Mapping[str, Any], settings: Any) -> Iterator[dict]:
    """The arguments with each bad value for each parameter and setting. Without `settings`, only for the folder."""
    names = [*inspect.signature(function).parameters, *(field.name for field in fields(settings))] if settings else []
    for name in sorted({*names, *PLACES.intersection(valid)} - NOT_SPOILT):
        for value in ("mistyped", *EXISTING) if name in PLACES else ("mistyped", 1):
            yield {**valid, name: value}


@pytest.mark.parametrize("name", FUNCTIONS)
def test_a_function_with_one_spoilt_argument(name: str, before: Files) -> None:
    function, valid, settings = FUNCTIONS[name]
    problems = []
    for arguments in valid, *spoilt_arguments(function, valid, settings):
        try:
            function(**arguments)
            is_refused = False
        except UserError:
            assert arguments is not valid
            is_refused = True
        if lines := broken_rules(before, is_refused, [], trains=name == "distill"):
            problems.append(f"{arguments}: {', '.join(lines[:4])}")
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize(
    "line", [line for line in LINES if not line.startswith(("train", "export"))], ids=lambda line: line[:70]
)
def test_a_repeated_command_knows_its_own_files(line: str, before: Files) -> None:
    """A report without its marker would be set aside."""
    words = shlex.split(line)
    assert [type_in(*words), type_in(*words)] == [0, 0]
    for name, content in files_here().items():
        is_report = fnmatch(name, "*report.*") or name.startswith(("ci.", "history/", "numbers")) or "compare" in name
        if is_report and content and not name.startswith("mine/"):
            assert ownership_of(Path(name)).is_disposable, name  # equal files would never be set aside
    assert type_in(*words) == 0
    assert not list(Path().rglob("*.earlier"))


@pytest.mark.parametrize(
    "code", ["\nraise OSError", "\ndef make(prompt, seed):\n    raise OSError"], ids=["in loading", "in sampling"]
)
def test_a_failed_benchmark_marks_the_results_of_its_models_and_no_other(code: str, before: Files) -> None:
    shutil.copytree("sampled", "sampled/march")
    Path("models.py").write_text(MODELS + code)
    assert type_in(*shlex.split(OF_MODELS)) == 2
    marked = {mark.parent.as_posix() for mark in Path().rglob("stale.txt")}
    assert marked == {"sampled/models-make", "sampled/models-rival"}


@pytest.mark.parametrize("option", ["--model", "--media", "--teacher", "--flow", "--device", "--weights"])
def test_a_mistake_that_shows_before_the_loading_marks_nothing(option: str, before: Files) -> None:
    assert type_in(*shlex.split(OF_MODELS), option, "mistyped") == 2
    assert files_here() == before


def test_optional_gates_of_which_none_can_be_measured_are_refused_before_measuring(before: Files) -> None:
    gates = "[gate.sharpnes]\nmargin = 0.3\noptional = true\n[gate.optical_flow]\nmargin = 0.2\noptional = true\n"
    Path("optional.toml").write_text(f'extends = "none"\n{gates}')
    assert type_in("compare", "base", "student", "--gates", "optional.toml", "--out", "anew") == 2
    assert changes(before, files_here(), []) == ["optional.toml is new"]
    Path("optional.toml").write_text(gates.replace("sharpnes", "sharpness"))
    works("compare base student --gates optional.toml --out anew --report-only")


def test_a_comparison_with_nothing_to_vote_on_writes_no_answer(before: Files) -> None:
    assert type_in("compare", "base", "base", "--blind", "same.html", "--markdown", "same.md") == 2
    assert not Path("same.md").exists()


def test_two_outputs_in_one_file_are_refused(before: Files, capfd) -> None:
    assert type_in("compare", "base", "student", "--markdown", "both", "--json", "both") == 2
    assert not Path("both").exists()
    assert says(
        capfd.readouterr().err, wording.OUTPUTS_COLLIDE, option="--json", other_option="--markdown", file="both"
    )


def test_the_numbers_of_a_dry_run_are_replaced(before: Files) -> None:
    for gpus in 1, 8:
        works(f"train --teacher wan2.1-1.3b --dry-run --gpus {gpus} --json needs.json")
    assert changes(before, files_here(), []) == ["needs.json is new"]


def test_samples_under_autocast_are_those_of_another_sampler(before: Files) -> None:
    with torch.autocast("cpu", torch.bfloat16):
        pdmd.bench("diversity", ["sprites"], "sampled", limit=1, **QUICKLY)
    (earlier,) = Path("sampled/sprites/earlier").iterdir()
    for sample in "media/d00-0.png", "media/d00-1.png":
        assert (earlier / sample).read_bytes() == before[f"sampled/sprites/{sample}"]


def test_a_result_that_cannot_be_compared_sets_both_baselines_aside(before: Files) -> None:
    works("compare baseline sampled/models-make --accept --reason prompts --report-only --other-noise")
    assert not Path("baseline/first").exists()
    assert not losses(before, files_here(), [])
    assert not [file for file in saved_in(Path()) if "earlier" in file.parts]


def test_a_damaged_checkpoint_displaces_no_intact_one(before: Files) -> None:
    next(Path("runs/killed/checkpoints/.spare").glob("*/*.safetensors")).write_bytes(b"damaged")
    with pytest.raises(UserError, match=pattern(wording.INTACT_CHECKPOINT, checkpoint="step-000002")):
        pdmd.distill("mixture", out="runs/killed", keep=1)
