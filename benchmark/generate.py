"""Step 2 of a benchmark (run.py): a model makes a file for each prompt and seed. Scoring reads only these files.

    media/ID-SEED.mp4   a file for each sample, or a .png for an image
    manifest.jsonl      which file shows which prompt and seed
    generation.json     what made them: model, settings, prompt file, and the timesteps that the network got

Generation is deterministic to the last bit. The other samples in a batch can change a sample's last digits, so each
batch is a fixed slice of the suite's samples, and the last batch is padded. Another batch size gives other samples.

A sample's "identity" is a hash of all that determines it: the model, its settings, the prompt and the seed. A sample
whose identity is in the folder's manifest is reused, so an interrupted run loses nothing.

The model is usually a teacher, a student or a diffusers pipeline. It may also be a user's Python function, whose
weights pdmd cannot see. Such a function needs extra care before its old samples are reused.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np

from pdmd.errors import OptionError
from pdmd.io.console.progress import Update, no_progress
from pdmd.io.prompt_files.prompt_set import FirstFrame, Prompt
from pdmd.media import read_video
from pdmd.teachers import References

from .generating.earlier import FILES, set_aside
from .generating.generation import Generation, record_schedule
from .generating.resume import check_same_model, finish_on_all_ranks, merge_manifests, resume
from .generating.shard import ALONE, Shard
from .generating.writer import NewSample, SampleWriter, save_sample
from .samples.manifest import Sample, read_manifest
from .suites import DIVERSITY, Suite

#: How many batches have their prompts encoded together.
BATCHES_ENCODED_AHEAD = 16
#: To check that a function still gives the same pictures, its first old samples are made again. Of the later samples,
#: up to as many are made again, or one in REDRAW_ONE_IN if that is more.
REDRAWN_SAMPLES, REDRAW_ONE_IN = 3, 20
#: The mean difference in grey levels that still counts as the same, because another kernel rounds differently.
MAX_REDRAW_DIFFERENCE = 4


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

    With --until-decided, this is called once for each round of further prompts, and `continues` is true from the
    second round on. A model that `is_warm` needs no warm-up before it is timed.

    Raises UserError if a file cannot be written.
    """
    model: Any = generation.model
    is_function = generation.abilities.is_function
    if is_function:
        # pdmd recognises a function partly by the first sample that it returns. So that sample has to be made before
        # the samples' identities are computed. It also shows whether the function makes clips or images.
        call_model(model.warm_up, generation, generation.samples()[:1])
        check_length(generation, generation.abilities.first_length)

    # Find what is missing. Each key is a sample's identity.
    planned = {generation.identity(prompt, seed): (prompt, seed) for prompt, seed in generation.samples()}
    due_this_round = {key: (prompt, seed) for key, (prompt, seed) in planned.items() if generation.is_in_round(prompt)}
    if shard.rank == 0:  # it prepares the folder while the other ranks wait
        old = resume(generation, out, planned)
        if old and is_function and not continues:
            _check_old_samples(generation, out, planned, log, old)
    shard.wait()
    if shard.rank > 0:
        check_same_model(generation, out, shard.rank)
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
    return [samples[key] for key in due_this_round if key in samples]


def generate_batches(
    generation: Generation,
    batches: Sequence[Sequence[tuple[Prompt, int]]],
    is_warm: bool = False,
    without_copy: bool = False,
    may_tune: bool = True,
) -> Iterator[np.ndarray]:
    """Yield the pixels of each batch of prompts and seeds, as uint8 (n, frames, H, W, 3).

    A short batch is padded for the model. A model that is being timed warms up first, unless it `is_warm`. With
    `without_copy`, the pixels from a user's function are valid only until the next batch. A long job on a GPU tunes the
    model, unless `may_tune` is off.
    """
    padded = []
    for batch in batches:
        padding = [batch[-1]] * (generation.batch_size - len(batch))
        padded.append([*batch, *padding])
    if not padded:
        return
    with _tuned_if_long(generation, padded[0]) if may_tune else nullcontext():
        for batch, videos in zip(batches, _sample_batches(generation, padded, is_warm, without_copy), strict=True):
            yield videos[: len(batch)]


