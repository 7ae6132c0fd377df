"""Tell GitHub what `pdmd compare` found: outputs, annotations, the job's summary and one comment that is updated.

Exits as `pdmd compare` did. It needs Python alone.
"""

from __future__ import annotations

import http.client
import json
import os
import sys
import time
import urllib.request
from pathlib import Path
from typing import Any

LONGEST = 60_000  # characters of a comment; GitHub takes 65,536
PER_PAGE = 100
TIMEOUT = 30  # seconds
PAUSES = 0, 2  # seconds before the first and the second try
#: What GitHub's answer can fail with: an error, a broken connection, or a page in place of JSON.
BROKEN = OSError, http.client.HTTPException, ValueError


def main() -> int:
    folder, code, name = Path(os.environ["FOLDER"]), int(os.environ["CODE"]), os.environ["NAME"]
    comparison = {"verdict": "failed"}
    if (folder / "compare.json").is_file():
        comparison = json.loads((folder / "compare.json").read_text("utf-8"))
        lines = comparison["summary"]
        older = [line for line in lines[1:] if line.endswith(": FAILED")]  # version 0.2.0 does not list failures
        failed = [titled(line, comparison.get("titles", {})) for line in comparison.get("failures", older)]
        text = (folder / "comment.md").read_text("utf-8")
    else:  # the two could not be compared
        errors = (folder / "errors.txt").read_text("utf-8").strip().splitlines()
        lines = failed = errors[-1:] or ["pdmd compare ended without an answer; see the job's log"]
        text = f"## {name}: no comparison\n\n    {lines[0]}\n"
    if page := os.environ.get("PAGE"):
        text += f"\n[The prompts that changed most, side by side]({page})\n"
    verdict = comparison.get("verdict", "failed" if code else "passed")  # version 0.2.0 does not state it
    passed = str(verdict == "passed").lower()
    write("GITHUB_OUTPUT", f"passed={passed}\nverdict={verdict}\nsummary={' '.join(lines[0].split())}\n")
    write("GITHUB_STEP_SUMMARY", text)
    for line in failed:
        print(f"::error title={escaped(name, ':,')}::{escaped(line)}")
    if verdict == "undecided" or (verdict == "passed" and any(count["notable"] for count in comparison.get("odd", ()))):
        print(f"::warning title={escaped(name, ':,')}::{escaped(lines[0])}")
    comment(f"<!-- pdmd compare: {name} -->\n{shortened(text)}")
    return code


def titled(failure: str, titles: dict[str, str]) -> str:
    """A failure with its metric's title in place of the gate's name, as the comment and the page have it."""
    gate, colon, rest = failure.partition(":")
    return titles.get(gate, gate) + colon + rest


def write(variable: str, text: str) -> None:
    """Add text to the file that a variable of GitHub's names."""
    with Path(os.environ[variable]).open("a", encoding="utf-8") as file:
        file.write(text)


def escaped(text: str, others: str = "") -> str:
    """Text for a workflow command, which ends at a line break; a property also at `others`."""
    for sign in ("%", "\r", "\n", *others):
        text = text.replace(sign, f"%{ord(sign):02X}")
    return text


def shortened(text: str) -> str:
    """The text as a comment may be: its folded parts go first."""
    if len(text) <= LONGEST:
        return text
    return text[: text.find("\n<details>")][:LONGEST] + "\n\nThe job's summary has the rest.\n"


def comment(text: str) -> None:
    """Write the comment on the pull request, or update ours. Without it, the summary has the answer: whatever happens
    here changes no exit code."""
    event = json.loads(Path(os.environ["GITHUB_EVENT_PATH"]).read_text("utf-8"))
    number = event.get("pull_request", {}).get("number")
    if not number:
        return
    issues = f"{os.environ['GITHUB_API_URL']}/repos/{os.environ['GITHUB_REPOSITORY']}/issues"
    problem = ""
    for pause in PAUSES:
        time.sleep(pause)
        try:
            if own := earlier(f"{issues}/{number}/comments", text.partition("\n")[0]):
                ask("PATCH", f"{issues}/comments/{own}", {"body": text})
            else:
                ask("POST", f"{issues}/{number}/comments", {"body": text})
            return
        except BROKEN as error:
            problem = escaped(str(error))
    advice = "The token needs `permissions: pull-requests: write`, which forks do not get"
    print(f"::notice::no comment on the pull request ({problem}); the job's summary has the answer. {advice}")


def earlier(comments: str, first_line: str) -> int | None:
    """The id of our comment, which begins with this line. A stranger may have written one like it."""
    for page in range(1, 100):
        found = ask("GET", f"{comments}?per_page={PER_PAGE}&page={page}")
        for row in found:
            a_person = (row.get("user") or {}).get("type") == "User"  # the job's own token makes it a bot's
            stranger = a_person and row.get("author_association") not in ("OWNER", "MEMBER", "COLLABORATOR")
            if row["body"].startswith(first_line) and not stranger:
                return int(row["id"])
        if len(found) < PER_PAGE:
            break
    return None


def ask(method: str, url: str, content: dict[str, str] | None = None) -> Any:
    """GitHub's answer, from JSON."""
    headers = {"Authorization": f"Bearer {os.environ['TOKEN']}", "Accept": "application/vnd.github+json"}
    data = None if content is None else json.dumps(content).encode()
    request = urllib.request.Request(url, data, headers, method=method)
    with urllib.request.urlopen(request, timeout=TIMEOUT) as answer:
        return json.load(answer)


if __name__ == "__main__":
    sys.exit(main())
