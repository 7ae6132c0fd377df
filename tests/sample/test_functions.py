"""The user's own function is sampled, timed and measured like any other model."""

import sys

import numpy as np
import pytest
import torch
from PIL import Image

from pdmd.benchmark.results.schema import load as load_result
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.suites import DIVERSITY
from pdmd.io.checksums import sha256
from pdmd.media import read_video
from pdmd.media.pixels import as_pixels
from pdmd.sample import load_model
from pdmd.sample.foreign import function_model
from tests.support.foreign_models import write_settings

from .conftest import largest_gap, result_of

CODE = """
from pathlib import Path
import numpy as np

def make(prompt, seed):
    with open("calls.txt", "a") as calls:
        calls.write("call\\n")
    brightness = int(Path("weights.txt").read_text())
    picture = np.random.default_rng(seed).integers(0, 100, (8, 12, 3), dtype=np.uint8).repeat(8, 0).repeat(8, 1)
    return np.stack([picture[:, shift : shift + 64] for shift in range(5)]) + brightness
"""


@pytest.fixture
def mine(tmp_path):
    (tmp_path / "mine.py").write_text(CODE)
    (tmp_path / "weights.txt").write_text("0")
    return "mine.py:make"


def calls(folder) -> int:
    return len((folder / "calls.txt").read_text().splitlines())


@pytest.mark.integration
def test_it_is_sampled_anew_by_each_benchmark(mine, bench, tmp_path, capfd):
    result = bench("motion", "--model", mine) / "mine-make"
    assert "states no frame rate, so its clips get 16 a second" in capfd.readouterr().err
    assert calls(tmp_path) == 3  # a warm-up, and each sample
    speed = result_of(result)["provenance"]["speed"]
    assert (speed["network_calls"], speed["decoder_seconds"], speed["samples"]) == (None, None, 2)
    before = list((result / "media").iterdir())

    bench("motion", "--model", mine)
    assert calls(tmp_path) == 6
    (tmp_path / "weights.txt").write_text("150")
    bench("motion", "--model", mine)
    assert min(np.asarray(read_video(file).frames).min() for file in before) >= 150


@pytest.mark.integration
@pytest.mark.parametrize("changed_seeds", [range(3, 8), range(4, 6), range(7, 8)], ids=["most", "middle", "last"])
def test_new_weights_that_spare_the_first_samples_renew_all_samples(changed_seeds, cli, tmp_path):
    code = "import numpy\ndef make(prompt, seed): return numpy.full((32, 32, 3), numpy.load('w.npy')[seed], 'uint8')"
    (tmp_path / "mine.py").write_text(code)
    brightness = np.full(8, 100)
    for change in 0, 50:
        brightness[changed_seeds] += change
        np.save(tmp_path / "w.npy", brightness)
        assert cli("bench", "--suite=diversity", "--model=mine.py:make", "--limit=1", "--out=out") == 0
    samples = [int(read_video(file).frames.max()) for file in (tmp_path / "out/mine-make/media").iterdir()]
    assert sorted(samples) == sorted(brightness)


@pytest.mark.integration
def test_an_edit_in_an_imported_module_renews_its_samples(bench, tmp_path, monkeypatch):
    """The edit spares the first sample. Samples of unknown modules are set aside."""
    (tmp_path / "mine.py").write_text("def make(prompt, seed):\n    import my_engine\n    return my_engine.draw(seed)")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)  # Python misses an edit of equal size within a second

    def last_brightness(expression: str) -> int:
        code = f"import numpy\ndef draw(seed): return numpy.full((32, 32, 3), {expression}, 'uint8')"
        (tmp_path / "my_engine.py").write_text(code)
        result = bench("diversity", "--model=mine.py:make", "--seeds=5") / "mine-make"
        del sys.modules["my_engine"]
        return int(read_video(max((result / "media").iterdir())).frames.max())

    with monkeypatch.context() as earlier_version:
        earlier_version.setattr(function_model, "sha256_with_imports", sha256)
        last_brightness("100 + seed")
    assert last_brightness("100 + seed + 20 * (seed > 3)") == 124
    assert len(list(tmp_path.glob("**/earlier/*/media/*.png"))) == 5
    assert last_brightness("100 + seed + 50 * (seed > 3)") == 154


