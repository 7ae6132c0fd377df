"""Files from outside can hold anything: pdmd reads them or refuses them with a UserError of one line.

PDMD_EXAMPLES is the number of inputs per format; `nox -s torture` uses 10,000.
"""

import json
import pickle
import struct
import tempfile
import time
import zlib
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest
import torch
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st

from pdmd import compare, media
from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.features import weights_file
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.suites import get_suite
from pdmd.config import Config, make_config
from pdmd.errors import UserError
from pdmd.sample import load_model
from pdmd.sprites import world
from pdmd.teachers.families.mixture import MLP, Mixture
from pdmd.teachers.load import save_student
from tests.support import sandbox
from tests.support.hostile_formats import FORMATS, pictured_prompts
from tests.support.hostile_inputs import (
    CHANGES,
    DEEP,
    DIGITS,
    EXAMPLES,
    HALF,
    Payload,
    changed,
    fuzz,
    image_file,
    twisted_lines,
)
from tests.support.read_folders import match
from tests.support.sandbox import refused_or_read
from tests.support.systems import needs_linux

resource = pytest.importorskip("resource")  # Windows has none

pytestmark = [
    needs_linux,
    pytest.mark.fault("a hostile file, by hypothesis"),
    pytest.mark.usefixtures("nothing_outside"),
]


@pytest.fixture(autouse=True, scope="module")
def memory() -> Iterator[None]:
    """No input may take 2 GB. One that asks for far more gets a MemoryError, so that the process survives."""
    before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    limits, mapped = resource.getrlimit(resource.RLIMIT_AS), int(Path("/proc/self/statm").read_text().split()[0])
    resource.setrlimit(resource.RLIMIT_AS, (mapped * resource.getpagesize() + 8 * 2**30, limits[1]))
    yield
    resource.setrlimit(resource.RLIMIT_AS, limits)
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before < 2 * 2**20


@pytest.mark.parametrize("name", FORMATS)
def test_whole_files_are_read(tmp_path, name: str) -> None:
    file, read, wholes = FORMATS[name]
    (tmp_path / "a.png").write_bytes(image_file(".png"))  # an image that prompts name
    for whole in wholes:
        (tmp_path / file).write_bytes(whole)
        with sandbox.writing_inside():
            read(tmp_path / file)


@pytest.mark.parametrize("name", FORMATS)
@fuzz
@given(data=st.data())
def test_changed_files_are_read_or_refused(tmp_path, name: str, data) -> None:
    """Bytes are changed, or the values in JSON. Of a large file only the changes are drawn, because hypothesis keeps
    all that it draws."""
    file, read, wholes = FORMATS[name]
    whole = data.draw(st.sampled_from(wholes))
    if whole.startswith(b"{") and data.draw(st.booleans()):
        content = data.draw(twisted_lines(whole))
    else:
        content = changed(whole, data.draw(CHANGES))
    (tmp_path / file).write_bytes(content)
    refused_or_read(lambda: read(tmp_path / file))


#: Too deep, too long, half a character, and numbers that no one means.
ODD = (
    *("", "\ufeff", "null", DEEP, DIGITS, HALF),
    *(f'{{"id": {DIGITS}}}', f'{{"id": "a", "text": {HALF}}}', f'{{"id": "a", "seed": {DIGITS}}}'),
    *('{"schema_version": NaN}', '{"version": 1, "config": {"steps": 1000000000}}'),
    *(f"x = {DEEP}", f"steps = {DIGITS}", f"level = 9e999\n[gate.x]\nmargin = {DIGITS}"),
)


@pytest.mark.parametrize("name", FORMATS)
def test_text_that_no_one_writes_is_read_or_refused(tmp_path, name: str) -> None:
    file, read, _ = FORMATS[name]
    for text in ODD:
        (tmp_path / file).write_text(text)
        refused_or_read(lambda: read(tmp_path / file))


LITERALS = 'true -1 0 3 1e9 1000000000 inf nan "full" "x" [] {} 2024-01-01 0.5 9e99'.split()


@fuzz
@given(st.dictionaries(st.sampled_from([*Config.__dataclass_fields__]), st.sampled_from(LITERALS), max_size=5))
@example({"steps": "1000000000"})
@example({"method": '"few-step"', "steps": "999999999"})
def test_recipe_values(tmp_path, rows: dict[str, str]) -> None:
    (tmp_path / "r.toml").write_text("".join(f"{key} = {value}\n" for key, value in rows.items()))
    refused_or_read(lambda: make_config(recipe=tmp_path / "r.toml"))
    refused_or_read(lambda: make_config(overrides=[f"{key}={value}" for key, value in rows.items()]))


@pytest.mark.parametrize("image", ["x" * 300 + ".png", "x" * 300, "a\0b", "", ".", "/", "gone.png"])
def test_an_image_that_prompts_name_and_no_one_has_is_named_with_its_line(tmp_path, image: str) -> None:
    (tmp_path / "p.jsonl").write_text(json.dumps({"text": "a red circle", "image": image}) + "\n")
    with pytest.raises(UserError, match=r"p\.jsonl, line 1: ") as stop:
        pictured_prompts(tmp_path / "p.jsonl")
    assert len(str(stop.value).splitlines()) == 1


