"""The part of the GPU test that runs a whole job on Wan2.1-1.3B's architecture, at 832 x 480 x 81, with 24 GB free.

The job trains with validation, is stopped by a signal, and resumes. Its student is then sampled, exported and measured
by RAFT. To save time, the teacher has one step, and validation has a few samples.

Each command runs in a process of its own, which starts this file: `python -m tests.gpu_test.real_size ARGUMENTS`.
"""

import json
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import torch

from pdmd.__main__ import main
from pdmd.train.validating import validation_set

from .parts import Measurement
from .wan import write_wan

#: The memory of a GPU that is sold as 24 GB.
SMALL_GPU_BYTES = 25.8e9
TRAINING = "generator_steps=2", "batch=1", "accumulate=1", "fits=1", "pool=1", "ema=0", "prompt_count=8"
INTERRUPTED = 130
PEAK_FILE = "peak.json"


def whole_job(device: str, tiny: bool, raft: Path | None = None, **_: object) -> Iterator[Measurement]:
    """Run the job in a temporary folder, and yield a row for each command, with its seconds and its peak memory."""
    train = f"train --teacher wan --out run {' '.join(f'--set {setting}' for setting in TRAINING)}"
    flow = f"--flow raft --weights raft={raft}" if raft else "--flow dis"
    bench = f"bench --suite motion --model run --with-teacher --limit 2 --seeds 1 {flow} --without content"
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        write_wan(folder / "wan", device, tiny, steps=1 if not tiny else 4)
        ballast = _leave_free(SMALL_GPU_BYTES, device)

        def row(what: str, command: str, stop_at: Path | None = None) -> Measurement:
            return {"what": what} | _run(f"{command} --device {device}", folder, stop_at)

        yield row("train, with validation, until a signal", train, stop_at=folder / "run" / "checkpoints")
        yield row("resume", "train --resume --out run")
        yield row("sample", "sample run --prompt 'a red circle' --out clip.mp4")
        yield row("export", "export run exported --format lora")
        yield row("bench: the student and its teacher", f"{bench} --report-only")
        del ballast


def _leave_free(free_bytes: float, device: str) -> torch.Tensor | None:
    """Fill a GPU's memory until only so much is free. It stays filled as long as the returned tensor lives."""
    if device == "cpu":
        return None
    torch.cuda.empty_cache()
    free, _ = torch.cuda.mem_get_info(device)
    return torch.empty(max(0, int(free - free_bytes)), dtype=torch.uint8, device=device)


def _run(command: str, folder: Path, stop_at: Path | None) -> Measurement:
    """Run a command of pdmd in `folder`. If `stop_at` is given, send SIGTERM once that folder holds a file."""
    start = time.monotonic()
    process = subprocess.Popen([sys.executable, "-m", __name__, str(folder), *shlex.split(command)], stdout=sys.stderr)
    while stop_at and process.poll() is None and not any(stop_at.glob("*")):
        time.sleep(0.1)
    if stop_at:
        process.send_signal(signal.SIGTERM)
    code = process.wait()
    peak = json.loads((folder / PEAK_FILE).read_text())
    return {"seconds": time.monotonic() - start, **peak, "passed": code == (INTERRUPTED if stop_at else 0)}


if __name__ == "__main__":
    from contextlib import chdir

    validation_set.PROMPTS, validation_set.SEEDS = 2, 2
    validation_set.EXTRA_PROMPTS, validation_set.FINISH_STEPS = 2, 1
    with chdir(sys.argv.pop(1)):
        try:
            main()
        finally:
            peak = {
                "GB": torch.cuda.max_memory_allocated() / 1e9,
                "GB with gaps": torch.cuda.max_memory_reserved() / 1e9,
            }
            Path(PEAK_FILE).write_text(json.dumps(peak))
