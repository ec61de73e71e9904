"""The gossip process: runs one member and executes the daemon's commands until the pipe closes.

It is separate from the daemon so that the daemon's load cannot delay acks. Every node runs one, so
it is kept small: it does not import gRPC, the store or a container runtime.
"""

import asyncio
import random
import signal
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final, assert_never

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.cluster.gossip_profile import DAEMON_ABSENT, PROFILES
from swarmpy.errors import SwarmPyError
from swarmpy.gossip import pipe
from swarmpy.gossip.node import GossipNode
from swarmpy.gossip.reporter import Reporter
from swarmpy.gossip.swim.events import Event
from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.gossip.wire import PacketCodec
from swarmpy.pb.gossip_local_pb2 import (
    GossipChanges,
    GossipLeft,
    GossipOrder,
    GossipProbe,
    GossipProbed,
    GossipRefusal,
    GossipReport,
    GossipStart,
    GossipStarted,
)
from swarmpy.pb.gossip_pb2 import GossipEndpoint, GossipMember

REPORT_INTERVAL_S: Final = 0.1
PULSE_INTERVAL_S: Final = 1.0
"""How often the counters are checked for changes when there is nothing else to report."""
PULSE_INTERVAL_ALONE_S: Final = 10.0
"""The same while no other member is known. They then only count the packets of strangers."""
LEAVE_BROADCAST_S: Final = 1.0
"""How long the leave message is broadcast before the process exits."""
MAX_CONCURRENT_PROBES: Final = 16


async def run(sock: socket.socket, on_bound: Callable[[], None] = lambda: None) -> None:
    """Serve the daemon until it closes the socket.

    `on_bound` is called once the ports are open, before anything is read from them.
    """
    reader, writer = await asyncio.open_connection(sock=sock)
    try:
        order = await pipe.read_order(reader)
        if order.HasField("hello"):
            pipe.put(writer, GossipReport(hello=order.hello))
            order = await pipe.read_order(reader)
        start = order.start
        try:
            process = GossipProcess(start, writer)
        except SwarmPyError as error:
            refusal = GossipRefusal(message=error.message, remedy=error.remedy)
            pipe.put(writer, GossipReport(refusal=refusal))
            await writer.drain()
            return
        on_bound()
        for signum in (signal.SIGUSR1, signal.SIGUSR2):
            asyncio.get_running_loop().add_signal_handler(signum, process.on_signal, signum)
        with suppress(ConnectionError):  # the daemon has exited
            await process.run(reader)
    except asyncio.IncompleteReadError, OSError:
        return  # the daemon has exited
    finally:
        writer.close()


