"""table.csv and table.tex go into papers, so a wrong bold value or a lost file of the user's would be costly."""

import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from pdmd.benchmark.commands.report import report_on
from pdmd.benchmark.render import paper_table
from pdmd.benchmark.render.formats.charts import figure
from pdmd.benchmark.render.formats.latex_text import escape
from pdmd.benchmark.results.reports import delete_reports
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.results.schema import load
from pdmd.io.markers import marked_csv, ownership_of
from tests.support.result_folders import N, flow, write

TABLES = "table.csv", "table.tex"
ODD_NAMES = "a_b & 50%", "=1+1", '[x] ~^\\{#$}<|>"`--', "*Fréchet ß λ 圆"


def model(folder: Path, motion: float = 1.0, accuracy: float = 1.0, **identity: object) -> Path:
    """Write a result with these multiples of the base's optical flow and prompt accuracy."""
    values = flow(0)
    values["optical_flow_dis"] *= motion
    values["fidelity"] *= accuracy
    return write(folder, values, change=lambda content: content["generation"]["model"].update(identity))


def latex_rows(text: str) -> dict[str, list[str]]:
    rows = [line.removesuffix(r" \\").split(" & ") for line in text.splitlines() if line.endswith(r"\\")]
    return {name: cells for name, *cells in reversed(rows)}  # the name "" gets the head's second line


@pytest.fixture(scope="module")
def results(tmp_path_factory) -> list[Path]:
    folder = tmp_path_factory.mktemp("results")
    return [
        model(folder / "teacher"),
        model(folder / "good", motion=0.9),
        model(folder / "slow", motion=0.5),
        model(folder / "noisy", motion=2, accuracy=0.3),
        model(folder / "few-steps", motion=0.95, untrained=True),
    ]


def test_only_the_best_sound_student_is_bold(results, tmp_path) -> None:
    """The base, the undistilled teacher and a student that fails on quality all have more optical flow."""
    report_on(results, tmp_path, base="teacher")
    rows = latex_rows((tmp_path / "table.tex").read_text())
    ranked = [f"{title} $\\uparrow$" for title in ("Optical flow", "Dynamic degree", "Prompt accuracy")]
    assert rows["Method"] == [*ranked, "Motion kept"]
    assert rows[""][:2] == ["(DIS)", "(DIS)"]
    assert [name for name, cells in rows.items() if "textbf" in cells[0]] == ["good"]
    assert [name for name, cells in rows.items() if "textbf" in cells[1]] == ["good"]  # `slow` ties, but has failed
    assert [name for name, cells in rows.items() if "dagger" in cells[0]] == ["noisy (failed)"]

    table = pd.read_csv(tmp_path / "table.csv", index_col="model")
    assert list(table["role"]) == ["base", "student", "student", "student", "undistilled teacher"]
    assert table.loc["slow", "verdict"] == "failed"
    stored = [load(folder / "result.json").metric("optical_flow_dis").value for folder in results]
    assert list(table["optical flow (DIS)"]) == pytest.approx(stored, rel=1e-12)


def test_an_undecided_student_is_marked_and_not_bold(tmp_path) -> None:
    """It has the highest mean flow, but so uneven a one that the samples cannot tell."""
    uneven = flow(0)
    uneven["optical_flow_dis"] *= 0.85 * np.exp(0.9 * np.resize([-1, 1], N))
    folders = [model(tmp_path / "base"), model(tmp_path / "good", motion=0.95), write(tmp_path / "unsure", uneven)]
    report_on(folders, tmp_path, base="base")
    table = pd.read_csv(tmp_path / "table.csv", index_col="model")
    assert table["optical flow (DIS)"].idxmax() == "unsure"
    rows = latex_rows((tmp_path / "table.tex").read_text())
    assert {"base", "good", "unsure (undecided)"} <= rows.keys()
    assert "textbf" not in "".join(rows["unsure (undecided)"])


def test_the_tables_have_the_figure_that_decides(results, tmp_path) -> None:
    report_on(results, tmp_path, base="teacher")
    table = pd.read_csv(tmp_path / "table.csv", index_col="model")
    assert list(table.loc[["good", "slow"], "motion kept"]) == pytest.approx([0.9, 0.5], abs=0.01)
    assert latex_rows((tmp_path / "table.tex").read_text())["slow (failed)"][-1].startswith("50")


