"""Reaches a manager's local socket through the system's ssh.

gRPC ── private Unix socket ── Tunnel ── ssh ══ sshd ── swarmpy dial-stdio ── node's socket

The connection is the standard input and output of a remote command, so sshd may forbid forwarding.
gRPC connects only after that command has sent its greeting, so no timeout runs while ssh prompts
on the terminal. One ssh process carries one gRPC connection.
"""

import asyncio
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import grpc

from swarmpy.client.transport.connection import CALL_S, Connection
from swarmpy.client.transport.dialing import OPTIONS, OTHER_MANAGERS_HINT
from swarmpy.client.transport.link import Link
from swarmpy.client.transport.targets import SshAddress
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import (
    DaemonUnreachable,
    InvalidInput,
    NoLeader,
    NotLeader,
    SwarmPyError,
    WrongState,
    lost_managers_hint,
)
from swarmpy.pb.control_pb2 import GetClusterRequest
from swarmpy.rpc.grpc_errors import convert_grpc_errors

if TYPE_CHECKING:
    from swarmpy.client.transport.contexts import Context
    from swarmpy.pb.objects_pb2 import Node

GREETING = re.compile(rb"swarmpy-dial-stdio 1 ?([^\n]*)\n")
"""What `swarmpy dial-stdio` prints once it is connected, with the node's advertised address."""
GREETING_MAX_BYTES = 1 << 20
"""How much output of the remote shell's start-up files may precede the greeting."""
SEARCH_PATH = 'PATH="$PATH:/usr/local/bin:$HOME/.local/bin"'
"""Where install.sh puts the command. A non-interactive shell may lack these directories."""
SSH_FAILED, NOT_FOUND = 255, 127
"""The exit codes of ssh for its own errors, and of a shell for a missing command."""
CONNECT_TIMEOUT_S, PROXY_TIMEOUT_S = 10, 30
"""The second applies behind a jump host, where the timeout includes that host's prompts."""
ALIVE_INTERVAL_S = 5
"""ssh ends after three such intervals without a response."""
NOTICE_S = 2.0
"""How long a login may take before ssh's messages are shown, such as a URL to authenticate at."""
EXIT_S = 1.0
CHUNK_BYTES = 256 * 1024
_CHECK_HOST = "check that the host is up"
MESSAGE_LINES = 8
FIXED_OPTIONS = (
    *("-T", "-x", "-e", "none"),
    *("-o", "ClearAllForwardings=yes", "-o", "RemoteCommand=none"),
)
"""Overrides the settings for interactive logins, which would break a data stream."""


