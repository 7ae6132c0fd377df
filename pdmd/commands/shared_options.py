"""The options that mean the same in several commands, as annotated types for typer. A command declares one as, for
example, `device: shared.Device = "cpu"`.

A help text may end with its default in brackets, after two spaces. help.py prints that as "[default: ...]".
"""

from pathlib import Path
from typing import Annotated

from typer import BadParameter, Option

from pdmd.commands.repeats import TWO_SCALES
from pdmd.errors import UserError


def _one_scale(text: str) -> float:
    if "," in text:
        raise UserError(f"--guidance {text}: give one number, or {TWO_SCALES}")
    try:
        return float(text)
    except ValueError:
        raise BadParameter(f"{text!r} is not a valid number.") from None


DEVICES = "cpu, cuda, a particular GPU such as cuda:1, or the untested mps (Apple) and xpu (Intel)"
DEVICE = f"Where the networks run: {DEVICES}."
Device = Annotated[str, Option(help=DEVICE)]

# Where a student's teacher is, in `pdmd sample`, `pdmd bench` and `pdmd export`.
MOVED_TEACHER = "The new folder of the student's teacher, if it has moved since training."
OWN_TEACHER = "If you distilled a module, give its FILE.py:FUNCTION."

# How a pipeline is sampled, in `pdmd sample` and `pdmd bench`.
LORA = "Apply a LoRA to a student or a pipeline. Give a .safetensors file, or owner/name/FILE on the hub. Repeatable."
SCHEDULER = "Sample a pipeline with another scheduler, such as LCMScheduler, or with euler as in training."
SHIFT = "Sample a flow model with this time shift. A few-step LoRA needs the shift that it was distilled for."
TIMESTEPS = "Sample a pipeline at exactly these timesteps, such as 999,749,499,249."
HEIGHT = "The height in pixels.  [the model's height]"
WIDTH = "The width in pixels.  [the model's width]"
GUIDANCE = "The CFG scale of a pipeline. Both 0 and 1 turn CFG off.  [the model's scale]"
NEGATIVE_PROMPT = "Replace the model's usual negative prompt."
Lora = Annotated[list[str] | None, Option(metavar="FILE", help=LORA)]
Scheduler = Annotated[str | None, Option(metavar="NAME", help=SCHEDULER)]
Shift = Annotated[float | None, Option(metavar="X", help=SHIFT)]
Timesteps = Annotated[str | None, Option(metavar="T,T,...", help=TIMESTEPS)]
Height = Annotated[int | None, Option(metavar="N", help=HEIGHT)]
Width = Annotated[int | None, Option(metavar="N", help=WIDTH)]
Guidance = Annotated[float | None, Option(metavar="X", help=GUIDANCE, parser=_one_scale)]
NegativePrompt = Annotated[str | None, Option(metavar="TEXT", help=NEGATIVE_PROMPT)]

# How samples are measured and judged, in `pdmd bench` and `pdmd compare`.
NAMES = "Say how your files are named if pdmd guesses wrongly, as in {category}/{prompt}_{seed} (docs/evaluate.md)."
METRIC = "Also measure a metric that you wrote, such as mine.py:redness (docs/extend.md#add-a-metric). Repeatable."
WEIGHTS = (
    "Load a metric's network from this path, as in raft=raft.pth (docs/metrics.md). Repeat it for any of raft, dinov3, "
    "lpips_trunk, dinov2, musiq and qwen_vl."
)
GATES = "Change the default gates as this TOML file says (docs/gates.md)."
FETCH = (
    "Use every network, and not only the usual ones (docs/metrics.md). The downloads then take 272 MB for motion and "
    "1.7 GB for diversity. A large GPU also gets 17 GB unless you add --without prompt_match."
)
WITHOUT = (
    "Waive this metric, so that its network is neither downloaded nor run: dinov3_similarity, lpips, content, "
    "imaging_quality or prompt_match. Repeatable."
)
FLOW = "Estimate optical flow with raft, dis-2, dis-1 or dis-3.  [the base's; or else raft on a GPU, and DIS on a CPU]"
JSON = "Also write the outcome as JSON to this file, or to standard output if FILE is -."
Names = Annotated[list[str] | None, Option(metavar="PATTERN", help=NAMES)]
Metric = Annotated[list[str] | None, Option(metavar="FILE.py:NAME", help=METRIC)]
Weights = Annotated[list[str] | None, Option(metavar="NAME=PATH", help=WEIGHTS)]
Gates = Annotated[Path | None, Option(metavar="FILE", help=GATES)]
Fetch = Annotated[bool, Option("--fetch", help=FETCH)]
Without = Annotated[list[str] | None, Option(metavar="METRIC", help=WITHOUT)]
Flow = Annotated[str | None, Option(metavar="NAME", help=FLOW)]
Json = Annotated[Path | None, Option(metavar="FILE", help=JSON)]
