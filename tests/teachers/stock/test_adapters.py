"""Every kind of adapter reaches the right parameters of denoisers and text encoders, and no tensor is dropped."""

import copy
import json
import shutil
from pathlib import Path

import diffusers
import pytest
import torch
from diffusers.loaders.single_file_model import SINGLE_FILE_LOADABLE_CLASSES
from safetensors.torch import save_file
from torch import Tensor

from pdmd.errors import UserError
from pdmd.export.formats import export
from pdmd.io.checksums import sha256
from pdmd.sample import load_model
from pdmd.teachers.adapters.fine_tune import merge
from pdmd.teachers.adapters.layer_names import LayerNames
from pdmd.teachers.adapters.original_names import original_layers
from pdmd.teachers.families.stock.arguments import default_settings
from pdmd.teachers.load import load_teacher
from pdmd.upgrade.identities import earlier_identities
from tests.support import stock_pipelines
from tests.support.random_students import student_of
from tests.support.round_trip import card_code, difference, run_card
from tests.support.stock_outputs import Tensors, weights

KINDS = ("lora", "dora", "loha", "lokr", "diff")
CLIP_VALUES = "encoder.layers.0.self_attn.v_proj"
T5_VALUES = "encoder.block.0.layer.0.SelfAttention.v"


def adapter(kind: str, layer: str, weight: Tensor, rng: torch.Generator) -> tuple[Tensors, Tensor]:
    """kohya's tensors of an adapter for one matrix, and the matrix that they define."""

    def draw(*shape: int) -> Tensor:
        return 0.5 * torch.randn(shape, generator=rng)

    rows, columns = weight.shape
    a, b, c, d, alpha = draw(2, columns), draw(rows, 2), draw(2, columns), draw(rows, 2), torch.tensor(1.0)
    parts, new = {"lora_down.weight": a, "lora_up.weight": b, "alpha": alpha}, weight + b @ a / 2
    if kind == "dora":
        parts["dora_scale"] = 1 + draw(rows, 1).abs()
        new = parts["dora_scale"] * new / new.norm(dim=1, keepdim=True)
    elif kind == "loha":
        parts = {"hada_w1_a": b, "hada_w1_b": a, "hada_w2_a": d, "hada_w2_b": c, "alpha": alpha}
        new = weight + (b @ a) * (d @ c) / 2
    elif kind == "lokr":
        parts = {"lokr_w1": draw(2, 2), "lokr_w2": draw(rows // 2, columns // 2)}
        new = weight + torch.kron(parts["lokr_w1"], parts["lokr_w2"])
    elif kind == "diff":
        parts = {"diff": draw(rows, columns)}
        new = weight + parts["diff"]
    return {f"{layer}.{name}": x for name, x in parts.items()}, new


def merged(pipeline, tmp_path: Path, *files: Tensors, metadata: dict[str, str] | None = None) -> Tensors:
    """The weights of a copy of the pipeline with these files."""
    pipeline, paths = copy.deepcopy(pipeline), [str(tmp_path / f"{k}.safetensors") for k in range(len(files))]
    for tensors, path in zip(files, paths, strict=True):
        save_file(tensors, path, metadata)
    denoiser = pipeline.components.get("unet") or pipeline.transformer
    merge(pipeline, [denoiser], paths, 1.0, "tiny", default_settings(pipeline))
    return weights(pipeline)


def built(name: str):
    torch.manual_seed(0)
    return stock_pipelines.BUILDERS[name]()[0]


#: A pipeline, a layer in a file, and the layers that its rows go to.
LAYERS = [
    (
        "flux1",
        "lora_unet_double_blocks_0_img_attn_qkv",
        [f"transformer.transformer_blocks.0.attn.to_{x}" for x in "qkv"],
    ),
    ("flux1", "diffusion_model.single_blocks.0.linear2", ["transformer.single_transformer_blocks.0.proj_out"]),
    ("flux1", "lora_te3_encoder_block_0_layer_0_SelfAttention_v", [f"text_encoder_2.{T5_VALUES}"]),
    ("flux1", f"text_encoders.clip_l.transformer.text_model.{CLIP_VALUES}", [f"text_encoder.{CLIP_VALUES}"]),
    ("sd3", "lora_unet_joint_blocks_1_x_block_mlp_fc2", ["transformer.transformer_blocks.1.ff.net.2"]),
    ("sdxl", "lora_te2_text_model_encoder_layers_0_self_attn_v_proj", [f"text_encoder_2.{CLIP_VALUES}"]),
    ("hunyuan_video", "lora_unet_double_blocks_0_img_attn_proj", ["transformer.transformer_blocks.0.attn.to_out.0"]),
]


@pytest.mark.integration
@pytest.mark.parametrize(("name", "layer", "targets"), LAYERS)
def test_every_kind_changes_the_layer_that_it_names(tmp_path, name, layer, targets):
    pipeline, rng = built(name), torch.Generator().manual_seed(0)
    before, names = weights(pipeline), [f"{target}.weight" for target in targets]
    for kind in KINDS:
        tensors, new = adapter(kind, layer, torch.cat([before[name] for name in names]), rng)
        expected = before | dict(zip(names, new.chunk(len(names)), strict=True))
        torch.testing.assert_close(merged(pipeline, tmp_path, tensors), expected, rtol=1e-4, atol=1e-5)


@pytest.mark.parametrize("name", ["flux1", "sd3"])
def test_original_names_agree_with_diffusers_converter(name):
    """The converter gets a whole checkpoint whose tensors number their rows. It knows FLUX.1 only at its real width."""
    with torch.device("meta"):
        if name == "flux1":
            net = diffusers.FluxTransformer2DModel(num_layers=1, num_single_layers=1, guidance_embeds=True)
        else:
            net = diffusers.SD3Transformer2DModel(num_layers=2, qk_norm="rms_norm", dual_attention_layers=(0,))
    names, checkpoint, expected = LayerNames(net), {}, {}
    for layer, targets in [*original_layers(net).items(), ("context_embedder", ("context_embedder",))]:
        for part in "weight", "bias":
            if f"{targets[0]}.{part}" in names.parameters:
                count = sum(len(names.parameters[f"{target}.{part}"]) for target in targets)
                numbers = torch.arange(count) + 10**6 * len(checkpoint)
                checkpoint[f"{layer}.scale" if layer.endswith("_norm") else f"{layer}.{part}"] = numbers
                rows = names.targets(layer, part, count)
                expected = {target: numbers[rows[target]] for target in rows} | expected
    convert = SINGLE_FILE_LOADABLE_CLASSES[type(net).__name__]["checkpoint_mapping_fn"]
    converted = convert(checkpoint | {"pos_embed": torch.ones(1)})
    torch.testing.assert_close(expected, {name: converted[name] for name in names.parameters}, rtol=0, atol=0)


def test_diffusers_lora_converter_names_a_layer_for_other_kinds_too():
    """Without pdmd's table, only the converter of plain LoRAs knows this name."""
    names = LayerNames(built("flux1").transformer, diffusers.FluxPipeline.lora_state_dict)
    names.layers_by_original_name = {}
    targets = names.targets("double_blocks_0_img_attn_qkv", "weight", 96)
    assert {name: rows[0] for name, rows in targets.items()} == {
        f"transformer_blocks.0.attn.to_{x}.weight": 32 * k for k, x in enumerate("qkv")
    }


def test_diffusers_older_spellings_are_read(tmp_path):
    pipeline, attention = built("sd15"), "unet.mid_block.attentions.0.transformer_blocks.0.attn1"
    layers = {
        f"{attention}.processor.to_out_lora": f"{attention}.to_out.0.weight",
        f"text_encoder.text_model.{CLIP_VALUES}.lora_linear_layer": f"text_encoder.{CLIP_VALUES}.weight",
    }
    tensors, expected = {}, weights(pipeline)
    for layer, target in layers.items():
        tensors |= {f"{layer}.down.weight": torch.ones(1, 16), f"{layer}.up.weight": torch.ones(16, 1)}
        expected[target] += 1
    torch.testing.assert_close(merged(pipeline, tmp_path, tensors), expected)


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(2))
def test_every_tensor_changes_the_model_or_is_named(tmp_path, capsys, seed):
    """Each tensor of a file with all kinds is changed in turn, and each layer gets a tensor that it did not have."""
    pipeline, rng, tensors = built("flux1"), torch.Generator().manual_seed(seed), Tensors()
    layers = {layer: targets for name, layer, targets in LAYERS if name == "flux1"}
    layers["transformer.proj_out"] = ["transformer.proj_out"]
    before = weights(pipeline)
    for k, (layer, targets) in zip(torch.randperm(len(KINDS), generator=rng), layers.items(), strict=True):
        tensors |= adapter(KINDS[k], layer, torch.cat([before[f"{x}.weight"] for x in targets]), rng)[0]
    variants = {key: x + torch.rand(x.shape, generator=rng) for key, x in tensors.items()}
    for layer, targets in layers.items():
        rows = sum(len(before[f"{x}.weight"]) for x in targets)
        roles = {"alpha": (), "dora_scale": (rows, 1), "diff_b": (rows,), "lora_up.bias": (rows,), "gate": (1,)}
        variants |= {f"{layer}.{role}": 2 + torch.rand(shape, generator=rng) for role, shape in roles.items()}
    usual = merged(pipeline, tmp_path, tensors)
    for key, x in variants.items():
        capsys.readouterr()
        try:
            after, said = merged(pipeline, tmp_path, tensors | {key: x}), capsys.readouterr().err
        except UserError as error:
            after, said = usual, str(error)
        layer = next(layer for layer in layers if key.startswith(layer))
        is_named = (
            layer.removeprefix("lora_unet_").removeprefix("diffusion_model.").removeprefix("transformer.") in said
        )
        assert is_named or any(not torch.equal(after[name], usual[name]) for name in usual), key


def test_what_a_header_says_about_training_is_named(tmp_path, capsys):
    header = {"ss_clip_skip": "2", "ss_v_parameterization": "True", "ss_zero_terminal_snr": "True"}
    merged(built("sd15"), tmp_path, {"unet.conv_in.diff_b": torch.ones(8)}, metadata=header)
    said = capsys.readouterr().err
    assert all(words in said for words in ('"clip_skip": 1', "v_prediction", "zero terminal SNR"))


def test_an_adapter_for_a_changed_base_is_refused(tmp_path):
    header = {
        "lora_adapter_metadata": json.dumps({"unet.r": 1, "unet.lora_alpha": 1, "unet.init_lora_weights": "pissa"})
    }
    with pytest.raises(UserError, match="the model that pissa has changed"):
        merged(built("sd15"), tmp_path, {"unet.conv_in.diff_b": torch.ones(8)}, metadata=header)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("kind", "layer", "has_code"),
    [
        ("lora", "lora_te1_" + CLIP_VALUES, True),
        ("dora", "lora_te1_" + CLIP_VALUES, False),
        ("lora", "lora_te2_" + T5_VALUES, False),
    ],
)
def test_a_cards_code_is_the_student_or_the_export_says_so(stock, tmp_path, capsys, kind, layer, has_code):
    """Two files of one name change the same layer. diffusers loads only plain factors, and none for FLUX.1's T5."""
    rng, files = torch.Generator().manual_seed(0), [tmp_path / name / "adapter.safetensors" for name in "ab"]
    for file in files:
        file.parent.mkdir()
        tensors = adapter(kind, layer.replace(".", "_"), torch.ones(16, 16), rng)[0]
        save_file(tensors | adapter("lora", "transformer.proj_out", torch.ones(16, 32), rng)[0], file)
    teacher = load_teacher(str(stock("flux1")), lora=list(map(str, files)), embeddings=tmp_path / "cache")
    assert len(teacher.identity()["fine_tune"]["files"]) == 2
    last_only = {"strength": 1.0, "files": {"adapter.safetensors": sha256(files[1])}}
    assert last_only in [keys.get("fine_tune") for keys in earlier_identities(teacher)]
    folder = student_of(teacher, tmp_path / "student")
    student = load_model(str(folder))
    torch.testing.assert_close(weights_of_encoders(student.teacher), weights_of_encoders(teacher))
    capsys.readouterr()
    exported = export(str(folder), tmp_path / "lora", "lora")
    assert bool(card_code(exported)) == has_code
    assert ("--format diffusers" in capsys.readouterr().err) != has_code
    if not has_code:
        exported = export(str(folder), tmp_path / "whole")
    assert difference(student, run_card(exported, stock("flux1"), diffusers.FluxPipeline)) < 1e-4


