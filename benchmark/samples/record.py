"""How a folder's samples were made: the content of generation.json, as typed fields.

generating/generation.py writes that file beside the samples, and a result keeps a copy as `Result.generation`. For the
files of another tool, pdmd makes up a record whose model has the kind "media". Code reads either through `made`:

    result.made.model.kind      # "student"
    result.made.prompts.n       # 220
    folder.made.suite.seeds     # [0, 1]

These classes only read. What is saved is always the mapping itself, so keys that have no field here are never lost. A
field has the name of its key, and its default applies if the key is absent.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Self


@dataclass(frozen=True)
class Section:
    """A JSON object, with a field for each key that pdmd reads."""

    stored: Mapping[str, Any] = field(default_factory=dict, repr=False)  # the whole object, to show or compare it

    @classmethod
    def of(cls, stored: Any, **parsed: Any) -> Self:
        """Fill the fields from a JSON object, except those given as `parsed`. Anything but an object counts as empty.

        No types are checked here, because the code that opens a file refuses a damaged one.
        """
        stored = stored if isinstance(stored, Mapping) else {}
        values = {key: value for key, value in stored.items() if key in cls.__dataclass_fields__}
        return cls(**{**values, **parsed, "stored": stored})


@dataclass(frozen=True)
class GenerationRecord(Section):
    """All of generation.json. Build it with `read`."""

    model: ModelRecord = field(kw_only=True)
    suite: SuiteRecord = field(kw_only=True)
    prompts: PromptsRecord = field(kw_only=True)
    media: MediaRecord = field(kw_only=True)
    first_frames: FirstFramesRecord = field(kw_only=True)
    teacher: Mapping[str, Any] | None = None  # a student's teacher: name, sha256, fine_tune and network_calls
    noise: str | None = None  # the order in which a seed's noise fills a latent
    schedule: Mapping[str, Any] | None = None  # the timesteps and the guidance that the network got
    computed: Mapping[str, Any] | None = None  # the device, the dtype and any autocast
    only_samples: bool = False  # whether `pdmd sample` made the folder, so that it belongs to no suite yet

    @classmethod
    def read(cls, stored: Mapping[str, Any] | None) -> GenerationRecord:
        stored = stored or {}
        return cls.of(
            stored,
            model=ModelRecord.of(stored.get("model")),
            suite=SuiteRecord.of(stored.get("suite")),
            prompts=PromptsRecord.of(stored.get("prompts")),
            media=MediaRecord.of(stored.get("media")),
            first_frames=FirstFramesRecord.of(stored.get("first_frames")),
        )


@dataclass(frozen=True)
class ModelRecord(Section):
    """The model that made the samples, or the folder in which another tool has left them."""

    name: str | None = None
    kind: str | None = None  # such as "teacher" or "student"; "media" for a folder that was only measured
    domain: str = "open"  # whose prompts it takes: "open" for real models, a test world such as "sprites", or none
    path: str | None = None  # a student's folder, or the folder of the media
    untrained: bool = False  # whether it is a teacher that was merely run with fewer steps
    added_lora: Any = None  # the LoRA that was put on top of its weights

    # How it was sampled. These are None for media.
    sampler: str | None = None
    steps: int | None = None
    shift: float | None = None
    guidance: float | list[float] | None = None

    # Only media have these.
    made_by: Mapping[str, Any] | None = None  # the original record of the model, if pdmd once generated the folder
    matched: str | None = None  # how the files were matched to their prompts, such as "by manifest"
    paired: Sequence[str] = ()  # sentences on how the file names were read to pair them with another folder's
    reworded_prompts: bool = False  # whether its recorded prompts differed from its base's, and so were not used
    downscaled_to: Sequence[str] = ()  # the sizes at which --downscale had them measured

    @property
    def is_student(self) -> bool:
        """Whether it is a student that pdmd has trained."""
        return self.kind == "student"

    @property
    def is_media(self) -> bool:
        return self.kind == "media"


@dataclass(frozen=True)
class SuiteRecord(Section):
    """The suite for which the samples were made."""

    name: str | None = None
    seeds: Sequence[int] = ()  # a prompt has one sample for each; empty if they are not known
    planned_seeds: int | None = None  # if seeds were added in rounds, the number that the last round would have
    own_noise: bool | None = None  # whether a seed gives each prompt other noise; None if that is not known
    named: bool = False  # whether the user has asked for the diversity of another tool's samples


@dataclass(frozen=True)
class PromptsRecord(Section):
    """The file of prompts. Samples without known prompts have only the defaults."""

    file: str | None = None
    version: int = 0  # above 0 for a file that comes with pdmd, and 0 for a user's file
    sha256: str | None = None
    domain: str | None = None  # as in ModelRecord
    n: int = 0  # the number of prompts that were sampled
    planned: int | None = None  # with --until-decided, the number of prompts that the last round would have


@dataclass(frozen=True)
class MediaRecord(Section):
    """The format of the samples' files."""

    frames: int | None = None  # 1 for images; None for clips of the model's own length, or if it is not known
    batch_size: int | None = None

    @property
    def has_own_length(self) -> bool:
        """Whether the samples are known to be clips of the model's own length."""
        return "frames" in self.stored and self.frames is None


@dataclass(frozen=True)
class FirstFramesRecord(Section):
    """The images that an image-to-video or editing model was given. Other models have only the defaults."""

    sha256: str | None = None  # one hash over all the images

    def description(self, prompt_id: str) -> str:
        """Return the text that describes a prompt's image; empty if there is none."""
        return str(self.stored.get("of", {}).get(prompt_id, {}).get("image", ""))
