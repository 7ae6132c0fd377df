"""What each kind of command has to show on the screen, and to leave in its folder."""

import json
import re
import shlex
from collections.abc import Callable
from pathlib import Path

from pdmd.media import read_video

from .manual import kind_of
from .terminal import Shown, Terminal

#: A bar with at least ten cells, its count and its time.
BAR = r" +[━╸╺]{10,} +\d+/\d+ +[-\d]+:[-\d]+:[-\d]+$"
TRAINING_BAR = r"^(phase \d|warm start), step" + BAR
LOSSES = r"^  (critic|error) \d+\.\d+  \|g\| \d+\.\d+"
#: Neither a crash nor a library's warning, which names a line of source.
CRASH = r"Traceback|\.py:\d+: \w*Warning"
#: Validation's warnings about a bad student. A shortened run makes one.
BAD_STUDENT = r"^warning: (step \d+: |the student in )"
#: The warnings that only the tests cause.
OF_THE_TESTS = (
    "tokens of the text encoder, so the end is cut",  # the stand-ins have a tiny tokenizer
    "of the teacher's values are burnt",  # the U-Net has random weights
    "because --batch-size 4 is given too",  # it shortens the quickstart and the demo
)
#: The verdict in a student's headline.
NOT_PASSED = r"\S: (FAILED|undecided)\b"
SERVER_IS_UP = r"^TensorBoard .* at http://localhost:\d+"


def run(terminal: Terminal, line: str) -> Shown:
    """Type a command, and check its screen."""
    kind = kind_of(line)
    if kind == "tensorboard":  # how it ends depends on the moment of the Ctrl-C
        shown = terminal.type(line, ctrl_c_at=SERVER_IS_UP)
    else:
        shown = terminal.type(line)
        assert not shown.had_row(CRASH), shown
        assert shown.code == 0 or (shown.code == 1 and kind in ("bench", "compare")), shown
    CHECKS[kind](shown, terminal.folder)
    return shown


def warnings(shown: Shown) -> list[str]:
    """The beginning of each warning on a screen that the manual's own command would cause."""
    lines, unexpected = shown.text.splitlines(), []
    for number, line in enumerate(lines):
        warning = " ".join(lines[number : number + 4])  # the terminal wraps it
        is_expected = re.match(BAD_STUDENT, line) or any(words in warning for words in OF_THE_TESTS)
        if line.startswith("warning:") and not is_expected:
            unexpected.append(warning)
    return unexpected


def suggestions(shown: Shown) -> list[str]:
    """The commands that a screen tells the user to run: those on a line of their own, or after "with:"."""
    return re.findall(r"(?:^ +|with: )(pdmd [a-z].*)$", shown.text, re.MULTILINE)


def option(shown: Shown, name: str) -> str | None:
    """The value of an option in the command."""
    words = shlex.split(shown.command)
    return words[words.index(name) + 1] if name in words else None


def last_line(shown: Shown) -> str:
    return shown.text.splitlines()[-1]


def train(shown: Shown, folder: Path) -> None:
    if "--dry-run" in shown.command:
        assert re.search(r"\d GB", shown.prose), shown
        assert re.search(r"\d (hours|days|minutes)", shown.prose), shown
        assert not shown.had_row(TRAINING_BAR), shown
        return
    if moved := re.search(r"--resume --out (\S+) --teacher models/(\S+)", shown.command):  # the run has finished
        assert not shown.had_row(TRAINING_BAR), shown
        config = json.loads((folder / moved[1] / "config.json").read_text(encoding="utf-8"))["config"]
        assert Path(config["teacher"]).name == moved[2], shown
        return
    if resumed := re.fullmatch(r"pdmd train --resume --out (\S+)", shown.command):  # a shortened run ends at once
        assert f"{resumed[1]} is finished" in shown.prose, shown
        return
    assert shown.had_row(TRAINING_BAR), shown
    assert shown.had_row(LOSSES), shown
    assert re.search(r"step +━+ (\d+)/\1 +0:00:00", shown.text), shown
    (student,) = re.findall(r"^student: (.*)", shown.text, re.MULTILINE)
    assert (folder / student / "student.json").is_file(), shown
    assert suggestions(shown) or f"pdmd.load_student({str(Path(student).parent)!r}, teacher)" in shown.text, shown


def sample(shown: Shown, folder: Path) -> None:
    assert last_line(shown) == (option(shown, "--out") or last_line(shown)), shown
    if file := option(shown, "--prompts"):
        assert shown.had_row(r"^\S+: samples" + BAR), shown
        clips = list((folder / last_line(shown) / "media").iterdir())
        assert len(clips) == len((folder / file).read_text(encoding="utf-8").splitlines()), shown
        assert all(read_video(clip).frames.std() > 0 for clip in clips), shown
        return
    assert shown.had_row(r"^sampling \S.*" + BAR), shown
    assert read_video(folder / last_line(shown)).frames.std() > 0, shown


