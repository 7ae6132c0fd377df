"""Visible artefacts are detected, named, and judged by an exact test."""

import shutil
from collections.abc import Callable
from dataclasses import replace
from fractions import Fraction
from pathlib import Path

import cv2
import numpy as np
import pytest

import pdmd
from pdmd import compare
from pdmd.benchmark.artefacts.clip_statistics import ClipStatistics
from pdmd.benchmark.artefacts.detectors import Samples
from pdmd.benchmark.artefacts.faults import detectors, find_artefacts
from pdmd.benchmark.judge import judge
from pdmd.benchmark.judging.align.comparable import with_same_ids
from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.counts.artefact_counts import count_artefacts
from pdmd.benchmark.judging.gate_files import default_gates
from pdmd.benchmark.results.saved import read_saved
from pdmd.errors import UserError
from pdmd.media import read_video, write_video
from tests.support.real_motion import leaves
from tests.support.two_folders import measured
from tests.support.viewer_students import BASES, SOUND, WITH_ARTEFACT

EXAMPLES = Path(__file__).parents[3] / "examples/base"
T = np.arange(33)
RNG = np.random.default_rng(0)
PICTURES = [cv2.GaussianBlur(leaves(RNG, 200, 320).astype(np.uint8), (0, 0), 0.6) for _ in range(3)]


def scene(ground: int = 0, thing: int = 1) -> np.ndarray:
    """Part of one picture moves over another, uint8 (33, 200, 320, 3)."""
    frames = np.stack([PICTURES[ground]] * len(T))
    for t, frame in zip(T, frames, strict=True):
        frame[40:150, 4 * t : 4 * t + 120] = PICTURES[thing][40:150, 100:220]
    return frames


def zoomed(picture: np.ndarray, by: float) -> np.ndarray:
    matrix = np.array([[by, 0, 160 * (1 - by)], [0, by, 100 * (1 - by)]])
    return cv2.warpAffine(picture, matrix, (320, 200), flags=cv2.INTER_CUBIC, borderMode=cv2.BORDER_REFLECT)


def brighter(frames: np.ndarray, by: np.ndarray) -> np.ndarray:
    return (frames * by.reshape(-1, 1, 1, 1)).clip(0, 255).astype(np.uint8)


def vivid(frames: np.ndarray) -> np.ndarray:
    grey = frames.mean(axis=-1, keepdims=True)
    return (grey + 2 * (frames - grey)).clip(0, 255).astype(np.uint8)


