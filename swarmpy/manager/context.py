"""One manager's seat in the swarm: what its handlers and duties all work with.

Writes that are agreed on together, as long as none of them reads what another one changes.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TypeVar

from swarmpy.errors import Conflict, NotLeader
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock, Consensus, ImageResolver, Neighbours
from swarmpy.manager.auth.admission import admit
from swarmpy.manager.settings import ManagerSettings
from swarmpy.observe.audit_log import AuditLog
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.pb.objects_pb2 import Node
from swarmpy.security.certificates import Authority
from swarmpy.store.places import Places
from swarmpy.store.store import Store
from swarmpy.store.transaction import Editor
from swarmpy.store.view import NotedView, View

T = TypeVar("T")


@dataclass(eq=False, frozen=True, slots=True)
class UnderWay:
    """A write that was proposed, and where it changes the store."""

    places: Sequence[Places]
    ended: asyncio.Event = field(default_factory=asyncio.Event)


class Writes:
    """Decides one write after the other, in the order of the calls."""

    def __init__(self) -> None:
        self._deciding = asyncio.Lock()
        self._under_way: set[UnderWay] = set()

    async def write(self, store: Store, decide: Callable[[Editor], T]) -> T:
        """Commit what `decide` writes and return what it returned. Raises as `Store.update`."""
        async with self._deciding:
            tx, result = await self._decide(store, decide)
            write = UnderWay(tx.places())
            self._under_way.add(write)
        try:
            await store.commit(tx)
        finally:
            self._under_way.remove(write)
            write.ended.set()
        return result

    async def _decide(self, store: Store, decide: Callable[[Editor], T]) -> tuple[Editor, T]:
        """Decide anew until nothing that was read is about to change; so it is with a refusal."""
        while True:
            view = NotedView(store.view)
            tx = Editor(view)
            try:
                result = decide(tx)
            except Exception:
                if not self._changing(view):
                    raise
            else:
                if not self._changing(view):
                    return tx, result
            for write in self._changing(view):
                await write.ended.wait()

    def _changing(self, view: NotedView) -> list[UnderWay]:
        return [write for write in self._under_way if view.was_read_at(write.places)]


HEARTBEAT_S = 2.0
TRIES = 10
"""How often a write is decided anew because what it was decided on had changed."""


@dataclass(frozen=True, slots=True)
class Seat:
    """The store, this manager's place in the quorum, and the sources of time and chance."""

    store: Store
    consensus: Consensus
    clock: Clock
    ids: IdSource
    rng: random.Random
    """Secrets of tokens come from it: in production a `random.SystemRandom`."""
    neighbours: Neighbours
    """What this node's gossip says; a hint, never the truth."""
    settings: ManagerSettings = field(default_factory=ManagerSettings)
    images: ImageResolver | None = None
    """None on a node without a container engine."""
    audit: AuditLog | None = None
    """None in simulations: nothing is recorded."""
    _writes: Writes = field(default_factory=Writes)

    @property
    def node_id(self) -> str:
        return self.consensus.node_id

    @property
    def now_ms(self) -> int:
        return int(self.clock.now() * 1000)

    @property
    def heartbeat_s(self) -> float:
        """Seconds between an agent's heartbeats. Raises NotFound before there is a swarm."""
        return self.store.view.cluster.spec.heartbeat_s or HEARTBEAT_S

    @property
    def leads(self) -> bool:
        return self.consensus.leadership.is_self

    def record(self, entry: AuditEntry) -> None:
        """Add an entry to this manager's audit log. May be called from any thread."""
        if self.audit is not None:
            entry.at_ms, entry.manager_id = self.now_ms, self.node_id
            self.audit.record(entry)

    def require_lead(self) -> None:
        """Raise NotLeader, naming whom to ask, unless this manager leads."""
        if not self.leads:
            raise self.not_leader()

    def not_leader(self) -> NotLeader:
        return NotLeader.ask(self.leader_address())

    def leader_address(self) -> str:
        """Return the leader's API address, or "" while it is not known."""
        leader = self.store.view.nodes.find(self.consensus.leadership.leader_id or "")
        return leader.manager.api_address if leader is not None else ""

    def managers(self) -> list[Node]:
        """Return the nodes that are managers now: the leader first, then this one."""
        first = (self.consensus.leadership.leader_id, self.node_id)
        managers = self.store.view.nodes.by("manager", "yes")
        return sorted(managers, key=lambda node: [node.id != one for one in first])

    def api_addresses(self) -> list[str]:
        """Return where the managers serve gRPC, the leader's first."""
        return [node.manager.api_address for node in self.managers()]

    def authority(self) -> Authority:
        """Return the swarm's certificate authority. Raises NotFound before there is a swarm."""
        cluster = self.store.view.cluster
        return Authority(cluster.ca_certificate_pem, cluster.ca_key_pem)

    async def read(self) -> View:
        """Return the view once it holds every acknowledged write. Raises NotLeader."""
        await self.consensus.read_barrier()
        return self.store.view

    async def dry_run(self, decide: Callable[[Editor], T]) -> T:
        """Return what `write` would return, or raise what it would refuse; commit nothing."""
        return admit(Editor(await self.read()), decide)

    async def write(self, decide: Callable[[Editor], T]) -> T:
        """Commit what `decide` writes and return what it returned.

        A name that `decide` saw free is still free when its row is made: see manager/context.py.
        What `decide` raises goes through, and nothing is written.

        Raises:
            PermissionDenied: the caller may not write this: see manager/authorization/.
            NotLeader, OutcomeUnknown, StorageFull: as `Consensus.propose`.
            Conflict: what it was decided on changed ten times over.
        """

        def decide_as_leader(tx: Editor) -> T:
            self.require_lead()
            return admit(tx, decide)

        for _ in range(TRIES - 1):
            with suppress(Conflict):
                return await self._writes.write(self.store, decide_as_leader)
        return await self._writes.write(self.store, decide_as_leader)
