"""The options of `pdmd compare`, judged by the verdict, the figures and the files.

`slow` has a quarter of the motion of `base`, so it fails the default gates. `copy` has the clips of `base`.
"""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest

from pdmd.benchmark.features import dino
from pdmd.io.checksums import sha256
from pdmd.media import write_png, write_video
from tests.support.embeddings import Thumbnails
from tests.support.fingerprints import picture
from tests.support.moving_squares import NAMES, clips, moving
from tests.support.simulation.card import card

from .conftest import CARD_BYTES, metrics_of, pixels_of, read_json

pytestmark = pytest.mark.usefixtures("in_clips")

FLOW = "optical_flow_dis"
#: Leaves out the networks that --fetch would download besides MUSIQ.
ONLY_MUSIQ = "--flow=dis-2", "--without=content"


@pytest.fixture
def compare(cli) -> Callable[..., dict[str, Any]]:
    """A function that runs a comparison, checks its exit code against its verdict, and returns its JSON."""

    def run(*words: str) -> dict[str, Any]:
        code = cli("compare", *words, "--json=answer.json")
        assert code in (0, 1)
        answer = read_json("answer.json")
        assert code == (answer["verdict"] != "passed")
        return answer

    return run


@pytest.fixture
def refusal(cli, capfd) -> Callable[..., str]:
    """A function that returns the error of a comparison that must be refused."""

    def run(*words: str) -> str:
        assert cli("compare", *words) == 2
        return capfd.readouterr().err.splitlines()[-1]

    return run


def change_of(answer: dict[str, Any], metric: str) -> dict[str, Any]:
    (change,) = [change for change in answer["changes"] if change["metric"] == metric]
    return change


def write_images(folder: str, count: int, first_seed: int = 0) -> None:
    for number in range(count):
        write_png(Path(folder, f"cat_{number}.png"), picture(first_seed + number, 32, 48))


# What is compared


def test_baseline(compare) -> None:
    answer = compare("slow", "base")
    assert (answer["old"]["model"], answer["new"]["model"]) == ("slow", "base")
    assert change_of(answer, FLOW)["kept"]["share"] == pytest.approx(4, rel=0.2)


def test_new(compare) -> None:
    assert change_of(compare("base", "copy"), FLOW)["change"] == 0
    answer = compare("base", "slow")
    assert answer["verdict"] == "failed"
    assert change_of(answer, FLOW)["kept"]["share"] == pytest.approx(1 / 4, rel=0.2)


def test_suite(compare) -> None:
    assert compare("base", "slow", "--suite=camera")["suite"] == "camera"
    assert read_json("bench/camera/slow/result.json")["suite"] == "camera"


@pytest.fixture
def two_sets(monkeypatch) -> tuple[str, ...]:
    """The words that compare two folders of images of the same kind as sets."""
    monkeypatch.setattr(dino, "Dinov2", lambda *_: Thumbnails())
    Path("dinov2.safetensors").touch()
    write_images("a", 40)
    write_images("b", 40, first_seed=100)
    return "a", "b", "--as=sets", "--weights=dinov2=dinov2.safetensors"


def test_as(two_sets, compare) -> None:
    answer = compare(*two_sets, "--out=out")
    assert (answer["paired"], answer["reference"]["name"], answer["sets"]["b"]["n"]) == (False, "a", 40)
    assert list(Path("out").glob("*.html"))


def test_as_pairs_does_not_fall_back_to_sets(refusal) -> None:
    for folder, word in ("a", "cat"), ("b", "dog"):
        for number in range(40):
            write_png(Path(folder, f"{word}{'s' * number}.png"), picture(number, 16, 16))
    assert "DINOv2" in refusal("a", "b")
    assert "DINOv2" not in refusal("a", "b", "--as=pairs")


def test_names(compare) -> None:
    for folder, speed in ("a", 4), ("b", 1):
        clips(Path(folder), speed, ["1_1", "1_2", "1_3", "2_1", "2_2", "2_3"])
    for pattern, prompts in ("{prompt}_{seed}", 2), ("{seed}_{prompt}", 3):
        assert change_of(compare("a", "b", f"--names={pattern}"), FLOW)["n"] == prompts


def test_clips(compare, refusal) -> None:
    words = "base", "slow", "--suite=diversity", "--names={prompt} {seed}"
    refusal(*words)
    assert change_of(compare(*words, "--clips"), "pictures_alike")["n"] == 1


