"""Whole trainings equal the paper's algorithm, weight by weight. A student improves with many wrong algorithms too.

The reference is handed the trainer's random draws, so their distributions have tests of their own.
"""

import runpy
from copy import deepcopy
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import torch
from scipy import stats
from torch import nn
from torch.optim.optimizer import register_optimizer_step_pre_hook

from pdmd.draw import Batch
from pdmd.errors import UserError
from pdmd.plan import Plan, WarmStart, dmd, few_step, path, phased, sgts, tdm, with_floor, with_two_networks
from pdmd.protocol import Teacher
from pdmd.trainer import Trainer
from tests.support import paper_algorithm as paper
from tests.support.against_paper import Mlp, assert_same_gradient, assert_same_training, gradient_of, weights_of
from tests.support.random_tensors import rng
from tests.support.trainers import finish

SHIFT, T_SHIFT = 2.3, 1.7
PROMPTS = torch.randn(110, 4, generator=rng(5))  # more than any batch has
#: The second of two phases starts at 0.70, above this boundary, and its middle lies below it.
PRETRAINED = paper.Pretrained([Mlp(1), Mlp(2)], 0.62, (2.6, 1.8), torch.randn(1, 4, generator=rng(6)))
#: A test of a distribution fails below this p-value. All draws are seeded.
UNLIKELY = 1e-4


def recipe(steps_of_phases, updates, student_from, critic_from, **more) -> paper.Recipe:
    return paper.Recipe(paper.noise_levels(steps_of_phases, SHIFT), updates, student_from, critic_from, **more)


#: A critic copies the expert for the middle of its range of t.
METHODS = {
    "dmd": (dmd, recipe([1], [4], [0], [[1]])),
    "few-step": (few_step, recipe([4], [4], [0], [[1]], full_graph=True)),
    "sgts": (sgts, recipe([4], [6], [0], [[1]])),
    "phased": (phased, recipe([2, 2], [4, 5], [0, 1], [[0], [1]])),
    "three phases": (partial(phased, steps=7, phases=3), recipe([3, 2, 2], [3, 3, 3], [0, 1, 1], [[0], [0], [1]])),
    "four phases": (partial(phased, phases=4), recipe([1] * 4, [2] * 4, [0, 0, 1, 1], [[0], [0], [0], [1]])),
}


class TwoExperts(Teacher):
    """It remembers its last noise."""

    bounds = (PRETRAINED.boundary,)

    def __init__(self, offloaded: bool = False) -> None:
        self.offloaded = offloaded

    def network(self, t=1.0):
        return PRETRAINED.copy(PRETRAINED.expert_at(t))

    def velocity(self, net, x, t, cond):
        return net(x, t, cond)

    def guided(self, x, t, cond):
        return PRETRAINED.guided(x, t, cond)

    def initial_noise(self, n, t, rng):
        assert t == pytest.approx(1)
        self.z = torch.randn(n, 2, 3, generator=rng)
        return self.z.clone()

    def training_conditions(self):
        return PROMPTS

    def is_offloaded(self, t):
        return self.offloaded


class Recording(Trainer):
    def __post_init__(self):
        super().__post_init__()
        self.draws = []

    def _draw_batch(self, plan, phase, rng):
        batch = super()._draw_batch(plan, phase, rng)
        self.draws.append(paper.Draw(self.teacher.z, batch.cond, batch.stop, batch.t, batch.eps))
        return batch

    def _nets(self, phase):
        """As in a run, micro-batches form one group only if the update names the teacher's expert."""
        nets = super()._nets(phase)
        return replace(nets, level=1.0) if self.teacher.offloaded else nets


def trainer_for(make_plan, recipe: paper.Recipe, offloaded: bool = False, **arguments) -> Recording:
    plan = replace(make_plan(shift=SHIFT), t_shift=T_SHIFT, fits=recipe.critic_updates, ema=recipe.ema)
    if recipe.weight != "paper":  # otherwise, the plan's defaults must be the paper's
        plan = replace(plan, weight=recipe.weight)
    adam = dict(lr=recipe.lr, critic_lr=recipe.critic_lr, betas=recipe.betas, lr_decay=recipe.lr_decay)
    arguments = dict(updates=sum(recipe.updates), batch=5) | adam | arguments
    return Recording(TwoExperts(offloaded), plan, **arguments)


