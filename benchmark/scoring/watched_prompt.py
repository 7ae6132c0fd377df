"""Notices whether a user's metric reads the prompt of a sample whose prompt is not known.

A folder of media may come without prompts, which deserves a warning only if the metric reads them. To find out, its
formula gets a view of a subclass in which `prompt` is a property.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import partial
from typing import Any, TypeVar

from pdmd.errors import warn_once

from ..metrics.common.inputs import ClipView, SampleView, SeedsView
from ..results.stored_user_metrics import LACKED_PROMPT, NAME_THE_PROMPTS
from ..samples.matching.file_names import prompt_in

View = TypeVar("View", SampleView, SeedsView, ClipView)


def watching_prompt(view: View, facts_of_samples: Sequence[Any], name: str, source: str) -> View:
    """Return the view to pass to the metric's formula. If the sample's prompt is known, that is `view` itself.

    Otherwise, reading `prompt` gives the prompt in the file's name, or "" if the name has none. It also leaves a note
    in each sample's facts: 0 if the prompt came from the name, and 1 if it was empty.
    """
    if view.prompt:
        return view
    prompt_in_name = ""
    if not isinstance(view, SeedsView) and view.path is not None:
        prompt_in_name = prompt_in(view.path.stem)

    def read_prompt(watched_view: View) -> str:
        prompt = vars(watched_view)["prompt"]
        if prompt:  # the formula has put its own prompt into the view
            return prompt
        caller = sys._getframe(1)
        if caller.f_globals.get("__name__") == "dataclasses" or caller.f_code.co_name == "__repr__":
            return prompt  # the formula only copies or prints the view
        for facts in facts_of_samples:
            facts[name + LACKED_PROMPT] = 0 if prompt_in_name else 1
        return prompt_in_name

    def store_prompt(watched_view: View, prompt: str) -> None:
        vars(watched_view)["prompt"] = prompt

    def reduce(watched_view: View, protocol: int) -> object:
        """Say how to copy or pickle the view. A copy stays watched. Pickle cannot find the watched class, so
        another process gets a plain view."""
        if sys._getframe(1).f_globals["__name__"] == "copy":
            return object.__reduce_ex__(watched_view, protocol)
        warn_once(f"{source} pickles a sample with an empty prompt; if it needs that, {NAME_THE_PROMPTS}")
        return partial(type(view), **vars(watched_view)), ()

    members = {"prompt": property(read_prompt, store_prompt), "__reduce_ex__": reduce}
    view_class = type(view)
    watched_class = type(view_class.__name__, (view_class,), members)
    return watched_class(**vars(view))
