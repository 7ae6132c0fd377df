"""Counts a teacher's FLOPs and activation memory by running it without weights.

With these counts, pdmd estimates a run's memory and time before it downloads the model.

The teacher's networks are on torch's meta device, where a tensor has a shape but no values, so even a huge model runs
in little memory. `Weightless` intercepts every operation of torch, and adds up its FLOPs and the bytes of the tensors
that it creates.

Start at `count`. It runs the three parts of a sample: encoding the prompt, one pass of the denoiser, and decoding. A
"stock" teacher does these through diffusers' own pipeline. Any other teacher has a "family", a class of pdmd's with a
method for each part. The classes below `count` are the machinery that intercepts torch.
"""

import math
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn.functional import scaled_dot_product_attention
from torch.overrides import TorchFunctionMode
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves, tree_map_only
from torch.utils.flop_counter import flop_registry

from pdmd.errors import explained, without_logged_warnings
from pdmd.io.libraries.differences import autocast_without_weights
from pdmd.teachers.families.pipeline import PipelineTeacher
from pdmd.teachers.families.stock.survey import survey
from pdmd.teachers.families.stock.teacher import StockTeacher
from pdmd.teachers.families.stock.tiles import enable_tiles
from pdmd.teachers.runtime.embeddings import empty_encoder
from pdmd.teachers.sources.model_files import Settings
from pdmd.train.memory.machine import GB

#: A new tensor with up to this many elements gets real values, even if it is asked for on the meta device.
MOST_REAL_ELEMENTS = 2**20
#: A sample that takes more bytes to decode is counted in tiles, as a GPU of 24 GB would have to decode it.
MOST_UNTILED_BYTES = 20 * GB
aten = torch.ops.aten
#: Operations whose result cannot be rebuilt from a cached layout. The shape that `index` returns depends on a mask's
#: values, and the result of `_unsafe_view` shares its input's memory.
UNCACHED = (aten.index.Tensor, aten._unsafe_view.default)
#: A tensor's shape, strides and dtype.
Layout = tuple[torch.Size, tuple[int, ...], torch.dtype]


@dataclass(frozen=True)
class Counts:
    """The FLOPs and memory that one sample takes, in float32.

    settings         the settings that it was counted with, such as height, width and frames
    latent           the elements of the sample's latent
    guided           whether a step of the teacher takes two passes
    linear_flops     the operations of a forward pass of the denoiser, without attention
    attention_flops  the operations of attention in that pass
    saved            the bytes that the pass keeps for the backward pass
    block_saved      the part of `saved` that the largest block keeps
    between_blocks   the elements of all blocks' outputs, which gradient checkpointing keeps
    encoding         the peak bytes of activations while a prompt is encoded
    decoding         the peak bytes of activations while the sample is decoded
    prompt           the elements of an encoded prompt
    """

    settings: Settings
    latent: int
    guided: bool
    linear_flops: float
    attention_flops: float
    saved: float
    block_saved: float
    between_blocks: int
    encoding: float
    decoding: float
    prompt: int


def count(teacher: PipelineTeacher) -> Counts:
    """Count the FLOPs and memory of one sample.

    The teacher must come from `empty_teacher`. Counting modifies it, so it is of no other use afterwards. Raises
    UserError if the teacher cannot run without weights.
    """
    for part in teacher.encoders:  # add the encoders that the pipeline lacks, also without weights
        if getattr(teacher.pipeline, part) is None:
            setattr(teacher.pipeline, part, empty_encoder(teacher.pipeline_files, part))
    with (
        explained(f"the pipeline of {teacher.name} does not run without weights"),
        weightless() as counter,
        autocast_without_weights(),
        torch.no_grad(),
    ):
        _skip_repeated_work(teacher.pipeline.vae, counter)
        return _count_stock(teacher, counter) if isinstance(teacher, StockTeacher) else _count_family(teacher, counter)


