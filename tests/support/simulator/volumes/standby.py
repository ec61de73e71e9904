"""A workload whose volumes have a standby, and the invariants of rounds and failovers.

One task appends the same record to each of its volumes. In addition to a journal's invariants
(journal.py), at all times:

- At most one task can acknowledge writes.
- The stored snapshot is on the stored standby node. It is a prefix of the records, and has all that
  were acknowledged before its stored time. Snapshots with one id have the same records.
- A failover loses only records from after the time that it reports; a planned one loses none.
- The former source keeps what was lost until a user prunes it.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import engine_name
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE, VOLUME_SCOPE_SLOT, StackSpec, VolumeSpec
from swarmpy.pb.standby_pb2 import StandbyPolicy
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.support.builders import service_spec, stateful_spec
from tests.support.simulator.swarm.workload import CALL_S
from tests.support.simulator.volumes.journal import FILE, WRITE_S, Journal

if TYPE_CHECKING:
    from swarmpy.store.watch import Commit
    from tests.support.simulator.swarm.simulation import Swarm

STACK = "shop"
SERVICE = f"{STACK}_db"
INTERVAL_S = 3.0
CHANGE_S = 0.05
"""How long a pool waits before and after each change, so that a fault can hit between them."""
STOP_S = 1
"""The task goes on writing for this long after its stop signal."""


class StandbyJournal(Journal):
    """The records in one volume that has a standby."""

    def __init__(self, workload: StandbyWorkload, name: str, source: str) -> None:
        super().__init__(workload.swarm, name, source)
        self._workload = workload
        self.committed = Volume()
        """The volume as of the newest commit, also while no manager is up."""
        self._sizes: list[tuple[int, int]] = []
        """For each record: the leader's clock is at most this, and the length up to its end."""
        self._diverged: dict[str, tuple[str, bytes]] = {}
        """Failover id -> the former source, and the records that it must keep."""
        self.lost_records = 0
        """The number that failovers have lost."""
        workload.swarm.invariants.observers.append(self._observe)

    def writers(self) -> list[tuple[str, str]]:
        """Return (node, task id) for the tasks that can acknowledge a write now."""
        hosts, is_fenced = self._swarm.hosts, self._workload.is_fenced
        return [
            (node, task_id)
            for node, task_id in super().writers()
            if not hosts[node].runtime.is_paused(task_id) and not is_fenced(node, task_id)
        ]

    def write(self) -> None:
        if len(writers := self.writers()) > 1:
            self._blame(f"has two writers: {writers}")
        self._check_standby()
        self._check_diverged()
        before = self.acknowledged
        super().write()
        if self.acknowledged != before:
            self._sizes.append((self._workload.latest_clock_ms(), len(self.acknowledged)))

    def on_standby(self) -> bytes | None:
        """Return the records of the stored snapshot, or None if its node does not have it."""
        row, status = self.committed, self.committed.standby
        if not status.HasField("snapshot"):
            return None
        pool = self._swarm.hosts[status.node_id].runtime.volume_snapshots.pools.get(row.id)
        files = None if pool is None else pool.snapshots.get(status.snapshot.id)
        return None if files is None else files.get(FILE, b"")

    def unsettled(self) -> Iterator[str]:
        yield from super().unsettled()
        row, status = self.committed, self.committed.standby
        is_on = row.spec.HasField("standby")
        if row.candidate_node_ids:
            yield f"volume {self.name} has unused copies on {row.candidate_node_ids}"
        if is_on != (self._workload.policy is not None):
            yield f"volume {self.name} does not have the deployed policy"
        if is_on != is_subvolume(row) or is_on != status.HasField("snapshot"):
            yield f"volume {self.name} does not follow its spec: {' '.join(str(row).split())}"
        if status.error or status.next_node_id or not all(copy.path for copy in status.diverged):
            yield f"the standby of {self.name} is not at rest: {' '.join(str(status).split())}"
        ends = {*row.node_ids, status.node_id} if is_on else set()
        if set(status.pool_node_ids) != ends:
            yield f"volume {self.name} lists pools on {status.pool_node_ids}"
        for node, host in self._swarm.hosts.items():
            pool = host.runtime.volume_snapshots.pools.get(row.id)
            diverged = {copy.id for copy in status.diverged if copy.node_id == node}
            if pool is None:
                continue
            if len(pool.snapshots) > (2 if node in ends else 0) or set(pool.diverged) != diverged:
                yield f"{node} has {[*pool.snapshots, *pool.diverged]} of volume {self.name}"
            if node not in ends and not diverged:
                yield f"{node} still has a pool of volume {self.name}"

    def _observe(self, commit: Commit) -> None:
        for _, _, _, new in commit.of(("volumes",)):
            if new is None or new.spec.name != self.name:
                continue
            old, self.committed = self.committed, new
            if new.move.snapshot_at_ms and new.move.switched_at_ms and old.node_ids != new.node_ids:
                self._fail_over(old, new)
            if self.checks_starts:
                self._check_standby()

    def _fail_over(self, old: Volume, new: Volume) -> None:
        """Continue with the promoted copy, if it is as new as was reported."""
        data = self._swarm.hosts[new.node_ids[0]].runtime.volume_data
        found = data.copies.get(data.key_of(engine_name(new)), {}).get(FILE, b"")
        self._require_prefix(found, new.move.snapshot_at_ms, "the promoted copy")
        if not self.is_deleted:
            self._diverged[new.move.id] = old.node_ids[0], self.acknowledged
        self.lost_records += self.acknowledged.count(b"\n") - found.count(b"\n")
        self.acknowledged, self.is_deleted = found, False
        self._sizes = [entry for entry in self._sizes if entry[1] <= len(found)]

    def _check_standby(self) -> None:
        status, found = self.committed.standby, self.on_standby()
        if found is not None:
            self._require_prefix(found, status.snapshot.taken_at_ms, "the stored snapshot")
        elif status.HasField("snapshot") and status.snapshot.id not in self._workload.destroyed:
            self._blame(f"has no snapshot {status.snapshot.id} on its standby {status.node_id}")

    def _require_prefix(self, found: bytes, at_ms: int, what: str) -> None:
        size = max((size for clock_ms, size in self._sizes if clock_ms < at_ms), default=0)
        if not self.acknowledged.startswith(found):
            self._blame(f"has other data in {what}: {found[:40]!r}")
        elif len(found) < size:
            self._blame(f"lacks records in {what} that are older than its reported time")

    def _check_diverged(self) -> None:
        for copy_id, (node, records) in self._diverged.items():
            runtime = self._swarm.hosts[node].runtime
            data, snapshots = runtime.volume_data, runtime.volume_snapshots
            pool = snapshots.pools.get(self.committed.id)
            live = data.copies.get(data.key_of(snapshots.live_name(self.committed.id)), {})
            kept = {} if pool is None else pool.diverged.get(copy_id, live)
            if not kept.get(FILE, b"").startswith(records) and not self._workload.may_prune:
                self._blame(f"has lost its diverged copy on {node}")

    def _blame(self, what: str) -> None:
        self._swarm.story.blame(f"volume {self.name} {what}")


