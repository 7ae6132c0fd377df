"""The one-line error for a diffusers pipeline that cannot be a teacher.

The generic teacher runs pipelines that pdmd has never seen, and these can fail in any way.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from pdmd.errors import UserError, first_line, out_of_memory


def refusal(model: str, pipeline_name: str, reason: str) -> UserError:
    return UserError(f"{model}, a {pipeline_name}, cannot be a teacher: {reason} (docs/pipelines.md)")


@contextmanager
def refusing(model: str, pipeline: object) -> Iterator[None]:
    """Turn any error in this block into a refusal of the model. A UserError or a lack of memory passes through."""
    try:
        yield
    except Exception as error:
        if isinstance(error, UserError) or out_of_memory(error):
            raise
        raise refusal(model, type(pipeline).__name__, first_line(error)) from error
