"""Works out which of a run's settings a command changes when it resumes that run.

Usually that is simple: `pdmd train --resume --out runs/a --set lr=5e-5` changes `lr`. The hard case is a cluster that
requeues a job, and so repeats the command that began the run. That command must not undo what the user has changed
since. So whenever a setting would go back to a value that the run had before, this file decides whether the user means
that, or whether the first command has only come again.

`stated` holds the command's settings: `stated.options` were typed, and `stated.recipe` come from its --recipe file.
`config` has the run's present settings, and `content` is its parsed config.json. RECORDED_CHANGES names the learning
rates and the numbers of critic updates, and `generator_steps` is the run's length in updates.
"""

from collections.abc import Callable, Mapping
from pathlib import Path
from shlex import quote
from typing import Any

from pdmd.config import ON_RESUME, RECORDED_CHANGES, Config, Stated, resolved, without_scaling
from pdmd.config.run_record.run_config import (
    read_config,
    recorded_changes,
    recorded_stated,
    recorded_trainer,
    trains_module,
)
from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.io.records import differences
from pdmd.io.user_code.function_name import FUNCTION_NAME
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.moved_files import EARLIER_PLACES
from pdmd.teachers.sources.run_layout import STUDENT, names_checkpoint

#: The settings that name files. A resumed run may get new paths for them, but only for the same content.
FILE_SETTINGS = ("teacher_lora", "prompts", "start_from")


def changed_settings(folder: Path, stated: Stated) -> dict[str, Any]:
    """Return the new values of the settings that a command changes when it resumes the run in `folder`.

    For example, a run began with `--teacher sprites --set lr=1e-4`, and the user has since lowered `lr`. If the first
    command comes again, `lr` is left out of the result, and a line says how to go back on purpose.

    Raises UserError if the command changes a setting that a resumed run may not change.
    """
    settings = stated.settings
    config, content = read_config(folder, check_plan=False, teacher=settings.get("teacher", ""))
    changes = {key: value for key, value in settings.items() if value != getattr(config, key)}
    if changes.get("dtype") == "auto":  # the run keeps the dtype that "auto" has chosen
        del changes["dtype"]
    _check_may_change(folder, config, changes)

    # Look at each change that would take a setting back to a value that the run had before. If it only repeats the
    # first command, it is dropped. Otherwise it stays.
    earlier = _earlier_values(folder, content)
    # A requeued job never gives the run a length that it has not had before, so such a command is the user's own.
    has_new_length = "generator_steps" in changes and ["generator_steps", changes["generator_steps"]] not in earlier
    for key, value in list(changes.items()):
        if [key, value] not in earlier:
            continue
        current = getattr(config, key)
        is_deliberate = has_new_length and _is_deliberate_beside_new_length(key, stated)
        if not is_deliberate and _is_from_first_command(key, stated, config, content):
            del changes[key]
            command = _command_to_set(key, value, folder, config, content)
            log_once_per_command(
                f"{folder} keeps {key}={current}, which replaced this command's {value}; to go back: {command}"
            )
        elif key in RECORDED_CHANGES:
            log_once_per_command(f"{folder} goes back to {key}={value}, which it had replaced with {current}")

    # A rate that the user sets is used as it is, as in a new run. So it is a change even if the run has that value as a
    # default, which it scales by the model's width.
    changed_before = {change.setting for change in recorded_changes(folder, content)}
    typed_anew = {key for key in stated.options.keys() - changed_before if settings[key] == getattr(config, key)}
    stated_widths = settings.keys() & {"lr_width", "fake_lr_width"}
    return changes | without_scaling({*changes, *typed_anew, *stated_widths}, vars(config))


