"""Keeps tasks off a copy of a volume that a restored state wrongly takes to be the current one.

The volume may have moved or failed over after the swarm's backup, and its former node may still
have the outdated data. So it counts as missing until the other nodes have reported their volumes.
If one has a copy that the backup does not know, an operator chooses with `swarmpy volume reattach`.
"""

from collections.abc import Mapping

from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.events import node_name
from swarmpy.core.model.volumes import has_identity, is_before_switch
from swarmpy.core.storage.volumes.identity import is_known
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.pb.objects_pb2 import Node, Volume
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
    target = volume.move.target_node_id if is_before_switch(volume.move) else ""
    for key in (target, volume.standby.node_id):
        if key and key != owner and key not in kept:
            check.removed_hostname = node_name(before.get(key), key)
    if check.awaited_node_ids or check.removed_hostname:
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
    if check.removed_hostname:
        return f"{prefix} the former manager {check.removed_hostname} may have the current copy"
    if awaited := [key for key in check.awaited_node_ids if key in nodes]:
        return f"{prefix} no list of volumes has come from {names(awaited)} (start or remove it)"
    return ""


def finish(volume: Volume) -> None:
    """End the check. This changes `volume`."""
    volume.ClearField("copy_check")
    set_message(volume, "")
    volume.found_identities.pop(owner_id(volume), None)


def _is_unknown_copy(volume: Volume, node_id: str) -> bool:
    found = volume.found_identities.get(node_id, "")
    if is_known(found) and found == volume.identity:
        return False  # the nodes share an engine
    return volume.copy_check.known_identities.get(node_id) not in {"", found}
