"""How well a small LoRA arrives in bfloat16: the figures in reports/lora/README.md.

python -m tests.scripts.lora_rounding RUN

RUN is a fully trained student of `sprites`. The LoRA is its change of the teacher's weights, cut to a low rank and
scaled down. The base is stored in bfloat16, as most published models are.
"""

from __future__ import annotations

import copy
import re
import sys
from collections.abc import Callable

import torch
from torch import Tensor, nn

from pdmd.sample import load_model, noise
from pdmd.teachers import Lora, load_teacher
from pdmd.teachers.runtime.lora import Factors, adapt, in_dtype, merge_factors, product

RANK = 8
#: The norm of the LoRA's change, as a share of the norm of the weights that it changes.
SHARES = (0.0003, 0.001, 0.003, 0.01)
PROMPTS = ("a red circle moving left", "a blue square", "a green triangle moving up", "two yellow circles")
LEVELS = (1.0, 0.9, 0.7, 0.4)


def low_rank_change(base: nn.Module, student: nn.Module, targets: str) -> Factors:
    """The student's change of the layers that adapters change, with the norm of these layers' weights."""
    factors, changes, weights = {}, 0.0, 0.0
    for path, layer in base.named_modules():
        if re.fullmatch(targets, path):
            u, s, v = torch.linalg.svd(student.get_submodule(path).weight - layer.weight, full_matrices=False)
            factors[path] = v[:RANK], u[:, :RANK] * s[:RANK]
            changes += float(s[:RANK].square().sum())
            weights += float(layer.weight.square().sum())
    return scaled(factors, (weights / changes) ** 0.5)


def scaled(factors: Factors, scale: float) -> Factors:
    return {path: (a, scale * b) for path, (a, b) in factors.items()}


def merged(net: nn.Module, factors: Factors, targets: str) -> nn.Module:
    """pdmd's merge."""
    merge_factors(net, factors)
    return net


def rounded_to_nearest(net: nn.Module, factors: Factors, targets: str) -> nn.Module:
    for path, (a, b) in factors.items():
        weight = net.get_parameter(f"{path}.weight")
        weight.data = (weight.float() + product(a, b)).to(weight.dtype)
    return net


def unmerged(net: nn.Module, factors: Factors, targets: str) -> nn.Module:
    adapter = adapt(net, Lora("small", RANK, RANK, 0), targets)
    for path, (layer_a, layer_b) in adapter.parts().items():
        layer_a.weight.data, layer_b.weight.data = factors[path]
    return adapter


WAYS: dict[str, Callable[[nn.Module, Factors, str], nn.Module]] = {
    "rounded to nearest": rounded_to_nearest,
    "rounded stochastically": merged,
    "not merged": unmerged,
}


@torch.no_grad()
def main(run: str) -> None:
    teacher = load_teacher("sprites")
    targets, half = teacher.adapted_layers, in_dtype(copy.deepcopy(teacher.experts[0]), torch.bfloat16)
    base = copy.deepcopy(half).float()
    change = low_rank_change(teacher.experts[0], load_model(run).experts[0], targets)
    x, cond = noise(teacher, range(len(PROMPTS)), teacher.frames), teacher.encode(PROMPTS)

    def output(net: nn.Module, in_bfloat16: bool) -> Tensor:
        with torch.autocast("cpu", torch.bfloat16, enabled=in_bfloat16):
            return net(x, 1000 * torch.tensor(LEVELS), cond, return_dict=False)[0].float()

    of_base, of_half = output(base, False), output(half, True)
    print(f"Without a LoRA, the error is {100 * (of_half - of_base).norm() / of_base.norm():.2f} %.\n")
    print(f"| change of the weights | {' | '.join(WAYS)} |\n|---{'|---' * len(WAYS)}|")
    for share in SHARES:
        factors = scaled(change, share)
        exact = output(merged(copy.deepcopy(base), factors, targets), False)
        effect, cells = exact - of_base, []
        for way in WAYS.values():
            result = output(way(copy.deepcopy(half), factors, targets), True)
            error = (result - exact).norm() / exact.norm()
            strength = ((result - of_half) * effect).sum() / effect.square().sum()
            cells.append(f"{100 * error:.2f} % ({strength:.2f})")
        print(f"| {100 * share:g} % | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
