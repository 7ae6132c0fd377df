"""Defines, as data, the experiments of `pdmd reproduce` that compare distillation methods on the toy teacher `sprites`.

TABLES, at the end, has each experiment by its name. A `Table` is one page. It has one or more `Part`s, each of which
compares some rows on one kind of samples. A row is a `Variant`, a method with settings. For example, this part claims
that Phased DMD's clips move more than those of SGTS (DMD with stochastic gradient truncation):

    Part("Clips", "motion", {"sgts": SGTS, "phased": PHASED}, MOTION, claims="phased > sgts")

Phased DMD divides the student's sampling steps into "phases", and trains them one after another. The "critic" is DMD's
fake score network. A "recipe" is a file of training settings, and "fidelity" is prompt accuracy.

`pdmd --help` reads the names of the tables here, so this module has no slow imports.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import product

BASE = "base"  # the row of the base model
THREE_METHODS, PAPER_BASELINES = "three-methods", "paper-baselines"  # the tables of three_methods.py
FAST_MOTION, ABLATIONS = "fast-motion", "ablations"  # the table of fast_motion.py, and a section of its page
#: The mean flow of a clip's objects, in pixels per frame. It is a column of the benchmark's items.csv, and is empty if
#: no object is legible.
FLOW_READ = "flow_read"
# The benchmark's metrics that a part compares.
DIVERSITY = ("dinov3_similarity", "lpips", "sprites_similarity", "sprites_distance", "factor_diversity")
MOTION = ("optical_flow", "dynamic_degree", "optical_flow_dis", "dynamic_degree_dis", FLOW_READ)

#: Pairs of rows, the first of which should lead.
Pairs = tuple[tuple[str, str], ...]


def pairs_of(claims: str, rows: Iterable[str]) -> Pairs:
    """Parse claims as the pages print them. "a > b; base > a" gives (("a", "b"), ("base", "a")).

    Raises ValueError for a label that is neither BASE nor in `rows`.
    """
    pairs = []
    labels: set[str] = set()
    for claim in claims.split("; "):
        if claim:
            first, _, second = claim.partition(" > ")
            pairs.append((first, second))
            labels |= {first, second}
    if unknown := labels - {BASE, *rows}:
        raise ValueError(f"{claims!r}: there is no row {', '.join(sorted(unknown))!r}")
    return tuple(pairs)


@dataclass(frozen=True)
class Variant:
    """A method with settings that override a recipe.

    name            appears in the name of the student's folder
    settings        key=value, as for `--set`
    lr              the learning rate; None means the best of three rates that are tried for the method
    default_recipe  whether the settings override the recipe that users get, instead of the tables' recipe
    """

    name: str
    method: str
    settings: tuple[str, ...] = ()
    lr: float | None = None
    last_phase_factor: int = 1  # with 4, the second of two phases gets four times its usual updates
    default_recipe: bool = False


@dataclass(frozen=True)
class Part:
    """One comparison between the variants in `rows`, by label, and the base model.

    sample_kind    what each model generates, such as "images" or "motion"; a key of SUITES_BY_KIND in model_results.py
    metrics        the metrics on which the claims are tested. A model that ignores its prompts can seem diverse or
                   lively, so a claim only gets a verdict if its two rows have about equal prompt accuracy
    claims         which row should lead which, such as "phased > sgts; base > phased"
    tests_fidelity whether the claims are tested on prompt accuracy too
    seeds          the number of training seeds for each row
    looks          how often the data were analysed while training seeds were being added. Each analysis is another
                   chance of a false finding, so the p-values are multiplied by this number
    with_readings  whether to save what the reader has recognised in each clip, for a table that compares single clips
    """

    title: str
    sample_kind: str
    rows: Mapping[str, Variant]
    metrics: tuple[str, ...]
    claims: str = ""
    tests_fidelity: bool = False
    seeds: int = 3
    looks: int = 1
    with_readings: bool = False

    def __post_init__(self) -> None:
        pairs_of(self.claims, self.rows)  # a wrong name shows now, not after hours of training

    @property
    def pairs(self) -> Pairs:
        return pairs_of(self.claims, self.rows)


@dataclass(frozen=True)
class Table:
    """The comparisons of one page. `note` is what a reader has to know first.

    `in_all` says whether `pdmd reproduce all` makes the table. The other tables take hours more.
    """

    title: str
    parts: tuple[Part, ...]
    note: str
    in_all: bool = True


def images_and_clips(
    rows: Mapping[str, Variant], claims: str, tests_fidelity: bool = True, seeds: int = 3, title: str = ""
) -> tuple[Part, Part]:
    """Return two parts that compare the same rows: in the diversity of images, and in the motion of clips."""
    images, clips = (f"{title}: images", f"{title}: clips") if title else ("Images", "Clips")
    return (
        Part(images, "images", rows, DIVERSITY, claims, tests_fidelity, seeds),
        Part(clips, "motion", rows, MOTION, claims, tests_fidelity, seeds),
    )


# The rows of the tables, by label.
DMD, FEW_STEP, SGTS, PHASED = (Variant(name, name) for name in ("dmd", "few-step", "sgts", "phased"))
ALL_METHODS = {"dmd": DMD, "few-step": FEW_STEP, "sgts": SGTS, "phased": PHASED}
MOTION_METHODS = {"dmd": DMD, "sgts": SGTS, "phased": PHASED}
TARGETS = {"exact": PHASED, "naive": Variant("phased-naive", "phased", ("target=naive",))}
#: sgts is phased with one phase, bit for bit.
PHASE_COUNTS = {"1 phase": SGTS, "2 phases": PHASED, "4 phases": Variant("phased-4", "phased", ("phases=4",))}
BOUNDARIES = {
    "after step 1": Variant("phased-first1", "phased", ("boundary=1",)),
    "after step 2": PHASED,
    "after step 3": Variant("phased-first3", "phased", ("boundary=3",)),
}
INTERVALS = {"nested": PHASED, "disjoint": Variant("phased-disjoint", "phased", ("interval=disjoint",))}
INTERVALS_4 = {
    "nested": PHASE_COUNTS["4 phases"],
    "disjoint": Variant("phased-4-disjoint", "phased", ("phases=4", "interval=disjoint")),
}
LONGER_PHASE = {"1 x": PHASED, "4 x": Variant("phased-longer", "phased", last_phase_factor=4)}
TWICE_THE_UPDATES = {
    "sgts": SGTS,
    "sgts, 2 x": Variant("sgts-longer", "sgts", ("generator_steps=960",)),
    "phased": PHASED,
    "phased, 2 x": Variant("phased-twice", "phased", ("generator_steps=960",)),
}

#: The student updates of each row in the tables that compare methods at equal training compute. The methods' updates
#: differ in cost, so these numbers give all rows the same total of network calls (counted by same_price.py at commit
#: e58d5e0). In the rows with "finished", the critic learns only from samples that have taken all their steps.
UPDATES = {"sgts": 320, "sgts, finished": 261, "phased": 401, "phased, finished": 367, "stepwise": 188}
#: The same for `trajectory`. Its update makes 20 network calls per sample, and that of `sgts` 11.6: 320 * 11.6 / 20.
TRAJECTORY_UPDATES = 186
GUIDANCE_SCALES = (2.0, 3.0, 4.5)  # the teacher's default is 3
CURVE_METHODS = ("sgts", "phased", "stepwise")  # the table `curves` trains these at each of GUIDANCE_SCALES


def at_equal_compute(label: str, guidance: float = 3.0) -> Variant:
    """Return the variant of a row of UPDATES, trained by pdmd's recipe with this guidance scale.

    `generator_steps` is the number of student updates. `fits` is the number of critic updates for each of them, and
    `image_fits` replaces it in the updates on single frames.
    """
    method, _, finished = label.partition(", ")  # a label is "sgts" or "sgts, finished", for example
    settings = ["fits=1", "image_fits=4", "ema=0.95", "pool=512"]
    if finished:
        settings.append("fake_samples=finished")
    settings += [f"generator_steps={UPDATES[label]}", f"guidance={guidance:g}"]
    return Variant(f"curves-{label.replace(', ', '-')}-w{guidance:g}", method, tuple(settings), lr=2e-4)


def without_critic(guidance: float) -> Variant:
    """Return a `trajectory` variant, which has no critic, with as many network calls as the rows of UPDATES."""
    settings = ("ema=0.95", "beta1=0.9", f"generator_steps={TRAJECTORY_UPDATES}", f"guidance={guidance:g}")
    return Variant(f"trajectory-w{guidance:g}", "trajectory", settings, lr=5e-4)


def label_at(method: str, guidance: float) -> str:
    """Return the label of a method's row at a guidance scale, such as "sgts, w = 3"."""
    return f"{method}, w = {guidance:g}"


