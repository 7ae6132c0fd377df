"""People vote on a page that hides the models, and their votes are counted."""

from __future__ import annotations

import itertools
import json
import math
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Any

import av
import numpy as np
import pytest
from PIL import Image
from PIL.PngImagePlugin import PngInfo
from scipy import special

from pdmd.benchmark.compare.by_prompt import compare_sides
from pdmd.benchmark.judging.align.aligned_results import AlignedResults
from pdmd.benchmark.judging.votes import (
    QUESTION,
    Ballot,
    Preference,
    Vote,
    blind_pairs,
    count_votes,
    preference,
    read_ballots,
)
from pdmd.benchmark.render.comparison_report import blind_page as blind
from pdmd.benchmark.render.comparison_report.blind_page import write_blind_page
from pdmd.errors import UserError
from tests.support import wording
from tests.support.browser import BROWSER, needs_browser
from tests.support.wording import pattern

PROMPTS = ["a cat", '</script><script>document.title = "ran"</script>', "a <b>dog</b> & a fish", "a house"]
TEXTURE = np.random.default_rng(0).integers(0, 256, (24, 24, 3), np.uint8)


def write_sample(path: Path, speed: int, start: int) -> None:
    """A clip or an image of a square, whose metadata name its model."""
    frames = np.full((8, 64, 96, 3), 128, np.uint8)
    for i, frame in enumerate(frames):
        frame[20:44, start + speed * i : start + speed * i + 24] = TEXTURE
    if path.suffix == ".png":
        about = PngInfo()
        about.add_text("model", "secret")
        Image.fromarray(frames[1]).save(path, pnginfo=about)
        return
    with av.open(str(path), "w") as file:
        file.metadata["comment"] = "secret"
        stream = file.add_stream("libx264", rate=16)
        stream.width, stream.height, stream.pix_fmt = 96, 64, "yuv420p"
        for frame in frames:
            file.mux(stream.encode(av.VideoFrame.from_ndarray(frame)))
        file.mux(stream.encode())


