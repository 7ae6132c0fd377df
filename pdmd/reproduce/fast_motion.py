"""The page `fast-motion`: the methods on `pans`, whose camera moves fast. README's table of methods comes from it.

pans_protocol.py has the students, pans_trials.py trains and measures them, and pans_pictures.py draws them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from pdmd.benchmark import features, stats
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.suites import MOTION, load_prompts
from pdmd.io.outputs import write_output
from pdmd.pans.world import speed_and_blur

from . import pans_pictures as pictures
from . import pans_protocol as protocol
from .pans_protocol import LEADS, MAIN, MAIN_SEEDS, PHASED, RATES, SGTS, JudgedStudents, MotionAndBlur, outcome
from .pans_trials import DIS, LATENTS, RAFT, PansMethod, Subject, Teacher, Trial, column, measured, saved_line
from .pans_worlds import PANS, World
from .paper_page import origin
from .students import ReproduceOptions
from .tables import FAST_MOTION
from .verdict import ALPHA, holm, t_test

TEACHER, UNDISTILLED = Teacher(), Teacher(steps=4)
#: A lead in motion counts if the leader's blur is at most this many times the other's.
EQUAL_BLUR = 1.05
#: The motion, in percent, with which a row beats the paper if it has no more blur than Phased DMD.
AIM = 90
#: The animation shows the ANIMATED prompts with the teacher's fastest clips, among the suite's first CANDIDATES.
ANIMATED, CANDIDATES = 7, 30


def make(options: ReproduceOptions, trains_ablations: bool = False) -> Path:
    """Train and measure what is not saved, and write the page with its pictures. Returns the page's path. Unless it
    `trains_ablations`, the page only has them if they are saved."""
    features.weights.check_paths(options.weights)
    raft = features.weights.find(RAFT, options.weights, options.fetch)
    options = replace(options, weights={RAFT: raft} if raft else {})
    judged = JudgedStudents(options, protocol.choose_rates(options))
    measured(options, [*judged.main(), *judged.others()])  # all at once, so that several processes can share them
    page = options.out / f"{FAST_MOTION}.md"
    _plot(judged, options.out)
    if not page.with_suffix(".webp").exists():  # it needs two students, which saved results do not have
        _animate(judged, page.with_suffix(".webp"))
    text = f"""# The methods on fast motion

{verdicts(judged)}

[The protocol](protocol-fast-motion.md) fixed these tests in advance, and defines the measures.
[Findings](../../docs/findings.md) says what follows from them.

![Clips of the teacher and of two students, from the same prompts and noise]({FAST_MOTION}.webp)

These are the teacher's {ANIMATED} fastest clips of {CANDIDATES}, played forwards and backwards.

## All models

{main_table(judged)}

Motion and flow are percentages of the teacher's. A value is the mean over {len(judged.trials(PHASED, MAIN_SEEDS))}
training seeds, with its 95 % interval. The world's own clips have no blur. The last two columns have a value for each
of the first seeds.

{costs(judged)}

## The paper's two ablations

{ablations(judged, trains_ablations)}

## Motion against blur

![Motion against blur, for each method at three learning rates]({FAST_MOTION}-blur.png)

{tuning_table(judged)}

The tables from here on give the mean, and the range over the seeds.

## Motion at other speeds