def test_images(compare) -> None:
    for folder in "base", "copy":
        for name in NAMES[:2]:
            write_png(Path(f"both-{folder}/{name}.png"), pixels_of(f"{folder}/{name}.mp4")[0])
            write_video(Path(f"both-{folder}/{name}.mp4"), pixels_of(f"{folder}/{name}.mp4"), 8)
    for options, ending in ([], ".mp4"), (["--images"], ".png"):
        result = compare("both-base", "both-copy", "--suite=diversity", "--names={prompt} {seed}", *options)["new"]
        assert f"{NAMES[0]}{ending}" in Path(result["path"]).with_name("items.csv").read_text(encoding="utf-8")


def test_downscale(compare, refusal) -> None:
    clips(Path("small"), 4, NAMES[:2])
    for name in NAMES[:2]:
        write_video(Path(f"large/{name}.mp4"), pixels_of(f"base/{name}.mp4").repeat(2, axis=1).repeat(2, axis=2), 8)
    assert "--downscale" in refusal("small", "large")
    result = read_json(compare("small", "large", "--downscale")["new"]["path"])
    assert [metric["details"]["size"] for metric in result["metrics"] if metric["name"] == FLOW] == [["96x64"]]


def test_prompts(compare) -> None:
    texts = {"one": "a red circle", "two": "a blue square"}
    Path("mine.jsonl").write_text("\n".join(json.dumps({"id": id, "text": text}) for id, text in texts.items()))
    for folder, speed in ("a", 4), ("b", 1):
        clips(Path(folder), speed, list(texts))
    prompts = change_of(compare("a", "b", "--prompts=mine.jsonl"), FLOW)["prompts"]
    assert {prompt["id"]: prompt["prompt"] for prompt in prompts} == texts


@pytest.fixture
def other_seeds(cli) -> tuple[str, str]:
    """Two results with the same prompts, whose samples are from other seeds."""
    Path("my.py").write_text(
        "from tests.support.moving_squares import moving\nmake = lambda prompt, seed: moving(4, seed)"
    )
    Path("mine.txt").write_text("a cat\na dog")
    for seed in 1, 2:
        assert cli("sample", "my.py:make", "--prompts=mine.txt", f"--seed={seed}", f"--out=seed-{seed}") == 0
    return "seed-1", "seed-2"


def test_other_noise(other_seeds, compare, refusal, cli) -> None:
    assert "--other-noise" in refusal(*other_seeds)
    assert change_of(compare(*other_seeds, "--other-noise"), FLOW)["n"] == 2
    results = [f"bench/motion/{name}" for name in other_seeds]
    assert "seeds" in refusal(*results)
    assert cli("compare", *results, "--other-noise", "--accept", "--reason=new", "--report-only", "--json=a.json") == 0
    assert change_of(read_json("a.json"), FLOW)["n"] == 2


# The check from the same seed


@pytest.fixture
def brighter() -> tuple[str, str]:
    """Two files of one picture. The second is brighter."""
    image = moving(0, 30)[0] // 2 + 40
    write_png(Path("dark.png"), image)
    write_png(Path("bright.png"), image + 40)
    return "dark.png", "bright.png"


def test_same_seed(compare) -> None:
    """One changed clip fails this check, but no gate."""
    write_video(Path(f"copy/{NAMES[3]}.mp4"), moving(4, 50), 8)
    assert compare("base", "copy")["verdict"] != "failed"
    answer = compare("base", "copy", "--same-seed")
    assert [pair["verdict"] for pair in answer["pairs"]] == ["failed"] + 7 * ["passed"]
    assert NAMES[3] in answer["pairs"][0]["name"]
    assert "psnr" in answer["means"]


def test_tolerance(brighter, compare) -> None:
    excess = compare(*brighter)["pairs"][0]["excess"]
    assert excess > 1
    assert compare(*brighter, f"--tolerance={0.9 * excess}")["verdict"] == "failed"
    assert compare(*brighter, f"--tolerance={1.1 * excess}")["verdict"] == "passed"


def test_allow(brighter, compare) -> None:
    assert compare(*brighter, "--allow=blur")["verdict"] == "failed"
    assert compare(*brighter, "--allow=brightness", "--allow=blur")["verdict"] == "passed"


# How the samples are measured


