"""Finds the commands that a sentence suggests, so that each format can show them in a way that can be pasted.

Advice is plain text, in which a command follows a colon and ends at a semicolon: "run: pdmd doctor; then retry".
"""

import re

#: A value in single quotes, as `shlex.quote` writes it: 'it'"'"'s' stands for it's.
SINGLE_QUOTED = r"""'(?:[^']|'"'"')*'"""
DOUBLE_QUOTED = r'"[^"]*"'
#: A quoted value begins after a space or "=", so the apostrophe in jane's opens none.
QUOTED = rf"(?<=[ =])(?:{SINGLE_QUOTED}|{DOUBLE_QUOTED})"
#: A call of pdmd or of Hugging Face's `hf`. It ends at the first semicolon outside of quoted values.
PROGRAM_CALL = rf"(?:pdmd|python -m pdmd|hf) (?:{QUOTED}|[^;])+"
#: The shell loop "(to=...; done)" that pdmd suggests for converting samples. It has semicolons of its own.
SHELL_LOOP = r"\(to=.+; done\)"
#: The only group is the command, without the ": " before it and the "; " after it.
COMMAND = re.compile(rf": ({PROGRAM_CALL}|{SHELL_LOOP})(?:; )?")


def split_commands(text: str) -> tuple[list[tuple[str, str]], str]:
    """Split a text at the commands that it suggests. Return a list of (preceding words, command), and the rest.

    For example, "to check, run: pdmd doctor; then retry" gives [("to check, run", "pdmd doctor")] and "then retry".
    """
    *parts, rest = COMMAND.split(text)  # words and commands in turn
    return list(zip(parts[::2], parts[1::2], strict=True)), rest
