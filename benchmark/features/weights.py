"""Find the weights of the benchmark's networks, and read them safely.

The user's own file or folder comes first (`--weights NAME=PATH`), then the cache of the network's own library. Nothing
is downloaded unless the user adds `--fetch`. Without its weights a metric is missing from the result, which names the
command that gets them (`fetch_command`).
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from pdmd.errors import UserError, causes, first_line, out_of_memory, suggest, warn_once
from pdmd.io import hub
from pdmd.io.checksums import digest, hub_sha256
from pdmd.io.files import refuse_pointers
from pdmd.libraries.installed import version_of
from pdmd.libraries.requirements import FEATURES, LibraryError, advice_on, problem_of, require, unmet

from ..metrics.table import METRICS

if TYPE_CHECKING:
    import torch

TORCH_HUB_URL = "https://download.pytorch.org/models/"


@dataclass(frozen=True)
class WeightsSource:
    """One network and its default weights.

    name           the network's name in error messages
    what           the name of its default variant, such as "DINOv3 ViT-L/16"
    network        its class, as MODULE:CLASS in this folder
    size           the size of the download, in words
    required       whether its failure ends a run, because the paper's metrics need the network
    accepted       the files that can be used, in words
    torch_file     the name of the weights on torch's server and in torch hub's cache
    url            the address of weights that come from another server
    repositories   the Hugging Face repositories that have the weights; only the first is ever downloaded
    whole          whether the network needs all files of its repository
    licence        the licence that a download accepts, if it restricts the use
    """

    name: str
    what: str
    network: str
    accepted: str
    torch_file: str | None = None
    url: str | None = None
    repositories: tuple[str, ...] = ()
    whole: bool = False
    size: str = "size unknown"
    required: bool = False
    licence: str = ""


#: By the name that `--weights` uses.
SOURCES = {
    "raft": WeightsSource(
        name="RAFT-large",
        what="RAFT-large",
        network="raft:Raft",
        accepted="torchvision's raft_large_C_T_V1-22a6c225.pth or VBench's raft-things.pth",
        torch_file="raft_large_C_T_V1-22a6c225.pth",
        size="21 MB",
        required=True,
    ),
    "dinov3": WeightsSource(
        name="DINOv3",
        what="DINOv3 ViT-L/16",
        network="dino:Dinov3",
        accepted="a ViT-S, B or L of DINOv3 as timm, transformers or Meta save it, file or folder",
        repositories=("timm/vit_large_patch16_dinov3.lvd1689m", "facebook/dinov3-vitl16-pretrain-lvd1689m"),
        size="1.2 GB",
        licence="Meta's DINOv3 License",
        required=True,
    ),
    "dinov2": WeightsSource(
        name="DINOv2",
        what="DINOv2 ViT-S/14",
        network="dino:Dinov2",
        accepted="model.safetensors of facebook/dinov2-small, file or folder",
        repositories=("facebook/dinov2-small",),
        size="88 MB",
    ),
    "lpips_trunk": WeightsSource(
        name="LPIPS trunk",
        what="AlexNet",
        network="lpips:Lpips",
        accepted="torchvision's alexnet-owt-7be5be79.pth, or vgg16-397923af.pth for LPIPS on VGG",
        torch_file="alexnet-owt-7be5be79.pth",
        size="244 MB",
        required=True,
    ),
    "qwen_vl": WeightsSource(
        name="Qwen-VL",
        what="Qwen2.5-VL-7B",
        network="qwen_vl:QwenVL",
        accepted="the folder of Qwen2.5-VL-7B-Instruct or Qwen3-VL-4B-Instruct, with all its files",
        repositories=("Qwen/Qwen2.5-VL-7B-Instruct", "Qwen/Qwen3-VL-4B-Instruct"),
        whole=True,
        size="17 GB",
    ),
    "musiq": WeightsSource(
        name="MUSIQ",
        what="MUSIQ",
        network="musiq:Musiq",
        accepted="google-research's spaq_ckpt.npz",
        url="https://storage.googleapis.com/gresearch/musiq/spaq_ckpt.npz",
        size="163 MB",
    ),
}
HUB_FILE = "model.safetensors"
CONFIG = "config.json"  # in the folder of a whole model


@dataclass(frozen=True)
class WeightsFile:
    """A file of weights: its path, its sha256, and its tensors by name."""

    path: Path
    sha256: str
    tensors: dict[str, torch.Tensor]


def check_paths(paths: Mapping[str, Path]) -> None:
    """Raises UserError if `paths` names a network that the benchmark does not have, or a file that does not exist."""
    for name, path in paths.items():
        if name not in SOURCES:
            raise UserError(f"--weights {name}=: unknown network {name!r}; {suggest(name, SOURCES)}")
        if not SOURCES[name].whole:
            file_of(path, name)
        elif not (path / CONFIG).is_file():
            raise UserError(f"{SOURCES[name].what} weights: there is no {path / CONFIG}; use {SOURCES[name].accepted}")


def find(name: str, paths: Mapping[str, Path], fetch: bool = False) -> Path | None:
    """A network's weights: the user's own from `paths`, else those in the caches. If there are none, None; with
    `fetch`, they are downloaded.

    If the network's libraries are missing or too old, cached weights are left out with a warning. Asking for the
    network by `paths` or `fetch` then raises LibraryError.
    """
    if name in paths or fetch:
        require(name)
    path = paths.get(name) or _cached(SOURCES[name])
    if fetch and path is None:
        _announce([name])
        return download(name)
    if path and (problem := problem_of(name)):
        warn_once(f"continuing without {metrics_of(name)}, since {SOURCES[name].what} {problem}")
        return None
    return path


def fetch_missing(names: Collection[str], paths: Mapping[str, Path]) -> dict[str, Path | UserError]:
    """Download the networks whose weights are neither in `paths` nor cached. Returns their paths by name, or the error
    of an optional network.

    Their names and sizes are printed first. Raises UserError if a required network cannot be downloaded, or lacks a
    library.
    """
    fetched: dict[str, Path | UserError] = {}
    packages: dict[str, str] = {}
    for name in names:
        try:
            require(name)
        except LibraryError as error:
            fetched[name] = error
            packages |= unmet(name)
    if any(SOURCES[name].required for name in fetched):
        raise LibraryError(f"--fetch for {', '.join(FEATURES[name].title for name in fetched)} {advice_on(packages)}")
    missing = [name for name in names if name not in fetched and find(name, paths) is None]
    missing.sort(key=lambda name: not SOURCES[name].required)  # so that a failure comes before gigabytes
    _announce(missing)
    for name in missing:
        try:
            fetched[name] = download(name)
        except UserError as error:
            if SOURCES[name].required:
                others = [other for other in missing if other not in (name, *fetched) and SOURCES[other].required]
                alone = "".join(
                    f"; for {FEATURES[each].title} alone, first run: {fetch_command(each)}" for each in others
                )
                raise UserError(f"--fetch: {error}, or leave out --fetch to measure without them{alone}") from error
            fetched[name] = error
    return fetched


def with_size(name: str) -> str:
    """A network's name and the size of its download, such as "RAFT-large (21 MB)"."""
    return f"{SOURCES[name].what} ({SOURCES[name].size})"


