"""Version 0.15.0, docs/ci.md and docs/train.md: gates that extend the default ones, a LoRA on a student, and a file of
prompts for `pdmd sample`."""

from pathlib import Path

import numpy as np
from common import run, settings, write_clips
from safetensors.numpy import load_file, save_file

import pdmd
from pdmd.sample import load_model

SHORT = settings("generator_steps=1", "batch=1", "fits=1", "pool=1", "prompt_count=2", "probe_every=0", "ema=0")

write_clips("base", 7)
write_clips("slower", 6)
write_clips("frozen", 7, still=5)
Path("gates.toml").write_text('extends = "default"\n[gate.optical_flow]\nmargin = 0.05\n')
run("compare", "base", "slower", "--flow", "dis-2", "--without", "prompt_match")
run("compare", "base", "slower", "--flow", "dis-2", "--gates", "gates.toml", code=1)
run("compare", "base", "frozen", "--flow", "dis-2", "--gates", "gates.toml", code=1)

teacher = Path(pdmd.__file__).parent / "sprites" / "teacher"
rng, factors = np.random.default_rng(0), {}
for name, weight in load_file(teacher / "transformer" / "diffusion_pytorch_model.safetensors").items():
    if name.endswith(".to_v.weight"):
        layer = f"transformer.{name.removesuffix('.weight')}"
        factors[f"{layer}.lora_A.weight"] = rng.normal(0, 0.1, (2, weight.shape[1])).astype(np.float32)
        factors[f"{layer}.lora_B.weight"] = rng.normal(0, 0.1, (weight.shape[0], 2)).astype(np.float32)
save_file(factors, "style.safetensors")

run("train", "--teacher", str(teacher), "--method", "sgts", "--student", "lora", "--out", "run", *SHORT)
plain = load_model("run").latents(["a blue square"], [0])
styled = load_model("run", lora="style.safetensors").latents(["a blue square"], [0])
assert not styled.allclose(plain)

Path("prompts.txt").write_text("a blue square\na red circle\n")
run("sample", "run", "--lora", "style.safetensors", "--prompts", "prompts.txt", "--out", "clips")
assert len(list(Path("clips").rglob("*.mp4"))) == 2
