"""Fixtures for the tests of the stock teacher."""

import functools
import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
import torch
from safetensors.torch import save_file

from pdmd.teachers.sources import single_file
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from tests.support import stock_pipelines
from tests.support.single_files import CLASSES, original_checkpoint


@pytest.fixture(scope="session")
def stock(tmp_path_factory) -> Callable[[str], Path]:
    """A function that returns the folder of a pipeline in `stock_pipelines.BUILDERS`. Tests must not change it."""

    @functools.cache
    def folder(name: str) -> Path:
        return stock_pipelines.save(stock_pipelines.BUILDERS[name], tmp_path_factory.mktemp("stock") / name)

    return folder


@pytest.fixture
def changed(stock, tmp_path) -> Callable[..., Path]:
    """A function that copies such a pipeline, and updates one of its JSON files with some keys."""

    def copy(name: str, file: str = "pdmd.json", **keys: object) -> Path:
        folder = shutil.copytree(stock(name), tmp_path / name)
        (folder / file).write_text(json.dumps(json.loads((folder / file).read_text()) | keys))
        return folder

    return copy


@pytest.fixture
def checkpoint(stock, tmp_path, monkeypatch):
    """A function that writes a tiny pipeline as a single file. The hub's configuration is the tiny one's."""

    def write(name: str, **marks: torch.Tensor) -> Path:
        monkeypatch.setattr(single_file, "small_files", lambda _: (None, PipelineFolder.read(stock(name))))
        file = tmp_path / f"my-{name}.safetensors"
        save_file(original_checkpoint(CLASSES[name].from_pretrained(stock(name))) | marks, file)
        return file

    return write
