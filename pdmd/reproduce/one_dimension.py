"""The table `pdmd reproduce figure2`: which target does the critic need within a subinterval of t?

This is Figure 2 of Phased DMD (arXiv 2510.27684). In an early phase, the critic sees no clean samples x0, but only
samples x_s at the noise level s. Here the data are the points {-1, 0, 1, 2}, and the subinterval is (0.5, 1].

Three small networks are trained by regression:

full   on x0, over the whole interval
exact  on x_s, with the paper's exact target
naive  on x_s, with the naive target eps - x_s

Each network is sampled from the same noise down to t = s, and compared with the true flow of the data, which is known
in closed form. The page calls that flow the "exact flow".
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path

import torch
from matplotlib.figure import Figure
from torch import Tensor, nn

from pdmd import flow
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.io.outputs import write_plot
from pdmd.teachers.families.mixture import MLP, Mixture

from .paper_page import FROM_FLOW, Section, origin, publish, seeds_text
from .students import ReproduceOptions
from .verdict import Ordering, judge_seeds

POINTS = Mixture(means=((-1.0,), (0.0,), (1.0,), (2.0,)), weights=(0.25,) * 4, std=0.0)
S = 0.5  # the noise level s at which the subinterval ends

# Training.
STEPS = 1500
BATCH = 512
LR = 4e-3
SEEDS = 3
WIDTH = 64

# Sampling.
EULER_STEPS = 100  # from t = 1 to t = s
TRAJECTORIES = 2000  # how many trajectories are compared
PLOTTED = 25  # how many trajectories are plotted
NOISE_SEED = 1234
#: Each network: its row in the table, the title of its panel, and its colour.
NETWORKS = {
    "full": ("x0, t in (0, 1)", r"(a) trained on $x_0$, $t \in (0, 1)$", "#1b6ca8"),
    "exact": ("exact, from x_s", r"(b) exact target from $x_s$, $t \in (0.5, 1)$", "#2a8a4a"),
    "naive": ("naive, eps - x_s", r"(c) naive target $\epsilon - x_s$, $t \in (0.5, 1)$", "#c0392b"),
}
#: The claims that are tested. The first network of a pair should be further from the exact flow than the second.
ORDERINGS = (("naive", "exact"), ("naive", "full"))


def make(options: ReproduceOptions) -> Path:
    """Train and compare the networks, and write figure2.md and figure2.png. Returns the page's path."""
    seeds = range(options.seeds or SEEDS)
    z = torch.randn(TRAJECTORIES, generator=torch.Generator().manual_seed(NOISE_SEED))
    plotted_z = torch.special.ndtri((torch.arange(PLOTTED) + 0.5) / PLOTTED)  # evenly spaced quantiles of the noise

    # Train the networks, and sample them.
    exact_end = trajectories(POINTS.exact_velocity, z)[-1]
    paths = {"flow": trajectories(POINTS.exact_velocity, plotted_z)}
    ends: dict[str, list[Tensor]] = {name: [] for name in NETWORKS}  # x at t = s, by training seed
    for seed in seeds:
        for name in NETWORKS:
            net = regress(name, seed)
            ends[name].append(trajectories(net, z)[-1])
            paths[name] = trajectories(net, plotted_z)  # the plot shows the last seed

    # Measure how far each network ends from the exact flow, and from the network `full` of the same seed.
    from_flow, from_full = {}, {}
    for name in NETWORKS:
        from_flow[name] = [distance(end, exact_end) for end in ends[name]]
        from_full[name] = [distance(end, full_end) for end, full_end in zip(ends[name], ends["full"], strict=True)]

    judged = judge_seeds(from_flow, ORDERINGS, FROM_FLOW)
    path = options.out / "figure2.md"
    plot(paths, from_flow, path.with_suffix(".png"))
    rows = []
    for name, (label, _, _) in NETWORKS.items():
        rows.append((label, _mean_with_range(from_flow[name]), _mean_with_range(from_full[name])))
    return write_page(path, rows, seeds, judged, origin(options))


def batch(name: str, x0: Tensor, rng: torch.Generator) -> tuple[Tensor, Tensor, Tensor, Tensor | float]:
    """Return x_t, t, the target and the weight of the loss, for a training batch of one of NETWORKS.

    The network `full` learns from x0 at any t. The other two see only x_s, and t in (s, 1).
    """
    if name == "full":
        t = torch.rand(len(x0), generator=rng)
        eps = torch.randn(x0.shape, generator=rng)
        return flow.renoise(x0, eps, 0.0, t), t, eps - x0, 1.0
    x_s = flow.renoise(x0, torch.randn(x0.shape, generator=rng), 0.0, S)
    eps = torch.randn(x0.shape, generator=rng)
    t = S + (1 - S) * torch.rand(len(x0), generator=rng)
    target = flow.subinterval_target(x_s, eps, S, t) if name == "exact" else flow.naive_target(x_s, eps)
    return flow.renoise(x_s, eps, S, t), t, target, flow.subinterval_weight(S, t)[:, None]


