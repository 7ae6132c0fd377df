"""Shared helpers live in tests/support, so that a test file can be changed or moved without breaking another."""

import re
from pathlib import Path

TESTS = Path(__file__).parent
#: It searches the text and not the syntax tree, to find imports in the code for a subprocess too.
IMPORT_OF_A_TEST_FILE = re.compile(r"\b(?:from|import) +[\w.]*\btest_\w+|\btests(?:\.\w+)*\.test_\w+")


def test_no_file_imports_from_a_test_file():
    files = sorted(TESTS.rglob("*.py"))
    assert TESTS / "conftest.py" in files
    importers = [file for file in files if IMPORT_OF_A_TEST_FILE.search(file.read_text(encoding="utf-8"))]
    assert importers == []
