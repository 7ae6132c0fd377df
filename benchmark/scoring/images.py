"""Measures the images of one prompt, for a suite that scores images, such as `diversity`. score.py calls it.

A metric's formula is of one of three kinds:

    of_sample  gets one image, as for sharpness. The prompt's value is the mean over its images
    of_seeds   gets a group of the prompt's images, one for each seed, as for their LPIPS distance to each other
    of_folder  gets the thumbnails of all images in the folder. It runs last, in `score_among_all`

Each image's values go into its Item, and the prompt's values into a PromptScore. `record` calls a formula and stores
the value. If the formula raises ValueError, it stores the message as a "problem" instead.

A clip in such a suite is represented by its middle frame. The exception is a test world, which is a built-in toy domain
such as `sprites`. Its `folder.reader` looks at the whole clip, and recognises factors such as an object's colour.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from itertools import compress

import numpy as np

from pdmd.errors import UserError
from pdmd.media import Clip

from ..artefacts.clip_statistics import image_statistics, thumbnails
from ..artefacts.signature import key_frame_indices
from ..metrics.common.arithmetic import mean
from ..metrics.common.inputs import PAIRS, SampleView, SeedsView
from ..metrics.table import BUILT_IN
from ..results.embeddings import DINOV3
from ..samples.black import skipped_as_black
from ..samples.manifest import Sample, grouped
from ..samples.sample_folder import SampleFolder
from ..samples.seed_groups import OF_GROUP
from . import world
from .items import Item, PromptScore, error_of, record
from .kept_frames import KeptFrames
from .scorer import ActiveMetric, Scorer
from .workers import TaskProgress


def score_images(
    folder: SampleFolder, scorer: Scorer, metrics: Sequence[ActiveMetric], samples: Sequence[Sample], task: TaskProgress
) -> PromptScore:
    """Return the values of one prompt's images: first each image's values, and then those of the prompt as a whole.

    If a sample is a clip, pdmd's own metrics see its middle frame, and a user's metrics see the whole clip. If one
    image is missing, the prompt has no value at all.
    """
    prompt = PromptScore([Item.of(sample) for sample in samples])
    pictures: list[np.ndarray] = []
    for item, sample in zip(prompt.items, samples, strict=True):
        task.advance(1 / len(samples))
        try:
            picture, key_frames = read_image(folder, sample, item, scorer, metrics)
        except UserError as error:
            item.problems["image"] = folder.without_folder(error)
            continue
        pictures.append(picture)
        for metric in metrics:
            if metric.spec.of_sample:
                seen = key_frames if metric.spec.key_frames else picture[None]
                file = folder.file_of(sample)
                view = SampleView(item.prompt, seen, None, metric.estimator, item.facts, file, scorer.device)
                if metric.user and item.frames > 1:
                    # A user's metric gets the whole clip. `read_through` opens it again for `value_of_clip`.
                    formula = partial(folder.read_through, sample, partial(value_of_clip, metric, view))
                else:
                    formula = partial(metric.value_of_sample, view)
                record(item, metric.name, formula)

    # An incomplete prompt gets no values. Its other images still get theirs for each pair, which a comparison can use.
    problem = why_incomplete(prompt.items, folder.group_seeds)
    readable = [item for item in prompt.items if "image" not in item.problems]
    have_one_size = len({picture.shape for picture in pictures}) == 1
    for metric in metrics:
        if problem and (metric.user or not have_one_size):
            continue
        # Built-in metrics skip the black images that a safety checker saves in place of a sample.
        items, pixels = images_that_count(readable, pictures, metric, folder)
        if metric.spec.of_seeds:
            readings = [item.facts for item in items]
            seeds = SeedsView(prompt.prompt, np.stack(pixels), metric.estimator, folder.reader, readings)
            record(prompt, metric.name, partial(value_of_seeds, metric, seeds, items))
            store_pair_values(prompt.items, items, seeds.pair_values, metric.name)
        elif not metric.spec.of_folder:  # a metric of single images, whose mean is the prompt's value
            record(prompt, metric.name, partial(seed_mean, items, metric.name))
    if problem:
        prompt.values, prompt.problems = {}, dict.fromkeys((metric.name for metric in metrics), problem)
    return prompt


def joined_by_prompt(groups: Sequence[PromptScore], folder: SampleFolder, scorer: Scorer) -> list[PromptScore]:
    """Return one score for each prompt, with the means of its groups' values. Clips stay as they are."""
    if scorer.scores_clips:
        return list(groups)
    metrics = scorer.metrics_for(folder)
    prompts = []
    for parts in grouped(groups, lambda group: group.id).values():
        prompt = parts[0] if len(parts) == 1 else _joined(parts, metrics)
        if problem := why_incomplete(prompt.items, folder.seeds):
            prompt.values, prompt.problems = {}, dict.fromkeys((metric.name for metric in metrics), problem)
        prompts.append(prompt)
    return prompts


