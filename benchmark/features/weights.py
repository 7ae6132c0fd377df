"""Finds and downloads the weights of the networks that metrics need, such as RAFT for optical flow. Start at `find`.

The user's own file or folder comes first (`--weights NAME=PATH`), and then the cache of torch hub or of the Hugging
Face hub. running/networks.py decides which networks a command needs, and `fetch_missing` downloads them.

SOURCES is the table that says where each network's weights are published. In all functions, `name` is one of its keys,
such as "raft", and `paths` holds the user's `--weights` options by that name. A network may have an "alternative", a
second variant that is used only on request. "The hub" alone means Hugging Face's.
"""

import os
import re
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from urllib.parse import urljoin

from pdmd.errors import UserError, first_line, print_message, suggest
from pdmd.io.libraries.installed import version_of
from pdmd.io.libraries.requirements import FEATURES, FLOORS, LibraryError, advice_on, require, unmet
from pdmd.io.network import hub
from pdmd.io.network.download import PATIENCE, DownloadError, download_file, is_silent
from pdmd.io.network.file_formats import damage_in

from ..metrics.table import METRICS
from .weights_sources import SOURCES, WeightsSource

HUB_PACKAGE = "huggingface-hub"
HUB_FILE = "model.safetensors"
CONFIG = "config.json"  # in the folder of a whole model
#: The end of a file's name that promises the start of its sha256, as torchvision names its files.
HASH_IN_NAME = re.compile(r"-([0-9a-f]{8})\.(pth|safetensors)$")
#: The networks that a suite uses for a real model without being asked.
USUAL = frozenset({"raft", "dinov3", "lpips_trunk", "dinov2"})


@dataclass(frozen=True)
class WeightsChoice:
    """Which weights the user's options choose for one network."""

    #: The network's default weights, or its alternative if `--weights` names that repository.
    source: WeightsSource
    #: The user's own file or folder. None means that the weights come from a cache or a download.
    users_path: Path | None

    def local_path(self) -> Path | None:
        """Return the user's own weights, or else the cached ones. None means that this machine has neither."""
        return self.users_path or _cached(self.source)

    def needs_download(self) -> bool:
        """Return whether the weights are missing, or the cache has something else in their place."""
        if self.users_path:
            return False
        cached = _cached(self.source)
        return cached is None or bool(damage_in(cached))


def find(name: str, paths: Mapping[str, Path], fetch: bool = False) -> Path | None:
    """Return the path of a network's weights, or None if they are neither in `paths` nor in a cache.

    With `fetch`, missing weights are downloaded. So are those of a repository that `paths` names. Raises LibraryError
    if the network lacks a library, and UserError if a download fails.
    """
    choice = choose(name, paths)
    is_asked_for = fetch or name in paths
    if is_asked_for or choice.local_path():
        require(name)
    if is_asked_for and choice.needs_download():
        _announce([choice.source])
        return download(name, choice.source)
    return choice.local_path()


def is_usual(name: str) -> bool:
    return name in USUAL


def choose(name: str, paths: Mapping[str, Path]) -> WeightsChoice:
    """Decide what `--weights NAME=PATH` means for a network.

    Usually PATH is the user's own file or folder. But `--weights lpips_trunk=timm/vgg16.tv_in1k` names the repository
    of the network's alternative, unless a local file or folder happens to have that name.
    """
    path, alternative = paths.get(name), SOURCES[name].alternative
    if path and alternative and path.as_posix() in alternative.repositories and not path.exists():
        return WeightsChoice(alternative, users_path=None)
    return WeightsChoice(SOURCES[name], users_path=path)


def source_of(name: str, paths: Mapping[str, Path]) -> WeightsSource:
    return choose(name, paths).source


def local_weights(name: str, paths: Mapping[str, Path]) -> Path | None:
    return choose(name, paths).local_path()


