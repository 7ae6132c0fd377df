"""The model families, each of which makes one kind of model work as a `Teacher`. README.md is the map."""

from collections import UserDict
from collections.abc import MutableMapping
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pdmd.teachers.families.pipeline import PipelineTeacher


class _ImportedOnUse(UserDict[str, Any]):
    """A table of classes, in which "module:Class" stands for a class that is imported when it is looked up.

    A pipeline's family imports diffusers, which takes seconds. Teachers such as the mixture must not wait for that.
    """

    def __getitem__(self, key: str) -> Any:
        entry = self.data[key]
        return resolve_name(entry) if isinstance(entry, str) else entry


#: The pipeline classes of diffusers that have a family of their own.
#: A new family is a file and a line here: docs/extend.md#add-a-model-family.
FAMILIES: MutableMapping[str, type[PipelineTeacher]] = _ImportedOnUse(
    WanPipeline="pdmd.teachers.families.wan:Wan",
    WanImageToVideoPipeline="pdmd.teachers.families.wan_i2v:WanI2V",
    QwenImagePipeline="pdmd.teachers.families.qwen_image:QwenImage",
    ZImagePipeline="pdmd.teachers.families.z_image:ZImage",
    Flux2KleinPipeline="pdmd.teachers.families.flux2_klein:Flux2Klein",
)