def weights_of_encoders(teacher) -> Tensors:
    with teacher.encoders_on_device():
        return {name: x for name, x in weights(teacher.pipeline).items() if name.startswith("text_encoder")}


def test_a_familys_encoder_is_changed_also_behind_the_cache(wan_folder, tmp_path):
    pipeline = diffusers.WanPipeline.from_pretrained(wan_folder)
    weight = pipeline.text_encoder.get_parameter(f"{T5_VALUES}.weight")
    tensors, weight.data = adapter("dora", f"text_encoder.{T5_VALUES}", weight.data, torch.Generator().manual_seed(0))
    save_file(tensors, tmp_path / "mine.safetensors")
    shutil.copytree(wan_folder, tmp_path / "tuned")
    pipeline.text_encoder.save_pretrained(tmp_path / "tuned" / "text_encoder")
    expected = load_teacher(str(tmp_path / "tuned")).encode(["a cross"])
    plain = load_teacher(str(wan_folder), embeddings=tmp_path / "cache").encode(["a cross"])
    assert not torch.allclose(plain, expected, atol=1e-3)
    teacher = load_teacher(str(wan_folder), embeddings=tmp_path / "cache", lora=[str(tmp_path / "mine.safetensors")])
    torch.testing.assert_close(teacher.encode(["a cross"]), expected)
    whole = export(str(student_of(teacher, tmp_path / "student")), tmp_path / "whole")
    torch.testing.assert_close(load_teacher(str(whole)).encode(["a cross"]), expected)
    assert json.loads((whole / "student.json").read_text())["teacher"]["fine_tune"]