def test_a_blurred_student_shows_its_sharpness_and_gets_no_bold(tmp_path) -> None:
    """It had the most flow, and the table gave no hint that it had failed."""
    folders = []
    for name, motion, sharpness in ("teacher", 1, 600), ("sound", 0.98, 600), ("blurred", 1.2, 120):
        values = flow(0) | {"sharpness": sharpness * np.linspace(0.5, 1.5, N)}
        values["optical_flow_dis"] *= motion
        folders.append(write(tmp_path / name, values))
    report_on(folders, tmp_path, base="teacher")
    rows = latex_rows((tmp_path / "table.tex").read_text())
    assert (rows["Method"][-1], rows["blurred (failed)"][-1]) == ("Sharpness kept", r"20\,\%")
    assert "textbf" not in "".join(rows["blurred (failed)"])
    assert pd.read_csv(tmp_path / "table.csv")["sharpness kept"][1:].tolist() == pytest.approx([1, 0.2])


def test_nobody_is_bold_if_all_have_failed(tmp_path) -> None:
    folders = [model(tmp_path / name, motion) for name, motion in (("teacher", 1), ("slow", 0.5), ("slower", 0.3))]
    report_on(folders, tmp_path, base="teacher")
    assert "textbf" not in (tmp_path / "table.tex").read_text()


def test_both_tables_have_the_stored_intervals(results, tmp_path) -> None:
    report_on(results[:2], tmp_path)
    interval = load(results[1] / "result.json").metric("optical_flow_dis").interval
    table = pd.read_csv(tmp_path / "table.csv", index_col="model")
    ends = table.loc["good", ["optical flow (DIS) low", "optical flow (DIS) high"]]
    assert list(ends) == pytest.approx([interval.low, interval.high])
    assert f"({figure(interval.low)} to {figure(interval.high)})" in (tmp_path / "table.tex").read_text()


def test_a_single_student_is_not_the_best(results, tmp_path) -> None:
    report_on(results[:2], tmp_path)
    assert "textbf" not in (tmp_path / "table.tex").read_text()


def test_only_measured_prompts_are_counted(tmp_path) -> None:
    """A folder of another tool's samples may cover only a part of the suite."""

    def of_220_prompts(content: dict) -> None:
        content["expected"] = content["generation"]["prompts"]["n"] = 220

    folder = write(tmp_path / "part", flow(0, n=3), change=of_220_prompts)
    tables = paper_table.paper_tables({"part": read_saved(folder)})
    assert "\npart,,3," in tables["table.csv"]
    assert "on 3 prompts" in tables["table.tex"]


def test_a_lower_similarity_wins(tmp_path) -> None:
    levels = {"teacher": 0.5, "varied": 0.6, "alike": 0.9}
    noise = np.linspace(0, 0.01, 20)
    folders = [write(tmp_path / name, {"dinov3_similarity": level + noise}) for name, level in levels.items()]
    report_on(folders, tmp_path, base="teacher")
    rows = latex_rows((tmp_path / "table.tex").read_text())
    assert rows["Method"] == [r"DINOv3 similarity $\downarrow$"]
    assert (rows["varied"], rows["alike"]) == ([r"\textbf{0.605}"], ["0.905"])


def test_other_networks_get_other_columns(tmp_path) -> None:
    saved = {}
    for trunk in "AlexNet", "VGG-16":
        result = read_saved(write(tmp_path / trunk, {"lpips": [0.4, 0.5], "optical_flow": [1.0, 2.0]}))
        metrics = [replace(metric, estimator=f"LPIPS 0.1, {trunk} (ImageNet)") for metric in result.result.metrics]
        saved[trunk] = replace(result, result=replace(result.result, metrics=tuple(metrics)))
    header = paper_table.paper_tables(saved)["table.csv"].splitlines()[0]
    assert ",optical flow (RAFT-large),LPIPS (AlexNet),LPIPS (VGG-16)," in header


