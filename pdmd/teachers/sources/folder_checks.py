"""Refuses a pipeline's folder from which diffusers would load another model than the user means, or none.

`find_model` makes these checks, so every command and dry run gives the same answer about a folder. They load no
network. A "part" is a component that model_index.json names, such as "vae".
"""

import os
import re
import zipfile
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NamedTuple

from pdmd.errors import UserError, explained, without_logged_warnings
from pdmd.io.checksums import file_state, json_sha256
from pdmd.io.files import cache_folder, is_pointer, read_cached, refuse_pointers, write_cached
from pdmd.io.libraries.differences import todays_tokenizer_name
from pdmd.io.libraries.requirements import LibraryError, missing_class
from pdmd.io.network.hub import INDEX
from pdmd.teachers.sources.headers import first_and_count, open_tensors, tensor_files
from pdmd.teachers.sources.model_files import STUDENT_FILE, STUDENT_MARK
from pdmd.teachers.sources.pipeline_folder import LIBRARIES, LOADED_NAME, WEIGHT_SUFFIXES, PipelineFolder, variant_of

#: The classes that hold a vocabulary. A processor of images or videos has none.
READS_TEXT = re.compile(r"Tokenizer|(?<!Image)(?<!Video)Processor")
#: For each part, the pipelines that wrap every prompt in its chat template.
NEEDS_CHAT_TEMPLATE = {
    "tokenizer": re.compile(r"ZImage|Flux2|Ovis|Cosmos2_5|HunyuanVideo15|Ideogram4Pipeline"),
    "processor": re.compile(r"QwenImage21|NucleusMoE"),
    "text_tokenizer": re.compile(r"Cosmos3"),
}
#: The sign with which SentencePiece begins a word.
WORD_START = "\N{LOWER ONE EIGHTH BLOCK}"
#: The suffixes under which trainers save weights.
TENSOR_SUFFIXES = (".safetensors", ".bin", ".pt", ".pth", ".ckpt")
#: The variants that stand for the same weights in another precision. Any other, such as "non_ema", has its own weights.
PRECISION = re.compile(r"(fp|bf|float|bfloat)(16|32)")
#: How a file of `torch.save` begins, since it is a zip archive.
ZIP_MARK = b"PK"
#: Tensors are compared in chunks of this many values, since a text encoder's embeddings alone can take 4 GB.
CHUNK = 2**20
#: The deepest published networks have about a hundred layers.
MAX_LAYERS = 10_000


def check_parts(name: str, files: PipelineFolder) -> None:
    """Raise UserError if the small files of the model `name` show that a part is missing, unused or unusable."""
    _check_classes(name, files)
    _check_depths(files)
    if files.is_modular or "config.json" in files.names:  # their parts need not lie in subfolders
        return
    if lacking := files.lacking(weights=False):
        raise UserError(f"{name} lacks {', '.join(lacking)}, which its {INDEX} names")
    _check_second_transformer(name, files)
    for part, (library, class_name) in files.parts.items():
        if library == "transformers" and READS_TEXT.search(class_name):
            _check_tokenizer(files, part)
        elif library == "diffusers" and any(".bin.index." in file for file in files.weights_of(part)):
            raise UserError(
                f"{files.path / part} has its weights in shards of .bin, which diffusers does not find; load that "
                "network with use_safetensors=False, and write it again with save_pretrained"
            )
        elif library == "diffusers" and f"{part}/adapter_config.json" in files.names:
            raise UserError(
                f"{files.path / part} has a LoRA adapter, which diffusers would ignore there; move its two files to "
                "another folder, and give that as the model's LoRA"
            )


