"""The command `pdmd compare`, which judges a student against its base. The two arguments are called the "sides".

This file has the options, checks them, and writes the answer. ../compare/pairs_or_sets.py does the comparison, which is
of one of three kinds:

Comparison          folders or stored results, prompt by prompt
SameSeedComparison  each sample against the base's sample from the same seed
SetComparison       two sets of images that have no pairs
"""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from pdmd.commands import shared_options as shared
from pdmd.errors import UserError, check_known, note, visible
from pdmd.io.files import is_device, named_files
from pdmd.io.markers import COMPARISON
from pdmd.io.outputs import check_output, json_output, write_output

from ..suites import SUITES
from .compare_pages import Pages, remove_answers
from .verdict_options import FailIfUndecided, ReportOnly, exit_unless_passed

if TYPE_CHECKING:
    from ..judging.comparison import Comparison
    from ..render.formats.reporter import Reporter
    from ..same_seed.result import SameSeedComparison
    from ..unpaired.result import SetComparison


@dataclass(frozen=True)
class Outputs:
    """Where the answer goes, besides the terminal. A path is None if the user has not asked for that file."""

    markdown: Path | None
    pages: Pages
    vote_page: Path | None
    junit: Path | None
    write_json: Callable[[str], None]
    allow_undecided: bool
    quiet: bool

    def write(self, reporter: Reporter[Any]) -> None:
        """Print the answer, and write it as Markdown, JUnit XML and JSON if these are asked for. The callers write the
        pages."""
        reporter.show(quiet=self.quiet)
        if self.markdown:
            write_output(self.markdown, reporter.markdown(), COMPARISON)
        if self.junit:
            write_output(self.junit, reporter.junit(), COMPARISON)
        self.write_json(reporter.json())


