"""Generates a small set of runs that has every pair of values of the FACTORS.

A refused run shows nothing about its other values, and a setting without effect shows nothing about itself. So the
pairs that cause either are kept out of the generated runs, and each of them gets a run of its own.
"""

from typing import Any

import covertable

#: A value for each factor.
Case = dict[str, Any]

#: All factors but `gpus`, `teacher` and `teacher_lora` are settings as `--set` takes them. The critic `None` leaves
#: that setting out. The first values make a plain run.
FACTORS: dict[str, list[Any]] = {
    "gpus": [8, 1],
    "teacher": ["wan2.1", "wan2.2", "wan2.2-i2v", "qwen-image", "flux1"],
    "method": ["phased", "sgts", "trajectory"],
    "student": ["lora", "full"],
    "fake": ["lora", "full", None],
    "teacher_lora": [False, True],
    "dtype": ["bfloat16", "float32"],
    "context": [1, 2],
    "attention": ["torch", "cudnn", "flash3"],
    "compile": [False, True],
    "checkpointing": [True, False],
    "keep_attention": [False, True],
    "offload": [False, True],
}
PLAIN: Case = {name: values[0] for name, values in FACTORS.items()}
#: The settings for speed and memory that are no factor, with the place where they are tested.
NO_FACTOR = {"device": "it is cuda in every run", "tune": "test_documented.py has each of its choices"}

#: The pairs that pdmd refuses. Its message must name the first of the two.
REFUSED: list[Case] = [
    {"context": 2, "gpus": 1},
    {"context": 2, "compile": True},
    {"context": 2, "teacher": "qwen-image"},
    {"context": 2, "teacher": "flux1"},
    {"attention": "cudnn", "dtype": "float32"},
    {"attention": "flash3", "dtype": "float32"},
    {"attention": "flash3", "teacher": "qwen-image"},
]
#: The pairs in which the first value has no effect.
WITHOUT_EFFECT: list[Case] = [
    {"keep_attention": True, "checkpointing": False},
    {"fake": "lora", "method": "trajectory"},
    {"fake": "full", "method": "trajectory"},
]
#: A method with a critic always has one of the two kinds.
IMPOSSIBLE: list[Case] = [{"fake": None, "method": "phased"}, {"fake": None, "method": "sgts"}]

#: Faults that pdmd has had. Most take more than two values, so pairs alone might miss them. `.ci/run` runs these.
KNOWN_FAULTS: dict[str, Case] = {
    "the copy for saving asked for a GPU": {"gpus": 8, "teacher": "wan2.1", "attention": "cudnn"},
    "a sharded copy could not be compiled": {"gpus": 8, "teacher": "qwen-image", "compile": True, "fake": "full"},
    "each GPU loaded the whole teacher": {"gpus": 8, "teacher": "flux1", "student": "lora", "fake": "lora"},
    "two transformers stayed on the GPU": {
        "gpus": 1,
        "teacher": "wan2.2",
        "method": "trajectory",
        "student": "lora",
        "checkpointing": True,
    },
}


def working_cases() -> list[Case]:
    """The runs that must work. They are the same each time, because the library orders the pairs by a fixed hash."""
    constraints = [_never(pair) for pair in REFUSED + WITHOUT_EFFECT + IMPOSSIBLE]
    generated = covertable.make(FACTORS, constraints=constraints, presets=list(KNOWN_FAULTS.values()), salt="")
    cases = [PLAIN | case for case in generated]  # in the order of FACTORS
    return cases + [PLAIN | {"gpus": 1} | pair for pair in WITHOUT_EFFECT]


def _never(pair: Case) -> dict[str, Any]:
    """covertable's constraint that no run has both values."""
    differences = [{"operator": "ne", "left": name, "value": value} for name, value in pair.items()]
    return {"operator": "or", "conditions": differences}


def has(case: Case, values: Case) -> bool:
    return values.items() <= case.items()


def name_of(case: Case) -> str:
    """A test's id, such as "gpus=8,teacher=flux1,compile". It leaves out the values of a plain run."""
    words = []
    for name, value in case.items():
        if name == "gpus" or value != PLAIN[name]:
            words.append(name if value is True else f"{name}={value}".lower())
    return ",".join(words)
