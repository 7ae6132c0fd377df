"""Every figure of a dry run, computed again in plain arithmetic from the tokens, the network calls and gpus.toml.

People rent GPUs and disks by these figures. Nothing here calls pdmd's own estimates: the tests run the commands, and
read the screen and the JSON.
"""

import json
import math
import re
import shutil
import tomllib
from collections.abc import Callable
from dataclasses import dataclass, replace
from importlib.resources import files

import pytest
import torch
from diffusers import UNet2DModel

from pdmd.teachers import load_teacher
from pdmd.train.validating.validation_set import PROMPTS, SEEDS
from tests.support.foreign_models import tiny_wan, write_settings
from tests.support.hub import serving
from tests.support.moving_squares import NAMES, clips
from tests.support.random_students import write_student
from tests.support.short_settings import TINY_OPTIONS
from tests.support.tiny_pipelines import unconditional

GB, HOUR = 1e9, 3600
GPUS = tomllib.loads(files("pdmd.train.memory").joinpath("gpus.toml").read_text(encoding="utf-8"))
del GPUS["utilisation"]  # the default, for a GPU that states none

#: What all Wan models share: the parameters of UMT5-XXL and of the autoencoder, and the numbers of an encoded prompt.
TEXT_ENCODER, AUTOENCODER, PROMPT = 5_680_910_336, 126_892_531, 512 * 4096


