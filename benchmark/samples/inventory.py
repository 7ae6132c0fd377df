"""Defines the Inventory, which says what each file in a folder is: a sample, a frame of a sample, or left out.

Other tools leave more than samples in a folder, such as previews and grids. The benchmark takes an inventory before it
measures anything, and tells the user the outcome: "24 clips; left out 24 previews".

The constants below are all the Reasons for which a file is left out, and each says how the user learns of it.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal

from pdmd.errors import listed

from .manifest import NotASample, Sample, grouped

SampleKind = Literal["clip", "image"]


@dataclass(frozen=True, eq=False)
class Reason:
    """A reason for leaving files out.

    noun, plural  what the screen calls such a file, and several of them
    severity      "hidden" files are never mentioned. "harmless" ones are counted, as in "24 previews". "notable" ones
                  come with an example, even under --quiet. A "warning" means that the user may have meant these files
    is_stored     whether a result lists each such file among its problems, and so its report too
    """

    noun: str
    plural: str
    severity: Literal["hidden", "harmless", "notable", "warning"]
    is_stored: bool = False


# Files that repeat a sample
PREVIEW_OF_CLIP = Reason("preview", "previews", "harmless")
PREVIEW_AMONG_IMAGES = Reason("preview", "previews", "harmless", is_stored=True)
COPY = Reason("copy", "copies", "harmless", is_stored=True)
GRID = Reason("grid", "grids", "harmless", is_stored=True)
PIECE = Reason("piece of a clip", "pieces of clips", "notable", is_stored=True)
# Files of the kind that is not measured
IMAGE_AMONG_CLIPS = Reason("image", "images", "harmless")
STILL_AMONG_ANIMATIONS = Reason("single image", "single images", "notable", is_stored=True)
FRAME_BESIDE_VIDEOS = Reason("frame", "frames", "notable", is_stored=True)
UNREAD_VIDEO = Reason("video", "videos", "warning")
# Files that a manifest does not ask for
EARLIER_SAMPLE = Reason("sample of an earlier command", "samples of earlier commands", "notable")
UNLISTED_IMAGE = Reason("unlisted image", "unlisted images", "harmless")
# Files that do not fit the prompts
UNMATCHED = Reason("file", "files", "notable", is_stored=True)
BEYOND_LIMIT = Reason("file beyond --limit", "files beyond --limit", "harmless", is_stored=True)
BEYOND_LIMIT_OF_OWN_PROMPTS = replace(BEYOND_LIMIT, is_stored=False)
SAME_PROMPT_AND_SEED = Reason("second file", "second files", "notable")
# Files that hold no picture
UNUSABLE = Reason("unusable file", "unusable files", "notable", is_stored=True)
TEXT_OR_SOUND = Reason("text", "texts", "hidden")

#: A comparison mentions the files that were left out for these reasons, since they would have distorted the metrics.
REPEATS = (PREVIEW_AMONG_IMAGES, COPY, GRID)


@dataclass(frozen=True)
class LeftOut:
    """A file that is not measured.

    why     the explanation, in words that follow the file's name: "is cat.mp4 as a GIF"
    folder  if a whole folder of frames or pieces is left out, that folder. Messages then name it instead of each file
    """

    file: str
    reason: Reason
    why: str
    folder: str = ""


@dataclass(frozen=True)
class Inventory:
    """What each file in a folder is. Each file is in exactly one of `samples`, `frames` and `left_out`, unless
    a manifest lists it twice.

    kind      whether the samples are clips or images
    samples   the samples, each with its prompt and seed. Until matching/ has found these, a sample's id is its file. A
              sample's file may be a folder of frames, and a manifest may list a sample whose file is missing
    frames    for each frame, the file of its sample, which is the frame's folder
    frozen    the samples that are single images, and count as clips that stand still
    notes     what the user has to know about the whole folder, such as that its sampling is unfinished
    reworded  whether a manifest above the folder words the prompts otherwise than the base's, and so is not used
    """

    kind: SampleKind
    samples: Sequence[Sample]
    frames: Mapping[str, str] = field(default_factory=dict)
    left_out: Sequence[LeftOut] = ()
    frozen: frozenset[str] = frozenset()
    notes: Sequence[str] = ()
    reworded: bool = False

    @property
    def files(self) -> list[str]:
        """Return the file of each sample."""
        return [sample.file for sample in self.samples]

    def with_samples(self, samples: Sequence[Sample], dropped: Iterable[LeftOut] = ()) -> Inventory:
        """Return the inventory with new `samples`. `dropped` says why each other file is no longer a sample."""
        sample_files = {sample.file for sample in samples}
        frames_by_clip = grouped(self.frames, lambda frame: self.frames[frame])
        left_out = list(self.left_out)
        for entry in dropped:
            if entry.file in frames_by_clip and entry.file not in sample_files:  # a whole folder of frames is dropped
                left_out += [replace(entry, file=frame, folder=entry.file) for frame in frames_by_clip[entry.file]]
            else:
                left_out.append(entry)
        frames = {frame: clip for frame, clip in self.frames.items() if clip in sample_files}
        return replace(self, samples=samples, frames=frames, left_out=left_out, frozen=self.frozen & sample_files)

    def leaves_out(self, *reasons: Reason) -> bool:
        return any(entry.reason in reasons for entry in self.left_out)

    def has_severity(self, severity: str) -> bool:
        return any(entry.reason.severity == severity for entry in self.left_out)

    def stored_reasons(self) -> dict[str, str]:
        """Return the explanations that a result stores, by the name of the file or of its folder of frames.

        NotASample is a subclass of str, by which a comparison later recognises the files that only repeat a sample.
        """
        reasons = {}
        for entry in self.left_out:
            if entry.reason.is_stored:
                reasons[entry.folder or entry.file] = NotASample(entry.why) if entry.reason in REPEATS else entry.why
        return reasons

    @property
    def is_plain(self) -> bool:
        """Return whether the `summary` has nothing to say but the number of samples."""
        return not self.frozen and all(entry.reason.severity == "hidden" for entry in self.left_out)

    def summary(self) -> str:
        """Return what was read and what was left out, such as "24 clips; left out 24 previews"."""
        read = _counted(len(self.samples), self.kind, f"{self.kind}s")
        if self.frozen:
            read += (
                f", of which {len(self.frozen)} are single images and count as frozen clips "
                f'({listed(sorted(self.frozen))}; if these are the frames of a clip, put "frame" into their names)'
            )
        phrases = []
        for reason, entries in grouped(self.left_out, lambda entry: entry.reason).items():
            count = _counted(len(entries), reason.noun, reason.plural)
            example = entries[0]
            if reason.severity == "harmless":
                phrases.append(f"{count} ({example.file})" if len(entries) == 1 else count)
            elif reason.severity != "hidden":
                phrases.append(f"{count} ({example.folder or example.file}: {example.why})")
        return f"{read}; left out {', '.join(phrases)}" if phrases else read


def _counted(count: int, noun: str, plural: str) -> str:
    return f"{count} {noun if count == 1 else plural}"
