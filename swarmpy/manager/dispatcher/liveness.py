"""Tracks which nodes are up. Heartbeats stay in the leader's memory; only changes are stored.

A node is DOWN after three heartbeat periods without a message, and READY again with its next
message. One period is enough if gossip is certain that the node is dead or has left, unless gossip
reports many nodes at once, which could be a network partition.

After a leader change, nodes first have to find the new leader, so each gets `takeover_s`, except
managers that Raft cannot reach. If the leader itself was stalled, every node gets three more
periods, because its messages could not have been received.

A node is also DOWN when its engine has been unresponsive for `engine_grace_s`, even if its agent
still sends heartbeats, because no task can start or stop there. The agent keeps receiving
assignments and applies them once the engine responds.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping, Sequence

import structlog

from swarmpy.errors import Conflict, StorageFull
from swarmpy.manager.context import Seat
from swarmpy.manager.dispatcher.session_registry import Roster
from swarmpy.manager.events import name_of, tell_of_node
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY, NodeState
from swarmpy.store.transaction import Editor

log = structlog.get_logger()

GONE = frozenset({GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT})


class Liveness:
    """Records the time of every agent message, and checks all nodes twice per heartbeat period."""

    def __init__(self, seat: Seat, roster: Roster) -> None:
        self._seat = seat
        self._roster = roster
        self._heard_at: dict[str, float] = {}
        self.table_hashes: dict[str, int] = {}
        """Node id -> the hash of its endpoint table, from its last heartbeat."""
        self._looked_at = seat.clock.monotonic()
        self._skewed: set[str] = set()

    def heard(self, node_id: str) -> None:
        """Record that a message from a node has just arrived."""
        self._heard_at[node_id] = self._seat.clock.monotonic()

    async def clock_of(self, node_id: str, sent_at_ms: int) -> None:
        """Record one warning event if a node's clock differs too much from this manager's."""
        skew_s = (sent_at_ms - self._seat.now_ms) / 1000
        if abs(skew_s) <= self._seat.settings.agent_clock_skew_s or node_id in self._skewed:
            return
        self._skewed.add(node_id)
        log.warning("clock_skew", node=node_id, skew_s=skew_s)

        def decide(tx: Editor) -> None:
            node = tx.view.nodes.get(node_id)
            ahead = "ahead of" if skew_s > 0 else "behind"
            message = f"its clock is {abs(skew_s):.0f} s {ahead} the manager's: run NTP on both"
            tell_of_node(self._seat, tx, node, "ClockSkew", message, warning=True)

        await self._seat.write(decide)

    async def run(self) -> None:
        """Store node state changes until cancelled."""
        while True:
            period_s = self._seat.heartbeat_s
            await self._seat.clock.sleep(period_s / 2)
            try:
                await self.look(period_s)
            except (Conflict, StorageFull):
                continue

    async def look(self, period_s: float) -> None:
        """Compare the stored node states with the heartbeat times, and store the differences."""
        now = self._seat.clock.monotonic()
        nodes = list(self._seat.store.view.nodes)
        overslept = now - self._looked_at > 2 * period_s
        self._looked_at = now
        silence_s = period_s * self._seat.settings.missed_periods
        if overslept:
            self._heard_at = {node_id: max(at, now) for node_id, at in self._heard_at.items()}
        self._heard_at = {
            node.id: self._heard_at[node.id]
            if node.id in self._heard_at
            else now + self._head_start_s(node, silence_s)
            for node in nodes
        }
        changes = states_to_store(
            nodes,
            {node.id: self._quiet_s(node, now) for node in nodes},
            silence_s=silence_s,
            dead_silence_s=period_s,
            connected={node.id for node in nodes if node.id in self._roster},
            dead=self._called_dead(nodes),
        )
        if not changes:
            return
        async with self._seat.store.update() as tx:
            for node_id, state in changes.items():
                if not tx.is_full:  # the rest are stored by the next check
                    store_state(self._seat, tx, node_id, state)

    def _quiet_s(self, node: Node, now: float) -> float:
        """Return the time since a node's last message, or infinity if its engine has timed out.

        The engine state counts only for connected nodes; for others it may be stale.
        """
        if node.status.engine_silence and node.id in self._roster:
            silent_s = (self._seat.now_ms - node.status.engine_silent_since_ms) / 1000
            if silent_s >= self._seat.settings.engine_grace_s:
                return math.inf
        return now - self._heard_at[node.id]

    def _called_dead(self, nodes: Sequence[Node]) -> frozenset[str]:
        """Return the nodes that gossip is certain are gone, or none if there are too many."""
        members = self._seat.neighbours.picture.members
        dead = {
            node.id
            for node in nodes
            if (one := members.get(node.id)) is not None and one.state in GONE and one.certain
        }
        newly = [node for node in nodes if node.id in dead and node.status.state != NODE_STATE_DOWN]
        most = max(1, int(len(nodes) * self._seat.settings.gossip_deaths_max))
        if len(newly) > most:
            log.warning("gossip_deaths_ignored", nodes=len(newly), limit=most)
            return frozenset()
        return frozenset(dead)

    def _head_start_s(self, node: Node, silence_s: float) -> float:
        """Return the extra time for a node that has not yet connected to this leader."""
        consensus = self._seat.consensus
        if node.id in consensus.members() and node.id not in consensus.reachable():
            return 0.0  # an unreachable Raft member is most likely the previous leader
        return max(0.0, self._seat.settings.takeover_s - silence_s)


def states_to_store(
    nodes: Iterable[Node],
    quiet_s: Mapping[str, float],
    *,
    silence_s: float,
    dead_silence_s: float,
    connected: Iterable[str],
    dead: Collection[str],
) -> dict[str, NodeState.ValueType]:
    """Return the new state of each node whose stored state is outdated. Pure."""
    connected = frozenset(connected)
    changes: dict[str, NodeState.ValueType] = {}
    for node in nodes:
        if quiet_s[node.id] >= (dead_silence_s if node.id in dead else silence_s):
            if node.status.state != NODE_STATE_DOWN:
                changes[node.id] = NODE_STATE_DOWN
        elif node.id in connected and node.status.state != NODE_STATE_READY:
            changes[node.id] = NODE_STATE_READY
    return changes


def store_state(seat: Seat, tx: Editor, node_id: str, state: NodeState.ValueType) -> None:
    """Set a node's state and record an event. Does nothing if the state is unchanged."""
    with tx.nodes.edit(node_id) as node:
        if node.status.state == state:
            return
        node.status.state = state
        node.status.since_ms = seat.now_ms
        if state == NODE_STATE_DOWN:
            silence = "missed three heartbeats"
            node.status.message = node.status.engine_silence or silence
            tell_of_node(seat, tx, node, "NodeDown", node.status.message, warning=True)
        else:
            node.status.message = ""
            tell_of_node(seat, tx, node, "NodeReady", f"{name_of(node)} is up")
    log.info("node_state", node=node_id, state=NodeState.Name(state))
