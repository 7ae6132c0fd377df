"""Distil your own module: train a small flow model of handwritten digits, and distil it by the paper's three methods.

    pip install scikit-learn    # it has the digits: 1,797 images of 8 x 8 pixels
    python digits.py            # about two minutes on a CPU; writes digits.png and runs/digits-*

The command line takes the same teacher: pdmd train --teacher digits.py:make
"""

from pathlib import Path

import torch
from PIL import Image, ImageDraw
from sklearn.datasets import load_digits
from torch import Tensor, nn

import pdmd
from pdmd.sample import load_model

SHAPE, DIGITS = (1, 8, 8), list("0123456789")
NO_LABEL = 10  # the label of CFG's unconditional branch
WEIGHTS = Path("digits.pt")
#: The paper's methods, all with four steps.
METHODS = {"DMD": "few-step", "DMD with SGTS": "sgts", "Phased DMD": "phased"}


class Net(nn.Module):
    """The velocity eps - x0 at x = (1 - t) x0 + t eps, given a label."""

    def __init__(self, width: int = 192, depth: int = 3) -> None:
        super().__init__()
        self.pixels_in, self.pixels_out = nn.Linear(64, width), nn.Linear(width, 64)
        self.time = nn.Sequential(nn.Linear(1, width), nn.SiLU(), nn.Linear(width, width))
        self.label = nn.Embedding(NO_LABEL + 1, width)
        self.blocks = nn.ModuleList()
        for _ in range(depth):
            self.blocks.append(nn.Sequential(nn.Linear(width, width), nn.SiLU(), nn.Linear(width, width)))

    def forward(self, x: Tensor, t: Tensor, labels: Tensor) -> Tensor:
        h = self.pixels_in(x.flatten(1))
        context = self.time(4 * t[:, None] - 2) + self.label(labels) / 4
        for block in self.blocks:
            h = h + block(h + context)
        return self.pixels_out(h).view_as(x)


def real_digits() -> tuple[Tensor, Tensor]:
    """Images (n, 1, 8, 8) from -1 to 1, and their labels."""
    digits = load_digits()
    return torch.tensor(digits.images[:, None] / 8 - 1).float(), torch.tensor(digits.target)


def trained_net(updates: int = 5000, batch: int = 128) -> Net:
    """The teacher's network, trained by flow matching. It is kept in WEIGHTS."""
    torch.manual_seed(0)
    net = Net()
    if WEIGHTS.exists():
        net.load_state_dict(torch.load(WEIGHTS))
        return net
    images, labels = real_digits()
    optimizer = torch.optim.Adam(net.parameters(), fused=True)
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, 3e-3, total_steps=updates)
    for _ in range(updates):
        rows = torch.randint(len(images), (batch,))
        x0, eps, t = images[rows], torch.randn(batch, *SHAPE), torch.rand(batch)
        x_t = torch.lerp(x0, eps, t.view(-1, 1, 1, 1))
        some_labels = labels[rows].masked_fill(torch.rand(batch) < 0.1, NO_LABEL)
        loss = nn.functional.mse_loss(net(x_t, t, some_labels), eps - x0)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        schedule.step()
    torch.save(net.state_dict(), WEIGHTS)
    return net


def make() -> pdmd.FlowModel:
    """The teacher. CFG steers away from the empty prompt."""
    return pdmd.FlowModel(
        trained_net(),
        SHAPE,
        prompts=DIGITS,
        condition=lambda prompts: torch.tensor([int(prompt or NO_LABEL) for prompt in prompts]),
        to_pixels=lambda x: nn.functional.interpolate(x / 2 + 0.5, size=64),  # large enough for the metrics
        guidance=1.5,
    )


def sheet(models: dict, seeds: int = 2, side: int = 32, cell: int = 38, margin: int = 120) -> Image.Image:
    """A row of samples for each model, with its name and its NFE. All rows start from the same noise."""
    prompts = sorted(DIGITS * seeds)
    image = Image.new("RGB", (margin + cell * len(prompts), cell * len(models)), "white")
    for row, (name, model) in enumerate(models.items()):
        ImageDraw.Draw(image).text((4, cell * row + 5), f"{name}\n{model.network_calls} NFE", fill="black")
        samples = model.generate(prompts, seeds=range(len(prompts)))  # uint8 (n, 1 frame, H, W, 3)
        for column, (sample,) in enumerate(samples):
            digit = Image.fromarray(255 - sample).resize((side, side))
            image.paste(digit, (margin + cell * column, cell * row + 3))
    return image


def main() -> None:
    print("training the teacher")
    teacher = make()
    models = {"teacher": load_model(teacher), "undistilled, no CFG": load_model(teacher, steps=4, guidance=1)}
    for name, method in METHODS.items():
        models[name] = pdmd.distill(teacher, method, out=f"runs/digits-{method}")
    sheet(models).save("digits.png")
    print("samples: digits.png")


if __name__ == "__main__":
    main()
