"""A headline reads in five seconds: the verdict, and the one figure that decides it."""

import io
import json
import tarfile
from pathlib import Path

import numpy as np
import pytest
from rich.cells import cell_len
from rich.console import Console

import pdmd
from pdmd.benchmark.artefacts.faults import FAULTS, TITLES
from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.judging.counts import artefact_counts
from pdmd.benchmark.judging.counts.paired_counts import PairedCounts
from pdmd.benchmark.render.comparison_reporter import ComparisonReporter
from pdmd.benchmark.render.formats import markup
from pdmd.benchmark.render.formats.reporter import Medium
from pdmd.benchmark.render.record.models import shares_kept
from pdmd.benchmark.render.record.rows import Row
from pdmd.benchmark.render.wording.headline import headline_of
from pdmd.benchmark.render.wording.next_step import next_step
from pdmd.benchmark.render.wording.remarks import remarks_of
from pdmd.benchmark.stats import Interval
from tests.scripts.real_results import ARCHIVE
from tests.support import wording
from tests.support.result_folders import write
from tests.support.wording import says

FLOW = "optical_flow_dis"


def compared(folder: Path, prompts: int, factor: float, spread: float, **others: tuple[float, float]) -> Comparison:
    """A student with `factor` times the flow, whose logarithm varies by `spread`. `others` are the two values of
    further metrics."""
    flows, signs = np.linspace(2, 3, prompts), np.resize([-1.0, 1.0], prompts)
    base = {FLOW: flows} | {name: np.full(prompts, values[0]) for name, values in others.items()}
    student = {FLOW: factor * flows * np.exp(spread * signs)}
    student |= {name: values[1] + 0.01 * signs for name, values in others.items()}
    return pdmd.compare(write(folder / "base", base), write(folder / "student", student))


def screen(comparison: Comparison) -> list[str]:
    """The lines in a terminal of 80 columns."""
    console = Console(file=io.StringIO(), width=80, force_terminal=True, color_system=None)
    ComparisonReporter(comparison).show(console)
    return console.file.getvalue().splitlines()


@pytest.fixture(scope="module")
def real(tmp_path_factory) -> dict[str, Comparison]:
    folder = tmp_path_factory.mktemp("real")
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(folder)
    return {
        f"{pair.parent.name}/{pair.name}": pdmd.compare(pair / "base", pair / pair.name) for pair in folder.glob("*/*")
    }


def test_the_suite_s_own_question_leads_a_failure(tmp_path) -> None:
    comparison = compared(tmp_path, 40, 0.5, 0.1, fidelity=(0.95, 0.5))
    assert str(headline_of(comparison)).startswith(
        "FAILED: " + wording.KEEPS_ONLY.format(percent=50, topic="motion") + " ("
    )
    assert wording.ALSO_FAILS.format(topics="prompt accuracy") in remarks_of(comparison)


def test_undecided_tells_a_good_model_from_a_probable_loss(tmp_path) -> None:
    good, bad = compared(tmp_path / "good", 4, 0.95, 0.3), compared(tmp_path / "bad", 8, 0.65, 0.3)
    assert good.verdict == bad.verdict == "undecided"
    about_good, about_bad = str(headline_of(good)), str(headline_of(bad))
    assert says(about_good, wording.UNCERTAIN, topic="typical motion")
    assert says(about_good, wording.TOO_FEW_PROMPTS, count=4)
    assert 30 <= int(says(about_bad, wording.PROBABLY_LOST)["percent"]) < 40
    assert says(about_bad, wording.TOO_FEW_PROMPTS, count=8)
    assert not next_step(bad).seeds  # seeds do not reduce the scatter between a few prompts
    assert next_step(compared(tmp_path / "large", 100, 0.8, 0.3)).seeds == 8


@pytest.mark.parametrize(
    ("change", "low", "high", "cell"),
    [
        (0.049, -0.12, 46, "+4.9 % (at worst -12)"),
        (0.62, -0.71, 1.7, "+62 % (-71 to +170)"),
        (-0.52, -0.55, -0.25, "-52 % (-55 to -25)"),  # this upper end fails the gate
    ],
)
def test_only_an_upper_end_that_tells_nothing_is_left_out(change: float, low: float, high: float, cell: str) -> None:
    row = Row("flow", FLOW, (1, 1 + change), "ratio", change, Interval(low, high, 0.95, ""), allowed=-0.2)
    assert row.cells[3] == cell


