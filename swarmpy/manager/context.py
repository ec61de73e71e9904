"""The dependencies that all handlers and background tasks of a manager share, and its write path.

Writes commit concurrently as long as none of them reads what another one changes.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeVar

from swarmpy.errors import Conflict, NotLeader
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock, Consensus, GossipMembership, ImageResolver
from swarmpy.interfaces.backups import BackupEngineFactory, no_backup_engine
from swarmpy.interfaces.notifications import NotificationSender
from swarmpy.manager.auth.admission import admit
from swarmpy.manager.git.interface import GitBackend, no_git_backend
from swarmpy.manager.ignored_fields import warn_of_ignored_fields
from swarmpy.manager.kubernetes.interface import KubernetesBackend
from swarmpy.manager.kubernetes.native_changes import reflect_native_changes
from swarmpy.manager.kubernetes.native_review import NativeReview
from swarmpy.manager.kubernetes.webhooks import has_admission_webhooks
from swarmpy.manager.notifications.sender import ProcessSender
from swarmpy.manager.server import Method
from swarmpy.manager.service_warnings import warn_of_service_changes
from swarmpy.manager.settings import ManagerSettings
from swarmpy.manager.version_gate import VersionGate
from swarmpy.manager.write_size import check_write_size
from swarmpy.observe.audit_log import AuditLog
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.pb.objects_pb2 import Node
from swarmpy.security.certificates import Authority
from swarmpy.store.read_write_sets import WriteSet
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import TrackedView, View

T = TypeVar("T")

COMMIT_GUARD: ContextVar[Callable[[Transaction, Any], None] | None] = ContextVar(
    "commit_guard", default=None
)
"""Set while a Git commit is deployed. It gets each write or dry run with its result, and may add to
it or refuse it.
"""


def _guarded(decide: Callable[[Transaction], T]) -> Callable[[Transaction], T]:
    if (guard := COMMIT_GUARD.get()) is None:
        return decide

    def guarded(tx: Transaction) -> T:
        result = decide(tx)
        guard(tx, result)
        return result

    return guarded


class Executor(Protocol):
    """Runs a long computation without blocking the event loop. Simulations use no thread."""

    def __call__(self, work: Callable[[], T], /) -> Awaitable[T]: ...


@dataclass(eq=False, frozen=True, slots=True)
class PendingWrite:
    """A proposed write that has not finished, and the parts of the store that it changes."""

    write_sets: Sequence[WriteSet]
    done: asyncio.Event = field(default_factory=asyncio.Event)


class WriteSequencer:
    """Runs write functions one at a time, in call order, and commits their results concurrently."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._pending: set[PendingWrite] = set()

    async def write(self, store: Store, decide: Callable[[Transaction], T]) -> T:
        """Commit what `decide` writes and return its result. Raises as `Store.update`."""
        async with self._lock:
            tx, result = await self._decide(store, decide)
            write = PendingWrite(tx.write_sets())
            self._pending.add(write)
        try:
            await store.commit(tx, check_write_size)
        finally:
            self._pending.remove(write)
            write.done.set()
        return result

    async def _decide(
        self, store: Store, decide: Callable[[Transaction], T]
    ) -> tuple[Transaction, T]:
        """Run `decide` again until no pending write changes what it read, even if it raised."""
        while True:
            view = TrackedView(store.view)
            tx = Transaction(view)
            try:
                result = decide(tx)
            except Exception:
                if not self._conflicting(view):
                    raise
            else:
                if not self._conflicting(view):
                    return tx, result
            for write in self._conflicting(view):
                await write.done.wait()

    def _conflicting(self, view: TrackedView) -> list[PendingWrite]:
        return [write for write in self._pending if view.conflicts_with(write.write_sets)]


HEARTBEAT_S = 2.0
WRITE_ATTEMPTS = 10
"""Attempts for a write that fails with Conflict because the data it read has changed."""


