"""LoRA adapters on a frozen transformer, and the merging of LoRAs into a network's weights.

The teacher, the student and the critic can share one copy of the weights. `adapt` uses PEFT to put an adapter on the
frozen transformer, which is called the base. An adapter is active only while its `Adapted` runs, so between such calls
the base computes the teacher. PEFT's way of switching adapters is not used, because it also turns gradients on and off.

The second half of the file merges LoRAs into weights, both a trained adapter and the user's LoRA files. A `FineTune`
holds what such files change.
"""

import copy
import hashlib
import math
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

import torch
from peft import LoraConfig, inject_adapter_in_model
from peft.tuners.lora import LoraLayer
from torch import Tensor, nn

from pdmd.teachers.interface import Lora

#: The change B A of each layer's weight, by the layer's name: A (rank, in) and B (out, rank). For a convolution, A is
#: (rank, in, height, width) and B (out, rank, 1, 1).
Factors = dict[str, tuple[Tensor, Tensor]]
#: The random numbers of stochastic rounding repeat after this many weights. It is a prime, so that no two rows of a
#: matrix get the same numbers.
ROUNDING_PERIOD = 65521


def adapt(base: nn.Module, lora: Lora, targets: str) -> Adapted:
    """Add an adapter to the layers whose full name matches `targets`, replacing any adapter of the same name.

    The new adapter has no effect yet: B is 0, and A is drawn from the adapter's seed.
    """
    trainable_before = {id(p) for p in base.parameters() if p.requires_grad}
    remove(base, lora.name)
    config = LoraConfig(r=lora.rank, lora_alpha=lora.alpha, target_modules=targets)  # type: ignore[arg-type]
    with torch.random.fork_rng(devices=[]):  # PEFT initialises from the CPU's global random generator
        inject_adapter_in_model(config, base, lora.name)
    del base.peft_config  # PEFT has stored its configuration on the base as an attribute
    for layer in layers_of(base).values():
        # By default PEFT casts a layer's input to the adapter's float32. Autocast would only cast it back at once.
        layer.cast_input_dtype_enabled = False
    _switch(layers_of(base).values(), [])  # no adapter is active between calls

    net = Adapted(base, lora.name).float()
    _initialise(net, lora.seed)
    for p in base.parameters():  # PEFT has changed which parameters are trainable
        p.requires_grad_(id(p) in trainable_before)
    return net.requires_grad_(True)


class Adapted(nn.Module):
    """A base transformer with one of its adapters, as a network that can be called and trained.

    Its `parameters()` are only the adapter's weights, in float32. `paths` has the names of the adapted layers in the
    base.
    """

    def __init__(self, base: nn.Module, name: str) -> None:
        super().__init__()
        self.name = name
        self._base = (base,)  # in a tuple, so that torch does not count the base's weights as this network's
        layers = layers_of(base)
        self.paths, self._layers = list(layers), tuple(layers.values())
        # Register the adapter's modules, so that `parameters()` finds them. A ModuleDict's keys must not contain dots.
        modules_by_layer = {}
        for path, layer in layers.items():
            factor_modules = {"lora_A": layer.lora_A[name], "lora_B": layer.lora_B[name]}
            modules_by_layer[path.replace(".", "/")] = nn.ModuleDict(factor_modules)
        self.adapter = nn.ModuleDict(modules_by_layer)

    @property
    def base(self) -> nn.Module:
        return self._base[0]

    def forward(self, *args: Any, **kwargs: Any) -> Any:
        with switched(self._layers, self.name):
            return self.base(*args, **kwargs)

    def parts(self) -> dict[str, tuple[Any, Any]]:
        """Return the modules A and B of each adapted layer, by the layer's name in the base."""
        adapter: Any = self.adapter
        layers = {path: adapter[path.replace(".", "/")] for path in self.paths}
        return {path: (layer["lora_A"], layer["lora_B"]) for path, layer in layers.items()}

    def factors(self) -> Factors:
        """Return the adapter's factors A and B for each layer. B includes the scale alpha / rank."""
        parts = self.parts()
        return {path: (a.weight.detach(), b.weight.detach() * self.scale(path)) for path, (a, b) in parts.items()}

    def scale(self, path: str) -> float:
        """Return the scale alpha / rank of an adapted layer."""
        layer: Any = self.base.get_submodule(path)
        return float(layer.scaling[self.name])


def _initialise(net: Adapted, seed: int) -> None:
    """Draw each A of an adapter uniformly between -1 / sqrt(fan_in) and 1 / sqrt(fan_in), and set each B to zero."""
    rng = torch.Generator().manual_seed(seed)
    for a, b in net.parts().values():
        fan_in = a.weight[0].numel()
        a.weight.data.copy_(torch.empty(a.weight.shape).uniform_(-1, 1, generator=rng) / math.sqrt(fan_in))
        b.weight.data.zero_()


