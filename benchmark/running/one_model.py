"""Loads one model of a run and has it make its samples, with advice if the memory runs out."""

from __future__ import annotations

from dataclasses import replace

from pdmd.errors import OutOfMemory, UserError, out_of_memory, print_message, warn
from pdmd.io.progress import Update

from ..generating.earlier import earlier_result
from ..generating.generation import Generation
from ..samples.speed import Speed
from .first_frames import shape_warnings
from .request import Request
from .timed import EarlierRounds, generate_and_time
from .unloaded import loaded, takes_no_batches


def generate_model(
    generation: Generation, request: Request, progress: Update, warned: set[str], rounds: EarlierRounds
) -> Speed | None:
    """Load a model, generate its missing samples, and return its speed.

    Warnings about the prompts are added to `warned`, and printed only once. Running out of memory while sampling or
    decoding raises UserError, with advice.
    """
    from pdmd.sample import unread_text  # imports torch

    model = loaded(generation.model)
    folder = request.out / generation.model.name
    prompts = [(f"prompt {prompt.id}", prompt.text) for prompt in generation.prompts.prompts]
    for warning in [*unread_text(model, prompts), *shape_warnings(model, generation.prompts)]:
        if request.shard.rank == 0 and warning not in warned:
            warn(warning)
        warned.add(warning)

    generation = replace(generation, model=model, batch_size=1 if takes_no_batches(model) else generation.batch_size)
    earlier = earlier_result(folder)
    earlier_speed = earlier.speed if earlier else None
    log_line = (lambda text: None) if request.quiet else log_above_bars
    try:
        return generate_and_time(generation, folder, progress, request.shard, earlier_speed, log_line, rounds)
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


def log_above_bars(line: str) -> None:
    """Print a line while progress bars are shown. `log` has a console of its own, which would write into the line of a
    bar."""
    print_message(line)


def _memory_advice(generation: Generation) -> str:
    """Return advice on how a model's samples could take less memory: a smaller batch, or else a smaller size."""
    if generation.batch_size > 1:
        return f"repeat the command with --batch-size {generation.batch_size // 2}"
    return f"{generation.model.name} makes one sample at a time; free some memory, or lower --height and --width"
