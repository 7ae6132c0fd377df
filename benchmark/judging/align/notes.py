"""Writes the notes that tell the user how two results were lined up, and which samples were left out.

A note such as "2 of the student's images are black" may change how the verdict is read. A line of `background`, such as
"the base's samples were downscaled", only says how the comparison was made. No rule reads either.
"""

from collections.abc import Iterator, Sequence
from itertools import chain

from pdmd.errors import listed

from ...samples.black import is_black_image
from ...samples.matching.pairing import IN_ORDER
from ...suites import NO_PROMPTS
from ..corrections import Rule
from ..paired_values import PairedValues
from .aligned_results import AlignedResults
from .estimators import other_libraries
from .pair_metrics import note_on_blank_frames


def notes_on(results: AlignedResults, all_values: Sequence[PairedValues]) -> list[str]:
    return [
        *_notes_on_left_out_values(all_values),
        *_notes_on_pairing(results),
        *filter(None, [note_on_blank_frames(results)]),
        *_notes_on_odd_files(results),
        *other_libraries(results.base.result, results.student.result),
    ]


def background_of(results: AlignedResults, all_values: Sequence[PairedValues]) -> Iterator[str]:
    """Yield the lines that only say how the comparison was made."""
    for values in all_values:  # the prompts whose subjects were too fast to be measured
        yield from (correction.note for correction in values.corrections if correction.rule is Rule.TOO_FAST)
    if _has_no_prompts(results):
        how = "" if any(IN_ORDER in reading for reading in results.pairs.readings) else " with the same name"
        yield f"{results.pairs.paired_files} pairs of files{how} were compared, since no prompt is known"
    for side, saved in ("base", results.base), ("student", results.student):
        if sizes := saved.result.made.model.downscaled_to:
            yield f"the {side}'s samples were downscaled to {listed(sizes)}"
    if results.pairing_advice:
        yield results.pairing_advice
    yield from results.pairs.readings  # what was assumed about the files' names to pair them
    if not _has_unpaired_prompts(results):  # with unpaired prompts, this line is a note instead
        yield from _notes_on_prompts(results)


def _notes_on_left_out_values(all_values: Sequence[PairedValues]) -> Iterator[str]:
    reasons = list(dict.fromkeys(chain.from_iterable(values.left_out for values in all_values)))
    if reasons:
        yield f"left out: {listed(reasons, '; ')}"


def _notes_on_pairing(results: AlignedResults) -> Iterator[str]:
    if _has_unpaired_prompts(results):
        yield from _notes_on_prompts(results)
    copies = _copies(results)
    if copies and not results.same_files:
        yield f"{len(copies)} of the student's files are identical to the base's: {listed(copies)}"
    if unpaired_seeds := _unpaired_seeds(results):
        yield f"only seeds that both sides have are compared; left out: {listed(unpaired_seeds)}"
    if results.length_mismatches:
        base_row, student_row = results.length_mismatches[0]
        lengths = f"{base_row['frames']} frames in the base, {student_row['frames']} in the student"
        pairs = (
            "1 pair differs"
            if len(results.length_mismatches) == 1
            else f"{len(results.length_mismatches)} pairs differ"
        )
        yield f"{pairs} in length: {base_row['file']} has {lengths}"
    if results.format_mismatches:
        differing = list(results.format_mismatches.values())
        pairs = "1 pair is" if len(differing) == 1 else f"{len(differing)} pairs are"
        yield f"{pairs} left out for another size or frame rate: {listed(differing, '; ')}"


def _copies(results: AlignedResults) -> list[str]:
    """Return the student's files that have the same bytes as their partners in the base."""
    base, student = results.rows
    checksums = {key: row["sha256"] for key, row in base.items() if row.get("sha256")}
    return [row["file"] for key, row in student.items() if key in checksums and row.get("sha256") == checksums[key]]


def _unpaired_seeds(results: AlignedResults) -> list[str]:
    """Return phrases such as "3 samples of the base", for the samples whose seed the other result lacks."""
    shared_prompts = results.base.by_prompt.keys() & results.student.by_prompt.keys()
    phrases = []
    for side, rows, compared in zip(("base", "student"), results.rows, results.in_both(*results.rows), strict=True):
        unpaired = [prompt for prompt, _ in rows.keys() - compared.keys() if prompt in shared_prompts]
        if unpaired:
            phrases.append(f"{len(unpaired)} {'sample' if len(unpaired) == 1 else 'samples'} of the {side}")
    return phrases


def _notes_on_odd_files(results: AlignedResults) -> Iterator[str]:
    for side, saved in ("base", results.base), ("student", results.student):
        if left_out := list(saved.not_samples):
            yield f"{len(left_out)} of the {side}'s files are left out as grids or copies: {listed(left_out)}"
        if black := [row["file"] for row in saved.items if is_black_image(row)]:
            yield f"{len(black)} of the {side}'s images {'is' if len(black) == 1 else 'are'} black: {listed(black)}"


def _notes_on_prompts(results: AlignedResults) -> Iterator[str]:
    """Yield a note that counts the prompts, unless both sides have all prompts of the suite."""
    base, student = results.base.by_prompt.keys(), results.student.by_prompt.keys()
    expected = results.base.result.made.prompts.n or 0
    if results.student.result.stopped_early:
        expected = results.student.result.expected
    shared = len(base & student)
    if not _has_no_prompts(results) and shared < max(len(base), len(student), expected):
        counts = f"base: {len(base)}, student: {len(student)}, suite: {expected or 'unknown'}"
        yield f"prompts on both sides: {shared} ({counts})"


def _has_unpaired_prompts(results: AlignedResults) -> bool:
    """Return whether one side lacks prompts of the other. A student that has stopped early is meant to have fewer."""
    base, student = results.base.by_prompt.keys(), results.student.by_prompt.keys()
    if results.student.result.stopped_early:
        return len(base & student) < results.student.result.expected
    return base != student


def _has_no_prompts(results: AlignedResults) -> bool:
    return results.student.result.made.model.domain == NO_PROMPTS