def _joined(groups: Sequence[PromptScore], metrics: Sequence[ActiveMetric]) -> PromptScore:
    """Return the score of a prompt with several groups. Each image keeps its group's diversity, for comparisons."""
    prompt = PromptScore([item for group in groups for item in group.items])
    for group in groups:
        prompt.problems |= group.problems
    for metric in metrics:
        values = []
        for group in groups:
            if metric.name not in group.values:
                continue
            for item in group.items:
                values.append(group.values[metric.name])
                if metric.spec.of_seeds:
                    item.facts[metric.name + OF_GROUP] = group.values[metric.name]
        if len(values) == len(prompt.items):
            prompt.values[metric.name] = mean(values)
    return prompt


def read_image(
    folder: SampleFolder, sample: Sample, item: Item, scorer: Scorer, metrics: Sequence[ActiveMetric]
) -> tuple[np.ndarray, list[np.ndarray]]:
    """Read a sample, and return its middle frame and the list of its key frames, each uint8 (H, W, 3).

    The key frames are the first, the middle and the last frame. This also fills in the sample's `item`: its size, its
    statistics, and in a test world what the reader sees. Raises UserError if the sample cannot be read.
    """

    def pick_frames(clip: Clip) -> tuple[np.ndarray | None, np.ndarray, list[np.ndarray]]:
        """Return all frames (None outside a test world), the middle frame and the key frames."""
        kept = KeptFrames(clip, scorer)  # saves a few frames, so that DINOv2 and the reports need not decode them again
        middle_index = len(clip) // 2
        key_indices = key_frame_indices(len(clip))
        indices = sorted({middle_index, *key_indices, *kept.indices})
        whole_clip = clip.whole() if folder.reader else None  # a test world's clips are small
        picked = clip.pick(indices) if whole_clip is None else list(whole_clip[indices])
        by_index = dict(zip(indices, picked, strict=True))
        for index, frame in by_index.items():
            kept.add(index, frame)
        kept.keep()
        item.frames = len(clip)
        return whole_clip, by_index[middle_index], [by_index[index] for index in key_indices]

    all_frames, image, key_frames = folder.read_through(sample, pick_frames)
    item.height, item.width = image.shape[:2]
    if item.frames != 1 and not folder.clips and scorer.suite.compares_seeds:
        raise UserError(f"{sample.file} has {item.frames} frames; {scorer.suite.name} compares single images")

    collector = image_statistics(image)
    statistics = collector.values()
    item.signature = collector.signature().as_text()  # a coarse summary, by which samples are compared later
    if folder.reader and all_frames is not None:
        # In items.csv, the world's factors replace any statistics of the same name, such as "colour".
        for factor in folder.reader.choices(folder.clips):
            statistics.pop(factor, None)
        world.score_reading(item, all_frames, folder, sample, scorer, metrics)
    item.statistics = statistics
    return image, key_frames


def value_of_clip(metric: ActiveMetric, sample: SampleView, clip: Clip) -> float:
    """Return the value of a user's metric for a whole clip, in a suite that otherwise scores images."""
    frames = sample.frames if metric.spec.key_frames else clip
    return metric.value_of_sample(replace(sample, frames=frames, fps=clip.fps))


