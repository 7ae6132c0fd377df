"""Two results on disk to a verdict: what is refused, what fails a gate, what people and CI get to read."""

import json
import re
import xml.etree.ElementTree as ET
from collections.abc import Callable
from io import StringIO
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from rich.console import Console
from typer.testing import CliRunner

import pdmd
from pdmd import cli, compare
from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.judge import judge_all
from pdmd.benchmark.judging.base import with_base_first
from pdmd.benchmark.judging.checks import FAILED, NOT_MEASURED
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.scales import FLOW_FLOOR
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.record.report import report_of
from pdmd.benchmark.results import schema
from pdmd.errors import UserError
from tests.support.added_metrics import without_added
from tests.support.result_folders import FLOW_ESTIMATOR, N, flow, put, write


@pytest.fixture
def old(tmp_path: Path) -> Path:
    return write(tmp_path / "old", flow(1))


def status(comparison: Comparison) -> dict[str, str]:
    return {o.metric: o.status for o in comparison.outcomes}


def verdicts(comparison: Comparison) -> dict[str, str]:
    return {c.metric: c.verdict for c in comparison.changes}


def test_a_result_against_itself_is_the_same(old) -> None:
    comparison = compare(old, old)
    assert comparison.passed
    assert verdicts(comparison) == dict.fromkeys(flow(1), "same within margin")
    assert all(c.change == 0 for c in comparison.changes)
    assert [c.test.p for c in comparison.changes] == [1, 1, 1]
    assert status(comparison)["optical_flow"] == NOT_MEASURED


def test_prompts_are_joined_by_id_whatever_their_order(old, tmp_path) -> None:
    turned = compare(old, write(tmp_path / "new", flow(1), rows=lambda rows: rows.reverse()))
    assert all(m.old == m.new for c in turned.changes for m in c.prompts)
    assert turned.passed


def test_the_change_is_new_against_old_on_the_metric_s_scale(old, tmp_path) -> None:
    values = flow(1)
    values["optical_flow_dis"] += 0.05 * (values["optical_flow_dis"] > FLOW_FLOOR)
    comparison = compare(old, write(tmp_path / "new", values))
    change = next(c for c in comparison.changes if c.metric == "optical_flow_dis")
    before, after = flow(1)["optical_flow_dis"], values["optical_flow_dis"]
    moves = before > FLOW_FLOOR
    logs = np.log(np.minimum(after[moves] / before[moves], 10))
    assert (change.n, change.judged.n) == (N, moves.sum())
    assert change.change == pytest.approx(np.exp(logs.mean()) - 1, rel=0.02)
    for row in change.rows:
        assert row.change == pytest.approx(row.student / row.base - 1)
    for seen in change, change.judged:
        assert 0 < seen.interval.low < seen.change < seen.interval.high
    assert change.verdict == "better"
    assert change.old == pytest.approx(before.mean())
    assert change.kept.share == pytest.approx(after.mean() / before.mean())
    assert change.prompts[0].loss == 0  # still clips did not move
    assert change.prompts[-1].loss == min(m.loss for m in change.prompts) < -1
    assert comparison.passed


def test_clips_that_stop_are_counted_and_part_of_the_change(old, tmp_path) -> None:
    values = flow(1)
    stopped = np.flatnonzero(values["optical_flow_dis"] > FLOW_FLOOR)[:20]
    values["optical_flow_dis"][stopped] = 0
    comparison = compare(old, write(tmp_path / "new", values))
    change = next(c for c in comparison.changes if c.metric == "optical_flow_dis")
    assert (comparison.failed, change.verdict) == (["optical_flow_dis"], "worse")
    assert change.judged.stopped == 20
    assert change.change < -0.4
    assert change.kept.share == pytest.approx(change.student / change.base)


