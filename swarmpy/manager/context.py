"""One manager's seat in the swarm: what its handlers and duties all work with."""

from __future__ import annotations

import random
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TypeVar

from swarmpy.errors import Conflict, NotLeader
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock, Consensus, ImageResolver, Neighbours
from swarmpy.manager.auth.admission import admit
from swarmpy.manager.settings import ManagerSettings
from swarmpy.manager.writes import Writes
from swarmpy.observe.audit_log import AuditLog
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.pb.objects_pb2 import Node
from swarmpy.security.certificates import Authority
from swarmpy.store.store import Store
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View

T = TypeVar("T")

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

        A name that `decide` saw free is still free when its row is made: see manager/writes.py.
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