def remove(base: nn.Module, name: str) -> None:
    """Remove an adapter from the base, if there is one of this name. Afterwards no adapter is active."""
    layers = layers_of(base).values()
    for layer in layers:
        if name in layer.lora_A:
            layer.delete_adapter(name)
    _switch(layers, [])


def base_of(net: nn.Module) -> nn.Module:
    """Return the base of an `Adapted`. Any other network is returned unchanged."""
    return net.base if isinstance(net, Adapted) else net


def adapters_of(base: nn.Module) -> list[nn.Module]:
    """Return the modules that hold the A and B layers of all adapters on a network."""
    modules: list[nn.Module] = []
    for layer in layers_of(base).values():
        modules += [layer.lora_A, layer.lora_B]
    return modules


def layers_of(base: nn.Module) -> dict[str, Any]:
    """Return the layers that have adapters, by their names in the base."""
    return {path: module for path, module in base.named_modules() if isinstance(module, LoraLayer)}


@contextmanager
def switched(layers: Collection[LoraLayer], name: str | None) -> Iterator[None]:
    """Activate one adapter on these layers, or none, and restore the previous adapter after the block."""
    before = active_adapters(layers)
    _switch(layers, [name] if name else [])
    try:
        yield
    finally:
        _switch(layers, before)


def active_adapters(layers: Collection[LoraLayer]) -> list[str]:
    """Return the names of the adapters that are active on these layers: a list of one name, or an empty list."""
    if not layers:
        return []
    first_layer = next(iter(layers))  # all layers are switched together
    return first_layer.active_adapters


def _switch(layers: Collection[LoraLayer], names: list[str]) -> None:
    """Make the adapters with these names the active ones. An empty list turns all adapters off."""
    for layer in layers:
        layer._active_adapter = names  # PEFT's set_adapter would also change requires_grad


# Merging LoRAs into weights


@dataclass
class FineTune:
    """What LoRA files change in a network.

    factors   the low-rank changes, by the name of the layer
    dense     the differences that are not low-rank, by the name of the parameter
    encoders  if the network is a denoiser, what the same files change in the text encoders, by the name of the encoder
    """

    factors: Factors
    dense: dict[str, Tensor]
    encoders: dict[str, FineTune] = field(default_factory=dict)

    def add(self, change: FineTune) -> None:
        """Add another change to this one, in place.

        If both change the same layer, their factors are concatenated along the rank, so that B A is the sum of both
        changes.
        """
        for path, (a, b) in change.factors.items():
            if path in self.factors:
                first_a, first_b = self.factors[path]
                a, b = torch.cat([first_a.cpu(), a.cpu()]), torch.cat([first_b.cpu(), b.cpu()], dim=1)
            self.factors[path] = a, b
        for name, difference in change.dense.items():
            self.dense[name] = self.dense[name] + difference if name in self.dense else difference
        for name, encoder_change in change.encoders.items():
            self.encoders.setdefault(name, FineTune({}, {})).add(encoder_change)


def padded(factors: Factors) -> Factors:
    """Return the same changes with one rank for all layers, as loaders expect. Smaller ranks are padded with zeros."""
    rank = max((len(a) for a, _ in factors.values()), default=0)
    same_rank = {}
    for path, (a, b) in factors.items():
        missing_rank = rank - len(a)
        if missing_rank:
            a = torch.cat([a, a.new_zeros(missing_rank, *a.shape[1:])])
            b = torch.cat([b, b.new_zeros(len(b), missing_rank, *b.shape[2:])], dim=1)
        same_rank[path] = a, b
    return same_rank


def product(a: Tensor, b: Tensor) -> Tensor:
    """Return the change B A, in the shape of the layer's weight."""
    return (b.flatten(1) @ a.flatten(1)).reshape(len(b), *a.shape[1:])


def add_to_weight(weight: Tensor, difference: Tensor) -> Tensor:
    """Return weight + difference, in the weight's dtype. Every merge of a LoRA goes through here.

    If the GPU has no room for the sum, it is computed on the CPU and then overwrites `weight`.
    """

    def add(weight: Tensor, difference: Tensor) -> Tensor:
        return round_merged_weight(weight.float() + difference, weight.dtype)

    result = _where_it_fits(add, weight.device, weight, difference)
    return result if result.device == weight.device else weight.copy_(result)


def _where_it_fits(compute: Callable[..., Tensor], device: torch.device, *inputs: Tensor) -> Tensor:
    """Return compute(*inputs), computed on the device. Fall back to the CPU if the device runs out of memory."""
    with suppress(torch.OutOfMemoryError):
        return compute(*(x.to(device) for x in inputs))
    return compute(*(x.cpu() for x in inputs))


