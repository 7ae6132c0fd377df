"""The metrics of two results, prompt by prompt.

Some metrics need both results, because they compare the embeddings of the samples:

dinov3_likeness               the similarity of a model's images to the base's images of the same prompt
content                       whether samples are most similar to the base's samples of their own prompt
prompts_alike, seeds_alike    whether different prompts and seeds still give different samples
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import replace
from functools import partial
from itertools import chain, compress
from pathlib import Path

import numpy as np

from pdmd.errors import UserError
from pdmd.io.strict import ANY

from ...artefacts.detectors import ItemRow, blank, newly_static
from ...metrics.diversity.pictures_alike import nearest
from ...metrics.diversity.prompts_alike import prompts_alike
from ...metrics.diversity.seeds_alike import seeds_alike
from ...metrics.quality.content import prompt_discrimination
from ...metrics.quality.dinov3_likeness import likeness
from ...metrics.quality.sharpness import MIN_SHARPNESS
from ...metrics.table import (
    CONTENT,
    LIKENESS,
    MISSING_REASON_FROM,
    PICTURES_ALIKE,
    PROMPT_FIDELITY_METRICS,
    SHARPNESS,
    SIMILARITY,
    spec,
)
from ...results import embeddings
from ...results.embeddings import Embeddings
from ...results.judging import is_custom, judging_of
from ...results.saved import Key, SavedResult, key_of
from ...results.stored_user_metrics import (
    NAME_THE_PROMPTS,
    code_in,
    lacked_prompts,
    measure_again,
    other_code,
    spec_in,
    user_metrics_of,
)
from ...results.values import prompt_means, without_blank
from ...samples.manifest import MAX_DAMAGED_SHARE
from ...samples.matching.file_names import listed
from ..paired_tests import PairedValues
from .aligned_results import AlignedResults

ROUNDING = 1e-4  # tolerance for a mean that is computed twice
#: The values of a prompt whose seeds all give the same image.
NO_DIVERSITY = {"lpips": 0.0, SIMILARITY: 1.0, "seeds_alike": 1.0}
CONTRAST = "grey_spread"  # the column of items.csv
MIN_CONTENT_PROMPTS = 3  # the metrics on content compare prompts with each other


def can_compare(saved: SavedResult, metric: str) -> bool:
    """Whether a result can be compared by a metric."""
    if metric in CONTENT:  # in a test world, `fidelity` knows better
        return has_dinov2(saved) and saved.result.metric("fidelity") is None
    stated = saved.result.metric(MISSING_REASON_FROM.get(metric, metric)) is not None
    return stated and (metric not in MISSING_REASON_FROM or _embeddings_file(saved, metric).is_file())


def has_dinov2(saved: SavedResult) -> bool:
    """Whether a result has DINOv2's embeddings of its samples."""
    return _embeddings_file(saved, CONTENT[0]).is_file()


def lost_embeddings(saved: SavedResult, metric: str) -> str:
    """The name of the file that a metric needs, if the result was saved with that file and now lacks it; else empty."""
    if metric in CONTENT:
        was_saved = CONTENT[0] in saved.result.provenance and saved.result.metric("fidelity") is None
    else:
        was_saved = metric == LIKENESS and saved.result.metric(SIMILARITY) is not None
    file = _embeddings_file(saved, metric)
    return file.name if was_saved and not file.is_file() else ""


def pair_all(results: AlignedResults) -> list[PairedValues]:
    """The paired values of every metric by which the results can be compared, with fidelity first and `dinov3_likeness`
    last. Raises UserError if the embeddings are damaged or come from another run than their result."""
    base, student = results.base, results.student
    shared = [m.name for m in base.result.metrics if student.result.metric(m.name) and spec(m.name).by_prompt]
    shared.sort(key=lambda name: name not in PROMPT_FIDELITY_METRICS)
    by_sample = {PICTURES_ALIKE: pair_over_shared_samples, "factor_diversity": pair_entropy}
    if not is_custom(base.result, SHARPNESS):
        by_sample[SHARPNESS] = pair_over_shared_samples
    paired = [by_sample.get(name, pair_values)(results, name) for name in shared]
    if can_compare(base, CONTENT[0]) and can_compare(student, CONTENT[0]):
        paired += pair_content(results)
    if can_compare(base, LIKENESS) and can_compare(student, LIKENESS):
        paired.append(pair_likeness(results))
    return [_without_diversity_of_noise(values, results) for values in paired]


