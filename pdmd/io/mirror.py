"""Keeps the user's Hugging Face token from a mirror, to which huggingface_hub would send it with every request."""

import os
from urllib.parse import urlsplit

HUB = "https://huggingface.co"
#: huggingface_hub's own variable. A user whose mirror needs the token sets it to 0.
NO_TOKEN = "HF_HUB_DISABLE_IMPLICIT_TOKEN"


def is_mirror(endpoint: str) -> bool:
    address = urlsplit(endpoint)
    return (address.scheme, address.hostname) != ("https", urlsplit(HUB).hostname)


def token_argument() -> bool | None:
    """Return `token` for huggingface_hub's functions: False sends no token, and None sends the user's as usual."""
    from huggingface_hub import constants

    is_allowed = os.environ.get(NO_TOKEN, "").lower() in ("0", "false")
    return False if is_mirror(constants.ENDPOINT) and not is_allowed else None