def _tuned_if_long(generation: Generation, first_batch: Sequence[tuple[Prompt, int]]) -> AbstractContextManager[None]:
    """Return a context in which the model is tuned, if its job is long enough to repay the compiler.

    The job counts all prompts and seeds, even those that exist already or belong to another round. So a resumed
    benchmark runs the same kernels as before, and makes the same samples.
    """
    from pdmd.sample.tuning import tuned  # imports torch
    from pdmd.train.memory.sampling import is_worth_tuning

    model: Any = generation.model
    seeds = generation.planned_seeds or len(generation.suite.seeds)
    if not is_worth_tuning(model, seeds * len(generation.prompts.prompts), generation.suite.frames):
        return nullcontext()
    return tuned(model, partial(call_model, model.warm_up, generation, first_batch))


def _sample_batches(
    generation: Generation, padded: Sequence[Sequence[tuple[Prompt, int]]], is_warm: bool, without_copy: bool
) -> Iterator[np.ndarray]:
    """Yield the pixels of each batch. All batches have the generation's batch size."""
    model: Any = generation.model
    method = model.generate_without_copy if without_copy else model.generate
    if not is_warm and generation.abilities.is_being_timed:
        call_model(model.warm_up, generation, padded[0])
    for number, batch in enumerate(padded):
        if number % BATCHES_ENCODED_AHEAD == 0 and generation.abilities.can_encode_ahead:
            upcoming_texts = []
            for upcoming in padded[number : number + BATCHES_ENCODED_AHEAD]:
                upcoming_texts.append([prompt.text for prompt, _ in upcoming])
            model.encode_ahead(upcoming_texts)
        videos = call_model(method, generation, batch)
        if videos.ndim != 5 or videos.dtype != np.uint8 or len(videos) != len(batch):
            raise ValueError(f"{model.name} returned {videos.dtype} {videos.shape} for {len(batch)} prompts")
        check_length(generation, videos.shape[1])
        yield videos


def call_model(method: Callable[..., Any], generation: Generation, rows: Sequence[tuple[Prompt, int]]) -> Any:
    """Call a model's `method` for these prompts and seeds, and return its result. The method takes the arguments of
    `Model.generate`, as `warm_up` does too."""
    texts = [prompt.text for prompt, _ in rows]
    seeds = [seed for _, seed in rows]
    images = [_read_images(prompt.first_frame) for prompt, _ in rows if prompt.first_frame]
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


def _check_old_samples(
    generation: Generation,
    out: Path,
    planned: Mapping[str, tuple[Prompt, int]],
    log: Callable[[str], object],
    old: Mapping[str, Sample],
) -> None:
    """Check that a user's function still makes its `old` samples, by making some of them again.

    The function may load other weights or call another engine, although its file is the same. If a sample differs, all
    old samples are moved out of the way.

    The first samples are made in their old order, because a cache may wrongly carry over from one call to the next.
    The others come from all over the list, because new weights may change only the prompts of one topic.
    """
    name = generation.model.name
    keys = list(old)
    first_keys, later_keys = keys[:REDRAWN_SAMPLES], keys[REDRAWN_SAMPLES:]
    step = min(REDRAW_ONE_IN, 1 + len(later_keys) // REDRAWN_SAMPLES)
    checked = first_keys + later_keys[::-step][::-1]  # counted from the end, so that the last sample is among them

    batches = generate_batches(replace(generation, batch_size=1), [[planned[key]] for key in checked])
    for key, batch in zip(checked, batches, strict=True):
        with TemporaryDirectory() as folder:  # so that old and new have the same loss from compression
            new = save_sample(generation, Path(folder), NewSample(key, *planned[key], batch[0]))
            is_unchanged = _look_alike(Path(folder, new.file), out / old[key].file)
        if not is_unchanged:
            set_aside(out, FILES, "samples", f"samples that {name} no longer makes, although its file is the same")
            merge_manifests(out, planned)
            return
    log(
        f"{name}: reusing {len(old)} samples of an earlier run, since its code is the same and {len(checked)} of them "
        "were made again and look the same"
    )


def _look_alike(file: Path, other: Path) -> bool:
    """Return whether two files have the same shape, and nearly the same pixels on average."""
    first, second = read_video(file).frames, read_video(other).frames
    if first.shape != second.shape:
        return False
    difference = np.maximum(first, second) - np.minimum(first, second)  # uint8 has no negative values
    return bool(difference.mean() <= MAX_REDRAW_DIFFERENCE)