def test_motion_gained_by_breaking_up_is_no_gain(old, tmp_path) -> None:
    values = flow(2)
    values["optical_flow_dis"] = 1.5 * values["optical_flow_dis"]
    values["fidelity"] = np.maximum(values["fidelity"] - 0.25, 0)
    gates = tmp_path / "g.toml"
    gates.write_text("[gate.optical_flow_dis]\nmargin = 0.2\n")
    comparison = compare(old, write(tmp_path / "new", values), gates)
    assert (status(comparison)["fidelity"], status(comparison)["optical_flow_dis"]) == (FAILED, "passed")
    answer = json.loads(ComparisonReporter(comparison).json())["answer"]
    assert "its motion cannot be judged" in answer  # as the headline says
    assert "% of the motion" not in answer


def test_fidelity_is_gated_unless_neither_result_has_it(tmp_path) -> None:
    values = {"optical_flow_dis": flow(1)["optical_flow_dis"]}
    old, new = write(tmp_path / "a", values), write(tmp_path / "b", values)
    comparison = compare(old, new)
    assert comparison.passed
    assert status(comparison)["fidelity"] == NOT_MEASURED
    assert any("look at them" in note for note in ComparisonReporter(comparison).report.method)

    def record_lack(content: dict) -> None:
        content["missing"] = [{"metric": "fidelity", "reason": "its prompts are not known", "command": ""}]

    without = write(tmp_path / "d", values, change=record_lack)
    assert status(compare(write(tmp_path / "c", flow(1)), without))["fidelity"] == FAILED  # the base has it


@pytest.mark.parametrize(
    ("rows", "says"),
    [
        (lambda rows: rows.pop(3), f"1 of {N} are missing"),
        (lambda rows: rows.append(rows[3]), "m003-3 comes 2 times"),
        (lambda rows: rows[3].__setitem__(9, "nan"), "m003-3 is 'nan', not a number"),
        (lambda rows: rows[3].__setitem__(9, "inf"), "m003-3 is 'inf', not a number"),
    ],
)
def test_a_sample_that_is_missing_twice_or_no_number_fails_the_gate(old, tmp_path, rows, says: str) -> None:
    new = write(tmp_path / "new", flow(1), rows=rows)
    for comparison in (compare(old, new), compare(new, old)):
        gate = next(o for o in comparison.outcomes if o.metric == "optical_flow_dis")
        assert gate.status == FAILED
        assert says in gate.reason
        assert verdicts(comparison)["optical_flow_dis"] == "undecided"
    both = compare(new, new)
    assert status(both)["optical_flow_dis"] == FAILED


def test_a_sample_without_a_value_fails_only_the_model_that_has_made_it(old, tmp_path) -> None:
    def why(content: dict[str, Any]) -> None:
        content["problems"] = {"m003-3": {"optical_flow_dis": "the video is torn"}}

    new = write(tmp_path / "new", flow(1), change=why, rows=lambda rows: rows[3].__setitem__(9, ""))
    assert compare(old, new).failed == ["missing"]
    assert "m003-3 is missing (the video is torn)" in str(compare(old, new))
    assert compare(new, old).passed
    assert f"1 of {N} clips was not judged" in compare(new, old).summary[0]


def test_prompt_values_come_from_prompts_csv_where_it_has_them(tmp_path) -> None:
    rng = np.random.default_rng(0)
    values = {"fidelity": np.full(21, 0.5), "lpips": rng.uniform(0.5, 0.6, 21)}
    folders = []
    for name, shift in (("old", 0.0), ("new", -0.1)):
        folder = write(tmp_path / name, values | {"lpips": values["lpips"] + shift}, "diversity")
        with (folder / "items.csv").open("w", encoding="utf-8") as f:  # 8 samples a prompt, which carry no LPIPS
            f.write("id,seed,prompt,file,frames,height,width,fps,problems\n")
            f.writelines(f"m{i:03},{8 * i + s},text,m{i}-{s}.png,1,64,64,,\n" for i in range(21) for s in range(8))
        with (folder / "prompts.csv").open("w", encoding="utf-8") as f:
            f.write("id,fidelity,lpips\n")
            f.writelines(f"m{i:03},0.5,{v + shift!r}\n" for i, v in enumerate(map(float, values["lpips"])))
        folders.append(folder)
    comparison = compare(*folders)
    change = next(c for c in comparison.changes if c.metric == "lpips")
    assert change.n == 21
    assert change.change == pytest.approx(-0.1)
    assert change.verdict == "worse"
    assert change.prompts[0].old_file.endswith("-0.png")
    assert status(comparison)["lpips"] == FAILED


