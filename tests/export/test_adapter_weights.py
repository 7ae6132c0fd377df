"""Wherever an adapter goes, it means W + (alpha / rank) B A: in its files, in exports, loaded again, and at the start
of another run. The expected weights are computed here, from the base's files and the adapter's parameters."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch
from diffusers import WanPipeline, WanTransformer3DModel
from peft import PeftModel
from safetensors.torch import load_file, save_file
from tokenizers import Tokenizer
from torch import Tensor, nn

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.export.formats import export
from pdmd.flow import time_grid
from pdmd.sample import load_model, noise
from pdmd.teachers import Compute, Lora
from pdmd.teachers.load import load_teacher, start_student
from pdmd.teachers.runtime.lora import copy_without_adapters
from pdmd.train.networks import critic_lora, student_lora
from tests.support.random_students import ALPHA, RANK, trained_adapter

Weights = dict[str, Tensor]
PARTS = "transformer", "transformer_2"
GRID = time_grid(4, 5.0)
#: The layers of the teacher's own LoRA: one that students adapt too, and one that they leave alone.
SHARED, OUTSIDE = "blocks.1.ffn.net.2", "proj_out"
BIAS = "blocks.0.attn1.to_k.bias"


def stored_weights(folder: Path) -> Weights:
    weights = {}
    for file in folder.glob("*.safetensors"):
        weights |= load_file(file)
    return weights


def change_of(adapter: nn.Module, scale: float = ALPHA / RANK) -> Weights:
    """scale * B A, by the name of each adapted weight."""
    parameters, changes = adapter.state_dict(), {}
    for name, a in parameters.items():
        if name.endswith(".lora_A.weight"):
            layer = name.split(".")[1].replace("/", ".")
            changes[f"{layer}.weight"] = scale * parameters[name.replace("lora_A", "lora_B")] @ a
    return changes


def added(weights: Weights, *changes: Weights) -> Weights:
    weights = dict(weights)
    for change in changes:
        for name, difference in change.items():
            weights[name] = weights[name] + difference
    return weights


def assert_weights(weights: Weights, expected: Weights) -> None:
    torch.testing.assert_close(dict(weights), expected, rtol=0, atol=2e-6)


def write_teachers_lora(file: Path, seed: int, rank: int, dense: bool) -> Weights:
    """A file as kohya's scripts write it, with an alpha of 2. Returns what it changes."""
    rng, tensors, changes = torch.Generator().manual_seed(seed), {}, {}
    for layer, (rows, columns) in {SHARED: (24, 32), OUTSIDE: (16, 24)}.items():
        a, b = 0.2 * torch.randn(rank, columns, generator=rng), 0.2 * torch.randn(rows, rank, generator=rng)
        tensors |= {f"{layer}.lora_down.weight": a, f"{layer}.lora_up.weight": b, f"{layer}.alpha": torch.tensor(2.0)}
        changes[f"{layer}.weight"] = 2 / rank * b @ a
    if dense:
        changes[BIAS] = tensors[BIAS.replace("bias", "diff_b")] = 0.1 * torch.randn(24, generator=rng)
    save_file(tensors, file)
    return changes


@pytest.fixture(scope="module")
def tuned(tiny, tmp_path_factory) -> SimpleNamespace:
    """A student of three experts on Wan2.2, whose two transformers each have two LoRA files of the user's merged in.
    `weights` has those of each expert, `teacher_weights` those of each transformer, and `changes` what was trained."""
    folder, strengths, files = tmp_path_factory.mktemp("tuned"), [0.5, 0.7, 1.5, 2.0], []
    teacher_weights = [stored_weights(tiny("wan2.2") / part) for part in PARTS]
    for number, strength in enumerate(strengths):
        files.append(str(folder / f"mine-{number}.safetensors"))
        changes = write_teachers_lora(Path(files[-1]), number, rank=3 + number, dense=True)
        changes = {name: strength * difference for name, difference in changes.items()}
        teacher_weights[number % 2] = added(teacher_weights[number % 2], changes)
    lora = {"lora": files, "strength": strengths}
    teacher = load_teacher(str(tiny("wan2.2")), **lora)
    experts = [trained_adapter(teacher, k, level) for k, level in enumerate([1.0, 0.5, 0.3])]
    teacher.write_student(experts, GRID, [0, 0, 1, 2], folder / "student")
    changes = [change_of(net) for net in experts]
    weights = [added(teacher_weights[base], change) for base, change in zip([0, 1, 1], changes, strict=True)]
    return SimpleNamespace(
        folder=folder / "student", lora=lora, teacher=teacher, experts=experts, changes=changes, weights=weights,
        teacher_weights=teacher_weights,
    )  # fmt: skip


