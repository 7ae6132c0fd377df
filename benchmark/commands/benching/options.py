"""`Options`, the one record of the command `pdmd bench`'s options and the function `pdmd.bench`'s arguments.

typer reads an option's type and its help from the annotation of its field. The types in `shared` are options that other
commands have too. The last fields can only be set in Python.

A help text may end with its default in brackets, after two spaces. pdmd/commands/help.py prints that as
"[default: ...]".
"""

import inspect
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import Annotated, Any

import typer

from pdmd.commands import shared_options as shared
from pdmd.flow_model import FlowModel
from pdmd.teachers.sources.model_source import ModelSource

from ...suites import ALL
from ..verdict_options import AllowUndecided, ReportOnly

#: The `kind` of a model that the caller of `pdmd.bench` has loaded already.
LOADED = "loaded"
#: The fields of a Request that `pdmd.bench` takes, although the command has no option for them.
REQUEST_SETTINGS = ("codec", "command", "gated", "media_first", "name_patterns", "needed", "reports", "shard")


@dataclass(frozen=True)
class Options:
    """What the user asks of a benchmark."""

    action: Annotated[
        str | None,
        typer.Argument(
            metavar="prepare-i2v",
            help="Measure nothing, and make the input images for --first-frames with an image model.",
            show_default=False,
        ),
    ] = None
    suite: Annotated[
        str | None,
        typer.Option(help=f"The suite to run. Give {ALL} for every suite that fits the model.  [motion]"),
    ] = None
    model: Annotated[
        list[str] | None,
        typer.Option(
            "--model",  # typer 0.27 would name the option after its metavar, as --MODEL
            metavar="MODEL",
            help="A model to measure: a run, a checkpoint, a student, a pipeline's folder or hub id, or a built-in "
            "teacher. Repeatable.  [the newest finished run, with its teacher]",
        ),
    ] = None
    teacher: Annotated[
        str | None,
        typer.Option(
            metavar="MODEL",
            help=f"{shared.MOVED_TEACHER} {shared.OWN_TEACHER}",
        ),
    ] = None
    lora: shared.Lora = None
    lora_strength: Annotated[
        list[float] | None,
        typer.Option(
            metavar="X",
            help="The scale of the LoRAs. Repeat the option to compare several scales.  [1]",
        ),
    ] = None
    scheduler: shared.Scheduler = None
    shift: shared.Shift = None
    timesteps: shared.Timesteps = None
    base: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="The model, earlier result or baseline to judge against.  [the teacher, or the first model]",
        ),
    ] = None
    until_decided: Annotated[
        bool,
        typer.Option(
            "--until-decided",
            help="Judge in rounds, and stop sampling a model as soon as it has failed. A pass needs all prompts. An "
            "early stop tends to overstate a loss.",
        ),
    ] = False
    gates: shared.Gates = None
    allow_undecided: AllowUndecided = False
    report_only: ReportOnly = False
    with_teacher: Annotated[
        bool,
        typer.Option(
            "--with-teacher",
            help="Also measure the student's teacher, which gets the same --lora. For a pipeline with a LoRA, also "
            "measure the pipeline without it.",
        ),
    ] = False
    with_untrained: Annotated[
        bool,
        typer.Option(
            "--with-untrained",
            help="Also measure the teacher and the undistilled teacher, to see whether training gained anything.",
        ),
    ] = False
    untrained_calls: Annotated[
        list[int] | None,
        typer.Option(
            metavar="N",
            help="The NFE of the undistilled teacher. Repeatable.  [4, 8, 16 and 32, if below the teacher's]",
        ),
    ] = None
    untrained_solver: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME",
            help="How to sample the undistilled teacher: euler, pc (a predictor-corrector) or unguided. Repeatable.",
        ),
    ] = None
    media: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="DIR",
            help="Measure a folder of videos or images that another tool made (docs/evaluate.md). Repeatable.",
        ),
    ] = None
    names: shared.Names = None
    domain: Annotated[
        str | None,
        typer.Option(
            help="Which version of the suite's prompts the files of --media show: open (for real models), sprites or "
            "pans."
        ),
    ] = None
    out: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="The folder for the results.  [bench/SUITE]",
        ),
    ] = None
    metric: shared.Metric = None
    weights: shared.Weights = None
    fetch: shared.Fetch = False
    without: shared.Without = None
    prompts: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Use your own prompts, such as a .txt file with one prompt in each line (docs/files.md).",
        ),
    ] = None
    first_frames: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="The input images for motion-i2v or an editing model, such as the folder that prepare-i2v wrote.",
        ),
    ] = None
    limit: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            help="Use only the first N prompts, for a quick trial.",
        ),
    ] = None
    seeds: Annotated[
        str | None,
        typer.Option(
            metavar="N",
            help="A fixed number of samples for each prompt, or max for as many as a verdict may need.  [8 for "
            "diversity, 2 for text, or else 1; doubled while a verdict is undecided; up to a stored base's]",
        ),
    ] = None
    dynamic_degree: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Whose code computes VBench's dynamic degree: pdmd or vbench.",
        ),
    ] = "pdmd"
    flow: shared.Flow = None
    steps: Annotated[
        list[int] | None,
        typer.Option(
            metavar="N",
            help="The number of steps of a pipeline. Repeat the option to compare several numbers.  [the model's "
            "steps]",
        ),
    ] = None
    guidance: shared.Guidance = None
    negative_prompt: shared.NegativePrompt = None
    height: shared.Height = None
    width: shared.Width = None
    batch_size: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            help="The number of samples that are made at once. Lower it if you run out of memory, but a change makes "
            "all samples again.  [up to 8]",
        ),
    ] = None
    clips: Annotated[
        bool,
        typer.Option(
            "--clips",
            help="Make the suite diversity compare clips. Use it for a video model that was not trained on images.",
        ),
    ] = False
    images: Annotated[
        bool,
        typer.Option("--images", help="Measure the images of --media, even if videos beside them have the same names."),
    ] = False
    same_seed: Annotated[
        bool,
        typer.Option(
            "--same-seed",
            help="Also measure PSNR, SSIM and LPIPS against the base's sample from the same seed.",
        ),
    ] = False
    lossless: Annotated[
        bool,
        typer.Option(
            "--lossless",
            help="Store the clips as lossless FFV1 instead of H.264.",
        ),
    ] = False
    device: shared.Device = "cpu"
    dtype: Annotated[
        str | None,
        typer.Option(
            help="The precision of the models: float32 or bfloat16.  [bfloat16 on a GPU, usually float32 on a CPU]"
        ),
    ] = None
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run",
            help="Only estimate the time, cost and downloads. This needs neither the model's weights nor a GPU.",
        ),
    ] = False
    quiet: Annotated[bool, typer.Option("--quiet", help="Print only one line for each student.")] = False
    json: shared.Json = None
    markdown: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Also write the student's comparison as Markdown, for a pull request."),
    ] = None
    html: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Also write the comparison as a page, with the samples embedded."),
    ] = None
    junit: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Also write the student's comparison as JUnit XML, for CI."),
    ] = None

    _: KW_ONLY  # what follows is not on the command line
    is_from_python: bool = False
    in_memory: Mapping[str, ModelSource] = field(default_factory=dict)  # Python objects, by their names in `model`
    teacher_in_memory: FlowModel | None = None  # in place of --teacher FILE.py:FUNCTION
    prompt_texts: Sequence[str] = ()  # a list of prompts; `prompts` is then a temporary file with the same prompts
    request_settings: Mapping[str, Any] = field(default_factory=dict)  # by their names in REQUEST_SETTINGS

    @property
    def given(self) -> list[str]:
        """Return the names of the settings that the user has changed from their defaults."""
        changed = [option.name for option in COMMAND_LINE if getattr(self, option.name) not in (option.default, [])]
        return [*changed, *self.request_settings]

    @property
    def modules_in_memory(self) -> list[FlowModel]:
        """Return the FlowModels that were passed to `pdmd.bench`, whether as the teacher or among the models."""
        modules = [self.teacher_in_memory, *(source.module for source in self.in_memory.values())]
        return [module for module in modules if module is not None]

    @property
    def comparison_files(self) -> dict[str, Path]:
        """Return the files that the user wants the student's comparison in, by option."""
        files = {"--markdown": self.markdown, "--junit": self.junit, "--html": self.html}
        return {option: path for option, path in files.items() if path}

    @property
    def wants_untrained(self) -> bool:
        return bool(self.with_untrained or self.untrained_calls or self.untrained_solver)

    @property
    def has_sweep(self) -> bool:
        """Return whether a model is measured with several numbers of steps, or at several LoRA strengths."""
        return len(self.steps or ()) > 1 or len(self.lora_strength or ()) > 1

    @property
    def has_several_rows(self) -> bool:
        """Return whether the result table may have more than one row, which gives a joint report."""
        named = len(self.model or ()) + len(self.media or ())
        return named != 1 or bool(self.base) or self.with_teacher or self.wants_untrained or self.has_sweep

    @property
    def lacks_gpu(self) -> bool:
        """Return whether this is a dry run for a GPU, on a machine that has no GPU."""
        if not (self.dry_run and self.device.partition(":")[0] == "cuda"):
            return False
        import torch

        return not torch.cuda.is_available()

    def folder_of(self, suite: str) -> Path:
        """Return the folder for a suite's results: --out, or by default bench/SUITE. With --suite all, each suite gets
        a subfolder of --out."""
        if self.out and self.suite != ALL:
            return self.out
        return (self.out or Path("bench")) / suite

    @property
    def last_steps(self) -> int | None:
        """Return the last value of --steps, or None without that option. Benchmarks of models that take no prompts
        cannot sweep over steps, so they use only this value."""
        return self.steps[-1] if self.steps else None


#: The fields of Options that are on the command line, as the parameters of a function.
COMMAND_LINE = [
    parameter
    for parameter in inspect.signature(Options).parameters.values()
    if parameter.kind != parameter.KEYWORD_ONLY
]
