"""A model hub on the loopback address, with the requests that huggingface_hub makes for a download."""

from __future__ import annotations

import hashlib
import json
import re
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote, urlsplit

COMMIT = "1" * 40


class Hub(ThreadingHTTPServer):
    def __init__(self, folder_of: Callable[[str], Path | None]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.folder_of = folder_of
        self.address = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        path = unquote(urlsplit(self.path).path).removeprefix("/api/models")
        asked = re.fullmatch(r"/([^/]+/[^/]+)(?:/(\w+)/[^/]+/?(.*))?", path)
        folder = self.server.folder_of(asked[1]) if asked else None
        if folder is None:
            return self.reply(404, b"", {"X-Error-Code": "RepoNotFound"})
        files = {f.relative_to(folder).as_posix(): f for f in folder.rglob("*") if f.is_file()}
        if asked[2] == "resolve":
            if asked[3] not in files:
                return self.reply(404, b"", {"X-Error-Code": "EntryNotFound"})
            content = files[asked[3]].read_bytes()
            return self.reply(200, content, {"ETag": f'"{hashlib.sha256(content).hexdigest()}"'})
        tree = [
            {"type": "file", "path": n, "size": f.stat().st_size, "oid": hashlib.sha256(f.read_bytes()).hexdigest()}
            for n, f in files.items()
        ]
        info = {"id": asked[1], "sha": COMMIT, "siblings": [{"rfilename": name} for name in files]}
        return self.reply(200, json.dumps(tree if asked[2] == "tree" else info).encode(), {})

    do_HEAD = do_GET  # noqa: N815

    def reply(self, status, body, headers) -> None:
        self.send_response(status)
        for name, value in (headers | {"Content-Length": str(len(body)), "X-Repo-Commit": COMMIT}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)