@pytest.fixture(scope="module")
def simple(tiny, tmp_path_factory) -> SimpleNamespace:
    """A student with one expert on each transformer of Wan2.2. The adapters are so small that bfloat16 would round them
    away."""
    folder, teacher = tmp_path_factory.mktemp("simple") / "student", load_teacher(str(tiny("wan2.2")))
    experts = [trained_adapter(teacher, k, level=1.0 - k, spread=3e-4) for k in (0, 1)]
    teacher.write_student(experts, GRID, [0, 0, 1, 1], folder)
    changes = [change_of(net) for net in experts]
    weights = [
        added(stored_weights(tiny("wan2.2") / part), change) for part, change in zip(PARTS, changes, strict=True)
    ]
    return SimpleNamespace(folder=folder, changes=changes, weights=weights)


def assert_velocity(teacher, net: nn.Module, weights: Weights) -> None:
    """The network computes what a stock transformer with these weights does."""
    stock = WanTransformer3DModel.from_config(teacher.pipeline.transformer.config)
    stock.load_state_dict(weights)
    x, t, cond = noise(teacher, [0], 5), torch.tensor([0.6]), teacher.encode(["a cross"])
    torch.testing.assert_close(teacher.velocity(net, x, t, cond), stock(x, 1000 * t, cond).sample, rtol=0, atol=1e-5)


def test_adapters_in_training_compute_with_their_merged_weights(tuned):
    """Two of them share a transformer, which stays the teacher's."""
    for net, weights in zip(tuned.experts, tuned.weights, strict=True):
        assert_velocity(tuned.teacher, net, weights)
        assert_weights(copy_without_adapters(net).state_dict(), weights)
    for net, weights in zip(tuned.teacher.experts, tuned.teacher_weights, strict=True):
        assert_velocity(tuned.teacher, net, weights)


def test_an_adapter_gets_the_gradient_of_its_merged_weights_under_checkpointing(wan_folder):
    """The backward pass recomputes the blocks after the critic has run on the same base. By the chain rule,
    dB = s dW A^T and dA = s B^T dW."""
    teacher = load_teacher(str(wan_folder), compute=Compute(checkpointing=True))
    student, critic = trained_adapter(teacher, 0), trained_adapter(teacher, 1)
    x, t, cond = noise(teacher, [0], 5), torch.tensor([0.6]), teacher.encode(["a cross"])
    loss = teacher.velocity(student, x, t, cond).square().mean()
    teacher.velocity(critic, x, t, cond)
    loss.backward()

    stock = WanTransformer3DModel.from_config(teacher.pipeline.transformer.config)
    stock.load_state_dict(added(stored_weights(wan_folder / "transformer"), change_of(student)))
    stock(x, 1000 * t, cond).sample.square().mean().backward()
    for layer, (a, b) in student.parts().items():
        dw = ALPHA / RANK * stock.get_parameter(f"{layer}.weight").grad
        torch.testing.assert_close(
            (a.weight.grad, b.weight.grad), (b.weight.T @ dw, dw @ a.weight.T), rtol=1e-3, atol=1e-7
        )
    assert all(parameter.grad is None for parameter in critic.parameters())


