"""Keeps the failure of an optional network from costing a benchmark its main result.

Code that loads or calls a network does so inside `guarded`, which turns an optional network's error into a
`NetworkError`. The benchmark then continues, and only that network's metrics are missing, with the error as their
reason.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from pdmd.errors import UserError, causes, first_line, out_of_memory, warn

from .estimators import LACK_OF_MEMORY, DeviceMemoryError
from .weights import option_without
from .weights_sources import SOURCES


class NetworkError(ValueError):
    """A network cannot be had, or has failed. `lacks_memory` says whether it ran out of memory.

    This is a ValueError because scoring takes a ValueError as the reason why a sample has no value.
    """

    def __init__(self, message: str, lacks_memory: bool = False) -> None:
        super().__init__(message)
        self.lacks_memory = lacks_memory


def lacks_memory(error: BaseException) -> bool:
    """Return whether an error, or any error that caused it, is a lack of memory."""
    return any(out_of_memory(cause) or isinstance(cause, DeviceMemoryError) for cause in causes(error))


def is_optional(name: str | None) -> bool:
    return name in SOURCES and not SOURCES[name].required


def failure_of(name: str, error: BaseException) -> NetworkError:
    """Return a NetworkError whose message names the network and the cause, such as "MUSIQ has failed (the device has
    too little memory)"."""
    cause = first_line(error)
    if any(map(out_of_memory, causes(error))):
        cause = f"the device {LACK_OF_MEMORY}"
    elif not isinstance(error, UserError | ValueError):
        cause = f"{type(error).__name__}: {cause}"
    return NetworkError(f"{SOURCES[name].name} has failed ({cause})", lacks_memory(error))


def failures_in(networks: Mapping[str, object]) -> dict[str, NetworkError]:
    """Return the errors of the networks that have failed, by name.

    `networks` maps each name to the loaded network, or to its NetworkError if it has failed.
    """
    return {name: error for name, error in networks.items() if isinstance(error, NetworkError)}


@contextmanager
def guarded(name: str | None, *unchanged: type[Exception]) -> Iterator[None]:
    """Turn any error in the block into a NetworkError, if the network with this name is optional.

    Errors of the `unchanged` types pass through. So do all errors of a required network, and all errors if `name` is
    None.
    """
    try:
        yield
    except unchanged:
        raise
    except Exception as error:  # each library raises its own
        if name is None or not is_optional(name):
            raise
        raise failure_of(name, error) from error


def warn_of_failure(name: str, reason: str) -> None:
    """Warn that a network cannot be had or has failed, and name the option that waives it."""
    warn(f"{reason}; no student can pass without {SOURCES[name].name}, unless you add {option_without(name)}")
