"""The metric `imaging_quality` says how free of noise, blur and blocks a sample's frames are.

The network MUSIQ (features/musiq.py) rates each frame from 0 to 100. As in VBench, the sample's value is the mean
rating divided by 100.
"""

from ..common.inputs import SampleView
from ..common.spec import UNFINISHED, MetricSpec, bounded


def imaging_quality(sample: SampleView) -> float:
    return sample.network.quality(sample.frames)


SPEC = MetricSpec(
    unit="MUSIQ's score / 100",
    direction="higher",
    better="better",
    worse="worse",
    interval=bounded(0, 1),
    network="musiq",
    when_low="frames are noisy, blurred or blocky",
    of_sample=imaging_quality,
    diagnosis=UNFINISHED,
    secondary=True,
)
