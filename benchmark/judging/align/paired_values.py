"""Pairs each metric's values in two benchmark results, prompt by prompt, so that a gate can judge them.

The two sides are the student, which is the model being judged, and the base that it is compared with. A gate is a limit
on how much worse the student may be in one metric. values.py calls `pair_all`, which returns one `PairedValues` for
each metric. The usual case is `pair_values`, which takes the values from the results' CSV files.

A `Key` is the id of a prompt and a seed, and the seed is empty for a value of the whole prompt. A sample is "ruined" if
it is pure noise or blank; `newly_pure_noise` finds the samples that are noise while their partners on the other side
are not. A user's metric is one whose code was given with --metric. A result's `may_lack_prompts` is true if another
tool made its samples, so that pdmd cannot expect them to be complete.

Some metrics are only computed here, because they compare the stored embeddings of both results' samples:

dinov3_likeness               the similarity of a model's images to the base's images of the same prompt
content                       whether samples are most similar to the base's samples of their own prompt
prompts_alike, seeds_alike    whether different prompts and seeds still give different samples

The first uses DINOv3. The other three, which are called CONTENT, use DINOv2.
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

from ...artefacts.detectors import ItemRow, Samples, blank, newly_pure_noise
from ...metrics.common.spec import MetricSpec
from ...metrics.diversity.pictures_alike import nearest
from ...metrics.diversity.prompts_alike import prompts_alike
from ...metrics.diversity.seeds_alike import seeds_alike
from ...metrics.quality.content import prompt_discrimination
from ...metrics.quality.dinov3_likeness import likeness
from ...metrics.quality.sharpness import MIN_SHARPNESS
from ...metrics.table import (
    CONTENT,
    LIKENESS,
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
    advice_to_measure_again,
    code_difference,
    code_in,
    lacked_prompts,
    spec_in,
    user_metrics_of,
)
from ...results.values import Values, prompt_means, without_blank
from ...samples.manifest import MAX_DAMAGED_SHARE
from ...samples.matching.file_names import listed
from ..paired_tests import PairedValues
from .aligned_results import AlignedResults

ROUNDING = 1e-4  # tolerance for a mean that is computed twice
#: The value of each metric of diversity for a prompt whose seeds all give the same image.
NO_DIVERSITY = {"lpips": 0.0, SIMILARITY: 1.0, "seeds_alike": 1.0}
CONTRAST = "grey_spread"  # the column of items.csv with a sample's contrast
MIN_CONTENT_PROMPTS = 3  # the metrics on content compare prompts with each other


def can_compare(saved: SavedResult, metric: str) -> bool:
    """Return whether a result has what a comparison by this metric needs: its values, or the embeddings for it."""
    if metric in CONTENT:  # pdmd's test worlds have the metric `fidelity`, which replaces these metrics and is better
        return has_dinov2(saved) and saved.result.metric("fidelity") is None
    if metric == LIKENESS:
        return saved.result.metric(SIMILARITY) is not None and _embeddings_file(saved, metric).is_file()
    return saved.result.metric(metric) is not None


def has_dinov2(saved: SavedResult) -> bool:
    """Return whether a result has DINOv2's embeddings of its samples."""
    return _embeddings_file(saved, CONTENT[0]).is_file()


def lost_embeddings(saved: SavedResult, metric: str) -> str:
    """Return the name of the file of embeddings that a metric needs, if the result was saved with that file and has
    lost it since. Otherwise return an empty string."""
    if metric in CONTENT:
        was_saved = CONTENT[0] in saved.result.provenance and saved.result.metric("fidelity") is None
    else:
        was_saved = metric == LIKENESS and saved.result.metric(SIMILARITY) is not None
    file = _embeddings_file(saved, metric)
    return file.name if was_saved and not file.is_file() else ""


