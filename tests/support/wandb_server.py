"""A stand-in for W&B's server on the loopback address, for the real client in its online mode.

It answers the GraphQL operations that the client needs to start and to resume a run, and takes its file stream.
"""

import gzip
import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any

import pytest

ENTITY = "jo"
GONE = 410


@dataclass
class StoredRun:
    """A run on the server. `rows` has every row of its history that has arrived, even if it has arrived twice."""

    id: str
    project: str
    name: str = ""
    config: dict[str, Any] = field(default_factory=dict)
    rows: list[dict[str, Any]] = field(default_factory=list)
    summary: dict[str, Any] = field(default_factory=dict)

    def curve(self, name: str) -> list[tuple[int, float]]:
        return [(row["_step"], row[name]) for row in self.rows if name in row]

    def as_bucket(self) -> dict[str, Any]:
        """Return the run as the client's queries describe it. They call a run a bucket, and its id its name."""
        return {
            "id": self.id,
            "name": self.id,
            "displayName": self.name,
            "project": {"id": self.project, "name": self.project, "entity": {"id": ENTITY, "name": ENTITY}},
            "config": json.dumps(self.config),
            "wandbConfig": json.dumps({"t": {}}),  # the client takes this key as the sign that a run has begun
            "summaryMetrics": json.dumps(self.summary),
            "historyLineCount": len(self.rows),
            "historyTail": json.dumps([json.dumps(row) for row in self.rows[-1:]]),
            "historyKeys": {"lastStep": self.rows[-1]["_step"] if self.rows else -1},
            "state": "running",
            "eventsLineCount": 0,
            "eventsTail": "[]",
            "logLineCount": 0,
        }


class WandbServer(ThreadingHTTPServer):
    """Has the `runs` of the one user, ENTITY, by their ids. It refuses each id in `refusals` with that message."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"http://127.0.0.1:{self.server_port}"
        self.runs: dict[str, StoredRun] = {}
        self.refusals: dict[str, str] = {}

    def delete(self, run_id: str) -> None:
        self.runs.pop(run_id, None)
        self.refusals[run_id] = f"run {run_id} was previously created and deleted; try a new run id"


class Handler(BaseHTTPRequestHandler):
    server: WandbServer

    def do_POST(self) -> None:
        content = self.read_content()
        stream = re.fullmatch(rf"/files/{ENTITY}/[^/]+/([^/]+)/file_stream", self.path)
        if stream:
            self.take_stream(self.server.runs[stream[1]], json.loads(content).get("files") or {})
        elif self.path == "/graphql":
            request = json.loads(content)
            self.answer_query(request["query"], request.get("variables") or {})
        else:
            self.answer(404, {})

    def do_PUT(self) -> None:
        """Take an uploaded file, and forget it."""
        self.read_content()
        self.answer(200, {})

    def take_stream(self, run: StoredRun, files: dict[str, Any]) -> None:
        if "wandb-history.jsonl" in files:
            run.rows += map(json.loads, files["wandb-history.jsonl"]["content"])
        if "wandb-summary.json" in files:
            run.summary = json.loads(files["wandb-summary.json"]["content"][-1])
        self.answer(200, {})

    def answer_query(self, query: str, variables: dict[str, Any]) -> None:
        if "upsertBucket" in query:
            return self.upsert(variables)
        data: dict[str, Any] = {}
        if "RunResumeStatus" in query:
            run = self.server.runs.get(variables["name"])
            data["model"] = {"bucket": run.as_bucket() if run else None}
        elif re.search(r"\brun\(name:", query):  # the public API's queries
            run = self.server.runs.get(variables.get("name", ""))
            data["project"] = {"run": run.as_bucket() if run else None}
        if "createRunFiles" in query:
            files = [{"name": name, "uploadUrl": f"{self.server.address}/upload"} for name in variables["files"]]
            data["createRunFiles"] = {"runID": variables["run"], "uploadHeaders": [], "files": files}
        if re.search(r"\bviewer\b", query):
            data["viewer"] = {"id": ENTITY, "entity": ENTITY, "username": ENTITY, "flags": "{}", "teams": {"edges": []}}
        if "serverInfo" in query:
            data["serverInfo"] = {"features": []}
        return self.answer(200, {"data": data})

    def upsert(self, variables: dict[str, Any]) -> None:
        run_id = variables.get("name") or variables["id"]
        if variables.get("entity") not in (None, "", ENTITY):
            return self.answer(403, {"errors": [{"message": "permission denied"}]})
        if run_id in self.server.refusals:
            return self.answer(GONE, {"errors": [{"message": self.server.refusals[run_id]}]})
        run = self.server.runs.setdefault(run_id, StoredRun(run_id, variables.get("project", "")))
        run.name = variables.get("displayName") or run.name
        if variables.get("config"):
            run.config = json.loads(variables["config"])
        return self.answer(200, {"data": {"upsertBucket": {"bucket": run.as_bucket()}}})

    def read_content(self) -> bytes:
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        return gzip.decompress(content) if self.headers.get("Content-Encoding") == "gzip" else content

    def answer(self, status: int, body: dict[str, Any]) -> None:
        content = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *args: object) -> None:
        pass


@contextmanager
def serving_wandb() -> Iterator[WandbServer]:
    """A server that W&B's client talks to, from its next `wandb.setup()` on."""
    with WandbServer() as server, pytest.MonkeyPatch.context() as patch:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        patch.setenv("WANDB_MODE", "online")
        patch.setenv("WANDB_BASE_URL", server.address)
        patch.setenv("WANDB_API_KEY", "0" * 40)
        for name in "WANDB_X_DISABLE_STATS", "WANDB_X_DISABLE_META", "WANDB_X_DISABLE_MACHINE_INFO":
            patch.setenv(name, "true")
        for name in "NO_PROXY", "no_proxy":
            patch.setenv(name, "127.0.0.1")
        try:
            yield server
        finally:
            server.shutdown()