def pair_values(results: AlignedResults, metric: str, recomputed: Set[str] = frozenset()) -> PairedValues:
    """The paired values of a metric that both results have, in the order of the base's prompts.

    A pair counts if its two samples have the same size and frame rate. A mismatch is a `problem` only if pdmd generated
    the samples. Samples that the student lacks are counted in missing_samples.py and are not a loss of this metric.
    Other samples without a value are a `problem`, unless they are at most MAX_DAMAGED_SHARE of another tool's samples
    or their prompt has fewer seeds than on the other side. A user's metric may skip any of the base's samples, and that
    share of the student's others.

    Pairs in which the base is ruined are left out. So is a value of a whole prompt that includes such a pair, unless
    the caller has `recomputed` that prompt, or most prompts would be lost.
    """
    base, student = without_blank(results.base, metric), without_blank(results.student, metric)
    base_values, student_values = results.in_both(base.samples, student.samples)
    before, after = prompt_means(base_values), prompt_means(student_values)
    shared = [key for key in before if key in after]
    ids = tuple(key for key in shared if key not in results.other_format)
    by_other_tools = results.base.may_lack_prompts and results.student.may_lack_prompts
    user_spec = user_metrics_of(results.student.result).get(metric)
    may_skip_samples = by_other_tools or user_spec or spec_in(results.student.result, metric).needs_prompt
    missing_in_both = base.missing.keys() & student.missing.keys() if may_skip_samples else set()
    problems, left_out = list[str](), list[str]()
    if missing_in_both:
        reasons = [why for key, why in base.missing.items() if key in missing_in_both]
        left_out.append(f"no value on either side for {len(missing_in_both)}: {listed(reasons, '; ')}")
    for which, saved, side in (("base", results.base, base), ("student", results.student, student)):
        problems += [f"{which}: {text}" for text in side.problems.values()]
        rows = saved.rows(metric)
        if rows is not saved.items and len(rows) < len(saved.prompts):
            left_out.append(f"the {which} was stored with other groups of files; measure it again")
        if missing := {key: why for key, why in side.missing.items() if key not in missing_in_both}:
            what = "samples" if rows is saved.items else "prompts"
            lost = sum(_lost_samples(results, saved, key) for key in missing)
            text = f"{which}: no value for {len(missing)} of {len(rows)} {what}: "
            allowed_share = MAX_DAMAGED_SHARE if saved.may_lack_prompts or user_spec else 0
            is_skipped_by_metric = user_spec and saved is results.base  # which is not the student's fault
            if lost > allowed_share * len(saved.items) and not is_skipped_by_metric:
                problems.append(text + next(iter(missing.values())))
            else:
                left_out.append(text + listed([*missing.values()], "; "))
    if not (results.base.may_lack_prompts or results.student.may_lack_prompts):
        problems += [results.other_format[key] for key in shared if key in results.other_format]
    problem = listed(problems, "; ") if problems else None if ids else "no prompt has it on both sides"
    problem = why_incomparable(results, metric) or problem
    if why_other_code(results, metric):
        ids = ()
    without_black = tuple(key for key in ids if key not in results.averaged_with_black)
    if 1 < len(without_black) < len(ids) and not is_custom(results.base.result, metric):
        ids = without_black
        left_out.append("prompts whose values include black images")
    if results.ruined_in_base and not is_custom(results.base.result, metric):
        skipped = set(results.ruined_in_base)
        whole_prompts = {(prompt, "") for prompt, _ in skipped if prompt in ids and prompt not in recomputed}
        if 2 * len(whole_prompts) <= len(ids):
            skipped |= whole_prompts
        before, after = _means_without(skipped, base_values), _means_without(skipped, student_values)
        ids = tuple(key for key in ids if key in before and key in after)
        if recomputed or not skipped.isdisjoint(base_values):
            left_out.append(f"pairs in which the base is noise or blank: {listed([*results.ruined_in_base.values()])}")
    base_metric = results.base.result.metric(metric)
    assert base_metric is not None
    return PairedValues(
        metric=metric,
        direction=base_metric.direction,
        base=np.array([before[key] for key in ids]),
        student=np.array([after[key] for key in ids]),
        ids=ids,
        unit=base_metric.unit,
        problem=problem,
        scale_name=judging_of(metric, results.base.result, results.student.result).scale,
        left_out=tuple(left_out),
        user_spec=user_spec,
    )


def why_incomparable(results: AlignedResults, metric: str) -> str:
    """Why the values that both results have of a custom metric must not be judged, with the remedy; else empty."""
    if lacked_prompts([results.base, results.student], metric):
        return f"it reads the prompt, which is not known; {NAME_THE_PROMPTS}"
    return why_other_code(results, metric)


