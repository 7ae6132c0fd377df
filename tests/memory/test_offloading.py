"""What `offload=true` pins in host memory, counted on the meta device with the real architectures."""

import pytest
import torch
from torch.autograd.graph import saved_tensors_hooks

from pdmd.config import make_config
from pdmd.teachers.runtime import offloading
from pdmd.teachers.runtime.gradient_checkpointing import checkpoint_blocks
from pdmd.teachers.runtime.offloading import offloading_activations
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.published import build_part
from pdmd.train.memory import estimate
from pdmd.train.memory.sizes import size_of_run


@pytest.fixture
def copied(monkeypatch) -> list[int]:
    """The bytes of each tensor that is copied to the host."""
    sizes = []

    def pack(tensor: torch.Tensor) -> torch.Tensor:
        sizes.append(tensor.nbytes)
        return tensor.detach().clone()

    monkeypatch.setattr(offloading, "save_on_cpu", lambda pin_memory: saved_tensors_hooks(pack, lambda copy: copy))
    return sizes


def test_a_tensor_is_copied_again_only_after_a_change_in_place(copied) -> None:
    shared, x = torch.ones(3), torch.ones(3, requires_grad=True)
    with offloading_activations(pin_memory=False):
        y = x * shared + x * shared
        assert len(copied) == 1
        y = y + x * shared.add_(1)
    y.sum().backward()
    assert (len(copied), x.grad.tolist()) == (2, [4, 4, 4])


@pytest.mark.integration
@pytest.mark.parametrize("name", ["wan2.2-ti2v-5b-i2v", "wan2.1-1.3b"])
def test_the_dry_run_counts_what_torch_pins(name, copied) -> None:
    """With checkpointing. Without it, the meta device would save whole matrices of attention, unlike a GPU."""
    source = find_planned(name)
    settings = ["offload=true", "dtype=bfloat16", "batch=1", "accumulate=1", "checkpointing=true"]
    config = make_config("sgts", name, None, settings)
    size = size_of_run(source, config)
    with torch.device("meta"):
        net = build_part(source.blueprint.transformer).to(torch.bfloat16).requires_grad_(False)
        compression = source.blueprint.vae.get("scale_factor_spatial") or 8
        height, width = (side // compression for side in size.resolution)
        x = torch.empty(1, net.config.in_channels, (size.frames + 3) // 4, height, width, dtype=torch.bfloat16)
        t = torch.empty((1, size.tokens) if size.level_bytes else (1,))
        text = torch.empty(1, 512, net.config.text_dim, dtype=torch.bfloat16)
    checkpoint_blocks(net)
    with offloading_activations(pin_memory=True):
        net(x.requires_grad_(), t, text)
    pinned = sum(1 << (max(1, count) - 1).bit_length() for count in copied)  # torch rounds up to a power of two
    counted = estimate.host_memory(size, config)["offloaded activations"]
    assert pinned <= counted <= 1.1 * pinned
