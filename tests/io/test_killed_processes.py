"""A command that is ended from outside leaves no copy of a student in the temporary folder."""

import signal
import tempfile

import pytest

from pdmd.io.console.command import run_command
from pdmd.io.files import folder_until_exit, lock_folder


def test_the_folder_of_a_killed_process_is_deleted_but_not_that_of_a_living_one(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    living = folder_until_exit("pdmd-student-")
    killed = tmp_path / "pdmd-student-killed"
    lock_folder(killed).close()
    for folder in living, killed:
        (folder / "weights").touch()
    newest = folder_until_exit("pdmd-student-")
    assert set(tmp_path.iterdir()) == {living, newest}


@pytest.mark.skipif(not hasattr(signal, "SIGHUP"), reason="Windows has no SIGHUP")
def test_a_closed_terminal_ends_a_command_in_order() -> None:
    earlier_handler = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    try:
        with pytest.raises(SystemExit) as end:
            run_command(lambda: signal.raise_signal(signal.SIGHUP))
    finally:
        signal.signal(signal.SIGHUP, earlier_handler)
    assert end.value.code == 130
