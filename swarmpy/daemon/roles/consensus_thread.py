"""Runs Raft on a `LoopThread`, so that a slow controller cannot cause an election:

main: API, store, controllers                 thread: Raft, its network, the cluster port
propose, read_barrier, members ─────────────> RaftNode
store.apply, restore           <───────────── in log order
leadership                     <───────────── after the entries applied before it
"""

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.roles.threads import LoopThread
from swarmpy.interfaces import Leadership
from swarmpy.observe.metrics import RAFT_COMMIT_DURATION
from swarmpy.raft.leadership import LeadershipWatch
from swarmpy.raft.node import RaftNode
from swarmpy.store.store import Store


class StoreProxy:
    """Implements `StateMachine` on the Raft thread, for a store that is owned by the main loop."""

    def __init__(self, store: Store, thread: LoopThread) -> None:
        self._store = store
        self._thread = thread

    def apply(self, index: int, entry: bytes) -> None:
        self._thread.post(lambda: self._store.apply(index, entry))

    async def snapshot(self) -> Iterable[bytes]:
        """Return a snapshot, once the main loop has applied all earlier entries.

        The chunks are serialized on the Raft thread, which is safe because snapshot rows are
        immutable.
        """
        return await self._thread.call_on_main(self._store.as_bytes)

    def restore(self, pieces: Iterable[bytes]) -> None:
        chunks = list(pieces)
        self._thread.post(lambda: self._store.restore(chunks))


class ConsensusThread:
    """Implements `Consensus` for the main loop. Call `run` in the parent's TaskGroup."""

    def __init__(self, node: RaftNode, thread: LoopThread) -> None:
        self._node = node
        self._thread = thread
        self._leadership = LeadershipWatch(0)

    async def run(self) -> None:
        """Run Raft until cancelled.

        Raises as `RaftNode.run`, or AssertionError if the state machine fails to apply an entry.
        """
        async with TaskGroup() as tasks:
            watching = tasks.create_task(self._thread.wait_for_failure())
            try:
                await self._thread.run(self._run_raft())
            finally:
                watching.cancel()

    async def _run_raft(self) -> None:
        async with TaskGroup() as tasks:
            forwarding = tasks.create_task(self._forward_leadership())
            try:
                await self._node.run()
            finally:
                forwarding.cancel()
                self._thread.post(lambda: self._publish(self._node.leadership))

    async def _forward_leadership(self) -> None:
        async for leadership in self._node.watch_leadership():
            self._thread.post(lambda now=leadership: self._publish(now))  # type: ignore[misc]

    def _publish(self, leadership: Leadership) -> None:
        self._leadership.publish(leadership)

    # --- the consensus interface

    @property
    def node_id(self) -> str:
        return self._node.node_id

    @property
    def leadership(self) -> Leadership:
        return self._leadership.current

    def watch_leadership(self) -> AsyncIterator[Leadership]:
        return self._leadership.watch()

    def members(self) -> Mapping[str, str]:
        return self._node.members()

    def reachable(self) -> frozenset[str]:
        return self._node.reachable()

    async def propose(self, entry: bytes) -> int:
        loop = asyncio.get_running_loop()
        started_s = loop.time()
        index = await self._thread.run(self._node.propose(entry))
        RAFT_COMMIT_DURATION.observe(loop.time() - started_s)
        return index

    async def read_barrier(self) -> None:
        await self._thread.run(self._node.read_barrier())

    async def add_member(self, node_id: str, address: str) -> None:
        await self._thread.run(self._node.add_member(node_id, address))

    async def remove_member(self, node_id: str) -> None:
        await self._thread.run(self._node.remove_member(node_id))

    async def transfer_leadership(self) -> None:
        await self._thread.run(self._node.transfer_leadership())