def _announce(names: Collection[str]) -> None:
    for name in names:
        print(f"downloading {with_size(name)}, for {metrics_of(name)}", file=sys.stderr, flush=True)
        if licence := SOURCES[name].licence:
            print(f"  by fetching it you accept {licence}", file=sys.stderr, flush=True)


def metrics_of(name: str) -> str:
    """The metrics that need a network, in words."""
    metrics = ", ".join(metric for metric, row in METRICS.items() if row.network == name)
    return " and ".join(metrics.rsplit(", ", 1))


def fetch_command(name: str) -> str:
    """The command that downloads a network's default weights into its library's cache."""
    return f"pdmd doctor --fetch {name}"


def download(name: str) -> Path:
    """Have a network's library download its default weights into its cache. Raises UserError if that fails."""
    import torch

    source = SOURCES[name]
    try:
        if source.torch_file:
            url = TORCH_HUB_URL + source.torch_file
            torch.hub.load_state_dict_from_url(url, map_location="cpu", check_hash=True, weights_only=True)
            return _hub_path(source.torch_file)
        if source.url:
            return _retrieve(source.url, _hub_path(source.url))
        snapshot = hub.look_up(source.repositories[0])
        snapshot.download(snapshot.files if source.whole else [HUB_FILE])
        snapshot.keep_for_offline_use()
        return snapshot.folder if source.whole else snapshot.folder / HUB_FILE
    except Exception as error:  # no connection, a full disk, another hash: each library raises its own
        raise UserError(
            f"cannot fetch the {source.what} weights ({first_line(error)[:200]}); use a copy of yours with "
            f"--weights {name}=PATH"
        ) from error


