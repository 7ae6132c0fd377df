"""Says what to check after a connection has failed, and keeps a proxy's password out of every message."""

import os
import re
from urllib.parse import unquote, urlsplit

from pdmd.errors import causes, first_line

HIDDEN = "its error quotes a proxy's password, in which special characters need %-codes"


def hide_passwords(error: BaseException) -> None:
    """Replace the message of an error, and of each of its causes, if it has a word of a proxy's password.

    HTTP clients quote an address that they cannot parse, or a piece of it, and a traceback would show that.
    """
    secret_words = set()
    for address in _proxies().values():
        login = address.split("://", 1)[-1].rpartition("@")[0]
        password = login.partition(":")[2] or login  # a token may stand alone
        secret_words |= _words(password) | _words(unquote(password))
    for cause in causes(error):
        if secret_words & _words(str(cause)):
            cause.args = (HIDDEN,)


def connection_failure(error: BaseException, url: str, certificate_variable: str = "SSL_CERT_FILE") -> str:
    """Return why a request for `url` got no answer, and what to check. Call `hide_passwords` first.

    `certificate_variable` is the environment variable from which the HTTP client takes its certificates.
    """
    from urllib.request import proxy_bypass  # slow to import

    *_, root_cause = causes(error)
    server = urlsplit(url)
    reason = f"{server.hostname} cannot be reached, or the connection broke ({first_line(root_cause)})"
    advice = []
    certificates = os.environ.get(certificate_variable)
    if "CERTIFICATE_VERIFY_FAILED" in str(root_cause) or (certificates and not os.path.isfile(certificates)):
        advice.append(f"check that {certificate_variable} names a PEM file with your organisation's certificate")
    proxies = _proxies()
    scheme = server.scheme if server.scheme in proxies else "all"
    if scheme in proxies and not proxy_bypass(server.netloc):
        variable = f"{scheme}_proxy" if f"{scheme}_proxy" in os.environ else f"{scheme}_proxy".upper()
        advice.append(f"check the proxy in {variable}, its login, and that it allows this host, or use NO_PROXY")
    return "; ".join([reason, *(advice or ["check the connection, and try again"])])


def _proxies() -> dict[str, str]:
    """Return the address of each proxy that is set, by what it is for, such as "https" or "all"."""
    from urllib.request import getproxies  # slow to import

    return getproxies()


def _words(text: str) -> set[str]:
    return set(re.findall(r"\w+", text))
