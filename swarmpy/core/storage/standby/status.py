"""The changes to `Volume.standby`. Each function edits the volume that it is given.

    no standby ── assign ──> node_id ── store_snapshot ──> node_id, snapshot
                                                             │ assign another node
    node_id, snapshot <── store_snapshot ── node_id, snapshot, next_node_id

A node with a snapshot stays the standby until its successor has a newer one.
"""

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass

from swarmpy.core.findings.causes import cause_of, coded, set_message
from swarmpy.core.model.actions import Action
from swarmpy.core.model.events import node_name, volume_event
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import is_before_switch, is_bound
from swarmpy.core.storage.volumes.identity import is_known
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.pb.causes_pb2 import CAUSE_PER_NODE
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_PER_NODE, Node, Volume
from swarmpy.pb.standby_pb2 import DivergedCopy, PoolUsage, StandbySnapshot


@dataclass(frozen=True, slots=True)
class Problem:
    """What an operator must know about a standby copy. The default is no problem."""

    error: str = ""
    remedy: str = ""


NO_PROBLEM = Problem()
PER_NODE = Problem(
    coded(
        CAUSE_PER_NODE,
        "it has a separate copy on each node, because its tasks run on several nodes",
    ),
    "run its tasks on one node and set x-swarmpy.scope: pinned, or remove x-swarmpy.standby and "
    "deploy with --accept LessProtection",
)


def wants_standby(volume: Volume) -> bool:
    """Return whether the volume is to have a standby copy, and is stored so that it can."""
    is_stored = is_subvolume(volume) and is_bound(volume) and not volume.removing
    return volume.spec.HasField("standby") and is_stored


def has_settled_data(volume: Volume) -> bool:
    """Return whether the source is known to have the data, and nothing is about to replace it."""
    is_replaced = volume.HasField("restore") or volume.hold.purpose == "restore"
    is_present = is_known(volume.identity) and not volume.missing
    return is_present and not is_replaced and not is_before_switch(volume.move)


def has_healthy_source(volume: Volume, nodes: Mapping[str, Node]) -> bool:
    source = nodes.get(owner_id(volume))
    return source is not None and is_ready(source) and has_settled_data(volume)


def receiver_id(volume: Volume) -> str:
    """Return the node that periodic rounds send to, or ""."""
    return volume.standby.next_node_id or volume.standby.node_id


def node_of(copy: DivergedCopy, nodes: Mapping[str, Node]) -> Node | None:
    """Return the node that has a diverged copy. Its host may have joined again as a new node."""
    if copy.node_id in nodes:
        return nodes[copy.node_id]
    same_host = (node for node in nodes.values() if node.description.hostname == copy.hostname)
    return max(same_host, key=lambda node: node.created_at_ms, default=None)


def round_key(volume: Volume) -> Hashable:
    """Return what must not change between the start of a round and storing its snapshot."""
    status, move = volume.standby, volume.move
    return (
        (status.epoch, status.node_id, status.next_node_id),
        (owner_id(volume), volume.identity, volume.storage),
        (wants_standby(volume), has_settled_data(volume), volume.missing),
        (move.id, move.phase) if is_before_switch(move) else None,
    )


def follow_volume(volume: Volume, nodes: Mapping[str, Node], now_ms: int) -> Iterator[Action]:
    """Adapt the status to the volume's spec and node, and to the removal of nodes."""
    status, source_id = volume.standby, owner_id(volume)
    if is_subvolume(volume) and is_bound(volume):
        _add_pool(volume, source_id)
    _forget_removed_nodes(volume, nodes)
    if is_before_switch(volume.move):
        return  # a failover relies on the epoch and the snapshot
    # While the source is away, even an unwanted copy may be all that is left.
    is_off = volume.removing or (not wants_standby(volume) and has_healthy_source(volume, nodes))
    if status.next_node_id and (
        is_off or status.next_node_id == source_id or status.next_node_id not in nodes
    ):
        status.next_node_id = ""
    if status.node_id and (is_off or status.node_id == source_id or status.node_id not in nodes):
        _begin_epoch(volume, "", now_ms)
        if is_off:
            _clear_reports(volume)
    elif status.node_id and status.source_node_id != source_id:
        status.epoch, status.since_ms, status.source_node_id = status.epoch + 1, now_ms, source_id
    if volume.spec.HasField("standby") and volume.binding == VOLUME_BINDING_PER_NODE:
        yield from set_problem(volume, PER_NODE)
    elif cause_of(status) == CAUSE_PER_NODE or not (
        volume.spec.HasField("standby") or is_subvolume(volume) or status.node_id
    ):
        _clear_reports(volume)


