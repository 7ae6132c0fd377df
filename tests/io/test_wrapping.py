"""Errors and warnings wrap between words in a terminal, keep their commands whole, and stay one line in a pipe."""

import io
import os
import sys
from collections.abc import Callable

import pytest

from pdmd.errors import UserError, warn
from pdmd.errors.wrapping import wrapped
from pdmd.io.console.command import run_command
from pdmd.io.console.once import warn_once_per_command
from pdmd.io.console.progress import add_bar, progress_bars

PROSE = "the student's samples of the well-known prompts are gone, so there is nothing to measure again"
RESUME = "pdmd train --resume --out 'my runs/it; and, more' --set fake_lr=0.0001 --set probe_every=0 --method phased"


@pytest.mark.parametrize(
    ("introduction", "command", "rest"),
    [
        ("; continue with: ", RESUME, ""),
        ("; to see all, run: ", "pdmd report base student other", "; or leave it"),
        ("; run: ", "pip install 'timm>=1.0.21' && pip install onnxscript", ""),
        ("; log in: ", "hf auth login", ""),
        ("; run ", "git lfs pull", ""),
        ("; run ", "pip install socksio", ", or unset the proxy"),
        ("; first run ", "pdmd bench --suite motion --media 'a b' && pdmd bench --suite motion --limit 3", " and wait"),
        ("; convert them: ", '(to=$PWD/new; cd ./old && for f in *.mp4; do ffmpeg -i "$f" "$to/$f"; done)', ""),
        ("; add ", "--base 'my teacher'", " to the command"),
    ],
)
def test_no_width_breaks_a_command_or_loses_a_word(introduction: str, command: str, rest: str) -> None:
    message = PROSE + introduction + command + rest
    for width in range(20, 130):
        lines = wrapped(message, width).splitlines()
        assert " ".join(line.strip() for line in lines) == message
        assert any(command in line for line in lines)
        assert all(len(line) <= width for line in lines if command not in line)


def test_a_sentence_that_begins_with_a_command_wraps() -> None:
    message = f"pdmd: pdmd bench makes no first frames if {PROSE}"
    assert max(map(len, wrapped(message, 40).splitlines())) <= 40


def test_wide_characters_take_two_columns() -> None:
    assert wrapped("圆圆圆 圆圆圆", 12) == "圆圆圆\n圆圆圆"


def fail(message: str) -> None:
    def command() -> None:
        raise UserError(message)

    with pytest.raises(SystemExit):
        run_command(command)


def warn_below_a_bar(message: str) -> None:
    with progress_bars() as bars:
        add_bar(bars, "sampling")
        warn(message)


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True

    def fileno(self) -> int:
        return 2


@pytest.mark.parametrize("report", [warn, warn_once_per_command, warn_below_a_bar, fail])
def test_a_message_wraps_only_in_a_terminal(report: Callable[[str], None], monkeypatch) -> None:
    monkeypatch.setattr(os, "environ", {"TERM": "xterm"})
    monkeypatch.setattr(os, "get_terminal_size", lambda descriptor: os.terminal_size((60, 24)))
    monkeypatch.setattr(sys, "stdout", io.StringIO())
    message = f"{PROSE}; continue with: {RESUME}"
    terminal, pipe = Terminal(), io.StringIO()
    for stream in terminal, pipe:
        monkeypatch.setattr(sys, "stderr", stream)
        report(message)
    assert PROSE not in terminal.getvalue()
    assert "continue with:\n" in terminal.getvalue()
    assert f"  {RESUME}\n" in terminal.getvalue()
    assert f": {message}\n" in pipe.getvalue()
