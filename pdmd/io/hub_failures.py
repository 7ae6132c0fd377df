"""Says why a request to the Hugging Face hub has failed, and what to do."""

from __future__ import annotations

from json import JSONDecodeError
from typing import Any

from pdmd.errors import causes, first_line
from pdmd.io.file_formats import FILTER_ADVICE
from pdmd.io.proxies import HTTPX, REQUESTS, Client, proxy_fault, setup_fault
from pdmd.io.retries import is_transient
from pdmd.libraries.differences import has_answer, hub_uses_requests, server_message

NOT_FOUND = 404


def explain(repository: str, error: Exception, cache_variable: str) -> tuple[str, int | None] | None:
    """Return why a request failed, with advice, and the `status` for its HubError. Returns None for an error that has
    nothing to do with the hub. `cache_variable` is the environment variable that moves the hub's cache.

    huggingface_hub reports most failures as a file that is not in the cache. It keeps the hub's answer as the cause of
    that error, so the causes are searched for an answer.
    """
    from huggingface_hub import constants, errors

    if isinstance(error, errors.HFValidationError):
        return "it is neither a folder here nor a valid hub id (owner/name)", None
    if constants.HF_HUB_OFFLINE:
        return "it is not in the cache, and the hub cannot be reached while HF_HUB_OFFLINE is set", None
    if fault := setup_fault(error, constants.ENDPOINT, _client()):
        return fault, None
    if isinstance(error, MemoryError | ImportError | AttributeError):
        return None
    for cause in causes(error):
        if has_answer(cause):
            return _reason_in_answer(repository, cause)
    return _reason_without_answer(error, cache_variable), None


def _client() -> Client:
    return REQUESTS if hub_uses_requests() else HTTPX


def _reason_in_answer(repository: str, error: Any) -> tuple[str, int | None]:
    """Return the reason and the status for an HTTP error that holds the hub's response."""
    from huggingface_hub import constants, errors

    if isinstance(error, errors.GatedRepoError):
        return f"it is gated; accept its terms at {constants.ENDPOINT}/{repository}, then log in: hf auth login", None
    if isinstance(error, errors.RepositoryNotFoundError):
        return "there is no such folder, and no public model on the hub; for a private one, log in: hf auth login", None
    if isinstance(error, errors.RevisionNotFoundError):
        return "the hub has no such branch, tag or commit", NOT_FOUND
    status = error.response.status_code
    fault = proxy_fault(error, constants.ENDPOINT, _client())
    return fault or f"the hub answered {status} ({server_message(error)[:200]})", status


def _reason_without_answer(error: Exception, cache_variable: str) -> str:
    """Return the reason for a request that got no answer from the hub: a filter, the disk or the network."""
    from huggingface_hub import constants, errors

    if any(isinstance(cause, JSONDecodeError | errors.FileMetadataError) for cause in causes(error)):
        return f"the answer from {constants.ENDPOINT} is not that of a hub; {FILTER_ADVICE}"
    if str(error).startswith("Consistency check failed"):  # huggingface_hub has no class for this error
        return f"what arrived has another size than the hub has stated; {FILTER_ADVICE}"
    if isinstance(error, OSError) and error.errno and not isinstance(error, ConnectionError):
        return f"{error.strerror} in {constants.HF_HUB_CACHE}; {cache_variable} moves that cache"
    if fault := proxy_fault(error, constants.ENDPOINT, _client()):
        return fault
    root_cause = list(causes(error))[-1]
    advice = "" if is_transient(error) else "; check the connection, and try again"
    return f"the hub cannot be reached, or the connection broke ({first_line(root_cause)}){advice}"
