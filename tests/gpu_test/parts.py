"""Three parts of the GPU test, `python -m tests.gpu_test`, and the helpers that all its parts share.

    kernels   times a matrix product and attention
    networks  checks that the benchmark's networks give the same values on the GPU as on the CPU
    student   trains a student of the toy teacher `sprites`, and benchmarks it

A part is a function that yields the rows of one table in the test's report, as dicts. The key `what` is a row's label,
and a row with the key `passed` is a check. `tiny` asks for sizes that suit a CPU.

Each part imports what it needs when it runs. So the first part answers within seconds, and a missing package stops only
the parts that need it.
"""

import statistics
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.nn.functional import scaled_dot_product_attention

from pdmd.errors import first_line
from pdmd.teachers import check_device
from pdmd.train.memory.machine import listed_gpu

#: A row of the report, or some of its cells, by the name of the column.
Measurement = dict[str, Any]

#: The side of the square matrices that are multiplied.
MATRIX_SIDE, TINY_MATRIX_SIDE = 8192, 64
#: The attention's heads, tokens and head dimension, as in Wan2.1-14B.
ATTENTION_SHAPE, TINY_ATTENTION_SHAPE = (40, 32760, 128), (2, 64, 16)
#: How far the outputs of the benchmark's networks may be from those on the CPU, as a share of the largest output. It is
#: this loose because a GPU's convolutions round their input to 10 bits (TF32) by default.
TOLERANCE = 1e-2
#: The benchmark's result for the default student, trained on a CPU. Only a checkout of the repository has this folder.
BASELINE = Path(__file__).parents[2] / "reports" / "baselines" / "motion"
#: The share of the remaining time that training gets; the rest is for the benchmark.
TRAINING_SHARE = 0.6
#: The settings that make training as short as possible, for `tiny`.
TINY_SETTINGS = ("generator_steps=2", "batch=2", "fits=1", "pool=2", "prompt_count=4", "probe_every=0")


def kernels(device: str, tiny: bool, **_: object) -> Iterator[Measurement]:
    """Time a matrix product, and a forward and backward pass of attention. Each row has the fastest of five calls.

    Attention is timed with torch's default kernel, and also with cuDNN's kernel if that is available. Raises UserError
    if the device does not work.
    """
    check_device(device)
    if device.startswith("cuda"):
        properties = torch.cuda.get_device_properties(device)
        yield {"what": f"{properties.name}, {properties.total_memory / 1e9:.0f} GB, torch {torch.__version__}"}
    side = TINY_MATRIX_SIDE if tiny else MATRIX_SIDE
    heads, tokens, width = TINY_ATTENTION_SHAPE if tiny else ATTENTION_SHAPE

    def fastest(what: str, operations: float, run: Callable[[], object]) -> Measurement:
        seconds = min(timed(run, device)["seconds"] for _ in range(5))
        return {"what": what, "seconds": seconds} | speed(device, operations, seconds)

    a = torch.randn(side, side, device=device, dtype=torch.bfloat16)
    yield fastest("matrix product", 2 * side**3, lambda: a @ a)

    shape = (1, heads, tokens, width)
    operations = 7 * 2 * heads * tokens**2 * width  # 2 products forward, 5 backward
    q, k, v = (torch.randn(shape, device=device, dtype=torch.bfloat16, requires_grad=True) for _ in range(3))

    def attend() -> None:
        scaled_dot_product_attention(q, k, v).sum().backward()

    yield fastest("attention", operations, attend)
    with suppress(RuntimeError), sdpa_kernel(SDPBackend.CUDNN_ATTENTION):
        yield fastest("attention, cuDNN", operations, attend)


def networks(device: str, **_: object) -> Iterator[Measurement]:
    """Check that each network behind the benchmark's metrics gives the same values on the device as on the CPU."""
    from pdmd.benchmark.features.dino import Dinov3
    from pdmd.benchmark.features.lpips import Lpips
    from pdmd.benchmark.features.raft import Raft
    from pdmd.benchmark.features.sprites import SpritesEncoder

    rng = np.random.default_rng(0)
    images = rng.integers(0, 256, (4, 64, 64, 3), dtype=np.uint8)
    wide_picture = rng.integers(0, 256, (16, 17, 3), dtype=np.uint8).repeat(8, 0).repeat(8, 1)
    pan = np.stack([wide_picture[:, 2 * i : 2 * i + 128] for i in range(3)])  # a clip that moves by 2 pixels a frame
    with tempfile.TemporaryDirectory() as folder:
        trunk_file, dinov3_file, raft_file = _write_random_weights(Path(folder))
        outputs_by_network: dict[str, Callable[[str], np.ndarray]] = {
            "sprites encoder": lambda device: SpritesEncoder(device).distances(images),
            "LPIPS": lambda device: Lpips(trunk_file, device).distances(images),
            "DINOv3": lambda device: Dinov3(dinov3_file, device).embed(images),
            "RAFT": lambda device: np.stack([pair.flow for pair in Raft(raft_file, device).pairs(pan)]),
        }
        for what, outputs_on in outputs_by_network.items():
            yield attempt(what, partial(_same_as_on_cpu, outputs_on, device))


