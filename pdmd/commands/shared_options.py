"""The options that mean the same in several commands, as annotated types for typer. A command declares one as, for
example, `device: shared.Device = "cpu"`.

A help text may end with its default in brackets, after two spaces. help.py prints that as "[default: ...]".
"""

from pathlib import Path
from typing import Annotated

from typer import Option

DEVICES = "cpu, cuda, a particular GPU such as cuda:1, or the untested mps (Apple) and xpu (Intel)"
DEVICE = f"Where the networks run: {DEVICES}."
Device = Annotated[str, Option(help=DEVICE)]

# Where a student's teacher is, in `pdmd sample`, `pdmd bench` and `pdmd export`.
MOVED_TEACHER = (
    "The new folder of the student's teacher. You need this option if the teacher has moved since training. pdmd "
    "checks that the folder has the same weights."
)
OWN_TEACHER = (
    "If you distilled your own PyTorch module, give FILE.py:FUNCTION, the function that returns its pdmd.FlowModel."
)

# How a pipeline is sampled, in `pdmd sample` and `pdmd bench`.
LORA = (
    "Apply a LoRA to a pipeline or a student: a .safetensors file, or owner/name/FILE on the Hugging Face hub. Repeat "
    "the option to apply several LoRAs together."
)
SCHEDULER = (
    "Sample a pipeline with another scheduler. Give a class of diffusers, such as LCMScheduler, or euler for the "
    "Euler steps that pdmd uses in training.  [the pipeline's scheduler]"
)
SHIFT = (
    "The time shift of a flow model. A value above 1 moves the steps towards high noise. Give a few-step LoRA the "
    "shift that it was distilled for, such as 5. Without --scheduler, this option also selects Euler steps.  [the "
    "model's shift]"
)
TIMESTEPS = (
    "Sample a pipeline at exactly these timesteps, such as 999,749,499,249 for four steps.  [chosen by the scheduler]"
)
HEIGHT = "The height of the samples, in pixels.  [the model's height]"
WIDTH = "The width of the samples, in pixels.  [the model's width]"
GUIDANCE = (
    "The scale of classifier-free guidance (CFG) for a pipeline. Both 0 and 1 turn CFG off, as most few-step models "
    "need.  [the model's scale]"
)
NEGATIVE_PROMPT = "The text that classifier-free guidance steers away from.  [the usual text for the model]"
Lora = Annotated[list[str] | None, Option(metavar="FILE", help=LORA)]
Scheduler = Annotated[str | None, Option(metavar="NAME", help=SCHEDULER)]
Shift = Annotated[float | None, Option(metavar="X", help=SHIFT)]
Timesteps = Annotated[str | None, Option(metavar="T,T,...", help=TIMESTEPS)]
Height = Annotated[int | None, Option(metavar="N", help=HEIGHT)]
Width = Annotated[int | None, Option(metavar="N", help=WIDTH)]
Guidance = Annotated[float | None, Option(metavar="X", help=GUIDANCE)]
NegativePrompt = Annotated[str | None, Option(metavar="TEXT", help=NEGATIVE_PROMPT)]

# How samples are measured and judged, in `pdmd bench` and `pdmd compare`.
NAMES = (
    "Tell pdmd how your files are named, if it guesses wrongly. For example, {category}/{prompt}_{seed} fits "
    "animals/fox_3.png. Give one pattern for all folders, or repeat the option for each folder "
    "(docs/measure.md).  [guessed from the names]"
)
METRIC = (
    "Also measure a metric that you wrote, such as my_metrics.py:redness. NAME is a function of one sample, or a "
    "MetricSpec, which can also set a limit on the loss (docs/own-metric.md). Repeatable."
)
WEIGHTS = (
    "Load a metric's network from this path, as in raft=raft.pth. NAME is raft (optical flow), dinov3 or lpips_trunk "
    "(diversity), dinov2 (content), musiq (image quality) or qwen_vl (prompt accuracy). Repeatable.  [the caches of "
    "torch hub and Hugging Face]"
)
GATES = (
    "Judge by the gates in this TOML file. A gate limits how much worse than the base a model may be in one metric. "
    'Begin the file with extends = "default", so that it changes only the gates that it names (docs/gates.md).'
)
FETCH = (
    "Download the networks that the metrics need, into the caches of torch hub and Hugging Face. The main networks "
    "take 1.5 GB, and a large GPU also gets a 17 GB model, unless you add --without prompt_match. Without --fetch, "
    "pdmd measures with the networks that you have, which pdmd doctor lists."
)
WITHOUT = (
    "Do not download or run this metric's network: prompt_match (17 GB), dinov3_similarity, lpips, content or "
    "imaging_quality. The network's other metrics are left out too. Repeatable."
)
FLOW = (
    "Estimate optical flow with OpenCV's DIS, which needs no weights, instead of the network RAFT. The versions are "
    "dis-2 (the usual choice), dis-1 (small objects in small frames) and dis-3 (small frames that move as a whole). "
    "Values from different estimators are not comparable, so leave this option out if the base is a stored result.  "
    "[the estimator of a stored base, or the estimator that your --gates name; otherwise RAFT if you have its weights, "
    "and DIS if you do not]"
)
JSON = "Also write the outcome as JSON to this file. Give - to write it to standard output."
Names = Annotated[list[str] | None, Option(metavar="PATTERN", help=NAMES)]
Metric = Annotated[list[str] | None, Option(metavar="FILE.py:NAME", help=METRIC)]
Weights = Annotated[list[str] | None, Option(metavar="NAME=PATH", help=WEIGHTS)]
Gates = Annotated[Path | None, Option(metavar="FILE", help=GATES)]
Fetch = Annotated[bool, Option("--fetch", help=FETCH)]
Without = Annotated[list[str] | None, Option(metavar="METRIC", help=WITHOUT)]
Flow = Annotated[str | None, Option(metavar="NAME", help=FLOW)]
Json = Annotated[Path | None, Option(metavar="FILE", help=JSON)]
