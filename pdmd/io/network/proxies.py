"""Tells whether a request has failed because of a proxy or a certificate, and what to do then.

It knows the errors of three HTTP clients: urllib, and the hub's, which is httpx or requests. They wrap errors in their
own classes, so some causes are recognised by their text. No message shows a proxy's user or password.

A download that has failed asks two questions, and each answer is a line for the user or "". `setup_fault` asks whether
a certificate is not trusted, or a variable such as HTTPS_PROXY has an unusable address. `proxy_fault` asks whether the
proxy itself has refused the request, or could not be reached.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from urllib.parse import urlsplit

from pdmd.errors import causes, first_line
from pdmd.io.network.retries import status_of

NEEDS_LOGIN = 407
#: How a proxy answers a request without TLS if it refuses the server, or cannot reach it.
PROXY_STATUSES = (403, 502, 504)
HTTP_SCHEMES = ("http", "https")


@dataclass(frozen=True)
class Client:
    """What differs between the HTTP clients.

    socks_package  the package that it needs for a SOCKS proxy; empty if it cannot use one, and ignores ALL_PROXY
    """

    certificate_variable: str = "SSL_CERT_FILE"
    socks_package: str = ""


URLLIB, HTTPX, REQUESTS = Client(), Client(socks_package="socksio"), Client("REQUESTS_CA_BUNDLE", "pysocks")


@dataclass(frozen=True)
class Proxy:
    """A proxy's `address`, which may hold a password, and the `variable` that sets it."""

    variable: str
    address: str

    @property
    def scheme(self) -> str:
        match = re.match(r"(\w+)://", self.address)
        return match[1].lower() if match else "http"

    @property
    def host(self) -> str:
        """Its host and port."""
        return self.address.split("://", 1)[-1].rpartition("@")[2].rstrip("/")

    @property
    def is_malformed(self) -> bool:
        try:
            parts = urlsplit("//" + self.address.split("://", 1)[-1])
            return parts.port == 0 or not parts.hostname or "@" in parts.path + parts.query + parts.fragment
        except ValueError:
            return True

    def __str__(self) -> str:
        if self.is_malformed:  # any part of it may then be the password
            return f"the proxy in {self.variable}"
        return f"the proxy {self.scheme}://{self.host} in {self.variable}"


def setup_fault(error: BaseException, url: str, client: Client) -> str:
    """Return how a certificate or a proxy's address is at fault, with the remedy, or "" if neither is."""
    if status_of(error) is not None:  # a server has answered, so the connection itself works
        return ""
    return _certificate_fault(error, client) or _address_fault(error, url, client)


def proxy_fault(error: BaseException, url: str, client: Client) -> str:
    """Return how a request has failed at its proxy, with the remedy. It is "" without a proxy, or if the server itself
    has answered."""
    proxy, status = _proxy_for(url, client), status_of(error)
    if proxy is None:
        return ""
    # Some errors have the proxy's status only in their text, as in "Tunnel connection failed: 407".
    text_asks_for_login = status is None and re.search(rf"(^|: ){NEEDS_LOGIN}\b", _text_of(error), re.M)
    if status == NEEDS_LOGIN or text_asks_for_login:
        with_login = f"{proxy.scheme}://USER:PASSWORD@{proxy.host}"
        return f"{proxy} wants a valid login ({NEEDS_LOGIN}); set {proxy.variable}={with_login}"
    server = urlsplit(url)
    status_may_be_proxys = server.scheme == "http" and status in PROXY_STATUSES
    if status is not None and not status_may_be_proxys:
        return ""
    reason = f"status {status}" if status else first_line(list(causes(error))[-1])
    advice = f"check that it runs and allows {server.hostname}, or add that host to NO_PROXY"
    return f"the request through {proxy} failed ({reason}); {advice}"


