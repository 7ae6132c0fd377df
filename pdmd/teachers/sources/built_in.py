"""The names of the built-in teachers, and how they are told apart from a model's folder of the same name."""

from __future__ import annotations

from pathlib import Path

from pdmd.io.hub import INDEX, MODULAR_INDEX
from pdmd.teachers.interface import EMBEDDED
from pdmd.teachers.sources.model_files import (
    SETTINGS_FILE,
    STUDENT_FILE,
)

#: The teachers that ship with pdmd as folders.
SHIPPED = {
    "sprites": Path(__file__).parents[2] / "sprites" / "teacher",
    "sprites-i2v": Path(__file__).parents[2] / "sprites" / "teacher_i2v",
}
#: The built-in teachers that are modules. Each has the name of its test world.
BUILT_IN_MODULES = ("pans",)
BUILT_IN = (*EMBEDDED, *BUILT_IN_MODULES)
#: A folder with one of these is a model or a run. pdmd's checkpoints have none of them.
MODEL_FILES = (INDEX, MODULAR_INDEX, STUDENT_FILE, SETTINGS_FILE, "config.json", "unet/config.json")


def is_built_in(name: str) -> bool:
    """Whether a name stands for a built-in teacher. A model's folder that is called like a built-in module comes first,
    as it did before pdmd had that module."""
    if name in BUILT_IN_MODULES:
        return not has_model_files(Path(name))
    return name in EMBEDDED


def has_model_files(folder: Path) -> bool:
    return any((folder / file).exists() for file in MODEL_FILES)
