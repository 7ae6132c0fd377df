"""One checksum for a model, however its files were fetched, and no second reading of large files."""

import hashlib
import json
import shutil
from pathlib import Path

import pytest

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.io import checksums
from pdmd.io.checksums import cached_sha256, sha256
from pdmd.io.files import identity_without_path
from pdmd.run import Run
from pdmd.teachers import load_teacher
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.upgrade.identities import identities_of

CONTENT = b"weights"
DIGEST = hashlib.sha256(CONTENT).hexdigest()


@pytest.fixture
def reads(monkeypatch) -> list[Path]:
    """The files that are read as a whole."""
    read: list[Path] = []
    monkeypatch.setattr(checksums, "sha256", lambda path: read.append(path) or sha256(path))
    return read


def folder_sha256(folder: Path) -> str:
    return PipelineFolder.read(folder).sha256


def pipeline(folder: Path) -> Path:
    """A pipeline's folder with two parts; its files need not be loaded."""
    for part in "transformer", "vae":
        (folder / part).mkdir(parents=True)
        (folder / part / "model.safetensors").write_bytes(part.encode())
    index = {"_class_name": "X", "transformer": ["diffusers", "X"], "vae": ["diffusers", "X"]}
    (folder / "model_index.json").write_text(json.dumps(index))
    return folder


def test_a_single_file_with_the_same_weights_does_not_count(tmp_path) -> None:
    folder = pipeline(tmp_path / "klein")
    only_parts = folder_sha256(folder)
    (folder / "flux-2-klein.safetensors").write_bytes(b"all")
    (folder / "original").mkdir()
    (folder / "original" / "model.safetensors").write_bytes(b"all")
    assert folder_sha256(folder) == only_parts
    for expert in "transformer_2", "expert_3":  # a student's, which the stock pipeline does not know
        before = folder_sha256(folder)
        (folder / expert).mkdir()
        (folder / expert / "model.safetensors").write_bytes(b"more")
        assert folder_sha256(folder) != before


def earlier_sha256(folder: Path) -> str:
    """The hash of a folder as earlier versions computed it."""
    digest = hashlib.sha256()
    for file in sorted([*folder.glob("*.safetensors"), *folder.glob("*/*.safetensors")]):
        digest.update(str(file.relative_to(folder)).encode() + bytes.fromhex(sha256(file)))
    return digest.hexdigest()


def test_only_the_weights_that_are_loaded_count(tmp_path) -> None:
    """Other programs add variants to a shared cache. Weights that exist only as .bin files are loaded, too."""
    folder = pipeline(tmp_path / "sd")
    before = folder_sha256(folder)
    variants = "model.fp16.safetensors", "model.fp16-00001-of-00002.safetensors", "model.bin"
    for name in *variants, "model (copy).safetensors", "old_model.safetensors":
        (folder / "vae" / name).write_bytes(b"not loaded")
    assert folder_sha256(folder) == before
    for file in folder.glob("vae/*.safetensors"):
        file.unlink()
    before = folder_sha256(folder)
    (folder / "vae" / "model.bin").write_bytes(b"other")
    assert folder_sha256(folder) != before


def test_a_run_of_an_earlier_version_resumes_with_the_same_files(wan_folder, tmp_path) -> None:
    """Earlier versions also hashed weights and configurations that are not loaded."""
    folder = shutil.copytree(wan_folder, tmp_path / "wan")
    assert folder_sha256(folder) == earlier_sha256(folder)
    (weights,) = folder.glob("vae/*.safetensors")
    shutil.copy(weights, weights.with_suffix(".fp16.safetensors"))
    shutil.copytree(folder / "vae", folder / "vae_1_0")
    teacher = load_teacher(str(folder))
    assert identity_without_path(teacher.identity()) == identity_without_path(load_teacher(str(wan_folder)).identity())
    run = Run.create(tmp_path / "run", make_config(teacher="mixture"))
    run.note_or_compare(teacher, "")
    *_, earliest = identities_of(teacher)
    assert earliest["sha256"] == earlier_sha256(folder) != teacher.identity()["sha256"]
    assert earliest["configuration"] != teacher.identity()["configuration"]
    run.begun_with["teacher"] |= identity_without_path(earliest)
    assert run.note_or_compare(teacher, "") == []
    weights.write_bytes(weights.read_bytes()[:-4] + bytes(4))
    shutil.copy(weights, weights.with_suffix(".fp16.safetensors"))
    changed = load_teacher(str(folder))
    with pytest.raises(UserError, match="not started with the same teacher"):
        run.note_or_compare(changed, "")
    run.close()


@pytest.mark.parametrize("shared", [False, True])
def test_the_hubs_cache_gives_the_checksum(tmp_path, reads, shared: bool) -> None:
    """As huggingface_hub lays it out. In a cache with shared blobs each blob is a link in turn, to a file that is named
    by a hash of another kind."""
    repository = tmp_path / "models--owner--name"
    blob, file = repository / "blobs" / DIGEST, repository / "snapshots" / "0" / "model.safetensors"
    blob.parent.mkdir(parents=True)
    file.parent.mkdir(parents=True)
    if shared:
        target = tmp_path / "blobs" / "ff" / ("f" * 64)
        target.parent.mkdir(parents=True)
        target.write_bytes(CONTENT)
        blob.symlink_to(f"../../blobs/ff/{target.name}")
    else:
        blob.write_bytes(CONTENT)
    file.symlink_to(f"../../blobs/{DIGEST}")
    assert cached_sha256(file) == DIGEST
    assert reads == []


def test_a_large_file_is_read_once_until_it_changes(tmp_path, monkeypatch, reads) -> None:
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr(checksums, "LARGE", 1)
    file = tmp_path / "model.safetensors"
    file.write_bytes(CONTENT)
    assert [cached_sha256(file) for _ in range(3)] == [DIGEST] * 3
    assert len(reads) == 1
    file.write_bytes(CONTENT * 2)
    assert cached_sha256(file) == sha256(file)
    for note in (tmp_path / "cache" / "checksums").iterdir():
        note.write_text("damaged")
    assert cached_sha256(file) == sha256(file)


def test_a_folder_of_frames_gets_a_new_digest_when_a_frame_is_rewritten(tmp_path):
    """Otherwise a second comparison in a notebook would judge the earlier frames."""
    (tmp_path / "0.png").write_bytes(b"moving")
    before = checksums.digest(tmp_path)
    (tmp_path / "0.png").write_bytes(b"standing still")
    assert checksums.digest(tmp_path) != before


def test_line_ends_that_git_has_changed_do_not_damage_a_student(tmp_path) -> None:
    """A clone with core.autocrlf=true converts the listing too. A change of the text still counts."""
    (tmp_path / "steps.json").write_text("[\n 1\n]\n")
    (tmp_path / "expert_0.safetensors").write_bytes(b"\n")
    checksums.write_sums(tmp_path)
    for name in "steps.json", checksums.SUMS:
        (tmp_path / name).write_bytes((tmp_path / name).read_bytes().replace(b"\n", b"\r\n"))
    assert checksums.changed_file(tmp_path / checksums.SUMS) is None
    for name, content in ("steps.json", b"[\r\n 2\r\n]\r\n"), ("expert_0.safetensors", b"\r\n"):
        (tmp_path / name).write_bytes(content)
        assert checksums.changed_file(tmp_path / checksums.SUMS) == tmp_path / name
