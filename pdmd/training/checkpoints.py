"""The checkpoints of a run. Any number of processes can go on from them.

A checkpoint is the folder step-N of safetensors files. torch.distributed.checkpoint writes them: each process its own
part of every tensor. What is not a tensor, such as a learning rate, comes from the run's configuration. Of a run in one
process, earlier versions wrote the file step-N.pt, with its checksum in step-N.json.
"""

from __future__ import annotations

import json
import re
import shutil
import warnings
from collections.abc import Collection, Mapping
from itertools import accumulate
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from pdmd.distributed import processes, sharding
from pdmd.errors import UserError, first_line
from pdmd.io.checksums import SUMS, changed_file, sha256, sums
from pdmd.training.pool import Pool
from pdmd.training.state import State

#: The version of a folder; it rises when the content changes its meaning.
VERSION = 2
#: Files of a folder: its version, its pools, and one that only folders of version 1 have.
NOTE, POOLS, PICKLED = "checkpoint.json", "pools.pt", ".metadata"
#: About how many bytes a file has: it is put together in the CPU's memory before it is written.
FILE_BYTES = 2**30

warnings.filterwarnings("ignore", message="torch.distributed is disabled")  # it is, with one process


def list_checkpoints(folder: Path) -> list[Path]:
    """The complete checkpoints of a folder, oldest first."""
    named = [p for p in folder.glob("step-*") if re.fullmatch(r"step-\d{6,}(\.pt)?", p.name)]
    complete = [p for p in named if (p.with_suffix(".json") if p.suffix else p / SUMS).exists()]
    return sorted(complete, key=step_of)


def step_of(checkpoint: Path) -> int:
    """The step after which a checkpoint was written."""
    return int(checkpoint.stem.removeprefix("step-"))


def last_step(folder: Path) -> int:
    """The step of the newest checkpoint; 0 if there is none."""
    return max(map(step_of, list_checkpoints(folder)), default=0)


def newest(folder: Path) -> Path:
    """The newest checkpoint. Raises UserError if there is none, if it is of a newer version, or if it is damaged; then
    the message names the newest one that is whole."""
    saved = list_checkpoints(folder)
    if not saved:
        raise UserError(f"nothing to resume: {folder} has no checkpoint")
    path = saved[-1]
    if not (bad := _damaged(path)):
        _check_version(path)
    else:
        good = next((older for older in reversed(saved[:-1]) if not _damaged(older)), None)
        advice = f"delete those after {good.name}, which is whole, and use --resume" if good else "start the run again"
        raise UserError(f"checkpoint {bad} is damaged: its checksum does not match; {advice}")
    return path


def _check_version(path: Path) -> None:
    """Raises UserError if a checkpoint is of a version that cannot be read."""
    if (path / PICKLED).exists():
        way = "resume the run with commit 151c83d in one process, then press Ctrl-C; this pdmd goes on from there"
        raise UserError(f"checkpoint {path} was made by many processes of an older pdmd; {way}")
    try:
        newer = json.loads((path / NOTE).read_bytes())["version"] > VERSION
    except (OSError, ValueError, KeyError, TypeError):
        newer = False  # the note is damaged, or of an earlier version, which wrote none
    if newer:
        raise UserError(f"checkpoint {path} was made by a newer pdmd; upgrade pdmd")


def _damaged(path: Path) -> Path | None:
    """The first file of a checkpoint that does not match its checksum; None if all do. Only one process reads them."""
    bad = None
    if processes.rank() == 0:
        bad = changed_file(path / SUMS) if path.is_dir() else None if _is_whole(path) else path
    return processes.broadcast(bad)


def _is_whole(file: Path) -> bool:
    """Whether a checkpoint's file has the checksum beside it."""
    try:
        return bool(json.loads(file.with_suffix(".json").read_bytes())["sha256"] == sha256(file))
    except (OSError, ValueError, KeyError, TypeError):
        return False


def prune(folder: Path, keep: int) -> None:
    """Remove all checkpoints but the newest `keep`, and what a killed process left half-written."""
    newest = list_checkpoints(folder)[-keep:]
    if processes.rank() > 0:
        return
    for old in {*folder.glob("step-*.pt"), *folder.glob("step-*[0-9]")}.difference(newest):
        if old.is_dir():
            (old / SUMS).unlink(missing_ok=True)
            shutil.rmtree(old, ignore_errors=True)
        else:
            old.with_suffix(".json").unlink(missing_ok=True)
            old.unlink(missing_ok=True)


