"""Lists the generated folders that an earlier commit reads differently from the checkout.

    python -m tests.scripts.folder_differences COMMIT [--cases 1500] [--work FOLDER]

Each case is a base's folder and a student's (tests/support/generated_folders.py). Both versions run the COMMANDS on it,
and are stopped where they would begin to measure. The script compares what each has read by then: the suite, the
samples, their prompts and seeds, and the pairs. It prints each kind of difference with a count and an example, and
exits with 1 if there is any.

With --work, the folders and the commit's answers are kept, so that you can look at a case, and a second run is quicker.
"""

import argparse
import contextlib
import io
import json
import os
import subprocess
import sys
import tarfile
import tempfile
from collections import defaultdict
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pdmd
from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_set import PromptSet, parse_prompts

ROOT = Path(__file__).parents[2]
COMMANDS = {
    "bench --suite motion": lambda base, student: pdmd.bench("motion", [], media=[student]),
    "bench --suite diversity": lambda base, student: pdmd.bench("diversity", [], media=[student]),
    "compare": lambda base, student: pdmd.compare(base, student),
    "compare --suite motion": lambda base, student: pdmd.compare(base, student, suite="motion"),
    "compare --same-seed": lambda base, student: pdmd.compare(base, student, same_seed=True),
}
#: What is compared. A case counts under the first aspect in which it differs.
ASPECTS = ("outcome", "suite", "samples", "prompts", "seeds", "pairs", "why", "notes")


class Stopped(BaseException):
    """Ends a command before it measures. Its argument is what the command has read, by aspect."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("commit")
    parser.add_argument("--cases", type=int, default=1500)
    parser.add_argument("--work", type=Path)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        work = (arguments.work or Path(temporary)).resolve() / f"{arguments.cases}-cases"
        cases = write_cases(work, arguments.cases)
        earlier = answers_of(arguments.commit, work)
        differences = group_differences(cases, earlier, answers_of(None, work))
    for kind, examples in sorted(differences.items()):
        commands = sum(map(len, examples.values()))
        print(f"{kind}: {len(examples)} cases, {commands} commands\n{next(iter(examples.values()))[0]}\n")
    different = {case for examples in differences.values() for case in examples}
    print(f"{len(different)} of {len(cases)} cases differ from {arguments.commit}")
    sys.exit(bool(different))


def write_cases(work: Path, count: int) -> list[dict[str, Any]]:
    from tests.support.generated_folders import write_case  # the earlier commit does not have it

    listing = work / "cases.json"
    if not listing.is_file():
        cases = []
        for seed in range(count):
            case = write_case(work / str(seed), seed)
            folders = [str(folder.relative_to(work)) for folder in case.folders]
            layouts = " and ".join(dict.fromkeys(style.layout for style in case.styles))
            cases.append({"folders": folders, "layouts": layouts, "styles": [str(style) for style in case.styles]})
        listing.write_text(json.dumps(cases))
    return json.loads(listing.read_text())


def answers_of(commit: str | None, work: Path) -> list[dict[str, Any]]:
    """Return what a commit, or else the checkout, reads in each case, by command. It runs in a process of its own."""
    answers = work / f"{commit or 'checkout'}.json"
    if commit is None or not answers.is_file():
        with tempfile.TemporaryDirectory() as package:
            if commit:
                unpack(commit, Path(package))
            reader = [sys.executable, "-P", __file__, "--answer", str(answers)]
            subprocess.run(reader, cwd=work, env=os.environ | {"PYTHONPATH": package}, check=True)
    return json.loads(answers.read_text())


def unpack(commit: str, folder: Path) -> None:
    """Write a commit's package into a folder, as its wheel would be installed."""
    for source, target in ("pdmd", "pdmd"), ("benchmark", "pdmd/benchmark"), ("prompts", "pdmd/prompts"):
        archive = subprocess.check_output(["git", "archive", f"{commit}:{source}"], cwd=ROOT)
        with tarfile.open(fileobj=io.BytesIO(archive)) as files:
            files.extractall(folder / target, filter="data")


