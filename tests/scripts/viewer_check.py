"""How often does `pdmd compare` accuse a good student, and does it name real artefacts? See reports/artefacts.

    python -m tests.scripts.viewer_check FILM OUT [DRAWS]

Shots of FILM stand for samples. Each is measured once, into OUT. A comparison is then put together from their rows.
"""

import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import av
import cv2
import numpy as np

from pdmd.benchmark.compare.by_prompt import results_of
from pdmd.benchmark.compare.pair.sides import pair
from pdmd.benchmark.judge import judge
from pdmd.benchmark.judging.align.values import align_saved
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.results.saved import SavedResult, key_of, read_saved
from pdmd.benchmark.results.values import prompt_means
from pdmd.benchmark.samples.manifest import MANIFEST
from pdmd.media import write_png, write_video
from tests.support.viewer_students import SOUND, WITH_ARTEFACT

FPS, FRAMES, SIZE = 16, 29, (416, 240)
#: Seconds in Big Buck Bunny where two shots of the same subject start. None of them has a cut.
PAIRS = [
    (16.5, 385), (64.2, 73.55), (106, 121.2), (151.5, 182), (157.5, 178.1), (186.5, 192.4), (189.8, 221.4), (227, 235),
    (246, 267), (272, 293), (317.25, 326), (408.2, 424.45), (417.6, 422), (173, 104.3), (341.9, 308.3), (245.4, 365.9),
]  # fmt: skip
#: Shots at even distances, with whatever the film does there: cuts, fades and still pictures.
ANYWHERE = np.linspace(12, 485, 120)
PROMPTS = 20


def shot(film: Path, start: float, frames: int = FRAMES) -> np.ndarray:
    """Frames of the film from `start` on, uint8 (frames, H, W, 3)."""
    taken = []
    with av.open(film) as container:
        container.seek(int(start * av.time_base))
        for frame in container.decode(video=0):
            if frame.time >= start + len(taken) / FPS:
                taken.append(cv2.resize(frame.to_ndarray(format="rgb24"), SIZE, interpolation=cv2.INTER_AREA))
            if len(taken) == frames:
                break
    return np.stack(taken)