def test_names_stay_text(results) -> None:
    tables = paper_table.paper_tables(dict.fromkeys(ODD_NAMES, read_saved(results[0])))
    assert ",'=1+1," in tables["table.csv"]
    assert "\n" + r"a\_b \& 50\% & " in tables["table.tex"]
    assert tables["table.tex"].isascii()
    assert escape("é圆\n") == r"\'{e}{[}U+5706]{[}U+000A]"


@pytest.mark.integration
@pytest.mark.skipif(not shutil.which("pdflatex"), reason="needs pdflatex")
def test_the_table_compiles_by_itself_and_in_a_paper(results, tmp_path) -> None:
    tables = paper_table.paper_tables(dict.fromkeys(ODD_NAMES, read_saved(results[0])))
    (tmp_path / "table.tex").write_text(tables["table.tex"])
    paper = r"\documentclass{article}\usepackage{booktabs}\begin{document}\input{table}\typeout{GOES ON}\end{document}"
    (tmp_path / "paper.tex").write_text(paper)
    for name in "table", "paper":
        command = ["pdflatex", "-halt-on-error", "-interaction=nonstopmode", name]
        assert subprocess.run(command, cwd=tmp_path, capture_output=True).returncode == 0
        assert (tmp_path / f"{name}.pdf").is_file()
    assert "GOES ON" in (tmp_path / "paper.log").read_text()


@pytest.mark.parametrize("name", TABLES)
def test_only_the_users_work_is_kept(results, tmp_path, name) -> None:
    table = tmp_path / name
    report_on(results[:2], tmp_path)
    report_on(results[:3], tmp_path)  # replaces pdmd's own table
    edited = table.read_text().replace("slow", "ours")
    table.write_text(edited)
    report_on(results[:2], tmp_path)
    assert [path.read_text() for path in sorted(tmp_path.glob("*.earlier*"))] == [edited]
    delete_reports(tmp_path)
    assert not table.exists()


@pytest.mark.parametrize("name", TABLES)
def test_a_table_without_the_marker_moves_aside(results, tmp_path, name: str) -> None:
    table = tmp_path / name
    for content in "monday", "tuesday":
        table.write_text(content)
        delete_reports(tmp_path)
        assert table.read_text() == content
        report_on(results[:3], tmp_path)
        assert "slow" in table.read_text()
    assert [path.read_text() for path in sorted(tmp_path.glob("*.earlier*"))] == ["monday", "tuesday"]


def test_a_table_under_the_name_of_0_17_goes_with_its_report(tmp_path) -> None:
    """A job would go on publishing its numbers."""
    (tmp_path / "pdmd-table.csv").write_text(marked_csv([["model"], ["old"]]), encoding="utf-8")
    delete_reports(tmp_path)
    assert not list(tmp_path.iterdir())


def test_every_edited_version_of_the_latex_table_is_kept(results, tmp_path) -> None:
    """Of an edited report, pdmd keeps only the last copy. But people edit this file on purpose."""
    table = tmp_path / "table.tex"
    report_on(results[:2], tmp_path)
    edits = []
    for word in "First", "Second":
        edits.append(table.read_text().replace("Results of", f"{word} results of"))
        table.write_text(edits[-1])
        report_on(results[:2], tmp_path)
    assert sorted(path.read_text() for path in tmp_path.glob("table.tex.earlier*")) == sorted(edits)


def test_a_table_with_a_byte_order_mark_is_recognised(tmp_path) -> None:
    (tmp_path / "table.csv").write_text(marked_csv([["model"], ["圆"]]), encoding="utf-8")
    assert ownership_of(tmp_path / "table.csv").is_disposable


def test_a_folder_may_be_called_table_tex(results, tmp_path, cli, capsys) -> None:
    """`--out table.tex` has always made a folder, and such a folder must not stop a later report beside it."""
    assert cli("report", *results[:2], "--out", tmp_path / "table.tex") == 0
    assert str(tmp_path / "table.tex" / "table.tex") in capsys.readouterr().out
    assert cli("report", *results[:2], "--out", tmp_path) == 0
    assert "cannot write" in capsys.readouterr().err
    assert (tmp_path / "table.tex" / "report.md").is_file()
