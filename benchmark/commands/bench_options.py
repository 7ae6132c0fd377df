"""The options of `pdmd bench`, with their help.

A help text may end with its default in brackets, after two spaces. pdmd/commands/help.py prints that as
"[default: ...]".
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from pdmd.commands import shared_options as shared

from ..suites import ALL


@dataclass(frozen=True)
class Options:
    """The arguments and options of the command line."""

    action: Annotated[
        str | None,
        typer.Argument(
            metavar="prepare-i2v",
            help="Measure nothing, and generate input images for the suite motion-i2v with one --model. Pass their "
            "folder to --first-frames later. With --suite diversity, it generates images to edit.",
            show_default=False,
        ),
    ] = None
    suite: Annotated[
        str | None,
        typer.Option(
            help=f"The suite to run, from the list above. Give {ALL} to run every suite that fits the model.  [motion]"
        ),
    ] = None
    model: Annotated[
        list[str] | None,
        typer.Option(
            metavar="MODEL",
            help="A model to sample and measure. Give the folder of a run, of a checkpoint or of an exported student; "
            "a diffusers pipeline as a folder or a Hugging Face hub id; or a built-in teacher such as pans. "
            "RUN/checkpoints stands for all checkpoints of a run. FILE.py:FUNCTION names your function that "
            "takes a prompt and a seed, and returns an image or a clip. Repeat the option to compare "
            "models.  [the newest finished run in runs/, or else sprites]",
        ),
    ] = None
    teacher: Annotated[
        str | None,
        typer.Option(
            metavar="MODEL",
            help=f"{shared.MOVED_TEACHER} {shared.OWN_TEACHER} The module's prompts then replace the suite's prompts. "
            "To measure the teacher too, use --with-teacher.",
        ),
    ] = None
    lora: shared.Lora = None
    lora_strength: Annotated[
        list[float] | None,
        typer.Option(
            metavar="X",
            help="The scale of the LoRAs, such as 0.5 for half of their effect. Repeat the option to measure several "
            "scales, each in a row of the table.  [1]",
        ),
    ] = None
    scheduler: shared.Scheduler = None
    shift: shared.Shift = None
    timesteps: shared.Timesteps = None
    base: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="The base, which the other models are judged against. Name one of this command's models or folders, "
            "the folder of an earlier result, or a baseline that you stored with pdmd compare --accept.  [a "
            "student's teacher if it is measured, or else the first model]",
        ),
    ] = None
    until_decided: Annotated[
        bool,
        typer.Option(
            "--until-decided",
            help="Save samples by judging in rounds, after 16, 32, 64, 128 and all prompts. A model stops as soon as "
            "it has passed or failed against the base. An early stop tends to overstate a loss, so leave this "
            "option out for numbers that you will publish.",
        ),
    ] = False
    gates: shared.Gates = None
    with_teacher: Annotated[
        bool,
        typer.Option(
            "--with-teacher",
            help="Also measure the original model, for comparison. For a student, this is its teacher, with the "
            "settings used in training and the student's --lora. For a pipeline, it is the model without the LoRA.",
        ),
    ] = False
    with_untrained: Annotated[
        bool,
        typer.Option(
            "--with-untrained",
            help="Also measure the teacher and the undistilled teacher, which is the teacher sampled with few steps. "
            "This shows whether training gained anything: a student should beat the undistilled teacher at the "
            "same cost.",
        ),
    ] = False
    untrained_calls: Annotated[
        list[int] | None,
        typer.Option(
            metavar="N",
            help="Sample the undistilled teacher with N calls of its network for each sample. This number is called "
            "NFE, and a step with classifier-free guidance (CFG) takes two calls. Implies --with-untrained. "
            "Repeatable.  [4, 8, 16 and 32, as far as they are below the teacher's NFE]",
        ),
    ] = None
    untrained_solver: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME",
            help="How to sample the undistilled teacher: euler (Euler steps), pc (a predictor-corrector), or unguided "
            "(Euler steps without CFG). Implies --with-untrained. Repeatable.  [euler and pc; also unguided if "
            "the teacher uses CFG and you give no --untrained-calls]",
        ),
    ] = None
    media: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="DIR",
            help="Measure a folder of videos or images that another tool made. pdmd does not change the folder. "
            "Repeat the option to compare folders (docs/measure.md).",
        ),
    ] = None
    names: shared.Names = None
    domain: Annotated[
        str | None,
        typer.Option(
            help="Which version of the suite's prompts the files of --media show: open for real models, or sprites or "
            "pans for the built-in teacher of that name.  [what the folder's manifest says, or else open]"
        ),
    ] = None
    out: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="The folder for the results, with a subfolder for each model. With --suite all, each suite gets a "
            "subfolder first.  [bench/SUITE]",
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
            help="Use the prompts in this file instead of the suite's prompts. Give a .txt file with one prompt in "
            "each line, a .jsonl or .json file, or a table such as a .csv file with a column named prompt.",
        ),
    ] = None
    first_frames: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="The input images for the suite motion-i2v, or for a model that edits images. Give a folder that "
            "prepare-i2v wrote, or a folder with an image for each prompt, named after the prompt's id as "
            "ID.png.  [pdmd draws them for sprites-i2v]",
        ),
    ] = None
    limit: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            help="Use only the first N prompts, for a quick trial. With few prompts, the verdict is often undecided. "
            "For an unconditional model, N is the number of images.  [all prompts, or 256 images]",
        ),
    ] = None
    seeds: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            help="The number of samples for each prompt. If you raise it later, pdmd reuses the samples that it "
            "has.  [8 for diversity, 2 for text, and 1 for the other suites]",
        ),
    ] = None
    dynamic_degree: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Whose code computes dynamic degree, the share of clips that clearly move by VBench's rule: pdmd, or "
            "vbench. VBench's code is slower, and you have to install it.",
        ),
    ] = "pdmd"
    flow: shared.Flow = None
    steps: Annotated[
        list[int] | None,
        typer.Option(
            metavar="N",
            help="The number of sampling steps of a pipeline. Repeat the option to measure several numbers, each in a "
            "row of the table. For an unconditional model, it sets the steps of the teacher that serves as the "
            "reference.  [the model's steps]",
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
            help="The number of samples that are generated at once. Lower it if you run out of memory. The batch size "
            "affects rounding, so pdmd generates the samples again if you change it.  [that of a model's existing "
            "samples; else 8, and fewer for samples that are large for the GPU, or for a model that takes no batches]",
        ),
    ] = None
    clips: Annotated[
        bool,
        typer.Option(
            "--clips",
            help="Make the suite diversity compare clips instead of single images. Use it for a video model that was "
            "not trained on images.",
        ),
    ] = False
    same_seed: Annotated[
        bool,
        typer.Option(
            "--same-seed",
            help="Also measure how close each sample is to the base's sample from the same seed, by PSNR, SSIM and "
            "LPIPS. This suits a cached or quantised model, which should draw the same scenes as its base.",
        ),
    ] = False
    lossless: Annotated[
        bool,
        typer.Option(
            "--lossless",
            help="Store the generated clips without loss, as FFV1 instead of H.264. The files are larger, but "
            "compression cannot affect the metrics.",
        ),
    ] = False
    device: shared.Device = "cpu"
    dtype: Annotated[
        str | None,
        typer.Option(
            help="The precision of the models: float32 or bfloat16.  [bfloat16 on a GPU, float32 on a CPU; for an "
            "unconditional model, the faster of the two]"
        ),
    ] = None
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run",
            help="Print the samples, time, cost and downloads that the benchmark would need, and do not run it. This "
            "needs neither the model's weights nor a GPU.",
        ),
    ] = False
    quiet: Annotated[
        bool, typer.Option("--quiet", help="Hide the progress bars, and the lines that say how each model is sampled.")
    ] = False
    json: shared.Json = None

    @property
    def wants_untrained(self) -> bool:
        return bool(self.with_untrained or self.untrained_calls or self.untrained_solver)

    @property
    def has_sweep(self) -> bool:
        """Return whether a model is measured with several numbers of steps, or at several LoRA strengths."""
        return len(self.steps or ()) > 1 or len(self.lora_strength or ()) > 1

    @property
    def has_several_rows(self) -> bool:
        """Return whether the result table has more than one row, in which case the benchmark writes a joint report."""
        named = len(self.model or ()) + len(self.media or ())
        return named > 1 or bool(self.base) or self.with_teacher or self.wants_untrained or self.has_sweep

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
