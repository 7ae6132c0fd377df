"""The metrics that compare embeddings of two results: exact values, and the built-in world, whose encoder stands in for
DINOv3 and DINOv2."""

import shutil
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import pdmd
from pdmd import compare
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.features import weights
from pdmd.benchmark.features.sprites import SpritesEncoder
from pdmd.benchmark.generate import generate
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.judging.checks import FAILED, NOT_MEASURED, PASSED, UNDECIDED
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.metrics.common.arithmetic import pair_mean
from pdmd.benchmark.metrics.common.similarity import cosines
from pdmd.benchmark.metrics.diversity.prompts_alike import prompts_alike
from pdmd.benchmark.metrics.quality.content import prompt_discrimination
from pdmd.benchmark.metrics.quality.dinov3_likeness import likeness
from pdmd.benchmark.metrics.table import CONTENT
from pdmd.benchmark.render.record.rows import rows_of
from pdmd.benchmark.results import embeddings
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.running import networks as scorers
from pdmd.benchmark.samples.sample_folder import read_media
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import get_suite, load_prompts
from pdmd.errors import UserError
from pdmd.io.csv_file import csv_text
from pdmd.media import write_png
from tests.support.embeddings import record_as_embedded
from tests.support.measured import measure

SUITE = get_suite("diversity")
PROMPTS = load_prompts(SUITE, "sprites", limit=10)
TEXTS = [prompt.text for prompt in PROMPTS.prompts]


def test_of_many_prompts_each_is_told_apart_from_some(monkeypatch) -> None:
    rng = np.random.default_rng(0)
    base = [{0: vector / np.linalg.norm(vector)} for vector in rng.normal(size=(200, 8))]
    ours = [{0: vector / np.linalg.norm(vector)} for vector in (x[0] + rng.normal(0, 0.4, 8) for x in base)]
    alike = np.stack([x[0] for x in ours]) @ np.stack([x[0] for x in base]).T
    own = alike.diagonal()[:, None]
    assert prompt_discrimination(ours, base) == pytest.approx((alike < own).sum(axis=1) / 199)
    monkeypatch.setattr("pdmd.benchmark.metrics.quality.content.MAX_OTHER_PROMPTS", 50)
    some = np.linspace(0, 199, 50).round().astype(int)
    expected = [np.mean([alike[i, j] < own[i] for j in some if j != i]) for i in range(200)]
    assert prompt_discrimination(ours, base) == pytest.approx(expected)


def test_pairs_of_the_same_seed_do_not_count() -> None:
    x, y = np.eye(2, dtype=np.float32)
    assert likeness({0: x, 1: y}, {0: x, 1: y}) == 0
    assert likeness({0: x, 1: x}, {0: x, 1: y}) == 0.5
    assert likeness({0: x, 1: x}, {2: x, 3: y}) == 0.5
    with pytest.raises(ValueError, match="no sample"):
        likeness({0: x}, {0: x})


