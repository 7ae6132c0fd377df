"""Builds the typer app of the program `pdmd` from its commands.

The exit codes are 0 when a command is done, 1 if a gate has failed, 2 for bad input, 3 for a defect in pdmd, and 130 if
the command was interrupted and has saved its state.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import copy
from pathlib import Path
from typing import Annotated

import typer

from pdmd.benchmark.commands.bench import bench
from pdmd.benchmark.commands.compare import compare
from pdmd.benchmark.commands.history import history
from pdmd.benchmark.commands.prompts import prompts
from pdmd.benchmark.commands.report import report
from pdmd.commands.doctor import doctor
from pdmd.commands.export import export
from pdmd.commands.help import GroupedCommand, Program
from pdmd.commands.sample import sample
from pdmd.commands.train import train
from pdmd.errors import UserError
from pdmd.reproduce.command import reproduce
from pdmd.teachers.sources.single_file import MayBeLora
from pdmd.version import __version__

PACKAGE = Path(__file__).parent
#: The manual: in the package, or beside it in a checkout.
DOCS = PACKAGE / "docs" if (PACKAGE / "docs").exists() else PACKAGE.parent / "docs"

# In both texts, a line with \b keeps typer from rewrapping the paragraph below it.
HELP = """Distil a diffusion model into a few steps, and measure what it has lost.

pdmd trains a fast model, the student, to imitate a slow image or video model, the teacher. It also measures whether a
student has lost motion or diversity, or shows artefacts. You can measure models and samples from other tools too.

To see the options and examples of a command, type pdmd COMMAND --help.
"""
EPILOG = f"""\b
To try pdmd on a CPU, distil a built-in teacher and measure its student:
  pdmd train --teacher pans --out runs/pans-phased
  pdmd bench --model runs/pans-phased --with-teacher

Documentation: {DOCS}
"""

app = typer.Typer(
    cls=Program,
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,  # rich takes longer to import than all the rest of --help
    context_settings={"max_content_width": 120, "help_option_names": ["-h", "--help"]},
    help=HELP,
    epilog=EPILOG,
)
#: The option with which each command takes a LoRA.
LORA_OPTIONS = {"train": "--set teacher_lora=FILE", "sample": "--lora FILE", "bench": "--lora FILE"}


@contextmanager
def _advice_on_loras(command: str) -> Iterator[None]:
    """Wrap a command. If the user gives a LoRA in place of a model, add the command's option for LoRAs to the error."""
    try:
        yield
    except MayBeLora as error:
        if command not in LORA_OPTIONS:
            raise
        raise UserError(f"{error}; a LoRA goes into {LORA_OPTIONS[command]}, beside its base model") from error


for command in train, sample, bench, report, compare, history, prompts, reproduce, export, doctor:
    with_advice = _advice_on_loras(command.__name__)(command)  # the context manager serves as a decorator
    app.command(command.__name__, cls=GroupedCommand)(with_advice)


def app_for(words: Sequence[str]) -> typer.Typer:
    """Return the app for these command-line arguments. If they begin with a command, the app has only that command.

    That saves time, because typer builds the options of every command before it runs any.
    """
    narrowed = copy(app)
    named = [command for command in app.registered_commands if command.name in words[:1]]
    narrowed.registered_commands = named or app.registered_commands
    return narrowed


def _version(value: bool) -> None:
    if value:
        print(__version__)
        raise typer.Exit


@app.callback()
def options(
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print pdmd's version and exit.")
    ] = False,
    debug: Annotated[  # declared only for --help; io/console/command.py takes it out of the arguments itself
        bool,
        typer.Option(
            "--debug", help="Show the full traceback of an error, with its causes. Setting PDMD_DEBUG=1 does the same."
        ),
    ] = False,
) -> None: ...
