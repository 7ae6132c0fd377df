"""Caches prompt embeddings on disk, and loads the text encoders that compute them.

A text encoder can be as large as the transformer. With the cache, it is loaded only while there are new prompts to
encode. Training fills the cache beforehand with `Embeddings.add`, and reads each batch with `Embeddings.rows`. A "part"
is a component of a diffusers pipeline, such as "text_encoder" or "vae".
"""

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

from pdmd.distributed import processes
from pdmd.errors import UserError, explained
from pdmd.io.checksums import cached_sha256
from pdmd.io.console.progress import Update
from pdmd.io.files import write_bytes
from pdmd.io.libraries.differences import dtype_option, widen_float8
from pdmd.io.network.hub import INDEX
from pdmd.teachers.sources.pipeline_folder import PipelineFolder, variant_of
from pdmd.upgrade.identities import earlier_encoder_files

#: Part of every cache key. Increase it when the same prompt and encoder give a different embedding.
VERSION = 1
#: An additional version in the cache keys of prompts that are not ASCII.
NON_ASCII_VERSION = 2
#: Up to this many bytes of embeddings are also cached in memory.
IN_MEMORY = 10**9
#: The advice in the error message if the cache cannot be written.
OTHER_FOLDER = "choose another folder with --set embeddings=DIR"
CHECKSUM_KEY = "sha256"  # the metadata key for the checksum of a file's tensor data
#: The encoding of one prompt: named tensors, without padding.
Rows = dict[str, Tensor]


