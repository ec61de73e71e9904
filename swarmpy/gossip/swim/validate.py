"""Validates incoming entries. They are authenticated, but the sender may be faulty or newer."""

from __future__ import annotations

from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_LEFT,
    GossipEndpoint,
    GossipMember,
    GossipRumour,
)

TEXT_MOST = 128
"""The maximum length of an id or address."""
ENDPOINT_BYTES = 1024
"""The maximum size of an endpoint, about sixty ports. It must fit in a packet with other fields."""
NUMBER_MOST = 1 << 62
"""The limit on epochs, incarnations and sequences. It leaves room to refute with a higher one."""


def is_member(said: GossipMember) -> bool:
    """Return whether a member record is valid."""
    return (
        0 < len(said.node_id) <= TEXT_MOST
        and 0 < len(said.address) <= TEXT_MOST
        and len(said.api_address) <= TEXT_MOST
        and len(said.leader_id) <= TEXT_MOST
        and 0 < said.epoch < NUMBER_MOST
        and said.incarnation < NUMBER_MOST
    )


def is_rumour(rumour: GossipRumour) -> bool:
    """Return whether a membership update is valid."""
    told = rumour.member
    if rumour.state == GOSSIP_STATE_ALIVE or told.address:
        if not is_member(told):
            return False
    elif not (0 < len(told.node_id) <= TEXT_MOST and 0 < told.epoch < NUMBER_MOST):
        return False
    return (
        GOSSIP_STATE_ALIVE <= rumour.state <= GOSSIP_STATE_LEFT
        and told.incarnation < NUMBER_MOST
        and len(rumour.source) <= TEXT_MOST
    )


def is_endpoint(endpoint: GossipEndpoint) -> bool:
    """Return whether an endpoint is valid."""
    return (
        0 < len(endpoint.task_id) <= TEXT_MOST
        and 0 < len(endpoint.owner_id) <= TEXT_MOST
        and len(endpoint.network_id) <= TEXT_MOST
        and len(endpoint.service_id) <= TEXT_MOST
        and len(endpoint.address) <= TEXT_MOST
        and len(endpoint.vxlan_address) <= TEXT_MOST
        and len(endpoint.name) <= TEXT_MOST
        and endpoint.ByteSize() <= ENDPOINT_BYTES
        and 0 < endpoint.version.epoch < NUMBER_MOST
        and 0 < endpoint.version.sequence < NUMBER_MOST
    )