@dataclass(frozen=True)
class Wan:
    """A published model, and the size of its samples. `parameters` are those of one of its `experts`."""

    name: str
    parameters: int
    width: int
    feed_forward: int
    blocks: int
    experts: int = 1
    frames: int = 81
    pixels: tuple[int, int] = (480, 832)

    @property
    def tokens(self) -> int:
        """A token covers 16 x 16 pixels, of the first frame or of four later frames."""
        return (1 + (self.frames - 1) // 4) * math.prod(self.pixels) // 16**2

    @property
    def latent(self) -> int:
        return 64 * self.tokens

    @property
    def linear_flops(self) -> int:
        """A block has two attentions of four square layers each, and two feed-forward layers."""
        return 2 * self.tokens * self.blocks * (8 * self.width**2 + 2 * self.width * self.feed_forward)

    @property
    def attention_flops(self) -> int:
        return 4 * self.tokens**2 * self.width * self.blocks

    @property
    def forward_flops(self) -> int:
        return self.linear_flops + self.attention_flops

    @property
    def block_parameters(self) -> int:
        return 8 * self.width**2 + 2 * self.width * self.feed_forward + 21 * self.width + self.feed_forward

    @property
    def download(self) -> int:
        return 4 * (self.experts * self.parameters + TEXT_ENCODER + AUTOENCODER)

    def lora_parameters(self, rank: int) -> int:
        return rank * self.blocks * (8 * 2 * self.width + 2 * (self.width + self.feed_forward))


WAN_1_3B = Wan("wan2.1-1.3b", 1_418_996_800, 1536, 8960, 30)
WAN_14B = Wan("wan2.1-14b", 14_288_491_584, 5120, 13824, 40)
WAN_2_2 = replace(WAN_14B, name="wan2.2-t2v-a14b", experts=2)


def seconds_on(gpu: str, flops: float, dtype: str = "bfloat16") -> float:
    return flops / (GPUS[gpu][dtype] * 1e12 * (0.5 if dtype == "float32" else GPUS[gpu]["utilisation"]))


def dollars_on(gpu: str, seconds: float) -> float | None:
    return GPUS[gpu]["price"] * seconds / HOUR if "price" in GPUS[gpu] else None


def shows(cell: str, value: float | None) -> bool:
    """Whether a cell such as "1,234.5" or "2.3 h" is the value, rounded to the cell's digits. A time is in seconds."""
    if value is None or cell == "-":
        return value is None and cell == "-"
    if cell == "< 1 s":
        return 0 < value < 1
    number, _, unit = cell.replace(",", "").partition(" ")
    scale = {"": 1, "s": 1, "min": 60, "h": HOUR, "days": 24 * HOUR, "MB": GB / 1000, "GB": GB}[unit]
    return abs(float(number) - value / scale) <= 0.501 * 10 ** -len(number.partition(".")[2])


def cells_of(screen: str, start: str) -> list[str]:
    """The cells after the name in the first row that begins with `start`."""
    row = re.search(rf"^ *{re.escape(start)} +(.*)", screen, re.MULTILINE)
    assert row, screen
    return re.findall(r"< 1 s|\S+(?: (?:s|min|h|days|MB|GB)\b)?", row[1])


@pytest.fixture
def dry_run(cli, capfd) -> Callable[..., str]:
    def run(*words: object) -> str:
        capfd.readouterr()
        assert cli(*words, "--dry-run") == 0
        return capfd.readouterr().out

    return run


# pdmd train


@dataclass(frozen=True)
class Training:
    """A run's settings. Each is stated on the command line, so that no recipe can change it."""

    wan: Wan = WAN_1_3B
    gpus: int = 1
    method: str = "phased"
    student: str = "lora"
    fake: str = "lora"
    fake_experts: bool = False
    student_rank: int = 48
    fake_rank: int = 80
    generator_steps: int = 700
    batch: int = 24
    accumulate: int = 12
    fits: int = 3
    pool: int = 200
    prompt_count: int = 900
    keep: int = 3
    ema: float = 0.9
    probe_every: int = 50
    dtype: str = "bfloat16"
    checkpointing: bool = True
    keep_attention: bool = False
    offload: bool = False
    reuse_sample: bool = False
    checkpoint_every: int = 50
    follows_teacher: bool = True

    @property
    def words(self) -> list[str]:
        settings = dict(vars(self), frames=self.wan.frames, sizes="[{}x{}]".format(*self.wan.pixels))
        settings["student_experts"] = settings.pop("follows_teacher")
        options = ["train", f"--teacher={settings.pop('wan').name}", f"--gpus={settings.pop('gpus')}"]
        return options + [f"--set={key}={str(value).lower()}" for key, value in settings.items()]

    @property
    def student_parameters(self) -> int:
        return self.wan.parameters if self.student == "full" else self.wan.lora_parameters(self.student_rank)

    @property
    def critic_parameters(self) -> int:
        if self.method == "trajectory":
            return 0
        return self.wan.parameters if self.fake == "full" else self.wan.lora_parameters(self.fake_rank)

    @property
    def critics(self) -> int:
        return self.wan.experts if self.fake_experts else 1

    @property
    def student_experts(self) -> int:
        return 2 if self.method == "phased" else 1

    @property
    def snapshots(self) -> int:
        """Of the last phase's deleted checkpoints, up to three leave their student, at equal distances."""
        first = self.generator_steps // 2 if self.method == "phased" else 0
        deleted = (self.generator_steps - first) // self.checkpoint_every - self.keep
        return math.ceil(deleted / math.ceil(deleted / 3))

    @property
    def weight_bytes(self) -> int:
        return {"bfloat16": 2, "float32": 4}[self.dtype]

    @property
    def micro_batch(self) -> int:
        return math.ceil(self.batch / (self.gpus * self.accumulate))

    @property
    def pool_bytes(self) -> int:
        return 4 * self.pool * self.wan.latent if self.method == "phased" else 0


def step_flops(run: Training) -> float:
    """The operations of a step. The student has four steps, and the teacher takes two passes for CFG."""
    wan = run.wan
    if run.method == "trajectory":  # in each of its steps, the student runs once and the teacher at two points
        forward, student_backward, critic_backward = 4 * (1 + 2 * 2), 4, 0
    else:
        # A rollout that stops at random takes 1 or 2 steps of a phase, or 1 to 4 steps without phases.
        rollout = {"phased": 1.5, "sgts": 2.5, "few-step": 4}[run.method]
        rollouts = run.fits if run.reuse_sample else run.fits + 1
        pool_refill = 2 / 2 if run.method == "phased" else 0  # two steps, in the second half of the run
        forward = rollouts * rollout + pool_refill + 2 + (run.fits + 1)
        student_backward, critic_backward = 4 if run.method == "few-step" else 1, run.fits

    def backward(kind: str) -> float:
        flops = (2 if kind == "full" else 1) * wan.linear_flops + 2 * wan.attention_flops
        if run.checkpointing:
            flops += wan.linear_flops if run.keep_attention else wan.forward_flops
        return flops

    backward_flops = student_backward * backward(run.student) + critic_backward * backward(run.fake)
    return run.batch * (forward * wan.forward_flops + backward_flops)


def block_bytes(run: Training) -> list[int]:
    """What a block saves for the backward pass, takes during it, and takes without gradient, for a micro-batch. The
    factors were measured on a simulated GPU."""
    factors = {"bfloat16": [(46, 4), (58, 6), (15, 5)], "float32": [(60, 8), (84, 14), (30, 10)]}[run.dtype]
    wan = run.wan
    return [run.micro_batch * wan.tokens * (a * wan.width + b * wan.feed_forward) for a, b in factors]


def step_memory(run: Training) -> dict[str, float]:
    """The bytes on each GPU during a step, by their rows on the screen."""
    wan, gpus = run.wan, run.gpus
    gathered = 0
    if gpus > 1:  # the teacher's outer layers and three blocks; two blocks of a trained network, or its adapter
        outside_blocks = wan.parameters - wan.blocks * wan.block_parameters
        gathered = run.weight_bytes * (3 * wan.block_parameters + outside_blocks)
        for kind, parameters in (run.student, run.student_parameters), (run.fake, run.critic_parameters):
            gathered += 8 * (2 * wan.block_parameters if kind == "full" else parameters)

    saved, backward, _ = block_bytes(run)
    steps_in_graph = 4 if run.method == "few-step" else 1
    if run.checkpointing:
        block_inputs = steps_in_graph * run.micro_batch * run.weight_bytes * wan.tokens * wan.width * wan.blocks
        passes = backward + block_inputs * (run.keep_attention + (not run.offload))
    else:
        passes = steps_in_graph * (backward + (wan.blocks - 1) * saved)
    passes += 4 * wan.latent * (2 * run.batch + 4 * run.micro_batch) + 4 * PROMPT * (run.batch + 3 * run.micro_batch)
    if run.dtype == "bfloat16" and "full" in (run.student, run.fake):  # float32 weights are cast a block at a time
        passes += 2 * wan.block_parameters
    update = (4 if gpus == 1 else 10) * max(run.student_parameters, run.critic_parameters) / gpus - gathered

    frozen_experts = run.student_experts - 1 if gpus > 1 else 0  # a single GPU offloads them, as it does the teacher's
    teacher_experts = wan.experts / gpus if gpus > 1 else 1
    return {
        "teacher: weights": teacher_experts * run.weight_bytes * wan.parameters,
        "student: weights, gradient, optimiser": (16 + 4 * frozen_experts) * run.student_parameters / gpus,
        "student: EMA weights": 4 * run.student_parameters / gpus if run.ema else 0,
        "critic: weights, gradient, optimiser": 16 * run.critics * run.critic_parameters / gpus,
        "samples that later phases start from": run.pool_bytes,
        "weights gathered from the shards": gathered,
        "activations": max(passes, update) + 4 * AUTOENCODER,
    }


def moments(run: Training) -> dict[str, float]:
    """The bytes on each GPU during each activity, by their keys in the JSON."""
    step = step_memory(run)
    weights = sum(step.values()) - step["activations"]
    sharded_weights = weights - step["weights gathered from the shards"]
    sampling = 2 * block_bytes(run)[2] + 4 * AUTOENCODER
    if run.gpus == 1:  # the first phase's expert is loaded for it
        sampling += 4 * (run.student_experts - 1) * run.student_parameters
    memory = {
        "a training step": sum(step.values()),
        "sampling for the pool and the health checks": weights + sampling,
        "saving": sharded_weights,
        "encoding the prompts": 2 * TEXT_ENCODER + 4 * AUTOENCODER,
    }
    if run.probe_every:  # the decoder has 96 channels, and a single GPU offloads the teacher meanwhile
        decoder = 213 * 96 * math.prod(run.wan.pixels) + 4 * AUTOENCODER
        offloaded = step["teacher: weights"] if run.gpus == 1 else 0
        memory["decoding the samples of a health check"] = decoder + sharded_weights - offloaded
    return memory


def host_memory(run: Training) -> float:
    """The host holds the whole teacher while it is loaded, and later what is offloaded."""
    wan = run.wan
    teacher = wan.experts * run.weight_bytes * wan.parameters
    training = min(GB, 4 * PROMPT * run.prompt_count) + 4 * PROMPT * run.batch
    if run.probe_every:
        training += 6 * wan.frames * math.prod(wan.pixels)
    if run.gpus == 1:
        training += 4 * (run.student_experts - 1) * run.student_parameters + (teacher if wan.experts > 1 else 0)
    else:  # the first process gathers an expert, or loads the teacher again to save LoRAs
        training += (4 * wan.parameters if run.student == "full" else teacher) / min(run.gpus, 8)
    if run.offload:  # torch pins a power of two for each block's input, and for four tensors outside the blocks
        block_input = run.micro_batch * run.weight_bytes * wan.tokens * wan.width
        steps_in_graph = 4 if run.method == "few-step" else 1
        training += steps_in_graph * (wan.blocks + 4) * 2 ** math.ceil(math.log2(block_input))
    return max(training, teacher + 2 * TEXT_ENCODER)


def disk(run: Training) -> dict[str, float]:
    """The bytes on the disk, by their keys in the JSON."""
    student = 4 * run.student_experts * run.student_parameters
    moments_and_ema = (8 + (4 if run.ema else 0)) * run.student_parameters
    checkpoint = student + moments_and_ema + 12 * run.critics * run.critic_parameters + run.pool_bytes
    student_folder = 2 * student if run.student == "lora" else student + 2 * TEXT_ENCODER + 4 * AUTOENCODER
    student_folders = 2 if run.probe_every else 1  # the last student, and the best
    student_folders += run.snapshots
    return {
        "download_bytes": run.wan.download,
        "disk_bytes": (run.keep + 2) * checkpoint + student_folders * student_folder,
        "embedding_bytes": 2 * PROMPT * run.prompt_count,
    }


TRAININGS = {
    "adapters": Training(),
    "images": Training(replace(WAN_1_3B, frames=1, pixels=(720, 1280)), method="sgts", ema=0, probe_every=0),
    "full weights on 4 GPUs": Training(gpus=4, student="full", fake="full", accumulate=2),
    "more GPUs than samples": Training(gpus=16, batch=8),
    "float32": Training(dtype="float32", checkpointing=False, method="few-step", reuse_sample=True),
    "no critic": Training(WAN_14B, method="trajectory", student="full", keep_attention=True),
    "offloaded": Training(WAN_14B, method="few-step", offload=True),
    "no critic, two transformers": Training(WAN_2_2, method="trajectory", follows_teacher=False),
    "one critic": Training(WAN_2_2, fake="full"),
    "two critics": Training(WAN_2_2, gpus=8, fake="full", fake_experts=True),
}


@pytest.mark.parametrize("run", TRAININGS.values(), ids=TRAININGS)
def test_every_figure_of_a_training(run: Training, dry_run, tmp_path) -> None:
    screen = dry_run(*run.words, "--json=needs.json")
    needs = json.loads((tmp_path / "needs.json").read_text())
    assert (needs["teacher"], needs["gpus"]) == (run.wan.name, run.gpus)

    # Memory and disk. A total is the sum of its parts, or the largest of them.
    peak = max(moments(run).values())
    assert needs["moments"] == pytest.approx(moments(run))
    expected = disk(run) | {"memory_bytes": peak, "host_memory_bytes": host_memory(run), "step_flops": step_flops(run)}
    assert {key: needs[key] for key in expected} == pytest.approx(expected)
    rows = step_memory(run) | {
        f"GB of memory on {f'each of {run.gpus} GPUs' if run.gpus > 1 else 'the GPU'}, at most": peak,
        "a training step": sum(step_memory(run).values()),
        "sampling for the pool and for validation": moments(run)["sampling for the pool and the health checks"],
        "decoding validation samples": moments(run).get("decoding the samples of a health check", 0),
        "GB of host memory for each GPU, about": host_memory(run),
        "GB on the disk, at most": sum(disk(run).values()),
        "the teacher's download (half if it is in bfloat16)": run.wan.download,
        "checkpoints and the student": disk(run)["disk_bytes"],
        "the cache of encoded prompts": disk(run)["embedding_bytes"],
    }
    for name, bytes_ in rows.items():
        assert shows(cells_of(screen, name)[0], bytes_ / GB) if bytes_ else name not in screen, name

    # Time and dollars. A GPU without a sample of its own is paid for, but does not help.
    assert shows(re.search(r"(\S+) TFLOP", screen)[1], step_flops(run) / 1e12)
    assert f" {run.generator_steps} steps " in screen
    utilisations = [100 * gpu["utilisation"] for gpu in GPUS.values()]
    in_bfloat16 = f"{min(utilisations):.0f} to {max(utilisations):.0f} %"
    assert ("assumes 50 %" if run.dtype == "float32" else in_bfloat16) in screen
    assert ("Validation adds" in screen) == bool(run.probe_every)
    if run.probe_every:
        assert f"Validation adds about {100 * needs['validation_share']:.0f} %" in screen
    assert list(needs["on"]) == list(GPUS)
    for gpu, stated in needs["on"].items():
        step = seconds_on(gpu, step_flops(run), run.dtype) / min(run.gpus, run.batch)
        paid = step * run.generator_steps * run.gpus
        room = 0.95 * GPUS[gpu]["memory"] * GB
        assert stated == {
            "enough_memory": peak <= room,
            "micro_batch": largest_micro_batch(run, 0.8 * room),
            "step_seconds": pytest.approx(step),
            "gpu_hours": pytest.approx(paid / HOUR),
            "dollars": pytest.approx(dollars_on(gpu, paid)),
        }
        fits, *cells = cells_of(screen, gpu)
        assert fits == ("yes" if peak <= room else "no")
        for cell, value in zip(cells, [step, paid / run.gpus, paid / HOUR, dollars_on(gpu, paid)], strict=True):
            assert shows(cell, value), gpu


def largest_micro_batch(run: Training, room: float) -> int:
    samples = math.ceil(run.batch / run.gpus)
    fitting = [1]
    for accumulate in range(1, samples):
        memory = moments(replace(run, accumulate=accumulate))
        needed = max(memory["a training step"], memory["sampling for the pool and the health checks"])
        if samples % accumulate == 0 and needed <= room:
            fitting.append(samples // accumulate)
    return max(fitting)


def test_each_suggestion_has_the_figure_of_the_run_that_follows_it(dry_run) -> None:
    run = Training(WAN_14B, gpus=2, fake="full", dtype="float32", accumulate=12, batch=32)
    screen = dry_run(*run.words)
    cheaper = {"dtype": "bfloat16", "batch": 16, "fits": 1, "reuse_sample": True}
    for key, value in cheaper.items():
        changed = replace(run, **{key: value})
        hours = changed.generator_steps * seconds_on("H100", step_flops(changed), changed.dtype) / HOUR
        assert shows(cells_of(screen.partition("cheaper")[2], f"--set {key}={str(value).lower()}")[0], hours), key

    gpus, memory = re.search(r"^  --gpus (\d+) +(\d+ GB) on each GPU", screen, re.MULTILINE).groups()
    peak, peak_on_half = (max(moments(replace(run, gpus=int(gpus) // n)).values()) for n in (1, 2))
    assert shows(memory, peak)
    assert peak <= 0.95 * GPUS["H100"]["memory"] * GB < peak_on_half


def test_several_sizes_cost_their_mean_and_need_the_memory_of_the_largest(dry_run) -> None:
    small, large = Training(), Training(replace(WAN_1_3B, pixels=(720, 1280)))
    words = [word for word in small.words if "sizes" not in word]
    needs = json.loads(dry_run(*words, "--set=sizes=[720x1280,480x832]", "--set=size_shares=[1,3]", "--json=-"))
    assert needs["step_flops"] == pytest.approx(0.25 * step_flops(large) + 0.75 * step_flops(small))
    assert needs["memory_bytes"] == pytest.approx(max(moments(large).values()) + small.pool_bytes)


@pytest.mark.parametrize(
    ("text_to_video", "image_to_video", "first_frame", "level_bytes"),
    [
        ("wan2.2-t2v-a14b", "wan2.2-i2v-a14b", 20 * 21 * 60 * 104, 0),  # 20 more channels of the whole latent
        (
            "wan2.2-ti2v-5b",
            "wan2.2-ti2v-5b-i2v",
            48 * 30 * 52,
            68 * 3072 * 21 * 15 * 26,
        ),  # a noise level for each token
    ],
)
def test_what_a_first_frame_adds(
    text_to_video: str, image_to_video: str, first_frame: int, level_bytes: int, dry_run
) -> None:
    """`first_frame` counts the numbers of an encoded first frame. The two models have nearly the same parameters."""
    runs = [Training(replace(WAN_2_2, name=name)) for name in (text_to_video, image_to_video)]
    without, needs = (json.loads(dry_run(*run.words, "--json=-")) for run in runs)
    run = runs[0]
    assert needs["embedding_bytes"] - without["embedding_bytes"] == 4 * first_frame * run.prompt_count
    added = 4 * first_frame * (run.batch + 3 * run.micro_batch) + run.micro_batch * level_bytes
    step, step_without = (figures["moments"]["a training step"] for figures in (needs, without))
    assert step - step_without == pytest.approx(added, rel=0.01)
    assert needs["moments"].keys() - without["moments"].keys() == {"encoding first frames"}


def test_a_resumed_run_is_priced_with_its_own_settings(cli, dry_run, wan_folder, tmp_path) -> None:
    new_run = "train", f"--teacher={wan_folder}", *TINY_OPTIONS
    assert cli(*new_run, "--out=run") == 0
    resume = "train", "--resume", "--out=run", "--set=generator_steps=8", "--gpus=2"
    assert "2 of these 8 updates, so 75% of it is left" in dry_run(*resume, "--json=resumed.json")
    expected = json.loads(dry_run(*new_run[:-1], *resume[-2:], "--set=early_steps=1", "--json=-"))
    assert json.loads((tmp_path / "resumed.json").read_text()) == expected | {"steps_done": 2}


@pytest.mark.parametrize(
    ("words", "where"),
    [([], "the CPU\n"), (["--device=cuda"], "cuda\n"), (["--processes=2"], "the CPU in 2 processes")],
)
def test_a_small_teacher_is_promised_no_time(words: list[str], where: str, dry_run, tmp_path) -> None:
    """Its FLOPs would take 0.7 seconds on an RTX 4090, but no GPU reaches its speed on so little work at a time."""
    screen = dry_run("train", "--method=phased", "--set=generator_steps=300", "--json=needs.json", *words)
    assert f"a phased student of sprites, on {where}" in screen
    assert "300 updates of 16 samples" in screen
    assert not re.search("|".join([*GPUS, "TFLOP", "dollars"]), screen)

    needs = json.loads((tmp_path / "needs.json").read_text())
    assert needs["on"]["H100"]["gpu_hours"] > 0  # scripts still find the same keys
    memory, space = re.findall(r"[\d.]+ [MG]B", screen)
    assert needs["memory_bytes"] < float(memory.removesuffix("GB")) * GB < 4 * needs["memory_bytes"]
    assert float(space.removesuffix("GB")) * GB == pytest.approx(
        needs["disk_bytes"] + needs["embedding_bytes"], rel=0.2
    )


def test_every_figure_of_a_timed_training(dry_run, tmp_path, monkeypatch) -> None:
    """An unconditional U-Net is timed. On this clock an image takes a second, and two more for a backward pass."""
    clock, forward = [0.0], UNet2DModel.forward

    def timed(net: UNet2DModel, x: torch.Tensor, *args: object, **kwargs: object) -> object:
        clock[0] += len(x) * (3 if torch.is_grad_enabled() else 1)
        return forward(net, x, *args, **kwargs)

    parameters = UNet2DModel.from_pretrained(unconditional(tmp_path / "ddpm") / "unet").num_parameters()
    monkeypatch.setattr(UNet2DModel, "forward", timed)
    monkeypatch.setattr("time.perf_counter", lambda: clock[0])
    settings = "generator_steps=30 batch=6 fits=2 pool=10 keep=3 ema=0.5 probe_every=10 dtype=float32 warm_start=0"
    settings += " steps=4 boundary=2 phase_steps=[15] sgts=true reuse_sample=false pool_refresh=0"
    options = [f"--set={setting}" for setting in settings.split()]
    screen = dry_run("train", "--teacher=ddpm", "--method=phased", *options, "--json=needs.json")
    needs = json.loads((tmp_path / "needs.json").read_text())

    # Three rollouts of 1.5 steps, the teacher and three passes of the critic; three backward passes.
    step = 6 * (3 * 1.5 + 1 + 3 + 2 * 3)
    calls = 30 * step + 10 * 2
    checkpoint = (2 * 4 + 8 + 4 + 12) * parameters + 10 * 4 * 3 * 8 * 8
    # Validation samples the teacher once, and the student four times. It adds the best student to the disk.
    seconds = calls + PROMPTS * SEEDS * (load_teacher(str(tmp_path / "ddpm")).steps + 4 * 4)
    expected = {"step_seconds": step, "seconds": seconds, "network_calls": calls}
    expected["disk_bytes"] = (3 + 2) * checkpoint + 2 * (2 * 4 * parameters)
    assert {key: needs[key] for key in expected} == pytest.approx(expected)
    assert 0.9 * GB + checkpoint + (4 + 16 + 4 + 16) * parameters < needs["memory_bytes"] < GB
    assert shows(cells_of(screen, "costs:")[0], calls)
    assert shows(cells_of(screen, "takes:  about")[0], seconds)


# pdmd bench


@dataclass(frozen=True)
class Suite:
    prompts: int
    seeds: int
    has_clips: bool


SUITES = {
    "motion": Suite(220, 1, has_clips=True),
    "diversity": Suite(21, 8, has_clips=False),
    "text": Suite(100, 2, has_clips=False),
    "camera": Suite(112, 1, has_clips=True),
}
LARGER = replace(WAN_1_3B, pixels=(720, 1280))
#: The options, the suites that they run, and each row's model and NFE. Wan takes 50 steps with CFG.
BENCHMARKS = {
    "--suite=all --model=wan2.1-1.3b --model=fast": (SUITES, {"wan2.1-1.3b": (WAN_1_3B, 100), "fast": (WAN_14B, 4)}),
    "--model=wan2.1-1.3b --steps=10 --steps=30 --base=wan2.1-1.3b-30-steps --seeds=3 --limit=40 --dtype=float32": (
        {"motion": Suite(40, 3, has_clips=True)},
        {"wan2.1-1.3b-10-steps": (WAN_1_3B, 20), "wan2.1-1.3b-30-steps": (WAN_1_3B, 60)},
    ),
    "--model=wan2.1-1.3b --suite=diversity --clips --guidance=1 --height=720 --width=1280": (
        {"diversity": Suite(21, 8, has_clips=True)},
        {"wan2.1-1.3b": (LARGER, 50)},
    ),
    "--model=wan2.1-14b --limit=9 --untrained-calls=6 --untrained-solver=pc --untrained-solver=unguided": (
        {"motion": Suite(9, 1, has_clips=True)},
        {"wan2.1-14b": (WAN_14B, 100), "wan2.1-14b-pc-6-calls": (WAN_14B, 6)}
        | {"wan2.1-14b-unguided-6-calls": (WAN_14B, 6)},
    ),
}


@pytest.mark.parametrize("words", BENCHMARKS)
def test_every_figure_of_a_benchmark(words: str, dry_run, tmp_path) -> None:
    suites, models = BENCHMARKS[words]
    dtype = "float32" if "float32" in words else "bfloat16"
    write_settings(tmp_path / "fast", base=WAN_14B.name, steps=4, guidance=1)
    screen = dry_run("bench", *words.split())

    # Each suite has a table, with a section for the first round and one for all prompts. If verdicts
    # may add seeds, a third section has the most.
    most_seeds = {"motion": 4, "diversity": 40, "text": 8, "camera": 7} if "--suite=all" in words else {}
    assert re.findall(r"^(\w+), on one H100", screen, re.MULTILINE) == list(suites)
    total_flops, sample_bytes = {}, 0
    for name, suite in suites.items():
        table = screen.partition(f"{name}, on one")[2]
        whole = f"all {suite.prompts} prompts", suite.prompts * suite.seeds
        sections = [("first round, 16 prompts", 16 * suite.seeds), whole] if suite.prompts > 16 else [whole]
        if most_seeds:
            sections.append((f"at most, with {most_seeds[name]} seeds", suite.prompts * most_seeds[name]))
        for column, (title, samples) in enumerate(sections):
            for row, (wan, nfe) in models.items():
                sample = wan if suite.has_clips else replace(wan, frames=1)
                flops = samples * nfe * sample.forward_flops
                seconds = seconds_on("H100", flops, dtype)
                expected = nfe, samples, 0, seconds, dollars_on("H100", seconds)
                for cell, value in zip(cells_of(table.partition(title)[2], row), expected, strict=True):
                    assert shows(cell, value), (name, title, row)
                total_flops[column] = total_flops.get(column, 0) + flops
                if column == len(sections) - 1:
                    sample_bytes += samples * 3 * sample.frames * math.prod(sample.pixels)

    # The totals are the sums over all suites and models.
    assert "at least" not in screen
    for gpu in GPUS:
        expected = []
        for flops in total_flops.values():
            expected += [seconds_on(gpu, flops, dtype), dollars_on(gpu, seconds_on(gpu, flops, dtype))]
        for cell, value in zip(cells_of(screen, gpu), expected, strict=True):
            assert shows(cell, value), gpu
    assert shows(cells_of(screen, "the missing samples, before compression:")[0], sample_bytes)
    downloads = {wan.name: wan.download for wan, _ in models.values()}
    assert shows(cells_of(screen, "the downloads:")[0], sum(downloads.values()))
    stated = re.findall(r"^  \S+ \((\S+ GB), or half", screen, re.MULTILINE)
    assert len(stated) == len(downloads)
    assert all(map(shows, stated, downloads.values(), strict=False))


@pytest.mark.parametrize(
    ("words", "megabytes"),
    [
        ("--suite=motion --device=cuda", {"RAFT": 21, "DINOv2": 88, "MUSIQ": 163, "Qwen": 17_000}),
        ("--suite=motion --flow=dis-2", {"DINOv2": 88, "MUSIQ": 163}),
        ("--suite=all --without=lpips", {"RAFT": 21, "DINOv2": 88, "MUSIQ": 163, "DINOv3": 1200}),
        ("--suite=diversity --weights=musiq=mine.npz", {"DINOv2": 88, "DINOv3": 1200, "AlexNet": 244}),
    ],
)
def test_the_downloads_are_the_missing_networks_each_once(words: str, megabytes: dict, dry_run, tmp_path) -> None:
    (tmp_path / "mine.npz").touch()
    screen = dry_run("bench", f"--model={WAN_1_3B.name}", "--fetch", *words.split())
    _, *networks = screen.partition("Downloads:\n")[2].partition("Disk")[0].splitlines()
    assert len(networks) == len(megabytes)
    assert all(name in screen for name in megabytes)
    assert shows(cells_of(screen, "the downloads:")[0], WAN_1_3B.download + 1e6 * sum(megabytes.values()))


def test_the_usual_networks_are_listed_without_a_flag(dry_run, usual_networks) -> None:
    screen = dry_run("bench", f"--model={WAN_1_3B.name}", "--suite=all", "--device=cuda")
    assert "DINOv3 License" in screen
    assert shows(cells_of(screen, "the downloads:")[0], WAN_1_3B.download + 1e6 * (21 + 88 + 1200 + 244))


def test_a_lora_student_needs_its_teachers_download(dry_run, wan_folder, tmp_path) -> None:
    record = write_student(wan_folder, 1, tmp_path / "student") / "student.json"
    record.write_text(record.read_text().replace(json.dumps(str(wan_folder)), '"owner/wan"'))
    with serving(tmp_path / "hub", lambda _: wan_folder) as hub:
        screen = dry_run("bench", "--model=student")
    assert not [request for request in hub.requests if request.endswith(".safetensors") and "GET" in request]
    stored = sum(file.stat().st_size for file in wan_folder.glob("*/*.safetensors"))
    assert float(re.search(r"owner/wan \((\S+) GB", screen)[1]) * GB == pytest.approx(stored, rel=0.1)


def raft_flops(frame_pairs: int, pixels: int) -> float:
    return frame_pairs * 713e9 * pixels / (480 * 832)


def test_rafts_time_is_that_of_all_clips(dry_run, usual_networks) -> None:
    """A clip has 80 pairs of neighbouring frames. VBench also takes every second frame, since Wan has 16 a second."""
    command = (
        "bench",
        "--suite=all",
        "--seeds=2",
        f"--model={WAN_1_3B.name}",
        f"--model={WAN_14B.name}",
        "--device=cuda",
    )
    flops = 2 * 2 * (220 + 112) * raft_flops(80 + 40, 480 * 832)
    assert shows(cells_of(dry_run(*command), "RAFT takes about")[0], seconds_on("H100", flops, "float32"))
    assert "RAFT" not in dry_run(*command, "--flow=dis-2")


def test_folders_cost_only_rafts_time(dry_run, tmp_path, monkeypatch) -> None:
    """These clips have five frames, of 64 x 96 pixels, which RAFT gets at twice that size."""
    monkeypatch.setattr("pdmd.benchmark.scoring.raft_time.LONG", 0)
    monkeypatch.setattr("pdmd.benchmark.scoring.raft_time.cores", lambda: 3)
    folders = clips(tmp_path / "a", 1, NAMES[:3]), clips(tmp_path / "b", 2, NAMES[:2])
    screen = dry_run("bench", *(f"--media={folder}" for folder in folders), "--fetch")
    assert shows(cells_of(screen, "RAFT takes about")[0], 5 * raft_flops(4, 128 * 192) / (3 * 45e9))
    assert "dollars" not in screen


def test_samples_that_exist_cost_nothing(cli, dry_run, tmp_path, monkeypatch) -> None:
    """The GPU is made so slow that a tiny model's samples take minutes, and their size is shown in bytes."""
    gpus = tmp_path / "gpus.toml"
    gpus.write_text("utilisation = 0.5\n[slow]\nmemory = 1\nbfloat16 = 1e-7\nfloat32 = 1e-7\nprice = 360")
    monkeypatch.setattr("pdmd.train.memory.machine.GPUS", gpus)
    monkeypatch.setattr("pdmd.train.memory.machine.MB", 1)
    monkeypatch.setattr("pdmd.train.memory.sizes.SMALL_FORWARD_FLOPS", 0)
    tiny_wan(tmp_path / "wan", steps=3, width=48)
    tiny = Wan("wan", 0, width=24, feed_forward=32, blocks=2, frames=5, pixels=(32, 48))
    command = "bench", "--model=wan", "--seeds=2"
    assert cli(*command, "--limit=1") == 0
    (tmp_path / "mine.py").write_text("def make(prompt, seed): ...")
    screen = dry_run(*command, "--limit=4", "--model=mine.py:make")
    seconds = (8 - 2) * 6 * tiny.forward_flops / (1e5 * 0.5)
    assert all(map(shows, cells_of(screen, "wan"), [6, 8, 2, seconds, seconds / 10], strict=False))
    assert all(map(shows, cells_of(screen, "slow"), [seconds, seconds / 10], strict=False))
    assert "together, at least" in screen  # the function's cost is not known
    sample_bytes = (8 - 2) * 3 * tiny.frames * math.prod(tiny.pixels)
    assert f"before compression: {sample_bytes} MB, plus those of unknown size" in " ".join(screen.split())


def test_only_samples_that_the_run_would_reuse_count_as_existing(cli, dry_run, tmp_path) -> None:
    write_student(tiny_wan(tmp_path / "wan", steps=3), 1, tmp_path / "student")
    command = "bench", "--model=student", "--with-teacher", "--limit=2", "--batch-size=2"
    assert cli(*command, "--report-only") == 0

    def existing(*options: str) -> list[str]:
        screen = dry_run(*command, *options)
        return [cells_of(screen, name)[2] for name in ("wan", "student")]

    screen = dry_run(*command)
    assert [cells_of(screen, name) for name in ("wan", "student")] == [["6", "2", "2"], ["4", "2", "2"]]
    for option in "--steps=2", "--guidance=2":
        assert existing(option) == ["0", "2"], option
    for option in "--height=16", "--dtype=bfloat16":
        assert existing(option) == ["0", "0"], option
    shutil.rmtree(tmp_path / "student")
    write_student(tmp_path / "wan", 1, tmp_path / "student", change=0.2)
    next(tmp_path.glob("bench/motion/wan/media/*")).unlink()
    assert existing() == ["1", "0"]


def test_a_small_model_is_promised_no_time(dry_run) -> None:
    """Beside a large model, the total is that of the large one."""
    screen = dry_run("bench", "--model=sprites", "--limit=20")
    assert cells_of(screen.partition("all 20")[2], "sprites") == ["80", "20", "0"]
    assert "sprites would run on the CPU" in screen
    assert not re.search("|".join([*GPUS, "dollars"]), screen)
    assert cells_of(screen, "the missing samples, before compression:") == [f"{math.ceil(20 * 9 * 64**2 * 3 / 1e6)} MB"]

    screen = dry_run(
        "bench", "--model=sprites", f"--model={WAN_1_3B.name}", "--base=sprites", "--limit=2", "--device=cuda"
    )
    assert cells_of(screen, "sprites") == ["80", "2", "0", "?", "?"]
    assert "sprites would run on cuda" in screen
    assert "together, at least" in screen
    assert shows(cells_of(screen, "H100")[0], seconds_on("H100", 2 * 100 * WAN_1_3B.forward_flops))
