"""The study of diversity on `pans`: its measures on clips whose truth is known, its rules, and its committed page."""

import numpy as np
import pytest
import torch

from pdmd.benchmark import features
from pdmd.config import make_config
from pdmd.domains.pans_world import grammar, world
from pdmd.errors import UserError
from pdmd.reproduce.on_pans import pans_spread
from pdmd.reproduce.on_pans.pans_protocol import HEADINGS, PHASED
from pdmd.reproduce.on_pans.pans_worlds import PANS
from pdmd.reproduce.students import ReproduceOptions
from pdmd.sample import load_model
from tests.scripts import image_diversity, pans_diversity, paper_tables

STARTS = torch.tensor([1.0, 5.0, 9.0, 15.0])


def paths(starts: torch.Tensor, velocities: list[float]) -> torch.Tensor:
    """A path for each pair of a start and a velocity."""
    start, velocity = torch.cartesian_prod(starts, torch.tensor(velocities)).T
    return (start[:, None] + velocity[:, None] * torch.arange(world.FRAMES)) % world.CELLS


@pytest.mark.parametrize(
    ("starts", "velocities", "modes"),
    [(STARTS, [-2.0, 0.0, 1.0], 12), (STARTS, [-0.2, 0.0, 0.2], 4), (STARTS[:1], [2.0, 3.0], 1)],
)
def test_modes_count_quarters_and_velocities(starts, velocities, modes):
    assert pans_spread.effective_modes(paths(starts, velocities)) == pytest.approx(modes)


def test_the_spread_goes_the_short_way_round_the_ring():
    assert pans_spread.spread(torch.tensor([1.0, 15.0])) == pytest.approx(2)
    assert pans_spread.spread(torch.tensor([1.0, 2.0, 4.0])) == pytest.approx(2)


@pytest.mark.integration
def test_blur_adds_no_diversity_once_it_is_taken_out():
    rng = torch.Generator().manual_seed(0)
    same = world.draw_clips(1, rng).latents.repeat(4, 1, 1)
    blurred = same * torch.linspace(0.2, 1, 4).view(-1, 1, 1)
    spread_of_pixels = pans_spread.as_clips(blurred).std(0).mean()
    assert pans_spread.as_clips(pans_spread.without_blur(blurred)).std(0).mean() < 0.05 * spread_of_pixels


@pytest.mark.integration
def test_the_study_sees_the_frames_that_a_user_gets():
    model = load_model("pans", 2)
    (latents,) = pans_spread.draw_latents(model, [grammar.EXAMPLE], seed=0, count=2).values()
    assert np.array_equal(pans_spread.as_clips(latents), model.generate([grammar.EXAMPLE] * 2, [0, 1]))


def test_both_kinds_of_prompts_have_the_same_scenes():
    usual, with_headings = pans_spread.prompts_of(PANS, None), pans_spread.prompts_of(HEADINGS, None)
    assert [text.partition(", starting ")[0] for text in with_headings] == usual
    assert [text.split()[-1] for text in with_headings[:5]] == ["north", "east", "south", "west", "north"]


def test_the_rows_have_the_tuned_learning_rates():
    for row, lr in pans_diversity.RATES.items():
        assert make_config(row.method, "pans").lr == lr


@pytest.mark.parametrize(
    ("of_phased", "leads", "refusals"),
    [
        ({}, 9, ""),
        ({"blur": 0.106}, 6, "no verdict: the leader has more blur"),
        ({"fidelity": 0.97}, 0, "no verdict: prompt accuracy differs"),
    ],
)
def test_blur_spoils_only_a_lead_in_lpips_and_prompt_accuracy_spoils_all(of_phased, leads, refusals):
    rng, teacher = np.random.default_rng(0), dict.fromkeys(pans_diversity.MEASURES, 1.0) | {"blur": 0.1}
    rows = {}
    for row in pans_diversity.RATES:
        kept, changes = (0.9, of_phased) if row == PHASED else (0.6, {})
        tested = [dict.fromkeys(("modes", "lpips", "lpips_without_blur"), x) for x in rng.normal(kept, 0.01, 8)]
        rows[row] = [teacher | values | changes for values in tested]
    table = pans_diversity.verdicts(teacher, rows, "modes")
    assert table.count("**more diverse**") == leads
    assert refusals in table


def test_missing_weights_are_named_before_any_training(monkeypatch, tmp_path):
    monkeypatch.setattr(features.weights, "find", lambda *_: None)
    with pytest.raises(UserError, match="--weights lpips_trunk=FILE"):
        pans_diversity.make(ReproduceOptions(runs=tmp_path, out=tmp_path))
    assert not any(tmp_path.iterdir())


@pytest.mark.parametrize("pans", [PANS, HEADINGS])
def test_the_page_comes_from_the_saved_results_of_all_students(pans):
    """If a default changed, the study would train its students again, and the report would lose its columns."""
    section = pans_diversity.section(paper_tables.SAVED, pans)
    assert "| DINOv2 similarity |" in section
    assert section in (paper_tables.FOLDER / "diversity.md").read_text(encoding="utf-8")


def test_the_page_on_images_comes_from_the_saved_results(monkeypatch):
    monkeypatch.setattr(features, "load", lambda *_, **__: pytest.fail("a student is not saved"))
    page = (paper_tables.FOLDER / "diversity-of-images.md").read_text(encoding="utf-8")
    for setting in image_diversity.SETTINGS:
        assert image_diversity.tables(paper_tables.SAVED, setting) in page
    assert image_diversity.other_rates(paper_tables.SAVED, image_diversity.PAPER_WEIGHT) in page


def test_the_true_images_of_the_example_have_the_modes_that_it_states():
    """One land has 40 % and four have 15 %, under three equally likely skies."""
    torch.manual_seed(0)
    x = image_diversity.WORLD["real_latents"](40_000)
    is_spring_morning = (x[:, 1, 8:] == 2 * image_diversity.WORLD["condition"](["spring morning"])).all(1)
    values, _ = image_diversity.true_measures(x[is_spring_morning], prompt_number=0)
    modes = 3 * np.exp(-0.4 * np.log(0.4) - 0.6 * np.log(0.15))
    assert values == pytest.approx({"modes": modes, "fidelity": 1, "blur": 0}, rel=0.03, abs=0.01)
