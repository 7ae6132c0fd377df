"""Print docs/commands.md from the commands' own help.

python -m tests.scripts.commands_page > docs/commands.md
"""

from __future__ import annotations

import re
import textwrap

import typer
from typer.testing import CliRunner

from pdmd.cli import app

HEAD = """# Commands

This page is generated from `pdmd COMMAND --help`. A repeatable option can be given several times. Other pages list
[the keys of `--set`](settings.md) and [the environment variables](install.md#environment-variables).

| command | what it does |
| --- | --- |
{commands}

The exit code is 0 if the command is done, 1 if a gate failed, 2 for bad input, 3 for a defect of pdmd, and 130 after an
interruption.

{options}
"""
#: A width at which the help wraps no line.
UNWRAPPED = 10_000
#: A page of the manual, which becomes a link.
PAGE = r"docs/(?P<page>[\w-]+\.md)"
#: Code of several words.
PHRASE = r"--set \w+=\w+|--suite all|torchrun --[^)]+"
#: What else is set as code: options, paths, file names, endings, patterns and settings.
CODE = r"--[a-z][\w-]*|(?<![\w.])\.[a-z]\w+|[\w{}-]+(?:[/._:=][\w{}-]*[A-Za-z}][\w{}-]*)+(?:=\w+)?"


def help_of(*command: str) -> str:
    return CliRunner().invoke(app, [*command, "--help"], prog_name="pdmd", terminal_width=UNWRAPPED).stdout


def markdown(text: str) -> str:
    """A line of help with links and code spans."""

    def marked(match: re.Match[str]) -> str:
        return f"[{match['page']}]({match['page']})" if match["page"] else f"`{match[0]}`"

    return re.sub(f"{PAGE}|{PHRASE}|{CODE}", marked, text)


def table(heading: str, rows: str) -> str:
    """A section of the help as a table. A long name has its description on the next line."""
    lines = [f"| {markdown(heading)} | |", "| --- | --- |"]
    for name, description in re.findall(r"^  (\S.*?)\s{2,}(\S.*)", rows, re.MULTILINE):
        description, _, default = description.partition("  [default: ")
        if default:
            description += f" Default: {default.removesuffix(']')}.".replace("?.", "?")
        choices = name.replace("|", "` or `")  # GitHub and mkdocs differ on how a cell's code escapes a bar
        lines.append(f"| `{choices}` | {markdown(description)} |")
    return "\n".join(lines)


def section(command: str) -> str:
    """A command's part of the page. Its examples are no code block, because the acceptance tests would type them."""
    usage, *blocks = help_of(command).strip().split("\n\n")
    parts = [f"## pdmd {command}", f"`{usage.removeprefix('Usage: ')}`"]
    for block in blocks:
        heading, _, rows = block.partition(":\n")
        if block.startswith("    "):
            parts.append(block)
        elif block.startswith("  "):
            parts.append(textwrap.fill(markdown(block.strip()), 120, break_on_hyphens=False))
        elif heading == "Examples":
            parts += ["For example:", "\n".join(f"- `{example.strip()}`" for example in rows.splitlines())]
        elif rows := re.sub(r"  -h, --help .*", "", rows).strip("\n"):
            parts.append(table(heading, rows))
    return "\n\n".join(parts) + "\n"


def page() -> str:
    """The whole page as Markdown."""
    commands = typer.main.get_command(app).commands  # type: ignore[attr-defined]
    rows = [f"| [`{name}`](#pdmd-{name}) | {command.help.splitlines()[0]} |" for name, command in commands.items()]
    options = help_of().partition("Options:\n")[2].partition("\n\n")[0]
    head = HEAD.format(commands="\n".join(rows), options=table("Options of pdmd itself", options))
    return "\n".join([head, *map(section, commands)])


if __name__ == "__main__":
    print(page(), end="")
