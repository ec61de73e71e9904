"""The places where SwarmPy touches the world. Everything else is ours.

Only `daemon/` and `testing/` know who implements them; each has one conformance suite in
tests/conformance, which the fake must pass too.
"""

from swarmpy.seams.disk import AppendFile, Disk
from swarmpy.seams.gossip import GossipPicture, Neighbour, Neighbours, ProbeResult
from swarmpy.seams.ingress import Ingress
from swarmpy.seams.overlay import Bridge, Overlay
from swarmpy.seams.registry import ImageResolver
from swarmpy.seams.runtime import Dependencies, DiskSpace, Runtime, Usage
from swarmpy.seams.world import (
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
