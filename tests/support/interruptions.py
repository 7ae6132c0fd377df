"""Interrupt work at random, by kills or a full disk, and resume it until it is done. The result must not change.

PDMD_KILLS is the number of trials of each fault; `nox -s torture` makes 200.
"""

import itertools
import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import numpy as np

from tests.support.forks import DONE, KILLED, REFUSED, Process

KILLS = int(os.environ.get("PDMD_KILLS", "2"))


def undisturbed(work: Callable[[Path], object], tmp_path: Path) -> tuple[float, int]:
    """Do the work once, in `tmp_path / "whole"`. Returns its seconds and the number of its changes to folders."""
    start = time.monotonic()
    process = Process(lambda: work(tmp_path / "whole"))
    assert process.end() == DONE
    return time.monotonic() - start, process.changes


def kill_at_random(
    work: Callable[[Path], object],
    check: Callable[[Path], None],
    tmp_path: Path,
    result: Callable,
    *,
    together: bool = False,
) -> None:
    """Do the work in new folders until it was killed KILLS times. `check` each folder after every kill. The `result` of
    a folder must be that of undisturbed work.

    Half of the kills come at a random time, half before a random change to the folder. If processes work `together`,
    half of the latter kill only one of them.
    """
    seconds, changes = undisturbed(work, tmp_path)
    rng, kills = np.random.default_rng(KILLS), 0
    expected = result(tmp_path / "whole")
    for trial in itertools.count():
        folder, ended = tmp_path / f"trial{trial}", ""
        while ended != DONE:
            by_time = rng.random() < 0.5
            fatal = None if by_time or kills >= KILLS else int(rng.integers(changes))
            process = Process(lambda folder=folder: work(folder), fatal, together and rng.random() < 0.5)
            if by_time and kills < KILLS:
                time.sleep(rng.uniform(0, seconds))
                process.kill()
            ended = process.end()
            assert ended != REFUSED, "a killed run does not resume"
            if ended == KILLED:
                kills += 1
            check(folder)
        assert result(folder) == expected
        if kills >= KILLS:
            break


def fill_disk_at_random(
    work: Callable[[Path], object], check: Callable[[Path], None], tmp_path: Path, disk: Path, result: Callable
) -> None:
    """Do the work on a disk with too little space until it has failed KILLS times, and resume it with enough space.

    `check` the folder after every failure. The `result` of a folder must be that of undisturbed work.
    """
    undisturbed(work, tmp_path)
    expected = result(tmp_path / "whole")
    need = sum(-(-p.stat().st_size // 4096) * 4096 for p in (tmp_path / "whole").rglob("*") if p.is_file())
    rng, refused = np.random.default_rng(KILLS), 0
    for trial in itertools.count():
        folder, ballast, ended = disk / f"trial{trial}", disk / "ballast", ""
        while ended != DONE:
            leave_free(ballast, int(rng.uniform(0, need)) if refused < KILLS else None)
            ended = Process(lambda folder=folder: work(folder)).end()
            leave_free(ballast, None)
            refused += ended == REFUSED
            check(folder)
            if ended == REFUSED and rng.random() < 0.5:  # else the disk is full once more
                ended = Process(lambda folder=folder: work(folder)).end()
                assert ended == DONE, "with room again it does not resume"
        assert result(folder) == expected
        subprocess.run(["rm", "-rf", str(folder)], check=True)
        if refused >= KILLS:
            break


def leave_free(ballast: Path, room: int | None) -> None:
    """Fill a disk with the file `ballast` until only `room` bytes are free. None frees it again."""
    ballast.unlink(missing_ok=True)
    if room is not None:
        free = os.statvfs(ballast.parent)
        with ballast.open("wb") as f:
            os.posix_fallocate(f.fileno(), 0, max(1, free.f_bavail * free.f_bsize - room))
