"""How true the subject's motion is on real clips that play at a known speed: figures in reports/metrics.

    python -m tests.scripts.slowed_clips CLIPS WORK

CLIPS is a folder of clips of 832 x 480 with at least 33 frames, such as `mogan-wan/base` of reports/real. Each student
shows the base's clips at half the base's speed, under a faster pan. WORK gets the copies and their results.
"""

import sys
from fractions import Fraction
from pathlib import Path
from statistics import geometric_mean

import av
import cv2
import numpy as np
import pandas as pd

import pdmd
from pdmd.benchmark.judging.align.subjects import FASTEST_FOR_DIS
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.metrics.motion.subject_motion import AREA
from pdmd.benchmark.metrics.table import DIS, SUBJECT_MOTION
from pdmd.media import read_video, write_video

FRAMES, FPS = 17, 16
SCENE, WINDOW = (520, 300), (416, 240)  # a window of the second size pans over the clip, which has the first size
#: The speed of each copy as a share of the clip's own, and its pan in pixels a frame
COPIES = {"normal": (1, 3), "half": (0.5, 6), "double": (2, 3), "normal, faster pan": (1, 6)}
COMPARISONS = ("normal", "half"), ("double", "normal, faster pan"), ("normal", "normal, faster pan")


def main(clips: Path, work: Path) -> None:
    for file in sorted(clips.glob("*.mp4")):
        write_copies(file, work)
    for base, student in COMPARISONS:
        comparison = pdmd.compare(work / base, work / student, out=work / "results", flow="dis-2", quiet=True)
        print(comparison)
        print_area_and_fast_clips(comparison)


def print_area_and_fast_clips(comparison: Comparison) -> None:
    """Print the share of the moving area that is kept, and how the clips read that are too fast for DIS."""
    base = pd.DataFrame(comparison.results.base.items)
    student = pd.DataFrame(comparison.results.student.items)
    base_motion, student_motion = (side[SUBJECT_MOTION + DIS].to_numpy(float) for side in (base, student))
    base_area, student_area = (side[AREA].to_numpy(float) for side in (base, student))

    has_subjects = (base_area > 0) & (student_area > 0)
    area_kept = geometric_mean(student_area[has_subjects] / base_area[has_subjects])
    print(f"the typical clip keeps {area_kept:.0%} of its moving area")

    fastest = FASTEST_FOR_DIS * min(WINDOW)
    too_fast = (base_motion > fastest * base_area) & (student_motion > fastest * student_area)
    if too_fast.any():
        motion_kept = geometric_mean(student_motion[too_fast] / base_motion[too_fast])
        print(f"{too_fast.sum()} clips are too fast for DIS, and typically keep {motion_kept:.0%} of their motion")
    print()


def write_copies(file: Path, work: Path) -> None:
    if all((work / name / file.name).exists() for name in COPIES):
        return
    frames = [cv2.resize(frame, SCENE, interpolation=cv2.INTER_AREA) for frame in read_video(file).frames]
    width, height = WINDOW
    top = (SCENE[1] - height) // 2
    for name, (speed, pan) in COPIES.items():
        panned = []
        for time, frame in enumerate(at_speed(frames, speed)):
            left = (SCENE[0] - width) // 2 + pan * (time - FRAMES // 2)
            panned.append(frame[top : top + height, left : left + width])
        (work / name).mkdir(parents=True, exist_ok=True)
        write_video(work / name / file.name, np.stack(panned), FPS)


def at_speed(frames: list[np.ndarray], speed: float) -> list[np.ndarray]:
    """Return FRAMES frames around the middle of a clip that plays at half, the same, or a multiple of its speed."""
    first = len(frames) // 2 - int(speed * (FRAMES // 2))
    if speed < 1:
        return with_frames_between(frames[first : first + FRAMES // 2 + 4])[:FRAMES]
    return frames[first :: int(speed)][:FRAMES]


def with_frames_between(frames: list[np.ndarray]) -> list[np.ndarray]:
    """Return twice as many frames, by FFmpeg's motion interpolation. It drops the last few."""
    graph = av.filter.Graph()
    source = graph.add_buffer(width=SCENE[0], height=SCENE[1], format="rgb24", time_base=Fraction(1, FPS))
    interpolation = graph.add("minterpolate", f"fps={2 * FPS}:mc_mode=aobmc:me_mode=bidir:scd=none")
    graph.link_nodes(source, interpolation, graph.add("buffersink")).configure()
    for time, pixels in enumerate(frames):
        frame = av.VideoFrame.from_ndarray(pixels, format="rgb24")
        frame.pts, frame.time_base = time, Fraction(1, FPS)
        graph.push(frame)
    graph.push(None)
    return [graph.pull().to_ndarray(format="rgb24") for _ in range(FRAMES)]


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
