"""A student out: stock pipelines on the student's own grid, LoRA files, graphs, and every kind of folder back in."""

import json
import re
import runpy
import shutil
import textwrap
from collections.abc import Callable
from functools import cache
from pathlib import Path

import numpy as np
import pytest
import torch
from diffusers import WanImageToVideoPipeline
from diffusers.utils.logging import enable_progress_bar
from peft import PeftModel
from PIL import Image
from safetensors import safe_open
from safetensors.torch import load_file, save_file
from torch import Tensor
from torch.utils._python_dispatch import TorchDispatchMode

from pdmd import distill
from pdmd.errors import UserError
from pdmd.export.formats import export
from pdmd.export.lora import as_lora
from pdmd.export.pipeline import as_pipeline
from pdmd.flow import shift_time, time_grid
from pdmd.io.files import lock_folder, temporary_path
from pdmd.sample import load_model, noise
from pdmd.teachers import Compute
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.find import find_model
from pdmd.teachers.sources.model_files import BOUNDARY_MARGIN, StudentFile, read_student
from pdmd.teachers.spec import ModelSpec
from pdmd.teachers.students import pipeline_students
from pdmd.teachers.students.comfyui import comfyui_support
from pdmd.teachers.students.comfyui_models import comfyui_model
from pdmd.teachers.students.comfyui_workflow import workflow
from pdmd.teachers.students.other_programs import other_programs
from tests.released.store import module_teacher
from tests.support import tiny_pipelines
from tests.support.random_students import trained_adapter, write_student
from tests.support.simulation.meter import Meter
from tests.support.tiny_pipelines import stock_latents, stock_noise

PROMPTS = ["a red circle", "two small blue squares moving left"]


@pytest.fixture(scope="module")
def student(tiny, tmp_path_factory) -> Callable[..., Path]:
    """A function that returns the folder of a family's student. Tests must not change it."""

    @cache
    def write(name: str, phases: int, kind: str = "lora") -> Path:
        return write_student(tiny(name), phases, tmp_path_factory.mktemp("student") / "student", kind)

    return write


def ours(spec: Path) -> tuple[Tensor, object]:
    """pdmd's own latents, as the stock pipeline has them, and the teacher."""
    model = load_model(str(spec))
    return stock_latents(model.teacher, model.latents(PROMPTS, [3, 4], None)), model.teacher


def by_its_card(folder: Path, base: Path, teacher, count: int = 2) -> Tensor:
    """Latents of the first `count` PROMPTS by the example in a model card, on the CPU, in float32, from the noise of
    pdmd's own. A second call must give the same."""
    code = (folder / "README.md").read_text().partition("or newer:\n")[2]
    code = textwrap.dedent(re.split("###|The scheduler|Do not call", code)[0])
    code = re.sub(r"\n.*(pipe\()((?:image|prompt).*\))\.(frames|images)\[0\].*", r"\nmade = \1**MORE, \2", code)
    noised = {"latents": stock_noise(teacher, noise(teacher, [3, 4][:count], teacher.frames)), "output_type": "latent"}
    made = {"BASE": base, "FOLDER": folder, "PROMPT": PROMPTS[:count], "MORE": noised}
    made["IMAGE"] = Image.fromarray(tiny_pipelines.images(PROMPTS)[0])
    exec(code.replace("cuda", "cpu").replace("bfloat16", "float32"), made)
    first = made["made"][0]
    exec(next(line for line in code.splitlines() if line.startswith("made = ")), made)
    torch.testing.assert_close(made["made"][0], first)
    return first


