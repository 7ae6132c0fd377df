"""A run's experts, batches, pools and noise levels, recomputed with diffusers' own Wan2.2 and the paper's algorithm."""

from dataclasses import replace
from itertools import pairwise
from types import SimpleNamespace

import pytest
import torch
from diffusers import WanPipeline
from scipy import stats

import pdmd
from pdmd.config import make_config
from pdmd.teachers.families.module import ModuleTeacher
from pdmd.teachers.families.wan import Wan
from pdmd.train.data.batches import Batches
from pdmd.train.preparation import prepare
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.trainer import Trainer
from tests.support import paper_algorithm as paper
from tests.support import tiny_pipelines
from tests.support.against_paper import Mlp, assert_same_training, weights_of
from tests.support.random_tensors import rng

SHIFT, T_SHIFT, BOUNDARY, CFG = 2.3, 1.7, 0.62, (2.6, 1.8)
PROMPTS, NEGATIVE_PROMPT = ["a red circle", "a large blue square", "a green triangle"], "a small yellow"
RECIPE = paper.Recipe(paper.noise_levels([2, 2], SHIFT), [2, 2], [0, 1], [[0], [0, 1]], lr=3e-4, critic_lr=7e-4)
#: A test of a distribution fails below this p-value. All draws are seeded.
UNLIKELY = 1e-4


def settings_of(recipe: paper.Recipe) -> dict:
    settings = dict(shift=SHIFT, t_shift=T_SHIFT, weight=recipe.weight, fits=recipe.critic_updates, ema=recipe.ema)
    settings |= dict(lr=recipe.lr, fake_lr=recipe.critic_lr, lr_decay=recipe.lr_decay)
    settings |= dict(beta1=recipe.betas[0], beta2=recipe.betas[1], guidance=CFG[0], negative_prompt=NEGATIVE_PROMPT)
    return settings | dict(generator_steps=sum(recipe.updates), early_steps=recipe.updates[0], batch=3, pool=0)


@pytest.fixture(scope="module")
def wan(tmp_path_factory) -> SimpleNamespace:
    """A tiny Wan2.2: its `folder`, and its `teacher` and the `embeddings` of PROMPTS as diffusers gives them."""
    folder = tiny_pipelines.wan(tmp_path_factory.mktemp("run") / "wan", boundary=BOUNDARY)
    folder.with_name("prompts.txt").write_text("\n".join(PROMPTS))
    pipeline = WanPipeline.from_pretrained(folder)
    length = pipeline.tokenizer.model_max_length
    with torch.no_grad():
        embeddings, negative = pipeline.encode_prompt(PROMPTS, NEGATIVE_PROMPT, max_sequence_length=length)

    def call(net, x, t, cond):
        return net(hidden_states=x, timestep=1000 * t, encoder_hidden_states=cond).sample

    teacher = paper.Pretrained([pipeline.transformer, pipeline.transformer_2], BOUNDARY, CFG, negative[:1], call)
    return SimpleNamespace(folder=folder, teacher=teacher, embeddings=embeddings)


def run_trainer(wan, recipe=RECIPE, done=0, subclass=Trainer, **changes) -> RunTrainer:
    settings = settings_of(recipe) | dict(prompts=str(wan.folder.with_name("prompts.txt")), guidance_2=CFG[1])
    settings |= dict(student="full", fake="full", fake_experts=True, dtype="float32", checkpointing=False, accumulate=1)
    settings["student_experts"] = False  # the paper splits the steps evenly, wherever the teacher switches
    task = prepare(make_config("phased", str(wan.folder), None, settings | changes))
    return RunTrainer(replace(task, trainer=subclass), done)


