"""Conflicting settings are resolved as recorded, so that no model gets other samples, and each names its origin."""

from contextlib import chdir
from pathlib import Path

import pytest

from tests.scripts.sampling_checksums import GROUPS, cases, identities, options_of, planned_models, write_models

LINES = Path(__file__).with_name("sampling.tsv").read_text(encoding="utf-8").splitlines()
RECORDED = dict(line.split("\t")[:2] for line in LINES)
ORIGINS = {
    "wan --lora=Wan2.2-Lightning-8steps.safetensors": [
        "Euler (for the stated shift); 8 steps (the LoRA's name); no guidance, shift 5 (official settings)",
        "Overridden: 6 steps, guidance 3 (the model's pdmd.json); 4 steps (official settings)",
    ],
    "wan --lora=run/student/expert_1.safetensors": ["4 steps, no guidance, noise levels 1 ", "0 (the LoRA's header)"],
    "wan --steps=2 file.call.num_inference_steps=7": ["2 steps (your options)", "Overridden: 7 steps (your pdmd.json)"],
    "wan --steps=2 --steps=3": ["3 steps (your options)", "Overridden: 6 steps (the model's pdmd.json)\nwan-3"],
    'wan --guidance=1 file.negative_prompt="red" --scheduler=euler': ["; negative prompt 'red' (your pdmd.json)\n"],
    "sd --lora=dmd2_sdxl_4step.safetensors --steps=2": ["; 4 steps, timesteps 999 749 499 249 (official settings)\n"],
    "sd own.call.clip_skip=1 file.call.eta=0.5": ["eta=0.5 (your pdmd.json). Overridden: clip_skip=1 (the model's"],
    "FastWan file.shift=2": ["Overridden: shift 2 (your pdmd.json)"],
    "run --with-teacher": ["Euler, guidance 2.5, negative prompt 'grey' (as in training)"],
}


@pytest.fixture(scope="module")
def models(tmp_path_factory) -> Path:
    with chdir(tmp_path_factory.mktemp("sampling")):
        write_models()
        return Path.cwd()


@pytest.mark.parametrize(
    "every", [pytest.param(7, marks=pytest.mark.acceptance), pytest.param(1, marks=pytest.mark.long)]
)
def test_each_pair_of_sources_keeps_its_identity(every, models, monkeypatch):
    monkeypatch.chdir(models)
    for model in GROUPS:
        for case in cases(model)[::every]:
            assert identities(planned_models(options_of(case))) == RECORDED[case], case


@pytest.mark.acceptance
def test_bench_and_sample_name_each_origin_and_what_was_overridden(models, cli, monkeypatch, capsys):
    monkeypatch.chdir(models)
    for case, phrases in ORIGINS.items():
        assert planned_models(options_of(case))
        printed = capsys.readouterr().out
        assert [phrase for phrase in phrases if phrase not in printed] == [], printed

    assert cli("sample", models / "wan", "--prompt=a fox", "--steps=2") == 0
    printed = capsys.readouterr()
    assert printed.out == "sample.mp4\n"
    assert "2 steps (your options)" in printed.err
