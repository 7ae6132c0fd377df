"""A coverage-guided fuzzer over every format that pdmd reads: `python -m tests.scripts.fuzz [INPUTS [FORMAT ...]]`.

Each format in a process of its own, by atheris (libFuzzer), from small whole files on: INPUTS inputs, each read or
refused by a UserError in 10 s and 2 GB, nothing written outside of its folder. Exit code 1 where one was not; the input
is kept beside. Coverage is Python's: of what is read by a library in C (images, video, safetensors, arrays) the fuzzer
sees no more than what is said of it, and changes bytes at random.
"""

import contextlib
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

import atheris
import torch

with atheris.instrument_imports(include=["pdmd", "tomllib", "json", "csv", "zipfile", "PIL"]):
    from pdmd.errors import UserError
    from tests.support import sandbox
    from tests.support.hostile_formats import FORMATS

FOLDER = Path(tempfile.mkdtemp())


def fuzz(name: str, inputs: int) -> None:
    """Never returns: libFuzzer ends the process, with 0 where every input was read or refused."""
    file, read, seeds = FORMATS[name]
    folder, corpus = FOLDER / "input", FOLDER / "corpus"
    for made in (folder, corpus):
        made.mkdir()
    for i, seed in enumerate(seeds):
        (corpus / str(i)).write_bytes(seed)

    def one(content: bytes) -> None:
        (folder / file).write_bytes(content)
        try:
            with sandbox.writing_inside(), contextlib.suppress(UserError):
                read(folder / file)
        except Exception as error:
            error.add_note(f"the input: {content[:2000]!r}")
            raise

    sandbox.folders[:] = [folder.resolve()]
    room = 2048 + int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE") // 2**20
    limits = [
        f"-runs={inputs}",
        f"-timeout={sandbox.CPU_SECONDS}",
        f"-rss_limit_mb={room}",
        f"-max_len={4 * max(map(len, seeds)) + 4096}",
    ]
    torch.set_num_threads(1)
    atheris.Setup(["fuzz", str(corpus), "-seed=1", "-verbosity=0", f"-artifact_prefix={FOLDER}/", *limits], one)
    atheris.Fuzz()


def main() -> None:
    inputs, names = int(sys.argv[1]) if len(sys.argv) > 1 else 1000, sys.argv[2:] or list(FORMATS)
    failed = []
    for name in names:
        before, began, child = sandbox.listed(FOLDER), time.monotonic(), os.fork()
        if child == 0:
            fuzz(name, inputs)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        for made in ("input", "corpus"):
            shutil.rmtree(FOLDER / made, ignore_errors=True)
        status = status or int(sandbox.listed(FOLDER) != before)
        ended = f"failed ({status}), its input in {FOLDER}" if status else "all read or refused"
        print(f"{name}: {inputs} inputs, {time.monotonic() - began:.0f} s, {ended}", flush=True)
        failed += [name] if status else []
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
