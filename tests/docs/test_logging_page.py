"""docs/files.md explains every name in a run's log."""

import json
import re
from pathlib import Path

import pdmd
from pdmd.domains.pans import Pans
from pdmd.train.trainers.subclass_optimizers import RATE_NAMES

PAGE = Path(__file__).resolve().parents[2] / "docs" / "files.md"


def test_the_page_has_exactly_the_logged_names(tmp_path, monkeypatch):
    """`pans` has a critic, CFG, clips and prompt accuracy, so it logs every name but those of a user's subclass."""
    monkeypatch.setattr(Pans, "validation_seeds", 2)
    pdmd.distill("pans", "sgts", out=tmp_path, generator_steps=1, batch=2, ema=0, quiet=True)
    logged = set(RATE_NAMES.values())
    for line in (tmp_path / "metrics.jsonl").read_text(encoding="utf-8").splitlines():
        logged.update(re.sub(r"/\w+_error$", "/NAME_error", name) for name in json.loads(line))

    section = PAGE.read_text(encoding="utf-8").partition("\n### The logged names\n")[2].partition("\n#")[0]
    first_cells = re.findall(r"^\|([^|]*)\|", section, re.MULTILINE)
    assert set(re.findall(r"`(.+?)`", " ".join(first_cells))) == logged
