"""Keeps the files that a resumed run would overwrite because its checkpoints are missing or incomplete.

That happens if a backup left out the checkpoints, if copying them was interrupted, or if a scratch disk was cleared.
The run still starts, since job scripts pass --resume every time. It goes back to its newest usable checkpoint, or to
the beginning, and would drop the log, the best students and the snapshots of later steps.
"""

from pathlib import Path

from pdmd.io.files import write_bytes
from pdmd.io.outputs import EARLIER, free_place, move_aside
from pdmd.run import Run
from pdmd.teachers.sources.run_layout import best_students
from pdmd.train.saved_state import checkpoints
from pdmd.train.saved_state.retention import SNAPSHOT, snapshot_steps


def keep_earlier_work(run: Run) -> str:
    """Keep the files that resuming would destroy, under names that end in .earlier. Only rank 0 may call this.

    Returns a line that lists these files, or an empty string if the run resumes as usual.
    """
    step = checkpoints.last_step(run.checkpoints)
    unusable = checkpoints.incomplete_after(run.checkpoints, step)
    if run.checkpoints.is_symlink() and not run.checkpoints.exists():  # a broken link
        unusable.append(run.checkpoints)
    has_lost_all = step == 0 and run.has_logged_updates
    if not unusable and not has_lost_all:
        return ""

    snapshots = [run.folder / f"{SNAPSHOT}-{later:06d}" for later in snapshot_steps(run.config) if later > step]
    to_move = [*unusable, *best_students(run.folder, later_than=step), *filter(Path.exists, snapshots)]
    new_places = {path: _earlier_path(path) for path in to_move}
    move_aside(new_places)
    kept_paths = list(new_places.values())
    for log in run.logs:  # a log is copied, since the run reuses its row with the teacher's metrics
        copy = _earlier_path(log)
        write_bytes(copy, log.read_bytes())
        kept_paths.append(copy)

    if step == 0:
        problem = f"{run.folder} has no usable checkpoint, so it starts again at update 1"
    else:
        problem = f"the newest checkpoints of {run.folder} are incomplete, so it goes back to step {step}"
    names = ", ".join(path.relative_to(run.folder).as_posix() for path in kept_paths)
    return f"{problem}; its earlier files are kept as {names}"


def _earlier_path(path: Path) -> Path:
    """Return an unused path for keeping a file, such as metrics.jsonl.earlier."""
    return free_place(path, f".{EARLIER}")
