"""Samples a clip from ONNX graphs, without torch or pdmd.

pdmd export runs/sprites graphs --format onnx
python examples/sample_onnx.py    # reads the folder graphs, and writes frames.npy
"""

import json
import os

os.environ.setdefault("ORT_DISABLE_TELEMETRY", "1")  # onnxruntime reads it when it is imported

import numpy as np
import onnxruntime
import tokenizers

folder = "graphs"
tokenizer = tokenizers.Tokenizer.from_file(f"{folder}/tokenizer.json")
with open(f"{folder}/model.json") as file:
    model = json.load(file)


def run(graph, **inputs):
    return onnxruntime.InferenceSession(f"{folder}/{graph}.onnx").run(None, inputs)[0]


def encode(text):
    return run("prompt", tokens=np.array([tokenizer.encode(text).ids]))


prompt, negative = encode("a red circle"), encode(model["negative_prompt"])
guidance, levels = model["guidance"], model["grid"]

x = np.random.default_rng(0).standard_normal([1, *model["latent"]], np.float32)
for step, expert in enumerate(model["experts"]):
    t, s = levels[step], levels[step + 1]  # an Euler step from the noise level t down to s
    inputs = {"x": x, "t": np.array([t], np.float32)}
    v = run(f"expert_{expert}", prompt=prompt, **inputs)
    if guidance != 1:  # a teacher needs CFG, and a student does not
        v_negative = run(f"expert_{expert}", prompt=negative, **inputs)
        v = v_negative + guidance * (v - v_negative)
    x = x + (s - t) * v
frames = run("pixels", x=x)  # (1, 3, frames, height, width), from -1 to 1
np.save("frames.npy", frames)