@fuzz
@given(st.lists(st.text(st.characters(exclude_characters="/\0", exclude_categories=["Cs"]), min_size=1, max_size=40)))
@example(["m000_seed" + "9" * 4400])
def test_file_names(tmp_path, names: list[str]) -> None:
    folder = Path(tempfile.mkdtemp(dir=tmp_path))
    for name in names:
        try:
            (folder / f"{name}.png").write_bytes(b"")
        except OSError:
            assume(False)
    refused_or_read(lambda: match(folder, get_suite("motion"), None, 3, None))


@pytest.fixture(scope="module")
def measured(tmp_path_factory) -> Path:
    """The folder of a small result."""
    folder = tmp_path_factory.mktemp("clips")
    for i in range(2):
        scene = world.sample_scene(np.random.default_rng(i))
        media.write_video(folder / f"m{i:03d}-{i}.mp4", world.render(scene, 5), 8)
    out = tmp_path_factory.mktemp("measured")
    (path,) = run_suite(Request(get_suite("motion"), [], out, media=[folder], domain="sprites", limit=2, quiet=True))
    return path.parent


def with_result(measured: Path, folder: Path, result: bytes, items: bytes) -> None:
    (folder / "new").mkdir(exist_ok=True)
    (folder / "new" / "result.json").write_bytes(result)
    (folder / "new" / "items.csv").write_bytes(items)
    refused_or_read(lambda: compare(measured, folder / "new"))
    refused_or_read(lambda: report_on([folder / "new"], folder / "report"))


