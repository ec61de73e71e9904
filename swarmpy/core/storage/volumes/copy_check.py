"""Keeps tasks off a copy of a volume that a restored state wrongly takes to be the current one.

The volume may have moved or failed over after the swarm's backup, and its former node may still
have the outdated data. So it counts as missing until the other nodes have reported their volumes,
and the former managers have joined again or been declared lost. If one has a copy that the backup
does not know, an operator chooses with `swarmpy volume reattach`.
"""

from collections.abc import Mapping

from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.events import node_display_name, node_name
from swarmpy.core.model.volumes import has_identity
from swarmpy.core.storage.volumes.identity import is_known
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.pb.volume_move_pb2 import COPY_STATE_INCOMING, CopyCheck

Nodes = Mapping[str, Node]


def begin(volume: Volume, before: Nodes, kept: Nodes) -> None:
    """Start the check of a volume in a restored state, if it needs one. This changes `volume`.

    `before` has the nodes of the backup, and `kept` those that stay members.
    """
    if not has_identity(volume) or volume.removing or volume.HasField("restore"):
        return
    owner = owner_id(volume)
    check = CopyCheck(
        awaited_node_ids=sorted(key for key in kept if key != owner),
        known_identities={
            **{key: volume.found_identities.get(key, "") for key in volume.candidate_node_ids},
            **{
                copy.node_id: copy.identity
                for copy in volume.copies
                if copy.state != COPY_STATE_INCOMING
            },
        },
    )
    others = {volume.move.target_node_id, volume.standby.node_id}
    others.update(key for key, node in before.items() if node.role == NODE_ROLE_MANAGER)
    former = (before[key] for key in (others & before.keys()) - {owner, *kept})
    check.removed_hostnames.extend(sorted({node_display_name(x) for x in former}))
    if check.awaited_node_ids or check.removed_hostnames:
        volume.copy_check.CopyFrom(check)
        set_message(volume, doubt(volume, kept))
        if owner in kept:
            volume.found_identities[owner] = volume.identity  # so that it can be chosen


def doubt(volume: Volume, nodes: Nodes) -> str:
    """Return why the volume's own copy may be outdated, or "" once the check has passed."""
    check, prefix = volume.copy_check, "it may have moved after the swarm's backup, and"

    def names(node_ids: list[str]) -> str:
        return ", ".join(sorted(node_name(nodes.get(key), key) for key in node_ids)[:5])

    # Without an owner, the rules of automatic reattachment weigh the copies.
    newer = [key for key in volume.candidate_node_ids if _is_unknown_copy(volume, key)]
    if newer and owner_id(volume) in nodes:
        return f"{prefix} the copy on {names(newer)} is probably the current one"
    if former := check.removed_hostnames:
        return (
            f"{prefix} the former manager {' or '.join(former)} may have the current copy (add it "
            f"again, or declare it lost: swarmpy node rm {' '.join(former)})"
        )
    if awaited := [key for key in check.awaited_node_ids if key in nodes]:
        return f"{prefix} no list of volumes has come from {names(awaited)} (start or remove it)"
    return ""


def awaits(volume: Volume, node_id: str, hostname: str) -> bool:
    """Return whether a volume's check waits for a node, or for a former manager of that name."""
    check = volume.copy_check
    return node_id in check.awaited_node_ids or hostname in check.removed_hostnames


def advance(volume: Volume, nodes: Nodes, node_id: str, hostname: str) -> None:
    """Stop waiting for a host, and end the check if no doubt is left. This changes `volume`."""
    check = volume.copy_check
    check.awaited_node_ids[:] = [key for key in check.awaited_node_ids if key != node_id]
    check.removed_hostnames[:] = [name for name in check.removed_hostnames if name != hostname]
    set_message(volume, doubt(volume, nodes))
    if not volume.missing:
        volume.ClearField("copy_check")
        volume.found_identities.pop(owner_id(volume), None)


def _is_unknown_copy(volume: Volume, node_id: str) -> bool:
    found = volume.found_identities.get(node_id, "")
    if is_known(found) and found == volume.identity:
        return False  # the nodes share an engine
    return volume.copy_check.known_identities.get(node_id) not in {"", found}