def check_paths(paths: Mapping[str, Path]) -> None:
    """Raise UserError if `paths` names a network that the benchmark does not have, or a file that does not exist."""
    for name, path in paths.items():
        if name not in SOURCES:
            raise UserError(f"--weights {name}=: unknown network {name!r}; {suggest(name, SOURCES)}")
        if choose(name, paths).users_path is None:  # it names a repository
            continue
        if not SOURCES[name].whole:  # the network needs one file, and no whole model folder
            file_of(path, name)  # raises if there is no file of weights
        elif not (path / CONFIG).is_file():
            raise UserError(f"{SOURCES[name].what} weights: there is no {path / CONFIG}; use {SOURCES[name].accepted}")


def find_each(names: Iterable[str], paths: Mapping[str, Path], fetch: bool) -> Iterator[tuple[str, Path | None]]:
    """Yield the name of each network, with the weights that `find` returns for it.

    A failure does not keep the later networks from being downloaded. One UserError with all failures is raised at the
    end.
    """
    errors = []
    for name in names:
        try:
            yield name, find(name, paths, fetch)
        except UserError as error:
            errors.append(error)
    if len(errors) == 1:
        raise errors[0]
    if errors:
        raise UserError("; ".join(map(str, errors))) from errors[0]


def fetch_missing(
    names: Collection[str], paths: Mapping[str, Path], insists: bool = True
) -> dict[str, Path | UserError]:
    """Download the networks whose weights are neither in `paths` nor cached, after a line with their names and sizes.

    Returns the path of each download by name, and the error of each network that cannot be had.

    `insists` stands for --fetch. Without it, nothing is requested if HF_HUB_OFFLINE is set, and a silent server is not
    waited for. With it, LibraryError is raised at once if one of the paper's networks lacks a library.
    """
    outcomes: dict[str, Path | UserError] = {**_library_errors(names, insists)}
    missing = {}
    for name in sorted(names, key=lambda name: not SOURCES[name].required):  # the optional gigabytes come last
        if name not in outcomes and choose(name, paths).needs_download():
            missing[name] = source_of(name, paths)
    if not insists:
        outcomes |= _out_of_reach(missing)
    to_download = {name: source for name, source in missing.items() if name not in outcomes}
    if to_download:
        _announce(list(to_download.values()), how_to_leave_out(to_download))
    for name, source in to_download.items():
        try:
            outcomes[name] = download(name, source)
        except UserError as error:
            outcomes[name] = error
    return outcomes


def check_in_reach(name: str, paths: Mapping[str, Path]) -> None:
    """Raise UserError if a network has to be downloaded and this machine is offline, without waiting for time-outs."""
    choice = choose(name, paths)
    if choice.needs_download():
        require(name)
        for error in _out_of_reach({name: choice.source}).values():
            raise error


def _library_errors(names: Iterable[str], insists: bool) -> dict[str, LibraryError]:
    """Return the errors of the networks that lack a library, by name.

    If the user `insists` and one of them is a required network, raise one LibraryError that names them all.
    """
    errors = {}
    packages: dict[str, str] = {}
    for name in names:
        try:
            require(name)
        except LibraryError as error:
            errors[name] = error
            packages |= unmet(name)
    if insists and any(SOURCES[name].required for name in errors):
        titles = ", ".join(FEATURES[name].title for name in errors)
        raise LibraryError(f"--fetch for {titles} {advice_on(packages)}")
    return errors


def _out_of_reach(sources: Mapping[str, WeightsSource]) -> dict[str, UserError]:
    """Return an error for each of these networks that is not worth requesting, because this machine is offline."""
    has_hub = version_of(HUB_PACKAGE) is not None
    is_silent_server = cache(is_silent)
    errors = {}
    for name, source in sources.items():
        if not (source.address or has_hub):  # `download` names the missing library
            continue
        server = urljoin(source.address, "/") if source.address else hub.address()
        if has_hub and hub.is_offline():
            reason = f"HF_HUB_OFFLINE is set; online, {fetch_command(name)} gets them"
            errors[name] = UserError(_cannot_fetch(name, source, reason))
        elif is_silent_server(server):
            reason = f"no answer within {PATIENCE} s, but {fetch_command(name)} waits longer"
            errors[name] = UserError(_cannot_fetch(name, source, reason))
    return errors


