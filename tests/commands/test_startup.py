"""How a command starts: what it imports, what it refuses at once, and what Ctrl-C does meanwhile."""

import importlib.util
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import typer
from typer.testing import CliRunner

from pdmd.cli import app
from pdmd.commands import doctor
from pdmd.errors import Stopped
from pdmd.io.console import command
from pdmd.io.console.command import run_command
from pdmd.io.startup import _torchvision
from tests.support import wording
from tests.support.systems import needs_posix
from tests.support.two_folders import write_clips
from tests.support.wording import pattern

#: Libraries that take long to import.
SLOW = {"torch", "numpy", "scipy", "pandas", "matplotlib", "rich", "diffusers", "transformers"}

HELP = """
import sys
from pdmd.__main__ import main
for words in ["--help"], ["--version"], ["train", "--help"], ["bench", "--help"], ["reproduce", "--help"]:
    sys.argv = ["pdmd", *words]
    try:
        main()
    except SystemExit as end:
        assert not end.code
print(*{name.split(".")[0] for name in sys.modules}, file=sys.stderr)
"""


@pytest.mark.parametrize("command", ["", *typer.main.get_command(app).commands])  # type: ignore[attr-defined]
def test_h_is_help_and_fits_80_columns(command: str, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    short, long = (CliRunner().invoke(app, [*command.split(), option]).stdout for option in ("-h", "--help"))
    assert short == long
    usage, *others = short.splitlines()
    assert usage.startswith("Usage: ")
    assert max(map(len, (usage, *others))) <= 80
    assert not [line for line in others if line.endswith("...")]  # a summary that is cut


REFUSED = """
import sys
from pdmd.__main__ import main
for words in sys.stdin.read().splitlines():
    sys.argv = ["pdmd", *words.split("|")]
    try:
        main()
    except SystemExit as end:
        assert end.code == 2
    assert "torch" not in sys.modules, words
"""


def did_you_mean(name: str) -> str:
    return wording.DID_YOU_MEAN.format(name=name)


#: Bad input, and what is said about it, which names what is known.
BAD = {
    "train|--method|phsed": f"no method 'phsed': {did_you_mean('phased')}? (known: dmd, few-step, stepwise, sgts, ",
    "train|--teacher|runs/nope": "there is no folder runs/nope; runs does not exist either",
    "train|--set|batch=0": f"--set: {wording.OUT_OF_RANGE.format(key='batch', value=0)}: 1 to 1000000000",
    "train|--set|prompts=nope": "cannot read prompts nope: there is no such file",
    "train|--out|there": "there already exists; choose another --out",
    "train|--out|begun": "begun already exists; add --resume to continue it, or choose another --out",
    "train|--set|learning_rate=1": "unknown key 'learning_rate'",
    "train|--recipe|none.toml": "cannot read recipe none.toml",
    "train|--resume|--out|there": "there is not a run folder: it has no config.json",
    "train|--resume|--out|begun|--method|dmd": "begun has method = phased, and method cannot change",
    "train|--teacher|wan2.1-2b|--dry-run": "or a published size: wan2.1-1.3b",
    "train|--teacher|mixture|--dry-run": "needs no GPU",
    "sample|sprites": "--prompt is missing; say what the sample shows",
    "sample|sprites|--prompt||--out|x.png": "--out x.png: a clip needs .mp4",  # an empty prompt is a prompt
    "sample|begun|--prompt|x": "is not finished",
    "sample|mixture|--prompt|x|--out|x.gif": "needs .png",
    "sample|sprites|--prompt|a red dog": "has no word 'dog'.*: a any asphalt .* yellow$",
    "sample|sprites|--prompt|a circle|--out|x.png": "--out x.png: a clip needs .mp4",
    "sample|sprites|--prompt|a circle|--steps|0": "--steps 0: it must be from 1 to 1000",
    "sample|sprites|--prompt|a circle|--dtype|half": "dtype 'half': known: float32, bfloat16",
    "sample|sprites|--prompt|a circle|--device|tpu": pattern(wording.UNUSABLE_DEVICE, device="tpu")
    + ": .*known: cpu, cuda",
    "bench|--suite|speed": "no suite 'speed': known: motion, motion-i2v, diversity, text, camera, all",
    "bench|--model|./nope": "there is no folder ./nope; folders here: begun, there",
    "bench|--media|nope": "--media nope: there is no such folder",
    "bench|--limit|0": "--limit 0: it must be at least 1",
    "bench|--batch-size|0": "--batch-size 0: it must be at least 1",
    "bench|--domain|opne": f"--domain opne: {did_you_mean('open')}",
    "bench|--model|sprites|--domain|open": "add --media",
    "bench|--clips": "--clips is for --suite diversity",
    "bench|--model|sprites|--weights|raff=x": did_you_mean("raft"),
    "bench|--model|sprites|--suite|all|--prompts|x": "--prompts belongs to one suite",
    "bench|prepare": "the only action is prepare-i2v",
    "prompts|motoin": did_you_mean("motion"),
    "prompts|motion|--domain|world": "--domain world: known: pans, sprites, open",
    "prompts|motion|--format|yaml": "--format yaml: known: text, csv, jsonl",
    "prompts|motion|--out|p.json": "--out p.json: it must end in .txt, .csv, .jsonl, or add --format",
    "compare|there|there|--accept": "--accept and --reason TEXT go together",
    "compare|there|there|--reason|why": "--accept and --reason TEXT go together",
    "eval": "there is no command eval; use pdmd bench",
    "train|--config|c.yaml": "train has no option --config; give --recipe FILE.toml",
    "train|--lr=1e-4": "train has no option --lr; give --set lr=VALUE",
    "train|--learning-rate|1e-4": "use --set KEY=VALUE with the key lr",
    "train|--set|zzz=1": "unknown key 'zzz'; docs/settings.md lists all settings",
    "bench|--videos_path|there": "bench has no option --videos_path; give --media DIR",
    "report|nope": "there is no result nope",
    "export|sprites|there": "there already exists; name a new folder",
    "export|sprites|graphs|--format|onnx|--dtype|bfloat16": "leave out --dtype",
    "reproduce|table2|--seeds|0": "--seeds 0: it must be at least 1",
    "reproduce|tabel3": f"there is no table 'tabel3': {did_you_mean('table3')}",
}

INTERRUPTED_IMPORT = """
import os, signal, sys
class CtrlC:
    def find_spec(self, name, path, target=None):
        if name == sys.argv[-1]:
            os.kill(os.getpid(), signal.SIGINT)
sys.meta_path.insert(0, CtrlC())
from pdmd.__main__ import main
sys.argv[0:1] = ["pdmd", "sample", "mixture", "--prompt"]
main()
"""


def python(code: str, *words: str, **options: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-c", code, *words], capture_output=True, text=True, timeout=300, **options)


def test_help_imports_no_slow_library() -> None:
    done = python(HELP)
    assert done.returncode == 0, done.stderr
    modules = set(done.stderr.split())
    assert "typer" in modules
    assert not modules & SLOW


@pytest.mark.integration
def test_a_comparison_imports_no_library_for_videos_or_pages_before_it_needs_them() -> None:
    """Imports take most of the time in which two saved results are compared."""
    done = python("import sys, pdmd.benchmark.compare.pairs_or_sets; print(*sys.modules)")
    assert done.returncode == 0, done.stderr
    assert not {"av", "jinja2", "pandas", "scipy.stats"} & set(done.stdout.split())


@pytest.fixture(scope="module")
def refusals(tmp_path_factory) -> SimpleNamespace:
    """The `process` that was given all of BAD, and the files in its folder `before` and `after` that."""
    folder = tmp_path_factory.mktemp("refusals")
    for name, content in {"there/notes.txt": "mine", "begun/config.json": '{"version": 1, "config": {}}'}.items():
        (folder / name).parent.mkdir()
        (folder / name).write_text(content)
    before = sorted(folder.rglob("*"))
    process = python(REFUSED, input="\n".join(BAD), cwd=folder)
    return SimpleNamespace(process=process, before=before, after=sorted(folder.rglob("*")))


@pytest.mark.integration
def test_bad_input_is_refused_before_torch_is_imported(refusals) -> None:
    assert refusals.process.returncode == 0, refusals.process.stderr
    assert len(refusals.process.stderr.splitlines()) == len(BAD)
    assert refusals.after == refusals.before


@pytest.mark.integration
def test_each_refusal_says_what_is_wrong(refusals) -> None:
    for line, said in zip(refusals.process.stderr.splitlines(), BAD.values(), strict=True):
        assert re.search(said if "*" in said else re.escape(said), line)


@pytest.mark.parametrize(
    ("running", "own", "used"), [(1, None, None), (2, None, "passive"), (2, "active", "active"), ("", None, None)]
)
def test_threads_sleep_while_they_wait_beside_other_work(tmp_path, monkeypatch, running, own, used) -> None:
    monkeypatch.setattr(command, "LOAD", tmp_path / "loadavg")
    command.LOAD.write_text(f"0.50 0.40 0.30 {running}/148 4711")
    monkeypatch.setattr(os, "environ", {"OMP_WAIT_POLICY": own} if own else {})
    run_command(lambda: None)
    assert os.environ.get("OMP_WAIT_POLICY") == used


def test_letters_that_standard_output_lacks_are_escaped() -> None:
    env = os.environ | {"PYTHONIOENCODING": "cp1252"}  # as on Windows, if the output goes to a file
    done = python(
        "from pdmd.io.console.command import run_command; run_command(lambda: print('caf\u00e9 \u732b'))",
        env=env,
        encoding="cp1252",
    )
    assert (done.returncode, done.stdout) == (0, "café \\u732b\n")


@pytest.mark.parametrize(
    ("work", "code"),
    [
        ("os._exit(0)", 2),
        ("os._exit(7)", 7),
        ("(worker := threading.Thread(target=os._exit, args=[0]), worker.start(), worker.join())", 2),
        ("(atexit.register(lambda: os._exit(0)), sys.exit(1))", 1),
        ("atexit.register(os._exit, 0)", 0),
        ("sys.exit(os.waitpid(os.fork() or os._exit(0), 0)[1])", 0),  # as a DataLoader's worker ends
    ],
)
def test_a_users_os_exit_gives_no_code_0_unless_the_command_has_passed(work: str, code: int) -> None:
    imports = "import atexit, os, sys, threading; from pdmd.io.console.command import run_command"
    done = python(f"{imports}; run_command(lambda: {work})")
    assert (done.returncode, "os._exit(0)" in done.stderr) == (code, code == 2)


def test_a_reader_that_has_enough_changes_no_exit_code() -> None:
    """As `pdmd compare base student | head -1`, which must not say that a gate failed."""
    code = (
        "import sys; from pdmd.io.console.command import run_command;"
        "run_command(lambda: (print('a'), print('b', file=sys.stderr), sys.exit(5)))"
    )
    for closed in ("stdout", "stderr"):
        process = subprocess.Popen([sys.executable, "-c", code], **{closed: subprocess.PIPE})
        getattr(process, closed).close()
        assert process.wait() == 5


@pytest.mark.integration
@pytest.mark.parametrize(
    ("words", "key"),
    [
        ("train --teacher wan2.1-1.3b --dry-run --gpus 8", "memory_bytes"),
        ("bench --media base --quiet", str(Path("bench/motion/base/result.json"))),
        ("compare base student", "verdict"),
    ],
)
def test_json_goes_to_a_file_or_alone_to_standard_output(tmp_path, cli, capsys, words: str, key: str) -> None:
    write_clips(tmp_path)
    assert cli(*words.split(), "--json", "-") == 0
    out, err = capsys.readouterr()
    assert json.loads(out)[key]
    assert cli(*words.split(), "--json", "a.json") == 0
    assert json.loads((tmp_path / "a.json").read_text())[key]
    said = capsys.readouterr().out.splitlines()
    assert said
    assert said[0] in err


def test_a_missing_library_ends_a_command_in_one_line(monkeypatch, capsys) -> None:
    monkeypatch.setitem(sys.modules, "torch", None)
    with pytest.raises(SystemExit) as end:
        run_command(lambda: importlib.import_module("torch"))
    assert end.value.code == 2
    line = wording.MISSING_LIBRARY.format(library="torch", command="pip install 'torch>=2.10'")
    assert capsys.readouterr().err == f"pdmd: {line}\n"


def test_every_command_starts_without_fcntl_as_on_windows() -> None:
    done = python("import sys; sys.modules['fcntl'] = None; import pdmd.cli")
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("module", ["typer", "torch"])
@needs_posix
def test_ctrl_c_during_an_import_ends_in_one_line(module: str) -> None:
    done = python(INTERRUPTED_IMPORT, module)
    assert (done.returncode, done.stderr) == (130, f"pdmd: {wording.INTERRUPTED}\n")


@needs_posix
def test_ctrl_c_that_a_library_turns_into_its_own_error(capsys) -> None:
    def half_imported() -> None:
        try:
            os.kill(os.getpid(), signal.SIGINT)
        except Stopped:
            raise AttributeError("partially initialized module") from None

    with pytest.raises(SystemExit) as end:
        run_command(half_imported)
    assert end.value.code == 130
    assert capsys.readouterr().err == f"pdmd: {wording.INTERRUPTED}\n"


@pytest.mark.parametrize("library", ["_C.so", "_C_stable.so"])
def test_torchvisions_own_operators_are_loaded_whatever_their_file_is_called(tmp_path, monkeypatch, library) -> None:
    """If pdmd declared them beside torchvision's own, torch would end the process."""
    import torch

    (tmp_path / library).touch()
    found = SimpleNamespace(submodule_search_locations=[str(tmp_path)])
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: found)
    loaded: list[Any] = []
    monkeypatch.setattr(torch.ops, "load_library", loaded.append)
    _torchvision.declare_missing_operators()
    assert loaded == [tmp_path / library]


def test_the_doctor_says_what_does_not_work_and_what_does(cli, capsys, monkeypatch) -> None:
    assert cli("doctor") == 0
    assert "ok    teacher      " + wording.TEACHER_WORKS.format(height=64, width=64) in capsys.readouterr().out
    monkeypatch.setattr(doctor, "_teacher", lambda: 1 / 0)
    assert cli("doctor") == 1
    said = capsys.readouterr().out
    assert "FAIL  teacher      ZeroDivisionError: division by zero" in said
    assert "ok    video        " + wording.VIDEO_WORKS.format(frames=5) in said


@pytest.mark.integration
@pytest.mark.skipif(not shutil.which("bash"), reason="needs bash")
def test_a_shell_completes_commands_and_options(tmp_path) -> None:
    script = """source ~/.bashrc
complete() { COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _pdmd_completion pdmd; echo "${COMPREPLY[*]}"; }
complete pdmd tr; complete pdmd compare --fe"""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    run = {"env": os.environ | {"HOME": str(tmp_path), "PATH": path}, "capture_output": True, "text": True}
    install = "pdmd --install-completion bash && true"  # typer asks which shell is its parent, so bash has to stay
    assert subprocess.run(["bash", "-c", install], **run).returncode == 0
    assert subprocess.run(["bash", "-c", script], **run).stdout.split() == ["train", "--fetch"]
