"""Runs `swarmpy` commands quickly by forking a process that has already imported the CLI.

    test ── args, environment, stdin, stdout, stderr ──> fork server ──fork──> command
         <───────────── pid and exit code ─────────────────┘

Imports dominate a command's run time, and the tests run about a thousand commands. Each still gets
its own process, starting at `main`. Tests of startup itself run the installed executable.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib
import json
import os
import pkgutil
import random
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

SWARMPY = str(Path(sys.executable).parent / "swarmpy")
"""Path of the installed executable."""

CommandResult = subprocess.CompletedProcess[str]

MESSAGE_BYTES = 128 * 1024
EXIT_TIMEOUT_S = 10

_fork_servers: dict[tuple[str, ...], tuple[subprocess.Popen[bytes], socket.socket]] = {}
"""Fork servers, keyed by the command prefix that enters their host."""


def swarmpy(
    args: Sequence[str],
    environment: Mapping[str, str],
    *,
    stdin: str = "",
    timeout_s: float = 60,
    inside: Sequence[str] = (),
) -> CommandResult:
    """Run a command without checking its exit code. `inside` is a prefix that enters a host.

    Raises:
        TimeoutExpired: the command timed out and was killed.
    """
    message = json.dumps([list(args), dict(environment), str(Path.cwd())]).encode()
    with contextlib.ExitStack() as stack:
        streams = [stack.enter_context(tempfile.TemporaryFile("w+")) for _ in range(3)]
        streams[0].write(stdin)
        streams[0].seek(0)
        replies, remote_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        stack.enter_context(replies)
        with remote_end:
            fds = [*(stream.fileno() for stream in streams), remote_end.fileno()]
            socket.send_fds(_fork_server(tuple(inside)), [message], fds)
        pid = int(replies.recv(MESSAGE_BYTES))
        replies.settimeout(timeout_s)
        try:
            code = int(replies.recv(MESSAGE_BYTES))
        except TimeoutError:
            os.kill(pid, signal.SIGKILL)
            raise subprocess.TimeoutExpired(list(args), timeout_s) from None
        for stream in streams:
            stream.seek(0)
        return CommandResult(["swarmpy", *args], code, streams[1].read(), streams[2].read())


def _fork_server(inside: tuple[str, ...]) -> socket.socket:
    known = _fork_servers.get(inside)
    if known and known[0].poll() is None:
        return known[1]
    if known:
        known[1].close()  # its host was removed, and a new host has the same name
    local_end, remote_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with remote_end:
        number = remote_end.fileno()
        argv = [*inside, sys.executable, "-m", "tests.e2e.command_line", str(number)]
        process = subprocess.Popen(argv, pass_fds=[number], stdin=subprocess.DEVNULL)
    _fork_servers[inside] = (process, local_end)
    return local_end


@atexit.register
def _stop_fork_servers() -> None:
    """Close the request sockets, which makes the fork servers exit."""
    for process, requests in _fork_servers.values():
        requests.close()
        process.wait(EXIT_TIMEOUT_S)


def _serve(requests: socket.socket) -> None:
    """Fork for each request until the socket closes. Returns only in a command's process."""
    package = importlib.import_module("swarmpy.cli")
    for module in pkgutil.walk_packages(package.__path__, "swarmpy.cli."):
        importlib.import_module(module.name)
    gc.freeze()
    while True:
        message, fds, _, _ = socket.recv_fds(requests, MESSAGE_BYTES, 4)
        if not message:
            sys.exit()
        if os.fork() == 0:
            requests.close()
            if _fork_command(fds):
                _prepare(*json.loads(message))
                return
        for fd in fds:
            os.close(fd)
        with contextlib.suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass


def _fork_command(fds: list[int]) -> bool:
    """Fork again. The child returns True; the parent waits and reports the exit code."""
    *streams, replies = fds
    pid = os.fork()
    if pid == 0:
        for number, fd in enumerate(streams):
            os.dup2(fd, number)
        for fd in fds:
            os.close(fd)
        return True
    os.write(replies, str(pid).encode())
    _, status = os.waitpid(pid, 0)
    os.write(replies, str(os.waitstatus_to_exitcode(status)).encode())
    os._exit(0)


def _prepare(args: list[str], environment: dict[str, str], directory: str) -> None:
    """Give the forked process the state of a freshly started program."""
    sys.argv = ["swarmpy", *args]
    # only read when the interpreter starts
    if environment.get("PYTHONPATH") != os.environ.get("PYTHONPATH"):
        os.execve(SWARMPY, sys.argv, environment)
    sys.modules["__main__"].__package__ = None
    os.environ.clear()
    os.environ.update(environment)
    os.chdir(directory)
    time.tzset()
    random.seed()


def _exit_early(codes: list[int]) -> None:
    """Exit without finalizing the interpreter, which takes a fork longer than most commands do."""
    if codes:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(codes[0])


def _main() -> None:
    codes: list[int] = []
    atexit.register(_exit_early, codes)  # before the CLI's imports, so it runs after their handlers
    _serve(socket.socket(fileno=int(sys.argv[1])))
    try:
        importlib.import_module("swarmpy.cli.main").main()
    except SystemExit as ended:
        if isinstance(ended.code, int):
            codes.append(ended.code)
        raise


if __name__ == "__main__":
    _main()
