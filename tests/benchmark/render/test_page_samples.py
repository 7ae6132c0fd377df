"""A page opens with the evidence, ranks all prompts in the same order, and holds its samples within a budget."""

import base64
import re
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from pdmd import compare
from pdmd.benchmark.artefacts.faults import DRIFTING, FAULTS, TITLES
from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.render.formats.embedded_media import playable
from pdmd.benchmark.render.page import opening, prompts, tiles
from pdmd.benchmark.render.page.prompt_table import prompt_table
from pdmd.benchmark.render.page.report_page import page
from pdmd.benchmark.render.page.tiles import TileMaker
from pdmd.benchmark.render.record.artefacts import Artefact
from pdmd.benchmark.render.record.report import report_of, report_of_comparison
from pdmd.benchmark.render.record.tables import table_of_artefacts
from pdmd.benchmark.render.record.worst import worst_first
from pdmd.benchmark.results.saved import SavedResult, read_saved
from pdmd.media import LOSSLESS, read_video, write_png, write_video
from tests.support.html_pages import Page, opening_of, samples_in
from tests.support.measured_pans import PROMPTS, make_clips_heavy, measured
from tests.support.result_folders import write


def page_of(base: Path, student: Path, folder: Path) -> str:
    return page(report_of_comparison(compare(base, student)), folder)


def table_of(base: Path, student: Path):
    return prompt_table(worst_first(report_of_comparison(compare(base, student)).students[0]))


@pytest.fixture(scope="module")
def motion(tmp_path_factory) -> Path:
    """The folder of a base, and of a student in which only seed 1 is frozen."""
    folder = tmp_path_factory.mktemp("motion")
    measured(folder / "base", seeds="01")
    measured(folder / "frozen", seeds="01", speed=lambda prompt, seed: 0 if seed == 1 else 2)
    return folder


def test_the_evidence_of_a_frozen_seed_is_that_seed(motion) -> None:
    html = page_of(motion / "base", motion / "frozen", motion)
    assert html.index("What to do:") < html.index('<section class="opening">')
    assert "Clips that stand still" in opening_of(html)
    assert samples_in(opening_of(html)) == ["base, seed 1", "frozen, seed 1"]
    assert re.findall(r'class="prompt-row" data-scene="scene-\d+-(\d)"', html) == ["1"] * len(PROMPTS)


def test_the_evidence_of_a_slower_seed_is_that_seed(tmp_path) -> None:
    base = measured(tmp_path / "base", seeds="01", speed=lambda prompt, seed: 4)
    slow = measured(tmp_path / "slow", seeds="01", speed=lambda prompt, seed: 1 if seed == 1 else 4)
    opening = opening_of(page_of(base, slow, tmp_path))
    assert "Greatest loss of optical flow" in opening
    assert samples_in(opening) == ["base, seed 1", "slow, seed 1"]


def test_an_artefacts_tag_opens_the_seed_that_has_it(motion) -> None:
    html = page_of(motion / "base", motion / "frozen", motion)
    assert re.findall(r'data-scene="scene-\d+-(\d)">frozen clips<', html) == ["1"] * len(PROMPTS)


def test_the_opening_prompt_leads_the_table_and_its_metrics_column(tmp_path) -> None:
    """The fastest clip loses the most pixels, and the slowest the greatest share."""
    flows = np.linspace(2, 40, 20)
    base = write(tmp_path / "base", {"optical_flow_dis": flows})
    student = write(tmp_path / "student", {"optical_flow_dis": flows * np.linspace(0.3, 0.5, 20)})
    table = table_of(base, student)
    column = table.columns["optical flow (DIS)"]
    assert table.order.shows_cause
    assert table.order.ids[0] == "m019"
    assert [column[prompt_id].rank for prompt_id in table.order.ids] == list(range(20))
    assert (column["m019"].text, column["m019"].detail) == ("-20.00", "40.00 → 20.00")
    assert table.caption == f"greatest loss of optical flow (DIS), in {read_saved(base).result.metrics[0].unit}"


def test_the_caption_says_when_the_losses_are_relative(tmp_path) -> None:
    """After a pass, the prompts are not in the order of a failed mean flow."""
    flows = np.linspace(2, 40, 20)
    base = write(tmp_path / "base", {"optical_flow_dis": flows})
    table = table_of(base, write(tmp_path / "student", {"optical_flow_dis": flows * np.linspace(0.95, 1, 20)}))
    assert (table.order.ids[0], table.caption) == ("m000", "greatest loss of optical flow (DIS), in per cent")


