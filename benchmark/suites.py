"""Defines the benchmark's suites: which prompts are sampled, with which seeds, and which metrics they get.

A suite has prompts for each domain, which is what a model can show: "open" for real models, or the name of a small
built-in test world, such as "sprites".

To add a suite:

1. Put its prompts into prompts/NAME.jsonl, one {"id": ..., "text": ...} in each line.
2. Add a Suite to SUITES below.
3. Give its metrics their gates in gates/NAME.toml, as gates/motion.toml does. Optical flow comes from either RAFT or
   DIS, so a metric of flow needs two optional gates: one under its own name for RAFT, and one ending in _dis for DIS.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from importlib.resources import files
from pathlib import Path

from pdmd.errors import UserError, check_number, suggest
from pdmd.io.prompt_files.prompt_file import prompt_content
from pdmd.io.prompt_files.prompt_set import Prompt, PromptSet, parse_prompts

#: If --seeds asks for more seeds than a suite has, its seeds are repeated, each time SEED_BLOCK higher: (0, 1) becomes
#: (0, 1, 10_000_000, 10_000_001). Up to MAX_SEEDS, they all fit into 31 bits.
SEED_BLOCK, MAX_SEEDS = 10_000_000, 200
MOST_SEEDS = "max"  # instead of a number of seeds


@dataclass(frozen=True)
class Suite:
    """A benchmark suite.

    prompt_files   a model's domain -> a file in prompts/
    metrics        names from metrics/table.py, besides those that every suite has, such as sharpness. With a metric of
                   optical flow, the samples are measured as clips, otherwise as images
    seeds          one number for each of a prompt's samples; `seeds_of` shifts them by an offset for each prompt
    frames         the length of each sample; None for the model's own length
    first_frames   whether each prompt has an image: the first frame of its clip, or the image to edit
    seed_stride    how far the seeds of consecutive prompts lie apart; 0 for the number of `seeds`
    shares_seeds   whether all prompts get the `seeds` as they are, as with pdmd sample --seed
    only_samples   whether nothing is measured yet, so that any suite of such clips or images may measure the samples
    is_fallback    whether pdmd compare has chosen the suite, since the user named none
    takes_most_seeds  whether --seeds max asks for as many seeds as the rounds could need (samples/rounds.py)
    """

    name: str
    prompt_files: Mapping[str, str]
    metrics: tuple[str, ...]
    seeds: tuple[int, ...] = (0,)
    frames: int | None = None
    first_frames: bool = False
    version: int = 1
    seed_stride: int = 0
    shares_seeds: bool = False
    only_samples: bool = False
    is_fallback: bool = False
    takes_most_seeds: bool = False

    @property
    def compares_seeds(self) -> bool:
        """Whether the suite compares a prompt's samples with each other, and so needs several seeds."""
        from .metrics.table import compares_seeds  # imports OpenCV, which `pdmd --help` does not wait for

        return any(map(compares_seeds, self.metrics))

    @property
    def has_chosen_seeds(self) -> bool:
        """Whether `with_seeds` has set the number of seeds, as --seeds does."""
        return bool(self.seed_stride)

    @property
    def own_seed_count(self) -> int:
        """The number of seeds that the suite has without `with_seeds`."""
        return self.seed_stride or len(self.seeds)

    @property
    def fewest_seeds(self) -> int:
        return 2 if self.compares_seeds else 1

    def seeds_of(self, prompt: Prompt) -> tuple[int, ...]:
        """The seeds of one prompt's samples. No two prompts share a seed, so a confidence interval over prompts also
        covers the variation that comes from the noise.

        With the `seeds` (0, 1), prompt 0 gets (0, 1), prompt 1 gets (2, 3), and so on.
        """
        if self.shares_seeds:
            return self.seeds
        return tuple(self.own_seed_count * prompt.number + seed for seed in self.seeds)

    def with_seeds(self, count: int) -> Suite:
        """The suite with `count` seeds for each prompt. Raises UserError for a count that the suite cannot take.

        Raising the count only adds seeds, so the samples that exist can be reused. That is why the stride between
        prompts stays as it is, and why further seeds lie a SEED_BLOCK higher, clear of the next prompt's seeds.
        """
        check_number("--seeds", count, self.fewest_seeds, MAX_SEEDS)
        seeds = []
        for index in range(count):
            repeat, position = divmod(index, len(self.seeds))
            seeds.append(repeat * SEED_BLOCK + self.seeds[position])
        return replace(self, seeds=tuple(seeds), seed_stride=len(self.seeds))


#: The key in generation.json that records `Suite.only_samples`.
ONLY_SAMPLES = "only_samples"
ALL = "all"  # instead of a suite's name
#: What results call the two benchmarks without prompts: of unconditional models, and of the toy teacher `mixture`.
UNCONDITIONAL, MIXTURE = "unconditional", "mixture"
NO_PROMPTS = "none"  # the domain of files whose prompts are not known; each file is then scored by itself
FIRST_FRAMES = "motion-i2v"  # the suite that `pdmd bench prepare-i2v` makes first frames for
PROMPT_VERSION = 2  # results record this version for all shipped prompt files, and tell changed files by their sha256


