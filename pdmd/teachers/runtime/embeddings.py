"""Prompt embeddings on disk. A text encoder can be as large as the transformer, so it is loaded only while there are
new prompts to encode."""

from __future__ import annotations

import gc
import hashlib
import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from safetensors import SafetensorError
from safetensors.torch import load, save
from torch import Tensor, nn

from pdmd.errors import UserError, first_line
from pdmd.io.checksums import known_sha256
from pdmd.io.files import parse_json, write_bytes
from pdmd.io.progress import Update
from pdmd.teachers.sources.pipeline_folder import variant

#: Raised whenever an adapter's embeddings of the same prompt by the same encoder change.
VERSION = 1
#: The same for prompts that are not ASCII.
SPELT = 2
WORDS = "tokenizer.json"
#: So many bytes of embeddings are read from the disk only once.
IN_MEMORY = 10**9
CHECK = "sha256"  # in a file's metadata: the checksum of its numbers
#: What an adapter makes of one prompt: tensors by name, without padding.
Rows = dict[str, Tensor]


@dataclass(frozen=True)
class Text:
    """Prompt embeddings (n, length, dim), and how many of their tokens count: (n,), always in the CPU's memory."""

    embeds: Tensor
    lengths: Tensor

    def __len__(self) -> int:
        return len(self.embeds)

    def to(self, device: torch.device) -> Text:
        return Text(self.embeds.to(device), self.lengths)

    def __getitem__(self, index: Any) -> Text:
        return Text(self.embeds[index], self.lengths[index.cpu() if isinstance(index, Tensor) else index])


def on_cpu(rows: Rows) -> Rows:
    return {name: x.cpu() for name, x in rows.items()}


class Embeddings:
    """The embeddings of one pipeline's prompts, in a file per prompt. The file's name is a hash of text encoder and
    prompt. Each prompt is encoded alone, so that its embedding depends on nothing else.
    """

    def __init__(self, folder: Path, pipeline_folder: Path, encoders: Sequence[str]) -> None:
        self.folder, self.pipeline_folder, self.encoders = folder, pipeline_folder, encoders
        digest = hashlib.sha256(str(VERSION).encode())
        for part in (part for name in encoders for part in (name, name.replace("text_encoder", "tokenizer"))):
            for file in sorted((pipeline_folder / part).glob("*")):
                digest.update(file.name.encode() + bytes.fromhex(known_sha256(file)))
        self.encoder = digest.hexdigest()
        self.recent: dict[Path, Rows] = {}
        self.held = 0  # bytes of them

    def beside(self, part: str) -> Embeddings:
        """What another part of the pipeline makes, in the same folder."""
        return Embeddings(self.folder, self.pipeline_folder, (part,))

    def path(self, prompt: str, dtype: torch.dtype = torch.float32) -> Path:
        """The file with the embedding that an encoder in this precision makes."""
        key = self.encoder + ("" if dtype == torch.float32 else f"{dtype} ") + prompt
        if not prompt.isascii():  # version 0.1.0 spelt some characters in another way
            key = f"{SPELT} {key}"
        return self.folder / f"{hashlib.sha256(key.encode()).hexdigest()}.safetensors"

    def rows(
        self, prompts: Sequence[str], embed: Callable[[list[str]], Iterable[Rows]], device: torch.device
    ) -> list[Rows]:
        """The embedding of each prompt, float32 on the CPU. It is read from the folder, or computed by `embed`, on the
        device, if it is missing there. Raises UserError if the folder cannot be written.
        """
        paths = {prompt: self.path(prompt, precision(device)) for prompt in prompts}
        found = {prompt: rows for prompt, path in paths.items() if (rows := self._recall(path)) is not None}
        found |= self._encode({prompt: path for prompt, path in paths.items() if prompt not in found}, embed)
        return [{name: x.float() for name, x in found[prompt].items()} for prompt in prompts]

    def add(
        self,
        prompts: Sequence[str],
        embed: Callable[[list[str]], Iterable[Rows]],
        device: torch.device,
        progress: Update | None = None,
    ) -> None:
        """Write the embeddings that the folder lacks. They are not held in memory together."""
        paths = {prompt: self.path(prompt, precision(device)) for prompt in prompts}
        missing = {prompt: path for prompt, path in paths.items() if not path.exists()}
        for i, _ in enumerate(self._encode(missing, embed), start=1):
            if progress:
                progress(i, len(missing))

    def _encode(
        self, paths: dict[str, Path], embed: Callable[[list[str]], Iterable[Rows]]
    ) -> Iterator[tuple[str, Rows]]:
        """Encode prompts, and write each embedding to its path."""
        for (prompt, path), rows in zip(paths.items(), embed(list(paths)) if paths else (), strict=True):
            _write(path, rows)
            yield prompt, rows

    def _recall(self, path: Path) -> Rows | None:
        """What `_read` returns; the first IN_MEMORY bytes of it are kept."""
        if path in self.recent:
            return self.recent[path]
        if rows := _read(path):
            size = sum(x.nbytes for x in rows.values())
            if self.held + size <= IN_MEMORY:
                self.recent[path], self.held = rows, self.held + size
        return rows

    def load(self, part: str, device: torch.device) -> nn.Module:
        """A text encoder on the device. The GPU report has one of random weights."""
        return load_encoder(self.pipeline_folder, part, precision(device)).to(device)

    @contextmanager
    def loaded(self, pipeline: Any, device: torch.device) -> Iterator[None]:
        """Inside, the pipeline has its text encoders on the device. Raises UserError if one cannot be loaded."""
        for part in self.encoders:
            setattr(pipeline, part, self.load(part, device))
        try:
            yield
        finally:
            for part in self.encoders:
                setattr(pipeline, part, None)
            gc.collect()  # an encoder holds on to itself in circles
            if device.type == "cuda":
                torch.cuda.empty_cache()


