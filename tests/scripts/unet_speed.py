"""What makes google/ddpm-cifar10-32 faster on this CPU: python -m tests.scripts.unet_speed

Prints each variant's speed-up over plain float32, for a call of the teacher and for a training pass of the student,
with a batch of 8. The variants alternate, so that other work on the machine slows them equally.
"""

import time
from collections.abc import Callable

import torch

import pdmd  # noqa: F401 - before diffusers
from pdmd.teachers import Compute, load_teacher

BATCH, ROUNDS = 8, 3
THREADS = torch.get_num_threads()


def passes(compute: Compute, layout: torch.memory_format, threads: int = THREADS) -> list[Callable[[], object]]:
    """A call of the teacher, and a forward and backward pass of the student."""
    teacher = load_teacher("google/ddpm-cifar10-32", compute=compute)
    frozen = teacher.frozen(teacher.network()).to(memory_format=layout).requires_grad_(False)
    student = teacher.network().to(memory_format=layout)
    x, t = torch.randn(BATCH, *teacher.shape(1)), torch.full((BATCH,), 0.5)

    def call() -> None:
        torch.set_num_threads(threads)
        with torch.no_grad():
            teacher.velocity(frozen, x, t, None)

    def train() -> None:
        torch.set_num_threads(threads)
        teacher.velocity(student, x, t, None).mean().backward()

    return [call, train]


def seconds(run: Callable[[], object]) -> float:
    start = time.perf_counter()
    run()
    return time.perf_counter() - start


def main() -> None:
    first, last = torch.contiguous_format, torch.channels_last
    variants = {
        "float32": passes(Compute(), first),
        "float32, channels last": passes(Compute(), last),
        "bfloat16": passes(Compute("bfloat16"), first),
        "bfloat16, channels last": passes(Compute("bfloat16"), last),
        "the same with one thread": passes(Compute("bfloat16"), last, threads=1),
        "the same, compiled": passes(Compute("bfloat16", compile=True), last),
    }
    setup = {name: sum(map(seconds, runs)) for name, runs in variants.items()}
    best = {name: [float("inf")] * 2 for name in variants}
    for _ in range(ROUNDS):
        for name, runs in variants.items():
            best[name] = [min(before, seconds(run)) for before, run in zip(best[name], runs, strict=True)]
    call, train = best["float32"]
    print(f"float32 with {THREADS} threads: {1000 * call / BATCH:.0f} and {1000 * train / BATCH:.0f} ms an image")
    print("| way | teacher | student | seconds of the first passes |\n|---|---|---|---|")
    for name, (own_call, own_train) in best.items():
        print(f"| {name} | {call / own_call:.2f} | {train / own_train:.2f} | {setup[name]:.0f} |")


if __name__ == "__main__":
    main()
