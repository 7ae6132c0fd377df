"""The job that generate.py carries out: which model is to make which samples, and in which format.

    generation = Generation(suite, prompts, model, batch_size=8)
    generation.samples()               # [(prompt, seed), ...]
    generation.identity(prompt, seed)  # a hash by which a later run recognises this sample, and reuses its file
    generation.record()                # the content of generation.json, which is saved beside the samples

A model has an identity too, which is a dict with the checksum of its weights and its sampling settings.
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.io.checksums import json_sha256
from pdmd.io.files import identity_without_path, write_text
from pdmd.io.modes import autocast_dtypes
from pdmd.io.prompt_files.prompt_set import Prompt, PromptSet, first_frames_record, prompts_record
from pdmd.media import CODEC, Codec, as_fraction, codec_record
from pdmd.teachers.sources.model_files import pin_record
from pdmd.teachers.sources.model_source import FUNCTION

from ..samples.rounds import PLANNED, PLANNED_SEEDS
from ..suites import ONLY_SAMPLES, SEED_BLOCK, Suite
from .earlier import RECORD, SCHEDULE, lasting_identity, record_in

if TYPE_CHECKING:
    from pdmd.sample import Model
    from pdmd.sample.schedule import Schedule

BATCH_SIZE = 8
#: How a model's networks ran, unless its identity says otherwise.
DEFAULT_COMPUTE = {"device": "cpu", "dtype": "float32"}


@dataclass(frozen=True)
class Generation:
    """Everything that determines the samples of one model. There is a sample for each prompt and each of its seeds.

    suite          the kind of benchmark, such as motion or diversity. It fixes the seeds and the number of frames
    codec          how clips are encoded
    round_ids      with --until-decided, the ids of the prompts of all rounds so far; None if all are sampled at once
    planned_seeds  if rounds add seeds, the number that the last round would have; otherwise 0
    is_reference   whether its samples only serve to judge others, as a base's do; they are then always reused
    has_base       whether the command is known to have a base, as one that measures a single model has not
    has_user_code  whether the model is the user's module or object, whose code its identity does not cover
    is_continued   whether this command has sampled the model before, in an earlier round
    """

    suite: Suite
    prompts: PromptSet
    model: Model
    batch_size: int = BATCH_SIZE
    codec: Codec = CODEC
    round_ids: frozenset[str] | None = None
    planned_seeds: int = 0
    is_reference: bool = False
    has_base: bool = False
    has_user_code: bool = False
    is_continued: bool = False

    @property
    def abilities(self) -> Abilities:
        return Abilities(self.model)

    @property
    def may_change_unseen(self) -> bool:
        """Whether the model may be judged, and runs a user's code, which can change while its identity stays."""
        return not self.is_reference and (self.has_user_code or self.abilities.is_function)

    @property
    def outlasts_upgrades(self) -> bool:
        """Whether its samples may be reused after an upgrade of the libraries."""
        return self.is_reference or (not self.has_base and self.model.identity.get("kind") == "teacher")

    def samples(self) -> list[tuple[Prompt, int]]:
        """Return the prompt and the seed of each sample, in the order in which they are cut into batches.

        The usual order is prompt by prompt. The further seeds that --seeds adds come after all of the suite's own
        seeds, so that the batches of an earlier run with fewer seeds stay the same, and its samples can be reused.
        """
        samples = []
        for prompt in self.prompts.prompts:
            samples += [(prompt, seed) for seed in self.suite.seeds_of(prompt)]
        if not self.suite.has_chosen_seeds:
            return samples
        # The further seeds repeat the suite's own seeds, each time SEED_BLOCK higher. Sort by the number of the repeat.
        return sorted(samples, key=lambda sample: sample[1] // SEED_BLOCK)

    def is_in_round(self, prompt: Prompt) -> bool:
        return self.round_ids is None or prompt.id in self.round_ids

    def identity(self, prompt: Prompt, seed: int, model_identity: Mapping[str, Any] | None = None) -> str:
        """Return the hash of everything that determines a sample. A `model_identity` replaces the model's own."""
        model = identity_without_path(model_identity or lasting_identity(self.model.identity))
        inputs = [prompt.id, prompt.text, seed, self.suite.frames, self.batch_size, codec_record(self.codec)]
        content = [model, float(self.model.fps), *inputs]
        if prompt.first_frame:
            content.append(prompt.first_frame.sha256)
        if autocast := autocast_dtypes():  # the caller's torch.autocast also applies to the model
            content.append(autocast)
        return json_sha256(content, sort_keys=True)

    def record(self) -> dict[str, Any]:
        """Return the content of generation.json. samples/record.py explains its keys, and reads them back."""
        suite, model, abilities = self.suite, self.model, self.abilities
        computed = {key: model.identity.get(key, default) for key, default in DEFAULT_COMPUTE.items()}
        if autocast := autocast_dtypes():
            computed["autocast"] = autocast
        model_record = {"name": model.name, "domain": model.domain, **model.identity}
        model_record |= pin_record(abilities.pin)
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
        if self.planned_seeds:
            record["suite"][PLANNED_SEEDS] = self.planned_seeds
        record |= first_frames_record(self.prompts)
        if model.first_frames and abilities.crops_images:
            record["crops_images"] = True
        if abilities.states_noise_order:
            record["noise"] = abilities.model.noise_order
        if teacher := abilities.teacher:
            record["teacher"] = {key: teacher.get(key) for key in ("name", "sha256", "fine_tune", "network_calls")}
        return record


@dataclass(frozen=True)
class Abilities:
    """What a model can do or tell beyond the protocol `Model`, which asks for little more than `generate`.

    pdmd's own models have most of these members, and a user's object may have none. The model is asked anew each time,
    because some answers change while it samples.
    """

    model: Any

    @property
    def is_function(self) -> bool:
        """Whether it wraps a user's Python function."""
        return bool(self.model.identity.get("kind") == FUNCTION)

    @property
    def first_length(self) -> int:
        """The number of frames in a function's first sample; 0 before it has made one."""
        return getattr(self.model, "first_length", 0)

    @property
    def is_from_pdmd(self) -> bool:
        """Whether it is a student or a built-in teacher, so that no other library can have ignored a setting."""
        return getattr(self.model, "is_from_pdmd", False)

    @property
    def pin(self) -> str:
        """The commit of its files on the Hugging Face hub; empty if that is not known."""
        return getattr(self.model, "pin", "")

    @property
    def teacher(self) -> Mapping[str, Any] | None:
        """For a student, the identity of the teacher that it was distilled from."""
        return getattr(self.model, "distilled_from", None)

    @property
    def schedule(self) -> Schedule | None:
        """The timesteps and the guidance of its last batch; None if it does not tell them."""
        from pdmd.sample.schedule import Schedule  # imports torch

        schedule = getattr(self.model, "schedule", None)
        return schedule if isinstance(schedule, Schedule) else None

    @property
    def states_noise_order(self) -> bool:
        """Whether it has `noise_order`, the order in which a seed's random numbers fill a latent."""
        return hasattr(self.model, "noise_order")

    @property
    def crops_images(self) -> bool:
        """Whether it crops an input image to the shape of its samples. It then has a `size` too."""
        return getattr(self.model, "crops_images", False)

    @property
    def can_be_timed(self) -> bool:
        """Whether it takes a `stopwatch`, as all of pdmd's own classes do. It then has `device` and `warm_up` too."""
        return hasattr(self.model, "stopwatch")

    @property
    def is_being_timed(self) -> bool:
        return bool(getattr(self.model, "stopwatch", None))

    @property
    def can_encode_ahead(self) -> bool:
        """Whether it has `encode_ahead`, which runs the text encoder for several batches in one go."""
        return hasattr(self.model, "encode_ahead")


def write_record(out: Path, record: Mapping[str, Any]) -> None:
    write_text(out / RECORD, json.dumps(record, indent=2) + "\n")


def record_schedule(generation: Generation, out: Path, log: Callable[[str], object], reused: bool = False) -> None:
    """Add the model's Schedule to generation.json: the timesteps and the guidance of its last batch.

    For a model that is not from pdmd, the schedule is logged too. Does nothing if the model has no Schedule, as with a
    user's function. `reused` says that the batch was made only to time it, and that no sample is new.
    """
    if (schedule := generation.abilities.schedule) is not None:
        if not generation.abilities.is_from_pdmd:
            name = generation.model.name
            log(f"reused the samples of {name}, made at {schedule}" if reused else f"sampled {name} at {schedule}")
        write_record(out, {**(record_in(out) or generation.record()), SCHEDULE: schedule.stored})
