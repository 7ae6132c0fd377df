"""Checks the option --report-to, and says what resuming means for a run's trackers. pdmd/train/trackers.py sends."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pdmd.commands.training.request import Job
from pdmd.errors import UserError, check_known
from pdmd.io.console.once import log_once_per_command, warn_once_per_command
from pdmd.io.libraries.differences import old_wandb_warning
from pdmd.io.libraries.requirements import problem_of, require
from pdmd.train.tracker_clients import CLIENTS, NO_STEP, Client
from pdmd.train.trackers import load_clients, read_record, record_path

if TYPE_CHECKING:
    from pdmd.config import Config


def checked_trackers(names: Sequence[str], dry_run: bool) -> tuple[str, ...]:
    """Return the values of --report-to, each once. Raises UserError for an unknown name or a missing client.

    A dry run only mentions a missing client, since the training may be meant for another machine.
    """
    names = tuple(dict.fromkeys(names))
    for name in names:
        if name == "tensorboard":
            raise UserError("--report-to tensorboard: every run writes TensorBoard's log by itself; leave it out")
        if "," in name or name == "all":
            raise UserError(f"--report-to {name}: repeat the option, as in --report-to wandb --report-to mlflow")
        check_known(f"--report-to {name}", name, CLIENTS)
        if not dry_run:
            require(name)
        elif problem := problem_of(name):
            log_once_per_command(f"--report-to {name} {problem}")
        else:
            _warn_of_old_client(name)
    return names


def clients_on_rank_0(job: Job) -> dict[str, Client]:
    """Return the clients of the job's trackers. The other ranks get none."""
    from pdmd.distributed import processes

    if processes.rank() != 0:
        return {}
    for name in job.report_to:
        _warn_of_old_client(name)
    return load_clients(job.report_to)


def _warn_of_old_client(name: str) -> None:
    if name == "wandb" and (faults := old_wandb_warning()):
        warn_once_per_command(faults)


def announce_resumed_trackers(job: Job, old: Config, new: Config, checkpoint_step: int) -> None:
    """Name each tracker of the run whose curves will not match its log, if the run resumes with `new`."""
    from pdmd.config import RECORDED_CHANGES

    assert job.out
    changed = [key for key in RECORDED_CHANGES if getattr(new, key) != getattr(old, key)]
    for name in CLIENTS:
        path = record_path(job.out, name)
        try:
            record = read_record(path)
            sent_step = int(record.get("step", NO_STEP))
        except OSError, ValueError, TypeError:  # the tracker itself reports a damaged record
            continue
        if not record:
            continue
        if name not in job.report_to:
            log_once_per_command(
                f"{job.out} has reported to {name} so far; to continue its curves, add --report-to {name}"
            )
        elif changed and sent_step > checkpoint_step:
            log_once_per_command(
                f"{name} keeps updates {checkpoint_step + 1} to {sent_step} from before the change of "
                f"{', '.join(changed)}; for a new run there with the corrected log, delete {path} after the training, "
                f"and repeat this command"
            )
