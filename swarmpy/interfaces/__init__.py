"""Protocols for everything outside the process: time, disk, network, containers, other nodes.

Only `daemon/` and the tests know the implementations. Each interface has a conformance suite,
which tests/conformance runs on both the real implementation and the fake.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from swarmpy.interfaces.clock import Clock
    from swarmpy.interfaces.consensus import (
        Consensus,
        Leadership,
        PeerNetwork,
        Propose,
        StateMachine,
    )
    from swarmpy.interfaces.dataplane import ApiRelay, DataPlane, NameServer, PidLookup
    from swarmpy.interfaces.diagnostics import ConnectivityProber, PathProber, ProbeOrigin
    from swarmpy.interfaces.disk import AppendFile, Disk
    from swarmpy.interfaces.gossip import (
        GossipMembership,
        GossipSnapshot,
        MemberStatus,
        ProbeResult,
    )
    from swarmpy.interfaces.ingress import Ingress
    from swarmpy.interfaces.overlay import Bridge, Overlay
    from swarmpy.interfaces.registry import ImageResolver
    from swarmpy.interfaces.runtime import Dependencies, DiskSpace, Runtime, StoredVolume, Usage
    from swarmpy.interfaces.transport import RpcServer, Transport
else:
    _MODULES = (
        "clock", "dataplane", "consensus", "diagnostics", "disk", "gossip", "ingress",
        "overlay", "registry", "runtime", "transport",
    )  # fmt: skip

    def __getattr__(name: str) -> object:
        """Import on demand, because the traffic process needs only the first two modules."""
        for short_name in _MODULES if name in __all__ else ():
            if hasattr(module := import_module(f"{__name__}.{short_name}"), name):
                globals()[name] = getattr(module, name)
                return globals()[name]
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


__all__ = [
    "ApiRelay",
    "AppendFile",
    "Bridge",
    "Clock",
    "ConnectivityProber",
    "Consensus",
    "DataPlane",
    "Dependencies",
    "Disk",
    "DiskSpace",
    "GossipMembership",
    "GossipSnapshot",
    "ImageResolver",
    "Ingress",
    "Leadership",
    "MemberStatus",
    "NameServer",
    "Overlay",
    "PathProber",
    "PeerNetwork",
    "PidLookup",
    "ProbeOrigin",
    "ProbeResult",
    "Propose",
    "RpcServer",
    "Runtime",
    "StateMachine",
    "StoredVolume",
    "Transport",
    "Usage",
]
