"""A LoRA is merged at the scale that it states, and one line says how it was read."""

import json
from pathlib import Path

import pytest
import torch
from safetensors.torch import save_file
from torch import nn

from pdmd.errors import UserError
from pdmd.io.console.once import one_command
from pdmd.teachers import load_teacher
from pdmd.teachers.adapters.adapter_files import WHOLE_FILE
from pdmd.teachers.adapters.adapter_report import report
from pdmd.teachers.adapters.fine_tune import identity_of, merge_file

FILE = Path("mine.safetensors")
#: musubi-tuner's header. Its convert_lora.py keeps it, but multiplies the scale into the factors and renames them.
MUSUBI = {"ss_network_module": "networks.lora_wan", "ss_network_dim": "4", "ss_network_alpha": "1.0"}


def finetrainers(alpha: object, **more: object) -> dict[str, str]:
    """Return the header that finetrainers' SFTTrainer writes. Its ControlTrainer adds the two patterns."""
    config = {"r": 4, "lora_alpha": alpha, "init_lora_weights": True, "target_modules": "blocks.*(to_q|to_k)", **more}
    return {"format": "pt", "lora_config": json.dumps(config, indent=4)}


def factors(layer: str = "layer", names: str = "lora_A lora_B", b: float = 0.25, width: int = 3) -> dict:
    """Return factors of rank 4, whose product is 1 everywhere for the default `b`."""
    down, up = names.split()
    return {f"{layer}.{down}.weight": torch.ones(4, width), f"{layer}.{up}.weight": torch.full((width, 4), b)}


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("tensors", "header", "scale", "origin", "warns"),
    [
        (factors(), {}, 1, "no alpha", False),
        (factors(), {"alpha": "1"}, 0.25, "alpha=1", False),
        (factors(), {"lora_alpha": "8"}, 2, "lora_alpha=8", False),
        (factors(), {"network_alpha": "4"}, 1, "network_alpha=4", False),
        (factors(), {"ss_network_alpha": "None"}, 1, "no alpha", False),
        (factors(names="lora_down lora_up"), MUSUBI, 0.25, "ss_network_alpha=1.0", False),
        (factors(), MUSUBI, 1, "converted", False),
        (factors() | {"layer.alpha": torch.tensor(2.0)}, {"alpha": "1"}, 0.5, "alpha tensors", False),
        (factors(), {"alpha": "1", "lora_adapter_metadata": '{"r": 4, "lora_alpha": 12}'}, 3, "configuration", False),
        (factors("base_model.model.layer"), {"lora_alpha": "16"}, 4, "lora_alpha=16", False),
        (factors("base_model.model.layer"), {}, 1, "adapter_config.json", True),
        (factors(), {"alpha": "nan"}, 1, "alpha=nan", True),
        (factors(), {"lora_alpha": "8", "alpha": "1"}, 2, "--lora-strength", True),
        (factors("transformer.layer"), finetrainers(2), 0.5, "lora_config", False),
        (factors(), finetrainers(2, rank_pattern={"layer": 4}, alpha_pattern={"layer": 12}), 3, "lora_config", False),
        (factors() | {"layer.alpha": torch.tensor(8.0)}, finetrainers(2), 2, "alpha tensors", False),
        (factors(), finetrainers(2) | {"alpha": "8"}, 2, "lora_config", True),
        (factors(), finetrainers(None), 1, "lora_config", True),
        (factors(), {"lora_config": "rank 4"}, 1, "lora_config", True),
    ],
)
def test_the_printed_scale_is_the_merged_scale(capsys, tensors, header, scale, origin, warns):
    save_file(tensors, FILE, header)
    net = nn.ModuleDict({"layer": nn.Linear(3, 3)})
    nn.init.zeros_(net.layer.weight)
    merge_file(net, FILE, 1.0)
    assert net.layer.weight.unique().tolist() == [scale]
    report(FILE, WHOLE_FILE)
    (line,) = capsys.readouterr().err.splitlines()
    assert f"rank 4, scale {scale}," in line
    assert origin in line
    assert line.startswith("warning") == warns


def test_only_an_alpha_that_changes_the_scale_changes_the_identity():
    """Samples that an earlier release has cached are reused only under the same identity."""
    for alpha, keys in (4, {"strength", "files"}), (1, {"strength", "files", "header_alphas"}):
        for header in {"alpha": str(alpha)}, finetrainers(alpha), finetrainers(4, alpha_pattern={"layer": alpha}):
            save_file(factors(), FILE, header)
            assert identity_of([str(FILE)], 1.0).keys() == keys


