"""Keeps histories up to date while they are in use, each with one watch of the control API.

A manager's API port shares a history between all callers, and reads it with full access. Every
request is authorized and audited by a call of its own, which also returns the commit that the
history must have reached for the response to include all earlier writes.
"""

import asyncio
import contextvars
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager, suppress
from dataclasses import dataclass

from swarmpy.client.client import Client
from swarmpy.client.streams import Changes
from swarmpy.concurrency.task_group import cancel_and_wait
from swarmpy.errors import SwarmPyError, TimedOut, Unavailable
from swarmpy.kubernetes.apiserver.reading.history import History
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.update.resource import ResourcePath, stored_filter
from swarmpy.manager.cancel_scope import run_until_first_done
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.rpc import call_metadata

IDLE_S = 300.0
"""A history is released when no request has used it for this long."""
IDLE_CHECK_S = 30.0
IDLE_FEEDS_MAX = 128
AUDIT_SOURCE = "watch cache"
"""The source of the audit entry for the shared history of Secrets."""


def watch_index(
    client: Client, resource: ResourcePath, verb: str, *, with_rows: bool = False
) -> AsyncGenerator[Changes]:
    """Authorize a read, and yield the leader's index. The stream fails when access is revoked."""
    return client.watch(
        resource.kind.tables,
        reads=[resource.permission(verb)],
        kubernetes=stored_filter([resource.kind], resource.namespace),
        index_only=not with_rows,
    )


def _depends_on_caller(resource: ResourcePath) -> bool:
    """Return whether the permission for a resource does not cover all that is shown in it.

    Hidden values and related tables need permissions of their own. `default` also shows the events
    of nodes, volumes that outlived their namespace, and the pods that a load balancer outside any
    stack selects.
    """
    if resource.has_hidden_values or resource.kind.related_tables:
        return True
    return resource.namespace == DEFAULT_NAMESPACE and resource.kind.name in {
        "Endpoints",
        "EndpointSlice",
        "Event",
        "PersistentVolumeClaim",
    }


@dataclass(frozen=True, slots=True)
class _Scope:
    """What a history contains, and whose permissions it is read with."""

    kind: ResourceType
    client: Client
    is_shared: bool
    namespace: str | None = None
    impersonated: str = ""


class Feed:
    """A history and the state of the watch that updates it."""

    def __init__(self, scope: _Scope, reads: Sequence[AccessQuestion]) -> None:
        self._scope = scope
        self._reads = reads
        self._now_s = asyncio.get_running_loop().time
        self.history = History(scope.kind, scope.namespace)
        self.access_checks = 0
        """Increases whenever permissions may have changed, before any later event is added."""
        self.users = 0
        self.used_at_s = self._now_s()
        self._changed = asyncio.Event()
        self._error: SwarmPyError | None = None

    @contextmanager
    def in_use(self) -> Iterator[None]:
        self.users += 1
        try:
            yield
        finally:
            self.users -= 1
            self.used_at_s = self._now_s()

    async def until(self, condition: Callable[[], bool]) -> None:
        """Wait until a condition on the history holds. Raises the error that ended the feed."""
        while not condition():
            if self._error is not None:
                raise self._error
            await self._changed.wait()

    async def catch_up(self, leader: Changes, timeout_s: float) -> History:
        """Return the history once it includes the commit that `watch_index` returned.

        Raises:
            TimedOut, or the error that ended the feed.
        """
        history, needed = self.history, max(1, leader.changed_at)
        with self.in_use(), suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self.until(lambda: history.index >= needed)
        if history.index < needed:
            plural = self._scope.kind.plural
            raise TimedOut(f"the history of {plural} lags behind the leader", remedy="retry")
        history.index = max(history.index, leader.index)
        return history

    async def run(self) -> None:
        """Update the history until it is idle or the watch fails."""
        try:
            await run_until_first_done(self._follow(), self._until_idle())
        except SwarmPyError as error:
            self._error = error
        finally:
            self._error = self._error or Unavailable("the watch was interrupted", remedy="retry")
            self._changed.set()

    async def _follow(self) -> None:
        scope = self._scope
        stored = stored_filter([scope.kind], scope.namespace)
        while True:
            watch = scope.client.watch(
                scope.kind.tables, reads=self._reads, kubernetes=stored, replay=True
            )
            replayed_until = 0
            async with aclosing(watch) as batches:
                async for changes in batches:
                    if changes.resync:
                        replayed_until = changes.changed_at
                    is_new = changes.access_changed and changes.index > replayed_until
                    if is_new and not scope.is_shared:
                        break  # the caller may now see other rows
                    self.access_checks += is_new or changes.resync
                    self.history.apply(changes, self._now_s())
                    self._changed.set()
                    self._changed = asyncio.Event()

    async def _until_idle(self) -> None:
        while self.users or self._now_s() - self.used_at_s < self._idle_limit_s():
            await asyncio.sleep(IDLE_CHECK_S)
            self.history.trim(self._now_s())

    def _idle_limit_s(self) -> float:
        """Each feed costs CPU time per commit, so that of an empty namespace is released early."""
        return IDLE_CHECK_S if self._scope.namespace and not self.history.objects else IDLE_S


