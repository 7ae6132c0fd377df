"""The parts of the GPU test that time pdmd beside its peers, on Wan2.1-1.3B's architecture at 832 x 480 x 81.

    updates  a critic update and a student update, beside the same passes in LightX2V
    clips    a teacher's clip and a student's clip, beside diffusers' pipeline as it comes
    flow     all metrics of the suite `motion`, beside VBench's dynamic degree

Each part times both sides in one process, after a warm-up. A row's "limit" is the time that its matrix products and its
attention would take alone, at the rates that this GPU reaches for them.
"""

import shutil
import statistics
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import chdir, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import torch
from diffusers import WanPipeline
from torch.nn.functional import scaled_dot_product_attention

import pdmd
from pdmd.benchmark import score
from pdmd.benchmark.features.vbench import VBench
from pdmd.benchmark.generate import generate, generate_batches
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.scoring.raft_time import raft_flops
from pdmd.benchmark.suites import MOTION, load_prompts
from pdmd.config import make_config
from pdmd.draw import draw, random_stream
from pdmd.media import read_video, write_video
from pdmd.sample import load_model, noise
from pdmd.step import fresh_samples, update_critic, update_student
from pdmd.teachers.interface import compute_in
from pdmd.train.memory import estimate
from pdmd.train.memory.sizes import Size, find_size
from pdmd.train.preparation import prepare
from pdmd.train.trainers.rounding import keep_small_updates
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.trainees import Nets

from .job import exit_code
from .parts import Measurement, attempt, timed
from .peer import peer_updates
from .wan import write_wan

PROMPT = "a red circle moves left"
#: The settings of a long run on one clip at a time, before it is compiled.
TRAINING = "batch=1", "accumulate=1", "prompt_count=2", "keep_attention=true"
#: The shortest run that gives a student. Its time does not depend on how well it is trained.
SHORTEST_RUN = "generator_steps=2", "batch=1", "accumulate=1", "fits=1", "pool=1", "ema=0", "probe_every=0"
STUDENT_STEPS = 4
#: How many clips are timed of the student, of diffusers' pipeline in the student's steps, and by VBench.
STUDENT_CLIPS, PEER_CLIPS, VBENCH_CLIPS = 8, 2, 4


def updates(device: str, tiny: bool, lightx2v: Path | None = None, **_: object) -> Iterator[Measurement]:
    """Time one critic update and one student update on one clip, with rollouts of two steps.

    That makes six passes without a gradient, and two with a backward pass.
    """
    with tempfile.TemporaryDirectory() as folder:
        wan = write_wan(Path(folder), device, tiny)
        size = find_size(str(wan))
        config = make_config("phased", str(wan), None, [*TRAINING, f"device={device}"])
        task = prepare(config, should_compile=not tiny)
    trainer, teacher, plan = RunTrainer(task), task.teacher, config.plan()
    keep_small_updates(trainer)
    nets, phase = Nets(teacher, trainer.student, trainer.critic), plan.phases[0]
    x, cond = noise(teacher, [0], teacher.frames), task.batches.main_prompts.read(torch.tensor([0]))
    batch = replace(draw(plan, phase, x, cond.to(teacher.device), random_stream(0)), stop=2)

    def both_updates() -> None:
        update_critic(nets, plan, phase, fresh_samples(nets, plan, phase, batch))
        update_student(nets, plan, phase, batch)

    yield {"what": f"pdmd, the first time, with compile={task.config.compile}"} | timed(both_updates, device)
    ours = timed(both_updates, device)
    rates = measure_rates(size, device, tiny)
    backward_seconds = size.linear_flops / rates.matrix_product + size.attention_flops / rates.attention_backward
    limit = 8 * rates.pass_seconds(size) + 2 * backward_seconds
    estimated = {"estimated GB": estimate.total(size, config) / estimate.GB}
    yield {"what": "pdmd"} | ours | estimated | against_limit(ours["seconds"], limit)

    if lightx2v is None:
        yield {"what": "LightX2V is left out; name its folder with --lightx2v"}
        return
    their_updates = peer_updates(lightx2v, teacher.experts[0].config, x[0], config.student_rank)
    their_updates()
    theirs = timed(their_updates, device)["seconds"]
    yield {"what": "LightX2V", "seconds": theirs, "pdmd's speed-up": theirs / ours["seconds"]}


