"""Converts the arguments of pdmd's public Python functions, such as `pdmd.distill`, into Python's own types.

Callers pass whatever their program has: a numpy integer as a seed, a tensor as a list, or a torch.device. Each `as_`
function here is a converter. It takes the argument's name, such as "seeds", and its value. It returns a plain Python
value, or raises UserError with one line that names the argument.

Nothing here imports torch, numpy or pandas. If a value has one of their types, the caller has imported them already.
"""

import os
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.errors import UserError

#: An error message shows a value if its repr has at most this many characters, and otherwise names its type.
MAX_SHOWN = 40


def as_device(name: str, value: object) -> str:
    """Return torch's name for a device, given a string, a torch.device, or the index of a GPU: 1 becomes "cuda:1"."""
    if isinstance(value, str) or _is_torch(value, "device"):
        return str(value)
    index = _scalar(value)
    if type(index) is int and index >= 0:
        return f"cuda:{index}"
    raise refusal(name, value, 'a device, such as "cuda" or torch.device("cpu")')


def as_dtype(name: str, value: object) -> str:
    """Return the name of a dtype, such as "bfloat16", given a string or a dtype of torch or numpy."""
    if isinstance(value, str) or _is_torch(value, "dtype"):
        return str(value).removeprefix("torch.")
    numpy = sys.modules.get("numpy")
    if numpy:
        is_scalar_type = isinstance(value, type) and issubclass(value, numpy.generic)  # such as numpy.float32
        if is_scalar_type or isinstance(value, numpy.dtype):
            return str(numpy.dtype(value))
    raise refusal(name, value, 'a dtype, such as "bfloat16" or torch.float32')


def as_path(name: str, value: object) -> Path:
    if isinstance(value, str | os.PathLike):
        return Path(os.fsdecode(value))
    raise refusal(name, value, "a path")


def as_name(name: str, value: object) -> str:
    """Return a name that may also be a path, such as a model's name, as a string. A string stays as it was typed."""
    if isinstance(value, str | os.PathLike):
        return str(os.fsdecode(value))
    raise refusal(name, value, "a name or a path")


def as_text(name: str, value: object) -> str:
    """Return a string. A numpy string becomes a plain string. Any other subclass of str is kept, because it may carry
    more than its text."""
    if isinstance(value, str):
        return str(value) if hasattr(value, "dtype") else value
    raise refusal(name, value, "a string")


def as_flag(name: str, value: object) -> bool:
    """Return True or False. It also accepts 0 and 1, and None for False."""
    flag = _scalar(value)
    if flag is None or (isinstance(flag, int) and flag in (0, 1)):
        return bool(flag)
    raise refusal(name, value, "True or False")


def as_int(name: str, value: object) -> int:
    """Return an int, given any whole number, such as numpy.int64(3), torch.tensor(3) or 3.0."""
    number = _scalar(value)
    if isinstance(number, int) or (isinstance(number, float) and number.is_integer()):
        return int(number)
    raise refusal(name, value, "a whole number")


def as_float(name: str, value: object) -> float:
    number: Any = _scalar(value)
    if hasattr(number, "as_integer_ratio"):  # an int, a float, a Fraction or a Decimal
        return float(number)
    raise refusal(name, value, "a number")


def as_list[T](name: str, values: object, convert: Callable[[str, Any], T]) -> list[T]:
    """Return a list of the items, each converted by `convert`.

    It accepts a list, a tuple, a range, an iterator, an array, a tensor or a Series. A set is refused, because its
    order changes between runs.
    """
    items = values.tolist() if hasattr(values, "tolist") else values
    if not isinstance(items, Iterable) or isinstance(items, str | bytes | dict | set | frozenset):
        raise refusal(name, values, "a list")
    if hasattr(items, "columns"):  # a DataFrame yields the names of its columns
        raise refusal(name, values, "a list, such as one of its columns")
    return [convert(f"{name}[{i}]", item) for i, item in enumerate(items)]


def as_items[T](name: str, values: object, convert: Callable[[str, Any], T]) -> list[T]:
    """Return a list as `as_list` does, but also accept a set or the keys of a dict. Their items keep the order in which
    a loop in the caller's program would get them."""
    return as_list(name, list(values) if isinstance(values, dict | set | frozenset) else values, convert)


def unchanged[T](name: str, value: T) -> T:
    """Return the value as it is. This is the converter for an argument that may have any type."""
    return value


def as_request[T](
    prompts: object, seeds: object, frames: object, images: Sequence[T] | None, only_text: bool = True
) -> tuple[list[str], list[int], int | None, Sequence[T] | None]:
    """Return the converted arguments of a model's `generate`: the prompts, seeds, number of frames and input images.

    There must be a prompt for each seed. A single prompt is repeated for each seed, and so is its single image. With
    `only_text=False`, a prompt may be anything that the user's own code takes, such as the number of a class.
    """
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


def optional[T](convert: Callable[[str, Any], T], name: str, value: object) -> T | None:
    return None if value is None else convert(name, value)


def as_setting(name: str, value: Any) -> Any:
    """Return a setting's value as a TOML or JSON file would hold it.

    Paths, devices and dtypes become strings, sequences become lists, and numbers become Python's numbers. Any other
    value is returned unchanged, and is left to the check of that setting.
    """
    if isinstance(value, os.PathLike):
        return as_name(name, value)
    if _is_torch(value, "device"):
        return as_device(name, value)
    if _is_torch(value, "dtype"):
        return as_dtype(name, value)
    if isinstance(value, Mapping):
        return {key: as_setting(name, item) for key, item in value.items()}
    if hasattr(value, "tolist") and not isinstance(value, type):  # an array, but not a class such as numpy.float32
        value = value.tolist()
    if isinstance(value, list | tuple | range):
        return [as_setting(name, item) for item in value]
    return value


def refusal(name: str, value: object, wanted: str) -> UserError:
    """Return the error for an argument of the wrong type, such as "seeds is 'a'; give a list"."""
    shown = repr(value)
    if len(shown) > MAX_SHOWN or "\n" in shown:
        shown = f"a {type(value).__name__}"
    return UserError(f"{name} is {shown}; give {wanted}")


def _scalar(value: Any) -> object:
    """Return the Python number in a scalar of numpy or torch. Any other value is returned unchanged."""
    return value.item() if getattr(value, "ndim", None) == 0 and hasattr(value, "item") else value


def _is_torch(value: object, kind: str) -> bool:
    torch = sys.modules.get("torch")
    return torch is not None and isinstance(value, getattr(torch, kind))
