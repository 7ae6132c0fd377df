"""Opens the key-value store through which the ranks of a job find each other, and keeps a job on one machine private.

Neither the store nor gloo and NCCL ask for a password. By default torch's store listens on all interfaces, and the two
backends listen on the machine's network address. So if all ranks run on one machine, all three use loopback instead.
"""

import errno
import os
import socket
import sys
from datetime import timedelta

import torch.distributed as dist

LOOPBACK = "127.0.0.1"
#: The name of the loopback interface on Linux and Windows. macOS and the BSDs call it lo0.
LOOPBACK_INTERFACES = {"linux": "lo", "win32": "Loopback Pseudo-Interface 1"}


def open_store(timeout: timedelta, wait_for_workers: bool = True) -> dist.TCPStore:
    """Connect to the store that torchrun's environment variables describe. Rank 0 hosts it, unless torchrun does.

    Raises ValueError if a variable is missing, and RuntimeError or OSError if the store cannot be opened.
    """
    address, port = _variable("MASTER_ADDR"), int(_variable("MASTER_PORT"))
    rank, count = int(_variable("RANK")), int(_variable("WORLD_SIZE"))
    if not 0 <= port < 2**16:
        raise ValueError(f"MASTER_PORT={port} is not a port")
    torchrun_hosts_store = os.environ.get("TORCHELASTIC_USE_AGENT_STORE") == "True"
    is_host = rank == 0 and not torchrun_hosts_store
    listener = None
    if is_on_one_machine() and not torchrun_hosts_store:
        address = LOOPBACK
        listener = _loopback_listener(port) if is_host else None
    return dist.TCPStore(
        address, port, count, is_host, timeout, wait_for_workers, multi_tenant=True, master_listen_fd=listener
    )


def keep_backends_on_loopback() -> None:
    """Make gloo and NCCL listen only on loopback, if all ranks run on this machine.

    Clusters often name an interface for all their jobs, so the user's values are replaced too. GPUs on one machine
    exchange their tensors through NVLink, PCIe or shared memory, whichever interface is named.
    """
    if is_on_one_machine():
        interface = LOOPBACK_INTERFACES.get(sys.platform, "lo0")
        os.environ.update(GLOO_SOCKET_IFNAME=interface, NCCL_SOCKET_IFNAME=interface)


def is_on_one_machine() -> bool:
    if "LOCAL_WORLD_SIZE" in os.environ:
        return os.environ["LOCAL_WORLD_SIZE"] == os.environ.get("WORLD_SIZE")
    return os.environ.get("MASTER_ADDR") in (LOOPBACK, "localhost", "::1")


def _loopback_listener(port: int) -> int | None:
    """Return the descriptor of a socket that listens on loopback, for the store to take over.

    Returns None if the port is taken. If a store of this process has it, as after a roll call, torch shares that
    store's server. Otherwise torch cannot listen there either, and raises the error.
    """
    try:
        return socket.create_server((LOOPBACK, port)).detach()
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        return None


def _variable(name: str) -> str:
    if not os.environ.get(name):
        raise ValueError(f"{name} is not set")
    return os.environ[name]
