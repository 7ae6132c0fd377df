"""The diversity suite: a run from end to end, the prompt as unit, missing samples."""

import json
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from scipy.stats import gmean

import pdmd
from pdmd import media
from pdmd.benchmark import stats
from pdmd.benchmark.features.sprites import SpritesEncoder
from pdmd.benchmark.metrics.common.arithmetic import pair_mean
from pdmd.benchmark.metrics.common.similarity import cosines
from pdmd.benchmark.metrics.world.factor_diversity import factor_entropies
from pdmd.benchmark.render.formats.charts import figure
from pdmd.benchmark.report import write_report
from pdmd.benchmark.results import schema
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.samples.sample_folder import read_media
from pdmd.benchmark.score import score
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import get_suite, load_prompts
from pdmd.domains.sprites import SpritesReader
from pdmd.errors import UserError
from pdmd.sprites import grammar
from pdmd.sprites.world import IMAGE_FACTORS
from tests.support.added_metrics import without_added
from tests.support.measured import measure

SUITE = get_suite("diversity")


class Pixels:
    """The simplest encoder: the pixels themselves, at length one."""

    def label(self, height: int, width: int) -> str:
        return f"pixels {width}x{height}"

    def provenance(self) -> dict[str, str]:
        return {"name": "pixels"}

    def embed(self, images: np.ndarray) -> np.ndarray:
        flat = images.reshape(len(images), -1).astype(np.float32)
        return flat / np.linalg.norm(flat, axis=1, keepdims=True)


@pytest.fixture(scope="module")
def ran(tmp_path_factory, make_renderer, random_weights) -> Path:
    out, weights = tmp_path_factory.mktemp("bench"), {"lpips_trunk": random_weights("alexnet")}
    run_suite(Request(SUITE, [make_renderer("one")], out, weights=weights, limit=4, quiet=True))
    return out / "one"


@pytest.fixture
def copy(ran, tmp_path) -> Path:
    return Path(shutil.copytree(ran, tmp_path / "copy"))


SCORER = Scorer(SUITE, {"dinov3": Pixels(), "sprites": SpritesEncoder()})


def scored(folder: Path, **changes: object) -> schema.Result:
    return measure(replace(read_media(folder, "diversity"), **changes), SCORER, folder, reports=False)


def rewrite_manifest(folder: Path, change) -> None:
    """Change the rows of a manifest, and leave out what other tools do not write."""
    path, own = folder / "manifest.jsonl", ("identity", "check", "sha256")
    rows = [json.loads(line) for line in path.read_text().splitlines()]
    rows = change([{key: value for key, value in row.items() if key not in own} for row in rows])
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))


def test_every_file_is_there_and_the_numbers_agree(ran) -> None:
    made = schema.load(ran / "result.json")
    items, prompts = pd.read_csv(ran / "items.csv"), pd.read_csv(ran / "prompts.csv")
    own = ["sprites_similarity", "sprites_distance"]
    assert without_added(prompts.columns) == ["id", "fidelity", "lpips", *own, "factor_diversity", "sharpness"]
    assert (len(items), len(prompts), made.expected) == (32, 4, 4)
    for metric in made.metrics:
        assert (metric.n, metric.missing) == (4, 0)
        assert metric.value == pytest.approx(prompts[metric.name].mean())
    assert made.metric("lpips").interval.high == pytest.approx(stats.t_interval(prompts["lpips"]).high)
    assert set(items["fidelity"]) == {1.0}
    first = items[items["id"] == "d00"]  # items.csv has all that factor diversity is made of
    stated = grammar.parse(load_prompts(SUITE, "sprites").prompts[0].text)
    entropies = factor_entropies(
        first[list(IMAGE_FACTORS)].to_dict("records"), stated, SpritesReader().choices(clips=False)
    )
    assert prompts["factor_diversity"][0] == pytest.approx(np.mean(list(entropies.values())))
    pd.testing.assert_frame_equal(pdmd.results(ran)[[*IMAGE_FACTORS]], items[[*IMAGE_FACTORS]].fillna(""))
    assert made.metric("lpips").estimator.endswith("at 64x64")
    assert len(made.provenance["lpips"]["sha256"]) == 64


def test_the_report_has_the_means_and_the_prompts_from_least_to_most_diverse(ran) -> None:
    means = {metric.name: metric.value for metric in schema.load(ran / "result.json").metrics}
    means["sharpness"] = gmean(pd.read_csv(ran / "items.csv").groupby("id")["sharpness"].mean())
    text = (ran / "report.md").read_text()
    assert all(f"| {figure(mean)} |" in text for mean in means.values())
    (caption,) = [line for line in text.splitlines() if "](seeds.png)" in line]
    assert "LPIPS" in caption
    picture, lpips = media.read_video(ran / "seeds.png").frames[0], pd.read_csv(ran / "prompts.csv")["lpips"]
    for row, i in enumerate(np.argsort(lpips)):
        shown = picture[132 * row : 132 * row + 128, :128][::2, ::2]
        image = media.read_video(ran / "media" / f"d{i:02}-{8 * i}.png").frames[0]
        np.testing.assert_array_equal(shown, image)