def _count_stock(teacher: StockTeacher, counter: Weightless) -> Counts:
    """Count a stock teacher, by running its pipeline's own loop without guidance.

    `survey` tries the pipeline out. It returns the pipeline's denoising loop with and without guidance, and an encoded
    `example` prompt to run them on.
    """
    net: Any = teacher.experts[0]
    surveyed = survey(teacher.loop(), teacher.settings, net)
    loop, example = surveyed.unguided, surveyed.example
    latent = torch.zeros(1, *loop.latent_shape)
    encoding = counter.peak_of(lambda: loop.record(example.prompt, example.image))  # `record` runs the encoders
    decoding = counter.peak_of(lambda: loop.decode(latent, example))
    if decoding > MOST_UNTILED_BYTES and enable_tiles(teacher.pipeline.vae):
        decoding = counter.peak_of(lambda: loop.decode(latent, example))
    pass_counts = _count_forward(counter, net, lambda: loop.model_output(net, latent, torch.tensor([0.5]), example))
    prompt_elements = _elements(example.recordings[loop.name])
    is_guided = surveyed.guided.passes > 1
    latent_elements = math.prod(surveyed.guided.latent_shape)
    return Counts(surveyed.settings, latent_elements, is_guided, *pass_counts, encoding, decoding, prompt_elements)


def _count_family(teacher: PipelineTeacher, counter: Weightless) -> Counts:
    """Count a teacher by running its family's methods, with the longest prompt that its text encoder reads."""
    teacher.device = torch.device("meta")
    net, latent = teacher.experts[0], torch.zeros(1, *teacher.shape(teacher.frames))
    images = [np.zeros((*teacher.size, 3), np.uint8)] if teacher.first_frames else None
    conds = []  # receives the encoded prompt, since `peak_of` returns only the bytes
    with without_logged_warnings():  # pipelines warn that they cut the prompt
        encoding = counter.peak_of(lambda: conds.append(teacher.encode(["a " * teacher.length], images)))
    (cond,) = conds
    decoding = counter.peak_of(lambda: teacher.run_decoder(latent))
    pass_counts = _count_forward(counter, net, lambda: teacher.velocity(net, latent, torch.tensor([0.5]), cond))
    prompt_elements = _elements([cond, getattr(cond, "__dict__", None)])  # `cond` is a tensor, or holds tensors
    is_guided = teacher.calls_at(1.0) > 1  # the passes of a step at noise level 1; guidance takes two
    return Counts(teacher.settings, latent.numel(), is_guided, *pass_counts, encoding, decoding, prompt_elements)


def _elements(tree: Any) -> int:
    return sum(x.numel() for x in tree_leaves(tree) if isinstance(x, Tensor))


def _count_forward(counter: Weightless, net: Any, forward: Callable[[], Tensor]) -> tuple[int, int, int, int, int]:
    """Count a forward pass of the denoiser with gradient.

    Return these fields of `Counts`: linear_flops, attention_flops, saved, block_saved and between_blocks. A block is a
    part of the network that gradient checkpointing would recompute.
    """
    saved_by_block: list[int] = []
    output_elements: list[int] = []

    def run_block(block: nn.Module, *args: Any, **kwargs: Any) -> Any:
        before = counter.live
        output = block(*args, **kwargs)
        saved_by_block.append(counter.live - before)
        output_elements.extend(x.numel() for x in tree_leaves(output) if isinstance(x, Tensor))
        return output

    # Nothing is checkpointed here. This only makes diffusers call `run_block` for each block.
    if net._supports_gradient_checkpointing:
        net.enable_gradient_checkpointing(run_block)
    net.requires_grad_(True)
    counter.flops = counter.attention_flops = 0
    with torch.enable_grad():
        saved = counter.peak_of(forward)
    return counter.flops, counter.attention_flops, saved, max(saved_by_block, default=saved), sum(output_elements)


