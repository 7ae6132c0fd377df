"""A benchmark of editing reads the file that the student was trained on, so it must edit the same images."""

from pathlib import Path

from pdmd.benchmark.media.first_frames import named_files
from pdmd.benchmark.media.generate import _read_images
from pdmd.benchmark.suites import parse_prompts
from pdmd.media import write_png
from tests.support.stock_pipelines import picture


def test_a_benchmark_edits_the_sources_and_not_the_results(tmp_path: Path) -> None:
    for seed, name in enumerate(["a.png", "b.png", "after.png"]):
        write_png(tmp_path / name, picture(seed))
    file = tmp_path / "edits.jsonl"
    file.write_text('{"prompt": "make it rain", "image": "after.png", "edit_image": ["a.png", "b.png"]}')
    (prompt,) = named_files(parse_prompts(file.read_bytes(), str(file), "open", 1), file, edits=True).prompts
    first, second = _read_images(prompt.first_frame)
    assert (first == picture(0)).all()
    assert (second == picture(1)).all()