def product(frame: np.ndarray, rng: np.random.Generator) -> np.ndarray:
    """A picture as a shop shows it: one dark object in the middle of a white ground. Such pictures look alike."""
    mask = np.zeros(frame.shape[:2], np.uint8)
    centre = int(SIZE[0] / 2 + rng.normal(0, 9)), int(SIZE[1] / 2 + rng.normal(0, 6))
    cv2.ellipse(mask, centre, (int(rng.uniform(45, 130)), int(rng.uniform(45, 105))), 0, 0, 360, 255, -1)
    return np.where(mask[..., None] > 0, frame // 2, 245).astype(np.uint8)


def pool(folder: Path, samples: Iterator[tuple[str, np.ndarray]]) -> SavedResult:
    """The result of these clips or pictures. They are only made if the folder is not there yet."""
    if not folder.exists():
        folder.mkdir(parents=True)
        for name, pixels in samples:
            if pixels.ndim == 4:
                write_video(folder / f"{name}.mp4", pixels, FPS)
            else:
                write_png(folder / f"{name}.png", pixels)
    result = folder.parent / "results" / folder.name
    return read_saved(result if result.exists() else results_of(pair([folder], out=result.parent, quiet=True))[0])


def picked(saved: SavedResult, names: Sequence[str], side: str) -> SavedResult:
    """A result of these samples alone, as the prompts 0, 1, 2 and so on."""
    ids = {name: str(i) for i, name in enumerate(names)}
    samples = [replace(s, id=ids.get(Path(s.file).stem, f"{side} {s.id}"), why=MANIFEST) for s in saved.samples]
    renamed = saved.with_samples(samples)
    items = [row for row in renamed.items if row["id"].isdecimal()]
    subset = replace(renamed, items=items, prompts=[row for row in renamed.prompts if row["id"].isdecimal()])
    return with_means_of_its_rows(subset)


def with_means_of_its_rows(subset: SavedResult) -> SavedResult:
    metrics = []
    for metric in subset.result.metrics:
        rows = [row for row in subset.rows(metric.name) if row.get(metric.name) and subset.averaged(row)]
        numbers = list(prompt_means({key_of(row): float(row[metric.name]) for row in rows}).values())
        metrics.append(replace(metric, value=float(np.mean(numbers))) if numbers else metric)
    return replace(subset, result=replace(subset.result, metrics=tuple(metrics)))


def compared(saved: SavedResult, base: Sequence[str], student: Sequence[str]) -> Comparison:
    sides = picked(saved, base, "base"), picked(saved, student, "student")
    return judge(align_saved(*sides, same_noise=True))


def false_alarms(saved: SavedResult, draws: int) -> None:
    """Both sides are drawn from the same samples, so every accusation is false."""
    names = [Path(row["file"]).stem for row in saved.items]
    verdicts, reasons, accused = Counter[str](), Counter[str](), 0
    for draw in range(draws):
        drawn = np.random.default_rng(draw).permutation(names).tolist()
        comparison = compared(saved, drawn[:PROMPTS], drawn[PROMPTS : 2 * PROMPTS])
        named = {*comparison.failed, *(count.name for count in comparison.faults if count.notable)}
        verdicts[comparison.verdict] += 1
        accused += any(count.notable for count in comparison.faults)
        reasons.update(named)
        reasons.update(f"{o.metric}?" for o in comparison.outcomes if o.status == "undecided")
    print(f"{saved.name}: an artefact is named in {accused} of {draws}; {dict(verdicts)}; {dict(reasons)}", flush=True)


def students(film: Path, as_pictures: bool) -> Iterator[tuple[str, np.ndarray]]:
    """Each base shot, and each other shot as every kind of student makes it."""
    changes = {name: change for name, (_, change) in WITH_ARTEFACT.items()} | SOUND
    for i, (first, second) in enumerate(PAIRS):
        letter, frames = chr(ord("a") + i), 1 if as_pictures else FRAMES
        clips, other = {"base": shot(film, first, frames)}, shot(film, second, frames)
        for name, change in changes.items():
            if not as_pictures or name in SOUND or WITH_ARTEFACT[name][0] in OF_PICTURES:
                clips[name] = np.ascontiguousarray(change(other, np.random.default_rng(i)))
        for name, clip in clips.items():
            yield f"{name} {letter}", clip[0] if as_pictures else clip


OF_PICTURES = "garish harsh hazy dim tinted pale plastic sharpened blocky seamed static soft noisy".split()


def named_artefacts(saved: SavedResult) -> None:
    """For each student: the counts if all 16 samples have its artefact, and if four have it. Those in brackets are
    listed in the answer, but not named in its first line."""
    letters = [chr(ord("a") + i) for i in range(len(PAIRS))]
    base, there = [f"base {letter}" for letter in letters], {Path(row["file"]).stem for row in saved.items}
    for name in [name for name in (*WITH_ARTEFACT, *SOUND) if f"{name} a" in there]:
        cells = []
        for every in (1, 4) if name in WITH_ARTEFACT else (1,):
            student = [f"{name if i % every == 0 else 'the same'} {letter}" for i, letter in enumerate(letters)]
            comparison = compared(saved, base, student)
            risen = [count for count in comparison.faults if count.student > count.base + 1]
            counts = [f"{c.name} {c.student}" if c.notable else f"({c.name} {c.student})" for c in risen]
            cells.append(f"{comparison.verdict}: {', '.join(counts) or '-'}")
        if name in SOUND and name != "the same":  # as if both models had started from the same noise
            same_shots = compared(saved, [f"the same {letter}" for letter in letters], student)
            cells.append(f"same shots: {same_shots.verdict}")
        print(f"| {name} | {' | '.join(cells)} |", flush=True)


def main(film: Path, out: Path, draws: int) -> None:
    rng = np.random.default_rng(0)
    starts = {f"shot {i:03}x": float(start) for i, start in enumerate(ANYWHERE)}
    clips = ((name, shot(film, start)) for name, start in starts.items())
    images = ((name, shot(film, start, 1)[0]) for name, start in starts.items())
    products = ((name, product(shot(film, start, 1)[0], rng)) for name, start in starts.items())
    for name, samples in ("clips", clips), ("images", images), ("products", products):
        false_alarms(pool(out / name, samples), draws)
    named_artefacts(pool(out / "picture students", students(film, as_pictures=True)))
    named_artefacts(pool(out / "clip students", students(film, as_pictures=False)))


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3]) if sys.argv[3:] else 200)
