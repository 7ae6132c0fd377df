"""The survey in reports/pipelines: what pdmd does with each tiny pipeline of tests/support/further_pipelines.py.

    python -m tests.scripts.pipeline_survey [NAME ...]

A row has the largest difference between pdmd's sample and diffusers', in grey levels, and what the dry run, a training
of two updates, and sampling its student have answered.
"""

import contextlib
import io
import json
import os
import sys
import tempfile
from pathlib import Path
from unittest.mock import patch

import pdmd  # noqa: F401  # isort: skip  # diffusers needs it for torchvision

import diffusers
import numpy as np
import torch

from pdmd.__main__ import main
from pdmd.errors import UserError
from pdmd.media.pixels import as_pixels
from pdmd.sample import load_model
from pdmd.teachers.sources.kinds import length_argument
from tests.support import stock_pipelines
from tests.support.further_pipelines import BUILDERS
from tests.support.round_trip import SHORT_RUN
from tests.support.stock_pipelines import PROMPTS


def answer(*words: object) -> str:
    """Run a command, and return "yes" or its last line."""
    printed = io.StringIO()
    code = None
    arguments = patch.object(sys, "argv", ["pdmd", *map(str, words)])
    with arguments, contextlib.redirect_stdout(printed), contextlib.redirect_stderr(printed):
        try:
            main()
        except SystemExit as stop:
            code = stop.code
    return f"exit code {code}: {printed.getvalue().splitlines()[-1]}" if code else "yes"


def difference_from_diffusers(folder: Path) -> int:
    """Return by how many grey levels pdmd's sample differs from that of a plain call with the same settings."""
    settings = json.loads((folder / "pdmd.json").read_text())
    pipeline = diffusers.DiffusionPipeline.from_pretrained(folder)
    pipeline.set_progress_bar_config(disable=True)
    if isinstance(pipeline, diffusers.AllegroPipeline):  # as in its example
        pipeline.vae.enable_tiling()
    names = {"height": "height", "width": "width", "steps": "num_inference_steps", "negative_prompt": "negative_prompt"}
    names["frames"] = length_argument(type(pipeline))
    arguments = {names[key]: value for key, value in settings.items() if key in names} | settings.get("call", {})
    model = load_model(folder)
    if isinstance(pipeline, diffusers.ZImagePipeline):  # pdmd has the makers' default, and not diffusers'
        arguments["guidance_scale"] = model.settings.guidance - 1
    output = pipeline(prompt=PROMPTS[0], generator=torch.Generator().manual_seed(0), output_type="np", **arguments)
    ours = model.generate(PROMPTS[:1], [0])[0]
    return int(np.abs(as_pixels(output[0]).astype(int) - ours).max())


def row(name: str) -> str:
    model = stock_pipelines.save(BUILDERS[name], Path(name), noise="pipeline")
    try:
        difference = str(difference_from_diffusers(model))
    except UserError as error:
        difference = f"refused: {error}"
    Path("prompts.txt").write_text("\n".join(PROMPTS))
    settings = [f"--set={setting}" for setting in (*SHORT_RUN, "prompts=prompts.txt", "batch=2", "dtype=float32")]
    train = "train", "--teacher", model, "--method=phased", *settings
    answers = [answer(*train, "--dry-run"), answer(*train, "--out=run")]
    answers.append(answer("sample", "run", "--prompt", PROMPTS[1]) if answers[-1] == "yes" else "")
    return f"| {' | '.join([name, difference, *answers])} |"


if __name__ == "__main__":
    print("| model | difference | dry run | trains | its student samples |\n|---|---|---|---|---|")
    for name in sys.argv[1:] or BUILDERS:
        with tempfile.TemporaryDirectory() as temporary, contextlib.chdir(temporary):
            os.environ["PDMD_CACHE"] = temporary
            print(row(name), flush=True)
