"""Rejects the session of a node that is too old, or lacks a protocol version or a capability."""

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import structlog

from swarmpy.core.cluster.capabilities import capabilities_of, require_supported_release
from swarmpy.core.cluster.protocol_versions import (
    GOSSIP,
    SUPPORTED,
    TUNNEL,
    Supported,
    VersionRange,
    from_wire,
    protocols_with_leader,
    require_compatible,
)
from swarmpy.errors import WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session import effective_role
from swarmpy.manager.events import record_node_event
from swarmpy.manager.version_gate import require_can_manage
from swarmpy.pb.dispatcher_pb2 import Hello
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_STATE_DOWN
from swarmpy.rpc.peer import Peer
from swarmpy.store.transaction import Transaction

log = structlog.get_logger()

BETWEEN_ALL_NODES: Final = (GOSSIP, TUNNEL)
"""Protocols that every node uses with every other node, not only with the leader."""


class VersionCheck:
    """Compares a connecting node with the leader and with every connected node."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._connected: dict[tuple[tuple[str, VersionRange], ...], Counter[str]] = {}
        """Open sessions by node id, grouped by versions so that a check is one step per release."""

    @asynccontextmanager
    async def admitted(self, peer: Peer, hello: Hello) -> AsyncIterator[None]:
        """Count the node as connected for the duration of the block.

        Raises:
            WrongState: the node is incompatible. The reason is stored in its status.
        """
        view, name = self._ctx.store.view, hello.description.hostname or peer.node_id
        supported = from_wire(hello.description.protocols)
        try:
            require_supported_release(f"node {name}", hello.description)
            self._check(peer, name, supported)
            if effective_role(view.nodes.get(peer.node_id)) == NODE_ROLE_MANAGER:
                require_can_manage(view, f"node {name}", capabilities_of(hello.description))
        except WrongState as error:
            await self._record(peer, hello, error.message)
            raise
        group = self._connected.setdefault(tuple(supported.items()), Counter())
        group[peer.node_id] += 1
        try:
            yield
        finally:
            group[peer.node_id] -= 1
            if not group[peer.node_id]:
                del group[peer.node_id]

    def _check(self, peer: Peer, name: str, supported: Supported) -> None:
        node = (f"node {name}", supported)
        protocols = protocols_with_leader(is_manager=peer.is_manager)
        require_compatible(protocols, node, ("the leader", SUPPORTED))
        for versions, node_ids in self._connected.items():
            # The node's own previous session may still be open after an upgrade.
            other = next((node_id for node_id in node_ids if node_id != peer.node_id), None)
            if other is not None:
                require_compatible(BETWEEN_ALL_NODES, node, (f"node {other}", dict(versions)))

    async def _record(self, peer: Peer, hello: Hello, reason: str) -> None:
        """Mark the node as down. The agent retries, so only a new reason is written."""
        stored = self._ctx.store.view.nodes.get(peer.node_id).status
        if stored.incompatibility == reason and stored.state == NODE_STATE_DOWN:
            return

        def decide(tx: Transaction) -> None:
            with tx.nodes.edit(peer.node_id) as node:
                node.description.CopyFrom(hello.description)
                node.status.address = hello.address
                if node.status.state != NODE_STATE_DOWN:
                    node.status.state, node.status.since_ms = NODE_STATE_DOWN, self._ctx.now_ms
                node.status.message = node.status.incompatibility = reason
                record_node_event(self._ctx, tx, node, "NodeIncompatible", reason, warning=True)

        await self._ctx.write(decide)
        log.warning("node_incompatible", node=peer.node_id, error=reason)
