"""Sets are read by the rules for all folders, and from the archives that the tools for FID take."""

import json
import shutil
import zipfile
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from pdmd.benchmark.compare import archives
from pdmd.benchmark.compare.sets import artefacts_of_nearly_all, share_subjects
from pdmd.errors import UserError
from pdmd.media import write_png, write_video
from tests.support.hostile_inputs import Payload

pytestmark = pytest.mark.usefixtures("encoder")


def images(seed: int, count: int = 24) -> np.ndarray:
    patches = np.random.default_rng(seed).integers(0, 256, (count, 2, 2, 3), dtype=np.uint8)
    return patches.repeat(16, 1).repeat(20, 2)


def folder(path: Path, pixels: np.ndarray, names: str = "{:02}") -> Path:
    for i, image in enumerate(pixels):
        write_png(path / f"{names.format(i)}.png", image)
    return path


@pytest.fixture
def as_sets(cli, tmp_path):
    """A function that compares two sides as sets, and returns the JSON."""

    def compare(base: object, student: object) -> dict:
        assert cli("compare", base, student, "--as=sets", "--allow-undecided", "--json=answer.json") == 0
        return json.loads((tmp_path / "answer.json").read_text())

    return compare


def numbers(answer: dict) -> list:
    return list(answer["sets"].values())


@pytest.mark.integration
@pytest.mark.parametrize("form", ["npz", "compressed", "channels first", "zip"])
def test_an_archive_gives_the_numbers_of_its_folder(tmp_path, as_sets, form):
    pixels, file = images(1), tmp_path / ("student.zip" if form == "zip" else "student.npz")
    folder(tmp_path / "base", images(0))
    folder(tmp_path / "student", pixels)
    if form == "zip":
        shutil.make_archive(str(tmp_path / "student"), "zip", tmp_path, "student")
        with zipfile.ZipFile(file, "a") as archive:
            archive.writestr("__MACOSX/student/._00.png", "no image")
            archive.writestr("dataset.json", "{}")
    else:
        save = np.savez_compressed if form == "compressed" else np.savez
        save(file, pixels.transpose(0, 3, 1, 2).copy() if form == "channels first" else pixels, np.arange(24))
    assert numbers(as_sets("base", file)) == numbers(as_sets("base", "student"))


def test_a_zip_tells_images_by_their_content_and_names_what_it_leaves_out(tmp_path):
    """Images with an unusual ending, such as .jfif, were dropped without a word."""
    image = (folder(tmp_path / "one", images(0, 1)) / "00.png").read_bytes()
    members = {"a.png": image, "b.jfif": image, "no ending": image, "c.txt": b"a cat", "d.mp4": b"", "e.heic": bytes(9)}
    with zipfile.ZipFile(tmp_path / "set.zip", "w") as archive:
        for name, content in members.items():
            archive.writestr(name, content)
    with archives.open_archive(tmp_path / "set.zip") as opened:
        assert opened.count == 3
        assert all((opened.read(index) == images(0, 1)[0]).all() for index in range(3))
        assert opened.left_out == ["d.mp4 is a video", "e.heic is not an image"]


@pytest.mark.parametrize(
    ("array", "reason"),
    [
        (images(0) / 255, "holds float64 (24, 32, 40, 3); save the images as one array, uint8"),
        (images(0, 5), "has 5 readable images"),
    ],
)
def test_an_npz_without_enough_images_is_refused(tmp_path, cli, capfd, array, reason):
    np.savez(tmp_path / "a.npz", array)
    assert cli("compare", "a.npz", "a.npz") == 2
    assert reason in capfd.readouterr().err


def test_an_npz_of_objects_is_not_unpickled(tmp_path, cli, capfd):
    marker = tmp_path / "ran"
    np.savez(tmp_path / "a.npz", np.array([Payload(marker)] * 24))
    assert cli("compare", "a.npz", "a.npz") == 2
    assert "holds object" in capfd.readouterr().err
    assert not marker.exists()


def test_the_other_arrays_of_an_npz_are_named(tmp_path, as_sets, cli, capfd):
    """Of np.savez(file, *batches), all batches but the first were dropped without a word."""
    np.savez(tmp_path / "a.npz", images(0))
    np.savez(tmp_path / "b.npz", images(1), images(2, 8), more=images(3, 8))
    np.savez(tmp_path / "small.npz", images(1, 8), images(2, 8), images(3, 8))
    assert cli("compare", "a.npz", "b.npz", "--allow-undecided") == 0
    assert "more, arr_1, because only one array counts" in " ".join(capfd.readouterr().out.split())
    assert cli("compare", "a.npz", "small.npz") == 2
    assert "Left out: arr_1, arr_2" in capfd.readouterr().err