def clips(device: str, tiny: bool, **_: object) -> Iterator[Measurement]:
    """Time a clip from its prompt to its file: of a student with 4 steps, and of the teacher with 50 guided steps.

    pdmd samples the first prompts of the suite `motion`, as a benchmark of the whole suite does. diffusers' pipeline
    runs in bfloat16, and its clips are written by the same encoder. For the student it takes 4 steps without any LoRA.
    """
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        wan = write_wan(Path("wan"), device, tiny)
        size = find_size(str(wan))
        rates = measure_rates(size, device, tiny)
        settings = " ".join(f"--set {setting}" for setting in SHORTEST_RUN)
        assert exit_code(f"train --teacher wan --device {device} --out run {settings}") == 0
        pipeline = WanPipeline.from_pretrained(wan, dtype=torch.bfloat16).to(device)
        pipeline.set_progress_bar_config(disable=True)
        compute = compute_in(device)

        def side_by_side(model: Any, clip_count: int, peer_clip_count: int) -> Iterator[Measurement]:
            steps, guidance = model.settings.steps, model.settings.guidance
            calls = steps * (2 if guidance > 1 else 1)
            limit = calls * rates.pass_seconds(size) + size.decoding_flops / rates.matrix_product
            ours = timed(partial(write_clips, model, clip_count), device)
            ours["seconds"] /= clip_count
            yield {"what": f"pdmd, {calls} NFE"} | ours | against_limit(ours["seconds"], limit)
            theirs = timed(partial(write_stock_clips, pipeline, model, peer_clip_count, steps), device)["seconds"]
            theirs /= peer_clip_count
            yield {"what": f"diffusers, {calls} NFE", "seconds": theirs, "pdmd's speed-up": theirs / ours["seconds"]}

        student = load_model("run", compute=compute)
        yield {"what": "pdmd, the student's first clip"} | timed(partial(write_clips, student, 1), device)
        write_stock_clips(pipeline, student, 1, steps=1)
        yield from side_by_side(student, STUDENT_CLIPS, PEER_CLIPS)
        yield attempt("the tuned student's sample is the same", partial(same_sample, student))

        teacher: Any = load_model("wan", compute=compute)
        whole_settings = teacher.settings
        teacher.settings = replace(whole_settings, steps=1)
        with mock.patch("pdmd.train.memory.sampling.LONG_JOB_SECONDS", 0):  # a warm-up, tuned although it is short
            write_clips(teacher, 1)
        teacher.settings = whole_settings
        yield from side_by_side(teacher, 1, 1)


def whole_suite(model: Any) -> Generation:
    return Generation(MOTION, load_prompts(MOTION, "open"), model, batch_size=1)


def write_clips(model: Any, count: int) -> None:
    """Write a model's first clips of the suite `motion` into a new folder."""
    generation = whole_suite(model)
    first_ids = frozenset(prompt.id for prompt in generation.prompts.prompts[:count])
    generate(replace(generation, round_ids=first_ids), Path(tempfile.mkdtemp(dir=".")))


def write_stock_clips(pipeline: WanPipeline, model: Any, count: int, steps: int) -> None:
    """Write clips with diffusers' pipeline, at the size and the guidance of pdmd's model."""
    height, width = model.size
    call = dict(height=height, width=width, num_frames=model.frames, guidance_scale=model.settings.guidance)
    for seed in range(count):
        rng = torch.Generator().manual_seed(seed)
        frames = pipeline(PROMPT, num_inference_steps=steps, generator=rng, **call).frames[0]
        write_video(Path("stock.mp4"), (255 * frames).round().astype(np.uint8), model.fps)


def same_sample(model: Any) -> Measurement:
    """Check that a tuned sample has the same bits twice, and passes the same-seed check against the untuned sample."""
    generation = whole_suite(model)
    first = [generation.samples()[:1]]
    tuned, again = generate_batches(generation, first * 2)
    (untuned,) = generate_batches(generation, first, may_tune=False)
    pdmd.assert_same_sample(tuned[0], untuned[0])
    difference = float(abs(tuned.astype(np.int16) - untuned).mean())
    return {"grey levels from the untuned": difference, "passed": np.array_equal(tuned, again)}


