"""Asks a node's peers whether a recovery has superseded its swarm, and answers their queries.

A node asks while it has no leader, and a manager also while a node is down. A node listens for
queries only if it knows of a recovery. It passes on what it has accepted, so the old manager's
workers learn of a stop, and of an override, even if they cannot reach the recovered swarm.

A recovery on a clone of a node is only a copy of the swarm. A manager recognizes that if the node
that signed the attestation responds over its session, to a ping sent after the attestation arrived.
A restore ends a node's daemon before the next one attests, so only a second host can do that.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import closing, suppress
from typing import Final

import structlog

from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.cluster.recoveries import (
    Action,
    Attestation,
    competes,
    decide,
    history_id,
    is_accepted,
)
from swarmpy.core.model.node import COPY_OF_SWARM
from swarmpy.daemon.superseded import reports
from swarmpy.daemon.superseded.peers import ANSWER_TIMEOUT_S, ask, running_managers, runs_as_manager
from swarmpy.daemon.superseded.record import RecoveryRecord
from swarmpy.errors import InvalidInput, PermissionDenied, StorageFull
from swarmpy.interfaces import Clock
from swarmpy.pb.dispatcher_pb2 import OfflinePolicy, PingNodeRequest
from swarmpy.pb.objects_pb2 import NodeFault
from swarmpy.pb.recovery_pb2 import (
    ForeignMember,
    Recovery,
    RecoveryAnswer,
    RecoveryAttestation,
    RecoveryPeer,
    RecoveryQuery,
)
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.rpc.address import split_address
from swarmpy.rpc.frames import read_frame, write_frame
from swarmpy.rpc.peer import Peer
from swarmpy.rpc.stream_pair import streams_of
from swarmpy.rpc.transfer_port import MAX_WIRE_BYTES, TransferPort
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.recovery_proof import PROTOCOL, attest, verify_attestation, verify_query

log = structlog.get_logger()

INTERVAL_S: Final = 5.0
REPORT_S: Final = 20.0
"""How long a node of another history is reported after the last contact."""
WATCH_REMOVED_S: Final = 30 * 86400
"""How long a recovered swarm contacts the addresses of the nodes that the recovery removed."""


class RecoveryCheck:
    def __init__(
        self,
        record: RecoveryRecord,
        identity: Callable[[], NodeIdentity],
        clock: Clock,
        ping_node: Callable[[PingNodeRequest], Awaitable[bool]],
    ) -> None:
        """`ping_node` returns whether the leader gets a response from a node."""
        self.foreign_members: Sequence[ForeignMember] = ()
        """As last sent by the leader. Those that run as managers are reported as copies."""
        self._ping_node = ping_node
        self._record = record
        self._identity = identity
        self._clock = clock
        self._has_absent_nodes = False
        self._changed = asyncio.Event()
        self._reports: dict[str, tuple[NodeFault, float]] = {}
        """By the id of the other node, or the host of a copy: its fault, and when that expires."""

    @property
    def stopped_by(self) -> Recovery | None:
        action, recovery = self._decide()
        return recovery if action is Action.STOP else None

    def new_managers(self) -> list[str]:
        """Return the API address of a recovered swarm that waits for this worker, if any."""
        action, recovery = self._decide()
        return [recovery.api_address] if action is Action.RECONNECT else []

    def faults(self) -> list[NodeFault]:
        now_s = self._clock.monotonic()
        faults = [fault for fault, until_s in self._reports.values() if now_s < until_s]
        if self._is_manager():
            return faults
        return [fault for fault in faults if fault.reason == COPY_OF_SWARM]

    def apply_policy(self, policy: OfflinePolicy) -> None:
        self._record.follow(policy.history, self._identity())
        self._has_absent_nodes = bool(policy.absent_nodes)
        self._changed.set()

    def override(self) -> None:
        """Ignore the recoveries that are known now. Raises StorageFull."""
        stored = self._record.stored
        for signed in stored.attestations:
            if signed.proof not in stored.history.proofs:
                self._record.add(attest(self._identity(), signed.proof, is_override=True))
        log.warning("recovery_overridden")
        if not self._record.save():
            raise StorageFull(
                "cannot store the override in the state directory",
                remedy="free some space there, and repeat the command",
            )

    async def before_start(self) -> None:
        """A manager may elect itself and start tasks at once. A worker first waits for a leader."""
        if self._is_manager() or self.stopped_by is not None:
            await self._ask(self._known_peers())

    async def until_changed(self, has_leader: Callable[[], bool]) -> None:
        """Return when a running node has to stop, or a stopped one may run."""
        was_running = self.stopped_by is None
        while (self.stopped_by is None) == was_running:
            await next_tick(self._clock, INTERVAL_S)
            await self.poll(has_leader=has_leader())

    async def poll(self, *, has_leader: bool) -> None:
        peers = self._removed_peers()
        if peers:
            for peer in await running_managers(peers, self._all_roots()):
                self._report(peer.id, reports.returned_and_running(peer))
        if not has_leader or (self._is_manager() and self._has_absent_nodes):
            peers += self._known_peers()
        await self._ask(peers)
        if has_leader and self.stopped_by is None:
            await self._report_copies()

    async def serve(self, port: TransferPort) -> None:
        """Answer queries until cancelled. The caller runs the port."""
        while not self._record.attestations:
            self._changed.clear()
            await self._changed.wait()
        with port.serving(PROTOCOL, self._answer):
            await asyncio.Event().wait()

    async def _ask(self, peers: Sequence[RecoveryPeer]) -> None:
        record = self._record
        identity = self._identity()
        stopped_by_id = "" if self.stopped_by is None else self.stopped_by.id
        peers = [peer for peer in peers if peer.transfer_port and peer.id != identity.node_id]
        answers = await asyncio.gather(*(ask(peer, identity, stopped_by_id) for peer in peers))
        for peer, answer in zip(peers, answers, strict=True):
            for signed, attestation in _verified(answer, identity.ca_certificate_pem):
                if not is_accepted(attestation, record.history, record.stored.history.peers):
                    continue
                if not await self._is_from_clone(attestation):
                    record.add(signed)
                    self._changed.set()
                elif peer.host == attestation.recovery.manager.host:  # a relay outlasts the copy
                    self._report(peer.host, reports.running_copy(peer.host))
            # A CA that was replaced stops nothing, but is enough for a report.
            for _, attestation in _verified(answer, self._all_roots()):
                if competes(attestation, record.history, peer):
                    recovery = attestation.recovery
                    self._report(recovery.manager.id, reports.other_recovery(recovery))
        record.save()

    async def _is_from_clone(self, attestation: Attestation) -> bool:
        """Return whether the node that signed is known to be in this node's swarm, now."""
        if attestation.is_override:
            return False
        if attestation.node_id == attestation.recovery.manager.id == self._identity().node_id:
            return True
        if not self._is_manager():
            return False
        if any(known.recovery.id == attestation.recovery.id for known in self._record.attestations):
            return False  # it is stored, so a ping would change nothing
        current_id = history_id(self._record.history)
        return await self._ping_node(
            PingNodeRequest(node_id=attestation.node_id, history_id=current_id)
        )

    async def _report_copies(self) -> None:
        """Workers look too, because a copy may be unreachable for the managers."""
        identity, members = self._identity(), self.foreign_members
        hosts = {peer.id: peer.host for peer in self._record.stored.history.peers}
        if identity.node_id not in hosts:
            return  # in a large swarm, only the listed peers look
        results = await asyncio.gather(*(runs_as_manager(one, identity) for one in members))
        for member, is_running in zip(members, results, strict=True):
            host, _ = split_address(member.address)
            has_moved_there = hosts.get(member.node_id) == host  # the leader is about to unlist it
            if is_running and not has_moved_there:
                self._report(host, reports.running_copy(host))

    async def _answer(self, transport: asyncio.Transport, _peer: Peer | None) -> None:
        reader, writer = streams_of(transport)
        with closing(writer):
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                query = await read_frame(reader, RecoveryQuery)
                node_id = verify_query(query, self._identity().certificate_pem, self._all_roots())
                self._report_if_stopped(node_id, query.stopped_by_id)
                answer = RecoveryAnswer(attestations=self._record.stored.attestations)
                await write_frame(writer, answer, MAX_WIRE_BYTES)

    def _report_if_stopped(self, node_id: str, stopped_by_id: str) -> None:
        for recovery in self._record.history:
            if recovery.id == stopped_by_id:
                known = (peer for peer in recovery.removed if peer.id == node_id)
                peer = next(known, RecoveryPeer(hostname=node_id))
                self._report(node_id, reports.returned_and_stopped(peer))

    def _report(self, key: str, fault: NodeFault) -> None:
        self._reports[key] = fault, self._clock.monotonic() + REPORT_S

    def _known_peers(self) -> list[RecoveryPeer]:
        """A stopped node also asks the recovered swarm's manager, which then reports it."""
        peers = list(self._record.stored.history.peers)
        if self.stopped_by is not None:
            peers.append(self.stopped_by.manager)
        return peers

    def _removed_peers(self) -> list[RecoveryPeer]:
        """Return the nodes that recent recoveries have removed, unless their hosts are back."""
        if not self._is_manager():
            return []
        hosts = {peer.host for peer in self._record.stored.history.peers}
        since_ms = (self._clock.now() - WATCH_REMOVED_S) * 1000
        recent = (recovery for recovery in self._record.history if recovery.at_ms > since_ms)
        return [peer for recovery in recent for peer in recovery.removed if peer.host not in hosts]

    def _all_roots(self) -> bytes:
        earlier = b"".join(recovery.trusted_pem for recovery in self._record.history)
        return self._identity().ca_certificate_pem + earlier

    def _decide(self) -> tuple[Action, Recovery]:
        record = self._record
        node_id = self._identity().node_id
        return decide(node_id, record.history, record.attestations, is_manager=self._is_manager())

    def _is_manager(self) -> bool:
        return self._identity().role == NODE_ROLE_MANAGER


def _verified(
    answer: RecoveryAnswer, roots_pem: bytes
) -> Iterator[tuple[RecoveryAttestation, Attestation]]:
    for signed in answer.attestations:
        with suppress(PermissionDenied, InvalidInput):
            yield signed, verify_attestation(signed, roots_pem)