def compare(
    baseline: Annotated[
        Path,
        typer.Argument(
            metavar="BASE",
            help="What the student is judged against: a folder of videos or images, a result of pdmd bench, a "
            "baseline, or a single file.",
        ),
    ],
    new: Annotated[
        Path,
        typer.Argument(metavar="STUDENT", help="The samples or the result to judge."),
    ],
    same_seed: Annotated[
        bool,
        typer.Option(
            "--same-seed",
            help="Fail if any sample is missing, or clearly differs from the base's sample from the same seed. Use it "
            "after a change that should keep the pictures (docs/same-seed.md).",
        ),
    ] = False,
    tolerance: Annotated[
        float | None,
        typer.Option(
            metavar="X",
            help="Multiply the limits of that check by X. For example, 2 suits a cached or quantised model.  [1]",
        ),
    ] = None,
    allow: Annotated[
        list[str] | None,
        typer.Option(
            metavar="CAUSE",
            help="Let one kind of difference pass that check, such as blur. A failure names its cause. Repeatable.",
        ),
    ] = None,
    suite: Annotated[
        str | None,
        typer.Option(
            help=f"The suite that chooses the metrics and the default gates: {', '.join(SUITES)}.  [motion for "
            "videos, diversity for images]"
        ),
    ] = None,
    as_: Annotated[
        str | None,
        typer.Option(
            "--as",
            metavar="pairs|sets",
            help="Match the files by prompt, or compare two sets of images as a whole.  [pairs if the names match, or "
            "else sets]",
        ),
    ] = None,
    names: shared.Names = None,
    clips: Annotated[
        bool, typer.Option("--clips", help="Tell the suite diversity that the folders hold clips instead of images.")
    ] = False,
    images: Annotated[
        bool, typer.Option("--images", help="Compare the images, even if videos beside them have the same names.")
    ] = False,
    downscale: Annotated[
        bool,
        typer.Option(
            "--downscale",
            help="Compare samples of different sizes, by measuring both sides at the smaller size.",
        ),
    ] = False,
    prompts: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="The prompts that the samples were made from, which prompt accuracy needs.  [the suite's prompts, if "
            "the files are named after them]",
        ),
    ] = None,
    out: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="The folder for the measurements and the comparison's page.  [bench/SUITE]",
        ),
    ] = None,
    device: Annotated[str, typer.Option(help=f"Where the metrics' networks run: {shared.DEVICES}.")] = "cpu",
    weights: shared.Weights = None,
    fetch: shared.Fetch = False,
    without: shared.Without = None,
    flow: shared.Flow = None,
    metric: shared.Metric = None,
    gates: shared.Gates = None,
    markdown: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Also write the comparison as Markdown."),
    ] = None,
    html: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Write the comparison's page to this file, with the samples embedded.",
        ),
    ] = None,
    blind: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Write a page for a blind vote, which shows pairs of samples without naming the models "
            "(docs/evaluate.md#let-people-vote).",
        ),
    ] = None,
    question: Annotated[
        str | None,
        typer.Option(metavar="TEXT", help="The question that the page of --blind asks.  [Which one do you prefer?]"),
    ] = None,
    votes: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="PATH",
            help="Count a file or a folder of votes from that page. Repeatable.",
        ),
    ] = None,
    junit: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Also write the comparison as JUnit XML, for CI."),
    ] = None,
    json: shared.Json = None,
    other_noise: Annotated[
        bool,
        typer.Option("--other-noise", help="Compare the two sides even though they were sampled with different seeds."),
    ] = False,
    allow_swapped: Annotated[
        bool,
        typer.Option("--allow-swapped", help="Take a teacher or an accepted baseline as STUDENT, which is refused."),
    ] = False,
    fail_if_undecided: FailIfUndecided = True,
    report_only: ReportOnly = False,
    accept: Annotated[
        bool,
        typer.Option(
            "--accept",
            help="Store STUDENT as the baseline in the folder BASE, if it gets exit code 0 against the present one. "
            "This needs --reason (docs/ci.md).",
        ),
    ] = False,
    reason: Annotated[
        str | None,
        typer.Option(
            metavar="TEXT",
            help="Why you accept the result, for the baseline's history.",
        ),
    ] = None,
    quiet: Annotated[bool, typer.Option("--quiet", help="Print only the line with the verdict.")] = False,
) -> None:
    """Judge whether a student is worse than its base.

    pdmd measures the samples of both sides, and compares them prompt by prompt. It counts visible artefacts, and
    applies the gates. The verdict is one of these:

    \b
      passed     the main metrics are shown to be within their limits
      undecided  the samples cannot tell, or something could not be judged
      failed     a loss is too large, artefacts rose, or samples are missing

    The exit code is 0 if the student passes, and otherwise 1. It is 2 if the two sides cannot be compared, for example
    because their frame rates differ.
    """
    from ..compare import ignored
    from ..compare.pairs_or_sets import choose_kind_and_compare
    from ..compare.same_seed import is_sample
    from ..judging.comparison import Comparison
    from ..judging.votes import read_ballots
    from ..same_seed.result import SameSeedComparison

    sides = baseline, new
    allow_undecided = not fail_if_undecided
    is_same_seed_check = same_seed or any(map(is_sample, sides))
    pages = Pages(sides, html, out, suite, is_same_seed_check=is_same_seed_check, accept=accept)

    # Remove an earlier comparison's files, so that CI cannot publish them after an error.
    remove_answers([markdown, html, junit, json, pages.default_of_same_seed])
    with pages.removing_defaults_on_error(), json_output(json) as write_json:
        # Check the options.
        if (accept or blind) and (is_same_seed_check or tolerance is not None or allow):
            raise UserError(
                "--accept and --blind need an ordinary comparison; to replace a reference, copy the new file"
            )
        if flow and (is_same_seed_check or as_ == "sets"):
            raise UserError("--as sets and samples from the same seed measure no flow; leave out --flow")
        _check_options(as_, names, accept, reason)
        _check_paths({"--markdown": markdown, "--html": html, "--blind": blind, "--junit": junit}, accept)
        _check_distinct_files({"--markdown": markdown, "--junit": junit, "--json": json, "--html": html})
        ballots = read_ballots(votes) if votes else None
        outputs = Outputs(markdown, pages, blind, junit, write_json, allow_undecided, quiet)

        settings: dict[str, Any] = {
            "suite": suite,
            "clips": clips,
            "images": images,
            "prompts": prompts,
            "out": out,
            "device": device,
            "weights": named_files("--weights", weights or []),
            "fetch": fetch,
            "without": without or (),
            "name_patterns": names or (),
            "downscale": downscale,
            "same_seed": same_seed,
            "tolerance": tolerance,
            "allow": allow or (),
            "quiet": quiet,
            "flow": flow,
        }
        if metric:
            settings["metrics"] = metric
        if not blind:
            ignored.warn_of_settings({"question": question}, ignored.NO_BLIND_PAGE)

        if reason is not None:  # this means --accept, as `_check_options` has made sure
            ignored.warn_for_accept(new, settings | {"ballots": ballots})
            for name in "same_seed", "tolerance", "allow":  # refused above
                del settings[name]
            settings |= {"gates": gates, "same_noise": not other_noise, "report_only": report_only}
            against_old_baseline = _accept(baseline, new, reason, outputs, **settings)
            if against_old_baseline is None:
                files = {"gates": gates, "markdown": markdown, "junit": junit, "json": json}
                ignored.warn_of_settings(files | {"other_noise": other_noise}, ignored.NO_OLD_BASELINE)
            return

        # Compare the two sides.
        comparison = choose_kind_and_compare(
            *sides,
            gates,
            same_noise=not other_noise,
            ballots=ballots,
            needs_pairs=bool(blind) or as_ == "pairs",
            as_sets=as_ == "sets",
            allow_swapped=allow_swapped,
            **settings,
        )

        if html and not isinstance(comparison, Comparison):
            ignored.warn_of_settings({"out": out}, ignored.OWN_PAGE)

        # Print and write the answer.
        if isinstance(comparison, Comparison):
            _report_by_prompt(comparison, outputs, question)
        elif isinstance(comparison, SameSeedComparison):
            _report_same_seed(comparison, outputs, pages.of_same_seed(comparison, even_if_passed=same_seed))
        else:
            _report_sets(comparison, outputs)
    exit_unless_passed({str(new): comparison.verdict}, allow_undecided, report_only)


