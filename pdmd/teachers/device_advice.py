"""Says when the chosen device would waste hours: a CPU beside an idle GPU, or bfloat16 on a GPU that emulates it."""

import sys

from pdmd.io.console.once import log_once_per_command

#: The first compute capability of NVIDIA's GPUs that has bfloat16 in hardware: that of Ampere.
BFLOAT16_CAPABILITY = 8


def advise_on_device(
    device: str, dtype: str, use_gpu: str = "--device cuda", use_float32: str = "--dtype float32", quiet: bool = False
) -> None:
    """Print a hint if a GPU stands idle, or if the device emulates the dtype. `quiet` hides the first.

    `use_gpu` and `use_float32` are what the user has to add to this command or call.
    """
    import torch

    if device == "cpu" and not quiet and has_gpu():
        print(f"a GPU stands idle: add {use_gpu} to use it", file=sys.stderr)
    if dtype == "bfloat16" and emulates_bfloat16(device):
        log_once_per_command(
            f"the {torch.cuda.get_device_name(device)} only emulates bfloat16, which may be slow or fail; add "
            f"{use_float32}, with which the weights take twice the memory"
        )


def has_gpu() -> bool:
    import torch

    return torch.cuda.is_available()


def emulates_bfloat16(device: str) -> bool:
    """Return whether the device is a GPU of CUDA without bfloat16 in hardware, such as a V100 or a T4.

    The answer is False for a GPU that this machine lacks, since a dry run may be meant for another machine.
    """
    kind, _, index_text = device.partition(":")
    if kind != "cuda" or not has_gpu():
        return False
    import torch

    if index_text in ("", str(torch.cuda.current_device())):
        return not torch.cuda.is_bf16_supported(including_emulation=False)
    # That function knows only the current GPU, and making another GPU current would take memory on it.
    if torch.version.hip or index_text not in map(str, range(torch.cuda.device_count())):
        return False
    return torch.cuda.get_device_capability(int(index_text))[0] < BFLOAT16_CAPABILITY
