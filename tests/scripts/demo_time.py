"""The CPU time of `nox -s demo` at HEAD, beside that of an earlier commit.

    python -m tests.scripts.demo_time COMMIT FOLDER

Each demo gets a fresh clone in FOLDER, an empty cache and one thread. They run at the same time, so that a busy machine
slows both alike. The installations are not timed. HEAD's demo has the terminal; the other writes FOLDER/earlier.log.
"""

import os
import subprocess
import sys
from pathlib import Path
from typing import IO

ROOT = Path(__file__).resolve().parents[2]
DEMO = [sys.executable, "-m", "nox", "-s", "demo"]


def install(commit: str, clone: Path) -> None:
    """Clone a commit, and install the environment of its demo."""
    subprocess.run(["git", "clone", "--quiet", ROOT, clone], check=True)
    subprocess.run(["git", "checkout", "--quiet", commit], cwd=clone, check=True)
    # Some commits' demos read their results even with --install-only, and then fail after the installation.
    installation = subprocess.run([*DEMO, "--install-only"], cwd=clone, capture_output=True, text=True)
    if not (clone / ".nox/demo/bin/pdmd").is_file():
        sys.exit(f"cannot install {commit}:\n{installation.stderr}")


def start_demo(clone: Path, log: IO[str] | None = None) -> subprocess.Popen[bytes]:
    env = os.environ | {"OMP_NUM_THREADS": "1", "PDMD_CACHE": str(clone / ".nox/cache")}
    return subprocess.Popen([*DEMO, "--no-install"], cwd=clone, env=env, stdout=log, stderr=log)


def cpu_minutes(demo: subprocess.Popen[bytes]) -> float:
    """Wait for a demo, and return the user and system time of all its processes."""
    _, status, usage = os.wait4(demo.pid, 0)
    if status:
        raise subprocess.CalledProcessError(os.waitstatus_to_exitcode(status), demo.args)
    return (usage.ru_utime + usage.ru_stime) / 60


def main(commit: str, folder: Path) -> None:
    install(commit, folder / "earlier")
    install("HEAD", folder / "head")
    with (folder / "earlier.log").open("w") as log:
        earlier_demo, head_demo = start_demo(folder / "earlier", log), start_demo(folder / "head")
        earlier, head = cpu_minutes(earlier_demo), cpu_minutes(head_demo)
    print(f"CPU time, HEAD / {commit}: {head / earlier:.2f} ({head:.1f} and {earlier:.1f} minutes)")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]).resolve())
