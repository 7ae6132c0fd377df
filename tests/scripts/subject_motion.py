"""How true the subject's motion is on made clips with known speeds, and what it costs: figures in reports/metrics.

    python -m tests.scripts.subject_motion accuracy [--raft FILE]
    python -m tests.scripts.subject_motion time

`accuracy` uses DIS at 480p, or RAFT on a few small clips. `time` measures each of 20 clips of 480p with and without the
metric, in turns and on one thread, and adds up the CPU time.
"""

import argparse
import tempfile
import time
from dataclasses import replace
from pathlib import Path
from unittest import mock

import cv2

import pdmd
from pdmd.benchmark import score
from pdmd.benchmark.metrics.table import DIS, FLOW, SUBJECT_MOTION
from pdmd.benchmark.scoring.blank_frames import marked_pairs
from tests.support.moving_subjects import CAMERAS, Shot

AT_480P = Shot(size=(832, 480), frames=9)
SMALL = Shot(frames=4)


def accuracy(work: Path, raft: Path | None) -> None:
    shot, scenes = (SMALL, 4) if raft else (AT_480P, 8)
    settings = {"weights": {"raft": raft}} if raft else {"flow": "dis-2"}
    print("| camera | the subject truly keeps | optical flow | subject motion |\n|---|---|---|---|")
    for camera, move in CAMERAS.items():
        base = replace(shot, **move)
        slower_camera = replace(shot, **{name: speed / 2 for name, speed in move.items()})
        students = [(camera, replace(base, speed=speed)) for speed in (0.5, 0.25)]
        students.append((f"{camera} at half speed", slower_camera))
        base_folder = base.write(work / camera / "base", scenes)
        for number, (name, student) in enumerate(students):
            folder = student.write(work / camera / f"student{number}", scenes)
            comparison = pdmd.compare(base_folder, folder, out=work / camera / "results", quiet=True, **settings)
            kept = {change.metric.removesuffix(DIS): 100 * (1 + change.change) for change in comparison.changes}
            print(f"| {name} | {100 * student.speed:.0f} % | {kept[FLOW]:.0f} % | {kept[SUBJECT_MOTION]:.0f} % |")


def cost(work: Path) -> None:
    folder = replace(AT_480P, pan=0.01, speed=0.5, frames=33).write(work / "clips", 20)
    seconds = {"before": 0.0, "after": 0.0}
    score_clip = score.score_clip

    def score_twice(media, scorer, metrics, samples, task):
        earlier_metrics = [metric for metric in metrics if metric.name != SUBJECT_MOTION + DIS]
        start = time.thread_time()
        with mock.patch.object(score, "flow_pairs", marked_pairs):  # only the new metric needs the pairs' pictures
            score_clip(media, scorer, earlier_metrics, samples, task)
        middle = time.thread_time()
        scored = score_clip(media, scorer, metrics, samples, task)
        seconds["before"] += middle - start
        seconds["after"] += time.thread_time() - middle
        return scored

    one_worker = mock.patch("pdmd.benchmark.score.cores", return_value=1)
    with one_worker, mock.patch.object(score, "score_clip", score_twice):
        pdmd.compare(folder, folder, out=work / "results", flow="dis-2", quiet=True)
    before, after = seconds.values()
    print(f"20 clips: {before:.1f} s without the metric, {after:.1f} s with it ({after / before - 1:+.1%})")


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("figure", choices=["accuracy", "time"])
    parser.add_argument("--raft", type=Path)
    arguments = parser.parse_args()
    cv2.setNumThreads(1)
    with tempfile.TemporaryDirectory() as temporary, mock.patch.dict("os.environ", PDMD_CACHE=f"{temporary}/cache"):
        if arguments.figure == "time":
            cost(Path(temporary))
        else:
            accuracy(Path(temporary), arguments.raft)
