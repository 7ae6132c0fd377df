"""Step 2 of a benchmark (run.py): a model makes a file for each prompt and seed. Scoring reads only these files.

    media/ID-SEED.mp4   a file for each sample, or a .png for an image
    manifest.jsonl      which file shows which prompt and seed
    generation.json     what made them: model, settings, prompt file, and the timesteps that the network got

Generation is deterministic to the last bit. The other samples in a batch can change a sample's last digits, so each
batch is a fixed slice of the suite's samples, and the last batch is padded. Another batch size gives other samples.

A sample's "identity" is a hash of all that determines it: the model, its settings, the prompt and the seed. A sample
whose identity is in the folder's manifest is reused, so an interrupted run can resume.

Old samples are reused only as far as pdmd can tell that the model would make them again today. A base is the
exception, since its clips are the cost of a benchmark (generating/reuse.py).
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from pdmd.errors import OptionError, UserError, exit_as_error
from pdmd.io.console.progress import Update, no_progress
from pdmd.io.prompt_files.prompt_set import FirstFrame, Prompt
from pdmd.media import read_video
from pdmd.teachers import References

from .generating.earlier import FIRST_SAMPLE, delete_replaced
from .generating.generation import Generation, record_schedule
from .generating.noise import Noise
from .generating.resume import check_same_model, finish_on_all_ranks, resume
from .generating.reuse import EVERY_SAMPLE
from .generating.shard import ALONE, Shard
from .generating.writer import NewSample, SampleWriter, as_stored
from .samples.manifest import Sample, read_manifest
from .suites import DIVERSITY, Suite

#: How many batches have their prompts encoded together.
BATCHES_ENCODED_AHEAD = 16


def generate(
    generation: Generation,
    out: Path,
    progress: Update = no_progress,
    shard: Shard = ALONE,
    log: Callable[[str], object] = lambda text: None,
    is_warm: bool = False,
) -> list[Sample]:
    """Generate the samples that the folder `out` does not hold yet. Return the manifest, in the order of the prompts.

    In a distributed run, each rank (`shard`) generates a share of the batches, and only rank 0 returns all samples.

    A benchmark in rounds calls this once for each round. A model that `is_warm` needs no warm-up before it is timed.

    Raises UserError if a file cannot be written.
    """
    model: Any = generation.model
    is_function = generation.abilities.is_function
    if is_function:
        # The record of a function has the checksum of its first sample, which also shows whether it makes clips.
        call_model(model.warm_up, generation, generation.samples()[:1])
        check_length(generation, generation.abilities.first_length)

    # Find what is missing. Each key is a sample's identity.
    planned = {generation.identity(prompt, seed): (prompt, seed) for prompt, seed in generation.samples()}
    due_this_round = {key: (prompt, seed) for key, (prompt, seed) in planned.items() if generation.is_in_round(prompt)}
    if shard.rank == 0:  # it prepares the folder while the other ranks wait
        resume(generation, out, planned, partial(_still_makes, generation, out, planned, progress, log))
    shard.wait()
    if shard.rank > 0:
        check_same_model(generation, out, shard.rank)
    if is_function and not generation.is_continued:
        _check_same_function(generation, shard)
    existing = {str(sample.identity): sample for sample in read_manifest(out / "manifest.jsonl")}
    missing = due_this_round.keys() - existing.keys()
    batches = shard.own_batches(list(planned), missing, generation.batch_size)

    # Make it, and save it.
    done = len(due_this_round.keys() & existing.keys())
    total = done + sum(len(missing.intersection(batch)) for batch in batches)
    progress(done, total)
    if shard.rank == 0 and batches:
        from pdmd.train.memory.sampling import outlook  # imports torch

        if how_long_it_takes := outlook(model, generation.batch_size * len(batches), generation.suite.frames):
            print(how_long_it_takes)
    inputs = []
    for batch in batches:
        inputs.append([planned[key] for key in batch])
    with SampleWriter(generation, out, shard.rank) as writer:
        outputs = generate_batches(generation, inputs, is_warm, without_copy=is_function)
        for batch, videos in zip(batches, outputs, strict=True):
            if shard.rank == 0 and batch is batches[0]:
                record_schedule(generation, out, log)  # the timesteps are only known once a batch has been sampled
            new_samples = []
            for key, video in zip(batch, videos, strict=True):
                if key not in existing:  # a batch is made whole, even if only some of its samples are missing
                    new_samples.append(NewSample(key, *planned[key], video))
            writer.save(new_samples)
            done += len(missing.intersection(batch))
            progress(done, total)
    samples = finish_on_all_ranks(out, due_this_round, shard, existing | writer.saved)
    if shard.rank == 0:
        delete_replaced(out, samples.values())
    return [samples[key] for key in due_this_round if key in samples]


def _still_makes(
    generation: Generation,
    out: Path,
    planned: Mapping[str, tuple[Prompt, int]],
    progress: Update,
    log: Callable[[str], object],
    saved: Mapping[str, Sample],
    count: int,
) -> bool:
    """Make `count` of the `saved` samples again, and return whether they are the same, but for the model's noise."""
    batches = _batches_to_check(list(planned), saved, generation.batch_size, count)
    if not batches:  # if no sample can be checked, none is kept
        return False
    log(f"{generation.model.name}: checking that it still makes the samples in {out}")
    noise = Noise()
    for done, batch in enumerate(batches, 1):
        places = [place for place, key in enumerate(batch) if key in saved]
        old = np.stack([read_video(out / saved[batch[place]].file).frames for place in places])
        remake = partial(_remake, generation, [planned[key] for key in batch], places)
        if not noise.explains(old, remake, partial(as_stored, generation)):
            return False
        progress(done, len(batches))
    return True