def _rows_at(scales: Sequence[float]) -> dict[str, Variant]:
    """Return a row for each of CURVE_METHODS at each of these guidance scales."""
    return {label_at(method, w): at_equal_compute(method, w) for method, w in product(CURVE_METHODS, scales)}


EQUAL_COMPUTE_NOTE = (
    "Students with a critic use pdmd's recipe: an EMA, and one critic update per step on clips. The numbers of "
    "updates differ, to give about equal training compute: by [the protocol's count](protocol.md), `phased` gets 7.5 % "
    "more than `sgts`. How far `stepwise` pulls its steps to the finished sample was chosen with training seed 0, on "
    "these same prompts."
)
EQUAL_COMPUTE_CLAIMS = (
    "sgts, finished > sgts; phased, finished > phased; stepwise > sgts; phased > sgts; phased > stepwise"
)
MORE_GUIDANCE_CLAIMS = "; ".join(
    f"{label_at(method, max(GUIDANCE_SCALES))} > {label_at(method, min(GUIDANCE_SCALES))}" for method in CURVE_METHODS
)

# The table `trajectory` compares that method with each of CURVE_METHODS at the same guidance scale.
TRAJECTORY_SCALES = GUIDANCE_SCALES[1:]
TRAJECTORY_ROWS = {label_at("trajectory", w): without_critic(w) for w in TRAJECTORY_SCALES}
TRAJECTORY_CLAIMS = "; ".join(
    f"{label_at('trajectory', w)} > {label_at(method, w)}" for w, method in product(TRAJECTORY_SCALES, CURVE_METHODS)
)

