"""`pdmd sample --prompts`, which samples a file of prompts into a folder, as the benchmark does, and measures nothing.

The samples are made one at a time, so each equals what `pdmd sample --prompt` gives for its seed. The command
calls `check_prompts` before it loads the model, and then `sample_prompts`. An Outline is what is known of a model
before it is loaded. A Generation is the plan of all samples: the model, the prompts and their seeds.

A model with `first_frames` takes an input image for each prompt. A test world is a built-in toy such as `sprites`,
which can draw such images from their descriptions.
"""

import re
import sys
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from itertools import product
from pathlib import Path
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, visible, warn
from pdmd.io.checksums import digest
from pdmd.io.console.progress import add_bar, progress_bars
from pdmd.io.files import check_place, lock_folder
from pdmd.io.prompt_files.foreign_prompts import MEDIA
from pdmd.io.prompt_files.image_columns import described_images, source_images
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.io.prompt_files.prompt_set import FirstFrame, PromptSet
from pdmd.media import read_video
from pdmd.media.kinds import IMAGES, VIDEOS
from pdmd.teachers.sources.model_source import FUNCTION, Outline

from ..generate import call_model, generate
from ..generating.earlier import MANIFESTS, RECORD, record_in, set_aside
from ..generating.generation import Generation
from ..generating.reuse import resumable
from ..running import first_frames
from ..suites import DIVERSITY, FIRST_FRAMES, MOTION, Suite, load_prompts

#: All that the command writes into its folder.
OWN_FILES = (RECORD, *MANIFESTS, "media")
#: The subfolder that is locked. Locking a folder clears its half-written files, and --out may hold other people's.
LOCKED = ".pdmd"
#: The options that a file's columns may be named after. A file cannot set these for each prompt.
SETTINGS = ("seed", "negative_prompt", "steps", "guidance", "frames", "height", "width")


@dataclass(frozen=True)
class PromptJob:
    """The options of `pdmd sample` that say what is sampled. `images` are the input of every prompt. Without `seeds`,
    each prompt gets its number in the file as its seed. `stated` names the SETTINGS that the user has given."""

    file: Path
    out: Path
    seeds: Sequence[int] = ()
    frames: int | None = None
    images: Sequence[Path] = ()
    stated: Collection[str] = ()


def check_prompts(job: PromptJob, outline: Outline | None) -> None:
    """Raise UserError for the bad input that shows before the model is loaded, and warn of what the file leaves out."""
    _check_folder(job.out)
    # The prompts are read only for their errors and warnings.
    if outline:
        _prompts_for(outline, job)
    else:
        load_prompts(MOTION, "open", job.file)
    _check_no_settings(job)
    read_rows(job.file, warn, SETTINGS)


def _check_no_settings(job: PromptJob) -> None:
    """Raise UserError if the file has a column such as `seed`, unless the option of that name replaces it."""
    columns: dict[str, None] = {}  # an ordered set
    for _, row in read_rows(job.file):
        columns |= {column: None for column, cell in row.items() if cell not in (None, "")}
    for column, setting in product(columns, SETTINGS):
        is_named_so = re.search(rf"(\b|_){setting}s?$", column.casefold())  # such as "Seeds" or "noise_seed"
        if is_named_so and setting not in job.stated:
            raise UserError(
                f"{job.file}: pdmd cannot follow the column {column!r} for each prompt; to set one value for all, "
                f"give --{setting.replace('_', '-')}, or else remove the column"
            )


def sample_prompts(model: Any, job: PromptJob) -> None:
    """Generate the samples that the job's folder does not hold yet, and print that folder's path."""
    from pdmd.sample import unread_text  # imports torch

    generation = _plan(model, job)
    first_frames.check_no_dropped_inputs(job.file, model)
    texts = [(f"prompt {prompt.id}", prompt.text) for prompt in generation.prompts.prompts]
    warnings = unread_text(model, texts)
    warnings.append(first_frames.unused_files(job.file, model, "--image" if job.images else ""))
    for warning in filter(None, warnings):
        warn(warning)

    _log(f"sampling {model.name}: {getattr(model, 'sampling', '')}")
    with lock_folder(job.out / LOCKED), resumable([job.out]), progress_bars() as bars:
        previous = record_in(job.out)
        if previous and previous["media"].get("frames") != generation.suite.frames:
            set_aside(job.out, OWN_FILES, "samples", "samples of another length")
        generate(generation, job.out, add_bar(bars, f"{model.name}: samples"), log=_log)
    _log(f"the samples are in {job.out / 'media'}, and manifest.jsonl has their prompts and seeds")
    print(visible(job.out))


