"""Runs a workflow through ComfyUI's own executor: `python runner.py CHECKOUT FOLDER`. It imports nothing of pdmd.

FOLDER is ComfyUI's base directory, and also has these files:

job.json                the workflow, the tensors' shapes in the published model, and what to replace by a stand-in
conditions.safetensors  what the stand-ins for the encoders return

The runner writes report.json, and the last sampler's latent into latent.safetensors.
"""

import asyncio
import json
import logging
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import torch
from safetensors.torch import load_file, save_file
from torch import Tensor

#: The files of comfy_extras that have the workflows' nodes.
EXTRAS = "clip_sdxl cond custom_sampler flux hunyuan latent lt model_advanced primitive sd3 video wan".split()


def main(checkout: Path, folder: Path) -> None:
    job = json.loads((folder / "job.json").read_text())
    start_comfyui(checkout, folder)
    import comfyui_version

    report: dict[str, Any] = {"version": comfyui_version.__version__}
    published = published_config(job["published_shapes"])
    report["names"] = lora_names(published)
    if job["sizes"]:
        use_small_sizes(published, job["sizes"])
    if job["tiny_wan_decoder"]:
        write_wan_autoencoder(folder / "models" / "vae" / job["tiny_wan_decoder"])
    conditions = load_file(folder / "conditions.safetensors")
    use_stand_ins(job["stand_ins"], conditions, published.latent_format, report)
    watch(folder, report)
    execute(job["workflow"])
    (folder / "report.json").write_text(json.dumps(report))


def start_comfyui(checkout: Path, folder: Path) -> None:
    """Import ComfyUI for a CPU and float32, with the nodes that the workflows need. No server is started."""

    def forbid_network(event: str, _: tuple) -> None:
        if event in ("socket.connect", "socket.getaddrinfo", "socket.sendto"):
            raise OSError("the check runs without a network")

    sys.addaudithook(forbid_network)
    sys.path[0] = str(checkout)
    precision = "--fp32-unet", "--fp32-vae", "--fp32-text-enc"
    sys.argv = ["main.py", "--cpu", "--offline", *precision, "--base-directory", str(folder)]
    import comfy.options

    comfy.options.enable_args_parsing()
    import nodes

    for name in EXTRAS:
        file = checkout / "comfy_extras" / f"nodes_{name}.py"
        assert asyncio.run(nodes.load_custom_node(str(file), module_parent="comfy_extras")), file


def published_config(shapes: dict[str, list[int]]) -> Any:
    """Return the configuration that ComfyUI detects for a file with tensors of these shapes."""
    import comfy.model_detection

    tensors = {name: torch.empty(shape, device="meta") for name, shape in shapes.items()}
    config = comfy.model_detection.model_config_from_unet(tensors, "")
    config.set_inference_dtype(torch.float32, None)
    return config


def lora_names(config: Any) -> list[str]:
    """Return the names that ComfyUI accepts for the layers in a LoRA file of this model."""
    import comfy.lora

    model = config.get_model({}, device=torch.device("meta"))
    weights = model.state_dict()
    names = []
    for name, target in comfy.lora.model_lora_keys_unet(model, {}).items():
        weight = target if isinstance(target, str) else target[0]  # a part of a fused layer comes with its rows
        if weight in weights:
            names.append(name)
    return names


def use_small_sizes(published: Any, sizes: dict[str, int]) -> None:
    """Make the loader build the published architecture with other sizes, for models whose widths it does not detect."""
    import comfy.model_detection

    def small_config(*_: Any, **__: Any) -> Any:
        return type(published)(published.unet_config | sizes)

    comfy.model_detection.model_config_from_unet = small_config


def write_wan_autoencoder(file: Path) -> None:
    """Write Wan2.1's autoencoder with few channels and random weights."""
    from comfy.ldm.wan.vae import WanVAE

    vae = WanVAE(dim=8, z_dim=16, temperal_downsample=[False, True, True])
    rng = torch.Generator().manual_seed(0)
    save_file({name: 0.2 * torch.randn(x.shape, generator=rng) for name, x in vae.state_dict().items()}, file)


def use_stand_ins(parts: list[str], conditions: dict[str, Tensor], latent_format: Any, report: dict[str, Any]) -> None:
    """Make ComfyUI's loaders return stand-ins for some `parts`, which hand back the `conditions`."""
    import comfy.clip_vision
    import comfy.sd

    if "text encoder" in parts:
        extras = {name: conditions[name] for name in ("pooled_output", "attention_mask") if name in conditions}
        report["encoder_options"] = options = {}
        encoder = SimpleNamespace(
            clone=lambda: encoder,
            load_sd=lambda *_, **__: ([], []),
            tokenize=lambda _: {"l": [], "g": []},
            set_tokenizer_option=options.__setitem__,
            encode_from_tokens_scheduled=lambda _, add_dict={}: [[conditions["embeds"], extras | add_dict]],
        )
        comfy.sd.CLIP = comfy.sd.load_clip = lambda *_, **__: encoder
    if "autoencoder" in parts:
        vae = SimpleNamespace(
            throw_exception_if_invalid=lambda: None,
            patcher=SimpleNamespace(),
            encode=lambda _: latent_format.process_out(conditions["first_frame"]),
            decode=lambda _: torch.zeros(1, 32, 32, 3),
        )
        comfy.sd.VAE = lambda *_, **__: vae
    if "image_embeds" in conditions:
        output = SimpleNamespace(penultimate_hidden_states=conditions["image_embeds"])
        comfy.clip_vision.load = lambda _: SimpleNamespace(encode_image=lambda *_, **__: output)


def watch(folder: Path, report: dict[str, Any]) -> None:
    """Record ComfyUI's warnings, the number of weights that each LoRA patches, and each sampler's latent."""
    import comfy.lora
    import comfy.sample

    report |= {"warnings": [], "patched": []}
    handler = logging.Handler(logging.WARNING)
    handler.emit = lambda record: report["warnings"].append(record.getMessage())
    logging.getLogger().addHandler(handler)
    load_lora, sample = comfy.lora.load_lora, comfy.sample.sample_custom

    def counting(*args: Any, **kwargs: Any) -> Any:
        patches = load_lora(*args, **kwargs)
        report["patched"].append(len(patches))
        return patches

    def saving(model: Any, *args: Any, **kwargs: Any) -> Tensor:
        latent = sample(model, *args, **kwargs)
        save_file({"latent": model.model.process_latent_in(latent).contiguous()}, folder / "latent.safetensors")
        return latent

    comfy.lora.load_lora, comfy.sample.sample_custom = counting, saving


def execute(workflow: dict[str, Any]) -> None:
    """Validate the workflow and run it, as ComfyUI's server would."""
    import execution

    is_valid, error, outputs, node_errors = asyncio.run(execution.validate_prompt("check", workflow, None))
    assert is_valid, (error, node_errors)
    assert not node_errors, node_errors
    server = Mock(client_id=None, last_node_id=None, sockets_metadata={})
    cache = {"lru": 0, "ram": 0, "ram_inactive": 0}
    executor = execution.PromptExecutor(server, cache_type=execution.CacheType.CLASSIC, cache_args=cache)
    executor.execute(workflow, "check", {}, outputs)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
