"""Recipes: a run's settings as TOML. This folder has one for each kind of teacher; a user's file goes over it."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, first_line
from pdmd.io.files import parse_toml, read_content, with_home
from pdmd.teachers import EMBEDDED
from pdmd.teachers.names import earlier_settings, is_unconditional, makes_only_images

#: The default method for teachers of images. There it matches `phased` with one network in place of two. On clips, each
#: method with one network lost something (reports/lora), so teachers of clips keep `phased`.
FOR_IMAGES = "trajectory"
#: Earlier versions needed whole recipes: a user's file stood alone. One that still does states all of these, as far as
#: its teacher's recipe has them.
WHOLE = ("student", "fake", "steps", "shift", "weight", "fits", "generator_steps", "batch", "lr", "pool")
#: Settings that name files and folders.
PATHS = ("teacher", "teacher_lora", "start_from", "prompts", "embeddings")
#: What a whole recipe leaves to the defaults of its time. F has several experts since recipes state `t_shift`.
EARLIER_DEFAULTS, BEFORE_T_SHIFT = {"pool_refresh": 0}, {"fake_experts": False}
#: The rates and strengths of adapters until version 0.2.0.
SLOW_ADAPTERS = "--set student_alpha=8 --set fake_alpha=8 --set lr=5e-5 --set fake_lr=1e-4"
#: The options that train as earlier versions did without any, by version and recipe. Whoever changes a recipe states
#: them here; tests/released/test_stored.py compares them with what those versions took.
EARLIER_WAYS = {
    "version 0.1.0": {
        "default": "--recipe paper --set t_shift=1 --set pool_refresh=0 --set prompt_count=2048",
        "sprites": "--recipe sprites-paper",
        "mixture": "--recipe mixture-paper",
    },
    "version 0.2.0 (commit f1897ec)": {"default": f"{SLOW_ADAPTERS} --set t_shift=1 --set pool_refresh=0"},
    "version 0.2.0": {"default": f"{SLOW_ADAPTERS} --set fake_experts=true"},
    "version 0.3.0": {},
}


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
    if all(key in stated for key in WHOLE if key in base):
        base = EARLIER_DEFAULTS if "t_shift" in stated else EARLIER_DEFAULTS | BEFORE_T_SHIFT
        return Recipe(f"{recipe}, a whole recipe", base, stated)
    return Recipe(f"{recipe} over the recipe {name}", base, stated, for_images)


def earlier_ways(
    teacher: str, guidance: float | None = None, negative_prompt: str | None = None, default_method: bool = True
) -> dict[str, str]:
    """The options that train from a teacher as earlier versions did without any, by version. Versions that trained as
    this one are left out. `guidance` and `negative_prompt` are the user's own. Without `default_method`, the user has
    chosen the method."""
    recipe, ways = recipe_of(teacher), {}
    own = {"guidance": guidance, "negative_prompt": negative_prompt}
    method = "--set method=phased" if default_method and makes_only_images(teacher) else ""
    for version, options in EARLIER_WAYS.items():
        earlier = earlier_settings(teacher, version.split()[1]).items()
        changed = [f"--set {key}={value}" for key, value in earlier if own[key] is None]
        ways[version] = " ".join(filter(None, [options.get(recipe, ""), *changed, method]))
    return {version: way for version, way in ways.items() if way}


def _read(path: Path, name: str) -> dict[str, Any]:
    try:
        read = parse_toml(read_content(path))
        return read | {key: with_home(value) for key, value in read.items() if key in PATHS and isinstance(value, str)}
    except OSError as error:
        raise UserError(f"cannot read recipe {path}: {error.strerror}") from None
    except ValueError as error:
        raise UserError(f"recipe {name} is not TOML: {first_line(error)}") from None
