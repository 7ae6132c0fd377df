"""Objects if a new run takes its weights from an earlier run (`start_from`), but lacks settings that this run had.

For example, runs/a was trained with `--set prompts=mine.txt`. A new run with only `--set start_from=runs/a` would train
on the default prompts, so the error says to add `--set prompts=mine.txt`.

A run stores all its settings, and not which of them its user has chosen. So the chosen settings are worked out: they
are the fewest that give the run's settings again, together with the teacher's recipe of defaults. In the names of
settings, `fake` is the critic and `fits` are its updates.
"""

import json
import re
from collections.abc import Collection, Mapping
from dataclasses import asdict, replace
from pathlib import Path
from shlex import quote
from typing import Any

from pdmd.commands.training.request import Job, warn_on_rank_0
from pdmd.config import (
    Choice,
    Config,
    combine,
    for_method,
    has_several_networks,
    longest_ema,
    prompts_needed,
    stated_settings,
)
from pdmd.config.recipes import find_recipe
from pdmd.config.run_record.run_config import read_config
from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.io.files import with_home
from pdmd.io.records import Difference, differences
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.run_layout import CHECKPOINTS, STUDENT

#: Nobody expects these settings to carry over: what a run starts from, its length, its machine, and what pdmd fills in.
NOT_COMPARED = (
    *("teacher", "start_from", "device", "context", "grid", "aspect_ratio"),
    *("generator_steps", "early_steps", "phase_steps", "warm_start", "warm_start_method", "warm_start_lr"),
)
#: Without one of these, the student would learn another model. The other settings only say how it learns.
WHAT_IS_LEARNT = (
    *("teacher_lora", "teacher_lora_strength", "prompts", "negative_prompt", "guidance", "guidance_2"),
    *("sizes", "frames", "steps"),
)
#: No recipe has these paths, and the files may be gone by now.
PATH_SETTINGS = ("teacher_lora", "prompts", "embeddings")
#: These scale a LoRA's learning rate by the model's width. A learning rate that the user sets turns them off, unless
#: they are set too.
WIDTH_SETTINGS = ("lr_width", "fake_lr_width")
#: A setting -> the setting that it qualifies. If the user states the second anew, the first is not missed.
DEPENDS_ON = {"size_shares": "sizes", "lr_width": "lr", "fake_lr_width": "fake_lr"}
#: Text that `--set` takes without quotes, because it cannot be read as a number or as another value.
BARE_TEXT = re.compile(r"(?!(true|false|None|inf|nan)$)[A-Za-z/.~][\w/.,~-]*")


def warn_of_dropped_settings(job: Job, choice: Choice) -> None:
    """Name the settings that the user chose for the run of `start_from`, and has left out now. Raises UserError if
    one of them says what the student learns. Weights that are not in a run's folder come without settings."""
    new = choice.config
    folder = _run_of(new.start_from)
    if folder is None:
        return
    try:
        old, _ = read_config(folder, check_plan=False)
    except UserError as error:
        log_once_per_command(f"start_from takes only the weights of {folder}, whose settings cannot be read: {error}")
        return

    # Find what the user chose then, and does not state now, either as an option or in a recipe file.
    chosen = _chosen_settings(old, new.teacher, choice.recipe.teacher)
    options_now = stated_settings(job.method, None, None, job.overrides).options
    stated_now = for_method(choice.recipe.stated, new.method, str(job.recipe)) | options_now
    left_out_keys = [key for key in chosen if key not in stated_now and DEPENDS_ON.get(key) not in stated_now]
    dropped = _usable_in(new, differences(asdict(old), asdict(new), left_out_keys))
    if not dropped:
        return

    # Give the options that bring those settings back.
    to_restore = {difference.name: difference.old for difference in dropped}
    if to_restore.keys() & {"lr", "fake_lr"}:
        to_restore |= {key: chosen[key] for key in WIDTH_SETTINGS if key in left_out_keys}
    options = " ".join(_set_option(key, value) for key, value in to_restore.items())
    problem = (
        f"start_from takes the weights of {folder}, but not its settings: {', '.join(map(str, dropped))}; to keep "
        f"them, add {options}"
    )
    essential = [key for key in to_restore if key in WHAT_IS_LEARNT]
    if essential:
        raise UserError(f"{problem}, or else state {' and '.join(essential)} anew")
    warn_on_rank_0(problem)


def _run_of(start_from: str) -> Path | None:
    """Return the run that `start_from` names, or whose student, checkpoint or LoRA file it names."""
    path = Path(with_home(start_from.split(",")[0] if start_from.endswith(".safetensors") else start_from))
    if not start_from or not path.exists():
        return None
    for folder in (path, *path.parents)[:3]:  # a checkpoint or a student's file lies two levels deep
        has_weights = (folder / CHECKPOINTS).is_dir() or (folder / STUDENT).is_dir()
        if has_weights and (folder / "config.json").is_file():
            return folder
    return None


def _chosen_settings(config: Config, teacher: str, source: ModelSource) -> dict[str, Any]:
    """Return the settings of a run that its user must have chosen.

    It begins with all settings, and leaves out each one that a new run would get by default anyway.
    """
    ignored = {*NOT_COMPARED, *PATH_SETTINGS, *_keys_filled_in(config, source)}
    settings = asdict(config)
    recipe = find_recipe(None, teacher, lambda _: source)
    target = {key: value for key, value in settings.items() if key not in ignored}

    def gives_target(overrides: Mapping[str, Any]) -> bool:
        try:
            result = combine({"teacher": teacher, **overrides}, recipe).config
        except UserError:  # these settings do not go together without the one that was left out
            return False
        return not differences(target, asdict(result), target)

    # One setting may decide another's default, as `student` does for `lr`. So repeat until no more can be left out.
    chosen = dict(target)
    previous_count = None
    while previous_count != len(chosen):
        previous_count = len(chosen)
        for key in list(chosen):
            others = {name: value for name, value in chosen.items() if name != key}
            if gives_target(others):
                chosen = others
    return {key: settings[key] for key in PATH_SETTINGS if settings[key]} | chosen


def _keys_filled_in(config: Config, source: ModelSource) -> list[str]:
    """Return the settings that pdmd may have changed when this run began."""
    keys = []
    if config.tune:
        keys += ["attention", "compile", "keep_attention"]
    if has_several_networks(source):
        keys += ["student_experts", "boundary"]
    if config.ema == longest_ema(config):
        keys.append("ema")
    if config.prompts and config.prompt_count == prompts_needed(config):
        keys.append("prompt_count")
    if source.module and not source.module.has_pixels:
        keys.append("probe_every")
    return keys


def _usable_in(config: Config, dropped: Collection[Difference]) -> list[Difference]:
    """Return the dropped settings that the new run's method takes, so that the advised options will work."""
    usable = []
    for difference in dropped:
        try:
            restored = replace(config, **{difference.name: difference.old})
            has_critic = restored.plan().has_fake
        except UserError:
            continue
        is_about_critic = difference.name.startswith("fake") or difference.name.endswith("fits")
        if has_critic or not is_about_critic:
            usable.append(difference)
            config = restored
    return usable


def _set_option(key: str, value: Any) -> str:
    """Return the option that gives a setting this value, quoted for a shell."""
    is_bare = value is None or (isinstance(value, str) and BARE_TEXT.fullmatch(value))
    text = str(value) if is_bare else json.dumps(value, ensure_ascii=False)
    return f"--set {quote(f'{key}={text}')}"