def test_a_headers_alpha_scales_each_layer_by_its_own_rank():
    """It counts although it equals the rank of one layer."""
    rank_1 = {"other.lora_A.weight": torch.ones(1, 3), "other.lora_B.weight": torch.ones(3, 1)}
    save_file(factors() | rank_1, FILE, {"alpha": "1"})
    net = nn.ModuleDict({"layer": nn.Linear(3, 3), "other": nn.Linear(3, 3)})
    for layer in net.values():
        nn.init.zeros_(layer.weight)
    merge_file(net, FILE, 1.0)
    assert [layer.weight.unique().tolist() for layer in net.values()] == [[0.25], [1]]
    assert "header_alphas" in identity_of([str(FILE)], 1.0)


@pytest.mark.parametrize("alpha", [9999999999, 4, 0])
def test_a_lokr_of_whole_matrices_ignores_its_alpha(capsys, alpha):
    """ai-toolkit's default alpha is infinite in its default float16."""
    first, second = torch.tensor([[1.0, 2.0], [3.0, 4.0]]), torch.tensor([[0.5, 1.0], [0.0, 2.0]])
    tensors = {"layer.lokr_w1": first, "layer.lokr_w2": second, "layer.alpha": torch.tensor(float(alpha))}
    save_file({key: x.half() for key, x in tensors.items()}, FILE)
    net = nn.ModuleDict({"layer": nn.Linear(4, 4)})
    nn.init.zeros_(net.layer.weight)
    merge_file(net, FILE, 1.0)
    report(FILE, WHOLE_FILE)
    assert torch.equal(net.layer.weight, torch.kron(first, second))
    assert "warning" not in capsys.readouterr().err


def test_an_infinite_alpha_of_low_rank_factors_is_refused():
    save_file(factors() | {"layer.alpha": torch.tensor(torch.inf)}, FILE)
    with pytest.raises(ValueError, match="not finite"):
        merge_file(nn.ModuleDict({"layer": nn.Linear(3, 3)}), FILE, 1.0)


@pytest.mark.parametrize(
    ("tensors", "changes_nothing"),
    [
        (factors(b=0), True),
        (factors() | {"layer.alpha": torch.tensor(0.0)}, True),
        ({"layer.diff": torch.zeros(3, 3)}, True),
        (factors(b=0) | factors("other"), False),
        (factors(b=0) | {"layer.diff_b": torch.ones(3)}, False),
        ({"layer.weight": torch.zeros(3, 3)}, False),
    ],
)
def test_a_file_that_changes_nothing_is_named(capsys, tensors, changes_nothing):
    save_file(tensors, FILE)
    report(FILE, WHOLE_FILE)
    assert ("changes nothing" in capsys.readouterr().err) == changes_nothing


def test_each_command_prints_the_line_once_unless_it_is_quiet(capsys):
    save_file(factors("base_model.model.layer"), FILE)
    Path("adapter_config.json").write_text(json.dumps({"r": 4, "lora_alpha": 16}))
    for quiet in False, True, False:
        with one_command(quiet):
            report(FILE, WHOLE_FILE)
            report(FILE, WHOLE_FILE)
        assert capsys.readouterr().err.count("scale 4, from adapter_config.json") == (0 if quiet else 1)


def test_only_wan22_leaves_out_only_the_layers_for_the_image(tiny, capsys):
    def load(model: str, extra_layer: str, files: int):
        save_file(factors("diffusion_model.blocks.0.self_attn.q", width=24) | factors(extra_layer, width=24), FILE)
        return load_teacher(str(tiny(model)), lora=[str(FILE)] * files, check_parity=False)

    teacher = load("wan2.2", "lora_unet_blocks_1_cross_attn_k_img", files=2)
    assert list(teacher.merged[1].factors) == ["blocks.0.attn1.to_q"]
    assert "leaving out blocks_1_cross_attn_k_img" in capsys.readouterr().err
    for model, layer, files in (
        ("wan2.1", "blocks.0.cross_attn.k_img", 1),
        ("wan2.2", "blocks.0.cross_attn.q_img", 2),
        ("wan2.2", "blocks.9.cross_attn.k_img", 2),
    ):
        with pytest.raises(UserError, match=f"has no layer {layer}"):
            load(model, layer, files)


@pytest.mark.parametrize("layer", ["lora_unet__layer", "pipe.dit.layer", "layer"])
def test_the_names_of_videox_fun_diffsynth_and_fastvideo_are_read(layer):
    numbers = {f"{layer}.lora_alpha": torch.tensor([2.0]), f"{layer}.lora_rank": torch.tensor([4])}
    tensors = factors(layer)
    save_file(tensors | numbers, FILE)
    net = nn.ModuleDict({"layer": nn.Linear(3, 3)})
    before = net.layer.weight.detach().clone()
    merge_file(net, FILE, 1.0)
    a, b = tensors.values()
    torch.testing.assert_close(net.layer.weight.detach() - before, 0.5 * b @ a)
