"""Downloads from a server on this machine: transient errors are retried, others are not, and no partial file stays."""

import hashlib
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
import traceback
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import numpy as np
import pytest
from huggingface_hub import constants
from safetensors.numpy import save

from pdmd.errors import UserError
from pdmd.io.libraries.differences import hub_uses_requests
from pdmd.io.libraries.installed import version_of
from pdmd.io.network import download, hub
from pdmd.io.network.download import DownloadError, download_file
from pdmd.io.network.retries import PAUSES
from tests.support.hub import CUT, FILTER, FLIP, PAGE, SILENCE, Hub, close_session, serving

CONTENT = save({"weights": np.arange(100.0)})
HASH = hashlib.sha256(CONTENT).hexdigest()[:8]
HANG_UP, CUT_CHUNK, CUT_WITHOUT_LENGTH = "hang up", "cut chunk", "cut without length"
ATTEMPTS = len(PAUSES) + 1
SHORT_TIMEOUT = 0.2  # seconds
MODEL = "maker/model"


class FileServer(ThreadingHTTPServer):
    """Serves CONTENT at its `url`. Each of its `faults` spoils one request; bytes are a whole answer."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), FileHandler)
        self.url = f"http://127.0.0.1:{self.server_port}/net.pth"
        self.faults: list[int | str | bytes] = []
        self.requests = 0


class FileHandler(BaseHTTPRequestHandler):
    server: FileServer

    def do_GET(self) -> None:
        self.server.requests += 1
        fault = self.server.faults.pop(0) if self.server.faults else None
        if fault == SILENCE:
            self.rfile.read()  # until the client gives up
        elif fault == CUT_CHUNK:
            self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nff\r\nwei")
        elif fault == CUT_WITHOUT_LENGTH:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\nwei")
        elif isinstance(fault, int):
            self.send_response(fault)
            self.end_headers()
        elif isinstance(fault, bytes):
            self.wfile.write(fault)
        elif fault != HANG_UP:
            self.send_response(200)
            self.send_header("Content-Length", str(len(CONTENT)))
            self.end_headers()
            self.wfile.write(CONTENT[:10] if fault == CUT else CONTENT)

    do_CONNECT = do_HEAD = do_GET  # noqa: N815 - so it can play a proxy that refuses

    def log_message(self, *args: object) -> None:
        pass


@pytest.fixture
def pauses(monkeypatch) -> list[float]:
    """The seconds of each pause, none of which takes any time."""
    seconds: list[float] = []
    monkeypatch.setattr("time.sleep", seconds.append)
    return seconds


@pytest.fixture
def server(monkeypatch, pauses) -> Iterator[FileServer]:
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with FileServer() as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize("fault", [408, 429, 500, 503, CUT, CUT_CHUNK, HANG_UP, SILENCE])
def test_a_transient_error_is_retried(server, fault, tmp_path, monkeypatch, capsys) -> None:
    """HF_HUB_OFFLINE is set in all tests, and does not stop a download from another server."""
    if fault == SILENCE:
        monkeypatch.setattr(download, "TIMEOUT", SHORT_TIMEOUT)
    server.faults = [fault, fault]
    download_file(server.url, tmp_path / "net.pth", HASH)
    assert [file.read_bytes() for file in tmp_path.iterdir()] == [CONTENT]
    assert f"cannot get {server.url}" in capsys.readouterr().err


def asking_to_wait(value: str) -> bytes:
    return f"HTTP/1.1 429 Too Many Requests\r\nRetry-After: {value}\r\n\r\n".encode()


@pytest.mark.parametrize(("asked", "waited"), [("120", 120), ("0", PAUSES[0]), ("soon", PAUSES[0])])
def test_a_download_waits_as_long_as_the_server_asks(server, pauses, asked, waited, tmp_path) -> None:
    server.faults = [asking_to_wait(asked)]
    download_file(server.url, tmp_path / "net.pth", HASH)
    assert pauses == [waited]


def test_a_wait_of_an_hour_is_left_to_the_user(server, pauses, tmp_path) -> None:
    server.faults = [asking_to_wait("3600")]
    with pytest.raises(UserError, match=r"net\.pth: HTTP Error 429.*try again in 3600 s$"):
        download_file(server.url, tmp_path / "net.pth", HASH)
    assert not pauses


def test_the_retries_end_and_leave_no_file(server, pauses, tmp_path) -> None:
    server.faults = [CUT] * 99
    with pytest.raises(DownloadError, match=rf"net\.pth: .* broke \(after 10 of {len(CONTENT)} bytes.* try again$"):
        download_file(server.url, tmp_path / "net.pth")
    assert (server.requests, tuple(pauses)) == (ATTEMPTS, PAUSES)
    assert not list(tmp_path.iterdir())


def test_a_file_without_a_hash_and_a_length_is_not_kept_if_it_is_cut(server, tmp_path) -> None:
    server.faults = [CUT_WITHOUT_LENGTH] * 99
    with pytest.raises(DownloadError, match="not a whole archive"):
        download_file(server.url, tmp_path / "net.npz")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("status", [401, 403, 404])
def test_a_refusal_is_not_retried(server, status, tmp_path) -> None:
    server.faults = [status]
    with pytest.raises(DownloadError, match=f"{server.url}: HTTP Error {status}"):
        download_file(server.url, tmp_path / "net.pth")
    assert server.requests == 1


def test_a_file_with_another_hash_is_not_kept(server, tmp_path) -> None:
    with pytest.raises(DownloadError, match=f"its sha256 starts {HASH}, not 00000000"):
        download_file(server.url, tmp_path / "net.pth", "00000000")
    assert not list(tmp_path.iterdir())


def test_an_error_of_the_disk_is_not_blamed_on_the_server(server, pauses, tmp_path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(UserError, match=r"^cannot write"):
        download_file(server.url, tmp_path / "file" / "net.pth")
    assert not pauses


@pytest.fixture
def model_hub(tmp_path) -> Iterator[Hub]:
    (tmp_path / "files").mkdir()
    (tmp_path / "files" / "model.safetensors").write_bytes(CONTENT)
    with serving(tmp_path / "cache") as served:
        served.publish(MODEL, tmp_path / "files")
        yield served


def fetch_model() -> bytes:
    snapshot = hub.look_up(MODEL)
    snapshot.download(snapshot.files)
    snapshot.keep_for_offline_use()
    return (snapshot.folder / "model.safetensors").read_bytes()


@pytest.mark.parametrize("error", [socket.gaierror(socket.EAI_AGAIN, "no network"), ConnectionRefusedError("refused")])
def test_an_offline_machine_does_not_wait(server, model_hub, error, tmp_path, monkeypatch, capsys, caplog) -> None:
    def fail(*args: object, **options: object) -> None:
        raise error

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    with pytest.raises(DownloadError):
        download_file(server.url, tmp_path / "net.pth")
    with pytest.raises(hub.HubError, match="cannot be reached"):
        hub.look_up(MODEL)
    assert "retrying" not in (capsys.readouterr().err + caplog.text).lower()


@pytest.mark.parametrize(
    ("request_", "fault"), [("/api/", 503), ("/api/", 429), ("HEAD .*safetensors", 429), ("GET .*safetensors", 429)]
)
def test_each_request_to_the_hub_is_retried(model_hub, request_, fault) -> None:
    model_hub.faults = {request_: [fault, fault]}
    assert fetch_model() == CONTENT
    assert model_hub.faults == {request_: []}


def test_a_mirror_without_a_listing_is_retried_too(model_hub) -> None:
    """The 404 for the listing must not be taken for the cause of a later failure."""
    model_hub.mirror, model_hub.faults = True, {"/api/": 404, "HEAD .*safetensors": [503, CUT]}
    assert fetch_model() == CONTENT


@pytest.mark.parametrize(("status", "attempts"), [(401, 1), (503, ATTEMPTS)])
def test_the_hub_is_asked_only_a_few_times(model_hub, status, attempts) -> None:
    model_hub.faults = {"": status}
    with pytest.raises(hub.HubError):
        hub.look_up(MODEL)
    assert len(model_hub.requests) == attempts


def test_a_silent_hub_is_not_waited_for_again(model_hub, monkeypatch) -> None:
    monkeypatch.setattr(constants, "HF_HUB_ETAG_TIMEOUT", SHORT_TIMEOUT)
    model_hub.faults = {"/api/": [SILENCE]}
    with pytest.raises(hub.HubError, match="timed out"):
        hub.look_up(MODEL)


def test_a_timeout_of_years_does_not_stop_a_download(model_hub, monkeypatch) -> None:
    for name in "HF_HUB_ETAG_TIMEOUT", "HF_HUB_DOWNLOAD_TIMEOUT":
        monkeypatch.setattr(constants, name, 10**9)
    snapshot = hub.look_up(MODEL)
    snapshot.download(snapshot.files[:1])
    assert (snapshot.folder / snapshot.files[0]).is_file()


# What arrives is checked


@pytest.mark.parametrize("head", [b"200 OK", b"200 OK\r\nContent-Length: %d" % len(PAGE), b"203 Changed"])
@pytest.mark.parametrize(("name", "promised"), [("net.npz", ""), ("net.pth", HASH)])
def test_a_filters_page_is_not_kept(server, head, name, promised, tmp_path) -> None:
    server.faults = [b"HTTP/1.1 %s\r\n\r\n%s" % (head, PAGE)]
    with pytest.raises(DownloadError, match="it is a web page; a filter"):
        download_file(server.url, tmp_path / name, promised)
    assert not list(tmp_path.iterdir())


def test_an_archive_is_checked_although_its_length_is_right(server, tmp_path) -> None:
    np.savez(tmp_path / "sound.npz", weights=np.zeros(100))
    sound = (tmp_path / "sound.npz").read_bytes()
    for content, problem in (b"blocked", "not a whole archive"), (sound[:500] + b"x" + sound[501:], "damaged archive"):
        server.faults = [b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(content), content)]
        with pytest.raises(DownloadError, match=problem):
            download_file(server.url, tmp_path / "net.npz")
    assert not (tmp_path / "net.npz").exists()


@pytest.mark.parametrize(
    ("faults", "cause"),
    [
        ({"/api/": FILTER}, "not that of a hub; a filter"),
        ({"safetensors": FILTER}, "is a web page; a filter"),
        ({"GET .*safetensors": FILTER}, "another size .* a filter"),
        ({"GET .*safetensors": FLIP}, "arrived damaged"),
    ],
)
def test_a_wrong_file_from_the_hub_is_not_kept(model_hub, faults, cause, tmp_path) -> None:
    model_hub.faults = faults
    with pytest.raises(hub.HubError, match=cause):
        fetch_model()
    assert not list(tmp_path.glob("cache/models--*/blobs/*"))
    model_hub.faults = {}
    assert fetch_model() == CONTENT


def test_a_page_in_the_hubs_cache_is_replaced(model_hub, capsys) -> None:
    fetch_model()
    (hub.look_up(MODEL).folder / "model.safetensors").write_bytes(PAGE)
    assert fetch_model() == CONTENT
    assert "is a web page" in capsys.readouterr().err


# Proxies and certificates


@pytest.fixture
def both_fail(server, model_hub, tmp_path):
    """A function that sets only these variables, asks the file's server and the hub, and returns both errors."""

    def ask(scheme: str = "http", **variables: str) -> list[UserError]:
        with pytest.MonkeyPatch.context() as patch:
            for name in list(os.environ):
                if name.lower().endswith(("_proxy", "_ca_bundle")) or name.startswith("SSL_CERT"):
                    patch.delenv(name)
            for name, value in variables.items():
                patch.setenv(name, value)
            patch.setattr("urllib.request._opener", None)  # both clients remember the proxies
            close_session()
            patch.setattr(constants, "ENDPOINT", model_hub.address.replace("http", scheme))
            with pytest.raises(DownloadError) as from_server:
                download_file(server.url.replace("http", scheme), tmp_path / "net.pth")
            with pytest.raises(hub.HubError) as from_hub:
                hub.look_up(MODEL)
        return [from_server.value, from_hub.value]

    return ask


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize(
    ("start", "fault"),
    [
        ("http://jo:s3cret", 407),
        ("http://jo:s3cret", HANG_UP),
        ("http://jo:s3cret#/1", 407),
        ("http://jo:x/y:s3cret", 407),
        ("http:/jo:s3cret", 407),
        ("socks://jo:s3cret", HANG_UP),
    ],
)
def test_a_proxy_is_named_without_its_password(both_fail, server, scheme, start, fault, capfd, caplog) -> None:
    server.faults = [fault] * 99
    variable = f"{scheme}_proxy"
    for error in both_fail(scheme, **{variable: f"{start}@127.0.0.1:{server.server_port}"}):
        assert re.search(f"the proxy in {variable}|Proxy Authentication Required", str(error))
        assert "s3cret" not in "".join(traceback.format_exception(error)) + capfd.readouterr().err + caplog.text


