"""`python scrambled.py` runs pdmd's comparisons with every sentence in their code scrambled, each in a way of its own.

It reads a JSON list of the arguments of `pdmd.compare` from its standard input, and prints what decides in each.
"""

import ast
import json
import random
import re
import sys
from importlib.machinery import SourceFileLoader
from pathlib import Path
from string import ascii_lowercase
from types import CodeType
from typing import Any

BENCHMARK = Path(__file__).resolve().parents[2] / "benchmark"
PARTS = "artefacts", "compare", "judge.py", "judging", "render", "report.py", "same_seed", "unpaired"
#: Text that is the object or the argument of these calls is data: a list of names, or a pattern.
DATA_CALLS = "split", "compile"
WORD_OR_FIELD = re.compile(r"\{.*?\}|[a-z]+")


def scrambled(text: str, rng: random.Random) -> str:
    """The text with other letters in its words. The fields of a format stay."""

    def other_word(match: re.Match[str]) -> str:
        return match[0] if match[0].startswith("{") else "".join(rng.choices(ascii_lowercase, k=len(match[0])))

    return WORD_OR_FIELD.sub(other_word, text)


class Scrambler(ast.NodeTransformer):
    """A sentence is a string with a space in it."""

    def __init__(self, seed: str) -> None:
        self.rng = random.Random(seed)

    def visit_Call(self, node: ast.Call) -> ast.AST:
        is_data = isinstance(node.func, ast.Attribute) and node.func.attr in DATA_CALLS
        return node if is_data else self.generic_visit(node)

    def visit_Constant(self, node: ast.Constant) -> ast.AST:
        if isinstance(node.value, str) and " " in node.value:
            node.value = scrambled(node.value, self.rng)
        return node


def scramble_imports() -> None:
    plain_code = SourceFileLoader.get_code

    def get_code(loader: SourceFileLoader, name: str) -> CodeType | None:
        path = Path(loader.path).resolve()
        if not any(path.is_relative_to(BENCHMARK / part) for part in PARTS):
            return plain_code(loader, name)
        return compile(Scrambler(name).visit(ast.parse(path.read_bytes())), path, "exec")

    SourceFileLoader.get_code = get_code


def decisions(comparison: Any) -> dict[str, Any]:
    """All that the rules have decided, without any words."""
    from pdmd.benchmark.judging.checks import WORST_FIRST

    checks = []
    for check in comparison.checks:
        causes = [damage.cause for damage in getattr(check.evidence, "damage", ())]
        if check.status in WORST_FIRST:
            marks = [getattr(check, mark, False) for mark in ("would_fail", "is_repeat")]  # a pair's check has neither
            checks.append([check.name, check.status, check.decides, *marks, causes])
    return {"verdict": comparison.verdict, "checks": checks}


if __name__ == "__main__":
    scramble_imports()
    import pdmd

    comparisons = [pdmd.compare(**arguments) for arguments in json.load(sys.stdin)]
    print(json.dumps([[decisions(comparison), str(comparison)] for comparison in comparisons]))
