"""What people look up stays complete and true: the reference pages' names and tables, and the method's files."""

import dataclasses
import json
import re
from pathlib import Path

from pdmd.benchmark.artefacts.faults import TITLES
from pdmd.benchmark.judging import gate_files, gate_schema
from pdmd.benchmark.judging.gate_files import extended
from pdmd.benchmark.metrics.table import BUILT_IN
from pdmd.benchmark.results.schema import Result
from pdmd.benchmark.suites import SUITES
from pdmd.io.prompt_files import image_columns, prompt_table
from pdmd.plan import METHODS
from pdmd.teachers.sources.built_in import BUILT_IN as BUILT_IN_TEACHERS
from pdmd.teachers.sources.model_files import SettingsFile, read_overrides
from pdmd.teachers.sources.sampling import SAMPLING_KEYS
from tests.acceptance.manual import documented_code
from tests.scripts import reference_tables
from tests.support.two_folders import write_clips

ROOT = Path(__file__).resolve().parents[2]


def text_of(page: str) -> str:
    return (ROOT / "docs" / page).read_text(encoding="utf-8")


def names_in_table(page: str, heading: str) -> set[str]:
    """Return the names in the first column of the tables between a heading and the next heading."""
    section = text_of(page).split(f"# {heading}\n")[1].partition("\n#")[0]
    first_cells = re.findall(r"^\|([^|]*)\|", section, re.MULTILINE)
    return set(re.findall(r"`([\w.-]+)`", " ".join(first_cells)))


def names_in_headings(page: str) -> set[str]:
    """Return the names that have a heading of their own, in code font."""
    return set(re.findall(r"^### `(.*)`$", text_of(page), re.MULTILINE))


def fields_of(cls: type) -> set[str]:
    return {field.name for field in dataclasses.fields(cls)}


def test_the_generated_tables_are_up_to_date():
    names = []
    for page in (ROOT / "docs").glob("*.md"):
        text = text_of(page.name)
        assert text == reference_tables.filled(text), f"{page.name}: run python -m tests.scripts.reference_tables"
        names += [region["name"] for region in reference_tables.REGION.finditer(text)]
    assert sorted(names) == sorted(reference_tables.TABLES)


def test_every_suite_metric_and_method_has_a_section():
    assert set(SUITES) <= set(re.findall(r"^## (.*)", text_of("suites.md"), re.MULTILINE))
    assert names_in_headings("metrics.md") == set(BUILT_IN)
    assert names_in_headings("methods.md") == names_in_table("methods.md", "Methods") == set(METHODS)


def test_every_artefact_is_explained_once():
    assert sorted(re.findall(r"^- `(\w+)`:", text_of("artefacts.md"), re.MULTILINE)) == sorted(TITLES)


def test_every_recipe_and_built_in_teacher_is_explained():
    explained = set()
    for heading in "For your own teacher", "The paper's recipes", "For the built-in teachers":
        explained |= names_in_table("methods.md", heading)
    assert explained == set(reference_tables.recipe_settings())
    assert names_in_table("supported-models.md", "Built-in teachers") == set(BUILT_IN_TEACHERS)


def test_the_manual_has_exactly_the_keys_of_a_gates_file():
    not_explained = {"gate", "without_fidelity"}  # the tables of the gates, and a key that has no effect
    assert names_in_table("gates.md", "The keys of the file") == fields_of(gate_schema.GatesFile) - not_explained
    assert names_in_table("gates.md", "The keys of a gate") == fields_of(gate_schema.GateTable)


def documented_gates(words: str) -> gate_files.Gates:
    """Return the gates of the suite `motion` under the example in gates.md that has these words."""
    gates = gate_files.parse_gates(documented_code("docs/gates.md", words), "gates.md")
    return extended(gates, "motion", measured=["optical_flow_dis"])


def test_the_first_gates_file_tightens_the_flow_and_nothing_else():
    gates = documented_gates("[gate.optical_flow]")
    changed = set(gates.gates) - set(gate_files.default_gates("motion").gates)
    assert {gate.metric for gate in changed} == {"optical_flow", "optical_flow_dis"}
    assert {(gate.margin, gate.require) for gate in changed} == {(0.1, "not-worse")}
    assert not gates.allows("still")


def test_the_second_gates_file_allows_blur_and_demands_speed():
    gates = documented_gates("min_speedup")
    assert gates.min_speedup == 10
    assert gates.allows("soft")
    assert not gates.allows("flicker")


