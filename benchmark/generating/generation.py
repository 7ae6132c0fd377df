"""Describes everything that determines a model's samples: the suite, the prompts, the model and the file format."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.io.checksums import json_sha256
from pdmd.io.files import identity_without_path, write_text
from pdmd.io.modes import autocast_dtypes
from pdmd.media import CODEC, Codec, as_fraction, codec_record
from pdmd.prompt_files.prompt_set import Prompt, PromptSet, first_frames_record, prompts_record
from pdmd.teachers.sources.model_files import pin_record

from ..samples.rounds import PLANNED
from ..suites import ONLY_SAMPLES, SEED_BLOCK, Suite
from .earlier import RECORD, SCHEDULE

if TYPE_CHECKING:
    from pdmd.sample import Model

BATCH_SIZE = 8
#: How a model's networks ran, unless its identity says otherwise.
DEFAULT_COMPUTE = {"device": "cpu", "dtype": "float32"}


@dataclass(frozen=True)
class Generation:
    """Everything that determines the samples of one model. There is a sample for each prompt and each of its seeds.

    With --until-decided, a benchmark samples its prompts in several rounds. `round_ids` then has the ids of the prompts
    of all rounds so far. It is None if all prompts are sampled at once.
    """

    suite: Suite
    prompts: PromptSet
    model: Model
    batch_size: int = BATCH_SIZE
    codec: Codec = CODEC
    round_ids: frozenset[str] | None = None

    def samples(self) -> list[tuple[Prompt, int]]:
        """Return the prompt and the seed of each sample, in the order in which they are cut into batches.

        The usual order is prompt by prompt. The further seeds that --seeds adds come after all of the suite's own
        seeds, so that the batches of an earlier run with fewer seeds stay the same.
        """
        samples = []
        for prompt in self.prompts.prompts:
            samples += [(prompt, seed) for seed in self.suite.seeds_of(prompt)]
        has_chosen_seed_count = bool(self.suite.seed_stride)  # --seeds sets the stride, through `Suite.with_seeds`
        if not has_chosen_seed_count:
            return samples
        # The further seeds repeat the suite's own seeds, each time SEED_BLOCK higher. Sort by the number of the repeat.
        return sorted(samples, key=lambda sample: sample[1] // SEED_BLOCK)

    def is_in_round(self, prompt: Prompt) -> bool:
        return self.round_ids is None or prompt.id in self.round_ids

    def identity(self, prompt: Prompt, seed: int, earlier: Mapping[str, Any] | None = None) -> str:
        """Return the hash of everything that determines a sample.

        To get the hash that an earlier version of pdmd gave the sample, pass that version's identity of the model as
        `earlier`.
        """
        model = identity_without_path(earlier or self.model.identity)
        inputs = [prompt.id, prompt.text, seed, self.suite.frames, self.batch_size, codec_record(self.codec)]
        content = [model, float(self.model.fps), *inputs]
        if prompt.first_frame:
            content.append(prompt.first_frame.sha256)
        if autocast := autocast_dtypes():  # the caller's torch.autocast also applies to the model
            content.append(autocast)
        return json_sha256(content, sort_keys=True)

    def record(self) -> dict[str, Any]:
        """Return the content of generation.json."""
        suite, model = self.suite, self.model
        computed = {key: model.identity.get(key, default) for key, default in DEFAULT_COMPUTE.items()}
        if autocast := autocast_dtypes():
            computed["autocast"] = autocast
        model_record = {"name": model.name, "domain": model.domain, **model.identity}
        model_record |= pin_record(getattr(model, "pin", ""))  # its commit on the hub
        record: dict[str, Any] = {
            "suite": {
                "name": suite.name,
                "version": suite.version,
                "seeds": list(suite.seeds),
                "own_noise": not suite.shares_seeds,
            },
            "model": model_record,
            "computed": computed,
            "prompts": prompts_record(self.prompts),
            "media": {
                "fps": str(as_fraction(model.fps)),
                "frames": suite.frames,
                "video": codec_record(self.codec),
                "image": "PNG",
                "batch_size": self.batch_size,
            },
        }
        if suite.only_samples:
            record[ONLY_SAMPLES] = True
        if self.round_ids is not None:
            record["prompts"] |= {"n": len(self.round_ids), PLANNED: len(self.prompts.prompts)}
        return record | first_frames_record(self.prompts) | _noise_and_teacher(model)


def _noise_and_teacher(model: Any) -> dict[str, Any]:
    """Return the record's entries on how a model draws its noise, and on a student's teacher. Comparisons need them. An
    entry is left out if the model does not state it."""
    record = {"noise": model.noise_order} if hasattr(model, "noise_order") else {}
    if teacher := getattr(model, "distilled_from", None):
        record["teacher"] = {key: teacher.get(key) for key in ("name", "sha256", "fine_tune", "network_calls")}
    return record


def write_record(out: Path, record: Mapping[str, Any]) -> None:
    write_text(out / RECORD, json.dumps(record, indent=2) + "\n")


def record_schedule(generation: Generation, out: Path, log: Callable[[str], object], reused: bool = False) -> None:
    """Add the model's Schedule to generation.json: the timesteps and the guidance of its last batch.

    For a model that is not from pdmd, the schedule is logged too. Does nothing if the model has no Schedule, as with a
    user's function. `reused` says that the batch was made only to time it, and that no sample is new.
    """
    from pdmd.sample.schedule import Schedule  # imports torch

    schedule = getattr(generation.model, "schedule", None)
    if isinstance(schedule, Schedule):
        if not getattr(generation.model, "is_from_pdmd", False):
            name = generation.model.name
            log(f"reused the samples of {name}, made at {schedule}" if reused else f"sampled {name} at {schedule}")
        write_record(out, generation.record() | {SCHEDULE: asdict(schedule)})