@dataclass(frozen=True, slots=True)
class Ssh:
    """Builds the ssh command lines for one host, and explains their failures."""

    address: SshAddress
    config: Mapping[str, str]
    """The user's effective ssh configuration for the host."""

    @classmethod
    def for_host(cls, address: SshAddress) -> Ssh:
        """Read the configuration. Raises WrongState if ssh cannot be used on this machine."""
        if not hasattr(socket, "AF_UNIX"):
            raise WrongState(
                f"cannot connect to {address}: SSH connections need Unix sockets",
                remedy="on Windows, use WSL, or a context with a client certificate",
            )
        if shutil.which("ssh") is None:
            raise WrongState(
                f"cannot connect to {address}: the ssh command is not installed",
                remedy="install the OpenSSH client",
            )
        argv = ["ssh", "-G", *FIXED_OPTIONS, *_destination(address)]
        listed = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        lines = listed.stdout.decode(errors="replace").splitlines()  # the login reports errors
        return cls(address, dict(line.partition(" ")[::2] for line in lines))

    @property
    def has_proxy(self) -> bool:
        return not {"proxyjump", "proxycommand"}.isdisjoint(self.config)

    def command(self, remote: Sequence[str], *options: str) -> list[str]:
        """Return the command line that runs `remote` on the host.

        Timeouts are added only where the user has configured none.
        """
        defaults: list[str] = []
        if self.config.get("connecttimeout", "none") == "none":
            timeout_s = PROXY_TIMEOUT_S if self.has_proxy else CONNECT_TIMEOUT_S
            defaults += ["-o", f"ConnectTimeout={timeout_s}"]
        if self.config.get("serveraliveinterval", "0") == "0":
            defaults += ["-o", f"ServerAliveInterval={ALIVE_INTERVAL_S}"]
        destination = _destination(self.address)
        return ["ssh", *FIXED_OPTIONS, *defaults, *options, *destination, shlex.join(remote)]

    def neighbor(self, host: str) -> SshAddress:
        """Return the address of another host with the same user and port. Raises InvalidInput."""
        port = self.config.get("port", "22")
        user = self.address.user or self.config.get("user", "")
        guess = SshAddress(host, user, 0 if port == "22" else int(port), self.address.socket)
        return SshAddress.parse(str(guess))  # a node reports its own address

    def failure(self, exit_code: int | None, stderr: str) -> DaemonUnreachable:
        """Return one error with the messages of ssh or of the remote command, and a remedy."""
        lines = [line.strip() for line in stderr.splitlines() if line.strip()]
        lines = [line for line in lines if not line.startswith("Warning: Permanently added")]
        if exit_code == SSH_FAILED:
            lines, remedy = self._login_failure(lines)
        elif exit_code == NOT_FOUND or "No such command 'dial-stdio'" in stderr:
            lines = ["SwarmPy is not installed there, or its version has no SSH support"]
            remedy = "use swarmpy machine init or add for a new host, or swarmpy machine upgrade"
        else:
            hints = [line.removeprefix("hint: ") for line in lines if line.startswith("hint: ")]
            lines = [
                line.removeprefix("error: ") for line in lines if not line.startswith("hint: ")
            ]
            remedy = "".join(hints[-1:]) or f"check that this works: {self._login} swarmpy version"
        reason = " ".join(lines[-MESSAGE_LINES:]) or f"ssh ended with exit code {exit_code}"
        return DaemonUnreachable(f"cannot connect to {self.address}: {reason}", remedy=remedy)

    @property
    def _login(self) -> str:
        """The command with which the user can log in."""
        port = f"-p {self.address.port} " if self.address.port else ""
        user = f"{self.address.user}@" if self.address.user else ""
        return f"ssh {port}{user}{self.address.host}"

    def _login_failure(self, lines: list[str]) -> tuple[list[str], str]:
        """Return the lines that explain why ssh did not log in, and a remedy."""
        text = " ".join(lines)
        if "IDENTIFICATION HAS CHANGED" in text:
            facts = ("SHA256:", "Offending", "Host key")
            return [
                "its host key has changed.",
                *(line for line in lines if line.startswith(facts)),
            ], (
                "someone may be intercepting the connection; if the host was reinstalled, verify "
                f"the new key and remove the old one: ssh-keygen -R {self._known_hosts_name}"
            )
        if "Host key verification failed" in text:
            remedy = f"verify and accept the host's key by logging in once: {self._login}"
            return ["its host key is not known.", *lines], remedy
        if "Permission denied" in text or "Too many authentication failures" in text:
            return lines, (
                "the host refused the login: check the user name, load your key with ssh-add or "
                f"install it with ssh-copy-id, and test it with: {self._login}"
            )
        return lines, f"{_CHECK_HOST} and that this works: {self._login}"

    @property
    def _known_hosts_name(self) -> str:
        host, port = self.config.get("hostname", self.address.host), self.config.get("port", "22")
        name = self.config.get("hostkeyalias") or (host if port == "22" else f"[{host}]:{port}")
        return shlex.quote(name)


def _destination(address: SshAddress) -> list[str]:
    user = ["-l", address.user] if address.user else []
    port = ["-p", str(address.port)] if address.port else []
    return [*user, *port, "--", address.host]


class SshProcess:
    """A running ssh whose standard input and output are `stream`.

    When this process dies, the stream closes, which ends the remote command and with it ssh.
    """

    def __init__(self, ssh: Ssh, remote: Sequence[str], *options: str) -> None:
        self._ssh = ssh
        self._shown = 0
        with ExitStack() as resources:
            # Not a pipe: a ControlPersist master inherits it, and would keep that open.
            self._stderr = resources.enter_context(tempfile.TemporaryFile("a+b", buffering=0))
            self.stream, theirs = socket.socketpair()
            resources.enter_context(self.stream)
            with theirs:
                self._process = subprocess.Popen(
                    ssh.command(remote, *options),
                    stdin=theirs.fileno(),
                    stdout=theirs.fileno(),
                    stderr=self._stderr,
                )
            self.stream.setblocking(False)
            self._resources = resources.pop_all()

    async def expect(self, greeting: re.Pattern[bytes]) -> tuple[re.Match[bytes], bytes]:
        """Wait for the remote command's greeting, and return it and the bytes that follow it.

        Raises:
            DaemonUnreachable: ssh or the command failed.
        """
        loop = asyncio.get_running_loop()
        received = b""
        notices = loop.create_task(self._show_notices())
        try:
            while len(received) < GREETING_MAX_BYTES:
                try:
                    data = await loop.sock_recv(self.stream, CHUNK_BYTES)
                except ConnectionError:
                    break
                if not data:
                    break
                received += data
                if match := greeting.search(received):
                    return match, received[match.end() :]
        finally:
            notices.cancel()
        with suppress(subprocess.TimeoutExpired):
            await asyncio.to_thread(self._process.wait, 5 * EXIT_S)
        raise self._ssh.failure(self._process.returncode, self._messages())

    def close(self) -> None:
        """End ssh and wait for it, which blocks for a moment. Idempotent."""
        self._resources.close()
        # First let it exit by itself: other sessions may be sharing its connection.
        for stop in (self._process.terminate, self._process.kill):
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(EXIT_S)
                return
            stop()
        self._process.wait()

    def _messages(self) -> str:
        self._stderr.seek(0)
        return self._stderr.read(GREETING_MAX_BYTES).decode(errors="replace")

    async def _show_notices(self) -> None:
        """Prompts go to the terminal directly, but a server's instructions go to stderr."""
        while sys.stderr is not None and sys.stderr.isatty():
            await asyncio.sleep(NOTICE_S)
            text = self._messages()
            new, self._shown = text[self._shown :], len(text)
            sys.stderr.write("".join(char for char in new if char.isprintable() or char == "\n"))


