"""An SSH login to one host, on which shell scripts run as root."""

import asyncio
import re
import shlex
import subprocess
import sys
import tempfile
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import IO

from swarmpy.cli.output import render
from swarmpy.cli.output.messages import escape_controls, escaped_lines
from swarmpy.client.transport.ssh import SEARCH_PATH, SSH_FAILED, Ssh, SshProcess, private_directory
from swarmpy.client.transport.targets import SshAddress
from swarmpy.errors import (
    DaemonUnreachable,
    InvalidInput,
    PermissionDenied,
    RolledBack,
    StateConflict,
    SwarmPyError,
    TimedOut,
    WrongState,
)
from swarmpy.security.certificates import Subject, read_certificate, subject_of

STATE_DIR = "/var/lib/swarmpy"
LOCK_FILE = "/run/swarmpy-machine.lock"
LOGIN_SCRIPT = 'echo "swarmpy-login $(id -u) $(uname -s)"; exec cat'
"""Keeps the connection open until its standard input closes."""
LOGIN_GREETING = re.compile(rb"swarmpy-login ([0-9]+) (\S+)\n")
OUTPUT_MARKER = "swarmpy-output"
"""Separates a script's output from that of the login shell's start-up files."""
FACTS_SCRIPT = "; ".join(
    [
        "command -v dockerd >/dev/null || [ -S /var/run/docker.sock ] && echo has-engine",
        "[ -e /snap/bin/docker ] && ! command -v dockerd >/dev/null && echo has-snap-engine",
        "[ -e /opt/swarmpy/current ] && echo has-installation",
        f"[ -e {STATE_DIR}/node.json ] && echo is-member && "
        f'sed -n "/BEGIN CERTIFICATE/,/END CERTIFICATE/p" {STATE_DIR}/node.pem',
        "true",
    ]
)
CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)
ERROR_CLASSES: dict[int, type[SwarmPyError]] = {
    error.exit_code: error for error in (InvalidInput, RolledBack, TimedOut, StateConflict)
}
LINE_MAX_BYTES = 16 * 1024
KEPT_LINES = 50

Writer = Callable[[IO[bytes]], object]
"""Writes a script's standard input."""


@dataclass(frozen=True, slots=True)
class HostFacts:
    has_engine: bool
    has_installation: bool
    """Whether install.sh has installed a version."""
    node: Subject | None
    """The host's node and its swarm, according to its certificate."""
    has_snap_engine: bool = False


