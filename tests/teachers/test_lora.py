"""Adapters on one base: the same gradients as of separate networks, a base that never changes, its memory."""

from pathlib import Path

import pytest
import torch
from torch import Tensor, nn

from pdmd import step
from pdmd.benchmark.suites import get_suite, load_prompts
from pdmd.config import make_config
from pdmd.draw import draw
from pdmd.errors import UserError
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.sprites import grammar, reader
from pdmd.teachers import Lora
from pdmd.teachers.families.wan import Wan
from pdmd.teachers.load import load_teacher
from pdmd.teachers.runtime.gradient_checkpointing import checkpoint_blocks
from pdmd.teachers.runtime.lora import adapt, copy_without_adapters
from pdmd.train.loop import train
from pdmd.train.preparation import prepare
from pdmd.train.reporter import Reporter
from pdmd.trainees import Nets, Trainee
from tests.support import tiny_pipelines
from tests.support.trainers import trainer_at

LORA = ("student=lora", "fake=lora", "student_rank=2", "fake_rank=3")
SHORT = ("generator_steps=2", "batch=2", "fits=1", "pool=2", "prompt_count=4", "probe_every=0", "lr=1e-2")


def perturbed(teacher, lora: Lora) -> nn.Module:
    """An adapter that does something: B is random too."""
    net = teacher.network(1.0, lora)
    g = torch.Generator().manual_seed(lora.seed)
    for layer in net.adapter.values():
        layer["lora_B"].weight.data.copy_(0.3 * torch.randn(layer["lora_B"].weight.shape, generator=g))
    return net


def gradients(teacher, expert: nn.Module, fake: nn.Module) -> dict[str, dict[str, Tensor]]:
    """Unclipped gradients, by name, of a critic update and a student update that move nothing. The whole trajectory
    carries gradient, so that a backward pass recomputes several forwards after the teacher's and the critic's."""
    plan = make_config("few-step", "sprites", None, ("steps=2",)).plan()
    g = torch.Generator().manual_seed(0)
    x, cond = torch.randn(2, *teacher.shape(teacher.frames), generator=g), teacher.encode(["a red circle", "a cross"])
    made = {}
    for role, net in (("fake", fake), ("expert", expert)):
        trainees = (Trainee(one, torch.optim.SGD(one.parameters(), lr=0.0)) for one in (expert, fake))
        nets, batch = Nets(teacher, *trainees), draw(plan, plan.phases[0], x, cond, g)
        if role == "fake":
            step.update_critic(nets, plan, plan.phases[0], step.fresh_samples(nets, plan, plan.phases[0], batch))
        else:
            step.update_student(nets, plan, plan.phases[0], batch)
        made[role] = {name: p.grad for name, p in net.named_parameters() if p.grad is not None}
    return made


@pytest.mark.parametrize(
    ("name", "checkpointing"), [("wan2.1", False), *((name, True) for name in tiny_pipelines.FAMILIES)]
)
@pytest.mark.long
def test_gradients_are_those_of_three_separate_networks(tiny, name, checkpointing, monkeypatch):
    """Teacher, student and critic as full copies with W + s B A: by the chain rule dB = s dW A^T and dA = s B^T dW."""
    monkeypatch.setattr("pdmd.trainees.CLIP", torch.inf)
    apart, shared = load_teacher(str(tiny(name))), load_teacher(str(tiny(name)))
    loras = {"expert": Lora("expert_0", 2, 6.0, 1), "fake": Lora("fake", 3, 1.5, 2)}
    adapters = {role: perturbed(apart, lora) for role, lora in loras.items()}
    whole = {role: copy_without_adapters(net).requires_grad_(True) for role, net in adapters.items()}
    expected = gradients(apart, whole["expert"], whole["fake"])

    if checkpointing:
        checkpoint_blocks(shared.owner(1.0))
    nets = {role: perturbed(shared, lora) for role, lora in loras.items()}
    found = gradients(shared, nets["expert"], nets["fake"])
    for role, net in nets.items():
        scale, want = loras[role].alpha / loras[role].rank, {}
        for path in net.paths:
            key, dw = path.replace(".", "/"), expected[role].get(f"{path}.weight")
            a, b = (net.adapter[key][part].weight.detach() for part in ("lora_A", "lora_B"))
            if dw is not None:  # Qwen-Image's last block does not use what it makes of the text
                want |= {
                    f"adapter.{key}.lora_A.weight": scale * b.T @ dw,
                    f"adapter.{key}.lora_B.weight": scale * dw @ a.T,
                }
        assert found[role].keys() == want.keys()
        largest = max(v.abs().max().item() for v in want.values())
        assert largest > 1e-4
        for name, value in want.items():
            torch.testing.assert_close(found[role][name], value, rtol=0, atol=3e-5 * largest)
    assert all(p.grad is None for p in shared.owner(1.0).parameters() if not p.requires_grad)


