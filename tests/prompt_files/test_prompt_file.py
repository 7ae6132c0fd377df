"""Text as people save it, prompts in every kind of file, and tables that pdmd writes."""

import csv
import hashlib
import io
import json
import os
import re
from decimal import Decimal
from pathlib import Path

import pandas as pd
import pytest

from pdmd.benchmark.judging.gate_files import read_gates
from pdmd.benchmark.samples.manifest import read_manifest
from pdmd.benchmark.suites import get_suite, load_prompts
from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.io.csv_file import csv_text, read_csv, spreadsheet_text
from pdmd.io.files import decode, parse_json, parse_toml
from pdmd.io.prompt_files.prompt_file import Row, parse_rows, prompt_content, read_rows
from pdmd.io.prompt_files.prompt_set import parse_prompts
from pdmd.teachers import Prompts, load_teacher
from pdmd.train.data.batches import Batches
from pdmd.train.data.training_prompts import checksum
from pdmd.upgrade.prompts import READINGS

TEXTS = ["A cat asleep, two dogs", "Ein Hund; müde", "two\u2028rings"]
LINES = "".join(json.dumps({"text": text}) + "\n" for text in TEXTS)
FILES = {
    "a.txt": "\n".join(TEXTS),
    "A.TXT": "\n" + "\n\n".join(TEXTS) + "\n \n",
    "a.jsonl": LINES,
    "a.JSON": LINES,
    "lines": LINES,
    "list.jsonl": json.dumps([{"text": text} for text in TEXTS], indent=1),
    "list.json": json.dumps(TEXTS, indent=1),
    "objects.json": json.dumps([{"caption": text} for text in TEXTS], indent=1),
    "a.csv": "file_name,text\n" + "".join(f'{i}.mp4,"{text}"\n' for i, text in enumerate(TEXTS)),
    "a.CSV": "sep=;\nPrompt;Notes;\n" + "".join(f'"{text}";x;\n;;\n' for text in TEXTS),
    "one.csv": '\ncaption\n"' + '"\n"'.join(TEXTS) + '"\n',
    "a.tsv": "id\tPrompt\n" + "".join(f"{i}\t{text}\n" for i, text in enumerate(TEXTS)),
    "commas.tsv": "id,prompt\n" + "".join(f'{i},"{text}"\n' for i, text in enumerate(TEXTS)),
}
SAVED = {
    "as it is": lambda text: text.encode(),
    "with a mark": lambda text: text.encode("utf-8-sig"),
    "UTF-16": lambda text: text.encode("utf-16"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "CR": lambda text: text.replace("\n", "\r").encode(),
}


def texts(rows: list[Row]) -> list[str]:
    return [row["text"] for _, row in rows]


def read_prompts(path: Path) -> list[str]:
    return texts(read_rows(path))


@pytest.mark.parametrize("name", FILES)
def test_training_and_the_benchmark_read_every_kind_of_file(tmp_path: Path, name: str) -> None:
    for save in SAVED.values():
        (tmp_path / name).write_bytes(save(FILES[name]))
        assert read_prompts(tmp_path / name) == TEXTS
        assert [p.text for p in load_prompts(get_suite("motion"), "open", tmp_path / name).prompts] == TEXTS


@pytest.mark.parametrize(
    ("name", "content", "says"),
    [
        ("a.txt", "Müde".encode("latin-1"), "save it as UTF-8"),
        ("a.txt", "müde".encode("utf-16-le")[1:], "save it as UTF-8"),
        ("a.csv", b"cat\ndog\n", "needs a column called text, prompt or caption; its columns are: cat"),
        ("a.txt", b"# A cat\n#A dog\n", "has only comments"),
        ("a.txt", b"A cat\n--w 832 --h 480\n", "line 2: it has options but no prompt"),
        ("a.csv", b"id;title\n1;A cat\n", "its columns are: id, title"),
        ("a.csv", b"prompt,caption\nA cat,A dog\n", "has prompt and caption"),
        ("a.csv", b"id,text\n1,A cat, asleep\n", "line 2: it has more cells than the first row"),
        ("a.csv", b"id,text\n1,\n", "line 2: the prompt is empty"),
        ("a.csv", b'id,text\n1,"A cat\n', "not a valid table"),
        ("a.csv", b"id,text\n", "a.csv is empty"),
        ("a.json", b'[{"text": "A cat"},\n]', "a.json: not JSON"),
        ("a.json", b'{"title": "A cat"}', "prompt 1: 'text' is missing"),
        ("a.jsonl", b'{"prompt": "A cat", "caption": "A dog"}', "line 1: it has prompt and caption"),
    ],
)
def test_what_cannot_be_read_for_certain_is_refused(tmp_path: Path, name: str, content: bytes, says: str) -> None:
    (tmp_path / name).write_bytes(content)
    for read in (read_prompts, lambda path: load_prompts(get_suite("motion"), "open", path)):
        with pytest.raises(UserError, match="a\\.") as caught:
            read(tmp_path / name)
        assert says in str(caught.value)
        assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("cell", "prompt"),
    [('"OPEN" on a door', '"OPEN" on a door'), ('"a sign', '"a sign'), ('"a ""new"" sign"', 'a "new" sign')],
)
def test_quotation_marks_between_tabs_are_text_unless_they_quote_a_cell(tmp_path: Path, cell: str, prompt: str) -> None:
    """PartiPrompts.tsv has no quoting, and one of its prompts begins with a quoted word. Spreadsheets do quote."""
    (tmp_path / "a.tsv").write_text(f"Prompt\tTopic\n{cell}\tsigns\na cat, asleep\tpets\n")
    assert texts(read_rows(tmp_path / "a.tsv")) == [prompt, "a cat, asleep"]


