"""The options of `pdmd report`, judged by its table. `slow` has a quarter of the motion of `base`."""

from pathlib import Path

import pandas as pd
import pytest

pytestmark = pytest.mark.usefixtures("results")


def table_in(folder: str) -> pd.DataFrame:
    return pd.read_csv(Path(folder, "table.csv"), index_col="model")


def test_results(cli) -> None:
    assert cli("report", "results/slow/result.json") == 0
    assert list(table_in("report").index) == ["slow"]
    assert cli("report", "results/base", "results/slow") == 0
    assert table_in("report")["verdict"].dropna().to_dict() == {"slow": "failed"}


def test_out(cli) -> None:
    assert cli("report", "results/base", "results/slow", "--out=mine/here") == 0
    assert {file.name for file in Path("mine/here").iterdir()} == {"report.html", "report.md", "table.csv", "table.tex"}
    assert not Path("report").exists()


@pytest.mark.parametrize("base", ["slow", "results/slow"])
def test_base(base: str, cli) -> None:
    assert cli("report", "results/base", "results/slow", f"--base={base}") == 0
    assert table_in("report")["role"].to_dict() == {"slow": "base", "base": "student"}
