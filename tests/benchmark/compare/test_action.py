"""The action for pull requests: its steps run with GitHub's files and variables, and a local server as its API."""

import importlib.util
import json
import re
from pathlib import Path

import pytest

from tests.acceptance.manual import github_job
from tests.support.github_action import ACTION, COMMIT, Api
from tests.support.moving_squares import NAMES, clips
from tests.support.panning_clips import PANNING_MODEL

FROZEN = "a_rabbit_skips_with_a_rope.mp4"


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


@pytest.mark.integration
def test_reports_among_the_options_are_written_too(act, api, tmp_path) -> None:
    """The action needs the same three reports, and its own options would override the user's."""
    base, student = (str(ACTION.parents[2] / "examples" / side / FROZEN) for side in ("base", "student"))
    done = act(base=base, student=student, options="--json - --html=my.html --markdown 'my notes.md'")
    assert (done.code, done.outputs["verdict"]) == (1, "failed")
    printed, _ = json.JSONDecoder().raw_decode(done.log, done.log.index("{\n"))
    assert printed["verdict"] == "failed"
    assert (tmp_path / "my.html").read_text() == Path(done.upload["path"]).read_text()
    assert (tmp_path / "my notes.md").read_text() in api.comments[-1]["body"]


def test_an_earlier_report_of_the_user_is_not_uploaded_after_an_error(act, tmp_path) -> None:
    (tmp_path / "my.html").write_text("passed")
    done = act(base="nowhere", student="base", options="--html my.html")
    assert not Path(done.upload["path"]).exists()


def test_a_comment_names_its_commit(act, api) -> None:
    act(base="nowhere", student="base")
    assert COMMIT in api.comments[-1]["body"]


@pytest.mark.integration
def test_a_model_is_sampled_and_judged_by_one_command(act, api, cli, tmp_path) -> None:
    """Two prompts cannot decide, which is only green if the options say so."""
    (tmp_path / "base.py").write_text(PANNING_MODEL.format(speed=11))
    (tmp_path / "mine.py").write_text(PANNING_MODEL.format(speed=10))
    few = "--limit 2 --seeds 1 --flow dis-2 --without content"
    assert cli("bench", "--model=base.py:make", *few.split()) == 0
    done = act(base="bench/motion/base-make", model="mine.py:make", options=few)
    assert (done.code, done.outputs["verdict"], done.outputs["passed"]) == (1, "undecided", "false"), done.log
    assert "::error title=pdmd::motion: mine-make against base-make: undecided" in done.log
    assert "mine-make against base-make: undecided" in api.comments[-1]["body"]
    assert Path(done.upload["path"]).is_file()
    done = act(base="bench/motion/base-make", model="mine.py:make", options=f"{few} --allow-undecided")
    assert (done.code, done.outputs["passed"]) == (0, "false"), done.log
    assert "::warning title=pdmd::" in done.log


@pytest.mark.parametrize("inputs", [{}, {"model": "mine.py:make", "student": "clips"}])
def test_the_action_needs_a_model_or_a_student(act, inputs: dict[str, str]) -> None:
    done = act(base="baseline", **inputs)
    assert done.code == 1
    assert "either the input `model` or the input `student`" in done.log


def test_the_manuals_workflow_has_a_time_limit() -> None:
    """GitHub would end the job after six hours."""
    assert github_job()["timeout-minutes"] > 6 * 60