def test_the_first_screen_counts_the_prompts_and_the_seeds_that_it_shows(motion, tmp_path) -> None:
    assert "motion · 5 prompts" in page_of(motion / "base", motion / "frozen", motion).partition("<h1>")[0]
    base, student = measured(tmp_path / "base", "diversity", "012", 1), measured(tmp_path / "a", "diversity", "01", 1)
    assert "(2 of 3 seeds)" in opening_of(page_of(base, student, tmp_path))
    assert "seeds)" not in opening_of(page_of(base, base, tmp_path))


def test_a_page_says_that_a_black_image_was_left_out(tmp_path) -> None:
    """Its partner is left out too, so a student's compared means differ from its own."""
    base = measured(tmp_path / "base", "diversity", "012", 1, black="fox-2.png")
    students = [measured(tmp_path / name, "diversity", "012", 1) for name in ("a", "b")]
    report_on([base, *students], tmp_path / "black")
    html = (tmp_path / "black/report.html").read_text(encoding="utf-8")
    assert set(re.findall(r'alt="([^"]*)"[^>]*>\s*<small>black, so left out', html)) == {"base, seed 2"}
    assert html.count("only count the samples that were compared") == 2
    assert not report_of_comparison(compare(*students)).students[0].has_uncompared_samples


def test_ids_of_prompts_are_not_mixed_with_names_of_files(tmp_path) -> None:
    """In a folder without prompts, only the prompts with several seeds get the name that their files share."""
    for name, speed in ("base", 2), ("frozen", 0):
        folder = measured(tmp_path / "measured" / name, seeds="01", speed=lambda prompt, seed, speed=speed: speed)
        (folder / "cat-1.mp4").unlink()
        shutil.copytree(folder, tmp_path / name, ignore=lambda _, files: [f for f in files if ".mp4" not in f])
    report = report_of_comparison(compare(tmp_path / "base", tmp_path / "frozen"))
    assert {"cat-0.mp4", "dog"} <= report.base.saved.by_prompt.keys()
    assert "cat-0.mp4, dog-0.mp4, dog-1.mp4" in " ".join(answer.text for answer in report.answers)
    names = re.findall(r'aria-expanded="false"><span><bdi>(.*?)<', page(report, tmp_path))
    assert sorted(names)[:2] == ["cat-0.mp4", "dog-0.mp4, dog-1.mp4"]


def test_the_base_has_its_count_of_an_artefact_that_needs_a_partner(motion) -> None:
    base, student = report_of_comparison(compare(motion / "base", motion / "frozen")).models
    burnt = Artefact("garish", "are burnt", 9, 59, (), (), in_base=1)
    students = [replace(student, artefacts=[artefact]) for artefact in (burnt, replace(burnt, in_base=2))]
    table = table_of_artefacts([replace(base, artefacts=[]), *students])
    assert table.rows == [["are burnt", "1 of 59", "9 of 59", "9 of 59 (base: 2)"]]


def test_the_text_calls_decay_what_its_tag_calls_it() -> None:
    assert set(TITLES[DRIFTING].split()) <= set(FAULTS[DRIFTING].description.split())


def test_a_column_keeps_the_prompts_that_lead_another_column(tmp_path) -> None:
    values = {"optical_flow_dis": np.full(8, 4.0), "sharpness": np.full(8, 100.0)}
    kept = np.array([0.47, 0.53, 0.86, 0.96, 0.98, 1, 1.1, 1.2])
    student = {name: kept * value for name, value in values.items()}
    table = table_of(write(tmp_path / "base", values), write(tmp_path / "student", student))
    worst = sorted(table.columns["sharpness"].values(), key=lambda cell: cell.rank)
    assert [cell.text for cell in worst[:3]] == ["-53\xa0%", "-47\xa0%", "-14\xa0%"]


@pytest.mark.parametrize("frames", [1, 4])
def test_diversity_has_a_row_for_each_model_and_a_column_for_each_seed(tmp_path, frames) -> None:
    """One sample cannot show a collapse. In the opening, two samples beside three would look like one."""
    teacher = measured(tmp_path / "teacher", "diversity", "012", frames)
    student = measured(tmp_path / "student", "diversity", "21", frames)
    html = page_of(teacher, student, tmp_path)
    assert samples_in(opening_of(html)) == [f"{name}, seed {seed}" for name in ("teacher", "student") for seed in "12"]
    grid = html.partition('<template id="scene-0-0">')[2].partition("</template>")[0]
    assert grid.count('class="model-row"') == 2
    assert len(samples_in(grid)) == 5
    assert grid.count("no sample") == 1


def test_a_deleted_sample_keeps_its_place_in_the_openings_grid(tmp_path) -> None:
    """Otherwise the later seeds move left, and stand above other seeds of the student."""
    teacher, student = (measured(tmp_path / name, "diversity", "012", 1) for name in ("teacher", "student"))
    for image in teacher.glob("*-0.png"):
        image.unlink()
    rows = opening_of(page_of(teacher, student, tmp_path)).split('class="model-row"')[1:]
    places = [re.findall(r'class="absent"|alt="\w+, seed (\d)"', row) for row in rows]
    assert places == [["", "1", "2"], ["0", "1", "2"]]


