"""Plants one mistake at a time in a copy of the checkout, and says whether the quick tests catch it.

    python -m tests.scripts.mutants MUTANTS.json [ARGUMENTS OF PYTEST]

The file has a list of {"file": "pdmd/step.py", "old": ..., "new": ...}, and `old` must occur once in its file. Tests
stop at their first failure, so name the likeliest first. The exit code is 1 if a mutant survives. It needs Linux.
"""

import gc
import importlib
import json
import os
import re
import shutil
import sys
import tempfile
from importlib.util import cache_from_source
from pathlib import Path

import pytest

from tests.support.preloaded import PRELOADED

QUICK = "not (integration or long or slow or fault or acceptance or released)"


def preload_libraries() -> None:
    """Each mutant is tested in a fork, which then has to import only pdmd and the tests."""
    for name in *PRELOADED, "timm", "lpips", "scipy.stats":
        importlib.import_module(name)
    for name in list(sys.modules):
        if name.partition(".")[0] in ("pdmd", "tests"):
            del sys.modules[name]
    gc.freeze()


def first_failure(checkout: Path, arguments: list[str]) -> str | None:
    """The name of the first test that fails in this checkout; None if all pass."""
    log = checkout.with_name("pytest.log")
    if os.fork() == 0:
        os.chdir(checkout)
        sys.path.insert(0, str(checkout))
        os.environ["PYTHONPATH"] = str(checkout)
        with log.open("w") as sys.stdout:
            os.dup2(sys.stdout.fileno(), 1)
            code = pytest.main(["-x", "-q", "-rfE", "--tb=no", "-m", QUICK, *arguments])
        os._exit(code)
    _, status = os.wait()
    if status == 0:
        return None
    failure = re.search(r"^(?:FAILED|ERROR) (\S+)", log.read_text(), re.MULTILINE)
    if not failure:
        sys.exit(f"pytest did not run to its end:\n{log.read_text()}")
    return failure[1]


def write_source(file: Path, text: str) -> None:
    file.write_text(text, encoding="utf-8")
    Path(cache_from_source(str(file))).unlink(missing_ok=True)  # its size and its second may be the same as before


def is_caught(mutant: dict[str, str], checkout: Path, arguments: list[str]) -> bool:
    file = checkout / mutant["file"]
    source = file.read_text(encoding="utf-8")
    if source.count(mutant["old"]) != 1:
        sys.exit(f"{mutant['file']} does not have {mutant['old']!r} exactly once; correct that mutant")
    write_source(file, source.replace(mutant["old"], mutant["new"]))
    failure = first_failure(checkout, arguments)
    write_source(file, source)
    print(f"caught by {failure}" if failure else "SURVIVED", json.dumps(mutant), flush=True)
    return bool(failure)


def main(file: str, *arguments: str) -> int:
    mutants = json.loads(Path(file).read_text(encoding="utf-8"))
    preload_libraries()
    with tempfile.TemporaryDirectory() as folder:
        checkout = Path(folder, "checkout")
        shutil.copytree(".", checkout, ignore=shutil.ignore_patterns(".git", ".nox", ".venv", "runs", "bench", "site"))
        if failure := first_failure(checkout, list(arguments)):
            sys.exit(f"{failure} fails without a mutant; mend that first")
        caught = sum(is_caught(mutant, checkout, list(arguments)) for mutant in mutants)
    print(f"{caught} of {len(mutants)} mutants were caught")
    return int(caught < len(mutants))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
