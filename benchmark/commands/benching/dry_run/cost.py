"""Prints what `pdmd bench --dry-run` estimates: the samples, time, price, downloads and disk space of a benchmark.

Each suite gets a table with a row for each model: its NFE, how many samples it needs, how many of them exist, and what
the rest would cost. A model's time is the operations (FLOPs) of its missing samples, divided by a GPU's speed. That
does not hold for a small model, such as `sprites`, so its time is left out. Each model is a PlannedModel here, which is
described by its configuration files and has no weights.

With --until-decided, a benchmark samples its prompts in rounds, and may stop after the first. So the tables show the
cost of the first round as well as that of all prompts. If an undecided verdict would get more seeds, they also show the
cost of the last round, which is the most.
"""

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from typing import cast

from rich.text import Text

from pdmd.errors import listed, visible
from pdmd.io.console.terminal import print_for_people
from pdmd.sample.without_weights import PlannedModel
from pdmd.train.memory.machine import (
    GPU,
    GPUS,
    HOUR,
    device_in_words,
    duration,
    read_gpus,
    size_in_words,
    typical_gpu,
    utilisations_in_words,
)
from pdmd.train.memory.sampling import sample_flops

from ....generating.generation import Generation
from ....judging.gate_files import read_gates
from ....running.like_base import check_without, with_chosen_flow
from ....running.request import Request
from ....running.unloaded import LazyModel
from ....running.until_decided import largest_suite, with_planned_seeds
from ....samples.rounds import EARLY_ROUNDS, ids_in, rounds_of
from ....scoring.raft_time import flops_of_folder, raft_flops, raft_time
from ....suites import Suite, load_prompts
from ..options import Options
from .downloads import Download, downloads, planned_networks
from .existing import existing_samples

#: What a table shows for a value that a dry run cannot know.
UNKNOWN = "?"
#: The widths of the columns after the name, and the width of the name, which make 80 characters together.
COUNT_COLUMNS = {"NFE": 5, "samples": 9, "exist": 7}
PRICE_COLUMNS = {"time": 10, "dollars": 9}
NAME_WIDTH = 40
#: The number of prompts in the first round.
FIRST_ROUND = EARLY_ROUNDS[0]
BYTES_PER_PIXEL = 3


def print_cost(options: Options, requests: Sequence[Request], models: Sequence[LazyModel]) -> None:
    """Print the samples, time, price, downloads and disk space that the requests would take with these models."""
    planned = [model.load() for model in models]  # in a dry run this returns a PlannedModel, and reads no weights
    gates = read_gates(options.gates) if options.gates else None
    planned_requests = []
    for request in requests:  # the estimator of optical flow decides whether RAFT's time and download count
        check_without(request, gates)
        folders = request.match_media()
        planned_request = with_planned_seeds(replace(request, models=planned))
        planned_requests.append(with_chosen_flow(planned_request, folders))
        request.announce(folders)
    for line in dry_run(planned_requests, options.device, options.dtype or "bfloat16"):
        print_for_people(Text(visible(line)))


def dry_run(requests: Sequence[Request], device: str, dtype: str) -> list[str]:
    """Return the lines that `pdmd bench --dry-run` prints. The times are for GPUs that compute in `dtype`.

    There is one request for each suite, and all have the same models and media.
    """
    models = cast(Sequence[PlannedModel], requests[0].models)
    lines = []
    works: list[Work] = []
    if models:
        suites = [work_of(request) for request in requests]
        has_price = any(work.flops is not None for work in suites[0].whole)
        for suite in suites:
            lines += [*_table_of_models(suite, dtype, has_price), ""]
            works += suite.most
        if has_price:
            lines += [*_table_of_gpus(suites, dtype), ""]
        lines += _notes_on_unknowns(suites[0].whole, device)
    if requests[0].media:
        lines.append("The folders of --media need no sampling. Only RAFT's time to measure them is estimated.")
    if time := raft_time(sum(_flops_of_raft(request, device) for request in requests), device):
        lines.append(time)
    needed = downloads(requests, models, device)
    lines.append("Downloads:" if needed else "Downloads: none")
    lines += [f"  {download.description}" for download in needed]
    return lines + _disk_lines(needed, works)


