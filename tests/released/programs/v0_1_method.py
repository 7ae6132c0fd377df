"""Version 0.1.0, README: the equations, a method of one's own as a few lines of data, and a run of it from Python."""

from pathlib import Path

import torch

from pdmd import flow
from pdmd.config import Config
from pdmd.plan import METHODS, Plan, split
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.train import prepare, train

x0, eps = torch.tensor([[2.0]]), torch.tensor([[-1.0]])
x_t = flow.renoise(x0, eps, 0.0, 0.25)
assert torch.allclose(flow.x0_from_velocity(x_t, flow.subinterval_target(x0, eps, 0.0, 0.25), 0.25), x0)
assert flow.generator_weight(0.2, 0.6) > 0


def thirds(*, steps: int = 3, shift: float = 1.0) -> Plan:
    return Plan(split(steps, 3, shift), fits=1)


METHODS["thirds"] = thirds
config = Config(method="thirds", teacher="mixture", steps=3, generator_steps=6, batch=8, pool=16, probe_every=0)
stages = []
run = Run.create(Path("run"), config)
student = train(run, prepare(config), False, lambda step, total, stage, row: stages.append(stage), print)
assert stages == [0, 0, 1, 1, 2, 2]
assert torch.isfinite(load_model(str(student)).latents([""], [0], None)).all()
