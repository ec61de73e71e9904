"""Validates incoming entries. They are authenticated, but the sender may be faulty or newer."""

from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_LEFT,
    GossipEndpoint,
    GossipMember,
    GossipRumour,
)

MAX_TEXT_LENGTH = 128
"""The maximum length of an id or address."""
ENDPOINT_BYTES = 1024
"""The maximum size of an endpoint, about sixty ports. It must fit in a packet with other fields."""
MAX_VERSION = 1 << 62
"""The limit on epochs, incarnations and sequences. It leaves room to refute with a higher one."""


def is_member(member: GossipMember) -> bool:
    """Return whether a member record is valid."""
    return (
        0 < len(member.node_id) <= MAX_TEXT_LENGTH
        and 0 < len(member.address) <= MAX_TEXT_LENGTH
        and len(member.api_address) <= MAX_TEXT_LENGTH
        and len(member.leader_id) <= MAX_TEXT_LENGTH
        and 0 < member.epoch < MAX_VERSION
        and member.incarnation < MAX_VERSION
    )


def is_update(update: GossipRumour) -> bool:
    """Return whether a membership update is valid."""
    member = update.member
    if update.state == GOSSIP_STATE_ALIVE or member.address:
        if not is_member(member):
            return False
    elif not (0 < len(member.node_id) <= MAX_TEXT_LENGTH and 0 < member.epoch < MAX_VERSION):
        return False
    return (
        GOSSIP_STATE_ALIVE <= update.state <= GOSSIP_STATE_LEFT
        and member.incarnation < MAX_VERSION
        and len(update.source) <= MAX_TEXT_LENGTH
    )


def is_endpoint(endpoint: GossipEndpoint) -> bool:
    """Return whether an endpoint is valid."""
    return (
        0 < len(endpoint.task_id) <= MAX_TEXT_LENGTH
        and 0 < len(endpoint.owner_id) <= MAX_TEXT_LENGTH
        and len(endpoint.network_id) <= MAX_TEXT_LENGTH
        and len(endpoint.service_id) <= MAX_TEXT_LENGTH
        and len(endpoint.address) <= MAX_TEXT_LENGTH
        and len(endpoint.vxlan_address) <= MAX_TEXT_LENGTH
        and len(endpoint.name) <= MAX_TEXT_LENGTH
        and endpoint.ByteSize() <= ENDPOINT_BYTES
        and 0 < endpoint.version.epoch < MAX_VERSION
        and 0 < endpoint.version.sequence < MAX_VERSION
    )