CHANGES: dict[str, Callable[[np.ndarray], np.ndarray]] = {
    "": lambda f: f,
    "blank": lambda f: f * 0,
    "still": lambda f: f[T * 0],
    "halted": lambda f: f[np.minimum(T, 16)],
    "still_start": lambda f: f[np.maximum(T - 12, 0)],
    "jerky": lambda f: f[T // 2 * 2],
    "dead": lambda f: np.stack([zoomed(f[0], 1.01**t) for t in T]),
    "cut": lambda f: np.concatenate([f[:17], scene(2, 0)[17:]]),
    "flicker": lambda f: brighter(f, 0.9 + RNG.normal(0, 0.04, len(T))),
    "noisy": lambda f: (f + RNG.normal(0, 5, f.shape[:3])[..., None]).clip(0, 255).astype(np.uint8),
    "soft": lambda f: np.stack([cv2.GaussianBlur(frame, (0, 0), 1.5) for frame in f]),
    "garish": vivid,
    "pale": lambda f: f[..., 1:2].repeat(3, axis=-1),
}


def statistics(frames: np.ndarray) -> dict[str, str]:
    collector = ClipStatistics(frames, Fraction(16))
    assert sum(1 for _ in collector) == len(frames)
    return {"id": "a", "seed": "0", **{name: str(value) for name, value in collector.values().items()}}


def seen(base: dict[str, str], student: np.ndarray) -> list[str]:
    """What is odd about a student's clip beside one with the base's statistics, from what matters most."""
    return [name for name, found in find_artefacts(Samples([statistics(student)], [base])).items() if found.any()]


@pytest.fixture(scope="module")
def scene_statistics() -> dict[str, str]:
    return statistics(scene())


@pytest.mark.parametrize("artefact", CHANGES)
def test_an_artefact_is_seen_and_no_other(scene_statistics, artefact: str) -> None:
    assert seen(scene_statistics, CHANGES[artefact](scene())) == ([artefact] if artefact else [])


@pytest.fixture(scope="module")
def film() -> np.ndarray:
    """A second and a half of a real film."""
    return np.stack([*read_video(EXAMPLES / "a_squirrel_hides_from_a_bird.mp4").frames])[:25]


@pytest.fixture(scope="module")
def film_statistics(film) -> dict[str, str]:
    return statistics(film)


@pytest.mark.parametrize("student", WITH_ARTEFACT)
def test_artefacts_of_few_step_students_are_seen(film, film_statistics, student: str) -> None:
    artefact, change = WITH_ARTEFACT[student]
    assert artefact in seen(film_statistics, change(film, np.random.default_rng(0)))


@pytest.mark.parametrize("student", SOUND)
def test_a_sound_student_may_look_different(film, film_statistics, student: str) -> None:
    assert not seen(film_statistics, SOUND[student](film, np.random.default_rng(0)))


@pytest.mark.parametrize("base", BASES)
def test_a_student_may_be_better_than_its_base(film, base: str) -> None:
    assert not seen(statistics(BASES[base](film, np.random.default_rng(0))), film)


def panned(frames: np.ndarray, speed: float) -> np.ndarray:
    """What a camera sees that moves by `speed` pixels a frame."""
    return np.stack([cv2.getRectSubPix(frame, (160, 112), (90 + speed * t, 120)) for t, frame in enumerate(frames)])


@pytest.mark.parametrize("speed", [0.3, 4, 12])
def test_a_sliding_still_is_told_from_a_living_scene_at_any_speed(film, film_statistics, speed: float) -> None:
    assert "dead" in seen(film_statistics, panned(film[[0] * 13], speed))
    assert "dead" not in seen(film_statistics, panned(film[:13], speed))


def test_an_older_result_keeps_its_reading_and_gives_no_false_sliding_stills() -> None:
    def older(own_change: float, flow: float) -> dict[str, str]:
        row = {"own_change": own_change, "optical_flow_dis": flow, "stopped": 0, "height": 144, "width": 224, "fps": 16}
        return {name: str(value) for name, value in row.items()}

    def counted(row: dict[str, str], partner: dict[str, str]) -> bool:
        return bool(detectors()["dead"].find(Samples([row], [partner]))[0])

    tracked = {"untracked_share": "0.01", "untracked_pixels": "0.1"}
    slow, fast, lively = older(0.01, 1), older(0.8, 4), older(0.8, 0.5)
    assert counted(slow, fast)
    assert not counted(fast, slow)
    assert counted(fast | tracked, fast | tracked)
    assert not counted(fast | tracked, fast)
    assert not counted(slow | tracked, fast)
    assert not counted(slow | tracked, lively)


def test_a_late_start_counts_only_if_the_base_is_known_to_start_sooner(scene_statistics) -> None:
    late = CHANGES["still_start"](scene())
    assert not seen(statistics(late), late)
    assert not seen({name: value for name, value in scene_statistics.items() if name != "still_lead"}, late)
    late[0] = cv2.GaussianBlur(late[0], (0, 0), 0.7)  # as an input image differs from the generated frames
    assert "still_start" in seen(scene_statistics, late)


def test_twins_and_strangers_are_found_by_their_thumbnails() -> None:
    looks = ["".join(f"{level:x}" for level in RNG.integers(0, 16, 64)) for _ in range(4)]
    base, collapsed, mixed = (
        [{"id": key, "look": looks[i]} for key, i in zip("abcd", order, strict=True)]
        for order in ([0, 1, 2, 3], [0, 0, 2, 3], [0, 2, 1, 3])
    )
    twin, repeat, stranger = (detectors()[name].find for name in ("twin", "repeat", "stranger"))
    seeds = [{**sample, "id": "a"} for sample in collapsed]
    assert repeat(Samples(seeds, base)).tolist() == [True, True, False, False]
    assert twin(Samples(collapsed, base)).tolist() == [True, True, False, False]
    assert stranger(Samples(mixed, base)).tolist() == [False, True, True, False]
    assert not (twin(Samples(base, base)) | stranger(Samples(base, base))).any()


@pytest.mark.parametrize(("name", "scenes"), [("repeat", 10), ("twin", 4000)])
@pytest.mark.parametrize("other_seeds", [1, 2, 4])
def test_more_seeds_give_no_more_duplicates_by_chance(name: str, scenes: int, other_seeds: int) -> None:
    """Each sample is one of a few scenes, so the chance that it equals one of k others is known."""
    prompts = 200
    rng = np.random.default_rng(0)
    looks = [rng.bytes(32).hex() for _ in range(scenes)]
    rows = [{"id": str(index // 8), "look": looks[rng.integers(scenes)]} for index in range(8 * prompts)]
    samples = Samples(rows, rows, other_seed_counts={row["id"]: other_seeds for row in rows})
    k = other_seeds - 1 if name == "repeat" else other_seeds * (prompts - 1)
    assert detectors()[name].find(samples).mean() == pytest.approx(1 - (1 - 1 / scenes) ** k, abs=0.03)


def test_portraits_that_look_alike_are_no_strangers() -> None:
    """A sound student may draw what looks like the base's for another prompt, if all prompts look alike."""
    rng = np.random.default_rng(0)
    face = rng.normal(0, 5, 64)

    def portrait() -> str:
        levels = (7.5 + face + rng.normal(0, 0.9, 64)).clip(0, 15)
        return "".join(f"{level:x}" for level in levels.round().astype(int))

    base, student = ([{"id": str(i), "look": portrait()} for i in range(40)] for _ in "ab")
    assert detectors()["twin"].find(Samples(base, base)).any()
    assert not detectors()["stranger"].find(Samples(student, base)).any()


@pytest.mark.integration
def test_clips_that_stand_still_are_counted_and_named(tmp_path) -> None:
    for folder, still in (("base", 0), ("student", 5)):
        (tmp_path / folder).mkdir()
        for i in range(8):
            frames = scene(i % 3, (i + 1) % 3)[i::5, ::2, ::2]
            write_video(tmp_path / folder / f"clip {i}.mp4", frames * 0 + frames[0] if i < still else frames, 16)
    files = measured([tmp_path / "base", tmp_path / "student"], out=tmp_path / "out", quiet=True)
    answer = compare(*files)
    assert "still" in answer.failed
    assert "5 of 8 clips stand still" in answer.summary[0]
    line = "frozen clips: 5 of 8 clips stand still (base: 0): clip 0.mp4, clip 1.mp4, clip 2.mp4 and 2 more: FAILED"
    assert line in str(answer)
    old, new, gates = *map(read_saved, files), default_gates("motion")
    few = replace(new, items=[*old.items[:2], *new.items[2:5], *old.items[5:]])
    (count,) = [count for count in count_artefacts(with_same_ids(old, few), gates) if count.name == "still"]
    assert (count.base, count.student, count.notable, count.status) == (0, 3, True, "undecided")
    fewest = with_same_ids(replace(old, items=old.items[:1]), replace(new, items=new.items[:1]))
    (count,) = [count for count in count_artefacts(fewest, gates) if count.name == "still"]
    assert (count.student, count.notable, count.status) == (1, True, "undecided")
    twice = replace(old, items=[{**row, "seed": seed} for row in old.items for seed in "01"])
    assert count_artefacts(with_same_ids(old, twice), gates) == count_artefacts(with_same_ids(old, old), gates)
    allowed = judge(align(*files), replace(gates, allow=("still",))).faults
    assert [count.status for count in allowed if count.name == "still"] == ["passed"]
    lenient = tmp_path / "lenient.toml"
    lenient.write_text('extends = "none"\n[gate.optical_flow_dis]\nmargin = 0.95\n')
    answer = compare(*files, lenient)
    assert not answer.failed
    assert "5 of 8 clips stand still" in answer.summary[0]
    lenient.write_text('allow = ["stil"]\n[gate.optical_flow_dis]\nmargin = 0.95\n')
    with pytest.raises(UserError, match="did you mean 'still'"):
        pdmd.compare(tmp_path / "base", tmp_path / "student", gates=lenient, out=tmp_path / "refused")
    assert not (tmp_path / "refused").exists()
    older = replace(old, items=[{key: value for key, value in row.items() if key != "look"} for row in old.items])
    assert not count_artefacts(with_same_ids(older, new), gates)


@pytest.mark.long
def test_noise_does_not_count_as_motion(tmp_path) -> None:
    """Film grain is all that moves more in one student. The other one has half of the motion."""
    rng = np.random.default_rng(0)
    for i in range(2):
        ground, thing = (cv2.GaussianBlur(PICTURES[i % 3], (0, 0), by) for by in (40, 0.5))
        for folder, speed, noise in (("base", 4, 0), ("grainy", 4, 6), ("slow", 2, 6)):
            frames = np.stack([ground] * 5)
            for t, frame in enumerate(frames):
                frame[40:150, speed * t + i : speed * t + 120 + i] = thing[40:150, 100:220]
            frames = frames.repeat(2, axis=1).repeat(2, axis=2)
            frames = (frames + rng.normal(0, noise, frames.shape[:3])[..., None]).clip(0, 255).astype(np.uint8)
            write_video(tmp_path / folder / f"clip {i}.mp4", frames, 16)
    folders = [tmp_path / name for name in ("base", "grainy", "slow")]
    base, *students = measured(folders, out=tmp_path / "out", quiet=True)
    changes = [change.change for new in students for change in compare(base, new).changes if "flow" in change.metric]
    assert changes == pytest.approx([0, -0.5], abs=0.05)
    shutil.rmtree(folders[0])  # as of a baseline without clips
    assert "optical flow (DIS): no pair can be compared: undecided" in str(compare(base, students[0]))


@pytest.mark.integration
def test_a_single_folder_reports_all_artefacts_that_need_no_base(tmp_path, cli, capsys) -> None:
    """`pdmd bench --media` names them as `pdmd compare` does."""
    (tmp_path / "clips").mkdir()
    first, second = scene(0, 1)[:12, ::2, ::2], scene(2, 0)[:12, ::2, ::2]
    write_video(tmp_path / "clips/cut.mp4", np.concatenate([first, 255 - second]), 16)
    write_video(tmp_path / "clips/jerky.mp4", second.repeat(2, axis=0), 16)
    assert cli("bench", "--media", tmp_path / "clips", "--out", tmp_path / "out") == 0
    said = capsys.readouterr().out
    for artefact in "repeat frames", "jump to another scene":
        assert f"- suspected: 1 of 2 clips {artefact}" in said
    page = (tmp_path / "out/clips/report.html").read_text(encoding="utf-8")
    rows = page.split('class="prompt-row"')[1:]
    for artefact, name in ("scene cuts", "cut"), ("repeated frames", "jerky"):
        assert [f"<bdi>{name}" in row for row in rows if f">{artefact}</span>" in row] == [True]
