"""Sets up the process before torch is loaded.

_imports.py      finds benchmark/ and prompts/ in a checkout, and installs the hook of _torchvision.py
_torchvision.py  makes torchvision importable beside a CPU-only torch
_allocator.py    lets the allocator reuse the memory of freed tensors
_openmp.py       keeps other work on the machine from stalling torch's threads
"""
