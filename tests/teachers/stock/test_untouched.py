"""The teacher is compared with the pipeline as its user calls it: with its own scheduler, in its own precision."""

import diffusers
import pytest
import torch

from pdmd.errors import UserError
from pdmd.teachers.families.stock import noise_levels
from pdmd.teachers.interface import Compute
from pdmd.teachers.load import load_teacher
from tests.support.stock_pipelines import BUILDERS, PROMPTS


@pytest.fixture
def zero_snr(changed):
    """A model that predicts noise, with a schedule that leaves no signal at its last timestep."""
    return changed("sdxl", "scheduler/scheduler_config.json", rescale_betas_zero_snr=True)


def test_a_noise_predictor_with_zero_snr_starts_where_signal_is_left(zero_snr):
    """At its last timestep, computing x0 would multiply errors by 4096."""
    teacher = load_teacher(str(zero_snr))
    t = teacher.grid(teacher.steps)[0]
    assert 50 < t / (1 - t) <= 61


def test_a_teacher_whose_latents_explode_is_refused(zero_snr, monkeypatch):
    monkeypatch.setattr(noise_levels, "HIGHEST_TEACHER_RATIO", 1e9)
    with pytest.raises(UserError, match=r"its latents explode in Euler steps, to \d+ times their size with its Euler"):
        load_teacher(str(zero_snr))


@pytest.mark.parametrize(("dtype", "expected"), [("float32", 6000), ("bfloat16", 6016)])
def test_the_network_gets_the_numbers_of_the_pipeline_in_its_precision(stock, dtype, expected):
    """HunyuanVideo's pipeline rounds 1000 times its guidance. The sines of the two numbers are unrelated."""
    teacher, seen = load_teacher(str(stock("hunyuan_video")), compute=Compute(dtype)), []
    teacher.experts[0].register_forward_pre_hook(lambda net, args, kwargs: seen.append(kwargs), with_kwargs=True)
    for n in 1, 2:
        x = torch.zeros(n, *teacher.shape(teacher.frames))
        teacher.guided(x, torch.full((n,), 0.999), teacher.encode(PROMPTS[:n]))
        assert seen[-1]["guidance"].tolist() == [expected] * n
        assert seen[-1]["timestep"].tolist() == pytest.approx([999] * n)


def test_a_condition_that_depends_on_the_scheduler_is_caught(stock, monkeypatch):
    kind = diffusers.StableDiffusionXLPipeline
    time_ids = kind._get_add_time_ids

    def by_scheduler(self, *args, **kwargs):
        return time_ids(self, *args, **kwargs) * len(type(self.scheduler).__name__)

    monkeypatch.setattr(kind, "_get_add_time_ids", by_scheduler)
    with pytest.raises(UserError, match=r"\['time_ids'\] differs from that of the pipeline with its own scheduler"):
        load_teacher(str(stock("sdxl")))


@pytest.mark.long
@pytest.mark.parametrize("name", BUILDERS)
def test_every_pipeline_passes_in_bfloat16_without_a_warning(stock, name):
    teacher = load_teacher(str(stock(name)), compute=Compute("bfloat16"))
    assert (teacher.differences(), teacher.joins_samples) == ([], True)


def test_samples_get_no_watermark(stock):
    """SDXL's pipeline has a watermarker if invisible-watermark is installed."""

    class Watermarker:
        def apply_watermark(self, images):
            return -images

    teacher = load_teacher(str(stock("sdxl")))
    x = torch.randn(1, *teacher.shape(1), generator=torch.Generator().manual_seed(0))
    plain = teacher.decode(x)
    teacher.pipeline.watermark = Watermarker()
    assert (teacher.decode(x) == plain).all()
