"""Repeat a request after a transient error of the network or the server.

huggingface_hub's `http_backoff` is not used, for four reasons. pdmd's light install lacks that package. The function
obeys HF_HUB_OFFLINE even for servers other than the hub. It does not cover a connection that breaks after the headers.
And it keeps an offline machine waiting.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

from pdmd.errors import causes, first_line, warn

Answer = TypeVar("Answer")

#: The seconds to wait before each retry.
PAUSES = 1, 3, 9
REQUEST_TIMEOUT, TOO_MANY_REQUESTS, NOT_IMPLEMENTED = 408, 429, 501
BROKEN_CONNECTIONS = ConnectionResetError, ConnectionAbortedError, BrokenPipeError
#: How http.client, ssl and httpx report a connection that ended early. They are known by name, because the hub's HTTP
#: client differs between its versions.
EARLY_ENDS = "IncompleteRead", "SSLEOFError", "RemoteProtocolError"


def status_of(error: BaseException) -> int | None:
    """Return the HTTP status behind an error, or None if the server did not answer."""
    from urllib.error import HTTPError  # slow to import

    for cause in causes(error):
        if isinstance(cause, HTTPError):
            return cause.code
        response = getattr(cause, "response", None)  # requests and httpx keep the answer here
        if response is not None:
            return int(response.status_code)
    return None


def is_timeout(error: BaseException) -> bool:
    """Return whether a request failed because the server stayed silent."""
    return any(isinstance(cause, TimeoutError) for cause in causes(error))


def is_transient(error: BaseException) -> bool:
    """Return whether the same request may succeed in a few seconds.

    That holds for a timeout, a broken connection, a rate limit and an error of the server. It does not hold for a
    refusal such as 403 or 404. An unknown host or a refused connection is not transient either, so that an offline
    machine gets its error at once.
    """
    status = status_of(error)
    if status is not None:
        return status in (REQUEST_TIMEOUT, TOO_MANY_REQUESTS) or (status >= 500 and status != NOT_IMPLEMENTED)
    for cause in causes(error):
        if isinstance(cause, BROKEN_CONNECTIONS) or type(cause).__name__ in EARLY_ENDS:
            return True
    return is_timeout(error)


def with_retries(request: Callable[[], Answer], should_retry: Callable[[Exception], bool] = is_transient) -> Answer:
    """Return the result of `request`, which is repeated after each of the PAUSES as long as it fails transiently.

    Each retry is announced by a warning. Raises the error of the last attempt.
    """
    for pause in PAUSES:
        try:
            return request()
        except Exception as error:  # each HTTP client has its own classes
            if not should_retry(error):
                raise
            warn(f"{first_line(error)}; retrying in {pause} s")
        time.sleep(pause)
    return request()
