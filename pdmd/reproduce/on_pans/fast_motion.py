"""Writes the page of `pdmd reproduce fast-motion`: how much motion does each distillation method keep?

The teacher is the toy `pans`, whose camera pans over a landscape. A clip's true speed and blur can be read from its
latents. Motion is a model's mean speed in percent of its teacher's. Blur matters too, because a student that has learnt
little keeps all motion. The table of methods in the project's README comes from this page.

`make` has the page's text, and each function below it fills in one table. They use these terms:

    row             a method with its settings, such as PHASED or SGTS (DMD with stochastic gradient truncation)
    trial           one student of a row, with a learning rate and a training seed
    challenger      a further row that might beat Phased DMD
    world           the teacher `pans`, or a variant of it with another top speed, network or kind of prompts
    JudgedStudents  lists each row's trials at the learning rate that was chosen for it

`measured_values` and `motion_and_blur` read saved measurements, and first train and measure a model that has none.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from pdmd.benchmark import features, stats
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.suites import MOTION, load_prompts
from pdmd.domains.pans_world.world import speed_and_blur
from pdmd.io.outputs import write_output

from ..paper_page import origin
from ..students import ReproduceOptions
from ..tables import FAST_MOTION
from ..verdict import ALPHA, holm, t_test
from . import pans_pictures as pictures
from . import pans_protocol as protocol
from .pans_protocol import (
    CHALLENGERS,
    MAIN,
    MAIN_SEEDS,
    PHASED,
    RATES,
    SGTS,
    JudgedStudents,
    MotionAndBlur,
    motion_and_blur,
)
from .pans_trials import DIS, LATENTS, RAFT, PansMethod, PansModel, Teacher, Trial, column, measured_values, saved_line
from .pans_worlds import PANS, World

#: The teacher with all its steps, and with as few steps as a student takes.
TEACHER, UNDISTILLED = Teacher(), Teacher(steps=4)
#: Of two rows, the one with more motion only wins if its blur is at most this many times the other's.
EQUAL_BLUR = 1.05
#: A challenger beats Phased DMD if it keeps this percentage of the teacher's motion, and has no more blur.
WINNING_MOTION = 90
#: The animation shows ANIMATED of the motion suite's first CANDIDATES prompts: those with the teacher's fastest clips.
ANIMATED, CANDIDATES = 7, 30


def make(options: ReproduceOptions, trains_ablations: bool = False) -> Path:
    """Train and measure whatever is not saved, and write the page with its pictures. Returns the page's path.

    The ablations are only trained with `trains_ablations`. Otherwise the page has them if their results are saved.
    """
    features.weights.check_paths(options.weights)
    raft = features.weights.find(RAFT, options.weights, options.fetch)
    options = replace(options, weights={RAFT: raft} if raft else {})
    students = JudgedStudents(options, protocol.choose_rates(options))
    # Train and measure the students now, in one call, so that several processes can share the work. The tables then
    # read the saved values.
    measured_values(options, [*students.main(), *students.others()])
    page = options.out / f"{FAST_MOTION}.md"
    _plot(students, options.out)
    # An existing animation is kept. Making it needs the weights of two students, and saved results hold only numbers.
    if not page.with_suffix(".webp").exists():
        _animate(students, page.with_suffix(".webp"))
    text = f"""# The methods on fast motion

Does a four-step student of Phased DMD keep more of its teacher's motion than a student of the other methods? In the
results that come with pdmd it does, at equal training compute, and with less blur. The teacher is the toy `pans`, whose
camera pans fast over a landscape. SGTS (stochastic gradient truncation) is the usual way to train DMD in several steps,
and [How distillation works](../../docs/methods.md) explains it and the other terms.

The first table gives Phased DMD's lead, in percentage points of the teacher's motion. "Holm" is a correction of the
p-values for the number of tests. A ratio of blur below 1 means that Phased DMD blurs less.

{verdicts(students)}