class StandbyWorkload:
    """A stack with one task, which writes to `volumes`. Set the attributes before `deploy`."""

    def __init__(
        self, swarm: Swarm, volumes: Sequence[str] = ("data",), *, stateful: bool = False
    ) -> None:
        self.swarm = swarm
        self.policy: StandbyPolicy | None = StandbyPolicy(interval_s=INTERVAL_S)
        self.constraints: list[str] = []
        self.is_fenced: Callable[[str, str], bool] = lambda _node, _task_id: False
        """Whether a running task is cut off from its clients, and so acknowledges nothing."""
        self.may_prune = False
        """Set it before a user removes diverged copies."""
        self.destroyed: set[str] = set()
        """The ids of the stored snapshots that `destroy_pools` has deleted."""
        self._stateful = stateful
        self._sources = [f"{STACK}_{name}" for name in volumes]
        self._clock_ms = 0
        suffix = f"-{SERVICE}-0" if stateful else ""
        self.journals = [StandbyJournal(self, name + suffix, name) for name in self._sources]
        for host in swarm.hosts.values():
            host.runtime.volume_snapshots.delay_s = CHANGE_S

    @property
    def row(self) -> Volume:
        """The first volume. A manager must be up."""
        row = self.journals[0].row()
        assert row is not None
        return row

    def spec(self) -> StackSpec:
        service = stateful_spec(SERVICE, replicas=1) if self._stateful else service_spec(SERVICE)
        service.task.containers[0].labels["fake.stop_s"] = str(STOP_S)
        service.task.restart.max_delay_s = 4.0
        service.task.placement.constraints.extend(self.constraints)
        service.update.monitor_s = 2.0
        scope = VOLUME_SCOPE_SLOT if self._stateful else VOLUME_SCOPE_NODE
        for source in self._sources:
            service.task.containers[0].mounts.add(source=source, target=f"/{source}")
        volumes = [
            VolumeSpec(name=name, scope=scope, standby=self.policy) for name in self._sources
        ]
        return StackSpec(name=STACK, services=[service], volumes=volumes)

    async def call(self, method: str, request: object) -> Any:
        """Call the control API. Raises SwarmPyError."""
        with convert_grpc_errors():
            return await getattr(self.swarm.client(), method)(request, timeout=CALL_S)

    async def deploy(self) -> None:
        await self.call("DeployStack", api.DeployStackRequest(spec=self.spec()))

    async def write_forever(self) -> None:
        """Have the task write to all its volumes at once, and check the invariants before that."""
        for journal in self.journals:
            journal.checks_starts = True
        while True:
            await asyncio.sleep(WRITE_S)
            self._check_same_instant()
            for journal in self.journals:
                journal.write()

    def unsettled(self) -> list[str]:
        """Return what is unfinished, which is nothing after a time without faults."""
        return [violation for journal in self.journals for violation in journal.unsettled()]

    async def settle(self, within_s: float = 120.0) -> None:
        """Wait until nothing is unfinished, and the task and any rounds go on. Raises Broken."""
        loop, first = asyncio.get_running_loop(), self.journals[0]
        deadline_s, records = loop.time() + within_s, b""
        while True:
            unsettled = self.unsettled()
            records = records or (b"" if unsettled else first.acknowledged)
            newer = first.acknowledged if self.policy is None else first.on_standby() or b""
            if not unsettled and records and len(newer) > len(records):
                return
            if loop.time() >= deadline_s:
                self.swarm.story.blame(f"after {within_s:g} s: {unsettled or 'no new snapshot'}")
            await self.swarm.run_for(WRITE_S)

    async def next_change(self, method: str, *, is_done: bool, within_s: float = 60.0) -> str:
        """Return the node as soon as a pool begins or has done a change, such as "receive".

        Returns "" on timeout.
        """
        reached: asyncio.Future[str] = asyncio.get_running_loop().create_future()

        def observe(node: str, *change: object) -> None:
            if change == (method, is_done) and not reached.done():
                reached.set_result(node)

        pools = {name: host.runtime.volume_snapshots for name, host in self.swarm.hosts.items()}
        earlier = {name: pool.on_change for name, pool in pools.items()}
        for name, pool in pools.items():
            pool.on_change = partial(observe, name)
        try:
            await asyncio.wait([reached], timeout=within_s)
        finally:
            for name, pool in pools.items():
                pool.on_change = earlier[name]
        return reached.result() if reached.done() else ""

    def destroy_pools(self, node: str) -> None:
        """Delete all that a node has of the volumes, as a new disk does. It must be off."""
        self.swarm.story.tell("FAULT pools destroyed", node=node)
        for journal in self.journals:
            row = journal.row()
            assert row is not None
            snapshots = self.swarm.hosts[node].runtime.volume_snapshots
            self.destroyed.update(snapshots.pools[row.id].snapshots)
            journal.is_deleted |= node in row.node_ids
            snapshots.lose(row.id)

    def latest_clock_ms(self) -> int:
        """Return a time that no manager's clock has passed so far."""
        clocks = (self.swarm.hosts[name].clock.now() for name in self.swarm.world.managers)
        self._clock_ms = max(self._clock_ms, int(max(clocks) * 1000))
        return self._clock_ms

    def _check_same_instant(self) -> None:
        counts: dict[str, set[int]] = {}
        for journal in self.journals:
            row, found = journal.committed, journal.on_standby()
            if found is not None:
                counts.setdefault(row.standby.snapshot.id, set()).add(found.count(b"\n"))
        if any(len(found) > 1 for found in counts.values()):
            self.swarm.story.blame(f"the volumes were not snapshotted at one instant: {counts}")
