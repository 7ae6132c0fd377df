"""Converts and checks the settings that are passed by keyword to the benchmark's Python functions.

A caller may pass a str for a path, or a single value where a list is expected. For example, `converted` turns
{"out": "bench", "steps": 4} into {"out": Path("bench"), "steps": [4]}.

Each setting has a converter in the table at the end. A converter takes the setting's name and its value, and raises
UserError for a value of the wrong type.
"""

import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import is_dataclass
from functools import partial
from pathlib import Path
from typing import Any

from pdmd.errors import check_known
from pdmd.io.arguments import (
    as_device,
    as_dtype,
    as_flag,
    as_float,
    as_int,
    as_list,
    as_name,
    as_path,
    as_text,
    refusal,
    unchanged,
)
from pdmd.io.files import named_files

from ..suites import MOST_SEEDS


def converted(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings in the types that pdmd uses, without those that are None. Raises UserError for a value of the
    wrong type."""
    values = {}
    for name, value in settings.items():
        if value is not None:
            values[name] = CONVERTERS[name](name, value) if name in CONVERTERS else value
    return values


def checked(function: str, settings: Mapping[str, Any], known: Iterable[str]) -> dict[str, Any]:
    """Return the `converted` settings that were passed to the named `function`. Raises UserError if a setting is not
    among the `known` names."""
    names = list(dict.fromkeys(known))
    for name in settings:
        check_known(f"{function}: unknown setting {name!r}", name, names)
    return converted(settings)


def _as_seeds(name: str, seeds: Any) -> str:
    """Return a number of seeds, or "max", as the command line has it."""
    return seeds if isinstance(seeds, str) and seeds == MOST_SEEDS else str(as_int(name, seeds))


def _one_or_more[T](name: str, values: Any, convert: Callable[[str, Any], T]) -> list[T]:
    """Return the converted values of a setting that the command line may repeat. A single value needs no list."""
    if isinstance(values, set | frozenset):  # its order changes between runs
        values = sorted(values, key=str)
    if isinstance(values, str | os.PathLike) or not isinstance(values, Iterable):
        return [convert(name, values)]
    if getattr(values, "ndim", 1) == 0:  # a scalar of NumPy or torch
        return [convert(name, values)]
    return as_list(name, values, convert)


def _as_pattern(name: str, pattern: object) -> str:
    """Return the pattern of a folder's file names. None becomes the empty string, which stands for no pattern."""
    return "" if pattern is None else as_text(name, pattern)


def _as_gates(name: str, gates: object) -> object:
    """Return the path of a file of gates. Gates that are parsed already are returned as they are."""
    return gates if is_dataclass(gates) else as_path(name, gates)


def _as_timesteps(name: str, timesteps: Any) -> str:
    """Return timesteps as the command line has them. For example, [1000, 750.0] becomes "1000,750"."""
    if isinstance(timesteps, str):
        return timesteps
    return ",".join(str(t).removesuffix(".0") for t in _one_or_more(name, timesteps, as_float))


def _as_weights(name: str, weights: Any) -> dict[str, Path]:
    """Return files of weights by the name of their network. They are given as a mapping, or as texts NAME=PATH as on
    the command line."""
    if hasattr(weights, "items"):
        return {as_text(name, key): as_path(f"{name}[{key!r}]", file) for key, file in weights.items()}
    texts = list(weights) if isinstance(weights, list | tuple) else [weights]
    if not all(isinstance(text, str) and "=" in text for text in texts):
        raise refusal(name, weights, 'files by the name of their network, such as {"raft": "raft.pth"}')
    return named_files(name, texts)


#: Each converter with the names of its settings, separated by spaces.
_SETTINGS_BY_CONVERTER: dict[Callable[[str, Any], Any], str] = {
    as_text: "action command domain dynamic_degree flow flow_chooser negative_prompt scheduler",
    as_name: "base",
    as_path: "first_frames html json junit markdown out prompts stored_base",
    as_flag: "as_sets clips downscale dry_run fetch images lossless media_first most_must_pair needs_pairs quiet "
    "allow_swapped allow_undecided report_only prefers_earlier_batch_size reports same_seed "
    "until_decided with_teacher with_untrained",
    as_int: "batch_size height limit width",
    _as_seeds: "seeds",
    as_float: "guidance min_psnr min_ssim shift tolerance",
    _as_gates: "gates",
    _as_timesteps: "timesteps",
    as_device: "device",
    as_dtype: "dtype",
    _as_weights: "weights",
    partial(_one_or_more, convert=unchanged): "metrics",
    partial(_one_or_more, convert=as_text): "allow needed gated untrained_solver without",
    partial(_one_or_more, convert=_as_pattern): "name_patterns names",
    partial(_one_or_more, convert=as_name): "lora",
    partial(_one_or_more, convert=as_path): "media",
    partial(_one_or_more, convert=as_int): "steps untrained_calls",
    partial(_one_or_more, convert=as_float): "lora_strength",
}


def _converters_by_setting() -> dict[str, Callable[[str, Any], Any]]:
    converters = {}
    for convert, names in _SETTINGS_BY_CONVERTER.items():
        for name in names.split():
            converters[name] = convert
    return converters


#: The converter of each setting. A setting that is one of pdmd's own objects, such as `codec`, has no converter.
CONVERTERS = _converters_by_setting()
