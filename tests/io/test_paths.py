"""Places as people name and have them: paths with ~ or backslashes, long names, no home, a mounted bucket."""

import errno
import os
from pathlib import Path

import pytest

from pdmd.benchmark.features.weights_file import read
from pdmd.config.recipes import find_recipe
from pdmd.errors import UserError
from pdmd.io import files
from pdmd.io.checksums import check_student, write_sums
from pdmd.io.files import cache_folder, check_new, check_place, typed_path, whole_folder, write_text
from pdmd.teachers.sources.find import find_model
from tests.support.systems import needs_posix


def test_a_tilde_is_the_home_wherever_a_path_begins(tmp_path, cli, monkeypatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    (tmp_path / "home").mkdir()
    assert cli("prompts", "text", "--out=~/a,~b.txt") == 0
    assert [path.name for path in (tmp_path / "home").iterdir()] == ["a,~b.txt"]
    write_text(recipe := tmp_path / "mine.toml", 'negative_prompt = "~/"\nteacher_lora = "~/a,~/b"')
    stated = find_recipe(recipe, None).stated
    assert stated == {"negative_prompt": "~/", "teacher_lora": "{0}/a,{0}/b".format(tmp_path / "home")}


def test_paths_in_files_are_read_as_people_write_them(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    write_text(frame := tmp_path / "frames" / "1.png", "")
    for text in ("frames/1.png", r"frames\1.png", "~/frames/1.png", str(frame)):
        assert typed_path(text, tmp_path) == frame


def test_a_name_may_be_as_long_as_the_system_allows(tmp_path) -> None:
    write_text(tmp_path / ("x" * 251 + ".txt"), "whole")
    with whole_folder(tmp_path / ("y" * 255)) as folder:
        write_text(folder / "a", "b")
    assert sorted(len(path.name) for path in tmp_path.iterdir()) == [255, 255]
    with pytest.raises(UserError, match="File name too long"):
        check_place("--out", tmp_path / ("z" * 256))


@pytest.mark.parametrize("home", [None, "/proc/none"])
@needs_posix
def test_without_a_home_the_cache_is_temporary_and_the_users_own(tmp_path, monkeypatch, home: str | None) -> None:
    monkeypatch.delenv("PDMD_CACHE")
    monkeypatch.setattr(files.tempfile, "gettempdir", lambda: str(tmp_path))
    if home:
        monkeypatch.setenv("HOME", home)
        monkeypatch.setattr(os, "access", lambda path, mode: False)  # root may write anywhere
    else:
        monkeypatch.delenv("HOME")
        monkeypatch.setattr("pwd.getpwuid", {}.__getitem__)  # the system does not know the user
    own = tmp_path / f"pdmd-{os.getuid()}"
    assert cache_folder("scores") == own / "scores"
    assert own.stat().st_mode & 0o77 == 0
    (tmp_path / "pdmd-12345").mkdir()
    monkeypatch.setattr(os, "getuid", lambda: 12345)
    with pytest.raises(UserError, match="another user"):
        cache_folder("scores")


@needs_posix
def test_a_pipe_gets_the_content_and_stays_a_pipe(tmp_path) -> None:
    """As in `--json >(jq .verdict)`. A file in its place, such as that of /dev/null, would harm the whole system."""
    os.mkfifo(pipe := tmp_path / "pipe")
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    check_place("--json", pipe)
    write_text(pipe, "text")
    assert (os.read(reader, 9), pipe.is_fifo(), list(tmp_path.iterdir())) == (b"text", True, [pipe])
    os.close(reader)


def test_a_place_that_renames_nothing_is_refused_before_the_work(tmp_path, monkeypatch) -> None:
    def refuse(old: object, new: object) -> None:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS), str(old), None, str(new))

    check_new(Path(tmp_path, "run"))
    monkeypatch.setattr(os, "replace", refuse)
    for check in (lambda: check_place("--html", tmp_path / "a.html"), lambda: check_new(tmp_path / "run")):
        with pytest.raises(UserError, match="renames no files, as mounted buckets"):
            check()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("of", ["student", "teacher", "network"])
def test_a_pointer_of_git_lfs_is_named(tmp_path, of: str) -> None:
    (tmp_path / "model_index.json").write_text('{"_class_name": "X", "transformer": ["diffusers", "X"]}')
    write_text(file := tmp_path / "transformer" / "model.safetensors", "weights")
    write_sums(tmp_path)
    file.write_text(f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 12345\n")
    check = {
        "student": lambda: check_student(tmp_path),
        "teacher": lambda: find_model(str(tmp_path)).downloaded(),
        "network": lambda: read(file, "dinov2"),
    }
    with pytest.raises(UserError, match=r"transformer/model.safetensors is only a Git LFS pointer.*git lfs pull"):
        check[of]()
