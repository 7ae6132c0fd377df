"""Records which networks pdmd offloads and brings back."""

import pytest
import torch
from torch import nn

from pdmd.teachers.runtime import runner


def recorded_moves(monkeypatch: pytest.MonkeyPatch) -> list[tuple[nn.Module, str]]:
    """A list that from now on gets each network that is moved, with "cuda" or "cpu" for where it goes."""
    moves, move = [], runner.move

    def record_and_move(net: nn.Module, device: torch.device, keep_cpu_copy: bool = False) -> None:
        moves.append((net, device.type))
        move(net, device, keep_cpu_copy)

    monkeypatch.setattr(runner, "move", record_and_move)
    return moves
