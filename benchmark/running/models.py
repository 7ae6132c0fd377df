"""Has the models of a benchmark run make their samples, one model after the other. session.py calls `Models.generate`.

A model may make its samples in rounds, such as first one seed and then two, so `Models` remembers how far each model
has got. `rounds` maps the name of each model to sample to its Round, which says how many prompts and seeds it must have
by the end. In place of a Round, None means all samples at once.

In a distributed run, every process ("rank") makes the same calls, and generates its share of the samples.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import OutOfMemory, UserError, out_of_memory, print_message, warn
from pdmd.io.console.progress import Update, add_bar

from ..generating.earlier import earlier_result
from ..generating.generation import Generation
from ..results.saved import read_saved
from ..samples.rounds import Round, ids_in
from ..samples.sample_folder import SampleFolder, read_media
from ..samples.speed import Speed
from .request import Request
from .timed import EarlierRounds, generate_and_time
from .unloaded import is_in_memory, loaded, takes_no_batches

if TYPE_CHECKING:
    from rich.progress import Progress


@dataclass
class Models:
    """The models of a run. All mappings are by the name of a model.

    generations      what each model has to generate: its prompts, seeds and batch size
    sampled_up_to    the last round that each model has finished
    speeds           each model's speed; None if it was not timed
    timings          the stopwatch of each model's earlier rounds
    warnings_given   the warnings about prompts that have been printed, so that none is repeated
    """

    request: Request
    generations: Mapping[str, Generation]
    sampled_up_to: dict[str, Round | None] = field(default_factory=dict)
    speeds: dict[str, Speed | None] = field(default_factory=dict)
    timings: dict[str, EarlierRounds] = field(default_factory=dict)
    warnings_given: set[str] = field(default_factory=set)

    def generate(self, rounds: Mapping[str, Round | None], bars: Progress) -> None:
        """Load one model after the other, and time it while ../generate.py makes its missing samples."""
        request = self.request
        for name in self._names_to_sample(rounds):
            generation = replace(self.generations[name], is_continued=name in self.sampled_up_to)
            round = rounds[name]
            if round and round.seeds:
                suite = request.suite.with_seeds(round.seeds)
                generation = replace(generation, suite=suite, planned_seeds=round.planned_seeds)
            if round and round.until_decided:
                ids = ids_in(round, generation.prompts, request.suite, request.batch_size)
                generation = replace(generation, round_ids=ids)
            timing = self.timings.setdefault(name, EarlierRounds())
            if not is_in_memory(generation.model):  # it is loaded anew, and has to warm up again
                timing.is_warm = False
            bar = add_bar(bars, f"{name}: samples{rank_note(request)}")
            self.speeds[name] = _generate_model(generation, request, bar, self.warnings_given, timing)
            self.sampled_up_to[name] = round

    def _names_to_sample(self, rounds: Mapping[str, Round | None]) -> list[str]:
        """Return the models that have not been sampled up to their round yet.

        Loading a model may take minutes, so the models that are still in memory from an earlier round come first. All
        ranks use the order of rank 0.
        """
        names = []
        for name, round in rounds.items():
            is_sampled = name in self.sampled_up_to and self.sampled_up_to[name] == round
            if not is_sampled:
                names.append(name)
        is_later_round = bool(self.sampled_up_to)
        if is_later_round:
            in_memory_here = [name for name in names if is_in_memory(self.generations[name].model)]
            in_memory = self.request.shard.gather(in_memory_here)[0]
            names.sort(key=lambda name: name not in in_memory)
        return names

    def folder_of(self, name: str) -> SampleFolder:
        """Return the folder of samples that a model has generated, with the model's speed and its input images."""
        prompts = self.generations[name].prompts.prompts
        inputs = {prompt.id: prompt.first_frame.path for prompt in prompts if prompt.first_frame}
        folder = read_media(self.request.out / name, self.request.suite.name)
        return replace(folder, speed=self.speeds[name], inputs=inputs)


def sampled_seeds(folder: Path) -> list[int]:
    """Return how many samples of each prompt in a model's stored result still have their files; [] if there is no
    readable result."""
    try:
        saved = read_saved(folder)
        counts = []
        for rows in saved.by_prompt.values():
            counts.append(sum(saved.file_of(row).is_file() for row in rows))
        return counts
    except UserError:
        return []


def _generate_model(
    generation: Generation, request: Request, progress: Update, warned: set[str], timing: EarlierRounds
) -> Speed | None:
    """Load a model, generate its missing samples, and return its speed.

    Warnings about the prompts are added to `warned`, and printed only once. Running out of memory while sampling or
    decoding raises UserError, with advice.
    """
    from pdmd.sample import unread_text  # imports torch

    model = loaded(generation.model)
    folder = request.out / generation.model.name
    prompts = [(f"prompt {prompt.id}", prompt.text) for prompt in generation.prompts.prompts]
    for warning in unread_text(model, prompts):
        if request.shard.rank == 0 and warning not in warned:
            warn(warning)
        warned.add(warning)

    generation = replace(generation, model=model, batch_size=1 if takes_no_batches(model) else generation.batch_size)
    earlier = earlier_result(folder)
    earlier_speed = earlier.speed if earlier else None
    log_line = (lambda text: None) if request.quiet else log_above_bars
    try:
        return generate_and_time(generation, folder, progress, request.shard, earlier_speed, log_line, timing)
    except Exception as error:
        activity = _out_of_memory_activity(error)
        if activity not in ("sampling", "decoding"):
            raise
        raise UserError(f"out of memory during: {activity}; {_memory_advice(generation)}") from error


def _out_of_memory_activity(error: Exception) -> str | None:
    """Return what a model was doing when it ran out of memory, or None if the error is of another kind."""
    if isinstance(error, OutOfMemory):
        return error.activity
    return "sampling" if out_of_memory(error) else None


def _memory_advice(generation: Generation) -> str:
    """Return advice on how a model's samples could take less memory: a smaller batch, or else a smaller size."""
    if generation.batch_size > 1:
        return f"repeat the command with --batch-size {generation.batch_size // 2}"
    return f"{generation.model.name} makes one sample at a time; free some memory, or lower --height and --width"


def log_above_bars(line: str) -> None:
    """Print a line while progress bars are shown. `log` has a console of its own, which would write into the line of a
    bar."""
    print_message(line)


def rank_note(request: Request) -> str:
    """Return the note for the title of a progress bar in a distributed run, where only rank 0 shows its progress."""
    return f", process 1 of {request.shard.count}" if request.shard.count > 1 else ""
