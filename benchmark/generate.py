"""Step 2 of a benchmark, generate: a model makes a file for each prompt and seed. Scoring reads only these files.

    media/ID-SEED.mp4   a file for each sample, written under a temporary name, then renamed
    manifest.jsonl      which file shows which prompt and seed
    generation.json     what made them: model, settings, prompt file, and the timesteps that the network got

Generation is deterministic to the last bit. The other samples in a batch can change a sample's last digits, so each
batch is a fixed slice of the suite's samples, and the last batch is padded. Another batch size gives other samples.

A sample's identity is the hash of all that determines it (generating/generation.py). Samples that the folder already
holds are reused, so a run can resume after any of them (generating/resume.py). A GPU does not wait while its
samples are encoded (generating/writer.py).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np

from pdmd.io.progress import Update, no_progress
from pdmd.prompt_files.prompt_set import Prompt
from pdmd.teachers.sources.model_source import FUNCTION

from .generating.calls import call_model, check_length, print_outlook, texts_of
from .generating.earlier import FILES, set_aside
from .generating.generation import Generation, record_schedule
from .generating.resume import finish_on_all_ranks, look_alike, merge_manifests, resume_on_all_ranks
from .generating.shard import ALONE, Shard
from .generating.writer import NewSample, SampleWriter, save_sample
from .samples.manifest import Sample

#: How many batches have their prompts encoded together.
BATCHES_ENCODED_AHEAD = 16
#: How many of a function's old samples are made again, to check that it still gives the same pictures.
REDRAWN_SAMPLES = 3


def generate(
    generation: Generation,
    out: Path,
    progress: Update = no_progress,
    shard: Shard = ALONE,
    log: Callable[[str], object] = lambda text: None,
    continues: bool = False,
    is_warm: bool = False,
) -> list[Sample]:
    """Generate the samples that the folder `out` does not hold yet. Return the manifest, in the order of the prompts.

    In a distributed run, each rank (`shard`) generates a share of the batches, and only rank 0 returns all samples.

    `continues` says that this process has run an earlier round of --until-decided. A model that `is_warm` needs no
    warm-up before it is timed.

    A model may be a user's Python function. Its old samples are checked before they are reused, unless this call
    `continues`. Raises UserError if a file cannot be written.
    """
    model: Any = generation.model
    is_function = model.identity.get("kind") == FUNCTION
    if is_function:
        # pdmd recognises a function partly by the first sample that it returns. So that sample has to be made before
        # the samples' identities are computed. It also shows whether the function makes clips or images.
        call_model(model.warm_up, generation, generation.samples()[:1])
        check_length(generation, getattr(model, "first_length", 0))

    # Find what is missing. Each key is a sample's identity.
    planned = {generation.identity(prompt, seed): (prompt, seed) for prompt, seed in generation.samples()}
    due_this_round = {key: (prompt, seed) for key, (prompt, seed) in planned.items() if generation.is_in_round(prompt)}
    check_old = partial(check_old_samples, generation, out, planned, log) if is_function and not continues else None
    existing = resume_on_all_ranks(generation, out, planned, shard, check_old)
    missing = due_this_round.keys() - existing.keys()
    batches = shard.own_batches(list(planned), missing, generation.batch_size)

    # Make it, and save it.
    done = len(due_this_round.keys() & existing.keys())
    total = done + sum(len(missing.intersection(batch)) for batch in batches)
    progress(done, total)
    if shard.rank == 0 and batches:
        print_outlook(generation, generation.batch_size * len(batches))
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
    return [samples[key] for key in due_this_round if key in samples]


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
    if padded and not is_warm and getattr(model, "stopwatch", None):  # only a model that is timed has a stopwatch
        call_model(model.warm_up, generation, padded[0])
    for number, (batch, full_batch) in enumerate(zip(batches, padded, strict=True)):
        if number % BATCHES_ENCODED_AHEAD == 0 and hasattr(model, "encode_ahead"):  # pdmd's own models have it
            upcoming = padded[number : number + BATCHES_ENCODED_AHEAD]
            model.encode_ahead([texts_of(upcoming_batch) for upcoming_batch in upcoming])
        videos = call_model(method, generation, full_batch)
        if videos.ndim != 5 or videos.dtype != np.uint8 or len(videos) != len(full_batch):
            raise ValueError(f"{model.name} returned {videos.dtype} {videos.shape} for {len(full_batch)} prompts")
        check_length(generation, videos.shape[1])
        yield videos[: len(batch)]


def check_old_samples(
    generation: Generation,
    out: Path,
    planned: Mapping[str, tuple[Prompt, int]],
    log: Callable[[str], object],
    old: Mapping[str, Sample],
) -> None:
    """Check that a user's function still makes its `old` samples, by making the first few of them again.

    The function may call an inference engine, which can change although the function's file does not. If the new
    samples differ, all old samples are moved out of the way, and the new ones are saved.

    One sample is not enough. For example, an engine may have gained a cache that wrongly carries over from one call to
    the next, and its first sample would still be right. The calls keep their old order, as a function may have state.
    """
    name = generation.model.name
    keys = list(old)[:REDRAWN_SAMPLES]
    batches = generate_batches(replace(generation, batch_size=1), [[planned[key]] for key in keys])
    redrawn = [NewSample(key, *planned[key], batch[0]) for key, batch in zip(keys, batches, strict=True)]
    with TemporaryDirectory() as folder:  # so that old and new have the same loss from compression
        new_files = {new.identity: Path(folder, save_sample(generation, Path(folder), new).file) for new in redrawn}
        is_unchanged = all(look_alike(new_files[key], out / old[key].file) for key in keys)
    if is_unchanged:
        log(
            f"{name}: reusing {len(old)} samples of an earlier run, since its code is the same and the first "
            f"{len(keys)} look the same; pdmd can miss new weights or kernels, so after such a change give a new --out"
        )
        return
    set_aside(out, FILES, "samples", f"samples that {name} no longer makes, although its file is the same")
    for new in redrawn:
        save_sample(generation, out, new)
    merge_manifests(out, planned)