def check_none_left_out(folder: Path, stated: Stated, is_from_python: bool, as_new_run: Callable[[], Config]) -> None:
    """Raise UserError if a whole command lacks a setting of the run's first command, and so asks for another student.

    A whole command could begin a run, and repeats something that resuming does not need. For example, a job script has
    `--resume --teacher wan --set teacher_lora=style.safetensors`, and the user deletes the LoRA from it. A plain
    `--resume --out RUN` takes the run's settings. `as_new_run` returns the command's settings in an empty folder.
    """
    settings = stated.settings
    config, content = read_config(folder, check_plan=False, teacher=settings.get("teacher", ""))
    defining = {key for key in vars(config) if key not in ON_RESUME} | {*FILE_SETTINGS}
    repeated = {key for key, value in settings.items() if value == getattr(config, key)}
    must_name_teacher = is_from_python or trains_module(content) or EARLIER_PLACES in content
    could_begin = stated.recipe is not None or settings.keys() & {"teacher", "method"}
    if not (could_begin and repeated & (defining if must_name_teacher else {*defining, "teacher"})):
        return
    shaping = {*defining, *RECORDED_CHANGES, "generator_steps", "dtype"}
    left_out = [key for key in recorded_stated(folder, content) if key in shaping and key not in settings]
    if left_out and (lost := differences(vars(config), vars(resolved(as_new_run())), left_out)):
        raise UserError(
            f"this command leaves out settings that {folder} began with: {', '.join(map(str, lost))}; give them again, "
            "or choose another --out"
        )


def _check_may_change(folder: Path, config: Config, changes: Mapping[str, Any]) -> None:
    """Raise UserError for the first of the `changes` that a resumed run does not allow."""
    for key in changes:
        if key not in ON_RESUME:
            has_weights = has_student(folder / STUDENT) or names_checkpoint(str(folder))
            start_option = f" and --set {quote(f'start_from={folder}')}" if has_weights else ""
            raise UserError(
                f"{folder} has {key} = {getattr(config, key)}, and {key} cannot change; for other "
                f"settings, start a new run with another --out{start_option} (docs/train.md#resume)"
            )


def _is_deliberate_beside_new_length(key: str, stated: Stated) -> bool:
    """Return whether a command that gives the run a new length also means to bring back this setting's earlier value.

    `--recipe old.toml --set generator_steps=900` does not: it only extends the run, and the learning rate in old.toml
    comes along by accident. The setting is meant if it is typed as an option, or if the new length is in the recipe
    too. This holds only for learning rates and numbers of critic updates (RECORDED_CHANGES).
    """
    if key not in RECORDED_CHANGES:
        return False
    length_is_from_recipe = "generator_steps" not in stated.options
    return key in stated.options or length_is_from_recipe


def _command_to_set(key: str, value: object, folder: Path, config: Config, content: Mapping[str, Any]) -> str:
    """Return the command that resumes the run with one setting deliberately changed."""
    command = f"pdmd train --resume --out {quote(str(folder))}"
    if FUNCTION_NAME.fullmatch(config.teacher):  # FILE.py:FUNCTION
        command += f" --teacher {quote(config.teacher)}"
    command += f" --set {key}={str(value).lower()}"
    if trainer := recorded_trainer(folder, content):
        command += f" {trainer.option}"
    return command


def _earlier_values(folder: Path, content: Mapping[str, Any]) -> list[list[Any]]:
    """Return a pair [setting, value] for each value that the run has had and has since changed."""
    replaced = content.get("replaced", [])
    if not isinstance(replaced, list):
        raise UserError(f'{folder / "config.json"} is damaged; remove its key "replaced"')
    changed = [[change.setting, change.old] for change in recorded_changes(folder, content)]
    return replaced + changed


def _is_from_first_command(key: str, stated: Stated, config: Config, content: Mapping[str, Any]) -> bool:
    """Return whether a setting with an earlier value only repeats the command that began the run.

    A value from the recipe always counts as a repetition. An option counts only if both of these hold:

    - It is a learning rate, a number of critic updates, or a shorter length.
    - The command could begin a run, because it names a teacher, a method or a recipe. A plain
      `--resume --set lr=1e-4` could not, so it is the user's own wish.
    """
    is_from_recipe = key not in stated.options
    if is_from_recipe:
        return True
    undoes_extension = key == "generator_steps" and stated.options[key] < config.generator_steps
    if key not in RECORDED_CHANGES and not undoes_extension:
        return False
    names_method = stated.recipe is not None or "method" in stated.options
    if trains_module(content):
        # The user's own module is named in every command, so naming the teacher says nothing here. If the module was
        # passed as an object from Python, the call's settings are always taken as deliberate.
        is_module_from_file = bool(FUNCTION_NAME.fullmatch(config.teacher))  # FILE.py:FUNCTION
        return names_method and is_module_from_file
    return names_method or "teacher" in stated.options