@pytest.mark.parametrize(
    ("name", "expert_of_step"),
    [
        ("wan2.1", [0, 0, 1]),
        ("wan2.2-i2v", [0, 1, 1]),
        ("wan2.2-5b-i2v", [0, 0, 0]),
        ("qwen-image", [0, 0, 0]),
        ("z-image", [0, 0, 0]),
        ("flux2-klein", [0, 0, 0]),
    ],
)
def test_stock_diffusers_samples_a_saved_adapter_as_it_was_in_training(tiny, tmp_path, name, expert_of_step):
    """Loading the file with pdmd again would hide a mistake in saving it, such as a lost alpha / rank."""
    teacher, grid = load_teacher(str(tiny(name))), time_grid(3, 5.0)
    experts = [trained_adapter(teacher, k, level=1.0 - k) for k in range(max(expert_of_step) + 1)]
    x, cond = noise(teacher, [3], teacher.frames), teacher.encode(PROMPTS[:1], tiny_pipelines.images(PROMPTS[:1]))
    with torch.no_grad():
        for step, expert in enumerate(expert_of_step):
            v = teacher.velocity(experts[expert], x, torch.tensor([grid[step]]), cond)
            x = x + (grid[step + 1] - grid[step]) * v
    teacher.write_student(experts, grid, expert_of_step, tmp_path / "student")
    stock = by_its_card(tmp_path / "student", tiny(name), teacher, count=1)
    torch.testing.assert_close(stock, stock_latents(teacher, x), rtol=0, atol=1e-4)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("name", "phases"),
    [("wan2.1", 2), ("wan2.2", 2), ("wan2.2-5b", 1), ("qwen-image", 1), ("z-image", 1), ("flux2-klein", 1)],
)
def test_stock_diffusers_makes_pdmds_own_latents(tiny, student, tmp_path, name, phases):
    """From LoRA files and from full networks, by the lines in the model card. Two experts may share a transformer."""
    run = student(name, phases)
    expected, teacher = ours(run)
    out = export(str(run), tmp_path / "out")
    assert "BASE" in (run / "README.md").read_text().partition("### diffusers")[0]  # it says what that is
    for folder in run, out:
        torch.testing.assert_close(by_its_card(folder, tiny(name), teacher), expected, rtol=0, atol=1e-4)


@pytest.mark.parametrize("shift", [0.5, 1.0, 3.0, 5.0, 12.0])
def test_the_scheduler_gives_exactly_the_training_grid(wan_folder, shift):
    wan = load_teacher(str(wan_folder))
    for steps in (1, 2, 3, 4, 8):
        grid = time_grid(steps, shift)
        scheduler = wan.scheduler(grid)
        scheduler.set_timesteps(steps)
        torch.testing.assert_close(scheduler.sigmas, torch.tensor(grid), rtol=0, atol=1e-6)
        torch.testing.assert_close(scheduler.timesteps, 1000 * torch.tensor(grid[:-1]), rtol=0, atol=1e-3)
    with pytest.raises(UserError, match="lower shift"):
        wan.scheduler(time_grid(50, 50.0))


def test_comfyui_and_lightx2v_get_the_students_noise_levels(student):
    """Each expert makes its own steps. LightX2V's levels are computed by the formula in its source."""
    run = student("wan2.2", 2)
    grid = pytest.approx(read_student(run).grid)
    nodes = json.loads((run / "comfyui.json").read_text())
    samplers = [node["inputs"] for node in nodes.values() if node["class_type"] == "SamplerCustom"]
    assert [sampler["add_noise"] for sampler in samplers] == [True, False]
    for k, sampler in enumerate(samplers):
        assert nodes[sampler["model"][0]]["inputs"]["lora_name"] == f"expert_{k + 1}_comfyui.safetensors"
        sigmas = nodes[sampler["sigmas"][0]]["inputs"]["sigmas"].split(",")
        assert list(map(float, sigmas)) == pytest.approx(read_student(run).grid[2 * k : 2 * k + 3])
        assert (nodes[sampler["sampler"][0]]["inputs"]["sampler_name"], sampler["cfg"]) == ("euler", 1)
    about = json.loads((run / "lightx2v.json").read_text())
    before = torch.tensor([*about["denoising_step_list"], 0]) / 1000
    assert shift_time(before, about["sample_shift"]).tolist() == grid
    assert about["boundary_step_index"] == 2
    assert [lora["name"] for lora in about["lora_configs"]] == ["high_noise_model", "low_noise_model"]


