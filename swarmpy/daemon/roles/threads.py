"""Consensus on a thread of its own: a control loop that thinks for long costs no election.

home: API, store, loops                    side: Raft, its network, the cluster port
propose, read_barrier, members  ────────>  RaftNode
store.apply, restore            <────────  in the order of the log
leadership                      <────────  after what was applied before it

The node's name server on a thread of its own: no control loop's thinking delays an answer.

An event loop on a thread of its own, for work that the main loop's stalls must not hold up.

home loop                                side loop
await side.run(work)  ── a task there ──>  work
                      <── in order ──────  side.post(function), and how work ended
                      <── a task there ──  await side.run_at_home(work)
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Iterable, Mapping
from contextlib import asynccontextmanager
from typing import Any, TypeVar

from swarmpy.core.dns.zone import Book
from swarmpy.dataplane.dns import DnsServer
from swarmpy.interfaces import Leadership
from swarmpy.raft.leadership import LeadershipWatch
from swarmpy.raft.node import RaftNode
from swarmpy.store.store import Store
from swarmpy.task_group import TaskGroup

T = TypeVar("T")

POSTS_A_TURN = 256
"""Posted functions that run before the home loop does something else."""


class SideLoop:
    """Home is the loop that enters `running`; nothing else may be called before."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._posts: deque[Callable[[], object]] = deque()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Keep the thread for the length of a block; what it was given must have ended then."""
        self._home = asyncio.get_running_loop()
        self._failed = asyncio.Event()
        ready = threading.Event()
        thread = threading.Thread(target=self._live, args=(ready,), name=self._name)
        thread.start()
        try:
            await asyncio.to_thread(ready.wait)
            yield
        finally:
            ready.wait()  # a moment at most, where home was cancelled before
            self._side.call_soon_threadsafe(self._side.stop)
            await asyncio.to_thread(thread.join)
            self._run_posts()

    def _live(self, ready: threading.Event) -> None:
        with asyncio.Runner() as runner:
            self._side = runner.get_loop()
            self._side.call_soon(ready.set)
            self._side.run_forever()

    async def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Return what `work` returns on the side loop, or raise what it raises. For home.

        When the caller is cancelled, so is the work, and the caller waits until it has ended.
        Everything that was posted before it ended has run then.
        """
        return await _run_on(self._side, work, self.post)

    async def run_at_home(self, work: Coroutine[Any, Any, T]) -> T:
        """Do the same the other way round. For the side loop."""
        return await _run_on(self._home, work, self._side.call_soon_threadsafe)

    def post(self, function: Callable[[], object]) -> None:
        """Let `function` run at home after all that was posted before. For the side loop."""
        self._posts.append(function)
        if len(self._posts) == 1:
            self._home.call_soon_threadsafe(self._run_posts)

    async def ask(self, function: Callable[[], T]) -> T:
        """Return what `function` returns at home, in its turn among the posts. For the side
        loop.
        """
        side = asyncio.get_running_loop()
        answer: asyncio.Future[T] = side.create_future()

        def give(result: T) -> None:
            if not answer.done():
                answer.set_result(result)

        self.post(lambda: side.call_soon_threadsafe(give, function()))
        return await answer

    async def until_a_post_fails(self) -> None:
        """Raise AssertionError when one has: what came after it may build on it."""
        await self._failed.wait()
        raise AssertionError("what a side loop posted has failed at home; the log says how")

    def _run_posts(self) -> None:
        for _ in range(POSTS_A_TURN):
            if not self._posts:
                return
            self._run_oldest_post()
        self._home.call_soon(self._run_posts)

    def _run_oldest_post(self) -> None:
        was_well = False
        try:
            self._posts[0]()
            was_well = True
        finally:
            self._posts.popleft()  # only now: while it is there, `post` need not wake anybody
            if not was_well:
                self._failed.set()
                self._home.call_soon(self._run_posts)


async def _run_on(
    loop: asyncio.AbstractEventLoop,
    work: Coroutine[Any, Any, T],
    call_back: Callable[[Callable[[], object]], object],
) -> T:
    ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    tasks: list[asyncio.Task[T]] = []

    def begin() -> None:
        task = loop.create_task(work)
        tasks.append(task)
        task.add_done_callback(lambda _: call_back(lambda: ended.set_result(None)))

    def cancel() -> None:
        tasks[0].cancel()

    loop.call_soon_threadsafe(begin)
    try:
        await asyncio.shield(ended)
    except asyncio.CancelledError:
        loop.call_soon_threadsafe(cancel)
        await ended
        if not tasks[0].cancelled():
            tasks[0].exception()  # looked at: the caller's cancellation is what counts
        raise
    return tasks[0].result()


class NamesThread:
    """Implements `seams.NameServer` at home. `run` in the parent's TaskGroup."""

    def __init__(self, server: DnsServer) -> None:
        self._server = server
        self._side = SideLoop("names")
        self._runs = asyncio.Event()
        self._asking = asyncio.Lock()
        """Held while something runs on the thread, which must not end before."""

    async def run(self) -> None:
        """Answer until cancelled."""
        async with self._side.running():
            self._runs.set()
            try:
                await self._side.run(self._server.run())
            finally:
                self._runs.clear()
                async with self._asking:
                    pass

    # --- seams.NameServer

    def install(self, book: Book) -> None:
        self._server.install(book)

    async def serve(self, network_id: str, address: str) -> str:
        if self._server.serves(network_id, address):
            return ""
        async with self._asking:
            if not self._runs.is_set():
                return "the name server does not run"
            return await self._side.run(self._server.serve(network_id, address))

    async def keep(self, network_ids: Collection[str]) -> None:
        if self._server.serves_only(network_ids):
            return
        async with self._asking:
            if self._runs.is_set():
                await self._side.run(self._server.keep(network_ids))


