"""Sets of images without pairs: the metrics, the ladder of an unconditional teacher, and two unrelated folders."""

import json
import shutil
import xml.etree.ElementTree as ET

import cv2
import numpy as np
import pytest
from scipy.linalg import sqrtm
from scipy.stats import binomtest

import pdmd
from pdmd.benchmark.metrics.sets.coverage import coverage, expected_coverage
from pdmd.benchmark.metrics.sets.frechet_distance import frechet_distance
from pdmd.benchmark.metrics.sets.jackknife import COUNTING, SMOOTH
from pdmd.benchmark.metrics.sets.kernel_distance import kernel_distance
from pdmd.benchmark.metrics.sets.precision import precision
from pdmd.benchmark.unpaired.images import ImageSet
from pdmd.benchmark.unpaired.ladder import Ladder
from pdmd.benchmark.unpaired.result import KERNEL, PAIRED_KERNEL, SET_METRICS, score_set
from pdmd.benchmark.unpaired.unconditional import SECOND_DRAW
from pdmd.errors import UserError
from pdmd.io.markers import COMPARISON, ownership_of
from pdmd.media import write_png
from pdmd.sample import Sampler
from tests.support.embeddings import draw
from tests.support.tiny_pipelines import unconditional


def test_distances_equal_their_textbook_formulas(monkeypatch):
    monkeypatch.setattr("pdmd.benchmark.metrics.sets.pairs.ROWS_PER_BLOCK", 7)  # several blocks
    a, b = draw(40, 1), draw(30, 2, groups=5)
    within = [(1 + x @ x.T)[~np.eye(len(x), dtype=bool)] ** 3 for x in (a, b)]
    kernel = within[0].mean() + within[1].mean() - 2 * ((1 + a @ b.T) ** 3).mean()
    assert kernel_distance(a, b) == pytest.approx(1000 * kernel)
    cov_a, cov_b = np.cov(a.T), np.cov(b.T)
    frechet = ((a.mean(0) - b.mean(0)) ** 2).sum() + np.trace(cov_a + cov_b - 2 * sqrtm(cov_a @ cov_b).real)
    assert frechet_distance(a, b) == pytest.approx(frechet)


@pytest.mark.parametrize("metric", [KERNEL, "coverage", "precision"])
@pytest.mark.parametrize("sizes", [(20, 27), (173, 150)])
def test_replicates_from_one_pass_are_those_of_the_formula(monkeypatch, metric, sizes):
    monkeypatch.setattr("pdmd.benchmark.metrics.sets.pairs.ROWS_PER_BLOCK", 64)  # several blocks
    row, reference, samples = SET_METRICS[metric], draw(sizes[0], 0), draw(sizes[1], 1, groups=7)
    samples[:3] = reference[0]  # copies tie
    for jackknife in SMOOTH, COUNTING:
        expected = jackknife.replicates(row.formula, reference, samples)
        assert row.replicates(jackknife, reference, samples) == pytest.approx(expected)


def test_lost_groups_lower_coverage_and_strange_samples_lower_precision():
    reference, half = draw(400, 1), draw(400, 2, groups=5)
    assert coverage(reference, draw(400, 2)) == pytest.approx(expected_coverage(400, 400, 5), abs=0.03)
    assert coverage(reference, half) == pytest.approx(0.5, abs=0.07)
    assert precision(reference, half) > 0.85
    assert precision(reference, np.concatenate([half, -half])) < 0.55


@pytest.mark.parametrize("groups", [10, 6])
@pytest.mark.parametrize("metric", [KERNEL, "coverage", "precision"])
def test_intervals_hold_the_mean_of_many_draws_and_are_not_much_wider_than_they_have_to_be(metric, groups):
    estimates = []
    for seed in range(60):
        estimates.append(SET_METRICS[metric].estimate(draw(160, 2 * seed), draw(160, 2 * seed + 1, groups))[0])
    values = np.array([estimate.value for estimate in estimates])
    assert np.mean([estimate.low <= values.mean() <= estimate.high for estimate in estimates]) >= 0.9
    if metric != KERNEL:
        assert np.mean([estimate.high - estimate.low for estimate in estimates]) < 1.6 * (2 * 1.96 * values.std())


def test_a_share_of_one_still_has_an_interval():
    reference = draw(40, 1)
    estimate, _ = SET_METRICS["precision"].estimate(reference, reference)
    assert (estimate.low, estimate.value, estimate.high) == pytest.approx(
        (binomtest(40, 40).proportion_ci(method="wilson").low, 1, 1)
    )


