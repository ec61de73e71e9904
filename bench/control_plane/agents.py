"""Simulates many agents in one process, each with its own certificate and session.

    python -m bench.control_plane.agents CLUSTER_ADDRESS API_ADDRESS,... TOKEN COUNT

Prints a line when all are connected. After each burst of assignments it prints the number of tasks
and the arrival time of the last one (time.monotonic()).
"""

import asyncio
import contextlib
import gc
import itertools
import random
import sys
import time
from collections.abc import Iterable

import grpc

from swarmpy.agent.stream import Stream
from swarmpy.core.cluster.capabilities import CAPABILITIES
from swarmpy.core.cluster.protocol_versions import SUPPORTED, to_wire
from swarmpy.errors import SwarmPyError
from swarmpy.pb.dispatcher_pb2 import AgentMessage, Assignment, Heartbeat, Hello, ManagerMessage
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.objects_pb2 import NodeDescription
from swarmpy.pb.types_pb2 import Platform, Resources
from swarmpy.rpc.grpc_transport import GrpcTransport
from swarmpy.rpc.join_client import join
from swarmpy.security.certificates import new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity

CONCURRENCY = 16
"""Maximum concurrent joins and handshakes."""
QUIET_S = 0.2
RETRY_S = 1.0


class Agents:
    """The sessions and assignments of all agents."""

    def __init__(self) -> None:
        self.sessions = 0
        self._tasks: dict[str, set[str]] = {}
        self.last_s = 0.0

    @property
    def tasks(self) -> int:
        return sum(map(len, self._tasks.values()))

    def handle(self, node_id: str, message: ManagerMessage) -> None:
        match message.WhichOneof("message"):
            case "assignments":
                self._tasks[node_id] = set(_tasks(message.assignments.items))
            case "diff":
                held = self._tasks.setdefault(node_id, set())
                held.update(_tasks(message.diff.changed))
                held.difference_update(gone.id for gone in message.diff.removed)
            case _:
                return
        self.last_s = time.monotonic()


def _tasks(items: Iterable[Assignment]) -> Iterable[str]:
    return (item.task.id for item in items if item.HasField("task"))


async def one_agent(
    agents: Agents, number: int, cluster: str, apis: str, token: str, gate: asyncio.Semaphore
) -> None:
    """Join, then keep a session with whichever manager is the leader."""
    async with gate:
        key_pem, csr_pem = new_key_and_csr()
        response = await join(cluster, token, csr_pem, int(time.time() * 1000))
    identity = NodeIdentity.read(response.certificate_pem, key_pem, response.ca_certificate_pem)
    for api in itertools.cycle(apis.split(",")):
        async with GrpcTransport(lambda: identity).channel(api) as channel:
            with contextlib.suppress(SwarmPyError, grpc.RpcError):
                await _session(agents, identity.node_id, _hello(number), channel, gate)
        await asyncio.sleep(random.uniform(0, RETRY_S))


async def _session(
    agents: Agents, node_id: str, hello: Hello, channel: grpc.aio.Channel, gate: asyncio.Semaphore
) -> None:
    async with gate:
        call = DispatcherStub(channel).Session()  # type: ignore[no-untyped-call]
        stream: Stream[AgentMessage, ManagerMessage] = Stream(call)
        await stream.send(AgentMessage(hello=hello))
        welcome = await stream.read()
    if welcome is None:
        return
    agents.sessions += 1
    beating = asyncio.create_task(_beat(stream, welcome.welcome.heartbeat_s))
    try:
        while (message := await stream.read()) is not None:
            agents.handle(node_id, message)
    finally:
        agents.sessions -= 1
        beating.cancel()
        await asyncio.gather(beating, return_exceptions=True)


def _hello(number: int) -> Hello:
    description = NodeDescription(
        hostname=f"agent{number}",
        platform=Platform(os="linux", architecture="amd64"),
        resources=Resources(nano_cpus=1024 * 10**9, memory_bytes=1 << 40),
        engine="none",
        protocols=to_wire(SUPPORTED),
        capabilities=sorted(CAPABILITIES),
    )
    return Hello(description=description, address="127.0.0.1")


async def _beat(stream: Stream[AgentMessage, ManagerMessage], every_s: float) -> None:
    while True:
        await stream.send(AgentMessage(heartbeat=Heartbeat(sent_at_ms=int(time.time() * 1000))))
        await asyncio.sleep(every_s)


async def main() -> None:
    cluster, apis, token, count = sys.argv[1:]
    agents, gate = Agents(), asyncio.Semaphore(CONCURRENCY)
    async with asyncio.TaskGroup() as group:
        for number in range(int(count)):
            group.create_task(one_agent(agents, number, cluster, apis, token, gate))
        while agents.sessions < int(count):
            await asyncio.sleep(QUIET_S)
        gc.freeze()  # the agents' objects are long-lived, so collection only costs time
        gc.disable()
        sys.stdout.write("connected\n")
        reported_s = 0.0
        while True:
            sys.stdout.flush()
            await asyncio.sleep(QUIET_S)
            if agents.last_s != reported_s and time.monotonic() - agents.last_s > QUIET_S:
                reported_s = agents.last_s
                sys.stdout.write(f"{agents.tasks} {reported_s}\n")


if __name__ == "__main__":
    asyncio.run(main())
