"""Stages for the data plane conformance suite: a node with its clients and tasks."""

import asyncio
import contextlib
import itertools
import random
import socket
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from functools import partial
from typing import Any

from swarmpy.core.model.protocol import SCTP, TCP, UDP
from swarmpy.core.network.routing import Endpoint, Listener, Vip, VirtualPort
from swarmpy.core.network.session_affinity import rendezvous_pick
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh import MeshRouter
from swarmpy.dataplane.mesh.ports import SOCKETS
from swarmpy.dataplane.mesh.vip_router import VipMeshRouter
from swarmpy.dataplane.nftables.router import NftablesRouter
from swarmpy.interfaces import Clock, DataPlane
from tests.dataplane.backends import HOST, UdpTask, free_port
from tests.dataplane.namespaces import NetnsHost
from tests.support.conformance.data_plane import NOBODY, TASKS, Held
from tests.support.fakes.data_plane import FakeDataPlane
from tests.support.timeouts import running_timeout

TIMEOUT_S = 0.3
"""Timeout for a local response."""
TARGET = 80
NODE, OTHER, CLIENT = "192.0.2.1", "192.0.2.2", "192.0.2.9"
NETWORK = "10.5.0.0/24"
GATEWAY = "10.5.0.254"
NFTABLES = partial(NftablesRouter, node=NODE)
VIRTUAL = Vip("10.5.0.99", NETWORK)


class Client:
    """A client socket. Tasks reply with `NAME SOURCE`, where SOURCE is the address they see."""

    def __init__(self, sock: socket.socket, target: tuple[str, int]) -> None:
        self._sock = sock
        self._target = target
        self._connected = False
        self.seen = ""

    async def answers(self) -> str:
        loop = asyncio.get_running_loop()
        try:
            async with running_timeout(TIMEOUT_S):
                if not self._connected:
                    await loop.sock_connect(self._sock, self._target)
                    self._connected = True
                await loop.sock_sendall(self._sock, b"who?")
                fields = (await loop.sock_recv(self._sock, 1024)).decode().split()
        except OSError, TimeoutError:
            return NOBODY
        if not fields:
            return NOBODY
        self.seen = fields[1]
        return fields[0]

    async def close(self) -> None:
        self._sock.close()


class UdpSourceEcho(UdpTask):
    """Replies with its name and the client's address."""

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        super().datagram_received(addr[0].encode(), addr)


async def serve(stack: contextlib.AsyncExitStack, name: str, sock: socket.socket) -> None:
    """Serve requests on a bound socket."""
    loop = asyncio.get_running_loop()
    if sock.type == socket.SOCK_DGRAM:
        transport, _ = await loop.create_datagram_endpoint(lambda: UdpSourceEcho(name), sock=sock)
        stack.callback(transport.close)
        return

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        stack.callback(writer.close)  # the client's reset may not arrive
        with contextlib.suppress(ConnectionError):
            seen = writer.get_extra_info("peername")[0]
            while await reader.read(1024):
                writer.write(f"{name} {seen}".encode())
                await writer.drain()
        writer.close()

    server = await asyncio.start_server(answer, sock=sock)
    stack.callback(server.close)


def supported_protocols() -> tuple[str, ...]:
    """Return the protocols that this kernel supports."""
    try:
        socket.socket(socket.AF_INET, *SOCKETS[SCTP]).close()
    except OSError:
        return TCP, UDP
    return TCP, UDP, SCTP


class LoopbackStage:
    """All clients and tasks use the loopback device."""

    virtual = VIRTUAL
    virtual_port = 8000
    target = TARGET

    def __init__(self, plane: DataPlane) -> None:
        self.plane = plane
        self.port = free_port()
        self._ports: dict[tuple[str, str], int] = {}

    async def open(self, stack: contextlib.AsyncExitStack) -> None:
        for task in TASKS:
            for protocol in (TCP, UDP):
                sock = socket.socket(socket.AF_INET, *SOCKETS[protocol])
                sock.bind((HOST, 0))
                self._ports[task, protocol] = sock.getsockname()[1]
                await serve(stack, task, sock)

    def endpoint(self, task: str, protocol: str) -> Endpoint:
        return Endpoint(HOST, self._ports[task, protocol], task)

    def address(self, task: str) -> str:
        return f"10.5.0.{TASKS.index(task) + 1}"

    async def ask(self, protocol: str) -> str:
        client = await self.hold(protocol)
        try:
            return await client.answers()
        finally:
            await client.close()

    async def hold(self, protocol: str) -> Held:
        sock = socket.socket(socket.AF_INET, *SOCKETS[protocol])
        sock.setblocking(False)
        client = Client(sock, (HOST, self.port))
        await client.answers()
        return client

    async def ask_virtual(self, protocol: str, task: str) -> str:
        raise NotImplementedError("virtual addresses need a network")

    async def ask_port(self, protocol: str, task: str) -> str:
        raise NotImplementedError("virtual addresses need a network")

    async def settled(self) -> None: ...

    @contextlib.contextmanager
    def taken(self, protocol: str) -> Iterator[None]:
        with socket.socket(socket.AF_INET, *SOCKETS[protocol]) as sock:
            sock.bind((HOST, self.port))
            yield


