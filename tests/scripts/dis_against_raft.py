"""How well does DIS stand in for RAFT? Both measure the same clips, and the default gates judge both results.

    python -m tests.scripts.dis_against_raft RAFT_WEIGHTS FILM STUDENT OUT

FILM is a video of several minutes, STUDENT a student of `sprites`. A stopped run resumes where it was.
"""

from __future__ import annotations

import sys
from collections import Counter
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
from scipy.stats import spearmanr

from pdmd.benchmark.judging.align.values import align
from pdmd.benchmark.judging.checks import FAILED, PASSED
from pdmd.benchmark.judging.gate_files import default_gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_tests import PairedValues
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.suites import MOTION
from pdmd.media import write_video
from pdmd.sample import load_model

PROMPTS, FRAMES, FPS, SIZE = 32, 7, 8, (256, 144)
#: The base and its "students": the first frame of the shot that each takes, and every how manyth from there on.
CUTS = {"base": (0, 4), "one-frame-later": (1, 4), "three-quarters-as-fast": (0, 3), "half-as-fast": (0, 2)}
SHOT = 4 * FRAMES
#: A shot has a cut if two frames differ by this many grey levels.
CUT = 20
#: Each student is judged DRAWS times, each time on DRAWN random prompts.
DRAWS, DRAWN = 100, 20
GATES = "optical_flow", "dynamic_degree", "steadiness"


def shots(film: Path) -> list[np.ndarray]:
    """PROMPTS shots without a cut, evenly spaced between a film's titles and its credits."""
    video = cv2.VideoCapture(str(film))
    length = video.get(cv2.CAP_PROP_FRAME_COUNT)
    chosen = []
    for start in np.linspace(0.06 * length, 0.8 * length, PROMPTS):
        video.set(cv2.CAP_PROP_POS_FRAMES, round(start))
        frames: list[np.ndarray] = []
        while len(frames) < SHOT:
            frame = cv2.resize(video.read()[1], SIZE, interpolation=cv2.INTER_AREA)[..., ::-1]
            if frames and np.abs(frame.astype(int) - frames[-1]).mean() > CUT:
                frames = []
            frames.append(frame)
        chosen.append(np.stack(frames))
    return chosen


def measure_film(film: Path, out: Path, settings: dict[str, dict]) -> dict[str, list[Path]]:
    """The results of each estimator, the base's first."""
    for number, shot in enumerate(shots(film)):
        for name, (first, every) in CUTS.items():
            write_video(out / "clips" / name / f"shot_{number}.mp4", shot[first::every][:FRAMES], FPS)
    folders = [out / "clips" / name for name in CUTS]
    return {name: run_suite(MOTION, [], out / name, media=folders, **own) for name, own in settings.items()}


def measure_sprites(student: str, out: Path, settings: dict[str, dict]) -> dict[str, list[Path]]:
    """The same for the teacher, its student, and the teacher with a student's steps and no guidance."""
    models = [load_model("sprites"), load_model(student), load_model("sprites", steps=4, guidance=1.0)]
    models[-1].name = "undistilled"
    return {name: run_suite(MOTION, models, out / name, limit=PROMPTS, **own) for name, own in settings.items()}


def motion_values(base: Path, student: Path) -> dict[str, PairedValues]:
    """The paired values of GATES, by their names without the estimator."""
    by_name = {values.metric.removesuffix("_dis"): values for values in align(base, student).values}
    return {name: by_name[name] for name in GATES}


def statuses(paired: dict[str, PairedValues], ids: set[str]) -> list[str]:
    """The status of each of GATES on some of the prompts."""
    subset = {}
    for values in paired.values():
        rows = np.array([key in ids for key in values.ids])
        kept_ids = tuple(key for key in values.ids if key in ids)
        subset[values.metric] = replace(values, base=values.base[rows], student=values.student[rows], ids=kept_ids)
    by_metric = {outcome.metric: outcome.status for outcome in decide(default_gates("motion"), subset, {})}
    return [by_metric[name] for name in subset]


def report(title: str, results: dict[str, list[Path]]) -> None:
    raft, dis = ([motion_values(paths[0], path) for path in paths[1:]] for paths in (results["raft"], results["dis"]))

    def of_all_clips(comparisons: list[dict[str, PairedValues]], name: str) -> np.ndarray:
        return np.concatenate([comparisons[0][name].base, *(paired[name].student for paired in comparisons)])

    flows = of_all_clips(raft, "optical_flow"), of_all_clips(dis, "optical_flow")
    dynamic = of_all_clips(raft, "dynamic_degree"), of_all_clips(dis, "dynamic_degree")
    print(f"{title}: {len(flows[0])} clips")
    print(f"  rank correlation of the flow {spearmanr(*flows).statistic:.3f}")
    print(f"  mean flow {flows[0].mean():.3f} by RAFT, {flows[1].mean():.3f} by DIS")
    print(f"  dynamic: {dynamic[0].sum():.0f} by RAFT, {dynamic[1].sum():.0f} by DIS", end="; ")
    print(f"the same answer for {(dynamic[0] == dynamic[1]).mean():.1%}")

    rng, verdicts = np.random.default_rng(0), {name: Counter[tuple[str, str]]() for name in GATES}
    for by_raft, by_dis, path in zip(raft, dis, results["raft"][1:], strict=True):
        ids = by_raft["optical_flow"].ids
        print(f"  {path.parent.name}: RAFT {statuses(by_raft, set(ids))}, DIS {statuses(by_dis, set(ids))}")
        for _ in range(DRAWS):
            drawn = set(rng.choice(ids, DRAWN, replace=False))
            for name, *both in zip(GATES, statuses(by_raft, drawn), statuses(by_dis, drawn), strict=True):
                verdicts[name][tuple(both)] += 1
    for name, counts in verdicts.items():
        same = sum(count for (first, second), count in counts.items() if first == second) / counts.total()
        opposite = (counts[PASSED, FAILED] + counts[FAILED, PASSED]) / counts.total()
        print(f"  gate {name}: the same verdict {same:.0%}, the opposite {opposite:.0%}; (RAFT, DIS): {dict(counts)}")


def main(weights: str, film: str, student: str, out: str) -> None:
    raft = {"weights": {"raft": Path(weights)}, "reports": False}
    of_film = {"raft": raft, "dis": {"flow": "dis-2", "reports": False}}
    of_sprites = {"raft": raft, "dis": {"flow": "dis-1", "reports": False}}
    report("film", measure_film(Path(film), Path(out, "film"), of_film))
    report("sprites", measure_sprites(student, Path(out, "sprites"), of_sprites))


if __name__ == "__main__":
    main(*sys.argv[1:])