def _check_classes(name: str, files: PipelineFolder) -> None:
    """Raise LibraryError if diffusers or transformers is too old to have the class of a network.

    Raises UserError if a network would run an attention kernel from the hub, unless the user has allowed that.
    """
    for part, (library, class_name) in files.parts.items():
        if library in LIBRARIES and files.is_network(part) and not hasattr(import_module(library), class_name):
            raise LibraryError(f"the {part} of {name} is a {class_name}, {missing_class(library)}")
        kernel = str(files.config(f"{part}/config.json").get("attn_implementation"))
        # A kernel comes from the hub if it is named as owner/name, or if it replaces a missing flash_attn.
        is_from_hub = "/" in kernel or ("flash" in kernel and not find_spec("flash_attn"))
        if is_from_hub and os.environ.get("USE_HUB_KERNELS", "").upper() not in ("1", "ON", "YES", "TRUE"):
            raise UserError(f"the {part} of {name} runs {kernel} from the hub; to allow that: USE_HUB_KERNELS=YES")


def _check_depths(files: PipelineFolder) -> None:
    """Raise UserError if a config.json asks for more than MAX_LAYERS layers.

    Only a damaged file has such a number, and pdmd would hang while it builds the network.
    """
    for part in files.parts:
        for key, value in files.config(f"{part}/config.json").items():
            if key.endswith(("layers", "blocks", "per_block")) and isinstance(value, int) and value > MAX_LAYERS:
                raise UserError(
                    f"{files.path / part / 'config.json'} has {key} = {value}, but a network may have at most "
                    f"{MAX_LAYERS:,} layers; copy that file from the original model"
                )


def _check_second_transformer(name: str, files: PipelineFolder) -> None:
    """Raise UserError unless a second transformer, as in Wan2.2, comes with the noise level at which it takes over."""
    is_named = "transformer_2" in files.parts
    boundary = files.options.get("boundary_ratio")
    has_boundary = boundary is not None
    is_student = STUDENT_FILE in files.names or STUDENT_MARK in files.index  # its student.json names its experts
    if is_named and not has_boundary:
        raise UserError(
            f"{name} has no boundary_ratio in its {INDEX}, so its transformer_2 would never be used; copy that entry "
            "from the original model"
        )
    if files.weights_of("transformer_2") and not is_named and not is_student:
        raise UserError(
            f"{name} has a folder transformer_2 that its {INDEX} does not name, so it would never be used; copy the "
            "entries transformer_2 and boundary_ratio from the original model"
        )
    if has_boundary and not is_named:
        raise UserError(
            f"{name} has a boundary_ratio in its {INDEX}, but no transformer_2 for the steps below it; add that "
            "transformer, or remove the entry"
        )
    if isinstance(boundary, int | float) and not 0 < boundary <= 1 and not is_student:
        raise UserError(
            f"{name} has the boundary_ratio {boundary:g} in its {INDEX}, so one transformer would never be used; give "
            "a noise level between 0 and 1, such as 0.875"
        )


# Tokenizers


def _check_tokenizer(files: PipelineFolder, part: str) -> None:
    """Raise UserError if a tokenizer or a processor has no words, or lacks a chat template that its pipeline needs."""
    folder = files.path / part
    tokenizer = _tokenizer_of(files, part)
    if not tokenizer.has_words:
        raise UserError(
            f"{folder} has no vocabulary, so the model could not tell prompts apart; copy that whole folder from the "
            "original model"
        )
    needs_template = part in NEEDS_CHAT_TEMPLATE and NEEDS_CHAT_TEMPLATE[part].match(files.class_name)
    if needs_template and not tokenizer.has_template:
        raise UserError(
            f"{folder} has no chat template, which {files.class_name} needs; copy chat_template.jinja from the "
            "original model"
        )


def check_vocabulary_sizes(files: PipelineFolder) -> None:
    """Raise UserError if a tokenizer has a token for which its text encoder has no embedding."""
    for part, (library, class_name) in files.parts.items():
        if not (part.startswith("tokenizer") and library == "transformers" and READS_TEXT.search(class_name)):
            continue
        encoder = part.replace("tokenizer", "text_encoder")
        config = files.config(f"{encoder}/config.json")
        embeddings = (config.get("text_config") or config).get("vocab_size")
        if not isinstance(embeddings, int) or not files.inside(part):
            continue
        last_id, last_token = _tokenizer_of(files, part).last_token
        if last_id >= embeddings:
            raise UserError(
                f"{files.path / part} has the token {last_token!r} with the id {last_id}, but the {encoder} has only "
                f"{embeddings} embeddings; save the resized {encoder} too, or restore the original {part}"
            )