def pair_all(results: AlignedResults) -> list[PairedValues]:
    """Return the paired values of every metric by which the results can be compared.

    Fidelity to the prompt comes first, and `dinov3_likeness` last. Raises UserError if the embeddings are damaged or
    come from another run than their result.
    """
    base, student = results.base, results.student
    # A metric is `by_prompt` if it is a mean over prompts. A metric of the whole set has no values to pair.
    shared = [m.name for m in base.result.metrics if student.result.metric(m.name) and spec(m.name).by_prompt]
    shared.sort(key=lambda name: name not in PROMPT_FIDELITY_METRICS)
    paired = []
    for metric in shared:
        is_built_in_sharpness = metric == SHARPNESS and not is_custom(base.result, SHARPNESS)
        if metric == PICTURES_ALIKE or is_built_in_sharpness:
            paired.append(pair_over_shared_samples(results, metric))
        elif metric == "factor_diversity":
            paired.append(pair_entropy(results, metric))
        else:
            paired.append(pair_values(results, metric))
    if can_compare(base, CONTENT[0]) and can_compare(student, CONTENT[0]):
        paired += pair_content(results)
    if can_compare(base, LIKENESS) and can_compare(student, LIKENESS):
        paired.append(pair_likeness(results))
    return [_without_diversity_of_noise(values, results) for values in paired]


def pair_values(results: AlignedResults, metric: str, recomputed: Set[str] = frozenset()) -> PairedValues:
    """Return each prompt's mean of a stored metric in the base and in the student, in the order of the base's prompts.

    A prompt counts if it has a value on both sides, and if its samples have the same format (size and frame rate).
    The returned object notes harmless gaps in `left_out`. Serious gaps become its `problem`, which fails the gate.

    `recomputed` names the prompts whose values the caller will compute again from single samples.
    """
    # Read each side's column of values. In a metric of motion, blank frames count as standing still. Then keep the
    # seeds that both sides have, and average them for each prompt.
    base_column, student_column = without_blank(results.base, metric), without_blank(results.student, metric)
    base_values, student_values = results.in_both(base_column.samples, student_column.samples)
    base_means, student_means = prompt_means(base_values), prompt_means(student_values)
    shared = [prompt for prompt in base_means if prompt in student_means]
    ids = tuple(prompt for prompt in shared if prompt not in results.other_format)

    # Find out whether the metric can be judged. Other formats are only a problem if pdmd generated both sides.
    user_spec = user_metrics_of(results.student.result).get(metric)
    problems, left_out = _explain_missing_values(results, metric, base_column, student_column, user_spec)
    both_made_by_pdmd = not (results.base.may_lack_prompts or results.student.may_lack_prompts)
    if both_made_by_pdmd:
        problems += [results.other_format[prompt] for prompt in shared if prompt in results.other_format]
    problem = None
    if problems:
        problem = listed(problems, "; ")
    elif not ids:
        problem = "no prompt has it on both sides"
    problem = why_incomparable(results, metric) or problem
    if why_other_code(results, metric):  # values from different code are not paired at all
        ids = ()

    # A black image, as a safety checker leaves it, distorts its prompt's value. Built-in metrics skip such prompts.
    is_built_in = not is_custom(results.base.result, metric)
    without_black = tuple(prompt for prompt in ids if prompt not in results.averaged_with_black)
    has_black, leaves_two_prompts = len(without_black) < len(ids), len(without_black) >= 2
    if is_built_in and has_black and leaves_two_prompts:
        ids = without_black
        left_out.append("prompts whose values include black images")

    # A ruined sample of the base cannot serve as a reference. Built-in metrics skip it and the student's partner.
    if results.ruined_in_base and is_built_in:
        skipped = _keys_with_ruined_base(results, ids, recomputed)
        base_means, student_means = _means_without(skipped, base_values), _means_without(skipped, student_values)
        ids = tuple(prompt for prompt in ids if prompt in base_means and prompt in student_means)
        if recomputed or not skipped.isdisjoint(base_values):
            left_out.append(f"pairs in which the base is noise or blank: {listed([*results.ruined_in_base.values()])}")

    base_metric = results.base.result.metric(metric)
    assert base_metric is not None
    return PairedValues(
        metric=metric,
        direction=base_metric.direction,
        base=np.array([base_means[prompt] for prompt in ids]),
        student=np.array([student_means[prompt] for prompt in ids]),
        ids=ids,
        unit=base_metric.unit,
        problem=problem,
        scale_name=judging_of(metric, results.base.result, results.student.result).scale,
        left_out=tuple(left_out),
        user_spec=user_spec,
    )


