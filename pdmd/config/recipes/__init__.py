"""Finds a run's recipe: its default settings, as TOML.

The .toml files in this folder are the built-in recipes, and each kind of teacher has one. A user may name another
built-in recipe with `--recipe`, or a file whose settings override the built-in ones. Start reading at `find_recipe`.

A teacher is usually a diffusers pipeline. A "module" is a teacher that is a plain torch network, such as a user's own.

micro_batch.py  how many images of a teacher like Stable Diffusion fit a GPU at once
module.py       the settings that suit a user's own torch module
"""

import math
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.config.recipes.micro_batch import images_at_once
from pdmd.config.recipes.module import FOR_SCALARS, has_scalars, module_defaults, suits_vector_recipe
from pdmd.errors import UserError, check_known, first_line, nearest
from pdmd.io.files import parse_toml, read_content, with_home
from pdmd.teachers import EMBEDDED
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.model_source import ModelSource

FOLDER = Path(__file__).parent
DEFAULT_METHOD = "phased"
#: The default method for image teachers. On images it is as good as DEFAULT_METHOD, and its student has one network in
#: place of two. On clips, every method with one network was worse in some respect (reports/lora).
FOR_IMAGES = "trajectory"
#: Settings that name files and folders.
PATHS = ("teacher", "teacher_lora", "start_from", "prompts", "embeddings")


def find_recipe(
    recipe: Path | None,
    teacher: str | None,
    find: Callable[[str], ModelSource] = find_planned,
) -> Recipe:
    """Return the recipe of a run.

    recipe      the value of `--recipe`: a built-in recipe's name or a user's file; None means the teacher's recipe.
                A file overrides the built-in recipe that it `extends`, or else the teacher's recipe
    teacher     the teacher's name; if it is None, the recipe may name the teacher
    find        resolves the teacher's name

    Raises UserError if the file or the teacher cannot be read.
    """
    stated, chosen_name = _read_recipe_option(recipe)
    chosen_settings = _built_in_settings(chosen_name) if chosen_name else {}
    model = find(str(teacher or (chosen_settings | stated).get("teacher") or "sprites"))

    # Choose the built-in recipe, and adapt it to the teacher.
    name = chosen_name or recipe_of(model)
    base = chosen_settings or _built_in_settings(name)
    if model.module:
        base = module_defaults(model.module) | base
        if has_scalars(model.module) and not chosen_name:  # samples that are single numbers need another loss weight
            base |= FOR_SCALARS
    # Only these two general recipes switch to the method FOR_IMAGES if the teacher makes images.
    for_images = name in ("default", "stable-diffusion") and model.makes_only_images
    micro_batch = images_at_once(model) if name == "stable-diffusion" else None
    is_of_paper = name.startswith("paper")

    description = f"{recipe} over the recipe {name}" if stated else f"the recipe {name}"
    return Recipe(description, model, base, stated, for_images, micro_batch, is_of_paper)


def recipe_of(teacher: ModelSource) -> str:
    """Return the name of the built-in recipe for a teacher."""
    if teacher.name in EMBEDDED and not teacher.module:  # a built-in teacher has a recipe of the same name
        return teacher.name
    if teacher.module and "domain" in teacher.settings:  # a module of one of pdmd's toy worlds gets that world's recipe
        return str(teacher.settings["domain"])
    if teacher.module and suits_vector_recipe(teacher.module):
        return "vectors"
    if not teacher.takes_prompts:  # each kind of teacher without prompts has a recipe of the same name
        return teacher.kind
    return "stable-diffusion" if teacher.pipeline.predicts_noise else "default"


@dataclass(frozen=True)
class Recipe:
    """A built-in recipe, together with the user's file that overrides it.

    name         describes both in words, such as "mine.toml over the recipe default"
    teacher      the teacher of the run
    base         the settings of the built-in recipe
    stated       the settings in the user's file; empty without a file
    for_images   whether the default method is FOR_IMAGES, because the teacher makes images
    micro_batch  how many of the teacher's samples fit a GPU at once. If 4 fit, a batch of 16 is split into 4
                 micro-batches (the setting `accumulate`). None leaves that setting as it is in `base`
    is_of_paper  whether the built-in recipe is one of those for the paper's experiments
    """

    name: str
    teacher: ModelSource
    base: dict[str, Any]
    stated: dict[str, Any]
    for_images: bool = False
    micro_batch: int | None = None
    is_of_paper: bool = False

    def with_accumulate_for(self, defaults: Mapping[str, Any], user: Mapping[str, Any]) -> dict[str, Any]:
        """Return the `defaults`, with `accumulate` set to the number of micro-batches that the batch needs.

        The batch is that in the `user`'s settings, or else the default.
        """
        if self.micro_batch is None:
            return dict(defaults)
        batch = user.get("batch", defaults["batch"])
        return {**defaults, "accumulate": math.ceil(batch / self.micro_batch)}

    @property
    def default_method(self) -> str:
        """The method of a run whose command line names none."""
        general_default = FOR_IMAGES if self.for_images else DEFAULT_METHOD
        return str((self.base | self.stated).get("method", general_default))


def _read_recipe_option(recipe: Path | None) -> tuple[dict[str, Any], str | None]:
    """Return the settings in the user's file, and the name of the built-in recipe that the user has chosen.

    The user chooses a built-in recipe by its name in `--recipe`, or with the key `extends` in a file. The name is None
    if the choice is left to pdmd.
    """
    if not recipe:
        return {}, None
    built_in_names = sorted(file.stem for file in FOLDER.glob("*.toml"))
    if str(recipe) in built_in_names:
        return {}, str(recipe)
    if not recipe.exists() and (hint := nearest(str(recipe).removesuffix(".toml"), built_in_names)):
        raise UserError(f"cannot read recipe {recipe}: there is no such file; {hint}")
    stated = _read_settings(recipe, str(recipe))
    parent = stated.pop("extends", None)
    if parent is not None:
        check_known(f"{recipe} extends {parent!r}, which is not a built-in recipe", str(parent), built_in_names)
    return stated, parent


def _built_in_settings(name: str) -> dict[str, Any]:
    """Return the settings of a built-in recipe, including those that it inherits from the recipe that it `extends`."""
    settings = _read_settings(FOLDER / f"{name}.toml", name)
    parent = settings.pop("extends", None)
    return _built_in_settings(parent) | settings if parent else settings


def _read_settings(path: Path, name: str) -> dict[str, Any]:
    """Return the settings in a TOML file, with `~` expanded in PATHS. Raises UserError if the file cannot be read."""
    try:
        settings = parse_toml(read_content(path))
        paths = {key: with_home(value) for key, value in settings.items() if key in PATHS and isinstance(value, str)}
        return settings | paths
    except OSError as error:
        raise UserError(f"cannot read recipe {path}: {error.strerror}") from error
    except ValueError as error:
        raise UserError(f"recipe {name} is not TOML: {first_line(error)}") from error
