"""Keeps a student from passing on some of its seeds, while its other samples show a loss.

Only the seeds that both sides have are paired. The student's other samples of those prompts are its "further seeds".
Before a student passes, judge.py compares it again with these samples included, and without pairing them by seed:

- It takes all of the student's samples, since the further seeds may be the only bad ones.
- For another tool's folder, it also takes only the last samples of each prompt. The folder may hold several models'
  samples, of which the last are the newest: ComfyUI writes fox_00003_.mp4 beside the clips of the two jobs before.

Unpaired samples scatter more than pairs do. So a wide interval is no objection here, but any sign of a loss is.
"""

from collections.abc import Iterator
from dataclasses import replace

from ..results.saved import Key, key_of, seed_of
from .align.aligned_results import AlignedResults
from .checks import FAILED, UNDECIDED
from .comparison import Comparison
from .evidence import Check, NotJudged


def with_further_seeds(results: AlignedResults) -> Iterator[AlignedResults]:
    """Yield the results for each further comparison; nothing if the student has no further seeds."""
    base_rows, student_rows = results.rows
    _, paired = results.in_both(base_rows, student_rows)
    prompts = {prompt for prompt, _ in student_rows.keys() - paired} & results.base.by_prompt.keys()
    if not prompts:
        return
    with_all = replace(results, unpaired_prompts=frozenset(prompts))
    yield with_all

    if results.student.is_from_another_tool:
        newest = set[Key]()
        for prompt, rows in results.student.by_prompt.items():
            count = len(results.base.by_prompt.get(prompt, rows))
            by_seed = sorted(rows, key=seed_of)
            newest.update(map(key_of, by_seed[-count:]))
        yield replace(with_all, student=results.student.with_keys(newest))


def objection_in(comparison: Comparison) -> Check | None:
    """Return an undecided check if a comparison with the further seeds shows any sign of a loss."""
    for check in comparison.checks:
        is_beyond_margin = check.outcome is not None and check.outcome.is_beyond_margin
        if check.blocks_pass and (check.status == FAILED or check.count or is_beyond_margin):
            finding = str(check.count) if check.count else f"its {check.title} is worse than allowed"
            advice = "give the base the same seeds, or compare a folder that has only this model's samples"
            text = f"with the seeds that the base lacks, {finding}"
            return Check("further seeds", UNDECIDED, text, evidence=NotJudged(advice))
    return None