def _log(line: str) -> None:
    print(visible(line), file=sys.stderr)


def _check_folder(out: Path) -> None:
    """Raise UserError unless samples can be written into this folder without touching anything else."""
    if out.suffix.lower() in IMAGES | VIDEOS and not out.is_dir():
        raise UserError(f"--out {out}: --prompts writes a folder of samples; name a folder, such as --out {out.stem}")
    check_place("--out", out, folder=True)
    if (out / "result.json").exists():  # pdmd compare would read that result, and not the new samples
        raise UserError(f"--out {out} holds a result.json; name another folder")
    if record_in(out):
        return
    for pattern in OWN_FILES:
        for path in out.glob(pattern):
            raise UserError(f"--out {out} has a {path.name} that is not from pdmd sample; name another folder")


def _plan(model: Any, job: PromptJob) -> Generation:
    """Return the generation of a loaded model, with an input image for each prompt if the model needs one."""
    prompts = _prompts_for(model, job)
    generation = Generation(_suite(model, job, model.frames), prompts, model, batch_size=1)
    if model.first_frames and not prompts.prompts[0].first_frame:  # a test world draws the images that are described
        generation = first_frames.with_first_frames(generation, None, job.file, None, job.out / LOCKED)
    if model.identity.get("kind") == FUNCTION and not model.frames:  # its first sample shows if it makes images
        call_model(model.warm_up, generation, generation.samples()[:1])
        generation = replace(generation, suite=_suite(model, job, model.first_length))
    return generation


def _suite(model: Any, job: PromptJob, own_length: int) -> Suite:
    """Return a Suite, which is how a Generation takes its seeds and the length of its samples.

    This suite has no metrics, and is named after the suite that would measure such samples by default. `own_length` is
    the number of frames that the model makes without --frames.
    """
    length = job.frames or own_length
    clip_suite = FIRST_FRAMES if model.first_frames else MOTION.name
    return Suite(
        name=DIVERSITY.name if length == 1 else clip_suite,
        prompt_files={},
        metrics=(),
        seeds=tuple(dict.fromkeys(job.seeds)) or (0,),
        frames=1 if length == 1 else _other_length(job.frames, model.frames),
        first_frames=model.first_frames,
        shares_seeds=bool(job.seeds),
        only_samples=True,
    )


def _other_length(frames: int | None, own_length: int) -> int | None:
    """Return --frames, or None if it only states the model's own length."""
    return None if frames == own_length else frames


def _prompts_for(model: Any, job: PromptJob) -> PromptSet:
    """Return the file's prompts, with the image files that a model or its Outline needs. Raises UserError if these are
    missing, unless a test world can draw them."""
    prompts = load_prompts(MOTION, model.domain, job.file)
    for prompt in prompts.prompts:
        domain_of(model.domain).check_prompts([prompt.text], f"{job.file}, prompt {prompt.id}")
    if not model.first_frames:
        if job.images:
            raise UserError(f"model {model.name} takes no --image")
        return prompts

    # The input images come from the files that the prompt file names, from --image, or from a test world.
    with_images = first_frames.named_files(prompts, job.file, edits=model.frames == 1)
    if with_images and job.images:
        raise UserError(f"{job.file} names an image for each prompt; leave out --image")
    if with_images:
        return with_images
    if job.images:
        return _with_same_images(prompts, job.images)
    if names := _image_names(job.file):
        raise UserError(f"{job.file}: there is no image {names[0]}; correct its path, which is relative to that file")
    if domain_of(model.domain).renderer and all(prompt.image for prompt in prompts.prompts):
        return prompts
    raise UserError(
        f"model {model.name} needs an image for each prompt; name the files in a column 'image' of {job.file}, or give "
        "--image FILE for all prompts"
    )


def _with_same_images(prompts: PromptSet, images: Sequence[Path]) -> PromptSet:
    for image in images:
        read_video(image)  # raises for an unreadable file
    frame = FirstFrame(images[0], " ".join(map(digest, images)), tuple(images[1:]))
    return replace(prompts, prompts=tuple(replace(prompt, first_frame=frame) for prompt in prompts.prompts))


def _image_names(file: Path) -> list[str]:
    """Return the names of the image files in a file of prompts, whether or not they exist."""
    rows = read_rows(file)
    names = []
    for entries in source_images(rows) or described_images(rows):
        names += [name for name in entries if name.lower().endswith(MEDIA)]
    return names
