"""Versions of the protocols between nodes, and which version two nodes use with each other.

A change that an older node would misread or reject needs a new version here. A node uses the
highest version that its peer supports too, so the code for the older version must stay. A node is
refused if there is none: the leader checks its ranges when it joins and whenever its agent
connects, and those of gossip and tunnel also against every connected node.

    raft        chosen by TLS ALPN (`swarmpy-raft/N`)
    dispatcher  both ends list their ranges when the session opens
    gossip      each packet and stream carries its version
    tunnel      a node announces version 2 by gossip; it adds the tunnels for task ports
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from swarmpy.errors import WrongState
from swarmpy.pb.types_pb2 import ProtocolVersions

RAFT: Final = "raft"
DISPATCHER: Final = "dispatcher"
GOSSIP: Final = "gossip"
TUNNEL: Final = "tunnel"

UPGRADE_REMEDY: Final = (
    "install SwarmPy releases with a protocol version in common on both nodes; "
    "see docs/operations/upgrades.md"
)


class VersionRange(NamedTuple):
    """Consecutive protocol versions, both ends included."""

    oldest: int
    newest: int

    def __str__(self) -> str:
        if self.oldest == self.newest:
            return f"version {self.oldest}"
        return f"versions {self.oldest} to {self.newest}"


type Supported = Mapping[str, VersionRange]
"""The versions that one node supports, by protocol."""

SUPPORTED: Final[Supported] = {
    RAFT: VersionRange(1, 1),
    DISPATCHER: VersionRange(2, 2),
    GOSSIP: VersionRange(1, 1),
    TUNNEL: VersionRange(1, 2),
}


def to_wire(supported: Supported) -> list[ProtocolVersions]:
    """Return the messages with which a node advertises its versions."""
    return [
        ProtocolVersions(protocol=name, min_version=oldest, max_version=newest)
        for name, (oldest, newest) in supported.items()
    ]


def from_wire(advertised: Iterable[ProtocolVersions]) -> Supported:
    """Return a peer's versions of the protocols that this node knows.

    A protocol that the peer does not list has version 1.
    """
    listed = {
        entry.protocol: VersionRange(entry.min_version, entry.max_version) for entry in advertised
    }
    return {name: listed.get(name, VersionRange(1, 1)) for name in SUPPORTED}


def negotiate(ours: VersionRange, theirs: VersionRange) -> int | None:
    """Return the highest version in both ranges, or None if they do not overlap."""
    version = min(ours.newest, theirs.newest)
    return version if version >= max(ours.oldest, theirs.oldest) else None


def protocols_with_leader(*, is_manager: bool) -> list[str]:
    """Return the protocols for which a node needs a version in common with the leader."""
    return [name for name in SUPPORTED if is_manager or name != RAFT]


def require_compatible(
    protocols: Iterable[str], node: tuple[str, Supported], peer: tuple[str, Supported]
) -> None:
    """Check that two nodes, each given as (name, versions), can use these protocols.

    Raises:
        WrongState: they cannot; the message lists each protocol without a common version.
    """
    (node_name, ours), (peer_name, theirs) = node, peer
    conflicts = [
        f"{node_name} supports {name} {ours[name]}, {peer_name} supports {theirs[name]}"
        for name in protocols
        if negotiate(ours[name], theirs[name]) is None
    ]
    if conflicts:
        raise WrongState(
            f"incompatible protocol versions: {'; '.join(conflicts)}", remedy=UPGRADE_REMEDY
        )


def alpn_names(protocol: str, supported: Supported) -> list[str]:
    """Return the TLS ALPN name of each supported version of a protocol, newest first."""
    oldest, newest = supported[protocol]
    return [f"swarmpy-{protocol}/{version}" for version in range(newest, oldest - 1, -1)]
