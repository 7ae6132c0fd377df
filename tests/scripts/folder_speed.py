"""Times how long an earlier commit and the checkout take to read large folders, up to where measuring would begin.

    python -m tests.scripts.folder_speed COMMIT

It prints CPU seconds for folders of 2,000 and of 20,000 files, and the ratios between them.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from unittest.mock import patch

import pdmd

SIZES = (2_000, 20_000)
#: The suite that reads each layout, and the files of one prompt.
LAYOUTS = {
    "clips with previews": ("motion", ["a scene {}.mp4", "a scene {}.png"]),
    "images": ("diversity", [f"a scene {{}}_seed{seed}.png" for seed in range(8)]),
    "frames": ("motion", [f"a scene {{}}/frame_{frame:04}.png" for frame in range(20)]),
}


def main(commit: str) -> None:
    from tests.scripts.folder_differences import unpack  # the earlier commit has neither of these
    from tests.support.generated_folders import clip, picture, write

    with tempfile.TemporaryDirectory() as work, tempfile.TemporaryDirectory() as package:
        for layout, (_, names) in LAYOUTS.items():
            for size in SIZES:
                for number in range(size):
                    prompt, name = number // len(names), names[number % len(names)]
                    content = clip(0, ".mp4") if name.endswith(".mp4") else picture(number % 24, ".png")
                    write(Path(work, f"{layout} {size}", name.format(prompt)), content)
        unpack(commit, Path(package))
        then, now = (seconds_of(path, work) for path in (package, ""))
    for layout in LAYOUTS:
        (small, large), (_, earlier) = now[layout], then[layout]
        print(f"{layout}: {large:.1f} s for {SIZES[1]:,} files, {large / earlier:.2f} of {commit}'s {earlier:.1f} s,")
        print(f"  and {large / small:.1f} times as long as for {SIZES[0]:,} files")


def seconds_of(package: str, work: str) -> dict[str, list[float]]:
    """Return the times of the pdmd in the folder `package`, or else of the checkout, by layout and then by size."""
    timer = [sys.executable, "-P", __file__, "--time"]
    return json.loads(subprocess.check_output(timer, cwd=work, env=os.environ | {"PYTHONPATH": package}))


def time_reading(folder: str, suite: str) -> float:
    start = time.process_time()
    with patch("pdmd.benchmark.run.make_results", side_effect=InterruptedError), suppress(InterruptedError):
        pdmd.bench(suite, [], media=[folder], quiet=True)
    return time.process_time() - start


if __name__ == "__main__":
    if sys.argv[1] == "--time":
        time_reading(f"frames {SIZES[0]}", "motion")  # the first call imports the libraries
        seconds = {}
        for layout, (suite, _) in LAYOUTS.items():
            seconds[layout] = [time_reading(f"{layout} {size}", suite) for size in SIZES]
        print(json.dumps(seconds))
    else:
        main(sys.argv[1])
