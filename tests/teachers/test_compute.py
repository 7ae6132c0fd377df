"""The ways to run networks change the loss trace by no more than they say."""

import json
from contextlib import contextmanager
from pathlib import Path

import pytest
import torch
from diffusers.models import attention_dispatch

from pdmd import step
from pdmd.config import Config, make_config
from pdmd.draw import Batch, draw, random_stream
from pdmd.errors import UserError
from pdmd.run import Run
from pdmd.sample import noise
from pdmd.teachers import Compute, Lora
from pdmd.teachers.load import load_teacher
from pdmd.teachers.runtime import runner
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.train.trainers.run_trainer import expert_range
from tests.support import tiny_pipelines
from tests.support.moves import recorded_moves
from tests.support.simulation.card import card
from tests.support.trainers import trainer_at

SHORT = "generator_steps=4 batch=3 fits=1 pool=4 prompt_count=4 probe_every=0 lr=1e-3 fake_lr=1e-3".split()
SHORT += tiny_pipelines.EXACT
FIGURES = ("fake_loss", "gradient", "gradient_norm", "normaliser/50%")
#: setting -> the largest relative difference of a logged metric in four steps.
TOLERANCE = {
    "checkpointing=true": 1e-6,
    "checkpointing=true keep_attention=true offload=true": 1e-6,
    "offload=true": 1e-6,
    "accumulate=2": 1e-4,
    "dtype=bfloat16": 0.1,
}


def trace(wan_folder: Path, to: Path, *settings: str) -> list[list[float]]:
    lora = ("student=lora", "student_rank=2", "fake=full", "image_every=0")
    run = Run.create(to, make_config("phased", str(wan_folder), None, (*SHORT, *lora, *settings)))
    train(run, prepare(run.config), False, Reporter())
    rows = [json.loads(line) for line in run.metrics.read_text().splitlines()]
    return [[row[name] for name in FIGURES] for row in rows]


@pytest.fixture(scope="module")
def plain(wan_folder, tmp_path_factory) -> list[list[float]]:
    return trace(wan_folder, tmp_path_factory.mktemp("plain") / "run")