class Embeddings:
    """The cache of one pipeline's prompt embeddings, with one file per prompt.

    A file's name is a hash of the text encoder and the prompt. Each prompt is encoded alone, so that its embedding does
    not depend on the batch.
    """

    def __init__(
        self, folder: Path, files: PipelineFolder, encoders: Sequence[str], others: Sequence[str] = ()
    ) -> None:
        """Open the cache in `folder` for the pipeline whose folder `files` describes.

        `encoders` names the pipeline's text encoders. `others` names further parts that the embeddings depend on.
        """
        self.folder, self.files, self.encoders = folder, files, encoders
        # A changed encoder or tokenizer must not get the old embeddings, so their files are hashed into the cache keys.
        loaded_files, earlier_files = [], []
        for encoder in (*encoders, *others):
            tokenizer = encoder.replace("text_encoder", "tokenizer")
            for part in encoder, tokenizer:
                names = (*files.small_files_of(part), *files.weights_of(part))
                loaded_files += sorted(files.path / name for name in names)
                earlier_files += earlier_encoder_files(files.path / part)
        #: The hash of the files that are loaded for these parts. It is a part of every cache key.
        self.encoder_sha256 = _sha256_of(loaded_files)
        #: Another hash under which the cache may have the same embeddings.
        self.earlier_encoder_sha256 = _sha256_of(earlier_files)
        self.in_memory: dict[Path, Rows] = {}
        self.bytes_in_memory = 0

    def for_part(self, part: str) -> Embeddings:
        """Return a cache in the same folder for the outputs of another part, such as the autoencoder."""
        return Embeddings(self.folder, self.files, (part,))

    def path(self, prompt: str, dtype: torch.dtype = torch.float32) -> Path:
        """Return the cache file for a prompt that is encoded in this precision."""
        path = self._path(self.encoder_sha256, prompt, dtype)
        earlier_path = self._path(self.earlier_encoder_sha256, prompt, dtype)
        return earlier_path if earlier_path != path and earlier_path.exists() else path

    def _path(self, encoder_sha256: str, prompt: str, dtype: torch.dtype) -> Path:
        dtype_tag = "" if dtype == torch.float32 else f"{dtype} "
        key = encoder_sha256 + dtype_tag + prompt
        if not prompt.isascii():
            key = f"{NON_ASCII_VERSION} {key}"
        return self.folder / f"{hashlib.sha256(key.encode()).hexdigest()}.safetensors"

    def rows(
        self,
        prompts: Sequence[str],
        embed: Callable[[list[str]], Iterable[Rows]],
        device: torch.device,
        changes: str = "",
    ) -> list[Rows]:
        """Return the embedding of each prompt, in float32 on the CPU.

        Prompts that are not cached are encoded by `embed`, and then cached. `device` is where `embed` runs, which
        decides the precision. Raises UserError if the cache cannot be written.

        A LoRA may change an encoder without changing its files. `changes` is then a text that identifies that change.
        It goes into the cache key, so that the changed encoder has its own embeddings.
        """
        paths = {prompt: self.path(changes + prompt, encoder_dtype(device)) for prompt in prompts}
        cached = {prompt: self._read_cached(path) for prompt, path in paths.items()}
        embeddings = {prompt: rows for prompt, rows in cached.items() if rows is not None}
        missing = {prompt: path for prompt, path in paths.items() if prompt not in embeddings}
        embeddings |= self._encode(missing, embed)
        return [_in_float32(embeddings[prompt]) for prompt in prompts]

    def add(
        self,
        prompts: Sequence[str],
        embed: Callable[[list[str]], Iterable[Rows]],
        device: torch.device,
        progress: Update | None = None,
        changes: str = "",
    ) -> None:
        """Encode and cache the prompts that are missing, without holding all of their embeddings in memory.

        The arguments are those of `rows`. All ranks must call this, and they share the work. `progress` is told how
        many prompts this rank has encoded, and how many its share has.
        """
        paths = {prompt: self.path(changes + prompt, encoder_dtype(device)) for prompt in prompts}
        missing = [prompt for prompt, path in paths.items() if not path.exists()]
        share = {prompt: paths[prompt] for prompt in processes.own_share(missing, self.folder, OTHER_FOLDER)}
        for i, _ in enumerate(self._encode(share, embed), start=1):  # each iteration encodes and caches one prompt
            if progress:
                progress(i, len(share))
        processes.barrier()

    def _encode(
        self, paths: dict[str, Path], embed: Callable[[list[str]], Iterable[Rows]]
    ) -> Iterator[tuple[str, Rows]]:
        """Encode the prompts that are the keys of `paths`.

        Write each embedding to its file, and yield it with its prompt.
        """
        if not paths:  # `embed` would load the encoders for nothing
            return
        for (prompt, path), rows in zip(paths.items(), embed(list(paths)), strict=True):
            _write(path, rows)
            yield prompt, rows

    def _read_cached(self, path: Path) -> Rows | None:
        """Return a cached embedding, or None if it is missing or damaged. The first IN_MEMORY bytes stay in memory."""
        if path in self.in_memory:
            return self.in_memory[path]
        if rows := _read(path):
            size = sum(x.nbytes for x in rows.values())
            if self.bytes_in_memory + size <= IN_MEMORY:
                self.in_memory[path] = rows
                self.bytes_in_memory += size
        return rows

    def load(self, part: str, device: torch.device) -> nn.Module:
        """Load a text encoder onto the device. tests/gpu_test overrides this to use random weights."""
        return load_encoder(self.files, part, encoder_dtype(device)).to(device)

    @contextmanager
    def loaded(self, pipeline: Any, device: torch.device) -> Iterator[None]:
        """Put the text encoders into the pipeline for this block, and free them afterwards.

        Raises UserError if an encoder cannot be loaded.
        """
        placeholders = {part: getattr(pipeline, part) for part in self.encoders}
        for part in self.encoders:
            setattr(pipeline, part, self.load(part, device))
        try:
            yield
        finally:
            for part in self.encoders:
                setattr(pipeline, part, placeholders[part])
            gc.collect()  # an encoder has reference cycles
            if device.type == "cuda":
                torch.cuda.empty_cache()


def _sha256_of(files: Iterable[Path]) -> str:
    """Return one hash over VERSION and the names and contents of the files."""
    digest = hashlib.sha256(str(VERSION).encode())
    for file in files:
        digest.update(file.name.encode() + bytes.fromhex(cached_sha256(file)))
    return digest.hexdigest()


def _read(path: Path) -> Rows | None:
    """Return the embedding in a file, or None if the file is missing or damaged.

    A file without a checksum is accepted, because pdmd 0.1 stored none.
    """
    try:
        content = path.read_bytes()
        rows = load(content)
    except OSError, SafetensorError:
        return None
    header, checksum = _header_and_checksum(content)
    metadata = json.loads(header).get("__metadata__") or {}
    return rows if metadata.get(CHECKSUM_KEY, checksum) == checksum else None


def _write(path: Path, rows: Rows) -> None:
    """Write an embedding with its checksum. Tensors are stored in bfloat16 if that loses nothing."""
    stored = {}
    for name, x in rows.items():
        half = x.bfloat16() if x.is_floating_point() else x
        is_lossless = torch.equal(half.to(x.dtype), x)
        stored[name] = half.contiguous() if is_lossless else x.contiguous()
    # Serialise twice: first to get the checksum of the tensor data, and then with that checksum in the header.
    _, checksum = _header_and_checksum(save(stored))
    content = save(stored, {CHECKSUM_KEY: checksum})
    write_bytes(path, content, OTHER_FOLDER)


