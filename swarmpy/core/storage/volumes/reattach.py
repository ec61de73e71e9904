"""Decides when a bound volume is reattached to another node that holds its data.

A host gets a new node id when it rejoins after `restore`, `--force-new-cluster` or `leave`.
Nodes report the volumes they hold, and holders other than the owner become the volume's candidates.
A volume is reattached automatically only when all of these are true:

- The owner cannot write any more: it was removed, or it is down and the candidate replaced it.
- There is exactly one candidate, and it is ready.
- The candidate joined after the owner was last known to have the current data. A node that was a
  member before that has an older copy, or only shares the owner's engine.
- A move has not left an outdated copy on the candidate's host.
- The candidate has it under its current engine name, which a conversion changes.
- If the volume has a plain name, the candidate's volume does not have another identity.
- It is not being restored, and the check after a restore of the swarm has ended.

Otherwise an operator decides, with `swarmpy volume reattach`.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from swarmpy.core.model import events
from swarmpy.core.model.actions import (
    Action,
    EndTask,
    SetDesiredState,
    SetVolumeCopies,
    SetVolumeNodes,
    SetVolumeStorage,
)
from swarmpy.core.model.node import is_down, is_ready
from swarmpy.core.model.standby import has_standby_on
from swarmpy.core.model.task import has_node, is_live, occupies_slot
from swarmpy.core.model.volumes import (
    ANY_IDENTITY,
    data_kind,
    has_plain_name,
    is_kept,
    is_single,
    is_slot_volume,
)
from swarmpy.errors import InUse, WrongState
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_ORPHANED, TASK_STATE_SHUTDOWN
from swarmpy.pb.volume_move_pb2 import COPY_STATE_KEPT, COPY_STATE_OBSOLETE, VolumeCopy


def can_be_reattached(volume: Volume) -> bool:
    """Return whether the volume's data is on a single node and is to be kept."""
    return (is_single(volume) or is_slot_volume(volume)) and not volume.removing


def owner_id(volume: Volume) -> str:
    """Return the id of the node that the volume is bound to, or "" if there is none."""
    return volume.node_ids[0] if volume.node_ids else ""


def replaces(node: Node, old: Node) -> bool:
    """Return whether `node` is the same host as `old` with a new identity.

    Two daemons cannot listen on one gossip address, so the old one no longer runs.
    """

    def host_identity(member: Node) -> tuple[str, str, str]:
        return (member.description.hostname, member.status.address, member.status.gossip_address)

    return node.created_at_ms > old.created_at_ms and host_identity(node) == host_identity(old)


def reconcile(
    volume: Volume, nodes: Mapping[str, Node], tasks: Iterable[Task], now_ms: int
) -> Iterator[Action]:
    """Yield the automatic reattachment of a volume, or a warning that an operator must decide.

    `nodes` holds the owner and the candidates that are still members; `tasks` are the owner's.
    """
    if not can_be_reattached(volume) or not volume.candidate_node_ids:
        return
    if (
        volume.HasField("copy_check")
        or volume.HasField("restore")
        or data_kind(volume).is_host_path
    ):
        return
    owner = nodes.get(owner_id(volume))
    holders = [nodes[candidate] for candidate in volume.candidate_node_ids if candidate in nodes]
    if owner is not None and not (
        is_down(owner) and any(replaces(candidate, owner) for candidate in holders)
    ):
        # A candidate that left counts as a second copy until the owner is seen working again.
        if is_ready(owner) and len(holders) < len(volume.candidate_node_ids):
            remaining = tuple(candidate.id for candidate in holders)
            yield SetVolumeNodes(volume.id, owner.id, remaining, volume.confirmed_at_ms)
        return
    current_since_ms = max(volume.created_at_ms, volume.confirmed_at_ms)
    is_only_copy = len(volume.candidate_node_ids) == len(holders) == 1
    outdated_on = {copy.hostname for copy in volume.copies if copy.has_volume}
    outdated_on.update(copy.hostname for copy in volume.standby.diverged)
    if (
        is_only_copy
        and holders[0].created_at_ms > current_since_ms
        and holders[0].description.hostname not in outdated_on
        and holders[0].id not in volume.found_engine_names
        and not _has_other_data(volume, holders[0])
    ):
        if is_ready(holders[0]):
            yield from reattach(volume, holders[0], nodes, tasks, now_ms)
    elif holders:
        cause = "its node is gone" if volume.node_ids else "it has no node"
        message = (
            f"{cause}, and its data is on {_names(holders)}; choose the node that has the "
            f"current data: swarmpy volume reattach {volume.spec.name} NODE"
        )
        yield events.volume_event(volume, "VolumeStranded", message, warning=True)


def has_copy_from_before_move(volume: Volume, node: Node) -> bool:
    """Return whether the node's host has data from before the switch of the volume's last move."""
    left = (one.hostname for one in volume.copies if one.has_volume and not one.in_place)
    return bool(volume.move.switched_at_ms) and node.description.hostname in left