@pytest.mark.parametrize(("experts", "can_run"), [(1, True), (2, False)])
def test_the_export_says_why_it_has_nothing_for_lightx2v(student, tmp_path, capsys, experts, can_run):
    """The default method gives Wan2.1 two experts, and LightX2V builds one model for it."""
    out = export(str(student("wan2.1", experts)), tmp_path / "out", "lora")
    assert (out / "lightx2v.json").exists() == can_run
    for text in capsys.readouterr().err, (out / "README.md").read_text():
        assert ("LightX2V cannot run this student, because" in text) != can_run


def test_in_comfyui_the_second_expert_gets_the_first_frame_again(tiny):
    """TI2V-5B needs it without noise, and a sampler that stops halfway leaves noise on it."""
    teacher = load_teacher(str(tiny("wan2.2-5b-i2v")))
    student = StudentFile(list(time_grid(4, 5.0)), [0, 0, 1, 1], {})
    nodes = workflow(comfyui_model(teacher), teacher, "base", student, [0, 0])
    first, second = (node["inputs"] for node in nodes.values() if node["class_type"] == "SamplerCustom")
    again = nodes[second["latent_image"][0]]["inputs"]
    assert nodes[again["source"][0]]["inputs"]["samples"] == first["latent_image"]
    assert nodes[again["destination"][0]]["inputs"] == first


@pytest.mark.parametrize("name", ["wan2.2", "wan2.2-i2v", "wan2.2-5b-i2v", "qwen-image"])
def test_other_programs_get_the_students_size_and_transformers(tiny, name):
    """ComfyUI and LightX2V would sample any size without a word."""
    teacher, size = load_teacher(str(tiny(name))), tiny_pipelines.size_of(name)
    on = [0, len(teacher.experts) - 1]
    student = StudentFile(list(time_grid(4, 5.0)), [0, 1, 1, 1], {"name": "base"})
    files, _ = other_programs(teacher, student, on, comfyui_support(teacher, student))
    nodes = files["comfyui.json"]
    by_title = {node["_meta"]["title"]: node["inputs"] for node in nodes.values()}
    assert {key: by_title["Size"][key] for key in size} == size
    assert ("start_image" in by_title["Size"]) == name.endswith("i2v")
    if name.startswith("wan"):
        assert (by_title["Size"]["length"], by_title["Frames to video"]["fps"]) == (5, 8)
    for expert, base in enumerate(on, start=1):
        loader = by_title[f"Expert {expert}"]
        assert loader["strength_model"] == 1
        assert nodes[loader["model"][0]]["inputs"]["unet_name"] == f"base_{base + 1}.safetensors"
    assert ("lightx2v.json" in files) == (on == [0, 1])
    if config := files.get("lightx2v.json"):
        assert (config["target_video_length"], config["target_height"], config["target_width"]) == (5, 32, 48)
        assert (config["infer_steps"], config["boundary_step_index"], config["enable_cfg"]) == (4, 1, False)
        loras = [(lora["path"], lora["strength"]) for lora in config["lora_configs"]]
        assert loras == [("expert_1_comfyui.safetensors", 1), ("expert_2_comfyui.safetensors", 1)]


def test_a_comfyui_file_says_what_it_is_for(student):
    run = student("wan2.2", 2)
    with safe_open(run / "expert_2_comfyui.safetensors", "pt") as file:
        about = json.loads(file.metadata()["pdmd"])
    assert about["base_transformer"] == "transformer_2"
    assert about["steps_of_this_expert"] == [2, 3]
    assert (about["licence"], about["guidance_scale"]) == ("apache-2.0", 1.0)
    assert about["shift"] == pytest.approx(5.0)
    assert about["grid"] == pytest.approx(time_grid(4, 5.0))
    assert about["boundaries"] == [pytest.approx(about["grid"][2] + BOUNDARY_MARGIN)]


