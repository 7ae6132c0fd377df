"""Sends the samples of a batch through the denoiser together, although the pipeline handles one sample at a time.

To distil a diffusers pipeline that it has no special code for, pdmd gets each velocity from a `Loop`. A loop runs one
step of the unmodified pipeline, with any function as its network. `one_by_one` runs that loop for each sample, which is
slow for small samples. `together` gives the same result in three stages:

1. The loop runs for each sample without a network, only to collect the denoiser's arguments.
2. These arguments are joined into a batch, and the denoiser runs on it. A step may have several calls, as with CFG, and
   each call gets its own batch. The outputs are split up again, and are called a sample's "answers".
3. The loop runs for each sample again, gets its answers in place of a network, and applies guidance as usual.

The third stage is skipped if the pipeline hands the denoiser's output to its scheduler unchanged.
"""

from collections.abc import Iterable, Sequence
from itertools import chain
from typing import Any, NamedTuple

import torch
from torch import Tensor
from torch.utils._pytree import tree_flatten, tree_leaves, tree_unflatten

from pdmd.distributed import processes
from pdmd.errors import without_logged_warnings
from pdmd.teachers.families.stock.loop import Calls, Loop, Network
from pdmd.teachers.families.stock.recording import Condition

#: Samples with larger latents fill a GPU alone, and are never joined. This is FLUX.1's latent for 1024 x 1024 pixels.
LARGEST_JOINED_LATENT = 2**18
#: By the networks' dtype, the relative difference between a sample in a batch and the same sample alone that still
#: counts as rounding. The two use different kernels, and a GPU runs float32 convolutions with only ten bits of
#: mantissa.
TOLERANCE = {"float32": 5e-3, "bfloat16": 5e-2}


class Sample(NamedTuple):
    """A latent (1, ...) as the pipeline's scheduler steps it, its noise level (1,), and its condition."""

    latent: Tensor
    t: Tensor
    condition: Condition


def one_by_one(loop: Loop, network: Network, samples: Iterable[Sample]) -> list[Tensor]:
    """Return what the pipeline hands to its scheduler for each sample, with the network's gradient."""
    return [loop.model_output(network, *sample) for sample in samples]


def together(loop: Loop, network: Network, samples: Sequence[Sample], sharded: bool = False) -> list[Tensor]:
    """Return the same as `one_by_one`, from as few calls of the network as the shapes of the conditions allow.

    Set `sharded` if the network is sharded over several processes.
    """
    with without_logged_warnings():  # silence them once here, and not anew in each run of the loop
        calls = [loop.calls(*sample) for sample in samples]
    groups = _joinable_groups(loop, calls)
    if sharded and processes.any_rank(len(groups) > 1):  # all ranks must call a sharded network equally often
        return one_by_one(loop, network, samples)
    outputs: dict[int, Tensor] = {}
    for group in groups:
        if len(group) == 1:
            outputs[group[0]] = loop.model_output(network, *samples[group[0]])
            continue
        answers = _run_joined(loop, network, [calls[i] for i in group])
        with without_logged_warnings():
            for i, sample_answers in zip(group, answers, strict=True):
                outputs[i] = _model_output(loop, samples[i], calls[i], sample_answers)
    return [outputs[i] for i in range(len(samples))]


def check_batch(loop: Loop, network: Network, conditions: Sequence[Condition], dtype: str) -> None:
    """Check that the real `network` gives the second sample of a batch the same outputs as it gives that sample alone.

    The two samples differ in their latents and noise levels. They also get the two different `conditions`, provided
    that these can be joined.

    Raises ValueError if the outputs differ. A network that takes no such batch may raise any error.
    """
    latents = torch.randn(2, 1, *loop.latent_shape, generator=torch.Generator().manual_seed(0)).to(loop.device)
    levels = torch.tensor([[0.8], [0.4]], device=loop.device)
    first, second = map(Sample, latents, levels, conditions, strict=False)
    calls = [loop.calls(*first), loop.calls(*second)]
    if len(_joinable_groups(loop, calls)) > 1:  # the prompts may differ in length, so try one prompt for both samples
        calls[0] = loop.calls(first.latent, first.t, second.condition)
    if len(_joinable_groups(loop, calls)) > 1:
        raise ValueError("its network takes one noise level for a whole batch")
    _, in_batch = _run_joined(loop, network, calls)

    def compare(*args: Any, **kwargs: Any) -> Any:
        """Stand in for the network in a step of the second sample alone, and compare each call with the batch's."""
        alone = network(*args, **kwargs)
        expected, actual = _flattened(alone), _flattened(in_batch.pop(0))
        error = float((actual - expected).norm() / expected.norm().clamp(min=1e-12))
        if not error < TOLERANCE[dtype]:  # NaN fails too
            raise ValueError(f"its network's output differs by {error:.1%} in a batch")
        return alone

    loop.model_output(compare, *second)


