"""Calls the formula of a user's metric (--metric) in such a way that score.py can treat it like a built-in metric.

A formula is the user's code that computes a value. It gets a view: one sample (`of_sample`), the images of one prompt
(`of_seeds`), or a clip (`of_flow`). It returns None or NaN for a sample that has no value. Only `of_flow` differs: it
returns a meter, which is then fed the clip's optical flow.

Unlike pdmd's own formulas, a user's formula need not be thread-safe, and it gets its frames as an array. Any error in
it ends the run, with a message that names the metric's file and the sample.

The entry point is `UserMetric.guarded_spec`. A call of the formula that it returns goes through these layers:

    _of_sample  takes the lock, and prepares the view (or `_of_seeds`, or `_GuardedMeter`)
    value       checks that the result is one finite number
    running_on  runs the user's code, and turns its errors into a MetricError

A sample's "facts" are notes that a formula may leave beside its value, and that become columns of items.csv.
"""

import json
import math
import os
import sys
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from threading import Lock
from typing import Any

import numpy as np

from pdmd.errors import UserError, first_line, note, out_of_memory, warn_once
from pdmd.io.user_code.python_file import checking_imports
from pdmd.media import Frames

from ..metric_record import MetricCode
from ..metrics.common.inputs import ClipsByPrompt, ClipView, PairFlow, SampleView, SeedsView
from ..metrics.common.spec import MetricSpec
from ..results.stored_user_metrics import LACKED_PROMPT, NAME_THE_PROMPTS
from ..samples.matching.file_names import prompt_in
from .items import Item, PromptScore

#: One call at a time, so that a function can load its network in its first call.
_LOCK = Lock()
ABSOLUTE_PATHS = "open files by absolute paths, such as Path(__file__).parent / NAME"
#: The lowest and the highest value that a metric may return, by the `scale` on which two results are compared.
RANGES = {"difference": (-math.inf, math.inf), "ratio": (0, math.inf), "share": (0, 1)}


class MetricError(UserError):
    """A user's metric has failed. That ends the run, whereas a sample that cannot be read does not."""

    def __str__(self) -> str:
        return f"{self.args[0]}; repeating the command reuses the samples"


