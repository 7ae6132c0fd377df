"""The browser in which the tests open pages."""

import itertools
import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

#: Chrome comes first: the Chromium on GitHub's runners has no usable sandbox, and cannot play H.264.
PROGRAMS = "google-chrome", "chromium", "chromium-browser"
BROWSER = next(filter(None, map(shutil.which, PROGRAMS)), None)
needs_browser = pytest.mark.skipif(BROWSER is None, reason="no browser here; install Google Chrome or Chromium")


class Browser:
    """Chromium, driven through a pipe by the DevTools protocol."""

    def __init__(self, page: Path, width: int, folder: Path) -> None:
        (theirs_in, self.out), (self.into, theirs_out) = os.pipe(), os.pipe()
        options = [
            "--headless=new",
            *["--no-sandbox"] * (os.geteuid() == 0),
            "--disable-gpu",
            "--no-first-run",
            "--remote-debugging-pipe",
        ]
        options += ["--disable-background-networking", "--disable-component-update", "--disable-sync"]
        options += [f"--user-data-dir={folder / 'profile'}"]
        pipes = f'exec "$0" "$@" 3<&{theirs_in} 4>&{theirs_out}'
        self.process = subprocess.Popen(
            ["bash", "-c", pipes, str(BROWSER), *options],
            pass_fds=(theirs_in, theirs_out),
            stderr=subprocess.DEVNULL,
        )
        os.close(theirs_in)
        os.close(theirs_out)
        self.numbers, self.rest = itertools.count(1), b""
        self.open(page, width)
        self.ask("Page.setDownloadBehavior", behavior="allow", downloadPath=str(folder))

    def open(self, page: Path, width: int) -> None:
        """Show the page in a new tab of this width."""
        self.session: dict[str, str] = {}
        target = self.ask("Target.createTarget", url="about:blank")["targetId"]
        self.session = {"sessionId": self.ask("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]}
        self.ask("Emulation.setDeviceMetricsOverride", width=width, height=800, deviceScaleFactor=1, mobile=False)
        self.ask("Page.navigate", url=page.as_uri())
        self.wait("document.readyState === 'complete' && location.protocol === 'file:'")

    def ask(self, method: str, **params: Any) -> dict[str, Any]:
        number = next(self.numbers)
        os.write(
            self.out, json.dumps({"id": number, "method": method, "params": params} | self.session).encode() + b"\0"
        )
        while True:
            message, found, rest = self.rest.partition(b"\0")
            if not found:
                content = os.read(self.into, 2**20)
                assert content, "Chromium has ended"
                self.rest += content
                continue
            self.rest, answer = rest, json.loads(message)
            if answer.get("id") == number:
                if "navigated" in answer.get("error", {}).get("message", ""):  # the page left before it could answer
                    return {"result": {}}
                assert "error" not in answer, answer
                return answer["result"]

    def see(self, expression: str) -> Any:
        return self.ask("Runtime.evaluate", expression=expression, returnByValue=True)["result"].get("value")

    def wait(self, expression: str) -> None:
        end = time.monotonic() + 60
        while not self.see(expression):
            assert time.monotonic() < end, expression
            time.sleep(0.05)

    def press(self, key: str) -> None:
        text = {"text": "\r"} if key == "Enter" else {}
        for kind in ("keyDown", "keyUp"):
            self.ask("Input.dispatchKeyEvent", type=kind, key=key, code=key, **(text if kind == "keyDown" else {}))

    def click_twice(self, name: str) -> None:
        """A double click on an element."""
        x, y = self.see(f"(({{ x, y }}) => [x + 9, y + 9])({name}.getBoundingClientRect())")
        for count, kind in itertools.product((1, 2), ("mousePressed", "mouseReleased")):
            self.ask("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=count)

    def close(self) -> None:
        self.ask("Browser.close")
        self.process.wait(60)
        os.close(self.out)
        os.close(self.into)


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[Callable[[Path, int], Browser]]:
    """Opens a page in a window of a given width. Downloads go into `tmp_path`."""
    opened: list[Browser] = []

    def open_page(page: Path, width: int) -> Browser:
        opened.append(Browser(page, width, tmp_path))
        return opened[-1]

    yield open_page
    for window in opened:
        window.close()
