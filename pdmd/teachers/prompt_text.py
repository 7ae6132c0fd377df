"""Warns of prompts that a model will not read as the user intends.

A text encoder cuts off a prompt that has too many tokens. It also reads the syntax of Stable Diffusion's web UIs, such
as "(cat:1.2)" or "<lora:name:1>", as plain text.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from pdmd.io.prompt_files.foreign_prompts import TAG, WEIGHT
from pdmd.io.prompt_files.prompt_file import count
from pdmd.teachers.interface import TokenLimit
from pdmd.teachers.sources.kinds import call_parameters

#: A warning lists at most this many prompts.
MAX_LISTED = 5
#: A pair of where a prompt comes from, such as "--prompt" or "p.csv, line 3", and its text.
PlaceAndText = tuple[str, str]


def prompt_warnings(
    prompts: Sequence[PlaceAndText], limits: Sequence[TokenLimit], negative_prompt: str = ""
) -> list[str]:
    """Return warnings about the prompts that are cut at these `limits`, or that have a web UI's weights or tags.

    The negative prompt gets separate warnings.
    """
    warnings = []
    for group in prompts, [("the negative prompt", negative_prompt)]:
        warnings += _cut_warnings(group, limits) + _syntax_warnings(group)
    return warnings


def pipeline_limits(pipeline: Any, call: Mapping[str, Any]) -> list[TokenLimit]:
    """Return the token limit of each text encoder of a diffusers pipeline that is called with the arguments `call`.

    CLIP reads as many tokens as its tokenizer states. Other encoders read the call's `max_sequence_length`. If the call
    has no such argument, their limit is the pipeline's `tokenizer_max_length`, or else what the tokenizer states.
    """
    parameter = call_parameters(type(pipeline)).get("max_sequence_length")
    default_length = parameter.default if parameter else None
    sequence_length = call.get("max_sequence_length") or default_length
    limits = []
    for name, part in pipeline.components.items():
        tokenizer = getattr(part, "tokenizer", part)  # a processor holds its tokenizer
        if "tokenizer" not in name or not hasattr(tokenizer, "model_max_length"):
            continue
        encoder = name.replace("tokenizer", "text_encoder")
        tokens = tokenizer.model_max_length
        if "CLIP" not in type(getattr(pipeline, encoder, None)).__name__:
            fixed_length = getattr(pipeline, "tokenizer_max_length", None) if name == "tokenizer" else None
            tokens = sequence_length or fixed_length or tokens
        limits.append(TokenLimit(encoder, tokenizer, tokens))
    return limits


def _cut_warnings(prompts: Sequence[PlaceAndText], limits: Sequence[TokenLimit]) -> list[str]:
    """Return a warning for each encoder that cuts prompts.

    Encoders that cut the same prompts at the same length share a warning.
    """
    encoders_by_cut: dict[tuple[int, tuple[str, ...]], list[str]] = {}  # by the limit and the places of cut prompts
    for limit in limits:
        places = tuple(where for where, text in prompts if limit.cuts(text))
        if places:
            encoders_by_cut.setdefault((limit.tokens, places), []).append(limit.encoder)
    warnings = []
    for (tokens, places), encoders in encoders_by_cut.items():
        reader = "the text encoder" if len(limits) == 1 else " and ".join(encoders)
        warnings.append(f"{_listed(places)}: longer than the {count(tokens, 'token')} of {reader}, so the end is cut")
    return warnings


def _syntax_warnings(prompts: Sequence[PlaceAndText]) -> list[str]:
    """Return one warning about all prompts that have a web UI's syntax, or an empty list if none has."""
    places, example = [], ""
    for where, text in prompts:
        match = WEIGHT.search(text) or TAG.search(text)
        if match:
            places.append(where)
            example = example or match[0]
    if not places:
        return []
    return [f"{_listed(places)}: a web UI's syntax such as {example} is read as plain text; remove the brackets"]


def _listed(places: Sequence[str]) -> str:
    remainder = f" and {len(places) - MAX_LISTED:,} more" if len(places) > MAX_LISTED else ""
    return "; ".join(places[:MAX_LISTED]) + remainder
