"""Models by their id, from a hub on this machine."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest
from diffusers import WanPipeline

from pdmd.teachers import Lora
from pdmd.teachers.load import load_teacher, save_student
from tests.support import stock_pipelines, tiny_pipelines

COMMIT = "0123456789" * 4


class Hub(BaseHTTPRequestHandler):
    """What huggingface_hub asks for: a repository's commit, the list of its files, and a file. Repositories are folders
    of `root`. For those of "mirror" it answers without the hub's own headers, and while a file `status` exists, it
    answers everything with that status."""

    def __init__(self, root: Path, *args: object) -> None:
        self.root = root
        super().__init__(*args)

    def do_GET(self) -> None:
        if (self.root / "status").exists():  # a bad minute
            self.send_response(int((self.root / "status").read_text()))
            self.send_header("Content-Length", "0")
            self.end_headers()
            return
        words = self.path.partition("?")[0].strip("/").split("/")
        api = words[0] == "api"
        folder = self.root.joinpath(*words[2 * api : 2 * api + 2])
        names = [str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file()] if api else []
        file = folder.joinpath(*words[4:])
        if api and "tree" in words:
            entries = [{"type": "file", "path": name, "size": 0, "oid": "0"} for name in names]
            self.answer(json.dumps(entries).encode())
        elif api:
            about = {"id": folder.name, "sha": COMMIT, "siblings": [{"rfilename": name} for name in names]}
            self.answer(json.dumps(about).encode())
        elif file.is_file():
            self.answer(file.read_bytes())
        else:
            self.send_response(404)
            if words[0] != "mirror":
                self.send_header("X-Error-Code", "EntryNotFound")
            self.send_header("Content-Length", "0")
            self.end_headers()

    do_HEAD = do_GET  # noqa: N815

    def answer(self, content: bytes) -> None:
        self.send_response(200)
        self.send_header("X-Repo-Commit", COMMIT)
        self.send_header("ETag", f'"{hashlib.sha1(content).hexdigest()}"')
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(content)

    def log_message(self, *args: object) -> None:
        pass


#: What loading models by their names gives, a line each. Without the hub if a name comes again.
PROGRAM = """
import json, sys
from huggingface_hub import constants
from pdmd.errors import UserError
from pdmd.memory.sizes import read_size
from pdmd.sample import load_model
from pdmd.teachers.load import load_teacher

seen = set()
for name in sys.argv[1:]:
    constants.HF_HUB_OFFLINE = name in seen
    seen.add(name)
    try:
        made, taught, size = load_model(name).identity, load_teacher(name), read_size(name)
        figures = made["kind"], made["steps"], made["guidance"], taught.steps, taught.guidance, taught.spec
        print(json.dumps([*figures, size.pixels]))
    except UserError as error:
        print(error)
"""


@pytest.fixture
def loaded(tmp_path) -> Iterator[Callable[..., list[str]]]:
    """A function that runs PROGRAM, for which the folders in `tmp_path` are the hub. It reaches no other server."""
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Hub, tmp_path)) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        hub = {"HF_ENDPOINT": f"http://127.0.0.1:{server.server_port}", "HF_HUB_OFFLINE": "0"}
        nowhere = dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"), "http://127.0.0.1:9")
        env = os.environ | hub | nowhere | {"NO_PROXY": "127.0.0.1", "HF_HOME": str(tmp_path / "cache")}

        def run(*names: str) -> list[str]:
            command = [sys.executable, "-c", PROGRAM, *names]
            return subprocess.run(
                command, env=env, cwd=tmp_path / "cache", capture_output=True, text=True
            ).stdout.splitlines()

        (tmp_path / "cache").mkdir()
        yield run
        server.shutdown()


@pytest.mark.long
def test_a_student_is_known_by_its_id(tmp_path, loaded):
    """A fully fine-tuned student, and LoRA files whose base is on the hub, too, with its weights in several files."""
    whole, base = tiny_pipelines.wan_two(tmp_path / "whole"), tmp_path / "maker" / "base"
    WanPipeline.from_pretrained(whole).save_pretrained(base, max_shard_size="8KB")
    shutil.copy(whole / "pdmd.json", base)
    for part in ("transformer", "text_encoder"):
        assert len(list((base / part).glob("*.safetensors"))) > 1
    teacher = load_teacher(str(base))
    teacher.spec = "maker/base"
    for kind in ("full", "lora"):
        nets = [teacher.network(1.0 - k, Lora(f"expert_{k}", 1, 1, 0) if kind == "lora" else None) for k in range(2)]
        (tmp_path / "me" / kind).mkdir(parents=True)
        save_student(teacher, nets, (1.0, 0.5, 0.0), [0, 1], tmp_path / "me" / kind)
    (tmp_path / "mirror").mkdir()
    full, lora, base, absent, offline = loaded("me/full", "me/lora", "maker/base", "mirror/none", "me/lora")
    assert full == '["student", 2, 1.0, 2, 1.0, "me/full", 5120]'
    assert lora == '["student", 2, 1.0, 2, 1.0, "me/lora", 5120]'
    assert base == '["teacher", 6, [4.0, 2.0], 6, [4.0, 2.0], "maker/base", 5120]'
    assert offline == lora
    assert absent.startswith("mirror/none is no folder here, and the hub answered 404: it has no such model")


@pytest.mark.long
def test_a_stock_pipeline_on_the_hub_takes_settings_from_a_folder(tmp_path, loaded):
    """The folder holds only a pdmd.json. The second time, the hub is offline."""
    stock_pipelines.save(stock_pipelines.sd15, tmp_path / "maker" / "sd")
    (tmp_path / "mine").mkdir()
    settings = {"base": "maker/sd", "call": {"height": 64, "width": 32, "guidance_scale": 2}}
    (tmp_path / "mine" / "pdmd.json").write_text(json.dumps(settings))
    plain, changed, offline = loaded("maker/sd", str(tmp_path / "mine"), str(tmp_path / "mine"))
    assert plain == '["teacher", 6, 7.5, 6, 7.5, "maker/sd", 1024]'
    assert changed == offline == '["teacher", 6, 2.0, 6, 2.0, "maker/sd", 2048]'


@pytest.mark.slow
def test_a_model_in_the_cache_loads_whatever_the_hub_answers(tmp_path, loaded):
    tiny_pipelines.wan(tmp_path / "maker" / "wan")
    (fresh,) = loaded("maker/wan")
    assert fresh.startswith('["teacher"')
    for status in "404", "403":
        (tmp_path / "status").write_text(status)
        assert loaded("maker/wan") == [fresh]