class GossipProcess:
    """Runs one member and reports its state to the daemon."""

    def __init__(self, start: GossipStart, writer: asyncio.StreamWriter) -> None:
        """Raises WrongState if the address is in use, or InvalidInput if the keys are invalid."""
        rng = random.SystemRandom()
        codec = PacketCodec(start.cluster_id, rng, asyncio.get_running_loop().time())
        codec.set_keys(start.keys)
        credentials = start.papers if start.papers.certificate_pem else None

        def core(address: str, now: float) -> Gossip:
            me = GossipMember()
            me.CopyFrom(start.me)
            me.address = me.address or address
            me.key_id = start.keys.primary_id
            # Peer selection need not be unpredictable, and SystemRandom costs a syscall per use.
            peer_rng = random.Random(rng.random())  # noqa: S311
            return Gossip(me, PROFILES[start.profile or "default"], peer_rng, now)

        self._node = GossipNode(start.listen_address, codec, credentials, start.cluster_id, core)
        self._node.on_events = self._on_events
        self._reporter = Reporter(self._node.core)
        self._writer = writer
        self._changed = asyncio.Event()
        self._changed.set()
        self._probes = asyncio.Semaphore(MAX_CONCURRENT_PROBES)
        self._leaving = False

    async def run(self, reader: asyncio.StreamReader) -> None:
        """Execute commands until the pipe closes or the node leaves."""
        pipe.put(self._writer, GossipReport(started=GossipStarted(address=self._node.address)))
        async with TaskGroup() as tasks:
            workers = [
                tasks.create_task(self._node.run(), name="member"),
                tasks.create_task(self._report_loop(), name="reports"),
            ]
            while not self._leaving:
                try:
                    order = await pipe.read_order(reader)
                except asyncio.IncompleteReadError:
                    break
                self._execute(order, tasks)
            if self._leaving:
                await self._leave()
            for worker in workers:
                worker.cancel()

    def _execute(self, order: GossipOrder, tasks: TaskGroup) -> None:  # noqa: C901  # a case each
        node = self._node
        core, now = node.core, node.now()
        which = order.WhichOneof("order")
        match which:
            case "papers":
                node.streams.set_credentials(order.papers)
            case "keys":
                node.codec.set_keys(order.keys)
                core.describe(now, key_id=order.keys.primary_id)
                self._reporter.mark_dirty(core.me.node_id)
            case "join":
                core.join(order.join.members, now)
            case "changes":
                self._apply_changes(order.changes, now)
            case "description":
                description = order.description
                core.describe(
                    now,
                    api_address=description.api_address,
                    term=description.term,
                    leader_id=description.leader_id,
                )
                self._reporter.mark_dirty(core.me.node_id)
            case "forget":
                core.forget(order.forget, now)
                self._reporter.mark_dirty(order.forget)
            case "readmit":
                core.readmit(order.readmit)
            case "clones":
                node.ignore_clones(order.clones.members)
            case "leave":
                self._leaving = True
                core.leave(now)
            case "probe":
                tasks.create_task(self._probe(order.probe))
            case "hello" | "start" | None:
                return
            case _:
                assert_never(which)
        node.flush()
        self._changed.set()

    def on_signal(self, signum: int) -> None:
        """The traffic process sends SIGUSR1 when the daemon is absent, and SIGUSR2 when back."""
        core, now = self._node.core, self._node.now()
        if signum == signal.SIGUSR1:
            core.put(GossipEndpoint(network_id=DAEMON_ABSENT, task_id=core.me.node_id), now)
        else:
            core.remove((DAEMON_ABSENT, core.me.node_id), now)
        self._node.flush()

    def _apply_changes(self, changes: GossipChanges, now: float) -> None:
        core = self._node.core
        for endpoint in changes.put:
            core.put(endpoint, now)
        for key in changes.gone:
            core.remove((key.network_id, key.task_id), now)
        if changes.whole:
            core.settle(now)

    async def _probe(self, request: GossipProbe) -> None:
        probed = GossipProbed(number=request.number)
        view = self._node.core.member(request.node_id, self._node.now())
        if view is not None:
            async with self._probes:
                datagram_s, stream_s = await self._node.probe(view.member)
            if datagram_s is not None:
                probed.datagram_s = datagram_s
            if stream_s is not None:
                probed.stream_s = stream_s
        pipe.put(self._writer, GossipReport(probed=probed))

    async def _leave(self) -> None:
        await asyncio.sleep(LEAVE_BROADCAST_S)
        pipe.put(self._writer, GossipReport(left=GossipLeft()))
        await self._writer.drain()

    # --- reports

    def _on_events(self, events: tuple[Event, ...]) -> None:
        self._reporter.record_events(events)
        self._changed.set()

    async def _report_loop(self) -> None:
        """Report changes at most ten times a second, and no faster than the daemon reads them."""
        while True:
            self._changed.clear()
            node = self._node
            for report in self._reporter.reports(node.now(), node.codec.dropped, node.sources):
                pipe.put(self._writer, report)
                await self._writer.drain()
                await asyncio.sleep(0)
            next_at = self._node.now() + REPORT_INTERVAL_S
            pulse_s = PULSE_INTERVAL_ALONE_S if node.core.is_alone else PULSE_INTERVAL_S
            try:
                async with asyncio.timeout(pulse_s):
                    await self._changed.wait()
            except TimeoutError:
                continue
            await asyncio.sleep(next_at - self._node.now())
