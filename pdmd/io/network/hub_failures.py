"""Says why a request to the Hugging Face hub has failed, and what to do.

`explain` turns an exception of huggingface_hub into one line for the user, such as "it is gated; accept its terms". It
first looks for a fault in the user's own setup, such as a bad name or offline mode. If there is none, the
reason comes from the hub's answer. Without an answer, the cause is a web filter, the disk or the network.
"""

import errno
import re
import traceback
from contextlib import suppress
from json import JSONDecodeError
from typing import Any
from urllib.parse import urlsplit

from pdmd.errors import causes, first_line
from pdmd.io.libraries.differences import has_answer, hub_uses_requests, server_message
from pdmd.io.mirror import NO_TOKEN, token_argument
from pdmd.io.network.file_formats import FILTER_ADVICE
from pdmd.io.network.proxies import connection_failure, hide_passwords
from pdmd.io.network.retries import TRANSIENT_STATUSES

UNAUTHORISED, NOT_FOUND = 401, 404
FULL_DISK = errno.ENOSPC, errno.EDQUOT, errno.EFBIG
#: An address in an error's text. The group leaves out the path and the query, which may have a signature.
URL_IN_TEXT = re.compile(r"(https?://[^/\s)\"']+)[^\s)\"']*")


def explain(repository: str, error: Exception, cache_variable: str) -> tuple[str, int | None] | None:
    """Return why a request failed, with advice, and the HTTP status if the caller may act on it.

    Returns None for an error that has nothing to do with the hub. `cache_variable` is the environment variable that
    moves the hub's cache.

    huggingface_hub reports most failures as a file that is not in the cache. It keeps the hub's answer as the cause of
    that error, so the causes are searched for an answer.
    """
    from huggingface_hub import constants, errors

    hide_passwords(error)
    if isinstance(error, errors.HFValidationError):
        return "it is neither a folder here nor a valid hub id (owner/name)", None
    if constants.HF_HUB_OFFLINE:
        return "it is not in the cache, and the hub cannot be reached while HF_HUB_OFFLINE is set", None
    if isinstance(error, ImportError) and "SOCKS" in str(error):  # httpx names the package that such a proxy needs
        return first_line(error), None
    if isinstance(error, MemoryError | ImportError | AttributeError):
        return None
    for cause in causes(error):
        if has_answer(cause):
            return _reason_in_answer(repository, cause)
    return _reason_without_answer(error, cache_variable), None


def _failed_url(error: BaseException) -> str:
    """Return the address whose request has failed. The hub sends a client to other hosts for large files."""
    from huggingface_hub import constants

    for cause in causes(error):
        with suppress(AttributeError, RuntimeError):  # httpx raises the latter for an error without a request
            return str(cause.request.url)  # type: ignore[attr-defined]
    in_text = URL_IN_TEXT.search(str(error)) if _is_from_xet(error) else None
    return in_text[1] if in_text else constants.ENDPOINT


def _is_from_xet(error: BaseException) -> bool:
    """Return whether a download from Xet, the hub's storage with a client of its own, has raised this error. That
    client has no class for its errors."""
    return any(frame.f_code.co_name == "xet_get" for frame, _ in traceback.walk_tb(error.__traceback__))


def _server_at(url: str) -> str:
    """Return what a message calls the server of an address: the hub, or its storage on another host."""
    from huggingface_hub import constants

    host = urlsplit(url).hostname
    return "the hub" if host == urlsplit(constants.ENDPOINT).hostname else f"the hub's storage at {host}"


def _reason_in_answer(repository: str, error: Any) -> tuple[str, int | None]:
    """Return the reason and the status for an HTTP error that holds the hub's response."""
    from huggingface_hub import constants, errors

    log_in = "log in: hf auth login"
    if token_argument() is False:
        log_in = f"set {NO_TOKEN}=0 so that the mirror gets your token, and {log_in}"
    if isinstance(error, errors.GatedRepoError):
        return f"it is gated; accept its terms at {constants.ENDPOINT}/{repository}, then {log_in}", None
    if isinstance(error, errors.RepositoryNotFoundError):
        return f"there is no such folder, and no public model on the hub; for a private one, {log_in}", None
    if isinstance(error, errors.RevisionNotFoundError):
        return "the hub has no such branch, tag or commit", NOT_FOUND
    status = error.response.status_code
    reason = f"{_server_at(_failed_url(error))} answered {status} ({server_message(error)[:200]})"
    if status == UNAUTHORISED:
        reason += f"; {log_in}"
    elif status in TRANSIENT_STATUSES:
        reason += "; try again later"
    return reason, status


def _reason_without_answer(error: Exception, cache_variable: str) -> str:
    """Return the reason for a request that got no answer from the hub: a filter, the disk or the network."""
    from huggingface_hub import constants, errors

    if any(isinstance(cause, JSONDecodeError | errors.FileMetadataError) for cause in causes(error)):
        return f"the answer from {constants.ENDPOINT} is not that of a hub; {FILTER_ADVICE}"
    if str(error).startswith("Consistency check failed"):  # huggingface_hub has no class for this error
        return f"what arrived has another size than the hub has stated; {FILTER_ADVICE}"
    if isinstance(error, OSError) and (error.filename or error.errno in FULL_DISK):
        return f"{error.strerror} in {constants.HF_HUB_CACHE}; {cache_variable} moves that cache"
    certificate_variable = "REQUESTS_CA_BUNDLE" if hub_uses_requests() else "SSL_CERT_FILE"
    reason = connection_failure(error, _failed_url(error), certificate_variable)
    if _is_from_xet(error):
        reason = URL_IN_TEXT.sub(r"\1", reason) + "; to download without Xet, set HF_HUB_DISABLE_XET=1"
    return reason