class Weightless(TorchDispatchMode):
    """Runs networks whose weights are on the meta device, and counts their operations and the memory of their results.

    Whatever is computed from a weight has a shape but no values. Tokens, masks and timesteps keep their values, because
    pipelines branch on them.

    flops, attention_flops  the operations so far; `_CountAttention` adds to the second
    live, peak              the bytes of the meta tensors that have been created and not yet freed: now, and at most
    """

    def __init__(self) -> None:
        super().__init__()
        self.flops = self.attention_flops = self.live = self.peak = 0
        self._live_storage_ids: set[int] = set()
        self._layout_by_call: dict[str, Layout] = {}

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = dict(kwargs or {})
        inputs = [x for x in tree_leaves((args, kwargs)) if isinstance(x, Tensor)]
        if not any(x.is_meta for x in inputs):
            return self._with_values(func, args, kwargs)

        # Two kinds of operation need values that a meta tensor does not have. Reading a number gives 0, and writing
        # into a real tensor leaves that tensor as it is.
        if func is aten._local_scalar_dense.default:  # `.item()`
            return 0
        writes_into_real_tensor = func._schema.is_mutable and isinstance(args[0], Tensor) and not args[0].is_meta
        if writes_into_real_tensor:
            return args[0]

        # Move all arguments to the meta device. An index stays real: a mask's values decide the shape of the result.
        indexes_meta_tensor = func is aten.index.Tensor and args[0].is_meta
        if not indexes_meta_tensor:
            args, kwargs = tree_map_only(Tensor, lambda x: x.to("meta"), (args, kwargs))
        if "device" in kwargs:
            kwargs["device"] = torch.device("meta")

        result = self._without_values(func, args, kwargs)
        if formula := flop_registry.get(func._overloadpacket):
            self.flops += formula(*args, **kwargs, out_val=result)
        self._track(result, inputs)
        return result

    def _with_values(self, func: Any, args: Any, kwargs: dict[str, Any]) -> Any:
        """Run an operation that has no meta tensor among its inputs.

        A pipeline creates tensors such as masks and timesteps on its network's device, which here is the meta device.
        It needs their values, so a small new tensor is created on the CPU instead.
        """
        result = func(*args, **kwargs)
        if isinstance(result, Tensor) and result.is_meta and result.numel() <= MOST_REAL_ELEMENTS:
            return func(*args, **kwargs | {"device": torch.device("cpu")})
        return result

    def _without_values(self, func: Any, args: Any, kwargs: dict[str, Any]) -> Any:
        """Run an operation on the meta device.

        torch takes a millisecond to work out a result's shape, which adds up over a network's many equal blocks. So the
        result's layout is cached. If the same operation comes again with arguments of the same layouts, it is skipped,
        and an empty tensor of the cached layout is returned.
        """
        returns_one_tensor = [str(output.type) for output in func._schema.returns] == ["Tensor"]
        makes_new_tensor = returns_one_tensor and not func._schema.returns[0].alias_info
        if not makes_new_tensor or func in UNCACHED:
            return func(*args, **kwargs)
        call = f"{func} {tree_map_only(Tensor, _layout, (args, kwargs))}"
        if call not in self._layout_by_call:
            self._layout_by_call[call] = _layout(func(*args, **kwargs))
        shape, stride, dtype = self._layout_by_call[call]
        return torch.empty_strided(shape, stride, dtype=dtype, device="meta")

    def _track(self, result: Any, inputs: list[Tensor]) -> None:
        """Count the memory of the new tensors in a result until it is freed. A view of an input takes no memory."""
        input_storage_ids = {id(x.untyped_storage()) for x in inputs}
        for x in tree_leaves(result):
            if not isinstance(x, Tensor):
                continue
            storage = x.untyped_storage()
            if id(storage) not in input_storage_ids and id(storage) not in self._live_storage_ids:
                self._live_storage_ids.add(id(storage))
                self.live += storage.nbytes()
                weakref.finalize(storage, self._free, id(storage), storage.nbytes())
        self.peak = max(self.peak, self.live)

    def _free(self, storage_id: int, size: int) -> None:
        self._live_storage_ids.remove(storage_id)
        self.live -= size

    def peak_of(self, run: Callable[[], object]) -> int:
        """Call a function, and return the most bytes that it took at a time, on top of those already in use."""
        earlier_peak, live_before = self.peak, self.live
        self.peak = live_before
        run()
        taken = self.peak - live_before
        self.peak = max(earlier_peak, self.peak)
        return taken


def _layout(x: Tensor) -> Layout:
    return x.shape, x.stride(), x.dtype


class _FusedAttention(torch.autograd.Function):
    """A stand-in for attention that saves the same tensors for the backward pass as a GPU's fused kernel does.

    On the meta device, torch itself would save the whole attention matrix.
    """

    @staticmethod
    def forward(ctx: Any, query: Tensor, key: Tensor, value: Tensor) -> Tensor:
        output = query.new_empty(*query.shape[:-1], value.shape[-1])
        ctx.save_for_backward(query, key, value, output)
        return output