def _batches_to_check(keys: Sequence[str], saved: Mapping[str, Sample], size: int, count: int) -> list[Sequence[str]]:
    """Return batches with `count` of the `saved` samples. The `keys` are the identities of all planned samples, in
    their order. Unless all samples are to be checked, one of each prompt is enough."""
    starts: dict[str, int] = {}
    for place, key in enumerate(keys):
        if key in saved:
            starts.setdefault(saved[key].id if count < EVERY_SAMPLE else key, place - place % size)
    batches = [keys[start : start + size] for start in sorted(set(starts.values()))]
    batches[1:] = sorted(batches[1:], key=lambda batch: batch[0])  # an identity is a hash, so this shuffles them
    return batches[: math.ceil(count / size)]


def _remake(generation: Generation, batch: Sequence[tuple[Prompt, int]], places: Sequence[int] = (0,)) -> np.ndarray:
    """Make a batch, and return the samples at these places in it."""
    return next(generate_batches(generation, [batch]))[list(places)]


def _check_same_function(generation: Generation, shard: Shard) -> None:
    """Raise UserError unless this rank's function makes the same first sample as that of rank 0, but for its noise. All
    ranks must call this."""
    if len(set(shard.gather(generation.model.identity[FIRST_SAMPLE]))) == 1:
        return
    remake = partial(_remake, generation, generation.samples()[:1])
    of_rank_0 = shard.gather(remake() if shard.rank == 0 else None)[0]
    if shard.rank > 0 and not Noise().explains(of_rank_0, remake):
        raise UserError(
            f"rank {shard.rank} has another {generation.model.name} than rank 0: its first sample differs; give all "
            "processes the same files, and the same versions of libraries"
        )


def generate_batches(
    generation: Generation,
    batches: Sequence[Sequence[tuple[Prompt, int]]],
    is_warm: bool = False,
    without_copy: bool = False,
) -> Iterator[np.ndarray]:
    """Yield the pixels of each batch of prompts and seeds, as uint8 (n, frames, H, W, 3).

    A short batch is padded for the model. A model that is being timed warms up first, unless it `is_warm`. With
    `without_copy`, the pixels from a user's function are valid only until the next batch.
    """
    model: Any = generation.model
    method = model.generate_without_copy if without_copy else model.generate
    padded = []
    for batch in batches:
        padding = [batch[-1]] * (generation.batch_size - len(batch))
        padded.append([*batch, *padding])
    if padded and not is_warm and generation.abilities.is_being_timed:
        call_model(model.warm_up, generation, padded[0])
    for number, (batch, full_batch) in enumerate(zip(batches, padded, strict=True)):
        if number % BATCHES_ENCODED_AHEAD == 0 and generation.abilities.can_encode_ahead:
            upcoming_texts = []
            for upcoming in padded[number : number + BATCHES_ENCODED_AHEAD]:
                upcoming_texts.append([prompt.text for prompt, _ in upcoming])
            model.encode_ahead(upcoming_texts)
        videos = call_model(method, generation, full_batch)
        if videos.ndim != 5 or videos.dtype != np.uint8 or len(videos) != len(full_batch):
            raise ValueError(f"{model.name} returned {videos.dtype} {videos.shape} for {len(full_batch)} prompts")
        check_length(generation, videos.shape[1])
        yield videos[: len(batch)]


def call_model(method: Callable[..., Any], generation: Generation, rows: Sequence[tuple[Prompt, int]]) -> Any:
    """Call a model's `method` for these prompts and seeds, and return its result. The method takes the arguments of
    `Model.generate`, as `warm_up` does too."""
    texts = [prompt.text for prompt, _ in rows]
    seeds = [seed for _, seed in rows]
    images = [_read_images(prompt.first_frame) for prompt, _ in rows if prompt.first_frame]
    with exit_as_error(generation.model.name):
        if not images:
            return method(texts, seeds, generation.suite.frames)
        return method(texts, seeds, generation.suite.frames, images=images)


def _read_images(files: FirstFrame) -> References:
    """Return a prompt's first frame, uint8 (H, W, 3), or a tuple of images if an edit has several references."""
    images = [read_video(path).frames[0] for path in (files.path, *files.further)]
    return tuple(images) if files.further else images[0]


def check_length(generation: Generation, frames: int) -> None:
    """Raise UserError if the suite needs clips, but the model has made a sample whose number of `frames` is 1.

    This check concerns only a model that does not state its length. Other models are checked before they are sampled.
    """
    model, suite = generation.model, generation.suite
    suite_needs_clips = suite.frames is None
    if suite_needs_clips and frames == 1 and model.frames == 0:
        raise OptionError(needs_clips_message(model.name, suite))


def needs_clips_message(model_name: str, suite: Suite) -> str:
    advice = "leave out --clips" if suite.name == DIVERSITY.name else f"use --suite {DIVERSITY.name}"
    return f"model {model_name} makes single images, but suite {suite.name} needs clips; {advice}"
