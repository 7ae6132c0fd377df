"""The CPU time of `pdmd.dynamic_degree` against VBench's own class, and of `pdmd.lpips` against the `lpips` package.

    python -m tests.scripts.metric_speed RAFT_WEIGHTS ALEXNET_WEIGHTS

Both sides get the same weights and pixels, and take turns on one thread. Loading a network is not timed.
"""

import statistics
import sys
import tempfile
import time
import warnings
from collections.abc import Callable
from functools import partial
from itertools import combinations
from pathlib import Path

import cv2
import numpy as np
import torch

import pdmd
from pdmd.benchmark.features.lpips import Lpips
from pdmd.benchmark.features.raft import Raft
from pdmd.benchmark.features.vbench import VBench
from pdmd.benchmark.scoring.single_metric import dynamic_verdict
from pdmd.media import read_video, write_video

FILM = Path(__file__).parents[2] / "examples" / "base"
CLIPS = (
    "a_rabbit_runs_across_a_field",
    "a_squirrel_hides_from_a_bird",
    "a_brook_runs_through_a_meadow",
    "a_squirrel_jumps_from_a_branch",
)
FRAMES, FPS, CLIP_SIZE = 9, 16, (416, 240)
SEEDS, IMAGE_SIZE = 8, (512, 512)
ROUNDS = 3


def timed[T](call: Callable[[], T]) -> tuple[T, float]:
    start = time.process_time()
    value = call()
    return value, time.process_time() - start


def race[T](ours: Callable[[], T], theirs: Callable[[], T]) -> tuple[T, T, str]:
    """Both values, and a text with the median seconds and the ratios of ROUNDS rounds."""
    our_seconds, their_seconds, ratios = [], [], []
    for _ in range(ROUNDS):
        our_value, seconds = timed(ours)
        our_seconds.append(seconds)
        their_value, seconds = timed(theirs)
        their_seconds.append(seconds)
        ratios.append(their_seconds[-1] / our_seconds[-1])
    times = f"{statistics.median(our_seconds):.2f} s against {statistics.median(their_seconds):.2f} s"
    speed_up = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f}) times as fast"
    return our_value, their_value, f"{times}, {speed_up}"


def resized(frames: np.ndarray, size: tuple[int, int]) -> np.ndarray:
    return np.stack([cv2.resize(frame, size, interpolation=cv2.INTER_CUBIC) for frame in frames])


def race_dynamic_degree(weights: Path, folder: Path) -> None:
    """Each side decodes the file itself. Our scores come from a further pass, over all pairs."""
    vbench, raft = VBench(weights), Raft(weights)
    warm_up = folder / "warm_up.mp4"
    write_video(warm_up, np.zeros((3, 128, 128, 3), np.uint8), FPS)
    pdmd.dynamic_degree(warm_up, weights=weights)
    vbench.dynamic(warm_up)

    for name in CLIPS:
        file = folder / f"{name}.mp4"
        write_video(file, resized(read_video(FILM / file.name).frames[:FRAMES], CLIP_SIZE), FPS)
        ours, theirs, times = race(
            partial(pdmd.dynamic_degree, file, weights=weights), partial(vbench.reference.infer, str(file))
        )
        video = read_video(file)
        scores = dynamic_verdict(video.frames, video.fps, raft).scores
        difference = np.abs(np.subtract(scores, vbench.reference.scores)).max()
        print(f"{name}: dynamic {ours} and {theirs}; {times}")
        print(f"  scores {np.round(scores, 2)}, at most {difference:.1e} pixels from VBench's", flush=True)


@torch.no_grad()
def package_lpips(net: torch.nn.Module, images: np.ndarray, batched: bool) -> float:
    """The mean over all pairs by the package's own `forward`: one pair a call, or all pairs in one batch."""
    x = torch.from_numpy(images).permute(0, 3, 1, 2) / 127.5 - 1
    pairs = torch.tensor(list(combinations(range(len(x)), 2)))
    distances = [net(x[batch[:, 0]], x[batch[:, 1]]) for batch in pairs.split(len(pairs) if batched else 1)]
    return float(torch.cat(distances).mean())


def race_lpips(weights: Path) -> None:
    first_frames = [read_video(file).frames[0] for file in sorted(FILM.glob("*.mp4"))[:SEEDS]]
    images = resized(np.stack(first_frames), IMAGE_SIZE)
    net = Lpips(weights).net  # an unmodified lpips.LPIPS
    pdmd.lpips(images[:2], weights=weights)
    package_lpips(net, images[:2], batched=False)

    for batched in False, True:
        ours, theirs, times = race(
            partial(pdmd.lpips, images, weights=weights), partial(package_lpips, net, images, batched)
        )
        print(f"LPIPS, {'one batch' if batched else 'pair by pair'}: {ours:.7f} and {theirs:.7f}; {times}", flush=True)


def main(raft_weights: str, alexnet_weights: str) -> None:
    torch.set_num_threads(1)
    warnings.simplefilter("ignore", FutureWarning)  # VBench calls PyTorch in old ways
    race_lpips(Path(alexnet_weights))
    with tempfile.TemporaryDirectory() as folder:
        race_dynamic_degree(Path(raft_weights), Path(folder))


if __name__ == "__main__":
    main(*sys.argv[1:])
