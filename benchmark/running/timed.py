"""Times a model while it generates a suite's samples, to give the speed that its result reports.

models.py calls `generate_and_time` in place of a plain `generate`. It hands the model a stopwatch, on which the model
times its text encoder, its denoising and its decoder. A `Speed` has the seconds that each of these takes for a sample.

Only the batches that are really generated are timed, and never the samples that are reused from an earlier run. With
--until-decided, prompts are added in rounds, and the speed covers all rounds.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, cast, runtime_checkable

from pdmd.io.console.progress import Update

from ..generate import generate, generate_batches
from ..generating.generation import DEFAULT_COMPUTE, Generation, record_schedule
from ..generating.shard import Shard
from ..samples.speed import Speed

if TYPE_CHECKING:
    import torch

    from pdmd.sample.stopwatch import Stopwatch

#: If all samples are there, one batch is generated again to time it, unless that is known to take longer than this.
LONGEST_RETIMING_SECONDS = 60
#: A model that samples in batches, or that is tuned, is also timed without either, on this many samples.
UNBATCHED_SAMPLES = 3
#: On a CPU, a model that takes at least this long for a sample is timed on only one such sample, to save time.
QUICK_SECONDS = 0.1
#: The same on any device. Such a sample also needs no further warm-up, which would double its cost.
SLOW_SECONDS = 20


@runtime_checkable
class Timed(Protocol):
    """A model that times its work on the `stopwatch` that it is given. All models that pdmd loads do."""

    stopwatch: Stopwatch | None
    device: torch.device

    @property
    def identity(self) -> dict[str, Any]: ...  # what a result records about the model, such as its dtype

    @property
    def network_calls(self) -> int | None:
        """The number of network calls (NFE) for one sample; None if it is not known."""


@dataclass
class EarlierRounds:
    """The timing of a model's earlier rounds in this process.

    stopwatch  has timed the batches of these rounds
    speed      the speed so far; None before the first round
    is_warm    whether the model has stayed in memory since its last batch, and so needs no warm-up
    """

    stopwatch: Stopwatch | None = None
    speed: Speed | None = None
    is_warm: bool = False


def generate_and_time(
    generation: Generation,
    out: Path,
    progress: Update,
    shard: Shard,
    earlier: Speed | None = None,
    log: Callable[[str], object] = lambda text: None,
    rounds: EarlierRounds | None = None,
) -> Speed | None:
    """Generate the missing samples, and return the model's speed.

    shard    this process's place in a distributed run
    earlier  the speed that a previous run has stored in the folder `out`
    rounds   the timing of this run's rounds so far, which is updated here. Pass the same object in each round to get
             the speed over all of them

    Returns None on all ranks but the first, and for a model that is not `Timed`.
    """
    model = generation.model
    if not isinstance(model, Timed) or shard.rank > 0:
        generate(generation, out, progress, shard, log)
        return None
    rounds = rounds or EarlierRounds()
    if rounds.speed is None:
        rounds.speed = _time_first_round(generation, out, progress, shard, earlier, log, rounds)
        return rounds.speed

    # A later round adds its batches to the same stopwatch. The times of single samples stay those of the first round.
    with timing(model, rounds.stopwatch) as stopwatch:
        batches_before = len(stopwatch.batches)
        generate(generation, out, progress, shard, continues=True, is_warm=rounds.is_warm)
    has_new_batches = len(stopwatch.batches) > batches_before
    if has_new_batches:
        rounds.speed = replace(
            speed_of(model, stopwatch, generation.batch_size, rounds.speed.first_sample),
            unbatched_denoising_seconds=rounds.speed.unbatched_denoising_seconds,
            unbatched_decoder_seconds=rounds.speed.unbatched_decoder_seconds,
        )
        rounds.is_warm = True
    return rounds.speed


def _time_first_round(
    generation: Generation,
    out: Path,
    progress: Update,
    shard: Shard,
    earlier: Speed | None,
    log: Callable[[str], object],
    rounds: EarlierRounds,
) -> Speed:
    """Generate the missing samples of a whole run or of its first round, and return the model's speed.

    If no sample is missing, nothing gets timed. The first batch is then generated again, only to time it. A slow model
    is spared that: the stored speed `earlier` is returned if it is from the same model and hardware, and says that a
    batch takes more than LONGEST_RETIMING_SECONDS.
    """
    from pdmd.sample.stopwatch import hardware  # imports torch

    model = cast(Timed, generation.model)
    first_batch = generation.samples()[: generation.batch_size]
    with timing(model) as stopwatch:
        rounds.stopwatch = stopwatch
        generate(generation, out, progress, shard, log)
        first_sample = generation.identity(*first_batch[0])  # a hash that covers the model and its settings
        this_hardware = hardware(model.device)
        if not stopwatch.samples:  # all samples were reused
            still_holds = earlier and earlier.first_sample == first_sample and earlier.hardware == this_hardware
            if earlier and still_holds and earlier.seconds * earlier.batch_size > LONGEST_RETIMING_SECONDS:
                return earlier
            next(generate_batches(generation, [first_batch]))  # the stopwatch times it, and the pixels are dropped
            record_schedule(generation, out, log, reused=True)  # saves this batch's timesteps and guidance
    rounds.is_warm = True
    speed = speed_of(model, stopwatch, generation.batch_size, first_sample)
    is_plain = generation.batch_size == 1 and not speed.tuned
    return speed if is_plain else _with_unbatched(speed, generation, model)


def _with_unbatched(speed: Speed, generation: Generation, model: Timed) -> Speed:
    """Return the speed with the times of a few single samples of the untuned model added. The model can then be
    compared with any other, even with one that takes no batches, or that cannot be tuned."""
    from pdmd.sample.stopwatch import DECODER, DENOISING

    is_slow = speed.seconds >= (QUICK_SECONDS if model.device.type == "cpu" else SLOW_SECONDS)
    singles = [[sample] for sample in generation.samples()[: 1 if is_slow else UNBATCHED_SAMPLES]]
    with timing(model) as stopwatch:
        is_warm = speed.seconds >= SLOW_SECONDS
        for _ in generate_batches(replace(generation, batch_size=1), singles, is_warm, may_tune=False):
            pass  # only the times are needed
    seconds = stopwatch.seconds_a_sample()
    return replace(
        speed, unbatched_denoising_seconds=seconds[DENOISING], unbatched_decoder_seconds=seconds.get(DECODER)
    )


@contextmanager
def timing(model: Timed, stopwatch: Stopwatch | None = None) -> Iterator[Stopwatch]:
    """Yield a stopwatch that times everything that the model generates inside the block. Pass a `stopwatch` to continue
    with it; by default a new one is made."""
    from pdmd.sample.stopwatch import Stopwatch

    model.stopwatch = stopwatch or Stopwatch(model.device)
    try:
        yield model.stopwatch
    finally:
        model.stopwatch = None


def speed_of(model: Timed, stopwatch: Stopwatch, batch_size: int, first_sample: str) -> Speed:
    """Return the speed of a model, from a stopwatch that has timed at least one batch."""
    from pdmd.sample.stopwatch import DECODER, DENOISING, TEXT_ENCODER, hardware

    seconds = stopwatch.seconds_a_sample()
    identity = model.identity
    return Speed(
        network_calls=model.network_calls,
        denoising_seconds=seconds[DENOISING],
        text_encoder_seconds=seconds.get(TEXT_ENCODER),
        decoder_seconds=seconds.get(DECODER),
        samples=stopwatch.samples[DENOISING],
        batch_size=batch_size,
        hardware=hardware(stopwatch.device),
        dtype=identity.get("dtype", DEFAULT_COMPUTE["dtype"]),
        measured=datetime.now(UTC).isoformat(timespec="seconds"),
        first_sample=first_sample,
        waiting_share=stopwatch.waiting_share(),
        batch_spread=stopwatch.batch_spread(),
        tuned=stopwatch.is_tuned,
    )
