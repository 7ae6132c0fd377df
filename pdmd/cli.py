"""The command line. Exit codes: 0 done, 1 a gate failed, 2 bad input, 130 interrupted with the state saved."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from pdmd.benchmark import commands
from pdmd.benchmark.bench_command import bench
from pdmd.benchmark.compare_command import compare
from pdmd.benchmark.reproduce.command import reproduce
from pdmd.errors import UserError, check_number, visible
from pdmd.io.files import check_place
from pdmd.train_command import train
from pdmd.version import __version__

if TYPE_CHECKING:
    from pdmd.sample import Model
    from pdmd.teachers.names import Outline

#: The manual: in the package, or beside it in a checkout.
DOCS = next(iter(Path(__file__).parent.glob("docs")), Path(__file__).parents[1] / "docs")
#: The samples on an unconditional model's sheet, and in each of its rows.
SHEET, ROW = 64, 8

app = typer.Typer(
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,  # rich takes longer to import than all the rest of --help
    context_settings={"max_content_width": 120, "help_option_names": ["-h", "--help"]},
    help="Distil image and video diffusion models into few steps, and measure what was kept.",
    epilog=f"The pages docs/... that messages name are in {DOCS}",
)


app.command()(train)


@app.command()
def sample(
    model: Annotated[str, typer.Argument(help="A run's folder, a student's folder or a teacher.")],
    prompt: Annotated[str | None, typer.Option(help="What to show; unconditional models take none.")] = None,
    image: Annotated[Path | None, typer.Option(help="The first frame, for an image-to-video model.")] = None,
    seed: Annotated[
        list[int] | None,
        typer.Option(metavar="N", help="The noise's seed; repeat it for a contact sheet.  [0]"),
    ] = None,
    out: Annotated[Path | None, typer.Option(help=".mp4, or .png for an image or a contact sheet.")] = None,
    frames: Annotated[int | None, typer.Option(help="1 makes an image.  [the model's default]")] = None,
    steps: Annotated[int | None, typer.Option(help="A teacher's sampling steps.")] = None,
    guidance: Annotated[float | None, typer.Option(help="A teacher's guidance weight w.")] = None,
    negative_prompt: Annotated[
        str | None, typer.Option(help="What guidance steers away from.  [the family's default]")
    ] = None,
    device: Annotated[str, typer.Option(help="The torch device: cpu, cuda, cuda:1.")] = "cpu",
    dtype: Annotated[
        str | None, typer.Option(help="The precision: float32 or bfloat16.  [bfloat16; on a CPU float32]")
    ] = None,
) -> None:
    """Make clips or images from a prompt.

    Unconditional models, such as google/ddpm-cifar10-32, take no prompt and make a sheet of 64 samples. For the teacher
    mixture and its students, a picture shows 3,000 samples.
    """
    from pdmd.teachers import compute_in
    from pdmd.teachers.names import find_model, outline

    source = find_model(model)
    unconditional = source.is_unconditional
    seeds = seed or list(range(SHEET if unconditional else 1))
    if prompt and unconditional:
        raise UserError(f"{model} makes images without a prompt: leave out --prompt")
    if prompt is None and not (source.is_mixture or unconditional):
        raise UserError("--prompt is missing; say what the sample shows")
    prompt = prompt or ""
    for number in seeds:
        check_number("--seed", number, 0, 2**62)
    check_number("--frames", frames)
    check_number("--steps", steps, 1, 1000)
    check_number("--guidance", guidance, 0, 1000)
    if image and not image.exists():
        raise UserError(f"--image {image} does not exist")
    if expected := outline(source):
        _output(expected, prompt, image, frames, len(seeds), out)  # before minutes of loading
    compute = compute_in(device, dtype)

    from pdmd.io.progress import add_bar, announce, progress_bars
    from pdmd.media import contact_sheet, read_video, write_png, write_video
    from pdmd.sample import Sampler, load_source

    announce(f"loading {model}")
    loaded = load_source(source, steps, guidance, compute, negative_prompt)
    path = _output(loaded, prompt, image, frames, len(seeds), out)
    images = None if image is None else [read_video(image).frames[0]] * len(seeds)
    if source.is_mixture and not seed:
        from pdmd.modes import draw_samples

        draw_samples(loaded, path)
        print(visible(path))
        return
    if unconditional and len(seeds) > 1:
        _write_sheet(loaded, seeds, frames, path)
        print(visible(path))
        return
    with progress_bars() as bars:
        if isinstance(loaded, Sampler):
            loaded.progress = add_bar(bars, f"sampling {loaded.name}, step")
        pixels = loaded.generate([prompt] * len(seeds), seeds, frames, images)
    if len(seeds) > 1:
        scale = max(1, 128 // pixels.shape[2])  # small frames are enlarged, to be seen
        write_png(path, contact_sheet(list(pixels), columns=min(5, pixels.shape[1]), scale=scale))
    elif pixels.shape[1] == 1:
        write_png(path, pixels[0, 0])
    else:
        write_video(path, pixels[0], loaded.fps)
    print(visible(path))


def _write_sheet(model: Model, seeds: list[int], frames: int | None, path: Path) -> None:
    """Write an unconditional model's images for these seeds into one picture, a row at a time."""
    from pdmd.io.progress import add_bar, progress_bars
    from pdmd.media import image_grid, write_png

    images = []
    with progress_bars() as bars:
        progress = add_bar(bars, f"sampling {model.name}, image")
        for start in range(0, len(seeds), ROW):
            progress(start, len(seeds))
            row = seeds[start : start + ROW]
            images += list(model.generate([""] * len(row), row, frames)[:, 0])
        progress(len(seeds), len(seeds))
    write_png(path, image_grid(images, min(ROW, len(seeds)), scale=max(1, 96 // len(images[0]))))


def _output(
    model: Outline | Model, prompt: str, image: Path | None, frames: int | None, samples: int, out: Path | None
) -> Path:
    """The file for the samples of a prompt. Raises UserError if the model cannot make them, or not in such a file."""
    from pdmd.domains import domain_of

    if model.first_frames != (image is not None):
        needs = "needs a first frame: give --image FILE" if model.first_frames else "takes no --image"
        raise UserError(f"model {model.name} {needs}")
    domain_of(model.domain).check_prompts([prompt], "--prompt")
    what, suffix = ("an image", ".png") if samples > 1 or (frames or model.frames) == 1 else ("a clip", ".mp4")
    path = out or Path(f"sample{suffix}")
    if path.suffix != suffix:
        raise UserError(f"--out {path}: {what} needs {suffix}")
    if not path.parent.is_dir():
        raise UserError(f"--out {path}: there is no folder {path.parent}")
    check_place("--out", path)
    return path


app.command()(bench)
app.command()(commands.report)
app.command()(compare)
app.command()(commands.history)
app.command()(commands.prompts)
app.command()(reproduce)


@app.command()
def export(
    model: Annotated[str, typer.Argument(metavar="RUN", help="A finished run, or a student's folder.")],
    to: Annotated[Path, typer.Argument(metavar="DIR", help="The folder to write.")],
    format: Annotated[
        str, typer.Option(help="diffusers: a pipeline with whole experts; lora: a file for each expert; onnx: graphs.")
    ] = "diffusers",
    result: Annotated[
        list[Path] | None,
        typer.Option(metavar="<path>", help="A result.json of its benchmark, for the model card; repeatable."),
    ] = None,
    device: Annotated[str, typer.Option(help="Where adapters are merged, in torch's names: cpu, cuda.")] = "cpu",
    dtype: Annotated[str, typer.Option(help="Precision of whole experts: float32 or bfloat16.")] = "float32",
) -> None:
    """Write a student for other programs.

    It becomes a diffusers pipeline, LoRA files, or ONNX graphs for browsers.
    """
    from pdmd.export.formats import check, check_result
    from pdmd.export.formats import export as export_student
    from pdmd.io.progress import announce
    from pdmd.teachers import compute_in

    check(model, to, format)
    if format == "onnx" and (result or dtype != "float32"):
        raise UserError("--format onnx: graphs are float32 and have no model card; leave out --dtype and --result")
    compute = compute_in(device, dtype)
    announce(f"exporting {model}")

    from pdmd.benchmark.report.markdown import table
    from pdmd.benchmark.results.result import load

    results = {path: load(path / "result.json" if path.is_dir() else path) for path in result or []}
    for path, measured in results.items():
        check_result(model, path, measured.generation.get("model", {}))
    tables = [table([measured]) for measured in results.values()]
    print(visible(export_student(model, to, format, tables, compute)))


@app.command()
def doctor() -> None:
    """Check the installation.

    It shows versions and devices, runs the built-in teacher, writes and reads a video, and says which weights the
    benchmark has.
    """
    from pdmd.benchmark.features import weights
    from pdmd.doctor import check

    passed = check()
    if weights.can_run():  # the commands need torch, too
        print(
            "\nWeights for metrics. Where there are none, the command below gets them, and so does pdmd bench --fetch:"
        )
        print(*weights.overview(), sep="\n")
    if not passed:
        raise typer.Exit(1)


def _version(value: bool) -> None:
    if value:
        print(__version__)
        raise typer.Exit


@app.callback()
def options(
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version.")
    ] = False,
) -> None: ...