def _retrieve(url: str, path: Path) -> Path:
    """Fetch a file whose name promises no hash. Raises OSError if fewer bytes arrive than the server announced."""
    from urllib.request import urlretrieve  # slow to import

    part = path.with_name(f".{path.name}.part")
    part.parent.mkdir(parents=True, exist_ok=True)
    try:
        urlretrieve(url, part)
        part.replace(path)
    finally:
        part.unlink(missing_ok=True)
    return path


def can_run() -> bool:
    """Whether torch is installed, which every network needs."""
    return find_spec("torch") is not None


def absence(name: str) -> str:
    """Why a metric that needs this network is missing."""
    return f"no {SOURCES[name].what} weights in the caches"


def overview() -> list[str]:
    """For each network the metrics that need it, and where its weights are or how to get them."""
    lines = []
    for name, source in SOURCES.items():
        path = _cached(source)
        lines.append(f"{'ok  ' if path else 'none'}  {name:12} {source.what}, for {metrics_of(name)}")
        lines.append(f"{'':18} {path or fetch_command(name)}")
    return lines


def read(path: Path, network: str, prefix: str = "") -> WeightsFile:
    """Read a network's .safetensors, .pth or .npz file, or the only such file in a folder. Nothing but tensors is
    unpickled. Of an .npz file, only the arrays whose names have the `prefix` are read.

    Raises UserError if there is no such file, it does not hold weights, or its sha256 is not the one in its name.
    """
    file = file_of(path, network)
    refuse_pointers([file])
    checksum = digest(file)
    in_name = re.search(r"-([0-9a-f]{8})\.(pth|safetensors)$", file.name)
    promised = in_name[1] if in_name else hub_sha256(file) or ""
    if not checksum.startswith(promised):
        raise UserError(
            f"{SOURCES[network].name} weights: {file} is damaged "
            f"(its sha256 starts {checksum[:8]}, not {promised[:8]}); "
            + (_fetch_again(network, file) or "download or copy it again")
        )
    import torch

    with weights_errors(network, file):
        if file.suffix == ".safetensors":
            from safetensors.torch import load_file

            tensors = load_file(file)
        elif file.suffix == ".npz":
            with np.load(file, allow_pickle=False) as arrays:
                tensors = {name: torch.from_numpy(arrays[name]) for name in arrays.files if name.startswith(prefix)}
        else:
            tensors = torch.load(file, map_location="cpu", weights_only=True)
        if not isinstance(tensors, dict) or not all(isinstance(t, torch.Tensor) for t in tensors.values()):
            raise ValueError("it is not a dictionary of tensors")
    return WeightsFile(file, checksum, tensors)


