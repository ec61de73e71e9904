"""Runs `swarmpy` commands quickly by forking a process that has already imported the CLI.

    test ── args, environment, stdin, stdout, stderr ──> fork server ──fork──> command
         <───────────── pid and exit code ─────────────────┘

Imports dominate a command's run time, and the tests run about a thousand commands. Each still gets
its own process, starting at `main`. Tests of startup itself run the installed executable.
A second fork server runs `swarmpy.daemon.wipe`, which removes a node after a test.
"""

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
import threading
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import IO, Any

from swarmpy.daemon.lifecycle.processes import send_signal
from swarmpy.system.linux import libc

SWARMPY = str(Path(sys.executable).parent / "swarmpy")
"""Path of the installed executable."""

CommandResult = subprocess.CompletedProcess[str]

MESSAGE_BYTES = 128 * 1024
EXIT_TIMEOUT_S = 10
WIPE_TIMEOUT_S = 300
READ_AT_START = ("PYTHONPATH", "LD_PRELOAD")
"""Variables that have no effect on a process that is already running."""

CLI, WIPE = "swarmpy.cli.main", "swarmpy.daemon.wipe"

_fork_servers: dict[str, tuple[subprocess.Popen[bytes], socket.socket]] = {}
"""Fork servers, keyed by the module that they run."""
_starting = threading.Lock()


class Command:
    """A command that runs in the background. Its methods behave like those of `Popen`."""

    def __init__(
        self,
        args: Sequence[str],
        environment: Mapping[str, str],
        streams: Sequence[IO[Any]],
        namespaces: Sequence[str] = (),
        module: str = CLI,
    ) -> None:
        """`streams` are its stdin, stdout and stderr."""
        self._args = list(args)
        self._exit_code: int | None = None
        message = json.dumps([self._args, dict(environment), str(Path.cwd()), namespaces])
        self._replies, remote_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        weakref.finalize(self, self._replies.close)
        with remote_end:
            fds = [*(stream.fileno() for stream in streams), remote_end.fileno()]
            socket.send_fds(_fork_server(module), [message.encode()], fds)
        self.pid = int(self._replies.recv(MESSAGE_BYTES))

    def wait(self, timeout_s: float | None = None) -> int:
        if self._exit_code is None:
            self._replies.settimeout(timeout_s)
            try:
                self._exit_code = int(self._replies.recv(MESSAGE_BYTES))
            except TimeoutError, BlockingIOError:
                raise subprocess.TimeoutExpired(self._args, timeout_s or 0) from None
        return self._exit_code

    def poll(self) -> int | None:
        try:
            return self.wait(0)
        except subprocess.TimeoutExpired:
            return None

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            send_signal(self.pid, number)


def swarmpy(
    args: Sequence[str],
    environment: Mapping[str, str],
    *,
    stdin: str = "",
    timeout_s: float = 60,
    namespaces: Sequence[str] = (),
    module: str = CLI,
) -> CommandResult:
    """Run a command without a terminal and without checking its exit code.

    `namespaces` are the files of the namespaces to run it in.

    Raises:
        TimeoutExpired: the command timed out and was killed.
    """
    with contextlib.ExitStack() as stack:
        streams = [stack.enter_context(tempfile.TemporaryFile("w+")) for _ in range(3)]
        streams[0].write(stdin)
        streams[0].seek(0)
        command = Command(args, environment, streams, namespaces, module)
        try:
            code = command.wait(timeout_s)
        except subprocess.TimeoutExpired:
            command.send_signal(signal.SIGKILL)
            command.wait()
            raise
        for stream in streams:
            stream.seek(0)
        return CommandResult(["swarmpy", *args], code, streams[1].read(), streams[2].read())


def wipe(state_dir: Path) -> None:
    """Stop and remove everything that a node runs. A failure is only printed."""
    result = swarmpy([str(state_dir)], os.environ, timeout_s=WIPE_TIMEOUT_S, module=WIPE)
    sys.stderr.write(result.stderr)


def _fork_server(module: str) -> socket.socket:
    with _starting:
        if module not in _fork_servers:
            local_end, remote_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            with remote_end:
                number = remote_end.fileno()
                process = subprocess.Popen(
                    [sys.executable, "-m", "tests.e2e.command_line", module, str(number)],
                    pass_fds=[number],
                    stdin=subprocess.DEVNULL,
                    start_new_session=True,
                )
            _fork_servers[module] = (process, local_end)
        return _fork_servers[module][1]


@atexit.register
def _stop_fork_servers() -> None:
    """Close the request sockets, which makes the fork servers exit."""
    for process, requests in _fork_servers.values():
        requests.close()
        process.wait(EXIT_TIMEOUT_S)


def _import(module: str) -> Callable[[], None]:
    """Import everything that the program needs, and return its entry point."""
    program = importlib.import_module(module)
    if module == WIPE:
        return lambda: sys.exit(program.run(Path(sys.argv[1])))
    for command in pkgutil.walk_packages(sys.modules["swarmpy.cli"].__path__, "swarmpy.cli."):
        importlib.import_module(command.name)
    _parse_a_flag()
    return program.main


def _parse_a_flag() -> None:
    """Load what Typer imports only for its first value, which is mostly Pydantic."""
    typer = importlib.import_module("typer")
    app = typer.Typer(add_completion=False)

    @app.command()
    def ignore(count: int = 0) -> None:
        pass

    app(["--count", "1"], standalone_mode=False)


def _serve(requests: socket.socket) -> None:
    """Fork for each request until the socket closes. Returns only in a command's process."""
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


def _prepare(
    args: list[str], environment: dict[str, str], directory: str, namespaces: list[str]
) -> None:
    """Give the forked process the state of a freshly started program."""
    for path in namespaces:
        with Path(path).open("rb") as namespace:
            libc("setns", namespace.fileno(), 0)
    os.chdir(directory)
    sys.argv = ["swarmpy", *args]
    if any(environment.get(name) != os.environ.get(name) for name in READ_AT_START):
        os.execve(SWARMPY, sys.argv, environment)
    sys.modules["__main__"].__package__ = None
    os.environ.clear()
    os.environ.update(environment)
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
    main = _import(sys.argv[1])
    _serve(socket.socket(fileno=int(sys.argv[2])))
    try:
        main()
    except SystemExit as ended:
        if isinstance(ended.code, int):
            codes.append(ended.code)
        raise


if __name__ == "__main__":
    _main()
