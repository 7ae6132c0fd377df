"""`pdmd sample --prompts` writes a folder as the benchmark does, continues it, and touches nothing else."""

import json
import re
from pathlib import Path
from unittest import mock

import numpy as np
import pytest

from pdmd.benchmark.generating import writer
from pdmd.benchmark.samples.manifest import read_manifest
from pdmd.media import read_video, write_png

MODELS = """
import numpy as np
from pathlib import Path

def picture(prompt, seed):
    if Path("stop").exists() and prompt == "a fox":
        raise KeyboardInterrupt
    with open("calls", "a") as calls:
        print(prompt, file=calls)
    return np.random.default_rng(seed).integers(0, 255, (8, 8, 3), np.uint8).repeat(8, 0).repeat(8, 1)

def clip(prompt, seed):
    first = picture(prompt, seed)
    return np.stack([np.roll(first, shift, 1) for shift in range(5)])

def edit(prompt, seed, image):
    return np.asarray(image)

clip.fps = 8
"""
TEXTS = ["a cat", "a dog", "a cow", "an owl", "a fox"]


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("my.py").write_text(MODELS)
    Path("prompts.txt").write_text("\n".join(TEXTS))


def listed(folder: str) -> list[tuple[str, int]]:
    return [(sample.prompt, sample.seed) for sample in read_manifest(Path(folder, "manifest.jsonl"))]


def test_an_interrupted_folder_is_continued_and_other_files_stay(cli) -> None:
    own_file = Path("out/.film.part1.rar")
    own_file.parent.mkdir()
    own_file.touch()
    command = "sample", "my.py:picture", "--prompts=prompts.txt", "--out=out"
    Path("stop").touch()
    assert cli(*command) == 130
    finished = max(Path("out/media").glob("*.png"))
    written = finished.stat().st_mtime_ns
    Path("stop").unlink()
    assert cli(*command) == 0
    assert listed("out") == [(text, number) for number, text in enumerate(TEXTS)]
    assert finished.stat().st_mtime_ns == written
    assert own_file.exists()


@pytest.mark.integration
@pytest.mark.parametrize(("function", "suite"), [("picture", "diversity"), ("clip", "motion")])
def test_the_benchmark_reads_the_prompts_and_seeds(function, suite, cli) -> None:
    for out in "a", "b":
        assert cli("sample", f"my.py:{function}", "--prompts=prompts.txt", "--seed=7", "--seed=3", f"--out={out}") == 0
    assert listed("a")[:3] == [("a cat", 7), ("a cat", 3), ("a dog", 7)]
    assert cli("bench", "--media=a") == 0
    assert "an owl" in Path("bench", suite, "a/items.csv").read_text()
    assert cli("compare", "a", "b", "--out=compared") == 0
    assert cli("compare", "a", "b", "--same-seed") == 0
    assert cli("compare", "a", "b", "--suite=diversity", "--clips") == (0 if function == "clip" else 2)


def test_each_prompt_gets_its_image(cli, capfd) -> None:
    rows = []
    for level in 10, 200:
        write_png(Path(f"{level}.png"), np.full((32, 32, 3), level, np.uint8))
        rows.append(json.dumps({"id": f"grey{level}", "text": "keep it", "image": f"{level}.png"}))
    Path("edits.jsonl").write_text("\n".join(rows))
    assert cli("sample", "my.py:edit", "--prompts=edits.jsonl") == 0
    assert read_video(Path("samples/media/grey200-1.png")).frames.mean() == 200
    assert cli("sample", "my.py:edit", "--prompts=prompts.txt", "--image=10.png", "--out=same") == 0
    assert [read_video(file).frames.mean() for file in Path("same/media").glob("*.png")] == [10] * len(TEXTS)
    capfd.readouterr()
    assert cli("sample", "my.py:picture", "--prompts=edits.jsonl", "--out=other") == 0
    assert "images in 'image' are not used" in capfd.readouterr().err


