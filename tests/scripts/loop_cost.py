"""What the pipeline's loop adds to a training step of a stock teacher, at the published sizes.

    python -m tests.scripts.loop_cost [NAME ...]

The loop is timed on this machine with tensors of the real size, around a network that does nothing. The networks' time
in a step of the default recipe comes from their counted operations: at the speed of this machine's matrix products,
which are timed in the same run, and at an H100's.
"""

import sys
import tempfile
import time
from pathlib import Path

import pdmd  # noqa: F401  # isort: skip  # diffusers needs it for torchvision

import torch
from diffusers import UNet2DConditionModel
from torch import Tensor
from torch.utils._pytree import tree_map_only

from pdmd.config import make_config
from pdmd.memory import counting, estimate, machine, sizes
from pdmd.memory.passes import passes
from pdmd.teachers.families.stock.conditions import Condition
from pdmd.teachers.families.stock.loop import Loop
from pdmd.teachers.load_empty import empty_teacher
from pdmd.teachers.load_pipeline import family_of
from pdmd.teachers.sources.names import find_model
from tests.support import real_size_pipelines

USES, REPEATS = 10, 3
#: The size of a prompt's image. The pipeline resizes it in every call.
PHOTOGRAPH = (1280, 1280)


def loop_seconds(loop: Loop, example: Condition) -> float:
    """The mean time of a velocity without its network."""
    recordings = tree_map_only(Tensor, lambda x: torch.zeros(x.shape, dtype=x.dtype), dict(example.recordings))
    condition = Condition(example.prompt, example.image and example.image.resize(PHOTOGRAPH), recordings)
    sample, t, seconds = torch.zeros(1, *loop.latent), torch.tensor([0.5]), []
    for _ in range(REPEATS):
        start = time.process_time()
        for _ in range(USES):
            loop.model_output(loop._idle_network(), sample, t, condition)
        seconds.append((time.process_time() - start) / USES)
    return min(seconds)


def row(name: str, folder: Path) -> str:
    spec = str(real_size_pipelines.save(real_size_pipelines.BUILDERS[name], folder / name))
    source = find_model(spec)
    teacher, config = empty_teacher(source, family_of(source, {}), {}), make_config(teacher=spec)
    counts = counting.count(teacher)
    survey = counts.survey
    unguided, guided = (loop_seconds(loop, survey.example) for loop in (survey.unguided, survey.guided))
    velocities = passes(config, guided=False).forward
    of_teacher = passes(config, guided=True).forward - velocities
    loops = config.batch * ((velocities - of_teacher) * unguided + of_teacher * guided)
    flops = estimate.step_flops(sizes.counted_size(teacher, counts), config)
    h100 = machine.read_gpus()[1] * machine.peak_flops("H100")
    shares = (f"{100 * loops * speed / flops:.2g} %" for speed in (machine.speed("cpu", "float32"), h100))
    pass_flops = counts.linear_flops + counts.attention_flops
    return f"| {name} | {pass_flops / 1e12:,.1f} | {1000 * unguided:.1f} | {1000 * guided:.1f} | {' | '.join(shares)} |"


def issuing_seconds() -> float:
    """How long Python takes to issue the operations of one pass of SD 1.5's U-Net. However fast a GPU is, a pass takes
    at least this long. The U-Net has all its layers, but they are so narrow that their arithmetic hardly counts."""
    unet = UNet2DConditionModel(block_out_channels=(8,) * 4, norm_num_groups=1, cross_attention_dim=8)
    seconds = []
    for _ in range(USES):
        start = time.process_time()
        with torch.no_grad():
            unet(torch.zeros(1, 4, 8, 8), 1, torch.zeros(1, 1, 8))
        seconds.append(time.process_time() - start)
    return min(seconds)


if __name__ == "__main__":
    print("| pipeline | TFLOP of a pass | loop, ms | with guidance | of a step on this CPU | of a step on an H100 |")
    print("|---|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as temporary:
        for name in sys.argv[1:] or real_size_pipelines.BUILDERS:
            print(row(name, Path(temporary)), flush=True)
    print(f"\nIssuing a pass of SD 1.5's U-Net takes {1000 * issuing_seconds():.0f} ms.")
