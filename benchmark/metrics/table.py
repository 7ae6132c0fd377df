"""The table of all metrics, `METRICS`, which has each metric's MetricSpec (common/spec.py) by its name.

Suites, results and gates files refer to metrics by these names. A metric of optical flow has a second name, such as
"optical_flow_dis", for values that OpenCV's DIS has measured instead of RAFT. Only `parse_name` takes such a name
apart.

The constants below the table group the metrics for reports.
"""

from dataclasses import dataclass
from functools import cache

from . import dinov3_similarity, dynamic_degree, lpips, optical_flow
from .common.spec import MetricSpec
from .diversity import pictures_alike, prompts_alike, seeds_alike
from .motion import camera_followed, steadiness, subject_motion
from .quality import content, dinov3_likeness, imaging_quality, prompt_match, sharpness, words_right
from .sets import coverage, frechet_distance, kernel_distance, modes, precision
from .world import factor_diversity, fidelity, frechet_sprites, sprites_distance, sprites_similarity

METRICS = {
    # The four of the Phased DMD paper
    "optical_flow": optical_flow.SPEC,
    "dynamic_degree": dynamic_degree.SPEC,
    "dinov3_similarity": dinov3_similarity.SPEC,
    "lpips": lpips.SPEC,
    # Others for any prompts
    "words_right": words_right.SPEC,
    "steadiness": steadiness.SPEC,
    "subject_motion": subject_motion.SPEC,
    "prompt_match": prompt_match.SPEC,
    "imaging_quality": imaging_quality.SPEC,
    "sharpness": sharpness.SPEC,
    "dinov3_likeness": dinov3_likeness.SPEC,
    "content": content.SPEC,
    "prompts_alike": prompts_alike.SPEC,
    "seeds_alike": seeds_alike.SPEC,
    "pictures_alike": pictures_alike.SPEC,
    "camera_followed": camera_followed.SPEC,
    # The built-in world's
    "fidelity": fidelity.SPEC,
    "sprites_similarity": sprites_similarity.SPEC,
    "sprites_distance": sprites_distance.SPEC,
    "factor_diversity": factor_diversity.SPEC,
    "frechet_sprites": frechet_sprites.SPEC,
    # Of samples without prompts
    "kernel_distance": kernel_distance.SPEC,
    "frechet_distance": frechet_distance.SPEC,
    "precision": precision.SPEC,
    "coverage": coverage.SPEC,
    "mode_weights": modes.WEIGHTS,
    "mode_spread": modes.SPREAD,
}
#: The metrics that come with pdmd. This is a copy, because METRICS is public, and a user's script may add to it.
BUILT_IN = dict(METRICS)
#: What is assumed about a metric that this version of pdmd does not know, in a result from another version.
UNKNOWN_METRIC = MetricSpec("", "higher")

DIS = "_dis"  # ends the name of a metric that OpenCV's DIS has measured instead of RAFT


@dataclass(frozen=True)
class MetricName:
    """The two parts of a name in a result or in a gates file.

    quantity   what is measured, such as "optical_flow" for both "optical_flow" and "optical_flow_dis"
    is_by_dis  whether DIS is the estimator. Otherwise it is RAFT, or the metric needs no optical flow
    """

    quantity: str
    is_by_dis: bool


@cache
def parse_name(name: str) -> MetricName:
    return MetricName(name.removesuffix(DIS), name.endswith(DIS))


def name_by_dis(quantity: str) -> str:
    """Return the name under which a result stores a quantity that DIS has measured."""
    return quantity + DIS


PICTURES_ALIKE = "pictures_alike"  # comes from the images of all prompts together
FLOW, SUBJECT_MOTION, SHARPNESS = "optical_flow", "subject_motion", "sharpness"
#: The secondary metrics that measure a part of a main metric, with that main metric. Their margins have the same unit,
#: so a gates file that relaxes the main gate relaxes the secondary gate too.
BACKS_UP = {SUBJECT_MOTION: FLOW, name_by_dis(SUBJECT_MOTION): name_by_dis(FLOW)}
#: Whether samples show their prompts: `fidelity` is for the built-in world, `prompt_match` for all others.
PROMPT_FIDELITY_METRICS = "fidelity", "prompt_match"
LIKENESS = "dinov3_likeness"  # how similar the student's images are to the base's
SIMILARITY = "dinov3_similarity"  # how similar one model's images are to each other
#: The metrics that a comparison computes from the DINOv2 embeddings of both results.
CONTENT = "content", "prompts_alike", "seeds_alike"
#: These metrics need the embeddings of both results, so a single result has no value for them. If a result lacks the
#: embeddings, it records the reason under the metric that is given here, such as "content" for "seeds_alike".
MISSING_REASON_FROM = {LIKENESS: SIMILARITY} | dict.fromkeys(CONTENT, CONTENT[0])
#: The topics of a result's summary. For each topic, it reports the first of these metrics that the result has.
TOPICS = {
    "motion": ("optical_flow", name_by_dis("optical_flow")),
    "dynamic degree": ("dynamic_degree", name_by_dis("dynamic_degree")),
    "diversity": ("lpips", "sprites_distance", "dinov3_similarity", "pictures_alike"),
    "factors": ("factor_diversity",),
    "text": ("words_right",),
    "camera": ("camera_followed", name_by_dis("camera_followed")),
    "prompt accuracy": ("fidelity", "prompt_match"),
    "sharpness": (SHARPNESS,),
}
#: The topics in a table of several models, and what each is called there. The headline of a comparison that has passed
#: reports the first of these topics that has a gate.
TABLE_NOUNS = {
    "camera": "camera accuracy",
    "motion": "motion",
    "diversity": "diversity",
    "factors": "factor diversity",
    "text": "readable words",
    "prompt accuracy": "prompt accuracy",
    "sharpness": "sharpness",
}


def spec(name: str) -> MetricSpec:
    """Return a metric's MetricSpec, by its name with or without "_dis". An unknown name gets UNKNOWN_METRIC."""
    return METRICS.get(parse_name(name).quantity, UNKNOWN_METRIC)


def gate_spec(name: str) -> MetricSpec:
    """Return the MetricSpec from which a gate reads a metric's `diagnosis`, `secondary` and `max_sound_rise`.

    For a built-in metric, this is the original MetricSpec, even if a user's script has replaced it in METRICS. The
    command `pdmd compare` does not know of that replacement, and this way the script gets the same verdict as it does.
    """
    return BUILT_IN.get(parse_name(name).quantity) or spec(name)


def for_each_estimator(name: str) -> tuple[str, ...]:
    """Return a metric's names with RAFT and with DIS, or only this name if the metric does not use optical flow."""
    quantity = parse_name(name).quantity
    return (quantity, name_by_dis(quantity)) if spec(name).of_flow else (name,)


def title(name: str) -> str:
    """Return a metric's name for people, such as "optical flow (DIS)" for "optical_flow_dis"."""
    return f"{plain_title(name)} (DIS)" if parse_name(name).is_by_dis else plain_title(name)


def plain_title(name: str) -> str:
    """Return a metric's name for people without its estimator, such as "optical flow" for "optical_flow_dis"."""
    return spec(name).title or parse_name(name).quantity.replace("_", " ")


def compares_seeds(name: str) -> bool:
    """Return whether a metric compares the samples of a prompt with each other, so that a single sample has no
    value."""
    return spec(name).of_seeds is not None