@dataclass(frozen=True)
class UserMetric:
    """A metric from outside pdmd.

    spec       the metric's description, with the user's formula
    source     what messages call the metric, such as "--metric my_metrics.py:redness"
    file       the path of the file that has its code
    cache_key  its scores are cached under this key
    code       the checksums by which two results can tell whether they have the same metric
    """

    name: str
    spec: MetricSpec
    source: str
    file: str
    cache_key: str
    code: MetricCode

    def guarded_spec(self) -> MetricSpec:
        """Return the metric's spec with its formula wrapped in the checks of this class.

        The wrapped formula returns a finite number. It raises ValueError if the sample has no value, and MetricError if
        the user's code fails.
        """
        spec = replace(self.spec, details=self._details) if self.spec.details else self.spec
        if spec.of_sample:
            return replace(spec, of_sample=self._of_sample)
        if spec.of_seeds:
            return replace(spec, of_seeds=self._of_seeds)
        return replace(spec, of_flow=partial(_GuardedMeter, self))

    def _details(self, prompts: ClipsByPrompt) -> dict[str, Any]:
        assert self.spec.details
        with self.running_on("the details of all samples"):
            return _as_json(self.spec.details(prompts))

    def _of_sample(self, sample: SampleView) -> float:
        assert self.spec.of_sample
        with _LOCK:
            sample = replace(sample, frames=_as_array(sample.frames))
            sample = watching_prompt(sample, [sample.facts], self.name, self.source)
            return self.value(partial(self.spec.of_sample, sample), str(sample.path), sample.facts)

    def _of_seeds(self, seeds: SeedsView) -> float:
        assert self.spec.of_seeds
        facts_of_samples = seeds.readings
        watched = watching_prompt(seeds, facts_of_samples, self.name, self.source)
        with _LOCK:
            return self.value(partial(self.spec.of_seeds, watched), f"the images of {seeds.prompt!r}", {})

    def value(self, formula: Callable[[], Any], sample: str, facts: dict[str, Any]) -> float:
        """Call the formula, and return its number. `sample` is what messages call the sample.

        The number may also come as a bool, or in an array or a tensor of one element. Whatever the formula adds to the
        sample's `facts` is converted to the types of JSON. Raises ValueError for None or NaN, and MetricError for
        anything else that is not a finite number within the metric's range.
        """
        with self.running_on(sample):
            value = formula()
            facts |= _as_json(facts)
        is_array_of_one = math.prod(getattr(value, "shape", (0,))) == 1
        number = value.item() if is_array_of_one else value
        if number is None or (isinstance(number, float) and math.isnan(number)):
            raise ValueError(f"it returned {number}")
        if not isinstance(number, int | float) or not math.isfinite(number):
            what = repr(number) if isinstance(number, float) else f"a {type(value).__name__}"
            raise MetricError(f"{self.source} returned {what} for {sample}; it must return one finite number")
        low, high = RANGES[self.spec.scale]
        if not low <= number <= high:
            advice = f'scale="{self.spec.scale}" needs values from {low:g} to {high:g}, so use scale="difference"'
            raise MetricError(f"{self.source} returned {number:g} for {sample}; {advice}")
        return float(number)

    @contextmanager
    def running_on(self, sample: str) -> Iterator[None]:
        """Run the user's code inside this block, without gradients. `sample` names the sample in messages.

        Raises MetricError if the code fails, or if it changes the working directory.
        """
        directory = Path.cwd()
        try:
            with _no_gradients(), checking_imports(Path(self.file)):
                yield
        except (Exception, SystemExit) as error:
            advice = _advice_on(error, directory)
            raise MetricError(f"{self.source} failed on {sample} ({self._cause_of(error)}); {advice}") from error
        finally:
            has_moved = Path.cwd() != directory
            os.chdir(directory)
        if has_moved:  # all threads share the working directory, and other threads are reading samples meanwhile
            raise MetricError(f"{self.source} changes the working directory in its call; instead, {ABSOLUTE_PATHS}")

    def _cause_of(self, error: BaseException) -> str:
        """Describe an error with its last line in the metric's file, as in "KeyError in line 12: 'red'"."""
        frames = traceback.extract_tb(error.__traceback__)
        lines = [frame.lineno for frame in frames if frame.filename == self.file]
        where = f" in line {lines[-1]}" if lines else ""
        return f"{type(error).__name__}{where}: {first_line(error)}"

    # score.py calls these two once it has measured a whole folder.

    def warn_of_inputs(self, items: Sequence[Item]) -> None:
        """Warn if the formula has read a prompt that was not known. Also say if it has got only middle frames."""
        # `watching_prompt` has noted 1 if the formula read an empty prompt, and 0 if it read the file's name instead.
        lacked_prompt = {item.facts.get(self.name + LACKED_PROMPT) for item in items}
        if lacked_prompt & {0, 1}:
            got = "an empty one" if 1 in lacked_prompt else "each file's name instead"
            warn_once(f"{self.source} reads the prompt, but got {got}; {NAME_THE_PROMPTS}")
        if self.spec.of_seeds and any(item.frames > 1 for item in items):
            note(f"{self.source} gets the middle frame of each clip; only of_sample gets whole clips")

    def check_has_values(self, name: str, groups: Sequence[PromptScore]) -> None:
        """Raise MetricError if the formula has given no value for any readable sample. `name` is the metric's name in
        the result.

        Two cases get only a note:

        - The metric needs prompts and got none, and it has no margin. It then cannot fail a comparison, so its missing
          values cannot hide a failure.
        - The first sample without a value is blank. The fault is then the model's, and a comparison will report it.
        """
        # A value belongs either to a sample (Item) or to a prompt's group of samples (PromptScore), so look at both.
        readable: list[Item | PromptScore] = []
        for group in groups:
            readable += [item for item in group.items if item.frames]
        readable += [group for group in groups if all(item.frames for item in group.items)]
        failed = [score for score in readable if name in score.problems]
        if not failed or any(name in score.values for score in readable):
            return

        example = failed[0] if isinstance(failed[0], Item) else failed[0].items[0]
        problem = f"{self.source} has no value for any sample, such as {example.file} ({failed[0].problems[name]})"
        lacks_prompts = self.spec.needs_prompt and not example.prompt
        is_blank = set(str(example.statistics.get("look"))) == {"0"}  # "look" is a thumbnail in hexadecimal digits
        if lacks_prompts:
            if self.spec.margin:
                raise MetricError(f"{problem}; {NAME_THE_PROMPTS}")
            note(f"{problem}; {NAME_THE_PROMPTS}")
        elif is_blank:
            note(f"{problem}; that sample is blank")
        else:
            raise MetricError(f"{problem}; it must return a number")


