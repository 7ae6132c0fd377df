"""What each kind of adapter file adds to a weight, by the definitions of LoRA, DoRA and LyCORIS, in NumPy. No layer is
square, and no alpha equals its rank."""

import json

import numpy as np
import pytest
import torch
from safetensors.numpy import save_file
from torch import nn

from pdmd.teachers.adapters.fine_tune import merge_file
from pdmd.teachers.runtime.lora import FineTune, change_encoder, padded, with_change

ROWS, COLUMNS, STRENGTH = 6, 4, 0.7
rng = np.random.default_rng(0)


def random(*shape: int) -> np.ndarray:
    return rng.standard_normal(shape, np.float32)


W, BIAS, DENSE = random(ROWS, COLUMNS), random(ROWS), random(ROWS, COLUMNS)
A, B, A2, B2 = random(2, COLUMNS), random(ROWS, 2), random(2, COLUMNS), random(ROWS, 2)
SMALL, LARGE, LARGE_A, LARGE_B = random(2, 2), random(3, 2), random(3, 4), random(4, 2)
ROW_NORMS, COLUMN_NORMS = 1 + random(ROWS, 1) ** 2, 1 + random(1, COLUMNS) ** 2
ALPHA = {"alpha": np.array(5, np.float32)}
LORA, MERGED = {"lora_down.weight": A, "lora_up.weight": B}, W + 5 / 2 * B @ A

#: The tensors of a layer, the configuration in the file's header, and the layer's weight at a strength of 1.
KINDS = {
    "LoRA without alpha": ({"lora_A.weight": A, "lora_B.weight": B}, {}, W + B @ A),
    "LoRA with alpha": (LORA | ALPHA, {}, MERGED),
    "LoRA by diffusers": (LORA, {"transformer.r": 2, "transformer.lora_alpha": 5}, MERGED),
    "LoRA with its own rank": (LORA, {"r": 8, "lora_alpha": 5, "rank_pattern": {"layer": 2}}, MERGED),
    "LoRA with its own alpha": (LORA, {"r": 2, "lora_alpha": 1, "alpha_pattern": {"layer": 5}}, MERGED),
    "rsLoRA": (LORA, {"r": 2, "lora_alpha": 5, "use_rslora": True}, W + 5 / np.sqrt(2) * B @ A),
    "DoRA of rows": (
        LORA | ALPHA | {"dora_scale": ROW_NORMS}, {}, MERGED * ROW_NORMS / np.linalg.norm(MERGED, axis=1, keepdims=True)
    ),
    "DoRA of columns": (
        LORA | ALPHA | {"dora_scale": COLUMN_NORMS}, {}, MERGED * COLUMN_NORMS / np.linalg.norm(MERGED, axis=0)
    ),
    "LoHa": (
        {"hada_w1_a": B, "hada_w1_b": A, "hada_w2_a": B2, "hada_w2_b": A2} | ALPHA, {}, W + 5 / 2 * (B @ A) * (B2 @ A2)
    ),
    "LoKr": (
        {"lokr_w1": SMALL, "lokr_w2_a": LARGE_A, "lokr_w2_b": LARGE_B} | ALPHA,
        {},
        W + 5 / 4 * np.kron(SMALL, LARGE_A @ LARGE_B),
    ),
    "LoKr without factors": ({"lokr_w1": SMALL, "lokr_w2": LARGE} | ALPHA, {}, W + np.kron(SMALL, LARGE)),
    "a difference": ({"diff": DENSE}, {}, W + DENSE),
    "a new weight": ({"weight": DENSE}, {}, DENSE),
}  # fmt: skip


def network() -> nn.Module:
    net = nn.ModuleDict({"layer": nn.Linear(COLUMNS, ROWS)}).requires_grad_(False)
    net.load_state_dict({"layer.weight": torch.tensor(W), "layer.bias": torch.tensor(BIAS)})
    return net


def write(folder, tensors: dict, config: dict):
    named = {f"transformer.layer.{name}": x for name, x in tensors.items()}
    save_file(named, folder / "mine.safetensors", {"lora_adapter_metadata": json.dumps(config)})
    return folder / "mine.safetensors"


@pytest.mark.parametrize("kind", KINDS)
def test_a_file_changes_a_weight_as_its_kind_is_defined(kind, tmp_path):
    """What `merge_file` reports goes into a student's files, so it must be the same change."""
    tensors, config, at_full_strength = KINDS[kind]
    file, net, expected = write(tmp_path, tensors, config), network(), W + STRENGTH * (at_full_strength - W)
    change = merge_file(net, file, STRENGTH, dry=True)
    np.testing.assert_array_equal(net.layer.weight, W)
    np.testing.assert_allclose(with_change("layer.weight", torch.tensor(W), change), expected, atol=1e-5)
    merge_file(net, file, STRENGTH)
    np.testing.assert_allclose(net.layer.weight, expected, atol=1e-5)
    np.testing.assert_array_equal(net.layer.bias, BIAS)


def test_changes_add_up_in_factors_in_dense_differences_and_in_encoders():
    """A teacher may have several files, and a student's adapter follows them."""

    def change(a: np.ndarray, b: np.ndarray, factor: int) -> FineTune:
        others = {"layer.weight": torch.tensor(factor * DENSE), "layer.bias": torch.tensor(factor * BIAS)}
        return FineTune({"layer": (torch.tensor(a), torch.tensor(b))}, others)

    total = FineTune({}, {})
    for a, b, factor in (A, B, 1), (A2[:1], B2[:, :1], 2):
        total.add(change(a, b, factor))
        total.add(FineTune({}, {}, {"text_encoder": change(a, b, factor)}))
    expected, encoder = W + B @ A + B2[:, :1] @ A2[:1] + 3 * DENSE, network()
    np.testing.assert_allclose(with_change("layer.weight", torch.tensor(W), total), expected, atol=1e-5)
    np.testing.assert_allclose(with_change("layer.bias", torch.tensor(BIAS), total), 4 * BIAS, atol=1e-5)
    change_encoder(encoder, total.encoders["text_encoder"])
    np.testing.assert_allclose(encoder.layer.weight, expected, atol=1e-5)
    np.testing.assert_allclose(encoder.layer.bias, 4 * BIAS, atol=1e-5)


def test_the_lora_of_a_convolution_is_its_two_convolutions_in_a_row(tmp_path):
    """Also after its factors were padded to the rank of another layer."""
    generator = np.random.default_rng(1)
    a, b = generator.standard_normal((2, COLUMNS, 3, 1), np.float32), B[:, :, None, None]
    net = nn.ModuleDict({"layer": nn.Conv2d(COLUMNS, ROWS, (3, 1))}).requires_grad_(False)
    x = torch.tensor(generator.standard_normal((1, COLUMNS, 5, 4), np.float32))

    def through(*kernels: object) -> torch.Tensor:
        return nn.functional.conv2d(nn.functional.conv2d(x, torch.as_tensor(kernels[0])), torch.as_tensor(kernels[1]))

    before, expected = net.layer(x), STRENGTH * 5 / 2 * through(a, b)
    change = merge_file(net, write(tmp_path, {"lora_down.weight": a, "lora_up.weight": b} | ALPHA, {}), STRENGTH)
    torch.testing.assert_close(net.layer(x) - before, expected, rtol=0, atol=1e-4)
    same_rank = padded(change.factors | {"wider": (torch.ones(5, 2), torch.ones(3, 5))})
    assert len(same_rank["layer"][0]) == 5
    torch.testing.assert_close(through(*same_rank["layer"]), expected, rtol=0, atol=1e-4)