def _certificate_fault(error: BaseException, client: Client) -> str:
    """Return a line if the user's file of certificates is unreadable or the server is not trusted, and otherwise ""."""
    import ssl  # slow to import

    variable, text = client.certificate_variable, _text_of(error)
    file = os.environ.get(variable)
    is_untrusted = "CERTIFICATE_VERIFY_FAILED" in text or _has_cause(error, ssl.SSLCertVerificationError)
    read_errors = ssl.SSLError, FileNotFoundError, IsADirectoryError, PermissionError
    file_may_be_at_fault = is_untrusted or _has_cause(error, *read_errors) or "CA certificate bundle" in text
    remedy = f"set {variable} to a PEM file that includes your organisation's certificate"
    if file and file_may_be_at_fault:
        try:
            ssl.create_default_context(cafile=file)
        except OSError as problem:
            return f"cannot read certificates from {variable}={file} ({problem.strerror}); {remedy}"
    if not is_untrusted:
        return ""
    detail = re.search(r"certificate verify failed: (.+?)( \(_ssl|$)", text, re.M)
    reason = detail[1] if detail else first_line(list(causes(error))[-1])
    if "expired" in reason or "not yet valid" in reason:
        remedy = f"check this machine's clock, or {remedy}"
    trusted_by = f" by {variable}={file}" if file else ""
    return f"the server's certificate is not trusted{trusted_by} ({reason}), as when a proxy replaces it; {remedy}"


def _address_fault(error: BaseException, url: str, client: Client) -> str:
    """Return why the client cannot use a proxy's address, or "" if it can."""
    text = _text_of(error)
    lacks_package = bool(re.search(r"'socksio' package|dependencies for SOCKS", text))
    rejects_scheme = bool(re.search(r"Unknown scheme for proxy|unsupported scheme|determine SOCKS version", text))
    rejects_address = any(type(cause).__name__ == "InvalidURL" for cause in causes(error))
    used = _proxy_for(url, client)
    suspects = [used] if used else []
    if client == HTTPX and (lacks_package or rejects_scheme or rejects_address):
        suspects += _proxies().values()  # httpx sets up every proxy, even those that this request does not need
    for proxy in suspects:
        if proxy.is_malformed:
            _erase_messages(error)
            form = "http://USER:PASSWORD@HOST:PORT, with %-codes for special characters in the password"
            return f"{proxy} is not a valid address; write it as {form}"
        if proxy.scheme in HTTP_SCHEMES:
            continue
        if lacks_package:
            package = client.socks_package
            return f"{proxy} needs the package {package}; run pip install {package}, or unset {proxy.variable}"
        if rejects_scheme or not client.socks_package:
            _erase_messages(error)
            schemes = "http:// or socks5://" if client.socks_package else "http://"
            return f"this download cannot use {proxy}; set that variable to a proxy that begins with {schemes}"
    return ""


def _erase_messages(error: BaseException) -> None:
    """Remove the messages of an error and its causes. They may quote a proxy's password, as a traceback would show."""
    for cause in causes(error):
        cause.args = ()


def _proxies() -> dict[str, Proxy]:
    """Return the proxies that are set, by what they are for: "http", "https" or "all"."""
    from urllib.request import getproxies  # slow to import

    proxies = {}
    for scheme, address in getproxies().items():
        if scheme in (*HTTP_SCHEMES, "all"):
            variable = f"{scheme}_proxy"  # it takes precedence over the name in capitals
            proxies[scheme] = Proxy(variable if variable in os.environ else variable.upper(), address)
    return proxies


def _proxy_for(url: str, client: Client) -> Proxy | None:
    """Return the proxy through which the client asks for a URL, or None if it asks directly."""
    from urllib.request import proxy_bypass  # slow to import

    server, proxies = urlsplit(url), _proxies()
    if not proxies or proxy_bypass(server.netloc):
        return None
    return proxies.get(server.scheme) or (proxies.get("all") if client.socks_package else None)


def _text_of(error: BaseException) -> str:
    return "\n".join(map(str, causes(error)))


def _has_cause(error: BaseException, *classes: type[BaseException]) -> bool:
    return any(isinstance(cause, classes) for cause in causes(error))