def bench(shown: Shown, folder: Path) -> None:
    if "--dry-run" in shown.command:
        assert shown.had_row(r"NFE +samples +exist"), shown
        assert not shown.had_row(r"^\S.*" + BAR), shown
        return
    if "prepare-i2v" in shown.command:
        assert shown.had_row(r"first frames" + BAR), shown
        assert list((folder / str(option(shown, "--out"))).rglob("*.png")), shown
        return
    if "in the wrong group" in shown.prose:  # students of the mixture are measured at once
        assert re.search(r"\d ?%", shown.prose), shown
    else:
        assert shown.had_row(r"^\S.*" + BAR), shown
    if "--with-teacher" in shown.command:
        assert re.search(r" against \S+: |model NFE|as good as|worse than", shown.prose), shown
    if "--report-only" not in shown.command:
        assert shown.code == bool(re.search(NOT_PASSED, shown.prose)), shown
    for name in "--junit", "--markdown", "--html":
        if file := option(shown, name):
            assert (folder / file).stat().st_size, shown
    reports = re.findall(r"(bench[\w-]*/.*?\.(?:md|html|png))\b", shown.text)
    assert reports, shown
    assert all((folder / report).is_file() for report in reports), shown


def compare(shown: Shown, folder: Path) -> None:
    for name in "--junit", "--markdown", "--blind":
        if file := option(shown, name):
            assert (folder / file).stat().st_size, shown
    if "--accept" in shown.command:
        assert shown.code == ("the baseline stays" in shown.prose), shown
        assert (folder / "baseline" / "result.json").is_file(), shown
    else:
        verdict = re.search(r" against .+?: (passed|undecided|FAILED)", shown.prose)
        assert verdict, shown
        assert shown.code == (0 if verdict[1] == "passed" else 1), shown
    if "--votes" in shown.command:
        assert "vote" in shown.prose, shown


def export(shown: Shown, folder: Path) -> None:
    assert list((folder / last_line(shown)).glob("*.json")), shown


def writes_a_page(shown: Shown, folder: Path) -> None:
    (page,) = re.findall(r"^.*\.html$", shown.text, re.MULTILINE)
    assert "<h1" in (folder / page).read_text(encoding="utf-8"), shown


def prompts(shown: Shown, folder: Path) -> None:
    count = len((folder / str(option(shown, "--out"))).read_text(encoding="utf-8").splitlines())
    assert shown.had_row(rf"^{count} prompts: "), shown


def reproduce(shown: Shown, folder: Path) -> None:
    if "fast-motion" in shown.command:
        (page,) = re.findall(r"^.*fast-motion\.md$", shown.text, re.MULTILINE)
        assert "| Phased DMD against |" in (folder / page).read_text(encoding="utf-8"), shown
        return
    (page,) = re.findall(r"^.*README\.md$", shown.text, re.MULTILINE)
    head = "| page | subject |" if page == "reports/paper/README.md" else "| table |"  # our own index has no counts
    assert head in (folder / page).read_text(encoding="utf-8"), shown


def quickstart(shown: Shown, folder: Path) -> None:
    assert shown.had_row(r"^phase 2, step" + BAR), shown
    result = shown.text.rpartition("\nMotion against")[2]
    assert "by OpenCV's DIS" in result, shown
    for student, title in ("sgts", "SGTS"), ("phased", "Phased DMD"):
        comparison = json.loads((folder / f"bench/quickstart/{student}.json").read_text(encoding="utf-8"))
        assert f"  {title} gets exit code {int(not comparison['passed'])} in CI" in result, shown
        figure = re.findall(r"\d+ %", comparison["summary"][0])[:1]  # the terminal and the page lead with the same
        for text in " ".join(result.split()), (folder / "bench/quickstart/report.md").read_text(encoding="utf-8"):
            assert all(percent in text for percent in figure), shown
    assert re.search(r"Phased DMD keeps [\d.]+ times as much motion as SGTS \(", shown.prose), shown
    assert "not shown here" in shown.prose or "depends on the length of training" in shown.prose, shown
    (page,) = re.findall(r"^Open (\S+\.html)", result, re.MULTILINE)
    assert (folder / page).is_file(), shown


def demo(shown: Shown, folder: Path) -> None:
    for pattern in r"^phase 1, step" + BAR, r"^phase 2, step" + BAR, LOSSES:
        assert shown.had_row(pattern), shown
    table = "motion: " + shown.text.rpartition("\nmotion: ")[2]
    assert len(table.splitlines()) < 24, shown  # the shell's prompt takes the last line
    assert "short recipe" in table, shown
    for row in r"sprites +80 .* base", r"sprites-unguided-4-calls +4 ", r"demo +4 .* (passed|undecided|FAILED)":
        assert re.search(rf"^ *{row}", table, re.MULTILINE), shown
    (page,) = re.findall(r"^report: (\S+\.html)", table, re.MULTILINE)
    assert (folder / page).is_file(), shown


def doctor(shown: Shown, folder: Path) -> None:
    assert shown.had_row(r"^ok +teacher"), shown
    assert not shown.had_row("^FAIL"), shown


def tensorboard(shown: Shown, folder: Path) -> None:
    assert shown.had_row(SERVER_IS_UP), shown
    assert list((folder / str(option(shown, "--logdir"))).glob("events.*")), shown


CHECKS: dict[str, Callable[[Shown, Path], None]] = {
    "train": train,
    "sample": sample,
    "bench": bench,
    "compare": compare,
    "export": export,
    "report": writes_a_page,
    "history": writes_a_page,
    "prompts": prompts,
    "reproduce": reproduce,
    "doctor": doctor,
    "quickstart": quickstart,
    "demo": demo,
    "tensorboard": tensorboard,
}
