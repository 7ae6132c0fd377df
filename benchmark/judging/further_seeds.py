"""Keeps a student from passing on some of its seeds, while its other samples show a loss.

Only the seeds that both sides have are paired. The student's other samples of those prompts are its "further seeds".
They may be its only bad samples, or its newest: ComfyUI writes fox_00002_.mp4 beside the last job's fox_00001_.mp4. So
before a student passes, judge.py judges its further seeds in a second comparison, against the same samples of the base.
"""

from collections.abc import Iterator
from dataclasses import replace

from pdmd.errors import listed

from .align.aligned_results import AlignedResults
from .checks import FAILED, UNDECIDED
from .comparison import Comparison
from .counts.missing_samples import tolerated_samples
from .evidence import Check, NotJudged


def further_seeds(results: AlignedResults) -> AlignedResults | None:
    """Return the results with only the student's further seeds, and only their prompts. None if it has none."""
    base_rows, student_rows = results.rows
    _, paired = results.in_both(base_rows, student_rows)
    further = {(prompt, seed) for prompt, seed in student_rows.keys() - paired if prompt in results.base.by_prompt}
    if not further:
        return None
    prompts = {prompt for prompt, _ in further}
    student = results.student.with_prompts(prompts).with_keys(further)
    return replace(results, base=results.base.with_prompts(prompts), student=student)


def check_further_seeds(results: AlignedResults, of_further: Comparison) -> Iterator[Check]:
    """Yield a check if the second comparison, `of_further`, rules out a pass.

    If pdmd has sampled the student, all its samples are from one model, and it is enough that these do not fail.
    Another tool's files may be from different models, so they have to pass too, unless they are few.
    """
    files = [row["file"] for row in of_further.results.student.items]
    total = len(results.student.items)
    samples = f"{len(files)} of its {total} {results.sample_noun} have seeds that the base lacks"
    are_many = len(files) > tolerated_samples(total)
    if of_further.verdict == FAILED:
        text = f"{samples}, and they fail"
    elif results.student.is_from_another_tool and are_many and not of_further.passed:
        text = f"{samples}, and they do not pass"
    else:
        return
    advice = f"look at {listed(files)}; give the base these seeds too, or remove the files of any earlier model"
    yield Check("further seeds", UNDECIDED, text, evidence=NotJudged(advice))
