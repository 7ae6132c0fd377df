"""Reads a single folder of samples by its path, as a command does."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pdmd.benchmark.samples.folder import Folder, read_folders
from pdmd.benchmark.samples.inventory import Inventory
from pdmd.benchmark.samples.matching import prompts
from pdmd.benchmark.samples.sample_folder import SampleFolder


def clips_in(folder: Path) -> Inventory:
    return Folder(folder).inventory("clip")


def images_in(folder: Path) -> Inventory:
    return Folder(folder).inventory("image")


def match(folder: Path, *arguments: Any, others: Sequence[Path] = (), **settings: Any) -> SampleFolder:
    folders = read_folders([folder, *others])
    return prompts.match(folders[folder], *arguments, others=list(folders.values()), **settings)
