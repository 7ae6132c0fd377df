"""A `pdmd` that starts at once, because each command is a fork of a server that has already imported the libraries.

Importing torch, diffusers and transformers takes longer than most shortened commands. The shell still parses each
command, and the fork writes to the shell's terminal. But Ctrl-C does not reach it, and the libraries have already read
the environment and printed their warnings. Tests of those use the fixture `cold_terminal`.

The server and the client both run this file. Its top-level imports are from the standard library, to keep the client
fast.
"""

from __future__ import annotations

import gc
import importlib
import json
import os
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

#: pdmd comes first, because torchvision needs it. `import pdmd` loads none of the commands.
PRELOADED = (
    *("pdmd", "torch", "torch.distributed.checkpoint", "pandas", "peft", "transformers.modeling_utils"),
    *("diffusers.models.autoencoders", "diffusers.pipelines.pipeline_utils"),
)
STANDARD_STREAMS = [0, 1, 2]
MAX_REQUEST_BYTES = 65536


@contextmanager
def preloaded_pdmd(python: Path, environment: dict[str, str]) -> Iterator[Path]:
    """Start a server with this interpreter and environment, and yield a folder for PATH that has its `pdmd`."""
    with tempfile.TemporaryDirectory() as folder:  # pytest's folders can be too long for a socket's address
        address, program = os.path.join(folder, "socket"), Path(folder, "pdmd")
        itself = [str(python), "-P", __file__]
        program.write_text(f'#!/bin/sh\nexec {shlex.join([*itself, "request", address])} "$@"\n')
        program.chmod(0o755)
        with socket.create_server(address, family=socket.AF_UNIX) as listener:
            server = subprocess.Popen(
                [*itself, "serve"], stdin=listener.fileno(), cwd=folder, env=environment, start_new_session=True
            )
        try:
            yield Path(folder)
        finally:
            os.killpg(server.pid, signal.SIGKILL)
            server.wait()


def request(address: str, arguments: list[str]) -> int:
    """Have the server run a command in this folder and on this terminal. Returns the exit code."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(address)
        socket.send_fds(connection, [json.dumps([os.getcwd(), arguments]).encode()], STANDARD_STREAMS)
        return int(connection.recv(16))


def serve() -> None:
    """Run one request after another. Standard input is the listening socket. Only a fork returns."""
    for name in PRELOADED:
        importlib.import_module(name)
    gc.freeze()
    listener = socket.socket(fileno=os.dup(0))
    while True:
        connection, _ = listener.accept()
        message, streams, _, _ = socket.recv_fds(connection, MAX_REQUEST_BYTES, len(STANDARD_STREAMS))
        fork = os.fork()
        if fork == 0:
            return _run_pdmd(*json.loads(message), streams)
        for stream in streams:
            os.close(stream)  # the terminal's reader waits until nobody has it open
        code = os.waitstatus_to_exitcode(os.waitpid(fork, 0)[1])
        with connection:
            connection.sendall(b"%d" % (code if code >= 0 else 128 - code))


def _run_pdmd(folder: str, arguments: list[str], streams: list[int]) -> None:
    from pdmd.__main__ import main

    for stream, standard in zip(streams, STANDARD_STREAMS, strict=True):
        os.dup2(stream, standard)
        os.close(stream)
    # Python's old stream objects remember what kind of file they had.
    sys.stdout = sys.__stdout__ = os.fdopen(1, "w", closefd=False)
    sys.stderr = sys.__stderr__ = os.fdopen(2, "w", closefd=False)
    os.chdir(folder)
    sys.argv = ["pdmd", *arguments]
    main()


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve()
    else:
        sys.exit(request(sys.argv[2], sys.argv[3:]))
