"""API and network defects of unmodified ("stock") pysyncobj 0.3.17.

Each class reproduces one defect and checks that SwarmPy does not have it.
"""

import asyncio
import random
import socket
import struct
import zlib
from types import SimpleNamespace
from typing import Any

import pysyncobj.pickle
import pytest
from pysyncobj.tcp_connection import TcpConnection

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import InvalidInput, NotLeader, OutcomeUnknown
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.transport.peer_link import PeerLink
from tests.raft.cluster import Cluster, RecordingStateMachine, simulate
from tests.raft.pysyncobj_defects.stock import SUCCESS, Stock, stock_append
from tests.raft.scripted_member import ScriptedMember, alone
from tests.support.fakes.network.memory_network import MemoryNetwork
from tests.support.fakes.network.memory_peers import MemoryPeerNetwork
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.raft.quorum import Quorum


class TestALeaderThatWasPausedServesNothingStale:
    def test_stock_claims_leadership_and_serves_stale_state(self) -> None:
        stock = Stock("LFG")
        stock.elect("L")
        stock.cut_off("L")
        stock.elect("G")
        outcomes = stock.propose("G", "new")
        stock.run()
        assert outcomes == [SUCCESS]
        assert stock.core["L"]._isLeader()
        assert stock.core["L"].words == []

    def test_swarmpy_rejects_the_read(self) -> None:
        async def main(_rng: random.Random) -> None:
            async with TaskGroup() as tasks:
                quorum = Quorum(1, tasks)
                await quorum.start()
                paused = await quorum.settled()
                assert paused is not None
                paused.pause()
                while (leader := quorum.leader()) in {None, paused}:
                    await asyncio.sleep(0.05)
                assert leader is not None
                assert paused.leads
                paused.resume()
                answer = await paused.serve(lambda node: node.read_barrier())
                assert isinstance(answer, NotLeader)
                await quorum.stop()

        run(main, 1)


class TestAWriteSupersededByASnapshotCompletes:
    def test_stock_never_calls_back(self) -> None:
        stock = Stock("LFG")
        stock.elect("L")
        stock.cut_off("L")
        outcomes = stock.propose("L", "lost")
        dump: tuple[object, ...] = (None, (b"\x01", 10, 2), (b"\x01", 9, 2), [])
        serializer = stock.core["L"]._SyncObj__serializer
        serializer.setTransmissionData = lambda _data: True
        serializer.deserialize = lambda: dump
        snapshot = {"type": "append_entries", "term": 2, "serialized": "all", "commit_index": 10}
        stock.receive("L", "G", snapshot)
        stock.run()
        assert stock.core["L"].raftLastApplied == 10
        assert outcomes == []

    def test_swarmpy_reports_an_unknown_outcome(self) -> None:
        async def scenario(cluster: Cluster) -> None:
            await cluster.start("abc")
            leader = await cluster.leader()
            await cluster.settle()
            cluster.cut_off(leader.name)
            lost = asyncio.get_running_loop().create_task(leader.node.propose(b"lost"))
            others = [m for m in cluster.managers.values() if m is not leader]
            await cluster.until(lambda: any(m.is_leader for m in others))
            successor = next(m for m in others if m.is_leader)
            for number in range(200):
                await successor.node.propose(str(number).encode())
            cluster.network.heal()
            await cluster.settle()
            assert leader.machine.restored >= 1
            assert lost.done()
            with pytest.raises(OutcomeUnknown):
                await lost

        simulate(scenario)


class FailingStateMachine(RecordingStateMachine):
    """A state machine that violates its contract by raising in `apply`."""

    def __init__(self) -> None:
        super().__init__()
        self.calls = 0

    def apply(self, index: int, entry: bytes) -> None:
        self.calls += 1
        raise ValueError("bad input")


class TestAFailingEntryIsNotRetriedForever:
    def test_stock_retries_on_every_tick_and_makes_no_progress(self) -> None:
        stock = Stock("LFG")
        stock.elect("L")
        core = stock.core["L"]
        core.fail(callback=lambda _result, _error: None)
        core._checkCommandsToApply()
        stock.deliver("L", "F")
        stock.deliver("F", "L")
        later = stock.propose("L", "later")
        for _ in range(5):
            with pytest.raises(ValueError, match="bad input"):
                core.doTick(0)
        assert core.calls == 5
        assert later == []

    def test_swarmpy_stops_with_the_error(self) -> None:
        async def scenario(scripted: ScriptedMember) -> None:
            scripted.machine = machine = FailingStateMachine()
            await scripted.start({"b": "b:4242"})
            while not scripted.node.leadership.is_self:
                await asyncio.sleep(0.05)
            serving = asyncio.get_running_loop().create_task(scripted.node.propose(b"x"))
            with pytest.raises(ValueError, match="bad input"):
                await scripted.running
            assert machine.calls == 1
            with pytest.raises(OutcomeUnknown):
                await serving
            scripted.running = asyncio.get_running_loop().create_task(asyncio.sleep(0))

        alone(scenario)


