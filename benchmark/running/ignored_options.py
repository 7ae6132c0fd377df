"""Names the options that have no effect on a command's input. Most get only a warning, since scripts pass them.

Each command has a table of all its options, with the cases in which each is ignored: compare/ignored.py and
commands/benching/ignored.py. An option has no case if it always takes effect or is refused. Options go by their names
in Python, such as `batch_size`.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from pdmd.errors import warn

from ..suites import Suite

#: The settings that the command line calls by another name.
RENAMED = {"action": "prepare-i2v", "ballots": "--votes", "name_patterns": "--names"}
#: The settings that only the Python functions take.
ONLY_IN_PYTHON = ("codec", "command", "gated", "media_first", "most_must_pair", "needed", "shard")


@dataclass(frozen=True)
class Case:
    """A kind of input that ignores some options. The `reason` follows the word "since", and the `advice` says what
    works instead."""

    reason: str
    advice: str = ""


Table = Mapping[str, tuple[Case, ...]]

NO_FLOW = Case("this suite measures no optical flow", "for motion, use --suite motion")
MANIFESTS = Case("manifest.jsonl says which prompt and seed each file has")


def warn_of_ignored(table: Table, given: Iterable[str], cases: Iterable[Case], advice: str = "") -> None:
    """Print a line for each of the `cases` that ignores some of the `given` options. No option is named twice. An
    `advice` replaces that of the cases."""
    remaining = list(given)
    for case in cases:
        ignored = ignored_in(table, remaining, case)
        if ignored:
            warn(no_effect([option_name(name) for name in ignored], case.reason, advice or case.advice))
        remaining = [name for name in remaining if name not in ignored]


def ignored_in(table: Table, given: Iterable[str], case: Case) -> list[str]:
    return [name for name in given if case in table[name]]


def warn_of_ignored_weights(given: Iterable[str], used: Collection[str | None]) -> None:
    """Name the networks of --weights that are not among the `used` networks."""
    unused = [f"--weights {name}" for name in given if name not in used]
    if unused:
        warn(no_effect(unused, "no metric of this command needs such a network"))


def option_name(name: str) -> str:
    """Return an option as the user types it, such as --batch-size for `batch_size`."""
    if name in ONLY_IN_PYTHON:
        return name
    return RENAMED.get(name, f"--{name.replace('_', '-')}")


def measures_flow(suite: Suite) -> bool:
    from ..metrics.table import spec  # imports OpenCV

    return any(spec(name).of_flow for name in suite.metrics)


def no_effect(options: list[str], reason: str, advice: str = "") -> str:
    """Return the line for a warning or an error."""
    verb, pronoun = ("has", "it") if len(options) == 1 else ("have", "them")
    return f"{', '.join(options)} {verb} no effect, since {reason}; {advice or f'leave {pronoun} out'}"
