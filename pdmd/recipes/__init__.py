"""Recipes: a run's settings as TOML. This folder has one for each kind of teacher; a user's file goes over it."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, first_line
from pdmd.io.files import parse_toml, read_content, with_home
from pdmd.teachers import EMBEDDED
from pdmd.teachers.sources.names import is_unconditional, makes_only_images

#: The default method for teachers of images. There it matches `phased` with one network in place of two. On clips, each
#: method with one network lost something (reports/lora), so teachers of clips keep `phased`.
FOR_IMAGES = "trajectory"
#: Earlier versions needed whole recipes: a user's file stood alone. One that still does states all of these, as far as
#: its teacher's recipe has them.
COMPLETE_RECIPE_KEYS = ("student", "fake", "steps", "shift", "weight", "fits", "generator_steps", "batch", "lr", "pool")
#: Settings that name files and folders.
PATHS = ("teacher", "teacher_lora", "start_from", "prompts", "embeddings")
#: What a whole recipe leaves to the defaults of its time. F has several experts since recipes state `t_shift`.
EARLIER_DEFAULTS, BEFORE_T_SHIFT = {"pool_refresh": 0}, {"fake_experts": False}


@dataclass(frozen=True)
class Recipe:
    """What a run builds on: the settings `stated` in the user's file, over those of a recipe in this folder, `base`.
    `name` says in words which they are. `for_images`: the default method is FOR_IMAGES."""

    name: str
    base: dict[str, Any]
    stated: dict[str, Any]
    for_images: bool = False


def recipe_of(teacher: str) -> str:
    """The name of a teacher's own recipe."""
    if teacher in EMBEDDED:
        return teacher
    return "unconditional" if is_unconditional(teacher) else "default"


def find_recipe(recipe: Path | None, teacher: str | None) -> Recipe:
    """The recipe that `--recipe` names, a file or one of this folder; if it is None, the teacher's. Raises UserError if
    the file cannot be read."""
    shipped = {file.stem: file for file in Path(__file__).parent.glob("*.toml")}
    stated = {} if recipe is None or str(recipe) in shipped else _read(recipe, str(recipe))
    teacher = teacher or stated.get("teacher") or "sprites"
    name = str(recipe) if str(recipe) in shipped else recipe_of(teacher)
    base = _read(shipped[name], name)
    for_images = name == "default" and makes_only_images(teacher)
    if not stated:
        return Recipe(f"the recipe {name}", base, {}, for_images)
    if all(key in stated for key in COMPLETE_RECIPE_KEYS if key in base):
        base = EARLIER_DEFAULTS if "t_shift" in stated else EARLIER_DEFAULTS | BEFORE_T_SHIFT
        return Recipe(f"{recipe}, a whole recipe", base, stated)
    return Recipe(f"{recipe} over the recipe {name}", base, stated, for_images)


def _read(path: Path, name: str) -> dict[str, Any]:
    try:
        read = parse_toml(read_content(path))
        return read | {key: with_home(value) for key, value in read.items() if key in PATHS and isinstance(value, str)}
    except OSError as error:
        raise UserError(f"cannot read recipe {path}: {error.strerror}") from None
    except ValueError as error:
        raise UserError(f"recipe {name} is not TOML: {first_line(error)}") from None
