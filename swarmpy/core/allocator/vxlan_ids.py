"""Allocates each overlay network a VXLAN id (VNI)."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.model.actions import Action, AllocateVxlanId
from swarmpy.core.model.events import Tell
from swarmpy.core.network.overlay import is_overlay
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event, Network

VXLAN_IDS = range(4097, 1 << 24)
"""VNIs have 24 bits (RFC 7348). The lowest are skipped, as operators use them for other VXLANs."""


def allocate_vxlan_ids(networks: Iterable[Network], ids: range) -> list[Action]:
    """Return the lowest free id, or a warning event, for each overlay network without an id."""
    rows = list(networks)
    taken = {row.vxlan_id for row in rows}
    free = (number for number in ids if number not in taken)
    actions: list[Action] = []
    for row in rows:
        if needs_vxlan_id(row) and not row.vxlan_id:
            number = next(free, None)
            if number is None:
                actions.append(Tell(_no_vxlan_id(row, ids)))
            else:
                actions.append(AllocateVxlanId(row.id, number))
    return actions


def needs_vxlan_id(network: Network) -> bool:
    """Return whether the network spans nodes."""
    return is_overlay(network.spec)


def why_no_vxlan_id(network: Network, ids: range) -> str:
    """Return a message that explains why the network has no VXLAN id."""
    return (
        f"network {network.spec.name} has no VXLAN id: all ids from {ids.start} to {ids.stop - 1} "
        "are in use"
    )


def _no_vxlan_id(network: Network, ids: range) -> Event:
    return Event(
        level=EVENT_LEVEL_WARNING,
        kind="network",
        object_id=network.id,
        object_name=network.spec.name,
        reason="NoVxlanId",
        message=why_no_vxlan_id(network, ids),
    )