@dataclass(frozen=True, slots=True)
class ManagerContext:
    """The store, this manager's Raft member, and the sources of time, ids and randomness."""

    store: Store
    consensus: Consensus
    clock: Clock
    ids: IdSource
    rng: random.Random
    """Generates token secrets, so it must be a `random.SystemRandom` in production."""
    neighbours: GossipMembership
    """This node's view of gossip membership. It is a hint and is never authoritative."""
    settings: ManagerSettings = field(default_factory=ManagerSettings)
    images: ImageResolver | None = None
    """None on a node without a container engine."""
    audit: AuditLog | None = None
    """None in simulations: nothing is recorded."""
    kubernetes: KubernetesBackend | None = None
    """None: Kubernetes objects cannot be written, and stored ones are not reconciled."""
    backup_engine: BackupEngineFactory = no_backup_engine
    sender: NotificationSender = field(default_factory=ProcessSender)
    executor: Executor = asyncio.to_thread
    git_backend: Callable[[], GitBackend] = no_git_backend
    control_methods: dict[str, Method] = field(default_factory=dict)
    """The control API by RPC name, for the calls that deploy a Git commit."""
    image_platforms: dict[str, list[str]] = field(default_factory=dict)
    """Digest -> node platforms, from recent lookups. A digest's platforms never change."""
    _writes: WriteSequencer = field(default_factory=WriteSequencer)

    def __post_init__(self) -> None:
        self.store.check = VersionGate(self.node_id).check

    @property
    def node_id(self) -> str:
        return self.consensus.node_id

    @property
    def now_ms(self) -> int:
        return int(self.clock.now() * 1000)

    @property
    def heartbeat_s(self) -> float:
        """Seconds between an agent's heartbeats. Raises NotFound before bootstrap."""
        return self.store.view.cluster.spec.heartbeat_s or HEARTBEAT_S

    @property
    def is_leader(self) -> bool:
        return self.consensus.leadership.is_self

    def record_audit(self, entry: AuditEntry) -> None:
        """Add an entry to this manager's audit log. May be called from any thread."""
        if self.audit is not None:
            entry.at_ms, entry.manager_id = self.now_ms, self.node_id
            self.audit.record(entry)

    def require_leader(self) -> None:
        """Raise NotLeader, with the leader's address, unless this manager is the leader."""
        if not self.is_leader:
            raise self.not_leader()

    def not_leader(self) -> NotLeader:
        return NotLeader.ask(self.leader_address())

    def leader_address(self) -> str:
        """Return the leader's API address, or "" if it is unknown."""
        leader = self.store.view.nodes.find(self.consensus.leadership.leader_id or "")
        return leader.manager.api_address if leader is not None else ""

    def managers(self) -> list[Node]:
        """Return the current manager nodes: the leader first, then this node."""
        preferred = (self.consensus.leadership.leader_id, self.node_id)
        managers = self.store.view.nodes.by("manager", "yes")
        return sorted(managers, key=lambda node: [node.id != node_id for node_id in preferred])

    def api_addresses(self) -> list[str]:
        """Return the managers' gRPC addresses, the leader's first."""
        return [node.manager.api_address for node in self.managers()]

    def authority(self) -> Authority:
        """Return the cluster CA. Raises NotFound before bootstrap."""
        cluster = self.store.view.cluster
        return Authority(cluster.ca_certificate_pem, cluster.ca_key_pem)

    async def read(self) -> View:
        """Return the view once it includes every acknowledged write. Raises NotLeader."""
        await self.consensus.read_barrier()
        return self.store.view

    async def dry_run(self, decide: Callable[[Transaction], T]) -> T:
        """Return or raise what `write` would, without committing anything."""
        tx = Transaction(await self.read())
        result = admit(tx, _guarded(decide), self.kubernetes)
        self.store.check(tx)
        warn_of_ignored_fields(tx, self.store.view.nodes)
        warn_of_service_changes(tx)
        check_write_size(tx.view, tx, len(tx.entry("dry run", self.now_ms)))
        if self.kubernetes is not None and has_admission_webhooks(tx.view):
            review = NativeReview(self.kubernetes, dry_run=True)
            with suppress(Conflict):
                review.check(tx, reflect_native_changes(self.kubernetes, tx))
            await review.call_webhooks(self.store.view)
        return result

    async def write(self, decide: Callable[[Transaction], T]) -> T:
        """Commit what `decide` writes and return its result.

        Writes are serializable: a name that `decide` found unused is still unused when the object
        is created. If `decide` raises, the error propagates and nothing is written.

        Raises:
            PermissionDenied: admission control rejected the write; see manager/auth/admission.py.
            InvalidInput, WrongState: the write is too large; see manager/write_size.py.
            WrongState: a manager lacks a capability; see manager/version_gate.py.
            NotLeader, OutcomeUnknown, StorageFull: as `Consensus.propose`.
            Conflict: the data that `decide` read changed during each of ten attempts.
        """
        review = None if self.kubernetes is None else NativeReview(self.kubernetes)

        guarded = _guarded(decide)

        def decide_as_leader(tx: Transaction) -> T:
            self.require_leader()
            result = admit(tx, guarded, self.kubernetes)
            warn_of_ignored_fields(tx, self.store.view.nodes)
            warn_of_service_changes(tx)
            if review is not None:
                review.check(tx, reflect_native_changes(review.backend, tx))
            self.store.check(tx)
            return result

        for _ in range(WRITE_ATTEMPTS - 1):
            with suppress(Conflict):
                return await self._writes.write(self.store, decide_as_leader)
            if review is not None:
                await review.call_webhooks(self.store.view)
        return await self._writes.write(self.store, decide_as_leader)
