"""What other programs write into a line of prompts: options, a negative prompt, the name of a clip."""

from __future__ import annotations

import re
import shlex

#: Where an option can begin: `--ar`, or `—ar` if a keyboard made one dash of the two.
OPTION_START = re.compile(r"(?<!\S)(?:--|—)(?=[a-z])", re.IGNORECASE)
#: `--tile`, `--w 832`, `--ar 16:9`, `—v 6.1` and `--n blurry, dark`, as Midjourney, sd-scripts and others have them. A
#: dash is more often one of a sentence, so only Midjourney's options with numbers may begin with it.
OPTION = re.compile(
    r"--\w+([\s=]+(-?[\d.][\w.:*/%]*|\"[^\"]*\"))?|—(ar|c|chaos|iw|niji|q|s|seed|stylize|v|w)\s+[\d.][\d.:]*"
    r"|--(n|no|neg|negative_prompt|i|ei|ci|cn|ctr|style|[cs]ref)\s.*",
    re.IGNORECASE | re.DOTALL,
)
#: Also an option, if there is another one before it.
UNKNOWN_OPTION = re.compile(r"--\w+[\s=]+\S+", re.ASCII)
PROMPT_OPTION = re.compile(r"--prompt[\s=]+(.*)", re.DOTALL)
#: What image programs write in the lines under a prompt.
NOTE = re.compile(r"^\s*(?:Negative prompt:|Steps: \d+, )", re.IGNORECASE | re.MULTILINE)
#: A command of Stable Diffusion web UI within a prompt, such as <lora:ink:0.8>.
TAG = re.compile(r"<(?:lora|lyco|hypernet):[^<>]*>", re.IGNORECASE)
#: The emphasis of web UIs and of Compel: (red:1.2), ((red)), (red)1.2, (red)++, and [fox:dog:0.5]. A time such as
#: (at 9:05) and a ratio such as (16:9) are no weights.
WEIGHT = re.compile(
    r"\([^()]+:\s*-?\d?\.\d+\s*\)|\([^()]*[^()\d]:\s*-?[0-2]\s*\)|\(\([^()]+\)\)|\([^()]+\)(?:\d?\.\d+|\+\+)"
    r"|\[[^\[\]:]*:[^\[\]:]*:\s*\d?\.\d+\]"
)
#: `clip.mp4|what it shows`.
MEDIA = (".mp4", ".mov", ".mkv", ".avi", ".webm", ".gif", ".png", ".jpg", ".jpeg", ".webp")
#: The same with any separator. Flickr's lists number the captions of an image, as in `image.jpg#0`.
NAME_AND_CAPTION = re.compile(
    rf"\"?(?P<name>[^\t|\"]+?(?:{'|'.join(map(re.escape, MEDIA))}))(?:#\d+)?\"?[\s|,;:=]+(?:- )?(?P<caption>.*)",
    re.IGNORECASE,
)


def split_prompt(text: str) -> tuple[str, str]:
    """The prompt in a text, and the options and notes of another program; empty if there are none."""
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
    """The prompt without its LoRA tags and the commas that they leave behind, and the tags."""
    tags = TAG.findall(text)
    if not tags:
        return text, []
    rest = " ".join(TAG.sub(" ", text).split())
    return re.sub(r" ?,( ?,)*", ",", rest).strip(" ,"), tags


def _split_options(text: str) -> tuple[str, str]:
    """The prompt and the options after it. An option counts only if nothing but options follows it."""
    prompt_option = PROMPT_OPTION.search(text) if text.startswith("--") else None
    if prompt_option:
        return _first_argument(prompt_option[1]), text

    # Walk backwards over the possible options, and stop at the first that turns out to be a part of a sentence.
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


def split_name(line: str) -> tuple[str, str] | None:
    """The file's name and the caption in `clip.mp4|caption`; None for other lines."""
    name, _, caption = (part.strip() for part in line.partition("|"))
    return (name, caption) if caption and name.lower().endswith(MEDIA) else None
