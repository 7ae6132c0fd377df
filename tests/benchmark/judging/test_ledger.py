"""Every sample is judged or has one cause, and all causes share one limit."""

import json
import shutil
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from random import Random

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.judging.align.ledger import Cause
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.results.saved import read_saved
from pdmd.media import write_png, write_video
from tests.support.panning_clips import pan, picture

pytestmark = pytest.mark.integration

CLIPS, LIMIT, FRAMES = 40, 2, 6
NAMES = [
    colour + animal
    for colour in "red old big wet".split()
    for animal in "fox dog cat owl bee elk ant hen cow pig".split()
]


def noise(scene: int) -> np.ndarray:
    return np.random.default_rng(scene).normal(0, 1, pan(scene, FRAMES).shape)


#: What a file of each kind shows. The kinds "absent" and "unreadable" show nothing.
KINDS: Mapping[str, Callable[[int], np.ndarray]] = {
    "base": lambda scene: pan(scene, FRAMES),
    "sound": lambda scene: 0.98 * pan(scene, FRAMES),
    "frozen": lambda scene: pan(scene, FRAMES, speed=0),
    "frozen and small": lambda scene: pan(scene, FRAMES, speed=0)[:, :48, :48],
    "frozen and grainy": lambda scene: pan(scene, FRAMES, speed=0) + 18 * noise(scene),
    "one frame": lambda scene: pan(scene, 1),
    "noise": lambda scene: 128 + 90 * noise(scene),
    "black": lambda scene: 0 * pan(scene, FRAMES),
}
#: The ways in which a bad sample of the student can escape the gates: the base's file, and the student's.
HIDING_PLACES = {
    Cause.NO_PARTNER: ("absent", "frozen"),
    Cause.BASE_UNREADABLE: ("unreadable", "frozen"),
    Cause.BASE_RUINED: ("noise", "frozen"),
    Cause.BOTH_BLANK: ("black", "black"),
    Cause.OTHER_FORMAT: ("base", "frozen and small"),
    Cause.UNREADABLE: ("base", "unreadable"),
    Cause.GRAIN: ("base", "frozen and grainy"),
    Cause.NO_VALUE: ("one frame", "one frame"),
}
DAMAGES_OF_BASE = "absent", "unreadable", "noise", "black", "one frame", "frozen and small"
Compare = Callable[..., Comparison]


@pytest.fixture(scope="module")
def files(tmp_path_factory) -> Path:
    """The files of each kind are written once, so that the cache has their scores."""
    return tmp_path_factory.mktemp("kinds")


@pytest.fixture
def compare(files, tmp_path, monkeypatch) -> Compare:
    """A function that compares two folders, of which some pairs are of these kinds, and all others are sound."""
    monkeypatch.setenv("PDMD_CACHE", str(files / "cache"))

    def compared(odd_pairs: Sequence[tuple[str, str]], allow: str = "") -> Comparison:
        pairs = [*odd_pairs, *[("base", "sound")] * (CLIPS - len(odd_pairs))]
        for side, kinds in zip(("base", "student"), zip(*pairs, strict=True), strict=True):
            shutil.rmtree(tmp_path / side, ignore_errors=True)
            (tmp_path / side).mkdir()
            for scene, kind in enumerate(kinds):
                original, target = files / kind / f"{scene}.mp4", tmp_path / side / f"{NAMES[scene]}.mp4"
                if kind in KINDS and not original.exists():
                    write_video(original, KINDS[kind](scene).clip(0, 255).astype(np.uint8), 8)
                if kind != "absent":
                    target.write_bytes(original.read_bytes() if kind in KINDS else b"broken")
        gates = tmp_path / "gates.toml"
        gates.write_text(f"allow = [{allow}]")
        sides = tmp_path / "base", tmp_path / "student"
        return pdmd.compare(*sides, gates=gates, flow="dis-2", out=tmp_path / "out", quiet=True)

    return compared


@pytest.mark.parametrize(
    ("causes", "verdict"),
    [
        *(([cause] * LIMIT, "passed") for cause in HIDING_PLACES if cause is not Cause.GRAIN),
        ([Cause.GRAIN], "passed"),
        ([Cause.BASE_RUINED, Cause.GRAIN], "passed"),
        ([Cause.NO_PARTNER, Cause.OTHER_FORMAT, Cause.NO_VALUE], "undecided"),
        ([Cause.BASE_UNREADABLE, Cause.BOTH_BLANK, Cause.GRAIN], "undecided"),
        ([Cause.UNREADABLE, Cause.UNREADABLE, Cause.BASE_RUINED], "undecided"),
        ([*HIDING_PLACES], "undecided"),
        ([Cause.BASE_RUINED] * 17, "undecided"),
        ([Cause.BASE_RUINED] * CLIPS, "undecided"),
        ([Cause.BOTH_BLANK] * CLIPS, "undecided"),
        ([Cause.UNREADABLE] * 3, "failed"),
    ],
    ids=lambda value: value if isinstance(value, str) else "+".join(f"{n} {c.name}" for c, n in Counter(value).items()),
)
def test_all_causes_share_one_limit(causes: list[Cause], verdict: str, compare: Compare) -> None:
    comparison = compare([HIDING_PLACES[cause] for cause in causes])
    assert Counter(gap.cause for gap in comparison.ledger.gaps) == Counter(causes)
    assert comparison.verdict == verdict
    assert f"{len(causes)} of {CLIPS} clips" in comparison.summary[0]

    # The counts have the pairs that the sharpness has, and only grain costs the flow further pairs.
    usable = CLIPS - sum(cause not in (Cause.GRAIN, Cause.NO_VALUE) for cause in causes)
    assert {count.total for count in comparison.faults if count.name != "missing"} <= {usable}
    compared = {change.metric: change.n for change in comparison.changes}
    assert (compared["sharpness"], compared["optical_flow_dis"]) == (usable, CLIPS - len(causes))