def test_the_graphs_for_onnx_compute_what_the_stock_pipeline_does(simple, tiny, tmp_path, monkeypatch):
    """Tracing them takes a minute, so here the modules are run that would be traced."""
    graphs = {}
    monkeypatch.setattr("pdmd.export.onnx_graphs.save", lambda net, inputs, file: graphs.update({file.stem: net}))
    out, stock = export(str(simple.folder), tmp_path / "out", "onnx"), WanPipeline.from_pretrained(tiny("wan2.2"))
    description = json.loads((out / "model.json").read_text())
    assert [description[key] for key in ("experts", "latent", "fps", "guidance")] == [[1, 1, 2, 2], [4, 2, 4, 6], 8, 1]
    assert description["grid"] == pytest.approx(GRID)
    for expert, weights in enumerate(simple.weights, start=1):
        assert_weights(graphs[f"expert_{expert}"].net.state_dict(), weights)

    tokens = torch.tensor([Tokenizer.from_file(str(out / "tokenizer.json")).encode("a cross").ids])
    embeds, _ = stock.encode_prompt("a cross", do_classifier_free_guidance=False, max_sequence_length=16)
    torch.testing.assert_close(graphs["prompt"](tokens), embeds)
    x = torch.randn(1, 4, 1, 4, 6, generator=torch.Generator().manual_seed(0))
    pixels = stock.vae.decode(x * stock.vae.config.latents_std[0] + stock.vae.config.latents_mean[0]).sample
    torch.testing.assert_close(graphs["pixels"](x), pixels, rtol=0, atol=1e-4)


def test_a_student_comes_back_with_its_weights_for_sampling_and_as_a_teacher(tuned, tmp_path):
    """Its files hold the teacher's LoRA too, in layers of different ranks, and so do those of an export."""
    student = load_model(str(export(str(tuned.folder), tmp_path / "lora", "lora")))
    as_teacher = load_teacher(str(tuned.folder))
    for expert, weights in enumerate(tuned.weights):
        assert_velocity(student.teacher, student.experts[expert], weights)
        assert_weights(as_teacher.experts[expert].state_dict(), weights)
    assert (as_teacher.size, as_teacher.guidance_by_expert) == ((32, 48), [1.0] * 3)
    assert as_teacher.grid(as_teacher.steps) == pytest.approx(GRID)
    assert "load_lora_weights" not in (tmp_path / "lora" / "README.md").read_text(encoding="utf-8")
    assert not list((tmp_path / "lora").glob("*_peft")), "PEFT would leave out the change of a bias"


def test_the_model_card_has_the_strength_of_each_of_the_teachers_files(tuned):
    """In Python, each file may have a strength of its own."""
    assert "strength 0.5, 0.7, 1.5, 2, on top" in (tuned.folder / "README.md").read_text(encoding="utf-8")


def test_adapters_that_are_merged_for_sampling_have_their_weights(simple):
    """An adapter that has a transformer to itself is merged in place."""
    for net, weights in zip(load_model(str(simple.folder)).experts, simple.weights, strict=True):
        assert_weights(net.state_dict(), weights)


def test_an_exported_pipeline_has_each_experts_weights(tuned, tmp_path, monkeypatch):
    """Stock diffusers reads them, also from several shards."""
    monkeypatch.setattr("pdmd.export.pipeline.MAX_SHARD_BYTES", 30_000)
    out = export(str(tuned.folder), tmp_path / "out")
    for part, weights in zip([*PARTS, "expert_3"], tuned.weights, strict=True):
        assert len(list((out / part).glob("*.safetensors"))) > 1
        assert_weights(WanTransformer3DModel.from_pretrained(out / part).state_dict(), weights)


def test_the_export_of_a_students_student_has_both_adapters(simple, tmp_path):
    """Its only expert sits on the second expert of the first student."""
    teacher = load_teacher(str(simple.folder))
    net = trained_adapter(teacher, level=0.2)
    teacher.write_student([net], (1.0, 0.0), [0], tmp_path / "second")
    pipeline = WanPipeline.from_pretrained(export(str(tmp_path / "second"), tmp_path / "out"))
    assert_weights(pipeline.transformer.state_dict(), added(simple.weights[1], change_of(net)))
    assert (pipeline.transformer_2, pipeline.config.boundary_ratio) == (None, None)


