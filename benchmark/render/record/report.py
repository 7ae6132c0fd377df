"""The record of a report, which the terminal, Markdown and the page only lay out.

A report has a base and any number of students. `pdmd compare` has one student, `pdmd bench` may have several, and a
single model is a base without students.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain

from ...judge import Verdict
from ...judging.checks import FAILED, UNDECIDED, Statement
from ...judging.comparison import Comparison
from ...judging.gate_files import NON_INFERIOR
from ...judging.paired_values import MIN_PROMPTS
from ...metrics.table import FLOW
from ...results.saved import SavedResult
from ..wording.advice import Link
from ..wording.numbers import counted, prompt_count, with_and
from ..wording.remarks import reservations
from ..wording.summary import further_findings
from .artefacts import artefacts_of, lines_on_artefacts, lines_on_ruined_clips
from .models import Model, SameSeedValue, Student, student_of
from .paper import lines_on_lacking_metrics, note_on_lacking_metrics
from .ranking import against_undistilled, ranking_of
from .results import blank_notes, samples_not_in_means, summary
from .rows import NO_CLEAR_LOSS
from .tables import Table, table_of_artefacts, tables_of

EARLY_STOP = (
    "an early stop biases the figures, and overstates a loss that fails; for a table or a baseline, repeat the "
    "benchmark without --until-decided"
)
HOW_TO_READ = (
    "a gate passes if its whole range is within the allowed change, and fails if its whole range is worse",
    f'"{NO_CLEAR_LOSS}" marks an undecided secondary metric, which does not affect the verdict',
    "sharpness and tone are geometric means",
    "noise and artefacts also raise motion, diversity and sharpness, so more than 100 % is not always a gain",
)
MEANING_OF_TYPICAL = '"typical" gives each moving prompt the same weight'
NON_INFERIOR_RULE = "a non-inferior gate fails if any part of its range is worse than the allowed change"


@dataclass(frozen=True)
class Report:
    """Everything that a report says, from the top.

    models         all results, the base first
    students       those that were compared with the base
    headline       the first line: a single student's verdict, the ranking of several, or a single model's summary
    answers        the lines below it: a single student's remarks, or each student's headline and then their remarks
    table          the whole table, whose form depends on the number of students (tables.py)
    screen_tables  its shorter forms for the screen, the widest first
    legend         one sentence on the table's intervals
    notes          what was left out or looks wrong, and what training has gained
    next_step      the one thing to do; empty if all students have passed
    link           the section of the manual with further remedies, if the next step has one
    artefact_table how many of each model's samples have each visible artefact
    method         how to read the table, and how the models were compared; not for the screen
    ranked         the students from best to worst, without the undistilled teachers
    ranking        that order in words; empty unless two students can be ranked
    paper_note     which of the paper's metrics did not run, and how to get them
    """

    models: Sequence[Model]
    students: Sequence[Student]
    headline: str
    answers: Sequence[Statement]
    table: Table
    screen_tables: Sequence[Table]
    legend: str
    notes: Sequence[str]
    next_step: str
    link: Link | None
    artefact_table: Table
    method: Sequence[str]
    ranked: Sequence[Student]
    ranking: str
    paper_note: str

    @property
    def suite(self) -> str:
        return self.base.saved.result.suite

    @property
    def base(self) -> Model:
        return self.models[0]


def report_of(
    results: Mapping[str, SavedResult],
    verdicts: Mapping[str, Verdict] | None = None,
    same_seed: Mapping[str, Mapping[str, SameSeedValue]] | None = None,
) -> Report:
    """Return the report of these results, the first of which is the base. All mappings are by label.

    Each result with a verdict is a student. `same_seed` has each student's values from the option --same-seed, such as
    its PSNR to the base.
    """
    base = next(iter(results.values()))
    models: list[Model] = []
    for label, saved in results.items():
        if verdict := (verdicts or {}).get(label):
            student = student_of(label, saved, base, verdict.comparison, verdict.refusal)
            models.append(replace(student, same_seed=(same_seed or {}).get(label, {})))
        else:
            models.append(Model(label, saved, artefacts_of(saved)))
    return _report(models)


def report_of_comparison(comparison: Comparison) -> Report:
    base = comparison.results.base
    student = student_of(comparison.student.model, comparison.results.student, base, comparison)
    return _report([Model(comparison.base_label, base, artefacts_of(base)), student])


def _report(models: Sequence[Model]) -> Report:
    base, students = models[0], [model for model in models if isinstance(model, Student)]
    # Undistilled teachers only get their rows in the table, unless there is no other student.
    featured = [student for student in students if not student.is_undistilled] or students
    ranked, ranking = ranking_of(featured)
    table, screen_tables = tables_of(models, students)
    headline, answers = _headline_and_answers(base, ranked, ranking)
    next_step, link = _next_step(ranked)
    return Report(
        models=models,
        students=students,
        headline=headline,
        answers=answers,
        table=table,
        screen_tables=screen_tables,
        legend=_legend(featured),
        notes=_notes(base, students, featured) + lines_on_lacking_metrics(base.saved.result),
        next_step=next_step,
        link=link,
        artefact_table=table_of_artefacts(models),
        method=_method(students),
        ranked=ranked,
        ranking=ranking,
        paper_note=note_on_lacking_metrics(base.saved.result),
    )


def _headline_and_answers(base: Model, ranked: Sequence[Student], ranking: str) -> tuple[str, list[Statement]]:
    """Return the report's first line and the lines below it, for no student, one student or several."""
    suite = base.saved.result.suite
    if not ranked:
        return f"{suite}: {base.label}: {summary(base.saved.result)}", []
    if len(ranked) == 1:
        headline = f"{suite}: {ranked[0].label} against {base.label}: {ranked[0].answer}"
        verdicts, remarks = [], ranked[0].remarks
    else:
        has_no_pass = all(student.status in (FAILED, UNDECIDED) for student in ranked)
        none_passed = ", and none has passed" if has_no_pass else ""
        headline = f"{suite}: {len(ranked)} models against {base.label}{none_passed}. {ranking}".rstrip()
        verdicts = [Statement(student.label, student.status, student.headline) for student in ranked]
        by_student = {}
        for student in ranked:
            by_student[student.label] = reservations(student.comparison) + further_findings(student.comparison)
        remarks = _each_once(by_student)
    return headline, verdicts + [Statement(name="", status="", text=remark) for remark in remarks]