def _write_random_weights(folder: Path) -> list[Path]:
    """Write random weights for the networks whose weights do not come with pdmd.

    Returns the files of LPIPS's trunk (AlexNet), of DINOv3 and of RAFT.
    """
    import timm
    from torchvision.models import alexnet, optical_flow

    torch.manual_seed(0)
    raft = optical_flow.raft_large(weights=None)
    with torch.no_grad():
        for parameter in raft.update_block.flow_head.conv2.parameters():
            parameter *= 0.1  # so that the random network gives flows of only a few pixels
    vit = timm.create_model("vit_small_patch16_dinov3", num_classes=0, global_pool="token")
    files = [folder / name for name in ("trunk.pth", "dinov3.pth", "raft.pth")]
    for net, file in zip((alexnet(weights=None), vit, raft), files, strict=True):
        torch.save(net.state_dict(), file)
    return files


def _same_as_on_cpu(outputs_on: Callable[[str], np.ndarray], device: str) -> Measurement:
    """Return a check that a network's outputs on the device are within TOLERANCE of its outputs on the CPU."""
    expected = outputs_on("cpu")
    return within(outputs_on(device), expected, abs(expected).max(), TOLERANCE)


def student(device: str, tiny: bool, seconds: float, **_: object) -> Iterator[Measurement]:
    """Train the default student of the built-in teacher `sprites`, and run the benchmark's motion suite on it.

    The student gets fewer training steps if the part's time limit of `seconds` is too short for all of them. For
    comparison, the last row has the stored result of a student that was trained on a CPU.
    """
    from pdmd.benchmark.results import schema
    from pdmd.benchmark.run import run_suite
    from pdmd.benchmark.running.request import Request
    from pdmd.benchmark.suites import get_suite
    from pdmd.config import make_config
    from pdmd.run import Run
    from pdmd.sample import load_model
    from pdmd.teachers import Compute
    from pdmd.train import loop
    from pdmd.train.preparation import prepare
    from pdmd.train.reporter import Reporter
    from pdmd.train.trainers.run_trainer import RunTrainer

    def metrics_row(what: str, path: Path) -> Measurement:
        return {"what": what} | {metric.name: metric.value for metric in schema.load(path).metrics}

    # Time a few steps, to see how many steps fit. The first step is a warm-up.
    start = time.monotonic()
    config = make_config("phased", "sprites", None, [f"device={device}", *(TINY_SETTINGS if tiny else ())])
    task = prepare(config)
    trainer = RunTrainer(task)
    step_seconds = statistics.median([loop.train_step(trainer)["seconds"] for _ in range(5)][1:])
    yield {"what": "a step of training", "seconds": step_seconds}
    training_seconds = TRAINING_SHARE * (seconds - (time.monotonic() - start))
    steps = max(2, min(config.generator_steps, int(training_seconds / step_seconds)))

    with tempfile.TemporaryDirectory() as folder:
        # Train the student.
        start = time.monotonic()
        run = Run.create(Path(folder) / "run", replace(config, generator_steps=steps))
        loop.train(run, replace(task, config=run.config), False, Reporter(warn=print))
        yield {"what": f"training, {steps} steps", "seconds": time.monotonic() - start}

        # Benchmark it.
        start = time.monotonic()
        model = load_model(str(run.folder), compute=Compute(device=device))
        limit = 2 if tiny else None
        out = Path(folder) / "bench"
        (path,) = run_suite(Request(get_suite("motion"), [model], out, limit=limit, device=device, quiet=True))
        yield metrics_row("this student", path) | {"seconds": time.monotonic() - start}
    if BASELINE.exists():
        yield metrics_row("the default student, from a CPU", BASELINE / "result.json")


# The helpers that all parts share


def attempt(what: str, measure: Callable[[], Measurement]) -> Measurement:
    """Call `measure`, and return its cells as a row with the label `what`.

    The row gets the seconds that the call took, unless `measure` returns seconds itself. An exception gives a failed
    row with the error, so that the next measurement can run. The traceback goes to standard error.
    """
    start = time.perf_counter()
    try:
        row = measure()
    except Exception as error:
        traceback.print_exc()
        row = {"passed": False, "error": f"{type(error).__name__}: {first_line(error)}"}
    return {"what": what, "seconds": time.perf_counter() - start} | row


def within(values: np.ndarray, expected: np.ndarray, scale: Any, allowed: float) -> Measurement:
    """Return the cells of a check that passes if |values - expected| / scale is at most `allowed` everywhere."""
    difference = float((abs(values - expected) / scale).max())
    return {"difference": difference, "allowed": allowed, "passed": difference <= allowed}


def timed(run: Callable[[], object], device: str) -> Measurement:
    """Call `run`, and return a cell with its seconds, including the GPU work that it queued.

    On a GPU there are two more cells: the peak of the allocated memory, and of the reserved memory ("GB with gaps").
    """
    on_gpu = device.startswith("cuda")
    if on_gpu:
        torch.cuda.synchronize(device)
        torch.cuda.reset_peak_memory_stats(device)
    start = time.perf_counter()
    run()
    if not on_gpu:
        return {"seconds": time.perf_counter() - start}
    torch.cuda.synchronize(device)
    seconds = time.perf_counter() - start
    allocated, reserved = torch.cuda.max_memory_allocated(device), torch.cuda.max_memory_reserved(device)
    return {"seconds": seconds, "GB": allocated / 1e9, "GB with gaps": reserved / 1e9}


def speed(device: str, operations: float, seconds: float) -> Measurement:
    """Return cells with the TFLOP and the TFLOP/s. For a known GPU, add the share of its data sheet's peak speed."""
    row = {"TFLOP": operations / 1e12, "TFLOP/s": operations / seconds / 1e12}
    gpu = listed_gpu(torch.cuda.get_device_name(device)) if device.startswith("cuda") else None
    if gpu:
        row["of the peak"] = operations / seconds / gpu.peak("bfloat16")
    return row
