"""An optional network never costs the main result. If it fails, its own metrics are missing, with the cause."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from pdmd.errors import UserError, causes, first_line, out_of_memory, warn

from .estimators import LACK_OF_MEMORY, DeviceMemoryError
from .weights import SOURCES, metrics_of


class NetworkError(ValueError):
    """An optional network has failed. As a ValueError, it becomes the reason why a sample has no value."""

    def __init__(self, message: str, lacks_memory: bool = False) -> None:
        super().__init__(message)
        self.lacks_memory = lacks_memory


def lacks_memory(error: BaseException) -> bool:
    return any(out_of_memory(cause) or isinstance(cause, DeviceMemoryError) for cause in causes(error))


def is_optional(name: str | None) -> bool:
    return name in SOURCES and not SOURCES[name].required


def failure_of(name: str, error: BaseException) -> NetworkError:
    """The failure of a network, with its name and the cause."""
    cause = first_line(error)
    if any(map(out_of_memory, causes(error))):
        cause = f"the device {LACK_OF_MEMORY}"
    elif not isinstance(error, UserError | ValueError):
        cause = f"{type(error).__name__}: {cause}"
    return NetworkError(f"{SOURCES[name].name} has failed ({cause})", lacks_memory(error))


def failures_in(networks: Mapping[str, object]) -> dict[str, NetworkError]:
    """The errors that stand in the place of networks, by their names."""
    return {name: error for name, error in networks.items() if isinstance(error, NetworkError)}


@contextmanager
def guarded(name: str | None, *unchanged: type[Exception]) -> Iterator[None]:
    """If this network is optional, turn any error in the block into a NetworkError, except those that are
    `unchanged`."""
    try:
        yield
    except unchanged:
        raise
    except Exception as error:  # each library raises its own
        if name is None or not is_optional(name):
            raise
        raise failure_of(name, error) from error


def warn_of_failure(name: str, reason: str) -> None:
    warn(f"{reason}; continuing without {metrics_of(name)}")
