"""The pages: whole and offline, nobody's text can act up, media embedded, several results on one."""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
import pytest

from pdmd.benchmark.artefacts.faults import FAULTS
from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.metrics.table import spec
from pdmd.benchmark.render.formats import charts, embedded_media, markup
from pdmd.benchmark.render.result_report import prompt_choice
from pdmd.benchmark.render.result_report import results_page as page
from pdmd.benchmark.render.result_report.prompt_choice import ORDINARY
from pdmd.benchmark.results.saved import labelled, read_saved
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.samples.sample_folder import read_media
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import MOTION, get_suite
from pdmd.errors import UserError, visible
from pdmd.media import read_video, write_png, write_video
from tests.support import wording
from tests.support.html_pages import Page, checked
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


def below_the_opening(found: Page) -> list[tuple[str, dict[str, str]]]:
    """The tags from the first prompt of the gallery on. The first screen repeats some of its samples."""
    return found.tags[[tag for tag, _ in found.tags].index("article") :]


def decoded(uri: str) -> np.ndarray:
    """The pixels of a picture in a page, as OpenCV has them."""
    content = np.frombuffer(base64.b64decode(uri.split(",")[1]), np.uint8)
    return cv2.imdecode(content, cv2.IMREAD_UNCHANGED)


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


def test_clips_play_in_the_page_beside_frames_and_flow(hostile) -> None:
    found = checked(hostile / "report.html")
    clips = [a for tag, a in below_the_opening(found) if tag == "video"]
    assert len(clips) == len(HOSTILE)
    assert all({"controls", "muted", "loop"} <= set(a) for a in clips)
    first = base64.b64decode(clips[0]["src"].removeprefix("data:video/mp4;base64,"))
    assert first in [file.read_bytes() for file in hostile.glob("*.mp4")]
    strips = [a for _, a in found.tags if a.get("alt") == wording.STRIP_OF_FRAMES]
    assert len({a["src"] for a in strips}) == 1  # of two frames, not as wide as the page
    frames = decoded(strips[0]["src"])
    assert frames.shape == (32, 6 * 32 + 5 * embedded_media.GAP, 3)
    assert (frames[:, 2 * (32 + embedded_media.GAP) :] == 255).all()
    assert sum(a.get("alt") == wording.STRIP_OF_FLOW for _, a in found.tags) == len(HOSTILE)
    assert "file:" not in found.policy()


def test_images_are_sorted_from_least_to_most_diverse(images) -> None:
    found = checked(images / "one" / "report.html")
    order = re.findall(r"\bd\d\d\b", found.text.split(wording.LEAST_DIVERSE_FIRST)[1])[:3]
    score = {row["id"]: float(row["factor_diversity"]) for row in read_saved(images / "one").prompts}
    assert order == sorted(score, key=lambda key: score[key])
    assert len(set(score.values())) > 1
    pictures = [a for tag, a in below_the_opening(found) if tag == "img"]
    assert len(pictures) == 3 * 8
    content = base64.b64decode(pictures[0]["src"].removeprefix("data:image/png;base64,"))
    assert content == (images / "one" / "media" / f"{order[0]}-{pictures[0]['alt'].split()[-1]}.png").read_bytes()


def test_a_file_outside_the_folder_is_not_shown(tmp_path) -> None:
    write_png(tmp_path / "a.png", np.zeros((8, 8, 3), np.uint8))
    (tmp_path / "in").mkdir()
    for file in ("../a.png", str(tmp_path / "a.png")):
        shown = embedded_media.load_sample(tmp_path / "in", {"seed": "0", "file": file}, None)
        assert shown.problem
        assert not shown.picture


def test_what_no_browser_plays_is_converted(tmp_path) -> None:
    import av

    with av.open(str(tmp_path / "a.mkv"), "w") as container:
        stream = container.add_stream("ffv1", rate=8)
        stream.width, stream.height, stream.pix_fmt = 33, 33, "yuv420p"
        for level in (0, 128):
            container.mux(stream.encode(av.VideoFrame.from_ndarray(np.full((33, 33, 3), level, np.uint8), "rgb24")))
        container.mux(stream.encode())
    assert embedded_media.playable(tmp_path / "a.mkv") == ""
    sample = embedded_media.load_sample(tmp_path, {"seed": "0", "file": "a.mkv"}, None)
    (shown,) = embedded_media.PageMedia(embedded_media.MEDIA_BYTES).with_videos({"model": [sample]})["model"]
    (tmp_path / "b.mp4").write_bytes(base64.b64decode(shown.clip.removeprefix("data:video/mp4;base64,")))
    assert read_video(tmp_path / "b.mp4").frames.shape == (2, 32, 32, 3)


def test_flow_is_coloured_by_direction_and_length() -> None:
    flow = np.zeros((64, 64, 2), np.float32)
    flow[:32, :32, 0], flow[:32, 32:, 0], flow[32:, :32, 1] = 2, -1, 50  # right at the full, left at half, down beyond
    colour = embedded_media.flow_colour(flow)
    assert tuple(colour[0, 0]) == (255, 0, 0)
    assert np.allclose(colour[0, 40], (128, 255, 255), atol=2)
    assert colour[40, 0].min() == 0
    assert tuple(colour[40, 40]) == (255, 255, 255)