class TestAnEntryIsAppliedOnceWhateverItsProposerDoes:
    def test_stock_applies_it_again_when_a_callback_raises(self) -> None:
        def raises_once(_result: object, _error: object) -> None:
            if not raised:
                raised.append(True)
                raise RuntimeError("a bug of the caller")

        raised: list[bool] = []
        stock = Stock("LFG")
        stock.elect("L")
        stock.core["L"].propose("once", callback=raises_once)
        with pytest.raises(RuntimeError):
            stock.run()
        stock.run()
        assert stock.core["L"].words == ["once", "once"]
        assert stock.core["F"].words == ["once"]

    def test_swarmpy_applies_it_once(self) -> None:
        def raises(_task: asyncio.Task[int]) -> None:
            raise RuntimeError("a bug of the caller")

        async def scenario(cluster: Cluster) -> None:
            loop = asyncio.get_running_loop()
            complaints: list[dict[str, Any]] = []
            loop.set_exception_handler(lambda _loop, context: complaints.append(context))
            await cluster.start("abc")
            leader = await cluster.leader()
            loop.create_task(leader.node.propose(b"raises")).add_done_callback(raises)
            gone = loop.create_task(leader.node.propose(b"gone"))
            await asyncio.sleep(0)
            gone.cancel()
            await leader.node.propose(b"last")
            await cluster.settle()
            assert leader.machine.words == ["raises", "gone", "last"]
            assert len(complaints) == 1

        simulate(scenario)


class TestALargeEntryIsReplicatedIntact:
    def test_stock_finishes_one_chunk_early_and_raises(self) -> None:
        stock = Stock("LFG")
        stock.elect("L")
        stock.propose("L", "\n" * 100_000)
        with pytest.raises(SyntaxError):
            stock.deliver("L", "F")

    def test_swarmpy_replicates_it_immediately(self) -> None:
        async def scenario(cluster: Cluster) -> None:
            await cluster.start("abc")
            leader = await cluster.leader()
            await cluster.settle()
            began_s = cluster.clock.monotonic()
            await leader.node.propose(b"x" * 500_000)
            assert cluster.clock.monotonic() - began_s < 0.05
            await cluster.settle()

        settings = RaftSettings(append_bytes=65536, snapshot_entries=50, snapshot_keep=10)
        simulate(scenario, settings=settings)


def stock_connection(received: bytes) -> Any:
    connection = TcpConnection(SimpleNamespace(unsubscribe=lambda _descriptor: None))
    connection._TcpConnection__readBuffer = received
    return connection


PICKLED = b"cos\nsystem\n(S'true'\ntR."


class TestNothingFromThePortIsUnpickled:
    def test_stock_unpickles_unauthenticated_data(self, monkeypatch: pytest.MonkeyPatch) -> None:
        opened: list[bytes] = []
        monkeypatch.setattr(pysyncobj.pickle, "loads", opened.append)
        data = zlib.compress(PICKLED)
        stock_connection(struct.pack("i", len(data)) + data)._TcpConnection__processParseMessage()
        assert opened == [PICKLED]

    @pytest.mark.parametrize("data", [PICKLED, zlib.compress(PICKLED)], ids=["plain", "compressed"])
    def test_swarmpy_drops_it(self, data: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
        async def scenario(scripted: ScriptedMember) -> None:
            await scripted.start()
            scripted.network.on_frames("stranger", [data])
            await asyncio.sleep(0.1)
            assert not scripted.running.done()

        opened: list[bytes] = []
        monkeypatch.setattr(pysyncobj.pickle, "loads", opened.append)
        alone(scenario)
        assert opened == []


class TestAFrameHasALimit:
    HEADER = struct.pack(">I", 1_900_000_000)

    def test_stock_waits_for_two_gigabytes(self) -> None:
        connection = stock_connection(struct.pack("i", 1_900_000_000) + bytes(1000))
        assert connection._TcpConnection__processParseMessage() is None
        assert len(connection._TcpConnection__readBuffer) == 1004

    async def test_swarmpy_closes_the_link(self) -> None:
        ours, leader_terms = socket.socketpair()
        ours.setblocking(False)
        with leader_terms:
            leader_terms.send(self.HEADER + bytes(1000))
            loop = asyncio.get_running_loop()
            transport, _ = await loop.create_connection(asyncio.Protocol, sock=ours)
            with pytest.raises(InvalidInput, match="longer than"):
                await PeerLink("peer", transport, preferred=True).run(lambda *_: None)


class TestOneLinkToAPeerIsLive:
    def test_stock_accepts_messages_from_any_connection(self) -> None:
        stock = Stock("LF")
        stock.receive("F", "L", stock_append(1, 9))
        on_the_old_connection = stock_append(1, 3)
        stock.receive("F", "L", on_the_old_connection)
        assert stock.log("F")[-1] == 3

    def test_swarmpy_uses_only_the_newest_connection(self) -> None:
        async def main(rng: random.Random) -> None:
            network = MemoryNetwork(rng)
            for name in "ab":
                network.add_host(name)
            heard: list[bytes] = []
            ear = MemoryPeerNetwork(network, "a", "a:1")
            ear.set_handlers(lambda _peer, frames: heard.extend(frames), lambda _peer, _up: None)
            await ear.start()
            old, new = [await network.connect("b", "a:1") for _ in range(2)]
            for end in (old, new):
                end.send("b")
                await asyncio.sleep(0.1)
            old.send(b"old")
            new.send(b"new")
            await asyncio.sleep(0.1)
            assert heard == [b"new"]
            await ear.close()

        run(main, 1)