@pytest.fixture
def recorded(monkeypatch) -> SimpleNamespace:
    """All initial `noise` that a run draws, and the `draws` that its networks get, each with the latest noise."""
    recorded, own_rows = SimpleNamespace(noise=[], draws=[]), Batches.own_rows

    def recording_rows(batches, whole_batch):
        batch = own_rows(batches, whole_batch)
        recorded.draws.append(paper.Draw(recorded.noise[-1], batch.cond, batch.stop, batch.t, batch.eps))
        return batch

    def recording(initial_noise):
        def call(teacher, n, t, *arguments):
            assert t == pytest.approx(1)
            recorded.noise.append(initial_noise(teacher, n, t, *arguments))
            return recorded.noise[-1].clone()

        return call

    monkeypatch.setattr(Batches, "own_rows", recording_rows)
    for family in Wan, ModuleTeacher:
        monkeypatch.setattr(family, "initial_noise", recording(family.initial_noise))
    return recorded


def next_batches(trainer: RunTrainer, updates: int, each: int = 1) -> list:
    """Batches of the next updates of the trainer's stage, without training."""
    phase, batches = trainer.plan.phases[trainer.stage], []
    for _ in range(updates):
        generator = rng(trainer.done)
        batches += [trainer.draw_batch(trainer.plan, phase, generator)[:] for _ in range(each)]
        trainer.done += 1
    return batches


def prompts_of(wan, batch) -> list[int]:
    distances = (batch.cond[:, None] - wan.embeddings).abs().amax((2, 3))
    assert (distances < 1e-4).sum(1).tolist() == [1] * len(batch)
    return distances.argmin(1).tolist()


# Whole runs


@pytest.mark.parametrize(
    ("in_recipe", "settings"),
    [
        ({"updates": [1, 2]}, {"seed": 1}),
        (
            {"critic_from": [[0], [1]], "weight": "normalised", "updates": [1, 1]},
            {"fake_experts": False, "accumulate": 2, "checkpointing": True},
        ),
    ],
)
def test_a_run_of_wan_is_the_papers_algorithm(wan, recorded, in_recipe, settings):
    recipe = replace(RECIPE, critic_updates=1, **in_recipe)
    trainer = run_trainer(wan, recipe, **settings)
    assert_same_training(trainer, recorded.draws, wan.teacher, recipe, outliers=0.01)
    assert len(trainer.critic.optimizer.state) == len(list(trainer.critic.net.parameters())), "a network had no update"


def test_the_saved_student_of_a_module_is_the_papers(tmp_path, recorded):
    """By the user's whole route: settings, the run's loop, and the student's files."""
    table = dict(zip([*PROMPTS, NEGATIVE_PROMPT, ""], torch.randn(5, 4, generator=rng()), strict=True))
    model = pdmd.FlowModel(
        Mlp(1),
        (2, 3),
        prompts=PROMPTS,
        condition=lambda texts: torch.stack([table[text] for text in texts]),
        check_convention=False,
    )
    recipe = paper.Recipe(paper.noise_levels([3, 2], SHIFT), [3, 5], [0, 0], [[0], [0]], lr_decay=True)
    recipe = replace(recipe, finished_rollouts=True)
    settings = settings_of(recipe) | dict(steps=5, fake_samples="finished", probe_every=0)
    student = pdmd.distill(model, "phased", out=tmp_path / "run", quiet=True, **settings)

    teacher = paper.Pretrained([model.net], 0.0, CFG[:1], table[NEGATIVE_PROMPT])
    *_, last = paper.train(teacher, recipe, iter(recorded.draws))
    torch.testing.assert_close(weights_of(student.experts), weights_of(last.experts))


def test_the_settings_that_these_runs_lack_reach_the_trainer_too():
    task = prepare(make_config("phased", "pans", None, dict(warm_start=1, warm_start_lr=0.03, seed=7, accumulate=3)))
    trainer = RunTrainer(task)
    assert (trainer.student.optimizer.param_groups[0]["lr"], trainer.seed, trainer.accumulate) == (0.03, 7, 3)
    trainer = RunTrainer(replace(task, config=replace(task.config, context=2)), done=1)
    assert trainer.student.loss_scale == trainer.critic.loss_scale == 2  # each process has half of the tokens


