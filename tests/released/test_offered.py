"""What any release offered is still there and takes what it took, and offered.txt has all that is offered today."""

import re
from importlib import import_module

import griffe
import pytest

from tests.released import offered

#: Lines of offered.txt that no longer hold, on purpose, with the reason. CHANGELOG.md says what to do instead.
ON_PURPOSE = {
    "command pdmd bench(*, batch_size=8)": "the default is None, which still means 8 where all models take batches",
    "command pdmd bench(*, dtype='float32')": "bfloat16 on a GPU",
    "command pdmd bench(*, suite='motion')": "the default is None, which still means motion for a model with prompts",
    "command pdmd sample(argument_1, /, *, dtype='float32')": "bfloat16 on a GPU",
    "command pdmd sample(argument_1, /, *, prompt, dtype='float32')": "bfloat16 on a GPU",
    "pdmd.config:Config(*, pool_refresh=0)": "later phases start from fresh samples",
}
ADVICE = """A release offered this, and somebody's program uses it. Keep it, or keep an alias under the older name. If
it has to go, add it to ON_PURPOSE with the reason, and say in CHANGELOG.md what to do instead. If no release had
it, delete its line from tests/released/offered.txt."""


def offers_under(name: str) -> offered.Offers:
    """What today's pdmd has under a name of offered.txt, and around it."""
    if ":" not in name:
        return offered.command_line()
    path, attribute = name.split(":", maxsplit=1)
    attribute = re.split(r"[.\[]", attribute)[0]
    try:
        value = getattr(import_module(path), attribute)
    except (ModuleNotFoundError, AttributeError):
        return {}
    return offered.offers_of(f"{path}:{attribute}", value, with_members=True)


def differences(then: str, now: str) -> list[str]:
    """Why a call with the parameters `then`, such as "(a, b=1)", does something else with the parameters `now`."""
    before, after = (griffe.visit("stub", offered.FILE, f"def f{parameters}: ...") for parameters in (then, now))
    breakages = griffe.find_breaking_changes(before, after)
    reasons = []
    for breakage in breakages:
        old, new = breakage.old_value, breakage.new_value
        if breakage.kind is griffe.BreakageKind.PARAMETER_CHANGED_DEFAULT and str(old.default) == "...":
            continue  # the file does not say what this default was
        reasons.append(f"{breakage.kind.value} ({(old or new).name})")
    return reasons


def what_broke(line: str) -> str:
    """Why a line of offered.txt no longer holds; empty if it does."""
    name = line.partition("(")[0]
    parameters = line.removeprefix(name)
    ways = offers_under(name).get(name)
    if ways is None:
        return "it is gone"
    if not parameters:
        return ""
    if not ways:
        return "it cannot be called"
    return "; ".join(min((differences(parameters, str(way)) for way in ways), key=len))


def test_nothing_that_was_offered_broke():
    broken = {}
    for line in sorted(offered.recorded() - offered.today()):
        if reason := what_broke(line):
            broken[line] = reason
    by_accident = [f"{line}: {reason}" for line, reason in broken.items() if line not in ON_PURPOSE]
    assert not by_accident, "\n".join([ADVICE, *by_accident])
    assert not ON_PURPOSE.keys() - broken.keys(), "these are offered again: take them out of ON_PURPOSE"


def test_the_file_has_all_that_is_offered_today():
    """What the file lacks could be taken away after the next release, and no test would notice. A new metric may
    wait for that release, whose record adds it."""
    new = sorted(line for line in offered.today() - offered.recorded() if ":METRICS[" not in line)
    assert not new, "\n".join([f"tests/released/offered.txt is out of date; run: {offered.RENEW}", *new])


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("command pdmd distil()", "gone"),
        ("command pdmd doctor(*, no_such_option=False)", "removed"),
        ("command pdmd prompts(argument_1, /, *, domain='closed')", "default was changed"),
        ("recipe no-such-recipe", "gone"),
        ("pdmd.plan:METHODS[no-such-method]", "gone"),
        ("pdmd.plan:Phase.no_such_field", "gone"),
        ("pdmd.no_such_module:name", "gone"),
        ("pdmd.config:Config(*, no_such_setting=1)", "removed"),
        ("pdmd.flow:renoise(eps, x_s, s, t)", "moved"),
        ("pdmd.flow:renoise(x_s, eps, s)", "added as required"),
    ],
)
def test_each_kind_of_break_is_noticed(line, reason):
    assert reason in what_broke(line)
