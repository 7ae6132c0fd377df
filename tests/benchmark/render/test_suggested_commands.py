"""A command that a sentence suggests is shown whole, so that it can be pasted."""

import shlex

import pytest

from pdmd.benchmark.render.formats.suggested_commands import split_commands
from pdmd.errors.wrapping import wrapped


@pytest.mark.parametrize("value", ["blurry; low quality", "it's dull; bad", ";", 'a "sign"; text', "dull';", "plain"])
def test_a_semicolon_in_a_quoted_value_does_not_end_the_command(value: str) -> None:
    command = shlex.join(["pdmd", "bench", "--negative-prompt", value, "--fetch"])
    sentence = f"for the base's flow, run: {command}; then compare the student's clips"
    assert split_commands(sentence) == ([("for the base's flow, run", command)], "then compare the student's clips")
    assert command in wrapped(sentence, 20)


def test_an_apostrophe_in_a_word_opens_no_quotation() -> None:
    sentence = "run: pdmd report jane's; then open the base's page"
    assert split_commands(sentence) == ([("run", "pdmd report jane's")], "then open the base's page")
