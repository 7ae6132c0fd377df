"""Writes, checks and loads the checkpoints of a run. Any number of processes can resume from a checkpoint.

A checkpoint is a folder step-N in the run's checkpoints/. Its tensors are in safetensors files, and with
torch.distributed.checkpoint each rank writes its own shard of every tensor. A tensor's name begins with its "group":

    experts.K   the student's expert K
    fake        the critic
    average     the EMA of the student's networks that are in training
    optimizers  the optimisers' moments

Everything that is not a tensor, such as a learning rate, comes from the run's configuration. A user's subclass of
Trainer adds a file for each rank (subclass_state.py).

A checkpoint is "complete" if it has its list of checksums, and "intact" if its files match that list. One that is a
single file is read by pdmd/upgrade/checkpoints.py.

Start with `save` and `load`. A "trainee" is a network in training with its optimiser, and a "pool" holds cached samples
from which a later phase starts. The "spare" checkpoint is one that a run writes before risky work, into a subfolder.
"""

import json
import re
import shutil
import warnings
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import accumulate
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.config import Config
from pdmd.distributed import processes, sharding
from pdmd.errors import UserError, first_line
from pdmd.io.checksums import SUMS, cached_sha256, changed_file, sums
from pdmd.io.outputs import remove_written
from pdmd.io.prompt_files.prompt_file import Log
from pdmd.teachers.sources.run_layout import CHECKPOINT_NAME, CHECKPOINTS
from pdmd.train.data.batches import Pool
from pdmd.train.data.sizes import Bucket
from pdmd.train.saved_state import retention
from pdmd.train.trainers import subclass_state
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.upgrade import checkpoints as upgrade

#: The version of the checkpoints' format. It rises when the content changes its meaning.
VERSION = 2
#: The file with a checkpoint's version.
NOTE = "checkpoint.json"
#: The file with a checkpoint's pools.
POOLS = "pools.pt"
#: The subfolder for the spare checkpoint.
SPARE = ".spare"
#: A key in NOTE. An update consists of several optimiser steps of the critic and one of the student. If a checkpoint
#: was written in the middle of an update, this key says how many of its steps the critic had taken.
CRITIC_STEPS = "critic_steps"
#: A key in NOTE: whether the settings asked for this checkpoint, and not a signal or the clock. Only such a checkpoint
#: counts towards the setting `keep` (retention.py).
REGULAR = "regular"
#: The approximate size of a safetensors file. Each file is assembled in host memory before it is written.
FILE_BYTES = 2**30
#: The start of a safetensors file's name, which says what rank wrote the file. For example, shard-00001-X and
#: shard-00002-X hold two ranks' shards of the same tensors.
RANK_IN_NAME = re.compile(r"^shard-(\d+)-")
#: The names of the files that the ranks write.
TENSOR_FILE = re.compile(r"shard-\d+-model-\d+-of-\d+\.safetensors|trainer-\d+\.pt")