def flow(device: str, raft: Path | None = None, real_clips: Path | None = None, **_: object) -> Iterator[Measurement]:
    """Time all metrics of `motion` on real clips, without DINOv2, beside VBench's dynamic degree on the same clips.

    Also check that each of VBench's clips has the same mean flow within 1 % as by RAFT in float32.
    """
    if raft is None or real_clips is None:
        yield {"what": "left out; name RAFT's weights with --raft, and a folder of clips with --real-clips"}
        return
    files = sorted(real_clips.glob("*.mp4"))
    video = read_video(files[0])
    limit = raft_flops(*video.frames.shape[:3], video.fps) / matrix_rate(device, tiny=device == "cpu")

    measured: Measurement = {}
    score_groups = score.score_groups

    def timed_scoring(*args: Any) -> Any:
        scores = []
        with watching_gpu(device) as busy:
            measured.update(timed(lambda: scores.extend(score_groups(*args)), device))
        measured["GPU busy"] = statistics.mean(busy or [0.0])
        return scores

    with tempfile.TemporaryDirectory() as folder, mock.patch.object(score, "score_groups", timed_scoring):
        media = shutil.copytree(real_clips, Path(folder, "clips"))
        with mock.patch.dict("os.environ", PDMD_CACHE=f"{folder}/cache"):  # so that no score is known already
            options = f"--device {device} --flow raft --weights raft={raft} --without content --quiet"
            assert exit_code(f"bench --suite motion --media {media} --out {folder}/bench {options}") == 0
    seconds = measured["seconds"] / len(files)
    yield {"what": f"pdmd, {len(files)} clips"} | measured | against_limit(seconds, limit)

    vbench = VBench(raft, device)
    vbench.dynamic(files[0])
    theirs = timed(lambda: [vbench.dynamic(file) for file in files[:VBENCH_CLIPS]], device)["seconds"]
    theirs /= len(files[:VBENCH_CLIPS])
    yield {"what": "VBench", "seconds": theirs, "pdmd's speed-up": theirs / seconds}


@contextmanager
def watching_gpu(device: str) -> Iterator[list[float]]:
    """Yield a list that gets the share of the time in which the GPU is busy, five times a second."""
    shares: list[float] = []
    stop = threading.Event()

    def watch() -> None:
        with suppress(ModuleNotFoundError):  # torch asks the package nvidia-ml-py
            while device != "cpu" and not stop.wait(0.2):
                shares.append(torch.cuda.utilization(device) / 100)

    threading.Thread(target=watch, daemon=True).start()
    try:
        yield shares
    finally:
        stop.set()


@dataclass(frozen=True)
class Rates:
    """The floating-point operations a second that a GPU reaches in bfloat16. Attention counts the operations of its
    forward pass, in both directions."""

    matrix_product: float
    attention: float
    attention_backward: float

    def pass_seconds(self, size: Size) -> float:
        return size.linear_flops / self.matrix_product + size.attention_flops / self.attention


def measure_rates(size: Size, device: str, tiny: bool) -> Rates:
    """Measure a matrix product, and attention over the tokens of a clip."""
    heads, width = 12, 128
    q, k, v = torch.randn(3, 1, heads, size.tokens, width, device=device, dtype=torch.bfloat16, requires_grad=True)
    operations = 4 * heads * size.tokens**2 * width
    forward = mean_seconds(lambda: scaled_dot_product_attention(q, k, v), device)
    both = mean_seconds(lambda: torch.autograd.grad(scaled_dot_product_attention(q, k, v), (q, k, v), q), device)
    return Rates(matrix_rate(device, tiny), operations / forward, operations / abs(both - forward))


def matrix_rate(device: str, tiny: bool) -> float:
    side = 64 if tiny else 8192
    a = torch.randn(side, side, device=device, dtype=torch.bfloat16)
    return 2 * side**3 / mean_seconds(lambda: a @ a, device, repeats=300)


def mean_seconds(run: Callable[[], object], device: str, repeats: int = 30) -> float:
    """Return the mean time of many calls. A single call is faster, because a GPU slows down under lasting load."""

    def run_repeatedly() -> None:
        for _ in range(repeats):
            run()

    run()
    return timed(run_repeatedly, device)["seconds"] / repeats


def against_limit(seconds: float, limit: float) -> Measurement:
    return {"seconds": seconds, "limit": limit, "of the limit": limit / seconds}