def round_merged_weight(x: Tensor, dtype: torch.dtype) -> Tensor:
    """Convert the float32 weight x, into which a LoRA has been merged, to a dtype.

    Rounding to the nearest bfloat16 would undo most changes below a thousandth of the weight. So x is rounded
    stochastically: up or down, with x as the mean (reports/lora). The random numbers are the same on every device.
    """
    if dtype != torch.bfloat16:
        return x.to(dtype)
    # A bfloat16 is the upper 16 bits of a float32. So add a random number to the lower 16 bits, and then clear them.
    step = 2**16
    rng = torch.Generator().manual_seed(0)
    period = torch.randint(step, (ROUNDING_PERIOD,), generator=rng, dtype=torch.int32).to(x.device)
    offsets = period.repeat(math.ceil(x.numel() / ROUNDING_PERIOD))[: x.numel()].view(x.shape)
    bits = (x.view(torch.int32) + offsets) & -step  # -step has only the upper 16 bits set
    return bits.view(torch.float32).to(dtype)


def with_change(name: str, weight: Tensor, change: FineTune) -> Tensor:
    """Return the parameter `weight` with the change applied. `name` is the parameter's name in its network."""
    if name in change.dense:
        weight = add_to_weight(weight, change.dense[name])
    path = name.removesuffix(".weight")
    if name.endswith(".weight") and path in change.factors:
        a, b = (factor.to(weight.device) for factor in change.factors[path])
        weight = add_to_weight(weight, product(a, b))
    return weight


def merge_factors(net: nn.Module, factors: Factors) -> None:
    """Merge low-rank changes into the weights of a network that has no adapters."""
    for path, (a, b) in factors.items():
        weight = net.get_parameter(f"{path}.weight")
        weight.data = add_to_weight(weight.data, _where_it_fits(product, weight.device, a, b))


def change_encoder(encoder: nn.Module, change: FineTune) -> None:
    """Merge a change into a text encoder's weights."""

    def add(name: str, difference: Tensor) -> None:
        weight = encoder_parameter(encoder, name)
        weight.data = add_to_weight(weight.data, difference)

    for path, (a, b) in change.factors.items():
        add(f"{path}.weight", product(a, b))
    for name, difference in change.dense.items():
        add(name, difference)


def encoder_parameter(encoder: nn.Module, name: str) -> nn.Parameter:
    """Return a text encoder's parameter by the name that it has in a checkpoint.

    In checkpoints of CLIPTextModel, names begin with "text_model.". In transformers 5 the model has no such submodule,
    so the prefix is dropped.
    """
    has_prefix = "text_model" in dict(encoder.named_children())
    return encoder.get_parameter(name if has_prefix else name.removeprefix("text_model."))


def changes_sha256(changes: Iterable[tuple[str, FineTune]]) -> str:
    """Return one hash over changes of text encoders. `changes` has pairs of an encoder's name and its change."""
    digest = hashlib.sha256()
    for encoder, change in changes:
        for layer, (a, b) in sorted(change.factors.items()):
            digest.update(f"{encoder} {layer}".encode() + a.numpy().tobytes() + b.numpy().tobytes())
        for name, x in sorted(change.dense.items()):
            digest.update(f"{encoder} {name}".encode() + x.float().numpy().tobytes())
    return digest.hexdigest()


def copy_without_adapters(net: nn.Module, dtype: torch.dtype = torch.float32) -> nn.Module:
    """Return a plain network in `dtype` that computes the same as `net`, and shares no weights with it.

    For an `Adapted`, that is a copy of the base with this one adapter merged into its weights. For a base, it is a copy
    of the base's own weights. Either way, the copy has no adapter layers left.
    """
    merged = without_adapters(copy.deepcopy(base_of(net)))
    for p in merged.parameters():  # float32 first, since `in_dtype` skips the modules that diffusers keeps in float32
        p.data = p.data.float()
    if dtype != torch.float32:
        in_dtype(merged, dtype)
    if isinstance(net, Adapted):
        merge_factors(merged, net.factors())
    return merged


def merged_in_place(net: Adapted) -> nn.Module:
    """Merge an adapter into the weights of its base, and return the base. Any other adapter on that base is lost."""
    factors = net.factors()
    merge_factors(without_adapters(net.base), factors)
    return net.base


def without_adapters(base: nn.Module) -> nn.Module:
    """Remove all adapters from a network in place, without merging them. Returns the same network."""
    for path, layer in layers_of(base).items():
        base.set_submodule(path, layer.get_base_layer())
    return base


def in_dtype(net: Any, dtype: torch.dtype) -> nn.Module:
    """Cast a network's weights in place and return it. Modules that diffusers keeps in float32 are skipped."""
    kept_in_float32 = net._keep_in_fp32_modules or ()
    for name, p in net.named_parameters():
        if not any(part in kept_in_float32 for part in name.split(".")):
            p.data = p.data.to(dtype)
    return net