@pytest.mark.parametrize("seed", range(12))
def test_no_mix_of_causes_hides_more_bad_samples_than_the_limit(seed: int, compare: Compare) -> None:
    rng = Random(seed)
    causes = rng.choices([*HIDING_PLACES], k=rng.randint(LIMIT + 1, 4 * LIMIT))
    assert not compare([HIDING_PLACES[cause] for cause in causes]).passed, causes


@pytest.mark.parametrize(("lacking", "verdict"), [(LIMIT, "passed"), (LIMIT + 1, "undecided")])
def test_a_seed_that_the_base_lacks_for_some_prompts_has_no_partner(lacking: int, verdict: str, tmp_path) -> None:
    for side, kind in ("base", "base"), ("student", "sound"):
        for scene in range(CLIPS):
            number, seed = divmod(scene, 2)
            if side == "student" or seed == 1 or number >= lacking:
                clip = KINDS[kind](scene).astype(np.uint8)
                write_video(tmp_path / side / f"{NAMES[number]}_seed{seed}.mp4", clip, 8)
    comparison = pdmd.compare(tmp_path / "base", tmp_path / "student", flow="dis-2", out=tmp_path / "out", quiet=True)
    assert [gap.cause for gap in comparison.ledger.gaps] == [Cause.NO_PARTNER] * lacking
    assert comparison.verdict == verdict


@pytest.mark.parametrize("seed", range(12))
def test_damage_to_the_base_never_fails_a_sound_student(seed: int, compare: Compare) -> None:
    rng = Random(seed)
    damages = rng.choices(rng.sample(DAMAGES_OF_BASE, rng.randint(1, 3)), k=rng.choice([1, 2, 3, 10, 25, CLIPS - 1]))
    comparison = compare([(damage, "sound") for damage in damages])
    assert comparison.verdict == ("passed" if len(damages) <= LIMIT else "undecided"), damages


@pytest.mark.parametrize(("kind", "count"), [("absent", 1), ("black", 10), ("noise", 10), ("one frame", 3)])
def test_a_students_own_ruined_or_missing_samples_fail_it(kind: str, count: int, compare: Compare) -> None:
    assert compare([("noise", "sound"), *[("base", kind)] * count]).verdict == "failed"


def test_each_cause_is_allowed_by_its_own_key(compare: Compare) -> None:
    pairs = [HIDING_PLACES[cause] for cause in (Cause.NO_PARTNER, Cause.BASE_RUINED, Cause.GRAIN)]
    assert compare(pairs, allow='"missing"').passed
    assert compare(pairs, allow='"noisy"').passed
    assert not compare([*pairs, pairs[0]], allow='"noisy"').passed


def test_a_reader_can_recount_what_was_left_out_and_corrected(compare: Compare) -> None:
    comparison = compare([("noise", "sound"), ("unreadable", "sound"), ("frozen", "frozen")])
    reporter = ComparisonReporter(comparison)
    record, page = json.loads(reporter.json()), reporter.page()
    causes = {sample["old_file"]: sample["cause"] for sample in record["not_judged"]["samples"]}
    assert causes == {"redfox.mp4": Cause.BASE_RUINED.label, "reddog.mp4": Cause.BASE_UNREADABLE.label}
    assert record["not_judged"]["of"] == CLIPS
    assert all(label in page for label in causes.values())

    stored = [
        read_saved(side.path).cells("optical_flow_dis")
        for side in (comparison.results.base, comparison.results.student)
    ]
    left_out = next(step for step in record["corrections"] if step["metric"] == "optical_flow_dis")
    [prompt] = left_out["prompts"]
    assert (prompt["before"], prompt["after"]) == ([float(cells["redfox.mp4"]) for cells in stored], None)
    assert left_out["says"] in page

    # The frozen pair is in the row's means, although the figure only counts the 37 prompts that move.
    mean, typical = (row for row in reporter.report.students[0].rows if row.metric == "optical_flow_dis")
    judged = [file for file in stored[1] if file not in causes]
    assert mean.means == pytest.approx([np.mean([float(cells[file]) for file in judged]) for cells in stored])
    assert "prompts" not in mean.title
    assert "37 moving prompts" in typical.title


