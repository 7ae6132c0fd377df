"""The simulated card fails where a real one would, and counts its bytes. Other tests rely on both."""

import copy
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest
import torch
from torch import nn
from torch.autograd.graph import save_on_cpu
from torch.utils.checkpoint import checkpoint

from tests.support.simulation.card import card


def test_bytes_are_counted_until_they_are_freed() -> None:
    """Tests of offloading read these numbers, and pdmd reads them from torch.cuda."""
    with card(10_000) as gpu:
        x = torch.ones(1000).to("cuda")
        y = (x + x)[:10]
        assert (gpu.used, gpu.uploaded, y.device) == (8000, 4000, torch.device("cuda:0"))
        with pytest.raises(torch.OutOfMemoryError, match="CUDA out of memory"):
            x.clone()
        assert y.cpu().numpy().tolist() == [2] * 10
        del y
        assert (gpu.used, gpu.peak) == (4000, 8000)
        assert torch.cuda.mem_get_info() == (6000, 10_000)
        assert (torch.cuda.memory_allocated(), torch.cuda.max_memory_allocated()) == (4000, 8000)
        torch.cuda.reset_peak_memory_stats()
        assert gpu.peak == 4000
    assert x.is_cpu
    assert not torch.cuda.is_available()


def test_what_cuda_refuses_is_refused() -> None:
    """These are the mistakes that no test on a CPU can see."""
    with card(1e6, index=1):
        x = torch.ones(3, device="cuda")
        with pytest.raises(RuntimeError, match="same device"):
            x + torch.ones(3)
        with pytest.raises(RuntimeError, match="same device"):
            torch.ones(3)[x.long()]
        with pytest.raises(TypeError, match="to numpy"):
            np.asarray(x)
        with pytest.raises(RuntimeError, match="device type for generator"):
            torch.randn(3, device="cuda", generator=torch.Generator())
        with pytest.raises(RuntimeError, match="card of this process is cuda:1"):
            x.to("cuda:0")


def test_what_cuda_allows_stays_on_the_card() -> None:
    """A false alarm would make pdmd's code more careful than it has to be."""
    with card(1e6):
        x = torch.ones(3, device="cuda")
        results = [x * torch.tensor(2.0), x[torch.tensor([0, 1])], x.new_tensor([1.0]), copy.deepcopy(x)]
        results += [nn.functional.one_hot(x.long()), torch.ones(3).type_as(x), torch.tensor([1], device=x.device)]
        with ThreadPoolExecutor(1) as pool:
            results.append(pool.submit(lambda: x + torch.ones(3, device="cuda")).result())
        assert [result.device.type for result in results] == ["cuda"] * 8


def test_a_seed_gives_other_numbers_than_on_the_cpu() -> None:
    """Two samplers start from the same noise only if they draw it on the same device."""
    expected = torch.randn(4, generator=torch.Generator().manual_seed(1))
    with card(1e6):
        assert torch.equal(torch.randn(4, generator=torch.Generator().manual_seed(1)), expected)
        drawn = torch.randn(4, device="cuda", generator=torch.Generator("cuda").manual_seed(1))
    assert not torch.equal(drawn, expected)


def gradient_on(device: str) -> torch.Tensor:
    """A weight's gradient through autocast, checkpointing and offloaded activations."""
    torch.manual_seed(0)
    first, second = nn.Linear(4, 4).to(device), nn.Linear(4, 4).to(device)
    with torch.autocast(device, torch.bfloat16):
        x = checkpoint(lambda x: first(x).sin()[:, :4], torch.ones(2, 4, device=device), use_reentrant=False)
        with save_on_cpu(pin_memory=device == "cuda"):
            y = second(x)
    assert y.dtype == torch.bfloat16
    y[0].sum().backward()
    assert first.weight.grad is not None
    return first.weight.grad


def test_gradients_have_the_values_of_the_cpu() -> None:
    """Training on the card is real training."""
    with card(1e6):
        gradient = gradient_on("cuda")
        assert gradient.is_cuda
    assert torch.equal(gradient, gradient_on("cpu"))
