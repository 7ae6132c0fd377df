"""Version 0.1.0, docs/export.md and docs/families.md: sample the built-in models from Python."""

import numpy as np

from pdmd.sample import guided_flow, load_model, noise
from pdmd.teachers import Compute, Pictured, load_teacher

PROMPT = "a blue square"

model = load_model("sprites", steps=3, compute=Compute("float32", device="cpu"))
clips = model.generate([PROMPT, PROMPT], seeds=[4, 5], frames=None)
assert clips.dtype == np.uint8
assert clips.shape == (2, model.frames, 64, 64, 3)
assert (clips[0] != clips[1]).any()

# The same by hand, with the teacher's parts.
teacher = load_teacher("sprites")
latents = guided_flow(teacher, noise(teacher, [4], model.frames), teacher.encode([PROMPT]), teacher.grid(3))
assert np.abs(np.asarray(teacher.decode(latents))[0].astype(int) - clips[0]).mean() < 1

from_an_image = load_model("sprites-i2v", steps=2)
clip = from_an_image.generate([Pictured(f"{PROMPT} moving right", clips[0, 0])], seeds=[0], frames=None)
assert clip.shape == clips[:1].shape