def test_the_clips_worth_a_look_come_once_each() -> None:
    keys = [f"{i:03}" for i in range(220)]
    flow = {key: i / 10 for i, key in enumerate(keys)}
    right = dict.fromkeys(keys, 1.0) | {"100": 0.0, "101": 0.5, "102": 0.5, "103": 0.5}
    values = {"x": {"fidelity": right, "optical_flow": flow | {"still": 99.0}}}
    groups = {g.title: g.ids for g in prompt_choice.by_motion(values, {}, {"stand still": ["still"]})}
    assert next(iter(groups)) == ORDINARY
    assert groups.pop(wording.CLIPS_WITH_ARTEFACT.format(artefact="stand still")) == ["still"]
    assert groups[wording.MOST_MOTION] == ["219", "218", "217", "216"]
    assert groups[wording.LEAST_MOTION] == ["000", "001", "002", "003"]
    least_accurate = wording.LOWEST.format(metric="prompt accuracy", meaning=spec("fidelity").when_low)
    assert groups[least_accurate] == ["100", "101", "102", "103"]
    assert all("055" <= key <= "165" for key in groups[ORDINARY])
    every = [key for ids in groups.values() for key in ids]
    assert len(every) == len(set(every)) == 4 * prompt_choice.CLIPS_PER_HEADING


@pytest.mark.parametrize("wrong", [[], ["007"]])
def test_a_clip_that_is_right_is_never_shown_among_the_least_accurate(wrong: list[str]) -> None:
    flow = {f"{i:03}": i / 10 for i in range(40)}
    model = {"fidelity": dict.fromkeys(flow, 1.0) | dict.fromkeys(wrong, 0.5), "optical_flow": flow}
    groups = {group.title: group.ids for group in prompt_choice.by_motion({"base": model, "x": model}, {}, {})}
    least_accurate = wording.LOWEST.format(metric="prompt accuracy", meaning=spec("fidelity").when_low)
    assert groups.pop(least_accurate, []) == wrong
    assert list(groups) == [ORDINARY, wording.MOST_MOTION, wording.LEAST_MOTION]  # and the models differ nowhere


def test_ordinary_pairs_have_the_median_ratio_and_not_a_medium_speed() -> None:
    base = {"still": 0.0, "slow": 0.1, "a": 1.0, "b": 2.0, "c": 3.0, "d": 8.0, "e": 9.0}
    ratios = {"still": 1, "slow": 0.8, "a": 0.5, "b": 4, "c": 0.1, "d": 0.8, "e": 0.9}
    student = {key: flow * ratios[key] for key, flow in base.items()}
    ranked = prompt_choice.nearest_to_median(
        {"base": {"optical_flow": base}, "x": {"optical_flow": student}}, "optical_flow"
    )
    assert (ranked[:2], set(ranked[-2:])) == (["d", "e"], {"still", "slow"})


def test_intervals_are_plotted_where_they_are(images) -> None:
    found = checked(images / "one" / "report.html")
    saved = read_saved(images / "one").result
    interval = saved.metric("factor_diversity").interval
    (chart,) = charts.bars({"one": saved}, ["factor_diversity"])
    ends = [f"{chart.axis.at(x)}%" for x in (interval.low, interval.high)]
    assert {"x1": ends[0], "x2": ends[1], "class": "whisker", "y1": "9", "y2": "9"} in [a for _, a in found.tags]
    assert charts.axis(0, 1).at(0.25) == 25
    assert charts.axis(0.7, 0.7).low == 0
    assert charts.axis(1 - 1e-15, 1.0).at(1.0) == 100  # a mean of ones, but for rounding


def test_several_results_share_a_table_and_a_page(images, tmp_path, cli) -> None:
    assert cli("report", images / "one", images / "two" / "result.json", "--out", tmp_path / "both") == 0
    text = (tmp_path / "both" / "report.md").read_text()
    assert "| two |" in text
    (link,) = re.findall(r"\[one\]\((.*)\)", text)
    assert (tmp_path / "both" / link).resolve() == images / "one" / "report.md"
    found = checked(tmp_path / "both" / "report.html")
    assert sum(tag == "img" for tag, _ in below_the_opening(found)) == 2 * 3 * 8
    prose = " ".join(found.text.split())
    headline = "two FAILED: " + count_of("blank", 24, 24, "images")
    blank = {"samples": "Images", "model": "two", "artefact": FAULTS["blank"].description, "files": "media/d00-0.png"}
    assert prose.index(headline) < prose.rindex(wording.RUINED_SAMPLES.format(**blank))
    assert "0.708" not in found.text  # the paper's numbers say nothing about the built-in world
    checked(images / "report.html")


def test_the_paper_s_numbers_come_with_the_warning_that_the_prompts_differ(images, tmp_path) -> None:
    """pdmd's prompts are not the paper's, so no page may present its numbers as comparable."""
    saved = read_saved(images / "one")
    generation = {**saved.result.generation, "prompts": {"domain": "open", "version": 1}}
    metrics = (*saved.result.metrics, replace(saved.result.metrics[0], name="lpips", value=0.5))
    result = replace(saved.result, generation=generation, metrics=metrics)
    prompts = [{**row, "lpips": "0.5"} for row in saved.prompts]
    html = page.results_page({"one": replace(saved, result=result, prompts=prompts)}, tmp_path)
    assert "0.708" in html
    assert "which are on other prompts" in html
    assert "compare a student with its teacher and not with the paper" in html
    assert "comparable" not in html.lower()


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
    assert sum(tag == "img" for tag, _ in below_the_opening(found)) == 2 * 3 * 8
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