@pytest.mark.parametrize(
    ("place", "value", "says"),
    [
        (put("suite"), "motion-i2v", ("suite", "motion", "motion-i2v")),
        (put("generation", "suite", "version"), 2, ("suite version", "1", "2")),
        (put("generation", "suite", "seeds"), [1], ("seeds", "[0]", "[1]")),
        (put("generation", "suite", "own_noise"), False, ("noise", "true", "false")),
        (put("generation", "prompts", "n"), 10, ("number of prompts", str(N), "10")),
        (put("generation", "media", "fps"), "24", ("frames a second", "8", "24")),
        (put("generation", "media", "video"), {"codec": "vp9"}, ("codec", "libx264", "vp9")),
        (put("provenance", "flow", "sha256"), "aa", ("checkpoint of optical_flow_dis", "null", "aa")),
        (put("metrics", "1", "estimator"), "RAFT", ("estimator of optical_flow_dis", "estimator of", "RAFT")),
        (put("metrics", "1", "direction"), "lower", ("direction of optical_flow_dis", "higher", "lower")),
    ],
)
def test_what_measures_something_else_is_refused_and_both_values_named(old, tmp_path, place, value, says) -> None:
    new = write(tmp_path / "new", flow(1), change=lambda content: place(content, value))
    with pytest.raises(UserError, match="not comparable") as caught:
        compare(old, new)
    assert all(text in str(caught.value) for text in says)
    assert "\n" not in str(caught.value)


def test_another_release_of_a_library_is_the_same_estimator(old, tmp_path) -> None:
    def newer(content: dict[str, Any]) -> None:
        content["provenance"]["flow"]["opencv"] = "5.1"
        content["metrics"][1]["estimator"] += " of 5.1"

    named = write(
        tmp_path / "named",
        flow(1),
        change=lambda row: put("metrics", "1", "estimator")(row, "estimator of optical_flow_dis of 5.0"),
    )
    comparison = compare(named, write(tmp_path / "new", flow(1), change=newer))
    assert comparison.passed
    assert any("opencv 5.0 and 5.1" in note for note in comparison.notes)


def test_large_seeds_are_exact(tmp_path) -> None:
    def seeded(first: int) -> Callable[[list[list[object]]], None]:
        return lambda rows: [row.__setitem__(1, first + i) for i, row in enumerate(rows)]

    old, new = (write(tmp_path / str(i), flow(1), rows=seeded(2**64 - 100 + i)) for i in range(2))
    write(tmp_path / "small", flow(1))
    with pytest.raises(UserError, match=f"seeds of prompt m000 differ, .{2**64 - 100}. and .{2**64 - 99}."):
        compare(old, new)
    assert pdmd.results(tmp_path)["seed"][:N].tolist() == [2**64 - 100 + i for i in range(N)]


def test_other_noise_is_compared_on_demand(old, tmp_path) -> None:
    def reseeded(content: dict[str, Any]) -> None:
        content["generation"]["suite"]["seeds"] = [1]

    def shift(rows: list[list[object]]) -> None:
        for row in rows:
            row[1] = int(str(row[1])) + 1

    new = write(tmp_path / "new", flow(1), change=reseeded, rows=shift)
    words = ["compare", str(old), str(new)]
    assert isinstance(CliRunner().invoke(cli.app, words).exception, UserError)
    assert CliRunner().invoke(cli.app, [*words, "--other-noise"]).exit_code == 0


