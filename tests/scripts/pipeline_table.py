"""The table of reports/pipelines: what the round trip of the tests gives for each tiny pipeline.

python -m tests.scripts.pipeline_table [NAME ...]
"""

import contextlib
import os
import sys
import tempfile
from pathlib import Path

import pdmd  # noqa: F401  # isort: skip  # diffusers needs it for torchvision

from tests.support import stock_pipelines
from tests.support.round_trip import round_trip


def row(name: str, folder: Path) -> str:
    with contextlib.redirect_stdout(sys.stderr):
        trip = round_trip(stock_pipelines.save(stock_pipelines.BUILDERS[name], folder / name), folder)
    as_lora = "no loader" if trip.as_lora is None else f"{trip.as_lora:.0e}" if trip.as_lora else "0"
    resumed = "yes" if trip.resumed else "NO"
    cells = (
        name,
        f"`{trip.pipeline}`",
        trip.passes,
        resumed,
        f"{trip.as_pipeline:.0e}",
        as_lora,
        f"{trip.untrained:.0e}",
    )
    return f"| {' | '.join(map(str, cells))} |"


if __name__ == "__main__":
    print(
        "| model | pipeline | passes | resumes | whole model | LoRA files | untrained |\n|---|---|---|---|---|---|---|"
    )
    with tempfile.TemporaryDirectory() as temporary:
        os.environ["PDMD_CACHE"] = temporary
        for name in sys.argv[1:] or stock_pipelines.BUILDERS:
            print(row(name, Path(temporary, name)), flush=True)
