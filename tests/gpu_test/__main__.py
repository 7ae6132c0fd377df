"""Test whether pdmd runs on this machine's GPU, and measure how fast it is.

The test compares losses and metrics on the GPU with those on the CPU, and
runs a whole job from training to a verdict. It also times a training update
of Wan2.1-1.3B and 14B with random weights, and distils the teacher sprites.
It downloads nothing, and limits itself to about 9 minutes.

The report is a Markdown page and a JSON file, which are saved after each
part. CONTRIBUTING.md says how to send them to us.

examples:
  # Run the whole test
  python -m tests.gpu_test
  # Only check that the GPU computes the same losses as the CPU
  python -m tests.gpu_test --part losses
  # Try the test itself on a machine without a GPU
  python -m tests.gpu_test --device cpu --tiny
"""

# For each part, this program starts itself again with `--rows-of NAME`, so that a part that crashes or hangs does not
# stop the others. The child process prints each row as a line of JSON.

from __future__ import annotations

import argparse
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from itertools import chain
from pathlib import Path
from typing import Any

from pdmd.benchmark.results.provenance import record as provenance
from pdmd.errors import check_known
from pdmd.io.console.command import run_command
from pdmd.io.files import write_text

MODULE = "tests.gpu_test"
NVIDIA_SMI = ("nvidia-smi", "--query-gpu=name,memory.total,driver_version,power.limit", "--format=csv,noheader")
#: For each part's name: its title, its deadline, and its function in this package. A deadline is in seconds from the
#: start of the first part, so unused time goes to the next parts. The quickest and most informative parts come first.
#: The first import of torch can take a minute.
PARTS = {
    "device": ("What the GPU reaches", 90, "parts.kernels"),
    "losses": ("The same losses as on the CPU", 150, "training.losses"),
    "job": ("A whole job, from training to the gate", 210, "job.whole_job"),
    "start": ("The first minute of the README's command", 260, "training.first_minute"),
    "wan2.1-1.3b": ("A training step of Wan2.1-1.3B", 305, "training.training_step"),
    "wan2.1-14b": ("A training step of Wan2.1-14B", 390, "training.training_step"),
    "student": ("A student of `sprites`", 450, "parts.student"),
    "metrics": ("The benchmark's networks", 475, "parts.networks"),
    "processes": ("Two processes", 500, "training.two_processes"),
    "compile": ("Compiled blocks", 535, "training.compiled"),
    "updates": ("Training beside LightX2V", 720, "side_by_side.updates"),
    "clips": ("Sampling beside diffusers", 1080, "side_by_side.clips"),
    "flow": ("The metrics of motion beside VBench", 1200, "side_by_side.flow"),
    "real-size": ("A whole job at Wan's real size, with 24 GB free", 1740, "real_size.whole_job"),
}
#: The options that name what some parts need and pdmd cannot bring, with their help.
INPUTS = {
    "lightx2v": "a checkout of LightX2V, for the part updates",
    "raft": "a file with RAFT's weights, for the parts flow and real-size",
    "real_clips": "a folder of .mp4 clips of one size, for the part flow",
}
TINY_TIME_FACTOR = 4  # tiny sizes run on CPUs, which are slower, so the deadlines are multiplied by this
LOG_CHARACTERS = 4000  # the report keeps this much of the end of a failed part's output
ROW_START = '{"what": '  # how a row begins in a part's output
BAD_INPUT = 2  # the exit code of a part that raised UserError


def main() -> None:
    parser = argparse.ArgumentParser(
        f"python -m {MODULE}", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--out",
        type=Path,
        default=Path("reports/gpu"),
        metavar="DIR",
        help="the folder for the report (default: %(default)s)",
    )
    parser.add_argument(
        "--part",
        action="append",
        metavar="NAME",
        help=f"run only this part of the test; repeatable. The parts are {', '.join(PARTS)}",
    )
    parser.add_argument("--device", default="cuda", help="the device to test, such as cuda:1 (default: %(default)s)")
    parser.add_argument("--tiny", action="store_true", help="use tiny models, whose times say nothing about real speed")
    for name, help_text in INPUTS.items():
        parser.add_argument(_option(name), type=Path, metavar="PATH", help=help_text)
    parser.add_argument("--rows-of", help=argparse.SUPPRESS)  # the process of a part
    parser.add_argument("--seconds", type=float, default=0.0, help=argparse.SUPPRESS)
    args = parser.parse_args()
    inputs = {name: getattr(args, name).absolute() for name in INPUTS if getattr(args, name)}
    if args.rows_of:
        for row in rows_of(args.rows_of, args.device, args.tiny, args.seconds, **inputs):
            sys.stdout.write(json.dumps(row) + "\n")  # one write, because a child process may be printing too
        return
    for name in args.part or []:
        check_known(f"--part {name}", name, PARTS)
    if not run_parts(args.part or list(PARTS), args.device, args.tiny, args.out, **inputs):
        sys.exit(1)


