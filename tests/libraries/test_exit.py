"""The end of a command."""

import subprocess
import sys

import pytest

PROGRAM = """
import atexit, gc, sys
from pdmd.__main__ import _collect_garbage_rarely
atexit.register(lambda: print(gc.get_freeze_count() > 1000))
_collect_garbage_rarely()
sys.modules.update(dict.fromkeys(sys.argv[1:], sys))
"""


@pytest.mark.parametrize(("modules", "is_frozen"), [([], True), (["triton"], False)])
def test_the_last_collection_is_skipped_unless_triton_is_loaded(modules, is_frozen):
    """pip's usual torch brings triton, which prints 30 lines about objects that were never collected."""
    printed = subprocess.check_output([sys.executable, "-c", PROGRAM, *modules], text=True)
    assert printed.strip() == str(is_frozen)