def _has_other_data(volume: Volume, node: Node) -> bool:
    found = volume.found_identities.get(node.id, "")
    return has_plain_name(volume) and volume.identity not in {"", ANY_IDENTITY, found}


def reattach(
    volume: Volume, node: Node, members: Collection[str], tasks: Iterable[Task], now_ms: int
) -> Iterator[Action]:
    """Yield the actions that bind a volume to `node` and orphan its `tasks` on the previous owner.

    `members` holds at least the ids of the candidates that are still in the swarm.
    """
    others = tuple(
        candidate_id
        for candidate_id in volume.candidate_node_ids
        if candidate_id != node.id and candidate_id in members
    )
    if is_kept(volume, node.id) and owner_id(volume) in members:
        others += (owner_id(volume),)  # a move is being undone, and its target keeps its data
    own = (copy for copy in volume.copies if copy.node_id == node.id and not copy.engine_name)
    kept = next((copy.identity for copy in own), "")
    identity = volume.found_identities.get(node.id) or kept or ANY_IDENTITY
    yield SetVolumeNodes(volume.id, node.id, others, now_ms, identity)
    if name := volume.found_engine_names.get(node.id):
        yield SetVolumeStorage(volume.id, volume.storage, name)
    if volume.copies:
        yield SetVolumeCopies(volume.id, tuple(_copies_after_reattach(volume, node)))
    all_tasks = list(tasks)
    yield from stop_waiting(volume, all_tasks)
    for task in _users(volume, all_tasks):
        if occupies_slot(task):
            yield SetDesiredState(task.id, TASK_STATE_SHUTDOWN)
        error = f"volume {volume.spec.name} was reattached to {_names([node])}"
        yield EndTask(task.id, TASK_STATE_ORPHANED, error)
    message = f"reattached to {_names([node])}; its previous node was {owner_id(volume) or 'none'}"
    yield events.volume_event(volume, "VolumeReattached", message)


def _copies_after_reattach(volume: Volume, node: Node) -> Iterator[VolumeCopy]:
    """The new owner keeps its volume, and only has to remove a move's staging copy."""
    for copy in volume.copies:
        if copy.node_id != node.id or copy.engine_name:
            yield copy
        elif copy.state != COPY_STATE_KEPT:
            yield VolumeCopy(
                node_id=node.id,
                hostname=copy.hostname,
                move_id=copy.move_id,
                state=COPY_STATE_OBSOLETE,
            )


def stop_waiting(volume: Volume, tasks: Iterable[Task]) -> Iterator[Action]:
    """Yield the actions that stop those of `tasks` that are pending because of the volume.

    A task never changes its node, so the orchestrator has to create replacements.
    """
    for task in tasks:
        is_pending = task.bound_by and occupies_slot(task) and not has_node(task)
        if is_pending and volume.spec.name in task.bound_by.split(", "):
            yield SetDesiredState(task.id, TASK_STATE_SHUTDOWN)


def check_reattach(volume: Volume, node: Node, owner: Node | None, tasks: Iterable[Task]) -> None:
    """Check an operator's request to bind a volume to `node`. `tasks` are the owner's.

    Raises:
        WrongState: the node does not report the data, or is not ready.
        InUse: a task may still write the volume on its owner.
    """
    name = volume.spec.name
    if node.id not in volume.candidate_node_ids and not is_kept(volume, node.id):
        if has_standby_on(volume, node.id):
            raise WrongState(
                f"node {_names([node])} has only the standby copy of volume {name!r}",
                remedy="to use that, which loses the later writes unless the volume's node is "
                f"ready: swarmpy volume failover {name}",
            )
        raise WrongState(
            f"node {_names([node])} does not report holding the data of volume {name!r}",
            remedy="choose a node under ALSO ON in swarmpy volume ls; a node reports a volume once "
            "it runs this version of swarmpy and no container of another node uses the volume",
        )
    if not is_ready(node):
        raise WrongState(
            f"node {_names([node])} is not ready, so it cannot confirm that it holds {name!r}",
            remedy=f"{events.start_hint(node, node.id)}; then repeat the command",
        )
    task = next(_users(volume, tasks), None)
    if owner is None or task is None or (is_down(owner) and replaces(node, owner)):
        return
    remedy = f"stop it first: swarmpy service scale {task.service_name}=0"
    if is_down(owner):
        remedy = (
            f"{events.start_hint(owner, owner.id)}; or make sure that nothing runs on it, and give "
            f"up what was written there, as swarmpy node what-if {owner.id} shows: "
            f"swarmpy node rm {owner.id}"
        )
    raise InUse(
        f"volume {name!r} may still be written by {events.task_name(task)} on {_names([owner])}",
        remedy=remedy,
    )


def _users(volume: Volume, tasks: Iterable[Task]) -> Iterator[Task]:
    return (task for task in tasks if is_live(task) and volume.id in task.volumes.values())


def _names(nodes: Iterable[Node]) -> str:
    """Return hostnames with ids, because a rejoined host has the hostname of its old node."""
    return ", ".join(f"{events.node_name(node, node.id)} ({node.id})" for node in nodes)
