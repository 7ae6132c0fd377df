"""`words_right`: its rules, what the reader makes of rendered words, and images or prompts without a value."""

import json
from pathlib import Path

import pytest
from matplotlib import get_data_path
from PIL import Image, ImageDraw, ImageFont

from pdmd import compare
from pdmd.benchmark.metrics.quality.words_right import asked_words, word_accuracy, words_right
from pdmd.benchmark.results import schema
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.suites import get_suite

FONT = Path(get_data_path()) / "fonts" / "ttf" / "DejaVuSans-Bold.ttf"


def test_asked_words_are_those_in_double_quotation_marks() -> None:
    assert asked_words("The baker's sign: \"Don't panic & eat\" and “Café 24”") == [
        "Don't",
        "panic",
        "eat",
        "Café",
        "24",
    ]
    assert asked_words("A sign") == []


@pytest.mark.parametrize(
    ("words", "lines", "share"),
    [
        ("OPEN 24 hours", ["open 24 Hours!"], 1),
        ("OPEN 24 hours", ["Open24", "hours"], 1),  # spaces do not count
        ("OPEN 24 hours", ["hours", "24", "OPNE"], 2 / 3),
        ("the cat the dog", ["the cat", "dog"], 3 / 4),  # each letter that was read counts once
        ("art party", ["party"], 1 / 2),  # the longer word takes them
        ("now", ["n", "ow"], 0),  # a word stands in one box
        ("ab", ["a x b".replace("x", "xy")], 0),
        ("ac xy", ["axyc"], 1 / 2),  # what is left of a box is not joined
        ("stop", [], 0),
    ],
)
def test_words_right(words: str, lines: list[str], share: float) -> None:
    assert words_right(words.split(), lines) == pytest.approx(share)


def test_cvtgs_word_accuracy_excuses_a_repeated_word_and_wants_spaces() -> None:
    assert word_accuracy("the cat the dog".split(), ["the cat", "dog"]) == 1
    assert word_accuracy("the cat".split(), ["thecat"]) == 0


def draw(path: Path, text: str) -> None:
    image = Image.new("RGB", (320, 320), (235, 225, 200))
    ImageDraw.Draw(image).text((30, 120), text, font=ImageFont.truetype(FONT, 44), fill=(30, 30, 80))
    image.save(path)


@pytest.mark.long
def test_images_of_words_of_nothing_and_of_other_scripts(tmp_path) -> None:
    texts = {"a": 'A sign: "Fresh bread"', "b": 'A sign: "Exit"', "c": 'A sign: "Хлеб"', "d": "A sign"}
    rows = [json.dumps({"id": key, "text": text}) for key, text in texts.items()]
    (tmp_path / "p.jsonl").write_text("\n".join(rows), encoding="utf-8")
    (tmp_path / "made").mkdir()
    for key, drawn in {"a": "Fresh\nbraed", "b": "", "c": "", "d": ""}.items():
        draw(tmp_path / "made" / f"{key}_0.png", drawn)
    request = {"media": [tmp_path / "made"], "prompts": tmp_path / "p.jsonl", "quiet": True}
    (path,) = run_suite(Request(get_suite("text"), [], tmp_path / "out", **request))
    saved = read_saved(path)
    assert {row["id"]: row["words_right"] for row in saved.prompts} == {"a": "0.5", "b": "0.0", "c": "", "d": ""}
    assert saved.items[0]["read"] == "Fresh | braed"
    metric = saved.result.metric("words_right")
    assert metric is not None
    assert (metric.value, metric.n, metric.missing) == (0.25, 2, 2)
    assert metric.details["cvtg_2k_word_accuracy"] == pytest.approx(0.25)
    assert "does not know 'Х', which the prompt asks for" in schema.load(path).problems["c"]["words_right"]
    assert "has no words in quotation marks" in schema.load(path).problems["d"]["words_right"]
    assert "Fresh | braed" in path.with_name("report.html").read_text(encoding="utf-8")
    comparison = compare(path, path)
    assert comparison.passed
    assert any("no value in 2 of 4 prompts (c, d)" in caveat for caveat in comparison.caveats)
