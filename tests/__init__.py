"""pdmd's tests. Most folders mirror pdmd/ and benchmark/. The others:

method/      the core, against closed forms
options/     every option of the main commands, by its effect
formats/     every documented format, through every command that takes it
caches/      every cache, against an empty cache
gpu_matrix/  whole runs on simulated GPUs, with every pair of settings
acceptance/  the manual's commands, typed into a terminal
released/    what earlier releases offered and stored
docs/        the manual's links, commands and tables, and the examples
comfyui/     the LoRA files and workflows for ComfyUI, and the check behind `nox -s comfyui`
support/     helpers: tiny pipelines, simulated GPUs, damaged files
sessions/    the programs behind `nox -s quickstart`, `demo`, `regression` and `site`
gpu_test/    the program behind `nox -s gpu`, and its tests
scripts/     programs that make a report's figures or a generated page
"""
