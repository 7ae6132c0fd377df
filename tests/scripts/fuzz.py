"""A coverage-guided fuzzer over every format that pdmd reads: `python -m tests.scripts.fuzz [INPUTS [FORMAT ...]]`.

atheris (libFuzzer) fuzzes each format in its own process, starting from small valid files. Each of the INPUTS inputs
must be read, or refused with a UserError, within 10 s and 2 GB, and nothing may be written outside its folder.
Otherwise the exit code is 1, and the input is kept.

Coverage is measured in Python only. For formats that a C library reads (images, video, safetensors, arrays), the fuzzer
gets little guidance and changes bytes at random.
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
    for path in (folder, corpus):
        path.mkdir()
    for i, seed in enumerate(seeds):
        (corpus / str(i)).write_bytes(seed)

    def try_input(content: bytes) -> None:
        (folder / file).write_bytes(content)
        try:
            with sandbox.writing_inside(), contextlib.suppress(UserError):
                read(folder / file)
        except Exception as error:
            error.add_note(f"the input: {content[:2000]!r}")
            raise

    sandbox.folders[:] = [folder.resolve()]
    memory_limit_mb = 2048 + int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE") // 2**20
    limits = [
        f"-runs={inputs}",
        f"-timeout={sandbox.CPU_SECONDS}",
        f"-rss_limit_mb={memory_limit_mb}",
        f"-max_len={4 * max(map(len, seeds)) + 4096}",
    ]
    torch.set_num_threads(1)
    atheris.Setup(["fuzz", str(corpus), "-seed=1", "-verbosity=0", f"-artifact_prefix={FOLDER}/", *limits], try_input)
    atheris.Fuzz()


def main() -> None:
    inputs, names = int(sys.argv[1]) if len(sys.argv) > 1 else 1000, sys.argv[2:] or list(FORMATS)
    failed = []
    for name in names:
        before, began, child = sandbox.listed(FOLDER), time.monotonic(), os.fork()
        if child == 0:
            fuzz(name, inputs)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        for subfolder in ("input", "corpus"):
            shutil.rmtree(FOLDER / subfolder, ignore_errors=True)
        status = status or int(sandbox.listed(FOLDER) != before)
        outcome = f"failed ({status}), its input in {FOLDER}" if status else "all read or refused"
        print(f"{name}: {inputs} inputs, {time.monotonic() - began:.0f} s, {outcome}", flush=True)
        failed += [name] if status else []
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
