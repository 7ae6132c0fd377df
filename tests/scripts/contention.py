"""What other work on the machine costs a short `pdmd bench`, and what watching for it costs on an idle machine.

    python -m tests.scripts.contention busy|idle [PROMPTS [SECONDS]]

busy: a job for each core starts two seconds after pdmd. pdmd's default is compared with one thread.
idle: pdmd's default is compared with threads that always spin, as is OpenMP's default.

The two commands take turns, for as many rounds as fit into SECONDS. Run it on an idle machine, under Linux.
"""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from pdmd.benchmark.results.result import load

#: What pdmd's default is compared with, and its environment.
RIVALS = {"busy": ("one thread", {"OMP_NUM_THREADS": "1"}), "idle": ("always spinning", {"GOMP_SPINCOUNT": "300000"})}
JOBS_START_AFTER = 2  # seconds


def bench(prompts: int, variables: dict[str, str], jobs: int) -> tuple[float, float]:
    """The seconds of a whole benchmark with an empty cache, and those of one sample."""
    with tempfile.TemporaryDirectory() as folder:
        env = {name: value for name, value in os.environ.items() if not name.startswith(("OMP_", "GOMP_"))}
        env |= variables | {"PDMD_CACHE": f"{folder}/cache"}
        command = [sys.executable, "-m", "pdmd", "bench", "--model=sprites", f"--limit={prompts}", "--quiet"]
        start = time.perf_counter()
        process = subprocess.Popen([*command, f"--out={folder}"], env=env, stdout=subprocess.DEVNULL)
        time.sleep(JOBS_START_AFTER)
        others = [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(jobs)]
        try:
            if process.wait():
                sys.exit("the benchmark has failed")
            return time.perf_counter() - start, load(Path(folder, "sprites/result.json")).speed.seconds
        finally:
            for other in others:
                other.kill()
                other.wait()


def main(mode: str, prompts: int = 16, seconds: int = 170) -> None:
    rival, variables = RIVALS[mode]
    jobs = len(os.sched_getaffinity(0)) if mode == "busy" else 0
    start, whole, sampling = time.monotonic(), [], []
    while not whole or (time.monotonic() - start) * (1 + 1 / len(whole)) < seconds:
        if len(whole) % 2:
            ours, theirs = bench(prompts, {}, jobs), bench(prompts, variables, jobs)
        else:
            theirs, ours = bench(prompts, variables, jobs), bench(prompts, {}, jobs)
        print(f"default {ours[0]:.1f} s ({ours[1]:.3f} a sample), {rival} {theirs[0]:.1f} s ({theirs[1]:.3f})")
        whole.append(ours[0] / theirs[0])
        sampling.append(ours[1] / theirs[1])
    for name, ratios in ("the whole benchmark", whole), ("sampling alone", sampling):
        spread = f"{min(ratios):.2f} to {max(ratios):.2f} in {len(ratios)} rounds"
        print(f"{mode}, default / {rival}, {name}: {statistics.median(ratios):.2f} ({spread})")


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
