"""Version 0.4.0, docs/pipelines.md: a pdmd.json names a stock pipeline and its call, and diffusers loads the student's
LoRA. The argument is a folder of Stable Diffusion."""

import json
import sys
from pathlib import Path

from common import run, settings  # isort: skip (pdmd comes first, because torchvision needs it)

from diffusers import DiffusionPipeline

from pdmd.sample import load_model

Path("banner").mkdir()
call = {"height": 32, "width": 64}
Path("banner/pdmd.json").write_text(json.dumps({"base": sys.argv[1], "call": call}))
Path("prompts.txt").write_text("a red circle\na blue square\n")
short = settings("generator_steps=1", "batch=2", "probe_every=0", "ema=0", "student_rank=2", "prompts=prompts.txt")
run("train", "--teacher", "banner", *short)
run("export", "runs/banner-trajectory", "lora", "--format", "lora")
assert load_model("lora").generate(["a red circle"], seeds=[0], frames=None).shape == (1, 1, 32, 64, 3)

pipeline = DiffusionPipeline.from_pretrained(sys.argv[1])
pipeline.load_lora_weights("lora", weight_name="expert_1.safetensors")
assert any(weight.any() for name, weight in pipeline.unet.named_parameters() if "lora_B" in name)