![Motion against the world's top speed]({FAST_MOTION}-speed.png)

{worlds_table(judged)}

In the slowest world, the jitter of blurred frames may add to the measured speed.

## CFG slows the teacher, and the student follows

Here each prompt also says where the camera starts.

{headings_table(judged)}

## Other methods

{leads_table(judged)}

{_sources(judged)}

{origin(options)}
"""
    write_output(page, text)
    return page


def with_interval(values: np.ndarray, style: str) -> str:
    interval = stats.t_interval(values)
    return f"{values.mean():{style}}" + (f" ({interval.low:{style}} to {interval.high:{style}})" if interval else "")


def _with_range(values: np.ndarray, style: str) -> str:
    spread = f" ({values.min():{style}} to {values.max():{style}})" if len(values) > 1 else ""
    return f"{values.mean():{style}}{spread}"


def _cells(result: MotionAndBlur) -> list[str]:
    return [_with_range(result.motion, ".0f"), _with_range(result.blur, ".3f")]


def verdicts(judged: JudgedStudents, rows: Sequence[PansMethod] = MAIN) -> str:
    """Phased DMD's motion against that of each of the other `rows`, with Holm's correction, as a Markdown table."""
    outcomes = {row: outcome(judged.options, judged.trials(row, MAIN_SEEDS)) for row in rows}
    ours = outcomes.pop(PHASED)
    if len(ours.motion) < MAIN_SEEDS:
        return f"**No verdict:** the protocol tests {MAIN_SEEDS} seeds, and this page has {len(ours.motion)}."
    p_values = holm([t_test(ours.motion - other.motion) or 0.0 for other in outcomes.values()])
    lines = []
    for (row, other), p in zip(outcomes.items(), p_values, strict=True):
        lead, blur = ours.motion - other.motion, ours.blur.mean() / other.blur.mean()
        leaders_blur = blur if lead.mean() > 0 else 1 / blur
        if p > ALPHA:
            verdict = "no difference shown"
        elif leaders_blur > EQUAL_BLUR:
            verdict = "no verdict: the leader has more blur"
        else:
            verdict = "**more motion**" if lead.mean() > 0 else "**less motion**"
        lines.append([row.label, verdict, with_interval(lead, "+.0f"), f"{p:.2g}", f"{blur:.2f}"])
    return grid(["Phased DMD against", "test", "difference in points", "p after Holm", "ratio of blur"], lines)


def ablations(judged: JudgedStudents, trains: bool) -> str:
    """Phased DMD without each of the paper's two ideas: the motion and the blur, the tests, and the sweep."""
    options, sweeps = judged.options, protocol.ABLATION_RATES
    not_trained = "These students are not trained yet. `pdmd reproduce ablations` trains them, and adds them here."
    if not (trains or protocol.are_saved(options, protocol.all_tuning_trials(options, sweeps))):
        return not_trained
    judged = replace(judged, rates=judged.rates | protocol.choose_rates(options, sweeps))
    rows = PHASED, *protocol.ABLATIONS
    if not (trains or protocol.are_saved(options, judged.main(rows))):
        return not_trained
    lines = []
    for row in rows:
        result = outcome(options, judged.trials(row, MAIN_SEEDS))
        cells = [with_interval(result.motion, ".0f"), with_interval(result.blur, ".3f")]
        lines.append([row.label, f"`{row.options}`", *cells])
    commits = _commits(options, judged.main(protocol.ABLATIONS))
    return f"""The paper's two ideas are the critic's target within a subinterval, and the nested intervals of t.
[A second protocol](protocol-ablations.md) fixed these tests in advance. The ablations were trained at commit {commits}.

{grid(["", "options", "motion", "blur"], lines)}

{verdicts(judged, rows)}

{tuning_table(judged, sweeps)}"""


def main_table(judged: JudgedStudents) -> str:
    """The true motion, the blur and the motion suite's metrics of the teacher and the main rows."""
    options = judged.options
    rows: dict[str, Sequence[Subject]] = {"teacher, 80 NFE": [TEACHER], "undistilled, 4 NFE": [UNDISTILLED]}
    rows |= {row.label: judged.trials(row, MAIN_SEEDS) for row in MAIN}
    by_raft: list[Subject] = [TEACHER, *judged.main(MAIN, protocol.RAFT_SEEDS)]
    if options.weights:
        measured(options, by_raft, RAFT)
    (teacher,) = measured(options, [TEACHER], DIS)
    lines = []
    for label, models in rows.items():
        result, by_dis = outcome(options, models), measured(options, models, DIS)
        flow = 100 * column(by_dis, "optical_flow_dis") / teacher["optical_flow_dis"]
        cells = [with_interval(result.motion, ".0f"), with_interval(result.blur, ".3f"), with_interval(flow, ".0f")]
        accuracy = f"{100 * column(by_dis, 'fidelity').mean():.1f}"
        lines.append([label, *cells, accuracy, *_raft_cells(options, [model for model in models if model in by_raft])])
    columns = ["motion", "blur", "flow (dis-2)", "prompt accuracy, %", "flow (RAFT)", "dynamic degree (RAFT), %"]
    return grid(["", *columns], lines)


def _raft_cells(options: ReproduceOptions, models: Sequence[Subject]) -> list[str]:
    """Each model's flow and dynamic degree by RAFT, as far as they are saved."""
    teacher, flows, degrees = saved_line(options, TEACHER, RAFT), [], []
    for model in models:
        line = saved_line(options, model, RAFT)
        if teacher and line:
            flows.append(f"{100 * line['values']['optical_flow'] / teacher['values']['optical_flow']:.0f}")
            degrees.append(f"{100 * line['values']['dynamic_degree']:.0f}")
    return [", ".join(cells) or "not measured" for cells in (flows, degrees)]


def costs(judged: JudgedStudents) -> str:
    """How each row is trained, and its blur shortly before the end and at the end."""
    options, lines = judged.options, []
    for row in (*MAIN, *LEADS):
        trials = judged.trials(row, MAIN_SEEDS if row in MAIN else protocol.OTHER_SEEDS)
        config, values = trials[0].config(options), measured(options, trials)
        earlier = [of_seed["earlier_blur"] for of_seed in values if "earlier_blur" in of_seed]
        blur = f"{np.mean(earlier):.3f}, {column(values, 'blur').mean():.3f}" if earlier else "not measured"
        lines.append([row.label, f"`{row.options}`", f"{config.lr:g}", config.generator_steps, blur])
    return grid(["", "options", "`lr`", "`generator_steps`", "blur at five sixths, and at the end"], lines)


def _curves(options: ReproduceOptions, sweeps: protocol.Sweeps = RATES) -> dict[str, list[MotionAndBlur]]:
    curves = {}
    for row, rates in sweeps.items():
        curves[row.label] = [outcome(options, protocol.tuning_trials(options, row, lr)) for lr in rates]
    return curves


def tuning_table(judged: JudgedStudents, sweeps: protocol.Sweeps = RATES) -> str:
    """Motion and blur at each learning rate, with the chosen rate in bold."""
    lines = []
    for (row, rates), outcomes in zip(sweeps.items(), _curves(judged.options, sweeps).values(), strict=True):
        cells = []
        for lr, result in zip(rates, outcomes, strict=True):
            cell = f"{lr:g}: {result.motion.mean():.0f} ({result.blur.mean():.3f})"
            cells.append(f"**{cell}**" if lr == judged.rates[row] else cell)
        lines.append([row.label, *cells])
    return grid(["`lr`: motion (blur)", "low", "middle", "high"], lines)


def _in_world(judged: JudgedStudents, row: PansMethod, world: World) -> MotionAndBlur:
    return outcome(judged.options, judged.trials(row, world=world))


def worlds_table(judged: JudgedStudents) -> str:
    """SGTS and Phased DMD at each top speed, and with a transformer."""
    lines = []
    for world in (*protocol.SPEEDS, protocol.TRANSFORMER):
        teachers_blur = _cells(outcome(judged.options, [Teacher(world)]))[1]
        students = [*_cells(_in_world(judged, SGTS, world)), *_cells(_in_world(judged, PHASED, world))]
        lines.append([world.network, f"{world.top_speed:g}", teachers_blur, *students])
    return grid(["network", "top speed", "teacher's blur", "SGTS: motion", "blur", "Phased DMD: motion", "blur"], lines)


def headings_table(judged: JudgedStudents) -> str:
    """The rows that are trained on prompts with a heading. CFG may already slow their teacher."""
    (usual,), lines = measured(judged.options, [TEACHER]), []
    for row, world in protocol.WITH_HEADINGS:
        (teacher,) = measured(judged.options, [Teacher(world)])
        teachers_speed = f"{100 * teacher['speed'] / usual['speed']:.0f}"
        lines.append([row.label, f"{world.guidance:g}", teachers_speed, *_cells(_in_world(judged, row, world))])
    return grid(["", "CFG scale", "teacher's speed, % of that without a heading", "motion", "blur"], lines)


def leads_table(judged: JudgedStudents) -> str:
    """The rows that may beat Phased DMD, on the same seeds."""
    phased, lines = _in_world(judged, PHASED, PANS), []
    for row in (PHASED, *LEADS):
        result = _in_world(judged, row, PANS)
        wins = result.motion.mean() >= AIM and result.blur.mean() <= phased.blur.mean()
        verdict = "yes" if wins else "no"
        lines.append([row.label, *_cells(result), "" if row == PHASED else verdict])
    return grid(["", "motion", "blur", f"{AIM} % of the motion, and no more blur than Phased DMD"], lines)


def _commits(options: ReproduceOptions, trials: Sequence[Trial]) -> str:
    commits = set()
    for trial in trials:
        line = saved_line(options, trial, LATENTS)
        commits |= {line["commit"][:8]} if line else set()
    return " and ".join(sorted(commits))


def _sources(judged: JudgedStudents) -> str:
    """The commits behind the values, and RAFT's weights."""
    line = saved_line(judged.options, TEACHER, RAFT)
    raft = f", with the weights {line['weights'][:8]} of RAFT" if line else ". For RAFT's columns, add --fetch"
    return f"Trained at commit {_commits(judged.options, [*judged.main(), *judged.others()])}{raft}."


def _plot(judged: JudgedStudents, out: Path) -> None:
    options = judged.options
    references = {"teacher": outcome(options, [TEACHER]), "undistilled": outcome(options, [UNDISTILLED])}
    pictures.plot_blur(_curves(options), references, out / f"{FAST_MOTION}-blur.png")
    by_speed = {}
    for row in SGTS, PHASED:
        by_speed[row.label] = [_in_world(judged, row, world) for world in protocol.SPEEDS]
    top_speeds = [world.top_speed for world in protocol.SPEEDS]
    pictures.plot_speed(top_speeds, by_speed, out / f"{FAST_MOTION}-speed.png")


def _animate(judged: JudgedStudents, path: Path) -> None:
    """Animate the teacher and the first students of SGTS and Phased DMD. The students play no part in which clips are
    shown."""
    prompts = load_prompts(MOTION, PANS.name, limit=CANDIDATES).prompts
    texts = [prompt.text for prompt in prompts]
    seeds = [MOTION.seeds_of(prompt)[0] for prompt in prompts]
    models = {"teacher": TEACHER.load(judged.options)}
    models |= {row.label: judged.trials(row)[0].load(judged.options) for row in (SGTS, PHASED)}
    speeds, _ = speed_and_blur(models["teacher"].latents(texts, seeds))
    shown = sorted(speeds.topk(ANIMATED).indices.tolist())
    pictures.animate({label: model.generate(texts, seeds)[shown] for label, model in models.items()}, path)
