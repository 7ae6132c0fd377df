"""Leads a benchmark through its rounds, which end once the students' verdicts are clear. samples/rounds.py plans them.

Each round samples and scores further prompts or seeds, and then judges the students. A student's result names its
round, so any later comparison applies that round's rule, and gives the same verdict.

By default, all models get more seeds together as long as any student is undecided, so that their figures stay
comparable. With --until-decided, each student stops by itself. For example, a student that has clearly lost its motion
fails after the first round of 16 prompts, but none passes before it has all prompts. Here a "student" is any model but
the base, against which all are judged.

run.py loops over `rounds_until_decided`, and does the sampling and scoring that each round asks for.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from pdmd.errors import UserError
from pdmd.io.console.terminal import log
from pdmd.io.files import identity_without_path
from pdmd.io.modes import ordinary_modes
from pdmd.io.prompt_files.prompt_set import PromptSet
from pdmd.io.records import differences

from ..judge import TOO_EARLY, judge, judge_all
from ..judging.align.measure_again import NetworkOptions
from ..judging.align.values import align
from ..judging.base import with_base_first
from ..judging.comparison import Comparison
from ..judging.gate_files import Gates
from ..render.wording.causes import check_title
from ..render.wording.headline import headline_of
from ..render.wording.numbers import with_and
from ..report import write_report
from ..results.provenance import without_folders
from ..results.saved import read_saved
from ..results.schema import STOPPED, Result, is_undistilled, save
from ..samples.rounds import MIN_PROMPTS_OVER_SEEDS, Round, most_seeds, rounds_of
from ..suites import Suite, load_prompts
from .models import sampled_seeds
from .request import Request
from .session import Session, Work


def rounds_until_decided(session: Session, gates: Gates | None) -> Iterator[Work]:
    """Yield the work of each round. The caller must do that work before it asks for the next round.

    The base is either one of the run's models, or has been sampled already. In the first case it is sampled only as far
    as its students need. Folders of samples from other tools (`session.folders`) are scored whole, in the first round.
    The models' reports are written after the last round.
    """
    request = session.request
    rounds = planned_rounds(request)
    if not rounds:
        yield session.all_work
        return
    base = str(request.base) if request.base_file else request.default_base
    students = [name for name in session.models.generations if name != base]
    is_base_sampled = len(students) < len(request.models)
    _log(request, _plan(rounds, str(request.stored_base.parent) if request.stored_base else base))

    rounds_of_base = 0  # how many rounds the base has got so far; it may be ahead of the students
    for index, round in enumerate(rounds):
        models = dict.fromkeys(students, round)
        if is_base_sampled and rounds_of_base <= index:
            models[base] = round if index else _first_round_of_base(session, base, rounds)
            rounds_of_base = rounds.index(models[base]) + 1
        yield Work(models, [] if index else session.folders)
        if request.shard.rank == 0 and request.until_decided:
            students = _undecided_students(session, students, gates)
        elif request.shard.rank == 0 and (round.is_last or not _needs_more_seeds(session, gates)):
            students = []
        students = request.shard.gather(students)[0]  # all ranks follow the verdicts of rank 0
        if not students:
            break
    if request.shard.rank == 0 and request.reports:
        for name in session.models.generations:
            with ordinary_modes():  # undoes any global modes that a user's code has set, such as autocast
                write_report(session.results[name], request.out / name)


def planned_rounds(request: Request) -> list[Round]:
    """Return the rounds that a request may take, or [] if all its samples are made at once."""
    own_seeds, prompt_count = len(request.suite.seeds), _prompt_count(request)
    may_add_seeds = prompt_count >= MIN_PROMPTS_OVER_SEEDS and not (request.suite.has_chosen_seeds or request.limit)
    seeds = _last_seeds(request) if may_add_seeds else 0
    if seeds > own_seeds:
        return rounds_of(prompt_count, seeds, request.until_decided, own_seeds)
    return rounds_of(prompt_count) if request.until_decided else []


def with_planned_seeds(request: Request) -> Request:
    """Return the request with the number of seeds that it takes, unless its rounds add the seeds as they are needed.

    Against a stored base, that is the base's number: a student that lacks seeds cannot pass, and further seeds would
    have no partners. A model that is measured alone keeps the seeds of its earlier result, since it may be the base of
    other results.
    """
    suite = request.suite
    if not request.models or suite.has_chosen_seeds:
        return request
    if suite.takes_most_seeds:
        return replace(request, suite=suite.with_seeds(most_seeds(suite, _prompt_count(request))))
    if largest_suite(request) != suite:  # its rounds add the seeds
        return request
    seeds = len(suite.seeds)
    if base := request.read_stored_base():
        is_trial = bool(request.limit) and _prompt_count(request) < base.result.planned
        base_seeds = len(base.result.made.suite.seeds) or seeds  # another tool's samples have no fixed number
        seeds = max(min(seeds, base_seeds) if is_trial else base_seeds, suite.fewest_seeds)
    elif len(request.names) == 1:
        seeds = max(seeds, _seeds_with_samples(request))
    seeds = request.shard.gather(seeds)[0]  # all ranks read the earlier result before rank 0 can move it
    return request if seeds == len(suite.seeds) else replace(request, suite=suite.with_seeds(seeds))


def _prompt_sets(request: Request) -> list[PromptSet]:
    return [load_prompts(request.suite, model.domain, request.prompts, request.limit) for model in request.models]


def _prompt_count(request: Request) -> int:
    return max((len(prompts.prompts) for prompts in _prompt_sets(request)), default=0)


def _seeds_with_samples(request: Request) -> int:
    """Return how many samples of each prompt the only model's earlier result still has. It is 0 if that result is of
    other weights, settings or prompts."""
    [model] = request.models
    try:
        earlier = read_saved(request.out / model.name)
    except UserError:
        return 0
    prompts = load_prompts(request.suite, model.domain, request.prompts, request.limit)
    if any(prompts.texts.get(key, text) != text for key, text in earlier.first("prompt").items()):
        return 0
    # A function's identity lacks the checksum of its first sample until it has made that sample.
    known = {key: value for key, value in identity_without_path(model.identity).items() if value is not None}
    if differences(earlier.result.made.model.stored, without_folders(known), known):
        return 0
    return min(sampled_seeds(request.out / model.name), default=0)


def largest_suite(request: Request) -> Suite:
    """Return the request's suite with the seeds of its last round."""
    rounds = planned_rounds(request)
    return request.suite.with_seeds(rounds[-1].seeds) if rounds and rounds[-1].seeds else request.suite


