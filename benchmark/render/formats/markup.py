"""HTML pages: templates that escape all text, and a content security policy that blocks everything from outside."""

from __future__ import annotations

import base64
import hashlib
import os
import re
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from markupsafe import Markup, escape

from pdmd.errors import visible
from pdmd.io.files import relative_path

from ...metrics.table import spec, title
from . import charts

if TYPE_CHECKING:
    from jinja2 import Environment

#: A suggested command: from a colon to the end of its clause, or of its shell loops.
COMMAND = re.compile(r": ((?:pdmd|python -m pdmd|hf) [^;]+|\(to=.+; done\))(?:; )?")


def isolated(value: object) -> Markup:
    """Untrusted text for a page: escaped, with control characters shown, and without effect on the direction of
    the text around it."""
    return Markup("<bdi>{}</bdi>").format(escape(visible(value)))


def with_code_blocks(text: str) -> Markup:
    """Untrusted text for a page, with each command that it suggests in a block of code."""
    *parts, rest = COMMAND.split(text)
    html = Markup("")
    for words, command in zip(parts[::2], parts[1::2], strict=True):
        html += Markup('{}: <code class="command">{}</code>').format(isolated(words), visible(command))
    return html + isolated(rest) if rest else html


def data_uri(content: bytes, mime: str) -> str:
    return f"data:{mime};base64,{base64.b64encode(content).decode()}"


def relative_url(file: Path, folder: Path) -> str:
    """The URL of a file for a page in `folder`. No file name can turn into a scheme, a host or a query."""
    path = relative_path(file, folder)
    return Path(path).as_uri() if os.path.isabs(path) else quote(os.fsencode(path.replace(os.sep, "/")))


@cache
def _environment() -> Environment:
    from jinja2 import Environment, FileSystemLoader, StrictUndefined  # slow to import, and only needed for pages

    env = Environment(
        loader=FileSystemLoader(Path(__file__).parents[1] / "templates"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    env.filters |= {
        "visible": visible,
        "isolated": isolated,
        "with_code_blocks": with_code_blocks,
        "metric_title": title,
    }
    env.globals |= {"spec": spec, "figure": charts.figure, "answer": charts.answer, "tick_text": charts.tick}
    return env


def render(template: str, linked: bool = False, style: str = "style.css.j2", script: str = "", **context: Any) -> str:
    """A page from a template. The paths of all templates start in benchmark/.

    The page's policy allows its own style sheet and script, by their hashes, and images and media inside the page. With
    `linked`, it also allows media files beside the page, and images if it has a script.
    """
    files = {"style": style} | ({"script": script} if script else {})
    parts = {part: _environment().get_template(file).render() for part, file in files.items()}
    media = "data: 'self' file:" if linked else "data:"
    policy = ["default-src 'none'"]
    for part, text in parts.items():
        policy.append(f"{part}-src 'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'")
    policy += [f"img-src {media if script else 'data:'}", f"media-src {media}", "base-uri 'none'", "form-action 'none'"]
    context |= {part: Markup(text) for part, text in parts.items()}
    return _environment().get_template(template).render(policy="; ".join(policy), linked=linked, **context)
