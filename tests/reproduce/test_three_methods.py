"""The tables `three-methods` and `paper-baselines` follow their protocols in reports/paper."""

import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from scipy.stats import t as student_t

from pdmd.benchmark.features import weights
from pdmd.config import make_config
from pdmd.reproduce.on_sprites import three_methods
from pdmd.reproduce.on_sprites.replicates import REPLICATES, Replicate, training_compute
from pdmd.reproduce.on_sprites.three_methods import LABELS, PROTOCOLS, Replicates
from pdmd.reproduce.students import ReproduceOptions
from tests.support import tiny_pipelines
from tests.support.trained_weights import NETWORKS, file_or_skip

ROOT = Path(__file__).parents[2]
PAPER = ROOT / "reports" / "paper"
DINOV2 = weights.find("dinov2", {})  # when this module is read, the caches are still the user's


def test_the_students_have_the_users_recipe_and_cost_the_same() -> None:
    options = ReproduceOptions()
    for student in Replicate(options, 3).students().values():
        config = student.config(options)
        of_row = {name: getattr(config, name) for name in ("generator_steps", "phases", "boundary")}
        assert config == replace(make_config(config.method), seed=103, keep=1, probe_every=0, **of_row)
        assert training_compute(config) == pytest.approx(training_compute(make_config("phased")), rel=0.01)


def test_training_compute_counts_updates_on_images_with_their_own_critic_updates() -> None:
    """An update of one-step DMD takes 4 forward passes and a backward pass. A critic update takes 2 and one."""
    settings = ["generator_steps=8", "batch=1", "fits=1", "image_fits=4", "reuse_sample=false"]
    clips_only, mixed = (make_config("dmd", "sprites", None, [*settings, f"image_every={n}"]) for n in (0, 4))
    assert training_compute(clips_only) == 8 * (6 + 4)
    assert training_compute(mixed) == 6 * (6 + 4) + 2 * (6 + 4 * 4)


def replicates(leads: dict[tuple[str, str], float], count: int = REPLICATES) -> Replicates:
    """Replicates in which a row's value exceeds the teacher's by `leads[row, key]`, and by noise with a mean of 0.

    The differences between Phased DMD and any other student have a standard error of 0.01.
    """
    teacher = {"distance": 0.5, "optical_flow": 1.0, "lpips": 1.0, "fidelity": 0.9, "image_fidelity": 0.9}
    all_lines = []
    for number in range(count):
        lines = {}
        for row in LABELS:
            noise = 0.01 * np.sqrt(REPLICATES - 1) * (-1) ** number if row == "phased" else 0.0
            values = {key: value + leads.get((row, key), 0.0) + noise for key, value in teacher.items()}
            lines[row] = {"values": values}
        all_lines.append(lines)
    return all_lines


def verdicts(name: str, leads: dict[tuple[str, str], float]) -> list[list[str]]:
    """The cells of each test of a protocol."""
    lines = three_methods.verdicts(replicates(leads), PROTOCOLS[name].comparisons).splitlines()[2:]
    return [line[2:-2].split(" | ") for line in lines]


def p_value(t: float) -> float:
    return 2 * student_t.sf(t, REPLICATES - 1)


def test_a_lead_is_named_and_no_lead_gets_its_bounds() -> None:
    distance, motion, diversity = verdicts("three-methods", {("sgts", "distance"): 0.05})
    assert distance[:2] == ["Phased DMD", "SGTS"]
    assert distance[3:6] == ["**lower**", "-0.050 (-0.074 to -0.026)", f"{3 * p_value(5):.2g}"]
    assert motion[3:6] == diversity[3:6] == ["no difference shown", "+0 points (-2 to +2)", "1"]


def test_holms_correction_covers_all_nine_tests_of_the_baselines() -> None:
    """A lead of 3.5 standard errors would be significant among three tests, but not among the seven that remain."""
    leads = {("few-step", "distance"): 0.06, ("sgts-2-networks", "lpips"): -0.035}
    tests = verdicts("paper-baselines", leads | {("phased-4-phases", "optical_flow"): 0.05})
    assert len(tests) == 9
    assert [[*test[:4], test[5]] for test in tests if test[5] != "1"] == [
        ["Phased DMD", "DMD, four steps", "distance to the teacher", "**lower**", f"{9 * p_value(6):.2g}"],
        ["Phased DMD", "SGTS, two networks", "diversity of images (LPIPS)", "no difference shown", "0.07"],
        ["Phased DMD, four phases", "Phased DMD", "motion of clips (RAFT)", "**higher**", f"{8 * p_value(5):.2g}"],
    ]


