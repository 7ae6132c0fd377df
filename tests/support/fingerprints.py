"""Metrics and networks whose values are checksums of all their inputs, so that a stale value is always a wrong one."""

import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from pdmd.benchmark.metrics.common.inputs import PairFlow, SampleView, SeedsView
from pdmd.benchmark.metrics.common.spec import MetricSpec
from pdmd.benchmark.metrics.table import METRICS
from pdmd.benchmark.samples.manifest import Sample
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.scoring.items import Scored
from pdmd.benchmark.suites import Suite
from pdmd.media import write_png


def fingerprint(*inputs: object) -> float:
    """A number between 0 and 1 that changes with every input."""
    parts = [(x.shape, x.tobytes()) if isinstance(x, np.ndarray) else x for x in inputs]
    return zlib.crc32(repr(parts).encode()) / 2**32


@dataclass
class Network:
    """Stands for any network of a metric. Its outputs depend on its `weights`, and it counts its `calls`."""

    weights: int = 0
    calls: int = 0
    suffix = ""

    @property
    def digest(self) -> str:
        return f"{self.weights:064}"

    def label(self, height: int, width: int) -> str:
        return "fingerprint"

    def provenance(self) -> dict[str, str]:
        return {"name": "fingerprint", "sha256": self.digest}

    def judge(self, *inputs: object) -> float:
        self.calls += 1
        return fingerprint(self.weights, *inputs)

    def embed(self, images: np.ndarray) -> np.ndarray:
        return np.array([[self.judge(image), 1 / 3] for image in images], np.float32)

    def pairs(self, frames: Iterable[np.ndarray], interval: int = 1) -> Iterator[PairFlow]:
        for number, frame in enumerate(frames):
            flow = np.full((*frame.shape[:2], 2), self.judge(frame), np.float32)
            for stride in {1, interval}:
                if number and number % stride == 0:
                    yield PairFlow(flow, flow, stride)


def new_networks() -> dict[str, Network]:
    """All networks of a `fingerprint_suite`, and DINOv2."""
    return {name: Network() for name in ("judge", "comparer", "raft", "dinov2")}


def fingerprint_suite(monkeypatch, clips: bool = False, version: int = 1) -> Suite:
    """A suite with a metric of each sample, by the network "judge". For images it has a metric of a prompt's seeds too,
    by the network "comparer". For `clips` it has the optical flow, by the network "raft"."""

    def of_sample(sample: SampleView) -> float:
        return sample.network.judge(version, sample.prompt, np.stack(list(sample.frames)), sample.fps)

    def of_seeds(seeds: SeedsView) -> float:
        return seeds.network.judge(seeds.prompt, seeds.images)

    rows = {
        "of_sample": MetricSpec("checksum", "higher", network="judge", of_sample=of_sample, version=version),
        "of_seeds": MetricSpec("checksum", "higher", network="comparer", of_seeds=of_seeds),
    }
    for name, row in rows.items():
        monkeypatch.setitem(METRICS, name, row)
    return Suite("fingerprints", {}, ("of_sample", "optical_flow" if clips else "of_seeds"))


def picture(seed: int, height: int = 32, width: int = 48) -> np.ndarray:
    return np.random.default_rng(seed).integers(0, 256, (height, width, 3), np.uint8)


def image_folder(folder: Path, prompts: int) -> SampleFolder:
    """Two random images for each prompt."""
    samples = []
    for seed in range(2 * prompts):
        samples.append(Sample(f"p{seed // 2}", f"Cat number {seed // 2}", seed, f"{seed}.png"))
        write_png(folder / samples[-1].file, picture(seed))
    return SampleFolder(folder, "fingerprints", "model", "open", samples, prompts, seeds=2)


def measured_values(scored: Scored) -> dict[str, object]:
    """All that was measured, in a form that can be compared."""
    items = []
    for item in scored.items:
        vectors = {file: (vector.dtype, vector.tolist()) for file, vector in item.vectors.items()}
        items.append(vars(item) | {"vectors": vectors})
    prompts = [(prompt.id, prompt.values, prompt.problems) for prompt in scored.prompts]
    return {"items": items, "prompts": prompts, "outcomes": list(scored.outcomes)}
