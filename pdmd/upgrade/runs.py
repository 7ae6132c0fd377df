"""Upgrades a run's config.json. The entry point is `upgraded_run`.

`content` is the parsed file. Its key "made_of" says what the run began with, and "pdmd" names its release.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from pdmd.io.console.once import log_once_per_command
from pdmd.version import version_numbers

#: The version of config.json. It rises when a key changes its place or its meaning.
VERSION = 2
#: A key in "made_of": the facts about the teacher that the run has not recorded, and that cannot be compared.
UNRECORDED = "unrecorded"
#: A key in config.json: the width by which `warm_start_lr` is scaled, as `lr` is by `lr_width`.
WARM_START_LR_WIDTH = "warm_start_lr_width"


def upgraded_run(content: dict[str, Any]) -> dict[str, Any]:
    """Change the content of a config.json into today's form, and return it. That of a newer pdmd stays as it is.

    A damaged file raises KeyError, TypeError or AttributeError.
    """
    while content["version"] < VERSION:
        for step in STEPS[content["version"]]:
            step(content)
        content["version"] += 1
    return content


def _keep_single_critic(content: dict[str, Any]) -> None:
    """Up to the first build of 0.2.0, the critic was one network, also for a teacher with several experts."""
    content["config"].setdefault("fake_experts", False)


def _list_unrecorded_facts(content: dict[str, Any]) -> None:
    """The first releases recorded no checksum of the teacher's configuration, and up to 0.5.0 they did not record
    whether a LoRA was scaled by PEFT's configuration. The key "rules" came with that second record."""
    begun_with = content.get("made_of")
    if begun_with:
        mark_of_fact = {"configuration": "with_configuration", "peft_configs": "rules"}
        begun_with[UNRECORDED] = [fact for fact, mark in mark_of_fact.items() if not begun_with.get(mark)]


def _keep_scaled_warm_start(content: dict[str, Any]) -> None:
    """Up to 0.17.0, `lr_width` also scaled a `warm_start_lr` that the user had set."""
    settings = content["config"]
    if settings.get("warm_start_lr") and settings.get("lr_width"):
        content[WARM_START_LR_WIDTH] = settings["lr_width"]


def _drop_tuned_flash3(content: dict[str, Any]) -> None:
    """Up to 0.17.0, a user who set `attention` turned `tune` off. So with `tune` on, it was an early tuner that chose
    flash3. That is code from the hub, which runs only if the user asks for it."""
    settings = content["config"]
    if settings.get("attention") == "flash3" and settings.get("tune", True):
        settings["attention"] = "torch"
        log_once_per_command("the run's flash3 is code from the hub; to train with it, add --set attention=flash3")


#: By version, the steps that change `content` in place into that of the next version.
STEPS = {1: (_keep_single_critic, _list_unrecorded_facts, _keep_scaled_warm_start, _drop_tuned_flash3)}


# What no step can mend


def corrected_since(content: Mapping[str, Any]) -> str:
    """Return a line for a resumed run if mistakes in its release's training have been corrected; otherwise "".

    Up to 0.5.0, small updates were rounded away in bfloat16, and a `teacher_lora` could be merged wrongly. 0.1.0 also
    had wrong formulas for the method tdm, the target x0 and `t_shift`.
    """
    if not _is_from_before(content, "0.6.0"):
        return ""
    return (
        f"begun with pdmd {content['pdmd']}, whose training has been corrected since (CHANGELOG.md): the run continues "
        "with the corrections; to have them from the first step, start it again with another --out"
    )


def wrong_first_expert(content: Mapping[str, Any], plan: Any, bounds: Sequence[float]) -> str:
    """Return a warning if a run's student started from the teacher's low-noise expert; otherwise "".

    `bounds` are the noise levels at which the teacher changes its expert. Up to 0.6.0, the student took the high-noise
    expert if its first step began at exactly t = 1. Otherwise the noise level in the middle of its steps decided.
    """
    from pdmd.plan import by_expert, expert_at  # loads torch

    first = by_expert(plan.phases)[0]
    middle_level = max((first.start + first.end) / 2, first.floor)
    took_low_noise = first.start != 1 and expert_at(middle_level, bounds) > 0
    if not (took_low_noise and _is_from_before(content, "0.7.0")):
        return ""
    return (
        f"begun with pdmd {content['pdmd']}, which started the student from the teacher's low-noise expert, where the "
        "high-noise expert is now used; start the run again with another --out"
    )


def _is_from_before(content: Mapping[str, Any], release: str) -> bool:
    return "pdmd" in content and version_numbers(str(content["pdmd"])) < version_numbers(release)