def with_size(name: str) -> str:
    """Return a network's name and the size of its download, such as "RAFT-large (21 MB)"."""
    return SOURCES[name].with_size


def _announce(sources: Sequence[WeightsSource], advice: str = "") -> None:
    """Print one line with the names, sizes and licences of the downloads."""
    clauses = [f"downloading {', '.join(source.with_size for source in sources)}"]
    clauses += [f"by that you accept {source.licence}" for source in sources if source.licence]
    print_message("; ".join(filter(None, [*clauses, advice])))


def metrics_of(name: str) -> str:
    """Return the names of the metrics that need a network, joined as in "a, b and c"."""
    metrics = ", ".join(metric for metric, row in METRICS.items() if row.network == name)
    return " and ".join(metrics.rsplit(", ", 1))


def option_without(name: str) -> str:
    """Return the option that waives a network, such as "--without prompt_match" for qwen_vl."""
    if name == "raft":  # clips always need their flow
        return "--flow dis-2"
    metrics = [metric for metric, row in METRICS.items() if row.network == name]
    return f"--without {metrics[0]}"


def how_to_leave_out(names: Collection[str]) -> str:
    """Return the advice that follows a list of downloads, with the option against each of these networks."""
    options = [f"{option_without(name)} for {SOURCES[name].name}" for name in names]
    return f"to leave out a network, add {', '.join(options)}"


def fetch_command(*names: str) -> str:
    """Return the command that downloads the default weights of these networks into their libraries' caches."""
    return " ".join(["pdmd doctor", *(f"--fetch {name}" for name in names)])


def alternative_option(name: str, alternative: WeightsSource) -> str:
    """Return the option that chooses a network's alternative."""
    return f"--weights {name}={alternative.repositories[0]}"


def download(name: str, source: WeightsSource | None = None) -> Path:
    """Download a network's weights into its library's cache, from `source` or else from the network's default source.

    Raises UserError if that fails.
    """
    source = source or SOURCES[name]
    try:
        return _download_by_address(source.address) if source.address else _download_from_hub(source)
    except Exception as error:  # no connection, a full disk, another hash, a broken library
        reason = first_line(error) if isinstance(error, UserError) else first_line(error)[:300]
        message = _cannot_fetch(name, source, reason)
        if isinstance(error, DownloadError) and source.alternative:
            other = source.alternative
            option = alternative_option(name, other)
            message += f", or measure with {other.what} from Hugging Face, which {other.drawback}: {option}"
        raise UserError(message) from error


def _cannot_fetch(name: str, source: WeightsSource, reason: str) -> str:
    return f"cannot fetch the {source.what} weights ({reason}); use a copy of yours with --weights {name}=PATH"


def _download_by_address(url: str) -> Path:
    """Download a file into torch hub's cache. HF_HUB_OFFLINE does not stop that, since it concerns only the hub."""
    path = _torch_cache_path(url)
    hash_in_name = HASH_IN_NAME.search(url)
    download_file(url, path, hash_in_name[1] if hash_in_name else "")
    return path


def _download_from_hub(source: WeightsSource) -> Path:
    """Download a source's file, or its whole repository, into the hub's cache."""
    if version_of(HUB_PACKAGE) is None:  # LPIPS itself runs without it
        raise LibraryError(f"the download {advice_on({HUB_PACKAGE: FLOORS[HUB_PACKAGE]})}")
    snapshot = hub.look_up(source.repositories[0])
    snapshot.download(snapshot.files if source.whole else [HUB_FILE])
    snapshot.keep_for_offline_use()
    return snapshot.folder if source.whole else snapshot.folder / HUB_FILE