@dataclass(frozen=True)
class Work:
    """What one model has to sample, in the first round or in the whole suite. None stands for a value that is not
    known.

    samples   how many samples are needed
    existing  how many of them exist already, and would be reused
    flops     the operations of one sample, if its time follows from them
    pixels    the pixels of one sample, over all its frames
    """

    model: PlannedModel
    samples: int
    existing: int | None
    flops: float | None
    pixels: int | None

    @property
    def remaining(self) -> int:
        return self.samples - (self.existing or 0)

    @property
    def remaining_flops(self) -> float | None:
        return None if self.flops is None else self.remaining * self.flops


@dataclass(frozen=True)
class SuiteWork:
    """The work for a suite with this many `prompts`. Each list has one entry for each model.

    `most` is the work with all `seeds` that the rounds may add. Without such rounds, it equals `whole`.
    """

    suite: str
    prompts: int
    first_round: list[Work]
    whole: list[Work]
    most: list[Work]
    seeds: int


def work_of(request: Request) -> SuiteWork:
    """Return what each of a request's models has to sample. Raises UserError if their prompts cannot be read."""
    suite, largest = request.suite, largest_suite(request)
    most_prompts = 0
    first_round: list[Work] = []
    whole: list[Work] = []
    most: list[Work] = []
    for request_model in request.models:
        model = cast(PlannedModel, request_model)
        prompts = load_prompts(suite, model.domain, request.prompts, request.limit)
        batch_size = 1 if model.one_at_a_time else request.batch_size
        generation = Generation(suite, prompts, request_model, batch_size, request.codec)
        existing = existing_samples(generation, model, request)
        rounds = rounds_of(len(prompts.prompts))  # each round includes the prompts of the rounds before
        first_ids = ids_in(rounds[0], prompts, suite, request.batch_size)
        all_ids = ids_in(rounds[-1], prompts, suite, request.batch_size)
        first_round.append(_work_for_prompts(model, suite, first_ids, existing))
        whole.append(_work_for_prompts(model, suite, all_ids, existing))
        if existing and largest != suite:
            existing = existing_samples(replace(generation, suite=largest), model, request)
        most.append(_work_for_prompts(model, largest, all_ids, existing))
        most_prompts = max(most_prompts, len(prompts.prompts))
    return SuiteWork(suite.name, most_prompts, first_round, whole, most, len(largest.seeds))


def _work_for_prompts(model: PlannedModel, suite: Suite, ids: frozenset[str], existing: Counter[str] | None) -> Work:
    """Return a model's work for the prompts with these `ids`. `existing` counts its reusable samples by prompt id."""
    flops = None
    if model.architecture and model.network_calls and not model.is_small:
        flops = sample_flops(model.architecture, model.network_calls, suite.frames)
    pixels = (suite.frames or model.frames) * math.prod(model.size)  # 0 if the length or the size is not known
    reused = None if existing is None else sum(existing[prompt_id] for prompt_id in ids)
    return Work(model, len(ids) * len(suite.seeds), reused, flops, pixels or None)


def _flops_of_raft(request: Request, device: str) -> float:
    """Return the most operations that RAFT needs for the clips whose size is known, or 0 if RAFT would not run."""
    if "raft" not in planned_networks(request, device):
        return 0.0
    flops = sum(map(flops_of_folder, request.match_media()))
    seeds = len(largest_suite(request).seeds)
    for model in cast(Sequence[PlannedModel], request.models):
        prompts = load_prompts(request.suite, model.domain, request.prompts, request.limit).prompts
        flops += len(prompts) * seeds * raft_flops(model.frames, *model.size, Fraction(model.fps))
    return flops


def _disk_lines(needed: Sequence[Download], works: Sequence[Work]) -> list[str]:
    """Return the lines about the disk space of the downloads and of the missing samples. They state upper limits, since
    only the run can tell how well the samples compress."""
    lines = []
    if needed:
        lines.append(f"  the downloads: {_total_size([download.size for download in needed])}")
    if works:
        sizes = [None if work.pixels is None else BYTES_PER_PIXEL * work.pixels * work.remaining for work in works]
        lines.append(f"  the missing samples, before compression: {_total_size(sizes)}")
    return ["Disk, at most:", *lines] if lines else []


def _total_size(sizes: Sequence[float | None]) -> str:
    """Return a sum of bytes as text, such as "1.5 GB". None stands for a size that is not known."""
    known = [size for size in sizes if size is not None]
    if not known:
        return "size unknown"
    total = size_in_words(sum(known))
    return total if len(known) == len(sizes) else f"{total}, plus those of unknown size"


