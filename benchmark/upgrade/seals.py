"""Gives an old result as much of a seal (results/seal.py) as can be known. Up to 0.19.0, results had none.

The checksums of its samples are in its items.csv. Of its own files, it is only known which it must have had.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.io.checksums import json_sha256
from pdmd.io.csv_file import read_csv

from .results import KEEPS_FIRST
from .versions import wrote_signatures

#: The key in a result's provenance.
SEAL = "seal"
ANY_CONTENT = ""
#: Stands for the unknown checksum of a file that is shown to have changed.
OTHER_CONTENT = "unknown"


def seal_of_older(result: Any, items: Sequence[Mapping[str, str]], folder: Path) -> dict[str, Any]:
    """Return the entry "seal" for a `schema.Result` in a folder. `items` are the rows of its items.csv."""
    provenance = result.provenance
    files = {"items.csv": OTHER_CONTENT if _has_lost_rows(result, len(items)) else ANY_CONTENT}
    if wrote_signatures(provenance) and any(row.get("look") and row.get("sha256") for row in items):
        files["signatures.npz"] = ANY_CONTENT
    if result.record("content").is_measured and not result.is_toy_world:
        files["dinov2.npz"] = ANY_CONTENT
    if result.record("dinov3_similarity").is_measured:
        files["dinov3.npz"] = ANY_CONTENT
    if provenance.get(KEEPS_FIRST):
        is_replaced = _has_other_samples(folder / "first", provenance.get("first_sha256", ""))
        files["first/result.json"] = OTHER_CONTENT if is_replaced else ANY_CONTENT

    # Most files that were left out are among the problems. Any other counts as new until the folder is measured again.
    left_out = [name for name, problems in result.problems.items() if "left out" in problems]
    samples = dict.fromkeys(left_out, ANY_CONTENT) | {row["file"]: row.get("sha256", "") for row in items}
    return {"files": files, "samples": samples}


def _has_lost_rows(result: Any, row_count: int) -> bool:
    """Return whether items.csv has fewer samples than result.json says were measured."""
    seeds = 1 if result.made.model.is_media else len(result.made.suite.seeds)  # a folder may have any number
    # A folder may cover only some of the suite's prompts, and `result.expected` counts them all.
    measured_prompts = max((metric.n for metric in result.metrics), default=0)
    return bool(result.has_prompts and row_count < measured_prompts * seeds)


def _has_other_samples(first: Path, recorded: str) -> bool:
    """0.19.0 recorded one checksum of all samples of the first baseline."""
    try:
        rows = read_csv(first / "items.csv", ())
    except UserError:  # reading the first baseline reports that
        return False
    return bool(recorded) and recorded != json_sha256(sorted(row.get("sha256", "") for row in rows))
