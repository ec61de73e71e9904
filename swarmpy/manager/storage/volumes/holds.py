"""Gives an operation on the leader exclusive use of a volume's data.

    async with hold_volume(ctx, volume.id, "backup") as hold:
        await hold.wait_until_stopped()
        ...  # copy the data
        await hold.check()

The hold is a lease in the store. If it cannot be released, for example after a leader change, it
expires and the tasks start again.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.events import node_display_name, start_hint, task_name
from swarmpy.core.model.node import is_down
from swarmpy.core.storage.volumes.hold import check_available, writers
from swarmpy.errors import SwarmPyError, Unavailable, WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_move_pb2 import VolumeHold
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

LEASE_S = 20.0
"""How long tasks stay stopped after the owner of a hold has disappeared."""
RENEW_S = 5.0


class Hold:
    """One operation's hold on a volume."""

    def __init__(self, ctx: ManagerContext, volume_id: str, purpose: str) -> None:
        self._ctx = ctx
        self._volume_id = volume_id
        self._purpose = purpose
        self.owner_id = ctx.ids.new_id()

    async def acquire(self, *, node_id: str = "", live: bool = False) -> None:
        """Write the hold. Raises as `hold_volume`."""

        def decide(tx: Transaction) -> None:
            row = tx.view.volumes.get(self._volume_id)
            check_available(row, replaces_restore=self._purpose == "restore")
            hold = VolumeHold(
                owner_id=self.owner_id,
                purpose=self._purpose,
                expires_at_ms=self._expiry_ms(),
                node_id=node_id,
                live=live,
            )
            with tx.volumes.edit(row.id) as volume:
                volume.hold.CopyFrom(hold)

        await self._ctx.write(decide)

    async def stop_tasks(self) -> None:
        """Turn a live hold into one that stops the tasks. Raises WrongState if it was lost."""

        def decide(tx: Transaction) -> None:
            with tx.volumes.edit(self._held_row(tx.view).id) as volume:
                volume.hold.live = False

        await self._ctx.write(decide)

    async def wait_until_stopped(self) -> None:
        """Wait until the agents have reported that every task with the volume has terminated.

        Raises:
            Unavailable: such a task is on a node that is down.
            WrongState: the hold was lost.
        """
        await self._ctx.store.until(self._has_stopped, ("tasks", "volumes", "nodes"))

    async def check(self) -> None:
        """Confirm that the hold has lasted until now, and extend it by a full lease.

        Raises:
            WrongState: the hold was lost, so tasks may have used the volume.
        """

        def decide(tx: Transaction) -> None:
            with tx.volumes.edit(self._held_row(tx.view).id) as volume:
                volume.hold.expires_at_ms = self._expiry_ms()

        await self._ctx.write(decide)

    async def renew_forever(self) -> None:
        """Extend the hold until cancelled. The next `check` reports a failure to do so."""
        while True:
            await self._ctx.clock.sleep(RENEW_S)
            with suppress(SwarmPyError):
                await self.check()

    async def release(self) -> None:
        """End the hold if it still exists. If that fails, the hold expires."""

        def decide(tx: Transaction) -> None:
            row = tx.view.volumes.find(self._volume_id)
            if row is not None and row.hold.owner_id == self.owner_id:
                with tx.volumes.edit(row.id) as volume:
                    volume.ClearField("hold")

        with suppress(SwarmPyError):
            await self._ctx.write(decide)

    def _expiry_ms(self) -> int:
        return self._ctx.now_ms + int(LEASE_S * 1000)

    def _held_row(self, view: View) -> Volume:
        row = view.volumes.find(self._volume_id)
        if row is None or row.removing:
            raise WrongState(
                f"the volume was removed during the {self._purpose}", remedy="swarmpy volume ls"
            )
        if row.hold.owner_id != self.owner_id:
            raise WrongState(
                f"the hold on volume {row.spec.name!r} expired during the {self._purpose}",
                remedy="repeat the command",
            )
        return row

    def _has_stopped(self, view: View) -> bool:
        row = self._held_row(view)
        tasks = [] if row.hold.live else writers(row, partial(view.tasks.by, "node_id"))
        for task in tasks:
            node = view.nodes.find(task.node_id)
            if node is not None and is_down(node):
                raise Unavailable(
                    f"cannot stop {task_name(task)}, which uses volume {row.spec.name!r}: node "
                    f"{node_display_name(node)} is down",
                    remedy=f"{start_hint(node, node.id)}; then repeat the command",
                )
        return not tasks


@asynccontextmanager
async def hold_volume(
    ctx: ManagerContext, volume_id: str, purpose: str, *, node_id: str = "", live: bool = False
) -> AsyncIterator[Hold]:
    """Hold a volume for the duration of the block. `purpose` is a noun such as "backup".

    For a node-scoped volume, `node_id` limits the tasks that are stopped to those on that node.
    A `live` hold stops no task, and only excludes other holds and moves. The block runs in a task
    group, so an async generator must not yield inside it.

    Raises:
        InUse: the volume already has a hold or a move.
        WrongState: it is being removed.
    """
    hold = Hold(ctx, volume_id, purpose)
    await hold.acquire(node_id=node_id, live=live)
    failure: SwarmPyError | None = None
    try:
        async with TaskGroup() as group:
            renewal = group.create_task(hold.renew_forever(), name="volume hold")
            try:
                yield hold
            except SwarmPyError as error:  # the group would wrap it in an ExceptionGroup
                failure = error
            renewal.cancel()
    finally:
        try:
            await hold.release()
        except asyncio.CancelledError:  # gRPC ends a lost client's stream, and then cancels
            await hold.release()
            raise
    if failure is not None:
        raise failure