[The protocol](protocol-fast-motion.md) fixed these tests in advance, and defines the measures.
[Findings](../../docs/methods.md#findings) says what follows from them.

![Clips of the teacher and of two students, from the same prompts and noise]({FAST_MOTION}.webp)

These are the teacher's {ANIMATED} fastest clips of {CANDIDATES}, played forwards and backwards.

## All models

{main_table(students)}

Motion and flow are percentages of the teacher's. A value is the mean over {len(students.trials(PHASED, MAIN_SEEDS))}
training seeds, with its 95 % interval. The world's own clips have no blur. The last two columns have a value for each
of the first seeds.

{costs(students)}

## The paper's two ablations

{ablations(students, trains_ablations)}

## Motion against blur

![Motion against blur, for each method at three learning rates]({FAST_MOTION}-blur.png)

{tuning_table(students)}

The tables from here on give the mean, and the range over the seeds.

## Motion at other speeds

![Motion against the world's top speed]({FAST_MOTION}-speed.png)

{worlds_table(students)}

In the slowest world, the jitter of blurred frames may add to the measured speed.

## CFG slows the teacher, and the student follows

Here each prompt also says where the camera starts.

{headings_table(students)}

## Other methods

{challengers_table(students)}

{_sources(students)}

{origin(options)}
"""
    write_output(page, text)
    return page


def with_interval(values: np.ndarray, style: str) -> str:
    """Return the mean and its 95 % interval in the format `style`, such as "90 (85 to 95)".

    A single value has no interval.
    """
    interval = stats.t_interval(values)
    text = f"{values.mean():{style}}"
    if interval:
        text += f" ({interval.low:{style}} to {interval.high:{style}})"
    return text


def _with_range(values: np.ndarray, style: str) -> str:
    """Return the mean in the format `style`, followed by the smallest and the largest value if there are several."""
    spread = f" ({values.min():{style}} to {values.max():{style}})" if len(values) > 1 else ""
    return f"{values.mean():{style}}{spread}"


def _motion_and_blur_cells(result: MotionAndBlur) -> list[str]:
    return [_with_range(result.motion, ".0f"), _with_range(result.blur, ".3f")]


def verdicts(students: JudgedStudents, rows: Sequence[PansMethod] = MAIN) -> str:
    """Return a table that tests Phased DMD's motion against each other row's, by t tests with Holm's correction."""
    outcomes = {row: motion_and_blur(students.options, students.trials(row, MAIN_SEEDS)) for row in rows}
    phased = outcomes.pop(PHASED)
    if len(phased.motion) < MAIN_SEEDS:
        return f"**No verdict:** the protocol tests {MAIN_SEEDS} seeds, and this page has {len(phased.motion)}."
    # With this many seeds, `t_test` never returns None, so `or 0.0` only serves the type checker.
    p_values = holm([t_test(phased.motion - other.motion) or 0.0 for other in outcomes.values()])
    lines = []
    for (row, other), p in zip(outcomes.items(), p_values, strict=True):
        leads = phased.motion - other.motion
        blur_ratio = phased.blur.mean() / other.blur.mean()
        verdict = _verdict(leads.mean(), blur_ratio, p)
        lines.append([row.label, verdict, with_interval(leads, "+.0f"), f"{p:.2g}", f"{blur_ratio:.2f}"])
    return grid(["Phased DMD against", "test", "difference in points", "p after Holm", "ratio of blur"], lines)


def _verdict(lead: float, blur_ratio: float, p: float) -> str:
    """Return the verdict on Phased DMD against another row.

    `lead` is its motion minus the other row's, and `blur_ratio` is its blur divided by the other row's. The "leader" is
    whichever of the two has more motion. Its lead does not count if it has clearly more blur.
    """
    if p > ALPHA:
        return "no difference shown"
    leaders_blur_ratio = blur_ratio if lead > 0 else 1 / blur_ratio
    if leaders_blur_ratio > EQUAL_BLUR:
        return "no verdict: the leader has more blur"
    return "**more motion**" if lead > 0 else "**less motion**"


def ablations(students: JudgedStudents, trains: bool) -> str:
    """Return the section on Phased DMD without each of the paper's two ideas: motion and blur, tests, and tuning.

    Missing students are only trained if `trains` is set. Otherwise the section just says how to train them. That is
    checked twice: for the students that choose the learning rates, and then for the students at the chosen rates.
    """
    options = students.options
    sweeps = protocol.ABLATION_RATES  # the learning rates that each ablation is tried with
    not_trained = "These students are not trained yet. `pdmd reproduce ablations` trains them, and adds them here."
    if not trains and not protocol.are_saved(options, protocol.all_tuning_trials(options, sweeps)):
        return not_trained
    students = replace(students, rates=students.rates | protocol.choose_rates(options, sweeps))
    rows = PHASED, *protocol.ABLATIONS
    if not trains and not protocol.are_saved(options, students.main(rows)):
        return not_trained
    lines = []
    for row in rows:
        result = motion_and_blur(options, students.trials(row, MAIN_SEEDS))
        cells = [with_interval(result.motion, ".0f"), with_interval(result.blur, ".3f")]
        lines.append([row.label, f"`{row.options}`", *cells])
    commits = _commits(options, students.main(protocol.ABLATIONS))
    return f"""The paper's two ideas are the critic's target within a subinterval, and the nested intervals of t.
[A second protocol](protocol-ablations.md) fixed these tests in advance. The ablations were trained at commit {commits}.

{grid(["", "options", "motion", "blur"], lines)}

{verdicts(students, rows)}

{tuning_table(students, sweeps)}"""


def main_table(students: JudgedStudents) -> str:
    """Return the table of the teacher and the main rows: true motion, blur, and the motion suite's metrics.

    Optical flow is estimated with OpenCV's DIS for all models, and with RAFT for the teacher and the students of the
    first training seeds.
    """
    options = students.options
    by_label: dict[str, Sequence[PansModel]] = {"teacher, 80 NFE": [TEACHER], "undistilled, 4 NFE": [UNDISTILLED]}
    by_label |= {row.label: students.trials(row, MAIN_SEEDS) for row in MAIN}
    raft_models: list[PansModel] = [TEACHER, *students.main(MAIN, protocol.RAFT_SEEDS)]
    has_raft_weights = bool(options.weights)  # `make` keeps no other weights in the options
    if has_raft_weights:
        measured_values(options, raft_models, RAFT)  # saves the values that `_raft_cells` reads
    (teacher_by_dis,) = measured_values(options, [TEACHER], DIS)
    lines = []
    for label, models in by_label.items():
        result = motion_and_blur(options, models)
        by_dis = measured_values(options, models, DIS)
        flow = 100 * column(by_dis, "optical_flow_dis") / teacher_by_dis["optical_flow_dis"]
        cells = [with_interval(result.motion, ".0f"), with_interval(result.blur, ".3f"), with_interval(flow, ".0f")]
        accuracy = f"{100 * column(by_dis, 'fidelity').mean():.1f}"
        raft_cells = _raft_cells(options, [model for model in models if model in raft_models])
        lines.append([label, *cells, accuracy, *raft_cells])
    columns = ["motion", "blur", "flow (dis-2)", "prompt accuracy, %", "flow (RAFT)", "dynamic degree (RAFT), %"]
    return grid(["", *columns], lines)


def _raft_cells(options: ReproduceOptions, models: Sequence[PansModel]) -> list[str]:
    """Return two cells, which list the flow and the dynamic degree by RAFT of each model that has them saved."""
    teacher = saved_line(options, TEACHER, RAFT)
    flows, degrees = [], []
    for model in models:
        saved = saved_line(options, model, RAFT)
        if teacher and saved:
            flows.append(f"{100 * saved['values']['optical_flow'] / teacher['values']['optical_flow']:.0f}")
            degrees.append(f"{100 * saved['values']['dynamic_degree']:.0f}")
    return [", ".join(cells) or "not measured" for cells in (flows, degrees)]


def costs(students: JudgedStudents) -> str:
    """Return a table of how each row is trained, with its blur shortly before the end of training and at the end."""
    options = students.options
    lines = []
    for row in (*MAIN, *CHALLENGERS):
        trials = students.trials(row, MAIN_SEEDS if row in MAIN else protocol.OTHER_SEEDS)
        config = trials[0].config(options)
        values = measured_values(options, trials)
        earlier = [of_seed["earlier_blur"] for of_seed in values if "earlier_blur" in of_seed]
        blur = f"{np.mean(earlier):.3f}, {column(values, 'blur').mean():.3f}" if earlier else "not measured"
        lines.append([row.label, f"`{row.options}`", f"{config.lr:g}", config.generator_steps, blur])
    return grid(["", "options", "`lr`", "`generator_steps`", "blur at five sixths, and at the end"], lines)


def _tuning_outcomes(options: ReproduceOptions, sweeps: protocol.Sweeps = RATES) -> dict[str, list[MotionAndBlur]]:
    """Return the motion and blur at each learning rate that a row was tried with, by the label of the row."""
    curves = {}
    for row, rates in sweeps.items():
        curves[row.label] = [motion_and_blur(options, protocol.tuning_trials(options, row, lr)) for lr in rates]
    return curves


def tuning_table(students: JudgedStudents, sweeps: protocol.Sweeps = RATES) -> str:
    """Return a table of motion and blur at each learning rate, with the chosen rate in bold."""
    outcomes = _tuning_outcomes(students.options, sweeps)
    lines = []
    for row, rates in sweeps.items():
        cells = []
        for lr, result in zip(rates, outcomes[row.label], strict=True):
            cell = f"{lr:g}: {result.motion.mean():.0f} ({result.blur.mean():.3f})"
            cells.append(f"**{cell}**" if lr == students.rates[row] else cell)
        lines.append([row.label, *cells])
    return grid(["`lr`: motion (blur)", "low", "middle", "high"], lines)


def _outcome_in_world(students: JudgedStudents, row: PansMethod, world: World) -> MotionAndBlur:
    return motion_and_blur(students.options, students.trials(row, world=world))


def worlds_table(students: JudgedStudents) -> str:
    """Return a table of SGTS and Phased DMD on teachers with other top speeds, and on a transformer."""
    lines = []
    for world in (*protocol.SPEEDS, protocol.TRANSFORMER):
        _, teachers_blur = _motion_and_blur_cells(motion_and_blur(students.options, [Teacher(world)]))
        sgts = _motion_and_blur_cells(_outcome_in_world(students, SGTS, world))
        phased = _motion_and_blur_cells(_outcome_in_world(students, PHASED, world))
        lines.append([world.network, f"{world.top_speed:g}", teachers_blur, *sgts, *phased])
    return grid(["network", "top speed", "teacher's blur", "SGTS: motion", "blur", "Phased DMD: motion", "blur"], lines)


def headings_table(students: JudgedStudents) -> str:
    """Return a table of the rows whose prompts have a heading, which says where the camera starts.

    With such prompts, CFG may already slow the teacher, so the table has the teacher's speed too.
    """
    (usual_teacher,) = measured_values(students.options, [TEACHER])
    lines = []
    for row, world in protocol.WITH_HEADINGS:
        (teacher,) = measured_values(students.options, [Teacher(world)])
        teachers_speed = f"{100 * teacher['speed'] / usual_teacher['speed']:.0f}"
        cells = _motion_and_blur_cells(_outcome_in_world(students, row, world))
        lines.append([row.label, f"{world.guidance:g}", teachers_speed, *cells])
    return grid(["", "CFG scale", "teacher's speed, % of that without a heading", "motion", "blur"], lines)


def challengers_table(students: JudgedStudents) -> str:
    """Return a table that says whether each challenger beats Phased DMD on the same training seeds."""
    phased = _outcome_in_world(students, PHASED, PANS)
    lines = [[PHASED.label, *_motion_and_blur_cells(phased), ""]]
    for row in CHALLENGERS:
        result = _outcome_in_world(students, row, PANS)
        wins = result.motion.mean() >= WINNING_MOTION and result.blur.mean() <= phased.blur.mean()
        lines.append([row.label, *_motion_and_blur_cells(result), "yes" if wins else "no"])
    return grid(["", "motion", "blur", f"{WINNING_MOTION} % of the motion, and no more blur than Phased DMD"], lines)


def _commits(options: ReproduceOptions, trials: Sequence[Trial]) -> str:
    """Return the commits at which these students were measured, joined by "and"."""
    commits = set()
    for trial in trials:
        if saved := saved_line(options, trial, LATENTS):
            commits.add(saved["commit"][:8])
    return " and ".join(sorted(commits))


def _sources(students: JudgedStudents) -> str:
    """Return the sentence that names the commits and the weights of RAFT behind the page's values."""
    saved = saved_line(students.options, TEACHER, RAFT)
    raft = f", with the weights {saved['weights'][:8]} of RAFT" if saved else ". For RAFT's columns, add --fetch"
    return f"Trained at commit {_commits(students.options, [*students.main(), *students.others()])}{raft}."


def _plot(students: JudgedStudents, out: Path) -> None:
    """Write the page's two plots: motion against blur, and motion against the world's top speed."""
    options = students.options
    references = {
        "teacher": motion_and_blur(options, [TEACHER]),
        "undistilled": motion_and_blur(options, [UNDISTILLED]),
    }
    pictures.plot_blur(_tuning_outcomes(options), references, out / f"{FAST_MOTION}-blur.png")
    by_speed = {}
    for row in SGTS, PHASED:
        by_speed[row.label] = [_outcome_in_world(students, row, world) for world in protocol.SPEEDS]
    top_speeds = [world.top_speed for world in protocol.SPEEDS]
    pictures.plot_speed(top_speeds, by_speed, out / f"{FAST_MOTION}-speed.png")


def _animate(students: JudgedStudents, path: Path) -> None:
    """Animate clips of the teacher, and of the first students of SGTS and Phased DMD.

    Only the teacher's speed decides which clips are shown. The students play no part in the choice.
    """
    prompts = load_prompts(MOTION, PANS.name, limit=CANDIDATES).prompts
    texts = [prompt.text for prompt in prompts]
    seeds = [MOTION.seeds_of(prompt)[0] for prompt in prompts]
    models = {"teacher": TEACHER.load(students.options)}
    models |= {row.label: students.trials(row)[0].load(students.options) for row in (SGTS, PHASED)}
    speeds, _ = speed_and_blur(models["teacher"].latents(texts, seeds))
    shown = sorted(speeds.topk(ANIMATED).indices.tolist())
    pictures.animate({label: model.generate(texts, seeds)[shown] for label, model in models.items()}, path)
