"""A page opens with the next step and the evidence, and holds its samples within a size that can be sent."""

from __future__ import annotations

import base64
import re
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from pdmd import compare
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.render.comparison_report.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.formats import embedded_media
from pdmd.benchmark.render.formats.embedded_media import PageMedia, load_sample
from pdmd.benchmark.render.result_report import gallery
from pdmd.benchmark.render.result_report.results_page import results_page
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.samples.sample_folder import read_media
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import get_suite
from pdmd.media import read_video, write_png, write_video
from tests.support.html_pages import Page
from tests.support.measured import measure

PROMPTS = "cat", "dog", "fox", "owl", "rat", "yak"


def measured(folder: Path, suite: str, seeds: str = "0", frames: int = 4, speed: int = 2) -> Path:
    """The result of tiny pans over noise, or of their first frames."""
    lines = []
    for number, prompt in enumerate(PROMPTS):
        for seed in seeds:
            picture = np.random.default_rng([number, int(seed)]).integers(0, 256, (4, 4, 3), np.uint8)
            picture = picture.repeat(8, 0).repeat(8, 1)
            file = f"{prompt}-{seed}.{'png' if frames == 1 else 'mp4'}"
            if frames == 1:
                write_png(folder / file, picture)
            else:
                write_video(folder / file, np.stack([np.roll(picture, speed * t, axis=1) for t in range(frames)]), 8)
            lines.append(f'{{"id": "{prompt}", "seed": {seed}, "prompt": "a {prompt}", "file": "{file}"}}')
    (folder / "manifest.jsonl").write_text("\n".join(lines))
    has_clips = suite == "diversity" and frames > 1
    samples = replace(read_media(folder, suite), clips=has_clips)
    measure(samples, Scorer(get_suite(suite, has_clips), {"dis": Dis()}), folder)
    return folder


@pytest.fixture(scope="module")
def motion(tmp_path_factory) -> tuple[Path, Path]:
    folder = tmp_path_factory.mktemp("motion")
    return measured(folder / "base", "motion"), measured(folder / "frozen", "motion", speed=0)


def first_figure(page: str) -> str:
    return page.partition("<figure")[2].partition("</figure>")[0]


@pytest.mark.parametrize("frames", [1, 4])
def test_diversity_opens_with_a_row_for_each_model_and_a_column_for_each_shared_seed(tmp_path, frames) -> None:
    """One sample cannot show a collapse, and two samples beside three would look like one."""
    seeds = {"teacher": "012", "student": "21"}
    saved = {name: read_saved(measured(tmp_path / name, "diversity", seeds[name], frames)) for name in seeds}
    page = results_page(saved, tmp_path)
    rows = first_figure(page).split('class="model-row"')[1:]
    for name, row in zip(seeds, rows, strict=True):
        assert re.findall(r'alt="([^"]*)"', row) == [f"{name}, seed 1", f"{name}, seed 2"]
        assert row.count("<video") == (2 if frames > 1 else 0)
    assert 'class="flow"' not in page


def test_a_comparison_says_what_to_do_above_its_samples_and_folds_what_does_not_decide(motion) -> None:
    base, frozen = motion
    failed, same = (ComparisonReporter(compare(base, student)).page() for student in (frozen, base))
    for page in failed, same:
        assert page.index("What to do:") < page.index("<figure")
        assert "base: base" not in page
        assert "where the motion went" not in page  # of only six clips
    assert "sharpness" not in failed.partition("<table")[2].partition("</table>")[0]
    assert "more rows" in failed
    assert re.search(r"a (\w+)</bdi></figcaption>.*\1-0\.mp4", first_figure(failed), re.DOTALL)
    assert 'class="flow-legend" open' in failed
    assert 'class="flow-legend" open' not in same


def test_a_full_page_drops_videos_and_then_prompts_and_says_so(motion, monkeypatch, tmp_path) -> None:
    saved = {"base": read_saved(motion[0])}
    monkeypatch.setattr(embedded_media, "PICTURE_RESERVE", 0)
    whole = Page(results_page(saved, tmp_path))
    assert "20 MB" not in whole.text
    room = sum(map(len, whole.urls())) * 2 // 3
    monkeypatch.setattr(gallery, "MEDIA_BYTES", room)
    page = Page(results_page(saved, tmp_path))
    assert all(url.startswith("data:") for url in page.urls())
    assert sum(map(len, page.urls())) <= room + len(embedded_media.wheel())
    assert "<video" in first_figure(page.source)
    assert re.search(r"20 MB, this page shows \d prompts? here instead of 6", page.text)

    monkeypatch.setattr(gallery, "MEDIA_BYTES", embedded_media.MEDIA_BYTES)
    monkeypatch.setattr(embedded_media, "PICTURE_RESERVE", embedded_media.MEDIA_BYTES)
    page = Page(results_page(saved, tmp_path))
    assert "<video" not in page.source
    assert page.source.count('class="strip') == len(PROMPTS)
    assert "still frames in place of" in page.text


def test_only_the_first_videos_are_shrunk_to_fit(tmp_path) -> None:
    """The opening always plays, and a page of heavy clips is not slowed by encoding all of them."""
    write_video(tmp_path / "a.mp4", np.zeros((3, 480, 640, 3), np.uint8), 8)
    with (tmp_path / "a.mp4").open("ab") as file:  # a box that players skip
        file.write((200_008).to_bytes(4, "big") + b"free" + bytes(200_000))
    samples = {"model": [load_sample(tmp_path, {"seed": "0", "file": "a.mp4"}, None)]}
    media = PageMedia(embedded_media.PICTURE_RESERVE + 100_000)
    (first,), (second,) = (media.with_videos(samples)["model"] for _ in range(2))
    (tmp_path / "b.mp4").write_bytes(base64.b64decode(first.clip.removeprefix("data:video/mp4;base64,")))
    assert read_video(tmp_path / "b.mp4").frames.shape == (3, 360, 480, 3)
    assert (second.clip, media.has_copies, media.unplayed) == ("", True, 1)


def test_a_heavy_image_is_shown_as_a_smaller_copy(tmp_path) -> None:
    write_png(tmp_path / "a.png", np.random.default_rng(0).integers(0, 256, (600, 900, 3), np.uint8))
    shown = load_sample(tmp_path, {"seed": "0", "file": "a.png"}, None, side=512)
    assert shown.picture.startswith("data:image/jpeg")
    assert (shown.is_copy, shown.width, shown.height) == (True, 900, 600)
