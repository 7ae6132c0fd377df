"""The names of the built-in teachers, which come with pdmd and need no download.

They are toy models: two tiny diffusers pipelines (SHIPPED), a Gaussian mixture, and a torch module (BUILT_IN_MODULES).
`is_built_in` tells such a name from a user's folder that happens to have the same name.
"""

from pathlib import Path

from pdmd.io.network.hub import INDEX, MODULAR_INDEX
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
#: The built-in teachers that are torch modules. Each is named after its test world, the synthetic data that it has
#: learnt.
BUILT_IN_MODULES = ("pans",)
BUILT_IN = (*EMBEDDED, *BUILT_IN_MODULES)
#: A folder with one of these files is a model or a run. pdmd's training checkpoints have none of them.
MODEL_FILES = (INDEX, MODULAR_INDEX, STUDENT_FILE, SETTINGS_FILE, "config.json", "unet/config.json")


def is_built_in(name: str) -> bool:
    """Return whether a name stands for a built-in teacher.

    If the working directory has a model's folder called "pans", that folder wins over the built-in module, so that
    commands written before pdmd had the module keep their meaning. The other built-in names always win.
    """
    if name in BUILT_IN_MODULES:
        return not has_model_files(Path(name))
    return name in EMBEDDED


def has_model_files(folder: Path) -> bool:
    return any((folder / file).exists() for file in MODEL_FILES)
