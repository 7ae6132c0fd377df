"""The documentation says what the code says: settings, commands, links."""

import dataclasses
import importlib.util
import inspect
import re
import runpy
import shlex
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

import pytest
import typer

import pdmd
from pdmd.cli import app
from pdmd.config import Config
from tests.scripts.settings_page import page, sections

ROOT = Path(__file__).resolve().parents[2]
FOLDERS = "docs", "reports", "prompts", "examples", "pdmd", "benchmark", "tests", ".github"
PAGES = sorted([*ROOT.glob("*.md"), *(path for folder in FOLDERS for path in (ROOT / folder).rglob("*.md"))])
#: Other files that may name a page of the manual. Tests are left out, because they also name pages of an installation.
SOURCE_FOLDERS = "pdmd", "benchmark", "examples", "docs", "reports", "light", ".github"
SOURCE_SUFFIXES = {".py", ".toml", ".j2", ".js", ".yml", ".ipynb", ".json", ".md", ".html"}
MANUAL = [ROOT / "README.md", *ROOT.glob("docs/*.md")]


def test_the_settings_page_is_up_to_date():
    text = (ROOT / "docs" / "settings.md").read_text(encoding="utf-8")
    assert text == page(), "run: python -m tests.scripts.settings_page > docs/settings.md"


def test_every_setting_has_a_sentence():
    described = {key: sentence for section in sections().values() for key, sentence in section.items()}
    assert list(described) == [field.name for field in dataclasses.fields(Config)]
    assert all(described.values())


def test_the_reference_has_every_function_with_its_arguments_and_defaults():
    text = (ROOT / "docs" / "api.md").read_text(encoding="utf-8")
    documented = dict(re.findall(r"^(pdmd\.[\w.]+)\((.*?)\)$", text, re.MULTILINE | re.DOTALL))
    assert {f"pdmd.{name}" for name in pdmd.__all__} - documented.keys() == {"pdmd.__version__"}
    for name, arguments in documented.items():
        actual = [p.replace(annotation=p.empty) for p in inspect.signature(resolve_name(name)).parameters.values()]
        assert list(inspect.signature(eval(f"(lambda {arguments}: 0)")).parameters.values()) == actual, name


def test_the_public_names_of_the_reference_exist():
    """Users' programs import them, and their editors and notebooks ask for the signatures."""
    section = (ROOT / "docs" / "api.md").read_text(encoding="utf-8").partition("## Other public names")[2]
    rows = re.findall(r"^\| (`.*) \| (.*) \|$", section, re.MULTILINE)
    assert rows
    for modules, listed in rows:
        for path in re.findall(r"`(.*?)`", modules):
            module = import_module(f"pdmd.{path}")
            names = module.__all__ if "`__all__`" in listed else re.findall(r"`(\w+)`", listed)
            assert [name for name in names if not hasattr(module, name)] == [], path
            for name in names:
                public = getattr(module, name)
                members = [*vars(public).values()] if inspect.isclass(public) else [public]
                for function in filter(inspect.isfunction, members):
                    inspect.signature(function)  # raises NameError for a type that is imported late


def anchors(page: Path) -> set[str]:
    """The anchors of a page's headings, as GitHub and mkdocs write them; "" for the page itself."""
    if page.suffix != ".md":
        return {""}
    prose = re.sub(r"```.*?```", "", page.read_text(encoding="utf-8"), flags=re.DOTALL)  # comments are no headings
    headings = re.findall(r"^#+ (.*)", prose, re.MULTILINE)
    return {"", *(re.sub(r"[^\w\- ]", "", heading.lower()).strip().replace(" ", "-") for heading in headings)}


@pytest.mark.parametrize("path", PAGES, ids=lambda path: str(path.relative_to(ROOT)))
def test_links_lead_to_files_and_headings(path):
    links = re.findall(r"""(?:\]\(|src=")([^)#\s"]*)#?([^)\s"]*)""", path.read_text(encoding="utf-8"))
    inside = [(path.parent / to if to else path, anchor) for to, anchor in links if "://" not in to]
    assert [f"{to}#{anchor}" for to, anchor in inside if not to.exists() or anchor not in anchors(to)] == []


