"""Every folder of the source has one map, which names all of its modules and subfolders.

A large folder's map is its README.md, which GitHub shows. A small folder's map is the docstring of its __init__.py.
test_docs.py checks that the links of a README.md lead somewhere.
"""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = sorted(file.parent for top in ("pdmd", "benchmark") for file in (ROOT / top).rglob("__init__.py"))
#: A folder with this many modules and subfolders needs a README.md.
LARGE = 10
#: A line of a map in a docstring, such as "loop.py  drives the Trainer" or "data/  the prompts".
LISTED = re.compile(r"^ *(\w+(?:\.py|/))  ", re.MULTILINE)


def entries_of(folder: Path) -> set[str]:
    """The folder's modules and subfolders, as "loop.py" and "data/". A folder with only compiled files is left out."""
    entries = {file.name for file in folder.glob("*.py")} - {"__init__.py"}
    for path in folder.iterdir():
        if path.is_dir() and any(file.is_file() and file.suffix != ".pyc" for file in path.rglob("*")):
            entries.add(f"{path.name}/")
    return {entry for entry in entries if not entry.startswith(".")}


def problems_of_map(folder: Path) -> list[str]:
    entries = entries_of(folder)
    docstring = ast.get_docstring(ast.parse((folder / "__init__.py").read_text(encoding="utf-8"))) or ""
    listed = set(LISTED.findall(docstring))
    readme = folder / "README.md"
    if readme.exists():
        linked = set(re.findall(r"\]\((?:\./)?([\w.]+)", readme.read_text(encoding="utf-8")))
        problems = [f"README.md has no link to {entry}" for entry in entries if entry.rstrip("/") not in linked]
        problems += [f"__init__.py lists {entry}, but the map is README.md" for entry in listed]
    elif len(entries) >= LARGE:
        problems = ["the folder needs a README.md"]
    else:
        named = set(re.findall(r"\w+(?:\.py\b|/)", docstring))
        problems = [f"__init__.py does not name {entry}" for entry in entries - named]
        problems += [f"__init__.py lists {entry}, which is not there" for entry in listed - entries]
    return sorted(problems)


@pytest.mark.parametrize("folder", PACKAGES, ids=lambda folder: folder.relative_to(ROOT).as_posix())
def test_a_folder_has_one_complete_map(folder):
    assert problems_of_map(folder) == []


@pytest.mark.parametrize(
    ("docstring", "readme", "problem"),
    [
        ("a.py  first", "", "__init__.py does not name b/"),
        ("a.py  first\nb/  second\nc.py  third", "", "__init__.py lists c.py, which is not there"),
        ("Letters.", "a.py and [b](b/README.md)", "README.md has no link to a.py"),
        ("a.py  first", "[a](a.py) and [b](b)", "__init__.py lists a.py, but the map is README.md"),
    ],
)
def test_each_kind_of_wrong_map_is_noticed(tmp_path, docstring, readme, problem):
    (tmp_path / "b").mkdir()
    for name in "a.py", "b/table.toml":
        (tmp_path / name).touch()
    (tmp_path / "__init__.py").write_text(f'"""{docstring}"""')
    if readme:
        (tmp_path / "README.md").write_text(readme)
    assert problems_of_map(tmp_path) == [problem]
