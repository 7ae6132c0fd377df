"""A LoRA of one's own: merged into the teacher, part of its identity, and in the student's files."""

import copy
import json
import sys
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from peft import LoHaConfig, LoKrConfig, LoraConfig, get_peft_model
from safetensors.torch import load_file, save_file

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.export.formats import export
from pdmd.run import Run
from pdmd.sample import load_model, noise
from pdmd.teachers import Lora
from pdmd.teachers.adapters.fine_tune import merge_file
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.public_students import needs_few_steps
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from tests.support import tiny_pipelines
from tests.support.random_students import write_fine_tune

SHORT = ("batch=2", "fits=1", "pool=2", "prompt_count=4", "probe_every=0", "lr=1e-3", "generator_steps=2")
SMALL = ("student=lora", "fake=lora", "student_rank=2", "fake_rank=2")
PROMPTS = ["a red circle", "a cross"]


def velocity(teacher, net) -> torch.Tensor:
    x = noise(teacher, [0, 1], teacher.frames)
    return teacher.velocity(net, x, torch.tensor([0.9, 0.4]), teacher.encode(PROMPTS))


@pytest.mark.parametrize(("family", "suffix"), [("wan2.1", "_comfyui"), ("flux2-klein", "")])
def test_a_file_is_merged_with_its_strength(tiny, tmp_path, family, suffix):
    folder = str(tiny(family))
    (file,) = write_fine_tune(tiny(family), tmp_path / "own")
    plain = load_teacher(folder)
    merged = load_teacher(folder, lora=[str(file.with_stem(file.stem + suffix))], strength=0.5)
    whole = load_model(str(tmp_path / "own")).experts[0].state_dict()
    for (name, before), after in zip(plain.experts[0].named_parameters(), merged.experts[0].parameters(), strict=True):
        torch.testing.assert_close(after, (before + whole[name]) / 2, rtol=0, atol=1e-6)
    assert not all(torch.equal(x, whole[name]) for name, x in plain.experts[0].named_parameters())
    assert merged.identity() != plain.identity()


def changed(file: Path, net: torch.nn.Module) -> dict[str, torch.Tensor]:
    """What merging a file changes in each parameter of a network."""
    before, after = net.state_dict(), copy.deepcopy(net)
    merge_file(after, file, 1.0)
    return {name: x - before[name] for name, x in after.state_dict().items() if not torch.equal(x, before[name])}


@pytest.mark.parametrize(
    "config",
    [
        LoraConfig(r=2, lora_alpha=3, use_dora=True, use_rslora=True),
        LoraConfig(r=2, lora_alpha=3, lora_bias=True, alpha_pattern={"attn1.to_q": 5}, rank_pattern={"to_q": 3}),
        LoHaConfig(r=2, alpha=3),
        LoKrConfig(r=2, alpha=3, decompose_both=True),
        LoKrConfig(r=20, alpha=3),
    ],
    ids=["DoRA", "LoRA", "LoHa", "LoKr", "LoKr-whole"],
)
def test_every_kind_is_merged_as_peft_merges_it(wan_folder, tmp_path, config):
    """PEFT's own merging is the reference; `patch_embedding` is fully fine-tuned."""
    base, g = load_teacher(str(wan_folder)).experts[0], torch.Generator().manual_seed(0)
    config = replace(config, target_modules=["to_q", "to_v", "net.2"])
    if isinstance(config, LoraConfig) and config.lora_bias:
        config.modules_to_save = ["patch_embedding"]
    adapted = get_peft_model(copy.deepcopy(base), config)
    for p in adapted.parameters():
        if p.requires_grad:
            p.data += 0.1 * torch.randn(p.shape, generator=g)
    adapted.save_pretrained(tmp_path / "peft")
    expected = adapted.merge_and_unload().state_dict()
    found = changed(tmp_path / "peft" / "adapter_model.safetensors", base)
    assert len(found) >= 6
    for name, x in base.state_dict().items():
        torch.testing.assert_close(found.get(name, 0 * x), expected[name] - x, rtol=1e-4, atol=1e-6)


@pytest.mark.parametrize(
    ("family", "key", "parts"),
    [
        ("wan2.1", "diffusion_model.blocks.1.norm3.diff", ["blocks.1.norm2.weight"]),
        ("wan2.1", "diffusion_model.head.modulation.diff", ["scale_shift_table"]),
        ("wan2.1", "diffusion_model.blocks.1.diff_m", ["blocks.1.scale_shift_table"]),
        ("wan2.1", "lora_unet_blocks_0_cross_attn_k.diff_b", ["blocks.0.attn2.to_k.bias"]),
        ("wan2.1", "diffusion_model.patch_embedding.diff", ["patch_embedding.weight"]),
        ("qwen-image", "transformer.proj_out.diff_b", ["proj_out.bias"]),
        ("z-image", "lora_unet_layers_0_attention_qkv.diff", [f"layers.0.attention.to_{x}.weight" for x in "qkv"]),
        (
            "flux2-klein",
            "diffusion_model.double_blocks.0.txt_attn.qkv.diff",
            [f"transformer_blocks.0.attn.add_{x}_proj.weight" for x in "qkv"],
        ),
    ],
)
def test_original_layer_names_reach_the_right_parameters(tiny, tmp_path, family, key, parts):
    net = load_teacher(str(tiny(family))).experts[0]
    own = net.state_dict()
    x = torch.randn(sum(len(own[name]) for name in parts), *own[parts[0]].shape[1:])
    save_file({key: x}, tmp_path / "my.safetensors")
    found = changed(tmp_path / "my.safetensors", net)
    assert list(found) == parts
    torch.testing.assert_close(torch.cat(list(found.values())), x, rtol=0, atol=1e-5)


