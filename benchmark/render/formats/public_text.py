"""Prepares text for pages, Markdown and JUnit files, which people publish.

Such a text may quote any path that the user has typed, and an absolute path often has a user's name in it. It may also
quote a model's error, with a token in it. The terminal keeps the whole text.
"""

import os
import re

from pdmd.errors import visible

from ...results.provenance import without_credentials

#: A path begins a word. So there is none in "runs/a", "24/1" or "https://example.org".
WORD_START = r"(?<![\w.:/\\~-])"
#: A folder's name ends here. So /home/jane is not found in /home/janet, /home/jane-2 or /home/jane.old.
NAME_END = r"(?![\w-]|\.\w)"
#: The start of an absolute path: "/" or "C:\".
ROOT = re.compile(rf"{WORD_START}(?:/|[A-Za-z]:[\\/])")
SEPARATOR = re.compile(r"[\\/]")
#: Any number of folders without spaces in their names, such as "runs/wan/".
FOLDERS = re.compile(r"(?:[^\s\\/]+[\\/])*")


def public(value: object) -> str:
    """Return a value as text without absolute paths and credentials, and with its control characters made visible.

    A path in the working folder becomes relative, a path in the home folder begins with ~, and any other path becomes
    its last name. Only the disk tells a path from other text, so a prompt such as "/imagine a cat/dog" stays as it is.
    """
    text = without_credentials(str(value))
    if not ROOT.search(text):
        return visible(text)
    short_names = {os.path.expanduser("~"): "~", os.getcwd(): "."}
    for folder in sorted(short_names, key=len, reverse=True):  # the inner folder first, if one lies in the other
        text = _with_short_name(text, folder, short_names[folder])
    return visible(_without_folders(text))


def _with_short_name(text: str, folder: str, name: str) -> str:
    """Return a text with `name` in place of a folder.

    With the name "~", /home/jane/runs becomes ~/runs. With the name ".", it becomes runs, and /home/jane becomes ".".
    """
    if folder == os.path.dirname(folder):  # it is the root, which holds every path
        return text
    pattern = WORD_START + re.escape(folder)
    if name == ".":
        text = re.sub(pattern + SEPARATOR.pattern, "", text)
    return re.sub(pattern + NAME_END, name, text)


def _without_folders(text: str) -> str:
    """Return a text with each absolute path cut to its last name, so that "/data/runs/a.mp4" becomes "a.mp4".

    Text counts as a path if at least its first folder exists on this machine.
    """
    pieces, position = [], 0
    while root := ROOT.search(text, position):
        end = _end_of_existing_folders(text, root)
        if end is None:  # no path, so the text stays
            pieces.append(text[position : root.end()])
            position = root.end()
        else:  # skip the folders that exist, and any folders after them, which may have been deleted
            pieces.append(text[position : root.start()])
            deleted_folders = FOLDERS.match(text, end)
            position = deleted_folders.end() if deleted_folders else end
    return "".join(pieces) + text[position:]


def _end_of_existing_folders(text: str, root: re.Match[str]) -> int | None:
    """Return the index after the last existing folder of the path that begins at `root`, or None if none exists.

    In "see /my data/gone/a.mp4", that is the index of "gone" if only "/my data/" exists. Only the disk can tell that
    this space belongs to the path.
    """
    end = None
    for separator in SEPARATOR.finditer(text, root.end()):
        if not os.path.isdir(text[root.start() : separator.end()]):
            break
        end = separator.end()
    return end