@pytest.mark.parametrize(
    ("column", "value", "says"),
    [
        (2, "another prompt", "text of prompt m005"),
        (6, 128, "128x64 at 8 fps"),
        (7, "24", "64x64 at 24 fps"),
    ],
)
def test_samples_of_another_kind_are_refused_from_their_rows_alone(old, tmp_path, column, value, says: str) -> None:
    new = write(tmp_path / "new", flow(1), rows=lambda rows: rows[5].__setitem__(column, value))
    with pytest.raises(UserError, match="not comparable") as caught:
        compare(old, new)
    assert says in str(caught.value)


def test_models_steps_guidance_and_commit_may_differ_and_a_prompt_be_unknown(old, tmp_path) -> None:
    def other(content: dict[str, Any]) -> None:
        content["generation"]["model"] |= {"steps": 40, "guidance": 3.0, "sha256": "f"}
        content["generation"]["media"]["batch_size"] = 4
        content["generation"]["prompts"]["version"] = 7  # their sha256 tells them apart
        content["provenance"] |= {"git": None, "created": "later", "flow": FLOW_ESTIMATOR | {"device": "cuda"}}

    assert compare(
        old, write(tmp_path / "new", flow(1), "motion", other, lambda rows: rows[5].__setitem__(2, ""))
    ).passed


@pytest.mark.parametrize(
    ("spoil", "says"),
    [
        (lambda f: (f / "result.json").write_text((f / "result.json").read_text()[:900]), "not valid JSON"),
        (lambda f: edit(f, put("schema_version"), 99), "upgrade pdmd"),
        (lambda f: (f / "result.json").write_text("[]"), "no schema_version"),
        (lambda f: (f / "result.json").unlink(), "has no video"),
        (lambda f: (f / "items.csv").unlink(), "a result needs this file"),
        (lambda f: (f / "items.csv").write_text("id,seed\n"), "no column 'prompt'"),
        (lambda f: (f / "items.csv").write_bytes((f / "items.csv").read_bytes()[:-30]), "cut short"),
        (lambda f: (f / "items.csv").write_bytes(b"\xff\xfe"), "not a valid CSV"),
        (lambda f: edit(f, put("metrics", "0", "value"), 0.123), "from different runs"),
        (lambda f: edit(f, put("generation"), ["model"]), "generation = .* is not a table; run the benchmark again"),
    ],
)
def test_a_spoilt_result_is_one_clear_line(old, tmp_path, spoil, says: str) -> None:
    new = write(tmp_path / "new", flow(2))
    spoil(new)
    for pair in ((old, new), (new, old)):
        with pytest.raises(UserError, match=says) as caught:
            compare(*pair)
        assert "\n" not in str(caught.value)


def edit(folder: Path, place: Callable[[dict[str, Any], Any], None], value: Any) -> None:
    content = json.loads((folder / "result.json").read_text())
    place(content, value)
    (folder / "result.json").write_text(json.dumps(content))


def test_gates_that_do_not_fit_are_one_clear_line(old, tmp_path) -> None:
    def says(text: str) -> str:
        (tmp_path / "g.toml").write_text(text)
        with pytest.raises(UserError) as caught:
            compare(old, old, tmp_path / "g.toml")
        return str(caught.value)

    assert "did you mean 'optical_flow_dis'" in says("[gate.optical_flow_diss]\nmargin = 0.1\n")
    assert "nothing to compare" in says('extends = "none"\n[gate.lpips]\nmargin = 0.1\noptional = true\n')
    assert "for the suite 'diversity'" in says("suite = 'diversity'\n[gate.fidelity]\nmargin = 0.1\n")
    own = write(tmp_path / "own", flow(1), "mine")
    with pytest.raises(UserError, match="no default gates for the suite 'mine'"):
        compare(own, own)


def test_markdown_is_inert_and_holds_the_numbers(old, tmp_path) -> None:
    values = flow(2)
    values["optical_flow_dis"] = 0.5 * values["optical_flow_dis"]
    comparison = compare(old, write(tmp_path / "new*_|", values))
    text = ComparisonReporter(comparison).markdown()
    assert "FAILED: it keeps only 53 % of the motion" in text.splitlines()[0]
    assert "<circle>" not in text
    assert "*moving*" not in text.replace("\\*", "")
    for change in comparison.changes:
        assert f"{change.student:.4g}" in text
    assert "| -20 % | FAILED |" in text.replace("\\", "")
    assert len(text) < 65536  # what a pull request's comment holds
    widths = {line.count(" | ") for line in text.splitlines() if line.startswith("| ")}
    assert widths <= {3, 4, 5}


