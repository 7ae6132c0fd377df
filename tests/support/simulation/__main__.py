"""The command `pdmd` on a simulated card. Under torchrun, each process gets a card of its own.

python -m tests.support.simulation BYTES bench --suite motion --device cuda ...
"""

import os
import sys
from typing import Any
from unittest import mock

import torch.distributed as dist

from pdmd.__main__ import main
from tests.support.simulation.card import card

init_process_group = dist.init_process_group


def init_without_nccl(backend: str, **options: Any) -> None:
    """The cards' tensors are in host memory, so gloo can exchange them."""
    init_process_group("gloo", **options)


if __name__ == "__main__":
    size = float(sys.argv.pop(1))
    index, count = int(os.environ.get("LOCAL_RANK", "0")), int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    with card(size, index, count), mock.patch.object(dist, "init_process_group", init_without_nccl):
        main()
