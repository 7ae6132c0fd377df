"""DINOv2 and DINOv3 against transformers' own networks, in every format of weights."""

import numpy as np
import pytest
import torch
import transformers
from matplotlib.cbook import get_sample_data
from PIL import Image
from safetensors.torch import save_file
from transformers import AutoImageProcessor, AutoModel

from pdmd.benchmark.features import dino, weights
from pdmd.benchmark.features.dino import POSITIONS, SIDE3, Dinov2, Dinov3, preprocess, to_timm
from pdmd.errors import UserError
from pdmd.io.libraries.installed import is_before
from tests.acceptance import stand_ins
from tests.support.simulation.card import card
from tests.support.versions import skip_before

DINOV2 = weights.find("dinov2", {})  # when this module is read, the caches are still the user's


@pytest.fixture(scope="module")
def state(random_weights) -> dict[str, torch.Tensor]:
    """A ViT-S under timm's names."""
    return torch.load(random_weights("dinov3"))


@pytest.fixture(scope="module")
def encoder(random_weights) -> Dinov3:
    return Dinov3(random_weights("dinov3"))


@pytest.fixture(scope="module")
def images() -> np.ndarray:
    return np.random.default_rng(0).integers(0, 256, (2, 40, 64, 3), dtype=np.uint8)


def hub_names(state: dict[str, torch.Tensor]) -> dict[str, torch.Tensor]:
    """timm's names -> transformers', written from the modules of modeling_dinov3_vit.py."""
    leaves = {
        "attn.proj": "attention.o_proj",
        "mlp.fc1": "mlp.up_proj",
        "mlp.fc2": "mlp.down_proj",
        "norm1": "norm1",
        "norm2": "norm2",
    }
    named = {
        "embeddings.cls_token": state["cls_token"],
        "embeddings.mask_token": torch.zeros_like(state["cls_token"]),
        "embeddings.register_tokens": state["reg_token"],
        "embeddings.patch_embeddings.weight": state["patch_embed.proj.weight"],
        "embeddings.patch_embeddings.bias": state["patch_embed.proj.bias"],
        "norm.weight": state["norm.weight"],
        "norm.bias": state["norm.bias"],
    }
    for i in range(12):
        ours, theirs = f"blocks.{i}.", f"model.layer.{i}."
        for a, b in leaves.items():
            named |= {f"{theirs}{b}.{end}": state[f"{ours}{a}.{end}"] for end in ("weight", "bias")}
        for k in (1, 2):
            named[f"{theirs}layer_scale{k}.lambda1"] = state[f"{ours}gamma_{k}"]
        for part, weight in zip("qkv", state[f"{ours}attn.qkv.weight"].chunk(3), strict=True):
            named[f"{theirs}attention.{part}_proj.weight"] = weight.contiguous()
        for part in "qv":
            named[f"{theirs}attention.{part}_proj.bias"] = state[f"{ours}attn.{part}_bias"]
    return named


def meta_names(state: dict[str, torch.Tensor]) -> dict[str, torch.Tensor]:
    """timm's names -> those of Meta's own files, written from dinov3/models and dinov3/layers."""
    named = {"mask_token": torch.zeros(1, 384), "rope_embed.periods": torch.ones(16, dtype=torch.bfloat16)}
    for name, t in state.items():
        if name.endswith("q_bias"):
            keys = torch.full_like(t, float("nan"))  # as their masked bias is stored
            named[name.replace("q_bias", "qkv.bias")] = torch.cat([t, keys, state[name.replace("q_bias", "v_bias")]])
            named[name.replace("q_bias", "qkv.bias_mask")] = torch.zeros(3 * len(t))
        elif not name.endswith("v_bias"):
            name = name.replace("reg_token", "storage_tokens")
            named[name.replace("gamma_1", "ls1.gamma").replace("gamma_2", "ls2.gamma")] = t
    return named


@pytest.mark.integration
def test_dinov3_is_transformers_own_network(state, encoder, images, parity) -> None:
    skip_before("transformers", "4.56")  # the first with DINOv3
    with torch.random.fork_rng(devices=[]):
        net = transformers.DINOv3ViTModel(transformers.DINOv3ViTConfig(num_register_tokens=4)).eval()
    prefix = "" if any(name.startswith("model.") for name in net.state_dict()) else "model."  # by its version
    net.load_state_dict({name.removeprefix(prefix): t for name, t in hub_names(state).items()})
    with torch.no_grad():
        pooled = net(preprocess(images, SIDE3)).pooler_output
    expected = torch.nn.functional.normalize(pooled, dim=-1).numpy()
    embeddings = encoder.embed(images)
    parity("DINOv3 embeddings, of length 1: timm, transformers", embeddings, expected, 1e-4)
    assert (embeddings[0] * embeddings[1]).sum() < 0.999  # the images are told apart