def _last_seeds(request: Request) -> int:
    """Return how many seeds the students and their base can all have. It is 0 if nothing is judged."""
    have_same_prompts = len({prompts.sha256 for prompts in _prompt_sets(request)}) == 1
    if request.media or not have_same_prompts:  # another tool's samples cannot follow
        return 0
    if request.base_file is None or request.base in request.names:
        return most_seeds(request.suite, _prompt_count(request)) if len(request.models) > 1 else 0
    stored_base = request.read_stored_base()
    return len(stored_base.result.made.suite.seeds) if stored_base else 0


def _first_round_of_base(session: Session, name: str, rounds: Sequence[Round]) -> Round:
    """Return the round with which a sampled base starts.

    An earlier run may have measured the base on more samples than the first round has, and students of that run may
    still be compared with that result. So that the result does not shrink, the base starts with the largest round for
    which it still has all samples.
    """
    request = session.request
    if request.media:  # folders from other tools are judged on all prompts, so the base needs them all
        return rounds[-1]
    with session.progress_bars() as bars:
        # Generating sets aside any samples that another model has left in the base's folder, so they are not counted.
        session.generate(Work({name: rounds[0]}), bars)
    seed_counts = request.shard.gather(sampled_seeds(request.out / name))[0]
    for round in reversed(rounds):
        seeds = round.seeds or len(request.suite.seeds)
        if sum(count >= seeds for count in seed_counts) >= round.prompts:
            return round
    return rounds[0]


def _needs_more_seeds(session: Session, gates: Gates | None) -> bool:
    """Judge the students as the table of all models will, and return whether more seeds could decide any verdict."""
    request = session.request
    files = session.result_files
    if request.base_file and request.base_file not in files:
        files.append(request.base_file)
    try:
        with ordinary_modes():
            results = with_base_first(files, request.base_file)
            verdicts = judge_all(results, gates, NetworkOptions(request.weights, request.device))
    except UserError:  # there is no verdict, and the benchmark says why when it comes to the table
        return False
    # The undistilled teachers are only there to compare the students with.
    students = [label for label in verdicts if not is_undistilled(results[label].result)] or list(verdicts)
    unfinished = [label for label in students if verdicts[label].status and verdicts[label].comparison.is_unfinished]
    for label in unfinished:
        _log_undecided(request, label, verdicts[label].comparison)
    return bool(unfinished)


def _undecided_students(session: Session, students: Sequence[str], gates: Gates | None) -> list[str]:
    """Judge the students of --until-decided, and return those that need another round. The verdict of each other
    student is saved in its result."""
    request = session.request
    assert request.base_file
    undecided = []
    for name in students:
        file = request.out / name / "result.json"
        with ordinary_modes():
            aligned = align(request.base_file, file, options=NetworkOptions(request.weights, request.device))
            comparison = judge(aligned, gates)
        if comparison.is_unfinished:
            _log_undecided(request, name, comparison)
            undecided.append(name)
        else:
            _log(request, f"{name}: {headline_of(comparison)}")
            session.results[name] = _with_stop(session.results[name], comparison)
            save(session.results[name], file)
    return undecided


def _with_stop(result: Result, comparison: Comparison) -> Result:
    """Return a student's result with the verdict that has ended its rounds, in its provenance."""
    stop = {
        "verdict": comparison.verdict,
        "failed": comparison.failed,
        "base": comparison.base.model,
        "gates": comparison.gates,
    }
    return replace(result, provenance={**result.provenance, STOPPED: stop})


def _plan(rounds: Sequence[Round], base: str) -> str:
    """Return the line that announces the rounds, such as "judging against baseline after 16 and 21 prompts; a model can
    only pass in the last round"."""
    first, last = rounds[0], rounds[-1]
    sizes = dict.fromkeys(str(round.prompts) for round in rounds)
    plan = f"judging against {base} after {with_and(list(sizes))} prompts"
    if last.seeds:
        seeds = with_and(list(dict.fromkeys(str(round.seeds) for round in rounds)))
        fewest, most = first.prompts * first.seeds, last.prompts * last.seeds
        return f"{plan} with {seeds} seeds: {fewest} to {most:,} samples a model"
    if len(rounds) == 1:
        return f"{plan}, which are too few to stop early"
    return f"{plan}; a model can only pass in the last round"


def _log_undecided(request: Request, name: str, comparison: Comparison) -> None:
    """Say what keeps a student from passing: checks such as "optical flow, flicker", or that it is too early."""
    titles = dict.fromkeys(check_title(check) for check in comparison.checks if check.blocks_pass)
    reason = TOO_EARLY.text if TOO_EARLY in comparison.checks else ", ".join(titles)
    _log(request, f"{name}: undecided after {comparison.round}: {reason}")


def _log(request: Request, line: str) -> None:
    if request.shard.rank == 0 and not request.quiet:
        log(line)
