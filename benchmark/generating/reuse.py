"""Decides whether the old samples in a model's folder still stand for the model as it is today.

A sample's identity covers the model's weights and settings. It leaves out two things that can change the sample too:

- The libraries, such as diffusers. generation.json records their versions, and after a change the samples are outdated.
- Whatever the user's own code depends on, such as an engine's settings. pdmd cannot know that, so such a model's
  samples are outdated as soon as their command has finished. Until then, the file UNFINISHED lies beside them, which
  lets the command resume after a signal or an error.

A base keeps its samples in both cases, since it is not judged.

Where old samples are doubtful but expensive, the model makes some of them again, and keeps all if these are the same.
That holds for a command that resumes, for a base whose first sample has changed, and for a teacher that is measured
without a base after an upgrade, since `pdmd compare` may judge that teacher later.

generation.json also has the checksums of a pipeline's vocabularies and of its model_index.json. If one has changed, the
samples are another model's, so not even a base keeps them.
"""

import sys
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from pdmd.errors import note
from pdmd.io.checksums import file_state
from pdmd.io.files import write_text
from pdmd.io.libraries.installed import SAMPLING, version_of
from pdmd.teachers.sources.model_source import other_checksums_of
from pdmd.teachers.sources.pipeline_folder import OTHER_FILES, changed_files

from ..samples.manifest import Sample
from ..upgrade.samples import has_stretched_inputs
from .earlier import FIRST_SAMPLE, UNFINISHED, earlier_result, has_samples, record_in, set_outdated_aside
from .generation import Generation

#: The key in generation.json for the libraries' versions that all samples of the folder have in common.
LIBRARIES = "libraries"
#: How many of its samples a user's code makes again before it resumes. A change that affects a tenth of the prompts
#: escapes that check with a chance of at most 0.9 ** 32, or 3.4 %.
CHECKED_SAMPLES = 32
#: How many a model makes again if the command does not judge it.
FEW_SAMPLES = 4
EVERY_SAMPLE = sys.maxsize

Versions = dict[str, str | None]


def drop_outdated_samples(generation: Generation, out: Path) -> None:
    """Set the samples in `out` aside if the model has to make them anew."""
    if not has_samples(out):
        return
    changed_libraries = ", ".join(name for name in SAMPLING if name not in _unchanged_libraries(out))
    record = record_in(out) or {}
    if changes := changed_files(record.get(OTHER_FILES), other_checksums_of(generation.model)):
        place = set_outdated_aside(out)
        note(f"{out} had samples from before the model's {changes[0]} changed; they are now in {place}")
    elif has_stretched_inputs(generation, record):
        note(f"{out} had samples of stretched input images; they are now in {set_outdated_aside(out)}")
    elif changed_libraries and not generation.outlasts_upgrades:
        place = set_outdated_aside(out)
        note(f"{out} had samples that may be from another version of {changed_libraries}; they are now in {place}")
    elif generation.may_change_unseen and not generation.is_continued and not (out / UNFINISHED).is_file():
        set_outdated_aside(out)  # without a note, since every repeated command of such a model does this


def samples_to_check(generation: Generation, out: Path, listed: Collection[Sample]) -> int:
    """Return how many of the samples in `out` the model has to make again before it may keep them."""
    if generation.is_continued or not has_samples(out):
        return 0
    if generation.may_change_unseen:
        return CHECKED_SAMPLES if _takes_over(generation, listed) else EVERY_SAMPLE
    if generation.is_reference:
        recorded = (record_in(out) or {}).get("model", {})
        return 0 if recorded.get(FIRST_SAMPLE) == generation.model.identity.get(FIRST_SAMPLE) else FEW_SAMPLES
    return 0 if has_todays_libraries(out) else FEW_SAMPLES


def mark_unfinished(generation: Generation, out: Path, listed: Collection[Sample]) -> None:
    """Let a later command resume the samples that this command is about to make. `resumable` removes the mark."""
    if not generation.may_change_unseen:
        (out / UNFINISHED).unlink(missing_ok=True)
    elif _takes_over(generation, listed):
        write_text(out / UNFINISHED, "")


def _takes_over(generation: Generation, listed: Collection[Sample]) -> bool:
    """Return whether a command has all prompts of the unfinished samples. A trial with --limit has not, so it checks
    every sample that it uses, and leaves the longer command unfinished."""
    prompt_ids = {prompt.id for prompt in generation.prompts.prompts}
    return all(sample.id in prompt_ids for sample in listed)


def libraries_of(out: Path) -> Versions:
    """Return the entry LIBRARIES for a folder that is about to get new samples."""
    return _unchanged_libraries(out) if has_samples(out) else _installed()


def has_todays_libraries(out: Path) -> bool:
    """Return whether a folder's samples are known to have been made with the libraries that are installed."""
    return _unchanged_libraries(out) == _installed()


def _installed() -> Versions:
    return {name: version_of(name) for name in SAMPLING}


def _unchanged_libraries(out: Path) -> Versions:
    """Return those of the installed versions with which a folder's samples are known to have been made.

    The record and the result may each state versions, and neither may contradict.
    """
    result = earlier_result(out)
    statements = [(record_in(out) or {}).get(LIBRARIES), result.measured.packages if result else None]
    stated = [versions for versions in statements if isinstance(versions, dict)]
    unchanged = {}
    for name, version in _installed().items():
        if stated and all(versions.get(name) == version for versions in stated):
            unchanged[name] = version
    return unchanged


@contextmanager
def resumable(folders: Sequence[Path]) -> Iterator[None]:
    """Wrap a command that samples into these models' folders. Once it has finished, no later command resumes it."""
    states_before = _flags_in(folders)
    yield
    for flag, state in _flags_in(folders).items():
        if state != states_before.get(flag):  # any other flag is an earlier command's
            flag.unlink(missing_ok=True)


def _flags_in(folders: Sequence[Path]) -> dict[Path, object]:
    """Return the state of each file UNFINISHED in these folders, which changes whenever the file is written."""
    states: dict[Path, object] = {}
    for folder in folders:
        with suppress(OSError):
            states[folder / UNFINISHED] = file_state(folder / UNFINISHED)
    return states
