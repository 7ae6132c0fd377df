"""A reader uses the page of a report in Chromium: the clips play in step, and the table is sorted and filtered."""

import json
import shutil
from pathlib import Path

import pytest

from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.render.page import prompts
from tests.support.browser import Browser, needs_browser
from tests.support.measured_pans import make_clips_heavy, measured

pytestmark = needs_browser
PROMPTS = "ant", "bee", "cat", "dog", "eel", "fox", "gnu", "hen", "owl", "pig", "rat", "yak"
TEXT = """a {} </template></script><img src=x onerror="document.title='ran'"> &amp; ${{1}}"""
SLOW_SPEEDS = {"owl": 0, "cat": 1, "yak": 2}  # all other clips move by 4 pixels a frame
SHOWN_IDS = """[...document.querySelectorAll('.prompt-row')].filter(row => row.checkVisibility())
    .map(row => row.querySelector('button small').textContent)"""
PLAYS_IN_STEP = """(clips => {{
    const times = clips.map(clip => clip.currentTime);
    if (!clips.length || clips.some(clip => clip.readyState < 2)) return false;
    if (Math.max(...times) - Math.min(...times) > 0.1) return false;
    seen.times.add(times[0]);
    for (const clip of clips) seen.frames[clip.ariaLabel] ??= clip.getVideoPlaybackQuality().totalVideoFrames;
    return seen.times.size > 3 && clips.every(clip =>
        clip.getVideoPlaybackQuality().totalVideoFrames > seen.frames[clip.ariaLabel] + 6);
}})([...document.querySelectorAll('{scene} video')])"""


@pytest.fixture(scope="module")
def project(tmp_path_factory) -> Path:
    """A folder with three models and their report.html. Only the worst prompts have previews."""
    folder = tmp_path_factory.mktemp("project")
    speeds = {
        "base": lambda prompt, seed: 4,
        "slow": lambda prompt, seed: SLOW_SPEEDS.get(prompt, 3),
        "sound": lambda prompt, seed: 3 if prompt == "pig" else 4,
    }
    results = [measured(folder / name, speed=speed, prompts=PROMPTS, text=TEXT) for name, speed in speeds.items()]
    with pytest.MonkeyPatch.context() as patch:
        make_clips_heavy(patch)
        patch.setattr(prompts, "PREVIEWED_PROMPTS", 2)
        report_on(results, folder / "report")
    return folder