class Tunnel:
    """Relays one connection from a private local socket to a node's socket on another host."""

    def __init__(self, ssh: Ssh) -> None:
        self.ssh = ssh
        self.node_address = ""
        """The node's advertised address, if the host reports it."""
        arguments = [ssh.address.socket] if ssh.address.socket else []
        script = f"{SEARCH_PATH}; exec {shlex.join(['swarmpy', 'dial-stdio', *arguments])}"
        self._process = SshProcess(ssh, ["sh", "-c", script])
        self._path = Path()
        self._listening = ExitStack()
        self._relay: asyncio.Task[None] | None = None

    async def open(self) -> None:
        """Wait until ssh has logged in and reached the node. Raises DaemonUnreachable."""
        greeting, first_bytes = await self._process.expect(GREETING)
        self.node_address = greeting[1].decode(errors="replace")
        directory = self._listening.enter_context(private_directory())
        self._path = Path(directory, "s")
        listener = self._listening.enter_context(socket.socket(socket.AF_UNIX))
        listener.bind(str(self._path))
        listener.listen(1)
        listener.setblocking(False)
        self._relay = asyncio.get_running_loop().create_task(self._serve(listener, first_bytes))

    def channel(self) -> grpc.aio.Channel:
        """Return the channel through the tunnel. It cannot reconnect."""
        return grpc.aio.insecure_channel(f"unix:{self._path}", options=OPTIONS)

    async def close(self) -> None:
        """End the relay and ssh. Idempotent."""
        try:
            if self._relay is not None and self._relay.cancel():
                await asyncio.wait([self._relay])
        finally:
            self._listening.close()
            await asyncio.to_thread(self._process.close)

    async def _serve(self, listener: socket.socket, first_bytes: bytes) -> None:
        loop = asyncio.get_running_loop()
        with self._listening:
            local, _ = await loop.sock_accept(listener)
        remote = self._process.stream
        with local, suppress(OSError):
            await loop.sock_sendall(local, first_bytes)
            async with TaskGroup() as group:
                group.create_task(_copy(local, remote))
                group.create_task(_copy(remote, local))


def private_directory() -> tempfile.TemporaryDirectory[str]:
    """Return a directory that only this user can enter, with a path short enough for sockets."""
    parent = tempfile.gettempdir()
    is_usable = re.fullmatch(r"[\w./-]{1,60}", parent, re.ASCII)
    return tempfile.TemporaryDirectory(prefix="swarmpy-", dir=parent if is_usable else "/tmp")  # noqa: S108


async def _copy(source: socket.socket, target: socket.socket) -> None:
    """Copy until either socket ends, and pass the end on."""
    loop = asyncio.get_running_loop()
    with suppress(OSError):
        while data := await loop.sock_recv(source, CHUNK_BYTES):
            await loop.sock_sendall(target, data)
            await asyncio.sleep(0)  # neither call yields while data keeps flowing
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


class _SshLink(Link):
    """A link that owns a tunnel. ssh's keepalives detect a lost host, so it is not monitored."""

    def __init__(self, address: str, tunnel: Tunnel) -> None:
        super().__init__(address, lambda _: tunnel.channel(), tuple, lambda _link, _other: None)
        self.tunnel = tunnel

    @property
    def _is_monitored(self) -> bool:
        return False

    async def close(self) -> None:
        try:
            await super().close()
        finally:
            await self.tunnel.close()