@pytest.mark.parametrize("wrapper", ["_orig_mod.", "module.", "_fsdp_wrapped_module._checkpoint_wrapped_module."])
def test_a_lora_of_a_compiled_or_distributed_model_is_merged(wan_folder, tmp_path, wrapper):
    """Their wrappers are in the names of layers, also in those to which PEFT gives another strength."""
    net, layer = load_teacher(str(wan_folder)).experts[0], "blocks.0.attn1.to_q"
    a, b = torch.randn(2, net.get_submodule(layer).in_features), torch.randn(net.get_submodule(layer).out_features, 2)
    config = {"r": 2, "lora_alpha": 2, "alpha_pattern": {f"{wrapper}{layer}": 6}}
    named = {f"transformer.{wrapper}{layer}.lora_{name}.weight": x for name, x in (("A", a), ("B", b))}
    save_file(named, tmp_path / "my.safetensors", {"lora_adapter_metadata": json.dumps(config)})
    found = changed(tmp_path / "my.safetensors", net)
    torch.testing.assert_close(found.pop(f"{layer}.weight"), 3 * b @ a, rtol=1e-4, atol=1e-5)
    assert not found


def test_a_student_has_every_change_of_its_teacher(wan_folder, tmp_path):
    """Also those of whole parameters, in its own files and in Wan's names."""
    folder, g = wan_folder, torch.Generator().manual_seed(0)
    own = load_teacher(str(folder)).experts[0].state_dict()
    changes = {name: 0.1 * torch.randn(x.shape, generator=g) for name, x in own.items()}
    new = {name: own[name] + x for name, x in changes.items() if name.endswith((".weight", ".bias"))}
    tables = {f"{name}.diff": x for name, x in changes.items() if name not in new}
    save_file(new | tables, tmp_path / "my.safetensors")
    teacher = load_teacher(str(folder), lora=[str(tmp_path / "my.safetensors")])
    net = teacher.network(1.0, Lora("expert_0", 2, 3, 0))
    for p in net.parameters():
        p.data.copy_(0.2 * torch.randn(p.shape, generator=g))
    (tmp_path / "student").mkdir()
    save_student(teacher, [net], (1.0, 0.0), [0], tmp_path / "student")
    expected = velocity(teacher, net)
    student = load_model(str(export(str(tmp_path / "student"), tmp_path / "lora", "lora")))
    torch.testing.assert_close(velocity(student.teacher, student.experts[0]), expected, rtol=0, atol=1e-4)
    assert "leave out what the teacher's own LoRA changes" in (tmp_path / "lora" / "README.md").read_text()
    merged = load_teacher(str(folder), lora=[str(tmp_path / "lora" / "expert_1_diffsynth.safetensors")])
    torch.testing.assert_close(velocity(merged, merged.experts[0]), expected, rtol=0, atol=1e-4)


def test_names_of_peft_and_diffsynth_are_read(wan_folder, tmp_path):
    (file,), net = write_fine_tune(wan_folder, tmp_path / "own"), load_teacher(str(wan_folder)).experts[0]

    def merged(file: Path) -> torch.Tensor:
        return changed(file, net)["blocks.0.attn1.to_q.weight"]

    usual, comfyui = merged(file), load_file(file.with_stem(f"{file.stem}_comfyui"))
    diffsynth = {
        key.removeprefix("diffusion_model.").replace(".weight", ".default.weight"): x for key, x in comfyui.items()
    }
    assert any(key.startswith("blocks.0.self_attn.q.lora_A.default") for key in diffsynth)
    save_file(diffsynth, tmp_path / "diffsynth.safetensors")
    torch.testing.assert_close(merged(tmp_path / "diffsynth.safetensors"), usual)
    peft = {key.replace("transformer.", "base_model.model.", 1): x for key, x in load_file(file).items()}
    save_file(peft, tmp_path / "adapter_model.safetensors")
    torch.testing.assert_close(merged(tmp_path / "adapter_model.safetensors"), usual)
    (tmp_path / "adapter_config.json").write_text('{"r": 3, "lora_alpha": 6}')
    torch.testing.assert_close(merged(tmp_path / "adapter_model.safetensors"), 2 * usual)