def test_every_column_of_the_page_has_its_heading(old) -> None:
    table = ComparisonReporter(compare(old, old)).page().partition("<table")[2].partition("</table>")[0]
    head, body = table.split("</thead>")
    assert head.count("<th") - 1 == body.partition("</tr>")[0].count("<td") + 1  # <thead>, and the row's own heading


def test_control_characters_in_names_do_not_reach_the_terminal(old, tmp_path, capsys) -> None:
    def rename(content: dict[str, Any]) -> None:
        content["model"] = "new \x1b[31m\x9b"

    ComparisonReporter(compare(old, write(tmp_path / "new", flow(1), change=rename))).show()
    assert "new ⟨U+001B⟩[31m⟨U+009B⟩ against" in " ".join(capsys.readouterr().out.split())


def test_a_small_terminal_has_room_for_the_change(old, tmp_path) -> None:
    console = Console(width=60, file=StringIO(), force_terminal=True, color_system=None)
    ComparisonReporter(compare(old, write(tmp_path / "new", flow(2)))).show(console)
    lines = console.file.getvalue().splitlines()
    assert max(map(len, lines)) <= 60
    assert next(line for line in lines if line.startswith("metric")).split() == [
        "metric",
        "change",
        "allowed",
        "verdict",
    ]
    assert not any(line.strip() == ")" for line in lines)


def test_junit_is_well_formed_whatever_the_names_hold(old, tmp_path) -> None:
    def why(content: dict[str, Any]) -> None:
        content["problems"] = {"m003-3": {"optical_flow_dis": 'torn at <0> & "1"\x0b\x00'}}

    new = write(tmp_path / "new", flow(1), change=why, rows=lambda rows: rows[3].__setitem__(9, ""))
    root = ET.fromstring(ComparisonReporter(compare(old, new)).junit().encode())
    suite = root.find("testsuite")
    assert suite is not None
    cases = {case.get("name"): case for case in suite.iter("testcase")}
    assert len(without_added(cases)) == 13
    assert [int(suite.get(key)) for key in ("tests", "failures", "skipped")] == [len(cases), 1, len(cases) - 4]
    failure = cases["missing"].find("failure")
    assert failure is not None
    assert 'torn at <0> & "1"⟨U+000B⟩⟨U+0000⟩' in failure.get("message", "")
    assert cases["optical_flow"].find("skipped") is not None
    assert cases["fidelity"].find("failure") is None


def run(*arguments: object) -> tuple[int, str]:
    """`pdmd` as the entry point runs it: exit code and what it printed."""
    done = CliRunner().invoke(cli.app, list(map(str, arguments)), env={"COLUMNS": "80"})
    if isinstance(done.exception, UserError):
        return 2, str(done.exception)
    return done.exit_code, done.output


def test_exit_codes_and_files(old, tmp_path) -> None:
    values = flow(2)
    worse = write(tmp_path / "worse", values | {"fidelity": np.maximum(values["fidelity"] - 0.25, 0)})
    out = [tmp_path / "out" / name for name in ("c.md", "c.xml", "c.json")]
    options = [*zip(("--markdown", "--junit", "--json"), out, strict=True)]
    code, text = run("compare", old, worse / "result.json", *(part for pair in options for part in pair))
    assert code == 1
    assert "FAILED: it keeps only 71 % of the prompt accuracy" in text
    assert "-0.26 (-0.3 to -0.21) -0.07 FAILED" in " ".join(text.split())
    assert out[0].read_text().startswith("## motion")
    root = ET.fromstring(out[1].read_bytes())
    assert (root.tag, set(root.attrib)) == ("testsuites", {"name", "tests", "failures", "errors"})  # junit-10.xsd
    written = json.loads(out[2].read_text())
    assert written["passed"] is False
    assert written["failures"] == ["fidelity: 0.26 worse (0.21 to 0.3), more than the 0.07 allowed: FAILED"]
    assert run("compare", old, write(tmp_path / "same", flow(2)))[0] == 0
    assert run("compare", old, tmp_path / "nowhere")[0] == 2


