"""Run `pdmd compare` and save its output in a folder, for the upload step and for report.py.

This step succeeds even if a gate failed; report.py is the step that fails the job.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path


def main() -> None:
    folder = Path(tempfile.mkdtemp(prefix="pdmd-", dir=os.environ["RUNNER_TEMP"]))
    page = folder / f"{os.environ['NAME']}.html"
    command = ["pdmd", "compare", os.environ["BASE"], os.environ["STUDENT"], *shlex.split(os.environ["OPTIONS"])]
    command += ["--markdown", str(folder / "comment.md"), "--json", str(folder / "compare.json"), "--html", str(page)]
    with (folder / "errors.txt").open("w", encoding="utf-8") as errors:
        process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True, encoding="utf-8")
        assert process.stderr
        for line in process.stderr:
            print(line, end="", file=sys.stderr, flush=True)
            errors.write(line)
    with Path(os.environ["GITHUB_OUTPUT"]).open("a", encoding="utf-8") as outputs:
        outputs.write(f"folder={folder}\npage={page}\ncode={process.wait()}\n")


if __name__ == "__main__":
    main()
