"""A `python` that starts at once, because each process is a fork of a server that has already imported the libraries.

Importing torch, diffusers and transformers takes longer than most shortened commands. The fork gets its caller's
arguments, folder, environment and standard streams, and the Python processes that it starts are forks too. But signals
do not reach it, and the libraries have already read the server's environment and printed their warnings. Tests of
those, and of what is imported, need a real process.

The server and the client both run this file. Its top-level imports are from the standard library, to keep the client
fast.
"""

import atexit
import gc
import importlib
import json
import os
import runpy
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

#: pdmd comes first, because torchvision needs it.
PRELOADED = (
    *("pdmd", "torch", "torch.distributed.checkpoint", "pandas", "peft", "transformers.modeling_utils"),
    *("diffusers.models.autoencoders", "diffusers.pipelines.wan.pipeline_wan"),
    *("av", "cv2", "jinja2", "matplotlib.figure", "rich.progress", "torch.utils.tensorboard", "typer"),
)
STANDARD_STREAMS = [0, 1, 2]


@contextmanager
def preloaded_python(python: Path, environment: Mapping[str, str], setup: str = "") -> Iterator[Path]:
    """Start a server with this interpreter and environment, and yield the path of its `python`, which takes a script or
    `-m MODULE`. The server runs the code `setup` after its imports."""
    with tempfile.TemporaryDirectory() as folder:  # pytest's folders can be too long for a socket's address
        address, client = os.path.join(folder, "socket"), Path(folder, "python")
        write_program(client, python, "-I", "-S", __file__, "request", address)
        with socket.create_server(address, family=socket.AF_UNIX) as listener:
            command = [python, "-P", __file__, "serve", client, setup]
            server = subprocess.Popen(
                command, stdin=listener.fileno(), cwd=folder, env=environment, start_new_session=True
            )
        try:
            yield client
        finally:
            os.killpg(server.pid, signal.SIGKILL)
            server.wait()


def write_program(file: Path, *command: str | Path) -> None:
    """Write a shell script that runs this command with its own arguments added."""
    file.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
    file.chmod(0o755)


def request(address: str, arguments: list[str]) -> int:
    """Have the server run Python with these arguments in place of this process. Returns the exit code."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(address)
        socket.send_fds(connection, [b"\0"], STANDARD_STREAMS)
        connection.sendall(json.dumps([os.getcwd(), dict(os.environ), arguments]).encode() + b"\n")
        return int(connection.recv(16))


def serve(client: str, setup: str) -> None:
    """Fork for each request. Standard input is the listening socket. Only a fork returns."""
    exit_code = 1
    # This handler runs after those of the libraries, and spares a fork the slow teardown of their modules.
    atexit.register(lambda: _exit_at_once(exit_code))
    gc.disable()
    for name in PRELOADED:
        importlib.import_module(name)
    exec(setup, {})
    gc.freeze()
    gc.enable()
    sys.executable = client

    connection = _fork_for_each_request()
    exit_code = _run(_take_over_from_client(connection))


def _fork_for_each_request() -> socket.socket:
    """Returns only in a fork, with the connection to its client. The server sends each fork's exit code."""
    listener, clients = socket.socket(fileno=os.dup(0)), dict[int, socket.socket]()
    listener.settimeout(0.1)  # seconds between two looks at the forks
    while True:
        with suppress(TimeoutError):
            connection, _ = listener.accept()
            fork = os.fork()
            if fork == 0:
                return connection
            clients[fork] = connection
        for fork in list(clients):
            has_ended, status = os.waitpid(fork, os.WNOHANG)
            if has_ended:
                code = os.waitstatus_to_exitcode(status)
                with clients.pop(fork) as connection, suppress(ConnectionError):  # the client may have been killed
                    connection.sendall(b"%d" % (code if code >= 0 else 128 - code))


def _take_over_from_client(connection: socket.socket) -> list[str]:
    """Take the client's streams, folder and environment. Returns its arguments."""
    _, streams, _, _ = socket.recv_fds(connection, 1, len(STANDARD_STREAMS))
    with connection.makefile("rb") as message:
        folder, environment, arguments = json.loads(message.readline())
    for stream, standard in zip(streams, STANDARD_STREAMS, strict=True):
        os.dup2(stream, standard)
        os.close(stream)
    # Python's old stream objects remember what kind of file they had.
    sys.stdout = sys.__stdout__ = os.fdopen(1, "w", closefd=False)
    sys.stderr = sys.__stderr__ = os.fdopen(2, "w", buffering=1, closefd=False)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    return arguments


def _run(arguments: list[str]) -> int:
    """Run a script or a module as Python does. Returns the exit code."""
    if arguments[0] == "-u":  # torchrun adds it
        arguments = arguments[1:]
    try:
        if arguments[0] == "-m":
            sys.argv = arguments[1:]
            sys.path.insert(0, os.getcwd())
            runpy.run_module(arguments[1], run_name="__main__", alter_sys=True)
        else:
            sys.argv = arguments
            sys.path.insert(0, str(Path(arguments[0]).resolve().parent))
            runpy.run_path(arguments[0], run_name="__main__")
    except SystemExit as stop:
        if stop.code is None or isinstance(stop.code, int):
            return stop.code or 0
        print(stop.code, file=sys.stderr)
        return 1
    except Exception:
        traceback.print_exc()
        return 1
    return 0


def _exit_at_once(code: int) -> None:
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code)


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(*sys.argv[2:])
    else:
        sys.exit(request(sys.argv[2], sys.argv[3:]))
