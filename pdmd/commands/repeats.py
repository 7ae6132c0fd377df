"""Names each value on a command line that another value overrides, as in `--limit 4 --limit 8`.

The later value still counts, because scripts override an earlier option on purpose. An option that may be repeated,
such as --lora, uses all of its values. But if those have the form NAME=VALUE, only one value counts for each name,
except that pdmd.config joins a repeated list, such as teacher_lora.

Two bases, suites, prompts or files of gates are refused instead, because the user may expect both to be used.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from shlex import quote
from typing import Any

from pdmd.errors import UserError, warn

SET = "--set"
#: The options of `pdmd train` that are short for a setting. --set overrides them, wherever it stands.
SHORT_FOR_SETTINGS = ("--method", "--teacher", "--student", "--fake", "--device")
#: The options and settings that must not be given two values, each with what to do instead.
ONLY_ONCE = {
    "--gates": "merge the files",
    "--prompts": "merge the files",
    "prompts": "merge the files",
    "--prompt": "write them into a file for --prompts",
    "teacher_lora_strength": "scale the files, since all get the same strength",
    "start_from": "join LoRA files with a comma",
    "--base": "run a command for each base",
    "--suite": "run a command for each suite",
}
TWO_SCALES = """for Wan2.2's two transformers, write "guidance": [3.5, 1] into a pdmd.json"""


@dataclass(frozen=True)
class Occurrence:
    """One option on a command line.

    option  its main spelling, such as "--set"
    key     the NAME of a value NAME=VALUE; empty for other options
    value   its value without that name. For a flag, "on" or "off"
    typed   the option and its value as the user typed them, quoted for a shell
    """

    option: str
    key: str
    value: str
    typed: str


def check_repeats(command: str, parameters: Sequence[Any], words: Sequence[str], parsed: Mapping[str, Any]) -> None:
    """Warn once for each option or setting that is given different values, of which only one counts.

    `parameters` are typer's descriptions of the command's options. `words` are the arguments after the command's name,
    which typer has accepted, and `parsed` has the values that it made of them.

    Raises UserError for such an option in ONLY_ONCE.
    """
    numeric_options = [
        parameter.opts[0] for parameter in parameters if type(parsed.get(parameter.name)) in (int, float)
    ]
    # Group the occurrences by what they set. `--device cpu` and `--set device=cuda` both set ("--set", "device").
    by_target: dict[tuple[str, str], list[Occurrence]] = {}
    for occurrence in _occurrences(parameters, words):
        is_shortcut = command == "train" and occurrence.option in SHORT_FOR_SETTINGS
        target = (SET, occurrence.option.removeprefix("--")) if is_shortcut else (occurrence.option, occurrence.key)
        if not (occurrence.option == SET and _is_joined(occurrence.key)):
            by_target.setdefault(target, []).append(occurrence)

    for occurrences in by_target.values():
        # The last occurrence counts, except that --set always beats a shortcut such as --device.
        *earlier, used = sorted(occurrences, key=lambda occurrence: occurrence.option == SET)
        ignored = [other for other in earlier if not _is_same_value(other, used, used.option in numeric_options)]
        names = " and ".join(dict.fromkeys(occurrence.typed for occurrence in ignored))
        name = used.key if used.option == SET else used.option
        if ignored and name in ONLY_ONCE:
            raise UserError(f"{names} and {used.typed}: pdmd takes only one; drop one, or {ONLY_ONCE[name]}")
        if ignored and _is_reporting_process(parsed):
            remedy = f"give only one, or {TWO_SCALES}" if name == "--guidance" else "give only the one that you mean"
            warn(f"pdmd ignores {names}, because {used.typed} is given too; {remedy}")


def _is_reporting_process(parsed: Mapping[str, Any]) -> bool:
    """Return whether this process prints the warnings. Of several processes, that is rank 0, and not their launcher."""
    if "LOCAL_RANK" in os.environ:
        return os.environ.get("RANK", "0") == "0"
    return bool(parsed.get("processes", 1) == 1 or parsed.get("dry_run"))


def _occurrences(parameters: Sequence[Any], words: Sequence[str]) -> Iterator[Occurrence]:
    """Yield the options among the `words` that another occurrence could override. typer keeps only the last value, and
    its parser is private, so the words are read again here."""
    by_spelling: dict[str, Any] = {}
    for parameter in parameters:
        if parameter.param_type_name == "option":
            by_spelling |= dict.fromkeys([*parameter.opts, *parameter.secondary_opts], parameter)

    remaining = iter(words)
    for word in remaining:
        if word == "--":  # only arguments follow
            return
        spelling, equals, value = word.partition("=")
        if spelling not in by_spelling:
            continue
        parameter = by_spelling[spelling]
        option = parameter.opts[0]
        if parameter.is_flag:
            yield Occurrence(option, "", "off" if spelling in parameter.secondary_opts else "on", spelling)
            continue
        if not equals:
            value = next(remaining)
        typed = f"{spelling} {quote(value)}"
        if not parameter.multiple:
            yield Occurrence(option, "", value, typed)
        elif "=" in (parameter.metavar or "") and "=" in value:
            key, _, value = value.partition("=")
            yield Occurrence(option, key.strip(), value.strip(), typed)


def _is_same_value(first: Occurrence, second: Occurrence, is_number: bool) -> bool:
    """Return whether two values are the same, however they are written: 1e-4 and 0.0001, or runs/a and runs/a/."""
    if first.value.rstrip("/") == second.value.rstrip("/"):
        return True
    if second.option == SET:
        return bool(_setting(second.key, first.value) == _setting(second.key, second.value))
    try:
        return is_number and float(first.value) == float(second.value)
    except ValueError:  # typer has checked only the last value
        return False


def _is_joined(key: str) -> bool:
    from pdmd.config import JOINED_SETTINGS  # slow to import

    return key in JOINED_SETTINGS


def _setting(key: str, text: str) -> Any:
    from pdmd.config import parse_override  # slow to import

    return parse_override(f"{key}={text}")[1]