def test_pairing_by_noise_estimates_the_same_distance_more_precisely():
    paired, unpaired = [], []
    for seed in range(60):
        samples = draw(100, 2 * seed, offset=0.2)
        paired.append(SET_METRICS[PAIRED_KERNEL].estimate(draw(100, 2 * seed), samples)[0])
        unpaired.append(kernel_distance(draw(100, 2 * seed + 1), samples))
    truth = kernel_distance(draw(4000, 1000), draw(4000, 1000, offset=0.2))
    values = [estimate.value for estimate in paired]
    assert np.mean(values) == pytest.approx(truth, rel=0.1)
    assert np.mean(unpaired) == pytest.approx(truth, abs=3 * np.std(unpaired) / 60**0.5)
    assert np.std(values) < np.std(unpaired) / 3
    assert np.mean([estimate.low <= np.mean(values) <= estimate.high for estimate in paired]) >= 0.9


@pytest.mark.parametrize("order", [1, 2])
def test_a_model_between_two_rungs_is_placed_between_them(order):
    """The sets' error falls as that of a solver of this order."""

    def row(steps: float):
        return score_set(draw(300, 0), ImageSet("", draw(300, 1, offset=(4 / steps) ** order), ()), twins=draw(300, 1))

    ladder = Ladder("Euler", order, {steps: row(steps) for steps in (4, 8, 12, 20, 50)})
    place = ladder.standing(row(10))
    assert (place.steps, place.beats, place.trails) == (pytest.approx(10, abs=0.2), 8, 12)
    assert ladder.in_words(place) == "as good as 10 steps of Euler (clearly better than 8, clearly worse than 12)"
    assert ladder.in_words(ladder.standing(row(2))) == "worse than 4 steps of Euler"
    assert ladder.equal_steps(-1.0) == 50


@pytest.mark.integration
def test_bench_measures_a_student_beside_the_ladder_and_caches_its_samples(cli, tmp_path, encoder, monkeypatch, capfd):
    teacher = unconditional(tmp_path / "teacher", "v_prediction")
    short = "--set=generator_steps=1", "--set=batch=2", "--set=probe_every=0"
    assert cli("train", "--teacher", teacher, "--out", "<b>run", *short) == 0
    command = "bench", "--model", "<b>run", "--model", teacher, "--limit", 20, "--steps", 9, "--dtype", "float32"
    assert cli(*command, "--json", "first.json") == 0
    first = json.loads((tmp_path / "first.json").read_text())
    assert list(first["sets"]) == ["<b>run", "teacher, 4 steps", "teacher, 8 steps", "teacher, second draw"]
    assert first["sets"]["teacher, second draw"]["frechet_distance"]["value"] > 0  # other seeds than the reference
    assert first["summary"][1] in capfd.readouterr().out
    assert "<b>run" not in (tmp_path / "bench/unconditional/report.html").read_text()
    assert "2.2 times fewer NFE" in first["summary"][1]
    generate, batches = Sampler.generate, []
    monkeypatch.setattr(Sampler, "generate", lambda *arguments: batches.append(generate(*arguments)))
    assert cli(*command[:3], "--with-teacher", *command[5:]) == 0
    assert len(batches) == 2  # to time the student and the teacher
    assert json.loads((tmp_path / "bench/unconditional/sets.json").read_text())["sets"] == first["sets"]
    assert not list(tmp_path.rglob("*earlier"))
    assert all(
        ownership_of(file).is_disposable for file in [tmp_path / "first.json", *tmp_path.glob("bench/**/report.*")]
    )
    sample = tmp_path / "bench/unconditional/teacher/media" / f"{SECOND_DRAW}.png"
    earlier_sample = sample.read_bytes()
    monkeypatch.setattr(Sampler, "generate", generate)
    assert cli(*command, "--steps", 5) == 0
    assert (sample.parents[1] / "earlier/samples/media" / sample.name).read_bytes() == earlier_sample
    earlier_sample = sample.read_bytes()
    assert cli(*command, "--steps", 6) == 0
    assert [file.read_bytes() for file in sample.parents[1].glob(f"earlier/*/media/{sample.name}")] == [earlier_sample]


