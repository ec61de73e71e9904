"""The invariant that a task starts on the data that its predecessor wrote.

Every running task that mounts the volume appends records to one file. A record counts as
acknowledged once it is written. The first one names the task that wrote it, which gives the data an
identity that does not depend on `Volume.identity`. At all times:

- A task that starts or runs sees exactly the acknowledged records.
- The node that the managers have bound the volume to has exactly the acknowledged records.

Other data is accepted only if a command has asked for it (`replacing`).
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from swarmpy.core.model.volumes import engine_name, is_bound, is_moving, mounted_volumes
from swarmpy.errors import SwarmPyError
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.volume_move_pb2 import MovePhase
from tests.support.simulator.swarm.workload import in_doubt

if TYPE_CHECKING:
    from swarmpy.store.watch import Commit
    from tests.support.simulator.swarm.simulated_host import SimulatedHost
    from tests.support.simulator.swarm.simulation import Swarm

FILE = "records"
WRITE_S = 0.2


class Journal:
    """The records in one volume. Tasks mount it as `source`, which is its name by default."""

    def __init__(self, swarm: Swarm, name: str, source: str = "") -> None:
        self._swarm = swarm
        self._source = source or name
        self._requested: set[bytes] = set()
        """Contents that a command has asked for, and that have not appeared yet."""
        self.checks_starts = False
        self.name = name
        self.acknowledged = b""
        self.is_deleted = False
        """Whether the data was deleted outside the swarm, and has not been replaced yet."""
        for host in swarm.hosts.values():
            self.watch(host)

    def watch(self, host: SimulatedHost) -> None:
        """Check each container start on a host. The swarm's first hosts are already watched."""
        host.runtime.on_start = partial(self._check_start, host, host.runtime.on_start)

    def row(self) -> Volume | None:
        """Return the volume as the most advanced manager has it, or None if none is up."""
        view = self._swarm.newest_view()
        return None if view is None else next(iter(view.volumes.by("name", self.name)), None)

    def writers(self) -> list[tuple[str, str]]:
        """Return (node, task id) for the tasks that mount it and are actually running."""
        return [
            (name, task_id)
            for name, host in self._swarm.hosts.items()
            for task_id in sorted(host.running())
            if self._source in mounted_volumes(host.runtime.made[task_id].spec)
        ]

    async def write_forever(self) -> None:
        """Have the running tasks write records, and check the invariants before each.

        Container starts are checked only while this runs.
        """
        self.checks_starts = True
        try:
            while True:
                await asyncio.sleep(WRITE_S)
                self.write()
        finally:
            self.checks_starts = False

    def write(self) -> None:
        """Check the invariants, and have each running task append a record."""
        view, row = self._swarm.newest_view(), self.row()
        # A manager that is replaying its log shows an earlier owner.
        is_current = view is not None and view.index >= self._swarm.invariants.applied_index
        if is_current and row is not None and is_bound(row):
            data = self._swarm.hosts[row.node_ids[0]].runtime.volume_data
            found = data.copies.get(data.key_of(engine_name(row)), {}).get(FILE, b"")
            if found or not self.is_deleted:
                self._check(found, f"its node {row.node_ids[0]}")
        for node, task_id in self.writers():
            files = self._swarm.hosts[node].runtime.volume_data.mounted(task_id, self._source)
            self._check(files.get(FILE, b""), f"task {task_id} on {node}")
            record = str(len(self.acknowledged)) if self.acknowledged else f"of-{task_id}"
            self.acknowledged = files[FILE] = self.acknowledged + f"{record}\n".encode()

    @contextmanager
    def replacing(self, content: bytes) -> Iterator[None]:
        """Accept `content`, which the block's command asks for, and require it after a success."""
        self._requested.add(content)
        try:
            yield
        except SwarmPyError as error:
            if not in_doubt(error):
                self._requested.discard(content)
            raise
        self._accept(content)

    async def next_phase(self, phase: MovePhase.ValueType, within_s: float) -> Volume | None:
        """Return the volume as soon as a manager applies a move's change to `phase`, or None."""
        reached: asyncio.Future[Volume] = asyncio.get_running_loop().create_future()

        def observe(commit: Commit) -> None:
            for _, _, old, new in commit.of(("volumes",)):
                is_entered = old and new and old.move.phase != new.move.phase == phase
                if is_entered and new.spec.name == self.name and not reached.done():
                    reached.set_result(new)

        stores = list(self._swarm.stores().values())
        for store in stores:
            store.observers.append(observe)
        try:
            await asyncio.wait([reached], timeout=within_s)
        finally:
            for store in stores:
                store.observers.remove(observe)
        return reached.result() if reached.done() else None

    def unsettled(self) -> Iterator[str]:
        """Yield what is left of moves, which is nothing after a time without faults."""
        row = self.row()
        if row is None:
            yield f"volume {self.name} does not exist"
            return
        if is_moving(row) or row.HasField("hold") or row.copies:
            yield f"volume {self.name} is not at rest: {' '.join(str(row).split())}"
        hosts, name = self._swarm.hosts, engine_name(row)
        holders = [node for node, host in hosts.items() if host.runtime.volume_data.key_of(name)]
        if not is_bound(row) or set(holders) != {*row.node_ids, *row.candidate_node_ids}:
            yield f"volume {self.name} is bound to {row.node_ids}, and has data on {holders}"
        for node, host in hosts.items():
            if host.runtime.volume_data.staging:
                yield f"{node} still has a staging copy"
        if {node for node, _ in self.writers()} != set(row.node_ids):
            yield f"the tasks of volume {self.name} do not run on {row.node_ids}"

    def _check_start(self, host: SimulatedHost, others: Callable[[Task], None], task: Task) -> None:
        others(task)
        if self.checks_starts and self._source in mounted_volumes(task.spec):
            found = host.runtime.volume_data.mounted(task.id, self._source).get(FILE, b"")
            self._check(found, f"task {task.id}, which starts on {host.name},")

    def _check(self, found: bytes, who: str) -> None:
        self._accept(found)
        if found == self.acknowledged:
            return
        seen, expected = found.decode().split(), self.acknowledged.decode().split()
        if seen[:1] == expected[:1]:
            what = f"{len(seen)} of {len(expected)} acknowledged records"
        else:
            what = f"the wrong data: {seen[:1] or 'none'} instead of {expected[:1] or 'none'}"
        self._swarm.story.blame(f"volume {self.name}: {who} has {what}")

    def _accept(self, content: bytes) -> None:
        if content in self._requested:
            self._requested.remove(content)
            self.acknowledged, self.is_deleted = content, False