def _explain_missing_values(
    results: AlignedResults, metric: str, base: Values, student: Values, user_spec: MetricSpec | None
) -> tuple[list[str], list[str]]:
    """Return two lists of lines about a metric's missing or invalid values: the problems, and the harmless notes.

    `user_spec` describes the metric if it comes from --metric, and is None otherwise.
    """
    problems: list[str] = []
    notes: list[str] = []

    # pdmd's own samples should have a value for each built-in metric. Gaps are expected only in other tools' samples,
    # in a user's metric, and in a metric that needs the prompt. There, a value that both sides lack gets only a note.
    by_other_tools = results.base.may_lack_prompts and results.student.may_lack_prompts
    may_skip_samples = by_other_tools or user_spec or spec_in(results.student.result, metric).needs_prompt
    missing_in_both = base.missing.keys() & student.missing.keys() if may_skip_samples else set()
    if missing_in_both:
        reasons = [why for key, why in base.missing.items() if key in missing_in_both]
        notes.append(f"no value on either side for {len(missing_in_both)}: {listed(reasons, '; ')}")

    for side, saved, values in (("base", results.base, base), ("student", results.student, student)):
        problems += [f"{side}: {text}" for text in values.problems.values()]
        rows = saved.rows(metric)
        is_per_sample = rows is saved.items
        if not is_per_sample and len(rows) < len(saved.prompts):  # pairing has regrouped some prompts' files
            notes.append(f"the {side} was stored with other groups of files; measure it again")
        missing = {key: why for key, why in values.missing.items() if key not in missing_in_both}
        if not missing:
            continue
        text = f"{side}: no value for {len(missing)} of {len(rows)} {'samples' if is_per_sample else 'prompts'}: "
        reasons = list(missing.values())
        if _lacks_too_many(results, saved, missing.keys(), is_user_metric=user_spec is not None):
            problems.append(text + reasons[0])
        else:
            notes.append(text + listed(reasons, "; "))
    return problems, notes


def _lacks_too_many(results: AlignedResults, saved: SavedResult, missing: Set[Key], is_user_metric: bool) -> bool:
    """Return whether the values that are `missing` in `saved`, one of the two results, make a metric's gate fail.

    The share of the samples that may lack their value is:

    a built-in metric, samples by pdmd          none
    a built-in metric, samples by another tool  MAX_DAMAGED_SHARE
    a user's metric, in the student             MAX_DAMAGED_SHARE
    a user's metric, in the base                any, since that is not the student's fault
    """
    lost = sum(_lost_samples(results, saved, key) for key in missing)
    if is_user_metric and saved is results.base:
        return False
    made_by_other_tool = saved.may_lack_prompts
    allowed_share = MAX_DAMAGED_SHARE if made_by_other_tool or is_user_metric else 0
    return lost > allowed_share * len(saved.items)


def _keys_with_ruined_base(results: AlignedResults, ids: Sequence[str], recomputed: Set[str]) -> set[Key]:
    """Return the keys of the values to skip because a sample of the base is noise or blank.

    For example, if the base's sample ("m003", "1") is noise, that key is skipped. The prompt's diversity was computed
    with that sample, so the key of the whole prompt, ("m003", ""), is skipped too.

    The value of a whole prompt stays if the caller will replace it anyway (`recomputed`). All values of whole prompts
    stay if skipping them would lose more than half of the prompts `ids`.
    """
    skipped = set(results.ruined_in_base)
    whole_prompts = {(prompt, "") for prompt, _ in skipped if prompt in ids and prompt not in recomputed}
    if 2 * len(whole_prompts) <= len(ids):
        skipped |= whole_prompts
    return skipped


