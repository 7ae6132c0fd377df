"""A report opens with samples, keeps red for what fails, and does not repeat or contradict its figures."""

import io
import json
import re
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from rich.console import Console

from pdmd import compare
from pdmd.benchmark.artefacts.faults import FAULTS
from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.formats.reporter import Medium
from pdmd.benchmark.render.record.artefacts import artefacts_of
from pdmd.benchmark.render.record.report import report_of
from pdmd.benchmark.render.text import show
from pdmd.benchmark.render.wording.headline import SAME_FILES
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.samples.sample_folder import read_media
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import MOTION
from pdmd.media import write_video
from tests.support import wording
from tests.support.film_clips import film
from tests.support.html_pages import checked, opening_of, samples_in
from tests.support.joint_reports import joint
from tests.support.measured import measure
from tests.support.result_folders import write
from tests.support.wording import count_of, says

CLIPS = 8
STILL, BLANK = FAULTS["still"].description, FAULTS["blank"].description
RED = re.compile(r"\x1b\[(?:1;)?31m")


def measured(folder: Path, frozen: int = 1, black: int = 0, clips: int = CLIPS) -> Path:
    """The result of small clips in which the camera pans. The first are frozen, and the last are black."""
    lines = []
    for number in range(clips):
        speed = 0 if number < frozen else 2
        frames = np.stack([film(number)[0, 32:96, 60 + speed * t :][:, :96] for t in range(9)])
        write_video(folder / f"clip{number}.mp4", frames * (number < clips - black), 8)
        lines.append(json.dumps({"id": f"clip{number}", "seed": 0, "prompt": "", "file": f"clip{number}.mp4"}))
    (folder / "manifest.jsonl").write_text("\n".join(lines))
    measure(read_media(folder, "motion"), Scorer(MOTION, {"dis": Dis()}), folder)
    return folder