def test_undecided_is_one_word_for_people_and_programs(tmp_path) -> None:
    old, new = (write(tmp_path / name, {key: x[:9] for key, x in flow(i).items()}) for i, name in enumerate("ab"))
    said = [tmp_path / name for name in ("c.md", "c.xml", "c.json")]
    options = "--markdown", said[0], "--junit", said[1], "--json", said[2]
    code, text = run("compare", old, new, *options)
    assert code == 1
    assert text.startswith("motion: b against a: undecided: its motion is uncertain (91 % kept); 9 prompts")
    assert re.search("What to do: .* at least 20 prompts", " ".join(text.split()))
    assert run("compare", old, new, "--allow-undecided")[0] == 0
    assert "undecided" in said[0].read_text().splitlines()[0]
    assert "undecided" in ET.fromstring(said[1].read_bytes()).find(".//skipped[@message]/..").find("skipped").get(
        "message"
    )
    written = json.loads(said[2].read_text())
    assert (written["verdict"], written["passed"], written["failures"]) == ("undecided", False, [])
    assert accept(old, new, "why", allow_undecided=True).entry["comparison"] == "gates undecided"


def test_two_prompts_get_no_interval_that_decides(tmp_path) -> None:
    metrics = {"fidelity": [1.0, 1.0]}
    sides = [write(tmp_path / str(i), metrics | {"optical_flow_dis": x}) for i, x in enumerate(([5, 0.02], [0.02, 2]))]
    (tmp_path / "g.toml").write_text("level = 0.999\n[gate.optical_flow_dis]\nmargin = 0.2\n")
    code, text = run("compare", *sides, "--gates", tmp_path / "g.toml", "--json", tmp_path / "c.json")
    assert code == 1
    assert "An interval needs 4 prompts or more." in text
    for change in json.loads((tmp_path / "c.json").read_text())["changes"]:
        assert change["judged"]["interval"] is None
        assert change["interval"]["low"] <= change["change"] <= change["interval"]["high"]
        assert 0 < change["test"]["p"] <= 1


@pytest.mark.parametrize("moving", [0, 1, 3])
def test_the_flow_has_an_interval_however_few_clips_move(tmp_path, moving: int) -> None:
    flows = [[speed] * moving + [0.0] * (6 - moving) for speed in (4.0, 3.0)]
    sides = [write(tmp_path / str(i), {"optical_flow_dis": x}) for i, x in enumerate(flows)]
    (change,) = compare(*sides).changes
    assert change.interval.low <= change.change + 1e-9 <= change.interval.high + 2e-9
    assert change.test is not None


def test_a_joint_report_takes_the_teacher_for_its_base(tmp_path) -> None:
    kinds = {"student": "student", "teacher": "teacher"}
    results = [
        write(tmp_path / name, flow(1), change=lambda row, kind=kind: put("generation", "model", "kind")(row, kind))
        for name, kind in kinds.items()
    ]
    report = report_on(results, tmp_path / "both")[0][0].read_text()
    assert "student against teacher: passed, but both folders hold the same files" in report


def test_accept_replaces_the_baseline_and_writes_whose_and_why(old, tmp_path) -> None:
    before = (old / "result.json").read_bytes()
    values = flow(2)
    new = write(tmp_path / "new", values | {"fidelity": np.maximum(values["fidelity"] - 0.25, 0)})
    code, text = run("compare", old, new, "--accept", "--reason", "the renderer changed", "--report-only")
    assert code == 0
    assert "FAILED: it keeps only 71 % of the prompt accuracy" in text
    accepted = schema.load(old / "result.json")
    (entry,) = accepted.provenance["accepted"]
    assert entry["reason"] == "the renderer changed"
    assert entry["replaced"]["model"] == "old"
    assert entry["comparison"] == "gates failed: fidelity"
    assert accepted.metrics == schema.load(new / "result.json").metrics
    assert (old / "items.csv").read_bytes() == (new / "items.csv").read_bytes()
    assert verdicts(compare(old, new)) == dict.fromkeys(values, "same within margin")
    assert before != (old / "result.json").read_bytes()


