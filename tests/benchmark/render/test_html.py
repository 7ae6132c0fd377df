"""The pages are whole and offline, nobody's text can act up, and several results share one."""

import json
import os
import re
import shutil
from pathlib import Path

import numpy as np
import pytest

from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.render.formats import charts, markup
from pdmd.benchmark.results.saved import labelled, read_saved
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.samples.sample_folder import read_media
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import MOTION, get_suite
from pdmd.errors import UserError, visible
from pdmd.media import write_video
from tests.support import wording
from tests.support.html_pages import checked, opening_of, samples_in
from tests.support.measured import measure
from tests.support.wording import count_of, pattern, says

HOSTILE = {
    "script": "<script>alert(1)</script> & <img src=x onerror=alert(2)>",
    "quotes": "\"'><svg/onload=alert(3)> </title></style><style>*{display:none}</style>",
    "control": "bell \x07 escape \x1b[31m feed \x0c del \x7f c1 \x9b line\nnew\ttab",
    "bidi": "left \u202eright\u2066 hidden\u200b mark \u061c",
    "arabic": "دائرة حمراء تتحرك إلى اليسار",
    "long": "word" * 2500,
    "markup": "{{ 7 * 7 }} {% raw %} ${x} <!-- -->",
}
MODEL = "<b>model</b> \u202e'\"&"


