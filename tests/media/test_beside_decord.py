"""decord's old libvpx takes the place of PyAV's if decord is imported first, as many video models do."""

import subprocess
import sys
from importlib.util import find_spec

import pytest

from tests.support.installation import ROOT

PROGRAM = """
import cv2, decord, numpy as np, pdmd
from pdmd.errors import UserError

clip = np.random.default_rng(0).integers(0, 255, (3, 32, 32, 3), np.uint8)
pdmd.assert_same_sample(clip, "references/rabbit.mp4")
try:
    pdmd.assert_same_sample(clip, "references/rabbit.webm")
except UserError as error:
    assert "import av before decord" in str(error)
"""


@pytest.mark.integration
@pytest.mark.skipif(find_spec("decord") is None, reason="decord is not installed")
def test_the_manuals_reference_is_written_after_import_decord(tmp_path, monkeypatch) -> None:
    assert '"references/rabbit.mp4"' in (ROOT / "docs/same-seed.md").read_text(encoding="utf-8")
    monkeypatch.setenv("PDMD_UPDATE_REFERENCES", "1")
    subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, check=True)
    assert (tmp_path / "references/rabbit.mp4").is_file()
