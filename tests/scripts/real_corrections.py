"""Judges published fast models by RAFT, and counts what each correction does to them: figures in reports/real.

    python -m tests.scripts.real_corrections SAMPLES WORK --raft FILE --lpips FILE --dinov2 FOLDER

SAMPLES is as for `real_students`, but may lack sets. RAFT is too slow for whole clips on a CPU, so it gets an excerpt
of each clip. The script prints the table of corrections, and writes `excerpts.csv` and `excerpts.tar.xz` into
reports/real. The first run takes about half an hour on one core. Later runs take the scores from the cache, so point
PDMD_CACHE to an empty folder while you change scoring/blank_frames.py.
"""

import argparse
import tarfile
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import cv2
import pandas as pd

from pdmd.benchmark.artefacts.faults import INFLATED
from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.corrections import Rule, Shares
from pdmd.benchmark.metrics.optical_flow import WITHOUT_BLANK
from pdmd.benchmark.metrics.table import FLOW
from pdmd.benchmark.render.wording.headline import headline_of
from pdmd.benchmark.results.saved import SavedResult
from pdmd.media import read_video, write_video
from tests.scripts.real_results import STORED_FILES
from tests.scripts.real_students import REPORT, compared

EXCERPTS_ARCHIVE, EXCERPTS_TABLE = REPORT / "excerpts.tar.xz", REPORT / "excerpts.csv"
EXCERPT_FRAMES, EXCERPT_SIDE = 5, 128
SOUND_LABELS = "slight", "none"
#: This rule leaves no `Correction`, because it changes a status and no value.
INFLATED_RISE = "an inflated rise is undecided"
WHOLE, BY_RAFT = "whole samples", "excerpts, by RAFT"


@dataclass(frozen=True)
class Effect:
    """What one rule did to one model: the prompts that it touched, and the largest move of a figure, as a share."""

    model: str
    prompts: int
    move: float


def write_excerpts(clips: Path, excerpts: Path) -> None:
    """Write the middle frames of each clip of a folder, with a short side of EXCERPT_SIDE and the same frame rate."""
    excerpts.mkdir(parents=True, exist_ok=True)
    for file in sorted(clips.iterdir()):
        target = excerpts / f"{file.stem}.mp4"
        if target.exists():
            continue
        video = read_video(file)
        count, height, width, _ = video.frames.shape
        scale = EXCERPT_SIDE / min(height, width)
        size = 8 * round(width * scale / 8), 8 * round(height * scale / 8)
        start = (count - EXCERPT_FRAMES) // 2
        middle = video.frames[start : start + EXCERPT_FRAMES]
        write_video(target, [cv2.resize(frame, size, interpolation=cv2.INTER_AREA) for frame in middle], video.fps)


def guessed_percent(saved: SavedResult) -> float:
    """Return how much of a model's flow by RAFT is taken for a guess."""
    whole = sum(float(row[FLOW]) for row in saved.items)
    kept = sum(float(row[WITHOUT_BLANK]) for row in saved.items)
    return round(max(0.0, 100 * (1 - kept / whole)), 1)


def effects_of(name: str, comparison: Comparison) -> dict[str, Effect]:
    """Return the effect of each rule that has touched a comparison, over all its metrics, by the rule's words."""
    prompts: dict[str, set[str]] = defaultdict(set)
    moves: dict[str, float] = defaultdict(float)

    def add(rule: str, touched: frozenset[str], before: Shares, after: Shares) -> None:
        prompts[rule] |= touched
        for row in before.keys() & after.keys():
            moves[rule] = max(moves[rule], after[row] / before[row] - 1, key=abs)

    for values in align(comparison.results.base.path, comparison.results.student.path).values:
        for correction in values.corrections:
            add(correction.rule.value, correction.prompts, correction.before, correction.after)
    for count in comparison.faults:
        if count.name == INFLATED:
            add(INFLATED_RISE, frozenset(count.prompts), {}, {})
    return {rule: Effect(name, len(touched), moves[rule]) for rule, touched in prompts.items()}


def print_corrections(comparisons: dict[str, dict[str, Comparison]]) -> None:
    """Print a row for each rule, with two columns for each way of measuring. `comparisons` are by way and by model."""
    rules = [*(rule.value for rule in Rule), INFLATED_RISE]
    cells: dict[str, list[str]] = {rule: [] for rule in rules}
    for way, by_model in comparisons.items():
        prompt_count = sum(len(comparison.results.readable[1]) for comparison in by_model.values())
        print(f"{way}: {len(by_model)} models, {prompt_count} prompts")
        all_effects = [effects_of(name, comparison) for name, comparison in by_model.items()]
        for rule in rules:
            effects = [by_rule[rule] for by_rule in all_effects if rule in by_rule]
            if not effects:
                cells[rule] += ["0", ""]
                continue
            largest = max(effects, key=lambda effect: abs(effect.move))
            touched = f"{sum(effect.prompts for effect in effects)} in {len(effects)}"
            cells[rule] += [touched, f"{100 * largest.move:+.0f} % (`{largest.model}`)" if largest.move else ""]
            for effect in effects:
                if abs(effect.move) > 0.05:
                    print(f"    look at {effect.model}: {rule}, {100 * effect.move:+.0f} %")
    for rule in rules:
        print(f"| {rule} | {' | '.join(cells[rule])} |")


def main(samples: Path, work: Path, raft: Path, lpips: Path, dinov2: Path) -> None:
    sound: dict[str, dict[str, Comparison]] = {WHOLE: {}, BY_RAFT: {}}
    rows, files = [], []
    for label in pd.read_csv(REPORT / "labels.csv").itertuples():
        name = f"{label.set}/{label.model}"
        if not (samples / name).is_dir():
            continue
        if label.label in SOUND_LABELS:
            weights = {"lpips_trunk": lpips, "dinov2": dinov2}
            sound[WHOLE][name] = compared(samples / label.set, label.model, work / "whole" / name, weights=weights)
        if label.set.startswith("img-"):  # these sets have images
            continue

        excerpts = work / "excerpts" / label.set
        for side in "base", label.model:
            write_excerpts(samples / label.set / side, excerpts / side)
        by_raft = compared(excerpts, label.model, work / "raft" / name, weights={"raft": raft})
        by_dis = compared(excerpts, label.model, work / "dis" / name, flow="dis-2")
        if label.label in SOUND_LABELS:
            sound[BY_RAFT][name] = by_raft
        row = {"set": label.set, "model": label.model, "RAFT": by_raft.verdict, "DIS": by_dis.verdict}
        row["guessed in the base (%)"] = guessed_percent(by_raft.results.base)
        row["guessed in the model (%)"] = guessed_percent(by_raft.results.student)
        row |= {"headline by RAFT": str(headline_of(by_raft)), "headline by DIS": str(headline_of(by_dis))}
        rows.append(row)
        files += sorted(file for file in (work / "raft" / name).glob("*/*") if file.name in STORED_FILES)
        print(f"{name}: {label.label}, {by_raft.verdict} by RAFT, {by_dis.verdict} by DIS", flush=True)

    pd.DataFrame(rows).to_csv(EXCERPTS_TABLE, index=False)
    with tarfile.open(EXCERPTS_ARCHIVE, "w:xz") as archive:
        for file in files:
            archive.add(file, file.relative_to(work / "raft"))
    print_corrections(sound)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("samples", type=Path)
    parser.add_argument("work", type=Path)
    for option in "--raft", "--lpips", "--dinov2":
        parser.add_argument(option, type=Path, required=True)
    main(**vars(parser.parse_args()))
