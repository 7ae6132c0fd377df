"""What pdmd says about files that it cannot match has a remedy, and the remedy works."""

import re
from pathlib import Path

import numpy as np
import pytest

from pdmd.benchmark.samples.matching.name_pattern import parse_pattern
from pdmd.benchmark.suites import get_suite
from pdmd.errors import UserError
from pdmd.media import write_png
from tests.support.read_folders import match

DIVERSITY = get_suite("diversity")


def write_images(folder: Path, names: list[str]) -> Path:
    for seed, name in enumerate(names):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        write_png(folder / f"{name}.png", np.random.default_rng(seed).integers(0, 255, (32, 32, 3), np.uint8))
    return folder


@pytest.mark.parametrize(("first", "name"), [(0, "{}"), (1, "{}"), (1, "ComfyUI_{:05}_"), (0, "wan2.1 video_{}")])
def test_numbered_files_are_sent_to_names(tmp_path, first: int, name: str) -> None:
    prompts, file = ["a heron", "a tram", "a kite"], tmp_path / "list.txt"
    file.write_text("\n".join(prompts))
    folder = write_images(tmp_path / "images", [name.format(first + k) for k in range(3)])
    with pytest.raises(UserError) as caught:
        match(folder, DIVERSITY, file)
    (pattern,) = re.findall(r"--names '(.+)', with \{prompt\+1\} if they count from 0", str(caught.value))
    pattern = pattern.replace("{prompt}", "{prompt+1}") if first == 0 else pattern
    samples = match(folder, DIVERSITY, file, pattern=parse_pattern(pattern)).samples
    assert [sample.prompt for sample in samples] == prompts


def test_two_models_in_one_folder_are_to_be_moved_apart(tmp_path) -> None:
    folder = write_images(tmp_path, ["teacher_0", "teacher_1", "student_0", "student_1"])
    with pytest.raises(UserError, match="give each model its own folder"):
        match(folder, DIVERSITY, pattern=parse_pattern("teacher_{prompt}"))


@pytest.mark.parametrize("option", ["--media", "--first-frames"])
def test_a_file_in_place_of_a_folder_is_not_called_missing(tmp_path, refused, option: str) -> None:
    write_images(tmp_path, ["fox"])
    assert f"{option} fox.png: it is a file; give a folder" in refused("bench", option, "fox.png")


@pytest.mark.integration
@pytest.mark.parametrize(("name", "pattern"), [("scene{}_sample{}", "{prompt}_sample{seed}"), ("{}/{}", "{prompt}/*")])
def test_seeds_that_are_not_found_are_sent_to_names(tmp_path, cli, capfd, name: str, pattern: str) -> None:
    """LPIPS and DINOv3 were dropped, and with --quiet nothing said why."""
    seeds = ("01", "02") if "seed" in pattern else ("left", "right")
    write_images(tmp_path / "images", [name.format(prompt, seed) for prompt in range(4) for seed in seeds])
    bench = ("bench", "--suite=diversity", "--media=images", "--quiet")
    assert cli(*bench) == 0
    assert "so no seeds are compared; use --names" in capfd.readouterr().err
    assert cli(*bench, "--names", pattern) == 0
    assert "--names" not in capfd.readouterr().err
