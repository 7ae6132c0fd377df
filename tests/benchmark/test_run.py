"""A run from end to end on a small suite; result.json there and back; the report."""

import csv
import shutil
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.render.formats import markdown_text as markdown
from pdmd.benchmark.results import schema
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.running import networks as scorers
from pdmd.benchmark.samples.sample_folder import SampleFolder, read_media
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import NO_PROMPTS, get_suite
from pdmd.errors import UserError
from pdmd.media import read_video
from tests.support.added_metrics import without_added
from tests.support.measured import measure

SUITE = get_suite("motion")


@pytest.fixture(scope="module")
def ran(tmp_path_factory, make_renderer) -> Path:
    out = tmp_path_factory.mktemp("bench")
    run_suite(Request(SUITE, [make_renderer("one"), make_renderer("two_*")], out, limit=6, quiet=True))
    return out


def test_every_file_is_there_and_the_numbers_agree(ran) -> None:
    made = schema.load(ran / "one" / "result.json")
    items = pd.read_csv(ran / "one" / "items.csv")
    assert len(items) == made.expected == 6
    for name in ("fidelity", "optical_flow_dis", "dynamic_degree_dis"):
        metric = made.metric(name)
        assert metric is not None
        assert metric.n == 6
        assert metric.missing == 0
        assert metric.value == pytest.approx(items[name].mean())
        assert metric.interval is not None
        assert metric.interval.low <= metric.value <= metric.interval.high
        assert not metric.comparable_with_paper
    assert {m.metric for m in made.missing} == {"optical_flow", "dynamic_degree", "steadiness", "frechet_sprites"}
    flow = [m for m in made.missing if m.metric != "frechet_sprites"]
    assert all(m.command.endswith(" --fetch") for m in flow)
    assert all(len(row.split()) == 4 for row in items["pair_scores"])  # 5 frames
    assert "upscaled x2" in made.metric("optical_flow_dis").estimator
    assert len(made.generation["prompts"]["sha256"]) == 64
    assert made.provenance["packages"]["torch"]


def test_the_report_carries_the_numbers_and_pictures(ran) -> None:
    made = schema.load(ran / "one" / "result.json")
    text = (ran / "one" / "report.md").read_text()
    assert f"| prompt accuracy | {made.metric('fidelity').value:.3f} |" in text
    assert "](clips.png)" in text
    assert text.count("\n1. ") == 6 == len(read_video(ran / "one/clips.png").frames[0]) / 132
    joint = (ran / "report.md").read_text()
    assert f"| prompt accuracy | {made.metric('fidelity').value:.4g} |" in joint
    assert "two\\_\\*" in joint


def test_markup_in_names_is_inert() -> None:
    text = markdown.escape("a <script>|x|</script> [l](http://e.org) **b** `c` $d$\n# e\\")
    for mark in ("<script", "|x", "[l", "**", "`c", "$d", "://"):
        assert mark not in text.replace("\\" + mark[0], "")
    assert "\n" not in text
    assert markdown.escape("a red circle moving left, slowly (2)") == "a red circle moving left, slowly (2)"
    assert markdown.code("a`b\x1b") == "`` a`b⟨U+001B⟩ ``"


def test_names_in_prompts_notify_nobody_and_link_nowhere() -> None:
    """What stands between the parts is invisible. A backslash would not help: GitHub looks at the rendered text."""
    text = markdown.escape("by @octocat, WWW.example.com, joe@example.com, http://e.org, number #12, GH-3 \x1b[31m")
    for live in ("@octocat", "WWW.", "@example", "://", "#12", "GH-3", "\x1b"):
        assert live not in text
    assert text.replace("<!-- -->", "").startswith("by @octocat, WWW.example.com, joe@example.com, http://e.org")


def test_a_broken_sample_is_missing_and_the_run_goes_on(ran, tmp_path) -> None:
    folder = tmp_path / "copy"
    shutil.copytree(ran / "one", folder)
    (folder / "media" / "m003-3.mp4").write_bytes(b"not a video")
    made = measure(read_media(folder, "motion"), Scorer(SUITE, {"dis": Dis()}), folder)
    assert all(m.n == 5 and m.missing == 1 for m in made.metrics)
    assert "m003-3.mp4 is damaged" in made.problems["m003-3"]["optical_flow_dis"]
    assert "m003-3" in (folder / "report.md").read_text()
    with (folder / "items.csv").open() as file:
        assert all(row["interval"].isdecimal() for row in csv.DictReader(file))  # else pandas reads decimals


def test_single_images_have_no_flow_and_are_never_dynamic(renderer, tmp_path) -> None:
    (path,) = run_suite(Request(replace(SUITE, frames=1), [renderer], tmp_path, limit=3, quiet=True))
    made = schema.load(path)
    assert made.metric("dynamic_degree_dis").value == 0
    assert "one frame: never dynamic (VBench's rule)" in (path.parent / "report.md").read_text()
    reasons = {m.metric: m.reason for m in made.missing}
    assert "one frame has no flow" in reasons["optical_flow_dis"]


@pytest.mark.integration
def test_raft_takes_the_place_of_dis(renderer, tmp_path, random_weights) -> None:
    weights = {"raft": random_weights("raft")}
    (path,) = run_suite(Request(replace(SUITE, frames=2), [renderer], tmp_path, weights=weights, limit=1, quiet=True))
    made = schema.load(path)
    measured = without_added(m.name for m in made.metrics)
    assert set(measured) == {"fidelity", "optical_flow", "dynamic_degree", "sharpness"}
    assert without_added(m.metric for m in made.missing) == ["steadiness", "frechet_sprites"]  # of two frames
    assert made.provenance["flow"]["training"] == "unrecognised"
    assert not made.metric("optical_flow").comparable_with_paper
    assert made.metric("dynamic_degree").details["quirks"] == ["two frames: always dynamic (VBench's rule)"]