def test_diversity_stands_beside_the_fidelity_of_images_and_motion_beside_that_of_clips() -> None:
    leads = {("sgts", "lpips"): -0.05, ("sgts", "image_fidelity"): 0.03, ("sgts", "fidelity"): 0.01}
    _, motion, diversity = verdicts("three-methods", leads)
    assert motion[-1] == "-1.0 points (-3.4 to +1.4)"
    assert (diversity[3], diversity[-1]) == ("**higher**", "-3.0 points (-5.4 to -0.6) †")


def test_nothing_is_tested_before_the_last_replicate() -> None:
    comparisons = PROTOCOLS["paper-baselines"].comparisons
    assert three_methods.verdicts(replicates({}, REPLICATES - 1), comparisons).startswith("**No verdict:**")


def without_origin(page: Path) -> list[str]:
    """A page's lines, except the last, which names the command and the commit that wrote it."""
    return page.read_text(encoding="utf-8").partition("<!-- pdmd-output")[0].splitlines()[:-1]


def reproduced(name: str, tmp_path: Path, cli) -> Path:
    """The page that the committed results give."""
    (tmp_path / "out" / "results").mkdir(parents=True)
    shutil.copy(PAPER / "results" / "three-methods.jsonl.gz", tmp_path / "out" / "results")
    assert cli("reproduce", name, "--out", "out", "--runs", "runs") == 0
    assert (tmp_path / "out" / f"{name}.png").is_file()
    assert not (tmp_path / "runs").exists()  # nothing was trained
    return tmp_path / "out" / f"{name}.md"


@pytest.mark.integration
def test_the_committed_results_give_the_committed_page(tmp_path, cli) -> None:
    page = reproduced("paper-baselines", tmp_path, cli)
    assert without_origin(page) == without_origin(PAPER / page.name)


@pytest.mark.integration
def test_the_first_protocols_tests_are_in_the_index_and_its_values_on_the_baselines_page(tmp_path, cli) -> None:
    rows = [line for line in without_origin(reproduced("three-methods", tmp_path, cli)) if line.startswith("|")]
    tests, values = rows[2:5], rows[5:]
    index = (PAPER / "README.md").read_text(encoding="utf-8")
    for test in tests:
        _, _, measure, _, *figures = test[2:-2].split(" | ")
        assert f"| {measure} | {' | '.join(figures)} |" in index
    assert values
    assert set(values) <= set(without_origin(PAPER / "paper-baselines.md"))


def test_motion_is_a_share_of_the_teachers_in_the_same_replicate() -> None:
    flows = {"teacher": (1, 4), "sgts": (0.5, 3)}
    lines = [{row: {"values": {"optical_flow": flow[k]}} for row, flow in flows.items()} for k in (0, 1)]
    motion = three_methods.MOTION
    assert motion.of("sgts", lines).tolist() == [50, 75]
    assert motion.text(motion.of("teacher", lines)) == "100 %"


@pytest.mark.integration
def test_missing_weights_are_named_before_any_training(refused) -> None:
    for name in PROTOCOLS:
        assert "add --fetch, or --weights raft=FILE" in refused("reproduce", name)
    assert "only fast-motion, paper-baselines and three-methods take --weights" in refused(
        "reproduce", "table2", "--fetch"
    )


@pytest.mark.slow
@pytest.mark.skipif(DINOV2 is None, reason="facebook/dinov2-small is not in the cache")
def test_a_saved_replicate_needs_neither_students_nor_weights(tmp_path, cli) -> None:
    teacher = tiny_pipelines.wan(tmp_path / "tiny", height=64, width=64, steps=3)
    command = ["reproduce", "three-methods", "--teacher", teacher, "--seeds=1", "--limit=8", "--out=out"]
    settings = "generator_steps=2", "batch=2", "fits=1", "pool=2", "prompt_count=4", *tiny_pipelines.EXACT
    command += [f"--set={setting}" for setting in settings]
    files = {name: file_or_skip(NETWORKS[name]) for name in ("raft", "lpips_trunk")} | {"dinov2": DINOV2}
    assert cli(*command, *(f"--weights={name}={file}" for name, file in files.items())) == 0
    page = tmp_path / "out" / "three-methods.md"
    rows = [line for line in page.read_text().splitlines() if line.startswith("|")]
    assert any(row.startswith("| undistilled, 2 steps with CFG | 4 |") for row in rows)
    assert any(row.startswith("| DMD, one step | 1 |") for row in rows)

    shutil.rmtree(tmp_path / "runs")
    assert cli(*command) == 0
    assert [line for line in page.read_text().splitlines() if line.startswith("|")] == rows
    assert not (tmp_path / "runs").exists()