JOINT = "attn.to_q attn.to_k attn.to_v attn.to_out.0 attn.add_q_proj attn.add_k_proj attn.add_v_proj attn.to_add_out "
REFINED = (
    "attention.to_q attention.to_k attention.to_v attention.to_out.0 feed_forward.w1 feed_forward.w2 feed_forward.w3"
)
#: The layers that ComfyUI knows by these names, without the number of the block: comfy/lora.py, model_lora_keys_unet.
COMFYUI = {
    "wan2.1": {
        "diffusion_model.blocks": "self_attn.q self_attn.k self_attn.v self_attn.o cross_attn.q cross_attn.k "
        "cross_attn.v cross_attn.o ffn.0 ffn.2"
    },
    "qwen-image": {
        "diffusion_model.transformer_blocks": JOINT
        + "img_mlp.net.0.proj img_mlp.net.2 txt_mlp.net.0.proj txt_mlp.net.2"
    },
    "z-image": {f"diffusion_model.{part}": REFINED for part in ("layers", "noise_refiner", "context_refiner")},
    "flux2-klein": {
        "transformer.transformer_blocks": JOINT
        + "ff.linear_in ff.linear_out ff_context.linear_in ff_context.linear_out",
        "transformer.single_transformer_blocks": "attn.to_qkv_mlp_proj attn.to_out",
    },
}


@pytest.mark.parametrize("name", COMFYUI)
def test_names_are_comfyuis_and_diffsynths(student, name):
    """DiffSynth-Studio expects the same without "diffusion_model" (diffsynth/utils/lora/general.py): where ComfyUI
    wants another prefix, there is a file of its own."""
    run = student(name, 2 if name == "wan2.1" else 1)
    expected = {f"{blocks}.{layer}" for blocks, layers in COMFYUI[name].items() for layer in layers.split()}

    def names(file: str) -> set[str]:
        return {re.sub(r"\.\d+", "", key.rpartition(".lora_")[0], count=1) for key in load_file(run / file)}

    assert names("expert_1_comfyui.safetensors") == expected
    own = (run / "expert_1_diffsynth.safetensors").exists()
    assert own == (name == "flux2-klein")
    if own:
        theirs = {f"diffusion_model.{layer.partition('.')[2]}" for layer in expected}
        assert names("expert_1_diffsynth.safetensors") == theirs


def test_peft_loads_an_expert(wan_folder, student, tmp_path):
    run = student("wan2.1", 2)
    export(str(run), tmp_path / "out", "lora")
    model = load_model(str(run))
    x, t, cond = noise(model.teacher, [3], 5), torch.tensor([0.7]), model.teacher.encode(PROMPTS[:1])
    for k, expert in enumerate(model.experts, 1):
        transformer = load_teacher(str(wan_folder)).owner(0.7)
        adapted = PeftModel.from_pretrained(transformer, tmp_path / "out" / f"expert_{k}_peft")
        expected = model.teacher.velocity(expert, x, t, cond)
        torch.testing.assert_close(model.teacher.velocity(adapted, x, t, cond), expected, rtol=0, atol=1e-5)


def test_a_student_teaches_each_noise_level_by_the_expert_of_its_phase(student, tmp_path):
    """Above a phase's end by its own expert, where the midpoint between two steps would be the next one's."""
    export(str(student("wan2.1", 2)), tmp_path / "out")
    teacher, grid = load_teacher(str(tmp_path / "out")), time_grid(4, 5.0)
    assert teacher.pipeline.config.boundary_ratio == pytest.approx(grid[2] + BOUNDARY_MARGIN)
    own = {grid[2] + 0.01: 0, (grid[1] + grid[2]) / 2: 0, grid[1]: 0, grid[2]: 1, grid[3]: 1}
    for level, expert in own.items():
        assert teacher.owner(level) is teacher.experts[expert]


def test_bounds_lie_just_above_the_end_of_a_phase():
    for steps, shift in ((4, 5.0), (50, 12.0), (1000, 12.0)):
        grid = time_grid(steps, shift)
        experts = [0, *[1] * (steps - 1)]  # where the grid is at its densest
        (bound,) = StudentFile([*grid], experts, {}).bounds
        assert grid[1] < bound < grid[0]
        assert bound - grid[1] <= BOUNDARY_MARGIN
    assert StudentFile([*time_grid(4, 5.0)], [0] * 4, {}).bounds == []


