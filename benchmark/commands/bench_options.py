"""The options of `pdmd bench`, with their help. bench.py gives typer a parameter for each field of `Options`, and
`pdmd.bench` fills the same fields from its keyword arguments.

A help text may end with its default in brackets, after two spaces. pdmd/commands/help.py prints that as
"[default: ...]".
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from pdmd.commands import shared_options as shared

from ..suites import ALL, SUITES


@dataclass(frozen=True)
class Options:
    """The arguments and options of the command line."""

    action: Annotated[
        str | None,
        typer.Argument(
            metavar="prepare-i2v", help="Only make first frames for the motion-i2v suite.", show_default=False
        ),
    ] = None
    suite: Annotated[str | None, typer.Option(help=f"{', '.join(SUITES)}, or all that fit the model.  [motion]")] = None
    model: Annotated[
        list[str] | None,
        typer.Option(
            metavar="MODEL",
            help="A run, a checkpoint (RUN/checkpoints means all), a student, a diffusers pipeline, or "
            "FILE.py:FUNCTION; repeatable.  [the newest run]",
        ),
    ] = None
    teacher: Annotated[
        str | None,
        typer.Option(
            metavar="MODEL",
            help=f"{shared.MOVED_TEACHER} {shared.OWN_TEACHER} Its prompts then replace the suite's.",
        ),
    ] = None
    lora: shared.Lora = None
    lora_strength: Annotated[
        list[float] | None, typer.Option(metavar="X", help="The LoRA scale; repeat it for a sweep.  [1]")
    ] = None
    scheduler: shared.Scheduler = None
    shift: shared.Shift = None
    timesteps: shared.Timesteps = None
    base: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="The model, folder, stored result or baseline that the others are judged against.  "
            "[the first, or a student's teacher]",
        ),
    ] = None
    until_decided: Annotated[
        bool,
        typer.Option(
            "--until-decided", help="Sample in rounds, and stop a model once it has passed or failed against the base."
        ),
    ] = False
    gates: shared.Gates = None
    with_teacher: Annotated[
        bool,
        typer.Option(
            "--with-teacher",
            help="Also measure a LoRA's base, or a student's teacher with the fine-tune and CFG of its training.",
        ),
    ] = False
    with_untrained: Annotated[
        bool,
        typer.Option(
            "--with-untrained",
            help="Also measure the teacher, and undistilled baselines: the teacher with fewer steps.",
        ),
    ] = False
    untrained_calls: Annotated[
        list[int] | None,
        typer.Option(metavar="N", help="The NFE of an undistilled baseline; repeatable.  [4, 8, 16, 32]"),
    ] = None
    untrained_solver: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME",
            help="The solver of the undistilled baselines: euler, pc (predictor-corrector), or unguided (Euler "
            "without CFG); repeatable.  [all; with --untrained-calls, euler and pc]",
        ),
    ] = None
    media: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="DIR",
            help="A folder of videos or images from any tool, which pdmd only reads (docs/measure.md); repeatable.",
        ),
    ] = None
    names: shared.Names = None
    domain: Annotated[
        str | None,
        typer.Option(help="Whose prompts: open (real models), sprites or pans.  [the manifest's, else open]"),
    ] = None
    out: Annotated[
        Path | None,
        typer.Option(metavar="DIR", help="The folder for results; --suite all adds one per suite.  [bench/SUITE]"),
    ] = None
    metric: shared.Metric = None
    weights: shared.Weights = None
    fetch: shared.Fetch = False
    prompts: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="A file of prompts to use instead of the suite's: text, JSON or a table."),
    ] = None
    first_frames: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="Input images for motion-i2v or for editing: a folder from prepare-i2v, or one with files ID.png.  "
            "[rendered for sprites]",
        ),
    ] = None
    limit: Annotated[
        int | None,
        typer.Option(
            metavar="N", help="Use only the first N prompts, or N images of an unconditional model.  [all; 256 images]"
        ),
    ] = None
    seeds: Annotated[
        int | None,
        typer.Option(
            metavar="N", help="Samples for each prompt. Existing samples are reused.  [1 for motion, 8 for diversity]"
        ),
    ] = None
    dynamic_degree: Annotated[
        str, typer.Option(metavar="NAME", help="Whose code to run: pdmd, or vbench (slower; install it yourself).")
    ] = "pdmd"
    flow: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="Estimate flow by DIS: dis-1, dis-2 or dis-3.  [RAFT if you have its weights]"
        ),
    ] = None
    steps: Annotated[
        list[int] | None,
        typer.Option(
            metavar="N",
            help="A pipeline's sampling steps; repeat it for a sweep. For an unconditional model, the steps of "
            "the reference.",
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
            help="Samples generated at once. Another value changes their rounding, so they are made again.  "
            "[8; fewer if they are large for the GPU, or if a model takes no batches]",
        ),
    ] = None
    clips: Annotated[bool, typer.Option("--clips", help="For diversity: generate clips instead of images.")] = False
    same_seed: Annotated[
        bool,
        typer.Option("--same-seed", help="With several models: also report PSNR, SSIM and LPIPS against the base."),
    ] = False
    lossless: Annotated[bool, typer.Option("--lossless", help="Write lossless videos: FFV1 instead of H.264.")] = False
    device: shared.Device = "cpu"
    dtype: Annotated[
        str | None,
        typer.Option(help="The precision: float32 or bfloat16.  [bfloat16; on a CPU float32, unless unconditional]"),
    ] = None
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Estimate the samples, time, cost and downloads without sampling.")
    ] = False
    quiet: Annotated[bool, typer.Option("--quiet", help="Show no progress bars or settings.")] = False
    json: shared.Json = None

    @property
    def wants_untrained(self) -> bool:
        """Return whether any option asks for undistilled baselines, which are the teacher with fewer steps."""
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
