"""Composes the captions that a run trains on if the user gives no file of prompts. The entry point is `compose`.

The material is prompts/scenes.txt, which has scenes whose sentences belong together. A scene begins with `== NAME`, and
each of its lines is `KIND: TEXT`. A scene can have several lines of each kind:

    main      an action: what happens
    place     a detail of the surroundings
    light     the lighting
    view      the framing, such as a close-up
    move      a camera move
    short     a whole caption of a few words
    together  a flag: the scene's actions can happen at the same time
    drawn     a flag: the view names a style of drawing, so a long caption always includes the view

A caption is one action with a random selection of the scene's other sentences. It gets fewer sentences if the teacher's
text encoder would cut it off.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from importlib.resources import files
from itertools import count
from random import Random

#: `{red|blue}` is a random choice. Choices in a line that have the same number agree: `{1:She|He} ... {1:her|his}`.
CHOICE = re.compile(r"\{(?:(\d):)?([^{}]*)\}")
# The probabilities that a caption ...
P_SHORT = 0.12  # is as short as users type them
P_LIGHT = 0.95  # describes the light, if it is long
P_CAMERA_MOVE = 0.65  # has a camera move, if it is for a clip
P_VIEW = 0.6  # describes the view although it has a camera move
P_VIEW_FIRST = 0.4  # begins with the view, if it describes the view
P_SECOND_ACTION = 0.5  # has a second action, if the scene's actions can happen together
#: How many sentences about the place a long caption has; each entry is equally likely.
PLACE_SENTENCES = (1, 2, 2, 3, 3)
#: How the sentence about a second action begins.
SECOND_ACTION_OPENINGS = (
    "In the background, ",
    "Further back, ",
    "A few steps away, ",
    "Not far from there, ",
    "Meanwhile, ",
)


#: The parts of a caption, from the most to the least important. A shortened caption keeps the important parts.
ACTION, MOVE, VIEW, LIGHT, PLACE, SECOND_ACTION = range(6)

#: The texts of a scene's lines, by their kind, such as "main" or "light".
Scene = dict[str, list[str]]
#: A sentence of a caption: which part it is, such as LIGHT, and its text.
Sentence = tuple[int, str]
#: A function that says whether a teacher's text encoder reads all of a caption.
Fits = Callable[[str], bool]


def compose(n: int, seed: int, clips: bool, fits: Fits | None = None) -> list[str]:
    """Return at most n distinct captions. The same seed gives the same captions.

    The captions are made in turns. Each turn makes one caption of every scene, with the scene's next action. The turns
    stop early once most new captions are duplicates, and then there are fewer than n captions.

    Only captions for `clips` have camera moves. `fits` says whether the text encoder reads all of a caption, and a
    caption that is too long loses sentences.
    """
    rng = Random(seed)
    captions: dict[str, None] = {}  # a set that keeps its order
    scenes = [(scene, shuffled(scene["main"], rng)) for scene in read_scenes()]
    for turn in count():
        count_before = len(captions)
        for scene, actions in shuffled(scenes, rng):
            # This turn's action comes first. The list is repeated so that even the last action has a second after it.
            from_this_turn = actions[turn % len(actions) :] + actions
            sentences = _draw_sentences(scene, from_this_turn, rng, clips)
            caption = _joined(sentences)
            if fits and not fits(caption):
                caption = _shortened(sentences, fits) or _short_line(scene, caption)
            captions[caption] = None
        mostly_duplicates = len(captions) - count_before < len(scenes) / 2
        if len(captions) >= n or mostly_duplicates:
            break
    return list(captions)[:n]


@cache
def read_scenes() -> list[Scene]:
    scenes: list[Scene] = []
    for line in files("pdmd.prompts").joinpath("scenes.txt").read_text(encoding="utf-8").splitlines():
        if line.startswith("=="):
            scenes.append({})
        elif line and not line.startswith("#"):
            name, _, text = line.partition(": ")
            scenes[-1].setdefault(name, []).append(text)
    return scenes


def _draw_sentences(scene: Scene, actions: list[str], rng: Random, clips: bool) -> list[Sentence]:
    """Return the sentences of a random caption about `actions[0]`. Some captions also mention `actions[1]`.

    With the probability P_SHORT, the caption is one of the scene's short lines instead.
    """
    if rng.random() < P_SHORT:
        return [(ACTION, fill_choices(pick(scene["short"], rng), rng))]

    places = scene.get("place", [])
    place_order = shuffled(range(len(places)), rng)
    chosen_places = place_order[: pick(PLACE_SENTENCES, rng)]

    lines = [(ACTION, actions[0])]
    if "together" in scene and rng.random() < P_SECOND_ACTION:
        second = fill_choices(actions[1], rng)
        lines.append((SECOND_ACTION, pick(SECOND_ACTION_OPENINGS, rng) + second[0].lower() + second[1:]))
    lines += [(PLACE, places[i]) for i in sorted(chosen_places)]
    if rng.random() < P_LIGHT:
        lines.append((LIGHT, pick(scene["light"], rng)))

    camera_moves = clips and "move" in scene and rng.random() < P_CAMERA_MOVE
    if "drawn" in scene or not camera_moves or rng.random() < P_VIEW:
        position = 0 if rng.random() < P_VIEW_FIRST else len(lines)
        lines.insert(position, (VIEW, pick(scene["view"], rng)))
    if camera_moves:
        lines.append((MOVE, pick(scene["move"], rng)))
    return [(part, fill_choices(line, rng)) for part, line in lines]


def _joined(sentences: Iterable[Sentence]) -> str:
    """Return the sentences as one text. No space follows a Chinese full stop."""
    return " ".join(text for _, text in sentences).replace("。 ", "。")


def _shortened(sentences: Sequence[Sentence], fits: Fits) -> str:
    """Return the action with as many of the other sentences as fit, or "" if the action alone is too long.

    The sentences are tried from the most to the least important, but keep their order in the caption.
    """
    chosen: list[Sentence] = []
    for candidate in sorted(sentences, key=lambda sentence: sentence[0]):
        part, _ = candidate
        with_candidate = [sentence for sentence in sentences if sentence in chosen or sentence == candidate]
        if fits(_joined(with_candidate)):
            chosen = with_candidate
        elif part == ACTION:
            break
    return _joined(chosen)


def _short_line(scene: Scene, caption: str) -> str:
    """Return one of the scene's short lines, to replace a caption that cannot be shortened enough.

    The line is drawn with a separate generator, so that the other captions are the same for all teachers.
    """
    rng = Random(caption)
    return fill_choices(pick(scene["short"], rng), rng)


def fill_choices(line: str, rng: Random) -> str:
    """Return the line with a random option for each choice. For example, "a {red|blue} car" may become "a red car"."""
    draw_by_number: dict[str, float] = {}

    def choose(match: re.Match[str]) -> str:
        number, options = match[1], match[2].split("|")
        draw = rng.random()
        if number:  # choices with the same number all use the first one's draw
            draw = draw_by_number.setdefault(number, draw)
        return options[int(draw * len(options))]

    return CHOICE.sub(choose, line)


# These two replace Random.choice and Random.shuffle, because only Random.random is sure to give the same numbers in
# every version of Python.


def pick[T](options: Sequence[T], rng: Random) -> T:
    return options[int(rng.random() * len(options))]


def shuffled[T](items: Iterable[T], rng: Random) -> list[T]:
    return sorted(items, key=lambda _: rng.random())
