"""Runs pdmd's commands for the programs of this folder."""

import argparse
import os
import shlex
import subprocess
import sys
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

OFFLINE = {"HF_HUB_OFFLINE": "1"}
#: What a comparison is written as, and its file's ending.
REPORTS = {"markdown": "md", "html": "html", "junit": "xml", "json": "json"}
#: The exit codes of a comparison that came to a verdict.
VERDICTS = 0, 1


class CommandFailed(SystemExit):
    """Ends the program with one line, unless it is caught."""


def pdmd(
    *words: str | Path, env: Mapping[str, str] = OFFLINE, codes: Collection[int] = (0,), silent: bool = False
) -> None:
    """Run a command of pdmd. Raises CommandFailed unless its exit code is one of `codes`.

    A `silent` command and its output are only shown if it fails.
    """
    if silent:
        run(["pdmd", *words], env, codes, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    else:
        run(["pdmd", *words], env, codes)


def run(
    words: Sequence[str | Path],
    env: Mapping[str, str],
    codes: Collection[int] = (0,),
    stdout: int | None = None,
    stderr: int | None = None,
) -> None:
    """Run a command with the further variables `env`. Raises CommandFailed unless its exit code is one of `codes`."""
    command = shlex.join(map(str, words))
    if stdout != subprocess.PIPE:
        log(command)
    done = subprocess.run(words, env={**os.environ, **env}, stdout=stdout, stderr=stderr, text=True)
    if done.returncode not in codes:
        raise CommandFailed(f"{done.stdout or ''}{command} failed with exit code {done.returncode}")


def log(message: str) -> None:
    print(f"> {message}", file=sys.stderr, flush=True)


def split_settings(arguments: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return each `--set KEY=VALUE` among the arguments, which is for `pdmd train`, and all other arguments."""
    parser = argparse.ArgumentParser(allow_abbrev=False, add_help=False)
    parser.add_argument("--set", action="append", default=[])
    known, others = parser.parse_known_args(arguments)
    return [f"--set={setting}" for setting in known.set], others


def train(folder: Path, outputs: str | Path, options: Sequence[str], settings: Sequence[str]) -> None:
    """Start a run with these options, or resume the run in `folder`. `outputs` is what is made from its student."""
    if (folder / "config.json").exists():
        log(f"resuming {folder}; to start anew, delete {folder} and {outputs}")
        options = ["--resume"]
    pdmd("train", *options, *settings, f"--out={folder}")


def report_options(report: Path) -> list[str]:
    """Return the options with which `pdmd compare` writes `report` with each ending in REPORTS."""
    return [f"--{kind}={report}.{ending}" for kind, ending in REPORTS.items()]