def test_rows_that_stray_quotation_marks_join_are_refused(tmp_path: Path) -> None:
    (tmp_path / "a.tsv").write_text('Prompt\tTopic\n"Hello on a wall\tx\na ruler of 12"\ty\n')
    with pytest.raises(UserError, match="line 3: quotation marks join several rows"):
        read_rows(tmp_path / "a.tsv")


@pytest.mark.parametrize("name", ["a.toml", "a.yaml", "A.YML", "a.xml"])
def test_the_lines_of_another_structured_format_are_no_prompts(name: str) -> None:
    with pytest.raises(UserError, match=r"does not read .*one of \.txt, \.jsonl"):
        parse_rows(b"width = 832\n", name)


def test_an_inch_mark_in_a_short_row_is_text(tmp_path: Path) -> None:
    (tmp_path / "a.tsv").write_text('Prompt\tTopic\n"OPEN" on a door\tx\na 12" ruler\n')
    assert texts(read_rows(tmp_path / "a.tsv")) == ['"OPEN" on a door', 'a 12" ruler']


def test_a_quoted_cell_of_two_lines_never_becomes_two_prompts(tmp_path: Path) -> None:
    (tmp_path / "a.tsv").write_text('Prompt\tTopic\n"two\nlines"\tx\n"EXIT" on a door\tx\n')
    with pytest.raises(UserError, match="line 4: not a valid table"):
        read_rows(tmp_path / "a.tsv")


LISTS = {
    "a.txt": "# people\nA cat --w 832 --h 480 --d 42 --n blurry, dark\n#A bird\nA dog -- asleep --then up\n",
    "a.jsonl": '{"text": "A cat --ar 16:9 --tile"}\n{"text": "A dog -- asleep --then up"}\n',
    "a.csv": "A cat\nA dog -- asleep --then up\n",
    "a.json": "A cat —v 6.1\nA dog -- asleep --then up\n",
}


