"""Work that started after pdmd made a batch take ten times as long, because OpenMP's threads kept spinning."""

import os
import subprocess
import sys
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from threading import Event, active_count

import pytest

from pdmd.io.startup import _openmp

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="GNU OpenMP")

#: Prints whether a waiting thread runs or sleeps: at first, in `short_spinning`, and afterwards.
SPINNING = """
import ctypes, os, sys, time
from pathlib import Path
from pdmd.io.startup._openmp import loaded_libgomp, short_spinning

gomp = ctypes.CDLL(sys.argv[1])

def state_of_worker(expected):
    for _ in range(200):
        gomp.GOMP_parallel(ctypes.CDLL(None).getpid, None, 2, 0)
        time.sleep(0.02)
        state = Path(f"/proc/self/task/{worker}/stat").read_text().rpartition(")")[2].split()[0]
        if state == expected:
            break
    return state

before = set(os.listdir("/proc/self/task"))
gomp.GOMP_parallel(ctypes.CDLL(None).getpid, None, 2, 0)
(worker,) = set(os.listdir("/proc/self/task")) - before
print(state_of_worker("R"))
with short_spinning(loaded_libgomp(), len(os.sched_getaffinity(0))):
    print(state_of_worker("S"))
print(state_of_worker("R"))
"""


def test_an_idle_team_ends_the_spinning_of_torchs_openmp() -> None:
    """This is how libgomp is built, and no promise of OpenMP. Here its threads would otherwise spin for ever."""
    libraries = list(Path(find_spec("torch").origin).parent.glob("lib/libgomp*"))
    if not libraries or len(os.sched_getaffinity(0)) < 2:
        pytest.skip("needs two cores, and a torch with its own libgomp")
    env = os.environ | {"GOMP_SPINCOUNT": "infinite"}
    done = subprocess.run([sys.executable, "-c", SPINNING, libraries[0]], env=env, capture_output=True, text=True)
    assert done.stdout.split() == ["R", "S", "R"], done.stderr


@pytest.mark.parametrize(("cpus", "expected"), [(2, [2, 2 + 1 + 1 + _openmp.CALM_LOOKS]), (4, [])])
def test_threads_sleep_from_the_first_contention_until_it_has_been_calm(monkeypatch, cpus, expected) -> None:
    """Two threads, and another job that comes twice. With four CPUs there is room for all."""
    seen, switches = [], []

    def loads(*_):
        for others in [0.1, 0.9, 0.0, 1.0, *[0.0] * 20]:
            seen.append(others)
            yield others

    @contextmanager
    def recorded(*_):
        switches.append(len(seen))
        yield
        switches.append(len(seen))

    monkeypatch.setattr(_openmp, "_cores_used_by_others", loads)
    monkeypatch.setattr(_openmp, "loaded_libgomp", lambda: ["libgomp"])
    monkeypatch.setattr(_openmp, "short_spinning", recorded)
    _openmp._watch(set(range(cpus)), 2, Event())
    assert switches == expected


def test_only_the_load_of_our_own_cpus_counts(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(_openmp, "STAT", tmp_path / "stat")
    _openmp.STAT.write_text("cpu  9 9 9 9\ncpu0 50 0 0 7\ncpu1 1 2 3 400\ncpu10 70 0 0 7\nintr 5 5\n")
    assert _openmp._busy_seconds({1}) == 6 / os.sysconf("SC_CLK_TCK")


@pytest.mark.parametrize(
    ("env", "watchers"), [({}, 1), ({"OMP_NUM_THREADS": "1"}, 0), ({"OMP_WAIT_POLICY": "active"}, 0)]
)
def test_the_users_choice_stays(monkeypatch, env, watchers) -> None:
    monkeypatch.setattr(os, "environ", env)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0, 1})
    before = active_count()
    with _openmp.yielding_to_other_work():
        assert active_count() == before + watchers
    assert active_count() == before