# Diversity


@pytest.fixture
def diversity(random_weights, tmp_path) -> Compare:
    """A function that compares two folders of 8 prompts with 4 images each, by LPIPS."""
    for prompt, seed in np.ndindex(8, 4):
        image = picture(4 * prompt + seed)
        write_png(tmp_path / "base" / f"{NAMES[prompt]}_seed{seed}.png", image)
        write_png(tmp_path / "student" / f"{NAMES[prompt]}_seed{seed}.png", (0.98 * image).astype(np.uint8))
    settings = {"weights": {"lpips_trunk": random_weights("alexnet")}, "out": tmp_path / "out", "quiet": True}
    return lambda: pdmd.compare(tmp_path / "base", tmp_path / "student", **settings)


@pytest.mark.parametrize("ruin", [0 * picture(0) + 128, 0 * picture(0), 128 + 90 * noise(0)[0], None])
def test_a_ruined_image_of_the_base_costs_only_its_pair(ruin: np.ndarray | None, diversity: Compare, tmp_path) -> None:
    def first_prompt(comparison: Comparison) -> tuple[float, float]:
        change = next(prompt for prompt in comparison.compared["lpips"].prompts if NAMES[0] in prompt.base_file)
        return change.base, change.student

    name = f"{NAMES[0]}_seed1.png"
    (tmp_path / "base" / name).write_bytes(b"broken")
    if ruin is not None:
        write_png(tmp_path / "base" / name, ruin.clip(0, 255).astype(np.uint8))
    comparison, cause = diversity(), Cause.BASE_UNREADABLE if ruin is None else Cause.BASE_RUINED
    assert [(gap.base_file, gap.cause) for gap in comparison.ledger.gaps] == [(name, cause)]
    assert comparison.compared["lpips"].n == 8
    assert comparison.passed

    for side in "base", "student":
        (tmp_path / side / name).unlink()
    assert first_prompt(comparison) == pytest.approx(first_prompt(diversity()), rel=1e-4)


def test_a_pass_with_one_seed_says_that_it_is_about_quality(diversity: Compare, tmp_path) -> None:
    assert "quality" not in diversity().summary[0]
    for file in tmp_path.glob("*/*_seed[123].png"):
        file.unlink()
    assert "passed on quality alone" in diversity().summary[0]


def test_the_screen_names_the_papers_metrics_that_did_not_run(cli, capfd) -> None:
    assert cli("bench", "--suite=diversity", "--model=pans", "--steps=1", "--limit=1", "--seeds=2") == 0
    assert "DINOv3 similarity and LPIPS did not run" in capfd.readouterr().out


# Lists of prompts

LINES = [f"scene {number}" for number in range(24)]


def draw(prompt: str, seed: int) -> np.ndarray:
    return pan(int(prompt.split()[1]))


draw.fps = 8


@pytest.mark.parametrize(
    ("lines", "gaps", "verdict"),
    [
        ([*LINES, "scene 99"], 1, "passed"),
        (["scene 99", *LINES], 1, "passed"),
        ([*LINES[:20], "scene 99", *LINES[20:]], 1, "passed"),
        ([*LINES[:5], "scene 5 at night", *LINES[6:]], 1, "passed"),
        ([*LINES[:5], *LINES[6:]], 1, "passed"),
        ([*LINES, "scene 98", "scene 99"], 2, "undecided"),
        (LINES[:12], 12, "undecided"),
    ],
    ids=["appended", "first", "inserted", "reworded", "removed", "two more", "half"],
)
def test_a_prompt_in_only_one_list_is_one_more_cause(lines: list[str], gaps: int, verdict: str, cli, tmp_path) -> None:
    [first] = pdmd.bench("motion", [draw], tmp_path / "first", prompts=LINES, flow="dis-2", quiet=True)
    assert cli("compare", tmp_path / "baseline", first, "--accept", "--reason=first") == 0
    [result] = pdmd.bench("motion", [draw], tmp_path / "job", prompts=lines, flow="dis-2", quiet=True)
    comparison = pdmd.compare(tmp_path / "baseline", result, quiet=True)
    assert [gap.cause for gap in comparison.ledger.gaps] == [Cause.NOT_LISTED] * gaps
    assert comparison.verdict == verdict
    assert all(
        entry.base["prompt"] == entry.student["prompt"] for entry in comparison.ledger.entries if not entry.cause
    )
    if verdict == "undecided":
        assert all(words in next_step(comparison).text for words in ("pdmd bench", "pdmd compare", "--accept"))
        assert cli("compare", tmp_path / "baseline", result, "--accept", "--allow-undecided", "--reason=prompts") == 0
        assert pdmd.compare(tmp_path / "baseline", result, quiet=True).passed