def value_of_seeds(metric: ActiveMetric, seeds: SeedsView, items: Sequence[Item]) -> float:
    """Return a metric's value for all images of one prompt, and keep any DINOv3 embeddings in their `items`."""
    assert metric.spec.of_seeds
    if metric.spec.needs_reader and seeds.reader:
        world.check_read(items, seeds.reader.choices(clips=True))
    value = metric.spec.of_seeds(seeds)
    for item, embedding in zip(items, seeds.dinov3_embeddings, strict=False):  # a comparison needs them
        item.vectors[DINOV3] = embedding
    return value


def store_pair_values(items: Sequence[Item], counted: Sequence[Item], matrix: Sequence[np.ndarray], name: str) -> None:
    """Give each of a prompt's `items` its value of a metric with each item before it, as a fact.

    `matrix` has a row and a column for each of the `counted` items. It is empty if the metric is no mean over pairs.
    """
    if not matrix:
        return
    is_counted = [any(item is other for other in counted) for item in items]
    by_pair = np.full((len(items), len(items)), np.nan)
    by_pair[np.ix_(is_counted, is_counted)] = matrix
    for index, item in enumerate(items):
        item.facts[name + PAIRS] = " ".join(f"{value:.6g}" for value in by_pair[index, :index])


def why_incomplete(items: Sequence[Item], seeds: int) -> str | None:
    """Return why a prompt's samples cannot be compared with each other, or None if they can. The prompt should have
    `seeds` samples, all readable and of one size."""
    for item in items:
        if "image" in item.problems:  # the file could not be read
            return f"sample {item.id}-{item.seed}: {item.problems['image']}"
    if len(items) < seeds:
        return f"{seeds - len(items)} of {seeds} samples are missing"
    sizes = sorted({f"{item.width}x{item.height}" for item in items})
    if len(sizes) > 1:
        return f"its images are of different sizes: {', '.join(sizes)}"
    return None


def images_that_count(
    items: Sequence[Item], pictures: Sequence[np.ndarray], metric: ActiveMetric, folder: SampleFolder
) -> tuple[list[Item], list[np.ndarray]]:
    """Return the items and the pictures of those images of a prompt that count for a metric.

    Built-in metrics skip the black images that a safety checker saves in place of a sample. A user's metric gets all
    images, and so does every metric in a test world, which has no safety checker.
    """
    is_built_in = metric.spec is BUILT_IN.get(metric.name)
    is_test_world = bool(folder.reader)
    if not is_built_in or is_test_world:
        return list(items), list(pictures)
    is_counted = _is_not_black(items)
    return list(compress(items, is_counted)), list(compress(pictures, is_counted))


def _is_not_black(items: Sequence[Item]) -> list[bool]:
    """Black images count only if too few others would remain."""
    return [not is_skipped for is_skipped in skipped_as_black([item.statistics for item in items])]


def seed_mean(items: Sequence[Item], name: str) -> float:
    """Return the mean of a metric over a prompt's samples. Raises ValueError, with the reason, if a sample has no
    value."""
    for item in items:
        if name not in item.values:
            raise error_of(item.problems[name], f"seed {item.seed}: ")
    return mean(item.values[name] for item in items)


def score_among_all(prompts: Sequence[PromptScore], items: Sequence[Item], metric: ActiveMetric) -> None:
    """Give each complete prompt its value of a metric that compares every image with all others in the folder.

    Such a metric (`of_folder`) gets the thumbnails of all readable `items`, which are stored in the statistic "look".
    It returns a value for each image, and a prompt gets the mean over its images.
    """
    assert metric.spec.of_folder
    readable = [item for item in items if item.statistics]
    complete = [prompt for prompt in prompts if metric.name not in prompt.problems]
    if len(readable) < 2:
        for prompt in complete:
            prompt.problems[metric.name] = "there is no other image"
        return
    all_thumbnails = thumbnails([str(item.statistics["look"]) for item in readable])
    all_values = metric.spec.of_folder(all_thumbnails).tolist()
    values = {(item.id, item.seed): value for item, value in zip(readable, all_values, strict=True)}
    for prompt in complete:
        not_black = compress(prompt.items, _is_not_black(prompt.items))
        prompt.values[metric.name] = mean(values[item.id, item.seed] for item in not_black)
