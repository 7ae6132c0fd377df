"""A suggested name means what the user meant. A name that only looks similar is never offered."""

import pytest

from pdmd.config import Config, choose
from pdmd.config.habits import FIXED_SETTINGS, OTHER_TRAINERS_NAMES, hint_for_setting
from pdmd.errors import UserError
from pdmd.errors.spelling import likely_meant

SETTINGS = list(Config.__dataclass_fields__)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("bacth", "batch"),
        ("btch", "batch"),
        ("batchh", "batch"),
        ("guidence", "guidance"),
        ("negativ_promt", "negative_prompt"),
        ("fakeLR", "fake_lr"),
        ("warm-start", "warm_start"),
        ("guidance2", "guidance_2"),
        ("cfg_scale", "guidance"),
    ],
)
def test_a_slip_of_the_finger_finds_its_name(typed: str, meant: str) -> None:
    assert likely_meant(typed, SETTINGS) == [meant]


@pytest.mark.parametrize(
    "typed", ["validation_prompt", "height", "critic_lr", "d_steps", "d_lr", "guidance_1", "seeds", "fake_ema", "", "_"]
)
def test_another_name_is_no_slip(typed: str) -> None:
    assert likely_meant(typed, SETTINGS) == []


@pytest.mark.parametrize(
    ("key", "hint"),
    [
        ("validation_prompt", "pdmd sample RUN --prompt"),
        ("critic_lr", "set fake_lr$"),
        ("critc_lr", "set fake_lr$"),
        ("network_dim", "set student_rank"),
        ("timestep_boundary", "from --teacher; leave it out"),
        ("save_every", "set checkpoint_every"),
        ("warmup_steps", "set lr_decay"),
        ("positive_prompt", "docs/settings.md"),
    ],
)
def test_a_usual_name_gets_its_advice(key: str, hint: str) -> None:
    with pytest.raises(UserError, match=hint):
        choose(None, None, None, {key: 1})


def test_each_usual_name_gets_its_own_advice() -> None:
    for key, advice in (OTHER_TRAINERS_NAMES | FIXED_SETTINGS).items():
        assert key not in SETTINGS
        assert hint_for_setting(key, SETTINGS).endswith(advice)


@pytest.mark.parametrize(
    ("line", "ending"),
    [
        ("trian", "did you mean 'train'?"),
        ("import", "known: train, sample"),
        ("--verbose", "no option --verbose; see pdmd --help"),
        ("train --teachr x", "did you mean --teacher?"),
        ("train --dry_run", "did you mean --dry-run?"),
        ("train --critic-lr 1", "with the key fake_lr"),
        ("train --gpu 1", "--device cuda:1"),
        ("train --recipe papr", "did you mean 'paper'?"),
        ("sample sprites --positive-prompt x", "see pdmd sample --help"),
        ("sample sprites --num_inference_steps 4", "did you mean --steps?"),
        ("bench --seed 3", "the number of samples"),
        ("bench --without-teacher", "see pdmd bench --help"),
    ],
)
def test_the_command_line_offers_only_what_was_meant(refused, line: str, ending: str) -> None:
    assert ending in refused(*line.split())
