"""One benchmark run, as programs call it. request.py says what can be asked for, and measuring.py does the work."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from pdmd.errors import UserError

from .compare.joint_report import joint_report
from .measuring import delete_reports, run_matched
from .report.terminal import say
from .request import Request, as_request
from .suites import Suite


def run_suite(request: Request | Suite, *arguments: Any, **settings: Any) -> list[Path]:
    """Generate, measure and report. Returns the paths of all result.json: the models', then those of the media.

    Each model gets out/NAME/ with media/, manifest.jsonl, generation.json, items.csv, result.json, report.md with its
    pictures, and report.html; for diversity also prompts.csv. Several models on the same prompts also get a joint
    out/report.md and report.html. Samples that are already there are kept. Of several processes, each generates its
    share; the first one measures, and the others return nothing.
    Raises UserError for bad input, before any sample is made, and if another process works in one of the folders.

    A suite, models and a folder are also taken: run_suite(SUITES["motion"], models, out, limit=8).
    """
    if isinstance(request, Suite):
        request = as_request(request, *arguments, **settings)
    paths = run_matched(request, request.match_media())
    if len(paths) > 1 and request.reports:
        delete_reports(request.out)  # of other results, perhaps
        try:
            joint_report(paths, request.out)
        except UserError as error:
            say(f"no joint report: {error}")
    return paths
