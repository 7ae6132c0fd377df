"""Pairs the prompts of two results that were sampled from different lists, as after a team has edited its file.

A prompt's id and seeds usually come from its place in the list. So a new line changes them for all prompts below it,
and only the texts show which prompts belong together:

    the base's list  the student's list  the student's prompt
    p001 a fox       p001 a fox          is paired
    p002 a boat      p002 a heron        is new, and gets the id "p002 (new)"
    p003 a kite      p003 a boat         gets the id p002, and is compared although its seeds differ
                     p004 a kite         gets the id p003, likewise

A reworded prompt keeps the id of the base's prompt that it has replaced, so that the ledger charges the two only once.
"""

from collections.abc import Mapping
from dataclasses import replace

from ...results.saved import SavedResult
from ...results.schema import Result
from .pair_checks import not_comparable


def have_other_lists(base: Result, student: Result) -> bool:
    """Return whether both results record a file of prompts, and the two files differ, if only in a comment."""
    checksums = base.made.prompts.sha256, student.made.prompts.sha256
    return all(checksums) and checksums[0] != checksums[1]


def check_lists_overlap(base: SavedResult, student: SavedResult, student_texts: Mapping[str, str]) -> None:
    """Raise UserError if two lists have no prompt in common. `student_texts` has the student's prompts by id."""
    base_texts = base.first("prompt")
    if have_other_lists(base.result, student.result) and set(base_texts.values()).isdisjoint(student_texts.values()):
        firsts = (next(iter(texts.values()), "") for texts in (base_texts, student_texts))
        in_base, in_student = map(repr, firsts)
        advice = "no prompt is in both lists, so benchmark both models with the same --prompts"
        raise not_comparable("the first prompt", in_base, in_student, base, student, advice)


def with_ids_by_text(base: SavedResult, student: SavedResult) -> SavedResult:
    """Return the student with the base's id for each prompt that both lists have."""
    unpaired, texts = base.first("prompt"), student.first("prompt")
    new_ids = {key: key for key, text in texts.items() if unpaired.get(key) == text}
    unpaired = {key: text for key, text in unpaired.items() if key not in new_ids}
    for key, text in texts.items():
        partner = next((base_key for base_key, base_text in unpaired.items() if base_text == text), None)
        if key not in new_ids and partner:
            new_ids[key] = partner
            del unpaired[partner]
    taken = set(new_ids.values())
    for key in texts:
        new_ids.setdefault(key, f"{key} (new)" if key in taken else key)
    return student.with_samples([replace(sample, id=new_ids[sample.id]) for sample in student.samples])


def moved_prompts(base: SavedResult, student: SavedResult) -> frozenset[str]:
    """Return the prompts that both sides have, but with no seed in common."""
    in_base = {(sample.id, sample.seed) for sample in base.samples}
    with_common_seed = {sample.id for sample in student.samples if (sample.id, sample.seed) in in_base}
    return frozenset(base.by_prompt.keys() & student.by_prompt.keys() - with_common_seed)