def group_differences(
    cases: list[dict[str, Any]], earlier: list[dict[str, Any]], today: list[dict[str, Any]]
) -> dict[str, dict[int, list[str]]]:
    """Return a description of each difference, by its kind and then by the number of its case."""
    differences: dict[str, dict[int, list[str]]] = defaultdict(lambda: defaultdict(list))
    for number, case in enumerate(cases):
        for command in COMMANDS:
            then, now = earlier[number][command], today[number][command]
            aspect = next((aspect for aspect in ASPECTS if then.get(aspect) != now.get(aspect)), None)
            if aspect is None:
                continue
            change = f"{then['outcome']} -> {now['outcome']}" if aspect == "outcome" else f"other {aspect}"
            lines = [f"  case {number}: pdmd {command}", *(f"    {style}" for style in case["styles"])]
            for when, answer in ("then", then), ("now", now):
                lines.append(f"    {when}: {answer.get('error') or answer.get(aspect)}"[:240])
            differences[f"{case['layouts']}: {change}"][number].append("\n".join(lines))
    return differences


# What follows runs in the process of one version.


def answer_all(file: Path) -> None:
    answers = []
    with (
        patch("pdmd.benchmark.suites.parse_prompts", first_prompts),
        patch("pdmd.benchmark.run.make_results", stop_before_measuring),
        patch("pdmd.benchmark.compare.same_seed.check_all", stop_before_checking),
        patch("pdmd.benchmark.compare.pairs_or_sets.check_in_reach", create=True),
        patch("pdmd.benchmark.compare.pairs_or_sets.load", side_effect=Stopped({"suite": ["as sets"]})),
    ):
        for case in json.loads(Path("cases.json").read_text()):
            answers.append({name: answer(command, case["folders"]) for name, command in COMMANDS.items()})
    file.write_text(json.dumps(answers))


@cache
def first_prompts(*arguments: Any) -> PromptSet:
    """Cut a suite to a few more prompts than a case uses. Reading all of them would take most of the time."""
    prompts = parse_prompts(*arguments)
    return replace(prompts, prompts=prompts.prompts[:8])


def answer(command: Any, folders: list[str]) -> dict[str, Any]:
    try:
        with contextlib.redirect_stderr(io.StringIO()), contextlib.redirect_stdout(io.StringIO()):
            command(*folders)
    except Stopped as stopped:
        return {"outcome": "read", **stopped.args[0]}
    except UserError as error:
        return {"outcome": "refused", "error": str(error)}
    except Exception as error:
        return {"outcome": "crashed", "error": repr(error)}
    return {"outcome": "finished"}


def stop_before_measuring(request: Any, folders: Any, gates: Any = None) -> None:
    """Partners have the same prompt id and seed, so these two show the pairs."""
    read: dict[str, list[Any]] = defaultdict(list)
    read["suite"] = [request.suite.name, "images" if request.suite.frames == 1 else "clips"]
    for folder in folders:
        read["samples"].append([sample.file for sample in folder.samples])
        read["prompts"].append([folder.domain, folder.prompts, *((row.id, row.prompt) for row in folder.samples)])
        read["seeds"].append([sample.seed for sample in folder.samples])
        read["why"].append([sample.why for sample in folder.samples])
        read["notes"].append(folder.record["model"].get("paired"))
    raise Stopped(read)


def stop_before_checking(pairs: Any, *_: Any) -> None:
    partners = [[pair.prompt, str(pair.reference), str(pair.new)] for pair in pairs]
    raise Stopped({"samples": [pair.name for pair in pairs], "pairs": partners})


if __name__ == "__main__":
    if sys.argv[1:2] == ["--answer"]:
        answer_all(Path(sys.argv[2]))
    else:
        main()
