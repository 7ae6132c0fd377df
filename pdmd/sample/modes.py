"""Measures and plots how the samples of the toy teacher `mixture`, and of its students, spread over the 16 modes.

The teacher is a mixture of Gaussians whose weights are known, so a loss of diversity can be measured exactly. The
metric is the total variation between the modes' shares of the samples and their true weights. The command line calls
the modes "groups", and prints the metric as the share of samples "in the wrong group".
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from shlex import quote

import numpy as np
import torch
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from torch import Tensor

from pdmd.errors import UserError
from pdmd.io.outputs import write_plot
from pdmd.sample.load import load_model
from pdmd.sample.model import Model, check_finite
from pdmd.sample.samplers import Sampler
from pdmd.teachers.families.mixture import WEIGHTS, Mixture, Modes, lattice
from pdmd.teachers.sources.model_files import has_student
from pdmd.teachers.sources.run_layout import STUDENT

#: The number of samples that a model is measured on, and how many of them are plotted.
SAMPLES, DOTS = 8192, 3000
#: A mode's disc is red if its share of the samples and its true weight differ by more than this factor.
WRONG = 1.5
#: The area that a disc would have if its mode had all samples, in square points.
AREA = 26_000
GREY, BLUE, RED = "#cfcfcf", "#2b6cc4", "#d1495b"


def mixture_samples(model: Model) -> tuple[Mixture, Tensor]:
    """Return the model's teacher, and SAMPLES samples (n, d) of the model. All models start from the same noise.

    Raises UserError if the model has another teacher than `mixture`, or if a sample is not finite.
    """
    if not (isinstance(model, Sampler) and isinstance(model.teacher, Mixture)):
        raise UserError(f"{model.name} is not a model of the teacher mixture")
    x = model.latents([""] * SAMPLES, range(SAMPLES))
    check_finite(x, model.name, range(SAMPLES))
    return model.teacher, x


def measure(model: Model) -> Modes:
    """Return how the model's samples spread over the modes. Raises UserError as `mixture_samples` does."""
    mixture, x = mixture_samples(model)
    return mixture.measure(x)


def total_variation(modes: Modes) -> str:
    """Return the total variation of the modes' weights as a percentage, such as "12 %"."""
    return f"{100 * modes.weights_tv:.0f} %"


def plot_samples(model: Model, path: Path) -> Modes:
    """Plot the model's samples over true samples. Returns how they spread over the modes."""
    mixture, x = mixture_samples(model)
    modes = mixture.measure(x)
    figure = Figure(figsize=(7, 9), dpi=100, layout="constrained")
    axis = _set_up_panel(figure.subplots(), model.name, modes)
    true_samples = mixture.sample(DOTS, torch.Generator().manual_seed(0))
    for points, size, colour in ((true_samples, 25, GREY), (x[:DOTS], 6, BLUE)):
        axis.scatter(points[:, 0], points[:, -1], size, colour, linewidths=0)
    _save_with_legend(figure, path, "Samples", {"teacher": (GREY, GREY), model.name: (BLUE, BLUE)})
    return modes


def plot_mode_weights(measured: Sequence[tuple[str, Modes]], path: Path) -> None:
    """Plot a panel for each named model. A disc shows a mode's share of the samples, and a ring its true weight."""
    figure = Figure(figsize=(5 * len(measured), 6.8), dpi=100, layout="constrained")
    x, y = np.array(lattice()).T
    true_weights = np.array(WEIGHTS) / sum(WEIGHTS)
    axes = figure.subplots(1, len(measured), squeeze=False)[0]
    for axis, (name, modes) in zip(axes, measured, strict=True):
        share = np.array(modes.shares)
        is_far_off = np.abs(np.log(np.maximum(share, 1e-9) / true_weights)) > np.log(WRONG)
        _set_up_panel(axis, name, modes)
        axis.scatter(x, y, AREA * share, np.where(is_far_off, RED, BLUE), linewidths=0)
        axis.scatter(x, y, AREA * true_weights, "none", edgecolors="black", linewidths=2)
    dots = {"teacher": ("none", "black"), "student": (BLUE, BLUE), "student, far off": (RED, RED)}
    _save_with_legend(figure, path, "How many samples each group has", dots)


def _set_up_panel(axis: Axes, name: str, modes: Modes) -> Axes:
    """Give a panel its limits, the model's name as a title and the metric as a caption. Returns the panel."""
    axis.set(xlim=(-1.8, 1.8), ylim=(-1.8, 1.8), xticks=[], yticks=[], aspect="equal")
    axis.spines[:].set_color(GREY)
    axis.set_title(name, fontsize=24)
    axis.set_xlabel(f"{total_variation(modes)} in the wrong group", fontsize=20)
    return axis


def _save_with_legend(figure: Figure, path: Path, title: str, colours: Mapping[str, tuple[str, str]]) -> None:
    """Add a legend of dots to a figure, and write it. `colours` maps each label to its dot's fill and edge."""
    dots = [Line2D([], [], ls="", marker="o", ms=14, mfc=fill, mec=edge, mew=2) for fill, edge in colours.values()]
    text = dict(title=title, fontsize=20, title_fontsize=20, handletextpad=0.1)
    figure.legend(dots, list(colours), loc="outside lower center", ncols=len(dots), frameon=False, **text)
    write_plot(path, figure)


def plot_run(run: Path) -> str:
    """Plot the samples of a finished run's student into the run's folder.

    Returns a line to print, such as "runs/phased/samples.png (3 % are in the wrong group)".
    """
    picture = run / "samples.png"
    modes = plot_samples(load_model(str(run)), picture)
    return f"{picture} ({total_variation(modes)} are in the wrong group)"


def next_commands(run: Path, method: str, recipe: Path | None) -> list[str]:
    """Return the commands that `pdmd train` suggests for comparing a finished run with a run of another method.

    A run of the method "sgts" is compared with "phased", and any other run with "sgts". If the other run has no student
    yet, the first command trains it with the same `recipe`.
    """
    other_method = "phased" if method == "sgts" else "sgts"
    other_run = run.parent / other_method
    recipe_option = f" --recipe {quote(str(recipe))}" if recipe else ""
    train = f"pdmd train --teacher mixture --method {other_method}{recipe_option} --out {quote(str(other_run))}"
    bench = f"pdmd bench --model {quote(str(run))} --model {quote(str(other_run))}"
    return [bench] if has_student(other_run / STUDENT) else [train, bench]
