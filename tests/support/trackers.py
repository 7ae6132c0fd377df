"""Keeps the clients of W&B and MLflow on this machine, and reads what they have stored."""

import json
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

#: No telemetry, no error reports and no server. Every test needs these, because timm imports wandb if it is installed.
LOCAL_TRACKERS = {
    "WANDB_MODE": "offline",
    "WANDB_ERROR_REPORTING": "false",
    "WANDB_X_DISABLE_STATS": "true",  # its system monitor would ask a cloud's metadata address
    "MLFLOW_DISABLE_TELEMETRY": "true",
    "MLFLOW_DISABLE_AGENT_HINT": "true",
    "MLFLOW_ALLOW_FILE_STORE": "true",  # the only local store of mlflow-skinny
}
#: A .wandb file is a log in LevelDB's format. Its header, and that of each piece of a record, has seven bytes.
BLOCK_BYTES, HEADER_BYTES = 32768, 7
WHOLE_RECORD, LAST_PIECE = 1, 4


def wandb_records(folder: Path, kind: str) -> list[Any]:
    """Return the records of one kind, such as "history", from all offline runs in `folder`."""
    from wandb.proto.wandb_internal_pb2 import Record

    records = []
    for file in sorted(folder.glob("wandb/offline-run-*/*.wandb"), key=lambda file: file.stat().st_mtime_ns):
        records += map(Record.FromString, _record_bytes(file.read_bytes()))
    return [getattr(record, kind) for record in records if record.HasField(kind)]


def _record_bytes(content: bytes) -> Iterator[bytes]:
    position, record = HEADER_BYTES, b""
    while position < len(content):
        left_in_block = BLOCK_BYTES - position % BLOCK_BYTES
        if left_in_block < HEADER_BYTES:  # padding
            position += left_in_block
            continue
        _, length, kind = struct.unpack_from("<IHB", content, position)
        position += HEADER_BYTES + length
        record += content[position - length : position]
        if kind in (WHOLE_RECORD, LAST_PIECE):
            yield record
            record = b""


def wandb_values(items: Any) -> dict[str, Any]:
    """Return the items of a record of history or settings as a dict."""
    return {item.key or ".".join(item.nested_key): json.loads(item.value_json) for item in items}


def mlflow_runs() -> list[Any]:
    """Return the runs of all experiments in the store of MLFLOW_TRACKING_URI."""
    from mlflow import MlflowClient

    client = MlflowClient()
    return list(client.search_runs([experiment.experiment_id for experiment in client.search_experiments()]))


def mlflow_curve(run: Any, name: str) -> list[tuple[int, float]]:
    """Return the step and the value of every point of a metric."""
    from mlflow import MlflowClient

    return sorted((point.step, point.value) for point in MlflowClient().get_metric_history(run.info.run_id, name))
