"""The action for pull requests: its steps run with GitHub's files and variables, and a local server as its API."""

from __future__ import annotations

import importlib.util
import json
import os
import re
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.benchmark.compare.test_compare_folders import NAMES, clips

ACTION = Path(__file__).parents[3] / ".github" / "actions" / "compare"
FROZEN = "a_rabbit_skips_with_a_rope.mp4"


@dataclass
class Api:
    """GitHub's comments of one pull request. `forbidden`: the token may only read. `broken`: so many requests get no
    answer, or a page."""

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
    (tmp_path / "event.json").write_text(json.dumps({"pull_request": {"number": 7}}))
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
        named = {key: filled(row["value"], values) for key, row in action["outputs"].items()}
        return Done(code, named, summary.read_text(), log, upload)

    return run


def filled(text: str, values: Mapping[str, str]) -> str:
    """The text with the values of its ${{ expressions }}."""
    return re.sub(r"\$\{\{ (\S+) \}\}", lambda found: values[found[1]], text)


@pytest.mark.integration
def test_one_comment_is_updated_and_a_failed_gate_is_an_annotation(act, api, tmp_path) -> None:
    clips(tmp_path / "base", 6, NAMES)
    clips(tmp_path / "my student", 3, NAMES)
    done = act(base="base", student="my student", options="--out 'a folder'")
    assert (done.code, done.outputs["passed"]) == (1, "false"), done.log
    assert done.outputs["summary"].startswith("motion: my student against base: FAILED: it keeps only ")
    assert "failed gate optical_flow_dis" in done.outputs["summary"]
    assert re.search(
        r"^::error title=pdmd::optical flow \(DIS\): \d+ %25 less motion .*FAILED$", done.log, re.MULTILINE
    )
    assert done.summary.startswith("## motion: my student against base: FAILED")
    assert "(https://github.test/page)" in done.summary
    page = Path(done.upload["path"])
    assert page.name == done.upload["name"]  # else another attempt would not overwrite it
    assert "data:video/mp4" in page.read_text()
    assert (tmp_path / "a folder").is_dir()
    (own,) = [c for c in api.comments if c["body"] != "by a person"]
    assert own["body"] == f"<!-- pdmd compare: pdmd -->\n{done.summary}"
    done = act(base="base", student="base")
    assert (done.code, done.outputs["passed"]) == (0, "true")
    assert "::warning" not in done.log
    assert len(api.comments) == 131
    assert "base against base" in own["body"].splitlines()[1]
    act(base="nowhere", student="base", name="again (2)")
    assert len(api.comments) == 132


def test_a_broken_connection_changes_no_exit_code(act, api) -> None:
    api.broken = 2
    done = act(base="nowhere", student="base")
    assert (done.code, len(api.comments)) == (2, 130)
    assert "::notice::no comment on the pull request (" in done.log
    api.broken = 1
    act(base="nowhere", student="base")
    assert len(api.comments) == 131  # the second try


def test_a_stranger_s_comment_is_left_alone(act, api) -> None:
    stranger = {"user": {"type": "User"}, "author_association": "NONE"}
    api.comments[:] = [{"id": 1, "body": "<!-- pdmd compare: pdmd -->\nmine"} | stranger]
    act(base="nowhere", student="base")
    assert [comment["id"] for comment in api.comments] == [1, 1001]
    assert api.comments[0]["body"].endswith("mine")


def test_a_token_that_may_only_read_leaves_the_summary(act, api, tmp_path) -> None:
    api.forbidden = True
    done = act(base="nowhere", student="base")
    assert (done.code, done.outputs["passed"]) == (2, "false")
    assert "nowhere" in done.outputs["summary"]
    assert "no comparison" in done.summary
    assert "::notice::no comment on the pull request (HTTP Error 403" in done.log
    assert len(api.comments) == 130


def test_a_comment_stays_shorter_than_github_takes() -> None:
    """Its folded parts go first; GitHub refuses 65,536 characters and more."""
    spec = importlib.util.spec_from_file_location("report", ACTION / "report.py")
    report = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(report)
    answer = "## FAILED\n" * 100
    assert report.shortened(answer) == answer
    assert report.shortened(f"{answer}\n<details>{'x' * 65_536}").startswith(f"{answer}\n\nThe job's summary")
    assert len(report.shortened("x" * 100_000)) < 65_000


@pytest.mark.integration
def test_a_pair_from_the_same_seed_is_annotated_and_commented(act, api: Api) -> None:
    base, student = (str(ACTION.parents[2] / "examples" / side / FROZEN) for side in ("base", "student"))
    done = act(base=base, student=student)
    assert (done.code, done.outputs["verdict"]) == (1, "failed")
    assert re.search("::error .*the motion freezes", done.log)
    assert "the motion freezes" in api.comments[-1]["body"]
