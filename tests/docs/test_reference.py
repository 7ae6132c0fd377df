"""What people look up stays complete and true: the JSON's keys, the environment variables, and the method's files."""

import json
import re
from pathlib import Path

import pytest

import pdmd
from tests.support.two_folders import write_clips

ROOT = Path(__file__).resolve().parents[2]


def names_in_table(page: str, heading: str) -> set[str]:
    """The names in the first column of the table under a heading."""
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")
    section = text.split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    first_cells = re.findall(r"^\|([^|]*)\|", section, re.MULTILINE)
    return set(re.findall(r"`(\w+)`", " ".join(first_cells)))


@pytest.mark.parametrize(
    ("options", "heading"), [([], "An ordinary comparison"), (["--same-seed"], "Two files, or `--same-seed`")]
)
def test_the_manual_has_exactly_the_keys_of_a_comparisons_json(options, heading, cli, tmp_path):
    write_clips(tmp_path)
    assert cli("compare", "base", "student", "--json", "comparison.json", *options) == 0
    written = json.loads((tmp_path / "comparison.json").read_text(encoding="utf-8"))
    assert set(written) == names_in_table("json.md", "Every comparison of pairs") | names_in_table("json.md", heading)


def test_the_manual_has_exactly_pdmds_own_environment_variables():
    in_source = set()
    for path in [*ROOT.glob("pdmd/**/*.py"), *ROOT.glob("benchmark/**/*.py")]:
        in_source.update(re.findall(r"\bPDMD_[A-Z_]+", path.read_text(encoding="utf-8")))
    documented = names_in_table("install.md", "Environment variables")
    assert {name for name in documented if name.startswith("PDMD_")} == in_source


def test_contributing_links_the_methods_files_in_the_packages_reading_order():
    page = (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8")
    links = re.search(r"in six files(.*?)\n\n", page, re.DOTALL)[1]
    reading_order = re.search(r"in reading order: +(.*)", pdmd.__doc__)[1]
    assert [Path(link).stem for link in re.findall(r"\]\((.*?)\)", links)] == reading_order.split(", ")


def test_contributing_links_the_benchmarks_files_in_the_packages_reading_order():
    page = (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8")
    links = re.search(r"in seven files(.*?)\n\n", page, re.DOTALL)[1]
    reading_order = re.findall(r"^(\w+)\.py ", pdmd.benchmark.__doc__, re.MULTILINE)[:7]
    assert [Path(link).stem for link in re.findall(r"\]\((.*?)\)", links)] == reading_order
