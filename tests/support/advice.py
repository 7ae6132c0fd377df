"""The advice after a failure, without a comparison that fails in just that way."""

from pdmd.benchmark.render.wording.advice import AFTER_A_FAILURE, advise
from pdmd.benchmark.render.wording.failure import diagnose
from pdmd.benchmark.results.schema import Result


def remedy(name: str, student: Result) -> str:
    """What the student of this result is told if it fails in the metric or artefact `name`."""
    return advise(AFTER_A_FAILURE, diagnose(name, student))[0]
