"""The command `pdmd sample`, which makes clips or images with one model, and writes them into one file.

The usual output is an .mp4 or a .png, and several seeds give a contact sheet. An unconditional model makes a grid of
images, and `mixture` makes a plot of points. Samples that are not pictures go into an .npy file.

Loading a model can take minutes, so the command checks as much as it can before that. `source` says where the model is
and how to sample it, without holding any weights, and `loaded` is the loaded model. A "module" is a teacher that is the
user's own torch network. A model has `first_frames` if it takes an image with its prompt.
"""

import sys
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from pdmd.commands import shared_options as shared
from pdmd.errors import UserError, check_number, visible, warn
from pdmd.io.files import check_place, write_bytes
from pdmd.io.markers import SAMPLE
from pdmd.io.outputs import keeping_earlier
from pdmd.teachers import MIXTURE, UNCONDITIONAL, References, Teacher, compute_in
from pdmd.teachers.device_advice import advise_on_device
from pdmd.teachers.input_images import aspect_ratio
from pdmd.teachers.sources.lora_files import STRENGTHS, Strength
from pdmd.teachers.sources.model_source import FUNCTION, ModelSource, Outline
from pdmd.teachers.sources.published import TI2V_ADVICE
from pdmd.teachers.sources.sampling import check_sides, spacing_options

if TYPE_CHECKING:
    import numpy as np

    from pdmd.sample import Model, Sampler

#: The number of samples on an unconditional model's sheet, and in each of its rows.
SHEET_SAMPLES, SHEET_COLUMNS = 64, 8


def sample(
    model: Annotated[
        str,
        typer.Argument(
            help="The model to sample: a run, a checkpoint, a student, a pipeline's folder or hub id, or a built-in "
            "teacher."
        ),
    ],
    prompt: Annotated[
        str | None,
        typer.Option(metavar="TEXT", help="The prompt. Leave it out for an unconditional model."),
    ] = None,
    prompts: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Sample each prompt of this file into the folder --out (docs/files.md). If it is interrupted, repeat "
            "the command to continue.",
        ),
    ] = None,
    image: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="FILE",
            help="The first frame of the clip, or the image to edit. Repeat the option for several reference images.",
        ),
    ] = None,
    seed: Annotated[
        list[int] | None,
        typer.Option(
            metavar="N",
            help="The seed of the noise. Repeat the option for several samples.  [0, or with --prompts 0, 1, 2, ...]",
        ),
    ] = None,
    out: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="The .mp4, .png or .npy file to write, or the folder for --prompts.  "
            "[sample.mp4, sample.png, sample.npy or samples/]",
        ),
    ] = None,
    frames: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            help="The length of the clip, in frames. With 1, a video model makes an image.  [the model's length]",
        ),
    ] = None,
    height: shared.Height = None,
    width: shared.Width = None,
    steps: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            help="The number of steps of a pipeline. A student always takes the steps that it was trained for.  [the "
            "model's steps]",
        ),
    ] = None,
    guidance: shared.Guidance = None,
    negative_prompt: shared.NegativePrompt = None,
    lora: shared.Lora = None,
    lora_strength: Annotated[
        list[float] | None,
        typer.Option(
            metavar="X",
            help="The scale of the LoRAs. Give one value for all, or repeat the option for each --lora.  [1]",
        ),
    ] = None,
    scheduler: shared.Scheduler = None,
    shift: shared.Shift = None,
    timesteps: shared.Timesteps = None,
    device: shared.Device = "cpu",
    dtype: Annotated[
        str | None,
        typer.Option(help="The precision of the model: float32 or bfloat16.  [bfloat16 on a GPU, float32 on a CPU]"),
    ] = None,
    teacher: Annotated[
        str | None, typer.Option(metavar="MODEL", help=f"{shared.MOVED_TEACHER} {shared.OWN_TEACHER}")
    ] = None,
) -> None:
    """Generate a clip or an image with a student or another model.

    The command writes one file, and prints its path. With --prompts it writes a folder, which pdmd compare and
    pdmd bench --media can read.
    """
    from pdmd.train.run_names import warn_of_newer_runs
    from pdmd.train.students.trained import check_is_used, find_trained, read_teacher_option

    # 1. Check the options that do not depend on the model.
    strength = _lora_strength(lora_strength, files=len(lora or ())) if lora_strength else None
    check_number("--frames", frames)
    check_sides(height, width)
    check_number("--steps", steps, 1, 1000)
    check_number("--guidance", guidance, 0, 1000)
    spacing = spacing_options(shift, timesteps)
    for file in image or ():
        if not file.exists():
            raise UserError(f"--image {file} does not exist")

    # 2. Find the model, and check the other options against it.
    module_source, moved_teacher = read_teacher_option(teacher)
    module = module_source.module if module_source else None
    source = find_trained(model, device, module=module, moved=moved_teacher).with_options(**spacing)
    check_is_used(moved_teacher, [source])
    warn_of_newer_runs([model])
    source = source.with_options(steps=steps, guidance=guidance, negative_prompt=negative_prompt, scheduler=scheduler)
    source = source.with_options(height=height, width=width, lora=lora, lora_strength=strength)
    unconditional = source.kind == UNCONDITIONAL
    seeds = seed or list(range(SHEET_SAMPLES if unconditional else 1))
    if prompts:
        _check_takes_file(prompt, model, source)
    prompt = "" if prompts else _checked_prompt(prompt, model, source, has_own_module=bool(module))
    for number in seeds:
        check_number("--seed", number, 0, 2**62)
    outline = source.outline  # what the model generates, if that is known without loading it
    if prompts:
        from pdmd.benchmark.commands.sample_prompts import PromptJob, check_prompts, sample_prompts

        stated = [*source.options, *(key for key, value in (("seed", seed), ("frames", frames)) if value)]
        job = PromptJob(prompts, out or Path("samples"), seed or (), frames, image or (), stated)
        check_prompts(job, outline)
    elif outline:
        _checked_output_path(outline, source, prompt, image, frames, len(seeds), out)  # only for its errors
    compute = compute_in(device, dtype or (module.dtype if module else None))

    # 3. Load the model.
    from pdmd.io.console.progress import add_bar, announce, progress_bars
    from pdmd.sample import Sampler, load_source, unread_text

    if source.kind not in (MIXTURE, FUNCTION):  # the mixture needs no GPU, and a function chooses its own device
        advise_on_device(compute.device, compute.dtype)
    announce(f"loading {model}")
    loaded = load_source(source, compute)
    if prompts:
        sample_prompts(loaded, job)
        return
    makes_arrays = module and not module.has_pixels
    if makes_arrays and not image:
        assert isinstance(loaded, Sampler)
        _report(loaded, _write_array(loaded, prompt, seeds, frames, out or Path("sample.npy")))
        return
    path = _checked_output_path(loaded, source, prompt, image, frames, len(seeds), out)
    images = [_read_references(image)] * len(seeds) if image else None
    if source.takes_prompts:
        for warning in unread_text(loaded, [("--prompt", prompt)]):  # such as words beyond the token limit
            warn(warning)
    if images and isinstance(loaded, Sampler):
        _follow_aspect_ratio(loaded.teacher, source, images[0])

    # 4. Sample, and write the file.
    print(visible(f"sampling {loaded.name}: {getattr(loaded, 'sampling', '')}"), file=sys.stderr)
    if source.kind == MIXTURE and not seed:  # without --seed, it plots many samples
        from pdmd.sample.modes import plot_samples

        plot_samples(loaded, path)
    elif unconditional and len(seeds) > 1:
        _write_sheet(loaded, seeds, frames, path)
    else:
        with progress_bars() as bars:
            if hasattr(loaded, "progress"):
                loaded.progress = add_bar(bars, f"sampling {loaded.name}, step")
            pixels = loaded.generate([prompt] * len(seeds), seeds, frames, images)
        # If the model is a Python function, the length of its samples is only known now.
        path = _checked_output_path(loaded, source, prompt, image, pixels.shape[1], len(seeds), out)
        _write_samples(loaded, pixels, len(seeds), path)
    _report(loaded, path)