def _read(path: Path) -> Rows | None:
    """A stored embedding; None if it is missing or damaged. pdmd 0.1 stored no checksum."""
    try:
        content = path.read_bytes()
        rows = load(content)
    except (OSError, SafetensorError):
        return None
    header, data = _parts(content)
    facts = json.loads(header).get("__metadata__") or {}
    return rows if facts.get(CHECK, data) == data else None


def _write(path: Path, rows: Rows) -> None:
    """Write an embedding as its encoder made it: in half the size if that was in bfloat16."""
    rows = {name: half if torch.equal((half := x.bfloat16()).float(), x) else x for name, x in rows.items()}
    rows = {name: x.contiguous() for name, x in rows.items()}
    content = save(rows, {CHECK: _parts(save(rows))[1]})
    write_bytes(path, content, "choose another folder with --set embeddings=DIR")


def _parts(content: bytes) -> tuple[bytes, str]:
    """The header of a safetensors file, which is JSON, and the sha256 of the numbers behind it."""
    end = 8 + int.from_bytes(content[:8], "little")
    return content[8:end], hashlib.sha256(content[end:]).hexdigest()


def precision(device: torch.device | str) -> torch.dtype:
    """What a text encoder computes in. The makers of all supported models run theirs in bfloat16, and publish its
    weights in it. On a CPU that is slow."""
    return torch.float32 if torch.device(device).type == "cpu" else torch.bfloat16


def load_encoder(folder: Path, part: str, dtype: torch.dtype) -> nn.Module:
    """A pipeline's text encoder, frozen, in the CPU's memory. Raises UserError if it cannot be loaded or lacks weights,
    which transformers would fill with random numbers."""
    kind = encoder_class(folder / "model_index.json", part)
    try:
        options = {"dtype": dtype, "variant": variant(folder / part)}
        encoder, about = kind.from_pretrained(folder / part, **options, output_loading_info=True)
        if lacking := sorted(about["missing_keys"]):
            raise ValueError(lack(lacking))
    except Exception as error:  # whatever a damaged folder makes transformers raise
        raise UserError(f"cannot load {folder / part}: {first_line(error)}") from None
    net: nn.Module = encoder.requires_grad_(False).eval()
    return net


def follow_file(tokenizer: Any, folder: Path) -> None:
    """Have a T5 tokenizer, such as Wan's, do what its tokenizer.json says, as it did for the model's makers. Of that
    file transformers 5 takes the words, but not how characters without a word are spelt."""
    import transformers

    file = folder / WORDS
    if isinstance(tokenizer, transformers.T5TokenizerFast) and file.is_file():
        tokenizer._tokenizer = type(tokenizer.backend_tokenizer).from_file(str(file))


def lack(names: Sequence[str]) -> str:
    return f"its files lack {len(names)} of its weights: {names[0]}{' and others' if len(names) > 1 else ''}"


def encoder_class(index: Path, part: str = "text_encoder") -> Any:
    """The class of the text encoder that model_index.json names. Raises UserError unless it is a model of transformers,
    because loading any other class would run foreign code."""
    try:
        library, name = parse_json(index.read_bytes())[part]
        kind = model_class(name) if library == "transformers" else None
    except (OSError, ValueError, KeyError, TypeError):
        kind = None
    if kind is None:
        raise UserError(f"{index}: its {part.replace('_', ' ')} is not a model of transformers")
    return kind


def model_class(name: str) -> Any:
    """The model of transformers with this name; None if there is none."""
    import transformers

    kind = getattr(transformers, name, None)
    return kind if isinstance(kind, type) and issubclass(kind, transformers.PreTrainedModel) else None