class _Tokenizer(NamedTuple):
    """What the checks need of a tokenizer. `last_token` is the id and the text of the last token of ordinary prompts.

    A mark with a role, other than the padding, does not count for that: Gemma 3's tokenizer has an `image_token`, which
    its encoders for text alone have no embedding for. A trigger word such as <s0> has no role, and does count.
    """

    has_words: bool
    has_template: bool
    last_token: tuple[int, str]


def _tokenizer_of(files: PipelineFolder, part: str) -> _Tokenizer:
    folder = files.path / part
    try:
        with explained(f"cannot load {folder}"):
            return _read_tokenizer(folder, files.parts[part][1], file_state(folder))
    except UserError:
        refuse_pointers(folder.glob("*"))  # transformers would blame a missing package
        raise


@lru_cache(maxsize=64)
def _read_tokenizer(folder: Path, class_name: str, state: tuple[int, ...]) -> _Tokenizer:
    """Load a tokenizer or a processor, and describe it. `state` is only for the cache's key.

    Without its vocabulary's file, transformers 5 builds a tokenizer that has only marks, such as <unk> and <think>.
    """
    with todays_tokenizer_name(), without_logged_warnings():
        part_class = getattr(import_module("transformers"), class_name)
        part = part_class.from_pretrained(folder, trust_remote_code=False)
    tokenizer = getattr(part, "tokenizer", part)  # a processor wraps its tokenizer
    marks = set(tokenizer.all_special_tokens)
    marks |= {token.content for token in tokenizer.added_tokens_decoder.values() if token.special}
    vocabulary = tokenizer.get_vocab()
    words = [token for token in vocabulary if token not in marks]
    with_role = {mark for mark in tokenizer.special_tokens_map.values() if isinstance(mark, str)}
    in_prompts = [token for token in vocabulary if token not in with_role or token == tokenizer.pad_token]
    return _Tokenizer(
        has_words=any(word.removeprefix(WORD_START)[:1].isalnum() for word in words),
        has_template=bool(getattr(part, "chat_template", None)),
        last_token=max(((vocabulary[token], token) for token in in_prompts), default=(0, "")),
    )


# Weights


def check_whole(paths: Iterable[Path]) -> None:
    """Raise UserError if a file of weights is cut short, as by an interrupted copy. No tensor is read.

    A file that is absent or is a pointer of Git LFS is left to the loader, since a dry run needs no weights.
    """
    for path in paths:
        if path.suffix in WEIGHT_SUFFIXES and path.is_file() and not is_pointer(path) and not _is_whole(path):
            raise UserError(f"cannot load {path}: it is cut short or damaged; copy or download it again")


def _is_whole(path: Path) -> bool:
    """Return whether a file ends where its format says. The .bin files of torch before 1.6 say nothing, and pass."""
    from safetensors import SafetensorError  # an installation only for `pdmd compare` lacks this package

    with explained(f"cannot load {path}"):
        if path.suffix == ".bin":
            with path.open("rb") as file:
                is_zip_or_empty = ZIP_MARK.startswith(file.read(len(ZIP_MARK)))
            return not is_zip_or_empty or zipfile.is_zipfile(path)
        try:
            with open_tensors(path):  # it compares the file's size with its header
                return True
        except SafetensorError:
            return False