@pytest.mark.long
def test_by_default_the_reference_has_converged_and_the_answer_names_both_ladders(cli, tmp_path, encoder):
    teacher = unconditional(tmp_path / "teacher", "v_prediction")
    for name, updates in ("first", 1), ("second", 2):
        short = f"--set=generator_steps={updates}", "--set=batch=2", "--set=probe_every=0"
        assert cli("train", "--teacher", teacher, "--out", name, *short) == 0
    assert cli("bench", "--model", "first", "--model", "second", "--limit", 20, "--batch-size", 16) == 0
    result = json.loads((tmp_path / "bench/unconditional/sets.json").read_text())
    distances = {name: row[PAIRED_KERNEL]["value"] for name, row in result["sets"].items()}
    assert result["reference"]["name"] == "teacher, converged"
    assert distances["teacher, second draw"] == pytest.approx(0, abs=0.01)
    assert abs(distances["best solver, 12 steps"]) < abs(distances["teacher, 4 steps"]) / 10
    assert "of Euler" in result["summary"][1]
    assert "of the best solver" in result["summary"][1]
    assert list(result["standings"]) == list(result["best_solver_standings"]) == ["first", "second"]
    assert f"{distances['second'] - distances['first']:+z.1f}" in result["summary"][3]


def test_bench_refuses_what_needs_prompts(refused, tmp_path):
    teacher = unconditional(tmp_path / "teacher")
    assert "--suite has no effect" in refused("bench", "--model", teacher, "--suite", "motion")
    assert "leave out all other models" in refused("bench", "--model", teacher, "--model", "sprites")
    assert "--limit 5" in refused("bench", "--model", teacher, "--limit", 5)


def folder_of(path, word: str, count: int, seed: int, colours: int = 6):
    """Images of a few colours, whose names share nothing with those of another `word`."""
    rng, palette = np.random.default_rng(seed), np.random.default_rng(0).integers(30, 225, (6, 3))
    for _ in range(count):
        pixels = palette[rng.integers(colours)] + rng.integers(-30, 30, (2, 2, 3))
        name = word + "".join(rng.choice(list("ghklmnprstw"), 8))
        write_png(path / f"{name}.png", pixels.astype(np.uint8).repeat(16, 0).repeat(16, 1))


@pytest.mark.integration
def test_unrelated_folders_are_compared_as_sets(cli, tmp_path, encoder, capfd):
    folder_of(tmp_path / "base", "apple", 90, 1)
    folder_of(tmp_path / "same", "quince", 70, 2)
    folder_of(tmp_path / "narrow", "cherry", 70, 3, colours=2)
    assert cli("compare", "base", "narrow", "--json", "a.json", "--junit", "a.xml", "--markdown", "a.md") == 1
    said = capfd.readouterr().out
    assert "not paired" in said
    assert "the sets differ by more than chance" in said
    answer = json.loads((tmp_path / "a.json").read_text())
    assert (answer["verdict"], answer["passed"]) == ("undecided", False)
    assert answer["sets"]["narrow"]["coverage"]["high"] < 0.7 < answer["sets"]["by chance"]["coverage"]["low"]
    released_keys = "schema_version paired verdict passed failures summary notes reference sets encoder provenance"
    assert answer.keys() >= set(released_keys.split())
    assert ET.parse(tmp_path / "a.xml").find("testcase/skipped") is not None
    coverage = f"{answer['sets']['narrow']['coverage']['value']:.2f} ("
    for page in "a.md", "bench/diversity/compare-sets.html":
        assert coverage in (tmp_path / page).read_text()
    assert all(ownership_of(tmp_path / name).kind == COMPARISON for name in ("a.json", "a.xml", "a.md"))
    assert cli("compare", "base", "narow") == 2
    assert (tmp_path / "bench/diversity/compare-sets.html").exists()
    assert cli("compare", "base", "narrow", "--as", "set") == 2
    assert not (tmp_path / "bench/diversity/compare-sets.html").exists()
    assert cli("compare", "base", "same", "--allow-undecided") == 0
    assert "no clear difference" in str(pdmd.compare(tmp_path / "base", tmp_path / "same"))


def test_sets_do_not_get_past_gates_and_need_weights(refused, tmp_path):
    folder_of(tmp_path / "base", "apple", 20, 1)
    folder_of(tmp_path / "other", "quince", 20, 2)
    (tmp_path / "gates.toml").write_text('suite = "diversity"\n[gate.pictures_alike]\nmargin = 0.1\n')
    assert refused("compare", "base", "other", "--gates", "gates.toml").endswith("alike (docs/evaluate.md)")
    assert "cannot fetch the DINOv2" in refused("compare", "base", "other")