@pytest.fixture(scope="module")
def hostile(tmp_path_factory) -> Path:
    """Clips of two frames whose prompts, file names and model name are as bad as can be, scored."""
    folder = tmp_path_factory.mktemp("hostile")
    rows = []
    for i, (key, prompt) in enumerate(HOSTILE.items()):
        file = f"{i} <b>%23#?&'\"javascript:x.mp4"
        frames = np.zeros((2, 32, 32, 3), np.uint8)
        frames[0, 8:16, 8:16], frames[1, 8:16, 10:18] = 255, 255
        write_video(folder / file, frames, 8)
        rows.append({"id": f"<i>{key}", "seed": i, "prompt": prompt, "file": file})
    rows.append({"id": "gone", "seed": 0, "prompt": "<u>gone</u>", "file": "no<u>where.mp4"})
    (folder / "manifest.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    generation = {"model": {"name": MODEL, "domain": "open", "note": "</dd><script>"}}
    (folder / "generation.json").write_text(json.dumps(generation))
    measure(read_media(folder, "motion"), Scorer(MOTION, {"dis": Dis()}), folder)
    return folder


@pytest.fixture(scope="module")
def images(tmp_path_factory, make_renderer) -> Path:
    """The diversity results of two models on three prompts, the second one's images black."""
    out = tmp_path_factory.mktemp("images")

    class Blank(make_renderer):
        def generate(self, prompts, seeds, frames):
            return np.zeros_like(super().generate(prompts, seeds, frames))

    run_suite(Request(get_suite("diversity"), [make_renderer("one"), Blank("two")], out, limit=3, quiet=True))
    return out


def test_hostile_text_is_shown_and_nothing_else(hostile) -> None:
    found = checked(hostile / "report.html")
    for prompt in HOSTILE.values():
        assert visible(prompt) in found.text
    assert "escape ⟨U+001B⟩[31m feed ⟨U+000C⟩ del ⟨U+007F⟩ c1 ⟨U+009B⟩ line↵new⇥tab" in found.text
    assert "⟨U+202E⟩right⟨U+2066⟩" in found.text
    assert HOSTILE["arabic"] in found.text
    assert not re.search("[\x00-\x09\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]", found.source)
    assert says(found.text, wording.NO_FILE, file="no<u>where.mp4")
    assert visible(MODEL) in found.text
    assert "</dd><script>" in found.text
    assert not {"b", "i", "u"} & {tag for tag, a in found.tags if tag in ("i", "u")}


def test_one_model_has_its_prompts_from_least_to_most_diverse(images) -> None:
    page = checked(images / "one" / "report.html").source
    order = re.findall(r"<small><bdi>(d\d\d)</bdi></small>", page)
    score = {row["id"]: float(row["sprites_distance"]) for row in read_saved(images / "one").prompts}
    assert "Worst means: lowest" in page
    assert order == sorted(score, key=lambda key: score[key])
    assert len(set(score.values())) > 1


def test_an_axis_places_values_in_percent() -> None:
    assert charts.axis(0, 1).at(0.25) == 25
    assert charts.axis(0.7, 0.7).low == 0
    assert charts.axis(1 - 1e-15, 1.0).at(1.0) == 100  # a mean of ones, but for rounding


def test_several_results_share_a_table_and_a_page(images, tmp_path, cli) -> None:
    assert cli("report", images / "one", images / "two" / "result.json", "--out", tmp_path / "both") == 0
    text = (tmp_path / "both" / "report.md").read_text()
    (link,) = re.findall(r"\[one\]\((.*)\)", text)
    assert (tmp_path / "both" / link).resolve() == images / "one" / "report.md"
    page = checked(tmp_path / "both" / "report.html")
    assert len(samples_in(opening_of(page.source))) == 2 * 8
    assert len(samples_in(page.source.partition('<section id="prompts">')[2])) == 2 * 3 * 8
    assert "FAILED: " + count_of("blank", 24, 24, "images") in page.text
    checked(images / "report.html")


def test_several_results_of_other_prompts_are_refused(images, hostile, tmp_path) -> None:
    with pytest.raises(
        UserError, match=pattern(wording.SUITES_DIFFER, suite="diversity", other_suite="motion")
    ) as caught:
        report_on([images / "one", hostile], tmp_path / "no")
    assert "\n" not in str(caught.value)
    with pytest.raises(UserError, match=pattern(wording.NAMED_TWICE)):
        report_on([images / "one", images / "one"], tmp_path / "no")
    assert not (tmp_path / "no").exists()


def test_two_models_of_one_name_are_told_apart(images, tmp_path) -> None:
    shutil.copytree(images / "one", tmp_path / "copy")
    labels = labelled([read_saved(images / "one"), read_saved(tmp_path / "copy")])
    assert list(labels) == [f"one ({images / 'one'})", f"one ({tmp_path / 'copy'})"]


def test_a_comparison_shows_what_changed_side_by_side(images, tmp_path, cli, refused) -> None:
    shutil.copytree(images / "two", tmp_path / "two")
    target = tmp_path / "pages" / "x.html"
    command = "compare", images / "one", tmp_path / "two", "--html", target
    assert cli(*command) == 1
    found = checked(target)
    assert count_of("blank", 24, 24, "images") in found.text
    assert "undecided" in found.text  # the gates, with 3 prompts
    assert len(samples_in(found.source)) == 2 * (1 + 3) * 8
    shutil.rmtree(tmp_path / "two" / "media")  # as a baseline in a repository
    assert cli(*command) == 1
    assert says(checked(target).text, wording.NO_FILE, file="media/d00-0.png")
    (tmp_path / "pages" / "x.html").unlink()  # no earlier page survives an error
    assert "--html" in refused(*command, "--accept", "--reason", "x")


@pytest.mark.parametrize(
    ("file", "url"),
    [
        ("media/m000-0.mp4", "media/m000-0.mp4"),
        ("javascript:alert(1)", "javascript%3Aalert%281%29"),
        ("a b?c#d%e&<>\"'.png", "a%20b%3Fc%23d%25e%26%3C%3E%22%27.png"),
        ("http:/x", "http%3A/x"),
    ],
)
def test_a_file_name_is_never_more_than_a_path(file: str, url: str, tmp_path) -> None:
    assert markup.relative_url(tmp_path / file, tmp_path) == url


def test_a_file_on_another_drive_of_windows_is_linked_by_its_whole_path(tmp_path, monkeypatch) -> None:
    def relpath(path: Path, start: Path) -> str:
        raise ValueError("path is on mount 'D:', start on mount 'C:'")

    monkeypatch.setattr(os.path, "relpath", relpath)
    assert markup.relative_url(tmp_path / "a b.mp4", tmp_path) == f"{tmp_path.as_uri()}/a%20b.mp4"
