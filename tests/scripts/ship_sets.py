"""Make the sets of google/ddpm-cifar10-32 that come with pdmd (benchmark/unpaired/images.py).

python -m tests.scripts.ship_sets IMAGES [FILE...]     all sets, or those with these names, such as euler-50

What a file already has is kept, and new images are cached, so the program can be stopped and started again.
"""

import json
import sys
from collections.abc import Mapping
from typing import Any

import numpy as np
import safetensors.numpy

from pdmd.benchmark import features, unpaired
from pdmd.benchmark.results import provenance
from pdmd.benchmark.unpaired.images import ShippedSet, generated, sampler_record
from pdmd.benchmark.unpaired.unconditional import SECOND_DRAW, samplers_of
from pdmd.io.console.progress import add_bar, progress_bars
from pdmd.io.files import write_bytes
from pdmd.sample import Guided
from pdmd.teachers import Teacher, load_teacher

TEACHER = "google/ddpm-cifar10-32"
BATCH = 8
#: A file has the pixels of this many images, enough for a row in a report.
SHOWN_IMAGES = 16


def sets_of(teacher: Teacher) -> dict[str, tuple[Guided, int]]:
    """The sampler and the first seed of each set that a benchmark needs, by the name of its file."""
    samplers = samplers_of(Guided(teacher))
    sets = {"reference": (samplers.reference, 0), "second-draw": (samplers.reference, SECOND_DRAW)}
    sets |= {f"euler-{steps}": (sampler, SECOND_DRAW) for steps, sampler in samplers.euler.items()}
    return sets | {f"best-solver-{steps}": (sampler, SECOND_DRAW) for steps, sampler in samplers.best_solver.items()}


def write(name: str, made_by: Mapping[str, Any], images: ShippedSet) -> None:
    """Save a set in SHIPPED_FOLDER, with its embeddings in float16. `made_by` is what `find_shipped` looks for."""
    tensors = {"embeddings": images.embeddings.astype(np.float16), "pixels": images.pixels[:SHOWN_IMAGES]}
    record = json.dumps({"recipe": made_by, "provenance": images.provenance})
    write_bytes(
        unpaired.images.SHIPPED_FOLDER / f"{name}.safetensors", safetensors.numpy.save(tensors, {"record": record})
    )


def main(images: int, names: list[str]) -> None:
    sets, encoder = sets_of(load_teacher(TEACHER)), features.load("dinov2", {}, fetch=True)
    for name in names or sets:
        sampler, first_seed = sets[name]
        seeds = range(first_seed, first_seed + images)
        with progress_bars() as bars:
            drawn = generated(sampler, name, seeds, encoder, BATCH, add_bar(bars, name))
        origin = {"teacher": TEACHER, "images": images, **provenance.record()}
        record = sampler_record(sampler.identity, encoder.digest, first_seed)
        write(f"cifar10-{name}", record, ShippedSet(drawn.embeddings, np.array(drawn.shown), origin))


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
