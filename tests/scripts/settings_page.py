"""Print docs/settings.md from the fields of pdmd.config.Config, their comments, and the recipes.

python -m tests.scripts.settings_page > docs/settings.md
"""

import inspect
import re
from dataclasses import replace

from pdmd.config import Config, make_config

HEAD = """# Settings of `pdmd train`

You rarely need more than a few of these settings, because pdmd starts from a recipe that suits your teacher.

## Change a setting

Give `--set key=value` once for each setting, as in `pdmd train --set batch=8 --set generator_steps=720`. In Python, the
settings are keyword arguments, as in `pdmd.distill("pans", batch=8)`.

To keep a run's configuration together, write it into a TOML file, which can have any setting on this page. Save this as
`recipe.toml`:

```toml
teacher = "pans"        # or a hub id, or a folder
method = "phased"
device = "cpu"
steps = 4               # of the student's sampling
generator_steps = 900   # the number of updates
batch = 64
lr = 6e-4

[trajectory]            # applies only to the method trajectory
points = 3
```

Then train with it:

    pdmd train --recipe recipe.toml --out runs/mine

Your file changes only the settings that it names, and `--set` overrides the file. The other settings come from the
teacher's recipe. The example's values suit `pans`, so for another teacher, keep only the lines that you mean to change.
To take the other settings from another built-in recipe, begin the file with a line such as `extends = "paper"`.

A pipeline that makes images is trained with `trajectory` by default, a method without a critic. To change a
setting of the critic or the warm start there, also name a method that has a critic, as in
`--method phased --set fake_rank=8`.

The tables have the defaults for a large model such as Wan2.1. Other kinds of teachers, and the built-in teachers, have
[other recipes](methods.md#recipes). A dash means that the method or the teacher decides.
"""
HEADING = re.compile(r"    # == (.+) ==")
INTRODUCTION = re.compile(r"    # (.+)")
DESCRIPTION = re.compile(r"    #: (.+)")
FIELD = re.compile(r"    (\w+): .+ = .+")


def sections() -> dict[str, dict[str, str]]:
    """Return the description of each setting, grouped by heading, as the comments in Config have them."""
    page: dict[str, dict[str, str]] = {}
    for heading, lines in _lines_by_heading().items():
        page[heading], description = {}, []
        for line in lines:
            if comment := DESCRIPTION.fullmatch(line):
                description.append(comment[1])
            elif field := FIELD.fullmatch(line):
                page[heading][field[1]] = " ".join(description)
                description = []
    return page


def _introduction(heading: str) -> str:
    """Return the paragraph below a heading."""
    comments = map(INTRODUCTION.fullmatch, _lines_by_heading()[heading])
    return "\n".join(comment[1] for comment in comments if comment)


def _lines_by_heading() -> dict[str, list[str]]:
    """Return the lines of Config's source that stand below each heading."""
    _, *pieces = HEADING.split(inspect.getsource(Config).partition("    def ")[0])
    return {heading: text.splitlines() for heading, text in zip(pieces[::2], pieces[1::2], strict=True)}


def page() -> str:
    """Return the whole page as Markdown."""
    defaults = replace(make_config(teacher="wan2.1-14b"), teacher=make_config().teacher)
    text = HEAD
    for heading, settings in sections().items():
        text += f"\n## {heading}\n\n{_introduction(heading)}\n\n"
        text += "| setting | default | what it does |\n| --- | --- | --- |\n"
        for key, sentence in settings.items():
            text += f"| `{key}` | {_cell(getattr(defaults, key))} | {sentence} |\n"
    return text


def _cell(value: object) -> str:
    """A default as one would write it after `--set key=`."""
    if value in (None, "", ()):
        return "–"
    return str(value).lower() if isinstance(value, bool) else f"{value:g}" if isinstance(value, float) else str(value)


if __name__ == "__main__":
    print(page(), end="")