@pytest.mark.integration
@pytest.mark.parametrize("setting", TOLERANCE)
def test_the_loss_trace_stays(wan_folder, plain, tmp_path, setting):
    found = torch.tensor(trace(wan_folder, tmp_path / "run", *setting.split()))
    torch.testing.assert_close(found, torch.tensor(plain), rtol=TOLERANCE[setting], atol=1e-7)
    if setting == "dtype=bfloat16":
        assert not torch.allclose(found, torch.tensor(plain), rtol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("recipe", [(), ("dtype=bfloat16", "checkpointing=true", "accumulate=3", "fake=lora")])
def test_the_loss_trace_stays_when_compiled(wan_folder, tmp_path, monkeypatch, recipe):
    """Traced by torch.compile, forward and backward, but run by eager kernels: no C++ compiler is needed."""
    compiled = torch.nn.Module.compile
    monkeypatch.setattr(torch.nn.Module, "compile", lambda net, **_: compiled(net, backend="aot_eager"))
    expected = torch.tensor(trace(wan_folder, tmp_path / "plain", *recipe))
    found = torch.tensor(trace(wan_folder, tmp_path / "run", "compile=true", *recipe))
    torch.testing.assert_close(found, expected, rtol=1e-3, atol=1e-7)
    assert torch._dynamo.utils.counters["stats"]["unique_graphs"] > 0


def test_bfloat16_keeps_what_is_trained_in_float32(wan_folder):
    teacher = load_teacher(str(wan_folder), compute=Compute(dtype="bfloat16"))
    x, cond = torch.randn(1, *teacher.shape(5), generator=torch.Generator().manual_seed(0)), teacher.encode(["a cross"])
    base = teacher.owner(1.0)
    assert base.blocks[0].attn1.to_q.weight.dtype == torch.bfloat16
    assert teacher.guided(x, torch.tensor([0.5]), cond).dtype == torch.float32
    for net in (teacher.network(), teacher.network(1.0, Lora("a", 2, 8, 0))):
        v = teacher.velocity(net, x, torch.tensor([0.5]), cond)
        v.sum().backward()
        assert v.dtype == torch.float32
        assert {p.dtype for p in net.parameters()} == {torch.float32}
        assert {p.grad.dtype for p in net.parameters() if p.grad is not None} == {torch.float32}


def test_another_attention_gets_queries_keys_and_values_of_one_dtype(wan_folder, monkeypatch):
    """As kernels outside torch need them; autocast casts for torch's own."""
    registry = attention_dispatch._AttentionBackendRegistry
    own, cudnn = (attention_dispatch.AttentionBackendName(name) for name in ("native", "_native_cudnn"))
    native, seen = registry._backends[own], set()

    def watched(query, key, value, **rest):
        seen.add((query.dtype, key.dtype, value.dtype))
        return native(query, key, value, **rest)

    monkeypatch.setitem(registry._backends, cudnn, watched)
    teacher = load_teacher(str(wan_folder), compute=Compute("bfloat16"))
    x, t, cond = noise(teacher, [3], 5), torch.tensor([0.7]), teacher.encode(["a red circle"])
    expected = teacher.velocity(teacher.experts[0], x, t, cond)
    teacher.compute, teacher.device = Compute("bfloat16", attention="cudnn"), torch.device("cuda")
    teacher.prepare(teacher.experts[0])
    assert registry._active_backend == own  # which the other models of this process use
    teacher.device = torch.device("cpu")
    found = teacher.velocity(teacher.experts[0], x, t, cond)
    assert seen == {(torch.bfloat16,) * 3}
    torch.testing.assert_close(found, expected, rtol=0, atol=0.05)
    with pytest.raises(UserError, match="attention=cudnn cannot be used here: it needs a GPU"):
        load_teacher(str(wan_folder), compute=Compute("bfloat16", attention="cudnn"))


def test_micro_batches_partition_the_batch():
    for n, count in ((3, 2), (4, 4), (5, 9), (1, 1), (16, 5)):
        rows = torch.arange(n)
        made = list(Batch(rows, rows, 1, rows, rows).parts(count))
        assert len(made) <= count
        assert max(len(part) for part, _ in made) == Config(batch=n, accumulate=count).rows_at_once(1)
        assert [int(i) for part, _ in made for i in part.start] == list(range(n))
        assert sum(share for _, share in made) == pytest.approx(1)


def test_the_mixture_runs_as_it_is():
    with pytest.raises(UserError, match="runs as it is"):
        load_teacher("mixture", compute=Compute(offload=True))


def first_phase_on_card(folder: str, *settings: str) -> tuple:
    """The teacher, the plan and the state at the beginning of a run that offloads its idle experts."""
    small = "student_rank=2", "fake_rank=2", "weight=paper", "device=cuda"
    config = make_config("phased", folder, None, (*tiny_pipelines.EXACT, *small, *settings))
    teacher, plan = load_teacher(folder, None, None, config.compute), config.plan()
    return teacher, plan, trainer_at(teacher, config)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("setting", "student", "level"),
    [("checkpointing=true", "lora", 0.85), ("offload=true", "full", 0.85), ("checkpointing=true", "lora", None)],
)
def test_offloading_the_teachers_experts_keeps_the_gradients(tmp_path, monkeypatch, setting, student, level):
    """A step in which the teacher answers by the expert that the student does not run on: never both experts at once,
    each comes once, and the gradients are those of a step that moves nothing. Without a level, as in runs of earlier
    versions, the noise levels of a batch lie on both sides of the boundary."""
    folder = str(tiny_pipelines.wan(tmp_path / "two", boundary=0.9, guidance=[4.0, 2.0]))
    kinds = (f"student={student}", "fake=lora", "generator_steps=2", f"fake_experts={str(level is not None).lower()}")

    def gradients(moving: bool) -> list[torch.Tensor]:
        with card(1e9), pytest.MonkeyPatch.context() as patch:
            teacher, plan, trainer = first_phase_on_card(folder, *kinds, setting)
            cond = teacher.encode(["a cross"] * 4).to("cuda")
            teacher.unprompted(1)  # encoding moves networks too
            if not moving:
                teacher.keep_on_device(teacher.experts, [])  # both are there to stay
            moves, most = recorded_moves(patch), []
            hold = runner.Runner.hold

            @contextmanager
            def counted(self, net):
                with hold(self, net):
                    most.append(sum(runner.place(one).type == "cuda" for one in teacher.experts))
                    yield

            patch.setattr(runner.Runner, "hold", counted)
            phase, x = plan.phases[0], noise(teacher, range(4), 5)
            batch = draw(plan, phase, x, cond, random_stream(0), expert_range(teacher.bounds, level))
            assert len({bool(one < teacher.bounds[0]) for one in batch.t}) == (1 if level else 2)
            patch.setattr(trainer, "_level", lambda phase: level)
            nets = trainer._nets(phase)
            step.update_student(nets, plan, phase, batch, 2)
            assert set(most) == ({1} if moving else {2})
            assert bool(moves) == moving
            grown = [p.grad for p in trainer.student.net.parameters() if p.grad is not None]
            step.update_critic(nets, plan, phase, step.fresh_samples(nets, plan, phase, batch, 2))
            came = [net for net, where in moves if where == "cuda"]
            assert not (moving and level) or came == teacher.experts[::-1] * 2
            return [*grown, *(p.grad for p in trainer.critic.net.parameters() if p.grad is not None)]

    moved, still = gradients(True), gradients(False)
    assert max(g.abs().max() for g in still) > 0
    for a, b in zip(moved, still, strict=True):
        assert torch.equal(a, b)


