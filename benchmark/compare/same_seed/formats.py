"""A SameSeedComparison for the terminal, as Markdown, JUnit XML and JSON, and as a page."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

from ...metrics.quality.to_base import LPIPS_TO_BASE, PAIR_METRICS
from ...report import findings, markup
from ...report.exhibits import picture_uri
from ...report.findings import Case, Findings
from ...report.terminal import print_for_people
from ...report.time_plot import time_plot
from .check import CheckedPair
from .pictures import CAPTIONS, pictures_of
from .result import SameSeedComparison

SCHEMA_VERSION = 1
SUITE = "same-seed"
#: The worst pairs that the terminal and the comment list, and that the page shows. The page lists them all.
LISTED_PAIRS, SHOWN_PAIRS = 10, 12
MIN_PLOTTED = 10  # grey levels that the plot of a clip's difference spans at least, so that drift looks small


def findings_of(comparison: SameSeedComparison, most: int | None = LISTED_PAIRS) -> Findings:
    """What every format says, with at most this number of pairs. Two files have a table only for their metrics."""
    pairs, means, notes = comparison.pairs[:most], comparison.mean_cells(), list(comparison.notes)
    rows = [_row(checked, list(comparison.means)) for checked in pairs if comparison.rule.has_metrics]
    legend = "Difference is the largest one, as a multiple of its limit." if rows else ""
    if len(comparison.pairs) > 1 and means:
        averages = [f"{title} {value}" + (ends and f" ({ends})") for title, (value, ends) in means.items()]
        legend += f" Means, with 95 % intervals over the prompts: {', '.join(averages)}."
    if len(pairs) < len(comparison.pairs):
        notes.append(f"these are the worst {len(pairs)} of {len(comparison.pairs)} pairs; the page lists all")
    if means and LPIPS_TO_BASE not in comparison.means:
        reason = "larger frames" if comparison.rule.lpips else "torch and its weights (--fetch)"
        notes.append(f"LPIPS to the base needs {reason}")
    failures = comparison.failures[:most] if len(pairs) > 1 else []
    head = ["pair", "difference", *means, "verdict"]
    return Findings(comparison.headline, failures, failures, head, rows, legend, notes, comparison.next_step)


def _row(checked: CheckedPair, metrics: Sequence[str]) -> list[str]:
    values = [PAIR_METRICS[name].text(checked.metrics[name]) if name in checked.metrics else "–" for name in metrics]
    difference = f"{checked.excess:.2f}" if checked.excess < 10 else "over 10"
    return [
        checked.pair.name,
        difference if checked.distances else "–",
        *values,
        "FAILED" if checked.damage else "passed",
    ]


def show(comparison: SameSeedComparison) -> None:
    print_for_people(findings.terminal(findings_of(comparison)))


def markdown(comparison: SameSeedComparison) -> str:
    return findings.markdown(findings_of(comparison))


def junit(comparison: SameSeedComparison, more_cases: Sequence[Case] = ()) -> str:
    """JUnit XML with a test case for each pair."""
    cases = []
    for checked in comparison.pairs:
        values = [f"{name} {PAIR_METRICS[name].text(value)}" for name, value in checked.metrics.items()]
        details = "; ".join([*map(checked.describe, checked.damage), *values])
        cases.append(Case(checked.pair.name, checked.verdict, checked.line, details))
    if comparison.caveats:
        cases.append(Case("caveats", "not measured", "; ".join(comparison.caveats)))
    suite = findings.junit_suite(f"pdmd compare {SUITE}", f"pdmd.{SUITE}", [*cases, *more_cases])
    return findings.junit_document(findings.junit_root([suite]))


def record(comparison: SameSeedComparison) -> dict[str, Any]:
    """The content of the JSON. The keys up to `notes` are those of every comparison."""
    shared = "verdict", "passed", "summary", "answer", "failures", "next_step", "caveats", "notes"
    return {
        "schema_version": SCHEMA_VERSION,
        "suite": SUITE,
        "old": {"model": comparison.base},
        "new": {"model": comparison.student},
        **{key: getattr(comparison, key) for key in shared},
        "tolerance": comparison.rule.tolerance,
        "allow": list(comparison.rule.allow),
        "lpips_network": comparison.rule.lpips and comparison.rule.lpips.provenance(),
        "means": {name: asdict(mean) for name, mean in comparison.means.items()},
        "pairs": list(map(_pair_record, comparison.pairs)),
    }


def _pair_record(checked: CheckedPair) -> dict[str, Any]:
    return {
        "name": checked.pair.name,
        "verdict": checked.verdict,
        "answer": checked.line,
        "excess": checked.excess,
        "damage": list(map(asdict, checked.damage)),
        "allowed": list(map(asdict, checked.allowed)),
        **checked.metrics,
    }


def page(comparison: SameSeedComparison) -> str:
    """The HTML page, with all pictures inside it."""
    exhibits = []
    readable = [checked for checked in comparison.pairs if checked.distances]
    for checked in readable[:SHOWN_PAIRS]:
        pictures = dict(zip(CAPTIONS, map(picture_uri, pictures_of(checked)), strict=True))
        curves = {"": (range(len(checked.distances)), checked.distances)}
        plot = time_plot(curves, MIN_PLOTTED, checked.worst_frame) if len(checked.distances) > 1 else None
        exhibits.append((checked, pictures, plot))
    return markup.render(
        "compare/same_seed/page.html.j2",
        title=comparison.headline,
        comparison=comparison,
        findings=findings_of(comparison, most=None),
        exhibits=exhibits,
    )
