"""The paper's tables: what counts as shown, on made-up numbers, and whole tables from the command to the page."""

import csv
import json
import re
import shutil
from dataclasses import replace
from importlib.resources import files
from pathlib import Path

import numpy as np
import pytest

from pdmd.benchmark.metrics.world.fidelity import fidelity
from pdmd.domains.sprites import SpritesReader
from pdmd.errors import UserError
from pdmd.io.files import lock_folder
from pdmd.media import read_video
from pdmd.reproduce import one_dimension, students, verdict
from pdmd.reproduce.on_sprites import readings
from pdmd.reproduce.on_sprites.make_table import learning_rates
from pdmd.reproduce.paper_page import LEGEND, Section, cell, publish
from pdmd.reproduce.students import ReproduceOptions, StudentRun
from pdmd.reproduce.tables import DMD, FLOW_READ, PHASED, TABLES, Part, Variant
from pdmd.reproduce.verdict import FAILS, HOLDS, UNDECIDED, Ordering
from pdmd.sprites import reader, world
from pdmd.teachers.families import mixture
from tests.support import tiny_pipelines

PAPER = Path(__file__).parents[2] / "reports" / "paper"
#: The tables whose committed page is only a summary.
SUMMARISED = ("methods", "curves")
#: The tables that have only a line in README.md.
IN_THE_INDEX = ("table2", "table3", "power", "target", "intervals", "phases", "trajectory")
PAIR = ("a", "b")


def made_up(mean: float, seeds: int = 3, prompts: int = 21, of_seeds: float = 0.0) -> np.ndarray:
    """Differences of the given mean; their spread over prompts is 1, over training seeds `of_seeds`."""
    rng = np.random.default_rng(0)
    rows, columns = rng.normal(size=seeds), rng.normal(size=prompts)
    rest = 0.1 * rng.normal(size=(seeds, prompts))
    return mean + of_seeds * (rows - rows.mean())[:, None] + (columns - columns.mean()) + rest - rest.mean()


def judged(leads: np.ndarray, reason: str = "") -> Ordering:
    (ordering,) = verdict.with_verdicts([verdict.ordering_of("optical_flow_dis", PAIR, leads, reason)])
    return ordering


@pytest.mark.parametrize(
    ("differences", "wanted"),
    [
        (made_up(1.5), HOLDS),
        (made_up(-1.5), FAILS),
        (made_up(0.1), UNDECIDED),  # not over prompts
        (made_up(1.5, of_seeds=3.0), UNDECIDED),  # not over training seeds
        (made_up(1.5, seeds=1), UNDECIDED),
        (made_up(1.5, prompts=1), UNDECIDED),
    ],
)
def test_an_ordering_holds_where_prompts_and_training_seeds_both_show_it(differences, wanted) -> None:
    found = judged(differences)
    assert found.verdict == wanted
    assert bool(found.reason) == (wanted == UNDECIDED)


def test_the_p_value_is_the_larger_one_and_holm_s_is_larger_still() -> None:
    first, second, none = (
        verdict.ordering_of("x", PAIR, x, "") for x in (made_up(0.8), made_up(0.8, of_seeds=0.5), 0.0 * made_up(0.8))
    )
    assert first.p_over_prompts > first.p_over_seeds
    assert second.p_over_seeds > second.p_over_prompts
    assert verdict.with_verdicts([first, second])[0].p == pytest.approx(2 * first.p_over_prompts)
    adjusted = [x.p for x in verdict.with_verdicts([none, first, second], looks=2)]
    assert adjusted == pytest.approx([1, 6 * first.p_over_prompts, 4 * second.p_over_seeds])
    assert first.d == pytest.approx(0.8 / made_up(0.8).mean(0).std(ddof=1))
    assert first.interval.low < 0.8 < first.interval.high


def test_no_difference_is_shown_in_one_in_twenty_at_most() -> None:
    rng = np.random.default_rng(1)
    shown = 0
    for _ in range(300):
        d = 0.3 * rng.normal(size=(3, 1)) + rng.normal(size=(1, 15)) + rng.normal(size=(3, 15))
        shown += judged(d).verdict != UNDECIDED
    assert shown <= 0.05 * 300 + 3 * (300 * 0.05 * 0.95) ** 0.5


