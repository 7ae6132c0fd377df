"""Version 0.14.0, docs/train.md: --teacher names the new folder of a student's teacher, and a run can record it."""

import shutil
from pathlib import Path

from common import run, settings

import pdmd

SHORT = settings("generator_steps=1", "batch=1", "fits=1", "pool=1", "prompt_count=2", "probe_every=0", "ema=0")

shutil.copytree(Path(pdmd.__file__).parent / "sprites" / "teacher", "rented")
run("train", "--teacher", "rented", "--method", "sgts", "--student", "lora", "--out", "run", *SHORT)
Path("rented").rename("home")

run("export", "run", "lora", "--format", "lora", "--teacher", "home")
assert pdmd.load_student("run", teacher="home").latents(["a blue square"], [0]).isfinite().all()
run("train", "--resume", "--out", "run", "--teacher", "home")
assert pdmd.load_student("run").latents(["a blue square"], [0]).isfinite().all()
