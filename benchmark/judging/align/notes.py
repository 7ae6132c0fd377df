"""Writes the notes that tell the user how two results were lined up, and which samples were left out.

A note such as "2 of the student's images are black" may change how the verdict is read. A line of `background`, such as
"the base's samples were downscaled", only says how the comparison was made. No rule reads either.
"""

from collections.abc import Iterator, Sequence

from pdmd.errors import listed
from pdmd.io.libraries.installed import OPENCV, SAMPLING

from ...metric_record import LIBRARY_KEYS
from ...metrics.table import spec
from ...results.schema import Result
from ...samples.black import is_black_image
from ...samples.matching.pairing import IN_ORDER
from ...suites import NO_PROMPTS
from ..corrections import Rule
from ..paired_values import PairedValues
from .aligned_results import AlignedResults
from .corrected_values import uncorrected_figures
from .pair_metrics import note_on_blank_frames

#: The packages that read samples, and those that run the metrics' networks.
READING = ("av", "pillow", OPENCV)
MEASURING = ("torch", "torchvision", "transformers")


def notes_and_background(
    results: AlignedResults, all_values: Sequence[PairedValues], grain_notes: Sequence[str]
) -> tuple[list[str], list[str]]:
    """Return the notes, and the lines of background. `grain_notes` say what equal_noise.py did about grainy clips."""
    notes = list(_notes(results))
    background = [*grain_notes, *_background(results, all_values)]

    # A correction that has moved a figure far ends the background, with the uncorrected figure. Its plain note may be
    # among the lines above, and is taken out so that it is not printed twice.
    for note, figures in uncorrected_figures(all_values).items():
        notes = [line for line in notes if line != note]
        background = [line for line in background if line != note]
        background.append(f"{note}; without that, it would have {', and '.join(figures)}")
    return notes, background


def _notes(results: AlignedResults) -> Iterator[str]:
    """Yield the lines that may change how the verdict is read."""
    yield from _notes_on_pairs(results)
    if moved := sorted(results.moved_prompts):
        yield f"these prompts have moved in the list, and so are compared with other seeds: {listed(moved)}"
    if note := note_on_blank_frames(results):
        yield note

    for side, saved in ("base", results.base), ("student", results.student):
        if grids := list(saved.not_samples):
            yield f"{len(grids)} of the {side}'s files are left out as grids or copies: {listed(grids)}"
        if black := [row["file"] for row in saved.items if is_black_image(row)]:
            yield f"{len(black)} of the {side}'s images {'is' if len(black) == 1 else 'are'} black: {listed(black)}"

    in_base, in_student = _library_versions(results.base.result), _library_versions(results.student.result)
    differing = [name for name in sorted(in_base.keys() & in_student.keys()) if in_base[name] != in_student[name]]
    if differing:
        versions = ", ".join(f"{name} {in_base[name]} and {in_student[name]}" for name in differing)
        yield f"other libraries can change values ({versions}); in doubt, benchmark both models in one environment"


def _background(results: AlignedResults, all_values: Sequence[PairedValues]) -> Iterator[str]:
    """Yield the lines that only say how the comparison was made."""
    for values in all_values:  # the prompts whose subjects were too fast to be measured
        yield from (correction.note for correction in values.corrections if correction.rule is Rule.TOO_FAST)
    if results.student.result.made.model.domain == NO_PROMPTS:
        by_position = any(IN_ORDER in reading for reading in results.pairs.readings)
        how = "" if by_position else " with the same name"
        yield f"{results.pairs.paired_files} pairs of files{how} were compared, since no prompt is known"
    for side, saved in ("base", results.base), ("student", results.student):
        if sizes := saved.result.made.model.downscaled_to:
            yield f"the {side}'s samples were downscaled to {listed(sizes)}"
    if results.pairing_advice:
        yield results.pairing_advice
    yield from results.pairs.readings  # what was assumed about the files' names to pair them
    yield from _count_of_prompts(results)


def _notes_on_pairs(results: AlignedResults) -> Iterator[str]:
    """Yield notes on the pairs that are copies, lack a side, or differ in length or format."""
    base, student = results.rows
    checksums = {key: row["sha256"] for key, row in base.items() if row.get("sha256")}
    copies = [row["file"] for key, row in student.items() if key in checksums and row.get("sha256") == checksums[key]]
    if copies and not results.same_files:
        yield f"{len(copies)} of the student's files are identical to the base's: {listed(copies)}"

    shared_prompts = results.base.by_prompt.keys() & results.student.by_prompt.keys()
    unpaired_seeds = []
    for side, rows, compared in zip(("base", "student"), results.rows, results.in_both(base, student), strict=True):
        count = sum(prompt in shared_prompts for prompt, _seed in rows.keys() - compared.keys())
        if count:
            unpaired_seeds.append(f"{count} {'sample' if count == 1 else 'samples'} of the {side}")
    if unpaired_seeds:
        yield f"only seeds that both sides have are in the table; left out: {listed(unpaired_seeds)}"

    if other_lengths := results.length_mismatches:
        base_row, student_row = other_lengths[0]
        lengths = f"{base_row['frames']} frames in the base, {student_row['frames']} in the student"
        pairs = "1 pair differs" if len(other_lengths) == 1 else f"{len(other_lengths)} pairs differ"
        yield f"{pairs} in length: {base_row['file']} has {lengths}"

    if other_formats := list(results.format_mismatches.values()):
        pairs = "1 pair is" if len(other_formats) == 1 else f"{len(other_formats)} pairs are"
        yield f"{pairs} left out for another size or frame rate: {listed(other_formats, '; ')}"


def _count_of_prompts(results: AlignedResults) -> Iterator[str]:
    """Yield a note that counts the prompts, unless both sides have all prompts of the suite."""
    base, student = results.base.by_prompt.keys(), results.student.by_prompt.keys()
    expected = results.base.result.made.prompts.n or 0
    if results.student.result.stopped_early:
        expected = results.student.result.expected
    shared = len(base & student)
    if results.student.result.made.model.domain != NO_PROMPTS and shared < max(len(base), len(student), expected):
        counts = f"base: {len(base)}, student: {len(student)}, suite: {expected or 'unknown'}"
        yield f"prompts on both sides: {shared} ({counts})"


def _library_versions(result: Result) -> dict[str, str]:
    """Return the version of each library that can have affected a result's values, by the library's name."""
    packages = list(READING)
    if any(spec(metric.name).network for metric in result.metrics):
        packages += MEASURING
    was_sampled_by_pdmd = not result.made.model.is_media
    if was_sampled_by_pdmd:
        packages += SAMPLING
    recorded = result.measured.packages or {}
    versions = {}
    for package in packages:
        if recorded.get(package):
            name = "opencv" if package == OPENCV else package
            versions[name] = str(recorded[package]).partition("+")[0]  # a suffix such as +cu130 only names the build
    # An estimator records its libraries too, as in {"opencv": "4.12"}. If it is a package itself, the key is "package".
    for name, record in result.measured.estimators.items():
        for key in record.keys() & LIBRARY_KEYS:
            versions[name if key == "package" else key] = str(record[key])
    return versions