@pytest.fixture(scope="module")
def results(tmp_path_factory, make_renderer) -> dict[str, Path]:
    """The results of a base and of four students."""

    class Base(make_renderer):
        domain = "open"  # nobody reads what the images show, which takes long

    class Redraw(Base):
        """Another draw of the same model."""

        def generate(self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None) -> np.ndarray:
            return super().generate(prompts, [seed + 1000 for seed in seeds], frames)

    class Collapsed(Base):
        """Shows the base's first image of a prompt for all its seeds."""

        def generate(self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None) -> np.ndarray:
            return super().generate(prompts, [seed // 8 * 8 for seed in seeds], frames)

    class Astray(Base):
        """Shows the next prompt instead."""

        def generate(self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None) -> np.ndarray:
            others = [TEXTS[(TEXTS.index(text) + 1) % len(TEXTS)] for text in prompts]
            return super().generate(others, seeds, frames)

    out = tmp_path_factory.mktemp("likeness")
    scorer = Scorer(SUITE, {"dinov3": SpritesEncoder()})
    models = Base("base"), Redraw("redraw"), Collapsed("collapsed"), Astray("astray")
    for model in models:
        generate(Generation(SUITE, PROMPTS, model), out / model.name)
        measure(read_media(out / model.name, "diversity"), scorer, out / model.name, reports=False)
        shutil.copy(out / model.name / embeddings.DINOV3, out / model.name / embeddings.DINOV2)
        record_as_embedded(out / model.name)
    return {model.name: out / model.name for model in models}


def outcomes(comparison: Comparison) -> dict[str, str]:
    return {outcome.metric: outcome.status for outcome in comparison.outcomes}


@pytest.mark.integration
def test_it_sees_a_student_that_ignores_its_prompt_and_neither_another_draw_nor_collapse(results) -> None:
    comparisons = {name: compare(results["base"], results[name]) for name in ("redraw", "collapsed", "astray")}
    changes = {name: {c.metric: c for c in comparison.changes} for name, comparison in comparisons.items()}
    likeness = {name: by_metric["dinov3_likeness"] for name, by_metric in changes.items()}
    assert likeness["redraw"].interval.low < 0 < likeness["redraw"].interval.high
    assert outcomes(comparisons["redraw"])["dinov3_likeness"] == UNDECIDED
    assert outcomes(comparisons["collapsed"])["dinov3_likeness"] == PASSED
    assert outcomes(comparisons["collapsed"])["dinov3_similarity"] == FAILED  # diversity has its own gate
    assert outcomes(comparisons["astray"])["dinov3_likeness"] == FAILED
    assert outcomes(comparisons["astray"])["dinov3_similarity"] == UNDECIDED  # and does not see this
    assert "less like the base" in str(comparisons["astray"])
    assert likeness["astray"].unit == "mean cosine with the base's images"


def test_content_tells_wrong_prompts_from_collapse(results, tmp_path) -> None:
    seen = embeddings.load(results["base"] / embeddings.DINOV2)
    accept(tmp_path / "one", results["base"], "all prompts get the pictures of the first")
    first = {prompt: dict(zip(by_seed, seen["d00"].values(), strict=True)) for prompt, by_seed in seen.items()}
    embeddings.save(first, tmp_path / "one" / embeddings.DINOV2)
    items = read_saved(tmp_path / "one").items
    rows = [[*items[0]], *([*(row | {"sha256": "0" * 64}).values()] for row in items)]  # other pictures
    (tmp_path / "one" / "items.csv").write_text(csv_text(rows))
    students = results | {"one": tmp_path / "one"}
    failed = {}
    for name, student in students.items():
        failed[name] = {*compare(results["base"], student, allow_swapped=True).failed} & {*CONTENT}
    assert failed == {
        "base": set(),
        "redraw": set(),
        "collapsed": {"seeds_alike"},
        "astray": {"content"},
        "one": {"prompts_alike"},
    }


class Colours:
    """An encoder that sees the mean colour, and counts the pictures."""

    seen = 0

    def provenance(self) -> dict[str, str]:
        return {"name": "colours"}

    def embed(self, images: np.ndarray) -> np.ndarray:
        self.seen += len(images)
        colours = images.mean(axis=(1, 2)) - 128
        return (colours / np.linalg.norm(colours, axis=1, keepdims=True)).astype(np.float32)


def use_as_dinov2(encoder: Colours, monkeypatch) -> None:
    monkeypatch.setattr(weights, "USUAL", {"dinov2"})
    monkeypatch.setattr(scorers, "fetch_missing", lambda *_: {})
    monkeypatch.setattr(scorers, "load", lambda name, *_: encoder if name == "dinov2" else None)


def test_the_network_sees_each_picture_once(tmp_path, monkeypatch) -> None:
    rng, encoder = np.random.default_rng(0), Colours()
    use_as_dinov2(encoder, monkeypatch)
    colours = rng.integers(0, 256, (20, 3))
    for folder, shown in (("base", colours), ("student", np.roll(colours, 1, axis=0))):
        (tmp_path / folder).mkdir()
        for name, colour in zip("abcdefghijklmnopqrst", shown, strict=True):
            picture = np.clip(colour + rng.normal(0, 20, (32, 32, 3)), 0, 255).astype(np.uint8)
            Image.fromarray(picture).save(tmp_path / folder / f"{name}.png")
    for _ in range(2):
        comparison = pdmd.compare(tmp_path / "base", tmp_path / "student", out=tmp_path / "out", quiet=True)
        assert "content" in comparison.failed
        assert encoder.seen == 40
        assert comparison.coverage.value == 1  # the student has every picture of the base, under other names


@pytest.mark.integration
def test_coverage_falls_if_the_seeds_of_a_prompt_collapse(tmp_path, monkeypatch) -> None:
    rng = np.random.default_rng(0)
    use_as_dinov2(Colours(), monkeypatch)
    centres = rng.integers(40, 216, (12, 3))
    shade = np.linspace(-10, 10, 32)[:, None, None]  # one flat colour would count as blank
    for folder, seeds_differ in ("base", True), ("sound", True), ("collapsed", False):
        for name, centre in zip("abcdefghijkl", centres, strict=True):
            offsets = rng.normal(0, 8, (8 if seeds_differ else 1, 3))
            for seed in range(8):
                picture = np.clip(centre + offsets[seed % len(offsets)] + shade + rng.normal(0, 5, (32, 32, 3)), 0, 255)
                write_png(tmp_path / folder / f"{name}_seed{seed}.png", picture.astype(np.uint8))
    sound, collapsed = (
        pdmd.compare(tmp_path / "base", tmp_path / name, out=tmp_path / "out", quiet=True).coverage
        for name in ("sound", "collapsed")
    )
    assert sound.interval.low < sound.expected < sound.interval.high
    assert collapsed.interval.high < 0.9 < collapsed.expected
    assert str(sound).endswith("the base with other seeds would reach about 97 %")


def test_the_share_of_each_prompt_has_the_mean_and_the_spread_of_all_pairs() -> None:
    x = np.random.default_rng(0).normal(size=(9, 4))
    x /= np.linalg.norm(x, axis=1, keepdims=True)
    shares = prompts_alike([{0: row} for row in x])
    assert shares.mean() == pytest.approx(pair_mean(cosines(x)))
    without_first = pair_mean(cosines(x[1:]))
    assert shares[0] == pytest.approx(9 * shares.mean() - 8 * without_first)


def test_the_base_s_own_value_is_its_similarity(results) -> None:
    changes = {change.metric: change for change in compare(results["base"], results["base"]).changes}
    own, likeness = changes["dinov3_similarity"], changes["dinov3_likeness"]
    assert likeness.base == own.base
    assert likeness.student == pytest.approx(own.student, abs=1e-6)


def test_a_report_has_its_row(results) -> None:
    rows = rows_of(compare(results["base"], results["astray"]))
    (row,) = [row for row in rows if row.title == "DINOv3 similarity to the base"]
    assert row.change < 0


def test_a_baseline_keeps_its_embeddings(results, tmp_path) -> None:
    accept(tmp_path / "baseline", results["base"], "the first")
    assert outcomes(compare(tmp_path / "baseline", results["astray"]))["dinov3_likeness"] == FAILED
    for name in embeddings.DINOV3, embeddings.DINOV2:
        (tmp_path / "baseline" / name).unlink()  # as of an older pdmd
    old = outcomes(compare(tmp_path / "baseline", results["astray"]))
    assert old["dinov3_likeness"] == old["content"] == NOT_MEASURED
    swapped = compare(results["base"], tmp_path / "baseline", allow_swapped=True)
    (reason,) = [o.reason for o in swapped.outcomes if "likeness" in o.metric]
    assert "dinov3.npz is missing" in reason


def test_embeddings_of_another_run_are_refused(results, tmp_path) -> None:
    accept(tmp_path / "mixed", results["base"], "the first")
    (tmp_path / "mixed" / embeddings.DINOV3).write_bytes((results["astray"] / embeddings.DINOV3).read_bytes())
    with pytest.raises(UserError, match=r"dinov3.npz and the values of prompt d00 beside it are from different runs"):
        compare(results["base"], tmp_path / "mixed")
