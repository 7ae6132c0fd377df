"""VBench's dimensions as metrics of pdmd, which adds paired intervals and gates to them.

    pip install --no-deps vbench==0.1.5 decord==0.6.0 easydict==1.15
    pdmd compare examples/base examples/student --metric examples/vbench_metrics.py:temporal_flickering

The margins are examples. Choose yours from the difference between two seeds of your base model.
"""

import logging
import sys
from functools import cache
from unittest.mock import patch

import torch

from pdmd.benchmark.metrics.common.inputs import SampleView
from pdmd.benchmark.metrics.common.spec import MetricSpec, bounded

with patch.object(logging, "basicConfig"):  # VBench would make every library log at the level INFO
    from vbench import subject_consistency as vbench_subject
    from vbench import temporal_flickering as vbench_flickering


def flickering_score(sample: SampleView) -> float:
    """One minus the mean change between frames. VBench means it for still scenes: any motion lowers it, so a student
    that freezes scores better. It needs no weights."""
    return vbench_flickering.cal_score(str(sample.path))


temporal_flickering = MetricSpec(
    unit="VBench's score",
    direction="higher",
    better="steadier",
    worse="less steady",
    interval=bounded(0, 1),
    of_sample=flickering_score,
    margin=0.01,
)


@cache
def dino(device: str) -> torch.nn.Module:
    """The network of VBench's subject consistency. The first call downloads and loads it.

    DINO's code imports a module `utils`, so your own module of that name steps aside meanwhile. Validating the
    repository would ask GitHub's API, which limits anonymous calls.
    """
    own_utils = sys.modules.pop("utils", None)
    try:
        return torch.hub.load("facebookresearch/dino:main", "dino_vitb16", skip_validation=True).to(device).eval()
    finally:
        sys.modules.pop("utils", None)
        if own_utils:
            sys.modules["utils"] = own_utils


def subject_score(sample: SampleView) -> float:
    """How similar each frame is to the first and to the previous frame. VBench gets pdmd's frames, since it reads only
    .mp4, .gif and .png, and draws no progress bar for the one clip."""
    frames = torch.from_numpy(sample.frames).permute(0, 3, 1, 2).float()
    with patch.multiple(vbench_subject, load_video=lambda path: frames, tqdm=lambda clips, **_: clips):
        _, (clip,) = vbench_subject.subject_consistency(dino(sample.device), [str(sample.path)], sample.device, False)
    return clip["video_results"]


subject_consistency = MetricSpec(
    unit="VBench's score",
    direction="higher",
    better="more consistent",
    worse="less consistent",
    interval=bounded(0, 1),
    of_sample=subject_score,
    margin=0.02,
)
