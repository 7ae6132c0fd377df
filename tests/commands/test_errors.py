"""An error keeps its cause, and gets only advice that can help."""

import pytest
from diffusers import WanPipeline

from pdmd.train.memory import sizes
from tests.support import wording
from tests.support.wording import says

SAMPLE = "sample", "sprites", "--prompt", "a red circle", "--steps", 1


def raising(error: Exception):
    def fail(*_: object, **__: object) -> None:
        raise error

    return fail


def wrapped_lack_of_memory() -> Exception:
    """diffusers reports any failure to read weights as an OSError."""
    error = OSError("Unable to load weights from checkpoint file")
    error.__context__ = RuntimeError("unable to mmap: Cannot allocate memory")
    return error


@pytest.mark.parametrize(
    ("error", "words"),
    [
        (MemoryError(), wording.OUT_OF_MEMORY_IN_LOADING.format(model="sprites")),
        (wrapped_lack_of_memory(), wording.OUT_OF_MEMORY_IN_LOADING.format(model="sprites")),
        (ImportError("\nT5Tokenizer requires the SentencePiece library"), "requires the SentencePiece library"),
    ],
)
def test_a_download_is_not_advised_where_it_cannot_help(refused, monkeypatch, error: Exception, words: str) -> None:
    monkeypatch.setattr(WanPipeline, "from_pretrained", raising(error))
    line = refused(*SAMPLE)
    assert words in line
    assert "download" not in line


@pytest.mark.parametrize("how", ["before", "after", "variable"])
def test_debug_shows_the_whole_chain(cli, capfd, monkeypatch, how: str) -> None:
    monkeypatch.setattr(WanPipeline, "from_pretrained", raising(KeyError("the cause")))
    monkeypatch.setenv("PDMD_DEBUG", "1" if how == "variable" else "0")
    assert cli(*["--debug"] * (how == "before"), *SAMPLE, *["--debug"] * (how == "after")) == 2
    output = capfd.readouterr().err
    assert "KeyError: 'the cause'" in output
    assert output.splitlines()[-1].startswith("pdmd: " + wording.CANNOT_LOAD.format(model="sprites"))


def test_a_defect_does_not_look_like_a_failed_gate(cli, capfd, monkeypatch) -> None:
    monkeypatch.setattr("pdmd.sample.load_source", raising(ZeroDivisionError("a defect")))
    assert cli(*SAMPLE) == 3
    *traceback, line = capfd.readouterr().err.splitlines()
    assert traceback[0].startswith("Traceback")
    assert says(line, wording.DEFECT, error="ZeroDivisionError")
    assert says(line, wording.REPORT_THE_DEFECT)


def test_a_check_that_could_not_run_says_so(cli, capfd, monkeypatch) -> None:
    monkeypatch.setattr(sizes, "size_by_formulas", raising(KeyError("z_dim")))
    monkeypatch.setattr("pdmd.train.preparation.prepare", raising(SystemExit(0)))
    assert cli("train") == 0
    assert f"warning: {wording.SIZE_NOT_CHECKED}" in capfd.readouterr().err
