"""Tracks which nodes are up. Heartbeats stay in the leader's memory; only changes are stored.

A node is DOWN after three heartbeat periods without a message, and READY again with its next
message. One period is enough if gossip is certain that the node is dead or has left, unless gossip
reports many nodes at once, which could be a network partition.

After a leader change, nodes first have to find the new leader, so each gets `takeover_s`, except
managers that Raft cannot reach. If the leader itself was stalled, every node gets three more
periods, because its messages could not have been received. An overloaded leader reads messages
late, so the timeouts also pause while a check is overdue, and while the leader is still handling
a node's previous message. Otherwise it would replace healthy tasks, which adds to its load.

A node that has announced a restart stays READY until its next session, for at most the restart
grace period. The announcement is stored, and a new leader begins the period again. A node
whose daemon has failed gets the same period, for as long as gossip shows that it still serves.

A node is also DOWN when its engine has been unresponsive for `engine_grace_s`, even if its agent
still sends heartbeats, because no task can start or stop there. The agent keeps receiving
assignments and applies them once the engine responds.
"""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager

import structlog

from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.cluster.gossip_profile import DAEMON_ABSENT
from swarmpy.core.cluster.restart import (
    RESTART_GRACE_S,
    Restart,
    failed_daemon_grace_s,
    next_restarts,
)
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import is_drained, is_rebooting
from swarmpy.errors import Conflict, StorageFull
from swarmpy.manager.context import HEARTBEAT_S, ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.manager.events import record_node_event
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY, NodeState
from swarmpy.store.transaction import Transaction

log = structlog.get_logger()

GONE = frozenset({GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT})
TRANSFER_BYTES_PER_S = 2 << 20
"""The lowest rate at which an agent is expected to take in its assignments."""
TRANSFER_MAX_S = 30.0
FIRST_CONTACT_S = 8.0
"""The time in which an agent that has lost its session finds a new leader."""