def fetch_advice(name: str, file: Path) -> str | None:
    """Return the command or the options that would download this cached file again.

    Returns None if pdmd does not download that file for this network, as with a user's own copy.
    """
    source = SOURCES[name]
    if not source.whole and file == _cached(source):
        return fetch_command(name)
    if source.alternative and file == _cached(source.alternative):
        return alternative_option(name, source.alternative)
    return None


def can_run() -> bool:
    """Return whether torch is installed, which every network needs."""
    return find_spec("torch") is not None


def missing_reason(name: str) -> str:
    """Return the reason that is given for a metric that is missing because this network has no weights."""
    return f"no {SOURCES[name].what} weights in the caches"


def overview() -> list[str]:
    """Return two lines for each network, for `pdmd doctor`: the metrics that need the network, and where its weights
    are or how to get them."""
    lines = []
    for name, source in SOURCES.items():
        path = _cached(source)
        if path is None:
            state, detail = "none", fetch_command(name)
        elif damage := damage_in(path):
            state, detail = "bad", f"{damage}; replace it: {fetch_command(name)}"
        else:
            state, detail = "ok", str(path)
        lines.append(f"{state:4}  {name:12} {source.what}, for {metrics_of(name)}")
        lines.append(f"{'':18} {detail}")
    return lines


def _torch_cache_path(url: str) -> Path:
    """Return where torch hub's cache keeps the file of a URL.

    This avoids importing torch, because most comparisons need no network.
    """
    file = url.rpartition("/")[2]
    if torch := sys.modules.get("torch"):  # Python code that calls pdmd may have moved the cache by torch.hub.set_dir
        return Path(torch.hub.get_dir()) / "checkpoints" / file
    home = os.environ.get("TORCH_HOME") or os.path.join(os.environ.get("XDG_CACHE_HOME", "~/.cache"), "torch")
    return Path(os.path.expanduser(home), "hub", "checkpoints", file)


def _cached(source: WeightsSource) -> Path | None:
    """Return a source's weights in the cache of torch hub or of the Hugging Face hub, or None if they are not there.

    The result is also None without torch, which every network needs.
    """
    if not can_run():
        return None
    if source.address:
        path = _torch_cache_path(source.address)
        return path if path.is_file() else None
    return _in_hub_cache(source) if version_of(HUB_PACKAGE) else None


def _in_hub_cache(source: WeightsSource) -> Path | None:
    """Return the weights from the first of a source's repositories that the hub's cache has, or None."""
    for repository in source.repositories:
        snapshot = hub.in_cache(repository)
        if not snapshot:
            continue
        if source.whole:
            if _is_complete(snapshot):
                return snapshot.folder
        elif HUB_FILE in snapshot.files:
            return snapshot.folder / HUB_FILE
    return None


def _is_complete(snapshot: hub.Snapshot) -> bool:
    """Return whether the cache has a model's configuration and all its weights. A download may have been
    interrupted."""
    index = f"{HUB_FILE}.index.json"
    weights = hub.shards_in(snapshot.folder / index) if index in snapshot.files else [HUB_FILE]
    return {CONFIG, *weights} <= set(snapshot.files)


def file_of(path: Path, network: str) -> Path:
    """Return the file of weights that a path stands for: the path itself, or a file in that folder.

    In a folder, it is HUB_FILE or else the only file of weights. Raises UserError if there is no such file. `network`
    is a key of SOURCES, for the message.
    """
    title, accepted = SOURCES[network].name, SOURCES[network].accepted
    if path.is_file():
        return path
    if not path.is_dir():
        raise UserError(f"{title} weights: no file {path}; use {accepted}")
    if (path / HUB_FILE).is_file():
        return path / HUB_FILE
    files = sorted(p for p in path.iterdir() if p.suffix in (".safetensors", ".pth", ".bin", ".npz"))
    if len(files) != 1:
        raise UserError(f"{title} weights: folder {path} holds {len(files)} weights files, not one; use {accepted}")
    return files[0]
