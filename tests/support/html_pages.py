"""Parses a report's HTML page, and checks that the page is well formed and self-contained."""

import re
from collections import Counter
from dataclasses import dataclass, field
from html.parser import HTMLParser
from pathlib import Path

from pdmd.benchmark.judging.comparison import Comparison
from pdmd.benchmark.render.record.report import report_of_comparison
from pdmd.benchmark.render.record.worst import WorstFirst, worst_first

VOID = {"meta", "img", "br", "link", "input", "hr", "base", "source", "embed"}


@dataclass
class Page(HTMLParser):
    """What a page holds: tags with their attributes, URLs, text, and tags left open or closed for nothing."""

    source: str
    tags: list[tuple[str, dict[str, str]]] = field(default_factory=list)
    text: str = ""
    style: str = ""
    script: str = ""
    crossed: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        super().__init__()
        self.open: list[str] = []
        self.feed(self.source)
        self.close()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, {k: v or "" for k, v in attrs}))
        if tag not in VOID:
            self.open.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, {k: v or "" for k, v in attrs}))

    def handle_endtag(self, tag: str) -> None:
        if not self.open or self.open.pop() != tag:
            self.crossed.append(tag)

    def handle_data(self, data: str) -> None:
        if self.open and self.open[-1] == "style":
            self.style += data
        elif self.open and self.open[-1] == "script":
            self.script += data
        else:
            self.text += data

    def urls(self) -> list[str]:
        names = ("src", "href", "poster", "srcset", "action", "data", "background", "xlink:href")
        own_parts = {f"#{attrs['id']}" for _, attrs in self.tags if "id" in attrs}
        urls = [attrs[name] for _, attrs in self.tags for name in names if name in attrs]
        return [url for url in urls if url not in own_parts]

    def policy(self) -> str:
        return next(a["content"] for _, a in self.tags if a.get("http-equiv") == "Content-Security-Policy")


def checked(path: Path) -> Page:
    """A page's file, after what must hold of every page."""
    found = Page(path.read_text(encoding="utf-8"))
    names = Counter(tag for tag, _ in found.tags)
    assert not found.crossed
    assert not found.open
    assert not names.keys() & {"link", "iframe", "object", "embed", "base", "form", "foreignobject"}
    assert names["script"] <= 1
    assert not re.search(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|eval\(|fetch\(", found.script)
    assert names["style"] == names["head"] == names["body"] == 1
    assert not [a for _, a in found.tags if any(k.startswith("on") or k == "style" for k in a)]
    assert not [u for u in found.urls() if re.match(r"(?!data:(image|video)/)[a-z0-9+.-]*:|//|/", u, re.IGNORECASE)]
    assert not re.search(r"url\(|@import|http", found.style)
    assert "default-src 'none'" in found.policy()
    assert not re.search(r"unsafe|http|\*", found.policy())
    return found


def opening_of(page: str) -> str:
    """The HTML of the samples at the top of a page."""
    return page.partition('<section class="opening">')[2].partition("</section>")[0]


def samples_in(html: str) -> list[str]:
    """The descriptions of the samples in a part of a page, such as "teacher, seed 0"."""
    return re.findall(r'<(?:video [^>]*aria-label|img alt)="([^"]*)"', html)


def worst_prompts(comparison: Comparison) -> WorstFirst:
    """The order of the prompts on a comparison's page, the first of which opens it."""
    return worst_first(report_of_comparison(comparison).students[0])