def _check_takes_file(prompt: str | None, name: str, source: ModelSource) -> None:
    """Raise UserError unless the model can make a folder of pictures from --prompts."""
    if prompt is not None:
        raise UserError("--prompt and --prompts both say what to sample; add that prompt to the file, or leave one out")
    if not _takes_prompts(source):
        raise UserError(f"{name} makes samples without a prompt: leave out --prompts")
    if source.module and not source.module.has_pixels:
        raise UserError(f"--prompts needs pictures, which {name} does not make; give its FlowModel a to_pixels")


def _takes_prompts(source: ModelSource) -> bool:
    return bool(source.module.condition) if source.module else source.takes_prompts


def _checked_prompt(prompt: str | None, name: str, source: ModelSource, has_own_module: bool) -> str:
    """Return the prompt, or "" if there is none.

    Raises UserError if the model needs a prompt that is missing, or if an unconditional model is given one. A module
    without a `condition` takes no prompt either, but refuses one only if --teacher has named it (`has_own_module`).
    """
    unconditional = source.kind == UNCONDITIONAL
    takes_prompts = _takes_prompts(source)
    if prompt and (unconditional or (has_own_module and not takes_prompts)):
        raise UserError(f"{name} makes {'images' if unconditional else 'samples'} without a prompt: leave out --prompt")
    if prompt is None and takes_prompts:
        raise UserError("--prompt is missing; say what the sample shows")
    return prompt or ""


