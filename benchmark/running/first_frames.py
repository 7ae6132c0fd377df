"""Provides the input image of each prompt: the first frame in the image-to-video suite, or the image that an editing
model edits in the diversity suite. This file calls both "first frames".

A run calls `with_first_frames`, which takes them from one of three places:

1. The folder of --first-frames (`attach`).
2. The image files that the user's prompt file names (`named_files`).
3. The renderer of a test world, which is a built-in toy such as `sprites` (`Renders`).

To fill such a folder, `pdmd bench prepare-i2v` calls `prepare`. A prompt's `image` field describes its first frame in
words, and a text-to-image or text-to-video model gets this description as its prompt. The frames are generated like
samples: resumable, sharded across ranks, and hashed in manifest.jsonl.

A `Generation` is the plan of what one model samples: its suite, prompts and seeds. A model's `first_frames` says that
it takes an input image. If its `frames` is 1 too, it makes single images, and so is an editing model.
"""

import os
import shlex
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from pdmd.domains import domain_of
from pdmd.errors import UserError, listed
from pdmd.io.checksums import digest
from pdmd.io.console.progress import Update, no_progress
from pdmd.io.files import lock_folder, typed_path
from pdmd.io.prompt_files.foreign_prompts import MEDIA
from pdmd.io.prompt_files.image_columns import (
    DESCRIBED,
    check_files_are_used,
    described_images,
    source_images,
    unused_columns,
    unused_file_columns,
)
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.io.prompt_files.prompt_set import FirstFrame, Prompt, PromptSet
from pdmd.media import read_video
from pdmd.teachers.sources.published import HUB_IDS, TI2V_ADVICE

from ..generate import generate, needs_clips_message
from ..generating.generation import Generation
from ..generating.shard import ALONE, Shard
from ..samples.clips_and_images import all_images
from ..samples.folder import Folder
from ..samples.manifest import Sample, read_manifest
from ..samples.matching.prompts import Match, match_names
from ..samples.sample_folder import SampleFolder
from ..suites import FIRST_FRAMES, Suite, load_prompts

if TYPE_CHECKING:
    from pdmd.sample import Model

FOLDER = "first-frames"  # of the rendered first frames, next to the models' folders
#: A key in `model.identity`, the dict that describes a model in results. A dry run does not run the file of a user's
#: model function, so it cannot always tell whether that function takes a first frame. It then sets this key to True.
UNKNOWN_PARAMETERS = "unknown_parameters"
#: The model that suggested commands make first frames with: the smallest of the published image models.
IMAGE_MODEL = HUB_IDS["flux.2-klein-base-4b"]


def with_first_frames(
    generation: Generation,
    folder: Path | None,
    prompt_file: Path | None,
    limit: int | None,
    out: Path,
    shard: Shard = ALONE,
) -> Generation:
    """Return the generation with a first frame for each prompt.

    The frames come from `folder` if it is given, and otherwise from the files that `prompt_file` names. Failing both,
    the prompts are those of a test world, and the frames are rendered into `out`/first-frames.
    """
    if folder is None:
        prompts = named_files(generation.prompts, prompt_file, edits=generation.model.frames == 1)
        if prompts:
            return replace(generation, prompts=prompts)
        folder = out / FOLDER
        renders = Renders(generation.prompts.domain)
        prepare(Generation(generation.suite, generation.prompts, renders), folder, shard=shard)
        shard.wait()
    command = prepare_command(generation.suite, generation.model, prompt_file, limit, folder)
    return replace(generation, prompts=attach(_with_descriptions(generation), folder, command))


# --- 1. From a folder