def test_the_picture_skips_a_prompt_whose_sample_was_deleted_after_scoring(copy) -> None:
    """--until-decided writes its reports only after the last round, and a lost sample must not cost all of them."""
    (copy / "media" / "d00-0.png").unlink()
    write_report(schema.load(copy / "result.json"), copy)
    listed = [line for line in (copy / "report.md").read_text().splitlines() if line.startswith("1. ")]
    assert len(listed) == 3 == len(media.read_video(copy / "seeds.png").frames[0]) / 132
    assert not any("d00" in line for line in listed)


@pytest.mark.integration
def test_clips_are_read_whole_and_compared_by_their_middle_frames(tmp_path, make_renderer) -> None:
    again = "pdmd bench --suite diversity --clips --limit 1"
    suite = get_suite("diversity", clips=True)
    (path,) = run_suite(Request(suite, [make_renderer("one")], tmp_path, limit=1, quiet=True, command=again))
    made, items = schema.load(path), pd.read_csv(path.with_name("items.csv"))
    assert made.generation["media"]["frames"] is None
    assert set(items["frames"]) == {5}
    assert set(made.metric("factor_diversity").details["by_factor"]) >= {"motion", "ground"}
    middles = [media.read_video(path.parent / file).frames[2] for file in items["file"][:8]]
    similar = pair_mean(cosines(Pixels().embed(np.stack(middles))))
    assert score(read_media(path.parent, "diversity"), SCORER).prompts[0].values["dinov3_similarity"] == similar
    (missing,) = (m for m in made.missing if m.metric == "dinov3_similarity")
    assert missing.command == f"{again} --fetch"


@pytest.mark.integration
def test_a_missing_sample_takes_its_prompt_and_no_other(copy) -> None:
    scored(copy)
    whole = pd.read_csv(copy / "prompts.csv").set_index("id")
    (copy / "media" / "d01-9.png").unlink()
    (copy / "media" / "d02-17.png").write_bytes(b"not an image")
    made = scored(copy)
    assert all((m.n, m.missing) == (2, 2) for m in made.metrics)
    assert "d01-9.png does not exist" in made.problems["d01"]["dinov3_similarity"]
    assert "sample d02-17: " in made.problems["d02"]["factor_diversity"]
    assert "is damaged" in made.problems["d02-17"]["image"]
    after = pd.read_csv(copy / "prompts.csv").set_index("id")
    assert after.loc[["d01", "d02"]].isna().all(axis=None)
    pd.testing.assert_frame_equal(after.loc[["d00", "d03"]], whole.loc[["d00", "d03"]])
    assert pd.read_csv(copy / "items.csv")["fidelity"].notna().sum() == 30


def test_odd_samples_are_named(copy) -> None:
    lost = "media/d00-3.png", "media/d01-10.png"

    def change(rows: Sequence[dict[str, object]]) -> list[dict[str, object]]:
        by_file = {row["file"]: row for row in rows if row["file"] not in lost}
        by_file["media/d03-24.png"]["file"] = "clip.mp4"
        return [*by_file.values()]

    rewrite_manifest(copy, change)
    media.write_png(copy / "media" / "d02-16.png", np.zeros((32, 64, 3), np.uint8))
    media.write_video(copy / "clip.mp4", np.zeros((3, 64, 64, 3), np.uint8), 8)
    with pytest.raises(UserError, match=r"copy: no prompt could be scored \(1 of 8 samples are missing\); check"):
        scored(copy)
    made = score(read_media(copy, "diversity"), SCORER)
    reasons = {key: problems["dinov3_similarity"] for key, problems in made.problems.items() if len(key) == 3}
    assert "1 of 8 samples are missing" in reasons["d00"]
    assert "different sizes: 64x32, 64x64" in reasons["d02"]
    assert "has 3 frames" in reasons["d03"]
    missing = without_added(m.metric for m in made.missing)
    assert set(missing) == {*without_added(SUITE.metrics), "sharpness"} - {"pictures_alike", "frechet_sprites"}
    rewrite_manifest(copy, lambda rows: [row for row in rows if row["id"] == "d02" and row["seed"] != 16])
    made = score(replace(read_media(copy, "diversity"), seeds=7), SCORER)  # prompts that are gone count
    assert all((m.n, m.missing) == (1, 3) for m in made.metrics)


def test_images_of_anything_else_are_scored_from_their_manifest(copy) -> None:
    (copy / "generation.json").unlink()
    rewrite_manifest(copy, lambda rows: [row | {"prompt": "a city at night"} for row in rows if row["seed"] % 8 < 3])
    made = scored(copy, seeds=3)
    assert without_added(m.name for m in made.metrics) == ["dinov3_similarity", "pictures_alike", "sharpness"]
    assert made.metrics[0].details["seeds_a_prompt"] == 3
    missing = without_added(m.metric for m in made.missing)
    assert set(missing) == {"fidelity", "lpips", "prompt_match", "imaging_quality", "content"}
