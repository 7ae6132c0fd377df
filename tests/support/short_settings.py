"""Settings and command lines for trainings that take seconds."""

MIXTURE = "train --teacher mixture --set batch=16 --set pool=32 --set probe_every=3 --set ema=0.5".split()
TINY = "batch=1 fits=1 pool=1 prompt_count=2 probe_every=0 dtype=float32 ema=0 student_rank=2 generator_steps=2"
TINY_OPTIONS = [f"--set={setting}" for setting in TINY.split()]
#: A student that stays where it starts.
STILL = "--set=lr=1e-15"
FOUR_UPDATE_RUN = (
    "train --teacher mixture --set batch=8 --set pool=16 --set probe_every=0 --set generator_steps=4 --out run"
)
ONE_UPDATE = [f"--set={setting}" for setting in ("generator_steps=1", "batch=1", "prompt_count=2", "probe_every=0")]