@pytest.mark.integration
@pytest.mark.parametrize("form", ["diffusers", "lora"])
def test_an_image_to_video_student_leaves_in_both_forms(tiny, student, tmp_path, form):
    run, images = student("wan2.2-i2v", 2), tiny_pipelines.images(PROMPTS)
    expected = load_model(str(run)).latents(PROMPTS, [3, 4], None, images)
    out = export(str(run), tmp_path / "out", form)
    model = load_model(str(out))
    pictures = [Image.fromarray(image) for image in images]
    torch.testing.assert_close(model.latents(PROMPTS, [3, 4], None, pictures), expected, rtol=0, atol=1e-5)
    if form == "diffusers":
        pipeline = WanImageToVideoPipeline.from_pretrained(out)
    else:
        assert json.loads((out / "lightx2v.json").read_text())["use_image_encoder"] is False  # it expects one
        pipeline = WanImageToVideoPipeline.from_pretrained(tiny("wan2.2-i2v"))
        pipeline.load_lora_weights(str(out), weight_name="expert_1.safetensors")
        pipeline.load_lora_weights(str(out), weight_name="expert_2.safetensors", load_into_transformer_2=True)
        pipeline.register_to_config(boundary_ratio=read_student(out).bounds[0])
        pipeline.scheduler = model.teacher.scheduler(read_student(out).grid)
    pipeline.set_progress_bar_config(disable=True)
    theirs = pipeline(
        Image.fromarray(images[0]), PROMPTS[0], num_inference_steps=4, output_type="latent",
        latents=noise(model.teacher, [3], 5), **model.teacher.stock_arguments,
    )[0]  # fmt: skip
    torch.testing.assert_close(theirs, expected[:1], rtol=0, atol=1e-4)


def test_an_export_in_bfloat16_has_the_weights_that_pdmd_merges(wan_folder, tmp_path):
    """For each of two experts on one base. tests/sample/test_routes.py shows that a small change arrives whole."""
    run = write_student(wan_folder, 2, tmp_path / "student", change=1e-3)
    export(str(run), tmp_path / "export", compute=Compute("bfloat16"))
    as_teacher = load_teacher(str(run), compute=Compute("bfloat16"))
    assert as_teacher.pipeline.transformer is as_teacher.experts[0]
    for name, expert in zip(("transformer", "transformer_2"), as_teacher.experts, strict=True):
        ours, short = expert.state_dict(), load_file(next((tmp_path / "export" / name).glob("*.safetensors")))
        assert all(torch.equal(ours[key], x) for key, x in short.items())
    assert short["blocks.0.attn1.to_q.weight"].dtype == torch.bfloat16
    assert short["blocks.0.scale_shift_table"].dtype == torch.float32  # as diffusers keeps it


class Watched(TorchDispatchMode):
    """Inside, a meter sees all tensors in the CPU's memory."""

    def __init__(self) -> None:
        super().__init__()
        self.meter = Meter("cpu")

    def __torch_dispatch__(self, func, types, args=(), kwargs=None):
        result = func(*args, **kwargs or {})
        self.meter.count(func, args, kwargs or {}, result)
        return result


@pytest.mark.parametrize(("form", "kind"), [("diffusers", "lora"), ("diffusers", "full"), ("lora", "lora")])
@pytest.mark.long
def test_a_large_student_is_exported_in_little_memory(tmp_path, monkeypatch, capfd, form, kind):
    """Tensors that are alive at the same time take what is stated before, and less than one expert."""
    wan_folder = tiny_pipelines.wan(tmp_path / "wan")  # UniPC's tables would be as large as these tiny adapters
    monkeypatch.setattr("pdmd.export.pipeline.MAX_SHARD_BYTES", 12_000)
    run = write_student(wan_folder, 2, tmp_path / "student", kind)
    source = find_model(str(run))
    task = as_lora(source) if form == "lora" else as_pipeline(ModelSpec.of(source))
    enable_progress_bar()  # as in a new process
    with Watched() as watched:
        export(str(run), tmp_path / "out", form)
    assert "Loading" not in capfd.readouterr().err
    assert 0.5 * task.memory < sum(watched.meter.parts("").values()) < 1.1 * task.memory
    whole = sum(p.nbytes for p in load_teacher(str(wan_folder)).experts[0].parameters())
    assert task.memory < whole
    written = sum(file.stat().st_size for file in (tmp_path / "out").rglob("*.safetensors"))
    assert 0.6 * written < task.disk < 1.6 * written
    expected, _ = ours(run)
    torch.testing.assert_close(ours(tmp_path / "out")[0], expected, rtol=0, atol=1e-5)