def test_an_animation_in_a_zip_is_not_taken_for_its_first_frame(tmp_path):
    first, second = map(Image.fromarray, images(0, 2))
    first.save(tmp_path / "a.png", save_all=True, append_images=[second])
    with zipfile.ZipFile(tmp_path / "set.zip", "w") as archive:
        archive.write(tmp_path / "a.png", "a.png")
    with archives.open_archive(tmp_path / "set.zip") as opened, pytest.raises(UserError, match=r"a\.png is a video"):
        opened.read(0)


def test_a_damaged_or_huge_archive_is_refused(tmp_path, refused, monkeypatch):
    np.savez(tmp_path / "a.npz", images(0))
    (tmp_path / "cut.npz").write_bytes((tmp_path / "a.npz").read_bytes()[:9000])
    assert "may be cut short" in refused("compare", "cut.npz", "a.npz")
    monkeypatch.setattr(archives, "MAX_BYTES", 10**4)
    assert "too large unpacked" in refused("compare", "a.npz", "cut.npz")


def test_a_student_inside_its_base_is_not_part_of_it_and_the_rest_is_named(tmp_path, as_sets):
    folder(tmp_path / "base", images(0))
    folder(tmp_path / "base" / "student", images(1, 30))
    (tmp_path / "base" / "gone.png").symlink_to("nowhere.png")
    write_video(tmp_path / "base" / "interpolation.mp4", images(2, 4), 8)
    answer = as_sets("base", "base/student")
    assert answer["reference"]["n"] == 24
    assert "gone.png is a link that leads nowhere" in " ".join(answer["notes"])
    assert "its videos" in " ".join(answer["notes"])


def test_repeated_images_are_named(tmp_path, as_sets):
    folder(tmp_path / "base", np.concatenate([images(0, 3)] * 8))
    folder(tmp_path / "student", images(1))
    assert "base repeats itself: only 3 of its 24 images differ" in " ".join(as_sets("base", "student")["summary"])


def test_sets_that_show_the_same_subjects_are_said_to(tmp_path, as_sets):
    folder(tmp_path / "base", images(0, 60))
    folder(tmp_path / "same", images(0, 60) // 2 * 2)
    folder(tmp_path / "other", images(1, 60))
    assert "probably show the same prompts" in " ".join(as_sets("base", "same")["summary"])
    assert "same prompts" not in " ".join(as_sets("base", "other")["summary"])


def test_shared_subjects_are_found_in_small_sets_and_not_in_independent_ones():
    rng = np.random.default_rng(0)

    def embeddings(subjects: np.ndarray) -> np.ndarray:
        vectors = subjects + rng.normal(size=subjects.shape)
        return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)

    for _ in range(10):
        subjects, others = rng.normal(size=(20, 128)), rng.normal(size=(50, 128))
        assert share_subjects(embeddings(subjects), embeddings(subjects[::-1]), rng)
        assert not share_subjects(embeddings(subjects), embeddings(others), rng)


def test_a_set_fails_for_an_artefact_only_if_the_base_lacks_it():
    rng = np.random.default_rng(0)
    clean = list(images(0, 20))
    noisy = list((images(1, 20) + rng.normal(0, 8, (20, 32, 40, 3))).clip(0, 255).astype(np.uint8))
    (check,) = artefacts_of_nearly_all(clean, noisy)
    assert str(check).startswith("noisy: 20 of 20")
    assert not artefacts_of_nearly_all(clean[:16] + noisy[:4], noisy)


def test_as_pairs_forbids_sets_and_small_folders_say_what_sets_need(tmp_path, refused):
    folder(tmp_path / "base", images(0), "apple{}x")
    folder(tmp_path / "student", images(1), "quince{}x")
    folder(tmp_path / "few", images(2, 16), "cherry{}x")
    assert "no prompt or file name is in both" in refused("compare", "base", "student", "--as=pairs")
    assert "as sets, each folder needs 20 images, and the smaller has 16" in refused("compare", "base", "few")
    assert "did you mean 'sets'" in refused("compare", "base", "student", "--as=set")