def test_a_fully_fine_tuned_student_keeps_its_experts_apart(tiny, tmp_path):
    """The stock pipeline changes from the first to the second between the right steps."""
    teacher = load_teacher(str(tiny("wan2.1")))
    experts = [copy_without_adapters(trained_adapter(teacher, k)) for k in (0, 1)]
    teacher.write_student(experts, GRID, [0, 1, 1, 1], tmp_path / "student")
    pipeline = WanPipeline.from_pretrained(export(str(tmp_path / "student"), tmp_path / "out"))
    for part, net in zip(PARTS, experts, strict=True):
        assert_weights(getattr(pipeline, part).state_dict(), dict(net.state_dict()))
    pipeline.scheduler.set_timesteps(4)
    assert pipeline.scheduler.sigmas.tolist() == pytest.approx(GRID)
    assert GRID[0] > pipeline.config.boundary_ratio > GRID[1]


def test_a_student_of_ti2v_5b_keeps_the_timesteps_for_each_token(tiny, tmp_path):
    """Without them, the stock pipeline would hand the first frame to the transformer as extra channels."""
    teacher = load_teacher(str(tiny("wan2.2-5b-i2v")))
    teacher.write_student(teacher.experts, (1.0, 0.0), [0], tmp_path / "student")
    assert json.loads((tmp_path / "student" / "model_index.json").read_text())["expand_timesteps"] is True


def test_peft_and_comfyuis_names_give_the_weights_of_a_student_with_a_teachers_lora(wan_folder, tmp_path):
    """Its layers have three different ranks, and these loaders expect one. diffusers translates ComfyUI's names."""
    change = write_teachers_lora(tmp_path / "mine.safetensors", 0, rank=3, dense=False)
    teacher = load_teacher(str(wan_folder), lora=[str(tmp_path / "mine.safetensors")])
    net = trained_adapter(teacher)
    teacher.write_student([net], (1.0, 0.0), [0], tmp_path / "student")
    out, base = export(str(tmp_path / "student"), tmp_path / "out", "lora"), stored_weights(wan_folder / "transformer")
    expected = added(base, change, change_of(net))

    adapted = PeftModel.from_pretrained(
        WanTransformer3DModel.from_pretrained(wan_folder / "transformer"), out / "expert_1_peft"
    )
    assert_weights(adapted.merge_and_unload().state_dict(), expected)
    translated = WanPipeline.lora_state_dict(load_file(out / "expert_1_comfyui.safetensors"))
    for name in change_of(net):
        a, b = (translated[f"transformer.{name.removesuffix('weight')}lora_{factor}.weight"] for factor in "AB")
        torch.testing.assert_close(base[name] + b @ a, expected[name], rtol=0, atol=2e-6)


def surviving_share(weights: Weights, base: Weights, change: Weights) -> float:
    """How much of a change is in weights of bfloat16, compared with the base in bfloat16."""
    arrived = sum(((weights[name].float() - base[name]) * x).sum() for name, x in change.items())
    return float(arrived / sum(x.square().sum() for x in change.values()))


def test_a_small_adapter_survives_every_route_into_bfloat16(tmp_path, wan_folder):
    """The published weights are bfloat16. Rounding the merged weights to the nearest value would bring them back."""
    pipeline = WanPipeline.from_pretrained(wan_folder)
    pipeline.transformer.bfloat16().float()
    pipeline.save_pretrained(tmp_path / "base")
    teacher, half = load_teacher(str(tmp_path / "base")), Compute("bfloat16")
    net, base = trained_adapter(teacher, spread=1e-4), stored_weights(tmp_path / "base" / "transformer")
    teacher.write_student([net], (1.0, 0.0), [0], tmp_path / "student")
    merged = str(export(str(tmp_path / "student"), tmp_path / "float32"))
    half_teacher = load_teacher(str(tmp_path / "base"), compute=half)

    def started_from(spec: str) -> Weights:
        full = half_teacher.network()
        start_student(spec, half_teacher, [full], [1.0])
        return {name: x.bfloat16() for name, x in full.state_dict().items()}  # as autocast sees them

    routes = {
        "export, loaded": load_model(merged, compute=half).experts[0].state_dict(),
        "export, exported": stored_weights(export(merged, tmp_path / "half", compute=half) / "transformer"),
        "export, started from": started_from(merged),
        "adapter, started from": started_from(str(tmp_path / "student")),
        "adapter, loaded": load_model(str(tmp_path / "student"), compute=half).experts[0].state_dict(),
    }
    nearest = {name: x.bfloat16() for name, x in added(base, change_of(net)).items()}
    assert surviving_share(nearest, base, change_of(net)) < 0.6
    for route, weights in routes.items():
        assert surviving_share(weights, base, change_of(net)) == pytest.approx(1, abs=0.1), route


