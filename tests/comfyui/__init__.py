"""Tests of the files for ComfyUI.

check_workflows.py  runs each model's workflow in a checkout of ComfyUI: `nox -s comfyui -- DIR`. Otherwise pytest does
                    not collect this file
models.py           the small pipelines for that check, at the widths that ComfyUI requires
runner.py           the process in which ComfyUI runs
layers.json         the names that ComfyUI accepts in a LoRA file of each architecture. The check renews it
students.py         writes the students, and reads the names in their files
test_files.py       the ordinary tests, which need no ComfyUI
"""
