"""The command `pdmd prompts`, which prints or saves a suite's prompts for another tool to sample."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from pdmd.errors import UserError, check_known, visible
from pdmd.io.csv_file import csv_text
from pdmd.io.outputs import check_output, write_output
from pdmd.io.prompt_files.prompt_set import Prompt

from ..suites import SUITES, load_prompts

FORMAT_BY_SUFFIX = {".txt": "text", ".csv": "csv", ".jsonl": "jsonl"}


def prompts(
    suite: Annotated[
        str,
        typer.Argument(
            help=f"The suite whose prompts you want: {', '.join(SUITES)}. pdmd bench --help describes the suites."
        ),
    ],
    out: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Write the prompts to this file, whose name ends in .txt, .csv or .jsonl.  [print them]",
        ),
    ] = None,
    format: Annotated[
        str | None,
        typer.Option(
            help="text has one prompt in each line. csv and jsonl also have each prompt's id, after which you can "
            "name its samples.  [chosen by the ending of --out, or else text]"
        ),
    ] = None,
    domain: Annotated[
        str,
        typer.Option(
            help="Which version of the prompts to use: open for real models, or sprites or pans for the built-in "
            "teacher of that name."
        ),
    ] = "open",
) -> None:
    """Print a suite's prompts, to make samples with another tool.

    Generate a sample for each prompt with any tool, and name each file after its prompt's id, such as m003.mp4. Then
    measure the folder with pdmd bench --media (docs/evaluate.md).
    """
    check_known(f"no suite {suite!r}", suite, SUITES)
    check_known(f"--format {format}", format, FORMAT_BY_SUFFIX.values())
    if out and not format and out.suffix.lower() not in FORMAT_BY_SUFFIX:
        raise UserError(f"--out {out}: it must end in {', '.join(FORMAT_BY_SUFFIX)}, or add --format")
    check_known(f"--domain {domain}", domain, SUITES[suite].prompt_files)
    chosen = load_prompts(SUITES[suite], domain).prompts
    if not format:
        format = FORMAT_BY_SUFFIX[out.suffix.lower()] if out else "text"
    text = as_text(chosen, format)
    if out is None:
        print(text, end="")
        return
    check_output("--out", out)
    write_output(out, text, kind="")  # without the marker that pdmd puts into its reports
    sample = f"{chosen[0].id}_0.png" if SUITES[suite].frames == 1 else f"{chosen[0].id}.mp4"
    command = f"pdmd bench --suite {suite} --media samples"
    if domain != "open":
        command += f" --domain {domain}"
    print(f"{len(chosen)} prompts: {visible(out)}")
    print(f"next: make samples named after their ids, such as samples/{sample}, then run\n  {command}")


def as_text(chosen: Sequence[Prompt], format: str) -> str:
    """Return the prompts in a format. "text" has one prompt in each line, "csv" has a header and no tags, and "jsonl"
    is what `pdmd bench --prompts` reads."""
    if format == "text":
        return "".join(f"{p.text}\n" for p in chosen)
    rows = []
    for prompt in chosen:
        row: dict[str, Any] = {"id": prompt.id, "text": prompt.text}
        if prompt.image:
            row["image"] = prompt.image
        row["tags"] = prompt.tags
        rows.append(row)
    if format == "jsonl":
        return "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows)
    columns = [key for key in rows[0] if key != "tags"]
    table: list[Sequence[Any]] = [columns]
    for row in rows:
        table.append([row.get(key, "") for key in columns])
    return csv_text(table)