@contextmanager
def _without_needless_warnings() -> Iterator[None]:
    """Hide torch's warnings that there is only one process, and in torch 2.10 that its own code is deprecated."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", message="torch.distributed is disabled")
        warnings.filterwarnings("ignore", message="TypedStorage is deprecated")
        yield


# Saving and loading


@_without_needless_warnings()
def save(trainer: RunTrainer, folder: Path, keep: int, critic_steps: int = 0, subclass_bytes: bytes = b"") -> Path:
    """Write a checkpoint into `folder`, and return its path. Older ones are pruned. All ranks must call this.

    The files are written into a temporary folder, which is renamed at the end, so a checkpoint is whole or absent.

    The last two arguments are for a checkpoint in the middle of an update, when the critic has taken some optimiser
    steps and the student has not. `critic_steps` counts those steps. `subclass_bytes` is the state of the user's
    subclass of Trainer from before the update; by default its current state is saved.

    Raises UserError on all ranks if any rank cannot write.
    """
    import torch.distributed.checkpoint as dcp  # slow to import

    path = folder / f"step-{trainer.done:06d}"
    temporary = folder / f".{path.name}.part0"
    subclass_bytes = subclass_bytes or subclass_state.packed(trainer)
    has_moments = any(trainee.optimizer.state for trainee in trainer.trainees.values())
    tensors = _savable(_tensors(trainer, with_moments=has_moments))
    try:
        folder.mkdir(parents=True, exist_ok=True)
        if processes.rank() == 0:
            shutil.rmtree(temporary, ignore_errors=True)
        file_names = _write_files_of_rank(temporary, tensors, subclass_bytes)
        checksum_lines = processes.all_gather(sums(temporary, file_names))
        if processes.rank() == 0:
            _write_shared_files(temporary, trainer, critic_steps, checksum_lines)
            remove(path)
            temporary.rename(path)
    except (dcp.CheckpointException, OSError) as error:
        raise UserError(f"cannot write {path}: {_cause(error)}; make room and use --resume") from error
    finally:
        if processes.rank() == 0:
            shutil.rmtree(temporary, ignore_errors=True)
    prune(folder, keep, trainer.config)
    return path


def _write_files_of_rank(checkpoint: Path, tensors: dict[str, Tensor], subclass_bytes: bytes) -> list[str]:
    """Write this rank's shards of the tensors, and its state of the user's subclass. Returns the files' names."""
    import torch.distributed.checkpoint as dcp

    # Split the tensors, in their order, into files of about FILE_BYTES. The files are numbered from 1.
    end_offsets = accumulate(x.nbytes for x in tensors.values())
    file_numbers = {name: 1 + end // FILE_BYTES for name, end in zip(tensors, end_offsets, strict=True)}
    writer = dcp.HuggingFaceStorageWriter(str(checkpoint), file_numbers, save_distributed=True)
    dcp.save(tensors, storage_writer=writer, no_dist=processes.world_size() == 1)
    file_names = sorted(file.name for file in checkpoint.glob(f"shard-{processes.rank() + 1:05}-*"))
    if subclass_bytes:
        subclass_file = subclass_state.file_name(processes.rank())
        (checkpoint / subclass_file).write_bytes(subclass_bytes)
        file_names.append(subclass_file)
    return file_names


def _write_shared_files(checkpoint: Path, trainer: RunTrainer, critic_steps: int, checksum_lines: list[str]) -> None:
    """Write the note, the pools, and last the checksums. `checksum_lines` has the checksums of each rank's files."""
    note = {"version": VERSION, REGULAR: retention.is_regular(trainer.config, trainer.done)}
    if critic_steps:
        note[CRITIC_STEPS] = critic_steps
    (checkpoint / NOTE).write_text(json.dumps(note) + "\n")
    pools = {tuple(bucket): vars(pool) for bucket, pool in trainer.pools.items()}  # the same on all ranks
    torch.save(pools, checkpoint / POOLS)
    (checkpoint / SUMS).write_text("".join([*checksum_lines, sums(checkpoint, [NOTE, POOLS])]))


def _savable(tensors: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Return the tensors as safetensors needs them: contiguous, and without memory that two tensors share.

    A U-Net may have its channels last, and a user's module may have tied weights.
    """
    savable = {}
    seen_storages: set[int] = set()
    for name, x in tensors.items():
        # `_cdata` identifies the memory behind a tensor. A sharded tensor has this rank's shard in `_local_tensor`.
        storage = getattr(x, "_local_tensor", x).untyped_storage()._cdata
        if storage in seen_storages:
            x = x.clone()
        savable[name] = x.contiguous()
        seen_storages.add(storage)
    return savable


def load(trainer: RunTrainer, checkpoint: Path) -> None:
    """Load a checkpoint into the trainer. Raises UserError if it is damaged, or does not fit the trainer."""
    trainer.done = step_of(checkpoint)
    if checkpoint.is_dir():
        _load_folder(trainer, checkpoint)
    else:
        _load_file(trainer, checkpoint)
    subclass_state.restore(trainer, checkpoint)


@_without_needless_warnings()
def _load_folder(trainer: RunTrainer, folder: Path) -> None:
    """Load a checkpoint that is a folder."""
    import torch.distributed.checkpoint as dcp

    reader = dcp.HuggingFaceStorageReader(str(folder))
    try:
        if (folder / POOLS).exists():
            _load_pools(trainer, torch.load(folder / POOLS, map_location="cpu", weights_only=True))
        saved_names = reader.read_metadata().state_dict_metadata
        dcp.load(
            _tensors_to_load_into(trainer, saved_names), storage_reader=reader, no_dist=processes.world_size() == 1
        )
    except (Exception, dcp.CheckpointException) as error:  # a damaged file may raise anything
        if processes.lost_peer(error):  # the connection to another rank broke, which is not the checkpoint's fault
            raise
        raise UserError(f"checkpoint {folder} is damaged or does not fit this teacher: {_cause(error)}") from error


def _load_file(trainer: RunTrainer, path: Path) -> None:
    """Load a checkpoint that is a single file."""
    parameter_names = {role: list(dict(trainee.net.named_parameters())) for role, trainee in trainer.trainees.items()}
    try:
        groups, pools = upgrade.read_single_file(path, parameter_names)
        saved = _flat(groups)
        targets = _tensors_to_load_into(trainer, saved)
        if targets.keys() != saved.keys() or any(x.shape != saved[name].shape for name, x in targets.items()):
            raise ValueError("its weights have other names or shapes")
        for name, x in targets.items():
            sharding.copy_into(x, saved[name])
        _load_pools(trainer, pools)
    except (KeyError, IndexError, ValueError, RuntimeError, TypeError) as error:
        raise UserError(f"the checkpoint does not fit this teacher: {first_line(error)}") from error


def _tensors_to_load_into(trainer: RunTrainer, saved_names: Collection[str]) -> dict[str, Tensor]:
    """Return the trainer's tensors that a checkpoint with these tensor names is loaded into.

    A parameter that no loss depends on never gets optimiser moments, so a checkpoint has none for it. But asking torch
    for an optimiser's tensors creates moments for every parameter. The moments that the checkpoint lacks are therefore
    removed from the optimiser again, and left out of the result.
    """
    has_moments = any(name.startswith("optimizers.") for name in saved_names)
    tensors = _tensors(trainer, with_moments=has_moments)
    for role, trainee in trainer.trainees.items():
        for name, parameter in trainee.net.named_parameters():
            moments = trainee.optimizer.state.get(parameter, ())
            has_saved_moments = any(f"optimizers.{role}.{name}.{moment}" in saved_names for moment in moments)
            if not has_saved_moments:
                trainee.optimizer.state.pop(parameter, None)
    return {name: x for name, x in tensors.items() if name in saved_names or not name.startswith("optimizers.")}


@_without_needless_warnings()
def load_network(net: nn.Module, checkpoint: Path, group: str) -> None:
    """Load one group of a checkpoint's tensors, such as "average", into the parameters of a network that is not
    sharded. Raises UserError if the checkpoint is damaged, has been removed, or does not fit."""
    import torch.distributed.checkpoint as dcp

    targets = {f"{group}.{name}": parameter.data for name, parameter in net.named_parameters()}
    try:
        if upgrade.is_single_file(checkpoint):
            groups, _ = upgrade.read_single_file(checkpoint, {})
            saved = _flat(groups)
            for name, x in targets.items():
                x.copy_(saved[name])
        else:
            dcp.load(targets, storage_reader=dcp.HuggingFaceStorageReader(str(checkpoint)), no_dist=True)
    except (Exception, dcp.CheckpointException) as error:  # a damaged file may raise anything
        check_intact(checkpoint)  # raises a better error if the cause is damage or removal
        raise UserError(f"checkpoint {checkpoint} does not fit its run's settings: {_cause(error)}") from error


def _load_pools(trainer: RunTrainer, stored: Mapping[Any, Any]) -> None:
    """Restore the trainer's pools of cached samples, which take half an hour to sample for a large model.

    `stored` has the fields of each Pool by its bucket, which is the shape of its samples. A missing pool is sampled
    again when it is needed.
    """
    device = next(trainer.student.net.parameters()).device
    trainer.pools = {}
    for key, fields in upgrade.upgraded_pools(stored).items():
        trainer.pools[Bucket(*key)] = Pool(**fields | {"x": fields["x"].to(device, copy=True)})


def _tensors(trainer: RunTrainer, with_moments: bool) -> dict[str, Tensor]:
    """Return a trainer's tensors by their names in a checkpoint. Loading into them changes the trainer itself.

    If an optimiser has no moments yet, torch creates them by taking a step. That suits loading, which overwrites them.
    When saving, the optimiser would count that step, so `with_moments` must be False until the first real step.
    """
    from torch.distributed.checkpoint.state_dict import get_model_state_dict, get_optimizer_state_dict

    groups: dict[str, Any] = {f"experts.{k}": get_model_state_dict(net) for k, net in enumerate(trainer.experts)}
    if trainer.critic:
        groups["fake"] = get_model_state_dict(trainer.critic.net)
    groups["average"] = trainer.ema
    if with_moments:
        for role, trainee in trainer.trainees.items():
            moments: Any = get_optimizer_state_dict(trainee.net, trainee.optimizer)["state"]
            groups |= {f"optimizers.{role}.{name}": tensors for name, tensors in moments.items()}
    return _flat(groups)


def _flat(groups: Mapping[str, Mapping[str, Tensor]]) -> dict[str, Tensor]:
    """Return the tensors of all groups in one dict, under the names GROUP.NAME."""
    flat = {}
    for group, tensors in groups.items():
        for name, x in tensors.items():
            flat[f"{group}.{name}"] = x
    return flat


def _cause(error: BaseException) -> str:
    """Return the first line of an error. For an error of torch.distributed.checkpoint, use the first failed rank's."""
    failures = getattr(error, "failures", None)  # by rank: the error and its traceback
    if not failures:
        return first_line(error)
    first_failure, *_ = failures.values()
    return first_line(first_failure[0])


# Finding, checking and removing checkpoints


def list_checkpoints(folder: Path) -> list[Path]:
    """Return the complete checkpoints in a folder, oldest first."""
    paths = [path for path in folder.glob("step-*") if CHECKPOINT_NAME.fullmatch(path.name)]
    return sorted((path for path in paths if _is_complete(path)), key=step_of)


def incomplete_after(folder: Path, step: int) -> list[Path]:
    """Return the checkpoints after a step that lack their checksums. pdmd writes a checkpoint whole or not at all, so
    these were damaged later, for example by a copy that broke off."""
    paths = [path for path in sorted(folder.glob("step-*")) if CHECKPOINT_NAME.fullmatch(path.name)]
    return [path for path in paths if step_of(path) > step and not _is_complete(path)]


def _is_complete(checkpoint: Path) -> bool:
    """Return whether a checkpoint has its checksums, which are written last."""
    if upgrade.is_single_file(checkpoint):
        return upgrade.checksum_file(checkpoint).exists()
    return (checkpoint / SUMS).exists()


def find_checkpoint(path: Path, warn: Log) -> Path:
    """Return the checkpoint that the user means by `path`.

    That is `path` itself if it is a checkpoint. For a run or its folder of checkpoints, it is the newest checkpoint,
    and `warn` says so. Raises UserError if there is no complete checkpoint, or if its version cannot be read.
    """
    if not CHECKPOINT_NAME.fullmatch(path.name):
        complete = list_checkpoints(path) or list_checkpoints(path / CHECKPOINTS)
        if not complete:
            raise UserError(f"{path} has no complete checkpoint; wait for one, or continue the run with --resume")
        warn(f"{path} is not a finished student; using its newest checkpoint, {complete[-1].name}")
        path = complete[-1]
    elif not _is_complete(path):
        raise UserError(f"checkpoint {path} is incomplete: it has no checksums; take another checkpoint")
    _check_version(path)
    return path


def step_of(checkpoint: Path) -> int:
    """Return the step after which a checkpoint was written, such as 50 for step-000050."""
    return int(checkpoint.stem.removeprefix("step-"))


def last_step(folder: Path) -> int:
    """Return the step of the newest complete checkpoint, which may be the spare one; 0 if there is none."""
    complete = list_checkpoints(folder) + list_checkpoints(folder / SPARE)
    return max(map(step_of, complete), default=0)


def last_process_count(folder: Path) -> int:
    """Return how many processes have written the newest complete checkpoint; 1 if there is none."""
    complete = list_checkpoints(folder) + list_checkpoints(folder / SPARE)
    files = max(complete, key=step_of).glob("shard-*") if complete else []
    matches = [RANK_IN_NAME.match(file.name) for file in files]
    return max((int(match[1]) for match in matches if match), default=1)


def newest(folder: Path) -> Path:
    """Return the newest checkpoint in a folder, after verifying its checksums. All ranks must call this.

    Raises UserError if there is no checkpoint, if the newest is damaged, or if its version cannot be read.
    """
    complete = list_checkpoints(folder)
    if not complete:
        raise UserError(f"nothing to resume: {folder} has no checkpoint")
    path = complete[-1]
    damaged_file = damaged_file_by_rank_0(path)
    if damaged_file:
        advice = _advice_after_damage(complete[:-1])
        raise UserError(f"checkpoint {damaged_file} is damaged: its checksum does not match; {advice}")
    _check_version(path)
    return path


def _advice_after_damage(older_checkpoints: list[Path]) -> str:
    """Return what to do if the newest checkpoint is damaged: go back to the newest intact one, or start again."""
    for checkpoint in reversed(older_checkpoints):
        if not damaged_file_by_rank_0(checkpoint):
            return f"delete those after {checkpoint.name}, which is whole, and use --resume"
    return "start the run again"


def _check_version(path: Path) -> None:
    """Raise UserError if a checkpoint has a version that this pdmd cannot read."""
    upgrade.check_not_pickled(path)
    try:
        is_newer = json.loads((path / NOTE).read_bytes())["version"] > VERSION
    except OSError, ValueError, KeyError, TypeError:
        is_newer = False  # the note is damaged or missing
    if is_newer:
        raise UserError(f"checkpoint {path} was made by a newer pdmd; upgrade pdmd")


def check_intact(checkpoint: Path, groups: Collection[str] = ()) -> None:
    """Raise UserError if a checkpoint is damaged or has been removed. With `groups`, only those tensors count.

    Call this after reading a checkpoint of a run that may still be going. The run may have removed the checkpoint
    meanwhile, and torch does not notice that the shards of some ranks are missing.
    """
    if groups and not upgrade.is_single_file(checkpoint):
        damaged_file = damaged_file_of_groups(checkpoint, groups)
    else:
        damaged_file = first_damaged_file(checkpoint)
    if not damaged_file:
        return
    if not _is_complete(checkpoint):
        raise UserError(
            f"checkpoint {checkpoint} was removed while it was being read; take a newer one, or raise the run's keep"
        )
    raise UserError(f"checkpoint {damaged_file} is damaged: its checksum does not match; take another checkpoint")


def prune(folder: Path, keep: int, config: Config) -> None:
    """Remove the checkpoints that retention.py does not keep, and what a killed process left half-written."""
    if processes.rank() > 0:
        return
    complete = list_checkpoints(folder)
    kept_steps = retention.steps_to_keep({step_of(path): is_regular(path, config) for path in complete}, keep)
    for path in list(folder.glob("step-*")):
        if CHECKPOINT_NAME.fullmatch(path.name) and not (path in complete and step_of(path) in kept_steps):
            remove(path)


def is_regular(checkpoint: Path, config: Config) -> bool:
    """Return whether a checkpoint is regular. If its note does not say, the run's `config` decides."""
    try:
        return bool(json.loads((checkpoint / NOTE).read_bytes())[REGULAR])
    except OSError, ValueError, KeyError, TypeError:
        return retention.is_regular(config, step_of(checkpoint))


def remove(checkpoint: Path) -> None:
    """Remove a checkpoint. Files that the user has put into it are kept."""
    if upgrade.is_single_file(checkpoint):
        upgrade.remove(checkpoint)
    elif checkpoint.is_dir() and not checkpoint.is_symlink():  # a link is the user's
        names = [file.name for file in checkpoint.iterdir() if TENSOR_FILE.fullmatch(file.name)]
        with suppress(OSError):  # on NFS, a file that is being read cannot be deleted
            remove_written(checkpoint, [SUMS, NOTE, POOLS, *names])


def critic_steps_in(checkpoint: Path) -> int:
    """Return how many optimiser steps of the next update the critic in an intact checkpoint has taken already.

    This is 0 unless the checkpoint was written in the middle of an update (saving.py).
    """
    note = checkpoint / NOTE
    return int(json.loads(note.read_bytes()).get(CRITIC_STEPS, 0)) if note.is_file() else 0


# Finding the files that do not match their checksums


def damaged_file_by_rank_0(path: Path) -> Path | None:
    """Return `first_damaged_file` on all ranks, although only rank 0 reads the files."""
    return processes.broadcast(first_damaged_file(path) if processes.rank() == 0 else None)


def first_damaged_file(path: Path) -> Path | None:
    """Return the first file of a checkpoint that does not match its checksum; None if all files match."""
    if path.is_dir():
        return changed_file(path / SUMS)
    return None if upgrade.is_intact(path) else path


def damaged_file_of_groups(checkpoint: Path, groups: Collection[str]) -> Path | None:
    """Return the first damaged file among those that hold these groups of tensors; None if they are all intact.

    Reading only these files saves time, because the critic and the optimisers are many times as large as the student.
    Checksums are cached, so the processes on one machine share them.

    The files are chosen by their headers, which list their tensors. But a header may itself be damaged, and leave a
    tensor out. So if shard-00001-X lists a wanted tensor, shard-00002-X is verified too, whatever its own header says.
    """
    from safetensors import SafetensorError

    # Both loops reuse `path`, so it is always the file that is being read. If reading fails, that file is returned.
    path = checkpoint / SUMS
    try:
        checksums = _recorded_checksums(checkpoint)
        needed_names = set()  # the names of the files to verify, without the rank: X for shard-00001-X
        for path in checksums:
            if path.suffix == ".safetensors" and _has_tensors_of(path, groups):
                needed_names.add(RANK_IN_NAME.sub("", path.name))
        for path, checksum in checksums.items():
            if RANK_IN_NAME.sub("", path.name) in needed_names and cached_sha256(path) != checksum:
                return path
    except OSError, ValueError, SafetensorError:
        return path
    if not needed_names:  # no listed file has these groups, so the list of checksums must itself be damaged
        return checkpoint / SUMS
    return None


def _recorded_checksums(checkpoint: Path) -> dict[Path, str]:
    """Return the sha256 that a checkpoint folder records for each of its files."""
    checksums = {}
    for line in (checkpoint / SUMS).read_text(encoding="utf-8").splitlines():
        checksum, _, name = line.partition("  ")
        checksums[checkpoint / name] = checksum
    return checksums


def _has_tensors_of(file: Path, groups: Collection[str]) -> bool:
    """Return whether the header of a safetensors file lists a tensor of any of these groups."""
    from safetensors import safe_open

    prefixes = tuple(f"{group}." for group in groups)
    with safe_open(file, "pt") as opened:
        return any(name.startswith(prefixes) for name in opened.keys())  # noqa: SIM118
