"""Writes a pipeline with the architecture of Wan2.1-1.3B and random weights, for the parts that run at its real size.

The transformer and the autoencoder have their published sizes, so their time and memory are those of the real model.
The text encoder has a single layer of the published width.
"""

import json
from pathlib import Path

import torch
from diffusers import UniPCMultistepScheduler, WanPipeline
from transformers import UMT5Config, UMT5EncoderModel

from pdmd.teachers.sources.built_in import SHIPPED
from pdmd.teachers.sources.published import PUBLISHED, build_part
from tests.support.tiny_pipelines import build_tokenizer

#: The settings of the tiny stand-in, with which the parts are tried on a CPU.
TINY_SETTINGS = {"domain": "open", "frames": 5, "fps": 16, "height": 32, "width": 32, "guidance": 3.0, "steps": 2}


def write_wan(folder: Path, device: str, tiny: bool, **settings: object) -> Path:
    """Write the pipeline into `folder`, with these `settings` in its pdmd.json. With `tiny`, it is `sprites`."""
    scheduler = UniPCMultistepScheduler(use_flow_sigmas=True, flow_shift=3.0, prediction_type="flow_prediction")
    if tiny:
        pipeline = WanPipeline.from_pretrained(SHIPPED["sprites"], scheduler=scheduler)
        settings = TINY_SETTINGS | settings
    else:
        blueprint = PUBLISHED["wan2.1-1.3b"].blueprint
        tokenizer = build_tokenizer()
        tokenizer.model_max_length = 512
        encoder_config = UMT5Config(vocab_size=len(tokenizer), d_model=4096, d_ff=512, num_layers=1, num_heads=8)
        torch.manual_seed(0)
        with torch.device(device):
            transformer, vae = build_part(blueprint.transformer), build_part(blueprint.vae)
            pipeline = WanPipeline(tokenizer, UMT5EncoderModel(encoder_config), vae, scheduler, transformer)
    pipeline.save_pretrained(folder)
    (folder / "pdmd.json").write_text(json.dumps(settings))
    del pipeline
    torch.cuda.empty_cache()
    return folder