def _option(name: str) -> str:
    return "--" + name.replace("_", "-")


def run_parts(names: Sequence[str], device: str, tiny: bool, out: Path, **inputs: Path) -> bool:
    """Run the parts, and write the report into the folder `out` after each part.

    Returns whether all parts ran to their end and all checks passed.
    """
    report = _empty_report(planned_parts=len(names))
    report_name = report["name"]
    start = time.monotonic()
    for name in names:
        title, deadline, _ = PARTS[name]
        if tiny:
            deadline *= TINY_TIME_FACTOR
        seconds_left = max(0.0, deadline - (time.monotonic() - start))
        print(f"{title} (at most {seconds_left:.0f} s)", flush=True)
        part_report = run_part(_part_command(name, device, tiny, seconds_left, inputs), seconds_left)
        print(part_text(part_report), flush=True)

        report["parts"].append({"name": name, "title": title} | part_report)
        report["seconds"] = time.monotonic() - start
        write_text(out / f"{report_name}.json", json.dumps(report, indent=1) + "\n")
        write_text(out / f"{report_name}.md", page(report))
        if name == "device" and part_report["code"] == BAD_INPUT:
            break  # there is no such device
    print(f"report: {out / report_name}.md and .json")
    return all(map(passed, report["parts"]))


def _empty_report(planned_parts: int) -> dict[str, Any]:
    """Return a report that describes this machine, and has no parts yet. It is named after the GPU and the time."""
    gpu_lines = gpus()
    hardware = gpu_lines[0].partition(",")[0] if gpu_lines else "cpu"
    name = re.sub(r"[^a-z0-9]+", "-", hardware.lower()) + "-" + time.strftime("%Y%m%d-%H%M")
    return provenance() | {
        "name": name,
        "command": shlex.join(["python", "-m", MODULE, *sys.argv[1:]]),
        "gpus": gpu_lines,
        "allocator": os.environ.get("PYTORCH_CUDA_ALLOC_CONF", ""),
        "planned": planned_parts,
        "parts": [],
    }


def _part_command(name: str, device: str, tiny: bool, seconds: float, inputs: Mapping[str, Path]) -> list[str]:
    """Return the command that runs one part in a child process."""
    command = [sys.executable, "-m", MODULE, "--rows-of", name, "--device", device, "--seconds", f"{seconds:.0f}"]
    if tiny:
        command.append("--tiny")
    for input_name, path in inputs.items():
        command += [_option(input_name), str(path)]
    return command


def run_part(command: Sequence[str], seconds: float) -> dict[str, Any]:
    """Run a part's command, which prints its rows as JSON, one per line. Return the part's entry in the report:

    seconds  how long the command ran
    rows     the rows that it printed, even if it then crashed or ran out of time
    code     its exit code, or minus the signal that ended it
    error    why it did not finish; empty if it finished
    log      the end of its other output; empty if it finished and all its checks passed
    """
    start = time.monotonic()
    lines, code, error = _run_with_time_limit(command, seconds)
    rows = [json.loads(line) for line in lines if line.startswith(ROW_START) and line.endswith("}")]
    log = [line for line in lines if not line.startswith(ROW_START)]
    if code and not error:
        error = f"ended by signal {-code}" if code < 0 else f"exit code {code}"
        if log:
            error += f": {log[-1]}"
    part_report = {"seconds": time.monotonic() - start, "rows": rows, "code": code, "error": error}
    return part_report | {"log": "" if passed(part_report) else "\n".join(log)[-LOG_CHARACTERS:]}


