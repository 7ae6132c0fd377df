"""pdmd's exceptions, and helpers for writing their messages and for warnings.

Anything that the user can mend is raised as a UserError. The command line prints its one line without a traceback.

spelling.py  chooses the known name to suggest for an unknown one
wrapping.py  wraps a message without breaking the commands in it
"""

import errno
import logging
import math
import os
import sys
import unicodedata
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from typing import Any, Literal, get_args, get_origin, get_type_hints

from pdmd.errors.spelling import likely_meant
from pdmd.errors.wrapping import wrapped

#: The exit code after Ctrl-C and SIGTERM.
INTERRUPTED = 130
#: A message names this many items of a list, and counts the rest.
MAX_LISTED = 3


class UserError(Exception):
    """Bad input. The message is one line: what is wrong, where, and what to do. The command line prints it and exits
    with code 2."""


class OptionError(UserError):
    """A model cannot follow an option, such as --steps. Nothing is wrong with the model itself."""


class MissingModuleError(UserError):
    """A student needs the user's own module, whose code its folder does not hold."""


#: What helps when the memory runs out, by what pdmd was doing. Once a run has begun, train/advice.py gives more
#: specific advice, from the run's settings.
OUT_OF_MEMORY_ADVICE = {
    "loading the teacher": "free some memory; --dry-run shows what the run needs, and which settings would fit",
    "encoding the prompts": "the text encoder needs the GPU for itself: end what else runs there",
    "saving": "free some host memory",
    "sampling": "make fewer samples at once, or smaller ones with --height and --width",
    "decoding": "make fewer or shorter samples at once",
    "measuring": "free some memory and repeat the command, which keeps the samples",
}


class OutOfMemory(UserError):  # noqa: N818 - says what happened
    def __init__(self, activity: str) -> None:
        super().__init__(f"out of memory during: {activity}; {OUT_OF_MEMORY_ADVICE.get(activity, 'free some memory')}")
        self.activity = activity


@contextmanager
def during(activity: str) -> Iterator[None]:
    """Turn an out-of-memory error inside the block into OutOfMemory, with advice for this activity."""
    try:
        yield
    except Exception as error:
        if not out_of_memory(error):
            raise
        raise OutOfMemory(activity) from error


@contextmanager
def explained(failure: str) -> Iterator[None]:
    """Turn any error of a library in this block into a UserError that begins with `failure` and keeps its cause.

    Running out of memory becomes a MemoryError instead, even if the library has wrapped it in another error. For a
    damaged file of weights, the message advises downloading the file again. An exit counts as an error too.
    """
    try:
        with exit_as_error(failure):
            yield
    except UserError:
        raise
    except Exception as error:
        chain = list(causes(error))
        if any(map(out_of_memory, chain)):
            raise MemoryError(failure) from error
        is_damaged = any(type(cause).__name__ == "SafetensorError" for cause in chain)
        advice = "; that file is damaged, so download or copy it again" if is_damaged else ""
        raise UserError(f"{failure}: {first_line(error)}{advice}") from error


@contextmanager
def exit_as_error(failure: str) -> Iterator[None]:
    """Turn sys.exit() in this block into a UserError that begins with `failure`. The user's code would otherwise end
    the command with an exit code of its own choice, which may be 0."""
    try:
        yield
    except SystemExit as stop:
        call = "sys.exit()" if stop.code is None else f"sys.exit({stop.code!r})"
        raise UserError(f"{failure}: the code has called {call}; make it return, or raise an error") from stop


@contextmanager
def without_logged_warnings() -> Iterator[None]:
    """Hide the warnings that libraries log in this block, because they would repeat."""
    disabled = logging.root.manager.disable
    if disabled >= logging.WARNING:  # already hidden; skip `logging.disable`, which is slow as it visits every logger
        yield
        return
    logging.disable(logging.WARNING)
    try:
        yield
    finally:
        logging.disable(disabled)


def out_of_memory(error: BaseException) -> bool:
    """Return whether an error says that Python or torch has no memory left, on the CPU or on a GPU."""
    if isinstance(error, RuntimeError):
        return any(
            words in repr(error) for words in (" allocate ", "ALLOC_FAILED", "out of memory", "OutOfMemoryError")
        )
    return isinstance(error, MemoryError) or (isinstance(error, OSError) and error.errno == errno.ENOMEM)


class Stopped(BaseException):
    """Ctrl-C or SIGTERM has arrived. It replaces KeyboardInterrupt, for which typer exits without a message."""


class Interrupted(Exception):  # noqa: N818 - a stop that was asked for
    """Ctrl-C, SIGTERM or a closed terminal has stopped a training run.

    Unlike `Stopped`, it holds the step whose state is saved, from which the run can resume.
    """


MAX_LISTED_NAMES = 12  # a hint with a similar name also lists the known names, if there are at most this many


