"""Decides whether the old samples in a model's folder still stand for the model as it is today.

A sample's identity covers the model's weights and settings. It leaves out two things that can change the sample too:

- The libraries, such as diffusers. generation.json records their versions, and after a change the samples are outdated.
- Whatever the user's own code depends on, such as an engine's settings. pdmd cannot know that, so such a model's
  samples are outdated as soon as their command has ended. Until then, the file UNFINISHED lies beside them, which lets
  an interrupted command resume. That command first checks that the model still makes the same samples (generate.py).

A base keeps its samples in both cases, since it is not judged.

generation.json also has the checksums of a pipeline's vocabularies and of its model_index.json. If one has changed, the
samples are another model's, so not even a base keeps them.
"""

import errno
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from pdmd.errors import OutOfMemory, causes, note, out_of_memory
from pdmd.io.checksums import file_state
from pdmd.io.files import write_text
from pdmd.io.libraries.installed import SAMPLING, version_of
from pdmd.teachers.sources.model_source import other_checksums_of
from pdmd.teachers.sources.pipeline_folder import OTHER_FILES, changed_files

from .earlier import earlier_result, has_samples, record_in, series_name, set_outdated_aside
from .generation import Generation
from .shard import LostProcessError

#: The key in generation.json for the libraries' versions that all samples of the folder have in common.
LIBRARIES = "libraries"
#: The file that names the series of samples which an unfinished command has begun.
UNFINISHED = ".unfinished"

Versions = dict[str, str | None]


def drop_outdated_samples(generation: Generation, out: Path) -> Versions:
    """Set the samples in `out` aside if the model has to make them anew. Return the entry LIBRARIES of the record."""
    changes = changed_files((record_in(out) or {}).get(OTHER_FILES), other_checksums_of(generation.model))
    if changes and has_samples(out):
        place = set_outdated_aside(out)
        note(f"{out} had samples from before the model's {changes[0]} changed; they are now in {place}")
    today = _installed()
    unchanged = _unchanged_libraries(out) if has_samples(out) else today
    flag = out / UNFINISHED
    if generation.is_reference:
        flag.unlink(missing_ok=True)
        return unchanged

    series = series_name(generation.record())
    is_resumed = flag.is_file() and flag.read_bytes() == series.encode()
    if unchanged != today:
        changed = ", ".join(name for name in today if name not in unchanged)
        place = set_outdated_aside(out)
        note(f"{out} had samples that may be from another version of {changed}; they are now in {place}")
    elif generation.may_change_unseen and has_samples(out) and not is_resumed:
        set_outdated_aside(out)  # without a note, since every repeated command of such a model does this
    if generation.may_change_unseen:
        write_text(flag, series)
    return today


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
    """Wrap a command that samples into these models' folders. Once it has ended, well or with an error, no later
    command resumes it. Only an interruption leaves it unfinished."""
    states_before = _flags_in(folders)
    is_interrupted = False
    try:
        yield
    except BaseException as error:
        is_interrupted = _is_interruption(error)
        raise
    finally:
        for flag, state in _flags_in(folders).items():
            # A command that is refused before its first sample has not touched the flag of an earlier command.
            if not is_interrupted and state != states_before.get(flag):
                flag.unlink(missing_ok=True)


def _flags_in(folders: Sequence[Path]) -> dict[Path, object]:
    """Return the state of each file UNFINISHED in these folders, which changes whenever the file is written."""
    states: dict[Path, object] = {}
    for folder in folders:
        with suppress(OSError):
            states[folder / UNFINISHED] = file_state(folder / UNFINISHED)
    return states


def _is_interruption(error: BaseException) -> bool:
    """Return whether a command was stopped from outside: by a signal, a lack of memory or disk, or a lost process."""
    if not isinstance(error, Exception):
        return True
    for cause in causes(error):
        is_disk_full = isinstance(cause, OSError) and cause.errno in (errno.ENOSPC, errno.EDQUOT)
        if is_disk_full or out_of_memory(cause) or isinstance(cause, OutOfMemory | LostProcessError):
            return True
    return False