def save(state: State, folder: Path, keep: int) -> Path:
    """Write a checkpoint and return its path. Only the newest `keep` remain. Raises UserError, in all processes, if one
    of them cannot write."""
    import torch.distributed.checkpoint as dcp  # slow to import

    path = folder / f"step-{state.step:06d}"
    part = folder / f".{path.name}.part0"
    tensors = _tensors(state, optimizers=bool(state.expert.optimizer.state))
    tensors = {name: x.contiguous() for name, x in tensors.items()}  # a U-Net may have its channels last
    ends = accumulate(x.nbytes for x in tensors.values())
    files = {name: 1 + end // FILE_BYTES for name, end in zip(tensors, ends, strict=True)}
    try:
        folder.mkdir(parents=True, exist_ok=True)
        if processes.rank() == 0:
            shutil.rmtree(part, ignore_errors=True)
        writer = dcp.HuggingFaceStorageWriter(str(part), files, save_distributed=True)
        dcp.save(tensors, storage_writer=writer, no_dist=processes.world_size() == 1)
        written = sorted(file.name for file in part.glob(f"shard-{processes.rank() + 1:05}-*"))
        lines = processes.all_gather(sums(part, written))
        if processes.rank() == 0:
            (part / NOTE).write_text(json.dumps({"version": VERSION}) + "\n")
            torch.save({frames: vars(pool) for frames, pool in state.pools.items()}, part / POOLS)  # all have the same
            (part / SUMS).write_text("".join([*lines, sums(part, [NOTE, POOLS])]))
            shutil.rmtree(path, ignore_errors=True)
            part.rename(path)
    except (dcp.CheckpointException, OSError) as error:
        raise UserError(f"cannot write {path}: {_cause(error)}; make room and use --resume") from None
    finally:
        if processes.rank() == 0:
            shutil.rmtree(part, ignore_errors=True)
    prune(folder, keep)
    return path


def load(state: State, checkpoint: Path) -> None:
    """Go on from a checkpoint (see `newest`). Raises UserError if it is damaged, of another teacher or other
    settings."""
    state.step = step_of(checkpoint)
    if checkpoint.is_dir():
        _load_folder(state, checkpoint)
    else:
        _load_file(state, checkpoint)


def _load_pools(state: State, stored: Mapping[int, Any]) -> None:
    """For a large model pools take half an hour to make. Earlier versions stored none: then they are made again."""
    device = next(state.expert.net.parameters()).device
    state.pools = {frames: Pool(**pool | {"x": pool["x"].to(device, copy=True)}) for frames, pool in stored.items()}


def _tensors(state: State, optimizers: bool) -> dict[str, Tensor]:
    """A state's tensors by name, without copies: loading into them changes the state.

    Before the first step `optimizers` must be False: torch creates the moments by a step, which would count.
    """
    from torch.distributed.checkpoint.state_dict import get_model_state_dict, get_optimizer_state_dict

    groups: dict[str, Any] = {f"experts.{k}": get_model_state_dict(net) for k, net in enumerate(state.experts)}
    groups |= {"fake": get_model_state_dict(state.fake.net) if state.fake else {}, "average": state.ema or {}}
    if optimizers:
        for role, trainee in state.trainees.items():
            moments: Any = get_optimizer_state_dict(trainee.net, trainee.optimizer)["state"]
            groups |= {f"optimizers.{role}.{name}": tensors for name, tensors in moments.items()}
    return {f"{group}.{name}": x for group, tensors in groups.items() for name, x in tensors.items()}


def _wanted(state: State, saved: Collection[str]) -> dict[str, Tensor]:
    """The tensors that a checkpoint with these names fills. Parameters that no loss depends on have no moments there:
    those that torch has made for them are removed."""
    tensors = _tensors(state, optimizers=any(name.startswith("optimizers.") for name in saved))
    for role, trainee in state.trainees.items():
        for name, p in trainee.net.named_parameters():
            if f"optimizers.{role}.{name}.step" not in saved:
                trainee.optimizer.state.pop(p, None)
    return {name: x for name, x in tensors.items() if name in saved or not name.startswith("optimizers.")}


def _load_file(state: State, path: Path) -> None:
    """Go on from the file of an earlier version."""
    content = torch.load(path, map_location="cpu", weights_only=True, mmap=True)
    try:
        groups = {f"experts.{k}": tensors for k, tensors in enumerate(content["experts"])}
        groups |= {"fake": content["fake"], "average": content["average"] or {}}
        for role, trainee in state.trainees.items():
            moments = content[{"expert": "expert", "fake": "fake_optimizer"}[role]]["state"]
            names = [name for name, _ in trainee.net.named_parameters()]  # torch saves moments by a parameter's number
            groups |= {f"optimizers.{role}.{names[i]}": x for i, x in moments.items()}
        saved = {f"{group}.{name}": x for group, tensors in groups.items() for name, x in tensors.items()}
        wanted = _wanted(state, saved)
        if wanted.keys() != saved.keys() or any(x.shape != saved[name].shape for name, x in wanted.items()):
            raise ValueError("its weights have other names or shapes")
        for name, x in wanted.items():
            sharding.copy_into(x, saved[name])
        _load_pools(state, content.get("pools", {}))
    except (KeyError, IndexError, ValueError, RuntimeError, TypeError) as error:
        raise UserError(f"the checkpoint does not fit this teacher: {first_line(error)}") from None


def _load_folder(state: State, folder: Path) -> None:
    import torch.distributed.checkpoint as dcp

    reader = dcp.HuggingFaceStorageReader(str(folder))
    try:
        if (folder / POOLS).exists():
            _load_pools(state, torch.load(folder / POOLS, map_location="cpu", weights_only=True))
        saved = reader.read_metadata().state_dict_metadata
        dcp.load(_wanted(state, saved), storage_reader=reader, no_dist=processes.world_size() == 1)
    except (Exception, dcp.CheckpointException) as error:  # a damaged file may raise anything
        if processes.lost_peer(error):
            raise
        raise UserError(f"checkpoint {folder} is damaged or does not fit this teacher: {_cause(error)}") from None


def _cause(error: BaseException) -> str:
    """The first line of an error; of torch.distributed.checkpoint's, that of the first process that failed."""
    failures = getattr(error, "failures", None)
    return first_line(next(iter(failures.values()))[0] if failures else error)
