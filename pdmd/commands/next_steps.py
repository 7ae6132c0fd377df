"""Builds the two commands that `pdmd train` suggests for a finished student. For example:

    pdmd sample runs/wan --prompt 'a dog runs along a beach' --device cuda
    pdmd bench --suite motion --model runs/wan --with-teacher --device cuda

Both must work exactly as they are printed, so their prompt, image and benchmark suite are chosen to fit the teacher.
`task` holds the run's settings, teacher and prompts. A teacher has `first_frames` if it takes an image with each
prompt. Its `domain` says what its prompts are about: any text (OPEN), one of pdmd's built-in test worlds, or nothing
(UNCONDITIONAL). "Triggers" are the words that a LoRA in the teacher needs in its prompts.
"""

import json
import shlex
from collections.abc import Sequence
from importlib.resources import files
from pathlib import Path

from safetensors import SafetensorError

from pdmd.domains import OPEN, domain_of
from pdmd.errors import UserError
from pdmd.io.files import write_text
from pdmd.media import write_png
from pdmd.teachers import UNCONDITIONAL
from pdmd.teachers.input_images import only_image
from pdmd.teachers.sources.headers import has_trigger, stated_triggers
from pdmd.teachers.sources.lora_files import local_lora_file
from pdmd.train.data.prompt_images import ImageFiles
from pdmd.train.task import Task

#: If the suggested benchmark uses the training prompts, it takes at most this many of them.
OWN_PROMPTS = 64
#: The suggested prompt has about this many characters: it says something, and the command fits on a line.
PROMPT_LENGTH = 30


def sample_and_bench(run: Path, task: Task) -> list[str]:
    """Return a command that samples the student of a run, and a command that measures it against its teacher. Both use
    the device of the training."""
    device = [] if task.config.device == "cpu" else ["--device", task.config.device]
    sample = ["pdmd", "sample", str(run), *_sample_options(run, task), *device]
    bench = ["pdmd", "bench", *_suite_options(run, task), "--model", str(run), "--with-teacher", *device]
    return [shlex.join(sample), shlex.join(bench)]


def _sample_options(run: Path, task: Task) -> list[str]:
    """Return the options for `pdmd sample`: a training prompt of about PROMPT_LENGTH characters, with its image if the
    teacher takes one. If that image has no file yet, it is written into the run's folder."""
    teacher = task.teacher
    if teacher.domain == UNCONDITIONAL:
        return ["--out", "sheet.png"]
    prompts = task.batches.main_prompts.prompts
    printable = [row for row, text in enumerate(prompts.texts) if text.isprintable()]
    row = min(printable, key=lambda row: abs(len(prompts.texts[row]) - PROMPT_LENGTH), default=0)
    options = ["--prompt", _with_triggers(" ".join(prompts.texts[row].split()), _triggers(task))]
    if isinstance(prompts.images, ImageFiles):
        _, image_files = prompts.images.files[row]
        for file in image_files:
            options += ["--image", str(file)]
    elif prompts.images:  # a built-in test world renders its images, so they have no file yet
        file = run / "previews" / "first-frame.png"
        write_png(file, only_image(prompts.images[row], teacher.name))
        options += ["--image", str(file)]
    return options


def _suite_options(run: Path, task: Task) -> list[str]:
    """Return the options for `pdmd bench` that choose a suite for the teacher.

    A suite describes the input image of a prompt in words, but has no file for it. pdmd's built-in test worlds can
    render such images. Any other teacher that takes an image is measured on its training prompts and images instead.
    """
    teacher = task.teacher
    if teacher.domain == UNCONDITIONAL:
        return []
    if teacher.frames == 1:
        options = ["--suite", "diversity"]
    else:
        options = ["--suite", "motion-i2v" if teacher.first_frames else "motion"]
    if teacher.first_frames and not domain_of(teacher.domain).renderer:
        options += ["--prompts", task.config.prompts, "--limit", str(OWN_PROMPTS)]
    elif triggers := _triggers(task):
        options += ["--prompts", str(_write_trigger_prompts(run, options[1], triggers))]
    return options


def _triggers(task: Task) -> list[str]:
    """Return the trigger phrases of the teacher's LoRAs. A test world gets none, since its prompts have a grammar."""
    if domain_of(task.teacher.domain) is not OPEN:
        return []
    try:
        return list(stated_triggers(file for file in map(local_lora_file, task.config.lora_files) if file))
    except OSError, SafetensorError, UserError:  # a file may have gone while the run trained
        return []


def _with_triggers(prompt: str, triggers: Sequence[str]) -> str:
    missing = [phrase for phrase in triggers if not has_trigger(prompt, phrase)]
    return ", ".join([*missing, prompt])


def _write_trigger_prompts(run: Path, suite: str, triggers: Sequence[str]) -> Path:
    """Write a suite's prompts into the run's folder, each with the triggers in front, and return that file."""
    lines = []
    for line in files("pdmd.prompts").joinpath(f"{suite}.jsonl").read_text(encoding="utf-8").splitlines():
        row = json.loads(line)
        lines.append(json.dumps(row | {"text": _with_triggers(row["text"], triggers)}) + "\n")
    file = run / "trigger-prompts.jsonl"
    write_text(file, "".join(lines))
    return file