def test_a_function_that_imports_none_of_the_users_modules_has_no_configuration(tmp_path):
    """Its stored samples keep their identity."""
    (tmp_path / "mine.py").write_text("import numpy\ndef make(prompt, seed): ...")
    assert "configuration" not in load_model(f"{tmp_path}/mine.py:make").identity


@pytest.mark.integration
def test_it_shares_a_table_with_its_base(cli, tmp_path):
    code = "from pdmd.sample import load_model\nmodel = load_model('sprites', steps=1)\n"
    (tmp_path / "mine.py").write_text(
        code + "make = lambda prompt, seed: model.generate([prompt], [seed])\nmake.fps = 8"
    )
    base = write_settings(tmp_path / "base", base="sprites", steps=2)
    assert cli("bench", "--model", base, "--model=mine.py:make", "--limit=2", "--report-only", "--out=out") == 0
    rows = [line.split(",")[:4] for line in (tmp_path / "out/table.csv").read_text().splitlines()]
    assert rows[1:] == [["base", "base", "2", "4"], ["mine-make", "student", "2", ""]]  # a function has no NFE
    # The table leaves out the times of a busy machine, so only the result shows reliably that the function was timed.
    assert load_result(tmp_path / "out/mine-make/result.json").speed is not None


def test_a_program_hands_in_the_function_itself(tmp_path):
    def stripes(prompt, seed):
        return np.random.default_rng(seed).integers(0, 256, (1, 64, 3), dtype=np.uint8).repeat(64, 0)

    (path,) = run_suite(Request(DIVERSITY, [load_model(stripes)], tmp_path, limit=1, quiet=True))
    assert path.parent.name == "stripes"
    assert largest_gap(path.parent, stripes) == 0


def test_pdmd_sample_takes_it(mine, cli, tmp_path):
    assert cli("sample", mine, "--prompt", "a fox") == 0
    assert read_video(tmp_path / "sample.mp4").frames.shape == (5, 64, 64, 3)


@pytest.mark.parametrize(
    ("code", "name", "message"),
    [
        ("def mak(prompt, seed): ...", "mine.py:make", "did you mean 'mak'?"),
        ("def make(prompt): ...", "mine.py:make", "must take a prompt and a seed"),
        ("def make(prompt, seed): ...", "mine.py", "as in mine.py:make"),
        ("def make(prompt, seed): ...", "other.py:make", "there is no file other.py"),
        ("def make(prompt, seed): ...", "mine.py:make", "it returned NoneType"),
        ("def make(prompt, seed): return 1 / 0", "mine.py:make", "division by zero"),
        ("import no_such_engine", "mine.py:make", "cannot run mine.py: No module named 'no_such_engine'"),
        ("raise SystemExit(0)", "mine.py:make", "exits when it is run"),
    ],
)
def test_its_mistakes_are_named(refused, tmp_path, code, name, message):
    (tmp_path / "mine.py").write_text(code)
    assert message in refused("sample", name, "--prompt", "a fox")


def test_a_file_of_settings_never_runs_code(cli, refused, tmp_path):
    folder = write_settings(tmp_path / "downloaded", base="mine.py:make")
    marker = tmp_path / "ran"
    for place in folder, tmp_path:  # beside the settings, and in the working folder
        (place / "mine.py").write_text(f"open({str(marker)!r}, 'w').close()")
    assert "neither a hub id nor a path" in refused("sample", folder, "--prompt", "a fox")
    assert not marker.exists()
    assert cli("sample", "mine.py:make", "--prompt", "a fox") == 2  # a typed name runs the file, which has no `make`
    assert marker.exists()


PICTURE = np.arange(4 * 6 * 3, dtype=np.uint8).reshape(4, 6, 3)


@pytest.mark.parametrize(
    "output",
    [
        PICTURE,
        PICTURE[None, None],
        PICTURE / 255,
        Image.fromarray(PICTURE).convert("RGBA"),
        [Image.fromarray(PICTURE)],
        torch.from_numpy(PICTURE / 255).permute(2, 0, 1),
    ],
)
def test_the_usual_forms_of_a_picture_give_the_same_pixels(output):
    assert np.array_equal(as_pixels(output), PICTURE[None])


@pytest.mark.parametrize("output", [PICTURE.astype(float), PICTURE / 36 - 1, PICTURE * np.nan, PICTURE[..., 0]])
def test_pixels_in_another_range_or_shape_are_refused(output):
    with pytest.raises(ValueError, match="its "):
        as_pixels(output)
