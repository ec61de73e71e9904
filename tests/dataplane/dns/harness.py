"""A DNS server on the loopback device, with a client and fake upstream resolvers."""

import asyncio
import contextlib
import random
import socket
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import cast

import dns.asyncquery
import dns.message
import dns.rcode
import dns.rrset

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.dns.zone import Zone
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.dns import DnsServer
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember, ServiceNetwork
from swarmpy.pb.objects_pb2 import NetworkAddress, Task

GATEWAY = "127.9.255.254"
CLIENT = "127.9.0.11"
OUTSIDER = "127.8.0.1"
NETWORK = "net"


def service(name: str = "web", *, own: str = "127.9.1.1", tasks: int = 3) -> ServiceEndpoints:
    members = [
        ServiceMember(
            task_id=f"{name}{number}",
            addresses=[
                NetworkAddress(
                    network_id=NETWORK, address=f"127.9.{number // 200 + 2}.{number % 200 + 1}/16"
                )
            ],
        )
        for number in range(tasks)
    ]
    networks = [ServiceNetwork(network_id=NETWORK, virtual_address=own)]
    return ServiceEndpoints(id=name, name=name, networks=networks, members=members)


def zone_of(*services: ServiceEndpoints) -> Zone:
    task = Task(id="t", addresses=[NetworkAddress(network_id=NETWORK, address=f"{CLIENT}/16")])
    return Zone(services, [task])


class FakeUpstream(asyncio.DatagramProtocol):
    """A fake upstream resolver over UDP. `queries` records what it received."""

    def __init__(
        self, handler: Callable[[dns.message.Message], dns.message.Message | None]
    ) -> None:
        self.queries: list[dns.message.Message] = []
        self.address = ""
        self._handler = handler

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.DatagramTransport", transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        query = dns.message.from_wire(data)
        self.queries.append(query)
        if (response := self._handler(query)) is not None:
            self.transport.sendto(response.to_wire(), addr)


def responds_with(
    *addresses: str, ttl: int = 60
) -> Callable[[dns.message.Message], dns.message.Message]:
    """Return a handler that answers every name with these addresses."""

    def handler(query: dns.message.Message) -> dns.message.Message:
        response = dns.message.make_response(query)
        if addresses:
            name = query.question[0].name
            response.answer.append(dns.rrset.from_text_list(name, ttl, "IN", "A", addresses))
        return response

    return handler


def fails(rcode: dns.rcode.Rcode) -> Callable[[dns.message.Message], dns.message.Message]:
    def handler(query: dns.message.Message) -> dns.message.Message:
        response = dns.message.make_response(query)
        response.set_rcode(rcode)
        return response

    return handler


def silent(_query: dns.message.Message) -> None:
    """Never respond."""


class DnsHarness:
    """A server that listens on GATEWAY, and a client for it."""

    def __init__(self, server: DnsServer, port: int) -> None:
        self.server = server
        self.port = port

    async def query(
        self,
        name: str,
        kind: str = "A",
        *,
        source: str = CLIENT,
        tcp: bool = False,
        edns: bool = False,
        timeout_s: float = 5.0,
    ) -> dns.message.Message:
        query = dns.message.make_query(name, kind, use_edns=0 if edns else None)
        send_query = dns.asyncquery.tcp if tcp else dns.asyncquery.udp
        return await send_query(query, GATEWAY, timeout_s, self.port, source)

    async def addresses(self, name: str, *, source: str = CLIENT, tcp: bool = False) -> list[str]:
        return texts(await self.query(name, source=source, tcp=tcp))

    async def send(self, *datagrams: bytes) -> socket.socket:
        """Send raw datagrams, and return the open socket."""
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        sock.setblocking(False)
        sock.bind((CLIENT, 0))
        sock.connect((GATEWAY, self.port))
        for data in datagrams:
            await asyncio.get_running_loop().sock_sendall(sock, data)
        return sock


def texts(message: dns.message.Message) -> list[str]:
    return [rdata.to_text() for rrset in message.answer for rdata in rrset]


@asynccontextmanager
async def dns_harness(
    tmp_path: Path,
    upstreams: Iterable[FakeUpstream] = (),
    *,
    swarm: str = "swarm",
    serves: bool = True,
) -> AsyncIterator[DnsHarness]:
    """Run a server whose resolv.conf lists `upstreams` in this order."""
    port, upstream_port = free_port(), free_port()
    loop, transports, addresses = asyncio.get_running_loop(), [], []
    for number, upstream in enumerate(upstreams, start=1):
        upstream.address = f"127.10.0.{number}"
        addresses.append(upstream.address)
        transport, _ = await loop.create_datagram_endpoint(
            partial(_identity, upstream), local_addr=(upstream.address, upstream_port)
        )
        transports.append(transport)
    conf = tmp_path / "resolv.conf"
    conf.write_text("".join(f"nameserver {address}\n" for address in addresses))
    server = DnsServer(
        swarm,
        SystemClock(),
        random.Random(1),
        resolv_conf=conf,
        port=port,
        upstream_port=upstream_port,
    )
    async with TaskGroup() as group:
        running = group.create_task(server.run())
        await asyncio.sleep(0)
        if serves:
            assert await server.serve(NETWORK, GATEWAY) == ""
        try:
            yield DnsHarness(server, port)
        finally:
            running.cancel()
            for transport in transports:
                transport.close()


def _identity(upstream: FakeUpstream) -> FakeUpstream:
    return upstream


def free_port() -> int:
    """Return a port that is free for UDP and TCP, and is below the ephemeral range."""
    rng = random.SystemRandom()
    while True:
        port = rng.randrange(10_000, 30_000)
        with (
            socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as datagrams,
            socket.socket(socket.AF_INET, socket.SOCK_STREAM) as stream,
            contextlib.suppress(OSError),
        ):
            datagrams.bind(("", port))
            stream.bind(("", port))
            return port
