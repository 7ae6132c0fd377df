"""The metrics' networks with random values, in the layouts in which their makers publish them.

Nothing here comes from pdmd's own tables, so a reader that expects another layout fails.
"""

import hashlib
from pathlib import Path

import numpy as np


def musiq_shapes() -> dict[str, tuple[int, ...]]:
    """The parameters that google-research's musiq/model creates with flax 0.3.3, which its authors pin."""
    shapes: dict[str, tuple[int, ...]] = {}

    def add_stem_layer(convolution: str, norm: str, *kernel: int) -> None:
        shapes[f"{convolution}/kernel"] = kernel
        shapes[f"{norm}/scale"] = shapes[f"{norm}/bias"] = (1, 1, 1, kernel[-1])

    def add_dense(name: str, inputs: tuple[int, ...], outputs: tuple[int, ...]) -> None:
        shapes[f"{name}/kernel"], shapes[f"{name}/bias"] = inputs + outputs, outputs

    def add_norm(name: str) -> None:
        shapes[f"{name}/scale"] = shapes[f"{name}/bias"] = (384,)

    add_stem_layer("conv_root", "gn_root", 7, 7, 3, 64)
    for ending, side, channels in ("_proj", 1, 256), ("1", 1, 64), ("2", 3, 64), ("3", 1, 256):
        add_stem_layer(f"block1/unit1/conv{ending}", f"block1/unit1/gn{ending}", side, side, 64, channels)
    add_dense("embedding", (16384,), (384,))
    shapes["Transformer/posembed_input/pos_embedding"] = (1, 100, 384)
    shapes["Transformer/scaleembed_input/scale_embedding"] = (1, 3, 384)
    shapes["Transformer/cls"] = (1, 1, 384)
    for index in range(14):
        block = f"Transformer/encoderblock_{index}"
        add_norm(f"{block}/LayerNorm_0")
        for part in "query", "key", "value":
            add_dense(f"{block}/MultiHeadDotProductAttention_1/{part}", (384,), (6, 64))
        add_dense(f"{block}/MultiHeadDotProductAttention_1/out", (6, 64), (384,))
        add_norm(f"{block}/LayerNorm_2")
        add_dense(f"{block}/MlpBlock_3/Dense_0", (384,), (1152,))
        add_dense(f"{block}/MlpBlock_3/Dense_1", (1152,), (384,))
    add_norm("Transformer/encoder_norm")
    add_dense("head", (384,), (1,))
    return shapes


def write_musiq(file: Path) -> Path:
    """spaq_ckpt.npz: a flax optimiser's whole state. numpy stores its momentum in bfloat16 as raw bytes."""
    rng, arrays = np.random.RandomState(0), {"opt/state/step": np.int32(1)}  # its numbers are the same in any numpy
    for name, shape in musiq_shapes().items():
        centre = 50 if name == "head/bias" else 1 if name.endswith("scale") else 0
        spread = 0.02 if name == "embedding/kernel" else 0.1
        arrays[f"opt/target/{name}"] = rng.uniform(centre - spread, centre + spread, shape).astype(np.float32)
        arrays[f"opt/state/param_states/{name}/momentum"] = np.zeros(shape, "V2")
    file.parent.mkdir(parents=True, exist_ok=True)
    np.savez(file, **arrays)
    return file


def write_torchvision(folder: Path, builder: str, stem: str) -> Path:
    """A network's whole state dict, named as on torch's server: STEM-HASH.pth."""
    import torch
    import torchvision

    folder.mkdir(parents=True, exist_ok=True)
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        torch.save(torchvision.models.get_model(builder).state_dict(), folder / stem)
    return (folder / stem).rename(folder / f"{stem}-{hashlib.sha256((folder / stem).read_bytes()).hexdigest()[:8]}.pth")


def write_dinov3(folder: Path, size: str = "small") -> Path:
    """timm's repository of a DINOv3, as timm itself writes it for the hub."""
    import timm
    import torch
    from timm.models import save_for_hf

    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        save_for_hf(timm.create_model(f"vit_{size}_patch16_dinov3.lvd1689m"), folder, safe_serialization=True)
    return folder