def test_every_format_of_dinov3_is_one_network(state) -> None:
    old = {name.removeprefix("model."): t for name, t in hub_names(state).items()}  # as facebook's files have them
    for named in hub_names(state), old, meta_names(state):
        back = to_timm(named)
        assert set(back) == set(state)
        assert all(torch.equal(t, state[name]) for name, t in back.items())


@pytest.mark.integration
def test_dinov3_loads_without_the_biases_that_timms_files_lack(state, tmp_path) -> None:
    save_file({k: v for k, v in state.items() if not k.endswith("_bias")}, tmp_path / "plain.safetensors")
    assert "blocks.0.attn.q_bias" not in Dinov3(tmp_path / "plain.safetensors").net.state_dict()


@pytest.mark.integration
def test_only_known_weights_carry_their_name(encoder, monkeypatch) -> None:
    assert f"ViT-S/16 weights {encoder.digest[:8]}, CLS token, prep-1: whole frame to 256x256" in encoder.label(64, 64)
    monkeypatch.setitem(dino.RELEASED, encoder.digest[:8], "large")  # the hash of another size's file
    assert "LVD-1689M" not in encoder.label(64, 64)
    monkeypatch.setitem(dino.RELEASED, encoder.digest[:8], "small")
    assert "ViT-S/16 LVD-1689M" in encoder.label(64, 64)


@pytest.mark.parametrize(
    ("network", "change", "says"),
    [
        (Dinov3, lambda state: {k: v for k, v in state.items() if "blocks.6" not in k}, "11 blocks of width 384 are"),
        (Dinov3, lambda state: {k: v for k, v in hub_names(state).items() if "k_proj" not in k}, "does not hold"),
        (Dinov2, lambda state: {POSITIONS: torch.zeros(1, 1370, 768)}, "has shape (1, 1370, 768)"),
        (Dinov2, lambda state: state, "does not hold DINOv2"),
    ],
)
def test_another_size_or_network_is_refused(network, change, says: str, state, tmp_path, images) -> None:
    tensors = {name: tensor[:1].clone() for name, tensor in change(state).items()}  # a small file is enough
    torch.save(tensors, tmp_path / "other.pth")
    with pytest.raises(UserError) as caught:
        network(tmp_path / "other.pth").embed(images)
    assert says in str(caught.value)


@pytest.mark.integration
def test_dinov2_runs_on_the_cpu_if_the_card_is_full(tmp_path, capsys) -> None:
    """The judge of the prompts comes before it. Hours of measuring ended there."""
    folder, images = stand_ins.dinov2(tmp_path / "dinov2"), np.zeros((1, 32, 32, 3), np.uint8)
    with card(1e6):
        embeddings = Dinov2(folder, "cuda").embed(images)
    assert np.array_equal(embeddings, Dinov2(folder).embed(images))
    assert "runs on the CPU" in capsys.readouterr().err


@pytest.mark.integration
def test_published_dinov2_sees_what_transformers_own_model_sees(parity) -> None:
    """`nox -s tests` fetches its weights if it can."""
    if DINOV2 is None:
        pytest.skip("facebook/dinov2-small is not in the cache")
    encoder, whole = Dinov2(DINOV2), {"height": 224, "width": 224}
    names = "grace_hopper.jpg", "Minduka_Present_Blue_Pack.png"
    portrait, present = (Image.open(get_sample_data(name)).convert("RGB") for name in names)
    right = portrait.crop((112, 100, 512, 600)).transpose(Image.Transpose.FLIP_LEFT_RIGHT)
    images = np.stack([portrait.crop((0, 0, 400, 500)), right, present.resize((400, 500))])
    folder = encoder.path.parent
    process = AutoImageProcessor.from_pretrained(folder, size=whole, resample=2, do_center_crop=False)
    with torch.no_grad():
        tokens = AutoModel.from_pretrained(folder)(**process([*images], return_tensors="pt")).last_hidden_state[:, 0]
    expected, seen = torch.nn.functional.normalize(tokens, dim=-1).numpy(), encoder.embed(images)
    tolerance = 1e-3 if is_before("transformers", "5") else 1e-4  # that one resizes with Pillow
    parity("DINOv2 embeddings, of length 1: pdmd, transformers", seen, expected, tolerance)
    np.testing.assert_allclose((seen @ seen.T)[np.triu_indices(3, 1)], [0.917, 0.038, -0.011], atol=2e-3)
