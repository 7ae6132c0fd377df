"""Runs the steps of pdmd's GitHub action, against a stand-in for GitHub's API on the loopback address."""

import json
import os
import re
import subprocess
import sys
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
import yaml

ACTION = Path(__file__).parents[2] / ".github" / "actions" / "compare"
COMMIT = "c0ffee" * 6 + "c0de"  # the head of the pull request


@dataclass
class Api:
    """GitHub's comments of one pull request. With `forbidden`, the token may only read. The first `broken` requests
    for the comments get no answer, or HTML instead of JSON."""

    comments: list[dict[str, Any]] = field(default_factory=list)
    forbidden: bool = False
    broken: int = 0
    url: str = ""


@pytest.fixture
def api() -> Iterator[Api]:
    state = Api([{"id": i, "body": "by a person"} for i in range(1, 131)])

    class Handler(BaseHTTPRequestHandler):
        def answer(self, code: int, content: object) -> None:
            self.send_response(code)
            self.end_headers()
            self.wfile.write(json.dumps(content).encode())

        def do_GET(self) -> None:
            state.broken -= 1
            if state.broken < 0:
                page = int(self.path.rpartition("page=")[2])
                self.answer(200, state.comments[100 * (page - 1) : 100 * page])
            elif state.broken % 2:
                self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n<html>")

        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["body"]
            if state.forbidden:
                self.answer(403, {"message": "Resource not accessible by integration"})
            elif self.command == "POST":
                assert self.path == "/repos/o/r/issues/7/comments"
                state.comments.append({"id": 1000 + len(state.comments), "body": body})
                self.answer(201, {})
            else:
                (own,) = [c for c in state.comments if str(c["id"]) == self.path.rpartition("/")[2]]
                own["body"] = body
                self.answer(200, {})

        do_PATCH = do_POST  # noqa: N815

        def log_message(self, *_: object) -> None: ...

    server = HTTPServer(("127.0.0.1", 0), Handler)
    state.url = f"http://127.0.0.1:{server.server_port}"
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    yield state
    server.shutdown()


@dataclass(frozen=True)
class Done:
    code: int
    outputs: Mapping[str, str]
    summary: str
    log: str
    upload: Mapping[str, Any]


@pytest.fixture
def act(api: Api, tmp_path: Path) -> Callable[..., Done]:
    """Runs the steps of the action that are commands, as a runner does."""
    action = yaml.safe_load((ACTION / "action.yml").read_text())
    (tmp_path / "event.json").write_text(json.dumps({"pull_request": {"number": 7, "head": {"sha": COMMIT}}}))
    (tmp_path / "pdmd").write_text(f'#!/bin/sh\nexec "{sys.executable}" -m pdmd "$@"\n')
    (tmp_path / "pdmd").chmod(0o755)

    def run(**inputs: str) -> Done:
        if inputs["base"] == "nowhere":  # what pdmd says of it, without its start
            (tmp_path / "pdmd").write_text("#!/bin/sh\necho 'pdmd: nowhere: there is no such result' >&2\nexit 2\n")
            (tmp_path / "sitecustomize.py").write_text("import time; time.sleep = lambda seconds: None\n")
        values = {f"inputs.{name}": str(row.get("default", "")) for name, row in action["inputs"].items()}
        values |= {f"inputs.{name}": text for name, text in inputs.items()}
        values["steps.page.outputs.artifact-url"] = "https://github.test/page"
        log, code, summary, upload = "", 0, tmp_path / "summary", {}
        summary.write_text("")
        for step in action["runs"]["steps"]:
            if "uses" in step:
                upload = {name: filled(str(text), values) for name, text in step["with"].items()}
                continue
            (output := tmp_path / "output").write_text("")
            env = os.environ | {name: filled(text, values) for name, text in step["env"].items()}
            env |= {"GITHUB_OUTPUT": str(output), "GITHUB_STEP_SUMMARY": str(summary), "RUNNER_TEMP": str(tmp_path)}
            env |= {"GITHUB_ACTION_PATH": str(ACTION), "GITHUB_EVENT_PATH": str(tmp_path / "event.json")}
            env |= {"GITHUB_API_URL": api.url, "GITHUB_REPOSITORY": "o/r"}
            env["PATH"] = f"{tmp_path}:{Path(sys.executable).parent}:{env['PATH']}"
            env["PYTHONPATH"] = f"{tmp_path}:{env.get('PYTHONPATH', '')}"
            command = ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", step["run"]]
            done = subprocess.run(command, env=env, cwd=tmp_path, capture_output=True, text=True)
            rows = dict(line.split("=", 1) for line in output.read_text().splitlines())
            values |= {f"steps.{step['id']}.outputs.{key}": text for key, text in rows.items()}
            log, code = log + done.stdout + done.stderr, done.returncode
            if code:
                break
        named = {key: filled(row["value"], defaultdict(str, values)) for key, row in action["outputs"].items()}
        return Done(code, named, summary.read_text(), log, upload)

    return run


def filled(text: str, values: Mapping[str, str]) -> str:
    """The text with the values of its ${{ expressions }}."""
    return re.sub(r"\$\{\{ (\S+) \}\}", lambda found: values[found[1]], text)
