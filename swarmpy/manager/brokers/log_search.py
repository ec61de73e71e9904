"""Searches logs on many nodes, and merges their lines by time.

Each node sends its lines in time order, and an empty chunk now and then while it finds none. The
leader does not know which nodes have retained logs, so it asks all of them.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable
from contextlib import aclosing
from dataclasses import dataclass, field

from swarmpy.core.container.logs.merge import Batches, LineStream, merge_by_time
from swarmpy.core.container.logs.retention import log_retention_s
from swarmpy.core.model.events import node_display_name
from swarmpy.errors import NotFound, Unavailable
from swarmpy.manager.cancel_scope import CancelScope
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.manager.server import Send
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogChunk, LogOptions, LogRequest, ManagerMessage
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.retained_logs_pb2 import LogSelection
from swarmpy.pb.types_pb2 import TASK_STATE_ACCEPTED


@dataclass(eq=False, slots=True)
class NodeSearch:
    """One request to one node."""

    node_id: str
    node_name: str
    request: LogRequest
    chunks: asyncio.Queue[LogChunk | None] = field(default_factory=lambda: asyncio.Queue(1))
    """None follows the last one."""
    scope: CancelScope = field(default_factory=CancelScope)

    async def receive(self, chunks: AsyncIterator[LogChunk]) -> None:
        """Take the node's chunks, as fast as the client reads. Raises NotFound if it stops."""
        async with self.scope.enter():
            await self.chunks.put(LogChunk())
            async for chunk in chunks:
                await self.chunks.put(chunk)
            await self.chunks.put(None)

    def failure(self, reason: str) -> LogsResponse:
        """Return a warning if the node has tasks of the search, and otherwise a notice."""
        if self.request.task_ids:
            return LogsResponse(warnings=[f"cannot get logs from {self.node_name}: {reason}"])
        notice = f"any logs that {self.node_name} has retained are missing: {reason}"
        return LogsResponse(notices=[notice])


class LogSearches:
    """The searches that are in progress."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._ctx = ctx
        self._sessions = sessions
        self.open: dict[str, NodeSearch] = {}
        """By request id."""

    async def search(
        self, tasks: Iterable[Task], retained: LogSelection | None, options: LogOptions, send: Send
    ) -> None:
        """Stream the lines of the tasks' containers, and the selected retained ones."""
        view = self._ctx.store.view
        task_ids = defaultdict[str, list[str]](list)
        for task in tasks:
            if task.status.state >= TASK_STATE_ACCEPTED:
                task_ids[task.node_id].append(task.id)
        nodes = [node for node in view.nodes if retained is not None or node.id in task_ids]
        if retained is not None and not log_retention_s(cluster_settings(view)):
            notice = "log retention is off, so the logs of removed containers are missing"
            await send(LogsResponse(notices=[notice]))
        searches = []
        try:
            for node in nodes:
                request = LogRequest(
                    id=self._ctx.ids.new_id(),
                    task_ids=sorted(task_ids[node.id]),
                    options=options,
                    retained=retained,
                )
                search = NodeSearch(node.id, node_display_name(node), request)
                searches.append(search)
                await self._begin(search, send)
            deadline_s = asyncio.get_running_loop().time() + self._ctx.settings.agent_timeout_s
            streams = [
                LineStream(self._read(search, deadline_s, send))
                for search in searches
                if search.request.id in self.open
            ]
            async with aclosing(merge_by_time(streams)) as batches:
                async for lines in batches:
                    await send(LogsResponse(lines=lines))
        finally:
            for search in searches:
                self._close(search)

    async def _begin(self, search: NodeSearch, send: Send) -> None:
        """Send the request, or tell the client why the node is left out."""
        request = search.request
        try:
            self._sessions.send_request(search.node_id, ManagerMessage(logs=request))
        except Unavailable as error:
            await send(search.failure(error.message))
        else:
            self.open[request.id] = search

    async def _read(self, search: NodeSearch, deadline_s: float, send: Send) -> Batches:
        """Yield a node's lines. All nodes have the same deadline for their first chunk."""
        timeout_s = self._ctx.settings.agent_timeout_s
        while True:
            try:
                async with asyncio.timeout_at(deadline_s):
                    chunk = await search.chunks.get()
            except TimeoutError:
                self._close(search)
                await send(search.failure(f"no response for {timeout_s:g} s"))
                return
            if chunk is None:
                await send(search.failure("the log stream was interrupted"))
                return
            if chunk.warnings or chunk.notices:
                warnings = [f"{search.node_name}: {text}" for text in chunk.warnings]
                notices = [f"{search.node_name}: {text}" for text in chunk.notices]
                await send(LogsResponse(warnings=warnings, notices=notices))
            lines = list(chunk.lines)
            for line in lines:
                line.node_id = search.node_id
            yield lines
            if chunk.is_last:
                return
            deadline_s = asyncio.get_running_loop().time() + timeout_s

    def _close(self, search: NodeSearch) -> None:
        self.open.pop(search.request.id, None)
        search.scope.cancel(NotFound("the client is no longer reading these logs"))