@settings(fuzz, max_examples=EXAMPLES // 2)  # two pages an input are slow to render
@given(data=st.data())
def test_changed_results(measured, tmp_path, data) -> None:
    result, items = ((measured / name).read_bytes() for name in ("result.json", "items.csv"))
    with_result(measured, tmp_path, data.draw(twisted_lines(result)), items)
    with_result(measured, tmp_path, changed(result, data.draw(CHANGES)), items)
    with_result(measured, tmp_path, result, changed(items, data.draw(CHANGES)))


@pytest.mark.parametrize(
    ("old", "new"),
    [('"git": ', '"git": "x", "was": '), (",m000-0.mp4,", f",{'x' * 300},"), (",m000-0.mp4,", ",a\x00b,")],
    ids=["git", "long name", "NUL"],
)
def test_odd_results(measured, tmp_path, old: str, new: str) -> None:
    parts = [(measured / name).read_text() for name in ("result.json", "items.csv")]
    assert old in "".join(parts)
    with_result(measured, tmp_path, *(part.replace(old, new, 1).encode() for part in parts))


@pytest.fixture(scope="module")
def student(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("student")
    mixture = Mixture()
    nets = [MLP(2, torch.Generator().manual_seed(k)) for k in range(2)]
    save_student(mixture, nets, (1.0, 0.9, 0.7, 0.3, 0.0), (0, 0, 1, 1), folder)
    return folder


@fuzz
@given(data=st.data())
def test_changed_students(student, tmp_path, data) -> None:
    files = {path.name: path.read_bytes() for path in student.iterdir()}
    described = {"student.json": data.draw(twisted_lines(files["student.json"]))}
    weights = {name: changed(content, data.draw(CHANGES)) for name, content in files.items() if "expert" in name}
    for changes in described, weights:
        for name, content in (files | changes).items():
            (tmp_path / name).write_bytes(content)
        refused_or_read(lambda: load_model(str(tmp_path)))


def test_an_expert_of_a_great_number_is_refused_at_once(student, tmp_path) -> None:
    described = json.loads((student / "student.json").read_text())
    (tmp_path / "student.json").write_text(json.dumps(described | {"experts": [0, 0, 1, 10**9]}))
    started = time.process_time()
    with pytest.raises(UserError, match=r"student\.json is damaged"):
        load_model(str(tmp_path))
    assert time.process_time() - started < 1


@pytest.mark.parametrize("zipped", [True, False], ids=["zip", "bare pickle"])
@pytest.mark.fault("code in a file of weights")
def test_a_pickle_that_would_run_code_is_refused(tmp_path, zipped: bool, refused) -> None:
    """The test first proves that the payload works if it is unpickled."""
    marker, path = tmp_path / "ran", tmp_path / "raft.pth"
    pickle.loads(pickle.dumps(Payload(marker)))
    assert marker.exists()
    marker.unlink()
    torch.save({"w": Payload(marker)}, path, _use_new_zipfile_serialization=zipped)
    with pytest.raises(UserError, match=r"does not hold RAFT|before torch 1\.6"):
        weights_file.read(path, "raft")
    clips = tmp_path / "clips"
    media.write_video(clips / "a.mp4", np.zeros((3, 16, 16, 3), np.uint8), 8)
    refused("bench", "--media", clips, "--out", tmp_path / "out", "--weights", f"raft={path}", "--quiet")
    assert not marker.exists()


def test_an_image_that_would_fill_the_memory_is_refused(tmp_path) -> None:
    """A PNG of 30,000 x 30,000 pixels in 3 MB."""
    side = 30_000

    def chunk(kind: bytes, body: bytes) -> bytes:
        return struct.pack(">I", len(body)) + kind + body + struct.pack(">I", zlib.crc32(kind + body))

    head = chunk(b"IHDR", struct.pack(">IIBBBBB", side, side, 8, 2, 0, 0, 0))
    squeeze = zlib.compressobj(9)
    line = bytes(3 * side + 1)
    body = b"".join(squeeze.compress(line) for _ in range(60)) + squeeze.flush()
    (tmp_path / "bomb.png").write_bytes(b"\x89PNG\r\n\x1a\n" + head + chunk(b"IDAT", body) + chunk(b"IEND", b""))
    with pytest.raises(UserError, match="900000000 pixels"):
        media.read_video(tmp_path / "bomb.png")


def test_a_chunk_that_claims_gigabytes_takes_none(tmp_path) -> None:
    """A PNG that claims a palette of 4 GB, without its data."""
    whole = image_file(".png")
    claimed = whole[:33] + struct.pack(">I", 2**32 - 1) + b"PLTE" + whole[33:]
    (tmp_path / "a.png").write_bytes(claimed)
    before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    with pytest.raises(UserError, match="not a readable image"):
        media.read_video(tmp_path / "a.png")
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before < 2**19


@pytest.mark.parametrize(("codec", "name"), [(media.CODEC, b"avc1"), (media.LOSSLESS, b"FFV1")])
def test_a_video_of_an_unknown_codec_is_refused(tmp_path, codec: media.Codec, name: bytes) -> None:
    path = tmp_path / f"a{codec.suffix}"
    media.write_video(path, np.zeros((2, 16, 16, 3), np.uint8), 8, codec)
    whole = path.read_bytes()
    path.write_bytes(whole.replace(name, b"z" * len(name)))
    assert path.read_bytes() != whole
    with pytest.raises(UserError, match=r"a codec that FFmpeg does not know"):
        media.read_video(path)


@pytest.fixture
def own_temporary_folder(tmp_path, monkeypatch) -> None:
    """The report page encodes its clips in the temporary folder."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


SHAPES = st.tuples(st.integers(1, 4), st.integers(1, 80), st.integers(2, 80))  # FFV1 holds no column alone


@pytest.mark.usefixtures("own_temporary_folder")
@settings(fuzz, max_examples=max(5, EXAMPLES // 20))
@example("motion", "open", [(3, 1, 1), (2, 64, 2), (2, 1, 70)], 0, False)
@example("motion", "sprites", [(2, 2, 600), (2, 9, 72), (3, 64, 64)], 255, False)
@example("diversity", "open", [(1, 1, 300), (1, 8, 64), (1, 8, 64)], 7, False)
@given(
    suite=st.sampled_from(["motion", "diversity"]),
    domain=st.sampled_from(["open", "sprites"]),
    shapes=st.lists(SHAPES, min_size=3, max_size=3),
    level=st.integers(0, 255),
    noisy=st.booleans(),
)
def test_pixels_of_any_shape_are_scored_or_missing(tmp_path, suite, domain, shapes, level, noisy) -> None:
    """Each clip is either measured and shown on the page or listed as missing. A run that measures none is refused."""
    folder = Path(tempfile.mkdtemp())
    (folder / "media").mkdir()
    for i, shape in enumerate(shapes):
        frames = np.random.default_rng(i).integers(0, 256, (*shape, 3)) if noisy else np.full((*shape, 3), level)
        if suite == "diversity":
            media.write_png(folder / "media" / f"x-{i}.png", frames[0].astype(np.uint8))
        else:
            media.write_video(folder / "media" / f"x-{i}.mkv", frames.astype(np.uint8), 8, media.LOSSLESS)
    out = folder / "out"
    request = Request(get_suite(suite), [], out, media=[folder / "media"], domain=domain, quiet=True)
    refused = refused_or_read(lambda: run_suite(request))
    assert (out / "media" / "report.html").is_file() != refused


def test_what_is_written_elsewhere_is_seen(tmp_path) -> None:
    """Proves that the other tests of hostile inputs can fail."""
    beside = tmp_path.parent / "beside"
    for write in (
        lambda: beside.write_bytes(b""),
        lambda: beside.rename(tmp_path / "a"),
        lambda: beside.mkdir(),
        lambda: beside.rmdir(),
    ):
        with pytest.raises(AssertionError, match="it writes elsewhere"):
            refused_or_read(write)
    refused_or_read(lambda: (tmp_path / "own").mkdir())
