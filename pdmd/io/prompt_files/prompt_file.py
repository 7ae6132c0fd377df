"""Reads prompts from a text file with one per line, from JSON, JSON Lines or a table, or from a folder of captions.

Reading has two steps. `raw_rows` recognises the format and parses it. `clean_prompts` then removes what other programs
write around a prompt, such as `--ar 16:9`.

`read_rows` does both. It returns a `Row` for each prompt: the place for error messages, and the values by column.

    ("prompts.txt, line 3", {"text": "a cat", "file_name": "cat.mp4"})

Some small steps are public because pdmd/upgrade/prompts.py builds its readers from them.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from pdmd.errors import UserError, first_line
from pdmd.io.files import decode, parse_json, read_content
from pdmd.io.prompt_files.caption_folder import folder_rows
from pdmd.io.prompt_files.foreign_prompts import (
    NAME_AND_CAPTION,
    NOTE,
    PLACEHOLDER,
    are_file_names,
    split_name,
    split_prompt,
    split_tags,
)
from pdmd.io.prompt_files.image_columns import is_file_column, unused_columns
from pdmd.io.prompt_files.prompt_table import (
    PARQUET,
    PARQUET_ENDING,
    TABLES,
    TEXT,
    Row,
    check_no_joined_rows,
    parquet_columns,
    parquet_rows,
    table_rows,
    title_lines,
)

JSON_ENDINGS = ".jsonl", ".json"
#: The endings of all formats of prompt files. A folder of captions is read too.
FORMATS = ".txt", *JSON_ENDINGS, *TABLES, PARQUET_ENDING
COMMENT = re.compile("#")  # what a comment of a text file begins with
HEADER = re.compile(r"\w+ ?[\t,;|] ?\w+")  # a line such as "file,caption", above file names and captions
#: The magic bytes of binary files, and the advice for each kind.
BINARY = {
    b"PK\3\4": "a workbook or an archive: save it as .csv, or unpack it",
    b"\x1f\x8b": "compressed: unpack it with gunzip",
    b"\x28\xb5\x2f\xfd": "compressed: unpack it with unzstd",
    b"\xd0\xcf\x11\xe0": "a file of Excel or Word: save it as .csv or .txt",
}
#: The endings of text files with a structure that pdmd does not read. Their lines are no prompts.
UNREAD_FORMATS = ".toml", ".yaml", ".yml", ".xml", ".html", ".htm", ".ini", ".json5", ".jsonc", ".ipynb", ".py"
RICH_TEXT = b"{\\rtf"
#: Spaces that text from web pages has, and that tokenizers do not take for spaces.
ODD_SPACES = str.maketrans({"\u00a0": " ", "\u202f": " ", "\u2007": " ", "\u200b": None})
#: The columns of pdmd's own lists, apart from those of files.
OWN_COLUMNS = "text", "id", "tags"
MAX_NAMED_COLUMNS = 20
#: No text encoder reads this many characters, and tokenising such a prompt takes minutes.
LONGEST_PROMPT = 10**6

Log = Callable[[str], object]
#: Turns the lines of a plain text file into prompts: (a row for each line, the file's name, log) -> rows.
LineFilter = Callable[[list[Row], str, Log | None], list[Row]]


def read_rows(path: Path, log: Log | None = None, options: Sequence[str] = ()) -> list[Row]:
    """Return the prompts in a file, or the captions in a folder, without what other programs write around a prompt.

    `log` gets a message about what is left out, including the columns that pdmd does not read. If such a column is
    named like one of the command's `options`, such as "seed", the message points to that option.

    Raises UserError if there is no prompt or the path cannot be read.
    """
    if path.is_dir():
        return clean_prompts(folder_rows(path, log), str(path), log)
    return parse_rows(prompt_content(path), str(path), log, options)


def prompt_content(path: Path) -> bytes:
    """Return a file's bytes, or a folder's captions as JSON Lines. Raises UserError if the path cannot be read."""
    try:
        if path.is_dir():
            return "".join(json.dumps(row) + "\n" for _, row in folder_rows(path)).encode()
        return read_content(path)
    except (OSError, ValueError) as error:  # a NUL in the path raises ValueError
        raise UserError(f"cannot read prompts {path}: {getattr(error, 'strerror', None) or error}") from error


def parse_rows(content: bytes, name: str, log: Log | None = None, options: Sequence[str] = ()) -> list[Row]:
    """Return the prompts in a file's content. The ending of its `name`, in any letter case, usually gives the format.

    In three cases the content decides instead:

    - JSON Lines are recognised under any ending but a table's.
    - A file that is named like a table or JSON, but holds prose, has one prompt per line.
    - In a .txt of JSON objects that have no key for the prompt, each whole line is a prompt. Some models are prompted
      with JSON.

    Blank lines are skipped. Comments (#) in text files and what other programs write around a prompt are left out too,
    with a message to `log`. Raises UserError, naming the file and the line, if there is no prompt or a prompt cannot be
    read.
    """
    ending = Path(name).suffix.lower()
    if ending in UNREAD_FORMATS:
        raise UserError(
            f"cannot read prompts {name}: pdmd does not read {ending}; save them as one of {', '.join(FORMATS)}, such "
            "as a .txt with one prompt per line"
        )
    rows = raw_rows(content, name, with_file_names, log)
    for where, row in rows:
        if len(row["text"]) > LONGEST_PROMPT:
            raise UserError(f"{where}: the prompt has more than {LONGEST_PROMPT:,} characters; shorten or split it")
    if ending in TABLES and not content.startswith(PARQUET):
        check_no_joined_rows(rows)
    prompts = clean_prompts(rows, name, log)
    unknown = _unknown_columns(rows, content) if log else []
    if log and unknown:
        log(f"{name}: {_about_unknown_columns(unknown, rows, options)}")
    return prompts


def raw_rows(
    content: bytes, name: str, filter_lines: LineFilter, log: Log | None = None, titles: bool = True
) -> list[Row]:
    """Recognise a file's format and return its prompts, still with other programs' options and tags.

    `filter_lines` is used only for plain text, and turns its lines into prompts. With `titles`, a table may have lines
    above its header.
    """
    if content.startswith(PARQUET):
        rows = parquet_rows(content, name)
    else:
        rows = _rows_in_text(_decode_text(content, name), name, filter_lines, log, titles)
    if not rows:
        raise UserError(f"{name} is empty; write one prompt per line")
    return rows


def _rows_in_text(text: str, name: str, filter_lines: LineFilter, log: Log | None, titles: bool) -> list[Row]:
    text, ending = _text_and_format(text, name, titles, log)
    if ending in TABLES:
        return table_rows(text, name, TABLES[ending])
    if _is_json(text, ending, name, log):
        values = _json_values(text, name, may_be_one_object=ending == ".json")
        return [(where, _with_prompt_as_text(value, where)) for where, value in values]
    lines = [(where, {"text": line.strip()}) for where, line in _lines(text, name)]
    return filter_lines(lines, name, log)


def _text_and_format(text: str, name: str, titles: bool, log: Log | None) -> tuple[str, str]:
    """Return the text without a table's title, and the file's ending, which is "" if the file is misnamed prose."""
    ending = Path(name).suffix.lower()
    lines_above_header = title_lines(text, TABLES[ending]) if titles and ending in TABLES else 0
    if lines_above_header:
        if log:
            log(f"{name}: {count(lines_above_header, 'line')} above the table's header left out")
        table = text.split("\n", lines_above_header)[-1]
        text = "\n" * lines_above_header + table  # messages keep their line numbers
    elif ending in (*TABLES, ".json") and _is_prose(text, ending):
        if log:
            log(f"{name}: it holds no {'JSON' if ending == '.json' else 'table'}, so each line is a prompt")
        ending = ""  # read it as plain text
    return text, ending


def _decode_text(content: bytes, name: str) -> str:
    """Return a file's text. Raises UserError if it is not plain text, with advice for the common binary formats."""
    if content.startswith(RICH_TEXT):
        raise UserError(f"cannot read prompts {name}: it is rich text (RTF); save it as plain text")
    try:
        return decode(content)
    except ValueError as error:
        for magic_bytes, advice in BINARY.items():
            if content.startswith(magic_bytes):
                raise UserError(f"cannot read prompts {name}: {advice}") from error
        raise UserError(f"cannot read prompts {name}: {error} (pdmd reads {', '.join(FORMATS)})") from error


def _is_json(text: str, ending: str, name: str, log: Log | None) -> bool:
    """Return whether a file that is not a table should be parsed as JSON or JSON Lines."""
    if ending in JSON_ENDINGS:
        return True
    begins_with_object = re.match(r'\s*\{\s*"', text)
    if not begins_with_object:
        return False
    if ending == ".txt" and _are_structured_prompts(text):
        if log:
            log(f"{name}: its JSON has no key such as 'text' or 'prompt', so each whole line is a prompt")
        return False
    return True


def _unknown_columns(rows: Sequence[Row], content: bytes) -> list[str]:
    """Return the columns that have values but that no command reads, such as "seed" or "rating".

    Columns that name images or clips are not among them, because some models do use those.
    """
    filled: dict[str, None] = {}  # an ordered set
    for _, row in rows:
        for column, cell in row.items():
            is_the_prompt = column in TEXT and cell in (row["text"], [row["text"]])
            if cell not in (None, "") and not is_the_prompt:
                filled[column] = None
    unknown = [column for column in filled if column not in OWN_COLUMNS and not is_file_column(column)]
    if content.startswith(PARQUET):  # its rows have only the columns that may be needed
        unknown += [column for column in parquet_columns(content) if column not in filled and column not in TEXT]
    return unknown


def _about_unknown_columns(unknown: Sequence[str], rows: Sequence[Row], options: Sequence[str]) -> str:
    """Return a message that names the `unknown` columns, with advice for those that the user may have meant to work.

    A column with the names of images should be renamed. For a column such as "seed", the command has an option.
    """
    names = _listed_columns(unknown)
    parts = [f"the column {names} is not used" if len(unknown) == 1 else f"the columns {names} are not used"]
    with_files = [column for column in unused_columns(rows, used=()) if column in unknown]
    if with_files:
        parts.append(f"if {with_files[0]!r} has first frames, call it 'image', or 'edit_image' for images to edit")
    other_columns = [column.casefold() for column in unknown if column not in with_files]
    similar = []
    for option in options:
        ends_in_option = rf"(\b|_){option}s?$"  # for "seed", this matches "seeds" and "noise_seed" too
        if any(re.search(ends_in_option, column) for column in other_columns):
            similar.append(f"--{option.replace('_', '-')}")
    if similar:
        parts.append(f"to set a value for all prompts, give {', '.join(similar)}")
    return "; ".join(parts)


def _listed_columns(columns: Sequence[str]) -> str:
    names = ", ".join(map(repr, columns[:MAX_NAMED_COLUMNS]))
    if len(columns) > MAX_NAMED_COLUMNS:
        names += f" and {len(columns) - MAX_NAMED_COLUMNS:,} more"
    return names


def clean_prompts(rows: Iterable[Row], name: str, log: Log | None) -> list[Row]:
    """Return the rows without options, LoRA tags and odd spaces in their prompts. Rows without a prompt are dropped.

    Raises UserError if no row has a prompt.
    """
    prompts = []
    empty_places: list[str] = []
    first_tags: list[str] = []  # one for each prompt that has tags
    for where, row in without_options(rows, name, log):
        text, tags = split_tags(row["text"].translate(ODD_SPACES))
        if tags:
            first_tags.append(tags[0])
        if text.strip():
            prompts.append((where, {**row, "text": text}))
        else:
            empty_places.append(where)
    if not prompts:
        raise UserError(f"{empty_places[0]}: the prompt is empty, and so are all others; fill them in")
    if log and first_tags:
        log(f"{name}: LoRA tags are left out of {count(len(first_tags), 'prompt')}: {first_tags[0]}")
    if log and empty_places:
        log(f"{count(len(empty_places), 'row')} without a prompt left out, such as {empty_places[0]}")
    if log and (problem := placeholder_problem(prompts)):
        log(problem)
    return prompts


def placeholder_problem(rows: Iterable[Row]) -> str:
    """Return a message on the first placeholder in the prompts, such as [trigger]; empty if there is none."""
    for where, row in rows:
        if placeholder := PLACEHOLDER.search(row["text"]):
            return f"{where}: {placeholder[0]} is another trainer's placeholder; replace it by the words that it means"
    return ""


def without_options(rows: Iterable[Row], name: str, log: Log | None) -> list[Row]:
    """Return the rows without other programs' options after the prompt. Raises UserError if a row has only options."""
    prompts = []
    left_out: list[str] = []
    for where, row in rows:
        text, options = split_prompt(row["text"])
        if options:
            if not text:
                raise UserError(f"{where}: it has options but no prompt; write the prompt before them")
            left_out.append(options)
            row = {**row, "text": text}
        prompts.append((where, row))
    if log and left_out:
        log(f"{name}: options of other programs are left out of {count(len(left_out), 'prompt')}: {left_out[0]}")
    return prompts


def count(n: int, noun: str) -> str:
    """Return a number with its noun, such as "1 prompt" or "2,048 prompts"."""
    return f"{n:,} {noun}" if n == 1 else f"{n:,} {noun}s"


def without_comments(rows: list[Row], name: str, log: Log | None) -> list[Row]:
    """Drop the lines that begin with #."""
    return _without_matching(rows, COMMENT, "comment", name, log)


def without_notes(rows: list[Row], name: str, log: Log | None) -> list[Row]:
    """Drop comments and notes such as "Negative prompt: ...", and split off file names at a bar (|)."""
    rows = without_comments(rows, name, log)
    rows = _without_matching(rows, NOTE, "line", name, log)
    return _split_names_at_bars(rows)


def _split_names_at_bars(rows: list[Row]) -> list[Row]:
    """Split lines such as `clip.mp4|a cat` into "file_name" and "text", but only if every line has that form."""
    captions: list[Row] = []
    for where, row in rows:
        name_and_caption = split_name(row["text"])
        if not name_and_caption:  # one ordinary line shows that the file is not a list of captions
            return rows
        file_name, caption = name_and_caption
        captions.append((where, {"file_name": file_name, "text": caption}))
    return captions


def with_file_names(rows: list[Row], name: str, log: Log | None) -> list[Row]:
    """Turn the lines of a text file into prompts. This is the `LineFilter` that pdmd uses today.

    Comments and notes are dropped. If every line begins with a file's name, as in `cat.png|a cat` or `cat.png, a cat`,
    that name is split off. Several bars count as one, as in `cat.png|||a cat`.

    Raises UserError if the lines are only the names of files.
    """
    lines = without_notes(rows, name, log)
    if are_file_names([row["text"] for _, row in lines]):
        raise UserError(f"{name} lists files such as {lines[0][1]['text']}, and no prompts; name the list of captions")
    captions = []
    for where, row in lines:
        is_split_at_bar = "file_name" in row
        captions.append((where, {**row, "text": row["text"].lstrip("| \t")} if is_split_at_bar else row))
    return split_names_at_other_separators(captions)


def split_names_at_other_separators(rows: list[Row]) -> list[Row]:
    """Split lines such as `clip.mp4, a cat` into "file_name" and "text", but only if every line has that form.

    Such a list may begin with a header, which is dropped. Rows that were split at a bar already stay as they are.
    """
    has_header = len(rows) > 1 and HEADER.fullmatch(rows[0][1]["text"])
    body = rows[1:] if has_header else rows
    captions: list[Row] = []
    for where, row in body:
        match = NAME_AND_CAPTION.fullmatch(row["text"])
        is_split_already = "file_name" in row
        if match is None or is_split_already:  # either all lines are split here, or none
            return rows
        caption = match["caption"]
        is_quoted = caption.startswith('"') and caption.endswith('"') and '"' not in caption[1:-1]
        captions.append((where, {"file_name": match["name"], "text": caption[1:-1] if is_quoted else caption}))
    return captions


def _without_matching(rows: list[Row], start: re.Pattern[str], noun: str, name: str, log: Log | None) -> list[Row]:
    """Return the rows whose text does not begin with the pattern `start`. Raises UserError if no row is left.

    `noun` is what messages call a row that is left out.
    """
    left_out = [row["text"] for _, row in rows if start.match(row["text"])]
    if not left_out:
        return rows
    if len(left_out) == len(rows):
        raise UserError(f"{name} has only {noun}s such as {left_out[0][:20]!r}; put such prompts into a .csv or .jsonl")
    if log:
        log(f"{name}: {count(len(left_out), noun)} left out, such as: {left_out[0]}")
    return [(where, row) for where, row in rows if not start.match(row["text"])]


def _is_prose(text: str, ending: str) -> bool:
    """Return whether a file that is named like a table or JSON begins with a plain prompt instead.

    "a cat, asleep" is prose, because it has several words and a space after each comma. "id,prompt" is not.
    """
    first_line_of_text = text.strip().partition("\n")[0]
    if ending == ".json":  # JSON would begin with a list, an object or a string
        return first_line_of_text[:1] not in '[{"'
    cells = re.split("[,;\t]", first_line_of_text)
    has_several_words = any(" " in cell.strip() for cell in cells)
    has_table_syntax = re.search(r'[,;\t](?! )|"', first_line_of_text)  # a separator without a space, or a quote
    return has_several_words and not has_table_syntax


def _are_structured_prompts(text: str) -> bool:
    """Return whether each line of a text is itself a prompt that is written in JSON, such as {"subject": "a cat"}.

    The first line must be an object. No object may have a key such as "text", under which JSON Lines hold a prompt.
    """
    object_by_line = {}
    for number, line in enumerate(text.strip().split("\n")):
        with suppress(ValueError):  # such as a comment, or a prompt in plain words
            value = parse_json(line)
            if isinstance(value, dict):
                object_by_line[number] = value
    begins_with_object = 0 in object_by_line
    return begins_with_object and all(value.keys().isdisjoint(TEXT) for value in object_by_line.values())


def _lines(text: str, name: str) -> Iterator[tuple[str, str]]:
    """Yield the place and the text of each line that is not blank."""
    for i, line in enumerate(text.split("\n"), start=1):
        if line.strip():
            yield f"{name}, line {i}", line


def _json_values(text: str, name: str, may_be_one_object: bool) -> Iterator[tuple[str, Any]]:
    """Yield the place and the JSON value of each prompt in a JSON list, or in JSON Lines.

    With `may_be_one_object`, the text may also be a single object over several lines. That object is one prompt, or
    maps file names to captions.
    """
    is_list = text.lstrip().startswith("[")
    if may_be_one_object or is_list:
        try:
            content = parse_json(text)
        except ValueError as error:
            if is_list:
                raise UserError(f"{name}: not JSON ({first_line(error)})") from error
            # The file may hold one object per line, so fall through to JSON Lines.
        else:
            values = content if is_list else (_captions_by_name(content) or [content])
            for number, value in enumerate(values, start=1):
                yield f"{name}, prompt {number}", value
            return
    yield from _json_lines(text, name)


def _json_lines(text: str, name: str) -> Iterator[tuple[str, Any]]:
    """Yield the place and the JSON value of each line. Raises UserError for a line that is not JSON."""
    for where, line in _lines(text, name):
        try:
            yield where, parse_json(line)
        except ValueError as error:
            form = '{"text": "..."}'
            raise UserError(f"{where}: not JSON ({first_line(error)}); write one object per line, {form}") from error


def _captions_by_name(content: Any) -> list[Any]:
    """Return an object for each caption in JSON such as {"cat.mp4": "a cat"}, with the key as its "file_name".

    Each file may have a caption, an object with a caption, or a list of these. The result is empty for any other JSON,
    such as a single prompt.
    """
    if not isinstance(content, dict) or any(key in content for key in TEXT):
        return []
    rows = []
    for file, captions in content.items():
        for caption in captions if isinstance(captions, list) else [captions]:
            row = {"text": caption} if isinstance(caption, str) else caption
            if not isinstance(row, dict):
                return []
            rows.append({"file_name": file, **row})
    # {"description": "a cat"} has the same form, but a key of only letters is hardly a file's name. It is more likely
    # a single prompt under a key that pdmd does not know, for which `_with_prompt_as_text` will raise an error.
    has_text_under_plain_word = any(isinstance(value, str) and key.isalpha() for key, value in content.items())
    return [] if has_text_under_plain_word else rows


def _with_prompt_as_text(value: Any, where: str) -> dict[str, Any]:
    """Return a JSON value as an object that has its prompt under "text".

    The value is the prompt itself, or an object with one of the keys in TEXT. If it has "text", the other keys do not
    count. Raises UserError if the prompt is missing or ambiguous.
    """
    if isinstance(value, str):
        return {"text": value}
    if not isinstance(value, dict):
        raise UserError(f"{where}: expected an object with text, got {type(value).__name__}")
    keys = ["text"] if "text" in value else [key for key in TEXT if key in value]
    if len(keys) > 1:
        raise UserError(f"{where}: it has {' and '.join(keys)}; call the right one 'text'")
    if not keys:
        own_keys = f"only the keys {_listed_columns(list(value))}" if value else "no keys"
        known = ", ".join(map(repr, TEXT))
        advice = f'write {{"text": "..."}}, or use another of the keys {known}'
        raise UserError(f"{where}: 'text' is missing, and the object has {own_keys}; {advice}")
    (key,) = keys
    text = value[key]
    if text is None:  # a gap that a captioning model has left
        text = ""
    if isinstance(text, list) and len(text) == 1:  # as Open-Sora has it
        text = text[0]
    if not isinstance(text, str):
        advice = 'write {"text": "..."}, with the prompt as a string even if it is JSON itself'
        raise UserError(f"{where}: {key!r} is not a string; {advice}")
    return {**value, "text": text}
