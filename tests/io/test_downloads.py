"""Downloads from a server on this machine: transient errors are retried, others are not, and no partial file stays."""

from __future__ import annotations

import hashlib
import socket
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from huggingface_hub import constants

from pdmd.errors import UserError
from pdmd.io import download, hub
from pdmd.io.download import DownloadError, download_file
from pdmd.io.retries import PAUSES
from tests.support.hub import CUT, SILENCE, Hub, serving

CONTENT = b"weights" * 100
HASH = hashlib.sha256(CONTENT).hexdigest()[:8]
HANG_UP, CUT_CHUNK, CUT_WITHOUT_LENGTH = "hang up", "cut chunk", "cut without length"
ATTEMPTS = len(PAUSES) + 1
SHORT_TIMEOUT = 0.2  # seconds
MODEL = "maker/model"


class FileServer(ThreadingHTTPServer):
    """Serves CONTENT at its `url`. Each of its `faults` spoils one request."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), FileHandler)
        self.url = f"http://127.0.0.1:{self.server_port}/net.pth"
        self.faults: list[int | str] = []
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
            self.send_error(fault)
        elif fault != HANG_UP:
            self.send_response(200)
            self.send_header("Content-Length", str(len(CONTENT)))
            self.end_headers()
            self.wfile.write(CONTENT[:10] if fault == CUT else CONTENT)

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


@pytest.mark.parametrize("fault", [408, 429, 500, 503, CUT, CUT_CHUNK, CUT_WITHOUT_LENGTH, HANG_UP, SILENCE])
def test_a_transient_error_is_retried(server, fault, tmp_path, monkeypatch, capsys) -> None:
    """HF_HUB_OFFLINE is set in all tests, and does not stop a download from another server."""
    if fault == SILENCE:
        monkeypatch.setattr(download, "TIMEOUT", SHORT_TIMEOUT)
    server.faults = [fault, fault]
    download_file(server.url, tmp_path / "net.pth", HASH)
    assert [file.read_bytes() for file in tmp_path.iterdir()] == [CONTENT]
    assert f"warning: cannot get {server.url}" in capsys.readouterr().err


def test_the_retries_end_and_leave_no_file(server, pauses, tmp_path) -> None:
    server.faults = [CUT] * 99
    with pytest.raises(DownloadError, match=r"net\.pth: the connection broke after 10 of 700 bytes; try again later$"):
        download_file(server.url, tmp_path / "net.pth")
    assert (server.requests, tuple(pauses)) == (ATTEMPTS, PAUSES)
    assert not list(tmp_path.iterdir())


def test_a_file_without_a_hash_and_a_length_is_not_kept_if_it_is_cut(server, tmp_path) -> None:
    server.faults = [CUT_WITHOUT_LENGTH] * 99
    with pytest.raises(DownloadError, match="after 3 bytes"):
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
def test_an_offline_machine_does_not_wait(server, model_hub, error, tmp_path, monkeypatch, capsys) -> None:
    def fail(*args: object, **options: object) -> None:
        raise error

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    with pytest.raises(DownloadError):
        download_file(server.url, tmp_path / "net.pth")
    with pytest.raises(hub.HubError, match="the hub cannot be reached"):
        hub.look_up(MODEL)
    assert "retrying" not in capsys.readouterr().err


@pytest.mark.parametrize("fault", [429, 503, CUT])
@pytest.mark.parametrize("request_", ["/api/", "HEAD .*safetensors", "GET .*safetensors"])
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


def test_a_silent_hub_is_retried_unless_the_cache_has_the_model(model_hub, monkeypatch) -> None:
    monkeypatch.setattr(constants, "HF_HUB_ETAG_TIMEOUT", SHORT_TIMEOUT)
    model_hub.faults = {"/api/": [SILENCE]}
    assert fetch_model() == CONTENT
    model_hub.faults = {"/api/": [SILENCE]}
    with pytest.raises(hub.HubError, match="timed out"):
        hub.look_up(MODEL)