def test_accept_keeps_the_history_and_needs_no_comparable_baseline(old, tmp_path) -> None:
    first = accept(tmp_path / "base", old, "the first")
    assert first.entry["replaced"] is None
    assert first.comparison is None
    second = write(tmp_path / "v2", flow(2), change=lambda content: put("generation", "suite", "version")(content, 2))
    done = accept(tmp_path / "base", second, "new prompts", report_only=True)
    assert "suite version differs" in done.entry["comparison"]
    history = schema.load(tmp_path / "base" / "result.json").provenance["accepted"]
    assert [entry["reason"] for entry in history] == ["the first", "new prompts"]
    assert compare(tmp_path / "base", second).passed
    with pytest.raises(UserError, match="reason"):
        accept(tmp_path / "base", second, "  ")
    with pytest.raises(UserError, match="is of the suite 'motion'"):
        accept(tmp_path / "base", write(tmp_path / "other", flow(1), "diversity"), "why")
    with pytest.raises(UserError, match="both the baseline"):
        accept(tmp_path / "base", tmp_path / "base", "why")
    (tmp_path / "g.toml").write_text("[gate.lpips]\n")
    with pytest.raises(UserError, match="margin is missing"):
        accept(tmp_path / "base", second, "why", tmp_path / "g.toml")
    assert [e["reason"] for e in schema.load(tmp_path / "base" / "result.json").provenance["accepted"]] == [
        "the first",
        "new prompts",
    ]


@pytest.mark.integration
def test_a_slow_slide_is_judged_against_the_first_baseline(old, tmp_path) -> None:
    """Each step loses 10 % of the motion, which a gate of 20 % lets pass. The third fails until it is accepted."""
    values, base = flow(1), tmp_path / "base"

    def slower(step: int) -> Path:
        moved = values | {"optical_flow_dis": values["optical_flow_dis"] * 0.9**step}
        return write(tmp_path / f"v{step}", moved)

    accept(base, old, "the first")
    for step in (1, 2):
        assert accept(base, slower(step), "a new teacher").entry["comparison"] == "gates passed"
    third = slower(3)
    assert compare(tmp_path / "v2", third).passed
    comparison = compare(base, third)
    assert (comparison.passed, comparison.failed) == (False, ["optical_flow_dis"])
    assert report_on([base, third], tmp_path / "table")[1].students[0].status == FAILED  # as pdmd bench judges
    lost = "since the first baseline (2026-11-21): 27 % less motion (all prompts alike), more than the 20 % allowed"
    assert f"optical flow (DIS): {lost}: FAILED" in comparison.summary
    assert json.loads(ComparisonReporter(comparison).json())["failures"] == [
        f"optical_flow_dis: {lost}: FAILED"
    ]  # as in 0.3.0
    suites = ET.fromstring(ComparisonReporter(comparison).junit())
    assert [suite.get("failures") for suite in (suites, *suites)] == ["1", "0", "1"]
    assert suites[1].find(".//failure").get("message") == lost.partition(": ")[2]
    names = [(case.get("classname"), case.get("name")) for case in suites.iter("testcase")]
    assert len({*names}) == len(names)  # GitLab shows only one of two equal names
    assert json.loads(ComparisonReporter(comparison).json())["first"]["old"]["model"] == "old"
    assert accept(base, third, "slower scenes are wanted", report_only=True).anew == "this one, since a gate failed"
    assert compare(base, third).first is None
    assert compare(base, slower(4)).passed


