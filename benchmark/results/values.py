"""Turns the text in a saved result's CSV files into numbers.

items.csv has a row for each sample, and prompts.csv a row for each prompt. Each metric is a column.

    flow = values(saved, "optical_flow")
    flow.samples["m003", "0"]   # by the prompt's id and the seed
    flow.means["m003"]          # the mean over that prompt's seeds

RAFT, the estimator of optical flow, reports motion even in blank frames, where there is nothing to follow. So a result
also stores each clip's values with blank frames counted as still, and `without_blank` returns these.

`sample_frame` gives all columns at once, as the data frame that `pdmd.results` returns.
"""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from pdmd.errors import UserError
from pdmd.io.strict import ANY

from ..metrics import dynamic_degree, optical_flow
from ..metrics.common.arithmetic import mean
from .saved import LEADING_COLUMNS, Key, SavedResult, key_of, read_saved, seed_of
from .stored_user_metrics import spec_in

if TYPE_CHECKING:
    import pandas as pd

#: These columns stay text even if they look like numbers.
TEXT_COLUMNS = (*LEADING_COLUMNS, "why", "sha256", "fps", "pair_scores", "problems", "read", "look")
#: For each of RAFT's metrics, the column that has its value with blank frames counted as still
#: (scoring/blank_frames.py).
WITHOUT_BLANK = {"optical_flow": optical_flow.WITHOUT_BLANK, "dynamic_degree": dynamic_degree.WITHOUT_BLANK}
CELL_ROUNDING = 1e-4  # a smaller relative difference between two cells is rounding; they have six digits
SAME_MEAN = 1e-6  # a smaller difference between two means may come from summing in another order


@dataclass(frozen=True)
class Values:
    """One metric of a result.

    samples   the value of each sample, or of each prompt if the metric belongs to whole prompts, as diversity does
    missing   the reason for each sample whose cell is empty
    problems  what else is wrong, by prompt id, such as a repeated row; these prompts have no values. Prompts without
              any row have no known id, so they share the key "", with a text such as "3 of 20 are missing"
    means     the mean of each prompt that misses no sample, by prompt id
    averaged  those `means` that went into the mean in result.json, which skips samples of an odd size or frame rate
    """

    samples: Mapping[Key, float]
    missing: Mapping[Key, str]
    problems: Mapping[str, str]
    means: Mapping[str, float]
    averaged: Mapping[str, float]


def values(saved: SavedResult, metric: str) -> Values:
    """Return a metric's values. Raises UserError if the CSV file and result.json are from different runs."""
    rows = saved.rows(metric)
    samples, missing, problems = _read_column(saved, rows, metric)
    prompts_without_rows = saved.result.expected - len({row["id"] for row in rows})
    if prompts_without_rows > 0 and not saved.is_from_another_tool:
        problems[""] = f"{prompts_without_rows} of {saved.result.expected} are missing"
    outside_mean = {key_of(row) for row in rows if not saved.averaged(row)}

    # If the rows do not give the mean that result.json states, the files are from different runs. But `saved` may be a
    # copy with other ids or fewer prompts, made for a comparison. Then `saved.stored` is the result as it is on disk,
    # and that original is checked instead.
    if saved.stored:
        values(saved.stored, metric)  # called only for its errors
    elif not (problems or missing):
        _check_mean(saved, metric, {key: value for key, value in samples.items() if key not in outside_mean})

    # Narrow down in three steps: drop the prompts with problems, those that miss a sample, and those of an odd format.
    samples = {(prompt, seed): value for (prompt, seed), value in samples.items() if prompt not in problems}
    incomplete = {prompt for prompt, _ in missing}
    means = {prompt: value for prompt, value in prompt_means(samples).items() if prompt not in incomplete}
    not_averaged = {prompt for prompt, _ in outside_mean}
    averaged = {prompt: value for prompt, value in means.items() if prompt not in not_averaged}
    return Values(samples, missing, problems, means, averaged)


def _read_column(
    saved: SavedResult, rows: Sequence[Mapping[str, str]], metric: str
) -> tuple[dict[Key, float], dict[Key, str], dict[str, str]]:
    """Parse a metric's cells. Return the numbers, the reasons for empty cells, and the other problems by prompt id."""
    numbers: dict[Key, float] = {}
    missing: dict[Key, str] = {}
    problems: dict[str, str] = {}
    row_counts = Counter(map(key_of, rows))
    for row in rows:
        key = key_of(row)
        prompt, seed = key
        name = f"{prompt}-{seed}" if "seed" in row else prompt
        text = row.get(metric, "")
        value = cell_number(text)
        if row_counts[key] > 1:
            problems[prompt] = f"{name} comes {row_counts[key]} times"
        elif not text:
            reason = saved.result.problems.get(name, {}).get(metric)
            names_its_file = bool(reason and row.get("file")) and row["file"] in str(reason)
            if names_its_file:
                missing[key] = str(reason)
            else:
                missing[key] = f"{name} is missing" + (f" ({reason})" if reason else "")
        elif not math.isfinite(value):
            problems[prompt] = f"{name} is {text!r}, not a number"
        else:
            numbers[key] = value
    return numbers, missing, problems


def without_blank(saved: SavedResult, metric: str) -> Values:
    """Return a metric's values with blank frames counted as still. Charts use these values.

    Only `samples` is corrected. The means stay as `values` returns them.
    """
    stated = values(saved, metric)
    corrected = corrected_for_blank(saved, metric)
    return replace(stated, samples={key: corrected.get(key, value) for key, value in stated.samples.items()})