@pytest.mark.parametrize(("column", "advice"), [("seed", "--seed"), ("noise_seed", "--seed"), ("cfg", "is not used")])
def test_an_unused_column_is_named_once(cli, capfd, column: str, advice: str) -> None:
    Path("table.csv").write_text(f"id,prompt,{column},empty\ncat,a cat,5,\n")
    assert cli("sample", "my.py:picture", "--prompts=table.csv") == (2 if advice == "--seed" else 0)
    capfd.readouterr()
    assert cli("sample", "my.py:picture", "--prompts=table.csv", "--seed=5") == 0
    (warning,) = [line for line in capfd.readouterr().err.splitlines() if line.startswith("warning")]
    assert f"the column '{column}'" in warning
    assert advice in warning


@pytest.mark.integration
def test_the_benchmark_and_a_comparison_name_unused_columns(cli, capfd) -> None:
    Path("table.csv").write_text("prompt,cfg,video\na cat,5,cat.mp4\na dog,5,dog.mp4\n")
    assert cli("bench", "--model=my.py:clip", "--suite=motion", "--prompts=table.csv", "--out=bench") == 0
    warnings = capfd.readouterr().err
    assert (warnings.count("'cfg'"), warnings.count("'video'")) == (1, 1)
    for out in "a", "b":
        assert cli("sample", "my.py:clip", "--prompts=table.csv", f"--out={out}") == 0
    capfd.readouterr()
    assert cli("compare", "a", "b", "--prompts=table.csv") == 0
    assert capfd.readouterr().err.count("'cfg'") == 1


@pytest.mark.parametrize("column", ["control_video", "pose", "edit_image"])
def test_a_column_of_inputs_that_the_model_would_not_get_is_refused(cli, capfd, column: str) -> None:
    Path("table.csv").write_text(f"prompt,{column}\na cat,cat.mp4\n")
    bench = "bench", "--model=my.py:clip", "--suite=motion"
    for command in ("sample", "my.py:clip"), bench, (*bench, "--dry-run"):
        assert cli(*command, "--prompts=table.csv") == 2
        assert f"would not get the file 'cat.mp4' in the column '{column}'" in capfd.readouterr().err


EIGHT = [f"a {word} circle" for word in "red green blue white yellow purple small large".split()]
EDITS = {
    "deleted": EIGHT[:1] + EIGHT[2:],
    "first deleted": EIGHT[1:],
    "first reworded": ["a square", *EIGHT[1:]],
    "inserted": [*EIGHT[:2], "a square", *EIGHT[2:]],
    "repeated": [*EIGHT[:2], EIGHT[5], *EIGHT[2:]],
    "reversed": EIGHT[::-1],
}


@pytest.mark.parametrize("edit", EDITS)
@pytest.mark.integration
def test_an_edited_list_keeps_its_samples_and_equals_a_fresh_folder(cli, edit: str, tiny) -> None:
    command = "sample", tiny("wan2.1"), "--frames=1", "--steps=1", "--prompts=prompts.txt", "--seed=4", "--seed=2"
    Path("prompts.txt").write_text("\n".join(EIGHT))
    assert cli(*command, "--out=out") == 0
    Path("prompts.txt").write_text("\n".join(EDITS[edit]))
    with mock.patch.object(writer, "note_finished", wraps=writer.note_finished) as saved:
        assert cli(*command, "--out=out") == 0
    assert saved.call_count <= 2  # the seeds of one new line
    assert cli(*command, "--out=fresh") == 0
    assert Path("out/manifest.jsonl").read_text() == Path("fresh/manifest.jsonl").read_text()
    files = [{path.name: path.read_bytes() for path in Path(out, "media").glob("*.png")} for out in ("out", "fresh")]
    assert files[0] == files[1]


