"""The rule for numbers in names, on names of no known tool: any fields, in any order, with any separators."""

import random
from dataclasses import dataclass

import numpy as np
import pytest

from pdmd.benchmark.samples.matching.file_names import names_of
from pdmd.benchmark.samples.matching.pairing import JointTable, joint_table
from pdmd.benchmark.suites import DIVERSITY
from pdmd.media import write_png
from tests.support.paired_names import paired, samples
from tests.support.read_folders import match

NOUNS = "cat dog cow hen pig ant fox owl elk bee yak emu".split()
VERBS = "runs sits jumps sleeps eats waits".split()
PLACES = ["at night", "in 1969", "under 3 trees", "on a hill", "by the sea"]
TRIALS = 400


@dataclass(frozen=True)
class Trial:
    """What each file of two folders shows, as (prompt, seed), and the form of their names."""

    base: dict[str, tuple[int, int]]
    student: dict[str, tuple[int, int]]
    form: str


def random_trial(number: int) -> Trial:
    """Two runs of one script. Each has a time, a counter and a number of processes of its own, and may lose files."""
    rng = random.Random(number)
    prompts, seeds = rng.randint(6, 24), rng.sample(range(rng.choice([4, 10**6])), rng.choice([1, 1, 2, 4]))
    texts = rng.sample([f"a {noun} {verb} {place}" for noun in NOUNS for verb in VERBS for place in PLACES], prompts)
    fields = [rng.choice(["{text}", "{prompt}", "{prompt:04}", "p{prompt}"])]
    if len(seeds) > 1 or rng.random() < 0.3:
        fields.append(rng.choice(["{seed}", "seed{seed}", "seed_{seed}"]))
    for choices in ["rank{rank}", "gpu_{rank}", "{rank}"], ["{time}"], ["{count}", "{count:05}"], ["{kind}", "c{kind}"]:
        if rng.random() < 0.35:
            fields.append(rng.choice(choices))
    rng.shuffle(fields)
    form = fields[0] + "".join(rng.choice(["_", "-", " ", "__", "_", "/"]) + field for field in fields[1:]) + ".png"

    def run(day: int) -> dict[str, tuple[int, int]]:
        wanted = [(prompt, seed) for prompt in range(prompts) for seed in sorted(seeds)]
        first, ranks, lost = rng.choice([0, 0, 1, 7, 500]), rng.choice([1, 2, 4]), rng.sample(wanted, number % 3)
        files = {}
        for place, (prompt, seed) in enumerate(sample for sample in wanted if sample not in lost):
            time = f"202612{day:02}_10{place // 60:02}{place % 60:02}"
            values = {"rank": place % ranks, "time": time, "count": first + place, "kind": prompt % 3}
            files[form.format(text=texts[prompt], prompt=prompt, seed=seed, **values)] = prompt, seed
        return files

    return Trial(run(1), run(rng.choice([1, 2])), form)


def outcome(trial: Trial, table: JointTable) -> str:
    """ "right" if all partners were found; "said" if the answer names what is unclear or missing; else "wrong"."""
    base = {(sample.id, sample.seed): trial.base[sample.file] for sample in table.sides[0]}
    student = {(sample.id, sample.seed): trial.student[sample.file] for sample in table.sides[1]}
    found = base.keys() & student.keys()
    if any(base[key] != student[key] for key in found):
        return "said" if any("unclear" in line or "by their order" in line for line in table.readings) else "wrong"
    if len(found) == len(set(trial.base.values()) & set(trial.student.values())):
        return "right"
    return "said" if table.readings or any(table.alone) else "wrong"


@pytest.mark.long
def test_pairs_are_right_or_the_answer_says_what_is_unclear() -> None:
    outcomes: dict[str, list[tuple[int, str]]] = {"right": [], "said": [], "wrong": []}
    for number in range(TRIALS):
        trial = random_trial(number)
        table = joint_table(samples(sorted(trial.base)), samples(sorted(trial.student)))
        outcomes[outcome(trial, table)].append((number, trial.form))
    assert outcomes["wrong"] == []
    assert len(outcomes["right"]) >= 0.9 * TRIALS, outcomes["said"]


