"""The live page (docs/live) in headless Chromium: its prompts, its reader and its clips are those of Python."""

import json
import runpy
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import Queue
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import numpy as np
import pytest
import typer

from pdmd.cli import app
from pdmd.sample import load_model
from pdmd.sprites import grammar, reader, world
from tests.support.browser import BROWSER, needs_browser

PAGE = Path(__file__).parents[2] / "docs" / "live"
BUILD = runpy.run_path(str(PAGE / "build.py"))

#: Sends what the page's workers answer to the server, with the job that they had.
SPY = """
window.Worker = class extends Worker {
  postMessage(job) { this.asked = job; super.postMessage(job); }
  constructor(...options) {
    super(...options);
    this.addEventListener("message", ({ data }) => {
      const { pixels, ...rest } = data;
      const about = JSON.stringify({ ...this.asked, ...rest });
      fetch(`/answer?about=${encodeURIComponent(about)}`, { method: "POST", body: pixels });
    });
  }
};
"""
#: Reads the scenes and writes the prompts of the quick test.
PORTS = """
import { prompt } from "./prompt.js";
import { makeReader } from "./reader.js";
const [world, cases] = await Promise.all(["world.json", "cases.json"].map((f) => fetch(f).then((a) => a.json())));
const pixels = new Uint8ClampedArray(await (await fetch("clips.bin")).arrayBuffer());
const read = makeReader(world);
const size = pixels.length / cases.length;
const answers = cases.map((stated, i) => [prompt(world, stated), read(pixels.subarray(size * i, size * (i + 1)))]);
fetch("/answer", { method: "POST", body: JSON.stringify(answers) });
"""


@contextmanager
def browser(site: Path, page: str, profile: Path) -> Iterator[Queue]:
    """Chromium on a page of a folder. Yields a queue of what the page posts, (the query's `about`, the content)."""
    answers: Queue = Queue()

    class Handler(SimpleHTTPRequestHandler):
        def __init__(self, *arguments: object) -> None:
            super().__init__(*arguments, directory=str(site))  # type: ignore[arg-type]

        def do_POST(self) -> None:
            content = self.rfile.read(int(self.headers["Content-Length"]))
            about = parse_qs(urlsplit(self.path).query).get("about", ["null"])[0]
            self.send_response(204)
            self.end_headers()
            answers.put((json.loads(about), content))

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        options = ["--headless=new", "--no-sandbox", "--disable-gpu", "--no-first-run", f"--user-data-dir={profile}"]
        address = f"http://127.0.0.1:{server.server_port}/{page}"
        chromium = subprocess.Popen([str(BROWSER), *options, address], stderr=subprocess.DEVNULL)
        try:
            yield answers
        finally:
            chromium.terminate()
            chromium.wait()
            server.shutdown()


def rgba(clip: np.ndarray) -> np.ndarray:
    return np.concatenate([clip, np.full((*clip.shape[:-1], 1), 255, np.uint8)], axis=-1)


@pytest.mark.integration
@needs_browser
def test_the_ports_write_the_same_prompts_and_read_the_same_factors(tmp_path):
    """Clean scenes, noisy ones, and one of noise alone."""
    rng = np.random.default_rng(0)
    scenes = [world.sample_scene(rng) for _ in range(24)]
    clips = [world.render(scene) + rng.normal(0, 12 * (i % 4), (9, 64, 64, 3)) for i, scene in enumerate(scenes)]
    clips = [clip.clip(0, 255).astype(np.uint8) for clip in [*clips, rng.uniform(0, 255, clips[0].shape)]]
    stated = [{k: v for k, v in scene.factors.items() if v and rng.random() < 0.5} for scene in scenes] + [{}]
    for name in "prompt.js", "reader.js":
        shutil.copy(PAGE / name, tmp_path)
    (tmp_path / "world.json").write_text(json.dumps(BUILD["describe_world"]()))
    (tmp_path / "cases.json").write_text(json.dumps(stated))
    (tmp_path / "clips.bin").write_bytes(rgba(np.stack(clips)).tobytes())
    (tmp_path / "ports.html").write_text(f'<script type="module">{PORTS}</script>')
    with browser(tmp_path, "ports.html", tmp_path / "profile") as answers:
        answer = json.loads(answers.get(timeout=120)[1])
    assert answer == [[grammar.prompt(s), reader.read(clip).factors] for s, clip in zip(stated, clips, strict=True)]


