"""A single Raft member whose peers are scripted by the test. Its outgoing frames are recorded."""

import asyncio
import random
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from typing import Any

from swarmpy.pb.raft_pb2 import (
    RaftAppend,
    RaftAppendReply,
    RaftFrame,
    RaftPreVoteReply,
    RaftRun,
    RaftVoteReply,
    RaftVoteRequest,
)
from swarmpy.raft.node import RaftNode
from swarmpy.raft.storage.log import RaftLog
from tests.raft.cluster import DIRECTORY, SMALL, RecordingStateMachine, make_encryption
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.faulty_disk import FaultyDisk
from tests.support.fakes.virtual_loop import run

MEMBERS = {name: f"{name}:4242" for name in "abc"}
"""The member under test is b."""


class RecordingNetwork:
    """Implements `interfaces.PeerNetwork`. Every peer is connected, and sent frames are
    recorded.
    """

    def __init__(self) -> None:
        self.sent: list[tuple[str, RaftFrame]] = []
        self.on_frames: Callable[[str, Sequence[bytes]], None]
        self.on_link: Callable[[str, bool], None]

    def set_handlers(
        self,
        on_frames: Callable[[str, Sequence[bytes]], None],
        on_link: Callable[[str, bool], None],
    ) -> None:
        self.on_frames, self.on_link = on_frames, on_link

    async def start(self) -> None:
        pass

    def set_peers(self, peers: Mapping[str, str], *, open_to_others: bool = False) -> None:
        for peer in peers:
            self.on_link(peer, True)

    def send(self, peer_id: str, frame: bytes) -> bool:
        self.sent.append((peer_id, RaftFrame.FromString(frame)))
        return True

    async def close(self) -> None:
        pass


class ScriptedMember:
    """Member b of the cluster a, b, c, or of a single-member cluster."""

    def __init__(self, seed: int = 1) -> None:
        rng = random.Random(seed)
        self.clock = VirtualClock(asyncio.get_running_loop())
        self.disk = FaultyDisk(rng, self.clock, sync_s=0.002)
        self.encryption = make_encryption(rng)
        self.network: RecordingNetwork
        self.machine = RecordingStateMachine()
        self.node: RaftNode
        self.running: asyncio.Task[None]

    @property
    def log(self) -> RaftLog:
        return self.node._log

    async def start(
        self, members: Mapping[str, str] = MEMBERS, log_class: type[RaftLog] = RaftLog
    ) -> None:
        """Start from the current disk contents. `log_class` may disable a safeguard."""
        self.network = RecordingNetwork()
        rng = random.Random(1)
        self.node = RaftNode(
            "b",
            self.machine,
            self.network,
            self.disk,
            DIRECTORY,
            self.clock,
            rng,
            self.encryption,
            SMALL,
        )
        self.node._log.__class__ = log_class
        await self.node.start(members)
        self.running = asyncio.get_running_loop().create_task(self.node.run())
        await asyncio.sleep(0.01)

    async def stop(self) -> None:
        self.running.cancel()
        with suppress(asyncio.CancelledError):
            await self.running
        await self.node.close()

    async def crash(self) -> None:
        self.disk.switch_off()
        await self.stop()
        self.disk.switch_on()

    async def receive(self, peer: str, term: int, **body: Any) -> None:
        """Receive one frame and give the member time to respond."""
        self.network.on_frames(peer, [RaftFrame(term=term, **body).SerializeToString()])
        await asyncio.sleep(0.01)

    async def receive_append(
        self, prev: tuple[int, int], entries: range, term: int, commit_index: int = 0
    ) -> None:
        """Receive entries from the leader, a."""
        sent = RaftRun(
            first_index=prev[0] + 1, term=term, commands=[b"\x00%d" % i for i in entries]
        )
        append = RaftAppend(
            prev_index=prev[0], prev_term=prev[1], commit_index=commit_index, runs=[sent]
        )
        await self.receive("a", term, append=append)

    async def receive_vote_request(self, peer: str, term: int) -> None:
        request = RaftVoteRequest(last_index=100, last_term=term - 1)
        await self.receive(peer, term, vote_request=request)

    async def receive_ack(self, peer: str, term: int, match_index: int) -> None:
        reply = RaftAppendReply(success=True, match_index=match_index)
        await self.receive(peer, term, append_reply=reply)

    async def lead(self) -> int:
        """Grant a's votes to this member so that it becomes leader, and return the term."""
        sent_before = len(self.network.sent)
        while not (requests := self._sent_since("pre_vote_request", sent_before)):
            await asyncio.sleep(0.05)
        round_number = requests[-1].pre_vote_request.round
        reply = RaftPreVoteReply(round=round_number, granted=True)
        await self.receive("a", requests[-1].term - 1, pre_vote_reply=reply)
        term = int(self._sent_since("vote_request", sent_before)[-1].term)
        await self.receive("a", term, vote_reply=RaftVoteReply())
        return term

    def sent(self, kind: str) -> list[tuple[str, RaftFrame]]:
        return [(peer, f) for peer, f in self.network.sent if f.WhichOneof("body") == kind]

    def _sent_since(self, kind: str, since: int) -> list[RaftFrame]:
        frames = (frame for _, frame in self.network.sent[since:])
        return [frame for frame in frames if frame.WhichOneof("body") == kind]


def alone(
    scenario: Callable[[ScriptedMember], Coroutine[Any, Any, None]], *, seed: int = 1
) -> None:
    """Run a scenario with one member in virtual time."""

    async def main(_rng: random.Random) -> None:
        scripted = ScriptedMember(seed)
        try:
            await scenario(scripted)
        finally:
            await scripted.stop()

    run(main, seed)
