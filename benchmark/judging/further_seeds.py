"""Keeps a student from passing on some of its seeds, while its other samples show a loss.

Only the seeds that both sides have are paired. The student's other samples of those prompts are its "further seeds".
Before a student passes, judge.py compares it again with these samples included, and without pairing them by seed:

- It takes all of the student's samples, since the further seeds may be the only bad ones.
- If the files have counters in place of seeds, it also takes only the last samples of each prompt. The folder may hold
  several models' samples: ComfyUI writes the newest, fox_00003_.mp4, beside the clips of the two jobs before.

Unpaired samples scatter more than pairs do. So a wide interval is no objection here, but any sign of a loss is.
"""

from collections.abc import Iterator
from dataclasses import replace

from ..artefacts.cells import LUMA
from ..artefacts.faults import DAMAGED, REPEAT
from ..artefacts.signature import Signature
from ..results.saved import Key, SavedResult, key_of, seed_of
from .align.aligned_results import AlignedResults
from .checks import FAILED, UNDECIDED, tolerated_samples
from .comparison import Comparison
from .evidence import Check, NotJudged
from .gate_files import Gates

#: The confidence at which the further seeds count as showing more artefacts. It is low, since that fails no student.
SIGN_OF_LOSS_LEVEL = 0.7
#: Encoding a sample twice changes no cell of its signature by more than this many grey levels.
MAX_COPY_DIFFERENCE = 5


def with_further_seeds(results: AlignedResults) -> Iterator[AlignedResults]:
    """Yield the results for each further comparison; nothing if the student has no further seeds."""
    base_rows, student_rows = results.rows
    _, paired = results.in_both(base_rows, student_rows)
    prompts = {prompt for prompt, _ in student_rows.keys() - paired} & results.base.by_prompt.keys()
    if not prompts:
        return
    with_all = replace(results, unpaired_prompts=frozenset(prompts))
    yield with_all

    if not _states_all_seeds(results.student):
        newest = set[Key]()
        for prompt, rows in results.student.by_prompt.items():
            count = len(results.base.by_prompt.get(prompt, rows))
            by_seed = sorted(rows, key=seed_of)
            newest.update(map(key_of, by_seed[-count:]))
        yield replace(with_all, student=results.student.with_keys(newest))


def objection_in(comparison: Comparison, results: AlignedResults, gates: Gates) -> Check | None:
    """Return an undecided check if a comparison with the further seeds shows any sign of a loss."""
    finding = _loss_in(comparison, results)
    if not finding and not gates.allows(REPEAT):
        finding = _ignored_seeds(results)
    if not finding:
        return None
    advice = "give the base the same seeds, or compare a folder that has only this model's samples"
    text = f"with the seeds that the base lacks, {finding}"
    return Check("further seeds", UNDECIDED, text, evidence=NotJudged(advice))


def _loss_in(comparison: Comparison, results: AlignedResults) -> str:
    """Return the first sign of a loss in words, or "" if there is none."""
    for check in comparison.checks:
        # Damage is a change from the same seed's sample. Only a file without a stated seed may have the base's seed.
        if check.count and check.count.name == DAMAGED and _states_all_seeds(results.student):
            continue
        is_beyond_margin = check.outcome is not None and check.outcome.is_beyond_margin
        if check.blocks_pass and (check.status == FAILED or check.count or is_beyond_margin):
            return str(check.count) if check.count else f"its {check.title} is worse than allowed"
    return ""


def _ignored_seeds(results: AlignedResults) -> str:
    """Say how many prompts have the same sample for all seeds, or return "" if hardly any has.

    A prompt only counts if the base has one seed for it. With more seeds, the artefact `repeat` finds such copies.
    """
    if not _states_all_seeds(results.student):
        return ""
    base, student = results.readable
    copied = 0
    with results.signature_readers() as (_, read_signature):
        for prompt, rows in student.items():
            if len(rows) > 1 and len(base.get(prompt, ())) == 1:
                first, *others = (read_signature(row.get("sha256", "")) for row in rows)
                copied += all(_is_copy(other, first) for other in others)
    if copied <= tolerated_samples(len(student)):
        return ""
    return f"{copied} of {len(student)} prompts have the same sample for all seeds"


def _is_copy(sample: Signature | None, original: Signature | None) -> bool:
    if not (sample and original and sample.cells.shape == original.cells.shape):
        return False
    difference = sample.cells[..., LUMA].astype(int) - original.cells[..., LUMA]
    return bool(abs(difference).max() <= MAX_COPY_DIFFERENCE)


def _states_all_seeds(saved: SavedResult) -> bool:
    return all(sample.states_seed for sample in saved.samples)
