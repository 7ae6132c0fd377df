"""The options that mean the same in several commands, as annotated types for typer. A command declares one as, for
example, `device: shared.Device = "cpu"`.

A help text may end with its default in brackets, after two spaces. help.py prints that as "[default: ...]".
"""

from pathlib import Path
from typing import Annotated

from typer import Option

Device = Annotated[str, Option(help="The torch device: cpu, cuda, cuda:1.")]

# Where a student's teacher is, in `pdmd sample`, `pdmd bench` and `pdmd export`.
MOVED_TEACHER = "The new folder of the student's teacher, if it has moved. Its weights must be those of the training."
OWN_TEACHER = "For a student of your own module, give FILE.py:FUNCTION, which returns its FlowModel."

# How a pipeline is sampled, in `pdmd sample` and `pdmd bench`.
LORA = "A LoRA to merge into the pipeline: a file, or owner/name/FILE on the hub; repeatable."
SCHEDULER = "A scheduler of diffusers, or euler for the steps of pdmd's training.  [the pipeline's own]"
SHIFT = "A flow model's time shift. It implies Euler steps, unless you give --scheduler.  [the model's own]"
TIMESTEPS = "A pipeline's timesteps, one for each step, such as 999,749,499,249.  [the scheduler's]"
Lora = Annotated[list[str] | None, Option(metavar="FILE", help=LORA)]
Scheduler = Annotated[str | None, Option(metavar="NAME", help=SCHEDULER)]
Shift = Annotated[float | None, Option(metavar="X", help=SHIFT)]
Timesteps = Annotated[str | None, Option(metavar="T,T,...", help=TIMESTEPS)]
Height = Annotated[int | None, Option(metavar="N", help="The samples' height in pixels.  [the model's own]")]
Width = Annotated[int | None, Option(metavar="N", help="The samples' width in pixels.  [the model's own]")]
Guidance = Annotated[float | None, Option(metavar="X", help="A pipeline's CFG scale; 0 and 1 turn CFG off.")]
NegativePrompt = Annotated[str | None, Option(metavar="TEXT", help="What CFG steers away from.  [the family's own]")]

# How samples are measured and judged, in `pdmd bench` and `pdmd compare`.
NAMES = "How the files in a folder are named, such as {category}/{prompt}_{seed}; repeatable.  [guessed]"
METRIC = "Your own metric: a function of one sample, or a MetricSpec; repeatable."
WEIGHTS = "Weights for raft, dinov2, dinov3, lpips_trunk, musiq or qwen_vl; repeatable.  [the cached weights]"
GATES = "A TOML file of gates, which replace the default gates (docs/compare.md)."
Names = Annotated[list[str] | None, Option(metavar="PATTERN", help=NAMES)]
Metric = Annotated[list[str] | None, Option(metavar="FILE.py:NAME", help=METRIC)]
Weights = Annotated[list[str] | None, Option(metavar="NAME=PATH", help=WEIGHTS)]
Gates = Annotated[Path | None, Option(metavar="FILE", help=GATES)]
Fetch = Annotated[bool, Option("--fetch", help="Download missing weights into the libraries' caches.")]
Json = Annotated[Path | None, Option(metavar="FILE", help="Write the result as JSON; - is standard output.")]