def test_a_graph_releases_weights_before_they_are_offloaded(tiny):
    """Moved away after a pass with gradient, an expert's weights are freed where its blocks are recomputed."""
    kinds = ("student=lora", "fake=lora", "checkpointing=true")
    folder = str(tiny("wan2.2"))
    with card(1e9) as gpu:
        teacher, _, trainer = first_phase_on_card(folder, *kinds)
        base, x = teacher.experts[0], noise(teacher, [0], 5)
        v = teacher.velocity(trainer.student.net, x, x.new_tensor([0.95]), teacher.encode(["a cross"]))
        weights = sum(p.nbytes for name, p in base.named_parameters() if "lora_" not in name)
        before = gpu.used
        runner.move(base, runner.CPU)
        assert v.requires_grad
        assert before - gpu.used > 0.9 * weights


@pytest.mark.parametrize(
    ("compiled", "offload"), [(False, False), (False, True), pytest.param(True, False, marks=pytest.mark.slow)]
)
def test_saved_attention_is_not_recomputed(wan_folder, compiled, offload):
    """It saves one forward pass of each block's self-attention, and the gradient stays the same. With offloading,
    torch 2.16 asks whether the saved output is offloaded too."""

    def backward(keep: bool) -> tuple[int, torch.Tensor]:
        teacher = load_teacher(
            str(wan_folder), compute=Compute(checkpointing=True, offload=offload, keep_attention=keep)
        )
        net = teacher.network(1.0, Lora("a", 2, 8, 0))
        for block in teacher.experts[0].blocks if compiled else ():
            block.compile(backend="aot_eager")
        v = teacher.velocity(net, noise(teacher, [3], 5), torch.tensor([0.7]), teacher.encode(["a red circle"]))
        with torch.profiler.profile(activities=[torch.profiler.ProfilerActivity.CPU]) as profile:
            v.pow(2).sum().backward()
        kernels = [event for event in profile.events() if event.name.endswith("flash_attention_for_cpu")]
        computed = [event for event in kernels if any(part.name == "aten::empty" for part in event.cpu_children)]
        return len(computed), torch.cat([p.grad.flatten() for p in net.parameters()])

    (all_again, expected), (only_cross, gradient) = backward(False), backward(True)
    assert all_again == 2 * only_cross > 0
    torch.testing.assert_close(gradient, expected)