class SshConnection(Connection):
    """A connection that opens a tunnel to each manager that it tries."""

    def __init__(self, addresses: Sequence[str], context: Context | None = None) -> None:
        super().__init__(addresses, _unused_dial)
        self.cluster_id = context.cluster_id if context else ""
        """The swarm to which the hosts must belong; empty until the first one is reached."""
        self._context = context
        self._opening = asyncio.Lock()
        self._tunnel: Tunnel | None = None
        self._failures: dict[str, DaemonUnreachable] = {}
        self._responding = ""
        """The first address whose node has responded, but could not serve the control API."""

    async def open(self) -> None:
        """Connect to the first host that works.

        The error has the reason for each host. Its `fields["responding_host"]` is the address of
        a node that can report its own status, or "".
        """
        try:
            await super().open()
        except NoLeader as error:
            error.fields["responding_host"] = self._responding
            raise
        except DaemonUnreachable as error:
            failures = list(self._failures.values()) if len(self._failures) > 1 else [error]
            if await self._open_other_machine():
                return
            message, remedy = "\n".join(one.message for one in failures), failures[0].remedy
            if remedy.startswith(_CHECK_HOST):
                remedy += f"; {OTHER_MANAGERS_HINT}"
                if self._context:
                    remedy += f"; {lost_managers_hint(on_manager=None)}"
            fields = {"responding_host": self._responding}
            raise DaemonUnreachable(message, remedy=remedy, fields=fields) from error

    async def _open_other_machine(self) -> bool:
        """Try the context's other hosts, because a recovery can make a worker the manager."""
        loop = asyncio.get_running_loop()
        give_up_at = loop.time() + self._retry_timeout_s
        for address in self._context.machines.values() if self._context else ():
            if address not in self._failures and loop.time() < give_up_at:
                with suppress(DaemonUnreachable, NoLeader, NotLeader):
                    await self._open_link(address)
                    self._address = address
                    return True
        return False

    def connected_node_id(self, nodes: Sequence[Node]) -> str:
        """Return the ID of the node at `address`, or "" if it is not known."""
        address = self._tunnel.node_address if self._tunnel else ""
        found = [node.id for node in nodes if node.manager.api_address and _host(node) == address]
        return found[0] if len(found) == 1 else ""

    def manager_addresses(self, nodes: Sequence[Node]) -> list[str]:
        """Return the recorded SSH address of each manager, or else its advertised address."""
        assert self._tunnel is not None
        recorded = self._context.machines if self._context else {}
        known = {self.connected_node_id(nodes): self.address, **recorded}
        found = []
        for node in nodes:
            if node.manager.api_address:
                with suppress(InvalidInput):
                    found.append(known.get(node.id) or str(self._tunnel.ssh.neighbor(_host(node))))
        return found

    @asynccontextmanager
    async def _connected(self, *, verified: bool = False) -> AsyncIterator[Link]:
        async with self._opening:
            while not self._has_link():
                await self._open_link(self._address)
        async with super()._connected(verified=verified) as link:
            yield link

    def _has_link(self) -> bool:
        link = self._link
        return link is not None and link.address == self._address and not link.is_lost

    async def _open_link(self, address: str) -> None:
        """Raises DaemonUnreachable, or NoLeader."""
        tunnel = Tunnel(await asyncio.to_thread(Ssh.for_host, SshAddress.parse(address)))
        link = None
        try:
            await tunnel.open()
            link = _SshLink(address, tunnel)
            await link.connect(verified=False)
            if self._context or len(self._addresses) > 1:
                await self._check_swarm(link)
        except BaseException as error:
            if isinstance(error, DaemonUnreachable):
                self._failures[address] = error
            await (link or tunnel).close()
            raise
        self._link, self._tunnel = link, tunnel
        self._links.add(link)

    async def _check_swarm(self, link: Link) -> None:
        """Check that the host is still a working manager, and of the same swarm."""
        try:
            with convert_grpc_errors():
                call = link.stub.GetCluster(GetClusterRequest(), timeout=CALL_S)
                cluster = await call
        except NoLeader, NotLeader:
            self._reached = True  # an election is worth waiting for
            self._responding = self._responding or link.address
            raise
        except SwarmPyError as error:
            self._responding = self._responding or link.address
            message = f"cannot use {link.address}: {error.message}"
            raise DaemonUnreachable(message, remedy=error.remedy) from error
        if self.cluster_id not in {"", cluster.id}:
            name = self._context.name if self._context else "NAME"
            raise DaemonUnreachable(
                f"cannot use {link.address}: it belongs to swarm {cluster.id}, and not to "
                f"{self.cluster_id}",
                remedy=f"if the swarm was replaced, run swarmpy context rm --force {name} and "
                "create the context again",
            )
        self.cluster_id = cluster.id


def _host(node: Node) -> str:
    return node.manager.api_address.rpartition(":")[0].strip("[]")


def _unused_dial(address: str) -> grpc.aio.Channel:
    raise AssertionError(f"the link to {address} must be opened with its tunnel")
