"""Where pdmd meets the caller's program. Each public function converts its arguments with the functions here.

A converter takes the argument's name, such as "seeds", and its value. It returns a value of Python's own types, or
raises UserError with one line that names the argument. Nothing here imports torch, numpy or pandas.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

from pdmd.errors import UserError

T = TypeVar("T")
#: A value with a longer repr is named by its type.
MAX_SHOWN = 40


def as_device(name: str, value: object) -> str:
    """A device as torch names it, from a string, a torch.device, or the index of a GPU."""
    if isinstance(value, str) or _is_torch(value, "device"):
        return str(value)
    index = _scalar(value)
    if type(index) is int and index >= 0:
        return f"cuda:{index}"
    raise refusal(name, value, 'a device, such as "cuda" or torch.device("cpu")')


def as_dtype(name: str, value: object) -> str:
    """The name of a dtype, such as "bfloat16", from a string or from a dtype of torch or numpy."""
    if isinstance(value, str) or _is_torch(value, "dtype"):
        return str(value).removeprefix("torch.")
    numpy = sys.modules.get("numpy")
    if numpy:
        is_scalar_type = isinstance(value, type) and issubclass(value, numpy.generic)  # such as numpy.float32
        if is_scalar_type or isinstance(value, numpy.dtype):
            return str(numpy.dtype(value))
    raise refusal(name, value, 'a dtype, such as "bfloat16" or torch.float32')


def as_path(name: str, value: object) -> Path:
    """A path, from a string or any path-like object."""
    if isinstance(value, str | os.PathLike):
        return Path(os.fsdecode(value))
    raise refusal(name, value, "a path")


def as_name(name: str, value: object) -> str:
    """A name that may also be a path, such as that of a model. A string stays as it was typed."""
    if isinstance(value, str | os.PathLike):
        return str(os.fsdecode(value))
    raise refusal(name, value, "a name or a path")


def as_text(name: str, value: object) -> str:
    """A string. That of numpy becomes Python's; any other subclass stays, since it may carry more than its text."""
    if isinstance(value, str):
        return str(value) if hasattr(value, "dtype") else value
    raise refusal(name, value, "a string")


def as_flag(name: str, value: object) -> bool:
    """True or False, also from 0, 1 and None."""
    flag = _scalar(value)
    if flag is None or (isinstance(flag, int) and flag in (0, 1)):
        return bool(flag)
    raise refusal(name, value, "True or False")


def as_int(name: str, value: object) -> int:
    """An integer, from any number that is whole, such as numpy.int64(3), torch.tensor(3) or 3.0."""
    number = _scalar(value)
    if isinstance(number, int) or (isinstance(number, float) and number.is_integer()):
        return int(number)
    raise refusal(name, value, "a whole number")


def as_float(name: str, value: object) -> float:
    """A float, from any real number of Python, numpy or torch."""
    number: Any = _scalar(value)
    if hasattr(number, "as_integer_ratio"):  # also a Fraction and a Decimal
        return float(number)
    raise refusal(name, value, "a number")


def as_list(name: str, values: object, convert: Callable[[str, Any], T]) -> list[T]:
    """A list of converted items, from a list, a tuple, a range, an iterator, an array, a tensor or a Series. A set is
    refused, because its order changes between runs."""
    items = values.tolist() if hasattr(values, "tolist") else values
    if not isinstance(items, Iterable) or isinstance(items, str | bytes | dict | set | frozenset):
        raise refusal(name, values, "a list")
    if hasattr(items, "columns"):  # a DataFrame yields the names of its columns
        raise refusal(name, values, "a list, such as one of its columns")
    return [convert(f"{name}[{i}]", item) for i, item in enumerate(items)]


def as_items(name: str, values: object, convert: Callable[[str, Any], T]) -> list[T]:
    """Like `as_list`, but also from a set or the keys of a dict, in the order in which the caller's loop gets them."""
    return as_list(name, list(values) if isinstance(values, dict | set | frozenset) else values, convert)


def unchanged(name: str, value: T) -> T:
    """The converter for a value of any type."""
    return value


def as_request(
    prompts: object, seeds: object, frames: object, images: Sequence[T] | None, only_text: bool = True
) -> tuple[list[str], list[int], int | None, Sequence[T] | None]:
    """The arguments of a model's `generate`. A single prompt, with its image, is repeated for each seed.
    Without `only_text`, a prompt is whatever the user's own code takes, such as the number of a class."""
    usage = 'give a list of prompts and a list with a seed for each, as in generate(["a", "b"], [0, 1])'
    if isinstance(prompts, str) or isinstance(_scalar(seeds), int):
        raise UserError(usage)
    prompt_list = as_items("prompts", prompts, as_text) if only_text else as_items("prompts", prompts, unchanged)
    seed_list = as_items("seeds", seeds, as_int)
    if not seed_list or len(prompt_list) not in (1, len(seed_list)):
        raise UserError(usage)
    if len(prompt_list) == 1:
        prompt_list *= len(seed_list)
        if images is not None and len(images) == 1:
            images = [images[0]] * len(seed_list)
    return prompt_list, seed_list, optional(as_int, "frames", frames), images


def optional(convert: Callable[[str, Any], T], name: str, value: object) -> T | None:
    """None for None, and otherwise the converted value."""
    return None if value is None else convert(name, value)


def as_setting(name: str, value: Any) -> Any:
    """A value as a TOML or JSON file would hold it: paths, devices and dtypes are strings, sequences are lists, and
    numbers are Python's. Any other value is returned as it is, for the check of that setting."""
    if isinstance(value, os.PathLike):
        return as_name(name, value)
    if _is_torch(value, "device"):
        return as_device(name, value)
    if _is_torch(value, "dtype"):
        return as_dtype(name, value)
    if isinstance(value, Mapping):
        return {key: as_setting(name, item) for key, item in value.items()}
    if hasattr(value, "tolist") and not isinstance(value, type):
        value = value.tolist()
    if isinstance(value, list | tuple | range):
        return [as_setting(name, item) for item in value]
    return value


def refusal(name: str, value: object, wanted: str) -> UserError:
    """The error for an argument of a wrong type."""
    shown = repr(value)
    if len(shown) > MAX_SHOWN or "\n" in shown:
        shown = f"a {type(value).__name__}"
    return UserError(f"{name} is {shown}; give {wanted}")


def _scalar(value: Any) -> object:
    """The Python number in a scalar of numpy or torch; any other value itself."""
    return value.item() if getattr(value, "ndim", None) == 0 and hasattr(value, "item") else value


def _is_torch(value: object, kind: str) -> bool:
    """Whether `value` is an instance of torch's class with this name. Then the caller has imported torch."""
    torch = sys.modules.get("torch")
    return torch is not None and isinstance(value, getattr(torch, kind))
