"""Decides which known name to offer for an unknown one.

People follow a suggestion without looking it up, so it must mean what they meant. A name that merely looks similar,
as `negative_prompt` does for `validation_prompt`, is never offered.
"""

import re
from collections.abc import Iterable

#: The names that diffusers, Wan's scripts, musubi-tuner and ai-toolkit use in sampling, and pdmd's name for each.
SYNONYMS = {
    **dict.fromkeys(["guidance_scale", "guide_scale", "sample_guide_scale", "cfg_scale", "cfg"], "guidance"),
    **dict.fromkeys(["num_inference_steps", "inference_steps", "infer_steps", "sample_steps"], "steps"),
    **dict.fromkeys(["num_frames", "frame_num", "video_length"], "frames"),
    **dict.fromkeys(["flow_shift", "sample_shift"], "shift"),
    **dict.fromkeys(["lora_scale", "lora_multiplier"], "lora_strength"),
    **dict.fromkeys(["output", "output_dir", "output_path", "save_path"], "out"),
    **dict.fromkeys(["torch_dtype", "precision"], "dtype"),
    "lora_path": "lora",
    "neg": "negative_prompt",
    "bf16": "bfloat16",
    "fp32": "float32",
}
#: Names that differ by one letter and mean different things. For example, `seed` is a seed, and `seeds` is a count.
FALSE_FRIENDS = ({"seed", "seeds"}, {"prompt", "prompts"}, {"gpu", "gpus"}, {"weight", "weights"}, {"mode", "model"})
#: In a shorter name, one letter more or less makes another name.
MIN_LETTERS = 3


def likely_meant(name: str, known: Iterable[str]) -> list[str]:
    """Return the known names that a person who typed `name` very likely meant. Usually there is one, or none.

    Capitals and separators do not count, so `batchSize` finds `batch_size`. If no name is equal in this way, `name` may
    be one of the SYNONYMS, or else a slip of the finger.
    """
    typed = _words(name)
    spellings = {candidate: _words(candidate) for candidate in known}
    for wanted in "".join(typed), SYNONYMS.get("_".join(typed), "").replace("_", ""):
        equal = [candidate for candidate, words in spellings.items() if "".join(words) == wanted]
        if wanted and equal:
            return equal
    return [candidate for candidate, words in spellings.items() if _is_mistyped(typed, words)]


def _words(name: object) -> list[str]:
    return re.findall(r"[^\W_]+", str(name).lower())


def _is_mistyped(typed: list[str], meant: list[str]) -> bool:
    """Return whether the words `typed` are the words `meant`, with at most one slip in each.

    Another number is no slip: `guidance_1` is not `guidance_2`. Nor is a further word: `d_steps` is not `steps`.
    """
    typed_name, meant_name = "_".join(typed), "_".join(meant)
    if re.findall(r"\d", typed_name) != re.findall(r"\d", meant_name) or {typed_name, meant_name} in FALSE_FRIENDS:
        return False
    if len(typed) != len(meant) or min(len(typed_name), len(meant_name)) < MIN_LETTERS:
        return False
    return all(_within_one_slip(typed_word, word) for typed_word, word in zip(typed, meant, strict=True))


def _within_one_slip(typed: str, meant: str) -> bool:
    """Return whether two words are equal but for a missing, extra or wrong letter, or two swapped neighbours.

    A wrong first letter does not count, since it usually makes another word: `height` and `weight`, `i2v` and `t2v`.
    """
    for index in range(max(len(typed), len(meant))):
        rest, meant_rest = typed[index:], meant[index:]
        if rest[:1] == meant_rest[:1]:
            continue
        is_missing_or_extra = rest == meant_rest[1:] or rest[1:] == meant_rest
        is_wrong = index > 0 and rest[1:] == meant_rest[1:]
        is_swapped = rest[:2] == meant_rest[:2][::-1] and rest[2:] == meant_rest[2:]
        return is_missing_or_extra or is_wrong or is_swapped
    return True