# Where a later phase starts


class DrawsItself(Trainer):
    def draw_batch(self, plan, phase, rng):
        return super().draw_batch(plan, phase, rng)


@pytest.mark.parametrize(
    "settings",
    [
        dict(pool=0, subclass=DrawsItself),
        dict(pool=0, accumulate=2),
        dict(pool=7),
        dict(pool=67, pool_refresh=2),
        dict(pool=5, pool_refresh=0, accumulate=2),
        dict(pool=5, image_every=2, sizes=["32x32", "16x32"]),
    ],
)
@torch.no_grad()
def test_each_start_is_what_the_earlier_experts_make_of_its_noise_and_its_own_prompt(wan, recorded, settings):
    trainer = run_trainer(wan, done=4, steps=4, phases=3, generator_steps=20, **settings)
    first, second, _ = paper.noise_levels([2, 1, 1], SHIFT)
    batches = next_batches(trainer, updates=4, each=2)

    for shape in {batch.start.shape[1:] for batch in batches}:
        z = torch.cat([noise for noise in recorded.noise if noise.shape[1:] == shape])
        assert len(z.unique(dim=0)) == len(z)
        assert stats.kstest(z.flatten(), "norm").pvalue > UNLIKELY
        x, cond = z.repeat(len(PROMPTS), 1, 1, 1, 1), wan.embeddings.repeat_interleave(len(z), dim=0)
        for expert, levels in zip(wan.teacher.experts, (first, second), strict=True):
            x, _ = paper.euler_steps(wan.teacher, expert, levels, x, cond)
        for batch in batches:
            if batch.start.shape[1:] == shape:
                distance, nearest = torch.cdist(batch.start.flatten(1), x.flatten(1), p=torch.inf).min(1)
                assert distance.max() < 1e-4
                assert (nearest // len(z)).tolist() == prompts_of(wan, batch)


def starts_of_updates(updates: int, **settings) -> list[set[float]]:
    """All starts that each update of the second phase can draw."""
    config = make_config("phased", "pans", None, dict(batch=16, early_steps=4) | settings)
    trainer, starts = RunTrainer(prepare(config), done=4), []
    for _ in range(updates):
        drawn = torch.cat([batch.start for batch in next_batches(trainer, 1, each=50)])
        values, counts = drawn[:, 0, 0].unique(return_counts=True)
        assert stats.chisquare(counts).pvalue > UNLIKELY
        starts.append(set(values.tolist()))
    return starts


def test_each_update_replaces_the_oldest_batch_of_the_pool():
    pools = starts_of_updates(5, pool=40)
    assert [len(pool) for pool in pools] == [48] * 5  # whole batches
    assert [len(pools[0] & pool) for pool in pools] == [48, 32, 16, 0, 0]
    assert [len(later - earlier) for earlier, later in pairwise(pools)] == [16] * 4
    assert not pools[0] & starts_of_updates(1, pool=40, seed=1)[0]


@pytest.mark.parametrize(("refresh", "new"), [(0, [0, 0, 0]), (3, [0, 70, 0])])
def test_pool_refresh_replaces_the_whole_pool_or_nothing(refresh, new):
    pools = starts_of_updates(4, pool=70, pool_refresh=refresh)
    assert [len(pool) for pool in pools] == [70] * 4
    assert [len(later - earlier) for earlier, later in pairwise(pools)] == new


def test_a_new_phase_has_a_new_pool():
    config = make_config("phased", "pans", None, dict(phases=3, generator_steps=3, batch=4, pool=4, pool_refresh=0))
    trainer = RunTrainer(prepare(config), done=1)
    (second,) = next_batches(trainer, 1)
    trainer.begin_stage()
    (third,) = next_batches(trainer, 1)
    assert not torch.isin(third.start, second.start).any()


def test_only_its_own_updates_refresh_the_pool_of_a_size(wan, recorded):
    trainer = run_trainer(wan, done=2, generator_steps=20, pool=9, image_every=2)
    next_batches(trainer, 2)
    recorded.noise.clear()
    next_batches(trainer, 2)
    assert [(len(z), z.shape[2]) for z in recorded.noise] == [(3, 2), (3, 1)]  # a batch of clips, and one of images


# Prompts, sizes and noise levels


@pytest.mark.parametrize("fake_experts", [True, False])
def test_t_lies_in_its_critics_range_and_keeps_the_papers_distribution(wan, fake_experts):
    """The first phase ends at 0.43, so both of the teacher's experts have a part of its range."""
    trainer = run_trainer(wan, boundary=3, fake_experts=fake_experts, generator_steps=1000, early_steps=900)
    phase, levels, prompts = trainer.plan.phases[0], [], []
    for _ in range(300):
        critic = trainer._nets(phase).critic.net
        (batch,) = next_batches(trainer, 1)
        if fake_experts:
            (side,) = set(map(wan.teacher.expert_at, batch.t))
            assert torch.equal(critic.proj_out.weight, wan.teacher.experts[side].proj_out.weight)
        levels.append(batch.t)
        prompts += prompts_of(wan, batch)

    t = torch.stack(levels)
    has_both_sides = (t.amin(1) < BOUNDARY) & (t.amax(1) > BOUNDARY)
    assert has_both_sides.any() != fake_experts
    position = paper.position_of_t(t, paper.shifted(0.25, SHIFT), 1.0, T_SHIFT)
    assert stats.kstest(position[:, 0], "uniform").pvalue > UNLIKELY
    assert [position.min(), position.max()] == pytest.approx([0, 1], abs=0.01)
    assert position.flatten().sort().values.diff().max() < 0.015  # no gap at the boundary
    assert stats.chisquare(torch.tensor(prompts).bincount(minlength=len(PROMPTS))).pvalue > UNLIKELY


@pytest.mark.parametrize("image_fits", [0, 1])
def test_updates_have_the_stated_sizes_and_single_frames_their_own_critic_updates(wan, recorded, image_fits):
    settings = dict(sizes=["32x48", "16x32"], size_shares=[0.3, 0.1], reuse_sample=True)
    trainer = run_trainer(wan, image_every=3, image_fits=image_fits, generator_steps=100, early_steps=90, **settings)
    for _ in range(3):
        trainer.step()
    assert [draw.z.shape[2] for draw in recorded.draws] == [2, 2, 2, 2, 1]  # latent frames
    assert {int(moments["step"]) for moments in trainer.critic.optimizer.state.values()} == {4 + image_fits}
    latent_sizes = [batch.start.shape[3:] for batch in next_batches(trainer, 40)]
    assert [latent_sizes.count((4, 6)), latent_sizes.count((2, 4))] == pytest.approx([30, 10], abs=1)


@pytest.mark.parametrize(("fake_lr_width", "critic_factor"), [(None, 2), (0, 1), (9 * 24, 3)])
def test_each_adapter_has_its_own_rank_alpha_and_learning_rate(wan, fake_lr_width, critic_factor):
    """The transformer is 24 wide."""
    lora = dict(student="lora", student_rank=2, student_alpha=3, fake="lora", fake_rank=5, fake_alpha=7)
    trainer = run_trainer(wan, done=2, lr_width=4 * 24, fake_lr_width=fake_lr_width, **lora)
    for expert, transformer in enumerate(trainer.teacher.experts):
        layer = transformer.blocks[0].attn1.to_q
        assert layer.r == {f"expert_{expert}": 2, "fake": 5}
        assert layer.scaling == {f"expert_{expert}": 3 / 2, "fake": 7 / 5}
    rates = [trainee.optimizer.param_groups[0]["lr"] for trainee in (trainer.student, trainer.critic)]
    assert rates == pytest.approx([2 * RECIPE.lr, critic_factor * RECIPE.critic_lr])