def test_the_manual_has_exactly_the_keys_of_pdmd_json():
    for_training = fields_of(SettingsFile) - set(SAMPLING_KEYS)
    assert names_in_table("pdmd-json.md", "Keys for training and sampling") == for_training
    assert names_in_table("pdmd-json.md", "Keys for sampling only") == set(SAMPLING_KEYS)


def test_the_examples_of_pdmd_json_are_valid(tmp_path):
    examples = re.findall(r"```json\n(.*?)```", text_of("pdmd-json.md"), re.DOTALL)
    assert examples
    for example in examples:
        (tmp_path / "pdmd.json").write_text(example, encoding="utf-8")
        assert read_overrides(tmp_path).keys() == json.loads(example).keys()


def test_the_manual_names_every_column_of_a_prompt_file():
    columns = *prompt_table.TEXT, *image_columns.DESCRIBED, *image_columns.SOURCES
    assert [column for column in columns if f"`{column}`" not in text_of("files.md")] == []


def comparison_json(cli, folder: Path, *options: str) -> dict:
    """Return the JSON of a comparison of two small folders."""
    write_clips(folder)
    assert cli("compare", "base", "student", "--json", "comparison.json", *options) == 0
    return json.loads((folder / "comparison.json").read_text(encoding="utf-8"))


def test_the_manual_has_exactly_the_keys_of_an_ordinary_comparison(cli, tmp_path):
    written = comparison_json(cli, tmp_path)
    shared = names_in_table("json.md", "Every comparison of pairs")
    assert set(written) == shared | names_in_table("json.md", "An ordinary comparison")
    assert set(written["changes"][0]) == names_in_table("json.md", "A change")
    assert set(written["outcomes"][0]) == names_in_table("json.md", "An outcome")


def test_the_script_that_reads_a_comparison_runs(cli, tmp_path, capsys):
    written = comparison_json(cli, tmp_path)
    capsys.readouterr()
    exec(documented_code("docs/json.md", "json.load"), {})
    assert capsys.readouterr().out.splitlines()[0] == written["verdict"]


def test_the_manual_has_exactly_the_keys_of_a_comparison_from_the_same_seed(cli, tmp_path):
    written = comparison_json(cli, tmp_path, "--same-seed")
    shared = names_in_table("json.md", "Every comparison of pairs")
    assert set(written) == shared | names_in_table("json.md", "Two files, or `--same-seed`")
    assert set(written["pairs"][0]) | {"lpips_to_base"} == names_in_table("json.md", "A pair")  # LPIPS needs weights


def test_the_manual_has_exactly_the_keys_of_a_result():
    assert names_in_table("json.md", "A result") == fields_of(Result)


def test_the_manual_has_exactly_pdmds_own_environment_variables():
    in_source = set()
    for path in [*ROOT.glob("pdmd/**/*.py"), *ROOT.glob("benchmark/**/*.py")]:
        in_source.update(re.findall(r"\bPDMD_[A-Z_]+", path.read_text(encoding="utf-8")))
    assert names_in_table("environment.md", "pdmd's own variables") == in_source


def test_contributing_links_the_methods_files_in_the_packages_reading_order():
    page = (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8")
    links = re.search(r"in six files(.*?)\n\n", page, re.DOTALL)[1]
    package_map = (ROOT / "pdmd/README.md").read_text(encoding="utf-8")
    reading_order = re.findall(r"^\| \[`(\w+)\.py`\]", package_map, re.MULTILINE)[:6]
    assert [Path(link).stem for link in re.findall(r"\]\((.*?)\)", links)] == reading_order


def test_contributing_links_the_benchmarks_files_in_the_packages_reading_order():
    page = (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8")
    links = re.search(r"in seven files(.*?)\n\n", page, re.DOTALL)[1]
    benchmark_map = (ROOT / "benchmark/README.md").read_text(encoding="utf-8")
    reading_order = re.findall(r"^\d\. \[(\w+)\.py\]", benchmark_map, re.MULTILINE)
    assert [Path(link).stem for link in re.findall(r"\]\((.*?)\)", links)] == reading_order


def test_readme_has_the_rough_size_of_each_file_of_the_method():
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    stated = dict(re.findall(r"^\| \[.*\]\((pdmd/\w+\.py)\) .* \| (\d+) \|$", readme, re.MULTILINE))
    assert len(stated) == 6
    for name, lines in stated.items():
        actual = len((ROOT / name).read_text(encoding="utf-8").splitlines())
        assert abs(int(lines) - actual) <= 0.15 * actual, name