def _header_and_checksum(content: bytes) -> tuple[bytes, str]:
    """Return the JSON header of a safetensors file, and the sha256 of the tensor data that follows it."""
    header_end = 8 + int.from_bytes(content[:8], "little")  # the first 8 bytes hold the length of the header
    return content[8:header_end], hashlib.sha256(content[header_end:]).hexdigest()


@dataclass(frozen=True)
class Text:
    """A batch of prompt embeddings, padded to the longest prompt.

    `embeds` is (n, length, dim). `lengths` (n,) has each prompt's length without padding, and always stays on the CPU.
    """

    embeds: Tensor
    lengths: Tensor

    def __len__(self) -> int:
        return len(self.embeds)

    def to(self, device: torch.device) -> Text:
        return Text(self.embeds.to(device), self.lengths)

    def __getitem__(self, index: Any) -> Text:
        cpu_index = index.cpu() if isinstance(index, Tensor) else index
        return Text(self.embeds[index], self.lengths[cpu_index])


def on_cpu(rows: Rows) -> Rows:
    return {name: x.cpu() for name, x in rows.items()}


def _in_float32(rows: Rows) -> Rows:
    return {name: x.float() if x.is_floating_point() else x for name, x in rows.items()}


# Loading the text encoders


def encoder_dtype(device: torch.device | str) -> torch.dtype:
    """Return the dtype of a text encoder on this device.

    Large encoders are published and run in bfloat16, but that is slow on a CPU.
    """
    return torch.float32 if torch.device(device).type == "cpu" else torch.bfloat16


def load_encoder(files: PipelineFolder, part: str, dtype: torch.dtype) -> nn.Module:
    """Load a pipeline's text encoder onto the CPU, and return it frozen.

    Raises UserError if it cannot be loaded, or if it lacks weights, which transformers would initialise randomly.
    """
    from pdmd.teachers.runtime.reading import complete_encoder  # lazy: a FlowModel needs no diffusers or peft

    model_type, folder = encoder_class(files, part), files.path / part
    with explained(f"cannot load {folder}"):
        weights = files.weights_of(part)
        variant = variant_of(weights[0]) if weights else None
        options = dtype_option("transformers", dtype) | {"variant": variant}
        encoder, loading_info = model_type.from_pretrained(folder, **options, output_loading_info=True)
        widen_float8(encoder, dtype)
        complete_encoder(encoder, [files.path / file for file in weights], loading_info)
    if lacks_text_model(encoder):
        # The encoder stands in for that module. A plain assignment would register it as its own submodule.
        vars(encoder)["text_model"] = encoder
    net: nn.Module = encoder.requires_grad_(False).eval()
    return net


def lacks_text_model(encoder: nn.Module) -> bool:
    """Return whether an encoder is CLIP without the module `text_model`.

    transformers 5 has removed that module, but Stable Diffusion's pipelines still ask for it if they get a `clip_skip`.
    """
    return type(encoder).__name__ == "CLIPTextModel" and "text_model" not in dict(encoder.named_children())


def empty_encoder(files: PipelineFolder, part: str) -> nn.Module:
    """Return a pipeline's encoder on the meta device: it has its configuration, but no weights."""
    model_type = encoder_class(files, part)
    with torch.device("meta"):
        net: nn.Module = model_type._from_config(model_type.config_class.from_pretrained(files.path / part))

    def refuse_to_write(*args: Any, **kwargs: Any) -> None:
        raise ValueError(f"its {part} generates tokens for each prompt")

    vars(net)["generate"] = refuse_to_write  # without values, transformers would never find the end of the text
    return net.float().requires_grad_(False).eval()


def encoder_class(files: PipelineFolder, part: str) -> Any:
    """Return the class that model_index.json names for a text encoder.

    Raises UserError unless it is a model of transformers, because loading any other class would run foreign code.
    """
    library, name = files.parts.get(part, ("", ""))
    model_type = model_class(name) if library == "transformers" else None
    if model_type is None:
        raise UserError(f"{files.path / INDEX}: its {part.replace('_', ' ')} is not a model of transformers")
    return model_type


def model_class(name: str) -> Any:
    """Return the model class of transformers with this name, or None if there is no such model."""
    import transformers

    candidate = getattr(transformers, name, None)
    return candidate if isinstance(candidate, type) and issubclass(candidate, transformers.PreTrainedModel) else None
