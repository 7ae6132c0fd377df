"""Trains the students of the website's live page into runs/site. `--set KEY=VALUE` goes to each training."""

import sys
from pathlib import Path

from tests.sessions.commands import split_settings, train

RUNS = Path("runs/site")
#: The page animates the mixture's training, so its runs keep many checkpoints.
MIXTURE = "--teacher=mixture", "--recipe=mixture-paper", "--set=checkpoint_every=20", "--set=keep=100"

if __name__ == "__main__":
    settings, _ = split_settings(sys.argv[1:])
    for method in "dmd", "sgts", "phased":
        options = f"--method={method}", "--set=probe_every=0"
        train(RUNS / method, "site/live", ["--teacher=sprites", *options], settings)
        train(RUNS / f"mixture-{method}", "site/live", [*MIXTURE, *options], settings)
