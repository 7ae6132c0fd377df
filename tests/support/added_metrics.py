"""Lets tests ignore the metrics that were added after them, so that a new metric needs no change to any test."""

from collections.abc import Iterable

from pdmd.benchmark.metrics.table import DIS, METRICS

#: The metrics that the tests' lists know.
LISTED = """
camera_followed content coverage dinov3_likeness dinov3_similarity dynamic_degree factor_diversity fidelity
frechet_distance frechet_sprites imaging_quality kernel_distance lpips mode_spread mode_weights optical_flow
pictures_alike precision prompt_match prompts_alike seeds_alike sharpness sprites_distance sprites_similarity steadiness
words_right
""".split()


def without_added(names: Iterable[str]) -> list[str]:
    """The names without the metrics that are newer than the tests' lists of metrics."""
    added = METRICS.keys() - LISTED
    return [name for name in names if name.removesuffix(DIS) not in added]
