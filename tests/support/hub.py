"""A hub on the loopback address, which can fail chosen requests."""

import hashlib
import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Lock, Thread
from urllib.parse import unquote

import pytest
from huggingface_hub import constants, file_download, utils

close_session = getattr(utils, "close_session", None) or utils.reset_sessions  # its name before version 1
GATE, CUT, SILENCE, FILTER, FLIP = "gate", "cut", "silence", "filter", "flip"
PAGE = b"<!DOCTYPE html><html>This site is blocked.</html>"
XET_TOKEN = "/xet-read-token"
REQUEST = re.compile(r"(?:/api/models)?/([^/]+/[^/]+)/(revision|resolve)/([^/]+)/?(.*)")


class Hub(ThreadingHTTPServer):
    """`requests` has each request so far, such as "GET /owner/name/resolve/main/file". `faults` maps a regular
    expression for requests to a status, GATE, CUT, SILENCE, FILTER (a web page in place of the answer) or FLIP (a
    changed last byte). A list of these holds for one request each. A `mirror` sends none of the hub's error codes.
    With the address of a `storage`, the hub sends a client there for a file's content: by a redirection or, if
    it `uses_xet`, by Xet.

    A model that is not published yet is published from the folder that `folder_of` returns for its name.
    """

    def __init__(self, folder_of: Callable[[str], Path | None] = lambda _: None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address, self.folder_of = f"http://127.0.0.1:{self.server_port}", folder_of
        self.commits: dict[str, dict[str, bytes]] = {}
        self.main: dict[str, str] = {}
        self.requests: list[str] = []
        self.authorisations: set[str | None] = set()
        self.faults: dict[str, int | str | list[int | str]] = {}
        self.mirror = False
        self.storage, self.uses_xet = "", False
        self.publishing = Lock()

    def publish(self, name: str, folder: Path) -> str:
        """Make a folder's files the newest commit of a model, and return that commit."""
        self.main[name] = commit = f"{len(self.commits) + 1:040x}"
        files = filter(Path.is_file, folder.rglob("*"))
        self.commits[commit] = {file.relative_to(folder).as_posix(): file.read_bytes() for file in files}
        return commit


class Handler(BaseHTTPRequestHandler):
    server: Hub

    def do_GET(self) -> None:
        hub, path = self.server, unquote(self.path.partition("?")[0])
        request = f"{self.command} {path}"
        hub.requests.append(request)
        hub.authorisations.add(self.headers.get("Authorization"))
        self.fault = next((fault for pattern, fault in hub.faults.items() if re.search(pattern, request)), None)
        if isinstance(self.fault, list):
            self.fault = self.fault.pop(0) if self.fault else None
        if self.fault == SILENCE:
            self.rfile.read()  # until the client gives up
            return None
        if path == XET_TOKEN:
            return self.give_xet_token()
        asked = REQUEST.fullmatch(path)
        if self.fault == GATE:
            return self.refuse(403, "GatedRepo")
        if isinstance(self.fault, int):
            return self.refuse(self.fault)
        with hub.publishing:  # two processes that ask at once must get the same model
            if asked and asked[1] not in hub.main and (folder := hub.folder_of(asked[1])):
                hub.publish(asked[1], folder)
        if not asked or asked[1] not in hub.main:
            return self.refuse(404, "RepoNotFound")
        name, action, revision, file = asked.groups()
        commit = hub.main[name] if revision == "main" else revision
        if commit not in hub.commits:
            return self.refuse(404, "RevisionNotFound")
        files = hub.commits[commit]
        if action == "revision":
            about = {"id": name, "sha": commit, "siblings": [{"rfilename": file} for file in files]}
            return self.answer(json.dumps(about).encode(), commit)
        if file in files and hub.storage:
            return self.redirect(files[file], commit)
        return self.answer(files[file], commit) if file in files else self.refuse(404, "EntryNotFound")

    do_HEAD = do_GET  # noqa: N815

    def refuse(self, status: int, code: str = "") -> None:
        error_code = {"X-Error-Code": code} if code and not self.server.mirror else {}
        self.send_headers(status, error_code)

    def redirect(self, content: bytes, commit: str) -> None:
        hub, checksum = self.server, hashlib.sha256(content).hexdigest()
        headers = {"Location": f"{hub.storage}/{checksum}?signature=s3cret", "X-Repo-Commit": commit}
        headers |= {"X-Linked-Etag": f'"{checksum}"', "X-Linked-Size": str(len(content))}
        if hub.uses_xet:
            headers |= {"X-Xet-Hash": checksum, "X-Xet-Refresh-Route": hub.address + XET_TOKEN}
        self.send_headers(302, headers)

    def give_xet_token(self) -> None:
        headers = {"X-Xet-Cas-Url": self.server.storage, "X-Xet-Access-Token": "token"}
        self.send_headers(200, headers | {"X-Xet-Token-Expiration": str(2**32)})

    def send_headers(self, status: int, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in (headers | {"Content-Length": "0"}).items():
            self.send_header(name, value)
        self.end_headers()

    def answer(self, content: bytes, commit: str) -> None:
        if self.fault == CUT and (self.command == "HEAD" or "/resolve/" in self.path):
            return  # without a word, since huggingface_hub resumes for ever as long as some bytes arrive
        if self.fault == FILTER:
            content = PAGE
        if self.fault == FLIP:
            content = content[:-1] + bytes([content[-1] ^ 1])
        self.send_response(200)
        self.send_header("X-Repo-Commit", commit)
        self.send_header("ETag", f'"{hashlib.sha256(content).hexdigest()}"')
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(content[: len(content) // 2] if self.fault == CUT else content)

    def log_message(self, *args: object) -> None:
        pass


@contextmanager
def serving(cache: Path, folder_of: Callable[[str], Path | None] = lambda _: None) -> Iterator[Hub]:
    """A hub that huggingface_hub talks to in this process, with an empty cache and retries that do not wait."""
    with Hub(folder_of) as hub, pytest.MonkeyPatch.context() as patch:
        Thread(target=hub.serve_forever, args=(0.01,), daemon=True).start()
        endpoint = hub.address
        template = endpoint + "/{repo_id}/resolve/{revision}/{filename}"
        for module in constants, file_download:  # before version 1, the latter has its own copy
            patch.setattr(module, "HUGGINGFACE_CO_URL_TEMPLATE", template, raising=False)
        patch.setattr(constants, "ENDPOINT", endpoint)
        patch.setattr(constants, "HF_HUB_CACHE", str(cache))
        patch.setattr(constants, "HF_HUB_OFFLINE", False)
        patch.setattr(constants, "HF_HUB_DISABLE_IMPLICIT_TOKEN", True)
        patch.setattr(constants, "HF_HUB_DISABLE_TELEMETRY", True)
        patch.setattr("time.sleep", lambda _: None)
        for name in "NO_PROXY", "no_proxy":
            patch.setenv(name, "127.0.0.1")
        close_session()
        try:
            yield hub
        finally:
            hub.shutdown()
            close_session()