@pytest.fixture(scope="module")
def results(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("results")
    measured(folder / "teacher")
    measured(folder / "sound")
    measured(folder / "frozen", frozen=CLIPS)
    measured(folder / "ruined", black=1)
    return folder


def reports(out: Path, *paths: Path) -> tuple[str, str, str]:
    """The page, the Markdown, and the terminal's output with its colours."""
    (markdown, page), report = report_on(paths, out)
    console = Console(file=io.StringIO(), force_terminal=True, width=400, color_system="standard", no_color=False)
    show(report, console=console)
    return checked(page).source, markdown.read_text(encoding="utf-8"), console.file.getvalue()


def test_both_pages_open_with_base_and_student_side_by_side(results, tmp_path) -> None:
    sides = results / "teacher", results / "frozen"
    for page in reports(tmp_path, *sides)[0], ComparisonReporter(compare(*sides)).page():
        opening = opening_of(page)
        assert samples_in(opening) == ["teacher, seed 0", "frozen, seed 0"]
        assert "Clips that stand still" in opening  # as the headline says
        assert "clip0" not in opening  # the teacher's is frozen too


def test_an_artefact_that_the_base_has_as_often_stands_only_in_the_folded_table(results, tmp_path) -> None:
    page, markdown, terminal = reports(tmp_path, results / "teacher", results / "sound")
    assert f"| {STILL} | 1 of 8 | 1 of 8 |" in markdown
    for text in page, markdown:
        assert STILL in text
        assert STILL not in re.sub("<details>.*?</details>", "", text, flags=re.DOTALL)
    assert STILL not in terminal
    assert not re.search(r'class="[^"]*\bbad\b', page)
    assert not RED.search(terminal)
    assert SAME_FILES in terminal


def test_only_the_count_that_fails_is_red_and_it_agrees_with_the_headline(results, tmp_path) -> None:
    _, markdown, terminal = reports(tmp_path, results / "teacher", results / "sound", results / "frozen")
    assert says(terminal, wording.COUNT_WITH_BASE, count=count_of("still", 8, 8, "clips"), base=1)
    assert f"| {STILL} | 1 of 8 | 1 of 8 | 8 of 8: FAILED |" in markdown
    assert all("frozen" in line for line in terminal.splitlines() if RED.search(line))


@pytest.mark.parametrize("names", [("teacher", "ruined"), ("ruined", "sound")])
def test_a_ruined_sample_is_named_in_every_format(results, tmp_path, names) -> None:
    page, markdown, terminal = reports(tmp_path, *(results / name for name in names))
    for text in page, markdown.partition("<details")[0], terminal:
        assert re.search(f"{BLANK}.*clip7", text, re.DOTALL)


def test_a_ruined_sample_without_a_partner_is_named_too(results, tmp_path) -> None:
    base = measured(tmp_path / "few", black=1, clips=5)
    _, markdown, terminal = reports(tmp_path / "out", base, results / "ruined")
    assert f"| {BLANK} | 1 of 5 | 1 of 8 |" in markdown
    assert re.search(f"{BLANK}.*clip7", terminal)


def test_partners_with_other_file_names_stand_side_by_side(results, tmp_path, cli) -> None:
    for name, prefix in ("teacher", ""), ("frozen", "step500_"):
        (tmp_path / name).mkdir()
        for clip, animal in zip(sorted((results / name).glob("*.mp4")), ("cat", "dog", "fox", "owl"), strict=False):
            (tmp_path / name / f"{prefix}{animal}.mp4").write_bytes(clip.read_bytes())
    assert cli("bench", "--suite", "motion", "--media", "teacher", "--media", "frozen", "--out", "out") == 1
    page = checked(tmp_path / "out" / "report.html").source
    assert samples_in(opening_of(page)) == ["teacher, seed 0", "frozen, seed 0"]
    assert 'class="absent"' not in page


def test_many_students_leave_the_first_screen_to_the_one_that_failed(results, tmp_path) -> None:
    sound = [shutil.copytree(results / "sound", tmp_path / name) for name in "abcde"]
    page = reports(tmp_path / "out", results / "teacher", *sound, results / "frozen")[0]
    assert re.findall(r'class="answer"><bdi>(\w+)', page) == ["frozen"]
    assert samples_in(opening_of(page))[:2] == ["teacher, seed 0", "frozen, seed 0"]
    assert page.index("What to do") < page.index('<section class="opening">')


def test_a_single_model_has_each_ruined_clip_once(results, capsys) -> None:
    path = results / "ruined" / "result.json"
    show(report_of({"ruined": read_saved(path)}))
    printed = capsys.readouterr().out
    assert printed.count(BLANK) == printed.count(STILL) == 1
    assert f"\n- 1 of 8 clips {BLANK}: clip7.mp4\n" in printed
    assert 'class="bad"' not in path.with_name("report.html").read_text(encoding="utf-8")


def test_a_single_frozen_clip_is_named(tmp_path) -> None:
    sides = measured(tmp_path / "moving", frozen=0), measured(tmp_path / "stopped", frozen=1)
    _, _, terminal = reports(tmp_path / "out", *sides)
    assert terminal.count(count_of("still", 1, 8, "clips")) == 1
    assert "clip0" in terminal


def test_an_unreadable_clip_is_named_in_every_format(results, tmp_path) -> None:
    torn = measured(tmp_path / "torn")
    (torn / "clip3.mp4").write_bytes(b"torn")
    measure(read_media(torn, "motion"), Scorer(MOTION, {"dis": Dis()}), torn)
    _, markdown, of_models = reports(tmp_path / "out", results / "teacher", torn)
    reporter = ComparisonReporter(compare(results / "teacher", torn))
    findings = reporter.findings(Medium.SCREEN)
    of_metrics = " ".join([*findings.answers, *findings.notes])
    for terminal in of_models, of_metrics:
        assert "clip3" in terminal
    for report in markdown, reporter.markdown():
        assert "1 of 8 clips cannot be read" in report


def test_an_answer_about_the_typical_prompt_has_its_column(tmp_path) -> None:
    flows = np.geomspace(0.5, 50, 60)
    base = write(tmp_path / "base", {"optical_flow_dis": flows})
    student = write(tmp_path / "student", {"optical_flow_dis": np.where(flows < 5, 0.3 * flows, flows)})
    report = joint(base, student, write(tmp_path / "other", {"optical_flow_dis": flows}))
    stated = says(report.students[0].headline, wording.KEEPS_ONLY, topic="typical motion")
    assert f"{stated['percent']} %" == report.students[0].kept["typical motion"].percent
    assert wording.SHARE_COLUMN.format(topic="typical motion") in report.screen_tables[0].head


def test_the_textures_of_a_toy_domain_are_not_suspected_to_be_blocks(results) -> None:
    """The asphalt of `sprites` is a regular pattern. Only a toy domain has the metric `fidelity`."""
    saved = read_saved(results / "sound")
    patterned = replace(saved, items=[{**row, "grid": "3"} for row in saved.items])
    assert "blocky" in [artefact.name for artefact in artefacts_of(patterned)]
    metrics = [*saved.result.metrics, replace(saved.result.metrics[0], name="fidelity")]
    toy = replace(patterned, result=replace(saved.result, metrics=metrics))
    assert "blocky" not in [artefact.name for artefact in artefacts_of(toy)]
