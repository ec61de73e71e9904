"""The dependencies that all handlers and background tasks of a manager share, and its write path.

Writes commit together, or concurrently, as long as none of them reads what another one changes.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field
from typing import Any, Protocol

from swarmpy.concurrency.task_group import shielded
from swarmpy.errors import Conflict, InvalidInput, NotLeader, WrongState
from swarmpy.interfaces import Clock, Consensus, GossipMembership, ImageResolver
from swarmpy.interfaces.backups import BackupEngineFactory, no_backup_engine
from swarmpy.interfaces.notifications import NotificationSender
from swarmpy.manager.auth.admission import RPC, admit
from swarmpy.manager.consent import checked_risks
from swarmpy.manager.deploy.history.records import record_command
from swarmpy.manager.effects.preview import end_if_preview, is_preview
from swarmpy.manager.git.interface import GitBackend, no_git_backend
from swarmpy.manager.ignored_fields import warn_of_ignored_fields
from swarmpy.manager.kubernetes.interface import KubernetesBackend
from swarmpy.manager.kubernetes.native_changes import reflect_native_changes
from swarmpy.manager.kubernetes.native_review import NativeReview
from swarmpy.manager.kubernetes.webhooks import has_admission_webhooks
from swarmpy.manager.metric_history.archive import MetricArchive
from swarmpy.manager.notifications.sender import ProcessSender
from swarmpy.manager.server import Method
from swarmpy.manager.service_warnings import warn_of_service_changes
from swarmpy.manager.settings import ManagerSettings
from swarmpy.manager.version_gate import VersionGate
from swarmpy.manager.write_size import check_write_size
from swarmpy.observe.audit_log import AuditLog
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.pb.gossip_pb2 import SlowDisk
from swarmpy.pb.objects_pb2 import Node
from swarmpy.security.certificates import Authority
from swarmpy.store.ids import IdSource
from swarmpy.store.read_write_sets import WriteSet
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import TrackedView, View


class WriteGuard(Protocol):
    """Takes part in a write or a dry run. Both methods refuse it by raising."""

    def record(self, tx: Transaction, result: Any) -> None:
        """Add to the transaction, before admission control."""

    def confirm(self) -> None:
        """Accept the transaction, once all its findings are reported."""


def _guarded[T](
    decide: Callable[[Transaction], T], guard: WriteGuard | None
) -> Callable[[Transaction], T]:
    if guard is None:
        return decide

    def guarded(tx: Transaction) -> T:
        result = decide(tx)
        guard.record(tx, result)
        return result

    return guarded


def _risks_of(guard: WriteGuard | None, *, is_dry_run: bool) -> AbstractContextManager[None]:
    """A guard decides about the risks itself, because it also knows those from before the write."""
    return checked_risks(is_dry_run=is_dry_run) if guard is None else nullcontext()


class Executor(Protocol):
    """Runs a long computation without blocking the event loop. Simulations use no thread."""

    def __call__[T](self, work: Callable[[], T], /) -> Awaitable[T]: ...


BATCH_WRITES_MAX = 64
QUIET_ITERATIONS = 6
"""Iterations of the event loop without a new write that end a batch. gRPC hands over one waiting
call every few iterations. Higher: larger batches, but concurrent writes take longer.
"""


class WriteBatch:
    """Independent writes that are committed as one transaction, in one Raft entry.

    If the `previous` batch is still in flight, this one collects writes until that has finished and
    no more arrive. Otherwise it is proposed at once, so that a lone write does not wait.
    """

    def __init__(self, store: Store, previous: asyncio.Task[None] | None) -> None:
        self.write_sets: list[WriteSet] = []
        self._tx = Transaction(store.view)
        self._size = self._waiting = 0
        self._is_proposed = False
        self.task = asyncio.create_task(self._commit(store, previous))  # noqa: TID251  see `add`

    @property
    def is_open(self) -> bool:
        has_room = self._size < BATCH_WRITES_MAX and not self._is_proposed
        return has_room and self._waiting > 0 and not self._tx.is_full

    async def add(self, tx: Transaction) -> None:
        """Return once `tx` is committed. The batch is cancelled only with its last writer.

        Raises as `Store.commit`, but Conflict for a rejection that another write may have caused.
        """
        self.write_sets += tx.write_sets()
        self._tx.absorb(tx)
        self._size += 1
        self._waiting += 1
        try:
            await shielded(self.task)
        except (InvalidInput, WrongState) as error:
            if self._size > 1:
                raise Conflict("a batch of writes was rejected") from error
            raise
        finally:
            self._waiting -= 1
            if not self._waiting:
                self.task.cancel()

    async def _commit(self, store: Store, previous: asyncio.Task[None] | None) -> None:
        if previous is not None and not previous.done() and self.is_open:
            await asyncio.wait([previous])
            quiet = 0
            while quiet < QUIET_ITERATIONS and self.is_open:
                size = self._size
                await asyncio.sleep(0)
                quiet = quiet + 1 if size == self._size else 0
        self._is_proposed = True
        await store.commit(self._tx, check_write_size)


class WriteSequencer:
    """Runs write functions one at a time, in call order, and commits their results in batches."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._pending: dict[asyncio.Task[None], WriteBatch] = {}
        self._shared: asyncio.Task[None] | None = None
        """The task of the newest batch that other writes may join."""

    async def write[T](self, store: Store, decide: Callable[[Transaction], T], *, alone: bool) -> T:
        """Commit what `decide` writes and return its result. Raises as `Store.update`.

        Unless the write is `alone`, a Conflict may be due to another write of its batch.
        """
        async with self._lock:
            tx, result = await self._decide(store, decide)
        if not tx.changed_tables():
            return result
        batch = None if alone or self._shared is None else self._pending.get(self._shared)
        if batch is None or not batch.is_open:
            batch = WriteBatch(store, None if alone else self._shared)
            self._pending[batch.task] = batch
            batch.task.add_done_callback(self._pending.pop)
            self._shared = None if alone else batch.task
        await batch.add(tx)
        return result

    async def _decide[T](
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
            await asyncio.wait(self._conflicting(view))

    def _conflicting(self, view: TrackedView) -> list[asyncio.Task[None]]:
        return [task for task, one in self._pending.items() if view.conflicts_with(one.write_sets)]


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
    slow_disks: Callable[[], Mapping[str, SlowDisk]] = dict
    """Returns the disks that are slow now, by node id. It needs no leader."""
    is_consensus_blocked: Callable[[], bool] = lambda: False
    """Returns whether Raft's thread is waiting, as it does in a write to a stalled disk."""
    metric_archive: MetricArchive = field(default_factory=MetricArchive)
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

    async def dry_run[T](
        self, decide: Callable[[Transaction], T], guard: WriteGuard | None = None
    ) -> T:
        """Return or raise what `write` would, without committing anything."""
        tx = Transaction(await self.read())
        with _risks_of(guard, is_dry_run=True):
            result = admit(tx, _guarded(decide, guard), self.kubernetes)
            self.store.check(tx)
            warn_of_ignored_fields(tx, self.store.view.nodes)
            warn_of_service_changes(tx)
        end_if_preview(tx)
        check_write_size(tx.view, tx, len(tx.entry("dry run", self.now_ms)))
        if self.kubernetes is not None and has_admission_webhooks(tx.view):
            review = NativeReview(self.kubernetes, dry_run=True)
            with suppress(Conflict):
                review.check(tx, reflect_native_changes(self.kubernetes, tx))
            await review.call_webhooks(self.store.view)
        if guard is not None:
            guard.confirm()
        return result

    async def write[T](
        self, decide: Callable[[Transaction], T], guard: WriteGuard | None = None
    ) -> T:
        """Commit what `decide` writes and return its result.

        Writes are serializable: a name that `decide` found unused is still unused when the object
        is created. If `decide` raises, the error propagates and nothing is written.

        Raises:
            PermissionDenied: admission control rejected the write; see manager/auth/admission.py.
            StateConflict: the call does not accept a risk; see manager/consent.py.
            InvalidInput, WrongState: the write is too large; see manager/write_size.py.
            WrongState: a manager lacks a capability; see manager/version_gate.py.
            NotLeader, OutcomeUnknown, StorageFull: as `Consensus.propose`.
            Conflict: the data that `decide` read changed during each of ten attempts.
        """
        if is_preview():
            return await self.dry_run(decide, guard)
        review = None if self.kubernetes is None else NativeReview(self.kubernetes)
        guarded = _guarded(decide, guard)

        def decide_as_leader(tx: Transaction) -> T:
            self.require_leader()
            with _risks_of(guard, is_dry_run=False):
                result = admit(tx, guarded, self.kubernetes)
                warn_of_ignored_fields(tx, self.store.view.nodes)
                warn_of_service_changes(tx)
            if RPC.get():
                record_command(tx, self.ids, self.node_id)
            if review is not None:
                review.check(tx, reflect_native_changes(review.backend, tx))
            self.store.check(tx)
            if guard is not None:
                guard.confirm()
            return result

        for attempt in range(WRITE_ATTEMPTS - 1):
            with suppress(Conflict):
                return await self._writes.write(self.store, decide_as_leader, alone=attempt > 0)
            if review is not None:
                await review.call_webhooks(self.store.view)
        return await self._writes.write(self.store, decide_as_leader, alone=True)
