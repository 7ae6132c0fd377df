"""Report pdmd's verdict to GitHub: outputs, annotations, the job summary and a pull-request comment.

Exits with pdmd's exit code. It needs only the standard library.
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

MAX_COMMENT_LENGTH = 60_000  # characters of a comment; GitHub takes 65,536
WITHOUT_PROMPTS = "unconditional", "mixture", "same-seed"  # suites
PER_PAGE = 100
TIMEOUT = 30  # seconds
RETRY_DELAYS = 0, 2  # seconds before the first and the second try
#: How a request can fail: an HTTP error, a broken connection, or a response that is not JSON.
REQUEST_ERRORS = OSError, http.client.HTTPException, ValueError


def main() -> int:
    folder, code, name = Path(os.environ["FOLDER"]), int(os.environ["CODE"]), os.environ["NAME"]
    comparison = read_comparison(folder / "compare.json") if code in (0, 1) else {}
    if comparison:
        lines = comparison["summary"]
        failed = [titled(line, comparison.get("titles", {})) for line in comparison["failures"]]
        text = (folder / "comment.md").read_text("utf-8")
    else:  # the two could not be compared
        errors = (folder / "errors.txt").read_text("utf-8").strip().splitlines()
        lines = failed = errors[-1:] or ["pdmd ended without an answer; see the job's log"]
        text = f"## {name}: no comparison\n\n    {lines[0]}\n"
    if page := os.environ.get("PAGE"):
        has_prompts = comparison.get("paired", True) and comparison.get("suite") not in WITHOUT_PROMPTS
        title = "The prompts that changed most, side by side" if has_prompts else "The comparison as a page"
        text += f"\n[{title}]({page})\n"
    commit = pull_request().get("head", {}).get("sha")  # a cancelled job leaves the comment of an earlier commit
    footer = f"\nFor commit {commit}.\n" if commit else ""
    verdict = comparison.get("verdict", "failed")
    passed = str(verdict == "passed").lower()
    write("GITHUB_OUTPUT", f"passed={passed}\nverdict={verdict}\nsummary={' '.join(lines[0].split())}\n")
    write("GITHUB_STEP_SUMMARY", text + footer)
    for line in failed:
        print(f"::error title={escaped(name, ':,')}::{escaped(line)}")
    has_caveat = comparison.get("caveats") or any(count["notable"] for count in comparison.get("odd", ()))
    if verdict == "undecided" or (verdict == "passed" and has_caveat):
        print(f"::{'error' if code else 'warning'} title={escaped(name, ':,')}::{escaped(lines[0])}")
    comment(f"<!-- pdmd compare: {name} -->\n{shortened(text)}{footer}")
    return code


def read_comparison(file: Path) -> dict[str, Any]:
    """Return the comparison in the JSON of either command. It is empty if the student has no verdict."""
    content = json.loads(file.read_text("utf-8")) if file.is_file() else {}
    if "verdict" in content:
        return dict(content)
    for result in content.values():  # `pdmd bench` writes each result, and the student's has the comparison
        if "comparison" in result:
            return dict(result["comparison"])
    return {}


def pull_request() -> dict[str, Any]:
    """Return what GitHub's event says about its pull request. It is empty for other events."""
    event = json.loads(Path(os.environ["GITHUB_EVENT_PATH"]).read_text("utf-8"))
    return dict(event.get("pull_request", {}))


def titled(failure: str, titles: dict[str, str]) -> str:
    """A failure with its metric's title in place of the gate's name, as the comment and the page have it."""
    gate, colon, rest = failure.partition(":")
    return titles.get(gate, gate) + colon + rest


def write(variable: str, text: str) -> None:
    """Append text to the file named by one of GitHub's environment variables."""
    with Path(os.environ[variable]).open("a", encoding="utf-8") as file:
        file.write(text)


def escaped(text: str, delimiters: str = "") -> str:
    """Escape text for a workflow command, which ends at a line break. A property also needs its `delimiters`
    escaped."""
    for character in ("%", "\r", "\n", *delimiters):
        text = text.replace(character, f"%{ord(character):02X}")
    return text


def shortened(text: str) -> str:
    """The text, cut to the maximum length of a comment. The folded sections are dropped first."""
    if len(text) <= MAX_COMMENT_LENGTH:
        return text
    return text[: text.find("\n<details>")][:MAX_COMMENT_LENGTH] + "\n\nThe job's summary has the rest.\n"


def comment(text: str) -> None:
    """Post the comment on the pull request, or update our earlier comment. A failure here does not change the exit
    code, since the job summary has the same text."""
    number = pull_request().get("number")
    if not number:
        return
    issues = f"{os.environ['GITHUB_API_URL']}/repos/{os.environ['GITHUB_REPOSITORY']}/issues"
    problem = ""
    for pause in RETRY_DELAYS:
        time.sleep(pause)
        try:
            if comment_id := find_comment(f"{issues}/{number}/comments", text.partition("\n")[0]):
                call_api("PATCH", f"{issues}/comments/{comment_id}", {"body": text})
            else:
                call_api("POST", f"{issues}/{number}/comments", {"body": text})
            return
        except REQUEST_ERRORS as error:
            problem = escaped(str(error))
    advice = "The token needs `permissions: pull-requests: write`, which forks do not get"
    print(f"::notice::no comment on the pull request ({problem}); the job's summary has the answer. {advice}")


def find_comment(url: str, first_line: str) -> int | None:
    """The id of our earlier comment, which begins with `first_line`. Imitations by strangers are ignored."""
    for page in range(1, 100):
        comments = call_api("GET", f"{url}?per_page={PER_PAGE}&page={page}")
        for row in comments:
            is_person = (row.get("user") or {}).get("type") == "User"  # the job's own token makes it a bot's
            stranger = is_person and row.get("author_association") not in ("OWNER", "MEMBER", "COLLABORATOR")
            if row["body"].startswith(first_line) and not stranger:
                return int(row["id"])
        if len(comments) < PER_PAGE:
            break
    return None


def call_api(method: str, url: str, content: dict[str, str] | None = None) -> Any:
    """Send a request to GitHub's API and return the parsed JSON response."""
    headers = {"Authorization": f"Bearer {os.environ['TOKEN']}", "Accept": "application/vnd.github+json"}
    data = None if content is None else json.dumps(content).encode()
    request = urllib.request.Request(url, data, headers, method=method)
    with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
        return json.load(response)


if __name__ == "__main__":
    sys.exit(main())
