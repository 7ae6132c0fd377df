"""pdmd's tables agree with the files that others publish. No layout in this file comes from one of those tables.

DiffSynth-Studio recognises a published file by a checksum of its tensors' names and shapes, which serves here in place
of the file. The checksums are from `diffsynth/configs/model_configs.py` in modelscope/DiffSynth-Studio at fed7b18f.
"""

import copy
import hashlib
from typing import Any

import diffusers
import pytest
import torch
from accelerate import init_empty_weights
from peft import LoraConfig, get_peft_model
from safetensors.torch import load_file, save_file
from torch import Tensor

from pdmd.teachers import Lora
from pdmd.teachers.adapters.fine_tune import merge_file
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.sources.published import PUBLISHED
from pdmd.train.memory.sizes import build_encoder
from tests.support import real_size_pipelines
from tests.support.original_layouts import FLUX2, WAN, Z_IMAGE, in_original_layout
from tests.support.single_files import original_checkpoint, renamed

Tensors = dict[str, Tensor]

ORIGINAL_NAMES = {"wan2.1": WAN, "flux2-klein": FLUX2, "z-image": Z_IMAGE}


# Published files


def layout_checksum(tensors: Tensors) -> str:
    """The checksum that `hash_model_file` in DiffSynth-Studio gives a file with these tensors."""
    entries = list(tensors)
    for name, x in tensors.items():
        entries.append(f"{name}:{'_'.join(map(str, x.shape))}")
    return hashlib.md5(",".join(sorted(entries)).encode(), usedforsecurity=False).hexdigest()


def empty_tensors(config: dict[str, Any]) -> Tensors:
    with torch.device("meta"):
        return getattr(diffusers, config["_class_name"]).from_config(config).state_dict()


@pytest.mark.parametrize(
    ("name", "checksum"),
    [
        ("wan2.1-1.3b", "9269f8db9040a9d860eaca435be61814"),
        ("wan2.1-14b", "aafcfd9672c3a2456dc46e1cb6e52c70"),
        ("wan2.2-t2v-a14b", "aafcfd9672c3a2456dc46e1cb6e52c70"),
        ("wan2.2-ti2v-5b", "1f5ab7703c6fc803fdded85ff040c316"),
        ("wan2.2-i2v-a14b", "5b013604280dd715f8457c6ed6d6a626"),
        ("qwen-image", "0319a1cb19835fb510907dd3367c95ff"),
        ("z-image", "fc3a8a1247fe185ce116ccbe0e426c28"),
        ("flux.2-klein-base-4b", "3bde7b817fec8143028b6825a63180df"),
        ("flux.2-klein-base-9b", "39c6fc48f07bebecedbbaa971ff466c8"),
    ],
)
def test_a_blueprint_builds_the_published_transformer(name, checksum):
    """Wan's checksums are of its original files, so they also prove the table WAN."""
    tensors = empty_tensors(PUBLISHED[name].blueprint.transformer)
    assert layout_checksum(in_original_layout(tensors, WAN) if name.startswith("wan") else tensors) == checksum


@pytest.mark.parametrize(
    ("name", "checksum"),
    [
        ("wan2.1-14b", "ed4ea5824d55ec3107b09815e318123a"),  # Qwen-Image's, which has the same architecture
        ("qwen-image", "ed4ea5824d55ec3107b09815e318123a"),
        ("z-image", "1aafa3cc91716fb6b300cc1cd51b85a3"),
        ("flux.2-klein-base-4b", "c54288e3ee12ca215898840682337b95"),
    ],
)
def test_a_blueprint_builds_the_published_autoencoder(name, checksum):
    assert layout_checksum(empty_tensors(PUBLISHED[name].blueprint.vae)) == checksum