def corrected_for_blank(saved: SavedResult, metric: str) -> dict[Key, float]:
    """Return the corrected value of each sample whose value is lower when blank frames count as still."""
    corrected = {key_of(row): without_blank_frames(row, metric) for row in saved.built_in_rows}
    return {key: value for key, value in corrected.items() if value is not None}


def without_blank_frames(row: Mapping[str, str], metric: str) -> float | None:
    """Return the value of a row of items.csv with blank frames counted as still, or None if that changes nothing."""
    if metric not in WITHOUT_BLANK:
        return None
    # A result without the corrected column still has a thumbnail of each clip, in the column `look`. The thumbnail is
    # all zeros if the clip shows nothing, and such a clip has no motion.
    shows_nothing = set(row.get("look", "")) == {"0"}
    corrected = cell_number(row.get(WITHOUT_BLANK[metric], "0" if shows_nothing else ""))
    stated = cell_number(row.get(metric, ""))
    # Counting frames as still can only lower a value. The test is also false if either cell is empty, and so NaN.
    return corrected if 0 <= corrected < stated * (1 - CELL_ROUNDING) else None


def over_first_seeds(saved: SavedResult, count: int) -> SavedResult:
    """Return a result for a table, with the samples and the means of only the first `count` seeds."""
    saved = saved.with_first_seeds(count)
    metrics = []
    for metric in saved.result.metrics:
        interval_of = spec_in(saved.result, metric.name).interval
        means = list(values(saved, metric.name).averaged.values())
        if interval_of and means:  # a metric of the whole set has no value for each prompt
            metric = replace(metric, value=mean(means), interval=interval_of(means))
        metrics.append(metric)
    suite = saved.result.made.suite
    generation = {**saved.result.generation, "suite": {**suite.stored, "seeds": suite.seeds[:count]}}
    return replace(saved, result=replace(saved.result, metrics=tuple(metrics), generation=generation))


def prompt_means(samples: Mapping[Key, float]) -> dict[str, float]:
    """Return the mean of each prompt's samples, by prompt id."""
    by_prompt: dict[str, list[float]] = {}
    for (prompt, _), value in samples.items():
        by_prompt.setdefault(prompt, []).append(value)
    return {prompt: math.fsum(numbers) / len(numbers) for prompt, numbers in by_prompt.items()}


def cell_number(text: str) -> float:
    """Return a cell's number. Return NaN if the cell holds no number, or one that is larger than any metric's."""
    try:
        value = float(text)
    except ValueError:
        return math.nan
    return value if value in ANY else math.nan  # ANY is the range from -1e12 to 1e12


def _check_mean(saved: SavedResult, metric: str, numbers: Mapping[Key, float]) -> None:
    """Check that result.json states the mean of its CSV rows, over samples or over prompts. Raises UserError if not."""
    stated = saved.result.metric(metric)
    if stated is None:
        return
    over_samples = math.fsum(numbers.values()) / len(numbers) if numbers else math.nan
    if _same(stated.value, over_samples):
        return
    over_prompts = mean(prompt_means(numbers).values()) if numbers else math.nan
    if not _same(stated.value, over_prompts):
        raise UserError(
            f"{saved.path} states {metric} {stated.value:.6g}, the rows beside it {over_prompts:.6g}; they are from "
            "different runs"
        )


def _same(a: float, b: float) -> bool:
    return math.isclose(a, b, rel_tol=SAME_MEAN, abs_tol=SAME_MEAN)


def sample_frame(files: Sequence[Path], folder: Path) -> pd.DataFrame:
    """Return a data frame with a row for each sample of the results in `files`.

    With several results, a first column `result` names the folder of each, relative to `folder`.
    """
    try:
        import pandas as pd  # slow to import, and only needed here
    except ImportError as error:
        raise UserError("pdmd.results needs pandas, which is not installed; run: pip install pandas") from error

    frames = []
    seeds: list[int] = []  # parsed apart from the other columns, because pandas may round large integers
    for file in files:
        saved = read_saved(file)
        items = _with_prompt_metrics(saved)
        frame = pd.DataFrame(items)
        seeds += map(seed_of, items)
        for name in frame.columns.difference(TEXT_COLUMNS):
            numbers = pd.to_numeric(frame[name], errors="coerce")
            if (numbers.notna() | (frame[name] == "")).all():  # otherwise the column has words, such as colours
                frame[name] = numbers
        other_columns = [name for name in frame if name not in LEADING_COLUMNS]
        frame = frame[[*LEADING_COLUMNS, *other_columns]]
        if len(files) > 1:
            frame.insert(0, "result", file.parent.relative_to(folder).as_posix())
        frames.append(frame)
    return pd.concat(frames, ignore_index=True).assign(seed=seeds)


def _with_prompt_metrics(saved: SavedResult) -> Sequence[Mapping[str, str]]:
    """Return the rows of items.csv, each extended by the metrics that only its prompt's row in prompts.csv has.

    The rows of an unconditional model are not extended. It has no prompts, and its prompts.csv holds the pseudo-values
    of the jackknife, from which confidence intervals are computed.
    """
    if not (saved.items and saved.prompts and saved.result.has_prompts):
        return saved.items
    metrics = [name for name in saved.prompts[0] if name not in saved.items[0]]
    by_id = {row["id"]: row for row in saved.prompts}
    rows = []
    for item in saved.items:
        prompt_row = by_id.get(item["id"], {})
        rows.append({**item, **{name: prompt_row.get(name, "") for name in metrics}})
    return rows
