"""Escapes people's text, such as a model's name, so that pdflatex prints it without any package."""

import unicodedata

#: The small Greek letters that LaTeX has a command for, such as \alpha. Unicode spells one of their names "lamda".
GREEK = {letter: unicodedata.name(letter).split()[-1].lower() for letter in "αβγδεζηθικμνξπρστφχψω"} | {"λ": "lambda"}
#: What to write for the characters that LaTeX reads as commands, or that its default font prints as other characters.
REPLACEMENTS = {
    **{character: f"\\{character}" for character in "&%$#_{}"},
    **{letter: f"$\\{name}$" for letter, name in GREEK.items()},
    "\\": r"\textbackslash{}",
    "~": r"\textasciitilde{}",
    "^": r"\textasciicircum{}",
    "<": r"\textless{}",
    ">": r"\textgreater{}",
    "|": r"\textbar{}",
    '"': r"\texttt{\char34}",
    "`": r"\`{}",
    "[": "{[}",  # at the start of a table's row, a bracket or a star would be an option of the line break before it
    "*": "{*}",
    "\xa0": r"\,",
    "×": r"$\times$",
    "–": r"\textendash{}",
    "ß": r"\ss{}",
    "æ": r"\ae{}",
    "Æ": r"\AE{}",
    "œ": r"\oe{}",
    "Œ": r"\OE{}",
    "ø": r"\o{}",
    "Ø": r"\O{}",
    "ł": r"\l{}",
    "Ł": r"\L{}",
}
#: LaTeX's command for each combining accent that its default font has.
ACCENTS = {
    "\N{COMBINING GRAVE ACCENT}": "`",
    "\N{COMBINING ACUTE ACCENT}": "'",
    "\N{COMBINING CIRCUMFLEX ACCENT}": "^",
    "\N{COMBINING TILDE}": "~",
    "\N{COMBINING MACRON}": "=",
    "\N{COMBINING BREVE}": "u",
    "\N{COMBINING DOT ABOVE}": ".",
    "\N{COMBINING DIAERESIS}": '"',
    "\N{COMBINING RING ABOVE}": "r",
    "\N{COMBINING DOUBLE ACUTE ACCENT}": "H",
    "\N{COMBINING CARON}": "v",
    "\N{COMBINING CEDILLA}": "c",
}


def escape(text: str) -> str:
    """Return text as LaTeX in plain ASCII. A character that pdflatex lacks becomes its code, such as [U+5706]."""
    escaped = "".join(map(_escaped_character, unicodedata.normalize("NFC", text)))
    while "--" in escaped:  # two hyphens would merge into a dash
        escaped = escaped.replace("--", "-{}-")
    return escaped


def _escaped_character(character: str) -> str:
    if character in REPLACEMENTS:
        return REPLACEMENTS[character]
    if character.isascii() and character.isprintable():
        return character
    decomposed = unicodedata.normalize("NFD", character)  # é becomes e and an accent
    letter, accent = decomposed[0], decomposed[1:]
    if letter.isascii() and accent in ACCENTS:
        return f"\\{ACCENTS[accent]}{{{letter}}}"
    return f"{{[}}U+{ord(character):04X}]"