def test_pages_that_the_source_names_exist():
    """Messages, help, model cards, pages and schemas send people to docs/NAME.md, sometimes with an anchor."""
    sources = [ROOT / "noxfile.py", ROOT / "pyproject.toml"]
    sources += (ROOT / "tests" / "sessions").glob("*.py")
    for folder in SOURCE_FOLDERS:
        sources += [path for path in (ROOT / folder).rglob("*") if path.suffix in SOURCE_SUFFIXES]
    named, broken = set(), []
    for source in sources:
        for name, anchor in re.findall(r"\b(docs/[\w-]+\.md)(?:#([\w-]+))?", source.read_text(encoding="utf-8")):
            named.add(name)
            if not (ROOT / name).is_file() or anchor not in anchors(ROOT / name):
                broken.append(f"{source.relative_to(ROOT)}: {name}#{anchor}")
    assert "docs/settings.md" in named
    assert broken == []


def test_the_manual_stays_short():
    """To make room, delete a whole passage. The website has one more page, for the commands."""
    words = {path.name: len(path.read_text(encoding="utf-8").split()) for path in MANUAL}
    assert len(words) < 20
    assert sum(words.values()) <= 30_000
    assert words["README.md"] <= 1000


def test_readme_links_every_page():
    linked = set(re.findall(r"\]\(docs/([\w-]+\.md)\)", (ROOT / "README.md").read_text(encoding="utf-8")))
    assert linked == {path.name for path in ROOT.glob("docs/*.md")}


def test_the_changelog_names_todays_version():
    """A version in development need not be named yet."""
    if ".dev" not in pdmd.__version__:
        first_version = re.search(r"^## (.*)", (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), re.MULTILINE)
        assert first_version[1] == pdmd.__version__


def test_the_website_lists_every_page():
    navigation = set(re.findall(r"[\w-]+\.md", (ROOT / "mkdocs.yml").read_text(encoding="utf-8")))
    assert navigation == {"index.md", "commands.md", *(path.name for path in ROOT.glob("docs/*.md"))}


def test_pictures_in_the_manual_are_markdown():
    """The website moves each page into a folder, and corrects paths only in Markdown's links."""
    assert [path.name for path in ROOT.glob("docs/*.md") if "<img" in path.read_text(encoding="utf-8")] == []


def test_commands_and_their_options_exist():
    commands = typer.main.get_command(app).commands
    wrong, seen = [], set()
    for path in PAGES:
        text = path.read_text(encoding="utf-8").replace("\\\n", " ")
        for line in re.findall(r"^ {4}(?:[^#\n]* )?pdmd (?=[a-z])(.*)", text, re.MULTILINE):
            name, *words = shlex.split(line, comments=True)
            options = {option for param in commands[name].params for option in param.opts} if name in commands else ()
            wrong += [f"{path.name}: pdmd {name} {word}" for word in words if word[:2] == "--" and word not in options]
            wrong += [f"{path.name}: pdmd {name}"] * (name not in commands)
            seen.add(name)
    assert wrong == []
    assert seen == set(commands)


def test_modules_that_are_run_exist():
    named = set()
    for path in PAGES:
        if path.name != "CHANGELOG.md" and ROOT / "reports" not in path.parents:  # these name removed programs too
            named.update(re.findall(r"-m ((?:pdmd|tests)\.[\w.]*\w)", path.read_text(encoding="utf-8")))
    assert named
    assert [name for name in sorted(named) if importlib.util.find_spec(name) is None] == []


def test_files_that_nox_tests_exist():
    sessions = runpy.run_path(str(ROOT / "noxfile.py"))
    assert [path for path in sessions["VERSIONS"] + sessions["TORTURE"] if not (ROOT / path).exists()] == []
