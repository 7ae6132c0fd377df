"""Lays out the `--help` of each command: the few options that most people need, examples, and then all other options.

LAYOUTS has each command's examples and groups, and cli.py gives typer the two classes below it. These classes also
answer an unknown command or option with a "pointer", a one-line hint at what to type instead.
"""

import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from typer.core import TyperCommand, TyperGroup

from pdmd.commands.pointers import PROGRAM, check_command, with_pointers
from pdmd.commands.repeats import check_repeats

#: The column in which descriptions begin. A name that reaches it gets its own line.
DESCRIPTION_COLUMN = 24
#: The large teacher in the examples.
WAN = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers"


@dataclass(frozen=True)
class Layout:
    """A command's examples, and its groups of options.

    `examples` maps the purpose of each example to its command line. `common` has the names of the few options that
    most people need, separated by spaces, and `groups` has further names by heading. All other options come last.
    """

    examples: Mapping[str, str]
    common: str = ""
    groups: Mapping[str, str] = field(default_factory=dict)


LAYOUTS = {
    "train": Layout(
        {
            "Try a small built-in teacher, in a few minutes on a CPU": "pdmd train --teacher pans --method phased",
            "See what a large model would need, before you rent a GPU": f"pdmd train --teacher {WAN} --dry-run",
            "Distil that model on a GPU": f"pdmd train --teacher {WAN} --device cuda",
            "Continue a run that was stopped": "pdmd train --resume --out runs/pans-phased",
            "Follow the curves in Weights & Biases": "pdmd train --teacher pans --report-to wandb",
        },
        "--teacher --method --set --device --out",
        {
            "Long runs": "--resume --processes --report-to",
            "Training settings": "--recipe --student --fake --trainer --accept-edited-trainer",
            "Estimating the cost": "--dry-run --gpus --json",
        },
    ),
    "sample": Layout(
        {
            "Try a built-in teacher on a CPU": 'pdmd sample sprites --prompt "a red circle" --out clip.mp4',
            "Make a clip with the student of a run": 'pdmd sample runs/wan --prompt "a dog runs" --device cuda',
            "Add a LoRA, such as a style": 'pdmd sample runs/wan --lora mine.safetensors --prompt "a dog runs"',
            "See two seeds in one picture": 'pdmd sample sprites --prompt "a red circle" --seed 0 --seed 1',
            "Sample a file of prompts": "pdmd sample runs/wan --prompts prompts.txt --out samples",
        },
        "--prompt --prompts --seed --device --out",
        {
            "Images and LoRAs": "--image --lora --lora-strength",
            "Size": "--frames --height --width",
            "Sampling": "--steps --guidance --negative-prompt --scheduler --shift --timesteps --dtype --teacher",
        },
    ),
    "bench": Layout(
        {
            "See whether a student has kept its teacher's motion": (
                "pdmd bench --suite motion --model runs/pans-phased --with-teacher"
            ),
            "Fail a CI job unless the student is as good as a stored baseline": (
                "pdmd bench --model runs/pans-phased --base baseline --junit gates.xml"
            ),
            "Measure the diversity of a folder of images that another tool made": (
                "pdmd bench --suite diversity --media images/"
            ),
        },
        "--suite --model --with-teacher --media --base --device",
        {
            "A first trial": "--dry-run --limit",
            "Output": "--out --html --markdown --junit --json --lossless --quiet",
            "Prompts and samples": "--prompts --seeds --clips --images --first-frames --names --domain",
            "Judging against a base": "--gates --allow-undecided --report-only --until-decided --with-untrained "
            "--untrained-calls --untrained-solver",
            "Sampling": "--lora --lora-strength --steps --guidance --height --width --batch-size --dtype "
            "--negative-prompt --scheduler --shift --timesteps --teacher",
            "Metrics and downloads": "--fetch --without --metric --same-seed --weights --flow --dynamic-degree",
        },
    ),
    "compare": Layout(
        {
            "Judge a folder of clips against the base's clips of the same prompts": (
                "pdmd compare base-clips/ student-clips/"
            ),
            "Judge two results of pdmd bench, and write a test report for CI": (
                "pdmd compare bench/motion/pans bench/motion/pans-phased --junit gates.xml"
            ),
            "Judge clips without any network, and so without a download": (
                "pdmd compare base-clips/ student-clips/ --flow dis-2 --without content"
            ),
            "Check that a change to your code has not altered the samples": "pdmd compare references/ new/ --same-seed",
            "Store a result as the baseline for later comparisons": (
                'pdmd compare baseline bench/motion/pans --accept --reason "first baseline"'
            ),
        },
        "--suite --device --html --accept --reason",
        {
            "Judging": "--gates --fail-if-undecided --report-only",
            "Output": "--out --markdown --junit --json --quiet",
            "Checking samples from the same seed": "--same-seed --tolerance --allow",
            "Pairing the samples": "--names --prompts --clips --images --as --other-noise --downscale --allow-swapped",
            "Metrics and downloads": "--fetch --without --metric --weights --flow",
            "Letting people vote": "--blind --question --votes",
        },
    ),
    "reproduce": Layout(
        {
            "In a clone, redraw the main table from the saved measurements": "pdmd reproduce fast-motion",
            "Train and measure its students again, which takes hours": (
                "pdmd reproduce fast-motion --runs runs/again --out reports/again"
            ),
        },
        "--runs --out",
        {
            "Changing the experiment": "--seeds --limit --set --teacher --i2v-teacher",
            "Metrics": "--fetch --weights",
        },
    ),
    "report": Layout(
        {"Show a teacher and its student side by side": "pdmd report bench/motion/pans bench/motion/pans-phased"}
    ),
    "history": Layout({"Plot all results in a folder, such as the checkpoints of a run": "pdmd history bench/motion"}),
    "prompts": Layout(
        {"Save the prompts of the suite motion, with their ids": "pdmd prompts motion --out prompts.jsonl"}
    ),
    "export": Layout(
        {
            "Write a whole model for diffusers": "pdmd export runs/wan wan-4-steps",
            "Write LoRA files, for example for ComfyUI": "pdmd export runs/wan wan-lora --format lora",
        }
    ),
    "doctor": Layout(
        {
            "Check a new installation": "pdmd doctor",
            "Download a metric's network before you go offline": "pdmd doctor --fetch dinov2",
            "Skip one of the listed networks, here the 17 GB for prompt accuracy": (
                "pdmd doctor --fetch raft --fetch qwen_vl --without prompt_match"
            ),
        }
    ),
}


