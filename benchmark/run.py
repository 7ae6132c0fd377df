"""A whole benchmark run. Each step has a file, and a folder for its details:

    1. suites.py     which prompts, seeds and metrics          metrics/
    2. generate.py   prompts and seeds into files              generating/
    3. score.py      frames into features, values and means    scoring/
    4. result.py     scores into result.json                   results/
    5. judge.py      two results into a verdict                judging/
    6. report.py     results and verdicts into reports         render/

A Request names the models to sample, and any folders of samples that other tools have made. Each of these gets a
result. The results are judged against one of them, the base, by gates, which say how much of a metric may be lost.

Locks, ranks and rounds are in running/, which also loads the metrics' networks, such as RAFT.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.io.console.terminal import log
from pdmd.io.modes import ordinary_modes, restoring_bars

from .generating.reuse import resumable
from .judge import judge_all
from .judging.align.measure_again import NetworkOptions
from .judging.base import with_base_first
from .judging.comparison import Comparison
from .judging.gate_files import Gates, read_gates
from .judging.guessed_base import check_guessed_among
from .render.record.report import Report
from .report import joint_report, write_joint_report, write_report
from .result import make_result, write_result
from .results.judging import with_recorded_gates
from .results.reports import delete_reports, dropped_rows_note
from .results.schema import is_undistilled
from .running.networks import same_seed_rule
from .running.request import Request
from .running.session import started
from .running.until_decided import rounds_until_decided, with_planned_seeds
from .samples.sample_folder import SampleFolder
from .score import score

#: Stands for the verdict of a student that could not be judged.
NO_VERDICT = "no verdict"


@dataclass(frozen=True)
class SuiteRun:
    """What `run_benchmark` has found. A student is any row but the base and the undistilled teachers.

    files        the path of each result.json; empty on all ranks but rank 0
    report       the record of all models; None unless there are several results that can be compared
    verdicts     each student's verdict, or NO_VERDICT, by its label in the table
    comparisons  the comparison of each student that has a verdict, by the same label
    """

    files: list[Path]
    report: Report | None = None
    verdicts: Mapping[str, str] = field(default_factory=dict)
    comparisons: Mapping[str, Comparison] = field(default_factory=dict)


def run_benchmark(request: Request) -> SuiteRun:
    """Measure all models of a request, and judge them against the base."""
    request = with_planned_seeds(request)
    same_seed = same_seed_rule(request)  # how --same-seed compares pairs of samples; None without that option
    gates = read_gates(request.gates) if request.gates else None
    folders = request.match_media()
    request.announce(folders, with_matching=request.reports)
    files = make_results(request, folders, gates)
    files_to_compare = request.table_rows(files)
    if len(files_to_compare) < 2:
        return SuiteRun(files)

    if note := dropped_rows_note(request.out, files_to_compare):
        log_once_per_command(note)
    delete_reports(request.out)  # they may describe other results
    if request.guesses_base:  # the times are known by now
        check_guessed_among(with_base_first(files_to_compare, request.base_file))
    try:
        with ordinary_modes():  # suspends the modes that a caller in Python may have set, such as autocast
            results = with_base_first(files_to_compare, request.base_file)
            verdicts = judge_all(results, gates, NetworkOptions(request.weights, request.device))
            report = joint_report(results, verdicts, same_seed)
            write_joint_report(report, request.out)
    except UserError as error:
        log(f"no joint report: {error}")
        return SuiteRun(files, verdicts={name: NO_VERDICT for name in request.names if name != request.base})

    students = {label: verdict for label, verdict in verdicts.items() if not is_undistilled(results[label].result)}
    statuses = {label: verdict.status or NO_VERDICT for label, verdict in students.items()}
    comparisons = {label: verdict.comparison for label, verdict in students.items() if verdict.status}
    return SuiteRun(files, report, statuses, comparisons)


def make_results(request: Request, folders: Sequence[SampleFolder], gates: Gates | None = None) -> list[Path]:
    """Generate the samples of the request's models, and score them and the `folders` of other tools' samples. Return
    the path of each result.json.

    The work may take several rounds, each of which adds prompts or seeds, until the `gates` give a verdict. The gates
    may also ask for networks.
    """
    with started(request, folders, gates) as session:
        for work in rounds_until_decided(session, gates):
            with session.progress_bars() as bars:
                session.generate(work, bars)  # calls generate.py for each model
                for folder, bar in session.folders_to_score(work, bars):
                    out = request.out / folder.name
                    with session.scoring(folder, bar) as (scorer, progress):
                        if request.shard.rank > 0:  # under torchrun, this process has measured its share by now
                            continue
                        scored = score(folder, scorer, progress)
                        result = make_result(folder, scorer, scored, out, session.base_folder, request.media)
                        if request.gates and gates:  # only `pdmd bench` has a file in its request
                            result = with_recorded_gates(result, gates.source, gates.content)
                        result = write_result(result, scored, out)
                        if request.reports and work.is_final(folder.name):
                            write_report(result, out)
                    session.results[folder.name] = result
    return session.result_files


def run_suite(request: Request) -> list[Path]:
    """Run a benchmark from Python. Returns the path of each result.json: first the models', then the folders'.

    Each model gets out/NAME/ with its samples, its result and its reports. Several models on the same prompts also get
    a joint report in out/. Samples that still hold are reused. In a distributed run, only rank 0 returns paths.

    Raises UserError for bad input, before any sample is generated, and if another process works in one of the folders.
    """
    with restoring_bars(), resumable(request.result_folders):
        return run_benchmark(request).files
