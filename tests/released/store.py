"""A small sample of everything that pdmd stores. record.py packs it for a release, and test_stored.py opens it."""

import shutil
from contextlib import chdir
from pathlib import Path
from unittest.mock import patch

from pdmd import FlowModel, distill
from pdmd.__main__ import main
from pdmd.media import write_png

PROMPTS = "a red circle", "a blue square moving left", "a green triangle"
RECIPE = """# a LoRA run of a few seconds
method = "phased"
steps = 4
shift = 3.0
t_shift = 1.0
weight = "normalised"
ema = 0.5
student = "lora"
fake = "lora"
student_rank = 1
fake_rank = 1
generator_steps = 4
batch = 2
accumulate = 1
dtype = "float32"
checkpointing = false
fits = 1
lr = 1e-2
pool = 2
prompts = "prompts.txt"
embeddings = "embeddings"
probe_every = 0
checkpoint_every = 1
keep = 9
"""
GATES = """suite = "motion"
level = 0.9

[gate.optical_flow_dis]
margin = 0.2
require = "not-worse"

[gate.dynamic_degree_dis]
margin = 0.12
optional = true
"""
METRIC = """from pdmd.benchmark.metrics.common.spec import MetricSpec

level = MetricSpec("share of white", "higher", of_sample=lambda sample: sample.frames.mean() / 255, margin=0.5)
"""


def pdmd(*words: str) -> int:
    """Run a command and return its exit code."""
    with patch("sys.argv", ["pdmd", *words]):
        try:
            main()
        except SystemExit as stop:
            return int(stop.code or 0)
    return 0


def write_teacher(folder: Path) -> None:
    """A pipeline of 60 KB with random weights and its pdmd.json."""
    import torch  # after pdmd, because torchvision needs it
    from diffusers import AutoencoderKLWan, WanPipeline

    from tests.support.tiny_pipelines import wan

    pipeline = WanPipeline.from_pretrained(wan(folder, heads=1))
    torch.manual_seed(0)
    pipeline.vae = AutoencoderKLWan(
        base_dim=2, z_dim=4, dim_mult=[1, 1, 1, 1], num_res_blocks=1, temperal_downsample=[False, True, True],
        latents_mean=[0.1] * 4, latents_std=[2.0] * 4,
    )  # fmt: skip
    pipeline.save_pretrained(folder)


def store_unet() -> None:
    """Write an unconditional teacher with random weights, a finished run of it, and the student's picture."""
    import torch
    from diffusers import DDPMPipeline, DDPMScheduler, UNet2DModel

    torch.manual_seed(0)
    blocks = {"down_block_types": ["DownBlock2D"], "up_block_types": ["UpBlock2D"], "block_out_channels": [8]}
    unet = UNet2DModel(sample_size=8, layers_per_block=1, norm_num_groups=2, add_attention=False, **blocks)
    DDPMPipeline(unet, DDPMScheduler(prediction_type="v_prediction")).save_pretrained("unet")
    short = ("--set=generator_steps=2", "--set=batch=2", "--set=probe_every=0", "--set=dtype=float32")
    assert pdmd("train", "--teacher", "unet", "--set=steps=2", *short, "--out", "unet-run") == 0
    assert pdmd("sample", "unet-run", "--seed", "3", "--out", "unet-run.png") == 0


def module_teacher() -> FlowModel:
    """A module whose weights are the same in every version of torch."""
    import torch

    class Net(torch.nn.Module):
        def __init__(self) -> None:
            super().__init__()
            self.scale = torch.nn.Parameter(torch.arange(64.0).view(1, 8, 8) / 64)

        def forward(self, x: torch.Tensor, t: torch.Tensor) -> torch.Tensor:
            return self.scale * x

    return FlowModel(Net(), (1, 8, 8))


def store_module() -> None:
    """The finished run of a user's module, and a sample of its student."""
    short = {"generator_steps": 2, "batch": 2, "lr": 0.1, "ema": 0, "probe_every": 0}
    student = distill(module_teacher(), "phased", out="module-run", quiet=True, **short)
    write_png(Path("module-run.png"), student.generate([""], [3])[0, 0])