def _each_once(lines_by_label: Mapping[str, Sequence[str]]) -> list[str]:
    """Return each line once, after the labels that have it, as in "dmd and sgts: it has 26 % more colour".

    A line that all of them have gets no label.
    """
    labels_by_line: dict[str, list[str]] = {}
    for label, lines in lines_by_label.items():
        for line in dict.fromkeys(lines):
            labels_by_line.setdefault(line, []).append(label)
    return [
        line if len(labels) == len(lines_by_label) else f"{with_and(labels)}: {line}"
        for line, labels in labels_by_line.items()
    ]


def _legend(students: Sequence[Student]) -> str:
    """Return the sentence below the table, which says whether the intervals are over prompts or over seeds."""
    if not students:
        return ""
    comparison = max((student.comparison for student in students), key=prompt_count)
    count = prompt_count(comparison)
    if count < MIN_PROMPTS:
        return f"An interval needs {MIN_PROMPTS} {comparison.units} or more."
    if comparison.results.is_over_seeds:
        return f"Ranges are confidence intervals on these {count} prompts, over their seeds."
    return f"Ranges are confidence intervals over {counted(count, comparison.units)}."


def _notes(base: Model, students: Sequence[Student], featured: Sequence[Student]) -> list[str]:
    """Return the notes below the table. Only the base and the `featured` students get notes of their own."""
    if not students:
        result = base.saved.result
        return lines_on_artefacts(base.artefacts, base.saved) + blank_notes(result) + samples_not_in_means(result)
    by_student = {}
    for student in featured:
        comparison = student.comparison  # its `background` notes stand in the report's `method` instead
        by_student[student.label] = [note for note in comparison.notes if note not in comparison.background]
        if comparison.speedup and comparison.speedup.problem:
            by_student[student.label].append(comparison.speedup.problem)
    notes = _each_once(by_student)
    for model in base, *featured:
        lines = lines_on_ruined_clips(model.artefacts, model.saved) + blank_notes(model.saved.result)
        notes += [f"{model.label}: {line}" for line in lines]
    notes += against_undistilled(students)
    return [*notes, EARLY_STOP] if any(student.saved.result.stopped_early for student in students) else notes


def _next_step(ranked: Sequence[Student]) -> tuple[str, Link | None]:
    """Return the advice for one student, after the labels of all students that have the same advice.

    An undecided student is preferred to a failed one, because it may still pass. Next comes the student that needs the
    most seeds, because one --seeds holds for all models of a benchmark. Among equals, the best student is chosen.
    """
    advised = [student for student in ranked if student.next_step.text]
    if not advised:
        return "", None
    step = max(advised, key=lambda student: (student.status == UNDECIDED, student.next_step.seeds)).next_step
    labels = [student.label for student in advised if student.next_step == step]
    return (f"{with_and(labels)}: {step.text}" if len(ranked) > 1 else step.text), step.link


def _method(students: Sequence[Student]) -> list[str]:
    """Return the lines on how to read the table, and then on how each student was compared."""
    lines = list(HOW_TO_READ) if students else []
    gates = list(chain.from_iterable(student.comparison.metric_gates.values() for student in students))
    if any(gate.require == NON_INFERIOR for gate in gates):
        lines.append(NON_INFERIOR_RULE)
    if any(gate.quantity == FLOW for gate in gates):
        lines.append(MEANING_OF_TYPICAL)
    return lines + _each_once({student.label: student.method for student in students})
