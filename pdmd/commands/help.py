"""The layout of the long commands' help: examples, then the options in groups, with the usual ones first."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from typer.core import TyperCommand


@dataclass(frozen=True)
class Layout:
    """A command's examples, and the options under each heading, separated by spaces. Unlisted options come last."""

    examples: tuple[str, ...]
    groups: Mapping[str, str]


LAYOUTS = {
    "train": Layout(
        (
            "pdmd train --teacher pans --method phased",
            "pdmd train --teacher Wan-AI/Wan2.1-T2V-1.3B-Diffusers --dry-run",
        ),
        {
            "Common options": "--teacher --method --out --device --processes --resume",
            "Training settings": "--recipe --set --student --fake --trainer",
            "Estimating the cost": "--dry-run --gpus --json",
        },
    ),
    "sample": Layout(
        (
            'pdmd sample sprites --prompt "a red circle" --out clip.mp4',
            'pdmd sample runs/wan --prompt "a dog runs" --device cuda',
        ),
        {
            "Common options": "--prompt --image --seed --out --device",
            "Size": "--frames --height --width",
            "Sampling": "--steps --guidance --negative-prompt --scheduler --shift --timesteps --lora "
            "--lora-strength --dtype",
        },
    ),
    "bench": Layout(
        (
            "pdmd bench --suite motion --model runs/pans-phased --with-untrained",
            "pdmd bench --suite diversity --media images/ --fetch",
        ),
        {
            "Common options": "--suite --model --media --with-teacher --with-untrained --device --fetch --out",
            "Sampling less": "--until-decided --gates --dry-run",
            "Prompts and samples": "--prompts --limit --seeds --clips --first-frames",
            "Baselines": "--base --teacher --untrained-calls --untrained-solver",
            "Sampling": "--steps --guidance --negative-prompt --scheduler --shift --timesteps --lora "
            "--lora-strength --height --width --batch-size --dtype",
            "Reading --media": "--names --domain",
            "Metrics": "--weights --flow --dynamic-degree",
            "Output": "--json --lossless --quiet",
        },
    ),
    "compare": Layout(
        (
            "pdmd compare base-clips/ student-clips/",
            "pdmd compare bench/motion/pans bench/motion/pans-phased --junit gates.xml",
            "pdmd compare references/ new/ --same-seed",
        ),
        {
            "Common options": "--suite --gates --fail-if-undecided --device --fetch --out",
            "Samples from the same seed": "--same-seed --tolerance --allow",
            "Pairing and measuring": "--as --names --prompts --clips --other-noise --weights",
            "Output": "--html --markdown --junit --json",
            "Updating the baseline": "--accept --reason",
            "Blind vote": "--blind --question --votes",
        },
    ),
    "reproduce": Layout(
        (
            "pdmd reproduce fast-motion",
            "pdmd reproduce fast-motion --runs runs/again --out reports/again",
        ),
        {
            "Common options": "--runs --out",
            "Changing the experiment": "--seeds --limit --set --teacher --i2v-teacher",
            "Metrics": "--fetch --weights",
        },
    ),
}


class GroupedCommand(TyperCommand):
    """A command whose help follows LAYOUTS. typer's own groups need rich, which is slow to import."""

    def format_options(self, ctx: Any, formatter: Any) -> None:  # newer versions of typer keep these types private
        layout = LAYOUTS[str(self.name)]
        with formatter.section("Examples"):
            for example in layout.examples:
                formatter.write(f"  {example}\n")

        arguments, options = [], {}
        for parameter in self.get_params(ctx):
            row = parameter.get_help_record(ctx)
            if row is None:  # a hidden option
                continue
            if parameter.param_type_name == "argument":
                arguments.append(row)
            else:
                options[parameter.opts[0]] = row

        sections = {"Arguments": arguments}
        for heading, names in layout.groups.items():
            sections[heading] = [options.pop(name) for name in names.split()]
        sections["Other options"] = list(options.values())
        for heading, rows in sections.items():
            if rows:
                with formatter.section(heading):
                    formatter.write_dl(rows, col_max=22)  # a longer option gets its own line
