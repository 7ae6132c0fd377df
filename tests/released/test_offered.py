"""What the last release offered is still there and takes what it took."""

import griffe

from tests.released import offered

#: Breaks on purpose, with the reason.
ON_PURPOSE = {
    "command_line.bench(dtype)": "bfloat16 on a GPU: docs/upgrade.md",
    "command_line.sample(dtype)": "bfloat16 on a GPU: docs/upgrade.md",
    "pdmd.config.Config.__init__(pool_refresh)": "later phases start from fresh samples: docs/upgrade.md",
}
ADVICE = """The last release offered this, and somebody's program uses it. Keep it, or keep an alias under the older
name. If it has to go, add it to ON_PURPOSE with the reason, and say in docs/upgrade.md what to do instead."""


def breaks() -> dict[str, str]:
    """What broke since the last release: its path, and what happened to it."""
    before = offered.released()
    now = offered.parsed(offered.offered(before))
    found = {}
    for name, section in before.items():
        for breakage in griffe.find_breaking_changes(section, now.get(name) or griffe.Module(name)):
            what = breakage.explain(griffe.ExplanationStyle.MARKDOWN).removeprefix("- ")
            found[f"{name}.{what.split('`')[1]}"] = f"{name}: {what}"
    return found


def test_nothing_that_was_offered_broke():
    found = breaks()
    assert not found.keys() - ON_PURPOSE.keys(), "\n".join([ADVICE, *found.values()])
    assert not ON_PURPOSE.keys() - found.keys(), "these are offered again: take them out of ON_PURPOSE"