def _run_with_time_limit(command: Sequence[str], seconds: float) -> tuple[list[str], int, str]:
    """Run a command, and kill it with its children after `seconds`.

    Returns its lines of output, its exit code, and a message that is empty unless the time ran out.
    """
    timeout_message = ""
    with tempfile.TemporaryFile("w+", encoding="utf-8", errors="replace") as output:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
            env=os.environ | {"HF_HUB_OFFLINE": "1"}, process_group=0,
        )  # fmt: skip
        try:
            code = process.wait(seconds)
        except subprocess.TimeoutExpired:
            code = -signal.SIGKILL
            timeout_message = f"stopped after {seconds:.0f} s"
        finally:  # also after a normal end, so that none of the command's children is left running
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        output.seek(0)
        return output.read().splitlines(), code, timeout_message


def rows_of(part: str, device: str, tiny: bool, seconds: float, **inputs: Path) -> Iterator[dict[str, Any]]:
    """Return the rows of a part, which has `seconds` to run. Its module is imported here, in the part's own process."""
    _, _, function_path = PARTS[part]
    module, function = function_path.split(".")
    rows_of_part = getattr(import_module(f"{MODULE}.{module}"), function)
    return rows_of_part(part=part, device=device, tiny=tiny, seconds=seconds, **inputs)


def passed(part_report: Mapping[str, Any]) -> bool:
    """Return whether a part ran to its end and all its checks passed."""
    return not part_report["error"] and all(row.get("passed", True) for row in part_report["rows"])


def gpus() -> list[str]:
    """Return each GPU's name, memory, driver and power limit as a line, or [] if nvidia-smi does not answer."""
    try:
        answer = subprocess.run(NVIDIA_SMI, capture_output=True, text=True, timeout=20, check=True)
    except OSError, subprocess.SubprocessError:
        return []
    return answer.stdout.strip().splitlines()


def page(report: Mapping[str, Any]) -> str:
    """Return the whole report as Markdown, given the content of its JSON file."""
    parts = report["parts"]
    checks = []
    for part_report in parts:
        checks += [row["passed"] for row in part_report["rows"] if "passed" in row]
    finished = [part_report for part_report in parts if not part_report["error"]]
    commit = "unknown"
    if report["git"]:
        commit = report["git"]["commit"]
        if report["git"]["changed"]:
            commit += " with changes"
    machine = [*report["gpus"], f"{report['platform']}, Python {report['python']}"]
    machine.append(", ".join(f"{name} {version}" for name, version in report["packages"].items()))
    head = f"""# {report["name"]}

    {report["command"]}

{report["created"][:10]}, commit {commit}, {report["seconds"]:.0f} seconds.
{len(finished)} of {report["planned"]} parts ran to their end; {sum(checks)} of {len(checks)} checks passed.

"""
    sections = (
        f"\n## {part_report['title']}\n\n{part_report['seconds']:.0f} seconds.\n\n{part_text(part_report)}\n"
        for part_report in parts
    )
    return head + "".join(f"- {line}\n" for line in machine) + "".join(sections)


def part_text(part_report: Mapping[str, Any]) -> str:
    """Return a part's rows as a Markdown table with a column for each key, followed by its error if it has one."""
    columns = list(dict.fromkeys(chain.from_iterable(part_report["rows"])))  # every key once, in order of appearance
    lines = []
    if columns:
        table = [columns, ["---"] * len(columns)]
        for row in part_report["rows"]:
            table.append([cell(row.get(column, "")) for column in columns])
        lines = [f"| {' | '.join(cells)} |" for cells in table]
    if part_report["error"]:
        lines.append(f"\n**Not finished**: {cell(part_report['error'])}")
    return "\n".join(lines)


def cell(value: object) -> str:
    """Return a value as the text of a table's cell: numbers with three digits, and checks as yes or no."""
    if isinstance(value, bool):
        return "yes" if value else "**no**"
    if isinstance(value, float):
        return f"{value:.3g}" if abs(value) < 1000 else f"{value:.0f}"
    return " ".join(str(value).replace("|", "\\|").split())


if __name__ == "__main__":
    run_command(main)
