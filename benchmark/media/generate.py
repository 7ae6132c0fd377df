"""Prompts x seeds -> media/ and manifest.jsonl. A run can stop after any sample and go on later.

The folder of one model and suite:

    media/ID-SEED.mp4   a file for each sample, written under a temporary name, then renamed
    manifest-K.jsonl    while process K works: a line for each sample whose file is complete
    manifest.jsonl      all samples; written before the first is generated and after the last
    others.jsonl        samples that this run does not ask for: a run of fewer prompts does not lose the rest
    generation.json     what made them: model, settings, prompt file

Scoring reads these files and nothing else. A sample that is generated again is the same to the last bit. What
shares its batch can change its last digits, so each batch is a fixed slice of the suite's samples, and the last one is
filled up. Another batch size makes other samples: old ones are then replaced.

Under torchrun, only generation is shared out: process 0 gathers what all made, measures it and writes the result.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from inspect import signature
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from pdmd.errors import UserError
from pdmd.io.checksums import digest, json_sha256, sha256
from pdmd.io.files import PART, without_path, write_text
from pdmd.io.progress import Update, no_progress
from pdmd.media import CODEC, Codec, as_fraction, codec_record, read_video, write_png, write_video
from pdmd.teachers.interface import Pictured

from ..suites import Prompt, PromptSet, Suite, first_frames_record, prompts_record
from .manifest import Sample, is_file, line, read_manifest

if TYPE_CHECKING:
    from pdmd.sample import Model

BATCH_SIZE = 8
#: How many batches have their prompts encoded together.
ENCODED = 16
#: How a model's networks ran, unless its identity says otherwise.
COMPUTED = {"device": "cpu", "dtype": "float32"}
PARTS, OTHERS = "manifest-[0-9]*.jsonl", "others.jsonl"
PATIENCE = timedelta(days=30)  # of processes that wait: the others may have hours of clips left to make


@dataclass(frozen=True)
class Shard:
    """Process `rank` of `count`; `wait` returns once all of them have called it."""

    rank: int = 0
    count: int = 1
    wait: Callable[[], object] = lambda: None


ALONE = Shard()


def own_shard(generates: bool = True) -> Shard:
    """This process's share under torchrun; the whole without it. If nothing is generated, the first process works
    alone, also in a cluster's shell, which has the variables of a job. Raises UserError if the processes do not
    meet."""
    if os.environ.get("WORLD_SIZE", "1") == "1":
        return ALONE
    if not generates:
        return Shard(int(os.environ["RANK"])) if "LOCAL_RANK" in os.environ else ALONE  # torchrun sets it
    from pdmd.distributed import processes  # imports torch

    if processes.world_size() == 1:
        processes.meet(PATIENCE)
    return Shard(processes.rank(), processes.world_size(), processes.barrier)


@dataclass(frozen=True)
class Generation:
    """Everything that determines the samples of one model: a sample for each prompt and each of its seeds."""

    suite: Suite
    prompts: PromptSet
    model: Model
    batch_size: int = BATCH_SIZE
    codec: Codec = CODEC

    def samples(self) -> list[tuple[Prompt, int]]:
        """The prompt and the seed of each sample, in order."""
        samples = []
        for prompt in self.prompts.prompts:
            samples += [(prompt, seed) for seed in self.suite.seeds_of(prompt)]
        return samples

    def identity(self, prompt: Prompt, seed: int) -> str:
        """The hash of everything that determines a sample."""
        asked = [prompt.id, prompt.text, seed, self.suite.frames, self.batch_size, codec_record(self.codec)]
        content = [without_path(self.model.identity), float(self.model.fps), *asked]
        if prompt.first_frame:
            content.append(prompt.first_frame.sha256)
        return json_sha256(content, sort_keys=True)

    def record(self) -> dict[str, Any]:
        """The content of generation.json."""
        suite, model = self.suite, self.model
        return {
            "suite": {
                "name": suite.name,
                "version": suite.version,
                "seeds": list(suite.seeds),
                "own_noise": True,  # no two prompts share a seed
            },
            "model": {"name": model.name, "domain": model.domain, **model.identity},
            "computed": {key: model.identity.get(key, default) for key, default in COMPUTED.items()},
            "prompts": prompts_record(self.prompts),
            "media": {
                "fps": str(as_fraction(model.fps)),
                "frames": suite.frames,
                "video": codec_record(self.codec),
                "image": "PNG",
                "batch_size": self.batch_size,
            },
        } | first_frames_record(self.prompts)


def generate(
    generation: Generation,
    out: Path,
    progress: Update = no_progress,
    shard: Shard = ALONE,
) -> list[Sample]:
    """Generate the samples that `out` does not hold yet. Returns the manifest, in the order of the prompts.

    Of several processes each makes every `shard.count`-th batch; only process 0 returns all samples. `progress` is
    called with the number of samples that are there and the number that this process waits for.
    Raises UserError if the disk refuses.
    """
    model, size = generation.model, generation.batch_size
    wanted = {generation.identity(prompt, seed): (prompt, seed) for prompt, seed in generation.samples()}
    if shard.rank == 0:
        write_text(out / "generation.json", json.dumps(generation.record(), indent=2) + "\n")
        for half_written in (out / "media").glob(PART):
            half_written.unlink()
        _gather(out, wanted, lambda sample: is_file(out, sample.file) and digest(out / sample.file) == sample.sha256)
    shard.wait()
    samples = {str(sample.identity): sample for sample in read_manifest(out / "manifest.jsonl")}
    keys = [*wanted]
    batches = [keys[start : start + size] for start in range(0, len(keys), size)]
    mine = [batch for batch in batches if {*batch} - samples.keys()][shard.rank :: shard.count]
    total = len({*samples}.union(*mine))
    progress(len(samples), total)
    if shard.rank == 0 and mine:
        from pdmd.memory.sampling import outlook  # imports torch

        if text := outlook(model, size * len(mine), generation.suite.frames):
            print(text)
    to_generate = []
    for batch in mine:
        to_generate.append([wanted[key] for key in batch])
    for batch, videos in zip(mine, generate_batches(generation, to_generate), strict=True):
        for key, video in zip(batch, videos, strict=True):
            prompt, seed = wanted[key]
            if key not in samples:
                file = f"media/{prompt.id}-{seed}{'.png' if len(video) == 1 else generation.codec.suffix}"
                if len(video) == 1:
                    write_png(out / file, video[0])
                else:
                    write_video(out / file, video, model.fps, generation.codec)
                samples[key] = Sample(prompt.id, prompt.text, seed, file, sha256(out / file), key)
                _append(out / f"manifest-{shard.rank}.jsonl", line(samples[key]))
        progress(len(samples), total)
    shard.wait()
    if shard.rank == 0:
        samples = _gather(out, wanted)
        if lost := [f"{prompt.id}-{seed}" for key, (prompt, seed) in wanted.items() if key not in samples]:
            raise UserError(f"{out} lacks sample {lost[0]}: the processes do not share one folder")
    return [samples[key] for key in wanted if key in samples]


def generate_batches(generation: Generation, batches: Sequence[Sequence[tuple[Prompt, int]]]) -> Iterator[np.ndarray]:
    """The pixels of each batch of prompts and seeds, uint8 (n, frames, H, W, 3). A short batch is filled up for the
    model. A model that is being timed warms up first."""
    model: Any = generation.model
    filled = [[*batch, *[batch[-1]] * (generation.batch_size - len(batch))] for batch in batches]
    if filled and getattr(model, "stopwatch", None):
        _call(model.warm_up, generation, filled[0])
    for number, (batch, rows) in enumerate(zip(batches, filled, strict=True)):
        if number % ENCODED == 0 and hasattr(model, "encode_ahead"):  # pdmd's own models have it
            upcoming = filled[number : number + ENCODED]
            model.encode_ahead([_texts(rows) for rows in upcoming])
        videos = _call(model.generate, generation, rows)
        if videos.ndim != 5 or videos.dtype != np.uint8 or len(videos) != len(rows):
            raise ValueError(f"{model.name} returned {videos.dtype} {videos.shape} for {len(rows)} prompts")
        yield videos[: len(batch)]


def _texts(rows: Sequence[tuple[Prompt, int]]) -> list[str]:
    return [prompt.text for prompt, _ in rows]


def _call(method: Callable[..., Any], generation: Generation, rows: Sequence[tuple[Prompt, int]]) -> Any:
    """Call a method with the arguments of `Model.generate` for these prompts and seeds."""
    texts, seeds = _texts(rows), [seed for _, seed in rows]
    images = [read_video(prompt.first_frame.path).frames[0] for prompt, _ in rows if prompt.first_frame]
    if images and "images" in signature(method).parameters:
        return method(texts, seeds, generation.suite.frames, images=images)
    if images:  # a model that was written for version 0.1.0
        texts = list(map(Pictured, texts, images))
    return method(texts, seeds, generation.suite.frames)


def _gather(
    out: Path, wanted: Mapping[str, object], sound: Callable[[Sample], bool] = lambda sample: True
) -> dict[str, Sample]:
    """Join the manifest and its parts into manifest.jsonl: the sound samples with these identities, in this order.

    Other samples go to others.jsonl until they are asked for, unless one of these has their file. A killed run may
    have left any of the files, and an unfinished last line.
    """
    manifest, others, parts = out / "manifest.jsonl", out / OTHERS, sorted(out.glob(PARTS))
    files = [path for path in (others, manifest, *parts) if path.is_file()]
    rows = (sample for path in files for sample in read_manifest(path, torn_tail=True))
    known = {sample.identity: sample for sample in rows if sample.identity}
    samples = {key: known[key] for key in wanted if key in known and sound(known[key])}
    written = {sample.file for sample in samples.values()}
    rest = {sample.file: sample for key, sample in known.items() if key not in wanted and sample.file not in written}
    if rest or others.is_file():
        write_text(others, "".join(map(line, rest.values())))
    write_text(manifest, "".join(map(line, samples.values())))
    for part in parts:
        part.unlink()
    return samples


def _append(path: Path, text: str) -> None:
    try:
        with path.open("a", encoding="utf-8") as f:
            f.write(text)
            f.flush()
            os.fsync(f.fileno())
    except OSError as error:
        raise UserError(f"cannot write {path}: {error.strerror or error}") from None