def why_incomparable(results: AlignedResults, metric: str) -> str:
    """Return why a user's metric must not be judged although both results have it, with the remedy. Returns an empty
    string if the metric can be judged."""
    if lacked_prompts([results.base, results.student], metric):
        return f"it reads the prompt, which is not known; {NAME_THE_PROMPTS}"
    return why_other_code(results, metric)


def why_other_code(results: AlignedResults, metric: str, unreached: bool = False) -> str:
    """Return how the code of a user's metric differs between the results, with the remedy, or an empty string.

    Usually only the code and the weights that the metric uses are compared. With `unreached`, changes to code and
    weights that the metric never reaches count too.
    """
    code = code_in(results.student, metric)
    difference = code_difference(results.base, metric, code, unreached)
    if not difference:
        return ""
    return f"the base was measured with {difference}; {advice_to_measure_again(results.base, code)}"


def _means_without(skipped: Set[Key], values: Mapping[Key, float]) -> dict[str, float]:
    return prompt_means({key: value for key, value in values.items() if key not in skipped})


def _lost_samples(results: AlignedResults, saved: SavedResult, key: Key) -> int:
    """Return how many samples count as lost because `saved`, one of the two results, has no value for this key.

    Usually these are all samples behind the value: 1 for a sample's sharpness, or 8 for the diversity of a prompt with
    8 seeds. But the value may be missing only because samples are absent or unreadable:

    - If the prompt has fewer seeds here than on the other side, no sample counts.
    - If the student has unreadable samples, none counts, since missing_samples.py counts them already.
    - If the base has unreadable samples, only these count.
    """
    prompt, seed = key
    other = results.student if saved is results.base else results.base
    prompt_rows = saved.by_prompt.get(prompt, ())
    if len(prompt_rows) < len(other.by_prompt.get(prompt, ())):
        return 0
    rows = [row for row in prompt_rows if seed in ("", row["seed"])]
    unreadable = sum(row["frames"] == "0" for row in rows)  # an unreadable file is recorded with 0 frames
    if not unreadable:
        return len(rows)
    return 0 if saved is results.student else unreadable


