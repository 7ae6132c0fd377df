"""Lets glibc's allocator reuse the memory of freed tensors.

torch has no caching allocator on the CPU. By default, glibc returns a layer's activations to the kernel, and the next
layer pays a page fault for every 4 KiB that it gets back. Only the program `pdmd` changes this, not `import pdmd`.
"""

import ctypes
import os
import platform

#: The parameters of mallopt(3), from malloc.h.
M_TRIM_THRESHOLD, M_MMAP_THRESHOLD = -1, -3
#: Allocations above this size use mmap, so freeing them returns their memory to the kernel.
MMAP_THRESHOLD_BYTES = 32 * 2**20
#: glibc shrinks the heap once this much memory is free at its top.
TRIM_THRESHOLD_BYTES = 256 * 2**20
#: The environment variables with which a user makes the same choice.
USER_SETTINGS = ("MALLOC_TRIM_THRESHOLD_", "MALLOC_MMAP_THRESHOLD_", "MALLOC_MMAP_MAX_", "MALLOC_TOP_PAD_")


def reuse_freed_memory() -> None:
    """Keep freed memory for the next tensors. Does nothing without glibc, or if the user has tuned the allocator."""
    if platform.system() != "Linux" or platform.libc_ver()[0] != "glibc":
        return
    if any(name in os.environ for name in USER_SETTINGS) or "glibc.malloc." in os.environ.get("GLIBC_TUNABLES", ""):
        return
    libc = ctypes.CDLL(None)
    # Setting only the trim threshold would freeze the mmap threshold at its initial 128 KiB.
    if libc.mallopt(M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES):
        libc.mallopt(M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES)
