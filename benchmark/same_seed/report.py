"""The content of the reports of `pdmd compare --same-seed`, which checks that each new sample still looks like its
reference. The base class Reporter lays this content out for the terminal, Markdown, JUnit XML, JSON and an HTML page.

`comparison.checks` has a check for each pair, the worst pair first. Its `evidence` has the pair's numbers: the `damage`
that fails it, the `distances` of its frames in grey levels, and its `excess`, which is its largest difference as a
multiple of the limit.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from typing import Any

from ..artefacts.same_sample import Damage
from ..judging.checks import FAILED, NOT_MEASURED, Statement, word
from ..metrics.quality.to_base import LPIPS_TO_BASE, PAIR_METRICS
from ..render.formats.charts import time_plot
from ..render.formats.embedded_media import MEDIA_BYTES, picture_uri
from ..render.formats.findings import Findings
from ..render.formats.reporter import Medium, Reporter
from .check import PairCheck
from .pictures import CAPTIONS, pictures_of
from .result import SameSeedComparison

SCHEMA_VERSION = 1
SUITE = "same-seed"
#: The terminal and Markdown list the worst LISTED_PAIRS pairs. The page lists all pairs, and has pictures of the worst
#: SHOWN_PAIRS, or of fewer if they exceed MEDIA_BYTES.
LISTED_PAIRS, SHOWN_PAIRS = 10, 12
#: The plot of a clip's difference spans at least this many grey levels, so that a small difference also looks small.
MIN_PLOTTED = 10


class SameSeedReporter(Reporter[SameSeedComparison]):
    template = "same_seed.html.j2"

    @property
    def suite(self) -> str:
        return SUITE

    def findings(self, medium: Medium) -> Findings:
        """Return what people read: the headline, the failures, a table of the pairs, and notes.

        Only the page has room for all pairs. The table only has rows if metrics such as PSNR were measured.
        """
        comparison = self.comparison
        limit = None if medium == Medium.PAGE else LISTED_PAIRS
        listed_pairs = comparison.checks[:limit]
        means = comparison.mean_cells()
        in_table = listed_pairs if comparison.rule.has_metrics else []
        has_several_pairs = len(listed_pairs) > 1
        failures = comparison.failures[:limit] if has_several_pairs else []  # the headline covers a single pair
        return Findings(
            headline=comparison.headline,
            answers=failures,
            failed_answers=range(len(failures)),
            head=["pair", "difference", *means, "verdict"],
            rows=[_row(check, list(comparison.means)) for check in in_table],
            failed_rows=[index for index, check in enumerate(in_table) if check.status == FAILED],
            legend=self._legend(means, has_table=bool(in_table)),
            notes=self._notes(len(listed_pairs)),
            next_step=comparison.next_step,
        )

    def _legend(self, means: Mapping[str, tuple[str, str]], has_table: bool) -> str:
        """Return the text below the table. `means` has each metric's mean and interval as text, by its title."""
        legend = "Difference is the largest one, as a multiple of its limit." if has_table else ""
        if len(self.comparison.pairs) > 1 and means:
            averages = []
            for title, (value, interval) in means.items():
                averages.append(f"{title} {value} ({interval})" if interval else f"{title} {value}")
            legend += f" Means, with 95 % intervals over the prompts: {', '.join(averages)}."
        return legend

    def _notes(self, listed_count: int) -> list[str]:
        """Return the comparison's notes, and a note each if pairs are left out or LPIPS is missing."""
        comparison = self.comparison
        notes = list(comparison.notes)
        if listed_count < len(comparison.pairs):
            notes.append(f"these are the worst {listed_count} of {len(comparison.pairs)} pairs; the page lists all")
        if comparison.means and LPIPS_TO_BASE not in comparison.means:
            reason = "larger frames" if comparison.rule.lpips else "torch and its weights (--fetch)"
            notes.append(f"LPIPS to the base needs {reason}")
        return notes

    def cases(self) -> Sequence[Statement]:
        """Return a test case for each pair, for JUnit XML.

        A sample that is allowed to be missing fails nothing. But it was never checked, so its case counts as skipped.
        """
        cases = []
        for check in self.comparison.checks:
            is_missing = check.evidence.pair.new is None
            is_skipped = is_missing and not check.evidence.damage
            cases.append(replace(check, status=NOT_MEASURED) if is_skipped else check)
        return cases

    def record(self) -> dict[str, Any]:
        """Return the content of the JSON. The keys up to `notes` are the same in every comparison of pairs."""
        comparison = self.comparison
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
            "pairs": [_pair_record(check) for check in comparison.checks],
        }

    def exhibits(self) -> dict[str, Any]:
        """Return what the page's template shows of the worst pairs.

        Each exhibit is a tuple: the check, the checked pair, the pictures by caption, and a plot of the difference over
        time, which is None for an image. The pictures are data URIs, so that the page needs no other files.
        """
        exhibits: list[tuple[Any, ...]] = []
        room = MEDIA_BYTES
        readable = [(check, check.evidence) for check in self.comparison.checks if check.evidence.distances]
        for check, checked in readable[:SHOWN_PAIRS]:
            pictures = dict(zip(CAPTIONS, map(picture_uri, pictures_of(checked)), strict=True))
            room -= sum(map(len, pictures.values()))
            if room < 0 and exhibits:  # the worst pair is always shown
                break
            curves = {"": (range(len(checked.distances)), checked.distances)}
            plot = time_plot(curves, MIN_PLOTTED, checked.worst_frame) if len(checked.distances) > 1 else None
            exhibits.append((check, checked, pictures, plot))
        return {"exhibits": exhibits}


def _row(check: PairCheck, metrics: Sequence[str]) -> list[str]:
    """Return a pair's row of the table: its name, largest difference over the limit, metrics and verdict."""
    checked = check.evidence
    values = [PAIR_METRICS[name].text(checked.metrics[name]) if name in checked.metrics else "–" for name in metrics]
    difference = f"{checked.excess:.2f}" if checked.excess < 10 else "over 10"
    return [check.name, difference if checked.distances else "–", *values, word(check.status)]


def _pair_record(check: PairCheck) -> dict[str, Any]:
    checked = check.evidence
    return {
        "name": check.name,
        "verdict": check.status,
        "answer": check.text,
        "excess": checked.excess,
        "redrawn": checked.is_redrawn,
        "damage": list(map(_damage_record, checked.damage)),
        "allowed": list(map(_damage_record, checked.allowed)),
        **checked.metrics,
    }


def _damage_record(damage: Damage) -> dict[str, Any]:
    return {key: getattr(damage, key) for key in ("cause", "words", "excess", "frames", "worst_frame", "place")}
