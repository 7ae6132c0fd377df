"""The commands pdmd report, history and prompts, which pdmd/cli.py puts on the command line."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from pdmd.errors import UserError, check_known, visible
from pdmd.io.csv_file import csv_text

from .suites import SUITES, Prompt, load_prompts

ENDINGS = {".txt": "text", ".csv": "csv", ".jsonl": "jsonl"}  # of files with a suite's prompts


def report(
    results: Annotated[list[Path], typer.Argument(help="result.json files or their folders, all from one suite.")],
    out: Annotated[Path, typer.Option(help="The folder for report.md and report.html.")] = Path("report"),
) -> None:
    """Put several results into one table and one page."""
    _check_there(results)

    from .compare.joint_report import joint_report

    for path in joint_report(results, out):
        print(visible(path))


def history(
    results: Annotated[list[Path], typer.Argument(help="Results, baselines, or folders to search for them.")],
    out: Annotated[Path, typer.Option(help="The folder for history.html and history.png.")] = Path("history"),
    prompt: Annotated[
        str | None, typer.Option(help="The prompt whose samples are shown, by its id.  [the one that changed most]")
    ] = None,
) -> None:
    """Show how a model's numbers changed over time, or by checkpoint."""
    _check_there(results)

    from .report.history import histories, write

    for path in write(histories(results), out, prompt):
        print(visible(path))


def _check_there(results: Sequence[Path]) -> None:
    for path in results:
        if not path.exists():
            raise UserError(f"there is no result {path}")


def prompts(
    suite: Annotated[str, typer.Argument(help=f"{', '.join(SUITES)}.")],
    out: Annotated[Path | None, typer.Option(help="Write them to this file: .txt, .csv or .jsonl.")] = None,
    format: Annotated[
        str | None, typer.Option(help="text (one a line), csv or jsonl.  [by the ending of --out, else text]")
    ] = None,
    domain: Annotated[str, typer.Option(help="open, or sprites: the built-in world's prompts.")] = "open",
) -> None:
    """Print a suite's prompts, or write them to a file.

    Any tool can then make the clips (docs/measure.md).
    """
    from pdmd.io.files import write_text

    check_known(f"no suite {suite!r}", suite, SUITES)
    check_known(f"--format {format}", format, ENDINGS.values())
    if out and not format and out.suffix.lower() not in ENDINGS:
        raise UserError(f"--out {out}: it must end in {', '.join(ENDINGS)}, or add --format")
    check_known(f"--domain {domain}", domain, SUITES[suite].prompt_files)
    chosen = load_prompts(SUITES[suite], domain).prompts
    text = as_text(chosen, format or ENDINGS[out.suffix.lower() if out else ".txt"])
    if out is None:
        print(text, end="")
        return
    write_text(out, text)
    sample = f"{chosen[0].id}_0.png" if SUITES[suite].frames == 1 else f"{chosen[0].id}.mp4"
    command = f"pdmd bench --suite {suite} --media FOLDER" + f" --domain {domain}" * (domain != "open")
    print(f"{len(chosen)} prompts: {visible(out)}")
    print(f"next: make samples named after their ids, such as {sample}, then: {command}")


def as_text(chosen: Sequence[Prompt], format: str) -> str:
    """Prompts as text, one a line; as csv, with a header; or as jsonl, which `pdmd bench --prompts` reads."""
    if format == "text":
        return "".join(f"{p.text}\n" for p in chosen)
    rows = [{"id": p.id, "text": p.text, **({"image": p.image} if p.image else {}), "tags": p.tags} for p in chosen]
    if format == "jsonl":
        return "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows)
    columns = [key for key in rows[0] if key != "tags"]
    return csv_text([columns, *([row.get(key, "") for key in columns] for row in rows)])