class FakeStage(LoopbackStage):
    """Sends no packets: results are derived from the fake data plane's table."""

    plane: FakeDataPlane

    def __init__(self, plane: FakeDataPlane, rng: random.Random) -> None:
        super().__init__(plane)
        self._rng = rng

    async def open(self, stack: contextlib.AsyncExitStack) -> None:
        """No servers are needed."""

    def endpoint(self, task: str, protocol: str) -> Endpoint:
        del protocol
        return Endpoint(HOST, TARGET, task)

    async def ask(self, protocol: str) -> str:
        found = self.plane.reachable(self.port, protocol)
        if found and Listener(protocol, self.port) in self.plane.tables[-1].by_client:
            return rendezvous_pick("client", found, lambda endpoint: endpoint.task_id).task_id
        return self._rng.choice(found).task_id if found else NOBODY

    async def hold(self, protocol: str) -> Held:
        return FakeClient(self, protocol, await self.ask(protocol))

    async def ask_virtual(self, protocol: str, task: str) -> str:
        del protocol, task
        found = self.plane.tables[-1].virtual.get(self.virtual, ())
        named = {self.address(name): name for name in TASKS}
        return named[self._rng.choice(found)] if found else NOBODY

    async def ask_port(self, protocol: str, task: str) -> str:
        del task
        port = VirtualPort(self.virtual.address, Listener(protocol, self.virtual_port))
        found = self.plane.tables[-1].ports.get(port, ())
        named = {self.address(name): name for name in TASKS}
        return named[self._rng.choice(found)[0]] if found else NOBODY

    @contextlib.contextmanager
    def taken(self, protocol: str) -> Iterator[None]:
        port = f"{self.port}/{protocol}"
        self.plane.taken[protocol, self.port] = f"port {port} is in use by another program"
        yield
        del self.plane.taken[protocol, self.port]


class FakeClient:
    """Keeps its task. A UDP client moves to another when its task is removed."""

    def __init__(self, stage: FakeStage, protocol: str, task: str) -> None:
        self._stage = stage
        self._protocol = protocol
        self._task = task

    async def answers(self) -> str:
        found = self._stage.plane.reachable(self._stage.port, self._protocol)
        if self._protocol == UDP and self._task not in {endpoint.task_id for endpoint in found}:
            self._task = await self._stage.ask(self._protocol)
        return self._task

    async def close(self) -> None: ...


class KernelStage:
    """A node with tasks on a bridge, a second node, and a client, all on one LAN."""

    virtual = VIRTUAL
    virtual_port = 8000
    target = TARGET
    port = 8080

    def __init__(self, plane: NftablesRouter, hosts: Mapping[str, NetnsHost]) -> None:
        self.plane = plane
        self.hosts = hosts
        self.seen = ""
        """The source address seen by the task that responded last."""
        self._client_ports = itertools.count(10_000)

    async def open(self, stack: contextlib.AsyncExitStack) -> None:
        for task in TASKS:
            for protocol in supported_protocols():
                await self.serve(stack, task, "0.0.0.0", TARGET, protocol)

    async def serve(
        self, stack: contextlib.AsyncExitStack, name: str, host: str, port: int, protocol: str
    ) -> None:
        """Start a server on the named host."""
        sock = self.hosts[name].socket(*SOCKETS[protocol])
        sock.bind((host, port))
        await serve(stack, name, sock)

    def endpoint(self, task: str, protocol: str) -> Endpoint:
        del protocol
        address = self.address(task)
        return Endpoint(NODE, 1, task, is_local=True, address=address, target=TARGET)

    def address(self, task: str) -> str:
        return f"10.5.0.{TASKS.index(task) + 1}"

    async def ask(self, protocol: str) -> str:
        return await self.ask_from("client", NODE, self.port, protocol)

    async def ask_virtual(self, protocol: str, task: str) -> str:
        return await self.ask_from(task, self.virtual.address, TARGET, protocol)

    async def ask_port(self, protocol: str, task: str) -> str:
        return await self.ask_from(task, self.virtual.address, self.virtual_port, protocol)

    async def ask_from(self, host_name: str, host: str, port: int, protocol: str) -> str:
        sock = self.hosts[host_name].socket(*SOCKETS[protocol])
        if protocol == SCTP:  # the kernel may reuse a port that another client just had
            sock.bind(("0.0.0.0", next(self._client_ports)))
        client = Client(sock, (host, port))
        try:
            return await client.answers()
        finally:
            self.seen = client.seen
            await client.close()

    async def hold(self, protocol: str) -> Client:
        sock = self.hosts["client"].socket(*SOCKETS[protocol])
        client = Client(sock, (NODE, self.port))
        await client.answers()
        return client

    async def settled(self) -> None:
        await self.plane.settle()

    @contextlib.contextmanager
    def taken(self, protocol: str) -> Iterator[None]:
        with self.hosts["node"].socket(*SOCKETS[protocol]) as sock:
            sock.bind(("0.0.0.0", self.port))
            yield