def assert_same_samples(trainer: Trainer, experts: list[nn.Module], recipe: paper.Recipe) -> None:
    samples, x = trainer.sample(PROMPTS, seed=1), trainer.teacher.z
    for expert, levels in zip(experts, recipe.phases, strict=True):
        x, _ = paper.euler_steps(PRETRAINED, expert, levels, x, PROMPTS)
    torch.testing.assert_close(samples, x, atol=1e-4, rtol=0)
    assert not torch.equal(samples, trainer.sample(PROMPTS, seed=2))


@pytest.mark.parametrize(
    ("weight", "accumulate", "offloaded"), [("paper", 1, False), ("normalised", 2, False), ("normalised", 3, True)]
)
@pytest.mark.parametrize("method", ["phased", "dmd", "few-step", "sgts"])
def test_a_training_is_the_papers_with_each_way_of_saving_memory(method, weight, accumulate, offloaded):
    make_plan, recipe = METHODS[method]
    recipe = replace(recipe, weight=weight)
    trainer = trainer_for(make_plan, recipe, offloaded, accumulate=accumulate)
    assert_same_training(trainer, trainer.draws, PRETRAINED, recipe)


@pytest.mark.parametrize(
    ("method", "in_plan", "in_recipe"),
    [
        ("three phases", {}, {}),
        ("four phases", {}, {}),
        ("phased", {}, {"lr_decay": True, "ema": 0.0}),
        ("phased", {"target": "naive"}, {"target": "naive"}),
        ("phased", {"reuse_sample": True}, {"reuse_sample": True, "critic_updates": 3}),
        ("phased", {"fake_samples": "finished"}, {"finished_rollouts": True}),
        ("sgts", {"fake_samples": "finished", "reuse_sample": True}, {"finished_rollouts": True}),
        ("few-step", {"fake_samples": "finished", "reuse_sample": True}, {"reuse_sample": True, "critic_updates": 1}),
    ],
)
def test_a_variant_is_the_papers_and_so_are_its_samples(method, in_plan, in_recipe):
    """A critic that needs finished rollouts cannot reuse samples that may have stopped early."""
    make_plan, recipe = METHODS[method]
    recipe = replace(recipe, **in_recipe)
    trainer = trainer_for(lambda shift: replace(make_plan(shift=shift), **in_plan), recipe, accumulate=2)
    experts = assert_same_training(trainer, trainer.draws, PRETRAINED, recipe)
    assert_same_samples(trainer, experts, recipe)


class TwoNetworks(nn.ModuleList):
    """The first network takes only the first step."""

    def forward(self, x, t, cond):
        return self[0 if t[0] == 1 else 1](x, t, cond)


@pytest.mark.parametrize("method", ["sgts", "few-step"])
def test_a_baseline_with_two_networks_is_the_papers(method):
    make_plan, recipe = METHODS[method]
    # The student copies a third network, which has no noise level of the teacher's.
    teacher = replace(
        PRETRAINED, experts=[*PRETRAINED.experts, TwoNetworks(PRETRAINED.experts)], cfg=(*PRETRAINED.cfg, 1)
    )
    trainer = trainer_for(
        lambda shift: with_two_networks(make_plan(shift=shift), 1), recipe, offloaded=True, accumulate=2
    )
    experts = assert_same_training(trainer, trainer.draws, teacher, replace(recipe, student_from=[2]))
    assert_same_samples(trainer, experts, recipe)