def pair_over_shared_samples(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of `sharpness` or `pictures_alike`, computed again on the samples that both sides have.

    The stored values would mislead if one side had more samples. Sharpness differs much between seeds. `pictures_alike`
    is an image's similarity to the most similar other image of its folder, which rises with the number of images.
    """
    base_means, student_means = statistic_by_prompt(results, metric)
    stored = pair_values(results, metric, recomputed=base_means.keys() & student_means.keys())
    base = [base_means.get(prompt, value) for prompt, value in zip(stored.ids, stored.base, strict=True)]
    student = [student_means.get(prompt, value) for prompt, value in zip(stored.ids, stored.student, strict=True)]
    gain = contrast_gain(results, stored.ids) if metric == SHARPNESS else None
    return replace(stored, base=np.array(base), student=np.array(student), contrast_gain=gain)


def contrast_gain(results: AlignedResults, ids: Sequence[str]) -> np.ndarray | None:
    """Return the student's contrast divided by the base's for each prompt (n,), or None if a result lacks that column.

    A contrast that is missing or below 1 counts as 1.
    """
    base, student = statistic_by_prompt(results, CONTRAST)
    if not (base and student):
        return None
    return np.array([max(student.get(prompt, 1), 1) / max(base.get(prompt, 1), 1) for prompt in ids])


def statistic_by_prompt(results: AlignedResults, column: str) -> tuple[dict[str, float], dict[str, float]]:
    """Return each prompt's mean of a column of items.csv, first for the base and then for the student.

    Only the samples that both results have count. `pictures_alike` is not read, but computed from their thumbnails.
    """
    means = []
    for samples in results.samples:
        is_counted = np.array([key_of(row) not in results.skipped_pairs for row in samples.rows], bool)
        values = samples.column(column)[is_counted]
        if column == SHARPNESS:  # pure noise has no detail
            values = np.where(newly_pure_noise(samples)[is_counted], MIN_SHARPNESS, values)
        elif column == PICTURES_ALIKE and is_counted.any():  # a ruined image counts as a copy, with similarity 1
            is_ruined = newly_pure_noise(samples) | blank(samples)
            values = np.where(is_ruined[is_counted], 1.0, nearest(samples.thumbnails[is_counted]))
        keys = [key_of(row) for row in compress(samples.rows, is_counted)]
        by_sample = zip(keys, values.tolist(), strict=True)
        means.append(prompt_means({key: value for key, value in by_sample if value in ANY}))  # ANY excludes NaN
    return means[0], means[1]


def _without_diversity_of_noise(paired: PairedValues, results: AlignedResults) -> PairedValues:
    """Return the values of a metric of diversity, with no diversity for each prompt that has a sample of pure noise.

    Pure noise differs from every other seed, and would look like great diversity. Other metrics stay as they are.
    """
    if paired.metric not in NO_DIVERSITY:
        return paired

    def corrected(values: np.ndarray, samples: Samples, skipped: Mapping[Key, str]) -> np.ndarray:
        noise_rows = compress(samples.rows, newly_pure_noise(samples))
        has_noise = np.isin(paired.ids, [row["id"] for row in noise_rows if key_of(row) not in skipped])
        return np.where(has_noise, NO_DIVERSITY[paired.metric], values)

    # The base's noise needs correcting only if it went into the value. It did for a stored value such as `lpips`, but
    # not for a metric of CONTENT, which `pair_content` has computed without the base's ruined samples.
    skipped_in_base = results.ruined_in_base if paired.metric in CONTENT else {}
    base = corrected(paired.base, results.base_samples, skipped_in_base)
    # Noise is recognised by comparing a sample with the other side's. Against a ruined sample of the base, the
    # student's texture could be mistaken for noise, so those pairs are skipped.
    student = corrected(paired.student, results.student_samples, results.ruined_in_base)
    return replace(paired, base=base, student=student)


def pair_entropy(results: AlignedResults, metric: str) -> PairedValues:
    """Return the paired values of an entropy over seeds.

    An entropy grows with the number of seeds, so no prompt is paired if the two results differ in that number.
    """
    paired = pair_values(results, metric)
    if not results.has_other_seed_count:
        return paired
    reason = "the two results have other numbers of seeds"
    return replace(paired, ids=(), base=np.zeros(0), student=np.zeros(0), left_out=(reason,))


def content_embeddings(results: AlignedResults) -> tuple[Embeddings, Embeddings]:
    """Return DINOv2's embeddings of the base and of the student, each by prompt and then by seed.

    They cover the samples that both results have, except pairs with a black image or a ruined sample of the base. Both
    sides have the same prompts, and both are empty if either result has no embeddings.
    """
    if not (has_dinov2(results.base) and has_dinov2(results.student)):
        return {}, {}
    base_rows, student_rows = results.readable
    base = _shared_embeddings(results.base, base_rows, results.skipped_pairs)
    student = _shared_embeddings(results.student, student_rows, results.skipped_pairs)
    base = {prompt: by_seed for prompt, by_seed in base.items() if prompt in student}
    student = {prompt: student[prompt] for prompt in base}  # in the base's order
    return base, student


def pair_content(results: AlignedResults) -> list[PairedValues]:
    """Return the paired values of those metrics of CONTENT for which there are enough prompts or seeds.

    Missing samples are skipped without a note, since the other metrics report them.
    """
    base, student = content_embeddings(results)
    shared = list(base)
    with_several_seeds = [prompt for prompt in shared if min(len(base[prompt]), len(student[prompt])) > 1]

    def pair(metric: str, measure: Callable[..., np.ndarray], ids: list[str]) -> PairedValues:
        base_values = measure([base[prompt] for prompt in ids])
        student_values = measure([student[prompt] for prompt in ids])
        return PairedValues(metric, spec(metric).direction, base_values, student_values, tuple(ids), spec(metric).unit)

    paired = []
    if len(shared) >= MIN_CONTENT_PROMPTS:
        content = partial(prompt_discrimination, base=[base[prompt] for prompt in shared])
        # With one sample for each prompt, the base's `content` compares each of its samples with itself.
        one_sample_each = all(len(base[prompt]) == 1 for prompt in shared)
        paired.append(replace(pair("content", content, shared), base_against_itself=one_sample_each))
        paired.append(pair("prompts_alike", prompts_alike, shared))
    if len(with_several_seeds) > 1:
        paired.append(pair("seeds_alike", seeds_alike, with_several_seeds))
    return paired


def _shared_embeddings(saved: SavedResult, readable: Mapping[str, Sequence[ItemRow]], skipped: Set[Key]) -> Embeddings:
    """Return a result's DINOv2 embeddings, without its `skipped` samples and those that are not in `readable`.

    `readable` has the rows of the samples that can be read on both sides, by prompt.
    """
    paired = {key_of(row) for row in chain.from_iterable(readable.values())}
    unpaired = {key_of(row) for row in saved.items} - paired
    unpaired.update(skipped)
    shared: Embeddings = {}
    for prompt, seeds in _embeddings(saved, CONTENT[0]).items():
        for seed, vector in seeds.items():
            if (prompt, str(seed)) not in unpaired:
                shared.setdefault(prompt, {})[seed] = vector
    return shared


def pair_likeness(results: AlignedResults) -> PairedValues:
    """Return the paired values of `dinov3_likeness`.

    The student's value is its similarity to the base. The base's value is the similarity among its own seeds, which it
    has stored as `dinov3_similarity`. Raises UserError if a result's embeddings come from another run.
    """
    similarity = pair_values(results, SIMILARITY)
    base, student = _embeddings(results.base, LIKENESS), _embeddings(results.student, LIKENESS)
    _check_same_run(results.base, base, similarity.ids, similarity.base)
    _check_same_run(results.student, student, similarity.ids, similarity.student)
    to_base = np.array([likeness(student[prompt], base[prompt]) for prompt in similarity.ids])
    metric_spec = spec(LIKENESS)
    return replace(similarity, metric=LIKENESS, direction=metric_spec.direction, unit=metric_spec.unit, student=to_base)


def _check_same_run(saved: SavedResult, vectors: Embeddings, ids: Sequence[str], stored: np.ndarray) -> None:
    """Raise UserError unless a result's DINOv3 embeddings reproduce its `stored` similarities of the prompts `ids`."""
    for prompt, value in zip(ids, stored, strict=True):
        if prompt in vectors and math.isclose(likeness(vectors[prompt], vectors[prompt]), value, abs_tol=ROUNDING):
            continue
        file = _embeddings_file(saved, LIKENESS)
        raise UserError(f"{file} and the values of prompt {prompt} beside it are from different runs")


def _embeddings(saved: SavedResult, metric: str) -> Embeddings:
    """Load a result's embeddings for a metric.

    To pair two results, their samples may have been given new ids and seeds (`saved.renamed`). The file still has the
    old ids and seeds, so the embeddings are renamed too. A seed without an entry gets only its prompt's new id.
    """
    new_ids = {stored_id: new_id for (stored_id, _), (new_id, _) in saved.renamed.items()}
    vectors: Embeddings = {}
    for stored_id, by_seed in embeddings.load(_embeddings_file(saved, metric)).items():
        for stored_seed, vector in by_seed.items():
            with_stored_seed = new_ids.get(stored_id, stored_id), stored_seed
            prompt, seed = saved.renamed.get((stored_id, str(stored_seed)), with_stored_seed)
            vectors.setdefault(prompt, {})[int(seed)] = vector
    return vectors


def _embeddings_file(saved: SavedResult, metric: str) -> Path:
    return saved.path.with_name(embeddings.DINOV3 if metric == LIKENESS else embeddings.DINOV2)