DIVERSITY_CLAIMS = "phased > sgts; phased > dmd; base > phased; base > sgts; base > dmd"
# The table `power` repeats the main comparisons with more training seeds, for more statistical power.
POWER_CLAIMS = "phased > sgts; base > phased; base > sgts"
POWER_METHODS = {"sgts": SGTS, "phased": PHASED}

TABLES = {
    "table2": Table(
        "Diversity between the seeds of a prompt",
        (
            Part("Text to image", "images", ALL_METHODS, DIVERSITY, DIVERSITY_CLAIMS),
            Part("Text to video", "clips", ALL_METHODS, DIVERSITY, DIVERSITY_CLAIMS),
        ),
        "The paper's claims: phased is more diverse than sgts and dmd, and the base model is more diverse than all.",
    ),
    "table3": Table(
        "Motion of the clips",
        (
            Part("Text to video", "motion", MOTION_METHODS, MOTION, f"{POWER_CLAIMS}; base > dmd"),
            Part("Image to video", "motion-i2v", MOTION_METHODS, MOTION, "phased > sgts; base > sgts"),
        ),
        "The paper's claims: phased has more motion than sgts, and the base model of text to video has more than all. "
        "Image to video uses the learning rates of text to video.",
    ),
    "target": Table(
        "The exact against the naive target",
        images_and_clips(TARGETS, "exact > naive"),
        "The critic can be trained on the exact target of a subinterval or on the naive target, eps - x_s. The naive "
        "target is [biased](figure2.md) if a phase ends above t = 0, so exact should have the higher prompt accuracy.",
    ),
    "intervals": Table(
        "Nested against disjoint intervals",
        (
            *images_and_clips(INTERVALS, "nested > disjoint", title="Two phases"),
            *images_and_clips(INTERVALS_4, "nested > disjoint", title="Four phases"),
        ),
        "Phase k samples t from (t_k, 1) with nested intervals, and from (t_k, t_{k-1}) with disjoint ones. The paper "
        "finds artefacts with disjoint intervals, so nested should have the higher prompt accuracy. The first phase "
        "is the same in both.",
    ),
    "phases": Table(
        "The number of phases and the boundary between two",
        (
            *images_and_clips(
                PHASE_COUNTS, "2 phases > 1 phase; 4 phases > 2 phases", tests_fidelity=False, title="Phases"
            ),
            *images_and_clips(
                BOUNDARIES,
                "after step 1 > after step 2; after step 3 > after step 2",
                seeds=1,
                title="Boundary",
            ),
        ),
        "All students have the same number of updates, shared by their phases. The paper does not say where the "
        "boundary should lie. The comparison of boundaries has one training seed, so it decides nothing.",
    ),
    "freeze": Table(
        "A longer second phase after the same first phase",
        (Part("Clips", "motion", LONGER_PHASE, MOTION, with_readings=True),),
        "Does a longer second phase change only the details of a clip, as the paper claims? Phased DMD trains one "
        "network, or expert, for the first steps, freezes it, and then trains a second expert for the last steps. The "
        "rows `1 x` and `4 x` are students whose second phase has the usual length and four times that length. In the "
        "results that come with pdmd, the composition stays the same, but a gain in detail is not shown.",
    ),
    "longer": Table(
        "Twice the training",
        images_and_clips(
            TWICE_THE_UPDATES,
            "phased, 2 x > sgts, 2 x; phased, 2 x > sgts; sgts > sgts, 2 x; phased > phased, 2 x; base > phased, 2 x",
            tests_fidelity=False,
        ),
        "Does the cost of SGTS, or of a phase, grow with training? The learning rates stay the same, and the student "
        "and critic updates are doubled. Phased shares its updates between two experts, so at 2 x each expert has as "
        "many updates as sgts has at 1 x.",
        in_all=False,
    ),
    "power": Table(
        "Phased against sgts with eight training seeds",
        (
            Part("Diversity of images", "images", POWER_METHODS, DIVERSITY, POWER_CLAIMS, seeds=8, looks=2),
            Part("Diversity of clips", "clips", POWER_METHODS, DIVERSITY, POWER_CLAIMS, seeds=8, looks=2),
            Part("Motion of clips", "motion", POWER_METHODS, MOTION, POWER_CLAIMS, seeds=8, looks=2),
        ),
        "Table2 and table3 have three training seeds. After those were seen, and before any other student was trained, "
        "it was fixed that eight would be judged, and how. This is a second look at the data, so every p is doubled "
        "after Holm. A third look repeats each part on the prompts where phased and sgts have equal prompt accuracy, "
        "with every p tripled. It was added after the second, and the results themselves choose its prompts.",
        in_all=False,
    ),
    "methods": Table(
        "The methods at about equal training compute",
        images_and_clips({label: at_equal_compute(label) for label in UPDATES}, EQUAL_COMPUTE_CLAIMS, seeds=5),
        f"{EQUAL_COMPUTE_NOTE} With **finished**, the critic learns from finished samples only "
        "(`fake_samples=finished`). The first two comparisons were chosen before the students were trained, the others "
        "when training seed 0 was known.",
        in_all=False,
    ),
    "trajectory": Table(
        "A student without a critic",
        images_and_clips(TRAJECTORY_ROWS | _rows_at(TRAJECTORY_SCALES), TRAJECTORY_CLAIMS, seeds=5),
        f"{EQUAL_COMPUTE_NOTE} w is the teacher's CFG scale. The learning rate and momentum of `trajectory` were "
        "chosen on other prompts. Its students with w = 3 are from commit 3bb2a0c, which queried the teacher at random "
        "points of a step.",
        in_all=False,
    ),
    "curves": Table(
        "The methods at three CFG scales",
        images_and_clips(_rows_at(GUIDANCE_SCALES), MORE_GUIDANCE_CLAIMS, seeds=5),
        f"Each method is trained with several CFG scales w of the teacher. {EQUAL_COMPUTE_NOTE}\n\n"
        "These comparisons were chosen when the curves were known. The question asked in advance was which method "
        "keeps more at equal prompt accuracy. It is undecided, because the curves of `sgts` do not overlap the others.",
        in_all=False,
    ),
}
