"""Repeats a request after a transient error of the network or the server.

huggingface_hub repeats its own downloads. This is for the requests that no library repeats: the downloads from other
servers, and the search for the files of a mirror that does not list them.
"""

import math
import time
from collections.abc import Callable
from contextlib import suppress

from pdmd.errors import causes, first_line, print_message

#: The seconds to wait before each retry.
PAUSES = 1, 3, 9
#: If a server asks for a longer wait than this, in seconds, the request fails at once.
LONGEST_WAIT = 600
TRANSIENT_STATUSES = 408, 429, 500, 502, 503, 504
BROKEN_CONNECTIONS = TimeoutError, ConnectionResetError, ConnectionAbortedError, BrokenPipeError
#: How http.client, ssl and httpx report a connection that ended early. They are known by name, because the hub's HTTP
#: client differs between its versions.
EARLY_ENDS = "IncompleteRead", "SSLEOFError", "RemoteProtocolError"


def with_retries[Answer](request: Callable[[], Answer]) -> Answer:
    """Return the result of `request`, which is repeated after each of the PAUSES as long as it fails transiently.

    A pause is longer if the server asks for that.
    """
    for pause in PAUSES:
        try:
            return request()
        except Exception as error:  # each HTTP client has its own classes
            if not is_transient(error):
                raise
            wait = max(pause, _asked_wait(error))
            if wait > LONGEST_WAIT:
                error.args = (f"{first_line(error)}; the server asks to wait, so try again in {wait} s",)
                raise
            print_message(f"{first_line(error)}; retrying in {wait} s")
        time.sleep(wait)
    return request()


def _asked_wait(error: BaseException) -> int:
    """Return the seconds that the server asks for in its header Retry-After, or 0."""
    from urllib3.exceptions import InvalidHeader  # slow to import
    from urllib3.util import Retry

    for cause in causes(error):
        answer = getattr(cause, "response", cause)  # urllib's error is its own answer
        if asked := getattr(answer, "headers", {}).get("Retry-After"):
            with suppress(InvalidHeader):
                return math.ceil(Retry().parse_retry_after(asked))
    return 0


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
