"""The commands pdmd report, history, compare and prompts, which pdmd/cli.py puts on the command line."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from pdmd.csv_file import csv_text
from pdmd.errors import UserError, check_known, visible

from .suites import SUITES, Prompt, load_prompts

if TYPE_CHECKING:
    from .compare.comparison import Comparison
    from .sets.result import SetComparison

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
    results: Annotated[list[Path], typer.Argument(help="Results, baselines, or folders that have some at any depth.")],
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


def compare(
    baseline: Annotated[Path, typer.Argument(metavar="BASE", help="A folder of videos or images, or a result.")],
    new: Annotated[Path, typer.Argument(metavar="STUDENT", help="The same, made by the model that may be worse.")],
    suite: Annotated[
        str | None,
        typer.Option(help=f"{', '.join(SUITES)}.  [motion for videos, diversity for images]"),
    ] = None,
    clips: Annotated[bool, typer.Option("--clips", help="For diversity: the folders have clips, not images.")] = False,
    prompts: Annotated[
        Path | None, typer.Option(help="A file of the prompts that both show.  [the suite's, if files are named so]")
    ] = None,
    out: Annotated[Path | None, typer.Option(help="Where folders' results go.  [bench/SUITE]")] = None,
    device: Annotated[str, typer.Option(help="Where the metrics' networks run: cpu, cuda, cuda:1.")] = "cpu",
    weights: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME=PATH",
            help="raft, dinov2, dinov3, lpips_trunk, musiq or qwen_vl; repeatable.  [libraries' caches]",
        ),
    ] = None,
    fetch: Annotated[
        bool, typer.Option("--fetch", help="Download missing weights into the libraries' caches.")
    ] = False,
    gates: Annotated[Path | None, typer.Option(help="A TOML file (docs/compare.md).  [the suite's own]")] = None,
    markdown: Annotated[Path | None, typer.Option(help="Write a pull-request comment to this file.")] = None,
    html: Annotated[
        Path | None,
        typer.Option(help="Write a page that can be sent to others.  [compare-BASE-STUDENT.html in --out]"),
    ] = None,
    blind: Annotated[
        Path | None, typer.Option(help="Write a page on which people vote without knowing which model is which.")
    ] = None,
    question: Annotated[str | None, typer.Option(help="What that page asks.  [Which one do you prefer?]")] = None,
    votes: Annotated[
        list[Path] | None,
        typer.Option(metavar="<path>", help="People's votes: a file, or a folder of them; repeatable."),
    ] = None,
    junit: Annotated[Path | None, typer.Option(help="Write JUnit XML to this file.")] = None,
    json: Annotated[
        Path | None, typer.Option(help="Write everything as JSON to this file; - is standard output.")
    ] = None,
    other_noise: Annotated[
        bool, typer.Option("--other-noise", help="Allow other seeds, but as many for each prompt.")
    ] = False,
    fail_if_undecided: Annotated[
        bool, typer.Option("--fail-if-undecided", help="Exit with code 1 if the verdict is undecided, too.")
    ] = False,
    without_fidelity: Annotated[bool, typer.Option("--without-fidelity", hidden=True)] = False,
    accept: Annotated[bool, typer.Option("--accept", help="Make the new result the baseline. Needs --reason.")] = False,
    reason: Annotated[str | None, typer.Option(help="Why the new result is accepted; saved with the baseline.")] = None,
) -> None:
    """Did a student lose motion or diversity, compared with its base?

    The two are compared prompt by prompt. Folders of videos or images are measured first. The exit code is 1 if a gate
    fails, and 2 if the two cannot be compared. Folders of images whose names have nothing in common are compared as
    sets, without a verdict.
    """
    from pdmd.files import check_place, json_output, named_files, write_text

    from .compare import formats, page
    from .compare.accept import accept as accept_new
    from .compare.blind import QUESTION, write_blind_page
    from .compare.comparable import NoPairsError
    from .compare.gates import UNDECIDED, UNNEEDED
    from .compare.judge import with_votes
    from .compare.votes import read_ballots
    from .measured_folders import compared, compared_as_sets
    from .results.saved import locate

    if without_fidelity:
        print(f"--without-fidelity {UNNEEDED}", file=sys.stderr)
    if accept != (reason is not None):
        raise UserError("--accept and --reason TEXT go together")
    files = {"--markdown": markdown, "--html": html, "--blind": blind, "--junit": junit}
    for option in ("--html", "--blind") if accept else ():
        if files[option]:
            raise UserError(f"--accept replaces the baseline that {option} would show; compare with {option} first")
    for option, path in files.items():
        if path:
            check_place(option, path)
    for side in (baseline, new):
        if side.is_file() and side.suffix != ".json":
            raise UserError(
                f"{side} is a single file; put the clips of each model into a folder, and name both folders"
            )
    ballots = read_ballots(votes) if votes else None

    with json_output(json) as write_json:

        def tell(comparison: Comparison) -> None:
            formats.show(comparison)
            for path, text in ((markdown, formats.markdown), (junit, formats.junit)):
                if path:
                    write_text(path, text(comparison))
            write_json(formats.as_json(comparison))

        if reason is not None:
            accepted = accept_new(baseline, new, reason, gates, same_noise=not other_noise)
            if accepted.comparison:
                tell(accepted.comparison)
            print(visible(f"baseline: {accepted.path} ({accepted.entry['comparison']})"))
            if accepted.anew:
                print(f"from now on, small losses add up from {accepted.anew}")
            return
        settings: dict[str, Any] = {"suite": suite, "clips": clips, "prompts": prompts, "out": out, "device": device}
        settings |= {"weights": named_files("--weights", weights or []), "fetch": fetch}
        try:
            comparison = compared(baseline, new, gates, not other_noise, **settings)
        except NoPairsError as refusal:
            if gates or blind or ballots:  # these need pairs
                raise
            sets = compared_as_sets([baseline, new], refusal, **settings)
            _tell_sets(
                sets, markdown, junit, html or (out or Path("bench/diversity")) / "compare-sets.html", write_json
            )
            raise typer.Exit(int(fail_if_undecided)) from None
        if ballots:
            comparison = with_votes(comparison, ballots)
        tell(comparison)
        results = comparison.results.base.path, comparison.results.student.path
        measured = [result for result in results if result not in (locate(baseline), locate(new))]
        if html:
            write_text(html, page.page(comparison, None))
        elif measured:
            html = page.write(comparison, measured[0].parents[1])
        if html:
            print(f"page: {visible(html)}")
        if blind:
            about = write_blind_page(comparison.results, blind, question or QUESTION)
            print(f"page to vote on: {visible(blind)} ({visible(about)})")
        if comparison.failed or (fail_if_undecided and comparison.verdict == UNDECIDED):
            raise typer.Exit(1)


def _tell_sets(
    sets: SetComparison, markdown: Path | None, junit: Path | None, html: Path, write_json: Callable[[str], None]
) -> None:
    """Print a comparison of sets, and write the files that were asked for."""
    from pdmd.files import as_json, write_text

    from .sets import report

    report.show(sets)
    for path, text in (markdown, report.markdown), (junit, report.junit), (html, report.page):
        if path:
            write_text(path, text(sets))
    write_json(as_json(report.record(sets)))
    print(f"page: {visible(html)}")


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
    from pdmd.files import write_text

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
