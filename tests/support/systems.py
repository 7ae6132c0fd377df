"""Marks for tests that cannot run on every system."""

import sys

import pytest

needs_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux: /proc, or file names of any bytes")
needs_posix = pytest.mark.skipif(sys.platform == "win32", reason="needs the signals, pipes or terminals of POSIX")