def test_a_student_keeps_the_precision_of_its_teachers_other_parts(wan_folder, tmp_path):
    """A text encoder of 11 GB would become one of 22 GB, or lose half of its digits."""
    short, teacher = {}, shutil.copytree(wan_folder, tmp_path / "teacher")
    for part, dtype in (("text_encoder", torch.bfloat16), ("vae", torch.float32)):
        (file,) = (teacher / part).glob("*.safetensors")
        save_file({key: x.to(dtype) for key, x in load_file(file).items()}, file, {"format": "pt"})
        short[f"{part}/{file.name}"] = file.read_bytes()
    run = write_student(teacher, 2, tmp_path / "student", "full")
    out = export(str(run), tmp_path / "out", compute=Compute("bfloat16"))
    for folder in run, out:
        assert {name: (folder / name).read_bytes() for name in short} == short
    loaded = load_teacher(str(teacher))
    shutil.rmtree(teacher)
    with pytest.raises(UserError, match=r"teacher is gone.*restore it"):
        pipeline_students._write_index(loaded.pipeline_files, {}, run)


@pytest.mark.long
def test_what_is_exported_trains(student, tmp_path, cli):
    """Out and in as a teacher, by the command line. A finished run can be a teacher, too."""
    out = tmp_path / "out"
    assert cli("export", student("wan2.1", 2), out, "--dtype", "bfloat16") == 0
    settings = ("generator_steps=2", "batch=2", "fits=1", "pool=2", "prompt_count=4", "probe_every=0", "image_every=0")
    sets = [word for setting in (*tiny_pipelines.EXACT, *settings) for word in ("--set", setting)]
    again = tmp_path / "again"
    assert cli("train", "--teacher", out, *sets, "--student", "lora", "--fake", "lora", "--out", again) == 0
    assert load_model(str(again)).teacher.identity()["sha256"] == load_teacher(str(out)).identity()["sha256"]
    assert len(load_teacher(str(again)).experts) == 2


@pytest.mark.parametrize(("name", "kind", "form"), [("wan2.2", "lora", "lora"), ("wan2.1", "full", "diffusers")])
@pytest.mark.long
def test_four_phases_come_back_and_teach(student, tmp_path, name, kind, form):
    """More experts than the stock pipeline has places for: the same latents, and as a teacher each for its levels."""
    run = student(name, 4, kind)
    expected, _ = ours(run)
    export(str(run), tmp_path / "out", form, ["| table |"])
    teacher, model = load_teacher(str(tmp_path / "out")), load_model(str(tmp_path / "out"))
    latents = model.latents(PROMPTS, [3, 4], None)
    torch.testing.assert_close(stock_latents(teacher, latents), expected, rtol=0, atol=1e-5)
    assert (len(teacher.experts), teacher.guidance_by_expert, teacher.steps) == (4, [1.0] * 4, 4)
    x, cond = noise(teacher, [3, 4], teacher.frames), teacher.encode(PROMPTS)
    for t, s in zip(teacher.grid(4), teacher.grid(4)[1:], strict=False):
        x = x + (s - t) * teacher.guided(x, torch.full((2,), t), cond)
    torch.testing.assert_close(x, latents, rtol=0, atol=1e-5)
    card = (tmp_path / "out" / "README.md").read_text()
    assert "| table |" in card
    assert "load_model(FOLDER)" in card