def shipped_prompt_files(name: str) -> dict[str, str]:
    """A suite's prompt files by domain: prompts/WORLD/NAME for each test world that has one, then prompts/NAME."""
    worlds = sorted(folder.name for folder in files("pdmd.prompts").iterdir() if folder.joinpath(name).is_file())
    return {world: f"{world}/{name}" for world in worlds} | {"open": name}


#: The solvers for the undistilled teacher; unpaired/ladder.py has them.
EULER, PREDICTOR_CORRECTOR = SOLVERS = ("euler", "pc")
#: A teacher with CFG is also sampled without it, with twice the Euler steps for the same NFE.
UNGUIDED = "unguided"
UNTRAINED_SOLVERS = (*SOLVERS, UNGUIDED)

MOTION = Suite(
    name="motion",
    prompt_files=shipped_prompt_files("motion.jsonl"),
    metrics=("fidelity", "optical_flow", "dynamic_degree", "steadiness", "subject_motion", "frechet_sprites"),
)
DIVERSITY = Suite(
    name="diversity",
    prompt_files=shipped_prompt_files("diversity.jsonl"),
    metrics=(
        "fidelity",
        "dinov3_similarity",
        "lpips",
        "sprites_similarity",
        "sprites_distance",
        "factor_diversity",
        "pictures_alike",
        "frechet_sprites",
    ),
    seeds=tuple(range(8)),
    frames=1,
)
#: Every suite by name.
SUITES = {
    suite.name: suite
    for suite in (
        MOTION,
        replace(
            MOTION,
            name=FIRST_FRAMES,
            prompt_files=shipped_prompt_files("motion_i2v.jsonl"),
            first_frames=True,
        ),
        DIVERSITY,
        Suite(
            name="text",
            prompt_files=shipped_prompt_files("text.jsonl"),
            metrics=("words_right",),
            seeds=(0, 1),
            frames=1,
        ),
        replace(
            MOTION,
            name="camera",
            prompt_files=shipped_prompt_files("camera.jsonl"),
            metrics=("camera_followed", "fidelity", "optical_flow", "dynamic_degree", "steadiness", "frechet_sprites"),
        ),
    )
}


def get_suite(name: str, clips: bool = False) -> Suite:
    """A suite by name; with `clips`, the diversity suite compares clips instead of images.

    Raises UserError for an unknown name, and for `clips` with another suite.
    """
    if name not in SUITES:
        raise UserError(f"no suite {name!r}: {suggest(name, [*SUITES, ALL])}")
    if not clips:
        return SUITES[name]
    if name != DIVERSITY.name:
        raise UserError("--clips is for --suite diversity; every other suite has one kind of samples")
    return replace(SUITES[name], frames=None)


def for_editing(suite: Suite) -> Suite:
    """A suite for models that edit images: the diversity suite then has an image for each prompt."""
    return replace(suite, first_frames=True) if suite.name == DIVERSITY.name else suite


def for_clips_only(suite: Suite) -> Suite:
    """A suite for models that cannot make single images: the diversity suite then compares clips."""
    return replace(suite, frames=None) if suite.name == DIVERSITY.name else suite


#: By suite, the domains for which `--suite all` leaves that suite out.
NOT_IN_ALL = {DIVERSITY.name: {"pans"}}


def suites_for(domains: Iterable[str], first_frames: bool, clips: bool) -> list[Suite]:
    """The suites that fit some models, and have prompts for all of their `domains`.

    `first_frames` says that the models take an input image, and `clips` that they can make clips. Models that take an
    image and make only images are image editors, and get the diversity suite.

    Raises UserError if there is no such suite.
    """
    wanted = set(domains)
    edits_images = first_frames and not clips
    suites = []
    for suite in SUITES.values():
        covered_domains = set(suite.prompt_files) - NOT_IN_ALL.get(suite.name, set())
        fits_input = suite.first_frames == first_frames or (edits_images and suite is DIVERSITY)
        fits_output = clips or suite.frames == 1
        if wanted <= covered_domains and fits_input and fits_output:
            suites.append(suite)
    if not suites:
        raise UserError(f"no suite has prompts for {' and '.join(map(repr, sorted(wanted)))} models")
    return suites


def load_prompts(suite: Suite, domain: str, file: Path | None = None, limit: int | None = None) -> PromptSet:
    """The first `limit` prompts of a suite for models of a domain, or of the user's own `file`.

    Raises UserError if the suite has no prompts for the domain, or if the file is not a prompt file.
    """
    if file is not None:
        prompts = parse_prompts(prompt_content(file), str(file), domain, version=0)
    elif name := suite.prompt_files.get(domain):
        content = files("pdmd.prompts").joinpath(*name.split("/")).read_bytes()
        prompts = parse_prompts(content, name, domain, PROMPT_VERSION)
    else:
        known = ", ".join(suite.prompt_files)
        raise UserError(
            f"suite {suite.name} has no prompts for {domain!r} models, only for {known}; use --prompts FILE"
        )
    return replace(prompts, prompts=prompts.prompts[:limit])