class Program(TyperGroup):
    """The program `pdmd`, with pdmd's pointers in place of typer's suggestions for an unknown command or option."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        with with_pointers(PROGRAM, self.get_params(ctx)):
            return super().parse_args(ctx, args)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if not ctx.resilient_parsing:  # which it is while a shell completes a word
            check_command(args[0], self.list_commands(ctx))
        return super().resolve_command(ctx, args)


class GroupedCommand(TyperCommand):
    """A command whose help follows LAYOUTS.

    typer can group options only with the library rich, which is slow to import. This class also writes the usage line
    and each option's row, because typer's differ between its versions and show Python's types.
    """

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the arguments as typer does, and warn of values that are overridden. For an unknown option, raise
        UserError with a hint at what to type instead."""
        words = list(args)  # typer empties `args`
        parameters = self.get_params(ctx)
        with with_pointers(str(self.name), parameters):
            remaining = super().parse_args(ctx, args)
        if not ctx.resilient_parsing:
            check_repeats(str(self.name), parameters, words, ctx.params)
        return remaining

    def collect_usage_pieces(self, ctx: Any) -> list[str]:
        """Return the words of the usage line after the command's name, such as ["[OPTIONS]", "BASE", "STUDENT"]."""
        pieces = ["[OPTIONS]"]
        for parameter in self.get_params(ctx):
            if parameter.param_type_name == "argument":
                name = _argument_name(parameter)
                pieces.append(name if parameter.required else f"[{name}]")
        return pieces

    def format_options(self, ctx: Any, formatter: Any) -> None:  # newer versions of typer keep these types private
        """Write the required arguments, the common options, the examples, and then the rest."""
        layout = LAYOUTS[str(self.name)]
        required: list[tuple[str, str]] = []
        optional: list[tuple[str, str]] = []
        options = {}
        for parameter in self.get_params(ctx):
            if getattr(parameter, "hidden", False):
                continue
            if parameter.param_type_name == "argument":
                arguments = required if parameter.required else optional
                arguments.append((_argument_name(parameter), _description(parameter)))
            else:
                options[parameter.opts[0]] = (_option_name(parameter), _description(parameter))

        def take(names: str) -> str:
            return _two_columns([options.pop(name) for name in names.split()], formatter.width)

        sections = {
            "Arguments": _two_columns(required, formatter.width),
            "Common options": take(layout.common),
            "Examples": "".join(f"  # {purpose}\n  {example}\n" for purpose, example in layout.examples.items()),
            **{heading: take(names) for heading, names in layout.groups.items()},
            "Optional arguments": _two_columns(optional, formatter.width),
            "Other options" if layout.common else "Options": take(" ".join(options)),
        }
        for heading, text in sections.items():
            if text:
                with formatter.section(heading):
                    formatter.write(text)


def _argument_name(argument: Any) -> str:
    name: str = argument.metavar or argument.name.upper()
    return f"{name}..." if argument.nargs == -1 else name


def _option_name(option: Any) -> str:
    """Return an option as it is typed, such as `--out DIR`. Without a metavar, the value is named after the option."""
    spellings = ", ".join(sorted(option.opts, key=len) + option.secondary_opts)
    if option.is_flag:
        return spellings
    return f"{spellings} {option.metavar or option.opts[0].lstrip('-').upper()}"


def _description(parameter: Any) -> str:
    """Return a parameter's help with its default.

    A help text may state the default itself, in brackets after two spaces: "The seed.  [0]" then becomes
    "The seed.  [default: 0]". Otherwise the parameter's own default is appended, if it is a number, a text or a path.
    """
    text: str = parameter.help or ""  # with a newer click, an older typer loses the help of an argument
    if "  [" in text:
        return text.replace("  [", "  [default: ")
    has_default = isinstance(parameter.default, str | int | float | Path) and parameter.default != ""
    if has_default and not getattr(parameter, "is_flag", False):
        return f"{text}  [default: {parameter.default}]"
    return text


def _two_columns(rows: Sequence[tuple[str, str]], width: int) -> str:
    """Return the names and their wrapped descriptions as two columns. Lines do not break at hyphens, which would split
    options and file names."""
    indent = " " * DESCRIPTION_COLUMN
    wrapper = textwrap.TextWrapper(width, subsequent_indent=indent, break_on_hyphens=False, break_long_words=False)
    lines = []
    for name, description in rows:
        wrapper.initial_indent = f"  {name}  ".ljust(DESCRIPTION_COLUMN)
        if len(wrapper.initial_indent) > DESCRIPTION_COLUMN:
            lines.append(f"  {name}")
            wrapper.initial_indent = indent
        lines += wrapper.wrap(description)
    return "".join(f"{line}\n" for line in lines)
