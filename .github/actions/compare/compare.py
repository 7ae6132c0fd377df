"""Run `pdmd bench` or `pdmd compare`, and save its output in a folder, for the upload step and for report.py.

This step succeeds whatever the verdict; report.py is the step that fails the job.
"""

from __future__ import annotations

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

#: The exit codes of a comparison that has reached a verdict.
VERDICT_CODES = 0, 1


def main() -> None:
    folder = Path(tempfile.mkdtemp(prefix="pdmd-", dir=os.environ["RUNNER_TEMP"]))
    page = folder / f"{os.environ['NAME']}.html"
    reports = {"markdown": folder / "comment.md", "json": folder / "compare.json", "html": page}
    user_paths, options = split_options(os.environ["OPTIONS"], list(reports))
    # pdmd writes each report once. If the user names a file, pdmd checks and writes that file, and we take a copy.
    user_files = {kind: path for kind, path in user_paths.items() if not is_stream(path)}
    command = [*start_of_command(), *options]
    for kind, report in reports.items():
        command += [f"--{kind}", str(user_files.get(kind, report))]

    code = run(command, folder / "errors.txt")

    if code in VERDICT_CODES:  # after an error, the user's files may be those of an earlier comparison
        for kind, path in user_paths.items():
            share(reports[kind], path)
    with Path(os.environ["GITHUB_OUTPUT"]).open("a", encoding="utf-8") as outputs:
        outputs.write(f"folder={folder}\npage={page}\ncode={code}\n")


def start_of_command() -> list[str]:
    base, model, student = os.environ["BASE"], os.environ.get("MODEL", ""), os.environ.get("STUDENT", "")
    if bool(model) == bool(student):
        sys.exit("::error::pdmd's action needs either the input `model` or the input `student`")
    return ["pdmd", "bench", "--model", model, "--base", base] if model else ["pdmd", "compare", base, student]


def split_options(text: str, kinds: list[str]) -> tuple[dict[str, Path], list[str]]:
    """Return the paths that the user's options name for these kinds of reports, and all other options."""
    parser = argparse.ArgumentParser("pdmd", allow_abbrev=False, add_help=False)
    for kind in kinds:
        parser.add_argument(f"--{kind}", type=os.path.expanduser)
    named, others = parser.parse_known_args(shlex.split(text))
    return {kind: Path(path) for kind, path in vars(named).items() if path}, others


def is_stream(path: Path) -> bool:
    """Return whether a report is meant for the job's log, from which it could not be copied."""
    return path.as_posix() in ("-", "/dev/stdout", "/dev/stderr")


def share(report: Path, user_path: Path) -> None:
    """Copy the user's file to the action's `report`, or print the report if the user has asked for it in the log."""
    if is_stream(user_path):
        if report.is_file():
            print(report.read_text("utf-8"))
    elif user_path.is_file():
        shutil.copyfile(user_path, report)


def run(command: list[str], errors_file: Path) -> int:
    """Run a command, and return its exit code. Its standard error goes both to the job's log and into a file."""
    with errors_file.open("w", encoding="utf-8") as errors:
        process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True, encoding="utf-8")
        assert process.stderr
        for line in process.stderr:
            print(line, end="", file=sys.stderr, flush=True)
            errors.write(line)
    return process.wait()


if __name__ == "__main__":
    main()