def test_device(compare, quality_networks) -> None:
    with card(CARD_BYTES):
        compare("base", "slow", "--device=cuda", "--weights=musiq=mine.npz")
    assert set(quality_networks) == {("mine.npz", "cuda")}


def test_weights(compare, quality_networks) -> None:
    assert change_of(compare("base", "slow", "--weights=musiq=mine.npz"), "imaging_quality")["new"] == 0.5
    assert set(quality_networks) == {("mine.npz", "cpu")}


def test_fetch(compare, quality_networks) -> None:
    assert change_of(compare("base", "slow", "--fetch", *ONLY_MUSIQ), "imaging_quality")["new"] == 0.5
    assert set(quality_networks) == {("fetched.npz", "cpu")}


def test_without(compare, quality_networks) -> None:
    compare("base", "slow", "--fetch", *ONLY_MUSIQ, "--without=imaging_quality")
    assert not quality_networks
    assert "imaging_quality" not in metrics_of("bench/motion/slow")


def test_flow(compare, cli) -> None:
    """Stored results are measured again, and keep the record of their gates."""
    assert cli("bench", "--media=base", "--media=slow", "--gates=loose.toml", "--out=results") == 0
    before = read_json("results/slow/result.json")
    usual_flow = metrics_of("results/slow")[FLOW]
    answer = compare("results/base", "results/slow", "--flow=dis-3")
    assert change_of(answer, FLOW)["new"] != usual_flow
    for side in "old", "new":
        provenance = read_json(answer[side]["path"])["provenance"]
        assert provenance["flow"]["name"] == "dis-3"
        assert provenance["gates"] == before["provenance"]["gates"]


def test_metric(results, compare, refusal) -> None:
    assert change_of(compare("base", "slow", "--metric=metrics.py:columns"), "columns")["new"] == 96
    assert "columns" in refusal(*results, "--metric=metrics.py:columns", "--accept", "--reason=none")


# How they are judged


def test_gates(compare) -> None:
    answer = compare("base", "slow", "--gates=loose.toml")
    assert answer["verdict"] == "passed"
    judged = [outcome for outcome in answer["outcomes"] if outcome["status"] != "not measured"]
    assert [(outcome["metric"], outcome["margin"]) for outcome in judged] == [(FLOW, 0.9)]


@pytest.fixture
def one_pair() -> tuple[str, str]:
    """Two folders with a single prompt, which decides nothing."""
    for folder, speed in ("a", 4), ("b", 3):
        clips(Path(folder), speed, ["cat"])
    return "a", "b"


@pytest.mark.parametrize("sides", ["one_pair", "two_sets"])
def test_fail_if_undecided(sides: str, cli, request) -> None:
    """The files for CI agree with the exit code, in each kind of comparison that can be undecided."""
    words = *request.getfixturevalue(sides), "--json=answer.json", "--junit=answer.xml", "--markdown=answer.md"
    for options, code in ([], 1), (["--fail-if-undecided"], 1), (["--allow-undecided"], 0):
        assert cli("compare", *words, *options) == code
        assert read_json("answer.json")["verdict"] == "undecided"
        assert len(ElementTree.parse("answer.xml").findall(".//failure")) == code
        assert Path("answer.md").read_text(encoding="utf-8").count("has not passed") == code


def test_allow_undecided_lets_no_failed_student_pass(cli) -> None:
    assert cli("compare", "base", "slow", "--allow-undecided") == 1


def test_report_only(cli) -> None:
    assert cli("compare", "base", "slow", "--report-only", "--json=answer.json") == 0
    assert read_json("answer.json")["verdict"] == "failed"


def test_allow_swapped(compare, refusal, cli) -> None:
    assert cli("compare", "baseline", "base", "--accept", "--reason=the first") == 0
    assert "--allow-swapped" in refusal("slow", "baseline")
    assert change_of(compare("slow", "baseline", "--allow-swapped"), FLOW)["kept"]["share"] > 1


