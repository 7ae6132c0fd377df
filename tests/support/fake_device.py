"""A stand-in for a GPU on a machine without one.

Networks that are offloaded to "the CPU" lose their tensors until they return. So a test fails if it calls an offloaded
network, and the tensors in memory are exactly those on "the device".
"""

import numpy as np
import torch
from torch import nn

from pdmd.teachers.runtime import runner

WAITING = torch.device("meta")  # where offloaded networks are


class FakeDevice:
    """Replaces `runner.place` and `runner.move`. `moves` lists each moved network with "runs" or "waits"."""

    def __init__(self, monkeypatch) -> None:
        self.contents: dict[int, list[tuple[nn.Parameter, np.ndarray, torch.Size, torch.dtype]]] = {}
        self.moves: list[tuple[nn.Module, str]] = []
        monkeypatch.setattr(runner, "CPU", WAITING)
        monkeypatch.setattr(runner, "place", self.place)
        monkeypatch.setattr(runner, "move", self.move)

    def place(self, net: nn.Module) -> torch.device:
        return WAITING if id(net) in self.contents else torch.device("cpu")

    def move(self, net: nn.Module, device: torch.device, returns: bool = False) -> None:
        waits = device == WAITING
        self.moves.append((net, "waits" if waits else "runs"))
        if not waits:
            for p, content, shape, dtype in self.contents.pop(id(net)):
                p.data = torch.from_numpy(content).clone().view(dtype).view(shape)
            return
        # the parameters of an adapter, or those of a network without its adapters'
        parameters = [p for name, p in net.named_parameters() if name.startswith("adapter.") or "lora_" not in name]
        self.contents[id(net)] = [
            (p, p.data.reshape(-1).view(torch.uint8).numpy().copy(), p.shape, p.dtype) for p in parameters
        ]
        for p in parameters:
            p.data = torch.empty(0, dtype=p.dtype)