class _CountAttention(TorchFunctionMode):
    """Replaces each call of `scaled_dot_product_attention` by `_FusedAttention`, and adds its FLOPs to the counter."""

    def __init__(self, counter: Weightless) -> None:
        super().__init__()
        self.counter = counter

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func is not scaled_dot_product_attention:
            return func(*args, **kwargs or {})
        named = dict(zip(("query", "key", "value"), args, strict=False)) | (kwargs or {})
        query, key, value = named["query"], named["key"], named["value"]
        # Two matrix products, query x key and weights x value, at two FLOPs for each multiplication.
        self.counter.attention_flops += (
            2 * math.prod(query.shape[:-1]) * key.shape[-2] * (key.shape[-1] + value.shape[-1])
        )
        return _FusedAttention.apply(query, key, value)


@contextmanager
def weightless() -> Iterator[Weightless]:
    """Run the block without weights, and yield the counter of its operations and memory."""
    with Weightless() as counter, _CountAttention(counter):
        yield counter


@dataclass(frozen=True)
class _TensorSpec:
    """The shape and dtype of a tensor. Keeping them, unlike the tensor, does not count as memory in use."""

    shape: torch.Size
    dtype: torch.dtype


class _CountedOnce:
    """Replaces a network's `forward`, and really runs it only once for each shape of its arguments.

    This saves time, because an autoencoder calls its networks for each of hundreds of tiles. A later call with the same
    shapes is counted with the same peak memory, and gets empty tensors of the right shapes.

    A call may also change its arguments: Wan's autoencoder passes lists, in which the network caches frames for the
    next call. So a later call also fills those lists with empty tensors, of the shapes that the first call left there.
    """

    def __init__(self, net: nn.Module, counter: Weightless) -> None:
        # `weight` serves only to make new tensors on the network's device.
        self.forward, self.weight, self.counter = net.forward, next(net.parameters()), counter
        #: The shapes of a call's arguments -> (its peak bytes, the specs of its result and of its lists afterwards).
        self.calls: dict[str, tuple[int, Any]] = {}

    def __call__(self, x: Tensor, *args: Any, **kwargs: Any) -> Any:
        if not x.is_meta:  # drop the values: CogVideoX's decoder would really enlarge them to the size of the clip
            x = self._empty_tensor(_spec_of(x))
        key = str(tree_map_only(Tensor, _spec_of, (x, args, kwargs)))
        lists = [argument for argument in (*args, *kwargs.values()) if isinstance(argument, list)]
        if key in self.calls:
            return self._replay(key, lists)
        results = []
        peak = self.counter.peak_of(lambda: results.append(self.forward(x, *args, **kwargs)))
        self.calls[key] = peak, tree_map_only(Tensor, _spec_of, (results[0], lists))
        return results[0]

    def _replay(self, key: str, lists: list[list[Any]]) -> Any:
        """Count the peak of an earlier call again, refill the `lists` as it did, and return a result like its own."""
        peak, specs = self.calls[key]
        self.counter.peak = max(self.counter.peak, self.counter.live + peak)
        for argument in lists:
            argument.clear()  # before new tensors are made, so that old and new entries are not counted together
        result, contents = tree_map_only(_TensorSpec, self._empty_tensor, specs)
        for argument, content in zip(lists, contents, strict=True):
            argument.extend(content)
        return result

    def _empty_tensor(self, spec: _TensorSpec) -> Tensor:
        return self.weight.new_empty(spec.shape, dtype=spec.dtype)


def _spec_of(x: Tensor) -> _TensorSpec:
    return _TensorSpec(x.shape, x.dtype)


def _skip_repeated_work(vae: nn.Module, counter: Weightless) -> None:
    """Make an autoencoder quick to count: run each size of tile only once, and do not blend the tiles.

    Blending is slow to count, because it takes operations for each row of pixels. It works in place, so skipping it
    hardly changes the memory.
    """
    # EasyAnimate's layers remember earlier frames, so the arguments alone do not decide the shape of a result.
    has_state = hasattr(vae, "_clear_conv_cache")
    for name, net in vae.named_children():
        if name in ("encoder", "decoder") and not has_state:
            vars(net)["forward"] = _CountedOnce(net, counter)
    for name in "blend_h", "blend_v", "blend_t":
        vars(vae)[name] = lambda neighbour, tile, extent: tile