def assign(volume: Volume, node: Node, now_ms: int) -> Iterator[Action]:
    """Have the periodic rounds send to `node`."""
    status = volume.standby
    if node.id == receiver_id(volume):
        return
    _add_pool(volume, node.id)
    if node.id == status.node_id:
        status.next_node_id = ""
        return
    if status.HasField("snapshot"):
        status.next_node_id = node.id
    else:
        _begin_epoch(volume, node.id, now_ms)
    yield volume_event(volume, "StandbyAssigned", f"copying to {node_name(node, node.id)}")


def store_snapshot(
    volume: Volume, node: Node, snapshot: StandbySnapshot, now_ms: int
) -> Iterator[Action]:
    """Record a snapshot that is complete and flushed on `node`, which becomes the standby."""
    status = volume.standby
    if node.id != status.node_id:
        _begin_epoch(volume, node.id, now_ms)
    if not status.HasField("snapshot"):
        message = f"{node_name(node, node.id)} has a complete standby copy"
        yield volume_event(volume, "StandbyReady", message)
    status.snapshot.CopyFrom(snapshot)


def forget_snapshot(volume: Volume, node: Node) -> Iterator[Action]:
    """Record that the standby no longer has the stored snapshot."""
    volume.standby.ClearField("snapshot")
    message = f"the standby copy on {node_name(node, node.id)} was removed; copying it again"
    yield volume_event(volume, "StandbyLost", message, warning=True)


def set_problem(volume: Volume, problem: Problem) -> Iterator[Action]:
    status = volume.standby
    if problem.error and not status.error:
        yield volume_event(volume, "StandbyFailed", problem.error, warning=True)
    if (status.error, status.remedy) != (problem.error, problem.remedy):
        set_message(status, problem.error)
        status.remedy = problem.remedy


def update_usage(stored: PoolUsage, found: PoolUsage) -> None:
    """Copy a pool's usage unless it has hardly changed, so that an idle volume causes no writes."""
    is_similar = (stored.total_bytes, stored.can_grow) == (found.total_bytes, found.can_grow) and (
        abs(stored.free_bytes - found.free_bytes) * 100 <= found.total_bytes
        and abs(stored.host_free_bytes - found.host_free_bytes) * 20 <= found.host_free_bytes
    )
    has_other_room = abs(stored.room_bytes - found.room_bytes) * 20 > found.room_bytes
    if not is_similar or has_other_room or stored.file_bytes != found.file_bytes:
        stored.CopyFrom(found)


def _forget_removed_nodes(volume: Volume, nodes: Mapping[str, Node]) -> None:
    status = volume.standby
    for node_id in [node_id for node_id in status.pool_node_ids if node_id not in nodes]:
        status.pool_node_ids.remove(node_id)
    for copy in [copy for copy in status.diverged if copy.obsolete and not node_of(copy, nodes)]:
        status.diverged.remove(copy)


def _begin_epoch(volume: Volume, node_id: str, now_ms: int) -> None:
    status = volume.standby
    status.epoch, status.since_ms = status.epoch + 1, now_ms
    status.source_node_id, status.node_id, status.next_node_id = owner_id(volume), node_id, ""
    status.ClearField("snapshot")
    status.ClearField("standby_pool")


def _add_pool(volume: Volume, node_id: str) -> None:
    if node_id not in volume.standby.pool_node_ids:
        volume.standby.pool_node_ids.append(node_id)


def _clear_reports(volume: Volume) -> None:
    if volume.HasField("standby"):
        for name in ("error", "cause", "remedy", "source_pool", "standby_pool"):
            volume.standby.ClearField(name)