@pytest.fixture
def no_proxies(monkeypatch, model_hub) -> None:
    """The hub is reached directly, as a mirror in NO_PROXY is. Its storage is not, since that is named localhost."""
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("no_proxy", "127.0.0.1")


@pytest.mark.parametrize(
    ("scheme", "has_proxy", "fault", "expected"),
    [
        ("https", True, 403, "localhost cannot be reached.*403.*the proxy in https_proxy"),
        ("https", True, 407, "407.*the proxy in https_proxy, its login"),
        ("http", False, 403, "storage at localhost answered 403"),
        ("http", False, HANG_UP, "localhost cannot be reached"),
    ],
)
def test_the_host_of_the_hubs_storage_is_named(
    server, model_hub, no_proxies, monkeypatch, scheme, has_proxy, fault, expected
) -> None:
    server.faults = [fault] * 99
    model_hub.storage = f"{scheme}://localhost:{server.server_port}"
    if has_proxy:
        monkeypatch.setenv(f"{scheme}_proxy", f"http://127.0.0.1:{server.server_port}")
    close_session()
    with pytest.raises(hub.HubError, match=expected) as failure:
        fetch_model()
    assert "s3cret" not in str(failure.value)  # the signature in the storage's address


@pytest.mark.skipif(not version_of("hf_xet"), reason="needs hf_xet")
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_proxy_that_blocks_xet_is_told_the_host_and_the_way_around(server, model_hub, no_proxies, tmp_path, scheme):
    """Xet's client reads its variables only once, so it gets a process of its own."""
    server.faults = [403] * 99
    model_hub.storage, model_hub.uses_xet = f"{scheme}://localhost:{server.server_port}", True
    env = os.environ | {"HF_ENDPOINT": model_hub.address, "HF_HUB_OFFLINE": "0", "HF_HUB_DISABLE_XET": "0"}
    env |= {"HF_HOME": str(tmp_path), "HF_HUB_CACHE": str(tmp_path / "hub"), "HF_XET_CACHE": str(tmp_path / "xet")}
    env |= {"HF_XET_CLIENT_RETRY_MAX_ATTEMPTS": "1", "HF_XET_CLIENT_RETRY_BASE_DELAY": "1ms"}
    env |= {"HF_HUB_DISABLE_TELEMETRY": "1", "HF_XET_TELEMETRY_ENABLED": "false"}
    env |= dict.fromkeys(["http_proxy", "https_proxy"], f"http://127.0.0.1:{server.server_port}")
    program = f"from pdmd.io.network import hub; hub.download_file({MODEL!r}, 'model.safetensors')"
    done = subprocess.run([sys.executable, "-c", program], env=env, capture_output=True, text=True, timeout=120)
    assert re.search("HubError: .*localhost.*the proxy in.*HF_HUB_DISABLE_XET=1", done.stderr), done.stderr