def _write_samples(model: Model, pixels: np.ndarray, seed_count: int, path: Path) -> None:
    """Write `pixels`, uint8 (seeds, frames, H, W, 3), as a clip or an image. Several seeds make a contact sheet."""
    from pdmd.media import contact_sheet, write_png, write_video

    frames, height = pixels.shape[1:3]
    with keeping_earlier(path, SAMPLE) as file:
        if seed_count > 1:
            scale = max(1, 128 // height)  # small frames are enlarged, to be seen
            write_png(file, contact_sheet(list(pixels), columns=min(5, frames), scale=scale))
        elif frames == 1:
            write_png(file, pixels[0, 0])
        else:
            write_video(file, pixels[0], model.fps)


def _report(model: Model, path: Path) -> None:
    """Print the schedule at which the model's network was called, if that is known, and the path of the samples."""
    if schedule := getattr(model, "schedule", None):
        print(visible(f"sampled {model.name} at {schedule}"), file=sys.stderr)
    print(visible(path))


def _write_array(model: Sampler, prompt: str, seeds: list[int], frames: int | None, path: Path) -> Path:
    """Sample a model whose samples are not images, and write them as a numpy array with a row for each seed. Returns
    the path."""
    import numpy as np

    from pdmd.sample import check_finite

    if path.suffix != ".npy":
        raise UserError(f"--out {path}: the samples of {model.name} are not images, and need .npy")
    check_place("--out", path)
    samples = model.latents([prompt], seeds, frames)
    check_finite(samples, model.name, seeds)
    content = BytesIO()
    np.save(content, samples.cpu().numpy())
    with keeping_earlier(path, SAMPLE) as file:
        write_bytes(file, content.getvalue())
    return path


def _read_references(files: list[Path]) -> References:
    """Return the input image as uint8 (H, W, 3), or a tuple of such images if there are several files."""
    from pdmd.media import read_video

    images = tuple(read_video(file).frames[0] for file in files)
    return images if len(images) > 1 else images[0]


def _follow_aspect_ratio(teacher: Teacher, source: ModelSource, images: References) -> None:
    """Make a model that edits images keep the aspect ratio of its input, unless the user has set a size.

    `teacher` is the object that runs the model, even if the model is a student.

    The user sets a size with --height and --width, or in the model's pdmd.json. The exception is the pdmd.json of a
    student that is not a LoRA: pdmd always writes the size of training into that file, so it is not the user's choice.
    """
    if source.student:
        size_in_files = bool(source.student.lora and source.settings.keys() & {"height", "width"})
    else:
        size_in_files = teacher.size_is_set
    if teacher.edits and not (size_in_files or source.options.keys() & {"height", "width"}):
        teacher.set_aspect_ratio(aspect_ratio(images))


def _write_sheet(model: Model, seeds: list[int], frames: int | None, path: Path) -> None:
    """Write an unconditional model's images for these seeds into one picture, a row at a time."""
    from pdmd.io.console.progress import add_bar, progress_bars
    from pdmd.media import image_grid, write_png

    images = []
    with progress_bars() as bars:
        progress = add_bar(bars, f"sampling {model.name}, image")
        for start in range(0, len(seeds), SHEET_COLUMNS):
            progress(start, len(seeds))
            row = seeds[start : start + SHEET_COLUMNS]
            images += list(model.generate([""] * len(row), row, frames)[:, 0])
        progress(len(seeds), len(seeds))
    with keeping_earlier(path, SAMPLE) as file:
        write_png(file, image_grid(images, min(SHEET_COLUMNS, len(seeds)), scale=max(1, 96 // len(images[0]))))


def _lora_strength(strengths: list[float], files: int) -> Strength:
    """Return one strength for all LoRA files, or a list with a strength for each. `files` is their number.

    Raises UserError if the strengths differ, and there is not one for each file.
    """
    for strength in strengths:
        check_number("--lora-strength", strength, STRENGTHS.low, STRENGTHS.high)
    if len(set(strengths)) == 1:
        return strengths[0]
    if len(strengths) != files:
        raise UserError(f"{len(strengths)} values of --lora-strength for {files} of --lora; give one, or one for each")
    return strengths


def _checked_output_path(
    model: Outline | Model,
    source: ModelSource,
    prompt: str,
    image: list[Path] | None,
    frames: int | None,
    samples: int,
    out: Path | None,
) -> Path:
    """Check that the model takes this prompt and image, and return the file for its samples. That is `out`, or by
    default sample.png or sample.mp4.

    Raises UserError if the model cannot make the samples, or if they cannot be written into such a file.
    """
    from pdmd.domains import domain_of

    if model.first_frames != bool(image):
        needs = "needs a first frame: give --image FILE" if model.first_frames else "takes no --image"
        advice = TI2V_ADVICE if image and model.domain == "open" and model.frames != 1 else ""
        if advice and source.without_alias.student:
            advice = ", because it was trained without images; distil an image-to-video teacher"
        raise UserError(f"model {model.name} {needs}{advice}")
    domain_of(model.domain).check_prompts([prompt], "--prompt")
    length = frames or model.frames  # 0 if the length is unknown until the model has made its samples
    if samples > 1 or length == 1:
        what, suffix = "an image", ".png"
    else:
        what, suffix = "a clip", ".mp4"
    path = out or Path(f"sample{suffix}")
    is_format_known = length or samples > 1
    if is_format_known and path.suffix != suffix:
        raise UserError(f"--out {path}: {what} needs {suffix}")
    if not path.parent.is_dir():
        raise UserError(f"--out {path}: there is no folder {path.parent}")
    check_place("--out", path)
    return path
