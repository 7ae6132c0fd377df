"""The program reuses the memory of freed tensors, but does not hoard it. The tests count page faults, not seconds."""

import os
import platform
import subprocess
import sys

import pytest

from pdmd.io.startup._allocator import USER_SETTINGS

pytestmark = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc")

TWO_PASSES = """
import contextlib, resource, sys
from pdmd.__main__ import main

blocks, megabytes = map(int, sys.argv[1:])
sys.argv = ["pdmd", "--version"]
with contextlib.suppress(SystemExit):
    main()

def page_faults():
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    activations = [b"x" * (megabytes * 2**20) for _ in range(blocks)]
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before

print(page_faults(), page_faults())
"""


def is_reused(blocks: int, megabytes: int, **settings: str) -> bool:
    """Whether blocks of this size cost hardly any page faults when they are allocated a second time."""
    env = {name: value for name, value in os.environ.items() if name not in (*USER_SETTINGS, "GLIBC_TUNABLES")}
    command = [sys.executable, "-c", TWO_PASSES, str(blocks), str(megabytes)]
    output = subprocess.check_output(command, env=env | settings, text=True)
    first, second = map(int, output.split()[-2:])
    if first == 0:
        pytest.skip("this kernel does not count page faults")
    return second < first / 20


def test_a_second_pass_reuses_the_memory_of_the_first() -> None:
    assert is_reused(blocks=20, megabytes=4)


@pytest.mark.parametrize(("blocks", "megabytes"), [(2, 40), (30, 10)])
def test_large_blocks_and_large_amounts_go_back_to_the_kernel(blocks: int, megabytes: int) -> None:
    assert not is_reused(blocks, megabytes)


@pytest.mark.parametrize(
    "settings", [{"MALLOC_TRIM_THRESHOLD_": "0"}, {"GLIBC_TUNABLES": "glibc.malloc.trim_threshold=0"}]
)
def test_the_users_own_settings_come_first(settings: dict[str, str]) -> None:
    assert not is_reused(blocks=20, megabytes=4, **settings)