def test_a_socks_proxy_without_its_package_is_one_line(both_fail, server) -> None:
    package = "pysocks" if hub_uses_requests() else "socksio"
    if version_of(package):
        pytest.skip(f"{package} is installed")
    server.faults = [404]  # urllib ignores ALL_PROXY
    from_server, from_hub = both_fail(ALL_PROXY=f"socks5://127.0.0.1:{server.server_port}")
    assert "proxy" not in str(from_server)
    assert "SOCKS" in str(from_hub)


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs the program openssl")
def test_a_certificate_at_fault_names_the_variable_of_its_client(both_fail, server, model_hub, tmp_path) -> None:
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=filter"
    subprocess.run([*command.split(), "-keyout", "key", "-out", "own"], cwd=tmp_path, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "own", tmp_path / "key")
    for host in server, model_hub:
        host.get_request = lambda host=host: (context.wrap_socket(host.socket.accept()[0], server_side=True), None)
    variables = "SSL_CERT_FILE", "REQUESTS_CA_BUNDLE" if hub_uses_requests() else "SSL_CERT_FILE"
    for variable, error in zip(variables, both_fail("https"), strict=True):
        assert re.search(f"signed.* check that {variable} names", str(error))
    missing = dict.fromkeys(variables, str(tmp_path / "missing"))
    for variable, error in zip(variables, both_fail("https", **missing), strict=True):
        assert f"check that {variable} names" in str(error)
