"""A build step for setuptools: it makes the links of the installed manual work.

In the repository the pages link to code, reports and examples around them. An installation has another layout. So this
step points links to code at the installed files, copies the reports and examples that pages link to into
pdmd/docs/more/, and turns the remaining links into plain text.
"""

import os
import re
import shutil
from pathlib import Path

from setuptools.command.build_py import build_py

#: Where the repository's folders lie inside the installed package.
INSTALLED = {"pdmd": ".", "benchmark": "benchmark", "prompts": "prompts", "docs": "docs"}
#: Files in these places are copied if a page links to them.
COPIED = ("reports", "examples", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "LICENSE")
LINK = re.compile(
    r"\[(?P<text>[^\]]*)\]\((?P<path>(?!https?:)[^)\s#]+)(?P<anchor>#[^)\s]*)?\)"  # [text](path#anchor)
    r'|src="(?P<src>(?!https?:)[^"]+)"'
)


class BuildWithManual(build_py):
    def finalize_options(self) -> None:
        super().finalize_options()
        self.packages = [name for name in self.packages if name != "pdmd.docs.live"]  # it builds the website

    def run(self) -> None:
        super().run()
        if not self.editable_mode:
            Manual(Path(__file__).resolve().parents[1], Path(self.build_lib).resolve() / "pdmd").install()


class Manual:
    """The pages of a `repository`, on their way into the built `package`."""

    def __init__(self, repository: Path, package: Path) -> None:
        self.repository, self.package = repository, package
        self.pages = [*repository.glob("docs/*.md"), *repository.glob("prompts/*.md")]

    def install(self) -> None:
        for page in self.pages:  # the list grows as pages link to further ones
            installed = self._installed(page)
            assert installed is not None
            text = LINK.sub(lambda link, page=page: self._relinked(link, page), page.read_text(encoding="utf-8"))
            installed.write_text(text, encoding="utf-8")

    def _relinked(self, link: re.Match[str], page: Path) -> str:
        target = (page.parent / (link["path"] or link["src"])).resolve()
        installed = self._installed(target)
        if installed is None:
            return link[0] if link["src"] else link["text"]
        path = Path(os.path.relpath(installed, self._installed(page).parent)).as_posix()  # type: ignore[union-attr]
        return f'src="{path}"' if link["src"] else f"[{link['text']}]({path}{link['anchor'] or ''})"

    def _installed(self, file: Path) -> Path | None:
        """Where a file of the repository lies in the package, after copying it if necessary; None if it is left out."""
        relative = file.relative_to(self.repository)
        top, *rest = relative.parts
        if top in INSTALLED:
            installed = self.package.joinpath(INSTALLED[top], *rest)
            return installed if installed.exists() else None
        if top not in COPIED or not file.is_file():
            return None
        copy = self.package / "docs" / "more" / relative
        if file.suffix != ".md" or file not in self.pages:
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
            self.pages += [file] if file.suffix == ".md" else []
        return copy