def test_a_changed_function_keeps_no_sample_of_an_edited_list(cli) -> None:
    """Its file is the same, and so only its samples show the change."""
    Path("my.py").write_text(MODELS.replace("default_rng(seed)", "default_rng(int(Path('weights').read_text()))"))
    for weights, texts in ("1", TEXTS), ("2", TEXTS[1:]):
        Path("weights").write_text(weights)
        Path("prompts.txt").write_text("\n".join(texts))
        assert cli("sample", "my.py:picture", "--prompts=prompts.txt", "--seed=4", "--out=out") == 0
    assert cli("sample", "my.py:picture", "--prompts=prompts.txt", "--seed=4", "--out=fresh") == 0
    assert Path("out/manifest.jsonl").read_text() == Path("fresh/manifest.jsonl").read_text()


@pytest.mark.parametrize("seeds", [(), ("--seed=4",)])
def test_an_edited_list_neither_renames_a_functions_samples_nor_promises_to_keep_them(cli, capfd, seeds) -> None:
    command = "sample", "my.py:picture", "--prompts=prompts.txt", *seeds
    assert cli(*command) == 0
    before = {path.name: path.read_bytes() for path in Path("samples/media").iterdir()}
    Path("prompts.txt").write_text("\n".join(TEXTS[:1] + TEXTS[2:]))
    assert cli(*command) == 0
    assert "unchanged prompt" not in capfd.readouterr().err
    assert {path.name: path.read_bytes() for path in Path("samples/earlier/outdated/media").iterdir()} == before


@pytest.mark.parametrize(("texts", "moved"), [(EDITS["deleted"], 6), (EIGHT[:-1], 0), ([*EIGHT, EIGHT[0]], 0)])
@pytest.mark.integration
def test_prompts_whose_seeds_change_with_their_line_are_announced(cli, capfd, tiny, texts, moved: int) -> None:
    command = "sample", tiny("wan2.1"), "--frames=1", "--steps=1", "--prompts=prompts.txt"
    Path("prompts.txt").write_text("\n".join(EIGHT))
    assert cli(*command) == 0
    Path("prompts.txt").write_text("\n".join(texts))
    capfd.readouterr()
    assert cli(*command) == 0
    assert re.findall(r"(\d+) unchanged prompt", capfd.readouterr().err) == ([str(moved)] if moved else [])
    assert listed("samples") == [(text, number) for number, text in enumerate(texts)]


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ("my.py:clip --prompt=cat", "both"),
        ("my.py:clip --out=clip.mp4", "folder"),
        ("my.py:clip --out=mine", "has a media"),
        ("my.py:clip --image=my.py", "takes no --image"),
        ("my.py:edit", "needs an image"),
        ("mixture", "without a prompt"),
    ],
)
def test_what_cannot_take_effect_is_refused(options, cause, cli, capfd) -> None:
    Path("mine/media").mkdir(parents=True)
    assert cli("sample", "--prompts=prompts.txt", *options.split()) == 2
    assert cause in " ".join(capfd.readouterr().err.split())
    assert not Path("calls").exists()


@pytest.mark.integration
def test_a_sample_equals_that_of_its_prompt_alone_and_another_length_keeps_it(cli) -> None:
    Path("shapes.txt").write_text("a red circle\na blue square")
    model = "sample", "sprites", "--steps=2"
    assert cli(*model, "--frames=1", "--prompts=shapes.txt") == 0
    assert cli(*model, "--frames=1", "--prompt=a blue square", "--seed=1") == 0
    (file,) = Path("samples/media").glob("*-1.png")
    assert np.array_equal(read_video(file).frames, read_video(Path("sample.png")).frames)
    assert cli(*model, "--frames=5", "--prompts=shapes.txt") == 0
    assert [len(read_video(clip).frames) for clip in Path("samples/media").glob("[!.]*")] == [5, 5]
    assert len(list(Path("samples/earlier").rglob("*.png"))) == 2
    assert cli("bench", "--media=samples") == 0