@pytest.mark.parametrize(
    ("options", "outcome"), [(["--report-only"], "gates failed"), (["--gates=loose.toml"], "gates passed")]
)
def test_accept(options: list[str], outcome: str, results, cli) -> None:
    """If the gates pass, the old baseline stays as the first one, so that small losses add up."""
    base, slow = results
    assert cli("compare", "baseline", base, "--accept", "--reason=first") == 0
    assert metrics_of("baseline") == metrics_of(base)
    assert cli("compare", "baseline", slow, "--accept", "--reason=second", "--markdown=answer.md", *options) == 0
    assert metrics_of("baseline") == metrics_of(slow)
    assert read_json("baseline/result.json")["provenance"]["accepted"][1]["comparison"].startswith(outcome)
    assert Path("baseline/first/result.json").exists() == (outcome == "gates passed")
    assert "optical flow" in Path("answer.md").read_text(encoding="utf-8")


def test_reason(results, cli, refusal) -> None:
    for result, reason in zip(results, ["the first", "calmer"], strict=True):
        assert cli("compare", "baseline", result, "--accept", f"--reason={reason}", "--report-only") == 0
    history = read_json("baseline/result.json")["provenance"]["accepted"]
    assert [entry["reason"] for entry in history] == ["the first", "calmer"]
    for alone in "--accept", "--reason=why":
        assert "go together" in refusal("baseline", results[0], alone)


# What is written


def test_out(compare, brighter) -> None:
    compare("base", "slow", "--out=mine")
    assert {path.name for path in Path("mine").iterdir()} >= {"base", "slow", "compare-base-slow.html"}
    compare(*brighter, "--out=files")
    assert list(Path("files").glob("*.html"))
    assert not Path("bench").exists()


def test_markdown(compare) -> None:
    flow = change_of(compare("base", "slow", "--markdown=answer.md"), FLOW)
    text = Path("answer.md").read_text(encoding="utf-8")
    assert all(part in text for part in ("FAILED", f"| {flow['old']:.4g} | {flow['new']:.4g} |"))


def test_html(compare, brighter) -> None:
    """It replaces the page at the default place."""
    for sides in ("base", "slow"), brighter:
        compare(*sides, "--html=answer.html")
        page = Path("answer.html").read_text(encoding="utf-8")
        assert [part for part in ("failed", Path(sides[1]).stem, "base64,") if part not in page.lower()] == []
    assert list(Path().rglob("*.html")) == [Path("answer.html")]


def test_junit(compare) -> None:
    compare("base", "slow", "--junit=answer.xml")
    cases = ElementTree.parse("answer.xml").findall(".//testcase")
    failed = {case.get("name") for case in cases if case.find("failure") is not None}
    assert failed == {FLOW, "dynamic_degree_dis"}


def test_json(results, compare, cli, capfd) -> None:
    answer = compare(*results)
    assert change_of(answer, FLOW)["new"] == pytest.approx(metrics_of(results[1])[FLOW])
    capfd.readouterr()
    assert cli("compare", *results, "--json=-") == 1
    assert json.loads(capfd.readouterr().out) == answer


def anonymous_names(folder: str) -> list[str]:
    return [sha256(Path(folder, f"{name}.mp4"))[:16] for name in NAMES]


def test_blind(compare) -> None:
    compare("base", "slow", "--blind=vote.html")
    page = Path("vote.html").read_text(encoding="utf-8")
    assert all(name in page for name in anonymous_names("base") + anonymous_names("slow"))
    assert "Which one do you prefer?" in page


def test_question(compare) -> None:
    compare("base", "slow", "--blind=vote.html", "--question=Which is calmer?")
    page = Path("vote.html").read_text(encoding="utf-8")
    assert "Which is calmer?" in page
    assert "Which one do you prefer?" not in page


def test_votes(compare) -> None:
    """One person prefers the student on all eight prompts, and another sees no difference."""
    pairs = list(zip(anonymous_names("base"), anonymous_names("slow"), strict=True))
    for person, choice in ("ann", "right"), ("bob", "same"):
        votes = [{"left": left, "right": right, "choice": choice} for left, right in pairs]
        ballot = {"pdmd_votes": 1, "question": "Which is calmer?", "session": person, "votes": votes}
        Path(f"{person}.json").write_text(json.dumps(ballot))
    (preference,) = compare("base", "slow", "--votes=ann.json", "--votes=bob.json")["people"]
    assert (preference["people"], preference["votes"], preference["share"]) == (2, 16, 0.75)


@pytest.mark.parametrize("options", [[], ["--quiet"]])
def test_quiet(options: list[str], compare, capfd) -> None:
    compare("base", "slow", *options)
    out, err = capfd.readouterr()
    assert "FAILED" in out
    assert ("16/16" in out + err) != bool(options)