@pytest.mark.parametrize("is_built_in", [True, False])
def test_the_student_of_a_module_is_refused_with_the_way_to_sample_it(tmp_path, refused, is_built_in):
    """The refusal must not ask for --teacher, which would be refused in turn."""
    teacher = "pans" if is_built_in else module_teacher()
    distill(teacher, "dmd", out=tmp_path / "run", quiet=True, generator_steps=1, batch=2, probe_every=0)
    for student in tmp_path / "run", tmp_path / "run/checkpoints/step-000001":
        assert "pdmd sample" in refused("export", str(student), str(tmp_path / "exported"))
    assert not (tmp_path / "exported").exists()


def test_what_cannot_be_exported_is_one_line(wan_folder, student, tmp_path, refused):
    full, lora = student("wan2.1", 1, "full"), shutil.copytree(student("wan2.1", 2), tmp_path / "lora")
    cases = [
        (str(wan_folder), "diffusers", "is a teacher"),
        (str(full), "lora", "train with --student lora"),
        (str(full), "difusers", "did you mean 'diffusers'"),
    ]
    for spec, form, message in cases:
        with pytest.raises(UserError, match=message):
            export(spec, tmp_path / "out", form)
        assert not (tmp_path / "out").exists()
    with pytest.raises(UserError, match="already exists"):
        export(str(lora), full)
    described = json.loads((lora / "student.json").read_text())
    other = tiny_pipelines.wan(tmp_path / "other", heads=3)
    for base, message in ((str(other), "a LoRA for a different base"), (str(tmp_path / "gone"), "--teacher FOLDER")):
        described["lora"]["base"] = base
        (lora / "student.json").write_text(json.dumps(described))
        for words in (("train", "--teacher"), ("bench", "--model"), ("sample", "--prompt", "a cross")):
            assert message in refused(*words, lora)


@pytest.mark.slow
def test_the_example_runs_graphs_that_make_pdmds_own_latents_and_pixels(tmp_path, monkeypatch):
    teacher = str(tiny_pipelines.FAMILIES["wan2.1"](tmp_path / "teacher"))
    export(teacher, tmp_path / "graphs", "onnx")
    monkeypatch.chdir(tmp_path)
    got = runpy.run_path(str(Path(__file__).parents[2] / "examples" / "sample_onnx.py"))
    model = load_model(teacher, scheduler="euler")  # its own is UniPC, which the graphs do not have
    start = np.random.default_rng(0).standard_normal([1, *got["model"]["latent"]], np.float32)
    x = model.flow(torch.tensor(start), model.teacher.encode(["a red circle"]))
    assert np.abs(got["x"] - x.numpy()).max() < 1e-3
    pixels = ((got["frames"].clip(-1, 1) + 1) * 127.5).round().transpose(0, 2, 3, 4, 1)
    assert np.abs(pixels - model.teacher.decode(x)).max() <= 1


def test_only_text_to_video_wan_becomes_graphs(tmp_path):
    with pytest.raises(UserError, match="text-to-video Wan"):
        export("sprites-i2v", tmp_path / "graphs", "onnx")
    assert not list(tmp_path.iterdir())


def test_an_export_removes_what_a_killed_one_has_left_but_not_the_work_of_a_living_one(student, tmp_path):
    ours = temporary_path(tmp_path / "out")
    abandoned, in_use = (ours.with_suffix(f".part{process}") for process in (10**8, 10**8 + 1))
    shutil.copytree(student("wan2.1", 1), abandoned)
    with lock_folder(in_use):
        export(str(student("wan2.1", 1)), tmp_path / "out", "lora")
    assert set(tmp_path.iterdir()) == {in_use, tmp_path / "out"}
    assert not list(tmp_path.glob("out/.*"))


def test_a_pipeline_that_would_lose_experts_needs_its_format_stated(student, cli, capfd):
    folder = student("wan2.1", 3)
    assert cli("export", folder, "out") == 2
    assert "add --format lora for files that work in diffusers, or --format diffusers" in capfd.readouterr().err
    assert cli("export", folder, "out", "--format=diffusers") == 0
    assert "warning" not in capfd.readouterr().err