def test_a_new_adapter_changes_nothing_and_comes_from_its_seed_alone(wan_folder):
    teacher = load_teacher(str(wan_folder))
    x, t, cond = torch.randn(1, *teacher.shape(5)), torch.tensor([0.7]), teacher.encode(["a cross"])
    before, trainer = teacher.velocity(teacher.owner(1.0), x, t, cond), torch.get_rng_state()
    one = teacher.network(1.0, Lora("a", 2, 8, 5))
    assert torch.equal(torch.get_rng_state(), trainer)
    assert torch.equal(teacher.velocity(one, x, t, cond), before)
    two = load_teacher(str(wan_folder)).network(1.0, Lora("b", 2, 8, 5))
    assert all(torch.equal(p, q) for p, q in zip(one.parameters(), two.parameters(), strict=True))
    assert not torch.equal(next(one.parameters()), next(teacher.network(1.0, Lora("c", 2, 8, 6)).parameters()))


def test_adding_or_running_an_adapter_leaves_gradient_flags_and_the_base_as_they_were(wan_folder):
    teacher = load_teacher(str(wan_folder))
    base = teacher.owner(1.0)
    x, t, cond = torch.randn(1, *teacher.shape(5)), torch.tensor([0.7]), teacher.encode(["a cross"])
    before = teacher.velocity(base, x, t, cond)
    one = perturbed(teacher, Lora("a", 2, 8, 5))
    frozen = perturbed(teacher, Lora("b", 2, 8, 6)).requires_grad_(False)
    assert not torch.equal(teacher.velocity(frozen, x, t, cond), teacher.velocity(one, x, t, cond))
    assert all(p.requires_grad for p in one.parameters())
    assert not any(p.requires_grad for p in frozen.parameters())
    assert {id(p) for p in base.parameters() if p.requires_grad} == {id(p) for p in one.parameters()}
    assert torch.equal(teacher.velocity(base, x, t, cond), before)


def test_weights_held_are_at_most_a_tenth_more_than_one_transformer():
    """The teacher, both experts of two phases, and the critic, over unique storages."""
    with torch.random.fork_rng():
        torch.manual_seed(0)
        base = tiny_pipelines.wan_transformer(heads=8)
    names, layers = ("expert_0", "expert_1", "fake"), Wan.adapted_layers
    nets = [adapt(base.requires_grad_(False), Lora(name, 1, 1, 0), layers) for name in names]
    held = {p.untyped_storage().data_ptr(): p.untyped_storage().nbytes() for p in base.parameters()}
    held |= {p.untyped_storage().data_ptr(): p.untyped_storage().nbytes() for net in nets for p in net.parameters()}
    one = sum(p.untyped_storage().nbytes() for p in copy_without_adapters(base).parameters())
    assert one < sum(held.values()) <= 1.10 * one


@pytest.mark.integration
def test_a_run_trains_adapters_alone(wan_folder, tmp_path):
    settings = (*tiny_pipelines.EXACT, *SHORT, *LORA, "ema=0.5")
    whole = Run.create(tmp_path / "run", make_config("phased", str(wan_folder), None, settings))
    task = prepare(whole.config)
    net = task.teacher.owner(1.0)
    before = {k: v.clone() for k, v in copy_without_adapters(net).state_dict().items()}
    train(whole, task, False, Reporter())
    assert all(torch.equal(v, before[k]) for k, v in copy_without_adapters(net).state_dict().items())
    assert all(p.grad is None or p.requires_grad for p in net.parameters())

    assert len(load_model(str(whole.folder)).experts) == 2


