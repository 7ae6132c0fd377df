"""Version 0.5.0, docs/python.md: distil a module in Python, extend its run, load its student, and measure both."""

import torch
from torch import nn

import pdmd
from pdmd.sample import load_model


class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.label, self.mix = nn.Embedding(3, 1), nn.Conv3d(1, 1, 3, padding=1)

    def forward(self, x, t, labels):
        return self.mix(x) + (t + self.label(labels)[:, 0]).view(-1, 1, 1, 1, 1)


teacher = pdmd.FlowModel(
    Net(),
    (1, 5, 4, 4),
    prompts=["0", "1"],
    guidance=1.5,
    condition=lambda prompts: torch.tensor([int(p or 2) for p in prompts]),
    to_pixels=lambda x: nn.functional.interpolate(x / 2 + 0.5, (5, 64, 64)),
    fps=8,
)
assert load_model(teacher).generate(["0"], [0]).shape == (1, 5, 64, 64, 3)

steps = []
for total in 2, 3:
    pdmd.distill(
        teacher, "phased", out="run", generator_steps=total, batch=2, on_step=lambda _, step: steps.append(step)
    )
assert steps == [1, 2, 3]

student = pdmd.load_student("run", teacher)
assert student.generate(["0", "1"], seeds=[0, 1]).shape == (2, 5, 64, 64, 3)
_, result = pdmd.bench("motion", [teacher, student], "bench", prompts=teacher.prompts)
assert list(pdmd.results(result).prompt) == ["0", "1"]
