"""The paper's result on motion: the committed page, and two students that are trained again."""

import json
import re
import shutil
from pathlib import Path

import numpy as np
import pytest

from pdmd.config import make_config
from pdmd.domains.pans_world import teacher
from pdmd.io.markers import REPORT, add_marker
from pdmd.reproduce.on_pans import fast_motion, pans_protocol
from pdmd.reproduce.on_pans.pans_protocol import JudgedStudents, MotionAndBlur
from pdmd.reproduce.on_pans.pans_trials import RAFT, Teacher, Trial, saved_line, true_motion
from pdmd.reproduce.on_sprites.replicates import training_compute
from pdmd.reproduce.students import ReproduceOptions
from pdmd.sample import load_model

ROOT = Path(__file__).parents[2]
PAPER = ROOT / "reports/paper"
SAVED = ReproduceOptions(out=PAPER)


def rows_of(page: Path) -> list[str]:
    return [line for line in page.read_text(encoding="utf-8").splitlines() if line.startswith("|")]


@pytest.mark.integration
def test_the_page_comes_from_the_saved_results_without_any_training(cli, tmp_path, capfd):
    (tmp_path / "out/results").mkdir(parents=True)
    for name in "results/fast-motion.jsonl.gz", "fast-motion.webp":
        shutil.copy(PAPER / name, tmp_path / "out" / name)
    assert cli("reproduce", "fast-motion", "--out", "out") == 0
    assert rows_of(tmp_path / "out/fast-motion.md") == rows_of(PAPER / "fast-motion.md")
    assert {file.name for file in (tmp_path / "out").glob("*.png")} == {"fast-motion-blur.png", "fast-motion-speed.png"}
    assert not (tmp_path / "runs").exists()
    assert re.search("trained: 0.*redrew", capfd.readouterr().out)


@pytest.mark.integration
def test_a_user_s_files_move_aside_and_the_table_s_own_files_are_replaced(cli, tmp_path):
    out = tmp_path / "out"
    (out / "results").mkdir(parents=True)
    for name in "results/fast-motion.jsonl.gz", "fast-motion.webp", "fast-motion-blur.png":
        shutil.copy(PAPER / name, out / name)
    add_marker(out / "fast-motion-blur.png", REPORT)
    notes = "# My notes\n\n| motion |\n| --- |\n\n`pdmd reproduce fast-motion`, commit 1234abc.\n"
    for name in "fast-motion.md", "fast-motion-speed.png":
        (out / name).write_text(notes)
    for runs in "runs", "other-runs":  # the page names its command, so the second page differs
        assert cli("reproduce", "fast-motion", "--out", "out", "--runs", runs) == 0
    kept = {file.name: file.read_text() for file in out.glob("*.earlier*")}
    assert kept == {"fast-motion.md.earlier": notes, "fast-motion-speed.png.earlier": notes}


def test_the_ablations_are_tuned_and_tested_like_the_main_rows(monkeypatch):
    """Each takes the rate with the least blur, here the lowest, although its motion is best at the highest."""

    def outcome(_: ReproduceOptions, trials: list[Trial]) -> MotionAndBlur:
        noise = np.random.default_rng(len(trials[0].name)).normal(size=len(trials))
        motion = 90 if trials[0].row == pans_protocol.PHASED else 50 + 1e4 * trials[0].lr
        return MotionAndBlur(motion + noise, np.full(len(trials), 0.1 + trials[0].lr))

    for module in fast_motion, pans_protocol:
        monkeypatch.setattr(module, "motion_and_blur", outcome)
    monkeypatch.setattr(pans_protocol, "measured_values", lambda *_: [])
    section = fast_motion.ablations(JudgedStudents(SAVED, {pans_protocol.PHASED: 6e-5}), trains=True)
    assert section.count("**more motion**") == section.count("**6e-05: ") == len(pans_protocol.ABLATIONS)


def test_values_by_different_weights_of_raft_are_not_mixed(tmp_path):
    (tmp_path / "other.pth").write_bytes(b"other weights")
    assert saved_line(SAVED, Teacher(), RAFT)
    assert not saved_line(ReproduceOptions(out=PAPER, weights={RAFT: tmp_path / "other.pth"}), Teacher(), RAFT)


def test_users_get_the_judged_students_and_all_rows_have_the_same_compute():
    rates, budget = pans_protocol.choose_rates(SAVED), training_compute(make_config("phased", "pans"))
    for row in *pans_protocol.MAIN, *pans_protocol.CHALLENGERS:
        (trial,) = JudgedStudents(SAVED, rates).trials(row, seeds=1)
        judged, default = trial.config(SAVED), make_config(row.method, "pans")
        assert training_compute(judged) == pytest.approx(budget, rel=0.01)
        assert default.lr == judged.lr
        assert row.settings or default.generator_steps == judged.generator_steps


@pytest.mark.parametrize(("blur", "verdict"), [(0.1, "**more motion**"), (0.2, "no verdict: the leader has more blur")])
def test_a_lead_in_motion_counts_only_at_equal_blur(monkeypatch, blur, verdict):
    """A student that has learned little keeps all motion."""

    def outcome(_: ReproduceOptions, trials: list[Trial]) -> MotionAndBlur:
        noise = np.random.default_rng(len(trials[0].name)).normal(size=len(trials))
        is_phased = trials[0].row == pans_protocol.PHASED
        return MotionAndBlur((90 if is_phased else 50) + noise, np.full(len(trials), blur if is_phased else 0.1))

    monkeypatch.setattr(fast_motion, "motion_and_blur", outcome)
    table = fast_motion.verdicts(JudgedStudents(SAVED, {pans_protocol.PHASED: 1e-4}))
    assert table.count(verdict) == len(pans_protocol.MAIN) - 1


@pytest.mark.parametrize("option", ["--set=lr=1e-4", "--set=seed=1", "--teacher=mixture"])
def test_what_the_protocol_fixes_cannot_be_set(refused, option):
    assert "leave out" in refused("reproduce", "fast-motion", option)


@pytest.mark.long
def test_sgts_loses_its_motion_and_both_validation_and_the_gates_notice(cli, tmp_path, capfd):
    """README's three commands with their defaults. The bounds lie outside the range of the protocol's eight seeds."""
    warned = {}
    for method in "sgts", "phased":
        assert cli("train", "--teacher", "pans", "--method", method) == 0
        warned[method] = "warning: step 900: the pixel change between frames is" in capfd.readouterr().err
    assert warned == {"sgts": True, "phased": False}

    names, prompts = ("pans", "runs/pans-sgts", "runs/pans-phased"), teacher.load().prompts
    base, sgts, phased = (true_motion(load_model(name), prompts) for name in names)
    assert sgts["speed"] < 0.65 * base["speed"]
    assert phased["speed"] > 0.85 * base["speed"]
    assert phased["blur"] < min(sgts["blur"], 0.09)

    assert cli("bench", "--report-only", "--model", names[1], "--model", names[2], "--with-teacher") == 0
    assert cli("compare", "bench/motion/pans", "bench/motion/pans-sgts", "--json", "sgts.json") == 1
    assert any(
        "optical_flow_dis" in failure for failure in json.loads((tmp_path / "sgts.json").read_text())["failures"]
    )
    assert cli("compare", "bench/motion/pans", "bench/motion/pans-phased") == 0
