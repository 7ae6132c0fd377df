"""The diversity of single images on examples/open_landscapes.py, by reports/paper/protocol-image-search.md.

    python -m tests.scripts.image_diversity [--fetch] [--weights lpips_trunk=FILE] [--runs DIR] [--out DIR]

It trains and measures the students that have no saved results, and prints the tables of diversity-of-images.md.
"""

from __future__ import annotations

import runpy
from dataclasses import replace
from functools import cache
from pathlib import Path

import torch

import pdmd
from pdmd.benchmark import features
from pdmd.benchmark.metrics.common.arithmetic import pair_mean
from pdmd.benchmark.render.formats.markdown_text import grid
from pdmd.benchmark.results import provenance
from pdmd.domains.pans_world.world import path_and_blur
from pdmd.errors import UserError
from pdmd.reproduce.on_pans.pans_protocol import SGTS, SGTS_FINISHED
from pdmd.reproduce.on_pans.pans_spread import LATENT_CLIPS, NOISES
from pdmd.reproduce.on_pans.pans_trials import LPIPS, Trial, column
from pdmd.reproduce.on_sprites.replicates import Values
from pdmd.reproduce.saved_lines import read_line, write_line
from pdmd.reproduce.students import ReproduceOptions
from pdmd.sample import Sampler, load_model
from tests.scripts.pans_diversity import RATES, options_from_arguments, values_table, verdicts

WORLD = runpy.run_path(str(Path(__file__).parents[2] / "examples/open_landscapes.py"))
RESULTS, SEEDS = "diversity-of-images", range(300, 306)
#: The images of each prompt that LPIPS sees.
STUDENT_IMAGES, TEACHER_IMAGES = 16, 64
HIGH_CFG, PAPER_WEIGHT = "landscapes", "landscapes-cfg3-paper-weight"
#: The settings in which the search showed a loss, with the teacher's CFG scale and the settings of all students.
SETTINGS = {HIGH_CFG: (8.0, {}), PAPER_WEIGHT: (3.0, {"weight": "paper"})}
#: Further learning rates for both kinds of SGTS, with the paper's weight and the first seed. They decide nothing.
OTHER_RATES = (6e-5, 6e-4)
SHOWN = ("lpips", "lpips_without_blur", "modes", "blur", "fidelity")


def true_measures(x: torch.Tensor, prompt_number: int) -> tuple[Values, torch.Tensor]:
    """The measures of one prompt's latents, and the nearest perfect latents."""
    land, sky, season, time = scene = [code.argmax(1) for code in x[:, 1].split(WORLD["SIZES"], dim=1)]
    position = path_and_blur(x[:, :1])[0][:, 0]
    perfect = WORLD["latents"](position, scene)
    _, counts = torch.stack([land, sky], dim=1).unique(dim=0, return_counts=True)
    values = {
        "modes": torch.special.entr(counts / len(x)).sum().exp(),
        "fidelity": (len(WORLD["TIMES"]) * season + time == prompt_number).float().mean(),
        "blur": (x - perfect).square().mean((1, 2)).sqrt().mean(),
    }
    return {key: float(value) for key, value in values.items()}, perfect


def measure(model: Sampler, lpips, seed: int, images: int) -> Values:
    """The means over all prompts, with the noises of a training `seed`."""
    by_prompt = []
    for number, prompt in enumerate(WORLD["PROMPTS"]):
        first = NOISES * seed + LATENT_CLIPS * number
        x = model.latents([prompt] * LATENT_CLIPS, range(first, first + LATENT_CLIPS))
        values, perfect = true_measures(x, number)
        for key, latents in ("lpips", x), ("lpips_without_blur", perfect):
            values[key] = pair_mean(lpips.distances(model.teacher.decode(latents[:images])[:, 0]))
        by_prompt.append(values)
    return {key: float(column(by_prompt, key).mean()) for key in by_prompt[0]}


@cache
def _teacher(runs: Path) -> pdmd.FlowModel:
    runs.mkdir(parents=True, exist_ok=True)
    return WORLD["make"](runs / "open_landscapes.pt")


def values_of(options: ReproduceOptions, setting: str, trial: Trial | None) -> Values:
    """The saved values of a student, or of the teacher. Those that are not saved are measured first."""
    name = f"{setting}-{trial.row.name}-seed{trial.seed}" if trial else setting
    if trial and trial.lr != RATES[trial.row]:
        name += f"-lr{trial.lr:g}"
    if line := read_line(options, RESULTS, name):
        return line["values"]
    print(name, flush=True)
    lpips = features.load(LPIPS, options.weights, fetch=options.fetch)
    if lpips is None:
        raise UserError(f"{features.weights.missing_reason(LPIPS)}; add --fetch, or --weights {LPIPS}=FILE")
    guidance, of_all_students = SETTINGS[setting]
    teacher = replace(_teacher(options.runs), guidance=guidance)
    settings = trial.settings(options) | of_all_students if trial else {}
    if trial:
        student = pdmd.distill(teacher, out=options.runs / "students" / name, recipe="pans", quiet=True, **settings)
        values = measure(student, lpips, trial.seed, STUDENT_IMAGES)
    else:
        values = measure(load_model(teacher), lpips, 0, TEACHER_IMAGES)
    write_line(options, RESULTS, name, {"settings": settings, "values": values, "commit": provenance.commit_text()})
    return values


def tables(options: ReproduceOptions, setting: str) -> str:
    """The values of the teacher and of each method, and the tests."""
    teacher = values_of(options, setting, None)
    rows: dict = {row: [] for row in RATES}
    for seed in SEEDS:
        for row, lr in RATES.items():
            rows[row].append(values_of(options, setting, Trial(row, lr, seed)))
    return f"{values_table(teacher, rows, SHOWN)}\n\n{verdicts(teacher, rows, 'modes')}"


def other_rates(options: ReproduceOptions, setting: str) -> str:
    """What SGTS keeps at each learning rate, with the first seed."""
    teacher, lines = values_of(options, setting, None), []
    for row in SGTS, SGTS_FINISHED:
        for lr in sorted([*OTHER_RATES, RATES[row]]):
            values = values_of(options, setting, Trial(row, lr, SEEDS[0]))
            lpips = f"{100 * values['lpips'] / teacher['lpips']:.0f}"
            lines.append([row.label, f"{lr:g}", lpips, f"{values['modes']:.1f}", f"{values['blur']:.3f}"])
    return grid(["", "learning rate", "LPIPS, %", "modes", "blur"], lines)


if __name__ == "__main__":
    chosen = options_from_arguments("python -m tests.scripts.image_diversity")
    print(*(tables(chosen, setting) for setting in SETTINGS), other_rates(chosen, PAPER_WEIGHT), sep="\n\n")
