"""A published model's short name stands for its hub id everywhere, unless a local folder has that name."""

import json
import shutil

import pytest

from pdmd.teachers.sources.find import find_model, find_planned
from pdmd.teachers.sources.published import HUB_IDS
from tests.support.hub import serving
from tests.support.short_settings import TINY_OPTIONS

SHORT = "wan2.1-1.3b"


@pytest.fixture
def published(tmp_path, wan_folder, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with serving(tmp_path / "cache") as hub:
        hub.publish(HUB_IDS[SHORT], wan_folder)
        yield hub


def test_a_short_name_finds_the_model_on_the_hub(published, tmp_path) -> None:
    assert find_model(SHORT).pin == find_model(HUB_IDS[SHORT]).pin
    (tmp_path / "alias").mkdir()
    (tmp_path / "alias" / "pdmd.json").write_text(json.dumps({"base": SHORT}))
    assert find_model("alias").spec == HUB_IDS[SHORT]


def test_a_local_folder_wins_also_in_a_dry_run(published, tmp_path, wan_folder) -> None:
    shutil.copytree(wan_folder, tmp_path / SHORT)
    assert find_model(SHORT).spec == find_planned(SHORT).spec == str((tmp_path / SHORT).resolve())
    assert not published.requests


@pytest.mark.integration
def test_a_run_records_the_hub_id_and_takes_its_command_again(published, tmp_path, cli, capfd) -> None:
    command = "train", "--teacher", SHORT, *TINY_OPTIONS, "--out", "run", "--resume"
    assert cli(*command) == 0
    for file in "config.json", "student/student.json", "student/README.md":
        text = (tmp_path / "run" / file).read_text()
        assert HUB_IDS[SHORT] in text
        assert file == "config.json" or SHORT not in text
    assert json.loads((tmp_path / "run" / "config.json").read_text())["config"]["teacher"] == HUB_IDS[SHORT]
    capfd.readouterr()
    assert cli(*command) == 0
    assert "recorded that the teacher" not in capfd.readouterr().out
    assert cli("sample", SHORT, "--prompt", "a red circle", "--steps", "1") == 0
