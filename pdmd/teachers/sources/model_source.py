"""Defines `ModelSource`, which says what a model's name stands for, and where its files are. find.py makes it.

    source = find_model("Wan-AI/Wan2.1-T2V-1.3B-Diffusers")  # reads only small files, such as model_index.json
    source.downloaded().folder                                # now the weights are on the disk too

A source also carries the settings that are stated for the model, by its pdmd.json files and by the user's options.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from pdmd.errors import UserError
from pdmd.flow_model import FlowModel
from pdmd.io.checksums import SUMS, check_student, listed_in
from pdmd.io.files import refuse_pointers
from pdmd.io.network import hub
from pdmd.io.network.hub import INDEX
from pdmd.teachers.interface import MODULE, PIPELINE, UNCONDITIONAL
from pdmd.teachers.sources import single_file, ti2v
from pdmd.teachers.sources.folder_checks import check_weights
from pdmd.teachers.sources.kinds import TAKES_IMAGE, is_variance_preserving, length_argument, pipeline_class
from pdmd.teachers.sources.lora_files import check_lora
from pdmd.teachers.sources.model_files import OWN_SETTINGS, StudentFile, checked_settings, recorded_overrides
from pdmd.teachers.sources.pipeline_folder import PipelineFolder, read_table
from pdmd.teachers.sources.public_students import needs_few_steps
from pdmd.teachers.sources.published import HUB_IDS, PUBLISHED, Blueprint
from pdmd.teachers.sources.recorded_loras import RecordedLoras
from pdmd.teachers.sources.run_layout import run_of_checkpoint
from pdmd.teachers.sources.sampling import LEVELS, Origin, SamplingSettings, stated_by

#: The kind of a model that is a function in a Python file.
FUNCTION = "function"
#: The settings that say how large a sample is.
SIZE_KEYS = ("height", "width", "frames", "fps")
#: For each setting, the arguments in `call` that state it too.
IN_CALL = {"steps": ("num_inference_steps", *LEVELS), "guidance": ("guidance_scale", "true_cfg_scale")}
SCHEDULER_CONFIG = "scheduler/scheduler_config.json"
#: The configuration files of a Blueprint, in the order of its fields.
BLUEPRINT_FILES = ("transformer/config.json", "vae/config.json", SCHEDULER_CONFIG, "text_encoder/config.json")


@dataclass(frozen=True)
class ModelSource:
    """What a model's name stands for, with the settings that are stated for the model.

    Everything here comes from small files. `downloaded` fetches the weights, and a `ModelSpec` decides how the model
    is loaded.

    name           the name as the user gave it
    spec           a name that finds the model from any working directory, such as an absolute path
    kind           MIXTURE (the built-in Gaussian mixture), UNCONDITIONAL (a U-Net without prompts), PIPELINE, MODULE,
                   or FUNCTION (the user's function that makes samples)
    files          the model's folder, and the files that are loaded from it
    snapshot       its commit on the hub; None for a local model
    settings       those in the pdmd.json of the model's own folder, as far as training follows them
    teacher_settings
                   the settings that replace the model's own, in training as well as in sampling
    sampling       the settings that only sampling follows: those of the pdmd.json files, with the user's options on top

    The remaining fields are set only for some models:

    student        for a student: the content of its student.json
    moved_teacher  for a student: the teacher that the user has named with --teacher. It replaces the recorded teacher
                   if it has the recorded checksum
    checkpoint     for the student in a training checkpoint: that checkpoint. The `files` are then temporary
    teacher_of     for a student's teacher: that student. The teacher must agree with what the student has recorded
    recorded_loras for the teacher of a run or a student: how its LoRA files were merged in training
    recorded_guidance
                   for the teacher of a run: its CFG scale in training, if the run's settings would give another
    find_base      for a LoRA student: returns its `base`, which is looked up once, and only if it is needed
    alias_of       for an alias: the model that its pdmd.json names as `base`. An alias always counts as a teacher
    planned        for a dry run of a published model, which has no files: the model's architecture
    lora_in_folder a trainer's LoRA at the top of a pipeline's folder, unless the pipeline is meant without it
    module         for the kind MODULE: the FlowModel. A student has its teacher's FlowModel here
    """

    name: str
    spec: str
    kind: str
    files: PipelineFolder
    student: StudentFile | None = None
    settings: Mapping[str, Any] = field(default_factory=dict)
    snapshot: hub.Snapshot | None = None
    alias_of: ModelSource | None = None
    planned: Blueprint | None = None
    find_base: Callable[[], ModelSource] | None = field(default=None, compare=False, repr=False)
    teacher_settings: Mapping[str, Any] = field(default_factory=dict)
    sampling: SamplingSettings = field(default_factory=SamplingSettings)
    teacher_of: ModelSource | None = None
    checkpoint: Path | None = None
    module: FlowModel | None = None
    lora_in_folder: Path | None = None
    moved_teacher: MovedTeacher | None = None
    recorded_loras: RecordedLoras | None = None
    recorded_guidance: float | None = None

    @property
    def short_name(self) -> str:
        """The model's name in tables and for folders of results. A checkpoint is called RUN-step-N."""
        if self.checkpoint:
            return f"{run_of_checkpoint(self.checkpoint).resolve().name}-{self.checkpoint.stem}"
        return Path(self.name).name

    @property
    def folder(self) -> Path:
        return self.files.path

    @property
    def pin(self) -> str:
        """For a model on the hub, owner/name@commit; otherwise empty."""
        return self.snapshot.pin if self.snapshot else ""

    @property
    def takes_prompts(self) -> bool:
        return self.kind in (PIPELINE, FUNCTION)

    @property
    def without_alias(self) -> ModelSource:
        """The model that has the files: the base of an alias, or else this model itself."""
        return self.alias_of or self

    @property
    def is_sampled_as_student(self) -> bool:
        """Whether it is a student with fixed steps. A student that serves as the teacher of another student is not."""
        return bool(self.student and not self.teacher_of)

    @property
    def base(self) -> ModelSource:
        """The model that a LoRA student was trained on, at the same commit. Raises UserError if it is gone."""
        assert self.find_base
        return self.find_base()

    def may_have_weights(self, sha256: object) -> bool:
        """Return whether a pipeline's weights have this checksum.

        Returns True for weights that are not downloaded yet. They are checked later, if they are ever loaded.
        """
        model = self.without_alias
        return model.needs_download or model.downloaded().files.has_sha256(sha256)

    @cached_property
    def pipeline(self) -> ModelSource:
        """The model whose folder holds the networks, with all settings that apply merged into its `settings`.

        That is usually this model itself. For an alias or a LoRA student, it is the base.
        """
        if self.alias_of:
            model, overrides = self.alias_of.pipeline, self.teacher_settings
        elif self.student and self.student.lora:
            model, overrides = self.base.pipeline, recorded_overrides(self.student)
        elif self.teacher_settings:
            model, overrides = self, self.teacher_settings
        else:
            return self
        return replace(model, settings={**model.settings, **overrides})

    @property
    def makes_only_images(self) -> bool:
        """Whether its pipeline makes images from prompts, and cannot make clips."""
        name = self.files.class_name
        for model in PUBLISHED.values():
            if model.blueprint.pipeline == name:
                return model.settings.frames == 1
        if not name or not self.takes_prompts:
            return False
        diffusers_class = pipeline_class(name)
        return diffusers_class is not None and length_argument(diffusers_class) is None

    @property
    def scheduler_config(self) -> dict[str, Any]:
        return self.planned.scheduler if self.planned else self.files.config(SCHEDULER_CONFIG)

    @property
    def predicts_noise(self) -> bool:
        """Whether its pipeline is a variance-preserving model, such as Stable Diffusion, and not a flow."""
        if self.folder.is_file():  # a checkpoint in a single file is always Stable Diffusion
            return True
        _, scheduler = self.files.parts.get("scheduler", ("", ""))
        return is_variance_preserving(scheduler, self.scheduler_config)

    @property
    def is_distilled(self) -> bool:
        """Whether it needs few steps already: it is a student of pdmd, or its name or model_index.json says so."""
        model = self.without_alias
        return bool(model.student or self.ignores_guidance) or needs_few_steps(model.name)

    @property
    def ignores_guidance(self) -> bool:
        """Whether its model_index.json turns CFG off in its pipeline, as that of FLUX.2-klein does."""
        return bool(self.files.index.get("is_distilled"))

    @cached_property
    def blueprint(self) -> Blueprint:
        """The architecture of a pipeline with one transformer and one text encoder. Raises UserError for any other."""
        if self.planned:
            return self.planned
        files = self.files
        for part in "text_encoder", "transformer", "vae":
            if part not in files.parts:
                raise UserError(f"{self.name} has no {part} in its {INDEX}")
        transformer, vae, scheduler, encoder = (read_table(files.path / name) for name in BLUEPRINT_FILES)
        for part, config in ("transformer", transformer), ("vae", vae), ("text_encoder", encoder):
            config["_class_name"] = files.parts[part][1]  # as in diffusers, whatever class the configuration names
        return Blueprint(files.class_name, files.options, transformer, vae, scheduler, encoder)

    @property
    def published(self) -> str | None:
        """The key in PUBLISHED of the model with the same architecture; None if there is no such model.

        That entry has the makers' default settings. A fine-tune or a copy of a published model gets the same key.
        """
        for name, model in PUBLISHED.items():
            if model.blueprint.pipeline == self.files.class_name and self.blueprint.same_model(model.blueprint):
                return name
        return None

    @property
    def outline(self) -> Outline | None:
        """What the model generates; None if that is known only once the model is loaded."""
        name = self.short_name
        if self.kind == MODULE:
            return None
        if not self.takes_prompts:
            return Outline(name, domain=self.kind, frames=1, first_frames=False)
        settings = self.pipeline.settings
        if "domain" not in settings or "frames" not in settings:
            return None
        takes_image = settings.get("image")
        if takes_image is None:
            takes_image = bool(TAKES_IMAGE.search(self.pipeline.files.class_name))
        return Outline(name, settings["domain"], settings["frames"], takes_image)

    def with_options(self, origin: str = Origin.OPTIONS, **options: Any) -> ModelSource:
        """Return the model with further sampling options, which take precedence over the earlier ones.

        `origin` tells the user where the options come from. Options that are None are ignored. Raises UserError if a
        LoRA file is missing.
        """
        for name in options.get("lora") or ():
            check_lora(name)
        stated = {key: value for key, value in options.items() if value is not None}
        return replace(self, sampling=self.sampling | stated_by(origin, stated)) if stated else self

    def with_teacher_settings(self, settings: Mapping[str, Any]) -> ModelSource:
        """Return the model with further keys of a pdmd.json, which replace its settings for training and sampling."""
        return replace(self, teacher_settings={**self.teacher_settings, **settings})

    def without_options(self) -> ModelSource:
        """Return the model without the settings that only sampling follows."""
        return replace(self, sampling=SamplingSettings())

    @property
    def options(self) -> dict[str, Any]:
        """The settings that only sampling follows, such as --steps and a scheduler."""
        return self.sampling.values

    @property
    def loras(self) -> list[str]:
        return list(self.sampling.lora)

    def from_image(self) -> ModelSource:
        """Return Wan2.2 TI2V-5B as a model that starts from an image. Any other model stays the same."""
        return replace(self, files=ti2v.from_image(self.files), alias_of=self.alias_of and self.alias_of.from_image())

    def as_recorded(self, recorded: Mapping[str, Any]) -> ModelSource:
        """Return a teacher as a run or a student has `recorded` it, which says whether TI2V-5B took an image. A
        student's teacher also gets the settings that its pdmd.json had in training."""
        teacher = replace(self, lora_in_folder=None)  # the training has chosen its LoRAs
        if OWN_SETTINGS in recorded:
            settings = checked_settings(recorded[OWN_SETTINGS])
            teacher = replace(
                teacher, settings=settings, alias_of=self.alias_of and self.alias_of.as_recorded(recorded)
            )
        return teacher.from_image() if ti2v.took_image(recorded) else teacher

    @property
    def user_settings(self) -> dict[str, Any]:
        """The keys of the pdmd.json files that count as the user's choice.

        With LoRAs, these are only the keys of the user's file. The settings in a base's own folder are meant for that
        base, and not for a LoRA on it.
        """
        return dict(self.teacher_settings if self.loras else self.pipeline.settings)

    def user_states(self, key: str) -> bool:
        """Return whether the `user_settings` have a key.

        An argument in `call` counts too, and timesteps count as stating the steps.
        """
        settings = self.user_settings
        in_call = any(name in (settings.get("call") or {}) for name in IN_CALL.get(key, ()))
        return key in settings or in_call or (key == "steps" and bool(self.options.get("timesteps")))

    def unpacked(self) -> ModelSource:
        """Return the model as a folder. A single-file checkpoint is converted to diffusers' layout once, and cached."""
        if not self.folder.is_file():
            return self
        return replace(self, files=PipelineFolder.read(single_file.converted(self.folder)))

    @property
    def large_files(self) -> list[str]:
        """The files that `downloaded` fetches, which are usually the weights.

        A student on the hub needs all of its files, because its checksums cover them all.
        """
        if self.snapshot and self.student:
            return list(self.snapshot.files)
        return self.files.unet_weights if self.kind == UNCONDITIONAL else self.files.weights

    @property
    def needs_download(self) -> bool:
        """Whether some of the model's large files are still to be fetched from the hub."""
        if self.planned:  # it has no files, so look for the published model in the hub's cache
            cached = hub.in_cache(ti2v.HUB_ID if self.spec == ti2v.FROM_IMAGE else HUB_IDS.get(self.spec, self.spec))
            if cached is None:
                return True
            files = PipelineFolder.read(cached.folder, cached.files)
            return not files.index or bool(files.lacking(weights=True))
        return bool(self.snapshot) and not all((self.folder / file).is_file() for file in self.large_files)

    def downloaded(self) -> ModelSource:
        """Return the model with its weights on the disk. The work is done only once.

        Raises UserError if the weights cannot be downloaded, or if a student's files differ from their checksums.
        """
        return self._downloaded

    @cached_property
    def _downloaded(self) -> ModelSource:
        if self.snapshot and self.snapshot.failure:  # the hub cannot be used, so the cache must have everything
            missing = self._missing_files()
            if missing:
                raise hub.HubError(f"the cache lacks {missing[0]} of {self.name}, and pdmd {self.snapshot.failure}")
        if self.snapshot:
            is_unchecked = self.needs_download
            self.snapshot.download(self.large_files)
            self.snapshot.keep_for_offline_use()
            if is_unchecked:
                check_weights(self.files, self.large_files)
        refuse_pointers(self.folder / file for file in self.large_files)  # a clone without Git LFS has only pointers
        if self.student:
            check_student(self.folder)
        return self.unpacked()

    def _missing_files(self) -> list[str]:
        """Return what the model needs and its folder lacks, as file names or as words such as "the weights"."""
        if self.student and SUMS in self.files.names:
            return [file for file in listed_in(self.folder / SUMS) if not (self.folder / file).is_file()]
        if self.student and self.student.lora:
            return [file for file in self.student.lora.files if file not in self.files.names]
        if self.kind == UNCONDITIONAL:
            return [] if self.files.has_all(self.files.unet_weights) else ["the weights"]
        return [] if self.files.is_modular else self.files.lacking(weights=True)


@dataclass(frozen=True)
class Outline:
    """What a model generates, as far as that is known without loading it.

    name          the model's short name
    domain        the kind of prompts that it understands, such as "open" or "sprites"
    frames        the number of frames in a sample, which is 1 for images
    first_frames  whether each prompt needs an image: the first frame of a clip, or the image to edit
    """

    name: str
    domain: str
    frames: int
    first_frames: bool


@dataclass(frozen=True)
class MovedTeacher:
    """A student's teacher in the new place that the user has named with --teacher.

    `has_weights` takes the checksum that a student or a run has recorded of its teacher, and returns whether the model
    in `source` has that checksum.
    """

    source: ModelSource
    has_weights: Callable[[object], bool]


def other_checksums_of(model: object) -> dict[str, str]:
    """Return `PipelineFolder.other_checksums` for a loaded teacher or model; empty if it is not a pipeline."""
    source = getattr(getattr(model, "teacher", model), "source", None)
    if isinstance(source, ModelSource) and source.kind == PIPELINE:
        return source.pipeline.files.other_checksums
    return {}