def _joinable_groups(loop: Loop, calls: Sequence[Calls]) -> list[list[int]]:
    """Return the indices of the samples, in groups whose calls can be joined.

    Prompts of different lengths, for example, may end up in different groups.
    """
    groups: list[list[int]] = []
    for i, sample_calls in enumerate(calls):
        for group in groups:
            if _can_join_calls(calls[group[0]], sample_calls, loop.batch_sizes):
                group.append(i)
                break
        else:
            groups.append([i])
    return groups


def _can_join_calls(first: Calls, other: Calls, batch_sizes: Sequence[int]) -> bool:
    """Return whether each call for one sample can be joined with the same call for the other sample."""
    if len(first.arguments) != len(batch_sizes) or len(other.arguments) != len(batch_sizes):
        return False
    return all(map(can_join, first.arguments, other.arguments, batch_sizes, strict=False))


def _run_joined(loop: Loop, network: Network, calls: Sequence[Calls]) -> list[list[Any]]:
    """Run the network on the joined calls of a group. Return, for each sample, its output for each of its calls."""
    answers: list[list[Any]] = [[] for _ in calls]
    for k, batch_size in enumerate(loop.batch_sizes):
        args, kwargs = join([sample_calls.arguments[k] for sample_calls in calls], batch_size)
        outputs = split(network(*args, **kwargs), len(calls), batch_size)
        for sample_answers, output in zip(answers, outputs, strict=True):
            sample_answers.append(output)
    return answers


def _model_output(loop: Loop, sample: Sample, calls: Calls, answers: list[Any]) -> Tensor:
    """Return what the pipeline hands to its scheduler if the network gives these answers for the sample."""
    if calls.passes_prediction_on:
        return tree_leaves(answers)[0]
    return loop.model_output(lambda *args, **kwargs: answers.pop(0), *sample)


def _flattened(output: Any) -> Tensor:
    return torch.cat([y.flatten().float() for y in tree_leaves(output) if isinstance(y, Tensor)])


# Joining the arguments of several samples, and splitting the output
#
# Nothing here knows a particular model, so the shapes must show which arguments belong to a sample. `batch_size` is
# that of the pipeline's call for one sample: two if it computes both branches of guidance at once, and otherwise one.
#
# - A tensor or a list of the length `batch_size` belongs to the sample, and is concatenated.
# - A tensor without dimensions, such as a timestep, also belongs to the sample. It is repeated for each row.
# - Dicts, tuples and other lists are joined item by item.
# - Any other argument must be the same for all samples, and is passed once.


def can_join(first: Any, other: Any, batch_size: int) -> bool:
    """Return whether the arguments of two samples fit into one call."""
    if type(first) is not type(other):
        return False
    if isinstance(first, Tensor):
        if (first.shape, first.dtype) != (other.shape, other.dtype):
            return False
        return first.ndim == 0 or len(first) == batch_size or torch.equal(first, other)
    if isinstance(first, dict):
        return first.keys() == other.keys() and all(can_join(first[key], other[key], batch_size) for key in first)
    if isinstance(first, list) and len(first) == batch_size and len(other) == batch_size:
        return True
    if isinstance(first, list | tuple):
        return len(first) == len(other) and all(can_join(a, b, batch_size) for a, b in zip(first, other, strict=True))
    return bool(first == other)


def join(arguments: Sequence[Any], batch_size: int) -> Any:
    """Return the arguments of one call for all samples.

    `arguments` has those of each sample, and must pass `can_join`.
    """
    first = arguments[0]
    if isinstance(first, Tensor):
        if first.ndim == 0:
            return torch.stack(list(arguments)).repeat_interleave(batch_size)
        return torch.cat(list(arguments)) if len(first) == batch_size else first
    if isinstance(first, dict):
        joined = {}
        for key in first:
            joined[key] = join([argument[key] for argument in arguments], batch_size)
        return joined
    if isinstance(first, list) and len(first) == batch_size:
        return list(chain.from_iterable(arguments))
    if isinstance(first, list | tuple):
        return type(first)(join(column, batch_size) for column in zip(*arguments, strict=True))
    return first


def split(output: Any, sample_count: int, batch_size: int) -> list[Any]:
    """Return each sample's part of a joined call's output, nested as the output is.

    Raises ValueError unless the output has `batch_size` rows for each.
    """
    leaves, structure = tree_flatten(output, is_leaf=lambda value: isinstance(value, list))
    parts_of_each_leaf = [_split_leaf(leaf, sample_count, batch_size) for leaf in leaves]
    return [tree_unflatten(parts, structure) for parts in zip(*parts_of_each_leaf, strict=True)]


def _split_leaf(leaf: Any, sample_count: int, batch_size: int) -> list[Any]:
    """Cut a tensor or a list into a part for each sample. Any other value is given to all samples."""
    if not isinstance(leaf, Tensor | list):
        return [leaf] * sample_count
    if len(leaf) != sample_count * batch_size:
        raise ValueError(f"its network returns {len(leaf)} rows for {sample_count * batch_size}")
    if isinstance(leaf, list):
        return [leaf[i : i + batch_size] for i in range(0, len(leaf), batch_size)]
    # autograd would not let the pipeline change a view in place.
    return [part.clone() for part in leaf.split(batch_size)]