@pytest.mark.parametrize(
    ("name", "checksum"),
    [
        ("qwen-image", "8004730443f55db63092006dd9f7110e"),
        ("z-image", "0f050f62a88876fea6eae0a18dac5a2e"),
        ("flux.2-klein-base-9b", "9195f3ea256fcd0ae6d929c203470754"),
    ],
)
def test_a_blueprint_builds_the_published_text_encoder(name, checksum):
    """A file has tied weights only once. transformers renames Qwen2.5-VL's layers when it loads them."""
    with torch.device("meta"):
        encoder = build_encoder(PUBLISHED[name].blueprint)
    as_stored = {r"model\.visual": "visual", r"language_model\.": ""}
    assert layout_checksum({renamed(key, as_stored): p for key, p in encoder.named_parameters()}) == checksum


def test_a_single_file_has_the_layout_of_sdxls(monkeypatch):
    """`original_checkpoint` names the U-Net's layers by pdmd's table, as do the tests of kohya's LoRA files. At the
    real size, it has to give the layout of sd_xl_base_1.0.safetensors."""
    monkeypatch.setitem(real_size_pipelines.TOKEN_IDS, "vocab_size", 49408)
    with init_empty_weights():
        tensors = original_checkpoint(real_size_pipelines.sdxl())
    tensors["conditioner.embedders.0.transformer.text_model.embeddings.position_ids"] = torch.empty(1, 77)
    tensors["conditioner.embedders.1.model.logit_scale"] = torch.empty(())
    assert layout_checksum(tensors) == "4cf64a799d04260df438c6f33c9a047e"


# Adapter files


def random_changes(net: torch.nn.Module) -> Tensors:
    rng = torch.Generator().manual_seed(0)
    return {name: torch.randn(p.shape, generator=rng) for name, p in net.named_parameters()}


def as_differences(changes: Tensors) -> Tensors:
    """Changes of parameters under the keys of `tools/extract/lora_extractor.py` in ModelTC/LightX2V. Any other
    parameter has `.diff` after its whole name, as in ComfyUI."""
    endings = {r"\.weight$": ".diff", r"\.bias$": ".diff_b", r"\.modulation$": ".diff_m", r"(scale|token)$": r"\1.diff"}
    return {f"diffusion_model.{renamed(name, endings)}": x for name, x in changes.items()}


@pytest.mark.parametrize("family", ORIGINAL_NAMES)
def test_a_file_in_the_original_names_reaches_every_parameter(tiny, tmp_path, family):
    net = load_teacher(str(tiny(family))).experts[0]
    changes = random_changes(net)
    expected = {name: p + changes[name] for name, p in net.named_parameters()}
    save_file(as_differences(in_original_layout(changes, ORIGINAL_NAMES[family])), tmp_path / "theirs.safetensors")
    merge_file(net, tmp_path / "theirs.safetensors", 1.0)
    torch.testing.assert_close(dict(net.named_parameters()), expected)


@pytest.mark.parametrize("family", ORIGINAL_NAMES)
def test_a_kohya_lora_reaches_every_linear_layer(tiny, tmp_path, family):
    """As in `networks/lora.py` of kohya-ss/sd-scripts, a layer has its original name with underscores for dots, and
    its change is alpha / rank * up @ down. Here `down` is the identity."""
    before = load_teacher(str(tiny(family))).experts[0]
    changes = {name: x for name, x in random_changes(before).items() if name.endswith(".weight") and x.ndim == 2}
    tensors = Tensors()
    for name, x in in_original_layout(changes, ORIGINAL_NAMES[family]).items():
        layer, rank = "lora_unet_" + name.removesuffix(".weight").replace(".", "_"), x.shape[1]
        tensors[f"{layer}.lora_down.weight"] = torch.eye(rank)
        tensors[f"{layer}.lora_up.weight"] = 2 * x
        tensors[f"{layer}.alpha"] = torch.tensor(rank / 2)
    save_file(tensors, tmp_path / "theirs.safetensors")
    after = load_teacher(str(tiny(family)), lora=[str(tmp_path / "theirs.safetensors")]).experts[0]
    expected = {name: p + changes.get(name, 0) for name, p in before.named_parameters()}
    torch.testing.assert_close(dict(after.named_parameters()), expected)