def attach(prompts: PromptSet, folder: Path, command: str = "") -> PromptSet:
    """Return the prompts with their first frames from a folder.

    The frames are found by the folder's manifest, or else by their names (ID.png or ID-SEED.png). `command` is the
    command that completes a folder with a manifest; it is suggested if a frame is missing.

    Raises UserError if a frame is missing, unreadable or damaged, or if it belongs to another prompt.
    """
    # Match the folder's files to the prompts that the frames were made from.
    frame_prompts = {}
    for prompt in prompts.prompts:  # a prompt that describes no first frame is matched by its own text
        frame_prompts[prompt.id] = first_frame_prompt(prompt, prompts.domain) if prompt.image else prompt
    if not folder.is_dir():
        raise UserError(f"there is no folder of first frames {folder}")
    has_manifest = (folder / "manifest.jsonl").is_file()
    if has_manifest:
        matched = Match(read_manifest(folder / "manifest.jsonl"), prompts.domain, "by manifest")
    else:
        images = Folder(folder)
        files = images.with_any_sample(all_images(images.listing)).files
        matched = match_names(files, replace(prompts, prompts=tuple(frame_prompts.values())))

    # Give each prompt its file.
    frames = {sample.id: sample for sample in matched.samples}
    media = SampleFolder(folder, FIRST_FRAMES, folder.name, prompts.domain, matched.samples)
    with_frames = []
    for prompt in prompts.prompts:
        if prompt.id not in frames:
            raise UserError(_missing_frame(folder, prompt, matched, command if has_manifest else ""))
        sample = frames[prompt.id]
        path = media.file_of(sample)
        if sample.prompt and sample.prompt != frame_prompts[prompt.id].text:
            raise UserError(f"{path} was made for another prompt than {prompt.id}: {sample.prompt!r}")
        read_video(path)  # raises for an unreadable file
        with_frames.append(replace(prompt, first_frame=FirstFrame(path, digest(path))))
    return replace(prompts, prompts=tuple(with_frames))


def _missing_frame(folder: Path, prompt: Prompt, matched: Match, command: str) -> str:
    """Return the error for a prompt that has no first frame in a folder. It lists the files that were left out."""
    left_out = [f"{entry.file} {entry.why}" for entry in matched.unmatched]
    unused = f" ({listed(left_out, '; ')})" if left_out else ""
    advice = f"make it with: {command}" if command else f"add it as {prompt.id}.png"
    return f"{folder} has no first frame of prompt {prompt.id}{unused}; {advice}"


# --- 2. From the files that a prompt file names


def named_files(prompts: PromptSet, file: Path | None, edits: bool = False) -> PromptSet | None:
    """Return the prompts with the image files that the user's prompt `file` names as their first frames.

    The files are usually in a column such as `image`. A data set for editing has two columns of files instead: `image`
    has the finished edit, and a column such as `edit_image` has the "source", which is the image to edit. So if the
    model `edits`, and the file has sources, these are the first frames.

    Returns None without a `file`, or if none of its images is an existing file, as when it describes them in words.

    Raises UserError if only some of the images exist, or if an image is unreadable.
    """
    if file is None:
        return None
    rows = read_rows(file)
    sources = source_images(rows) if edits else []
    if sources:
        return _with_sources(prompts, sources, file.parent)

    images = described_images(rows)  # for each row, the entries of a column such as `image`: file names, or words
    all_names: list[str] = []
    for prompt in prompts.prompts:
        all_names += images[prompt.number]
    if not any(os.path.isfile(typed_path(name, file.parent)) for name in all_names):
        return None
    with_images = [_with_named_images(prompt, images[prompt.number], file, edits) for prompt in prompts.prompts]
    return replace(prompts, prompts=tuple(with_images))


def _with_sources(prompts: PromptSet, sources: Sequence[Sequence[str]], folder: Path) -> PromptSet:
    """Return the prompts with their images to edit. `sources` has each prompt's file names, relative to `folder`."""
    with_sources = []
    for prompt in prompts.prompts:
        names = sources[prompt.number]
        with_sources.append(replace(prompt, image=", ".join(names), first_frame=_first_frame(names, folder)))
    return replace(prompts, prompts=tuple(with_sources))


def _with_named_images(prompt: Prompt, names: Sequence[str], file: Path, edits: bool) -> Prompt:
    """Return a prompt with the images that its row in `file` names. Only a model that `edits` may get several."""
    if not names:
        raise UserError(f"{file}: prompt {prompt.id} has no image file; name one as 'image', relative to that file")
    if not os.path.isfile(typed_path(names[0], file.parent)):
        raise UserError(_missing_image(file, prompt, names[0]))
    if len(names) > 1 and not edits:
        raise UserError(f"{file}: prompt {prompt.id} names {len(names)} images, but a clip starts from one")
    return replace(prompt, first_frame=_first_frame(names, file.parent))


