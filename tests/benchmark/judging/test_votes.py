"""People vote on a page that hides the models, and their votes are counted."""

import itertools
import json
import math
import re
import shutil
import time
from dataclasses import asdict
from pathlib import Path

import av
import numpy as np
import pytest
from PIL import Image
from PIL.PngImagePlugin import PngInfo
from scipy import special

from pdmd.benchmark.compare.by_prompt import compare_sides
from pdmd.benchmark.judging.align.aligned_results import AlignedResults
from pdmd.benchmark.judging.preference import QUESTION, preference
from pdmd.benchmark.judging.votes import (
    Ballot,
    Preference,
    Vote,
    blind_pairs,
    count_votes,
    read_ballots,
)
from pdmd.benchmark.render import blind_page as blind
from pdmd.benchmark.render.blind_page import write_blind_page
from pdmd.errors import UserError
from tests.support import wording
from tests.support.browser import Browser, needs_browser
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


def test_a_prompt_is_shown_by_the_first_seed_that_differs(tmp_path) -> None:
    """A student whose seed 0 equals the base's was refused as having the same files."""
    for side, speed_of_seed_1 in ("teacher", 6), ("distilled", 0):
        (tmp_path / side).mkdir()
        rows = []
        for i, seed in itertools.product(range(2), range(2)):
            rows.append({"id": f"p{i}", "seed": seed, "prompt": PROMPTS[i], "file": f"p{i}-{seed}.mp4"})
            write_sample(tmp_path / side / f"p{i}-{seed}.mp4", speed_of_seed_1 if seed else 6, 4 * i + seed)
        (tmp_path / side / "manifest.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    for file in (tmp_path / "teacher").glob("*-0.mp4"):
        shutil.copy(file, tmp_path / "distilled")
    results = compare_sides(tmp_path / "teacher", tmp_path / "distilled", out=tmp_path / "bench", quiet=True).results
    assert [pair.files[pair.student].name for pair in blind_pairs(results)] == ["p0-1.mp4", "p1-1.mp4"]


def answer_with(voter: Browser, *keys: str) -> None:
    """Press each key once the pair on the screen has loaded, and no longer counts as a double press."""
    for key in keys:
        voter.wait("[...document.querySelectorAll('video')].every(video => video.videoWidth)")
        voter.wait("performance.now() - lastKeyVote > DOUBLE_PRESS_MS")
        voter.press(key)


def stored_choices(voter: Browser) -> list[str]:
    return voter.see("JSON.parse(localStorage.getItem(key)).votes.map(vote => vote.choice)")


@needs_browser
def test_votes_in_two_tabs_are_all_kept(results, tmp_path, browser) -> None:
    page = tmp_path / "vote.html"
    write_blind_page(results, page)
    voter = browser(page, 1280)
    first_tab = voter.session
    voter.open(page, 1280)
    answer_with(voter, "ArrowLeft", "ArrowDown")
    voter.session = first_tab
    voter.ask("Page.bringToFront")
    voter.wait("document.getElementById('progress').value === 2")
    answer_with(voter, "ArrowRight")
    assert stored_choices(voter) == ["left", "same", "right"]


@needs_browser
def test_a_key_that_is_pressed_twice_gives_one_vote(results, tmp_path, browser) -> None:
    """The second press would answer a pair that nobody has seen. Its time is stated, for slow machines."""
    page = tmp_path / "vote.html"
    write_blind_page(results, page)
    voter = browser(page, 1280)
    first_press = time.time()
    for seconds_later, key in (0, "ArrowLeft"), (0.2, "ArrowLeft"), (1.0, "ArrowRight"):
        voter.wait("[...document.querySelectorAll('video')].every(video => video.videoWidth)")
        voter.ask("Input.dispatchKeyEvent", type="keyDown", key=key, code=key, timestamp=first_press + seconds_later)
    assert stored_choices(voter) == ["left", "right"]


@needs_browser
def test_nobody_votes_without_the_folder_of_clips(results, tmp_path, browser, monkeypatch) -> None:
    monkeypatch.setattr(blind, "EMBED_LIMIT", 1000)
    page = tmp_path / "my vote.html"
    write_blind_page(results, page)
    (tmp_path / "my vote_clips").rename(tmp_path / "elsewhere")
    voter = browser(page, 390)
    voter.wait("document.querySelector('figcaption').textContent.includes('put the folder my vote_clips beside')")
    voter.press("ArrowLeft")
    voter.click_twice("document.querySelector('[value=same]')")
    assert stored_choices(voter) == []

    (tmp_path / "elsewhere").rename(tmp_path / "my vote_clips")
    voter.open(page, 390)
    answer_with(voter, "ArrowLeft")
    assert stored_choices(voter) == ["left"]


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
    answer_with(voter, "ArrowLeft", "Backspace", "ArrowRight")
    assert voter.see("document.getElementById('status').textContent") == at_third_pair

    voter.open(page, 400)
    assert voter.see("document.getElementById('status').textContent") == at_third_pair
    assert voter.see("document.documentElement.scrollWidth") == 400
    assert voter.see("document.title") == QUESTION
    answer_with(voter, "ArrowLeft", "ArrowLeft", "Enter")  # in the end, the focus is on the button that saves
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
