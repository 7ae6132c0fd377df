"""Builds pdmd's wheel, and installs it into an environment of its own, as users have it."""

import os
import shutil
import subprocess
import sys
import venv
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: With this folder on PYTHONPATH, a process uses no network unasked.
AT_STARTUP = Path(__file__).resolve().with_name("at_startup")
#: Folder of the checkout -> where its files lie in the wheel.
FOLDERS = {"pdmd": "pdmd", "benchmark": "pdmd/benchmark", "prompts": "pdmd/prompts", "docs": "pdmd/docs"}
NO_SOURCE = shutil.ignore_patterns("__pycache__", "*.py[co]", ".*", "build", "*.egg-info")


def run(*command: str | Path, cwd: Path, timeout: float = 900) -> str:
    """Run a command and return its output. If the command fails, the test fails and shows the output."""
    env = {k: v for k, v in os.environ.items() if k != "PYTHONHOME"} | {"PYTHONPATH": str(AT_STARTUP)}
    # Both streams in one file, not a pipe: a child that outlives its parent could hold a pipe open for ever.
    log = cwd / "output.txt"
    with log.open("w") as out:
        code = subprocess.run(
            [*map(str, command)], cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=out, stderr=out, timeout=timeout
        ).returncode
    text = log.read_text(errors="replace")
    assert code == 0, f"{' '.join(map(str, command))}: exit status {code}\n{text}"
    return text


def build_wheel(work: Path, project: str = ".") -> Path:
    """The wheel of the folder `project`, built from a copy of the sources, into which no earlier build leaks."""
    source, out = work / "source", work / "wheel"
    for folder in *FOLDERS, "reports", "examples", "light":
        shutil.copytree(ROOT / folder, source / folder, ignore=NO_SOURCE)
    for name in ("pyproject.toml", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "LICENSE", "compare-only.txt"):
        shutil.copy(ROOT / name, source)
    # No build isolation: isolation would fetch setuptools anew; the dev extra brings it.
    pip_wheel = [sys.executable, "-m", "pip", "wheel", "--no-deps", "--no-build-isolation", "--no-index"]
    run(*pip_wheel, "--wheel-dir", out, source / project, cwd=source)
    (built,) = out.glob("*.whl")
    return built


def install(wheel: Path, work: Path) -> Path:
    """The bin folder of an empty environment that the wheel was installed into.

    Installing torch and the rest again would take minutes, so the running interpreter's packages are appended
    to its path. They come after the environment's own, and an editable install there does not reach through:
    Python runs the .pth files of the environment's own site-packages only.
    """
    env = work / "env"
    venv.create(env, with_pip=False)
    scripts = env / ("Scripts" if os.name == "nt" else "bin")
    python = scripts / "python"
    run(sys.executable, "-m", "pip", "--python", python, "install", "--no-deps", "--no-index", wheel, cwd=work)
    own = run(python, "-c", "import sysconfig; print(sysconfig.get_path('purelib'))", cwd=work).strip()
    outer = [p for p in sys.path if Path(p).name in {"site-packages", "dist-packages"}]
    (Path(own) / "outer.pth").write_text("\n".join(outer) + "\n")
    return scripts