@pytest.fixture
def hook(monkeypatch) -> dict:
    """The names in the website's hook. The tests run without mkdocs, whose classes the hook needs only to add files."""
    monkeypatch.setitem(sys.modules, "mkdocs.structure.files", SimpleNamespace(File=None, Files=None))
    return runpy.run_path(str(PAGE / "website.py"))


def test_the_website_has_every_option_of_every_command(hook):
    page = hook["commands_page"]()
    assert str(PAGE.parent) not in page
    for name, command in typer.main.get_command(app).commands.items():
        section = page.partition(f"## pdmd {name}\n")[2].partition("\n## ")[0]
        options = [param.opts[0] for param in command.params if param.opts[0].startswith("--") and not param.hidden]
        assert options
        assert [option for option in options if option not in section] == []


def test_readmes_link_to_the_browser_demo_leads_to_the_live_page(hook, monkeypatch):
    """Only a website that has the live page links to it. Otherwise the link leads to the repository."""
    rewrite = hook["on_page_markdown"]
    link = "[Browser demo](examples/README.md#the-browser-demo)"
    page = SimpleNamespace(file=SimpleNamespace(src_uri="index.md"))
    config = SimpleNamespace(repo_url="https://example.com/pdmd")
    monkeypatch.delenv("LIVE_PAGE", raising=False)
    assert rewrite(link, page, config, None) == link.replace("(", "(https://example.com/pdmd/blob/main/")
    monkeypatch.setenv("LIVE_PAGE", "1")
    assert rewrite(link, page, config, None) == "[Browser demo](live/)"


def test_the_modes_are_recorded_from_a_runs_checkpoints(tmp_path, cli):
    """The website is built rarely, so this notices first if checkpoints change their format."""
    settings = "--set=generator_steps=4", "--set=checkpoint_every=1", "--set=keep=9", "--set=probe_every=0"
    assert cli("train", "--teacher=mixture", "--recipe=mixture-paper", *settings, "--out=run") == 0
    rows = BUILD["record"](tmp_path / "run")
    assert [row["step"] for row in rows] == [0, 1, 2, 3, 4]
    assert rows[0]["shares"] != rows[-1]["shares"]


@needs_browser
@pytest.mark.slow
def test_the_page_makes_pythons_own_clips(tmp_path, cli):
    """With students that were hardly trained. The noise is a file of the page, Python's own for these seeds."""
    runs, site = tmp_path / "runs", tmp_path / "site"
    short = ["--set=probe_every=0", "--set=generator_steps=2", "--set=fits=0", "--set=batch=2", "--set=pool=2"]
    for method in BUILD["METHODS"]:
        for teacher, run in ("sprites", runs / method), ("mixture", runs / f"mixture-{method}"):
            assert cli("train", "--method", method, "--teacher", teacher, *short, "--out", run) == 0
    BUILD["build"](runs, site)
    assert sum(path.stat().st_size for path in site.rglob("*") if path.is_file()) < 60e6
    page = (site / "index.html").read_text()
    (site / "spied.html").write_text(page.replace("<script", '<script src="spy.js"></script><script', 1))
    (site / "spy.js").write_text(SPY)
    with browser(site, "spied.html#seed=8&colour=red", tmp_path / "profile") as answers:
        clips = [answers.get(timeout=600) for _ in range(32)]
    for about, content in clips:
        assert "error" not in about
        pixels = np.frombuffer(content, np.uint8).reshape(9, 64, 64, 4)[..., :3]
        assert about["factors"] == reader.read(pixels).factors
        if about["seed"] == 8:
            model = about["model"]
            (own,) = load_model("sprites" if model == "sprites" else str(runs / model)).generate([about["text"]], [8])
            assert abs(pixels.astype(int) - own).mean() < 0.5  # of 255