@pytest.mark.parametrize(
    ("base", "student", "line"),
    [
        ("rank{half}_{i:04}", "rank{third}_{i:04}", "in rank0_0000.png, rank0 does not count, 0000 tells the prompt"),
        (
            "{noun}-{half}",
            "{noun}-{half}",
            "in cat-0.png, 0 is the seed; if it tells the prompt, add --names",
        ),
        ("clip_{i}", "clip_{i}", 'in clip_0.png, 0 tells the prompt; if it is a seed, add --names "{prompt}_{seed}"'),
    ],
)
def test_one_line_says_how_names_were_read(base: str, student: str, line: str) -> None:
    def names(form: str) -> list[str]:
        return [form.format(i=i, half=i % 2, third=i % 3, noun=NOUNS[i // 2]) + ".png" for i in range(12)]

    (said,) = paired(names(base), names(student)).readings
    assert said.startswith(f"names: {line}")


GALLERY = ["red_fox", "old_harbour", "snowy_owl", "desert_road", "glass_tower", "city_at_night", "bowl_of_hot_soup"]


@pytest.mark.parametrize(
    ("base", "student", "seeds"),
    [
        ("{prompt}_steps50_cfg7.5_{seed}", "{prompt}_steps4_cfg1.0_{seed}", 3),
        ("lab_F-Lite-10B__{prompt}", "lab_F-Lite-7B__{prompt}", 1),
        ("Qwen_Qwen-Image__{prompt}", "lab_Qwen-Fast__{prompt}", 1),
        ("{time}_sdxl", "{time}_turbo", 1),
        ("{time}_stable-diffusion-xl-base", "{time}_sdxl-turbo", 1),
        ("{time}{place:03}", "{time}{place:03}", 1),
        ("image_{time}.{fraction}", "image_{time}.{fraction}", 1),
        ("{prompt}_{time}", "{prompt}_{time}", 3),
    ],
)
def test_the_names_of_published_galleries_are_paired(base: str, student: str, seeds: int) -> None:
    """Most of their prompts are equally long, so a number has the same place from both ends of most names."""

    def run(form: str, start: int) -> dict[str, tuple[int, int]]:
        files = {}
        for place in range(len(GALLERY) * seeds):
            prompt, seed = divmod(place, seeds)
            values = {"time": start + 17 * place, "place": place, "fraction": 7 ** (place % 3)}
            files[form.format(prompt=GALLERY[prompt], seed=seed, **values) + ".png"] = prompt, seed
        return files

    trial = Trial(run(base, 1732491570), run(student, 1732499000), base)
    table = paired(sorted(trial.base), sorted(trial.student))
    assert outcome(trial, table) == "right"
    assert len(table.pairs) == len(GALLERY)


@pytest.mark.parametrize("seeds", [(1732491570, 1732491571, 1732491572), (1532491570, 1732491570, 1932491570)])
def test_counted_and_random_seeds_are_not_taken_for_unix_times(seeds: tuple[int, ...]) -> None:
    assert not any(word.kind for name in names_of([f"fox_{seed}.png" for seed in seeds]) for word in name.words)


def test_numbers_that_both_folders_have_are_seeds_or_ids_and_not_times() -> None:
    numbers = [1732491570 + 63 * index for index in range(12)]
    seeded = [f"a {NOUNS[index // 4]} in the snow_{number}.png" for index, number in enumerate(numbers)]
    table = paired(seeded, seeded[1:])
    base, student = ({(sample.id, sample.seed): sample.file for sample in side} for side in table.sides)
    assert student.items() < base.items()


@pytest.mark.parametrize(("stem", "prompts"), [("d00", 1), ("my large image model", 3)])
def test_a_folder_is_read_with_the_numbers_of_the_other_folder(tmp_path, stem: str, prompts: int) -> None:
    numbers, folders = [1732491570 + 63 * index for index in range(4)], [tmp_path / "base", tmp_path / "student"]
    for folder, kept in zip(folders, (numbers, numbers[1:]), strict=True):
        for number in kept:
            write_png(folder / f"{stem}_{number}.png", np.zeros((8, 8, 3), np.uint8))
    student = match(folders[1], DIVERSITY, alone=False, others=folders).samples
    assert len({sample.id for sample in student}) == prompts
    assert prompts > 1 or [sample.seed for sample in student] == numbers[1:]


@pytest.mark.parametrize("form", ["{}-{}.mp4", "{}_seed{}.mp4"])
@pytest.mark.parametrize("twin", ["a quiet pond", "A quiet pond,"])
def test_prompts_that_differ_only_in_spelling_keep_their_seeds(form: str, twin: str) -> None:
    """VBench's list has such a pair. The student lacks a file, so pairs by position would be wrong."""
    prompts = ["a cat on a roof", "a dog in the rain", "an owl at night", "A quiet pond", twin]
    files = [form.format(prompt, seed) for prompt in prompts for seed in range(3)]
    table = joint_table(samples(files), samples(files[1:]))
    base, student = ({sample.file: (sample.id, sample.seed) for sample in side} for side in table.sides)
    assert len(table.pairs) == len(prompts)
    assert [seed for _, seed in base.values()] == [0, 1, 2] * len(prompts)
    assert student.items() <= base.items()


@pytest.mark.parametrize("separator", ["_", "-"])
def test_prompts_that_differ_only_in_case_pair_across_separators(separator: str) -> None:
    """One tool keeps a prompt's spaces, and another replaces them."""
    prompts = ["A red bus", "a red bus", "an owl at night", "a tram in rain"]
    files = [f"{prompt}-{seed}.mp4" for prompt in prompts for seed in range(2)]
    table = joint_table(samples(files), samples([file.replace(" ", separator) for file in files]))
    assert len(table.pairs) == len(prompts)
    assert all(base.id.replace(" ", separator) == student.id for base, student in table.pairs)


@pytest.mark.parametrize("form", ["distilled_{}_seed{}.mp4", "{}_fast_seed{}.mp4", "[fast] {}-{}.png"])
@pytest.mark.parametrize("twin", ["a quiet pond", "A quiet pond."])
def test_prompts_that_differ_only_in_spelling_pair_if_one_folder_adds_a_word(form: str, twin: str) -> None:
    prompts = ["a cat on a roof", "the dog in rain", "one owl at night", "A quiet pond", twin]
    plain = form.replace("distilled_", "").replace("_fast", "").replace("[fast] ", "")
    partners = {plain.format(prompt, seed): form.format(prompt, seed) for prompt in prompts for seed in range(2)}
    table = joint_table(samples([*partners]), samples([*partners.values()][::-1]))
    student_files = {(sample.id, sample.seed): sample.file for sample in table.sides[1]}
    assert {sample.file: student_files[sample.id, sample.seed] for sample in table.sides[0]} == partners


def test_a_pair_of_equal_keys_does_not_reverse_the_advice() -> None:
    """The number counts as part of the prompt here, so only the pattern with a seed would change anything."""
    files = [f"clip_{number}.png" for number in range(6)] + ["Clip_0.png"]
    (line,) = paired(files, files).readings
    assert line.endswith('if it is a seed, add --names "{prompt}_{seed}"')
