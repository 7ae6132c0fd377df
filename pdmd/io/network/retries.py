"""Repeats a request after a transient error of the network or the server.

huggingface_hub repeats its own downloads. This is for the requests that no library repeats: the downloads from other
servers, and the search for the files of a mirror that does not list them.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from pdmd.errors import causes, first_line, print_message

#: The seconds to wait before each retry.
PAUSES = 1, 3, 9
TRANSIENT_STATUSES = 408, 429, 500, 502, 503, 504
BROKEN_CONNECTIONS = TimeoutError, ConnectionResetError, ConnectionAbortedError, BrokenPipeError
#: How http.client, ssl and httpx report a connection that ended early. They are known by name, because the hub's HTTP
#: client differs between its versions.
EARLY_ENDS = "IncompleteRead", "SSLEOFError", "RemoteProtocolError"


def with_retries[Answer](request: Callable[[], Answer]) -> Answer:
    """Return the result of `request`, which is repeated after each of the PAUSES as long as it fails transiently."""
    for pause in PAUSES:
        try:
            return request()
        except Exception as error:  # each HTTP client has its own classes
            if not is_transient(error):
                raise
            print_message(f"{first_line(error)}; retrying in {pause} s")
        time.sleep(pause)
    return request()


def is_transient(error: BaseException) -> bool:
    """Return whether the same request may succeed in a few seconds.

    That holds for a timeout, a broken connection, a rate limit and an error of the server. It does not hold for a
    refusal such as 403 or 404. An unknown host or a refused connection is not transient either, so that an offline
    machine gets its error at once.
    """
    from urllib.error import HTTPError  # slow to import

    for cause in causes(error):
        if isinstance(cause, HTTPError):
            return cause.code in TRANSIENT_STATUSES
        response = getattr(cause, "response", None)  # requests and httpx keep the answer here
        if response is not None:
            return response.status_code in TRANSIENT_STATUSES
        if isinstance(cause, BROKEN_CONNECTIONS) or type(cause).__name__ in EARLY_ENDS:
            return True
    return False