def test_a_base_without_its_samples_leaves_the_opening_to_the_student(motion, tmp_path) -> None:
    baseline = measured(tmp_path / "baseline", seeds="01")
    for clip in baseline.glob("*.mp4"):
        clip.unlink()
    assert samples_in(opening_of(page_of(baseline, motion / "frozen", tmp_path))) == ["frozen, seed 1"]


def test_heavy_clips_are_linked_and_the_worst_get_previews(motion, monkeypatch) -> None:
    make_clips_heavy(monkeypatch)
    monkeypatch.setattr(prompts, "PREVIEWED_PROMPTS", 3)
    html = page_of(motion / "base", motion / "frozen", motion)
    with_clips = re.findall(r'<template id="scene-([\d-]+)">(?:(?!</template>).)*data:video', html, re.DOTALL)
    assert with_clips == ["1-1", "2-1"]  # the first prompt shares the previews of the opening
    links = {url for url in Page(html).urls() if not url.startswith("data:")}
    assert links == {file.relative_to(motion).as_posix() for file in motion.rglob("*.mp4")}


def test_the_worst_clips_are_embedded_whole_if_they_fit(motion, monkeypatch) -> None:
    monkeypatch.setattr(tiles, "LIGHT_BYTES", 0)
    monkeypatch.setattr(tiles, "USUAL_PIXELS", 6 * 64 * 96)
    monkeypatch.setattr(prompts, "PREVIEWED_PROMPTS", 3)
    html = page_of(motion / "base", motion / "frozen", motion)
    assert html.count('src="data:video') == 3 * 2
    assert 'class="tile has-preview"' not in html


def test_the_samples_stay_within_the_budget(motion) -> None:
    saved = read_saved(motion / "base")
    maker = TileMaker(motion, seconds_left=0, bytes_left=tiles.LIGHT_BYTES + 30_000)
    made = [maker.tile(saved, row) for row in saved.items]
    assert made[0].embedded
    assert not made[-1].embedded
    assert all(bool(tile.embedded) != bool(tile.link) for tile in made)
    assert maker.bytes_left > 0


def test_a_link_never_names_the_folders_outside_the_project(motion, tmp_path, monkeypatch) -> None:
    make_clips_heavy(monkeypatch)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    report = report_of({"base": read_saved(motion / "base")})
    assert "href" not in page(report, tmp_path).partition("<script>")[0]
    monkeypatch.chdir(tmp_path.parent)
    assert f'href="../{motion.name}/base/' in page(report, tmp_path)


def tile_of(saved: SavedResult, file: str, frames: int, max_bytes: int = 0) -> tiles.Tile:
    row = {"file": file, "seed": "0", "frames": str(frames), "height": "600", "width": "900"}
    return TileMaker(saved.home, seconds_left=1).tile(saved, row, max_bytes, preview="small")


@pytest.fixture
def saved(tmp_path) -> SavedResult:
    return read_saved(write(tmp_path / "result", {"sharpness": [1.0]}))


def test_what_no_browser_plays_is_converted(saved) -> None:
    write_video(saved.home / "a.mkv", np.zeros((2, 33, 33, 3), np.uint8), 8, LOSSLESS)
    assert playable(saved.home / "a.mkv") == ""
    content = tile_of(saved, "a.mkv", 2).embedded.removeprefix("data:video/mp4;base64,")
    (saved.home / "b.mp4").write_bytes(base64.b64decode(content))
    assert read_video(saved.home / "b.mp4").frames.shape == (2, 32, 32, 3)


def test_a_heavy_image_is_whole_only_in_the_opening(saved) -> None:
    write_png(saved.home / "a.png", np.random.default_rng(0).integers(0, 256, (600, 900, 3), np.uint8))
    in_row, in_opening = tile_of(saved, "a.png", 1), tile_of(saved, "a.png", 1, opening.OPENING_BYTES)
    assert (in_row.embedded[:15], in_row.is_preview, in_row.link) == ("data:image/jpeg", True, "a.png")
    assert base64.b64decode(in_opening.embedded.partition(",")[2]) == (saved.home / "a.png").read_bytes()


def test_a_file_outside_the_folder_is_not_shown(saved, tmp_path) -> None:
    write_png(tmp_path / "a.png", np.zeros((8, 8, 3), np.uint8))
    for file in "../a.png", str(tmp_path / "a.png"):
        tile = tile_of(saved, file, 1)
        assert tile.problem
        assert tile.embedded == tile.link == ""
