"""Allocates each overlay network a VXLAN id (VNI)."""

from collections.abc import Iterable

from swarmpy.core.model.actions import Action, AllocateVxlanId
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.network.overlay import is_overlay
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event, Network

VXLAN_IDS = range(4097, 1 << 24)
"""VNIs have 24 bits (RFC 7348). The lowest are skipped, as operators use them for other VXLANs."""


def allocate_vxlan_ids(networks: Iterable[Network], ids: range) -> list[Action]:
    """Return the lowest free id, or a warning event, for each overlay network without an id."""
    all_networks = list(networks)
    taken = {network.vxlan_id for network in all_networks}
    free = (number for number in ids if number not in taken)
    actions: list[Action] = []
    for network in all_networks:
        if needs_vxlan_id(network) and not network.vxlan_id:
            number = next(free, None)
            if number is None:
                actions.append(RecordEvent(_no_vxlan_id_event(network, ids)))
            else:
                actions.append(AllocateVxlanId(network.id, number))
    return actions


def needs_vxlan_id(network: Network) -> bool:
    """Return whether the network spans nodes."""
    return is_overlay(network.spec)


def no_vxlan_id_message(network: Network, ids: range) -> str:
    """Return a message that explains why the network has no VXLAN id."""
    return (
        f"network {network.spec.name} has no VXLAN id: all ids from {ids.start} to {ids.stop - 1} "
        "are in use"
    )


def _no_vxlan_id_event(network: Network, ids: range) -> Event:
    return Event(
        level=EVENT_LEVEL_WARNING,
        kind="network",
        object_id=network.id,
        object_name=network.spec.name,
        reason="NoVxlanId",
        message=no_vxlan_id_message(network, ids),
    )
