"""Refuses a new run that would not distil what the LoRAs in `teacher_lora` are meant to add to its teacher."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from safetensors import SafetensorError

from pdmd.config import Choice, Config
from pdmd.errors import UserError
from pdmd.io.console.once import log_once_per_command
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.teachers.adapters.adapter_report import is_all_zero
from pdmd.teachers.adapters.student_header import distilled_with, read_header
from pdmd.teachers.sources.headers import has_trigger, stated_triggers
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.train.data.long_lists import training_subset


def check_teacher_loras(choice: Choice, find_file: Callable[[str], Path | None]) -> None:
    """Raise UserError if a LoRA changes nothing, or if a student's experts would be added up.

    Unless the user states the LoRAs' strength, also refuse a LoRA that the teacher has already, and a LoRA whose
    trigger is in no prompt.

    `find_file` returns a LoRA's file, or None for a file that a dry run does not download.
    """
    config = choice.config
    files = [file for file in map(find_file, config.lora_files) if file]
    with suppress(OSError, SafetensorError):  # an unreadable file is reported where it is merged
        for file in files:
            if is_all_zero(file):
                raise UserError(
                    f"teacher_lora {file} changes nothing, since its update is zero in every layer; give another file, "
                    "or leave it out"
                )
        _check_no_summed_experts(files)
        if "teacher_lora_strength" not in choice.stated:
            _check_not_included(files, choice.recipe.teacher)
            _check_triggers(files, config)
    if config.lora_files and not config.prompts:
        log_once_per_command("LoRA trigger words are not in pdmd's prompts; if yours needs one, add --set prompts=FILE")


def _check_no_summed_experts(files: Sequence[Path]) -> None:
    transformers = []
    for file in files:
        header = read_header(file)
        if header and header.boundaries:  # only a student with several experts has boundaries
            transformers.append(header.base_transformer)
    if len(set(transformers)) < len(transformers):
        raise UserError(
            "teacher_lora would add up the experts of a student at every step; to distil that student, give its folder "
            "as --teacher, and to train it further, as --set start_from=FOLDER"
        )


def _check_not_included(files: Sequence[Path], teacher: ModelSource) -> None:
    for file in files:
        if student := distilled_with(file, teacher, files):
            raise UserError(
                f"{student} was distilled with {file}, so it has that LoRA already; leave it out of teacher_lora, or "
                "to apply it again, state its strength with --set teacher_lora_strength=1"
            )


def _check_triggers(files: Sequence[Path], config: Config) -> None:
    phrases = stated_triggers(files)
    if not phrases:
        return
    rows = training_subset(read_rows(Path(config.prompts)), config) if config.prompts else []
    all_prompts = "\n".join(row["text"] for _, row in rows)
    for phrase, file in phrases.items():
        if not has_trigger(all_prompts, phrase):
            problem = "no training prompt has" if rows else "pdmd's prompts are not written for"
            raise UserError(
                f"{problem} {phrase[:80]!r}, the trigger of {file}; give prompts that have it with --set prompts=FILE, "
                "or to train without it, state the LoRA's strength with --set teacher_lora_strength=1"
            )