@pytest.mark.long
def test_a_student_of_a_fine_tune_fits_the_published_base(tiny, tmp_path):
    """It trains, resumes only with the same file, and its own files hold both changes: the fine-tune may be gone."""
    folder = tiny("wan2.2")
    files = write_fine_tune(folder, tmp_path / "own")
    named = (f"teacher_lora={','.join(map(str, files))}", "teacher_lora_strength=0.8")
    settings = (*tiny_pipelines.EXACT, *SHORT, *SMALL, *named)
    run = Run.create(tmp_path / "run", make_config("phased", str(folder), None, settings))
    task = prepare(run.config)
    train(run, task, False, Reporter())
    assert task.teacher.fine_tune["strength"] == 0.8
    trained = [velocity(task.teacher, net) for net in task.teacher.experts]
    changed = load_file(files[0])
    save_file({name: 2 * x for name, x in changed.items()}, files[0])
    with pytest.raises(UserError, match="not started with the same teacher"):
        Run.reopen(run.folder).note_or_compare(prepare(run.config).teacher, "")
    for file in files:
        file.unlink()
    student = load_model(str(run.folder))
    published = load_teacher(student.teacher.spec).experts
    for net, plain, expected in zip(student.experts, published, trained, strict=True):  # two steps have changed little
        found, base = velocity(student.teacher, net), velocity(student.teacher, plain)
        assert (found - expected).norm() < 0.5 * (base - expected).norm()
    latents = student.latents(PROMPTS, [0, 1], None)
    for form in ("lora", "diffusers"):
        out = export(str(run.folder), tmp_path / form, form)
        torch.testing.assert_close(load_model(str(out)).latents(PROMPTS, [0, 1], None), latents, rtol=0, atol=1e-4)
        assert "expert_1.safetensors, expert_2.safetensors, strength 0.8" in (out / "README.md").read_text()
        assert json.loads((out / "student.json").read_text())["teacher"]["fine_tune"]["strength"] == 0.8


@pytest.mark.integration
def test_a_file_that_does_not_fit_is_one_line(tiny, tmp_path, refused):
    (file,) = write_fine_tune(tiny("z-image"), tmp_path / "own")
    wide = write_fine_tune(tiny_pipelines.wan(tmp_path / "wide", heads=3), tmp_path / "wide-own")[0]
    other = {part: tmp_path / f"{part}.safetensors" for part in ("oft_blocks", "lora_A.weight", "dora_scale")}
    for part, path in other.items():
        save_file({f"transformer.blocks.0.attn1.to_q.{part}": torch.ones(2, 24)}, path)
    cases = {
        "does not fit wan2.1: the transformer has no layer": file,
        "the transformer's blocks.0.attn1.to_k.weight has the shape (24, 24), the file's (36, 36)": wide,
        "it is OFT (transformer.blocks.0.attn1.to_q.oft_blocks)": other["oft_blocks"],
        "it has no blocks.0.attn1.to_q.lora_B": other["lora_A.weight"],
        "it has blocks.0.attn1.to_q.dora_scale, which does not go with the rest": other["dora_scale"],
        "there is no such file": tmp_path / "gone.safetensors",
    }
    for message, named in cases.items():
        assert message in refused("train", "--teacher", tiny("wan2.1"), "--set", f"teacher_lora={named}")
    assert "a LoRA goes into --set teacher_lora=FILE" in refused("train", "--teacher", file)
    assert "a LoRA goes into --lora FILE" in refused("sample", file, "--prompt", "a fox")
    three_files = f"--set=teacher_lora={file},{file},{file}"
    assert "two transformers and got 3" in refused("train", "--teacher", tiny("wan2.2"), three_files)
    assert "takes no LoRA files" in refused("train", "--teacher", "mixture", "--set", f"teacher_lora={file}")


def test_a_student_of_pdmd_gets_a_warning_as_a_teacher(wan_folder, tmp_path, cli, capsys, monkeypatch):
    teacher, plan = load_teacher(str(wan_folder)), make_config("sgts", str(wan_folder), None, ()).plan()
    (tmp_path / "mine").mkdir()
    save_student(teacher, teacher.experts, plan.grid, plan.experts, tmp_path / "mine")
    monkeypatch.setattr("pdmd.train.preparation.prepare", lambda *_: sys.exit(3))
    assert cli("train", "--teacher", "mine") == 3
    assert "mine is distilled already" in capsys.readouterr().err


def test_a_distilled_teacher_gets_a_warning(wan_folder, tmp_path, cli, capsys, monkeypatch):
    """By its name, by its model_index.json, or by the name of the LoRA that makes it one."""
    for name, distilled in {"FLUX.2-klein-4B": True, "FLUX.2-klein-base-4B": False, "Z-Image-Turbo": True}.items():
        assert needs_few_steps(name) == distilled
    (tmp_path / "model_index.json").write_text('{"_class_name": "X", "is_distilled": true}')
    assert find_model(str(tmp_path)).is_distilled
    (tmp_path / "Wan2.2-Lightning.safetensors").touch()
    monkeypatch.setattr("pdmd.train.preparation.prepare", lambda *_: sys.exit(3))
    assert cli("train", "--teacher", wan_folder, "--set", "teacher_lora=Wan2.2-Lightning.safetensors") == 3
    assert "warning: Wan2.2-Lightning.safetensors is distilled already" in capsys.readouterr().err
