"""Prints a table of the memory that a training step takes on each GPU, with a column for each number of GPUs.

    python -m pdmd.memory TEACHER [--processes N ...] [--set key=value ...]

`pdmd train --dry-run` shows more, but for one number of GPUs.
"""

from __future__ import annotations

import argparse

from pdmd.config import make_config
from pdmd.errors import check_number
from pdmd.io.console.command import run_command
from pdmd.memory.estimate import GB, host_memory, step_memory
from pdmd.memory.sizes import size_of_run
from pdmd.teachers.sources.model_source import find_planned
from pdmd.train.preparing.experts import on_teachers_experts

#: The name of a published model in version 0.1.0 -> its name today.
RENAMED = {"wan2.2-a14b": "wan2.2-t2v-a14b"}


def main() -> None:
    parser = argparse.ArgumentParser("python -m pdmd.memory")
    parser.add_argument("teacher", type=lambda name: RENAMED.get(name, name))
    parser.add_argument("--method")
    parser.add_argument("--processes", type=int, nargs="+", default=[1, 8, 64])
    parser.add_argument("--set", dest="settings", action="append", default=[], metavar="KEY=VALUE")
    args = parser.parse_args()
    check_number("--processes", min(args.processes))
    config = make_config(args.method, args.teacher, None, args.settings)
    size = size_of_run(find_planned(args.teacher), config)
    config = on_teachers_experts(config, size.bounds)
    tokens = f", {size.tokens} tokens a sample" if size.tokens else ""
    print(f"{args.teacher}: {size.parameters / GB:.2f} billion parameters{tokens}")

    columns = []
    for processes in args.processes:
        on_device = step_memory(size, config, processes)
        on_host = host_memory(size, config, processes)
        columns.append(on_device | {"all": sum(on_device.values()), "on the CPU": sum(on_host.values())})
    print(f"{'GB on each device, of':48}", *(f"{n:>8}" for n in args.processes))
    for name in columns[0]:
        print(f"{name:48}", *(f"{column[name] / GB:8.2f}" for column in columns))


if __name__ == "__main__":
    run_command(main)