def _table_of_models(suite: SuiteWork, dtype: str, has_price: bool) -> list[str]:
    """Return the lines of a suite's table, which has each model's samples. If some model `has_price`, the table also
    has the time and the price on one typical GPU."""
    gpu = typical_gpu(read_gpus())  # from the list of GPUs in gpus.toml
    sections = {}
    if suite.prompts > FIRST_ROUND:
        sections[f"first round, {FIRST_ROUND} prompts"] = suite.first_round
    noun = "prompt" if suite.prompts == 1 else "prompts"
    sections[f"all {suite.prompts} {noun}"] = suite.whole
    if suite.most != suite.whole:
        sections[f"at most, with {suite.seeds} seeds"] = suite.most
    if has_price:
        lines = _table_row(f"{suite.suite}, on one {gpu.name}", [*COUNT_COLUMNS, *PRICE_COLUMNS])
    else:
        lines = _table_row(suite.suite, list(COUNT_COLUMNS))
    for title, works in sections.items():
        lines.append(title)
        for work in works:
            existing = UNKNOWN if work.existing is None else f"{work.existing:,}"
            cells = [str(work.model.network_calls or UNKNOWN), f"{work.samples:,}", existing]
            if has_price:
                cells += _time_and_dollars(work.remaining_flops, gpu, dtype)
            lines += _table_row(f"  {work.model.name}", cells)
    return lines


def _table_row(name: str, cells: Sequence[str]) -> list[str]:
    """Return the lines of one row in the table of models. If the name is too long, the cells go into a second line."""
    widths = [*COUNT_COLUMNS.values(), *PRICE_COLUMNS.values()]
    columns = "".join(f"{cell:>{width}}" for cell, width in zip(cells, widths, strict=False))
    return [name.ljust(NAME_WIDTH) + columns] if len(name) <= NAME_WIDTH else [name, " " * NAME_WIDTH + columns]


def _table_of_gpus(suites: Sequence[SuiteWork], dtype: str) -> list[str]:
    """Return the lines of a table with the time and price of all models and suites together, on each kind of GPU."""
    first_round = whole = most = 0.0
    for suite in suites:
        first_round += sum(work.remaining_flops or 0 for work in suite.first_round)
        whole += sum(work.remaining_flops or 0 for work in suite.whole)
        most += sum(work.remaining_flops or 0 for work in suite.most)
    sums = {}
    if any(suite.prompts > FIRST_ROUND for suite in suites):
        sums["first round"] = first_round
    sums["all prompts"] = whole
    if any(suite.most != suite.whole for suite in suites):
        sums["all seeds"] = most
    is_complete = all(work.flops is not None for work in suites[0].whole)
    gpus = read_gpus()
    title = "together" if is_complete else "together, at least"
    lines = [f"{title:20}" + "".join(f"{name:>12}{'dollars':>8}" for name in sums)]
    for gpu in gpus:
        costs = [_time_and_dollars(flops, gpu, dtype) for flops in sums.values()]
        lines.append(f"  {gpu.name:18}" + "".join(f"{time:>12}{dollars:>8}" for time, dollars in costs))
    return [
        *lines,
        f"This is the denoising of the missing samples, at {utilisations_in_words(gpus)} of each GPU's peak speed. "
        "Loading, text encoders, decoding and metrics come on top, and decoding is most of a video student's time. "
        f"To edit speeds and prices: {GPUS}",
    ]


def _time_and_dollars(flops: float | None, gpu: GPU, dtype: str) -> tuple[str, str]:
    """Return the time and the price of these operations on a GPU, as two cells of a table."""
    if flops is None:
        return UNKNOWN, UNKNOWN
    seconds = flops / gpu.speed(dtype)
    time = "< 1 s" if 0 < seconds < 1 else duration(seconds)
    return time, "-" if gpu.price is None else f"{gpu.price * seconds / HOUR:,.2f}"


def _notes_on_unknowns(works: Sequence[Work], device: str) -> list[str]:
    """Return lines that say why the table lacks a model's time, or the number of its existing samples."""
    lines = []
    if small := [work.model.name for work in works if work.model.is_small]:
        lines.append(
            f"{listed(small)} would run on {device_in_words(device)}. The time is not estimated, because a model this "
            "small cannot keep a GPU busy. Time it with --limit 2."
        )
    for work in works:
        if work.flops is None and not work.model.is_small:
            lines.append(f"The cost of {work.model.name} is not known: {work.model.unknown}. Time it with --limit 2.")
        elif work.existing is None:
            lines.append(f"Only the run can tell which samples of {work.model.name} exist, so all are counted.")
    return lines