def regress(name: str, seed: int) -> nn.Module:
    """Train one of NETWORKS, a 4-layer MLP."""
    rng = torch.Generator().manual_seed(seed)
    net = MLP(1, rng, width=WIDTH, hidden=3)
    optimizer = torch.optim.Adam(net.parameters(), LR)
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, LR, STEPS, pct_start=0.1)
    for _ in range(STEPS):
        x_t, t, target, weight = batch(name, POINTS.sample(BATCH, rng), rng)
        loss = (weight * (net(x_t, t) - target) ** 2).mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        schedule.step()
    return net


@torch.no_grad()
def trajectories(velocity: Callable[[Tensor, Tensor], Tensor], z: Tensor) -> Tensor:
    """Return the trajectories (EULER_STEPS + 1, n) of Euler steps from the noise z (n,) at t = 1 down to t = s."""
    x = z[:, None]
    path = [z]
    for t, t_next in pairwise(torch.linspace(1, S, EULER_STEPS + 1).tolist()):
        x = flow.euler(x, velocity(x, torch.full((len(x),), t)), t, t_next)
        path.append(x[:, 0])
    return torch.stack(path)


def distance(x: Tensor, other: Tensor) -> float:
    """Return the mean of |x - other|."""
    return float((x - other).abs().mean())


def plot(paths: Mapping[str, Tensor], from_flow: Mapping[str, Sequence[float]], to: Path) -> None:
    """Plot a panel for each network, with its trajectories over those of the exact flow.

    `paths` has trajectories (EULER_STEPS + 1, PLOTTED) for each network, and the exact ones under the key "flow".
    `from_flow` has each network's distance from the exact flow, for each training seed.
    """
    times = torch.linspace(1, S, EULER_STEPS + 1)
    figure = Figure(figsize=(10.5, 3.6), dpi=200, layout="constrained")
    axes = figure.subplots(1, 3, sharex=True, sharey=True)
    for axis, (name, (_, title, colour)) in zip(axes, NETWORKS.items(), strict=True):
        network = axis.plot(times, paths[name], color=colour, lw=1.5, alpha=0.8)
        truth = axis.plot(times, paths["flow"], color="black", lw=0.8, ls=(0, (4, 3)))
        axis.set_title(title, fontsize=11)
        axis.set_xlabel(r"noise level $t$ (1 is noise)")
        deviation = sum(from_flow[name]) / len(from_flow[name])
        axis.text(0.97, 0.03, f"mean deviation at $t = s$: {deviation:.3f}", transform=axis.transAxes, ha="right")
        axis.set_ylim(-2.35, 3.0)
        axis.legend([network[0], truth[0]], ["network", "exact flow"], loc="upper left", ncols=2, frameon=False)
        axis.spines[["top", "right"]].set_visible(False)
    axes[0].set_xlim(1, S)
    axes[0].set_ylabel(r"$x_t$")
    write_plot(to, figure)


def _mean_with_range(distances: Sequence[float]) -> str:
    """Return the mean and the range of distances as text. A network's distances from itself are 0, and give a dash."""
    if not any(distances):
        return "–"
    return f"{sum(distances) / len(distances):.4f} ({min(distances):.4f} to {max(distances):.4f})"


def write_page(
    path: Path, rows: Sequence[Sequence[str]], seeds: Sequence[int], judged: Sequence[Ordering], made_by: str
) -> Path:
    """Write the page with the verdicts and the `rows` of distances. Returns its path."""
    note = f"""Can the critic learn from samples that are still noisy? The critic is the network that learns what the
student's samples look like, and an early phase of Phased DMD gives it only samples x_s at the noise level s. The paper
derives an exact training target for that case, and says that the naive target, which treats x_s as clean, is biased.
The results that come with pdmd confirm this.

This is Figure 2 of Phased DMD (arXiv 2510.27684). The data are {{-1, 0, 1, 2}} in equal parts,
and s = {S}. The naive target should end further from the exact flow than the exact target does, and further than the
network trained on x0 (`full`)."""
    text = f"""{grid(("the critic's target", "from the exact flow", "from the network trained on x0"), rows)}

The table has the mean absolute difference at t = s between trajectories from the same noise.
{seeds_text(seeds)} Brackets have the range over seeds.
n = {TRAJECTORIES} trajectories of {EULER_STEPS} Euler steps, with noise seed {NOISE_SEED}.
Each network is a 4-layer MLP of width {WIDTH}, trained for {STEPS} Adam steps with batch {BATCH} and peak learning
rate {LR}.

![trajectories of the last training seed](figure2.png)"""
    title = "The critic's target in one dimension"
    return publish(path, title, note, [Section("Distance from the exact flow", text, judged)], made_by)