def check_weights(files: PipelineFolder, candidates: Collection[str]) -> None:
    """Raise UserError if a network was saved with a LoRA's layers, or if its folder has two different sets of weights.

    Only the files among `candidates` are read. A file that is absent or unreadable is skipped.
    """
    for part in files.loaded_folders:
        loaded = files.weights_of(part)
        others = [file for file in files.inside(part) if file not in loaded and not _is_declared_different(file)]
        names = [file for file in (*loaded, *others) if file in candidates and file.endswith(TENSOR_SUFFIXES)]
        paths = [files.path / name for name in names]
        _check_no_adapter([files.path / name for name in names if name in loaded])
        if len(paths) > 1:
            _check_one_set(paths)


def _is_declared_different(file: str) -> bool:
    """Return whether a file is a variant with weights of its own, such as diffusion_pytorch_model.non_ema.bin."""
    variant = variant_of(file) if file.endswith(WEIGHT_SUFFIXES) else None
    return bool(variant and LOADED_NAME.match(Path(file).name) and not PRECISION.fullmatch(variant))


def _check_no_adapter(paths: Sequence[Path]) -> None:
    from safetensors import SafetensorError  # an installation only for `pdmd compare` lacks this package

    with suppress(OSError, SafetensorError):
        wrapped = [name for name in tensor_files(paths) if ".base_layer." in name]  # PEFT's name for such layers
        if wrapped:
            raise UserError(
                f"{paths[0].parent} was saved with the layers of a LoRA adapter ({first_and_count(wrapped)}); call "
                "fuse_lora and then unload_lora_weights before you save the model"
            )


def _check_one_set(paths: Sequence[Path]) -> None:
    """Raise UserError if two of these files have different values for the same tensor.

    Shards share no tensors, so only their headers are read. Whole sets are compared in every value, since a learned
    token changes a single row. That reads gigabytes, so the cache remembers a pass until one of the files changes.
    """
    states = [[str(path.resolve()), *file_state(path)[1:]] for path in paths if path.is_file()]
    passed = cache_folder("same-weights") / json_sha256(states)
    with suppress(OSError):
        read_cached(passed)
        return
    first_seen: dict[str, tuple[Path, Callable[[], Any]]] = {}
    has_compared = False
    for path in paths:
        for name, read in _tensor_readers(path).items():
            first_path, read_first = first_seen.setdefault(name, (path, read))
            if first_path == path:
                continue
            has_compared = True
            if not _are_equal_but_for_rounding(read_first(), read()):
                raise UserError(
                    f"{path.parent} has two different sets of weights, in {first_path.name} and {path.name}, and one "
                    "would be ignored; move the wrong set out of that folder, with any shards and their index"
                )
    if has_compared:
        with suppress(UserError, OSError):  # the cache cannot be written
            write_cached(passed, "")


def _tensor_readers(path: Path) -> dict[str, Callable[[], Any]]:
    """Return a function that reads each tensor of a file, by the tensor's name. An unreadable file has no tensors."""
    import torch
    from safetensors import safe_open

    with suppress(Exception):  # a pointer of Git LFS, or another program's format, can fail in any way
        if path.suffix == ".safetensors":
            opened = safe_open(path, "pt")
            return {name: partial(opened.get_tensor, name) for name in opened.keys()}  # noqa: SIM118 - it is no dict
        stored = torch.load(path, "cpu", weights_only=True, mmap=True)
        return {name: x.detach for name, x in stored.items() if isinstance(x, torch.Tensor)}
    return {}


def _are_equal_but_for_rounding(a: Any, b: Any) -> bool:
    """Return whether two tensors agree within the coarser of their precisions. Quantised tensors are not compared."""
    import torch

    if not all(x.is_floating_point() and x.itemsize > 1 for x in (a, b)):
        return True
    precisions = [torch.finfo(a.dtype), torch.finfo(b.dtype)]
    relative = max(precision.eps for precision in precisions)
    absolute = max(precision.eps * precision.smallest_normal for precision in precisions)
    if a.shape != b.shape:
        return False
    for chunk_a, chunk_b in zip(a.flatten().split(CHUNK), b.flatten().split(CHUNK), strict=True):
        if not torch.allclose(chunk_a.float(), chunk_b.float(), relative, absolute, equal_nan=True):
            return False
    return True