def why_other_code(results: AlignedResults, metric: str, unreached: bool = False) -> str:
    """Why the values of a custom metric are not paired, with the remedy; empty if both come from the same code."""
    code = code_in(results.student, metric)
    difference = other_code(results.base, metric, code, unreached)
    return difference and f"the base was measured with {difference}; {measure_again(results.base, code)}"


def _means_without(skipped: Set[Key], values: Mapping[Key, float]) -> dict[str, float]:
    return prompt_means({key: value for key, value in values.items() if key not in skipped})


def _lost_samples(results: AlignedResults, saved: SavedResult, key: Key) -> int:
    """How many samples a missing value stands for: the unreadable ones if there are any, otherwise all. Returns 0 for
    the student's unreadable samples, which are counted separately, and for a prompt with fewer seeds than on the other
    side."""
    rows = [row for row in saved.by_prompt.get(key[0], ()) if key[1] in ("", row["seed"])]  # of the sample, or prompt
    other = results.student if saved is results.base else results.base
    unreadable = sum(row["frames"] == "0" for row in rows)
    has_fewer_seeds = len(saved.by_prompt.get(key[0], ())) < len(other.by_prompt.get(key[0], ()))
    return 0 if has_fewer_seeds or (unreadable and saved is results.student) else unreadable or len(rows)


def pair_over_shared_samples(results: AlignedResults, metric: str) -> PairedValues:
    """`sharpness` or `pictures_alike`, computed again on the samples that both results have. Sharpness differs much
    between seeds, and the nearest picture is closer in a folder with more images."""
    before, after = statistic_by_prompt(results, metric)
    paired = pair_values(results, metric, recomputed=before.keys() & after.keys())
    base = np.array([before.get(key, stored) for key, stored in zip(paired.ids, paired.base, strict=True)])
    student = np.array([after.get(key, stored) for key, stored in zip(paired.ids, paired.student, strict=True)])
    gain = contrast_gain(results, paired.ids) if metric == SHARPNESS else None
    return replace(paired, base=base, student=student, contrast_gain=gain)


def contrast_gain(results: AlignedResults, ids: Sequence[str]) -> np.ndarray | None:
    before, after = statistic_by_prompt(results, CONTRAST)
    gains = [max(after.get(key, 1), 1) / max(before.get(key, 1), 1) for key in ids]
    return np.array(gains) if before and after else None


def statistic_by_prompt(results: AlignedResults, column: str) -> tuple[dict[str, float], dict[str, float]]:
    """Each prompt's mean of a column of items.csv, in the base and the student, over the samples that both have.
    `pictures_alike` is computed anew from their thumbnails."""
    means = []
    for samples in results.samples:
        is_counted = np.array([key_of(row) not in results.skipped_pairs for row in samples.rows], bool)
        values = samples.own(column)[is_counted]
        if column == SHARPNESS:  # pure noise has no detail
            values = np.where(newly_static(samples)[is_counted], MIN_SHARPNESS, values)
        elif column == PICTURES_ALIKE and is_counted.any():  # a ruined image adds no diversity
            is_ruined = newly_static(samples) | blank(samples)
            values = np.where(is_ruined[is_counted], 1.0, nearest(samples.looks[is_counted]))
        by_sample = zip(map(key_of, compress(samples.rows, is_counted)), values.tolist(), strict=True)
        means.append(prompt_means({key: value for key, value in by_sample if value in ANY}))
    return means[0], means[1]