class StoreAtHome:
    """Implements `seams.StateMachine` on the side loop, for a store that lives at home."""

    def __init__(self, store: Store, side: SideLoop) -> None:
        self._store = store
        self._side = side

    def apply(self, index: int, entry: bytes) -> None:
        self._side.post(lambda: self._store.apply(index, entry))

    async def snapshot(self) -> Iterable[bytes]:
        """Return the state after everything that was applied here, which home may yet have to do.

        The pieces are made on the side loop: rows in a snapshot are written to by nobody.
        """
        return await self._side.ask(self._store.as_bytes)

    def restore(self, pieces: Iterable[bytes]) -> None:
        whole = list(pieces)
        self._side.post(lambda: self._store.restore(whole))


class ConsensusThread:
    """Implements `seams.Consensus` at home. `run` in the parent's TaskGroup."""

    def __init__(self, node: RaftNode, side: SideLoop) -> None:
        self._node = node
        self._side = side
        self._leadership = LeadershipWatch(0)

    async def run(self) -> None:
        """Take part until cancelled. Raises as `RaftNode.run`; or AssertionError, when the
        state machine could not apply what it must.
        """
        async with TaskGroup() as tasks:
            watching = tasks.create_task(self._side.until_a_post_fails())
            try:
                await self._side.run(self._take_part())
            finally:
                watching.cancel()

    async def _take_part(self) -> None:
        async with TaskGroup() as tasks:
            telling = tasks.create_task(self._tell_leadership())
            try:
                await self._node.run()
            finally:
                telling.cancel()
                self._side.post(lambda: self._publish(self._node.leadership))

    async def _tell_leadership(self) -> None:
        async for leadership in self._node.watch_leadership():
            self._side.post(lambda now=leadership: self._publish(now))  # type: ignore[misc]

    def _publish(self, leadership: Leadership) -> None:
        self._leadership.publish(leadership)

    # --- seams.Consensus

    @property
    def node_id(self) -> str:
        return self._node.node_id

    @property
    def leadership(self) -> Leadership:
        return self._leadership.now

    def watch_leadership(self) -> AsyncIterator[Leadership]:
        return self._leadership.watch()

    def members(self) -> Mapping[str, str]:
        return self._node.members()

    def reachable(self) -> frozenset[str]:
        return self._node.reachable()

    async def propose(self, entry: bytes) -> int:
        return await self._side.run(self._node.propose(entry))

    async def read_barrier(self) -> None:
        await self._side.run(self._node.read_barrier())

    async def add_member(self, node_id: str, address: str) -> None:
        await self._side.run(self._node.add_member(node_id, address))

    async def remove_member(self, node_id: str) -> None:
        await self._side.run(self._node.remove_member(node_id))

    async def transfer_leadership(self) -> None:
        await self._side.run(self._node.transfer_leadership())