@contextmanager
def weights_errors(network: str, path: Path) -> Iterator[None]:
    """Turn any error inside the block into a UserError which says that `path` does not hold this network."""
    try:
        yield
    except Exception as error:  # a damaged file can raise anything
        if any(map(out_of_memory, causes(error))):
            raise MemoryError(f"cannot load {path}") from error
        if isinstance(error, ImportError):
            raise UserError(f"cannot load {SOURCES[network].name}: {first_line(error)}") from error
        source = SOURCES[network]
        advice = _fetch_again(network, path) or f"use {source.accepted}"
        what = f"{source.name} weights: {path} does not hold {source.name}"
        raise UserError(f"{what} ({first_line(error)[:120]}); {advice}") from error


def _fetch_again(network: str, file: Path) -> str:
    """How to replace a network's damaged file in a library's cache; empty if the file is the user's own. A file in the
    hub's cache is a link, and a download would only link to the damaged blob again."""
    if hub_sha256(file):
        return f"delete {file.resolve()} and fetch it again: {fetch_command(network)}"
    in_cache = file.parent == _hub_path(file.name).parent
    return f"delete it and fetch it again: {fetch_command(network)}" if in_cache else ""


def check(tensors: Mapping[str, torch.Tensor], expected: Mapping[str, torch.Tensor]) -> None:
    """Raises ValueError unless names and shapes are exactly the expected ones."""
    for name, tensor in expected.items():
        if name not in tensors:
            raise ValueError(f"it has no {name}")
        if tensors[name].shape != tensor.shape:
            raise ValueError(f"{name} has shape {tuple(tensors[name].shape)}, not {tuple(tensor.shape)}")
    if extra := set(tensors) - set(expected):
        raise ValueError(f"unknown tensor {min(extra)}")


def _hub_path(url: str) -> Path:
    """Where torch hub's cache has a file, by its URL or name. torch is not imported for it: most comparisons need no
    network."""
    file = url.rpartition("/")[2]
    if torch := sys.modules.get("torch"):  # a program may have moved the cache by torch.hub.set_dir
        return Path(torch.hub.get_dir()) / "checkpoints" / file
    home = os.environ.get("TORCH_HOME") or os.path.join(os.environ.get("XDG_CACHE_HOME", "~/.cache"), "torch")
    return Path(os.path.expanduser(home), "hub", "checkpoints", file)


def _cached(source: WeightsSource) -> Path | None:
    """The weights in a library's cache; None without torch, which every network needs."""
    if not can_run():
        return None
    if file := source.torch_file or source.url:
        path = _hub_path(file)
        return path if path.is_file() else None
    for repository in source.repositories if version_of("huggingface-hub") else ():
        snapshot = hub.in_cache(repository)
        if snapshot and not source.whole and HUB_FILE in snapshot.files:
            return snapshot.folder / HUB_FILE
        if snapshot and source.whole and _is_complete(snapshot):
            return snapshot.folder
    return None


def _is_complete(snapshot: hub.Snapshot) -> bool:
    """Whether the cache has a model's configuration and all of its weights. A download may have been interrupted."""
    index = f"{HUB_FILE}.index.json"
    weights = hub.shards_in(snapshot.folder / index) if index in snapshot.files else [HUB_FILE]
    return {CONFIG, *weights} <= set(snapshot.files)


def file_of(path: Path, network: str) -> Path:
    """The file itself, or the only weights file in a folder."""
    what, accepted = SOURCES[network].name, SOURCES[network].accepted
    if path.is_file():
        return path
    if not path.is_dir():
        raise UserError(f"{what} weights: no file {path}; use {accepted}")
    if (path / HUB_FILE).is_file():
        return path / HUB_FILE
    files = sorted(p for p in path.iterdir() if p.suffix in (".safetensors", ".pth", ".bin", ".npz"))
    if len(files) != 1:
        raise UserError(f"{what} weights: folder {path} holds {len(files)} weights files, not one; use {accepted}")
    return files[0]