class SettledMesh(VipMeshRouter):
    async def settle(self) -> None:
        """Nothing is left to do after `install`."""


def virtual_mesh(*_: object) -> Any:
    """Return a mesh router to use in place of the nftables router in `kernel_stage`."""
    return SettledMesh("127.0.0.1", SystemClock(), random.Random(1), drain_s=0.2)


def create_hosts() -> dict[str, NetnsHost]:
    """Create and connect the hosts of a `KernelStage`, with Docker's rules on the node."""
    hosts = {name: NetnsHost(name) for name in ("fabric", "node", "other", "client", *TASKS)}
    hosts["fabric"].add_bridge("cable")
    for name, address in (("node", NODE), ("other", OTHER), ("client", CLIENT)):
        hosts[name].plug(hosts["fabric"], "cable", f"to-{name}", f"{address}/24")
    node = hosts["node"]
    for kind in ("ip", "ip6"):  # as after the daemon has loaded br_netfilter
        node.run("sysctl", "-qew", f"net.bridge.bridge-nf-call-{kind}tables=0")
    node.add_bridge("swb0", f"{GATEWAY}/24")
    for number, name in enumerate(TASKS, 1):
        hosts[name].plug(node, "swb0", f"to-{name}", f"10.5.0.{number}/24")
        hosts[name].ip("route", "add", "default", "via", GATEWAY)
    for rule in (
        "-P FORWARD DROP",
        "-N DOCKER-USER",
        "-A FORWARD -j DOCKER-USER",
        "-A FORWARD -o swb0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
        "-A FORWARD -i swb0 -j ACCEPT",
        "-A DOCKER-USER -j RETURN",
    ):
        node.run("iptables", *rule.split())
    return hosts


@contextlib.asynccontextmanager
async def kernel_stage(
    kind: Callable[[MeshRouter, Clock], NftablesRouter] = NFTABLES,
) -> AsyncIterator[KernelStage]:
    """Provide a node with a running kernel data plane, and remove it afterwards."""
    hosts = create_hosts()
    try:
        async with contextlib.AsyncExitStack() as stack:
            stack.enter_context(hosts["node"].entered())
            clock = SystemClock()
            mesh = MeshRouter("0.0.0.0", clock, random.Random(1), drain_s=0.2)
            plane = kind(mesh, clock)
            await plane.start()
            stage = KernelStage(plane, hosts)

            async def close() -> None:
                await stage.plane.close()  # a test may have replaced it

            stack.push_async_callback(close)
            await stage.open(stack)
            yield stage
    finally:
        for host in hosts.values():
            host.remove()


@contextlib.asynccontextmanager
async def loopback() -> AsyncIterator[LoopbackStage]:
    """Provide a node with a running mesh router."""
    mesh = MeshRouter(HOST, SystemClock(), random.Random(1), drain_s=0.2)
    async with contextlib.AsyncExitStack() as stack:
        await mesh.start()
        stack.push_async_callback(mesh.close)
        stage = LoopbackStage(mesh)
        await stage.open(stack)
        yield stage


@contextlib.asynccontextmanager
async def fake_stage() -> AsyncIterator[FakeStage]:
    """Provide a node with the fake data plane."""
    plane = FakeDataPlane()
    async with contextlib.AsyncExitStack() as stack:
        await plane.start()
        stack.push_async_callback(plane.close)
        stage = FakeStage(plane, random.Random(1))
        await stage.open(stack)
        yield stage