def store_pans() -> None:
    """A student of the built-in module, a sample of it, and its benchmark, which fails in the first round."""
    short = {"generator_steps": 2, "batch": 2, "lr": 0.01, "ema": 0, "probe_every": 0}
    student = distill("pans", "dmd", out="pans-run", quiet=True, **short)
    write_png(Path("pans-run.png"), student.generate(["dunes"], [3])[0, 0])
    Path("metric.py").write_text(METRIC)
    models = "--model=pans-run", "--with-teacher", "--metric=metric.py:level"
    assert pdmd("bench", "--suite=motion", *models, "--limit=20", "--until-decided", "--out=early", "--quiet") == 1


def counting_trainer() -> type:
    """A subclass of Trainer whose state is a count, by which it divides the student's learning rate."""
    from pdmd.trainer import Trainer

    class Counting(Trainer):
        count = 0

        def update(self):
            self.count += 1
            self.student.optimizer.param_groups[0]["lr"] /= self.count
            return super().update() | {"count": self.count}

        def state_dict(self):
            return super().state_dict() | {"count": self.count}

        def load_state_dict(self, state):
            super().load_state_dict(state)
            self.count = state["count"]

    return Counting


def store_subclass() -> None:
    """The finished run of a subclass of Trainer with a state of its own."""
    short = {"generator_steps": 2, "batch": 2, "lr": 0.1, "lr_decay": False, "ema": 0, "probe_every": 0}
    distill(module_teacher(), "dmd", out="subclass-run", trainer=counting_trainer(), quiet=True, **short)


def store() -> None:
    """Write the samples into the current folder."""
    write_teacher(Path("teacher"))
    Path("prompts.txt").write_text("\n".join(PROMPTS) + "\n")
    Path("recipe.toml").write_text(RECIPE)
    Path("gates.toml").write_text(GATES)
    assert pdmd("train", "--teacher", "teacher", "--recipe", "recipe.toml", "--out", "run") == 0
    assert pdmd("export", "run", "lora", "--format", "lora") == 0
    assert pdmd("export", "run", "student") == 0
    short = ("--set", "generator_steps=2", "--set", "probe_every=0")
    assert pdmd("train", "--method", "dmd", "--teacher", "mixture", *short, "--out", "mixture-run") == 0
    shutil.move("mixture-run/student", "mixture-student")
    for model in "student", "lora":
        sample = ("--prompt", PROMPTS[0], "--frames", "1", "--seed", "3", "--out", f"{model}.png")
        assert pdmd("sample", model, *sample) == 0
    assert pdmd("sample", "mixture-student", "--seed", "3", "--out", "mixture-student.png") == 0

    bench = ("bench", "--model", "sprites", "--quiet")
    for name, steps in ("baseline", "4"), ("result", "2"):
        assert pdmd(*bench, "--suite", "motion", "--limit", "4", "--steps", steps, "--out", name) == 0
    assert pdmd(*bench, "--suite", "diversity", "--limit", "2", "--steps", "2", "--out", "diversity") == 0
    assert pdmd("bench", "prepare-i2v", "--model", "sprites", "--limit", "2", "--out", "first-frames", "--quiet") == 0
    assert pdmd("prompts", "motion", "--domain", "sprites", "--out", "suite.jsonl") == 0
    files = ("--gates", "gates.toml", "--json", "comparison.json", "--junit", "comparison.xml")
    pdmd("compare", "baseline/sprites", "result/sprites", *files)


#: What no later pdmd reads. Without its last steps the run is as if it had been interrupted after the second one.
NOT_READ = (
    "run/student", "run/checkpoints/step-00000[134]", "*run/tensorboard", "mixture-run", "**/.lock", "metric.py",
    "*/sprites/report.*", "*/sprites/*.png", "baseline/sprites/media", "diversity/sprites/media",
    "pans-run/checkpoints", "early/report.*", "early/*.png", "early/*/report.*", "early/*/*.png", "early/*/media",
)  # fmt: skip


def trim() -> None:
    """Remove what is not needed, and most of the suite's prompts."""
    for pattern in NOT_READ:
        for path in list(Path().glob(pattern)):
            shutil.rmtree(path) if path.is_dir() else path.unlink()
    suite = Path("suite.jsonl").read_text().splitlines(keepends=True)
    Path("suite.jsonl").write_text("".join(suite[:4]))


def store_all(folder: Path) -> None:
    """Write all samples into an empty folder."""
    with chdir(folder):
        store()
        store_unet()
        store_module()
        store_pans()
        store_subclass()
        trim()