def test_a_wan_student_is_exported_in_wans_names(wan_folder, tmp_path):
    """Reading the file back cannot show this, because pdmd also reads diffusers' names."""
    changes = random_changes(load_teacher(str(wan_folder)).experts[0])
    tensors = as_differences(in_original_layout(changes, WAN))
    save_file(tensors, tmp_path / "theirs.safetensors")
    teacher = load_teacher(str(wan_folder), lora=[str(tmp_path / "theirs.safetensors")])
    (tmp_path / "student").mkdir()
    untrained = teacher.network(1.0, Lora("expert_0", 2, 2, 0))
    save_student(teacher, [untrained], (1.0, 0.0), [0], tmp_path / "student")
    torch.testing.assert_close(load_file(tmp_path / "student" / "expert_1_diffsynth.safetensors"), tensors)


@pytest.mark.parametrize("summed", [(1, 2, 3), (0, 2, 3)], ids=["outputs", "inputs"])
@pytest.mark.parametrize("kind", ["LoCon", "LoHa", "LoKr"])
def test_lycoris_dora_of_a_convolution_is_merged(tmp_path, kind, summed):
    """The shapes are those of `lycoris/modules` in KohakuBlueleaf/LyCORIS, for rank 2. LoHa and LoKr flatten the kernel
    into a factor's columns. `dora_scale` has a norm for each output channel, or for each input channel."""
    rng, net = torch.Generator().manual_seed(0), torch.nn.ModuleDict({"conv": torch.nn.Conv2d(4, 6, 3)})
    shapes = {
        "LoCon": {"lora_up.weight": (6, 2, 1, 1), "lora_down.weight": (2, 4, 3, 3)},
        "LoHa": {"hada_w1_a": (6, 2), "hada_w1_b": (2, 36), "hada_w2_a": (6, 2), "hada_w2_b": (2, 36)},
        "LoKr": {"lokr_w1": (2, 2), "lokr_w2_a": (3, 2), "lokr_w2_b": (2, 18)},
    }
    products = {
        "LoCon": lambda up, down: up.flatten(1) @ down.flatten(1),
        "LoHa": lambda a1, b1, a2, b2: (a1 @ b1) * (a2 @ b2),
        "LoKr": lambda w1, a, b: torch.kron(w1[..., None, None], (a @ b).view(3, 2, 3, 3)),
    }
    factors = {name: torch.randn(shape, generator=rng) for name, shape in shapes[kind].items()}
    net.conv.weight.data.normal_(generator=rng)
    direction = net.conv.weight.detach() + products[kind](*factors.values()).view(6, 4, 3, 3) / 2
    norms = direction.square().sum(summed, keepdim=True).sqrt()
    magnitudes = 1 + torch.rand(norms.shape, generator=rng)
    parts = factors | {"alpha": torch.tensor(1.0), "dora_scale": magnitudes}
    save_file({f"lora_unet_conv.{name}": x for name, x in parts.items()}, tmp_path / "theirs.safetensors")
    merge_file(net, tmp_path / "theirs.safetensors", 1.0)
    torch.testing.assert_close(net.conv.weight.detach(), magnitudes * direction / norms)


def test_pefts_dora_of_a_convolution_is_merged(tmp_path):
    """PEFT's norms of the output channels have the shape that LyCORIS gives to those of the input channels."""
    rng, net = torch.Generator().manual_seed(0), torch.nn.ModuleDict({"conv": torch.nn.Conv2d(4, 4, 3)})
    adapted = get_peft_model(copy.deepcopy(net), LoraConfig(r=2, lora_alpha=3, use_dora=True, target_modules=["conv"]))
    for p in adapted.parameters():
        if p.requires_grad:
            p.data += 0.1 * torch.randn(p.shape, generator=rng)
    adapted.save_pretrained(tmp_path)
    merge_file(net, tmp_path / "adapter_model.safetensors", 1.0)
    torch.testing.assert_close(net.state_dict(), adapted.merge_and_unload().state_dict())