@pytest.mark.parametrize(
    ("first", "second", "with_base", "equal"),
    [
        (0.86, 0.84, False, True),
        (0.87, 0.84, False, False),
        (0.85, 0.85, False, True),
        (0.84, 0.84, False, False),  # both too far from the base
        (0.96, 0.96, False, False),
        (0.90, 0.85, True, True),
        (0.90, 0.84, True, False),
    ],
)
def test_diversity_and_motion_are_compared_only_at_equal_fidelity(first, second, with_base, equal) -> None:
    reason = verdict.why_fidelities_differ(first, second, 0.90 if second != 0.84 or first != 0.86 else 0.88, with_base)
    assert (reason == "") == equal
    found = judged(made_up(1.5), reason)
    assert found.verdict == (HOLDS if equal else UNDECIDED)
    assert equal or "not at equal fidelity" in found.reason


def test_students_without_prompts_are_judged_over_training_seeds() -> None:
    found = {"low": [0.1, 0.11, 0.09], "high": [0.3, 0.35, 0.31], "one": [0.02]}
    pairs = (("low", "high"), ("high", "low"), ("one", "low"), ("one", "one"))
    family = verdict.judge_seeds(found, pairs, "it")
    assert [x.verdict for x in family] == [FAILS, HOLDS, FAILS, UNDECIDED]
    assert [x.p is None for x in family] == [False, False, False, True]
    assert family[1].lead == pytest.approx(-family[0].lead) == pytest.approx(np.log(3.2), abs=0.03)
    (alone,) = verdict.judge_seeds(found, pairs[1:2], "it")
    assert alone.p < family[1].p  # Holm, over four


def test_a_clean_render_is_at_no_distance_from_itself_and_noise_shows() -> None:
    scene = world.sample_scene(np.random.default_rng(3), {"count": "one"})
    clip = world.render(scene)
    exact = reader.Reading(scene.factors, scene.radius, scene.track[:, 0], 0.0)
    assert readings.clean_distance(clip, exact) == 0
    noise = np.random.default_rng(0).normal(0, 10, clip.shape)
    noisy = np.clip(clip + noise, 0, 255).astype(np.uint8)
    assert 7 < readings.clean_distance(noisy, exact) < 11
    assert readings.clean_distance(clip, reader.read(clip)) < 4  # what is read is nearly what was rendered
    assert readings.clean_distance(clip, replace(exact, factors={**scene.factors, "count": "two"})) is None


def test_saved_readings_keep_the_track_and_the_frames_without_an_object() -> None:
    """JSON has no NaN, but a frame in which nothing was read must not count as a position."""
    clip = world.render(world.sample_scene(np.random.default_rng(3), {"count": "one"}))
    emptied = clip.copy()
    emptied[-1] = clip[-1, 0, 0]
    rows = {"whole": readings.read_clip(clip), "emptied": readings.read_clip(emptied)}
    line = json.dumps({"clips": rows, "first_expert": None}, allow_nan=False)
    clips = readings.from_json(json.loads(line)).clips
    for name, frames in ("whole", clip), ("emptied", emptied):
        assert clips[name].factors == reader.read(frames).factors
        np.testing.assert_allclose(clips[name].track, reader.read(frames).track, atol=1e-4)
    assert np.isnan(clips["emptied"].track[-1]).all()
    assert clips["emptied"].detail is None
    assert clips["whole"].detail == pytest.approx(readings.clean_distance(clip, reader.read(clip)), abs=1e-4)


def test_the_reader_reads_as_it_did() -> None:
    """Students' samples with the values that were read when they were made, and are committed in reports/paper.

    If this fails and the change is wanted, the reader is another one: give reader.NAME a version.
    """
    folder = Path(__file__).parent / "reader"
    wanted = [json.loads(line) for line in (folder / "readings.jsonl").open()]
    images = np.split(read_video(folder / "images.png").frames, 8, axis=2)
    clips = np.split(read_video(folder / "clips.mp4").frames, 6)
    for row, frames in zip(wanted, [*images, *clips], strict=True):
        reading = reader.read(frames)
        assert {name: reading.factors[name] for name in row["factors"]} == row["factors"]
        assert fidelity(SpritesReader(), row["prompt"], reading) == row["fidelity"]
        if row["flow_read"] is not None:
            assert reader.mean_flow(reading) == pytest.approx(row["flow_read"], rel=1e-3)


def test_a_longer_student_differs_only_in_the_steps_of_its_last_phase() -> None:
    options = ReproduceOptions(overrides=("lr=1e-3", "generator_steps=10"))
    short, longer = (
        StudentRun(v, "sprites", 1e-3, 1).config(options) for v in (PHASED, Variant("x", "phased", last_phase_factor=4))
    )
    assert longer == replace(short, early_steps=5, generator_steps=25)
    assert (short.lr, short.fake_lr, short.seed, short.generator_steps) == (1e-3, 2e-3, 1, 10)