@pytest.mark.parametrize("weight", ["paper", "normalised"])
def test_a_floor_and_a_narrower_interval_change_only_t(weight):
    """The equations still begin at the phase's end, which is otherwise also the lowest t."""
    first, second = with_floor(phased(shift=SHIFT), 0.85).phases
    plan = Plan((replace(first, low=0.75), replace(second, low=0.1, high=0.9)))
    recipe = replace(METHODS["phased"][1], weight=weight, updates=[2, 2])
    trainer = trainer_for(lambda shift: plan, recipe)
    assert_same_training(trainer, trainer.draws, PRETRAINED, recipe)


def test_a_warm_start_leaves_nothing_behind_but_its_weights():
    recipe, plan = METHODS["phased"][1], replace(phased(shift=SHIFT), warm_start=WarmStart(1, path()))
    trainer = trainer_for(lambda shift: plan, recipe, updates=10, warm_start_lr=0.06)
    (group,) = trainer.student.optimizer.param_groups
    trainer.step()
    assert (group["lr"], *group["betas"]) == pytest.approx((0.06 / 3, 0.9, recipe.betas[1]))
    for expert, pretrained in zip(trainer.experts, PRETRAINED.experts, strict=True):
        expert.load_state_dict(pretrained.state_dict())
    trainer.draws.clear()
    assert_same_training(trainer, trainer.draws, PRETRAINED, recipe)


def test_a_users_gradient_and_parameter_groups_can_make_the_papers_training():
    def papers_gradient(phase, batch, sample, x_t, teacher_v, critic_v):
        return paper.Noised(sample.x_s, phase.end, batch).paper_gradient(teacher_v, critic_v)

    def with_a_group_for_each_layer(role, net, lr):
        return torch.optim.Adam([{"params": [weights]} for weights in net.parameters()], lr, recipe.betas)

    recipe = replace(METHODS["phased"][1], updates=[1, 1])
    trainer = trainer_for(phased, replace(recipe, weight="normalised"))
    trainer.student_gradient, trainer.make_optimizer = papers_gradient, with_a_group_for_each_layer
    assert_same_training(trainer, trainer.draws, PRETRAINED, recipe)


def test_a_look_at_the_ema_and_a_new_trainer_after_each_step_change_nothing():
    make_plan, recipe = METHODS["phased"]
    trainer, draws = trainer_for(make_plan, recipe), []
    while not trainer.finished:
        trainer.step()
        trainer.swap_ema()
        trainer.swap_ema()
        draws += trainer.draws
        state, trainer = trainer.state_dict(), trainer_for(make_plan, recipe)
        trainer.load_state_dict(state)
    *_, last = paper.train(PRETRAINED, recipe, iter(draws))
    torch.testing.assert_close(weights_of(trainer.experts), weights_of(last.experts))
    with pytest.raises(UserError, match="all its 9 updates"):
        trainer.step()


# The random draws


def many_draws(plan: Plan, phase: int) -> list[paper.Draw]:
    trainer, generator = Recording(TwoExperts(), plan, batch=100), rng(phase)
    for _ in range(80):
        trainer.draw_batch(plan, plan.phases[phase], generator)
    return trainer.draws


MIDDLE = paper.shifted(0.5, SHIFT)


@pytest.mark.parametrize(
    ("make_plan", "phase", "interval", "stops"),
    [
        (dmd, 0, (0, 1), [1]),
        (few_step, 0, (0, 1), [4]),
        (sgts, 0, (0, 1), [1, 2, 3, 4]),
        (phased, 0, (MIDDLE, 1), [1, 2]),
        (phased, 1, (0, 1), [1, 2]),
        (partial(phased, interval="disjoint", random_stop=False), 1, (0, MIDDLE), [2]),
    ],
)
def test_the_draws_have_the_papers_distributions(make_plan, phase, interval, stops):
    draws = many_draws(replace(make_plan(shift=SHIFT), t_shift=T_SHIFT), phase)
    z, cond, t, eps = (torch.cat([getattr(draw, name) for draw in draws]) for name in ("z", "cond", "t", "eps"))

    drawn_stops, counts = torch.tensor([draw.stop for draw in draws]).unique(return_counts=True)
    assert drawn_stops.tolist() == stops
    assert len(stops) == 1 or stats.chisquare(counts.numpy()).pvalue > UNLIKELY

    position = paper.position_of_t(t, *interval, T_SHIFT)
    assert stats.kstest(position.numpy(), "uniform").pvalue > UNLIKELY
    assert [position.min(), position.max()] == pytest.approx([0, 1], abs=2e-3)
    assert stats.kstest(eps.flatten().numpy(), "norm").pvalue > UNLIKELY
    prompt = torch.cdist(cond, PROMPTS).argmin(1)
    assert stats.chisquare(prompt.bincount(minlength=len(PROMPTS)).numpy()).pvalue > UNLIKELY

    # Each number is independent of the others of its sample, and of those of the next sample.
    numbers = torch.column_stack([z.flatten(1), eps.flatten(1), t, prompt])
    correlations = torch.cat([numbers[:-1], numbers[1:]], dim=1).T.corrcoef().fill_diagonal_(0)
    assert correlations.abs().max() < 0.06