def test_a_loss_since_the_first_baseline_can_be_undecided(old, tmp_path) -> None:
    def moved(factor: float) -> dict[str, np.ndarray]:
        values = flow(1)
        spread = np.exp(0.9 * np.tile([-1, 1], N // 2))
        return values | {"optical_flow_dis": values["optical_flow_dis"] * factor * spread}

    accept(tmp_path / "base", old, "the first")
    accept(tmp_path / "base", write(tmp_path / "v1", moved(0.75)), "the second", allow_undecided=True)
    comparison = compare(tmp_path / "base", write(tmp_path / "v2", moved(0.7)))
    assert "undecided: it probably lost 28 % of the typical motion" in comparison.summary[0]
    assert "since the first baseline" in comparison.summary[0]
    assert comparison.first.summary[0].startswith("motion: v2 against old: undecided: it probably lost 28 %")
    cases = ET.fromstring(ComparisonReporter(comparison).junit()).iter("testcase")
    own, first = (case for case in cases if case.get("name") == "optical_flow_dis")
    assert "allowed: passed; with this many samples" in own.findtext("system-out", "")
    skipped = first.find("skipped")
    assert skipped is not None
    assert skipped.get("message", "").endswith("allowed: undecided")


def test_more_seeds_are_advised_for_both_models(tmp_path) -> None:
    """Further seeds of the student alone would have no partners."""
    values = flow(1, 100)
    moved = values | {"optical_flow_dis": values["optical_flow_dis"] * 0.7 * np.exp(0.6 * np.tile([-1, 1], 50))}
    results = with_base_first([write(tmp_path / "teacher", values), write(tmp_path / "student", moved)])
    assert "both models with --seeds 8" in report_of(results, judge_all(results)).next_step


def test_two_undecided_students_share_their_advice(tmp_path) -> None:
    """One benchmark has one --seeds, so two pieces of advice would compete."""
    values = flow(1)
    moved = values["optical_flow_dis"] * 0.7 * np.exp(0.9 * np.tile([-1, 1], N // 2))
    paths = [write(tmp_path / "teacher", values)]
    paths += [write(tmp_path / name, values | {"optical_flow_dis": moved}) for name in "ab"]
    results = with_base_first(paths)
    advice = report_of(results, judge_all(results)).next_step
    assert advice == "a and b: repeat the benchmark of both models with --seeds 14"


def test_a_first_baseline_that_cannot_be_compared_rules_out_a_pass(old, tmp_path) -> None:
    accept(tmp_path / "base", old, "the first")
    accept(tmp_path / "base", write(tmp_path / "v1", flow(1)), "the second")
    (tmp_path / "base" / "first" / "result.json").write_text("{")
    comparison = compare(tmp_path / "base", old)
    assert (comparison.verdict, [check.name for check in comparison.lost_parts]) == ("undecided", ["first baseline"])
    new = write(tmp_path / "v2", flow(1))
    code, text = run("compare", tmp_path / "base", new, "--accept", "--reason", "again", "--report-only")
    assert (code, "from now on, small losses add up from the one before" in text) == (0, True)


def test_gates_that_do_not_fit_are_named_and_the_baseline_stays(old, tmp_path) -> None:
    accept(tmp_path / "base", old, "the first")
    (tmp_path / "g.toml").write_text("[gate.optical_flow_di]\nmargin = 0.2\n")
    before = (tmp_path / "base/result.json").read_bytes()
    with pytest.raises(UserError, match="neither result has 'optical_flow_di'"):
        accept(tmp_path / "base", write(tmp_path / "new", flow(2)), "the second", tmp_path / "g.toml")
    assert (tmp_path / "base/result.json").read_bytes() == before


def test_notes_that_end_with_a_pasted_comment_outlive_a_refused_comparison(old, tmp_path) -> None:
    notes = tmp_path / "notes.md"
    notes.write_text(f"## My notes\n\n{ComparisonReporter(compare(old, old)).markdown()}", encoding="utf-8")
    assert run("compare", old, tmp_path / "nowhere", "--markdown", notes)[0] == 2
    assert notes.read_text("utf-8").startswith("## My notes")