def _first_frame(names: Sequence[str], folder: Path) -> FirstFrame:
    """Return the FirstFrame for these files in `folder`. Any files after the first are further references of an
    edit."""
    paths = [typed_path(name, folder) for name in names]
    for path in paths:
        read_video(path)  # raises for a missing or unreadable file
    return FirstFrame(paths[0], " ".join(map(digest, paths)), tuple(paths[1:]))


def _missing_image(file: Path, prompt: Prompt, name: str) -> str:
    path = typed_path(name, file.parent)
    return f"{file}: prompt {prompt.id} has no image file {path}; correct its path, which is relative to {file.name}"


# --- 3. From a test world's renderer


class Renders:
    """A test world's renderer with the interface of a model. A sample shows what its prompt states, and the seed
    decides the rest."""

    name = "renders"
    first_frames = False

    def __init__(self, domain: str) -> None:
        renderer = domain_of(domain).renderer
        assert renderer, f"{domain} is not a test world"
        self.domain = domain
        self.renderer = renderer
        self.fps = renderer.fps
        self.frames = renderer.frames

    @property
    def identity(self) -> dict[str, Any]:
        return {"kind": "renders", "path": self.renderer.name}

    def generate(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: object = None
    ) -> np.ndarray:
        """Return the rendered pixels, uint8 (n, frames, H, W, 3)."""
        length = frames or self.frames
        return np.stack([self.renderer.render(text, seed, length) for text, seed in zip(prompts, seeds, strict=True)])


# --- Checks and warnings


def check_model(suite: Suite, model: Model, folder: Path | None, prompts: Path | None, limit: int | None) -> None:
    """Raise UserError unless a model fits a suite, and can get the first frames that it needs.

    A suite of clips needs a model that makes clips. Either both the suite and the model use first frames, or neither
    does. First frames can come from the `folder`, from a test world's renderer, or from the files that the file of
    `prompts` names.
    """
    needs_clips = suite.frames is None
    if needs_clips and model.frames == 1:
        raise UserError(needs_clips_message(model.name, suite))
    inputs_are_known = not model.identity.get(UNKNOWN_PARAMETERS)
    if inputs_are_known and suite.first_frames and not model.first_frames:
        raise UserError(
            f"model {model.name} takes no first frame, but suite {suite.name} starts from one; name an image-to-video "
            f"model, such as the built-in --model sprites-i2v{TI2V_ADVICE if model.domain == 'open' else ''}"
        )
    if inputs_are_known and model.first_frames and not suite.first_frames:
        raise UserError(f"model {model.name} starts from a first frame, but suite {suite.name} has none")
    needs_named_files = suite.first_frames and folder is None and not domain_of(model.domain).renderer
    if not needs_named_files:
        return
    first_prompt = load_prompts(suite, model.domain, prompts, limit=1)
    if not named_files(first_prompt, prompts, edits=model.frames == 1):
        raise UserError(_how_to_supply(suite, model, prompts, limit))


def _how_to_supply(suite: Suite, model: Model, file: Path | None, limit: int | None) -> str:
    """Return the error for a benchmark that lacks first frames, with advice on how to supply them.

    The usual advice is a command that generates them. That works only if the prompts describe their first frames, so a
    user's prompt `file` is first checked for image files that do not exist, and for prompts without a description.
    """
    prompts = load_prompts(suite, model.domain, file, limit).prompts
    problem = f"suite {suite.name} needs --first-frames {FOLDER} for {model.name}"
    if file is not None:
        rows = read_rows(file)
        images = described_images(rows)
        for prompt in prompts:
            for name in images[prompt.number]:
                if name.lower().endswith(MEDIA) and not os.path.isfile(typed_path(name, file.parent)):
                    return _missing_image(file, prompt, name)
        undescribed = [prompt.id for prompt in prompts if not prompt.image]
        if undescribed and suite.frames != 1:  # only clips need a description; see `_with_descriptions`
            unused = unused_columns(rows, DESCRIBED)
            rename = f"; or, if {unused[0]!r} in {file} names them, call that column 'image'" if unused else ""
            return f"{problem}; put them into that folder as files ID.png, such as {undescribed[0]}.png{rename}"
    command = prepare_command(suite, model, file, limit, Path(FOLDER))
    return f"{problem}; make them with any text-to-image or text-to-video model, for example: {command}"