def _check_options(as_: str | None, names: Sequence[str] | None, accept: bool, reason: str | None) -> None:
    check_known(f"--as {as_}", as_, ("pairs", "sets"))
    if accept and as_ == "sets":
        raise UserError("--accept needs the result of pairs; leave out --as sets")
    if names and as_ == "sets":
        raise UserError("--names says how to pair the files of two folders; leave it out with --as sets")
    if accept != (reason is not None):
        raise UserError("--accept and --reason TEXT go together")


def _check_paths(files: dict[str, Path | None], accept: bool) -> None:
    """Raise UserError if a file cannot be written, or if a page is asked for together with --accept. `files` maps each
    option to its path."""
    for option in "--html", "--blind":
        if accept and files[option]:
            raise UserError(f"--accept replaces the baseline that {option} would show; compare with {option} first")
    for option, path in files.items():
        if path:
            check_output(option, path)


def _check_distinct_files(files: dict[str, Path | None]) -> None:
    """Raise UserError if two options name one file."""
    written: dict[str, str] = {}
    for option, path in files.items():
        if path and not is_device(path):
            place = os.path.abspath(path)
            if place in written:
                raise UserError(f"{option} would replace what {written[place]} writes to {path}; name two files")
            written[place] = option


def _accept(baseline: Path, new: Path, reason: str, outputs: Outputs, **options: Any) -> Comparison | None:
    """Make `new` the baseline, or exit with code 1. Report how it compares with the old baseline, and where files
    were set aside. Return that comparison, if there is one."""
    from pdmd.io.console.terminal import log

    from ..compare.accept import NotPassedError, accept
    from ..render.comparison_reporter import ComparisonReporter

    try:
        accepted = accept(baseline, new, reason, allow_undecided=outputs.allow_undecided, **options)
    except NotPassedError as refusal:
        outputs.write(ComparisonReporter(refusal.comparison, allow_undecided=False))
        log(str(refusal))
        exit_unless_passed({str(new): refusal.comparison.verdict}, allow_undecided=False, report_only=False)
        raise
    if accepted.comparison is not None:
        outputs.write(ComparisonReporter(accepted.comparison, outputs.allow_undecided))
    print(visible(f"baseline: {accepted.path} ({accepted.entry['comparison']})"))
    for what, place in accepted.set_aside.items():
        print(f"{what}: {visible(place)}")
    # Students are also judged against the first baseline, so that a series of small losses is noticed. If that
    # baseline was reset, `anew` says to which result and why.
    if accepted.anew:
        print(f"from now on, small losses add up from {accepted.anew}")
    if accepted.needs:
        print(visible(accepted.needs))
    return accepted.comparison


def _report_by_prompt(comparison: Comparison, outputs: Outputs, question: str | None) -> None:
    """Report a comparison by prompts, and write the page for a blind vote if --blind asks for it."""
    from ..judging.preference import QUESTION
    from ..judging.votes import blind_pairs
    from ..render.blind_page import write_blind_page
    from ..render.comparison_reporter import ComparisonReporter
    from ..report import write_page

    if outputs.vote_page:
        blind_pairs(comparison.results)  # only to raise, before any answer is written, if there is nothing to vote on
    page_paths = outputs.pages.by_prompt(comparison)
    reporter = ComparisonReporter(comparison, outputs.allow_undecided)
    outputs.write(reporter)
    if page_paths:
        write_page(reporter, *page_paths, quiet=outputs.quiet)
    if outputs.vote_page:
        about = write_blind_page(comparison.results, outputs.vote_page, question or QUESTION)
        print(f"page to vote on: {visible(outputs.vote_page)} ({visible(about)})")


def _report_same_seed(pairs: SameSeedComparison, outputs: Outputs, page: Path | None) -> None:
    from ..report import write_page
    from ..same_seed.report import SameSeedReporter

    reporter = SameSeedReporter(pairs)
    outputs.write(reporter)
    if page is None:
        return
    try:
        write_page(reporter, page, quiet=outputs.quiet)
    except UserError as error:
        if outputs.pages.html:
            raise
        note(f"there is no page: {error}")  # a read-only checkout must not change the verdict


def _report_sets(sets: SetComparison, outputs: Outputs) -> None:
    from ..report import write_page
    from ..unpaired.report import SetsReporter

    reporter = SetsReporter(sets, outputs.allow_undecided)
    outputs.write(reporter)
    write_page(reporter, outputs.pages.of_sets(), quiet=outputs.quiet)