def results_of(folder: Path, ending: str) -> AlignedResults:
    for side, speed in (("teacher", 6), ("distilled", 3)):
        (folder / side).mkdir()
        rows = [{"id": f"p{i}", "seed": 0, "prompt": p, "file": f"{side}{i}{ending}"} for i, p in enumerate(PROMPTS)]
        for i, row in enumerate(rows):
            write_sample(folder / side / str(row["file"]), speed, 2 * i)
        (folder / side / "manifest.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    return compare_sides(folder / "teacher", folder / "distilled", out=folder / "bench", quiet=True).results


@pytest.fixture(scope="module")
def results(tmp_path_factory) -> AlignedResults:
    return results_of(tmp_path_factory.mktemp("clips"), ".mp4")


def test_a_page_of_clips_or_images_names_no_model(results, tmp_path, monkeypatch) -> None:
    page = tmp_path / "vote.html"
    assert "4 pairs" in write_blind_page(results, page)
    assert [*tmp_path.iterdir()] == [page]
    contents = [page.read_bytes()]
    monkeypatch.setattr(blind, "EMBED_LIMIT", 1000)
    for of, ending in ((results, ".mp4"), (results_of(tmp_path, ".png"), ".png")):
        assert "vote_clips" in write_blind_page(of, page)
        files = [*(tmp_path / "vote_clips").iterdir()]
        assert len(files) == 8  # those of the earlier page are gone
        assert {file.suffix for file in files} == {ending}
        contents += [page.read_bytes(), *(file.read_bytes() for file in files), *(f.name.encode() for f in files)]
    for word in (b"teacher", b"distilled", b"secret", b"student", b'title = "ran"</script>'):
        assert not any(word in content for content in contents)


def test_equal_or_missing_files_are_refused(results, tmp_path) -> None:
    alike = AlignedResults(results.base, results.base, results.pairs)
    with pytest.raises(UserError, match=pattern(wording.NOTHING_TO_VOTE_ON)):
        blind_pairs(alike)
    gone = results_of(tmp_path, ".png")
    shutil.rmtree(tmp_path / "distilled")
    with pytest.raises(UserError, match=pattern(wording.UNREADABLE_SAMPLES)):
        write_blind_page(gone, tmp_path / "vote.html")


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
        self.wait("document.readyState === 'complete' && !!document.getElementById('status')?.textContent")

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
def browser(tmp_path) -> Iterator[Callable[[Path, int], Browser]]:
    opened: list[Browser] = []

    def open_page(page: Path, width: int) -> Browser:
        opened.append(Browser(page, width, tmp_path))
        return opened[-1]

    yield open_page
    for one in opened:
        if one.process.poll() is None:
            one.close()


@needs_browser
def test_somebody_votes_by_mouse_and_keyboard_and_resumes_later(results, tmp_path, browser) -> None:
    page = tmp_path / "vote.html"
    write_blind_page(results, page)
    students = {pair.student for pair in blind_pairs(results)}
    at_third_pair = wording.VOTING_PROGRESS.format(number=3, total=4)
    voter = browser(page, 1280)
    voter.see("var [a, b] = document.querySelectorAll('video')")
    voter.wait("a.currentTime > 0 && b.currentTime > 0 && Math.abs(a.currentTime - b.currentTime) < 0.05")
    voter.click_twice("document.querySelector('[value=same]')")
    for key in ("ArrowLeft", "Backspace", "ArrowRight"):
        voter.press(key)
    assert voter.see("document.getElementById('status').textContent") == at_third_pair

    voter.open(page, 400)
    assert voter.see("document.getElementById('status').textContent") == at_third_pair
    assert voter.see("document.documentElement.scrollWidth") == 400
    assert voter.see("document.title") == QUESTION
    for key in ("ArrowLeft", "ArrowLeft", "Enter"):  # in the end, the focus is on the button that saves
        voter.press(key)
    end = time.monotonic() + 60
    while not (files := [*tmp_path.glob("votes-*.json")]):
        assert time.monotonic() < end, "no votes were saved"
        time.sleep(0.05)
    ballots = read_ballots(files)
    (ballot,) = ballots.by_file.values()
    assert [vote.choice for vote in ballot.votes] == ["same", "left", "right", "left", "left"]
    chosen = [getattr(vote, vote.choice) in students for vote in ballot.votes[2:]]
    (answer,), left_out = count_votes(ballots, results)
    assert (answer.votes, answer.ties, answer.people, answer.share) == (4, 1, 1, (sum(chosen) + 0.5) / 4)
    assert not left_out


def save(path: Path, session: str, votes: list[Vote], question: str = QUESTION) -> None:
    path.write_text(json.dumps(asdict(Ballot(1, question, session, tuple(votes)))))


def test_each_person_counts_once_and_other_files_are_named(results, tmp_path) -> None:
    pairs = blind_pairs(results)
    for_student = [Vote(pair.student, pair.base, "left") for pair in pairs]
    save(tmp_path / "a.json", "a", for_student)
    save(tmp_path / "a early.json", "a", for_student[:1])
    save(tmp_path / "b.json", "b", [Vote(pair.base, pair.student, "right") for pair in pairs])
    save(tmp_path / "c.json", "c", [*for_student, Vote(pairs[0].student, pairs[0].base, "right")])  # changes its mind
    save(tmp_path / "d.json", "d", [Vote("0", "1", "left")])
    save(tmp_path / "e.json", "e", for_student, "Which one moves more?")
    (tmp_path / "damaged.json").write_text('{"pdmd_votes": 1, "votes": [')
    (tmp_path / "new.json").write_text('{"pdmd_votes": 2, "question": "", "session": "", "votes": []}')
    (answer, other), left_out = count_votes(read_ballots([tmp_path, tmp_path / "a.json"]), results)
    assert (answer.votes, answer.people, answer.prompts, answer.share) == (12, 3, 4, 11 / 12)
    assert (other.name, other.votes, other.interval) == ("Which one moves more?", 4, None)
    assert len(left_out) == 4
    same_voter = wording.SAME_VOTER.format(file="a.json", other_file="a early.json")
    damaged, too_new = (wording.BALLOT_LEFT_OUT.format(file=file) for file in ("damaged.json", "new.json"))
    on_other_clips = wording.VOTES_ON_OTHER_CLIPS.format(file="d.json", count=1, total=1)
    for words in same_voter, damaged, too_new, on_other_clips:
        assert sum(words in line for line in left_out) == 1, (words, left_out)
    with pytest.raises(UserError, match=re.escape(on_other_clips)):
        count_votes(read_ballots([tmp_path / "d.json"]), results)
    with pytest.raises(UserError, match=pattern(wording.NO_VOTES, cause=damaged)):
        read_ballots([tmp_path / "damaged.json"])
    with pytest.raises(UserError, match=pattern(wording.NO_VOTES_FILE)):
        read_ballots([tmp_path / "nowhere"])


def test_the_interval_holds_although_votes_of_one_prompt_and_person_are_correlated() -> None:
    rng, held, decided, draws = np.random.default_rng(0), 0, 0, 300
    prompt, person = (places.ravel().tolist() for places in np.indices((30, 8)))
    truth = float(special.ndtr(0.4 / np.sqrt(1 + 0.5**2 + 0.5**2)))  # the mean over all prompts and people
    for _ in range(draws):
        taste = 0.4 + rng.normal(0, 0.5, (30, 1)) + rng.normal(0, 0.5, (1, 8))
        answer = preference("", prompt, person, (rng.normal(size=(30, 8)) < taste).ravel().astype(float).tolist())
        assert answer.interval is not None
        held += answer.interval.low <= truth <= answer.interval.high
        decided += answer.more == 0
        assert (answer.more == 0) == (not answer.interval.low <= 0.5 <= answer.interval.high)
    assert 0.93 < held / draws < 0.99  # if all votes counted as independent: 0.63
    assert 0.05 < decided / draws < 0.95


def test_more_votes_decide_only_what_people_see() -> None:
    """The votes of 5 people on 20 prompts."""
    prompt, person = (places.ravel() for places in np.indices((20, 5)))

    def ask(shares: np.ndarray, times: int = 1) -> Preference:
        people = [int(p) + 5 * time for time in range(times) for p in person]
        return preference("", prompt.tolist() * times, people, shares.astype(float).tolist() * times)

    assert ask(person * 0 + 1).more == 0
    assert str(ask(person * 0 + 1)).startswith(wording.PREFER_STUDENT.format(percent=100))
    assert str(ask(person * 0)).startswith(wording.PREFER_BASE.format(percent=0))
    for nobody_can_tell in person * 0 + 0.5, prompt % 5 > 1:  # no difference; and 8 prompts by the base are better
        assert ask(nobody_can_tell).more is None
    close = (prompt + person) % 5 > 1
    assert close.mean() == 0.6
    assert ask(close).more
    times = 1 + math.ceil(ask(close).more / 100)
    assert ask(close, times).more == 0
