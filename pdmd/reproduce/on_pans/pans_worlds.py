"""The teachers of `pdmd reproduce fast-motion`: the built-in toy teacher `pans`, and variants of it.

`pans` is a small MLP whose clips show a camera that pans over a landscape. A `World` describes a variant with another
network, top speed, CFG scale or kind of prompts, and `teacher_of` returns its teacher. The variants show under which
conditions a distillation method loses motion.
"""

from dataclasses import dataclass, replace
from functools import cache
from itertools import product
from pathlib import Path

import torch
from safetensors.torch import load_file, save_file
from torch import Tensor, nn

from pdmd.domains.pans_world import grammar, teacher
from pdmd.domains.pans_world.world import CELLS, FRAMES, TOP_SPEED
from pdmd.flow_model import FlowModel
from pdmd.io.files import lock_folder, write_atomically


class Transformer(nn.Module):
    """A transformer with a token for each row of the latent, which is (FRAMES + 1, CELLS).

    Like the MLP, it predicts x0 and returns the flow's velocity.
    """

    def __init__(self, width: int = 64, depth: int = 2, heads: int = 4) -> None:
        super().__init__()
        self.embed = nn.Linear(CELLS, width)
        self.positions = nn.Parameter(0.5 * torch.randn(FRAMES + 1, width))
        inputs = 1 + len(teacher.WORDS)
        self.embed_condition = nn.Sequential(nn.Linear(inputs, width), nn.SiLU(), nn.Linear(width, width))
        self.blocks = nn.ModuleList(
            nn.TransformerEncoderLayer(width, heads, 2 * width, 0.0, nn.SiLU(), batch_first=True, norm_first=True)
            for _ in range(depth)
        )
        self.head = nn.Linear(width, CELLS)

    def forward(self, x: Tensor, t: Tensor, cond: Tensor) -> Tensor:
        context = self.embed_condition(teacher.with_time(cond, t))[:, None]
        hidden = self.embed(x) + self.positions
        for block in self.blocks:
            hidden = block(hidden + context)
        return teacher.velocity(x, self.head(hidden), t)


NETWORKS = {"mlp": teacher.Mlp, "transformer": Transformer}


@dataclass(frozen=True)
class World:
    """A teacher and its prompts. The defaults describe `pans` itself.

    network    a key of NETWORKS
    top_speed  the camera's highest speed in the teacher's training data, in cells of the latent per frame
    headings   whether each prompt also says where the camera starts, such as "starting north"
    guidance   the teacher's CFG scale
    """

    network: str = "mlp"
    top_speed: float = TOP_SPEED
    headings: bool = False
    guidance: float = teacher.GUIDANCE

    @property
    def weights_name(self) -> str:
        """The name of the teacher's weights. Worlds that differ only in their prompts or in CFG share their weights."""
        is_built_in = (self.network, self.top_speed) == (PANS.network, PANS.top_speed)
        return "pans" if is_built_in else f"pans-{self.network}-speed{self.top_speed:g}"

    @property
    def name(self) -> str:
        name = self.weights_name
        if self.headings:
            name += "-headings"
        if self.guidance != PANS.guidance:
            name += f"-cfg{self.guidance:g}"
        return name


PANS = World()


@cache
def teacher_of(world: World, runs: Path) -> FlowModel:
    """Return a world's teacher. Weights that are not built in are trained the first time, and saved in `runs`."""
    net = teacher.load().net if world.weights_name == PANS.name else _trained(world, runs / "teachers")
    model = replace(teacher.flow_model(net), name=world.name, guidance=world.guidance)
    if not world.headings:
        return model
    combinations = product(grammar.SCENES, grammar.FACTORS["heading"])
    return replace(model, prompts=[grammar.prompt({**scene, "heading": heading}) for scene, heading in combinations])


def _trained(world: World, teachers: Path) -> nn.Module:
    """Return the world's network from the folder `teachers`. It is trained and saved there first if it is missing."""
    network = NETWORKS[world.network]
    folder = teachers / world.weights_name
    file = folder / "teacher.safetensors"
    with lock_folder(folder, print):  # another process may be training it
        if not file.is_file():
            print(f"training the teacher {world.weights_name}", flush=True)
            weights = teacher.train(network, world.top_speed).state_dict()
            write_atomically(file, lambda temporary: save_file(weights, temporary))
    net = network()
    net.load_state_dict(load_file(file))
    return net
