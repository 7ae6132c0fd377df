"""Separates a prompt from what other programs write around it.

People bring prompts from Midjourney, Stable Diffusion web UI and other trainers. Their lines may have options
(`a cat --ar 16:9`), notes (`Negative prompt: ...`), LoRA tags (`<lora:ink:0.8>`), or a file's name before the caption.
"""

import re
import shlex
from collections.abc import Sequence

#: Where an option can begin: `--ar`, or `—ar` if a keyboard made one dash of the two.
OPTION_START = re.compile(r"(?<!\S)(?:--|—)(?=[a-z])", re.IGNORECASE)
#: What is certainly an option, as Midjourney, sd-scripts and others write them. The pattern has three alternatives:
#: - any name, alone or with a number or a quoted value: `--tile`, `--w 832`, `--ar 16:9`;
#: - one of Midjourney's names with a number, after a long dash: `—v 6.1`. Any other long dash is probably punctuation;
#: - one of the names that take free text: `--n blurry, dark`.
OPTION = re.compile(
    r"--\w+([\s=]+(-?[\d.][\w.:*/%]*|\"[^\"]*\"))?|—(ar|c|chaos|iw|niji|q|s|seed|stylize|v|w)\s+[\d.][\d.:]*"
    r"|--(n|no|neg|negative_prompt|i|ei|ci|cn|ctr|style|[cs]ref)\s.*",
    re.IGNORECASE | re.DOTALL,
)
#: Any name with one word as its value, such as `--sampler euler`. It counts only if an OPTION comes before it.
UNKNOWN_OPTION = re.compile(r"--\w+[\s=]+\S+", re.ASCII)
#: The prompt itself as an option, in a line that consists of a command's arguments.
PROMPT_OPTION = re.compile(r"--prompt[\s=]+(.*)", re.DOTALL)
#: What image programs write in the lines under a prompt.
NOTE = re.compile(r"^\s*(?:Negative prompt:|Steps: \d+, )", re.IGNORECASE | re.MULTILINE)
#: A command of Stable Diffusion web UI within a prompt, such as <lora:ink:0.8>.
TAG = re.compile(r"<(?:lora|lyco|hypernet):[^<>]*>", re.IGNORECASE)
#: What other trainers replace by a LoRA's trigger word or by an image's caption, such as [trigger] in AI Toolkit.
PLACEHOLDER = re.compile(r"[\[{<]+trigger([ _-]?words?)?[\]}>]+|\[(name|filewords)\]", re.IGNORECASE)
#: The emphasis of web UIs and of Compel: (red:1.2), ((red)), (red)1.2, (red)++, and [fox:dog:0.5]. A time such as
#: (at 9:05) and a ratio such as (16:9) do not match. Emphasis is not removed here;
#: teachers/prompt_text.py looks for it.
WEIGHT = re.compile(
    r"\([^()]+:\s*-?\d?\.\d+\s*\)|\([^()]*[^()\d]:\s*-?[0-2]\s*\)|\(\([^()]+\)\)|\([^()]+\)(?:\d?\.\d+|\+\+)"
    r"|\[[^\[\]:]*:[^\[\]:]*:\s*\d?\.\d+\]"
)
#: The endings of clips and images, by which a file's name is recognised.
MEDIA = (".mp4", ".mov", ".mkv", ".avi", ".webm", ".gif", ".png", ".jpg", ".jpeg", ".webp")
#: A file's name and its caption, such as `clip.mp4|what it shows`, with any separator. Flickr's lists number the
#: captions of an image, as in `image.jpg#0`.
NAME_AND_CAPTION = re.compile(
    rf"\"?(?P<name>[^\t|\"]+?(?:{'|'.join(map(re.escape, MEDIA))}))(?:#\d+)?\"?[\s|,;:=]+(?:- )?(?P<caption>.*)",
    re.IGNORECASE,
)


def split_prompt(text: str) -> tuple[str, str]:
    """Return the prompt in a text, and the options and notes that another program has added to it.

    For example, "a cat --ar 16:9" gives ("a cat", "--ar 16:9"). The second string is empty if nothing was added.
    """
    prompt, notes, options = text, "", ""
    note = NOTE.search(text) if ":" in text else None
    if note:
        prompt, notes = text[: note.start()].rstrip(), text[note.start() :].strip()
    if "--" in prompt or "—" in prompt:
        prompt, options = _split_options(prompt)
    if options and notes:
        return prompt, f"{options} {notes}"
    return prompt, options or notes


def split_tags(text: str) -> tuple[str, list[str]]:
    """Return the prompt without its LoRA tags and the commas that they leave behind, and the tags.

    For example, "a cat, <lora:ink:0.8>, asleep" gives ("a cat, asleep", ["<lora:ink:0.8>"]).
    """
    tags = TAG.findall(text)
    if not tags:
        return text, []
    rest = " ".join(TAG.sub(" ", text).split())
    return re.sub(r" ?,( ?,)*", ",", rest).strip(" ,"), tags


def _split_options(text: str) -> tuple[str, str]:
    """Return the prompt, and the options after it. An option counts only if nothing but options follows it.

    If the text is a command's arguments, as in `--prompt "a cat" --seed 1`, the second string is the whole text.
    """
    prompt_option = PROMPT_OPTION.search(text) if text.startswith("--") else None
    if prompt_option:
        return _first_argument(prompt_option[1]), text

    # Walk backwards over the possible options, and stop at the first that turns out to be a part of a sentence.
    # An UNKNOWN_OPTION is only passed over. It is cut off if the walk then reaches a certain OPTION, as in
    # "a cat --ar 16:9 --sampler euler", but it stays in "a cat --sampler euler".
    starts = [match.start() for match in OPTION_START.finditer(text)]
    prompt_end = candidate_end = len(text)
    for start in reversed(starts):
        candidate = text[start:candidate_end].strip()
        if OPTION.fullmatch(candidate):
            prompt_end = start
        elif not UNKNOWN_OPTION.fullmatch(candidate):
            break
        candidate_end = start
    return text[:prompt_end].rstrip(), text[prompt_end:].strip()


def _first_argument(arguments: str) -> str:
    """Return the value that a command's arguments begin with: a quoted string, or the words before the next option."""
    if arguments.startswith(("'", '"')):
        try:
            return shlex.split(arguments)[0]
        except ValueError:  # the quotation mark is not closed
            arguments = arguments[1:]
    return re.split(r"\s--(?=[a-z])", arguments, maxsplit=1)[0].strip()


def are_file_names(lines: Sequence[str]) -> bool:
    """Return whether each line is the path of a clip or an image, as in a data set's videos.txt.

    A line with spaces counts only if it has a folder too, since a prompt may end in a name such as IMG_1024.jpg.
    """
    for line in lines:
        is_path = "/" in line or "\\" in line or " " not in line
        if not (is_path and line.lower().endswith(MEDIA)):
            return False
    return bool(lines)


def split_name(line: str) -> tuple[str, str] | None:
    """Return the file's name and the caption in a line such as `clip.mp4|caption`, or None for any other line."""
    name, _, caption = (part.strip() for part in line.partition("|"))
    return (name, caption) if caption and name.lower().endswith(MEDIA) else None