class Feeds:
    """The histories of one API server. It starts them on demand, and owns their tasks."""

    def __init__(self, shared_client: Client | None = None) -> None:
        """Without a `shared_client`, which needs full access, callers have their own histories."""
        self._shared_client = shared_client
        self._running: dict[_Scope, tuple[Feed, asyncio.Task[None]]] = {}

    def __len__(self) -> int:
        return len(self._running)

    def is_shared(self, resource: ResourcePath) -> bool:
        return self._shared_client is not None and not _depends_on_caller(resource)

    def find(self, client: Client, resource: ResourcePath) -> Feed | None:
        """Return the feed for a caller's request, if it is running."""
        feed, task = self._running.get(self._scope(client, resource), (None, None))
        return None if task is None or task.done() or task.cancelling() else feed

    def open(self, client: Client, resource: ResourcePath, verb: str) -> Feed:
        """Return the feed for a request that has been authorized, and start it if necessary."""
        if (feed := self.find(client, resource)) is not None:
            return feed
        self._evict()
        scope = self._scope(client, resource)
        asked = ResourcePath(scope.kind, scope.namespace).permission(verb)
        feed = Feed(scope, [asked])
        # The request's context has its caller's impersonation, which a shared feed must not use.
        context = contextvars.Context() if scope.is_shared else None
        task = asyncio.create_task(self._run(scope, feed), context=context)  # noqa: TID251  see close
        self._running[scope] = feed, task
        return feed

    async def close(self) -> None:
        await cancel_and_wait([task for _, task in self._running.values()])

    def _scope(self, client: Client, resource: ResourcePath) -> _Scope:
        if self._shared_client is not None and self.is_shared(resource):
            return _Scope(resource.kind, self._shared_client, is_shared=True)
        impersonated = dict(call_metadata.current()).get(call_metadata.IMPERSONATE, "")
        return _Scope(resource.kind, client, False, resource.namespace, impersonated)

    async def _run(self, scope: _Scope, feed: Feed) -> None:
        try:
            if scope.is_shared:
                with call_metadata.attached(call_metadata.KUBERNETES_SOURCE, AUDIT_SOURCE):
                    await feed.run()
            else:
                await feed.run()
        finally:
            with suppress(KeyError):
                if self._running[scope][0] is feed:
                    del self._running[scope]

    def _evict(self) -> None:
        idle = [entry for entry in self._running.values() if not entry[0].users]
        idle.sort(key=lambda entry: entry[0].used_at_s)
        for _, task in idle[:-IDLE_FEEDS_MAX]:
            task.cancel()