def test_a_share_of_an_accuracy_does_not_reach_beyond_a_perfect_score(tmp_path) -> None:
    base = write(tmp_path / "base", {FLOW: np.ones(4), "fidelity": np.array([1, 1, 0.8, 1])})
    student = write(tmp_path / "student", {FLOW: np.ones(4), "fidelity": np.array([1, 1, 1, 0.6])})
    kept = shares_kept(pdmd.compare(base, student))["prompt accuracy"]
    assert kept.interval() == wording.AT_LEAST.format(percent=round(100 * kept.low))


@pytest.mark.integration
def test_real_models_have_short_headlines_on_which_all_formats_agree(real) -> None:
    assert {comparison.verdict for comparison in real.values()} == {"passed", "undecided", "failed"}
    for name, comparison in real.items():
        reporter, headline = ComparisonReporter(comparison), headline_of(comparison)
        line = reporter.findings(Medium.SCREEN).headline
        assert len(line.split()) <= 42, name
        assert comparison.summary[0].startswith(line)
        assert reporter.markdown().splitlines()[0].replace("\\", "") == f"## {line}"
        assert line.endswith(str(headline))


@pytest.mark.integration
def test_each_row_of_a_table_has_one_line_at_80_columns(real) -> None:
    for name, comparison in real.items():
        lines, findings = screen(comparison), ComparisonReporter(comparison).findings(Medium.SCREEN)
        first = next(number for number, line in enumerate(lines) if line.startswith("─")) + 1
        rows = lines[first : lines.index("", first)]
        assert len(rows) == len(findings.rows), name
        assert all(cell_len(row) <= 80 and "…" not in row for row in rows), name


@pytest.mark.integration
def test_a_joint_count_is_one_line_and_the_json_keeps_its_parts(real, monkeypatch) -> None:
    """Neither artefact is frequent enough to fail alone."""
    results = real["mogan-wan/mogan"].results
    numbers = [side.prompt_numbers for side in results.samples]

    def in_prompts(first: int, last: int) -> PairedCounts:
        affected = np.isin(numbers[1], np.arange(first, last))
        return PairedCounts(np.zeros(len(numbers[0]), bool), affected, *numbers, False)

    monkeypatch.setattr(artefact_counts, "_detect", lambda *_: {"jerky": in_prompts(0, 4), "cut": in_prompts(4, 8)})
    comparison = pdmd.compare(results.base.path, results.student.path)
    assert sorted(comparison.failed) == ["cut", "jerky"]
    together = sum(count.student for count in comparison.faults)
    assert sum(line.startswith("several artefacts: ") for line in remarks_of(comparison)) == 1
    assert str(headline_of(comparison)).startswith(f"FAILED: {together} of ")
    counts = json.loads(ComparisonReporter(comparison).json())["odd"]
    assert [(count["status"], "joint" in count) for count in counts] == [("failed", False)] * 2


def test_a_non_inferior_gate_tells_a_loss_from_a_lack_of_proof(tmp_path) -> None:
    gates = tmp_path / "gates.toml"
    gates.write_text(f'[gate.{FLOW}]\nmargin = 0.2\nrequire = "non-inferior"')
    headlines = []
    for name, factor in ("good", 1.0), ("bad", 0.65):
        results = compared(tmp_path / name, 6, factor, 0.5).results
        headlines.append(str(headline_of(pdmd.compare(results.base.path, results.student.path, gates))))
    for headline, has_lost in zip(headlines, [False, True], strict=True):
        assert headline.startswith("FAILED")
        assert says(headline, wording.NOT_PROVEN_NON_INFERIOR)
        assert any(says(headline, loss) for loss in wording.SHARES_LOST) == has_lost


def test_the_comment_keeps_the_gate_s_name_where_jobs_find_it(tmp_path) -> None:
    assert FLOW in ComparisonReporter(compared(tmp_path, 8, 0.3, 0.1)).markdown()


def test_every_count_has_a_plain_title() -> None:
    assert set(TITLES) == {name for name, fault in FAULTS.items() if fault.description}


def test_a_command_on_a_page_is_code_and_stays_text() -> None:
    html = markup.with_code_blocks("sample more: pdmd bench --model '<b>'; or wait")
    assert '<code class="command">pdmd bench --model &#39;&lt;b&gt;&#39;</code>' in html
    assert html.endswith("<bdi>or wait</bdi>")
