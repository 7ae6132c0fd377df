"""Pairs the samples of two saved results, and refuses results that did not measure the same thing.

A base and a student can only be compared if they share prompts (prompt_lists.py), had the same seeds and size of frames
(same_sampling.py), and were measured by the same estimators (same_measuring.py). `check_comparable` runs these checks.
"""

from collections.abc import Mapping, Set
from dataclasses import replace
from pathlib import Path
from typing import Any

from pdmd.errors import UserError

from ...results.judging import custom_names
from ...results.saved import SavedResult, check_has_samples
from ...results.schema import HOW_TO_COMPLETE, SCHEMA_VERSION, Result
from ...samples.matching.pairing import joint_table, paired_before
from ...samples.record import GenerationRecord
from .aligned_results import AlignedResults
from .pair_checks import check_formats, check_pairs, format_pairs, formats_of
from .prompt_lists import check_lists_overlap, have_other_lists, moved_prompts, with_ids_by_text
from .same_measuring import check_measuring
from .same_sampling import check_averaged_formats, check_prompt_texts, check_settings


def check_comparable(
    base: SavedResult, student: SavedResult, same_noise: bool = True, by_prompt: bool = True
) -> AlignedResults:
    """Return two results with their samples paired. Raises UserError if the results do not measure the same thing.

    The models, their steps and their guidance may differ, since they are what is compared. Without `same_noise`
    (--other-noise), the seeds may differ too.

    Usually only pairs of samples are compared (`by_prompt`), so a result may mix sizes or frame rates. A table of
    several models also compares the results' means, which must then be over samples of the same size and frame rate.
    """
    check_has_samples(base)
    check_has_samples(student)

    # Pair the samples. The `formats` look up any file's size and frame rate, even after `_limit_to_round` drops it.
    formats = formats_of(base), formats_of(student)
    custom_in_base, custom_in_student = custom_names(base.result), custom_names(student.result)
    base = _without_built_in(base, custom_in_student - custom_in_base)
    student = _without_built_in(student, custom_in_base - custom_in_student)
    lists_differ = have_other_lists(base.result, student.result)
    if lists_differ:
        check_lists_overlap(base, student, student.first("prompt"))
        student = with_ids_by_text(base, student)
        pairs = joint_table(base.samples, student.samples)
        results = AlignedResults(base, student, pairs, moved_prompts=moved_prompts(base, student))
    else:
        results = with_same_ids(base, student)

    # Check how the samples were made. The settings are those of the whole base, before it is cut down.
    check_settings(results.base, results.student, same_noise)
    results = _limit_to_round(results)
    base, student = results.base, results.student
    if not lists_differ:
        check_prompt_texts(base, student)
    check_averaged_formats(results, by_prompt)
    check_pairs(results.pairs, (base.path, student.path), same_noise and not lists_differ)
    check_formats(format_pairs(results.pairs, formats), (base.home, student.home))

    # Check how they were measured. This comes last, since samples of another size get another estimator too.
    check_measuring(base, student)
    return results


def with_same_ids(base: SavedResult, student: SavedResult) -> AlignedResults:
    """Pair the samples of two results, so that paired samples have the same id and comparable seeds.

    Another tool's samples may be known only by their file names. If an earlier comparison has paired such files, those
    pairs are kept, together with its notes on how it interpreted the names.
    """
    table = paired_before(base.samples, student.samples)
    if table:
        table = replace(table, readings=[str(note) for note in student.result.made.model.paired])
    else:
        table = joint_table(base.samples, student.samples)
    base_samples, student_samples = table.sides
    return AlignedResults(base.with_samples(base_samples), student.with_samples(student_samples), table)


def check_planned(base: SavedResult, generation: Mapping[str, Any], texts: Mapping[str, str], folder: Path) -> None:
    """Raise UserError if the samples of a planned benchmark could not be compared with a stored base.

    `generation` is what the benchmark will write to generation.json, `texts` has its prompts by id, and `folder` is
    where its result will go.
    """
    check_has_samples(base)
    if base.result.stopped_early:
        raise UserError(_stopped_early_message(base))
    made = GenerationRecord.read(generation)
    # `check_settings` only reads how samples are made, so a result without any values can stand in for the student's.
    suite, name, prompt_count = str(made.suite.name), str(made.model.name), made.prompts.n
    unmeasured = Result(SCHEMA_VERSION, suite, name, generation, {}, prompt_count, (), (), {})
    planned = SavedResult(folder, unmeasured, items=(), prompts=())
    check_settings(base, planned, same_noise=True)
    check_lists_overlap(base, planned, texts)


def _limit_to_round(results: AlignedResults) -> AlignedResults:
    """Return the results without the base's prompts and seeds that the student's rounds have left out.

    For example, --until-decided has sampled the student with 20 prompts so far, and the base has all 80. The other 60
    must not count as missing. Raises UserError if the base stopped before the student did.
    """
    base, student = results.base, results.student
    if base.result.stopped_early and not student.by_prompt.keys() <= base.by_prompt.keys():
        raise UserError(_stopped_early_message(base))
    last_round = student.result.round
    if last_round is None:
        return results
    if last_round.is_early:  # the student has only some of the prompts so far
        base = base.with_prompts(student.by_prompt.keys())
    if last_round.seeds and not base.is_from_another_tool:
        base = base.with_first_seeds(last_round.seeds)
    return replace(results, base=base)


def _stopped_early_message(base: SavedResult) -> str:
    return f"not comparable: the base {base.path} stopped after {base.result.round}; {HOW_TO_COMPLETE}"


def _without_built_in(saved: SavedResult, quantities: Set[str]) -> SavedResult:
    """Return `saved` without its built-in metrics of these names, which are a user's metrics on the other side.

    For example, the student was measured with a user's own `sharpness`. The base's built-in `sharpness` shares only the
    name with it, so their values must not be compared.
    """
    names = [metric.name for metric in saved.result.metrics if metric.quantity in quantities]
    return replace(saved, result=saved.result.without(names)) if names else saved
