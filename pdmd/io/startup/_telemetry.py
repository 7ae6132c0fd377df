"""Turns off ONNX Runtime's telemetry as a side effect of being imported, unless the user has set the variable.

The telemetry is on by default, and the variable counts only if it is set before that library starts. diffusers imports
the library whenever it loads a pipeline, so this concerns more than the suite `text`.
"""

import os

os.environ.setdefault("ORT_DISABLE_TELEMETRY", "1")
