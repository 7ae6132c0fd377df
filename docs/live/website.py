"""A hook of mkdocs, which adds what the website has beyond docs/.

README.md is the first page, commands.md has the commands' help, and api.md gets the docstrings in docstrings.txt. Of
what the pages link to outside docs/, pictures are copied, and links to other files lead to the repository.
"""

import os
import re
from pathlib import Path
from typing import Any

import typer
from mkdocs.structure.files import File, Files
from typer.testing import CliRunner

from pdmd.cli import DOCS, app

ROOT = Path(__file__).resolve().parents[2]
LIVE = "examples/README.md#the-browser-demo"  # README's link to it leads to the page itself with `nox -s site`
PICTURES = (".png", ".webp")
LINK = re.compile(r'(\]\(|src=")(?!https?:|#)([^)"\s#]+)')


def on_config(config: Any) -> Any:
    """Link to the repository, whose address GitHub's own runners know."""
    server, repository = os.environ.get("GITHUB_SERVER_URL", "https://github.com"), os.environ.get("GITHUB_REPOSITORY")
    config.repo_url, config.repo_name = f"{server}/{repository or 'pdmd/pdmd'}", "Repository"
    return config


def on_files(files: Files, config: Any) -> Files:
    """Add README.md as index.md, and the page of the commands."""
    files.append(File.generated(config, "index.md", content=(ROOT / "README.md").read_text(encoding="utf-8")))
    files.append(File.generated(config, "commands.md", content=commands_page()))
    return files


def commands_page() -> str:
    """Return a page with the help of pdmd and of each of its commands."""
    names = typer.main.get_command(app).commands  # type: ignore[attr-defined]
    sections = ["# Commands"]
    for words in [[], *([name] for name in names)]:
        text = CliRunner().invoke(app, [*words, "--help"], prog_name="pdmd", terminal_width=100).stdout
        title = " ".join(["pdmd", *words])
        sections.append(f"## {title}\n\n```text\n{text.replace(str(DOCS), 'docs')}```")
    return "\n\n".join(sections) + "\n"


def on_page_markdown(markdown: str, page: Any, config: Any, files: Files) -> str:
    """Turn links to other files of the repository into links to it, and copy its pictures."""
    folder = ROOT if page.file.src_uri == "index.md" else ROOT / "docs"
    if page.file.src_uri == "api.md":
        markdown += "\n" + Path(__file__).with_name("docstrings.txt").read_text(encoding="utf-8")

    def replaced(match: re.Match[str]) -> str:
        path = (folder / match[2]).resolve()
        if path == ROOT / "README.md":
            return f"{match[1]}index.md"
        if path.is_relative_to(ROOT / "docs"):
            return match[1] + path.relative_to(ROOT / "docs").as_posix()
        uri = path.relative_to(ROOT).as_posix()
        if path.suffix not in PICTURES:
            return f"{match[1]}{config.repo_url}/blob/main/{uri}"
        if files.get_file_from_path(uri) is None:
            files.append(File.generated(config, uri, abs_src_path=str(path)))
        return match[1] + uri

    markdown = LINK.sub(replaced, markdown)
    if folder == ROOT and "LIVE_PAGE" in os.environ:
        markdown = markdown.replace(f"{config.repo_url}/blob/main/{LIVE}", "live/")
    return markdown
