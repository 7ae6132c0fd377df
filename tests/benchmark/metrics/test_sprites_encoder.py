"""The built-in world's encoder and its three metrics: against plain formulas, on renders, in a run of two models."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import cv2
import numpy as np
import pandas as pd
import pytest
import scipy.linalg
import torch

from pdmd import compare
from pdmd.benchmark.features.sprites import SpritesEncoder
from pdmd.benchmark.metrics.sets.frechet_distance import frechet_distance
from pdmd.benchmark.metrics.world.frechet_sprites import jackknife
from pdmd.benchmark.results import embeddings, schema
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.scoring import world as sprites
from pdmd.benchmark.suites import get_suite, load_prompts
from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_set import Prompt
from pdmd.sprites import grammar, world
from pdmd.sprites.frame_encoder import DAMAGES, EMBEDDING


def noisy(video: np.ndarray) -> np.ndarray:
    """A video uint8 (F, H, W, 3) with noise of 24 levels (SD)."""
    rng = np.random.default_rng(int(video.sum()))
    return np.clip(video + 24 * rng.standard_normal(video.shape), 0, 255).round().astype(np.uint8)


def blurred(video: np.ndarray) -> np.ndarray:
    """A video blurred by 2 pixels (SD)."""
    return np.stack([cv2.GaussianBlur(frame, (0, 0), 2) for frame in video])


def scenes(suite: str, seed: int, one_seed: bool = False) -> Iterator[tuple[Prompt, int, world.Scene]]:
    """The scenes of a suite's prompts and seeds. With `one_seed`, all samples of a prompt (diversity) or of all prompts
    (motion) use the same random numbers."""
    definition = get_suite(suite)
    for prompt in load_prompts(definition, "sprites").prompts:
        for s in definition.seeds_of(prompt):
            shared = prompt.number if suite == "diversity" else 0
            rng = np.random.default_rng([seed, shared if one_seed else s])
            yield prompt, s, world.sample_scene(rng, grammar.parse(prompt.text))


@pytest.fixture(scope="module")
def encoder() -> SpritesEncoder:
    return SpritesEncoder()


@pytest.fixture(scope="module")
def images() -> np.ndarray:
    return np.concatenate([world.render(world.sample_scene(np.random.default_rng([7, i])), 1) for i in range(6)])


def test_embeddings_have_length_one_and_bad_images_are_refused(encoder, images) -> None:
    e = encoder.embed(images)
    assert e.shape == (6, EMBEDDING)
    assert np.linalg.norm(e, axis=1) == pytest.approx(np.ones(6), abs=1e-5)
    assert encoder.embed(images[2:3])[0] == pytest.approx(e[2], abs=1e-5)
    with pytest.raises(ValueError, match="takes 64x64 images, these are 32x64"):
        encoder.embed(images[:, :, :32])
    with pytest.raises(ValueError, match="expected uint8 images"):
        encoder.distances(images / 255)


def test_the_distance_is_the_weighted_difference_of_unit_features(encoder, images) -> None:
    distances = encoder.distances(images)
    assert distances == pytest.approx(distances.T)
    assert not np.diag(distances).any()
    x = torch.from_numpy(images[[0, 4]]).permute(0, 3, 1, 2).float() / 127.5 - 1
    maps = encoder.net.maps(x)
    start, plain = 0, 0.0
    for y in [*maps, encoder.net(x)[:, :, None, None]]:
        for h in range(y.shape[2]):
            for w in range(y.shape[3]):
                a, b = (v / v.norm() for v in y[:, :, h, w])
                weights = encoder.net.weights[start : start + y.shape[1]]
                plain += float((weights * (a - b) ** 2).sum()) / (y.shape[2] * y.shape[3])
        start += y.shape[1]
    assert start == len(encoder.net.weights)
    assert distances[0, 4] == pytest.approx(plain, rel=1e-4)


def test_frechet_is_the_textbook_formula() -> None:
    rng = np.random.default_rng(0)
    x, y = rng.normal(size=(50, 6)) * np.arange(1, 7), rng.normal(size=(40, 6)) @ rng.normal(size=(6, 6)) + 1
    a, b = np.cov(x.T), np.cov(y.T)
    root = scipy.linalg.sqrtm(a @ b).real
    plain = ((x.mean(0) - y.mean(0)) ** 2).sum() + np.trace(a + b - 2 * root)
    assert frechet_distance(x, y) == pytest.approx(plain)
    assert frechet_distance(x, x[::-1]) == pytest.approx(0, abs=1e-9)
    assert frechet_distance(x, x + 2) == pytest.approx(4 * 6)
    few = rng.normal(size=(4, 6))  # fewer than dimensions: a singular covariance is no error
    assert frechet_distance(few, few) == pytest.approx(0, abs=1e-9)


def test_the_jackknife_takes_off_the_bias_and_knows_the_spread() -> None:
    x = np.random.default_rng(1).normal(size=60)
    groups = [np.array([i]) for i in range(60)]
    variance, _ = jackknife(groups, lambda index: float(x[index].var()))
    assert variance == pytest.approx(x.var(ddof=1))  # Quenouille's own example
    mean, interval = jackknife(groups, lambda index: float(x[index].mean()))
    half = 2.000995 * x.std(ddof=1) / np.sqrt(60)  # Student's, 59 degrees of freedom
    assert mean == pytest.approx(x.mean())
    assert (interval.low, interval.high) == pytest.approx((mean - half, mean + half), rel=1e-5)
    corrected, plain = [], []
    for seed in range(20):  # two draws of one Gaussian: no distance
        a, b = np.random.default_rng([2, seed]).normal(size=(2, 100, 8))
        groups = [np.arange(k, 100, 20) for k in range(20)]
        corrected.append(jackknife(groups, lambda index, a=a, b=b: frechet_distance(a[index], b[index]))[0])
        plain.append(frechet_distance(a, b))
    assert np.mean(plain) > 0.4
    assert abs(np.mean(corrected)) < 0.06


def test_a_clip_says_where_it_goes_and_an_image_does_not(encoder, images) -> None:
    d, z = EMBEDDING + DAMAGES, EMBEDDING
    still = encoder.clip(images[:1])
    assert still.shape == (3 * d,)
    assert not still[d:].any()
    assert still[:z] / np.linalg.norm(still[:z]) == pytest.approx(encoder.embed(images[:1])[0], abs=1e-5)
    assert abs(still[z:d]).max() < 0.2  # a render is clean
    assert encoder.clip(noisy(images[:1]))[z] == pytest.approx(24 / 51, abs=0.2)
    video = world.render(world.sample_scene(np.random.default_rng(3), {"motion": "left", "speed": "quickly"}))
    there, back = encoder.clip(video), encoder.clip(video[::-1])
    assert back[:d] == pytest.approx(there[:d], abs=1e-5)
    assert back[d : 2 * d] == pytest.approx(-there[d : 2 * d], abs=1e-5)
    assert back[2 * d :] == pytest.approx(there[2 * d :], abs=1e-5)
    assert np.linalg.norm(there[d : 2 * d]) > 0.1


@pytest.mark.integration
def test_damage_collapse_and_frozen_clips_are_seen_and_another_draw_is_not(encoder) -> None:
    def embedded(
        suite: str, seed: int, change=lambda v: v, one_seed: bool = False, n: int = 60
    ) -> embeddings.Embeddings:
        by_prompt: embeddings.Embeddings = {}
        for (prompt, s, scene), _ in zip(scenes(suite, seed, one_seed), range(n), strict=False):
            scene = replace(scene, track=scene.track[:: 2 if suite == "motion" else len(scene.track)])
            video = world.render(scene, len(scene.track))
            by_prompt.setdefault(prompt.id, {})[s] = encoder.clip(change(video))
        return by_prompt

    def distance(model: embeddings.Embeddings, base: embeddings.Embeddings) -> schema.Metric:
        metric = sprites.distance_metric(model, base, len(base), "base", "")
        assert isinstance(metric, schema.Metric)
        return metric

    base = embedded("diversity", 1, n=96)
    draw = distance(embedded("diversity", 2, n=96), base)
    assert draw.interval.low < 0 < draw.interval.high
    assert draw.details["with_its_bias"] > 0.02
    for bad in (
        embedded("diversity", 2, noisy, n=96),
        embedded("diversity", 2, blurred, n=96),
        embedded("diversity", 2, one_seed=True, n=96),
    ):
        assert distance(bad, base).interval.low > draw.value
    base = embedded("motion", 1)
    frozen = distance(embedded("motion", 2, lambda v: v[:1].repeat(5, 0)), base)
    assert frozen.interval.low > distance(embedded("motion", 2), base).value


@pytest.mark.integration
def test_a_run_sets_the_others_against_the_first_teacher(make_renderer, tmp_path) -> None:
    class Late(make_renderer):
        """Other seeds than those asked for: another draw of the same model."""

        def generate(self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None) -> np.ndarray:
            return super().generate(prompts, [s + 9 for s in seeds], frames)

    suite, base = get_suite("diversity"), make_renderer("base")
    base.identity = {"kind": "teacher"}
    paths = run_suite(Request(suite, [Late("student"), base], tmp_path, limit=4, quiet=True))
    results = {path.parent.name: schema.load(path) for path in paths}
    assert list(results) == ["student", "base"]
    metric = results["student"].metric("frechet_sprites")
    assert (metric.n, metric.missing, metric.details["base"], metric.details["samples"]) == (4, 0, "base", 32)
    assert metric.interval.low < metric.value < metric.interval.high
    assert results["base"].metric("frechet_sprites") is None
    assert "frechet_sprites" not in {m.metric for m in results["base"].missing}
    ours, theirs = (embeddings.load(tmp_path / name / embeddings.WORLD) for name in ("student", "base"))
    assert (
        sprites.distance_metric(ours, theirs, 4, "base", metric.estimator) == metric
    )  # the files have all it is made of
    assert "frechet_sprites" not in pd.read_csv(tmp_path / "student" / "prompts.csv").columns
    assert "Fréchet distance" in (tmp_path / "student" / "report.md").read_text(encoding="utf-8")
    changes = [change.metric for change in compare(paths[0], paths[0]).changes]
    assert "sprites_distance" in changes
    assert "frechet_sprites" not in changes  # not a mean over prompts
    gates = tmp_path / "gates.toml"
    gates.write_text("[gate.frechet_sprites]\nmargin = 0.1\n")
    with pytest.raises(UserError, match="not a mean over prompts"):
        compare(paths[0], paths[0], gates)
