"""The real gossip process under its supervisor: imports, privileges, restarts and shutdown."""

import asyncio
import os
import random
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from swarmpy.core.cluster.keyring import due_at_ms, next_ring
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.gossip import pipe, process
from swarmpy.gossip.child import spawn_gossip_process
from swarmpy.gossip.epoch import EpochFile
from swarmpy.gossip.supervisor import GossipConfig, GossipSupervisor
from swarmpy.interfaces import GossipSnapshot
from swarmpy.pb.gossip_local_pb2 import GossipOrder, GossipStart
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_ALIVE, GossipMember
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER, GossipKey, GossipKeyRing
from swarmpy.raft.storage.disk import LocalDisk
from tests.conformance.identities import CLUSTER_ID, SwarmIdentities
from tests.gossip.ports import free_address
from tests.support.conformance.neighbours import endpoint
from tests.support.privileges import assert_unprivileged, forbid_late_imports

pytestmark = pytest.mark.slow

RING = GossipKeyRing(keys=[GossipKey(id=1, key=bytes(range(32)))], primary_id=1)
TIMEOUT_S = 20.0


class Nodes:
    """Creates gossip supervisors for the nodes of one swarm."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._identities = SwarmIdentities()
        self.addresses: list[str] = []

    def node(self, node_id: str) -> GossipSupervisor:
        identity = self._identities.of(node_id, NODE_ROLE_WORKER)
        clock, address = SystemClock(), free_address()
        neighbours = GossipSupervisor(
            GossipConfig(node_id, CLUSTER_ID, address),
            lambda: identity,
            EpochFile(LocalDisk(), self._directory / node_id, clock),
            clock,
            random.Random(1),
        )
        neighbours.set_keys(RING)
        neighbours.join(self.addresses)
        self.addresses.append(address)
        return neighbours


@asynccontextmanager
async def running(*nodes: GossipSupervisor) -> AsyncIterator[None]:
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(node.run()) for node in nodes]
        yield
        for task in tasks:
            task.cancel()


async def wait_for_view(
    node: GossipSupervisor, condition: Callable[[GossipSnapshot], bool]
) -> None:
    async with asyncio.timeout(TIMEOUT_S), aclosing(node.watch()) as pictures:
        async for picture in pictures:
            if condition(picture):
                return


def children() -> list[int]:
    """Return the process ids of this process's gossip processes."""
    found = subprocess.run(
        ["pgrep", "-P", str(os.getpid()), "-f", "swarmpy.gossip"],
        capture_output=True,
        text=True,
        check=False,
    )
    return [int(line) for line in found.stdout.split()]


def test_it_loads_neither_grpc_nor_the_store_nor_an_engine() -> None:
    code = "import sys, swarmpy.gossip.process; print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    loaded = set(done.stdout.split())
    heavy = (
        "grpc",
        "docker",
        "structlog",
        "swarmpy.store",
        "swarmpy.interfaces",
        "cryptography.x509",
    )
    assert [name for name in heavy if name in loaded] == []