def nearest(name: str, known: Iterable[str]) -> str:
    """Return a hint such as "did you mean 'batch'?", or "" if no known name is likely to be meant."""
    names = " or ".join(map(repr, likely_meant(name, known)))
    return f"did you mean {names}?" if names else ""


def listed(texts: Sequence[str], between: str = ", ") -> str:
    """Join the first few texts for a message, and count the rest, as in "a, b, c and 2 more"."""
    rest = f" and {len(texts) - MAX_LISTED} more" if len(texts) > MAX_LISTED else ""
    return between.join(texts[:MAX_LISTED]) + rest


def suggest(name: str, known: Iterable[str]) -> str:
    """Return a hint for an unknown name, such as "did you mean 'lora'? (known: full, lora)".

    A long list of known names is left out, unless no name is similar.
    """
    known = list(known)
    listing = f"known: {', '.join(known)}"
    hint = nearest(name, known)
    if not hint:
        return listing
    return f"{hint} ({listing})" if len(known) <= MAX_LISTED_NAMES else hint


def check_known(what: str, name: str | None, known: Iterable[str]) -> None:
    """Raise UserError if `name` is not in `known`. The message starts with `what` and has a hint. None is allowed."""
    names = list(known)
    if name is not None and name not in names:
        raise UserError(f"{what}: {suggest(name, names)}")


def check_number(option: str, number: float | None, low: float = 1, high: float | None = None) -> None:
    """Raise UserError if an option's number lies outside the range from `low` to `high`. None is allowed."""
    highest = math.inf if high is None else high
    if number is not None and not low <= number <= highest:
        limits = f"at least {low}" if high is None else f"from {low} to {high}"
        raise UserError(f"{option} {number}: it must be {limits}")


def causes(error: BaseException) -> Iterator[BaseException]:
    """Yield an error, then the error that led to it, and so on."""
    seen: list[BaseException] = []
    cause: BaseException | None = error
    while cause is not None and cause not in seen:
        yield cause
        seen.append(cause)
        cause = cause.__cause__ or cause.__context__


def first_line(error: BaseException) -> str:
    """Return the first line of an error's message, or the name of its type if it has no message."""
    return (str(error).strip() or type(error).__name__).splitlines()[0]


JOINERS = "\u200c\u200d"  # invisible, but harmless: they only change how letters and emoji join


def visible(value: object) -> str:
    """Return a value's text with its control and invisible characters spelt out: a line feed as ↵, a tab as ⇥, and any
    other such character by its code, such as ⟨U+202E⟩."""
    return "".join(map(_visible_character, str(value)))


def _visible_character(character: str) -> str:
    # These categories are control and format characters, surrogates, and separators of lines and paragraphs.
    is_invisible = unicodedata.category(character) in ("Cc", "Cf", "Cs", "Zl", "Zp")
    if not is_invisible or character in JOINERS:
        return character
    return {"\n": "↵", "\t": "⇥"}.get(character, f"⟨U+{ord(character):04X}⟩")


def warn(text: str) -> None:
    print_message(f"warning: {text}")


@cache
def warn_once(text: str) -> None:
    """Print a warning unless this process has printed it already."""
    warn(text)


def note(text: str) -> None:
    """Print what pdmd has done or left out, if no result suffers from it. A warning is for what pdmd only suspects."""
    print_message(f"note: {text}")


def print_message(line: str) -> None:
    """Print an error, a warning or a note on standard error. It is wrapped in a terminal, and stays one line in a pipe
    or a file, where people search for it."""
    width = _terminal_width()
    print(wrapped(visible(line), width) if width else visible(line), file=sys.stderr)


def _terminal_width() -> int:
    """Return the number of columns of standard error, or 0 if it is no terminal."""
    stream: Any = getattr(sys.stderr, "rich_proxied_file", sys.stderr)  # rich replaces the stream while it shows bars
    try:
        if not stream.isatty():
            return 0
        width = os.get_terminal_size(stream.fileno()).columns
    except AttributeError, OSError, ValueError:  # a caller's own stream may have no descriptor
        return 0
    columns = os.environ.get("COLUMNS", "")
    return int(columns) if columns.isdecimal() else width


def check_choices(settings: object) -> None:
    """Raise UserError if a field of a dataclass has a value that its Literal type does not list. Without this check, a
    misspelt name would silently take the branch of another name."""
    for name, choices in _choices(type(settings)).items():  # type: ignore[arg-type]
        value = getattr(settings, name)
        check_known(f"no {name} {value!r}", value, choices)


@cache
def _choices(settings: type) -> dict[str, tuple[str, ...]]:
    """Return the allowed values of each field of a dataclass that has a Literal type."""
    choices = {}
    for name, annotation in get_type_hints(settings).items():
        for option in annotation, *get_args(annotation):  # the type itself, or a part of `X | None`
            if get_origin(option) is Literal:
                choices[name] = get_args(option)
    return choices
