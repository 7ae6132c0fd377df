"""Refuses two results whose samples were made in different ways: from other prompts or seeds, or at another size.

Each check raises UserError for the first property that differs, such as:

    not comparable: seeds differs, [0, 1] in BASE, [2, 3] in STUDENT; benchmark both models with the same --seeds

A result records these properties in its `generation`. `made` is the same record, with types.
"""

from ...results.saved import SavedResult
from ...samples.frame_format import (
    FrameFormat,
    format_of,
    frame_format,
    is_readable,
    is_rounded_rate,
    nearly,
    same_formats,
)
from ...samples.matching.file_names import compact, words
from .aligned_results import AlignedResults
from .pair_checks import not_comparable
from .prompt_lists import have_other_lists

#: The settings that two results must share: the name in messages -> the section and the key in generation.json. A
#: setting is skipped if one result does not record it, as with another tool's samples. The batch size is not listed,
#: because it only changes the last digits of samples.
SETTINGS = {
    "suite version": ("suite", "version"),
    "prompt domain": ("prompts", "domain"),
    "number of prompts": ("prompts", "n"),
    "first frames' sha256": ("first_frames", "sha256"),
    "seeds": ("suite", "seeds"),
    "noise of each prompt": ("suite", "own_noise"),
    "frames a second": ("media", "fps"),
    "video codec": ("media", "video"),
    "image format": ("media", "image"),
}
ADVICE_BY_SETTING = {
    "seeds": "benchmark both models with the same --seeds",
    "number of prompts": "use the same --prompts and --limit for both; to save samples, use pdmd bench --until-decided",
}


def check_settings(base: SavedResult, student: SavedResult, same_noise: bool) -> None:
    """Check the suite, and each of the SETTINGS that both results record. The seeds only count with `same_noise`."""
    if base.result.suite != student.result.suite:
        raise not_comparable("suite", base.result.suite, student.result.suite, base, student)
    for subject, (section, key) in SETTINGS.items():
        in_base = base.result.generation.get(section, {}).get(key)
        in_student = student.result.generation.get(section, {}).get(key)
        if in_base is None or in_student is None:
            continue
        if key == "n" and have_other_lists(base.result, student.result):  # the ledger has the prompts that differ
            continue
        if key == "n":  # a benchmark with --until-decided may stop early, so compare how many prompts were planned
            in_base = base.result.made.prompts.planned or in_base
            in_student = student.result.made.prompts.planned or in_student

        if key == "seeds":  # a larger --seeds adds further seeds at the end, so only the common start must agree
            agrees = not same_noise or in_base[: len(in_student)] == in_student[: len(in_base)]
        elif key == "fps":
            agrees = _has_only_images(base) or _has_only_images(student) or _is_same_rate(in_base, in_student)
        else:
            agrees = in_base == in_student
        if not agrees:
            raise not_comparable(subject, in_base, in_student, base, student, ADVICE_BY_SETTING.get(subject, ""))


def _is_same_rate(base_fps: object, student_fps: object) -> bool:
    """Return whether two frame rates agree, allowing for tools that round the rate when they convert a clip."""
    if nearly(base_fps, student_fps):
        return True
    # `frame_format` only serves to parse the rates here, so the size of 0 x 0 means nothing.
    return is_rounded_rate(frame_format(0, 0, str(base_fps)).fps, frame_format(0, 0, str(student_fps)).fps)


def _has_only_images(saved: SavedResult) -> bool:
    """Return whether all readable samples have a single frame."""
    return {row["frames"] for row in saved.items if is_readable(row)} == {"1"}


def check_prompt_texts(base: SavedResult, student: SavedResult) -> None:
    """Check that paired prompts have the same text, apart from punctuation. An empty text agrees with any other."""
    base_texts, student_texts = base.first("prompt"), student.first("prompt")
    for key in sorted(base_texts.keys() & student_texts.keys()):
        base_words, student_words = compact(words(base_texts[key])), compact(words(student_texts[key]))
        if base_words and student_words and base_words != student_words:
            raise not_comparable(f"the text of prompt {key}", base_texts[key], student_texts[key], base, student)


def check_averaged_formats(results: AlignedResults, by_prompt: bool) -> None:
    """Check that the two results' means are over samples of the same sizes and frame rates.

    The usual comparison is `by_prompt`, and checks each pair's format anyway. So it skips this check where mixed
    formats are expected: if a result has left a sample of an odd size out of its means, or if other tools made the
    samples of both results. A table of several models is not `by_prompt`. It prints the means, and is always checked.
    """
    base, student = results.base, results.student
    has_odd_samples = not all(map(base.averaged, base.items)) or not all(map(student.averaged, student.items))
    by_other_tools = base.is_from_another_tool and student.is_from_another_tool
    if by_prompt and (has_odd_samples or by_other_tools):
        return
    in_base, in_student = _averaged_formats(base), _averaged_formats(student)
    if in_base and in_student and not same_formats(in_base, in_student):
        subject = "the samples' size or frame rate"
        raise not_comparable(subject, _in_words(in_base), _in_words(in_student), base, student, results.format_advice)


def _in_words(formats: set[FrameFormat]) -> str:
    return ", ".join(sorted(map(str, formats)))


def _averaged_formats(saved: SavedResult) -> set[FrameFormat]:
    """Return the formats of the readable samples that are part of a result's means."""
    formats = [format_of(row) for row in saved.items if saved.averaged(row)]
    return set(filter(None, formats))
