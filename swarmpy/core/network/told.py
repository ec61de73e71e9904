"""What a node was told of a service, with another view of who is there."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.pb.dispatcher_pb2 import Frontend, ServiceEndpoints, ServiceMember, ServiceNetwork


def replaced(
    told: ServiceEndpoints,
    *,
    members: Iterable[ServiceMember],
    frontends: Iterable[Frontend] | None = None,
    networks: Iterable[ServiceNetwork] | None = None,
) -> ServiceEndpoints:
    """Return a copy with these in place of its own."""
    copy = ServiceEndpoints()
    copy.CopyFrom(told)
    copy.ClearField("members")
    copy.members.extend(members)
    if frontends is not None:
        copy.ClearField("frontends")
        copy.frontends.extend(frontends)
    if networks is not None:
        copy.ClearField("networks")
        copy.networks.extend(networks)
    return copy
