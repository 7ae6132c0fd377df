"""Repeats a request after a transient error of the network or the server, and waits as long as the server asks.

pdmd's downloads go through `with_retries`. The other functions read from an error whether a retry is worthwhile, and
how long to wait. `causes(error)` yields the error and the chain of errors behind it.

huggingface_hub's `http_backoff` is not used, for four reasons. pdmd's light install lacks that package. The function
obeys HF_HUB_OFFLINE even for servers other than the hub. It does not cover a connection that breaks after the headers.
And it keeps an offline machine waiting.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable
from typing import Any, TypeVar

from pdmd.errors import causes, first_line, print_message

Answer = TypeVar("Answer")

#: The seconds to wait before each retry.
PAUSES = 1, 3, 9
#: If the server says how long to wait: the most retries of one request, and the most seconds to wait for it in all. The
#: hub counts requests in windows of 5 minutes.
ASKED_RETRIES, LONGEST_WAIT = 5, 600
REQUEST_TIMEOUT, TOO_MANY_REQUESTS, NOT_IMPLEMENTED = 408, 429, 501
BROKEN_CONNECTIONS = ConnectionResetError, ConnectionAbortedError, BrokenPipeError
#: How http.client, ssl and httpx report a connection that ended early. They are known by name, because the hub's HTTP
#: client differs between its versions.
EARLY_ENDS = "IncompleteRead", "SSLEOFError", "RemoteProtocolError"


def is_transient(error: BaseException) -> bool:
    """Return whether the same request may succeed in a few seconds.

    That holds for a timeout, a broken connection, a rate limit and an error of the server. It does not hold for a
    refusal such as 403 or 404. An unknown host or a refused connection is not transient either, so that an offline
    machine gets its error at once.
    """
    status = status_of(error)
    if status is not None:
        return _is_transient_status(status)
    for cause in causes(error):
        if isinstance(cause, BROKEN_CONNECTIONS) or type(cause).__name__ in EARLY_ENDS:
            return True
    return is_timeout(error)


def with_retries(request: Callable[[], Answer], should_retry: Callable[[Exception], bool] = is_transient) -> Answer:
    """Return the result of `request`, which is repeated as long as it fails transiently.

    It is repeated after each of the PAUSES, or after the time that the server asks for. Each wait is announced.
    Raises the error of the last attempt.
    """
    waits: list[int] = []
    while True:
        try:
            return request()
        except Exception as error:  # each HTTP client has its own classes
            asked = asked_wait(error)
            most_retries = len(PAUSES) if asked is None else ASKED_RETRIES
            pause = PAUSES[min(len(waits), len(PAUSES) - 1)]
            waits.append(max(pause, asked or 0))
            if not should_retry(error) or len(waits) > most_retries or sum(waits) > LONGEST_WAIT:
                raise
            reason = f", as the server asks (pdmd waits up to {LONGEST_WAIT} s)" if waits[-1] == asked else ""
            print_message(f"{first_line(error)}; retrying in {waits[-1]} s{reason}")
        time.sleep(waits[-1])


def when_to_retry(error: BaseException) -> str:
    """Return the advice for a transient error after the last attempt."""
    asked = asked_wait(error)
    if not asked:
        return "try again later"
    minutes = f" ({math.ceil(asked / 60)} minutes)" if asked > LONGEST_WAIT else ""
    limit = f", since pdmd itself waits at most {LONGEST_WAIT} s" if asked > LONGEST_WAIT else ""
    return f"the server asks to wait {asked} s{minutes}, so try again then{limit}"


def _answer_behind(error: BaseException) -> tuple[int | None, Any]:
    """Return the HTTP status and the headers behind an error, or (None, {}) if the server did not answer."""
    from urllib.error import HTTPError  # slow to import

    for cause in causes(error):
        if isinstance(cause, HTTPError):
            return cause.code, cause.headers or {}
        response = getattr(cause, "response", None)  # requests and httpx keep the answer here
        if response is not None:
            return int(response.status_code), response.headers
    return None, {}


def status_of(error: BaseException) -> int | None:
    """Return the HTTP status behind an error, or None if the server did not answer."""
    return _answer_behind(error)[0]


def asked_wait(error: BaseException) -> int | None:
    """Return the seconds after which the server has said to try again, or None if it has not said so."""
    status, headers = _answer_behind(error)
    return None if status is None else wait_in_answer(status, headers)


def wait_in_answer(status: int, headers: Any) -> int | None:
    """Return the longest wait, in seconds, that the headers of a transient failure ask for, or None without one."""
    if not _is_transient_status(status):
        return None
    waits = []
    retry_after = headers.get("Retry-After", "").strip()
    if re.fullmatch(r"\d{1,12}(\.\d+)?", retry_after):
        waits.append(float(retry_after))
    elif (end := _time_in(retry_after)) is not None:
        now = _time_in(headers.get("Date", "")) or time.time()  # this machine's clock may differ from the server's
        waits.append(max(0, end - now))
    # Each limit has its remaining requests and the seconds until it is reset, as in "api";r=0;t=55.
    for limit in headers.get("RateLimit", "").split(","):
        numbers = dict(re.findall(r";\s*([rt])\s*=\s*(\d{1,12})", limit))
        if numbers.get("r") == "0" and "t" in numbers:
            waits.append(float(numbers["t"]))
    return math.ceil(max(waits)) if waits else None


def _time_in(date: str) -> float | None:
    """Return an HTTP date in seconds since 1970, or None if the text is no date."""
    from email.utils import mktime_tz, parsedate_tz  # slow to import

    try:
        fields = parsedate_tz(date)
        return mktime_tz(fields) if fields else None
    except (ValueError, OverflowError):
        return None


def _is_transient_status(status: int) -> bool:
    return status in (REQUEST_TIMEOUT, TOO_MANY_REQUESTS) or (status >= 500 and status != NOT_IMPLEMENTED)


def is_timeout(error: BaseException) -> bool:
    """Return whether a request failed because the server stayed silent."""
    return any(isinstance(cause, TimeoutError) for cause in causes(error))
