"""Says when the frame rate of a pipeline's clips is only a guess. Metrics of motion depend on that rate."""

from pdmd.teachers.interface import PIPELINE
from pdmd.teachers.sources.kinds import length_argument, pipeline_class
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.published import PUBLISHED

#: The pipelines whose frame rate pdmd knows from their makers.
WITH_KNOWN_RATE = {model.blueprint.pipeline for model in PUBLISHED.values()}


def frame_rate_warning(source: ModelSource, frames: int | None = None) -> str:
    """Return a warning if neither the model's settings nor its pipeline's call give its frame rate, or else "".

    `frames` replaces the model's own length.
    """
    if source.kind != PIPELINE:
        return ""
    model = source.pipeline
    stated = {**model.settings, **source.options}
    if model.files.class_name in WITH_KNOWN_RATE or "fps" in stated or (frames or stated.get("frames")) == 1:
        return ""

    from pdmd.teachers.families.stock.arguments import default_fps, fps_in_call  # both load diffusers
    from pdmd.teachers.load_pipeline import own_family

    pipeline_type = pipeline_class(model.files.class_name)
    makes_clips = pipeline_type is not None and length_argument(pipeline_type)
    if not makes_clips or own_family(model, {}) or fps_in_call(pipeline_type):
        return ""
    fps = default_fps(pipeline_type)
    return (
        f"{source.name} states no frame rate, so pdmd guesses {fps} frames a second; to confirm or correct that, put "
        f'"fps": {fps} into its pdmd.json (docs/models.md#pdmdjson)'
    )