def click(reader: Browser, selector: str) -> None:
    """Click with the mouse on the first visible element that matches."""
    x, y = reader.see(f"""(element => {{
        element.scrollIntoView({{block: 'center'}});
        const {{x, y, width, height}} = element.getBoundingClientRect();
        return [x + width / 2, y + height / 2];
    }})([...document.querySelectorAll({json.dumps(selector)})].find(element => element.checkVisibility()))""")
    for kind in "mousePressed", "mouseReleased":
        reader.ask("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)


def wait_until_it_plays(reader: Browser, scene: str) -> None:
    """Wait until all clips of a scene have shown more frames than one pass has, while they were in step."""
    reader.see("seen = {times: new Set(), frames: {}}")
    reader.wait(PLAYS_IN_STEP.format(scene=scene))


@pytest.mark.parametrize("width", [1280, 390])
def test_a_reader_finds_the_worst_prompts_and_watches_them(project, browser, width) -> None:
    reader = browser(project / "report/report.html", width)
    wait_until_it_plays(reader, ".opening")
    assert reader.see("document.querySelectorAll('video').length") == 3  # no other clip is loaded
    assert reader.see(SHOWN_IDS)[:3] == ["owl", "cat", "yak"]
    assert "a owl" in reader.see("document.querySelector('.opening').textContent")

    click(reader, ".prompt-row:nth-child(3) button")
    wait_until_it_plays(reader, ".opened")
    assert reader.see("document.querySelector('.opened video').currentSrc") == (project / "base/yak-0.mp4").as_uri()
    assert reader.see("document.documentElement.scrollWidth <= innerWidth")
    click(reader, ".opened .play")
    reader.wait("[...document.querySelectorAll('video')].every(clip => clip.paused)")
    click(reader, ".opened .play")
    reader.see("scrollTo(0, 0)")
    wait_until_it_plays(reader, ".opening")

    # Sorting, in both directions.
    by_flow = "thead th:nth-child(2) button"
    assert len(reader.see(SHOWN_IDS)) == 10
    click(reader, "#show-all")
    click(reader, by_flow)
    assert reader.see(SHOWN_IDS)[:3] == ["owl", "cat", "yak"]
    click(reader, by_flow)
    assert reader.see(SHOWN_IDS)[-3:] == ["yak", "cat", "owl"]

    # Filtering, and the other student.
    click(reader, "#search")
    reader.ask("Input.insertText", text="FOX <img")
    assert reader.see(SHOWN_IDS) == ["fox"]
    reader.see("search.value = ''; artefact.value = 'frozen clips'")
    reader.see("artefact.dispatchEvent(new Event('input', {bubbles: true}))")
    assert reader.see(SHOWN_IDS) == ["owl"]
    reader.see("artefact.value = ''")
    click(reader, "[name=student]:not(:checked)")
    assert reader.see(SHOWN_IDS)[-1] == "pig"  # the reversed order stays

    texts = reader.see("[...document.querySelectorAll('.prompt-row bdi')].map(text => text.textContent)")
    assert TEXT.format("pig") in texts
    assert reader.see("document.title") != "ran"


def test_after_back_the_table_is_that_of_the_restored_controls(project, browser) -> None:
    """One student's rows stood under the other's name."""
    reader = browser(project / "report/report.html", 1280)
    click(reader, "[name=student]:not(:checked)")
    click(reader, "#search")
    reader.ask("Input.insertText", text="a pig")
    reader.ask("Page.navigate", url=project.as_uri())
    reader.wait("document.readyState === 'complete' && !document.getElementById('search')")
    reader.see("history.back()")
    reader.wait("document.readyState === 'complete' && document.getElementById('search')?.value === 'a pig'")
    reader.wait(f"({SHOWN_IDS}).length === 1")
    assert reader.see(SHOWN_IDS) == ["pig"]
    assert reader.see("document.querySelector('[name=student]:checked').parentNode.innerText").strip() == "sound"
    assert reader.see("document.querySelector('.ranking:not([hidden]) p').innerText").startswith("sound against base.")


def test_a_reversed_list_says_so_for_every_student(project, browser) -> None:
    reader = browser(project / "report/report.html", 1280)
    first_head = "document.querySelector('.ranking:not([hidden]) th').innerText"
    click(reader, "#show-all")
    click(reader, "thead th[aria-sort] button")
    assert (reader.see(first_head), reader.see(SHOWN_IDS)[-1]) == ("best first", "owl")
    click(reader, "[name=student]:not(:checked)")
    assert (reader.see(first_head), reader.see(SHOWN_IDS)[-1]) == ("best first", "pig")


def test_the_text_filter_finds_words_of_the_prompt_that_its_id_lacks(browser, tmp_path) -> None:
    texts = {"p1": "A red Fox runs", "p2": "a fox sleeps", "p3": "a red car", "p4": "une forêt"}
    results = []
    for name, speed in ("base", 4), ("slow", 1):
        results.append(measured(tmp_path / name, speed=lambda *_, speed=speed: speed, prompts=list(texts), text=texts))
    report_on(results, tmp_path / "report")
    reader = browser(tmp_path / "report/report.html", 1280)
    for words, expected in ("fox", ["p1", "p2"]), ("fox RED", ["p1"]), ("FORÊT", ["p4"]), ("whale", []):
        reader.see("search.select()")
        reader.ask("Input.insertText", text=words)
        assert sorted(reader.see(SHOWN_IDS)) == expected
        assert reader.see("document.getElementById('no-match').checkVisibility()") == (not expected)


def test_clips_that_do_not_fit_into_the_page_play_from_their_files(project, browser) -> None:
    reader = browser(project / "report/report.html", 1280)
    prompt = reader.see(SHOWN_IDS)[7]  # it is among neither student's worst
    click(reader, ".prompt-row:nth-child(8) button")
    wait_until_it_plays(reader, ".opened")
    clips = reader.see("[...document.querySelectorAll('.opened video')].map(clip => [clip.embedded, clip.currentSrc])")
    assert clips == [["", (project / model / f"{prompt}-0.mp4").as_uri()] for model in ("base", "slow", "sound")]


def test_long_clips_stay_in_step_also_after_one_has_stalled(browser, tmp_path) -> None:
    results = []
    for name, speed in ("base", 2), ("slow", 1):  # 20 seconds each
        results.append(measured(tmp_path / name, frames=160, speed=lambda *_, speed=speed: speed, prompts=["cat"]))
    report_on(results, tmp_path / "report")
    reader = browser(tmp_path / "report/report.html", 1280)
    reader.see("clips = [...document.querySelectorAll('.opening video')]")
    in_step_after = (
        "clips.every(clip => clip.currentTime > {} && Math.abs(clip.currentTime - clips[0].currentTime) < 0.1)"
    )
    reader.wait(in_step_after.format(0.5))
    assert reader.see("clips.map(clip => clip.duration)") == [20, 20]

    reader.see("clips[1].playbackRate = 0.5; clips[0].currentTime = 15")  # the second clip keeps falling behind
    reader.wait(in_step_after.format(17))
    reader.wait("clips.every(clip => clip.currentTime < 5)")  # they start again together
    reader.wait(in_step_after.format(0.5))


def test_the_advice_links_to_its_section_of_the_manual_on_the_page_itself(project, browser) -> None:
    reader = browser(project / "report/report.html", 390)
    assert reader.see("document.querySelector('.next a').innerText") == "docs/symptoms.md"
    click(reader, ".next a")
    reader.wait("document.querySelector(':target')?.getBoundingClientRect().top < innerHeight")
    assert "--method phased" in reader.see("document.querySelector(':target').innerText")
    assert reader.see("document.documentElement.scrollWidth <= innerWidth")


def test_the_text_filter_finds_artefacts(project, browser) -> None:
    reader = browser(project / "report/report.html", 1280)
    click(reader, "#search")
    reader.ask("Input.insertText", text="Frozen")
    assert reader.see(SHOWN_IDS) == ["owl"]


def test_on_a_phone_a_verdict_is_beside_its_name_and_an_opened_row_keeps_its_button(project, browser) -> None:
    reader = browser(project / "report/report.html", 390)
    reader.see("box = element => element.getBoundingClientRect(); card = document.querySelector('.status').parentNode")
    name, figure, *_, verdict = reader.see("[...card.cells].map(cell => box(cell).top)")
    assert name == verdict < figure

    reader.ask("Emulation.setDeviceMetricsOverride", width=390, height=400, deviceScaleFactor=1, mobile=False)
    click(reader, ".prompt-row button")
    assert "base → slow" in reader.see("document.querySelector('.opened').previousElementSibling.innerText")
    assert reader.see("box(document.querySelector('.opened')).bottom > innerHeight")
    assert reader.see("box(document.querySelector('.opened .play')).bottom <= innerHeight")


@pytest.mark.parametrize("width", [1280, 390])
def test_with_reduced_motion_the_clips_wait_for_the_button(project, browser, width) -> None:
    reader = browser(project / "report/report.html", width)
    reader.ask("Emulation.setEmulatedMedia", features=[{"name": "prefers-reduced-motion", "value": "reduce"}])
    reader.ask("Page.reload")
    reader.wait("document.querySelector('.play')?.textContent === 'Play'")
    reader.wait("[...document.querySelectorAll('video')].every(clip => clip.readyState >= 2)")
    assert reader.see("[...document.querySelectorAll('video')].map(clip => clip.played.length)") == [0, 0, 0]
    click(reader, ".play")
    wait_until_it_plays(reader, ".opening")


def test_a_page_that_was_sent_plays_its_previews_and_the_files_of_a_chosen_folder(project, browser, tmp_path) -> None:
    (tmp_path / "mail").mkdir()
    reader = browser(Path(shutil.copy(project / "report/report.html", tmp_path / "mail")), 1280)
    click(reader, ".prompt-row button")  # it has the clips of the opening
    wait_until_it_plays(reader, ".opened")
    click(reader, ".prompt-row:nth-child(3) button")  # the second prompt, below the opened scene
    wait_until_it_plays(reader, ".opened")
    assert reader.see("document.querySelectorAll('.opened .shows-preview').length") == 3

    click(reader, ".prompt-row:nth-child(9) button")
    reader.wait("document.querySelectorAll('.missing').length === 3")
    chooser = reader.ask("Runtime.evaluate", expression="document.querySelector('.opened [type=file]')")["result"]
    reader.ask("DOM.setFileInputFiles", files=[str(project)], objectId=chooser["objectId"])
    wait_until_it_plays(reader, ".opened")