@pytest.mark.parametrize("name", LISTS)
def test_what_is_no_prompt_is_left_out_and_logged(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text(LISTS[name])
    said: list[str] = []
    assert texts(read_rows(tmp_path / name, said.append)) == ["A cat", "A dog -- asleep --then up"]
    expected = {"a.txt": "2 comments left out, such as: # people", "a.csv": "each line is a prompt"}
    assert expected.get(name, "options of other programs are left out of 1 prompt: ") in " ".join(said)


#: As other programs write prompts: the web UI of Stable Diffusion and what it saves, trainers, VBench and Open-Sora.
FOREIGN = {
    "flags.txt": '--prompt "A cat" --negative_prompt "blurry, text" --steps 20\n--steps 20 --prompt \'Two "dogs"\'\n',
    "bare.txt": '--prompt A cat --steps 20\n--prompt=Two "dogs"\n',
    "infotext.txt": 'A cat\nNegative prompt: blurry\nSteps: 20, Sampler: Euler a, Seed: 1\n\nTwo "dogs"\n',
    "infotext.json": json.dumps([{"prompt": "A cat\nNegative prompt: blurry\nSteps: 20, Seed: 1"}, 'Two "dogs"']),
    "named.txt": 'clips/1.mp4|A cat\nclips/b 2.MP4 | Two "dogs"\n',
    "vbench.json": json.dumps([{"prompt_en": text, "dimension": ["color"]} for text in ("A cat", 'Two "dogs"')]),
    "opensora.json": json.dumps([{"path": "1.mp4", "cap": [text]} for text in ("A cat", 'Two "dogs"')]),
}


@pytest.mark.parametrize("name", FOREIGN)
def test_prompts_of_other_programs_are_read(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text(FOREIGN[name])
    assert read_prompts(tmp_path / name) == ["A cat", 'Two "dogs"']
    assert [p.text for p in load_prompts(get_suite("motion"), "open", tmp_path / name).prompts] == [
        "A cat",
        'Two "dogs"',
    ]


def test_a_folder_has_a_caption_beside_each_clip(tmp_path: Path) -> None:
    for name, text in {
        "b.txt": "A\n dog ",
        "a.txt": "A cat",
        "license.txt": "MIT",
        "a.mp4": "",
        "b.png": "",
        ".c.txt": "x",
    }.items():
        (tmp_path / name).write_text(text)
    assert [row["file_name"] for _, row in read_rows(tmp_path)] == [str(tmp_path / name) for name in ("a.mp4", "b.png")]
    assert read_prompts(tmp_path) == ["A cat", "A dog"] == texts(parse_rows(prompt_content(tmp_path), "folder"))
    (tmp_path / "a.mp4").unlink()
    (tmp_path / "b.png").unlink()
    assert read_prompts(tmp_path) == ["A cat", "A dog", "MIT"]
    with pytest.raises(UserError, match="has no captions"):
        read_rows(Path(__file__).parents[1] / "support" / "simulation")


SENTENCES = [
    "Un perro —de 3 años— corre", "Un coche —modelo 1950", "a house --built 1950-- by the sea", "a street —no people",
    "a dog -- asleep --then up", "rock-- and 3 rolls", "a|b", "Steps: stone, wet", "10 -- 20 boats",
]  # fmt: skip


@pytest.mark.parametrize("text", SENTENCES)
def test_a_dash_in_a_sentence_is_part_of_it(tmp_path: Path, text: str) -> None:
    (tmp_path / "a.txt").write_text(f"{text}\n")
    (tmp_path / "b.txt").write_text(f"{text} --w 832 --ar 16:9\n")
    assert read_prompts(tmp_path / "a.txt") == read_prompts(tmp_path / "b.txt") == [text]


@pytest.mark.parametrize(
    ("start", "says"), [(b"PK\3\4", "workbook"), (b"\x1f\x8b", "gunzip"), (b"PAR1", "pyarrow|Parquet|parquet")]
)
def test_the_error_for_a_binary_file_names_its_format(tmp_path: Path, start: bytes, says: str) -> None:
    (tmp_path / "prompts").write_bytes(start + b"\0\xff" * 20)
    with pytest.raises(UserError, match=says):
        read_rows(tmp_path / "prompts")


def test_parquet_is_read(tmp_path: Path) -> None:
    import pandas

    pandas.DataFrame({"Caption": ["A cat", None, "A dog"], "fps": [1, 2, 3]}).to_parquet(tmp_path / "a.parquet")
    assert read_prompts(tmp_path / "a.parquet") == ["A cat", "A dog"]


@pytest.mark.parametrize(
    ("name", "content", "trained"),
    [
        ("a.txt", "\ufeffA cat\nA dog", ["\ufeffA cat", "A dog"]),  # by the first release
        ("a.csv", "cat\ndog", ["cat", "dog"]),
        ("a.toml", "# sizes\nwidth = 832", ["width = 832"]),  # by 0.17.0
        ("a.txt", "# people\nA cat --w 832", ["# people", "A cat --w 832"]),
        ("a.txt", "# people\nA cat --w 832", ["A cat"]),
        ("a.txt", "# people\nUn perro —de 3 años— corre", ["Un perro"]),  # by 0.2.0
    ],
)
def test_a_resumed_run_has_the_prompts_that_it_began_with(tmp_path: Path, name: str, content: str, trained) -> None:
    (tmp_path / name).write_text(content)
    config = make_config("phased", "mixture", None, [f"prompts={tmp_path / name}"])
    batches = Batches(load_teacher("mixture"), config, resumed_sha256=checksum([Prompts(trained)]))
    assert batches.main_prompts.prompts.texts == trained


@pytest.mark.skipif(not Path("/dev/fd").exists(), reason="needs pipes with a path")
def test_a_pipe_can_be_read_again_but_is_not_taken_for_the_next() -> None:
    for text in TEXTS:
        reading, writing = os.pipe()
        os.write(writing, text.encode())
        os.close(writing)
        path = Path(f"/dev/fd/{reading}")
        assert read_prompts(path) == read_prompts(path) == [text]
        assert load_prompts(get_suite("motion"), "open", path).prompts[0].text == text
        os.close(reading)


def test_a_file_that_was_saved_again_has_the_same_hash(tmp_path: Path) -> None:
    def sha256(content: bytes, name: str = "a.jsonl") -> str:
        (tmp_path / name).write_bytes(content)
        return load_prompts(get_suite("motion"), "open", tmp_path / name).sha256

    assert sha256(LINES.encode()) == hashlib.sha256(LINES.encode()).hexdigest()
    assert sha256(LINES.encode()) == sha256(LINES.replace("\n", "\r\n").encode("utf-8-sig"))
    assert len({sha256(save(FILES["a.csv"]), "a.csv") for save in SAVED.values()}) == 1
    crlf = LINES.replace("\n", "\r\n").encode()
    assert sha256(crlf) == hashlib.sha256(crlf).hexdigest()  # as results of pdmd 0.1 have it


def test_prompts_without_ids_are_called_after_their_files_or_numbered(tmp_path: Path) -> None:
    def ids(content: str) -> list[str]:
        (tmp_path / "a.csv").write_text(content)
        return [p.id for p in load_prompts(get_suite("motion"), "open", tmp_path / "a.csv").prompts]

    assert ids("id,text\nx,A cat\n") == ["x"]
    assert ids("file_name,text\nclips/0001.mp4,A cat\nclips/0002.mp4,A dog\n") == ["0001", "0002"]
    assert ids("file_name,text\na b.mp4,A cat\n") == ids("text\nA cat\n") == ["p001"]


@pytest.mark.parametrize("save", SAVED.values(), ids=SAVED)
def test_settings_gates_and_manifests_are_read_as_people_save_them(tmp_path: Path, save) -> None:
    path = tmp_path / "file"
    assert decode(save("a\n\nmüde\n")) == "a\n\nmüde\n"
    assert parse_toml(save('a = 1\nb = "ü"\n')) == parse_json(save('{"a": 1,\n"b": "ü"}\n')) == {"a": 1, "b": "ü"}
    path.write_bytes(save("[gate.optical_flow]\nmargin = 0.1\n"))
    assert read_gates(path).user_settings == {"optical_flow": {"margin": 0.1}}
    path.write_bytes(save('{"id": "a", "seed": 0, "file": "ü.mp4", "prompt": ""}\n\n'))
    assert [sample.file for sample in read_manifest(path)] == ["ü.mp4"]


def test_text_in_another_encoding_says_how_to_save_it(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes("# müde".encode("latin-1"))
    for read in (read_gates, read_manifest):
        with pytest.raises(UserError, match="save it as UTF-8"):
            read(path)


CELLS = [
    "=1+1", "+a", "-a cat", "@home", " =1", "\t=1", "'=1", "''@x", "'a'", "a\rb", "a\r", "a\nb", 'a, "b"', "", "\uff1d1"
]  # fmt: skip


def test_text_is_no_formula_and_is_read_back_as_it_was(tmp_path: Path) -> None:
    path = tmp_path / "items.csv"
    path.write_bytes(csv_text([["id", "prompt"], *([str(i), text] for i, text in enumerate(CELLS))]).encode())
    assert [row["prompt"] for row in read_csv(path, ("id",))] == CELLS
    with path.open(encoding="utf-8", newline="") as file:
        cells = [row["prompt"] for row in csv.DictReader(file)]
    assert not [cell for cell in cells if cell.strip()[:1] in {*"=+-@\uff1d"} - {""}]


def test_numbers_stay_numbers() -> None:
    assert csv_text([["a", -1.5, "-0.25", "1e-5", None]]) == "a,-1.5,-0.25,1e-5,\n"


@pytest.mark.parametrize("text", ["'=1", "=1", "'a"])
def test_what_0_1_0_wrote_has_no_apostrophes_of_ours(tmp_path: Path, text: str) -> None:
    (tmp_path / "items.csv").write_text(f"id\n{text}\n")
    assert read_csv(tmp_path / "items.csv", ("id",), plain=True) == [{"id": text}]


def texts_and_notes(path) -> tuple[list[str], list[str]]:
    notes = []
    return [row["text"] for _, row in read_rows(path, notes.append)], notes


@pytest.mark.parametrize(
    ("name", "content", "note"),
    [
        ("p.txt", "a cat, <lora:ink:0.8>, asleep\na dog <lyco:x:1>\n", "LoRA tags are left out of 2 prompts"),
        ("p.txt", "a\u00a0cat, asleep\na\u202fdog\u200b\n", None),
        ("p.csv", 'id,text\n1,"a cat, asleep"\n2,\n3,a dog\n', "1 row without a prompt left out"),
        ("p.jsonl", '{"text": "a cat, asleep"}\n{"text": null}\n{"text": ""}\n{"text": "a dog"}\n', "2 rows without"),
        ("p.csv", "Our captions\nby a model, in May\nid;text\n1;a cat, asleep\n2;a dog\n", "2 lines above the table"),
    ],
)
def test_what_is_not_a_prompt_is_left_out_and_named(tmp_path, name, content, note):
    (tmp_path / name).write_text(content, encoding="utf-8")
    texts, notes = texts_and_notes(tmp_path / name)
    assert texts == ["a cat, asleep", "a dog"]
    assert [note in line for line in notes] == [True] * bool(note)


def test_a_run_of_the_last_release_finds_its_prompts_again(tmp_path):
    (tmp_path / "p.txt").write_text("1.png\ta\u00a0cat <lora:ink:0.8> --ar 16:9\n", encoding="utf-8")
    readings = [read(tmp_path / "p.txt")[0][1]["text"] for read in READINGS]
    assert readings[:5] == ["a cat", "a cat", "a cat", "1.png a cat", "1.png\ta\u00a0cat <lora:ink:0.8>"]


def test_folders_may_have_subfolders_or_lists(tmp_path):
    for folder, animal in ("captions/5_cats", "cat"), ("captions/10_dogs", "dog"), ("captions/@eaDir", "thumbnail"):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "000.mp4").touch()
        (tmp_path / folder / "000.txt").write_text(f"a {animal}\nin the\nevening\n")
    prompts = load_prompts(get_suite("motion"), "open", tmp_path / "captions").prompts
    assert {p.id: p.text for p in prompts} == {
        "10_dogs_000": "a dog in the evening",
        "5_cats_000": "a cat in the evening",
    }
    (tmp_path / "lists").mkdir()
    (tmp_path / "lists/animals.txt").write_text("a cat\na dog\na hen\n")
    assert texts_and_notes(tmp_path / "lists")[0] == ["a cat", "a dog", "a hen"]


def test_rich_text_is_named(tmp_path):
    (tmp_path / "p.txt").write_text(r"{\rtf1\ansi a cat}")
    with pytest.raises(UserError, match="rich text"):
        read_rows(tmp_path / "p.txt")


def test_tables_go_to_excel_and_come_back(tmp_path):
    (tmp_path / "ours.csv").write_text(spreadsheet_text([["prompt"], ["一只猫"]]), encoding="utf-8")
    assert (tmp_path / "ours.csv").read_bytes().startswith(b"\xef\xbb\xbf")
    assert read_csv(tmp_path / "ours.csv", ["prompt"]) == [{"prompt": "一只猫"}]
    assert "prompt" in next(csv.DictReader((tmp_path / "ours.csv").read_text(encoding="utf-8").splitlines()))
    (tmp_path / "german.csv").write_text("prompt;flow;noise\na cat, asleep;1,5;2,5E-05\n")
    assert read_csv(tmp_path / "german.csv", ["flow"]) == [
        {"prompt": "a cat, asleep", "flow": "1.5", "noise": "2.5e-05"}
    ]


STRUCTURED = [json.dumps({"scene": scene, "subjects": [{"text": "OPEN"}]}) for scene in ("a shop", "a bar")]


def test_each_line_of_a_txt_is_a_prompt_even_if_it_is_json() -> None:
    """Some models are prompted with JSON. The message is for a user whose JSON Lines only have an unknown key."""
    messages: list[str] = []
    rows = parse_rows("\n".join(STRUCTURED).encode(), "a.txt", messages.append)
    assert [row["text"] for _, row in rows] == STRUCTURED
    assert len(messages) == 1
    rows = parse_rows("\n".join([*STRUCTURED, "# plain words", "a cat"]).encode(), "a.txt")
    assert [row["text"] for _, row in rows] == [*STRUCTURED, "a cat"]


@pytest.mark.parametrize("key", ["text", "prompt", "caption"])
def test_a_txt_of_json_lines_gives_the_prompts_under_their_key(key: str) -> None:
    content = "\n".join(json.dumps({key: prompt, "seed": 3}) for prompt in STRUCTURED)
    rows = parse_rows(content.encode(), "a.txt")
    assert [(row["text"], row["seed"]) for _, row in rows] == [(prompt, 3) for prompt in STRUCTURED]


@pytest.mark.parametrize(("name", "second_line"), [("a.jsonl", STRUCTURED[1]), ("a.txt", '{"text": "a cat"}')])
def test_json_lines_with_a_row_that_lacks_its_prompt_are_refused(name: str, second_line: str) -> None:
    with pytest.raises(UserError, match=r'line 1: .*\{"text"'):
        parse_rows(f"{STRUCTURED[0]}\n{second_line}".encode(), name)


@pytest.mark.parametrize("bars", ["|", "||", "|||", " ||| "])
def test_any_run_of_bars_separates_an_image_from_its_prompt(tmp_path, bars: str) -> None:
    file = tmp_path / "list.txt"
    file.write_text(f"1.jpg{bars}a cat | asleep\n")
    assert [row for _, row in read_rows(file)] == [{"file_name": "1.jpg", "text": "a cat | asleep"}]


def test_a_run_that_began_with_bars_in_its_prompts_can_find_them_again(tmp_path) -> None:
    file = tmp_path / "list.txt"
    file.write_text("1.jpg|||a cat\n")
    assert READINGS[2](file)[0][1] == {"file_name": "1.jpg", "text": "||a cat"}


@pytest.mark.parametrize(
    ("name", "content", "unused"),
    [
        ("list.csv", "id,Prompt,image,Edit Image\n1,a cat --ar 16:9,1.png,2.png", []),
        ("list.csv", "case,prompt,ref\n1,a cat,1.png", ["case", "ref"]),
        ("list.jsonl", '{"cap": ["a cat"], "tags": ["x"], "note": null}', []),
        ("list.jsonl", '{"text": "a cat", "caption": "a dog"}\n{"text": "a fox", "seed": 0}', ["caption", "seed"]),
    ],
)
def test_the_columns_that_no_command_reads_are_named(tmp_path, name: str, content: str, unused: list[str]) -> None:
    (tmp_path / name).write_text(content)
    warnings: list[str] = []
    read_rows(tmp_path / name, warnings.append)
    lists = [warning.partition("not used")[0] for warning in warnings if "not used" in warning]
    assert re.findall(r"'(\w+)'", "".join(lists)) == unused


def test_the_unread_columns_of_parquet_are_named(tmp_path) -> None:
    pytest.importorskip("pyarrow")
    table = pd.DataFrame({"Prompt": ["a cat"], "seed": [1], "image": ["1.png"], "image_url": ["x"]}, index=["row"])
    table.to_parquet(tmp_path / "list.parquet")
    warnings: list[str] = []
    read_rows(tmp_path / "list.parquet", warnings.append)
    (warning,) = warnings
    assert re.findall(r"'(\w+)'", warning) == ["image_url", "seed"]


def test_json_without_a_known_key_names_its_keys_and_the_known_ones() -> None:
    with pytest.raises(UserError, match=r"keys 'idx', 'description'; .*'prompt', 'caption', 'prompt_en', 'cap'"):
        parse_rows(b'[{"idx": 1, "description": "a cat"}]', "a.json")


@pytest.mark.parametrize(("id", "expected"), [("0", "0"), ("7.0", "7"), ("1.5", None), ("true", None)])
def test_only_a_whole_number_is_an_id(id: str, expected: str | None) -> None:
    content = f'{{"id": {id}, "text": "a cat"}}'.encode()
    if expected:
        assert parse_prompts(content, "a.jsonl", "open", 0).prompts[0].id == expected
    else:
        with pytest.raises(UserError, match="line 1: 'id'"):
            parse_prompts(content, "a.jsonl", "open", 0)


def parquet_of(**columns) -> bytes:
    import pyarrow
    import pyarrow.parquet

    content = io.BytesIO()
    pyarrow.parquet.write_table(pyarrow.table(columns), content)
    return content.getvalue()


def test_parquet_is_read_in_its_other_types() -> None:
    pyarrow = pytest.importorskip("pyarrow")
    files = pyarrow.array(["cat.png", "dog.png"]).dictionary_encode()
    for texts in [["a cat"], ["a dog"]], [b"a cat", b"a dog"]:
        content = parquet_of(cap=texts, id=[Decimal(7), Decimal(8)], image=files)
        prompts = parse_prompts(content, "a.parquet", "open", 0).prompts
        assert [(p.id, p.text, p.image) for p in prompts] == [("7", "a cat", "cat.png"), ("8", "a dog", "dog.png")]


@pytest.mark.parametrize(("texts", "refusal"), [([["a", "b"]], "has 2 values"), ([1], "type int"), ([], "is empty")])
def test_parquet_without_one_text_in_each_row_is_refused(texts, refusal) -> None:
    pytest.importorskip("pyarrow")
    with pytest.raises(UserError, match=refusal):
        parse_rows(parquet_of(caption=texts), "a.parquet")