class Host:
    """Use `log_in` to get one. Its methods raise DaemonUnreachable if the connection is lost."""

    def __init__(self, ssh: Ssh, control_path: str, *, is_root: bool) -> None:
        self.address = ssh.address
        self._ssh = ssh
        self._options = ("-S", control_path, "-o", "ControlMaster=no")
        self._sudo = [] if is_root else ["sudo", "-n", "--"]

    def report(self, text: str) -> None:
        """Print a line of progress."""
        report(self.address, text)

    def facts(self) -> HostFacts:
        """Inspect the host. Raises WrongState if its node has no readable certificate."""
        output = self.run(FACTS_SCRIPT)
        lines, node = output.splitlines(), None
        if "is-member" in lines:
            certificate = CERTIFICATE.search(output)
            try:
                node = subject_of(read_certificate(certificate[0].encode() if certificate else b""))
            except SwarmPyError as error:
                raise WrongState(
                    f"{self.address.host}: the node in {STATE_DIR} has no valid certificate",
                    remedy="run swarmpy doctor on that host; swarmpy leave --force there stops its "
                    "tasks and deletes its swarm state",
                ) from error
        return HostFacts(
            "has-engine" in lines, "has-installation" in lines, node, "has-snap-engine" in lines
        )

    def swarmpy(self, *arguments: str, stdin: Writer | None = None, show: bool = False) -> str:
        """Run the host's `swarmpy` command, as `run` does."""
        return self.run(shlex.join(["swarmpy", *arguments]), stdin, show=show)

    def run(self, script: str, stdin: Writer | None = None, *, show: bool = False) -> str:
        """Run a script as root, show its stderr as progress, and return its stdout.

        `show` also prints stdout, even after a failure: it may have a key that is shown only once.

        Raises:
            SwarmPyError: it failed. The error has its message, hint and exit code.
        """
        waiting = "echo Waiting for an earlier swarmpy machine command on this host >&2"
        # Without SIGPIPE, a script that loses its connection fails normally and cleans up.
        wrapper = (
            f'{SEARCH_PATH}; PATH="$PATH:/usr/sbin:/sbin"; cd /; trap "" PIPE; '
            f"export SWARMPY_CONTEXT=default; unset SWARMPY_HOST; echo {OUTPUT_MARKER}; "
            f'flock -n {LOCK_FILE} true || {waiting}; exec flock -o {LOCK_FILE} sh -c "$1"'
        )
        argv = self._ssh.command([*self._sudo, "sh", "-c", wrapper, "sh", script], *self._options)
        with tempfile.TemporaryFile() as stdout:
            exit_code, messages = self._communicate(argv, stdin, stdout)
            stdout.seek(0)
            text = stdout.read().decode(errors="replace")
        _, has_started, output = text.partition(f"{OUTPUT_MARKER}\n")
        if show:
            _show(output)
        if exit_code:
            raise self._error(exit_code, messages, has_started=bool(has_started))
        return output

    def _communicate(
        self, argv: list[str], stdin: Writer | None, stdout: IO[bytes]
    ) -> tuple[int, list[str]]:
        """Return the exit code, and the last lines of stderr."""
        process = subprocess.Popen(
            argv, stdin=subprocess.PIPE, stdout=stdout, stderr=subprocess.PIPE
        )
        assert process.stderr is not None
        feeder = threading.Thread(target=_feed, args=[process.stdin, stdin], daemon=True)
        feeder.start()
        messages: deque[str] = deque(maxlen=KEPT_LINES)
        try:
            while data := process.stderr.readline(LINE_MAX_BYTES):
                line = data.decode(errors="replace").rstrip()
                messages.append(line)
                if line and not line.startswith(("error: ", "hint: ", "Error: ", "sudo: ")):
                    self.report(f"  {line}")
            return process.wait(), list(messages)
        finally:
            process.kill()
            process.wait()
            process.stderr.close()
            feeder.join()

    def _error(self, exit_code: int, messages: list[str], *, has_started: bool) -> SwarmPyError:
        host = self.address.host
        if exit_code == SSH_FAILED or exit_code < 0:
            return DaemonUnreachable(
                f"the SSH connection to {self.address} was lost",
                remedy="run the command again; it continues where it stopped",
            )
        if self._sudo and not has_started:
            return PermissionDenied(
                f"{host}: cannot become root: {' '.join(messages[-2:])}",
                remedy="log in as root, or as a user who may use sudo without a password",
            )
        errors = [line[7:] for line in messages if line.startswith(("error: ", "Error: "))]
        hints = [line.removeprefix("hint: ") for line in messages if line.startswith("hint: ")]
        reason = "\n".join(errors or messages[-1:]) or f"a command failed with code {exit_code}"
        remedy = f"on {host}: {hints[-1]}" if hints else ""
        return ERROR_CLASSES.get(exit_code, WrongState)(f"{host}: {reason}", remedy=remedy)


@contextmanager
def log_in(address: SshAddress) -> Iterator[Host]:
    """Log in once, so that ssh prompts only once, and share that connection in the block.

    Raises:
        DaemonUnreachable: ssh failed.
        WrongState: the host does not run Linux.
    """
    ssh = Ssh.for_host(address)
    with private_directory() as directory:
        control_path = f"{directory}/ssh"
        options = ("-S", control_path, "-o", "ControlMaster=yes", "-o", "ControlPersist=no")
        with closing(SshProcess(ssh, ["sh", "-c", LOGIN_SCRIPT], *options)) as master:
            greeting, _ = asyncio.run(master.expect(LOGIN_GREETING))
            system = greeting[2].decode(errors="replace")
            if system != "Linux":
                raise WrongState(f"{address.host} runs {system}, and nodes need Linux")
            yield Host(ssh, control_path, is_root=greeting[1] == b"0")


def report(address: SshAddress, text: str) -> None:
    """Print a line of progress about a host on stderr."""
    prefix = render.styled(f"[{address.host}]", sys.stderr, fg="cyan")
    render.write(f" {escape_controls(text)}\n", sys.stderr, prefix=prefix)


def secret_line(secret: str) -> Writer:
    """Return a writer of one line, for a secret that must stay out of command lines."""
    return lambda pipe: pipe.write(f"{secret}\n".encode())


def _show(output: str) -> None:
    """Print a command's output without its line of success, which the caller words itself."""
    lines = [line for line in escaped_lines(output) if not line.startswith("✔")]
    if text := "\n".join(lines).strip("\n"):
        render.echo(text)


def _feed(pipe: IO[bytes], writer: Writer | None) -> None:
    with suppress(OSError), pipe:  # the script's exit code reports the failure
        if writer is not None:
            writer(pipe)