@pytest.mark.parametrize("kind", ["lora", "full"])
def test_a_run_starts_from_a_student_with_its_weights(tuned, tiny, kind):
    """The new adapters have another rank and alpha. The teacher's LoRA is in the student's files and in the teacher,
    and must not count twice."""
    teacher, levels = load_teacher(str(tiny("wan2.2")), **tuned.lora), [1.0, 0.7, 0.3]
    experts = []
    for k, level in enumerate(levels):
        experts.append(teacher.network(level, Lora(f"expert_{k}", 3, 12.0, 7) if kind == "lora" else None))
    start_student(str(tuned.folder), teacher, experts, levels)
    for net, change, weights in zip(experts, tuned.changes, tuned.weights, strict=True):
        if kind == "lora":
            assert_weights(change_of(net, scale=12 / 3), change)
            assert all(a.weight[-1].any() for a, _ in net.parts().values()), "the spare rank could not learn"
        else:
            assert_weights(net.state_dict(), weights)


def test_a_run_starts_from_one_lora_file_for_all_experts_or_from_one_for_each(simple, tuned, tiny):
    """A file that the new adapters cannot hold is refused."""
    teacher, levels = load_teacher(str(tiny("wan2.2"))), [1.0, 0.3]
    files = [str(simple.folder / f"expert_{k}_comfyui.safetensors") for k in (1, 2)]

    def start(spec: str, rank: int = RANK) -> list[Weights]:
        experts = [teacher.network(level, Lora(f"expert_{k}", rank, 3 * rank, 7)) for k, level in enumerate(levels)]
        start_student(spec, teacher, experts, levels)
        return [change_of(net, scale=3) for net in experts]

    torch.testing.assert_close(start(",".join(files)), simple.changes, rtol=0, atol=1e-8)
    with pytest.raises(UserError, match="one file for each expert"):
        start(files[1])
    with pytest.raises(UserError, match="student_rank=2"):
        start(",".join(files), rank=1)
    with pytest.raises(UserError, match="--student full"):
        start(tuned.lora["lora"][0], rank=8)
    with pytest.raises(UserError, match="teacher_lora"):
        start(str(tuned.folder))
    full = teacher.network(1.0)
    start_student(tuned.lora["lora"][0], teacher, [full], [1.0])
    change = write_teachers_lora(Path(tuned.lora["lora"][0]).with_name("again"), 0, rank=3, dense=True)
    assert_weights(full.state_dict(), added(stored_weights(tiny("wan2.2") / "transformer"), change))


def test_the_settings_give_each_adapter_its_rank_its_alpha_and_its_own_start(wan_folder):
    """A starts as PEFT starts it: uniform within 1 / sqrt(inputs)."""
    settings = "student=lora", "student_rank=2", "student_alpha=5", "fake=lora", "fake_rank=3", "fake_alpha=21"
    config, teacher = make_config("phased", str(wan_folder), None, settings), load_teacher(str(wan_folder))
    loras = [student_lora(config, 0), student_lora(config, 1), critic_lora(config, 0), critic_lora(config, 1)]
    assert [(lora.rank, lora.alpha) for lora in loras] == [(2, 5), (2, 5), (3, 21), (3, 21)]
    assert len({lora.seed for lora in loras}) == 4
    parts = teacher.network(1.0, loras[2]).parts().values()
    start = torch.cat([a.weight.detach().flatten() * a.in_features**0.5 for a, _ in parts])
    assert start.quantile(torch.tensor([0, 0.25, 0.5, 0.75, 1])).tolist() == pytest.approx(
        [-1, -0.5, 0, 0.5, 1], abs=0.07
    )
