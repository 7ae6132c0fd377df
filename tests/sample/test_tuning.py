"""A long job on a GPU samples a tuned model. Its samples stay the same, and its speed-up stays fair."""

from collections.abc import Iterator
from dataclasses import replace

import numpy as np
import pytest
import torch

import pdmd
from pdmd.benchmark.generate import generate_batches
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.generating.shard import ALONE
from pdmd.benchmark.running.timed import generate_and_time
from pdmd.benchmark.samples.speed import Speed, speedup
from pdmd.benchmark.suites import MOTION, load_prompts
from pdmd.io.console.progress import no_progress
from pdmd.sample import load_model
from pdmd.teachers import Compute
from pdmd.train.memory import sampling
from tests.support import tiny_pipelines
from tests.support.simulation.card import card
from tests.support.simulation.kernels import COMPILED, stand_in_kernels

pytestmark = pytest.mark.integration


@pytest.fixture
def used() -> Iterator[set[str]]:
    with stand_in_kernels() as kernels, card(1e9):
        yield kernels


@pytest.fixture
def every_job_is_long(monkeypatch) -> None:
    monkeypatch.setattr(sampling, "LONG_JOB_SECONDS", 0)


def job(spec, device: str = "cuda", prompt_count: int = 2) -> Generation:
    model = load_model(spec, steps=2, compute=Compute("bfloat16", device=device))
    return Generation(MOTION, load_prompts(MOTION, model.domain, limit=prompt_count), model, batch_size=1)


def first_sample(generation: Generation, may_tune: bool = True) -> np.ndarray:
    (pixels,) = generate_batches(generation, [generation.samples()[:1]], may_tune=may_tune)
    return pixels[0]


def test_a_tuned_sample_is_the_same_within_rounding_and_the_model_is_left_as_it_was(used, every_job_is_long):
    generation = job("sprites")
    untuned = first_sample(generation, may_tune=False)
    tuned = first_sample(generation)
    assert used == {COMPILED}
    assert 0 < abs(tuned.astype(int) - untuned).mean() < 0.1  # the decoder has run in float16
    pdmd.assert_same_sample(tuned, untuned)

    used.clear()
    assert np.array_equal(first_sample(generation, may_tune=False), untuned)
    assert not used


def test_an_unmodified_pipeline_is_tuned_too(used, every_job_is_long, tmp_path):
    folder = tiny_pipelines.with_unipc(tiny_pipelines.MODELS["wan2.1"](tmp_path / "wan"))
    generation = job(folder)
    assert type(generation.model).__name__ == "PipelineModel"
    untuned, tuned = first_sample(generation, may_tune=False), first_sample(generation)
    assert used == {COMPILED}
    assert 0 < abs(tuned.astype(int) - untuned).mean() < 0.5


def test_a_short_job_does_not_wait_for_the_compiler(used):
    first_sample(job("sprites"))
    assert not used


def test_the_cpu_is_not_tuned(used, every_job_is_long):
    first_sample(job("sprites", device="cpu"))
    assert not used


def test_the_whole_job_decides_and_not_what_is_left_of_it(used, monkeypatch):
    """Otherwise a resumed benchmark would make its last samples with other kernels."""
    monkeypatch.setattr(sampling, "_seconds_of", lambda model, samples, frames: samples * sampling.LONG_JOB_SECONDS / 4)
    generation = job("sprites", prompt_count=2)
    first_sample(generation)
    assert not used
    first_sample(replace(generation, planned_seeds=2))
    assert used == {COMPILED}


def test_a_clip_that_overflows_in_float16_is_decoded_in_float32(used, every_job_is_long):
    generation = job("sprites")
    generation.model.autoencoder.decoder.conv_in.weight.data *= 1e6
    assert np.array_equal(first_sample(generation), first_sample(generation, may_tune=False))


def test_without_a_compiler_the_job_runs_untuned(used, every_job_is_long, monkeypatch, tmp_path):
    def broken(call, **_):
        raise RuntimeError("Failed to find C compiler")

    with monkeypatch.context() as patch:
        patch.setattr(torch, "compile", broken)
        speed = generate_and_time(job("sprites"), tmp_path, no_progress, ALONE)
    assert (speed.samples, speed.tuned) == (2, False)


def test_a_tuned_model_is_also_timed_untuned(used, every_job_is_long, tmp_path):
    speed = generate_and_time(job("sprites"), tmp_path, no_progress, ALONE)
    assert speed.tuned
    assert not speed.unbatched().tuned
    assert speed.unbatched().denoising_seconds == speed.unbatched_denoising_seconds


def test_both_sides_of_a_speed_up_get_the_same_treatment():
    """A stored baseline or a user's function is not tuned, so it is compared with the other model's untuned time."""
    plain_teacher = Speed(100, 60.0, 0.0, 4.0, 8, 1, "NVIDIA H200", "bfloat16", "2027-01-08", "a")
    plain_student = replace(plain_teacher, network_calls=4, denoising_seconds=2.4)

    def tuned(speed: Speed, seconds: float) -> Speed:
        untuned = {"unbatched_denoising_seconds": speed.denoising_seconds, "unbatched_decoder_seconds": 4.0}
        return replace(speed, denoising_seconds=seconds, decoder_seconds=1.0, tuned=True, **untuned)

    teacher, student = tuned(plain_teacher, 48.0), tuned(plain_student, 2.0)
    assert speedup(teacher, student).denoising == pytest.approx(24)
    assert speedup(plain_teacher, student).denoising == pytest.approx(25)
    assert speedup(teacher, plain_student).denoising == pytest.approx(25)
