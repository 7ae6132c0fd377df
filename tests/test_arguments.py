"""The one place where public functions convert their arguments, and the modes that they work in."""

import random
from fractions import Fraction
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import torch

from pdmd.errors import UserError
from pdmd.io import arguments, modes
from pdmd.io.arguments import as_device, as_dtype, as_flag, as_float, as_int, as_list, as_name, as_path, as_text


def as_ints(name, values):
    return as_list(name, values, as_int)


@pytest.mark.parametrize(
    ("convert", "values", "expected"),
    [
        (as_device, ["cuda:1", torch.device("cuda", 1), 1, np.int64(1)], "cuda:1"),
        (as_dtype, ["float32", torch.float32, np.float32, np.dtype("float32")], "float32"),
        (as_path, ["a/b", Path("a/b")], Path("a/b")),
        (as_name, ["a/b", Path("a/b"), np.str_("a/b")], "a/b"),
        (as_text, ["a", np.str_("a")], "a"),
        (as_flag, [True, 1, np.True_, torch.tensor(True)], True),
        (as_int, [3, 3.0, np.uint8(3), torch.tensor(3), np.array(3)], 3),
        (as_float, [0.5, np.float32(0.5), torch.tensor(0.5), Fraction(1, 2)], 0.5),
        (
            as_ints,
            [(0, 1), range(2), np.arange(2), torch.arange(2), pd.Series([0, 1], [7, 3]), {0: 0, 1: 0}.keys()],
            [0, 1],
        ),
    ],
)
def test_usual_types_become_pythons_own(convert, values, expected):
    """JSON files and torch's generators take only Python's own types."""
    for value in values:
        assert repr(convert("x", value)) == repr(expected)


@pytest.mark.parametrize(
    ("convert", "value"),
    [
        *((as_device, torch.zeros(9, 9)), (as_dtype, 32), (as_path, 3), (as_name, None), (as_text, 3)),
        *((as_flag, "no"), (as_int, 2.5), (as_int, "3"), (as_float, "3"), (as_float, torch.ones(2))),
        *((as_ints, 3), (as_ints, "12"), (as_ints, {1, 2}), (as_ints, [[1]]), (as_ints, pd.DataFrame({0: [1]}))),
    ],
)
def test_any_other_value_gets_one_line_with_the_arguments_name(convert, value):
    with pytest.raises(UserError, match=r"\Aseeds(\[0\])? is .{1,40}; give .+\Z"):
        convert("seeds", value)


def test_settings_are_what_a_recipe_would_hold():
    value = {"a": (Path("x"), torch.device("cpu"), torch.bfloat16), "b": np.arange(2), "c": torch.tensor(0.5)}
    assert repr(arguments.as_setting("x", value)) == repr({"a": ["x", "cpu", "bfloat16"], "b": [0, 1], "c": 0.5})


def test_ordinary_modes_hold_inside_and_the_callers_outside():
    """Notebooks turn gradients off, and samplers change the default dtype."""
    torch.set_default_dtype(torch.float64)
    try:
        with torch.inference_mode(), torch.autocast("cpu"), torch.device("meta"):
            with modes.ordinary_modes():
                layer = torch.nn.Linear(2, 2)
                y = layer(torch.ones(2))
                y.sum().backward()
            assert torch.is_inference_mode_enabled()
            assert torch.is_autocast_enabled("cpu")
            assert (torch.ones(1).dtype, torch.ones(1).device.type) == (torch.float64, "meta")
    finally:
        torch.set_default_dtype(torch.float32)
    assert (y.dtype, y.device.type) == (torch.float32, "cpu")


def test_generators_threads_and_bars_are_restored_also_after_an_error():
    from diffusers.utils import logging as diffusers_logging
    from transformers.utils import logging as transformers_logging

    from pdmd.teachers.load_pipeline import hide_bars

    def state():
        generators = random.getstate(), np.random.get_state()[1].tolist(), torch.get_rng_state().tolist()
        bars = diffusers_logging.is_progress_bar_enabled(), transformers_logging.is_progress_bar_enabled()
        return generators, bars, torch.get_num_threads()

    @modes.restoring_bars()
    @modes.ordinary_modes()
    def disturb():
        random.random(), np.random.seed(1), torch.rand(1)
        torch.set_num_threads(torch.get_num_threads() + 1)
        hide_bars()
        raise KeyError

    diffusers_logging.enable_progress_bar()
    transformers_logging.enable_progress_bar()
    before = state()
    with pytest.raises(KeyError):
        disturb()
    assert state() == before
