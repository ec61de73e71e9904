"""The places where SwarmPy touches the world. Everything else is ours.

Only `daemon/` and `testing/` know who implements them; each has one conformance suite in
tests/conformance, which the fake must pass too.
"""

from swarmpy.interfaces.disk import AppendFile, Disk
from swarmpy.interfaces.gossip import GossipPicture, Neighbour, Neighbours, ProbeResult
from swarmpy.interfaces.ingress import Ingress
from swarmpy.interfaces.overlay import Bridge, Overlay
from swarmpy.interfaces.registry import ImageResolver
from swarmpy.interfaces.runtime import Dependencies, DiskSpace, Runtime, Usage
from swarmpy.interfaces.world import (
    Asking,
    Clock,
    Consensus,
    DataPlane,
    Leadership,
    NameServer,
    PeerNetwork,
    Place,
    Propose,
    RpcServer,
    StateMachine,
    Transport,
    Ways,
)

__all__ = [
    "AppendFile",
    "Asking",
    "Bridge",
    "Clock",
    "Consensus",
    "DataPlane",
    "Dependencies",
    "Disk",
    "DiskSpace",
    "GossipPicture",
    "ImageResolver",
    "Ingress",
    "Leadership",
    "NameServer",
    "Neighbour",
    "Neighbours",
    "Overlay",
    "PeerNetwork",
    "Place",
    "ProbeResult",
    "Propose",
    "RpcServer",
    "Runtime",
    "StateMachine",
    "Transport",
    "Usage",
    "Ways",
]