def test_one_name_in_common_does_not_make_pairs(tmp_path, encoder):
    for seed, (side, word) in enumerate([("base", "apple"), ("student", "quince")]):
        folder_of(tmp_path / side, word, 20, seed)
        write_png(tmp_path / side / "grid.png", np.zeros((32, 32, 3), np.uint8))
    assert "as sets of 21 and 21" in str(pdmd.compare(tmp_path / "base", tmp_path / "student", out=tmp_path / "out"))


def test_a_set_fails_if_many_of_its_files_are_damaged(tmp_path, encoder):
    folder_of(tmp_path / "base", "apple", 20, 1)
    folder_of(tmp_path / "cut", "quince", 24, 2)
    for path in sorted((tmp_path / "cut").iterdir())[:4]:
        path.write_bytes(path.read_bytes()[:60])
    comparison = pdmd.compare(tmp_path / "base", tmp_path / "cut", out=tmp_path / "out")
    assert comparison.failures == ["missing: 4 of 24 images of cut cannot be read: FAILED"]
    assert comparison.failed == ["missing"]


def test_a_set_fails_if_nearly_all_its_images_have_an_artefact(cli, tmp_path, encoder):
    folder_of(tmp_path / "base", "apple", 20, 1)
    folder_of(tmp_path / "dark", "quince", 20, 2)
    for path in (tmp_path / "dark").iterdir():
        cv2.imwrite(str(path), cv2.imread(str(path)) // 4)
    assert cli("compare", "base", "dark", "--json", "a.json", "--junit", "a.xml") == 1
    answer = json.loads((tmp_path / "a.json").read_text())
    assert answer["verdict"] == "failed"
    assert [line.partition(":")[0] for line in answer["failures"]] == ["blank", "dim"]
    assert ET.parse(tmp_path / "a.xml").find(".//failure") is not None


@pytest.mark.parametrize(("copied", "question"), [(20, "LoRA applied?"), (3, "mixed up?")])
def test_copies_of_the_base_under_other_names_are_counted(tmp_path, encoder, copied, question):
    """They would pass for a student that is as good as its base."""
    folder_of(tmp_path / "base", "apple", 20, 1)
    folder_of(tmp_path / "student", "quince", 20, 2)
    originals, files = (sorted((tmp_path / side).iterdir()) for side in ("base", "student"))
    for original, file in zip(originals[:copied], files, strict=False):
        shutil.copy(original, file)
    first = pdmd.compare(tmp_path / "base", tmp_path / "student", out=tmp_path / "out").summary[0]
    assert first.startswith(f"{copied} of 20 images of student are identical to images of base")
    assert first.endswith(question)


def test_counted_images_of_other_sizes_are_sets(tmp_path, encoder):
    """A data set and a model's samples both count from 0, which makes no pairs, even if one size happens to agree."""
    rng = np.random.default_rng(0)
    for number in range(20):
        word = "".join(rng.choice(list("ghklmnprstw"), 8))
        for side, size in ("real", 48 if number else 32), ("samples", 32):
            write_png(tmp_path / side / f"{number:05}.png", rng.integers(0, 255, (size, size, 3), np.uint8))
        for side, size in ("large", 48), ("small", 32):
            write_png(tmp_path / side / f"a {word}.png", rng.integers(0, 255, (size, size, 3), np.uint8))
    comparison = pdmd.compare(tmp_path / "real", tmp_path / "samples", out=tmp_path / "out")
    assert "as sets of 20 and 20" in comparison.title
    assert "differ in size" in comparison.notes[0]
    with pytest.raises(UserError, match="add --downscale to measure both at the smaller size, or add --as sets"):
        pdmd.compare(tmp_path / "large", tmp_path / "small", out=tmp_path / "out")


@pytest.mark.parametrize(("columns", "has_intervals"), [(64, False), (120, True)])
def test_a_set_has_one_line_that_fits_columns(cli, tmp_path, encoder, monkeypatch, capfd, columns, has_intervals):
    folder_of(tmp_path / "base", "photo", 60, 1)
    folder_of(tmp_path / "student", "drawn", 60, 2)
    monkeypatch.setenv("COLUMNS", str(columns))
    assert cli("compare", "base", "student", "--as", "sets") == 1
    _, row, next_row, *_ = capfd.readouterr().out.partition("─")[2].splitlines()
    assert len(row) <= columns
    assert (" to " in row) == has_intervals
    assert next_row.startswith("by chance")