def _advice_on(error: BaseException, directory: Path) -> str:
    """Return what the user should do about an error that a formula has raised in this working `directory`."""
    if isinstance(error, FileNotFoundError) and not os.path.isabs(str(error.filename or os.sep)):
        return f"pdmd runs it in {directory}, so {ABSOLUTE_PATHS}"
    if type(error) is RuntimeError and not out_of_memory(error):
        return "correct it, or use torch.enable_grad() if it needs gradients"
    if isinstance(error, ModuleNotFoundError):
        return "check PYTHONPATH"
    return "correct it"


def _no_gradients() -> AbstractContextManager[object]:
    if find_spec("torch") is None:  # pdmd can be installed without torch
        return nullcontext()
    import torch

    return torch.no_grad()


class _GuardedMeter:
    """Wraps a user's FlowMeter, which takes the optical flow of one clip pair by pair, so that each of its calls holds
    the lock and reports errors as a MetricError."""

    def __init__(self, metric: UserMetric, clip: ClipView) -> None:
        assert metric.spec.of_flow
        self.metric = metric
        self.sample = str(clip.path)
        self.facts = clip.facts
        with _LOCK, metric.running_on(self.sample):
            self.meter = metric.spec.of_flow(watching_prompt(clip, [clip.facts], metric.name, metric.source))

    def add(self, pair: PairFlow) -> None:
        with _LOCK, self.metric.running_on(self.sample):
            self.meter.add(pair)

    def value(self) -> float:
        with _LOCK:
            return self.metric.value(lambda: self.meter.value(), self.sample, self.facts)


def _as_json(values: dict[str, Any]) -> dict[str, Any]:
    """Return the values with NumPy's and torch's numbers turned into Python's. Raises an error for a value that a
    result cannot hold."""
    return dict(json.loads(json.dumps(values, allow_nan=False, default=lambda value: value.tolist())))


def _as_array(frames: Frames) -> np.ndarray:
    """Return a copy of the frames, uint8 (F, H, W, 3). It is filled frame by frame, so that it never takes twice the
    frames' memory."""
    iterator = iter(frames)
    first = next(iterator)
    array = np.empty((len(frames), *first.shape), np.uint8)
    array[0] = first
    for index, frame in enumerate(iterator, 1):
        array[index] = frame
    return array


def watching_prompt[View: (SampleView, SeedsView, ClipView)](
    view: View, facts_of_samples: Sequence[Any], name: str, source: str
) -> View:
    """Return the view to pass to the metric's formula. If the sample's prompt is known, that is `view` itself.

    A folder may come without prompts, which deserves a warning only if the metric reads them. To find out, the formula
    gets a view of a subclass in which `prompt` is a property. Reading it gives the prompt in the file's name, or "" if
    the name has none. It also leaves a note in each sample's facts: 0 if the prompt came from the name, and 1 if it was
    empty.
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