def check_no_dropped_inputs(file: Path, model: Model) -> None:
    """Raise UserError if a prompt file names inputs, such as control videos, that the model would not get."""
    check_files_are_used(read_rows(file), file, model.name, model.first_frames, model.frames)


def unused_files(file: Path, model: Model, replaced_by: str = "", names_samples: bool = False) -> str:
    """Return a warning if a prompt file has columns of images or clips that the model does not get, or else "".

    `replaced_by` is the option that gives the model other images. With `names_samples`, the column `file_name` counts
    as used, since the samples are named after it.
    """
    takes_them = model.first_frames and not replaced_by
    unused = unused_file_columns(read_rows(file), takes_them, edits=model.frames == 1)
    if names_samples and "file_name" in unused:
        unused.remove("file_name")
    if not unused:
        return ""
    if takes_them:
        reason = f"{model.name} starts from those of another column"
    elif model.first_frames:
        reason = f"{replaced_by} replaces them"
    else:
        reason = f"{model.name} takes no image; to use them, name such a model"
    columns = "" if unused == ["file_name"] else f" in {' and '.join(map(repr, unused))}"  # a text file has no header
    return f"{file}: its images{columns} are not used, since {reason}"


# --- pdmd bench prepare-i2v


def prepare(generation: Generation, out: Path, progress: Update = no_progress, shard: Shard = ALONE) -> list[Sample]:
    """Generate the first frames that `out` does not hold yet, as media/ID-SEED.png, and return the manifest.

    `generation.model` makes them, except in a test world, where they are rendered. Raises UserError if a prompt
    describes no first frame, or if the model itself needs a first frame.
    """
    prompts = _with_descriptions(generation)
    frame_prompts = tuple(first_frame_prompt(prompt, prompts.domain) for prompt in prompts.prompts)
    descriptions = replace(prompts, prompts=frame_prompts)
    model = Renders(prompts.domain) if domain_of(prompts.domain).renderer else generation.model
    if model.first_frames:
        raise UserError(f"model {model.name} needs first frames itself; use a text-to-image or text-to-video model")
    one_image_each = replace(generation.suite, frames=1, seeds=generation.suite.seeds[:1], seed_stride=0)
    frame_generation = replace(generation, suite=one_image_each, prompts=descriptions, model=model, is_reference=True)
    with lock_folder(out) if shard.rank == 0 else nullcontext():
        return generate(frame_generation, out, progress, shard)


def first_frame_prompt(prompt: Prompt, domain: str) -> Prompt:
    """Return the prompt from which a prompt's first frame is made. Its text is the description in `prompt.image`.

    In a test world the text states the motion too, so that the objects start where they have room to move. Raises
    UserError if the prompt has no `image`.
    """
    if prompt.image is None:
        raise UserError(f"prompt {prompt.id} has no 'image'; describe its first frame there, or supply {prompt.id}.png")
    renderer = domain_of(domain).renderer
    if renderer is None:
        return replace(prompt, text=prompt.image, image=None)
    try:
        return replace(prompt, text=renderer.merged(prompt.image, prompt.text), image=None)
    except ValueError as error:
        raise UserError(f"prompt {prompt.id}: {error}") from error


def _with_descriptions(generation: Generation) -> PromptSet:
    """Return the generation's prompts, with a description of each image to edit if the suite is one of images.

    The description is the prompt's `image`. A prompt without one uses its own text. A suite of clips needs no change.
    """
    prompts = generation.prompts
    is_suite_of_images = generation.suite.frames == 1
    if not is_suite_of_images:
        return prompts
    return replace(prompts, prompts=tuple(replace(p, image=p.image or p.text) for p in prompts.prompts))


def prepare_command(suite: Suite, model: Model, prompts: Path | None, limit: int | None, out: Path) -> str:
    """Return the command that makes the first frames for a model's benchmark, on that model's device."""
    # A test world's built-in teacher has the same name as the world.
    maker = model.domain if domain_of(model.domain).renderer else IMAGE_MODEL
    words = ["pdmd", "bench", "prepare-i2v", "--model", maker, "--out", str(out)]
    if suite.name != FIRST_FRAMES:
        words += ["--suite", suite.name]
    if prompts:
        words += ["--prompts", str(prompts)]
    if limit:
        words += ["--limit", str(limit)]
    if device := model.identity.get("device"):
        words += ["--device", device]
    return shlex.join(words)