def test_the_critic_restarts_in_every_phase_and_the_old_one_leaves_the_base(wan_folder):
    teacher, config = load_teacher(str(wan_folder)), make_config("phased", str(wan_folder), None, LORA)
    trainer = trainer_at(teacher, config)
    first = trainer.critic.net
    trainer.done = config.stage_lengths[0]
    trainer.end_stage()
    assert not torch.equal(next(first.parameters()), next(trainer.critic.net.parameters()))
    layer = next(m for m in trainer.critic.net.base.modules() if hasattr(m, "lora_A"))
    assert sorted(layer.lora_A) == ["expert_0", "expert_1", "fake"]


def test_the_papers_recipe_and_the_flags_over_it(monkeypatch, cli):
    """What the paper reports, under its name; --student and --fake replace it."""
    config = make_config(None, "wan2.1-14b", Path("paper"))
    assert (config.student, config.student_rank, config.student_alpha, config.fake) == ("lora", 64, 8, "full")
    assert (config.lr, config.fake_lr, config.fits, config.batch, config.steps) == (5e-5, 4e-7, 5, 64, 4)
    assert [len(phase.times) - 1 for phase in config.plan().phases] == [2, 2]
    configs = []

    def asked(config, *_):
        configs.append(config)
        raise UserError("enough")

    monkeypatch.setattr("pdmd.train.preparation.prepare", asked)
    for words in ((), ("--student", "full"), ("--fake", "lora"), ("--student", "full", "--fake", "lora")):
        assert cli("train", "--teacher", "sprites", "--recipe", "paper", *words) == 2
    kinds = [(config.student, config.fake) for config in configs]
    assert kinds == [("lora", "full"), ("full", "full"), ("lora", "lora"), ("full", "lora")]


def test_the_mixture_refuses_adapters():
    config = make_config("phased", "mixture", None, LORA)
    with pytest.raises(UserError, match="takes no LoRA"):
        trainer_at(load_teacher("mixture"), config)


@pytest.mark.long
def test_narrow_transformers_get_a_higher_learning_rate_than_wide_ones():
    def rates(*settings: str) -> tuple[float, float]:
        config = make_config(None, "sprites", Path("default"), ("dtype=float32", *settings))
        began = trainer_at(load_teacher("sprites", compute=config.compute), config)
        return tuple(trainee.optimizer.param_groups[0]["lr"] for trainee in began.trainees.values())

    assert rates() == pytest.approx([1e-4 * (5120 / 192) ** 0.5] * 2)
    assert rates("lr=3e-4") == (3e-4, rates()[1])  # an explicit learning rate is kept, and leaves the other alone
    assert rates("fake_lr=3e-4") == (rates()[0], 3e-4)
    assert rates("student=full", "fake=full") == pytest.approx((1e-5, 1e-5))


@pytest.mark.slow
@pytest.mark.parametrize("method", ["phased", "trajectory"])
def test_the_default_recipe_trains_adapters_as_far_as_full_fine_tuning(tmp_path, method):
    """On single images, which take 5 minutes. Full fine-tuning gets 91 % of the attributes right, no training 80 %."""
    settings = "dtype=float32", "accumulate=1", "checkpointing=false", "image_every=1", "probe_every=0"
    run = Run.create(tmp_path / "run", make_config(method, "sprites", Path("default"), settings))
    train(run, prepare(run.config), False, Reporter())
    model, shown = load_model(str(run.folder)), []
    for prompt in load_prompts(get_suite("diversity"), "sprites").prompts:
        images = model.generate([prompt.text] * 8, range(8), 1)
        shown += [reader.fidelity(grammar.parse(prompt.text), reader.read(image)) for image in images]
    assert sum(shown) / len(shown) > 0.88
