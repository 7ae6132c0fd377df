"""Wraps a message between its words, but never within a command, which people have to copy."""

import re
import unicodedata

WORD = re.compile(r"[^ ]+")
#: An argument of a command, which may have spaces within quotes. An apostrophe after a letter opens no quote.
ARGUMENT = re.compile(r"""(?:(?<!\w)(?:'[^']*'|"[^"]*")++|[^ ])++""")
#: How the commands begin that messages suggest.
COMMAND_START = re.compile(r"(pdmd|pip install|python -m|torchrun|hf|git lfs) [\w.'-]")
SHELL_LOOP = re.compile(r"\(to=.+; done\)\S*")
#: The words of a command that another word has to follow.
BEFORE_ARGUMENT = "pdmd", "pip", "install", "hf", "git", "lfs", "&&"
#: What precedes a whole message, and so does not introduce a command.
LABELS = "pdmd: ", "warning: ", "note: "


def wrapped(message: str, width: int) -> str:
    """Return a one-line message with line breaks for a terminal of `width` columns.

    A command that does not fit on the current line gets an indented line of its own, which may be longer than `width`.
    The terminal folds such a line without a line break, so it can still be copied.
    """
    lines = [""]
    position = 0
    line_is_closed = False
    while word := WORD.search(message, position):
        spaces, start = message[position : word.start()], word.start()
        end_of_command = _end_of_command(message, start)
        position = end_of_command or word.end()
        text = message[start:position]
        fits = not line_is_closed and _columns(lines[-1] + spaces + text) <= width
        line_is_closed = False
        if fits or not lines[-1]:
            lines[-1] += spaces + text
        elif end_of_command and _is_suggested(message, start):
            lines.append(f"  {text}")
            line_is_closed = True
        else:
            lines.append(text)
    return "\n".join(lines)


def _end_of_command(message: str, start: int) -> int | None:
    """Return where the command ends that begins at `start`, or None if no command begins there.

    After a colon, a command takes the rest of its clause. Within a sentence, it ends before the first plain word that
    is not an option's value, such as "and" in "run pdmd bench --suite motion and compare again". An option within a
    sentence counts as a command too, so that it stays with its value.
    """
    if loop := SHELL_LOOP.match(message, start):
        return loop.end()
    if not (COMMAND_START.match(message, start) or message.startswith("--", start)):
        return None
    takes_clause = _is_suggested(message, start)
    end, previous = start, ""
    for word in ARGUMENT.finditer(message, start):
        is_plain = word[0].rstrip(",;:.").isalpha() and not word[0].isupper()
        is_expected = not previous or previous.startswith("-") or previous in BEFORE_ARGUMENT
        if is_plain and not (takes_clause or is_expected):
            break
        end, previous = word.end(), word[0]
        if previous.endswith((",", ";", ":")):
            break
    return end


def _is_suggested(message: str, start: int) -> bool:
    """Return whether a colon introduces the command at `start`, as in "to check, run: pdmd doctor"."""
    before = message[:start]
    is_option = message.startswith("--", start)
    return before.endswith(": ") and before not in LABELS and not is_option


def _columns(text: str) -> int:
    """Return how many columns a text takes in a terminal, where a Chinese character, for example, takes two."""
    return len(text) + sum(unicodedata.east_asian_width(character) in ("W", "F") for character in text)