async def test_it_gossips_without_privileges(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    forbid_late_imports(monkeypatch, tmp_path)
    nodes = Nodes(tmp_path)
    a, b = nodes.node("a"), nodes.node("b")
    async with running(a, b):
        a.put_all([endpoint("t1")])
        await wait_for_view(b, lambda seen: len(seen.endpoints) == 1)
        await b.probe("a")
        first, second = children()
        assert_unprivileged(first)
        assert_unprivileged(second)
    assert "was imported after" not in capfd.readouterr().err


async def test_a_killed_process_is_restarted_and_its_state_replayed(tmp_path: Path) -> None:
    nodes = Nodes(tmp_path)
    a, b = nodes.node("a"), nodes.node("b")
    async with running(a):
        a.put_all([endpoint("t1")])
        a.describe(api_address="10.0.0.1:2378", term=3, leader_id="a")
        await wait_for_view(a, lambda seen: len(seen.endpoints) == 1)
        (first,) = children()
        async with running(b):
            await wait_for_view(b, lambda seen: len(seen.endpoints) == 1)
            before = b.picture.members["a"].member.epoch
            os.kill(first, signal.SIGKILL)
            await wait_for_view(
                b,
                lambda seen: (
                    seen.members["a"].member.epoch > before
                    and seen.members["a"].member.term == 3
                    and seen.members["a"].state == GOSSIP_STATE_ALIVE
                    and len(seen.endpoints) == 1
                ),
            )
            assert first not in children()


async def test_the_old_state_is_served_until_the_new_process_catches_up(
    tmp_path: Path,
) -> None:
    nodes = Nodes(tmp_path)
    a, b = nodes.node("a"), nodes.node("b")
    async with running(a):
        (first,) = await one_child()
        async with running(b):
            b.put_all([endpoint("t1")])
            await wait_for_view(a, lambda seen: len(seen.endpoints) == 1)
            os.kill(first, signal.SIGKILL)
            async with asyncio.timeout(TIMEOUT_S):
                while len(children()) < 2 or first in children():
                    assert len(a.picture.endpoints) == 1
                    await asyncio.sleep(0.01)
            assert len(a.picture.endpoints) == 1


async def one_child() -> list[int]:
    async with asyncio.timeout(TIMEOUT_S):
        while not (found := children()):
            await asyncio.sleep(0.01)
    return found


async def test_no_packet_is_dropped_during_key_rotation(tmp_path: Path) -> None:
    nodes = Nodes(tmp_path)
    a, b = nodes.node("a"), nodes.node("b")
    ring = RING
    async with running(a, b):
        await wait_for_view(b, lambda seen: "a" in seen.members)
        assert b.picture.members["a"].member.key_id == ring.primary_id
        for number in range(6):
            after = next_ring(ring, bytes([number]) * 32, due_at_ms(ring))
            assert after is not None
            ring = after
            # A process applies commands in order, so its new endpoint shows that it has the ring.
            for node, other, task_id in ((a, b, f"a{number}"), (b, a, f"b{number}")):
                node.set_keys(ring)
                node.put_all([endpoint(task_id)])
                await wait_for_view(other, partial(has_task, task_id))
        await wait_for_view(b, lambda seen: seen.members["a"].member.key_id == ring.primary_id)
        for node in (a, b):
            assert node.picture.dropped["foreign"] == 0
            assert node.picture.dropped["forged"] == 0


def has_task(task_id: str, seen: GossipSnapshot) -> bool:
    return any(entry.task_id == task_id for entry in seen.endpoints.values())


async def test_it_ends_without_an_error_when_a_report_cannot_be_sent() -> None:
    ours, its = socket.socketpair()
    reader, writer = await asyncio.open_connection(sock=ours)
    me = GossipMember(node_id="a", epoch=1)
    start = GossipStart(cluster_id=CLUSTER_ID, listen_address=free_address(), me=me, keys=RING)
    pipe.put(writer, GossipOrder(start=start))
    async with asyncio.timeout(TIMEOUT_S):
        serving = asyncio.create_task(process.run(its))
        assert (await pipe.read_report(reader)).HasField("started")
        pipe.put(writer, GossipOrder(description={"term": 2}))
        writer.transport.pause_reading()
        ours.shutdown(socket.SHUT_RD)
        assert await serving is None
    writer.close()


async def test_probe_fails_before_the_process_starts(tmp_path: Path) -> None:
    with pytest.raises(Unavailable):
        await Nodes(tmp_path).node("a").probe("b")


async def test_an_address_in_use_is_reported_and_retried(tmp_path: Path) -> None:
    nodes = Nodes(tmp_path)
    a = nodes.node("a")
    order = GossipStart(
        me=GossipMember(node_id="x", address=nodes.addresses[0], epoch=1),
        listen_address=nodes.addresses[0],
        cluster_id=CLUSTER_ID,
        keys=RING,
    )
    async with spawn_gossip_process() as other:
        other.send(GossipOrder(start=order))
        assert (await other.read()).HasField("started")
        async with spawn_gossip_process() as late:
            late.send(GossipOrder(start=order))
            assert "cannot listen" in (await late.read()).refusal.message
        errors: asyncio.Queue[str] = asyncio.Queue()
        a.on_error = errors.put_nowait
        async with running(a), asyncio.timeout(TIMEOUT_S):
            assert "cannot listen" in await errors.get()
    async with running(a), asyncio.timeout(TIMEOUT_S):
        while await errors.get():
            pass
        await wait_for_view(a, lambda seen: "a" in seen.members)


async def test_the_process_exits_with_its_daemon() -> None:
    async with spawn_gossip_process():
        await one_child()
    assert children() == []


async def test_cancellation_during_shutdown_leaves_no_process() -> None:
    async def live() -> None:
        async with spawn_gossip_process():
            (pid,) = await one_child()
            os.kill(pid, signal.SIGSTOP)  # so that it cannot exit by itself
            living.set()

    living = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(live())
        await living.wait()
        task.cancel()
        await asyncio.sleep(0.05)
        task.cancel()
    assert children() == []


async def test_changing_the_profile_restarts_the_process_and_keeps_its_state(
    tmp_path: Path,
) -> None:
    nodes = Nodes(tmp_path)
    a, b = nodes.node("a"), nodes.node("b")
    b.put_all([endpoint("t1")])
    async with running(a, b):
        await wait_for_view(a, lambda picture: len(picture.endpoints) == 1)
        epoch = a.picture.members["b"].member.epoch
        for name in ("default", "lan"):
            b.set_profile(name)
        await wait_for_view(a, lambda picture: picture.members["b"].member.epoch > epoch)
        await wait_for_view(a, lambda picture: len(picture.endpoints) == 1)
        assert a.picture.members["b"].state == GOSSIP_STATE_ALIVE
        with pytest.raises(InvalidInput, match="expected one of default, lan, wan"):
            b.set_profile("fast")
