"""Predicates on a node's state and availability."""

from collections.abc import Collection

from swarmpy.pb.objects_pb2 import Node, NodeFault
from swarmpy.pb.reboot_pb2 import REBOOT_PHASE_NONE, REBOOT_PHASE_PREPARING, REBOOT_PHASE_REBOOTING
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    AVAILABILITY_PAUSE,
    NODE_ROLE_MANAGER,
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    NodeRole,
    Resources,
)

ENGINE_REMEDY = "start the Docker Engine; on that host, run: systemctl restart docker"
ADDRESS_REMEDY = "restore the address, or on that node: swarmpy start --advertise-addr NEW_ADDRESS"
ENGINE_ERROR = "EngineError"
DUPLICATE_NODE = "DuplicateNode"
"""The reason of the problem, and of the refusal, when two hosts have one node's identity."""
COPY_OF_SWARM = "CopyOfSwarm"


def is_ready(node: Node) -> bool:
    """Return whether the node's agent has a session."""
    return node.status.state == NODE_STATE_READY


def allocatable(node: Node) -> Resources:
    """Return what tasks may reserve on a node: its resources without the system reserve."""
    description = node.description
    if not (reserved_bytes := description.system_reserved.memory_bytes):
        return description.resources
    left = Resources()
    left.CopyFrom(description.resources)
    left.memory_bytes = max(0, left.memory_bytes - reserved_bytes)
    return left


def is_down(node: Node | None) -> bool:
    """Return whether the node has stopped responding. Its tasks may still be running."""
    return node is not None and node.status.state == NODE_STATE_DOWN


def role_when_lost(node: Node) -> NodeRole.ValueType:
    """Return the role that a node had when it went down, although it may be demoted by now."""
    if is_down(node) and node.demoted_at_ms > node.status.since_ms:
        return NODE_ROLE_MANAGER
    return node.spec.role


def has_lost_engine(node: Node) -> bool:
    """Return whether the node is down with a silent engine. Its agent may still be connected."""
    return is_down(node) and bool(node.status.engine_silence)


def as_recovered(node: Node) -> Node:
    """Return a node without the conditions that end by themselves."""
    recovered = Node()
    recovered.CopyFrom(node)
    recovered.status.state, recovered.in_maintenance = NODE_STATE_READY, False
    recovered.status.engine_silence = recovered.status.disk_pressure = ""
    del recovered.status.faults[:], recovered.description.missing_addresses[:]
    recovered.ClearField("reboot")
    return recovered


def is_incompatible(node: Node) -> bool:
    """Return whether the node is down because its version was refused."""
    return is_down(node) and bool(node.status.incompatibility)


def is_drained(node: Node) -> bool:
    """Return whether the node is drained, by an operator or by its maintenance window."""
    return node.spec.availability == AVAILABILITY_DRAIN or node.in_maintenance


def reboot_phase(node: Node | None) -> int:
    """Return the phase of the node's planned reboot. An overdue one has no effect, and no phase."""
    return REBOOT_PHASE_NONE if node is None or node.reboot.is_overdue else node.reboot.phase


def is_closed_for_reboot(node: Node) -> bool:
    """Return whether a planned reboot keeps new tasks off the node. Its own still restart there."""
    return reboot_phase(node) in {REBOOT_PHASE_PREPARING, REBOOT_PHASE_REBOOTING}


def is_rebooting(node: Node | None) -> bool:
    """Return whether the node may be away as planned, so that its tasks wait for it."""
    return reboot_phase(node) >= REBOOT_PHASE_REBOOTING


def task_obstacle(node: Node) -> NodeFault | None:
    """Return why a node that is up cannot start tasks."""
    if cause := node.status.engine_silence:
        return NodeFault(reason="EngineUnavailable", cause=cause, remedy=ENGINE_REMEDY)
    if missing := node.description.missing_addresses:
        cause = f"its host no longer has the address {', '.join(missing)}"
        return NodeFault(reason="AddressMissing", cause=cause, remedy=ADDRESS_REMEDY)
    return next((fault for fault in node.status.faults if fault.blocks_tasks), None)


def needs_repair(node: Node) -> bool:
    """Return whether a node gets no new tasks because of a fault on its host or a full disk."""
    return bool(task_obstacle(node) or node.status.disk_pressure)


def is_schedulable(node: Node) -> bool:
    """Return whether the node is ready, can start tasks, and accepts new ones."""
    is_open = is_active(node) and not (node.reboot.phase and is_closed_for_reboot(node))
    return is_ready(node) and task_obstacle(node) is None and is_open


def is_active(node: Node) -> bool:
    return node.spec.availability != AVAILABILITY_PAUSE and not is_drained(node)


def can_restart_tasks(node: Node) -> bool:
    """Return whether the node can start again what it ran, even if it gets no new tasks.

    A worker that reaches the leader without its advertised address may be a clone.
    """
    missing = node.description.missing_addresses
    may_be_clone = node.status.address in missing and node.role != NODE_ROLE_MANAGER
    has_addresses = not missing or (node.description.has_placeholders and not may_be_clone)
    return is_ready(node) and not node.status.engine_silence and has_addresses


def can_replace_tasks(node: Node) -> bool:
    """Return whether a running task may be stopped, because its replacement could start here."""
    return is_schedulable(node) and not needs_repair(node)


def keeps_quorum(
    members: Collection[str], reachable: Collection[str], removed: Collection[str] = ()
) -> bool:
    """Return whether a majority of the members that remain without `removed` is reachable."""
    remaining = set(members) - set(removed)
    return len(remaining & set(reachable)) > len(remaining) // 2


def has_engine_error(node: Node | None) -> bool:
    return node is not None and any(one.reason == ENGINE_ERROR for one in node.status.faults)


def has_duplicate(node: Node | None) -> bool:
    return node is not None and any(one.reason == DUPLICATE_NODE for one in node.status.faults)
