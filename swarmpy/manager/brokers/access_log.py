"""Queries the access logs of all nodes, and merges their responses."""

from collections.abc import Sequence
from typing import Final

from swarmpy.core.model.events import format_utc_time, node_display_name
from swarmpy.core.routes.access_log import busiest_clients
from swarmpy.core.routes.role import is_ingress_node
from swarmpy.manager.brokers.fan_out import FanOut
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.pb.access_log_pb2 import (
    AccessLogPage,
    GetAccessLogRequest,
    NodeAccessLog,
    NodeAccessLogRequest,
)
from swarmpy.pb.dispatcher_pb2 import AccessLogAnswer, AccessLogQuestion, ManagerMessage
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN

TRACE_TIMEOUT_S: Final = 3.0
READ_TIMEOUT_S: Final = 10.0
"""For stored entries. A trace that starts with them must not end in the meantime."""
PAGE_BYTES: Final = 8 << 20
NODE_MIN_BYTES: Final = 32 << 10
NODE_MAX_BYTES: Final = 1 << 20
"""A response shares the node's session with its heartbeats and task reports."""


class AccessLogBroker:
    """Keeps no state between queries, so a reader continues with a new leader."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._ctx = ctx
        self._fan_out: FanOut[NodeAccessLog] = FanOut(ctx, sessions, TRACE_TIMEOUT_S)

    async def run(self, request: GetAccessLogRequest, route_ids: Sequence[str]) -> AccessLogPage:
        """Return the entries of these routes. A node that cannot contribute causes a warning."""
        nodes = [node for node in self._ctx.store.view.nodes if node.description.has_ingress]
        asked_ids = [node.id for node in nodes]
        max_bytes = min(max(PAGE_BYTES // max(len(asked_ids), 1), NODE_MIN_BYTES), NODE_MAX_BYTES)

        def question(round_id: str, node_id: str) -> ManagerMessage:
            own = NodeAccessLogRequest(
                query=request.query,
                route_ids=route_ids,
                cursor=request.cursors.get(node_id, 0),
                max_bytes=max_bytes,
            )
            return ManagerMessage(access_log=AccessLogQuestion(id=round_id, request=own))

        timeout_s = READ_TIMEOUT_S if request.query.limit else TRACE_TIMEOUT_S
        replies = await self._fan_out.gather(asked_ids, question, timeout_s)
        page = _merge([(node, replies[node.id]) for node in nodes if node.id in replies])
        for node in nodes:
            if node.id in replies:
                continue
            if node.id in request.cursors:
                page.cursors[node.id] = request.cursors[node.id]
            if is_ingress_node(node):
                page.warnings.append(_absence(node))
        return page

    def on_report(self, node_id: str, answer: AccessLogAnswer) -> None:
        self._fan_out.on_report(node_id, answer.question_id, answer.log)


def _merge(replies: Sequence[tuple[Node, NodeAccessLog]]) -> AccessLogPage:
    """Return the time for which all replies are complete. The rest belongs to the next page."""
    older_ms = max((reply.continues_until_ms for _, reply in replies), default=0)
    page = AccessLogPage(continues_until_ms=older_ms)
    entries = []
    for node, reply in replies:
        name = node_display_name(node)
        page.cursors[node.id] = reply.cursor
        for entry in reply.requests:
            if entry.at_ms <= older_ms:
                continue
            if entry.dropped:
                page.dropped += entry.dropped
            else:
                entry.node = name
                entries.append(entry)
        if reply.error:
            page.warnings.append(f"node {name} {reply.error}")
        if reply.has_gap:
            page.warnings.append(f"some requests of node {name} are missing after an interruption")
        if reply.expired_until_ms > older_ms:
            until = format_utc_time(reply.expired_until_ms)
            page.warnings.append(f"entries of node {name} up to {until} have expired")
    page.requests.extend(sorted(entries, key=lambda entry: entry.at_ms))
    page.clients.extend(busiest_clients(one for _, reply in replies for one in reply.clients))
    return page


def _absence(node: Node) -> str:
    missing = f"the requests of node {node_display_name(node)} are missing"
    if node.status.state == NODE_STATE_DOWN:
        return f"{missing}, because it is down"
    return f"{missing}, because it did not respond"
