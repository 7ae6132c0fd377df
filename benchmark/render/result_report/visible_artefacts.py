"""The table that counts how many samples of each model have each visible artefact:

    clips that   base     student
    flicker      0 of 20  5 of 20: FAILED
    stand still  1 of 20  2 of 20

`unpaired_table` counts each model's samples alone. That is no alarm, because good models have artefacts too. Only a
comparison with the base can fail a count, and ../comparison_report/artefact_table.py puts such counts in. A student's
count "stands out" if it is clearly above the base's, or if the base has no such sample at all.

Ruined samples are also named in lines outside the table.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import compress, product

from pdmd.errors import listed

from ...artefacts.detectors import Samples
from ...artefacts.faults import FAULTS, TOTAL_FAILURES, detectors, find_artefacts
from ...results.saved import SavedResult

NOT_COUNTED = "–"


def unpaired_table(by_label: Mapping[str, SavedResult]) -> ArtefactTable:
    """Return the table of the artefacts that can be detected in each result alone, without comparing it with a base."""
    first = next(iter(by_label.values()))
    noun = "clips" if any(row["frames"] not in ("0", "1") for row in first.items) else "images"
    return ArtefactTable(noun, {label: _unpaired_counts(saved) for label, saved in by_label.items()})


@dataclass(frozen=True)
class ModelCount:
    """How many samples of one model have one artefact.

    name        the artefact's key in artefacts/faults.py
    affected    the number of samples that have it, out of `total`
    prompts     the prompt ids of these samples
    files       the names under which reports list these samples

    Only a comparison with the base sets the other fields:

    in_base            the base's count in that comparison
    stands_out         whether the rise over the base stands out
    failed             whether the count has failed the comparison
    in_pairs           the count among the compared samples, if the comparison has left out some of the `affected`
    is_judged_jointly  whether it is too rare to matter alone, and so was judged by the number of samples that have
                       any of several artefacts. That joint count has its own row
    """

    name: str
    affected: int
    total: int
    prompts: Sequence[str] = ()
    files: Sequence[str] = ()
    in_base: int | None = None
    stands_out: bool = False
    failed: bool = False
    in_pairs: ModelCount | None = None
    is_judged_jointly: bool = False

    @property
    def examples(self) -> str:
        return listed(self.files)


@dataclass(frozen=True)
class ArtefactTable:
    """A table with a column for each model, the base first, and a row for each artefact.

    sample_noun  "clips" or "images"
    columns      the counts by the model's label, and then by the artefact's description, such as "stand still"
    """

    sample_noun: str
    columns: Mapping[str, Mapping[str, ModelCount]]

    @property
    def artefacts(self) -> list[str]:
        """The descriptions of the artefacts that any model has, in the order of FAULTS."""
        positions = {}
        for column in self.columns.values():
            for artefact, count in column.items():
                if count.affected:
                    positions[artefact] = list(FAULTS).index(count.name)
        return sorted(positions, key=positions.__getitem__)

    @property
    def legend(self) -> str:
        if len(self.columns) == 1:
            return "Good models have some artefacts too. Only a comparison with a base judges these counts."
        sentences = [
            "Good models have some artefacts too, so only a clear rise over the base fails.",
            "A comparison only counts the samples that have a partner.",
        ]
        cells = list(product(self.columns, self.artefacts))
        if any(self._other_count_in_base(label, artefact) is not None for label, artefact in cells):
            sentences.append(
                '"Base:" gives the count that this model was judged against. It differs from the base\'s column, '
                "because it depends on the partners."
            )
        if any(self.cell(label, artefact) == NOT_COUNTED for label, artefact in cells):
            sentences.append(
                f"{NOT_COUNTED} means not counted: artefacts such as blur are only counted if they rise over the base."
            )
        return " ".join(sentences)

    def cell(self, label: str, artefact: str) -> str:
        """Return the text of a cell, such as "31 of 220" or "31 of 220 (base: 4): FAILED"."""
        is_base = label == next(iter(self.columns))
        count = self._base_cell(artefact) if is_base else self.columns[label].get(artefact)
        if count is None:
            return NOT_COUNTED
        text = f"{count.affected} of {count.total}"
        if count.in_pairs:
            text += f" (compared: {count.in_pairs.affected} of {count.in_pairs.total})"
        in_base = self._other_count_in_base(label, artefact)
        if in_base is not None:
            text += f" (base: {in_base})"
        return f"{text}: FAILED" if count.failed else text

    def _base_cell(self, artefact: str) -> ModelCount | None:
        """Return the count that the base's column shows, usually the one that the students were judged against.

        There are two exceptions, in which the column shows the count of all the base's samples, taken alone:

        - The students were judged against different counts. That happens if a comparison has fewer prompts, or if the
          artefact is detected against the other model's sample for the same prompt, as blur is.
        - The samples are ruined. The report lists them all by name, and the count has to agree with that list.
        """
        base_column, *student_columns = self.columns.values()
        alone = base_column.get(artefact)
        if alone and self.is_ruin(alone):
            return alone
        judged_against = []  # the base's count in each student's comparison
        for column in student_columns:
            count = column.get(artefact)
            if count and count.in_base is not None:
                judged_against.append(ModelCount(count.name, count.in_base, count.total))
        return judged_against[0] if len(set(judged_against)) == 1 else alone

    def _other_count_in_base(self, label: str, artefact: str) -> int | None:
        """Return the base's count that a student was judged against, or None if the base's column shows that count."""
        count, base_cell = self.columns[label].get(artefact), self._base_cell(artefact)
        if count is None or (base_cell and base_cell.affected == count.in_base):
            return None
        return count.in_base

    def is_ruin(self, count: ModelCount) -> bool:
        """Return whether this is a count of ruined samples: blank, pure noise or frozen.

        Blank samples and pure noise are `unambiguous`, and always count. But a good clip may stand still too. So in a
        table of several models, frozen clips only count if their rise over the base stands out.
        """
        if not count.prompts or count.name not in TOTAL_FAILURES:
            return False
        return detectors()[count.name].unambiguous or count.stands_out or len(self.columns) == 1

    def ruined_prompts(self) -> set[str]:
        prompts: set[str] = set()
        for column in self.columns.values():
            for count in filter(self.is_ruin, column.values()):
                prompts.update(count.prompts)
        return prompts

    def ruined_lines(self) -> list[str]:
        """Return lines that name the ruined samples, such as "Clips of dmd that show nothing: cat.mp4, dog.mp4"."""
        lines = []
        for label, column in self.columns.items():
            samples = self.sample_noun.capitalize() + (f" of {label}" if len(self.columns) > 1 else "")
            for artefact, count in column.items():
                if self.is_ruin(count):
                    lines.append(f"{samples} that {artefact}: {count.examples}")
        return lines

    def without_ruins(self) -> ArtefactTable:
        """Return the table without the counts that `ruined_lines` reports."""
        columns = {}
        for label, column in self.columns.items():
            columns[label] = {artefact: count for artefact, count in column.items() if not self.is_ruin(count)}
        return ArtefactTable(self.sample_noun, columns)

    def in_one_line(self) -> str:
        """Return the table in one line, such as "Suspected artefacts: 2 of 20 clips stand still; 3 flicker".

        Without a base, a count is only a suspicion. For several models, the line is about "Visible artefacts", and only
        names the rises that stand out but do not fail.
        """
        if len(self.columns) == 1:
            heading, clauses = "Suspected artefacts", self._counts_in_words()
        else:
            heading, clauses = "Visible artefacts", self._rises_in_words()
        return f"{heading}: {'; '.join(clauses)}" if clauses else heading

    def _counts_in_words(self) -> list[str]:
        """Return a clause for each artefact of a single model. Only the first clause says out of how many samples."""
        (column,) = self.columns.values()
        clauses: list[str] = []
        for artefact in self.artefacts:
            total = "" if clauses else f" of {column[artefact].total} {self.sample_noun}"
            clauses.append(f"{column[artefact].affected}{total} {artefact}")
        return clauses

    def _rises_in_words(self) -> list[str]:
        """Return a clause for each model whose artefacts have risen, such as "more clips of dmd flicker"."""
        clauses = []
        for label, column in self.columns.items():
            risen = []
            for artefact, count in column.items():
                is_named_elsewhere = count.failed or count.is_judged_jointly or self.is_ruin(count)
                if count.stands_out and not is_named_elsewhere:
                    risen.append(artefact)
            whose = f" of {label}" if len(self.columns) > 2 else ""
            if risen:
                clauses.append(f"more {self.sample_noun}{whose} {' or '.join(risen)}")
        return clauses

    def prompts_to_show(self) -> dict[str, list[str]]:
        """Return the ids of the prompts that a page should show, by the artefact's description.

        For a single model, these are all affected prompts. For several models, they are the prompts with ruined samples
        or with an artefact that stands out.
        """
        prompts: dict[str, list[str]] = {artefact: [] for artefact in self.artefacts}
        for column in self.columns.values():
            for artefact, count in column.items():
                if count.affected and (len(self.columns) == 1 or count.stands_out or self.is_ruin(count)):
                    prompts[artefact] += count.prompts
        return prompts


def is_read_exactly(artefact: str, saved: SavedResult) -> bool:
    """Return whether this artefact need not be counted, because the result has an exact measure of the same thing.

    Three artefacts are guesses from thumbnails, which a toy domain such as `sprites` misleads: many prompts look alike,
    and one shape moves over a plain background. But there the metric `fidelity` reads exactly what each sample shows.
    """
    return artefact in ("twin", "stranger", "dead") and saved.result.metric("fidelity") is not None


def _unpaired_counts(saved: SavedResult) -> dict[str, ModelCount]:
    """Return one result's counts of the artefacts that need no partner, by description.

    An artefact is skipped if the result lacks the statistics to detect it.
    """
    readable = [row for row in saved.built_in_rows if row["frames"] != "0"]
    rows = [row for row in readable if row.get("look")]  # the detectors need a sample's thumbnail
    if not rows:
        return {}
    samples = Samples(rows, rows)  # without a base, each sample is its own partner
    counts = {}
    for name, has_artefact in find_artefacts(samples, student=False).items():
        detector = detectors()[name]
        # Some detectors look at a sample's partner in the base, or have another rule for the base (`in_base`).
        needs_comparison = detector.compares_partners or detector.in_base
        if needs_comparison:
            continue
        lacks_column = detector.needs and not samples.has(detector.needs)
        if lacks_column:
            continue
        if name in saved.inapplicable_artefacts or is_read_exactly(name, saved):
            continue
        if name == "blocky" and saved.result.metric("fidelity") is not None:
            continue  # a toy domain's regular textures, such as the asphalt of `sprites`, pass for a grid
        affected = list(compress(rows, has_artefact))
        prompts = [row["id"] for row in affected]
        files = [row["file"] for row in affected]
        description = FAULTS[name].description
        counts[description] = ModelCount(name, len(affected), len(saved.items), prompts, files)
    return counts
