"""The sessions of tests ask pip only for packages that exist for the machine, and download only what they need."""

import runpy
from unittest.mock import Mock

import pytest

from tests.support.installation import ROOT


@pytest.mark.parametrize(
    ("system", "machine", "with_vbench"),
    [("Linux", "x86_64", True), ("Linux", "aarch64", False), ("Darwin", "arm64", False)],
)
def test_vbench_is_installed_only_where_decord_exists(monkeypatch, system, machine, with_vbench):
    """On ARM, pip found no decord, and no test ran."""
    monkeypatch.setattr("platform.system", lambda: system)
    monkeypatch.setattr("platform.machine", lambda: machine)
    session = Mock(posargs=[])
    runpy.run_path(str(ROOT / "noxfile.py"))["run_tests"](session, "not slow")
    installed = set()
    for call in session.install.call_args_list:
        installed.update(call.args)
    assert ("decord" in installed) == ("vbench" in installed) == with_vbench
    assert session.run.call_args.args[0] == "pytest"


@pytest.mark.parametrize(("name", "with_vgg"), [("tests", False), ("integration", False), ("thorough", True)])
def test_only_the_thorough_session_downloads_vgg(name, with_vgg):
    """README's test command must not cost 553 MB."""
    session = Mock(posargs=[])
    runpy.run_path(str(ROOT / "noxfile.py"))[name](session)
    assert any("timm/vgg16.tv_in1k" in call.args for call in session.run.call_args_list) == with_vgg