@pytest.mark.parametrize(
    ("suite", "domain", "seeds", "expected"),
    [
        ("motion", "open", 1, {"raft", "dinov2", "musiq", "qwen_vl"}),
        ("motion", NO_PROMPTS, 1, {"raft", "dinov2", "musiq"}),
        ("motion", "sprites", 1, {"raft", "dinov2"}),
        ("diversity", NO_PROMPTS, 8, {"dinov3", "lpips_trunk", "dinov2", "musiq"}),
        ("diversity", NO_PROMPTS, 1, {"dinov2", "musiq"}),
    ],
)
def test_only_networks_that_a_metric_uses_are_fetched(suite, domain, seeds, expected, tmp_path, monkeypatch) -> None:
    fetched = set()
    monkeypatch.setattr(scorers, "has_room", lambda device: True)
    monkeypatch.setattr(scorers, "fetch_missing", lambda names, *_: fetched.update(names) or {})
    media = SampleFolder(tmp_path, suite, "m", domain, (), seeds=seeds)
    scorers.load_networks(
        Request(get_suite(suite), [], tmp_path / "out", media=[tmp_path / "clips"], fetch=True), [media]
    )
    assert fetched == expected


def test_a_result_of_another_suite_is_not_written_over(ran, make_renderer) -> None:
    before = (ran / "one" / "result.json").read_bytes()
    with pytest.raises(UserError, match="holds a result of suite 'motion'; give another --out"):
        run_suite(Request(get_suite("diversity"), [make_renderer("one")], ran, limit=1, quiet=True))
    assert (ran / "one" / "result.json").read_bytes() == before


def test_an_older_joint_report_does_not_stand_for_this_run_s(ran, tmp_path, capsys) -> None:
    one, two = (Path(shutil.copytree(ran / name, tmp_path / name)) for name in ("one", "two_*"))
    (two / "media" / "m000-0.mp4").unlink()
    (tmp_path / "out").mkdir()
    (tmp_path / "out" / "report.md").write_text("an older run's")
    run_suite(Request(SUITE, [], tmp_path / "out", media=[one, two], limit=2, quiet=True))
    assert "two" in (tmp_path / "out" / "report.md").read_text()
    record = two / "generation.json"
    record.write_text(record.read_text().replace('"fps": "8"', '"fps": "9"'))
    run_suite(Request(SUITE, [], tmp_path / "out", media=[one, two], limit=2, quiet=True))
    assert "no joint report: not comparable: frames a second differs" in capsys.readouterr().err
    assert not (tmp_path / "out" / "report.md").exists()


def test_bad_input_stops_before_anything_is_made(make_renderer, tmp_path) -> None:
    def says(**options: object) -> str:
        models = options.pop("models", None) or [make_renderer()]
        with pytest.raises(UserError) as caught:
            run_suite(Request(SUITE, models, tmp_path / "out", quiet=True, **options))
        return str(caught.value)

    assert "did you mean 'raft'" in says(weights={"raff": Path("x")})
    assert "no file" in says(weights={"raft": tmp_path / "none.pth"})
    assert "--limit 0: it must be at least 1" in says(limit=0)
    assert "two models" in says(models=[make_renderer(), make_renderer()])
    assert "cannot name a folder" in says(models=[make_renderer("a/b")])
    assert not (tmp_path / "out").exists()


def test_a_plain_run_says_how_to_measure_the_same_model_again(renderer, tmp_path, cli, monkeypatch) -> None:
    monkeypatch.setattr("pdmd.sample.load_source", lambda *_: renderer)
    assert cli("bench", "--limit", 1, "--quiet") == 0
    made = schema.load(tmp_path / "bench" / "motion" / "sprites" / "result.json")
    again = "pdmd bench --limit 1 --quiet --model sprites"
    assert made.provenance["command"] == again
    assert made.missing[0].command == f"{again} --fetch"


@pytest.mark.integration
def test_a_teacher_is_sampled_with_the_steps_and_the_guidance_asked_for(tmp_path, cli, capsys) -> None:
    words = ("bench", "--model", "sprites", "--limit", 1, "--batch-size", 1, "--quiet", "--out", tmp_path)
    assert cli(*words, "--steps", 2, "--guidance", 1.5) == 0
    made = schema.load(tmp_path / "sprites" / "result.json").generation["model"]
    assert (made["steps"], made["guidance"]) == (2, 1.5)
    assert cli(*words, "--steps", 0) == 2
    assert "--steps 0: it must be at least 1" in capsys.readouterr().err
    for option in ("--steps", "--guidance", "--negative-prompt"):
        assert cli("bench", "--media", tmp_path / "sprites" / "media", option, 2) == 2
        assert f"{option} has no effect, since the samples of --media" in capsys.readouterr().err


def test_a_world_s_images_get_statistics_and_keep_the_colour_that_its_reader_saw(renderer, tmp_path) -> None:
    (path,) = run_suite(Request(get_suite("diversity"), [renderer], tmp_path, limit=1, quiet=True, reports=False))
    items = pd.read_csv(path.with_name("items.csv"))
    assert items.colour.str.isalpha().all()
    assert (items.grey_spread > 0).all()
