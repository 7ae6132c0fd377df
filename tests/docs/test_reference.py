"""What people look up stays complete and true: the reference pages' names and tables."""

import dataclasses
import json
import re
from pathlib import Path

from pdmd.benchmark.artefacts.faults import TITLES
from pdmd.benchmark.judging import gate_files, gate_schema
from pdmd.benchmark.judging.gate_files import extended
from pdmd.benchmark.metrics.table import BUILT_IN
from pdmd.config import recipes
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


def fields_of(cls: type) -> set[str]:
    return {field.name for field in dataclasses.fields(cls)}


def test_the_generated_tables_are_up_to_date():
    names = []
    for page in (ROOT / "docs").glob("*.md"):
        text = text_of(page.name)
        assert text == reference_tables.filled(text), f"{page.name}: run python -m tests.scripts.reference_tables"
        names += [region["name"] for region in reference_tables.REGION.finditer(text)]
    assert sorted(names) == sorted(reference_tables.TABLES)


def test_every_metric_is_defined():
    defined = re.findall(r"^(?:### |- )(`.*?)(?: is | are | needs |$)", text_of("metrics.md"), re.MULTILINE)
    assert set(re.findall(r"`(\w+)`", " ".join(defined))) == set(BUILT_IN)


def test_every_artefact_has_a_row_with_its_title():
    section = text_of("gates.md").partition("## Artefacts\n")[2].partition("\n#")[0]
    assert dict(re.findall(r"^\| `(\w+)` \| (.*?) \|", section, re.MULTILINE)) == TITLES


def test_every_method_recipe_and_built_in_teacher_is_explained():
    assert names_in_table("methods.md", "Methods") == set(METHODS)
    explained = names_in_table("methods.md", "Recipes") | names_in_table("methods.md", "The paper")
    assert explained == {file.stem for file in recipes.FOLDER.glob("*.toml")}
    assert names_in_table("models.md", "Built-in teachers") == set(BUILT_IN_TEACHERS)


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
    assert names_in_table("models.md", "Keys for training and sampling") == for_training
    assert names_in_table("models.md", "Keys for sampling only") == set(SAMPLING_KEYS)


def test_the_examples_of_pdmd_json_are_valid(tmp_path):
    examples = re.findall(r"```json\n(.*?)```", text_of("models.md"), re.DOTALL)
    assert examples
    for example in examples:
        (tmp_path / "pdmd.json").write_text(example, encoding="utf-8")
        assert read_overrides(tmp_path).keys() == json.loads(example).keys()


def test_the_manual_names_every_column_of_a_prompt_file():
    columns = *prompt_table.TEXT, *image_columns.DESCRIBED, *image_columns.SOURCES
    assert [column for column in columns if f"`{column}`" not in text_of("files.md")] == []


def keys_in_schema(part: str) -> set[str]:
    schema = json.loads((ROOT / "benchmark/comparison.schema.json").read_text(encoding="utf-8"))
    return set(schema["$defs"][part]["properties"])


def comparison_json(cli, folder: Path, *options: str) -> dict:
    """Return the JSON of a comparison of two small folders."""
    write_clips(folder)
    assert cli("compare", "base", "student", "--json", "comparison.json", *options) == 0
    return json.loads((folder / "comparison.json").read_text(encoding="utf-8"))


def test_the_schema_has_exactly_the_keys_of_an_ordinary_comparison(cli, tmp_path):
    written = comparison_json(cli, tmp_path)
    assert set(written) == keys_in_schema("paired") | keys_in_schema("ordinary") - {"round"}
    assert names_in_table("files.md", "JSON") <= set(written)
    assert set(written["changes"][0]) == keys_in_schema("change")
    assert set(written["outcomes"][0]) == keys_in_schema("outcome")


def test_the_script_that_reads_a_comparison_runs(cli, tmp_path, capsys):
    written = comparison_json(cli, tmp_path)
    capsys.readouterr()
    exec(documented_code("docs/files.md", "json.load"), {})
    assert capsys.readouterr().out.splitlines()[0] == written["verdict"]


def test_the_schema_has_exactly_the_keys_of_a_comparison_from_the_same_seed(cli, tmp_path):
    written = comparison_json(cli, tmp_path, "--same-seed")
    assert set(written) == keys_in_schema("paired") | keys_in_schema("same_seed")
    assert set(written["pairs"][0]) | {"lpips_to_base"} == keys_in_schema("pair")  # LPIPS needs weights


def test_the_manual_has_exactly_pdmds_own_environment_variables():
    in_source = set()
    for path in [*ROOT.glob("pdmd/**/*.py"), *ROOT.glob("benchmark/**/*.py")]:
        in_source.update(re.findall(r"\bPDMD_[A-Z_]+", path.read_text(encoding="utf-8")))
    assert set(re.findall(r"\bPDMD_[A-Z_]+", text_of("install.md"))) == in_source