@pytest.mark.parametrize("make_plan", [phased, tdm])
def test_each_update_draws_anew_from_the_trainers_seed_alone(make_plan):
    def drawn(seed: int, global_seed: int) -> list[float]:
        trainer = Recording(TwoExperts(), replace(make_plan(), fits=2), updates=4, batch=2, seed=seed)
        state = torch.manual_seed(global_seed).get_state()
        finish(trainer)
        assert torch.equal(torch.get_rng_state(), state)
        return [float(numbers.sum()) for draw in trainer.draws for numbers in (draw.z, draw.t, draw.eps)]

    first, second = drawn(seed=0, global_seed=1), drawn(seed=1, global_seed=1)
    assert first == drawn(seed=0, global_seed=2)
    assert len({*first, *second}) == len(first) + len(second)


# The example in one file


class ExampleTeacher(TwoExperts):
    bounds = ()

    def __init__(self, example: dict, pretrained) -> None:
        super().__init__()
        self.network = lambda t=1.0: deepcopy(pretrained)
        self.velocity = lambda net, x, t, cond: net(x, t[:, None])
        self.guided = lambda x, t, cond: example["teacher"](x, t[:, None])


class LikeExample(Trainer):
    """Draws from torch's global generator, in the example's order."""

    def draw_batch(self, plan, phase, rng) -> Batch:
        self.teacher.initial_noise = lambda n, t, rng: torch.randn(n, 2)
        batch = super().draw_batch(plan, phase, rng)
        stop = 1 + int(torch.randint(phase.steps, ()))
        t = phase.low + (phase.high - phase.low) * (0.02 + 0.96 * torch.rand(self.batch))
        return replace(batch, stop=stop, t=t, eps=torch.randn(self.batch, 2))


@pytest.mark.parametrize(("name", "make_plan"), [("Phased DMD", phased), ("DMD with SGTS", sgts)])
def test_the_example_has_the_trainers_gradients_in_every_phase(monkeypatch, name, make_plan):
    example = runpy.run_path(str(Path(__file__).parents[2] / "examples" / "phased_dmd.py"))
    monkeypatch.setattr("pdmd.trainees.CLIP", torch.inf)  # the example does not clip
    torch.manual_seed(0)
    pretrained, phases, gradients = example["Network"](), example["METHODS"][name], []

    def record(optimizer, *_) -> None:
        gradients.append(gradient_of([nn.ParameterList(optimizer.param_groups[0]["params"])]))

    with register_optimizer_step_pre_hook(record):
        torch.manual_seed(1)
        trained = []
        for levels in phases:
            trained.append((example["train_phase"](pretrained, trained, levels, updates=2), levels))
        count = len(gradients)

        torch.manual_seed(1)
        settings = dict(updates=2 * len(phases), batch=example["BATCH"], lr=5e-4, critic_lr=1e-3)
        finish(LikeExample(ExampleTeacher(example, pretrained), make_plan(shift=1.0), **settings))

    assert count == 10 * len(phases)
    for of_example, of_trainer in zip(gradients[:count], gradients[count:], strict=True):
        assert_same_gradient(of_example, of_trainer)
