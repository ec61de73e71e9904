"""Gives each overlay the number that its frames carry between nodes."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.model.actions import Action, AllocateVxlanId
from swarmpy.core.model.events import Tell
from swarmpy.core.network.overlay import is_overlay
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event, Network

VXLAN_IDS = range(4097, 1 << 24)
"""24 bits (RFC 7348). The first ones are those that people choose for VXLANs of their own."""


def allocate_vxlan_ids(networks: Iterable[Network], ids: range) -> list[Action]:
    """Return the lowest free number for each overlay without one, or an event that says why not."""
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
    """Say whether frames of this network go from node to node."""
    return is_overlay(network.spec)


def why_no_vxlan_id(network: Network, ids: range) -> str:
    """Return one sentence on why an overlay without a number has none."""
    return (
        f"network {network.spec.name} has no VXLAN id: all from {ids.start} to {ids.stop - 1} "
        "are taken"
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
