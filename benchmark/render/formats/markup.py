"""Renders the Jinja templates to HTML pages that are safe to open and to share.

A page quotes prompts and file names, which can hold anything. So the templates escape all text, and every page has a
content security policy that blocks everything from outside.
"""

import base64
import hashlib
import os
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from markupsafe import Markup, escape

from pdmd.io.files import relative_path

from ...judging.checks import FAILED, PASSED, UNDECIDED, word
from ...metrics.table import title
from . import charts
from .public_text import public
from .suggested_commands import split_commands

if TYPE_CHECKING:
    from jinja2 import Environment


def render(template: str, linked: bool = False, style: str = "style.css.j2", script: str = "", **context: Any) -> str:
    """Return the HTML page that a template makes of the variables in `context`.

    `template`, `style` and the optional `script` name files in render/templates. The style sheet and the script become
    part of the page, and the template gets their text as the variables `style` and `script`.

    `linked` says that the page links to its samples, as the page of a report does.
    """
    inline = {"style": _environment().get_template(style).render()}
    if script:
        inline["script"] = _environment().get_template(script).render()
    context |= {kind: Markup(text) for kind, text in inline.items()}  # Markup keeps them from being escaped
    return _environment().get_template(template).render(policy=_policy(inline, linked), linked=linked, **context)


def _policy(inline: Mapping[str, str], linked: bool) -> str:
    """Return a page's content security policy. `inline` has the text of its "style", and of its "script" if any.

    The policy allows these two by their hashes, and the images and videos that are embedded in the page. A `linked`
    page may also load them from files beside it, and from files that the reader chooses.
    """
    directives = ["default-src 'none'"]
    for kind, text in inline.items():
        checksum = base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()
        directives.append(f"{kind}-src 'sha256-{checksum}'")
    sources = "data: 'self' file: blob:" if linked else "data:"
    directives += [f"img-src {sources}", f"media-src {sources}", "base-uri 'none'", "form-action 'none'"]
    return "; ".join(directives)


@cache
def _environment() -> Environment:
    """Return Jinja's environment, with the filters and functions that all templates may use."""
    from jinja2 import Environment, FileSystemLoader, StrictUndefined  # slow to import, and only needed for pages

    env = Environment(
        loader=FileSystemLoader(Path(__file__).parents[1] / "templates"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    env.filters |= {
        "visible": public,  # reveals control characters, and also hides paths and credentials
        "isolated": isolated,
        "with_code_blocks": with_code_blocks,
        "metric_title": title,
    }
    env.globals |= {
        "word": word,  # a check's status in the words of a report
        "status_class": {PASSED: "good", UNDECIDED: "unsure", FAILED: "bad"}.get,  # the class that gives the colour
        "figure": charts.figure,
        "tick_text": charts.tick_text,
    }
    return env


def isolated(value: object) -> Markup:
    """Return untrusted text as HTML. It is escaped, its control characters are made visible, and right-to-left script
    in it does not change the direction of the text around it."""
    return Markup("<bdi>{}</bdi>").format(escape(public(value)))


def with_code_blocks(text: str) -> Markup:
    """Return untrusted text as HTML, with each command that it suggests in a block of code."""
    suggestions, rest = split_commands(text)
    html = Markup("")
    for words, command in suggestions:
        html += Markup('{}: <code class="command">{}</code>').format(isolated(words), public(command))
    return html + isolated(rest) if rest else html


def data_uri(content: bytes, mime: str) -> str:
    return f"data:{mime};base64,{base64.b64encode(content).decode()}"


def relative_url(file: Path, folder: Path) -> str:
    """Return the URL of a file for a page in `folder`. No file name can turn into a scheme, a host or a query."""
    path = relative_path(file, folder)
    if os.path.isabs(path):  # there is no relative path, as between two drives
        return Path(path).as_uri()
    return quote(os.fsencode(path.replace(os.sep, "/")))