def _without_diversity_of_noise(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Pure noise differs from every other seed, so a prompt with such a sample counts as having no diversity."""
    if paired.metric not in NO_DIVERSITY:
        return paired
    # The base's stored values include its noise. The student's texture is not called noise beside a ruined partner.
    skipped_by_side = results.ruined_in_base if paired.metric in CONTENT else {}, results.ruined_in_base
    sides = []
    for values, samples, skipped in zip((paired.base, paired.student), results.samples, skipped_by_side, strict=True):
        noise = compress(samples.rows, newly_static(samples))
        has_noise = np.isin(paired.ids, [row["id"] for row in noise if key_of(row) not in skipped])
        sides.append(np.where(has_noise, NO_DIVERSITY[paired.metric], values))
    return replace(paired, base=sides[0], student=sides[1])


def pair_entropy(results: AlignedResults, metric: str) -> PairedValues:
    """An entropy over seeds. It grows with their number, so results with other numbers of seeds have no pair."""
    paired = pair_values(results, metric)
    if not results.has_other_seed_count:
        return paired
    reason = "the two results have other numbers of seeds"
    return replace(paired, ids=(), base=np.zeros(0), student=np.zeros(0), left_out=(reason,))


def content_embeddings(results: AlignedResults) -> tuple[Embeddings, Embeddings]:
    """DINOv2's embeddings of the base and of the student, for the samples that both have and that are not skipped.
    Both have the same prompts, and none if either result has no embeddings."""
    if not (has_dinov2(results.base) and has_dinov2(results.student)):
        return {}, {}
    base = _shared_embeddings(results.base, results.readable[0], results.skipped_pairs)
    student = _shared_embeddings(results.student, results.readable[1], results.skipped_pairs)
    base = {prompt: by_seed for prompt, by_seed in base.items() if prompt in student}
    student = {prompt: student[prompt] for prompt in base}  # in the base's order
    return base, student


def pair_content(results: AlignedResults) -> list[PairedValues]:
    """The metrics of CONTENT for which there are enough prompts or seeds. Missing samples are skipped here, since the
    other metrics report them."""
    base, student = content_embeddings(results)
    shared = list(base)
    with_several_seeds = [key for key in shared if min(len(base[key]), len(student[key])) > 1]

    def paired(metric: str, measure: Callable[..., np.ndarray], ids: list[str]) -> PairedValues:
        before = measure([base[key] for key in ids])
        after = measure([student[key] for key in ids])
        return PairedValues(metric, spec(metric).direction, before, after, tuple(ids), spec(metric).unit)

    comparable = []
    if len(shared) >= MIN_CONTENT_PROMPTS:
        content = partial(prompt_discrimination, base=[base[key] for key in shared])
        one_sample_each = all(len(base[key]) == 1 for key in shared)
        comparable.append(replace(paired("content", content, shared), base_against_itself=one_sample_each))
        comparable.append(paired("prompts_alike", prompts_alike, shared))
    if len(with_several_seeds) > 1:
        comparable.append(paired("seeds_alike", seeds_alike, with_several_seeds))
    return comparable


def _shared_embeddings(saved: SavedResult, readable: Mapping[str, Sequence[ItemRow]], skipped: Set[Key]) -> Embeddings:
    """A result's embeddings, restricted to the samples that both results have and can read, without the `skipped`."""
    unpaired = set(map(key_of, saved.items)) - set(map(key_of, chain.from_iterable(readable.values())))
    unpaired.update(skipped)
    shared: Embeddings = {}
    for prompt, seeds in _embeddings(saved, CONTENT[0]).items():
        for seed, vector in seeds.items():
            if (prompt, str(seed)) not in unpaired:
                shared.setdefault(prompt, {})[seed] = vector
    return shared


def pair_likeness(results: AlignedResults) -> PairedValues:
    """`dinov3_likeness`: the base's similarity to itself, paired with the student's similarity to the base. Raises
    UserError if a result's embeddings come from another run."""
    paired = pair_values(results, SIMILARITY)
    base, student = _embeddings(results.base, LIKENESS), _embeddings(results.student, LIKENESS)
    for saved, vectors, stated in ((results.base, base, paired.base), (results.student, student, paired.student)):
        for key, value in zip(paired.ids, stated, strict=True):
            if key not in vectors or not math.isclose(likeness(vectors[key], vectors[key]), value, abs_tol=ROUNDING):
                file = _embeddings_file(saved, LIKENESS)
                raise UserError(f"{file} and the values of prompt {key} beside it are from different runs")
    to_base = np.array([likeness(student[key], base[key]) for key in paired.ids])
    row = spec(LIKENESS)
    return replace(paired, metric=LIKENESS, direction=row.direction, unit=row.unit, student=to_base)


def _embeddings(saved: SavedResult, metric: str) -> Embeddings:
    """The embeddings for a metric, by the ids and seeds that the result's rows have."""
    vectors: Embeddings = {}
    ids = {before: now for (before, _), (now, _) in saved.renamed.items()}
    for key, seeds in embeddings.load(_embeddings_file(saved, metric)).items():
        for seed, vector in seeds.items():
            name, number = saved.renamed.get((key, str(seed)), (ids.get(key, key), seed))
            vectors.setdefault(name, {})[int(number)] = vector
    return vectors


def _embeddings_file(saved: SavedResult, metric: str) -> Path:
    return saved.path.with_name(embeddings.DINOV3 if metric == LIKENESS else embeddings.DINOV2)