def test_what_diverged_or_is_trained_elsewhere_does_not_hold_up_the_rest(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(students, "POLL_SECONDS", 0.1)
    monkeypatch.setattr(mixture, "FIT_STEPS", 20)  # of the first network for another mixture
    options = ReproduceOptions(overrides=("batch=4", "generator_steps=2"), runs=tmp_path)
    theirs = StudentRun(DMD, "mixture", 1e-3, 0, "ring-of-8")
    ours, wild = (StudentRun(DMD, "mixture", lr, 0) for lr in (2e-3, 1e8))
    lock, order = lock_folder(theirs.folder(options)), []

    def measure(student: StudentRun) -> None:
        order.append(student)
        lock.close()

    diverged = students.train(options, [theirs, wild, ours], measure)
    assert order == [ours, theirs]
    assert list(diverged) == [wild.name]
    with pytest.raises(UserError, match="seed0: critic_loss is not finite"):
        students.train_all(options, [wild], measure)


def test_a_claim_names_rows_that_are_there() -> None:
    with pytest.raises(ValueError, match="there is no row 'phasde'"):
        Part("Clips", "motion", {"sgts": DMD, "phased": PHASED}, (FLOW_READ,), "phased > sgts; phasde > base")


def table_rows(page: Path) -> list[str]:
    return re.findall(r"^\|.*", page.read_text(encoding="utf-8"), re.MULTILINE)


def read_tests(file: Path) -> list[dict[str, str]]:
    return list(csv.DictReader(file.read_text(encoding="utf-8").splitlines()))


def assert_the_index_quotes(table: str, all_tests: list[dict[str, str]]) -> None:
    """A table's line in README.md is not generated, and must have the bounds of its undecided tests."""
    (line,) = (row for row in table_rows(PAPER / "README.md") if row.startswith(f"| `{table}` |"))
    *_, ordering, diversity, flow = (text.strip() for text in line[1:-1].split("|"))
    tests = [test for test in all_tests if test["ordering"] == ordering]
    for metric, stated in ("factor_diversity", diversity), ("optical_flow_dis", flow):
        first = next((test for test in tests if test["metric"] == metric), None)
        if first is None:
            assert stated == ""
            continue
        mark = " †" if verdict.UNEQUAL in first["reason"] else ""
        assert stated == first["lead (95 % interval)"].replace("x ", "") + mark
        assert first["verdict"] == UNDECIDED


@pytest.mark.parametrize(
    "table",
    [
        "target",
        "table3",
        "power",
        "methods",
        "freeze",
        *(pytest.param(name, marks=pytest.mark.slow) for name in ("table2", "modes", "curves")),
        *(pytest.param(name, marks=pytest.mark.slow) for name in ("intervals", "phases", "trajectory")),
    ],
)
@pytest.mark.long
def test_the_committed_results_give_the_committed_page(table, tmp_path, cli) -> None:
    shutil.copytree(PAPER / "results", tmp_path / "out" / "results")
    assert cli("reproduce", table, "--out", "out", "--runs", "runs") == 0
    rows = table_rows(tmp_path / "out" / f"{table}.md")
    tests = read_tests(tmp_path / "out" / f"{table}.csv")
    if table in SUMMARISED + IN_THE_INDEX:
        for test in tests:
            assert any(row.startswith(f"| {test['ordering']} |") for row in rows)
    else:
        assert rows == table_rows(PAPER / f"{table}.md")
    if table in IN_THE_INDEX:
        assert_the_index_quotes(table, tests)
    else:
        assert (tmp_path / "out" / f"{table}.csv").read_text() == (PAPER / f"{table}.csv").read_text()
    (counts,) = table_rows(tmp_path / "out" / "README.md")[2:]
    verdicts = [test["verdict"] for test in tests]
    assert f"({table}.md) | {verdicts.count(HOLDS)} | {verdicts.count(FAILS)} | {verdicts.count(UNDECIDED)} |" in counts
    if table not in ("modes", *SUMMARISED):  # their learning rates are fixed
        assert table_rows(tmp_path / "out" / "sweep.md") == table_rows(PAPER / "sweep.md")
    assert not (tmp_path / "runs" / "students").exists()  # nothing was trained


@pytest.fixture(scope="module")
def tiny(tmp_path_factory) -> list[object]:
    """Arguments for students of random teachers, with one training seed and one prompt a suite."""
    folder = tmp_path_factory.mktemp("reproduce")
    teacher = tiny_pipelines.wan(folder / "tiny", height=64, width=64, steps=2)
    i2v = tiny_pipelines.wan_i2v(folder / "tiny-i2v", boundary=None, height=64, width=64, steps=2)
    settings = ("lr=1e-3", "generator_steps=4", "batch=2", "fits=1", "pool=2", "prompt_count=4", "probe_every=0")
    arguments = ["--teacher", teacher, "--i2v-teacher", i2v, "--seeds", 1, "--limit", 1]
    return [*arguments, *(f"--set={setting}" for setting in settings)]


@pytest.mark.long
def test_a_table_from_the_command_to_the_page(tiny, tmp_path, monkeypatch, cli, capsys) -> None:
    """Its students are trained once; their results stand for them on another machine, unless they were changed."""
    command, out = ["reproduce", "target", *tiny, "--out", "out"], tmp_path / "out"
    other = lock_folder(tmp_path / "runs" / "bench" / "motion")  # another process measures, until this one waits for it
    monkeypatch.setattr("time.sleep", lambda seconds: other.close())
    assert cli(*command, "--runs", "runs") == 0
    assert "trained: 2;" in capsys.readouterr().out
    page, listed = (out / "target.md").read_text(), (out / "README.md").read_text()
    assert "`pdmd reproduce target --teacher" in page
    for part in ("Images", "Clips"):
        assert f"\n## {part}\n\n|  | fidelity |" in page
        assert f"![{part}](target-{part.lower()}.png)" in page
        assert f"\n{part},exact > naive,fidelity,1," in (out / "target.csv").read_text()
        assert (out / f"target-{part.lower()}.png").is_file()
    assert page.count("Training seed 0. n = 1 prompts") == page.count("\n| exact > naive | ") == 2
    assert re.search(r"\n\*\*Verdicts: \d+ undecided\.\*\*", page)  # one training seed
    assert "](target.md) | 0 | 0 | " in listed
    assert re.search(r"\n\| exact > naive \| [+-][\d.e-]+, p – \|", page)
    assert cli(*command, "--runs", "elsewhere") == 0
    assert table_rows(out / "target.md") == re.findall(r"^\|.*", page, re.MULTILINE)
    assert (out / "README.md").read_text() == listed
    assert not (tmp_path / "elsewhere" / "students").exists()
    for suite in ("images", "motion"):  # the base model is measured once, before its students
        first, *_ = sorted((tmp_path / "runs" / "bench" / suite).glob("*/result.json"), key=lambda x: x.stat().st_mtime)
        assert first.parent.name == "tiny"
    assert other.closed
    capsys.readouterr()
    assert cli(*command, "--runs", "runs", "--set=batch=3") == 2
    assert "was trained with another batch; give another --runs" in capsys.readouterr().err
    results = out / "results" / "motion.jsonl"
    results.write_text(results.read_text().replace('"seed": ["0', '"seed": ["1'))
    assert cli(*command, "--runs", "runs") == 2
    assert "was changed; restore it, or delete it to measure again" in capsys.readouterr().err
    results.unlink()
    for run in (tmp_path / "runs" / "students").glob("*/config.json"):
        run.write_text(re.sub('"sha256": "[0-9a-f]{64}"', f'"sha256": "{"0" * 64}"', run.read_text()))
    assert cli(*command, "--runs", "runs") == 2
    assert "was trained with another teacher; give another --runs" in capsys.readouterr().err


@pytest.mark.long
def test_saved_readings_stand_for_the_students_and_their_clips(tiny, tmp_path, cli) -> None:
    """With saved readings, `freeze` writes the same page without training its students."""
    command, page = ["reproduce", "freeze", *tiny, "--out", "out"], tmp_path / "out" / "freeze.md"
    assert cli(*command, "--runs", "runs") == 0
    rows = table_rows(page)
    assert cli(*command, "--runs", "elsewhere", "--set=compile=true") == 0  # `compile` does not invalidate the cache
    assert table_rows(page) == rows
    assert "the same, bit for bit? Yes." in page.read_text()
    assert not (tmp_path / "elsewhere").exists()

    assert cli(*command, "--set=beta1=0.5", "--runs", "other") == 0
    checksums = {readings.first_expert_sha256(run) for run in tmp_path.glob("*/students/*")}
    assert len(checksums) == 2  # the same for both lengths, and another after other training


@pytest.mark.slow
def test_every_table_from_end_to_end(tiny, tmp_path, cli) -> None:
    for table in ("all", "longer", "power", "methods", "trajectory", "curves"):
        assert cli("reproduce", table, *tiny, "--out", "out", "--runs", "runs") == 0
    assert {page.stem for page in (tmp_path / "out").glob("*.md")} == {"README", "figure2", "modes", *TABLES}
    assert "the same, bit for bit? Yes." in (tmp_path / "out" / "freeze.md").read_text()


def test_all_names_the_tables_that_it_leaves_out(cli, capfd, monkeypatch) -> None:
    monkeypatch.setattr("pdmd.reproduce.command._make_tables", lambda *_: None)
    assert cli("reproduce", "all") == 0
    (note,) = capfd.readouterr().err.splitlines()
    assert "pdmd reproduce fast-motion" in note
    assert "pdmd reproduce paper-baselines" in note


def test_learning_rates_need_enough_prompts_or_are_given(tmp_path) -> None:
    assert learning_rates(ReproduceOptions(overrides=("lr=1e-3",)), ["dmd", "phased"]) == {"dmd": 1e-3, "phased": 1e-3}
    with pytest.raises(UserError, match="--limit 4 or more"):
        learning_rates(ReproduceOptions(limit=3, runs=tmp_path, out=tmp_path), ["dmd"])


def test_the_sweep_s_prompts_are_none_of_the_benchmark_s() -> None:
    texts = {
        file.name: {json.loads(line)["text"] for line in file.read_text(encoding="utf-8").splitlines()}
        for file in files("pdmd.prompts").joinpath("sprites").iterdir()
    }
    sweep = texts.pop("sweep.jsonl")
    assert len(sweep) == 16
    assert not sweep & set().union(*texts.values())


@pytest.mark.integration
def test_figure2_is_judged_over_training_seeds_and_bad_input_is_one_line(tmp_path, monkeypatch, cli, capsys) -> None:
    monkeypatch.setattr(one_dimension, "STEPS", 20)
    monkeypatch.setattr(one_dimension, "EULER_STEPS", 10)
    assert cli("reproduce", "figure2", "--seeds", 2, "--out", tmp_path) == 0
    assert "\n| naive > exact | x" in (tmp_path / "figure2.md").read_text()
    assert "](figure2.md) | 0 | 0 | 2 | 0 |" in (tmp_path / "README.md").read_text()
    assert cli("reproduce", "table2", "--teacher", "absent") == 2
    assert "no model 'absent'" in capsys.readouterr().err


def test_the_committed_index_has_the_current_legend_and_stays_as_it_is(tmp_path: Path) -> None:
    """It has no table of counts, and a run in a clone must not move it aside for that."""
    readme = Path(shutil.copy(PAPER / "README.md", tmp_path))
    publish(tmp_path / "freeze.md", "New", "A note.", [], "")
    assert readme.read_bytes() == (PAPER / "README.md").read_bytes()
    assert readme.read_text(encoding="utf-8").endswith(LEGEND)


def test_the_readme_keeps_its_handwritten_opening_and_the_other_tables(tmp_path) -> None:
    for name in "freeze.md", "modes.md":
        publish(tmp_path / name, "Old", "A note.", [], "")
    readme = tmp_path / "README.md"
    before = "My opening.\n\n" + readme.read_text(encoding="utf-8")
    readme.write_text(before, encoding="utf-8")
    (old_row,) = (row for row in table_rows(readme) if "(freeze.md)" in row)
    orderings = [Ordering(FLOW_READ, *PAIR, 3, verdict=FAILS)]
    publish(tmp_path / "freeze.md", "New", "A note.", [Section("Clips", orderings=orderings)], "")
    assert readme.read_text(encoding="utf-8") == before.replace(old_row, "| [New](freeze.md) | 0 | 1 | 0 | 0 |")


def test_a_cell_marks_what_holds_what_does_not_and_what_may_not_be_judged() -> None:
    ratio = Ordering("flow_read", *PAIR, 3, 0.1, p_over_prompts=0.012, p_over_seeds=0.01, p=0.012)
    assert cell(ratio) == "x 1.11, p 0.012"
    assert cell(replace(ratio, metric="factor_diversity", verdict=HOLDS)) == "**+0.1, p 0.012**"
    assert cell(replace(ratio, verdict=FAILS)) == "~~x 1.11, p 0.012~~"
    (unequal,) = verdict.with_verdicts([replace(ratio, reason=verdict.why_fidelities_differ(0.9, 0.8, 0.9))])
    assert cell(unequal) == "x 1.11, p 0.012 †"
    (nothing,) = verdict.with_verdicts([verdict.ordering_of("flow_read", PAIR, np.empty((2, 0)), "")])
    assert (nothing.reason, cell(nothing)) == ("no prompt to compare", "–, p –")
