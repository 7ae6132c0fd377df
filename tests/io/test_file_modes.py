"""Every file gets the mode that the umask asks for. safetensors alone would hide the weights from other users."""

import os
import stat
import sys
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import save_file

from pdmd.io.files import write_atomically
from tests.support.foreign_models import tiny_wan
from tests.support.short_settings import TINY_OPTIONS

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no umask")


@pytest.fixture(params=[0o002, 0o027], ids=oct)
def umask(request) -> Iterator[int]:
    earlier = os.umask(request.param)
    yield request.param
    os.umask(earlier)


def with_other_modes(folder: Path, umask: int) -> dict[str, str]:
    others = {}
    for path in folder.rglob("*"):
        mode = stat.S_IMODE(path.stat().st_mode)
        if mode != (0o777 if path.is_dir() else 0o666) & ~umask:
            others[str(path)] = oct(mode)
    return others


def test_a_single_file_of_weights(umask: int, tmp_path) -> None:
    write_atomically(tmp_path / "weights.safetensors", lambda part: save_file({"x": np.zeros(1)}, part))
    assert with_other_modes(tmp_path, umask) == {}


@pytest.mark.parametrize(("student", "formats"), [("lora", ["lora", "diffusers"]), ("full", ["diffusers"])])
def test_a_run_an_export_and_a_result(umask: int, student, formats, cli, tmp_path, tmp_path_factory, monkeypatch):
    teacher = tiny_wan(tmp_path_factory.mktemp("teacher") / "wan", frames=5)
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    assert cli("train", "--teacher", teacher, *TINY_OPTIONS, f"--set=student={student}", "--out=run") == 0
    for format in formats:
        assert cli("export", "run", f"export-{format}", f"--format={format}") == 0
    assert cli("bench", "--suite=motion", "--model=run", "--limit=1", "--out=bench") == 0
    assert cli("compare", "baseline", "bench/run", "--accept", "--reason=first") == 0
    for folder in "run/student", "run/checkpoints", "export-diffusers":
        assert list((tmp_path / folder).rglob("*.safetensors"))
    assert with_other_modes(tmp_path, umask) == {}
