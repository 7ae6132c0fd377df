"""Sets up the process before torch is loaded. Open _imports.py first.

`import pdmd` uses the first three files. Only the program `pdmd` uses the other two, which make it faster on a CPU.

_imports.py      finds benchmark/, prompts/ and docs/ in a checkout, and installs the hook of _torchvision.py
_torchvision.py  makes torchvision importable beside a CPU-only torch
_telemetry.py    turns off ONNX Runtime's telemetry
_allocator.py    lets the allocator reuse the memory of freed tensors
_openmp.py       keeps other work on the machine from stalling torch's threads
"""
