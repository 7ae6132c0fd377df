"""Version 0.3.0, docs/cifar.md and docs/train.md: distil a U-Net, train it longer, and use the export in diffusers."""

from pathlib import Path

from common import run, settings  # isort: skip (pdmd comes first, because torchvision needs it)

import numpy as np
import torch
from diffusers import DDIMPipeline, DDPMPipeline, DDPMScheduler, UNet2DModel

from pdmd.sample import load_model

torch.manual_seed(1)
blocks = {"down_block_types": ["DownBlock2D"], "up_block_types": ["UpBlock2D"], "block_out_channels": [16]}
unet = UNet2DModel(sample_size=8, layers_per_block=1, norm_num_groups=4, **blocks)
DDPMPipeline(unet, DDPMScheduler(prediction_type="v_prediction")).save_pretrained("tiles")

run("train", "--teacher", "tiles", *settings("generator_steps=2", "batch=2", "probe_every=0", "dtype=float32"))
run("train", "--resume", "--out", "runs/tiles-path", *settings("generator_steps=3"))
assert Path("runs/tiles-path/student-000002").is_dir()
run("export", "runs/tiles-path", "exported")

pipeline = DDIMPipeline.from_pretrained("exported")
(image,) = pipeline(generator=torch.Generator().manual_seed(7), num_inference_steps=4).images
by_pdmd = load_model("runs/tiles-path").generate([""], seeds=[7], frames=None)[0, 0]
assert np.abs(np.asarray(image, int) - by_pdmd).max() <= 1