class LivenessMonitor:
    """Records the time of every agent message, and checks all nodes twice per heartbeat period."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._ctx = ctx
        self._sessions = sessions
        self._last_seen_at: dict[str, float] = {}
        self.table_hashes: dict[str, int] = {}
        """Node id -> the hash of its endpoint table, from its last heartbeat."""
        self._checked_at = ctx.clock.monotonic()
        self._check_due_at = self._checked_at + HEARTBEAT_S / 2
        self._overdue_s = 0.0
        """The total time by which checks have been late."""
        self._handling: Counter[str] = Counter()
        """Messages in progress by node id. A new session overlaps the one that it replaces."""
        self._receiving_until: dict[str, float] = {}
        self._restarts: Mapping[str, Restart] = {}
        self._daemon_absent: set[str] = set()
        """The nodes that have gossiped since their last message that their daemon is absent."""
        self._first_contact_by = self._checked_at + FIRST_CONTACT_S
        self._awaited = {node.id for node in ctx.store.view.nodes}

    def _now(self) -> float:
        """Return the monotonic time for timeouts, which pauses while a check is overdue."""
        return min(self._ctx.clock.monotonic(), self._check_due_at) - self._overdue_s

    async def unconfirmed_nodes(self) -> frozenset[str]:
        """Return the nodes that count as ready, but have not connected to this leader.

        Just after an election, it gives them time to connect.
        """
        while True:
            nodes = filter(None, map(self._ctx.store.view.nodes.find, self._awaited))
            found = frozenset(one.id for one in nodes if is_expected(one))
            if not found or self._ctx.clock.monotonic() >= self._first_contact_by:
                return found
            await self._ctx.clock.sleep(0.1)

    @contextmanager
    def handling_message(self, node_id: str) -> Iterator[None]:
        """Keep a node up while the block handles its message, and then restart its timeout."""
        self._handling[node_id] += 1
        try:
            yield
        finally:
            self._handling[node_id] -= 1
        self._last_seen_at[node_id] = self._now()
        self._awaited.discard(node_id)
        self._daemon_absent.discard(node_id)

    def record_transfer(self, node_id: str, size_bytes: int) -> None:
        """Allow for late heartbeats while a node receives and stores large configs or secrets."""
        if size_bytes > TRANSFER_BYTES_PER_S:
            pause_s = min(size_bytes / TRANSFER_BYTES_PER_S, TRANSFER_MAX_S)
            self._receiving_until[node_id] = self._now() + pause_s

    async def run(self) -> None:
        """Store node state changes until cancelled."""
        while True:
            period_s = self._ctx.heartbeat_s
            await next_tick(self._ctx.clock, period_s / 2)
            try:
                await self.check(period_s)
            except Conflict, StorageFull:
                continue

    async def check(self, period_s: float) -> None:
        """Compare the stored node states with the heartbeat times, and store the differences."""
        started_at = self._ctx.clock.monotonic()
        was_stalled = started_at - self._checked_at > 2 * period_s
        self._overdue_s += max(0.0, started_at - self._check_due_at)
        self._checked_at, self._check_due_at = started_at, started_at + period_s / 2
        now = self._now()
        nodes = list(self._ctx.store.view.nodes)
        timeout_s = period_s * self._ctx.settings.missed_heartbeats
        if was_stalled:
            self._last_seen_at = {
                node_id: max(at, now) for node_id, at in self._last_seen_at.items()
            }
        self._last_seen_at = {
            node.id: self._last_seen_at[node.id]
            if node.id in self._last_seen_at
            else now + self._extra_grace_s(node, timeout_s)
            for node in nodes
        }
        for node_id in self.table_hashes.keys() - self._last_seen_at.keys():
            del self.table_hashes[node_id]
        self._receiving_until = {
            node_id: until
            for node_id, until in self._receiving_until.items()
            if now < until and node_id in self._sessions
        }
        self._handling = +self._handling  # drops the zero counts
        self._restarts = next_restarts(self._restarts, nodes, now)
        self._daemon_absent = self._serving_without_daemon(nodes)
        changes = state_changes(
            nodes,
            {node.id: self._idle_s(node, now) for node in nodes},
            timeout_s=timeout_s,
            dead_timeout_s=period_s,
            connected={node.id for node in nodes if node.id in self._sessions},
            dead=self._dead_by_gossip(nodes),
        )
        returned = self._returned_nodes(period_s)
        if not changes and not returned:
            return
        async with self._ctx.store.update() as tx:
            for node_id in returned:
                with tx.nodes.edit(node_id) as node:
                    node.status.restart_announced_ms = 0
            for node_id, state in changes.items():
                if not tx.is_full:  # the rest are stored by the next check
                    set_node_state(self._ctx, tx, node_id, state)

    def _returned_nodes(self, period_s: float) -> list[str]:
        """Return the nodes whose announcement arrived only after their next session had begun."""
        return [
            node_id
            for node_id, restart in self._restarts.items()
            if node_id in self._sessions
            and self._last_seen_at[node_id] > restart.noticed_s + period_s
        ]

    def _idle_s(self, node: Node, now: float) -> float:
        """Return the time since a node's last message, or infinity if its engine has timed out.

        The engine state counts only for connected nodes; for others it may be stale.
        """
        if node.status.engine_silence and node.id in self._sessions:
            unresponsive_s = (self._ctx.now_ms - node.status.engine_silent_since_ms) / 1000
            if unresponsive_s >= self._ctx.settings.engine_grace_s:
                return math.inf
        if node.id in self._restarts and not self._restarts[node.id].is_expired(now):
            return 0.0
        is_waiting = node.id in self._handling and node.status.state != NODE_STATE_DOWN
        if is_waiting or node.id in self._receiving_until:
            return 0.0
        idle_s, volumes = now - self._last_seen_at[node.id], self._ctx.store.view.volumes
        if node.id in self._daemon_absent and idle_s < failed_daemon_grace_s(node.id, volumes):
            return 0.0
        return idle_s

    def _serving_without_daemon(self, nodes: Sequence[Node]) -> set[str]:
        """A node stays in the set, because its next daemon may gossip before it has a session."""
        picture = self._ctx.neighbours.picture
        return {
            node.id
            for node in nodes
            if (node.id in self._daemon_absent or (DAEMON_ABSENT, node.id) in picture.endpoints)
            and node.status.state == NODE_STATE_READY
            and (member := picture.members.get(node.id)) is not None
            and member.state not in GONE
        }

    def _dead_by_gossip(self, nodes: Sequence[Node]) -> frozenset[str]:
        """Return the nodes that gossip is certain are gone, or none if there are too many."""
        members = self._ctx.neighbours.picture.members
        dead = {
            node.id
            for node in nodes
            if (member := members.get(node.id)) is not None
            and member.state in GONE
            and member.certain
        }
        newly_dead = [
            node for node in nodes if node.id in dead and node.status.state != NODE_STATE_DOWN
        ]
        limit = max(1, int(len(nodes) * self._ctx.settings.gossip_deaths_max))
        if len(newly_dead) > limit:
            log.warning("gossip_deaths_ignored", nodes=len(newly_dead), limit=limit)
            return frozenset()
        return frozenset(dead)

    def _extra_grace_s(self, node: Node, timeout_s: float) -> float:
        """Return the extra time for a node that has not yet connected to this leader."""
        consensus = self._ctx.consensus
        if node.id in consensus.members() and node.id not in consensus.reachable():
            return 0.0  # an unreachable Raft member is most likely the previous leader
        return max(0.0, self._ctx.settings.takeover_s - timeout_s)


def is_expected(node: Node) -> bool:
    """Return whether a node should be connected now."""
    is_ready = node.status.state == NODE_STATE_READY
    return is_ready and not (
        node.status.restart_announced_ms or is_drained(node) or is_rebooting(node)
    )


def state_changes(
    nodes: Iterable[Node],
    idle_s: Mapping[str, float],
    *,
    timeout_s: float,
    dead_timeout_s: float,
    connected: Iterable[str],
    dead: Collection[str],
) -> dict[str, NodeState.ValueType]:
    """Return the new state of each node whose stored state is outdated. Pure."""
    connected = frozenset(connected)
    changes: dict[str, NodeState.ValueType] = {}
    for node in nodes:
        if idle_s[node.id] >= (dead_timeout_s if node.id in dead else timeout_s):
            if node.status.state != NODE_STATE_DOWN:
                changes[node.id] = NODE_STATE_DOWN
        elif node.id in connected and node.status.state != NODE_STATE_READY:
            changes[node.id] = NODE_STATE_READY
    return changes


def set_node_state(
    ctx: ManagerContext, tx: Transaction, node_id: str, state: NodeState.ValueType
) -> None:
    """Set a node's state and record an event. Does nothing if the state is unchanged."""
    with tx.nodes.edit(node_id) as node:
        if node.status.state == state:
            return
        node.status.state = state
        node.status.since_ms = ctx.now_ms
        if state == NODE_STATE_DOWN:
            default_message = (
                f"did not return within {RESTART_GRACE_S:g} s of announcing a restart"
                if node.status.restart_announced_ms
                else "missed three heartbeats"
            )
            node.status.restart_announced_ms = 0
            node.status.message = node.status.engine_silence or default_message
            record_node_event(ctx, tx, node, "NodeDown", node.status.message, warning=True)
        else:
            node.status.message = ""
            record_node_event(ctx, tx, node, "NodeReady", f"{node_display_name(node)} is up")
    log.info("node_state", node=node_id, state=NodeState.Name(state))
