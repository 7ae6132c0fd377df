"""Relates a result to the Phased DMD paper: the paper's numbers, and notes on its metrics that did not run.

The paper has four metrics: optical flow, dynamic degree, DINOv3 similarity and LPIPS. Each needs a network, and a
metric without a network may stand in for it. For example, OpenCV's DIS replaces the network RAFT for optical flow.

`paper_rows` gives the paper's table for a report, and `not_run` gives the note on the metrics that it lacks.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from ...features.weights import can_run, with_size
from ...metrics.table import name_by_dis, spec, title
from ...results.causes import causes_of
from ...results.schema import Result

CITATION = "Phased DMD, arXiv 2510.27684"
SGTS, PHASED = "DMD with SGTS", "Phased DMD"


@dataclass(frozen=True)
class PaperRow:
    """A row of one of the paper's tables: a method applied to a base model, with its values by metric."""

    base: str
    method: str
    values: Mapping[str, float]


def _paper_rows(metrics: tuple[str, str], *rows: tuple[str, str, float, float]) -> tuple[PaperRow, ...]:
    """Return a table of the paper. Each row is a base model, a method, and the values of the two `metrics`."""
    table = []
    for base, method, *values in rows:
        table.append(PaperRow(base, method, dict(zip(metrics, values, strict=True))))
    return tuple(table)


#: The paper's tables, by the suite of pdmd's benchmark that measures the same. Its students take 4 steps, and its base
#: models take 40.
PAPER: dict[str, tuple[PaperRow, ...]] = {
    "diversity": _paper_rows(
        ("dinov3_similarity", "lpips"),
        ("Wan2.1-T2V-14B", "base", 0.708, 0.607),
        ("Wan2.1-T2V-14B", "DMD", 0.825, 0.522),
        ("Wan2.1-T2V-14B", SGTS, 0.826, 0.521),
        ("Wan2.1-T2V-14B", PHASED, 0.782, 0.544),
        ("Wan2.2-T2V-A14B", "base", 0.732, 0.531),
        ("Wan2.2-T2V-A14B", SGTS, 0.828, 0.447),
        ("Wan2.2-T2V-A14B", PHASED, 0.768, 0.481),
        ("Qwen-Image", "base", 0.907, 0.483),
        ("Qwen-Image", SGTS, 0.941, 0.309),
        ("Qwen-Image", PHASED, 0.958, 0.322),
    ),
    "motion": _paper_rows(
        ("optical_flow", "dynamic_degree"),
        ("Wan2.2 text to video", "base", 10.26, 0.7955),
        ("Wan2.2 text to video", SGTS, 3.23, 0.6545),
        ("Wan2.2 text to video", "Phased DMD (v1)", 7.57, 0.7455),
        ("Wan2.2 text to video", "Phased DMD (v3)", 9.30, 0.8227),
    ),
    "motion-i2v": _paper_rows(
        ("optical_flow", "dynamic_degree"),
        ("Wan2.2 image to video", "base", 9.32, 0.8227),
        ("Wan2.2 image to video", SGTS, 7.87, 0.8000),
        ("Wan2.2 image to video", PHASED, 9.84, 0.8364),
    ),
}
#: What is the same as in the paper, and what is not. The prompts always differ, so no result is comparable with the
#: paper's rows.
PAPER_NOTES = {
    "diversity": "The metrics and the numbers of prompts and seeds are the paper's. The prompts are pdmd's own, and "
    "they change the values, so compare a student with its teacher and not with the paper's rows.",
    "motion": "The rule of the dynamic degree and the number of prompts are the paper's. The prompts are pdmd's own, "
    "and the paper measured optical flow with UniMatch, so compare a student with its teacher and not with the paper's "
    "rows.",
}
#: The paper's metrics, each with the metrics that can stand in for it. The first stand-in that a result has is used.
STAND_INS = {
    "optical_flow": (name_by_dis("optical_flow"),),
    "dynamic_degree": (name_by_dis("dynamic_degree"),),
    "dinov3_similarity": ("sprites_similarity", "pictures_alike"),
    "lpips": ("sprites_distance", "pictures_alike"),
}
#: DIS may also run on purpose. By what has chosen it: what to change to get RAFT.
CHOICES_OF_DIS = {"option": "Leave out --flow", "base": "The stored base has only DIS, so measure both models"}


def paper_rows(result: Result) -> tuple[PaperRow, ...]:
    """Return the paper's table to show beside a result, or () if it does not apply.

    It applies if the result has one of the paper's metrics, and used the suite's own prompts for real models.
    """
    prompts = result.made.prompts
    # The prompts for real models have the domain "open", unlike those for toy models such as `sprites`. The suite's own
    # prompts have a version above 0, and a user's file has version 0.
    on_suite_prompts = prompts.domain == "open" and prompts.version
    if on_suite_prompts and any(result.metric(name) for name in STAND_INS):
        return PAPER.get(result.suite, ())
    return ()


def not_run(result: Result) -> str:
    """Return sentences on which of the paper's metrics did not run, and how to get the weights.

    Return "" if all of the paper's metrics in this suite ran.
    """
    lacking = lacking_metrics(result)
    if not lacking:
        return ""
    by_raft = " by RAFT" if "raft" in _networks(lacking) else ""
    sentence = f"The paper's {' and '.join(map(title, lacking))}{by_raft} did not run"
    return f"{sentence}. {how_to_run(result)}"


def how_to_run(result: Result) -> str:
    """Return advice on how to get the paper's metrics that did not run, or "" if all of them ran."""
    networks = _networks(lacking_metrics(result))
    if not networks:
        return ""
    instruction = "Add" if can_run() else "Install torch, and add"
    how_to_undo = CHOICES_OF_DIS.get(causes_of(result).flow_chosen_by)
    if how_to_undo and "raft" in networks:
        instruction = f"{how_to_undo}, and {instruction.lower()}"
    return f"{instruction} --fetch to measure with {' and '.join(map(with_size, networks))}."


def lacking_metrics(result: Result) -> list[str]:
    """Return the paper's metrics that did not run, for want of their networks or because DIS measured them."""
    causes = causes_of(result)
    without_network = *causes.no_weights, *causes.failed_network
    return [name for name in STAND_INS if result.metric(name_by_dis(name)) or name in without_network]


def _networks(metrics: Sequence[str]) -> list[str]:
    return list(dict.fromkeys(str(spec(name).network) for name in metrics))
